"""Iterators over all of an account's orders or trades, for both REST clients.

They read the history by cursor. A cursor is the last order's id or the last trade's place in the Raft log, so it means
the same on every node, and new orders and trades do not move it.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final, Generic, TypeVar
from urllib.parse import quote, urlencode

from qaexchange import errors
from qaexchange.arguments import checked
from qaexchange.changes import PAGE_SIZE as CHANGES_PER_PAGE
from qaexchange.changes import ChangePages
from qaexchange.codec import decode
from qaexchange.models import Order, OrderPage, Trade, TradePage
from qaexchange.operation import Caller
from qaexchange.retry import SLOW_READ, Flow, Pause, Request

T = TypeVar("T")

PAGE_SIZE: Final = 200  # the most that a node allows
GAPS_RETRY_S: Final = 0.5


@dataclass(frozen=True, slots=True)
class Items(Generic[T]):
    """The items of a long list, newest first. Use `for` with a `SyncClient`, and `async for` with a `TrioClient`.

    Pages are fetched on demand, each within the client's timeout. Every iteration starts from the newest item.
    """

    client: Any
    path: str
    page_type: type[OrderPage | TradePage]
    filters: dict[str, Any]
    allow_gaps: bool

    def __iter__(self) -> Iterator[T]:
        if not hasattr(self.client, "__enter__"):
            raise TypeError("use `async for` with a TrioClient")
        cursor = ""
        while cursor is not None:
            page = self.client.carry_out(self._page(self.client.caller(), cursor))
            yield from page.items
            cursor = page.next_cursor

    async def __aiter__(self) -> AsyncIterator[T]:
        if not hasattr(self.client, "__aenter__"):
            raise TypeError("use `for` with a SyncClient")
        cursor = ""
        while cursor is not None:
            page = await self.client.carry_out(self._page(self.client.caller(), cursor))
            for item in page.items:
                yield item
            cursor = page.next_cursor

    def _page(self, caller: Caller, cursor: str) -> Flow[Any]:
        """Fetch one page from the leader, waiting while it still fetches parts of its history from other nodes."""
        query = {name: checked(value, name) for name, value in self.filters.items() if value is not None}
        query |= {"past": "true", "page_size": PAGE_SIZE, "cursor": cursor}
        request = Request("GET", f"{self.path}?{urlencode(query)}", f"list {self.path}", share=SLOW_READ)
        while (done := (yield from caller.send(request))).gaps and not self.allow_gaps:
            if caller.deadline - caller.session.clock() <= 2 * GAPS_RETRY_S:
                why = f"the leader's history lacks the log entries {done.gaps}; allow_gaps=True lists the rest"
                raise errors.Unavailable(why, asked=request.asked, details={"gaps": done.gaps})
            yield Pause(GAPS_RETRY_S)
        return decode(done.data, self.page_type, request.asked)


class Iterators:
    """The client methods that page through a whole list."""

    def iter_orders(
        self,
        account_id: str,
        *,
        alive: bool | None = None,
        instrument_id: str | None = None,
        start_ns: int | None = None,
        end_ns: int | None = None,
        allow_gaps: bool = False,
    ) -> Items[Order]:
        """Iterate over every order that an account has placed so far, newest first, each exactly once.

        `alive` selects only live or only finished orders.
        Raises Unavailable if the leader's history is incomplete until the timeout, unless `allow_gaps` is set.
        """
        filters = {"alive": alive, "instrument_id": instrument_id, "start_ns": start_ns, "end_ns": end_ns}
        return Items(self, f"/api/order/account/{quote(account_id, safe='')}", OrderPage, filters, allow_gaps)

    def iter_trades(
        self, account_id: str, *, start_ns: int | None = None, end_ns: int | None = None, allow_gaps: bool = False
    ) -> Items[Trade]:
        """Iterate over every trade that an account has made so far, as `iter_orders` does over its orders."""
        filters = {"start_ns": start_ns, "end_ns": end_ns}
        return Items(self, f"/api/trades/account/{quote(account_id, safe='')}", TradePage, filters, allow_gaps)

    def iter_changes(
        self,
        after: str | None = None,
        *,
        tables: Sequence[str] = (),
        limit: int = CHANGES_PER_PAGE,
        follow: bool = False,
        allow_gaps: bool = False,
    ) -> ChangePages:
        """Iterate over the pages of changes after the cursor `after`, in commit order, each change exactly once.

        Without a cursor, it starts on the exchange's first day. The loop ends when it has caught up. With `follow`, it
        waits for new changes instead, and outlasts outages of any length. A page may have only a new cursor.
        """
        return ChangePages(self, after or "", tables, limit, follow, allow_gaps)
