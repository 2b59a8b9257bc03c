"""Live quotes, bars and ticks for a futures product's price index. Each feed listens to all of the product's contracts,
because a trade in any of them moves the index.
"""

from __future__ import annotations

from typing import Any

import msgspec

from api.access.limits import request_cost
from api.access.limits.chunking import render_in_chunks
from api.diff.market_data import index
from api.diff.market_data.bars import HELD_MAX, TRADES, BarWindows, midnight
from api.diff.market_data.continuous import Continuous
from api.diff.market_data.history import Part, read_part
from api.diff.market_data.klines import BarSeriesFeed
from api.diff.market_data.quotes import QuoteFeed
from api.diff.market_data.series import Series, SeriesFeed
from api.diff.market_data.ticks import index_tick
from api.diff.push_scheduler import PushScheduler
from api.socket_backend.interface import Backend
from api.socket_backend.queries import DetailsOf
from api.socket_backend.values import BookUpdate, MarketSnapshot
from api.transport.sockets.feed import Feed, FeedKey
from node.exchange.types import MONEY_SCALE
from node.views.candles import Bar


class IndexQuoteFeed(QuoteFeed):
    def __init__(self, backend: Backend, source: Continuous, scheduler: PushScheduler) -> None:
        super().__init__(backend, source.main, scheduler)
        self.name = source.name
        self.source = source

    @staticmethod
    def key_of(source: Continuous) -> FeedKey:
        return f"diff.quote {source.edition}", 0

    def touched(self, news: BookUpdate) -> None:
        if news.trades or news.busted:
            super().touched(news)

    def _snapshot(self) -> MarketSnapshot:
        return index.snapshot(self.backend, self.source)

    def _describe(self, snapshot: MarketSnapshot) -> dict[str, Any]:
        own = {"instrument_id": self.name, "instrument_name": self.name, "ins_class": "INDEX", "exchange_id": "KQ"}
        described = super()._describe(snapshot) | own | {"expired": False}
        return {key: value for key, value in described.items() if not key.startswith(("expire_", "delivery_"))}


class IndexPoints(SeriesFeed, Feed):
    """Base class of the live bar and tick feeds of a futures product's price index.

    It recomputes the index after each log entry with a trade. Subclasses receive the new value in the method `_point`.
    """

    def __init__(self, backend: Backend, source: Continuous, scheduler: PushScheduler, count: int) -> None:
        Feed.__init__(self, backend, source.main)
        now = index.snapshot(backend, source)
        self.begin(now, scheduler, count)
        self.source = self._index = source
        self._volume = now.day_volume

    def touched(self, news: BookUpdate) -> None:
        if news.trades:
            now = index.snapshot(self.backend, self._index)
            volume, self._volume = now.day_volume - self._volume, now.day_volume
            if volume > 0:
                self._point(now, volume)

    def _point(self, now: MarketSnapshot, volume: int) -> None:
        raise NotImplementedError


class IndexBarsFeed(BarSeriesFeed, IndexPoints):
    def __init__(
        self, backend: Backend, source: Continuous, seconds: int, scheduler: PushScheduler, count: int
    ) -> None:
        IndexPoints.__init__(self, backend, source, scheduler, count)
        self.begin_bars(BarWindows(seconds, of_trades=True))

    def _point(self, now: MarketSnapshot, volume: int) -> None:
        today = self.backend.ask(DetailsOf(self.instrument_id))
        start_ns = midnight(today.trading_day) if self._windows.of_days else max(now.time_ns, today.opening_ns)
        price = now.last_ticks * now.terms.tick_units
        part = Bar(self._index.name, TRADES, start_ns, price, price, price, price, volume, 0, 0, now.open_interest)
        self._take([(part, now.log_index)])


class IndexTickFeed(IndexPoints):
    def __init__(self, backend: Backend, source: Continuous, scheduler: PushScheduler, count: int) -> None:
        super().__init__(backend, source, scheduler, count)
        self.series = Series(0)
        self._early: list[MarketSnapshot] = []  # points that arrived while history was loading

    async def read(self) -> None:
        rows, total, self.id_offset, _ = await self._read(count=self.count)
        series = self.series = Series(total - len(rows))
        await render_in_chunks(rows, lambda row: series.append(row["timestamp"], self._line(row)))
        early, self._early = self._early, []
        for now in early:
            if not rows or now.log_index > rows[-1]["log_index"]:
                self._append(now)

    async def page(self, first_id: int, count: int) -> dict[int, msgspec.Raw]:
        rows = (await self._read(first=first_id, count=count)).rows
        return dict(enumerate(await render_in_chunks(rows, self._line), first_id))

    async def count_until(self, moment_ns: int) -> int:
        return (await self._read(count=0, before_ns=moment_ns + 1)).total

    def _point(self, now: MarketSnapshot, volume: int) -> None:
        if self.ready.is_set():
            self._append(now)
            self.scheduler.moved(self)
        else:
            self._early.append(now)

    def _append(self, now: MarketSnapshot) -> None:
        line = index_tick(now, now.time_ns, now.last_ticks, now.day_volume, now.day_turnover_ticks, now.open_interest)
        self.series.append(now.time_ns, line)
        self.series.trim(HELD_MAX)

    async def _read(self, **request: int) -> Part:
        columns = "timestamp, log_index, price, volume AS day_volume, turnover AS day_turnover, open_interest"
        sql = f"SELECT {columns} FROM {index.trades_of(self._index)}"  # noqa: S608
        definition = index.definition(self.backend, self._index) | {"running_totals": True}
        order = ["timestamp", "log_index"]
        part = await read_part(self.backend, self._index, sql, order=order, index=definition, **request)
        request_cost.count(request_cost.TICK * len(part.rows))
        return part

    def _line(self, row: dict[str, Any]) -> msgspec.Raw:
        contract = self.contract
        last = int(row["price"] * MONEY_SCALE) // contract.terms.tick_units
        turnover = int(row["day_turnover"] * MONEY_SCALE) // contract.tick_value
        return index_tick(contract, row["timestamp"], last, row["day_volume"], turnover, row["open_interest"])
