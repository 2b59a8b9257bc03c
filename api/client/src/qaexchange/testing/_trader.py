"""A user of a test exchange."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from qaexchange.models import Account, Order, Position, Trade
from qaexchange.sync_client import SyncClient

PAGE_SIZE: Final = 200  # longer lists come from the history, whose first query takes a second or more


@dataclass(frozen=True, kw_only=True)
class Trader:
    """A user with one funded account. `Exchange.trader` creates one.

    * `token`: an API key.
    * `client`: a client that is logged in as this user.
    * `env`: the addresses and this login as environment variables, for a program that the test starts.
    """

    username: str
    password: str = field(repr=False)
    token: str = field(repr=False)
    account_id: str
    client: SyncClient = field(repr=False)
    env: dict[str, str] = field(repr=False)

    def account(self) -> Account:
        """Return the account's funds."""
        return self.client.account(self.account_id)

    def positions(self) -> list[Position]:
        """List the positions that have lots."""
        return [one for one in self.client.positions(self.account_id) if one.volume_long or one.volume_short]

    def orders(self) -> list[Order]:
        """List the orders of all days, oldest first."""
        page = self.client.orders(self.account_id, page_size=PAGE_SIZE)
        return (page.items if page.total < PAGE_SIZE else list(self.client.iter_orders(self.account_id)))[::-1]

    def trades(self) -> list[Trade]:
        """List the trades of all days, oldest first."""
        page = self.client.trades(self.account_id, page_size=PAGE_SIZE)
        return (page.items if page.total < PAGE_SIZE else list(self.client.iter_trades(self.account_id)))[::-1]
