"""DIFF charts: a live or historical range of bars or ticks, for one instrument or several aligned by time."""

from __future__ import annotations

from functools import partial
from typing import Any, Final, cast

import msgspec

from api.access.limits import request_cost
from api.diff import requests as rq
from api.diff.errors import malformed
from api.diff.market_data import chart_quota, continuous
from api.diff.market_data.bars import HELD_MAX
from api.diff.market_data.continuous import Continuous
from api.diff.market_data.index_feeds import IndexBarsFeed, IndexTickFeed
from api.diff.market_data.klines import BarsFeed, chart_key
from api.diff.market_data.numbering import Edition, Key, Numbering
from api.diff.market_data.ticks import KEY as TICKS
from api.diff.market_data.ticks import NOTHING as NO_TICK
from api.diff.market_data.ticks import TickFeed
from api.diff.shared_state import SharedState
from api.socket_backend.queries import BustVersion, ImportVersion, Listed, RemovalCount, TradingDay
from api.transport.sockets.feed import Feed, FeedKey
from api.transport.sockets.market import Market as Feeds
from node.views.candles import DAY, SECOND_NS

LOADED_MIN: Final = 500  # minimum number of bars that a feed loads, so that later charts can reuse it
INSTRUMENTS_MAX: Final = 10  # per chart
ALIGNED_MAX: Final = 2 * HELD_MAX  # bars of each further instrument that a chart searches, back from its end
# Sending this many encoded bars counts as one row of request cost (`api.access.limits.request_cost`).
BARS_PER_ROW: Final = 5
NO_BAR: Final = msgspec.Raw(
    b'{"datetime":0,"open":"-","high":"-","low":"-","close":"-","volume":0,"open_oi":0,"close_oi":0}'
)  # placeholder for an empty series, because TqSdk would wait forever for the first bar


ChartFeed = BarsFeed | TickFeed | IndexBarsFeed | IndexTickFeed


class _Timed(msgspec.Struct):
    datetime: int


_decode_time: Final = msgspec.json.Decoder(_Timed).decode


