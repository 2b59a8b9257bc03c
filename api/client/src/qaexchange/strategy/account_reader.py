"""Reads a live run's orders and trades through REST.

Each trade counts once, although pages shift while the account trades and the leader lists only the newest ones.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import cache, partial
from itertools import count, dropwhile, takewhile
from typing import Any, Final

from qaexchange import errors, models
from qaexchange.live_orders import LiveOrders
from qaexchange.paging import PAGE_SIZE
from qaexchange.strategy.bookmarks import Bookmark
from qaexchange.strategy.marks import Mark, Marks, parse
from qaexchange.sync_client import SyncClient

LISTED_MAX: Final = 1_000  # trades that are read page by page; more are read by cursor, with a longer timeout


class AccountReader:
    """`ask` repeats a request of `client`. `query` repeats a query of the history, for which `patient` waits longer."""

    def __init__(
        self,
        client: SyncClient,
        patient: SyncClient,
        account_id: str,
        marks: Marks,
        ask: Callable[..., Any],
        query: Callable[[Callable[[], Any]], Any],
    ) -> None:
        self._client = client
        self._patient = patient
        self._account_id = account_id
        self._marks = marks
        self._ask = ask
        self._query = query
        self._fills_index = -1  # fills up to this log index were delivered, or precede this run
        self._fills_ns = 0  # the time of the newest of those fills
        self.bookmark = Bookmark(0)  # after the last trade that was read

    def live_orders(self) -> list[models.Order]:
        orders = LiveOrders()
        fetch = partial(self._client.orders, alive=True)
        while not orders.is_complete:
            orders.add(self._ask(fetch, self._account_id, page=orders.page, page_size=orders.page_size))
        return orders.newest_first()

    def own_order_ids(self) -> list[str]:
        """Return the ids of the live orders that any run of this strategy has placed."""
        marks = {order.order_id: parse(order.client_order_id) for order in self.live_orders()}
        return sorted(order_id for order_id, mark in marks.items() if self._marks.is_own(order_id, mark))

    def listed_trades(self) -> Iterator[models.Trade]:
        """Yield the recent trades, newest first, from the last one that this run has read."""
        return (trade for trade in self._recent_trades(0) if trade.log_index <= self._fills_index)

    def new_trades(self, *, complete: bool) -> list[models.Trade]:
        """Return the trades since the last call, oldest first; without `complete`, at most `LISTED_MAX`."""
        trades: dict[tuple[str, str], models.Trade] = {}
        for trade in self._recent_trades(self._fills_ns):
            if trade.log_index <= self._fills_index:
                break
            trades[trade.exchange_id, trade.trade_id] = trade
        if complete and len(trades) >= LISTED_MAX:
            oldest = min(trade.log_index for trade in trades.values())
            for trade in self._query(self._past_trades):
                if trade.log_index <= oldest:
                    trades.setdefault((trade.exchange_id, trade.trade_id), trade)
        if trades:
            self._fills_index = max(trade.log_index for trade in trades.values())
            newest = next(iter(trades.values()))
            self._fills_ns = newest.trade_time_ns
            self.bookmark = Bookmark(newest.trade_time_ns, newest.instrument_id, newest.trade_id)
        return list(reversed(trades.values()))

    def trades_after(self, bookmark: Bookmark, *, complete: bool) -> list[models.Trade]:
        """Return the trades from a bookmark to the last one that this run has read, oldest first. With `complete`, wait
        for the history if the recent trades do not reach back that far.
        """
        found: dict[tuple[str, str], models.Trade] = {}

        def collect(trades: Iterable[models.Trade]) -> bool:
            for trade in trades:
                if bookmark.is_reached(trade):
                    return True
                found.setdefault((trade.exchange_id, trade.trade_id), trade)
            return False

        if not collect(self._recent_trades(0)) and complete:
            past = partial(self._patient.iter_trades, self._account_id, start_ns=bookmark.time_ns, allow_gaps=True)
            self._query(lambda: collect(past()))
        newest_first = dropwhile(lambda trade: not self.bookmark.is_reached(trade), found.values())
        return [trade for trade in newest_first if not trade.busted][::-1]

    def own_trades(self, trades: Iterable[models.Trade]) -> Iterator[tuple[models.Trade, Mark]]:
        """Yield the trades that any run of this strategy has made, each with its order's mark."""
        mark_of = cache(self.mark_of)
        for trade in trades:
            if trade.order_id:
                mark = mark_of(trade.order_id)
                if mark is not None and self._marks.is_own(trade.order_id, mark):
                    yield trade, mark

    def is_own_order(self, order_id: str) -> bool:
        return self._marks.is_own(order_id, self.mark_of(order_id))

    def mark_of(self, order_id: str) -> Mark | None:
        order = self.order(order_id)
        return None if order is None else parse(order.client_order_id or "")

    def order(self, order_id: str) -> models.Order | None:
        try:
            return self._ask(self._client.order, order_id)  # type: ignore[no-any-return]
        except errors.NotFound:  # an expiry has no order
            return None

    def _recent_trades(self, start_ns: int) -> Iterator[models.Trade]:
        """Yield the newest `LISTED_MAX` trades since a time. If that time is recent, the leader needs no history."""
        seen = set()  # a new trade makes a page repeat the end of the last one
        for trade in self._pages(partial(self._client.trades, start_ns=start_ns)):
            key = trade.exchange_id, trade.trade_id, trade.order_id
            if key not in seen:
                seen.add(key)
                yield trade
            if len(seen) == LISTED_MAX:
                return

    def _past_trades(self) -> list[models.Trade]:
        trades = self._patient.iter_trades(self._account_id, allow_gaps=True)
        return list(takewhile(lambda trade: trade.log_index > self._fills_index, trades))

    def _pages(self, call: Callable[..., Any]) -> Iterator[Any]:
        for page in count(1):
            items = self._ask(call, self._account_id, page=page, page_size=PAGE_SIZE).items
            yield from items
            if len(items) < PAGE_SIZE:
                return
