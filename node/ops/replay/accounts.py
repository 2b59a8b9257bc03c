"""Assignment of recorded orders, which have no owner, to users and accounts.

Self-trade prevention covers all accounts of a user (RULES.md, self-trade), so the two sides of a trade must belong to
different users. Three kinds of users guarantee this without looking ahead:

* makers place the orders that only rest;
* takers place the IOC orders, which never rest;
* posters place the few orders that trade first and then rest. There are several, so that one of them owns none of the
  orders about to be hit.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from node.exchange.types import ACCOUNTS_PER_USER_MAX
from node.ops.lobster import Place

POSTERS: Final = 4
ACCOUNTS_MIN: Final = 10
ACCOUNTS_MAX: Final = 20_000


@dataclass(frozen=True, slots=True)
class ReplayUser:
    """A user who is created to place orders of a replayed trading day, with that user's accounts. Account numbers start
    at 0 and are unique across all users.
    """

    number: int
    name: str  # kind and number, such as "maker1"
    accounts: range
    rests: bool  # its orders may rest in the book


@dataclass(frozen=True, slots=True)
class UserAccount:
    """The user and account, by number, that place an order during the replay of a recorded trading day."""

    player: int
    account: int


class NoAccountError(ValueError):
    """No account can place this order without a self-trade: every candidate user owns an order that it would match."""


class AccountAllocator:
    """Assigns recorded orders to accounts, round-robin.

    Half of the accounts place the orders that only rest, 30% place the IOC orders, and the others place the orders that
    trade and then rest. Raises ValueError unless the number of accounts is between `ACCOUNTS_MIN` and `ACCOUNTS_MAX`.
    """

    def __init__(self, accounts: int) -> None:
        if not ACCOUNTS_MIN <= accounts <= ACCOUNTS_MAX:
            raise ValueError(f"accounts = {accounts}: a replay needs {ACCOUNTS_MIN} to {ACCOUNTS_MAX} accounts")
        self.accounts = accounts
        self.players: list[ReplayUser] = []
        taking = accounts * 3 // 10
        posting = max(POSTERS, accounts // 5)
        self._makers = self._add_users("maker", accounts - taking - posting, 1)
        self._takers = self._add_users("taker", taking, 1)
        self._posters = self._add_users("poster", posting, POSTERS)
        self._posting: dict[int, int] = {}  # order number -> user, for orders that trade first and may then rest
        self._next_positions = [0, 0, 0]

    def _add_users(self, kind: str, accounts: int, users_min: int) -> list[UserAccount]:
        users = max(users_min, -(-accounts // ACCOUNTS_PER_USER_MAX))
        owners: list[UserAccount] = []
        for share in range(users):
            first = self.players[-1].accounts.stop if self.players else 0
            size = accounts // users + (share < accounts % users)
            player = ReplayUser(len(self.players), f"{kind}{share + 1}", range(first, first + size), kind != "taker")
            self.players.append(player)
            owners.extend(UserAccount(player.number, account) for account in player.accounts)
        return owners

    def assign(self, place: Place) -> UserAccount:
        """Choose the account for a recorded order. Raises NoAccountError."""
        if place.immediate:
            return self._next(1, self._takers)
        if not place.fills:
            return self._next(0, self._makers)
        barred = {self._posting[fill.order] for fill in place.fills if fill.order in self._posting}
        for _ in self._posters:
            owner = self._next(2, self._posters)
            if owner.player not in barred:
                self._posting[place.order] = owner.player
                return owner
        raise NoAccountError(
            f"row {place.row}: no account can place this order without a self-trade: every candidate user "
            "owns an order "
            "that this one will hit"
        )

    def _next(self, kind: int, owners: list[UserAccount]) -> UserAccount:
        turn = self._next_positions[kind]
        self._next_positions[kind] = (turn + 1) % len(owners)
        return owners[turn]
