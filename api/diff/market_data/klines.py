"""The feed of bars for one instrument and duration, shared by all subscribed clients."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from api.access.limits.chunking import render_in_chunks
from api.diff.market_data import history as diff_history
from api.diff.market_data.bars import TRADES, Bars, BarWindows, encode_bar, midnight
from api.diff.market_data.series import SeriesFeed
from api.diff.push_scheduler import PushScheduler
from api.socket_backend.interface import Backend
from api.socket_backend.queries import DayBegan, DetailsOf, OpenBar, TradingDay
from api.socket_backend.values import BookUpdate, Contract
from api.transport.sockets.feed import FeedKey
from api.transport.sockets.klines import KlineFeed
from node.views.candles import CLOCK_PERIODS, Bar


def chart_key(seconds: int) -> FeedKey:
    return "diff.kline", seconds


class BarSeriesFeed(SeriesFeed):
    """Base class of bar feeds: loads past bars from history, and extends them with new shorter bars or trades."""

    def begin_bars(self, windows: BarWindows) -> None:
        self._windows = windows
        self.key = chart_key(windows.seconds)
        self.series: Bars = Bars(windows)
        self._early: list[tuple[Bar, int]] = []  # parts that arrived while history was loading, with their sort keys

    async def read(self) -> None:
        bars, self.id_offset = await diff_history.newest_with_offset(
            self.backend, self.source, self._windows, self.count
        )
        await self.series.load(*bars)
        early, self._early = self._early, []
        self._add(early)
        self._move()

    async def page(self, first_id: int, count: int) -> dict[int, msgspec.Raw]:
        older = await diff_history.page(self.backend, self.source, self._windows, first_id, count)
        interests = [older.open_interest, *(bar.open_interest for bar in older.bars)]  # open interest before each bar
        lines = await render_in_chunks(zip(older.bars, interests, strict=False), lambda one: encode_bar(*one))
        return dict(enumerate(lines, older.first_id))

    async def count_until(self, moment_ns: int) -> int:
        return await diff_history.count_until(self.backend, self.source, self._windows, moment_ns)

    def _take(self, parts: list[tuple[Bar, int]]) -> None:
        if not self.ready.is_set():
            self._early += parts
            return
        self._add(parts)
        self._move()
        self.scheduler.moved(self)

    def _add(self, parts: list[tuple[Bar, int]]) -> None:
        began_ns = self.backend.ask(DayBegan())
        for part, place in parts:
            self.series.add(part, place, began_ns)

    def _move(self) -> None:
        self.series.move(self._open_part(), self.backend.ask(DayBegan()))

    def _open_part(self) -> Bar | None:
        return None


class BarsFeed(BarSeriesFeed, KlineFeed):
    """A live series of bars. Bars built from trades update on every trade, and others a few times per second."""

    def __init__(
        self, backend: Backend, contract: Contract, seconds: int, scheduler: PushScheduler, count: int
    ) -> None:
        windows = BarWindows(seconds)
        KlineFeed.__init__(self, backend, contract.instrument_id, windows.base or CLOCK_PERIODS[0])
        self.levels = 0 if windows.base == TRADES else None
        self.begin(contract, scheduler, count)
        self.begin_bars(windows)
        # Just after a roll, bars of the previous day may still be published. They are not the main contract's.
        self._open_part()  # updates the bars, and with them the start time of the day
        self._today_ns = midnight(backend.ask(TradingDay())) if windows.of_days else backend.ask(DayBegan())

    def touched(self, news: BookUpdate) -> None:
        super().touched(news)
        if news.trades and self._windows.base == TRADES:
            self._take([(self._of_trades(news), news.log_index)])

    def redefined(self) -> None:
        super().redefined()
        KlineFeed.redefined(self)

    def prepare(self) -> None:
        """Do nothing, because the series reads the open bar itself."""

    def publish(self, closed: Sequence[Bar]) -> None:
        if self._windows.base != TRADES and (closed or self.expects_change):
            self._moved = self._may_have_moved = False
            since_ns = 0 if isinstance(self.source, str) else self._today_ns
            self._take([(part, part.start_ns) for part in closed if part.start_ns >= since_ns])

    def _open_part(self) -> Bar | None:
        return None if self._windows.base == TRADES else self.backend.ask(OpenBar(self.instrument_id, self.period))

    def _of_trades(self, news: BookUpdate) -> Bar:
        """Summarize the trades of one log entry as a price bar (open, high, low, close), to be merged into the chart's
        latest bar.
        """
        assert news.picture is not None
        trades, unit = news.trades, news.contract.terms.tick_units
        prices = [trade.price_ticks * unit for trade in trades]
        return Bar(
            self.instrument_id,
            TRADES,
            max(news.time_ns, self.backend.ask(DetailsOf(self.instrument_id)).opening_ns),
            prices[0],
            max(prices),
            min(prices),
            prices[-1],
            sum(trade.volume for trade in trades),
            0,
            len(trades),
            news.picture.open_interest,
        )