class Chart:
    """One chart of bars or ticks that a DIFF client has requested. Call `open` first, then `patch` to get an update
    whenever its market data changes.
    """

    def __init__(self, shared: SharedState, subscriber: Any, pack: dict[str, Any], asked: rq.SetChart) -> None:
        """Create a chart from a `set_chart` request. Raises Malformed if the request is invalid."""
        self._shared = shared
        self._subscriber = subscriber
        self.pack = pack
        self.asked = asked
        if asked.duration < 0 or asked.duration % SECOND_NS:
            raise malformed(f"duration {asked.duration} 必须是整数秒（单位为纳秒）")
        self._seconds = asked.duration // SECOND_NS
        if self._seconds > DAY and self._seconds % DAY:
            raise malformed(f"duration {asked.duration} 超过一天时必须是整数天")
        self._width = min(asked.view_width or HELD_MAX, HELD_MAX)
        if self._width < 1:
            raise malformed(f"view_width {asked.view_width} 必须大于 0")
        names = asked.ins_list.split(",")
        if len(names) > INSTRUMENTS_MAX:
            raise malformed(f"ins_list 含 {len(names)} 个合约，一个图表最多 {INSTRUMENTS_MAX} 个")
        self._day = shared.services.backend.ask(TradingDay())  # the last day on which `_continuous` was up to date
        self._continuous = continuous.resolve(shared.services.backend, names)
        self._instruments = [self._continuous[name].main if name in self._continuous else name for name in names]
        self._contracts = shared.services.backend.ask(Listed(self._instruments))
        unknown = [name for name, found in zip(names, self._instruments, strict=True) if found not in self._contracts]
        if unknown:
            raise malformed(f"ins_list 中的 {unknown[0]!r} 未上市")
        self._names = names
        self._versions = self._history_versions()
        self._numbering: Numbering = subscriber.numbering
        self.editions: dict[Key, Edition] = {
            (name, asked.duration): Edition(
                self._versions[name][0], self._versions[name][0] and shared.services.backend.ask(RemovalCount(own))
            )
            for name, own in self._sources().items()
        }
        self.held = False  # True while other charts of the same series are still loading
        self.feeds: list[ChartFeed] = []
        self.granted: dict[str, int] = {}  # the rows that the quota has allowed each name; a reopening keeps them
        self._older: dict[int, msgspec.Raw] = {}  # the first instrument's bars that its feed does not hold, by id
        # The same for the other feeds: id and bar, by start time.
        self._older_matches: dict[ChartFeed, dict[int, tuple[int, msgspec.Raw]]] = {}
        self._left = self._right = -1
        self._live = False  # True if the chart follows the latest bar
        self._last_sent_id = -1  # id of the first instrument's last bar sent to the client
        self.patched_rows = 0  # the bars or ticks in the latest patch
        self._opened = False
        self.closed = False
        self._ready = False

    async def open(self) -> None:
        """Subscribe to live market data for the chart and load its past bars or ticks. Raises ApiError.

        The result is discarded if the chart is closed in the meantime.
        """
        for name, instrument_id in zip(self._names, self._instruments, strict=True):
            feed = self._subscribe(instrument_id, self._continuous.get(name))
            self.feeds.append(feed)
            self.granted[name] = feed.count
            self._subscriber.watch(self, feed)
        feeds = self.feeds
        for feed in feeds:
            await feed.ready.wait()
            if feed.refusal is not None:
                raise feed.refusal
        if self.closed:
            return
        await self._place(feeds[0])
        if self._live:
            self._left = max(0, feeds[0].series.last_id - self._width + 1)
        self._older = await _load_older(feeds[0], self._left, self._width)
        for feed in feeds[1:]:
            self._older_matches[feed] = await self._load_matches(feeds[0], feed)
        shown = min(self._width, feeds[0].series.last_id + 1 - self._left)
        request_cost.count(
            max(0, shown) // BARS_PER_ROW + max(0, shown) * (len(feeds) - 1)
        )  # each additional instrument costs one lookup per bar
        self._opened = not self.closed

    @property
    def outdated(self) -> bool:
        """True if the chart must be reopened, because its past bars have changed.

        This happens when history is imported or removed or a trade is busted in one of its instruments, or when it
        shows a continuous series (`KQ.m@` or `KQ.i@`) whose definition changes, for example because another contract
        becomes the product's most active one.
        """
        if self._history_versions() != self._versions:
            return True
        now = continuous.resolve(self._shared.services.backend, self._continuous)
        return any(source.edition != self._continuous[name].edition for name, source in now.items())

    def _history_versions(self) -> dict[str, tuple[int, int]]:
        """Return, for each instrument in the chart, the counters of its imports and busts. The chart is reopened when
        one changes.
        """
        ask = self._shared.services.backend.ask
        versions = {}
        for name, own in self._sources().items():
            follows_busts = self._seconds or name.startswith(continuous.INDEX_PREFIX)  # a contract's ticks stay
            versions[name] = ask(ImportVersion(own)), ask(BustVersion(own)) if follows_busts else 0
        return versions

    def _sources(self) -> dict[str, list[str]]:
        """Return the instruments whose history each name in the chart reads."""
        spliced = self._continuous
        return {name: spliced[name].product.contracts if name in spliced else [name] for name in self._names}

    @property
    def stale(self) -> list[Key]:
        """The chart's series that the client must get again under new ids."""
        return [key for key, edition in self.editions.items() if self._numbering.is_stale(key, edition)]

    def _offset(self, name: str) -> int:
        key = name, self.asked.duration
        return self._numbering.offset(key, self.editions[key]) + self.feeds[self._names.index(name)].id_offset

    def _subscribe(self, instrument_id: str, source: Continuous | None) -> ChartFeed:
        market = self._shared.services.market
        channel, period = chart_key(self._seconds) if self._seconds else TICKS
        if any(versions := self._versions[instrument_id if source is None else source.name]):
            channel = f"{channel} history {versions}"
        key = channel if source is None else f"{channel} {source.edition}", period
        feed = market.subscribe(self._subscriber, instrument_id, key, partial(self._open, source))
        assert isinstance(feed, ChartFeed)
        for other in feed.instrument_ids:
            market.subscribe(self._subscriber, other, key, lambda *_: feed)
        return feed

    def _open(self, source: Continuous | None, feeds: Feeds, instrument_id: str, key: FeedKey) -> Feed:
        shared = self._shared
        contract = self._contracts[instrument_id]
        payer = self._subscriber.payer
        count = self.granted.get(instrument_id if source is None else source.name)
        if count is None:
            count = max(self._width, LOADED_MIN)
            chart_quota.require(
                shared.series, count, lambda feed: any(cast(Any, one).payer == payer for one in feed.subscribers)
            )
        feed: ChartFeed
        if source is not None and source.is_index:
            if self._seconds:
                feed = IndexBarsFeed(feeds.backend, source, self._seconds, shared.scheduler, count)
            else:
                feed = IndexTickFeed(feeds.backend, source, shared.scheduler, count)
        elif self._seconds:
            feed = BarsFeed(feeds.backend, contract, self._seconds, shared.scheduler, count)
        else:
            feed = TickFeed(feeds.backend, contract, shared.scheduler, count)
        feed.key, feed.source = key, source or instrument_id
        shared.series.add(feed)
        shared.scheduler.start(partial(feed.load, shared.meter(payer)))
        return feed

    async def _place(self, first: ChartFeed) -> None:
        """Determine the range of bar ids that the chart shows."""
        asked = self.asked
        if asked.left_kline_id is not None:
            self._left = max(0, asked.left_kline_id - self._offset(self._names[0]))
        elif asked.focus_datetime is not None:
            count = await _begun_until(first, asked.focus_datetime)
            self._left = max(0, count - 1 - asked.focus_position)
        elif asked.trading_day_start is not None:
            begin = asked.trading_day_start
            self._left = await _begun_until(first, begin - 1)
            end = begin + (asked.trading_day_count or DAY * SECOND_NS)
            self._right = max(self._left, await _begun_until(first, end - 1) - 1)
            return
        else:
            self._live = True
            return
        self._right = self._left + self._width - 1

    async def _load_matches(self, first: ChartFeed, other: ChartFeed) -> dict[int, tuple[int, msgspec.Raw]]:
        """Load the bars of `other` that start with one of the chart's, and are not in memory. Raises ApiError."""
        times = (self._start_of(first, number) for number in range(self._left, self._left + self._width))
        starts = {start_ns for start_ns in times if start_ns is not None}
        if not starts or other.series.begun_until(min(starts)) is not None:
            return {}
        end_id = await _begun_until(other, max(starts))
        first_id = max(await _begun_until(other, min(starts) - 1), end_id - ALIGNED_MAX)
        matches = {}
        for page_id in range(first_id, end_id, HELD_MAX):
            page = await _load_older(other, page_id, min(HELD_MAX, end_id - page_id))
            for number, item in page.items():
                start_ns = _decode_time(item).datetime
                if start_ns in starts:
                    matches[start_ns] = number, item
        return matches

    def _start_of(self, first: ChartFeed, number: int) -> int | None:
        if number in self._older:
            return _decode_time(self._older[number]).datetime
        return first.series.start_of(number)

    # Updates to the client

    def patch(self) -> dict[str, Any] | None:
        """Return a JSON merge patch with the chart's changes since the last call, or None if the chart is not open yet
        or must be reopened.
        """
        if not self._opened or self.held or (self.stale and self.outdated):
            return None
        if self._continuous and (day := self._shared.services.backend.ask(TradingDay())) != self._day:
            if self.outdated:  # its feeds would give ids to bars that are not part of the series
                return None
            self._day = day
        first = self.feeds[0].series
        last_id = max(first.last_id, 0)
        if self._live:
            self._left, self._right = max(0, last_id - self._width + 1), last_id
        begin = self._left if self._last_sent_id < 0 else max(self._left, self._last_sent_id)
        end = min(self._right, last_id)
        offsets = [self._offset(name) for name in self._names]
        offset = offsets[0]
        chart: dict[str, Any] = {"left_id": self._left + offset, "right_id": self._right + offset}
        if not self._ready:
            self._ready = True
            chart |= {"ready": True, "more_data": False, "state": self.pack}
        rendered = {number: self._item(number) for number in range(begin, end + 1)}
        main: dict[str, Any] = {
            "last_id": last_id + offset,
            "data": {str(number + offset): item for number, item in rendered.items() if item is not None},
        }
        series = {self._names[0]: main}
        for name, feed, own in zip(self._names[1:], self.feeds[1:], offsets[1:], strict=True):
            binding, series[name] = self._align(feed, begin, end, offset, own)
            main.setdefault("binding", {})[name] = binding
        for name, feed, own in zip(self._names, self.feeds, offsets, strict=True):
            key = name, self.asked.duration
            last_sent = series[name]["last_id"] - feed.id_offset
            self._numbering.record(key, self.editions[key], own - feed.id_offset, last_sent)
        self._last_sent_id = max(self._last_sent_id, end)
        self.patched_rows = sum(len(one["data"]) for one in series.values())
        self._older.clear()
        self._older_matches.clear()
        charts = {self.asked.chart_id: chart}
        if not self._seconds:
            return {"ticks": series, "charts": charts}
        duration = str(self.asked.duration)
        return {"klines": {name: {duration: one} for name, one in series.items()}, "charts": charts}

    def _item(self, number: int) -> msgspec.Raw | None:
        series = self.feeds[0].series
        if series.last_id < 0:
            nothing = NO_BAR if self._seconds else NO_TICK
            return nothing if number == 0 else None
        return series.at(number) or self._older.get(number)

    def _align(
        self, feed: ChartFeed, begin: int, end: int, first_offset: int, offset: int
    ) -> tuple[dict[str, int], dict[str, Any]]:
        """Align another instrument's bars with those of the chart's first instrument, by start time.

        Return the mapping between their bar ids, and the matching bars.
        """
        other = feed.series
        older = self._older_matches.get(feed, {})
        binding: dict[str, int] = {}
        data: dict[str, msgspec.Raw] = {}
        for number in range(max(begin - 1, self._left), end + 1):
            start_ns = self._start_of(self.feeds[0], number)
            found = other.begun_at(start_ns) if start_ns is not None else None
            item = other.at(found) if found is not None else None
            if start_ns in older:
                found, item = older[start_ns]
            if found is not None and item is not None:
                binding[str(number + first_offset)] = found + offset
                data[str(found + offset)] = item
        return binding, {"last_id": max(other.last_id, 0) + offset, "data": data}


async def _load_older(feed: ChartFeed, first_id: int, count: int) -> dict[int, msgspec.Raw]:
    """Load those of `count` bars from `first_id` on that are older than the ones in memory. Raises ApiError."""
    end_id = min(feed.series.first_id, first_id + count)
    if end_id <= first_id:
        return {}
    pruned = await feed.pruned_rows()
    first_id = max(first_id, pruned)
    items = await feed.page(first_id - pruned, max(0, end_id - first_id))
    return {number + pruned: item for number, item in items.items()}


async def _begun_until(feed: ChartFeed, moment_ns: int) -> int:
    """Count a chart's bars that start at or before `moment_ns`, in memory or else in the history. Raises ApiError."""
    held = feed.series.begun_until(moment_ns)
    if held is not None:
        return held
    return max(0, await feed.pruned_rows() + await feed.count_until(moment_ns))
