"""A trading program's access to its account, and the lists that the exchange keeps of its day."""

from __future__ import annotations

import logging
import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from itertools import count
from typing import Any, Final, NamedTuple

from api.ctp.front.link import Link
from api.ctp.front.market import Market
from api.ctp.interface.layout import Row
from api.ctp.records.common import is_visible
from api.ctp.records.errors import NO_ACCOUNT, Refusal
from qaexchange import Account, NotFound, Order, Trade, TradingSocket, TrioClient, Unavailable
from qaexchange.bodies.credentials import KEY_FORM
from qaexchange.live_orders import read_live_orders
from qaexchange.paging import PAGE_SIZE

log = logging.getLogger(__name__)

Fetch = Callable[..., Awaitable[Any]]  # returns a page of a list

TRADES_IN_MEMORY: Final = 1_000  # a node keeps so many of each account (docs/limits.md)
ORDERS_IN_MEMORY: Final = 5_000  # half of what it keeps, since older orders count too
HISTORY_S: Final = 60.0  # for one page
_ACCOUNT_NUMBER: Final = re.compile(r"[0-9]{8,}")
_EXPIRY: Final = "E"  # begins the id of a position's closing at expiry, which has no order


async def authenticate(client: TrioClient, request: Row, app_id: str) -> tuple[Account, bool]:
    """Log in with a program's credentials. Return its account, and whether that is one of several and the program did
    not name it. Raises ClientError or Refusal.

    An API key is too long for Password, so its beginning goes into AppID. BrokerID may be an account's number, or
    the beginning of its name. Any other gets the account of the user's contest, or else the oldest.
    """
    if KEY_FORM.fullmatch(key := app_id + request["Password"]):
        client.use_token(key)
    else:
        await client.login(request["UserID"], request["Password"])
    accounts, wanted = await client.accounts(), request["BrokerID"]
    if not accounts:
        raise Refusal(NO_ACCOUNT, "此用户还没有资金账户")
    if _ACCOUNT_NUMBER.fullmatch(wanted):
        accounts = [one for one in accounts if one.account_id == f"ACC_{wanted}" or one.account_name == wanted]
        if not accounts:
            raise Refusal(NO_ACCOUNT, f"此用户没有资金账户 ACC_{wanted}")
    if named := [one for one in accounts if wanted and one.account_name.startswith(wanted)]:
        return min(named, key=lambda one: (one.account_name != wanted, one.account_id)), False
    if len(accounts) == 1:
        return accounts[0], False
    by_id = {one.account_id: one for one in accounts}
    contests = [one for one in await client.contests() if one.status != "finished"]  # newest first
    contests.sort(key=lambda one: one.status == "pending")
    entered = (by_id[one.account_id] for one in contests if one.account_id in by_id)
    return next(entered, by_id[min(by_id)]), True


class Activity(NamedTuple):
    """An account's orders by id and its trades, both oldest first. Every trade's order is included."""

    orders: dict[str, Order]
    fills: list[Trade]


@dataclass(frozen=True, slots=True)
class Login:
    """The shared state of one trading session."""

    link: Link
    market: Market
    client: TrioClient
    socket: TradingSocket
    account_id: str

    async def activity(self, since_ns: int) -> Activity:
        """Return what has been placed or traded since a time, and the older live orders. Raises ClientError."""
        client, account_id = self.client, self.account_id
        # Trades come first, so that no order is older than its trades.
        trades = await self._since(since_ns, client.trades, "iter_trades", TRADES_IN_MEMORY)
        placed = await self._since(since_ns, client.orders, "iter_orders", ORDERS_IN_MEMORY)
        older = await read_live_orders(partial(client.orders, account_id, end_ns=since_ns)) if since_ns else []
        orders = {order.order_id: order for order in (*placed, *older) if is_visible(order.instrument_id)}
        fills = {
            (fill.order_id, fill.trade_id): fill
            for fill in trades
            if is_visible(fill.instrument_id) and not fill.trade_id.startswith(_EXPIRY)
        }
        for order_id in {order_id for order_id, _ in fills} - orders.keys():
            try:
                orders[order_id] = await client.order(order_id)
            except NotFound:
                log.warning("a CTP program misses the trades of order %s, which the history lacks", order_id)
        found = [fill for fill in reversed(fills.values()) if fill.order_id in orders]
        return Activity(dict(sorted(orders.items())), found)

    async def _since(self, since_ns: int, fetch: Fetch, iterator: str, in_memory: int) -> list[Any]:
        """Return orders or trades, newest first and perhaps some twice. Only a long list needs the slower history."""
        items: list[Any] = []
        for number in count(1):
            page = await fetch(self.account_id, start_ns=since_ns, page=number, page_size=PAGE_SIZE)
            if page.total >= in_memory:
                break
            items += page.items
            if len(page.items) < PAGE_SIZE:
                return items
        history = partial(getattr(self.client.with_options(timeout_s=HISTORY_S), iterator), self.account_id)
        try:
            return [item async for item in history(start_ns=since_ns)]
        except Unavailable as error:
            if "gaps" not in error.details:
                raise
            log.warning("a CTP program may miss orders and trades: %s", error.message)
            return [item async for item in history(start_ns=since_ns, allow_gaps=True)]


async def all_pages(fetch: Fetch) -> list[Any]:
    """Return all items of a list that has numbered pages. Raises ClientError."""
    items: list[Any] = []
    for page in count(1):
        found = (await fetch(page=page, page_size=PAGE_SIZE)).items
        items += found
        if len(found) < PAGE_SIZE:
            break
    return items
