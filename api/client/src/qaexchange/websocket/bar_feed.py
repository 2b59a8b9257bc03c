"""The `kline` feed, which fetches the bars that closed while the socket was disconnected."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any, Final

import trio

from qaexchange.errors import ClientError, Forbidden, NotFound
from qaexchange.models import QueryResult
from qaexchange.websocket.feed import BUFFER_MAX, Feed, FeedKey
from qaexchange.websocket.wire import FeedMessage, KlineEvent

log = logging.getLogger("qaexchange.client.bars")

STATE_S: Final = 0.1  # for the open bar to follow the reply to `subscribe`
CATCH_UP_S: Final = 30.0  # the longest time that new bars wait for missed ones
RETRY_S: Final = 2.0
PAGE_ROWS: Final = 500
_UNIT_NS: Final = {"s": 10**9, "m": 60 * 10**9}

Klines = Callable[..., Awaitable[QueryResult]]


class BarFeed(Feed):
    """Delivers every closed bar once and in order, or counts the gap in `dropped`."""

    def __init__(self, key: FeedKey, subscribed_ns: int | None) -> None:
        super().__init__(key)
        self._subscribed_ns = subscribed_ns  # the exchange's time before the first subscription
        self._last: KlineEvent | None = None  # the last update delivered
        self._held: deque[KlineEvent] | None = None  # new updates, while earlier bars may be missing
        self._caught_up_to_ns = -1  # bars that start by this time were complete when the feed last caught up
        self._is_gap_reported = False  # since the last update delivered
        self._is_last_foreign = False  # `_last` came from an exchange with another identity

    def identity_changed(self) -> None:
        """Report a gap, and allow the next bar to be older than the last one, as it can be after a restore."""
        self._report_gap("the exchange has a new identity")
        self._subscribed_ns = None
        self._is_last_foreign = True

    def interrupt(self) -> None:
        """Hold new updates back until `catch_up`, because the subscription is being renewed."""
        self._held = deque(maxlen=BUFFER_MAX)

    def take(self, message: FeedMessage) -> None:
        assert isinstance(message, KlineEvent)
        if self._last is None and self._ended_before_subscription(message):
            return
        if self._held is None:
            self._deliver(message)
            return
        self._held.append(message)
        last = self._last
        if last is not None and not last.closed and message.start_ns == last.start_ns:
            self._release()  # the same bar was open all the time

    def _ended_before_subscription(self, bar: KlineEvent) -> bool:
        """Return True for an old bar, which a busy node may still be sending to its earlier subscribers."""
        if self._subscribed_ns is None or bar.period == "1d":
            return False
        return bar.start_ns < self._subscribed_ns - self._subscribed_ns % _length_ns(bar.period)

    async def catch_up(self, klines: Klines, queries: trio.CapacityLimiter) -> None:
        """Deliver the missed bars, and then the held updates. Call this once the node has renewed the subscription."""
        held = self._held
        await trio.sleep(STATE_S)
        if held is None or self._held is not held:
            return
        problem = f"the history did not answer within {CATCH_UP_S:g} s"
        with trio.move_on_after(CATCH_UP_S):
            while self._held is held:
                try:
                    async with queries:
                        problem = await self._fetch(klines, held)
                    break
                except ClientError as error:
                    problem = str(error)
                    if isinstance(error, Forbidden | NotFound):
                        break
                await trio.sleep(RETRY_S)
        if self._held is held:
            if problem:
                self._report_gap(problem)
            self._release()

    async def _fetch(self, klines: Klines, held: deque[KlineEvent]) -> str:
        """Deliver the closed bars after the last one delivered. Return the reason why some may be missing, if any."""
        _, instrument_id, period = self.key
        closed_after_ns = 0
        if self._last is not None:
            start_ns = self._last.start_ns + (1 if self._last.closed else 0)
        elif self._subscribed_ns is None:
            return "the time of the subscription is not known"
        else:
            closed_after_ns = self._subscribed_ns
            # A daily bar starts with its trading day, which may be any time ago.
            start_ns = 0 if period == "1d" else max(0, closed_after_ns - _length_ns(period))
        problem = ""
        while True:
            page = await klines(instrument_id, period=period, start_ns=start_ns, limit=PAGE_ROWS)
            if self._held is not held or self._closed is not None:
                return ""
            if page.gaps or _is_pruned_since(page, max(start_ns, closed_after_ns)):
                problem = "the leader's history is incomplete"
            for values in page.rows:
                row = dict(zip(page.columns, values, strict=True))
                start_ns = row["timestamp"] + 1
                if row["closed_at"] > closed_after_ns:
                    self._deliver(_closed_bar(row, period))
            if len(page.rows) < PAGE_ROWS and not (page.truncated and page.rows):
                return problem

    def _release(self) -> None:
        held = self._held or ()
        self._held = None
        if self._is_last_foreign:
            self._caught_up_to_ns = -1
        elif self._last is not None:
            self._caught_up_to_ns = self._last.start_ns - (0 if self._last.closed else 1)
        for bar in held:
            self._deliver(bar)

    def _deliver(self, bar: KlineEvent) -> None:
        if bar.start_ns <= self._caught_up_to_ns:
            return
        if self._last is not None and not self._last.closed and bar.start_ns > self._last.start_ns:
            self._report_gap("a bar's final update is missing")
        self._last = bar
        self._is_last_foreign = False
        self._is_gap_reported = False
        super().take(bar)

    def _report_gap(self, why: str) -> None:
        if self._is_gap_reported:
            return
        self._is_gap_reported = True
        self._count_gap()
        log.warning("the %s bars of %s may have a gap: %s", self.key[2], self.key[1], why)


def _is_pruned_since(page: QueryResult, time_ns: int) -> bool:
    """Return True if a pruned day may have had bars after a time. A result also names much older days."""
    earliest = datetime.fromtimestamp(time_ns // 10**9, UTC) - timedelta(days=1)  # a day can be settled late
    return any(last_day >= int(f"{earliest:%Y%m%d}") for _, last_day in page.pruned.values())


def _length_ns(period: str) -> int:
    return int(period[:-1]) * _UNIT_NS[period[-1]]


def _closed_bar(row: dict[str, Any], period: str) -> KlineEvent:
    fields: dict[str, Any] = {name: Decimal(str(row[name])) for name in ("open", "high", "low", "close", "turnover")}
    fields |= {name: row[name] for name in ("instrument_id", "volume", "trades", "open_interest")}
    return KlineEvent(period=period, start_ns=row["timestamp"], closed=True, **fields)
