"""One DIFF client's market data: quote subscriptions, charts and contract queries."""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final

import trio

from api.access.limits import request_cost
from api.access.limits.quote_wait import QuoteWait
from api.base.errors import ApiError
from api.base.frame_encoding import Broadcast, Update
from api.diff import requests as rq
from api.diff.codec import frame
from api.diff.errors import malformed
from api.diff.market_data import continuous
from api.diff.market_data.charts import INSTRUMENTS_MAX, Chart
from api.diff.market_data.continuous import INDEX_PREFIX, MAIN_PREFIX, Continuous
from api.diff.market_data.index_feeds import IndexQuoteFeed
from api.diff.market_data.main_contracts import KEY as MAIN
from api.diff.market_data.main_contracts import MainFeed
from api.diff.market_data.numbering import Key, Numbering
from api.diff.market_data.quotes import QuoteFeed
from api.diff.merge_patch import ObjectState
from api.diff.shared_state import SharedState
from api.socket_backend.queries import Listed, PrepareQuotes
from api.socket_backend.values import Announced
from api.transport.sockets.feed import SUBSCRIBED_MAX, Feed, FeedKey
from api.transport.sockets.market import Market as Feeds

QUOTES_MAX: Final = SUBSCRIBED_MAX
QUOTES_AT_ONCE: Final = 500  # subscribed or sent at a time; the rest follow when other tasks have run
CHARTS_MAX: Final = 1_000  # per client
BARS_AT_ONCE: Final = 20_000  # once a frame has this many bars or ticks, further charts wait for the next frame
QUESTIONS_MAX: Final = 100  # pending contract queries per client
# The prefix of TqSdk's queries for a quote's contract. TqSdk passes an error on to the strategy at once, but after an
# empty result it waits until it times out.
TQSDK_QUOTE_QUERY: Final = "PYSDK_quote"
QUOTE: Final[FeedKey] = ("diff.quote", 0)


class Market:
    """Tracks one client's market data subscriptions and the changes that it has not received yet."""

    def __init__(self, shared: SharedState, client: Any) -> None:
        self._shared = shared
        self._feeds = shared.services.market
        self._client = client
        self._quotes: dict[str, QuoteFeed] = {}  # by the name that the client subscribed with
        self._wanted: tuple[rq.SubscribeQuote, list[str]] | None = None  # a subscription that is unfinished or delayed
        self._quote_wait = QuoteWait()
        self._sent: dict[QuoteFeed, ObjectState | None] = {}  # last state sent to the client
        self._changed: dict[QuoteFeed, None] = {}
        self._charts: dict[str, Chart] = {}
        self._charts_of: dict[Feed, dict[Chart, None]] = {}  # the charts that show each feed
        self._loading: dict[Chart, None] = {}
        self.numbering = Numbering()
        self._moved: dict[Chart, None] = {}
        self._ended: dict[str, None] = {}
        self._opening = trio.Lock()
        self._symbols: dict[str, dict[str, Any] | None] = {}  # query results not yet sent
        self._pending_queries = 0
        self._query_lock = trio.Lock()
        self._roots: dict[str, Any] = {"mdhis_more_data": False}

    @property
    def payer(self) -> str:
        """The key that this client's requests are rate-limited under: its user id, or its IP address if it is not
        logged in.
        """
        return str(self._client.payer)

    def close(self) -> None:
        self._wanted = None
        for name in tuple(self._quotes):
            self._unsubscribe_quote(name)
        self._shared.mains.listeners.pop(self, None)
        for chart_id in tuple(self._charts):
            self._close(chart_id)

    # Quotes

    async def prepare(self, pack: rq.SubscribeQuote) -> None:
        """Wait until the contracts that a subscription adds have current quotes."""
        names = [name for name in pack.ins_list.split(",") if name not in self._quotes]
        if len(names) <= QUOTES_MAX:
            backend = self._shared.services.backend
            wanted = [*backend.ask(Listed(names)), *self._shared.mains.resolve(names).values()]
            await self._quote_wait.wait(wanted, lambda batch: backend.do(PrepareQuotes(batch)))

    def subscribe(self, pack: rq.SubscribeQuote) -> None:
        """Replace the client's quote subscriptions, ignoring unlisted instruments. Raises Malformed."""
        names = [name for name in pack.ins_list.split(",") if name]
        if len(names) > QUOTES_MAX:
            raise malformed(f"ins_list 含 {len(names)} 个合约，上限为 {QUOTES_MAX} 个")
        waits = self._wanted is not None
        if waits or (self._rows_of(names) > request_cost.ORDINARY_SOCKET_ROWS and self._shared.in_debt(self.payer)):
            self._postpone(pack, names)
        else:
            self._subscribe(pack, names)

    def _postpone(self, pack: rq.SubscribeQuote, names: list[str]) -> None:
        if self._wanted is None:
            self._client.run(self._subscribe_later)
        self._wanted = pack, names

    def _rows_of(self, names: list[str]) -> int:
        return request_cost.QUOTE * len(set(names) - self._quotes.keys()) + len(names) // request_cost.SCANS_PER_ROW

    async def _subscribe_later(self) -> None:
        await trio.lowlevel.checkpoint()
        await self._shared.cleared(self.payer, trio.current_time())
        wanted, self._wanted = self._wanted, None
        if wanted is not None:
            self._subscribe(*wanted)
            self._shared.scheduler.push_soon(self._client)

    def _subscribe(self, pack: rq.SubscribeQuote, names: list[str]) -> None:
        mains = self._shared.mains.resolve(names)
        listed = {name: name for name in self._shared.services.backend.ask(Listed(names))}
        wanted: dict[str, str | Continuous] = {**listed, **mains, **self._indexes(names)}
        new = [name for name in wanted if name not in self._quotes]
        self._shared.meter(self.payer).count(self._rows_of([*wanted.keys() - new[QUOTES_AT_ONCE:]]))
        for name in [gone for gone in self._quotes if gone not in wanted]:
            self._unsubscribe_quote(name)
        for name in new[:QUOTES_AT_ONCE]:
            self._subscribe_quote(name, wanted[name], None)
        self._follow_rolls(names)
        if len(new) > QUOTES_AT_ONCE:
            self._postpone(pack, names)
        else:
            self._roots["ins_list"] = pack.ins_list

    def _indexes(self, names: list[str]) -> dict[str, Continuous]:
        indexes = (name for name in names if name.startswith(INDEX_PREFIX))
        return continuous.resolve(self._shared.services.backend, dict.fromkeys(indexes))

    def _follow_rolls(self, names: list[str]) -> None:
        """If any of `names` is a continuous series (`KQ.m@` or `KQ.i@`), ask to be notified of contract rolls for the
        rest of the connection.
        """
        if any(name.startswith((MAIN_PREFIX, INDEX_PREFIX)) for name in names):
            self._shared.mains.listeners[self] = None

    def _subscribe_quote(self, name: str, source: str | Continuous, before: ObjectState | None) -> None:
        """Subscribe the client to one quote. `before` is the quote state that the client last received under `name`, if
        any, so that only the differences are sent.
        """

        def open_main(feeds: Feeds, instrument_id: str, _key: FeedKey) -> Feed:
            return MainFeed(feeds.backend, instrument_id, self._shared.scheduler, name)

        if isinstance(source, Continuous):
            key = IndexQuoteFeed.key_of(source)
            feed = self._feeds.feed(source.main, key) or IndexQuoteFeed(
                self._feeds.backend, source, self._shared.scheduler
            )
            for instrument_id in source.instrument_ids:
                self._feeds.subscribe(self, instrument_id, key, lambda *_: feed)
        elif name == source:
            feed = self._feeds.subscribe(self, source, QUOTE, self._open)
        else:
            feed = self._feeds.subscribe(self, source, MAIN, open_main)
        assert isinstance(feed, QuoteFeed)
        feed.refresh()
        self._quotes[name] = feed
        self._sent[feed] = before
        self._changed[feed] = None

    def _unsubscribe_quote(self, name: str) -> ObjectState | None:
        """Unsubscribe the client from the quote `name`, and return the quote state that it last received."""
        feed = self._quotes.pop(name)
        self._changed.pop(feed, None)
        if isinstance(feed, IndexQuoteFeed):
            for instrument_id in feed.source.instrument_ids:
                self._feeds.unsubscribe(self, instrument_id, feed.key_of(feed.source))
        else:
            self._feeds.unsubscribe(self, feed.instrument_id, QUOTE if name == feed.instrument_id else MAIN)
        return self._sent.pop(feed)

    def on_main_contract_change(self) -> None:
        """After a contract roll, switch the client's quotes and charts of continuous futures series to the new
        contracts.
        """
        for name, instrument_id in self._shared.mains.resolve([*self._quotes]).items():
            if self._quotes[name].instrument_id != instrument_id:
                self._subscribe_quote(name, instrument_id, self._unsubscribe_quote(name))
        for name, source in self._indexes([*self._quotes]).items():
            feed = self._quotes[name]
            if isinstance(feed, IndexQuoteFeed) and feed.source.edition != source.edition:
                self._subscribe_quote(name, source, self._unsubscribe_quote(name))
        for chart in [chart for chart in self._charts.values() if chart.outdated]:
            with suppress(ApiError):  # another of its products has ended, so the chart gets no more bars
                self.set_chart(chart.pack)
                self._charts[chart.asked.chart_id].granted = chart.granted
        self._shared.scheduler.push_soon(self._client)

    def _open(self, feeds: Feeds, instrument_id: str, key: FeedKey) -> Feed:
        return QuoteFeed(feeds.backend, instrument_id, self._shared.scheduler)

    # Charts

    def set_chart(self, pack: dict[str, Any]) -> None:
        """Open a chart, replacing any with the same id. A request without instruments closes the chart.

        Raises Malformed or msgspec.ValidationError.
        """
        asked = rq.convert(pack, rq.SetChart)
        if not asked.ins_list:
            if self._close(asked.chart_id):
                self._ended[asked.chart_id] = None
            return
        chart = Chart(self._shared, self, pack, asked)
        if asked.chart_id not in self._charts and len(self._charts) >= CHARTS_MAX:
            raise malformed(f"本连接的图表已达上限 {CHARTS_MAX} 个，请先关闭其他图表")
        self._close(asked.chart_id)
        self._ended.pop(asked.chart_id, None)
        self._charts[asked.chart_id] = chart
        chart.held = bool(chart.stale)
        if len(self.numbering) > 2 * CHARTS_MAX * INSTRUMENTS_MAX:
            self.numbering.keep_only({key for one in self._charts.values() for key in one.editions})
        self._shared.mains.listeners[self] = None  # a roll, an import or a bust reopens the chart
        self._loading[chart] = None
        self._client.run(self._open_chart, chart)

    async def _open_chart(self, chart: Chart) -> None:
        """Load a chart's history and schedule its first update. A client's charts load one at a time, because the
        loaded bars stay in memory until they are sent.
        """
        try:
            await self._load(chart)
        finally:
            del self._loading[chart]
            if not any(one.held for one in self._loading):
                self._release_held()

    def _release_held(self) -> None:
        """Send all renumbered charts in one update, because TqSdk reads a series together with each of its charts."""
        for chart in self._charts.values():
            if chart.held:
                chart.held = False
                self._moved[chart] = None
                self._shared.scheduler.push_soon(self._client)

    async def _load(self, chart: Chart) -> None:
        asked_at = trio.current_time()
        async with self._opening:
            await self._shared.cleared(self.payer, asked_at)
            if chart.closed:
                return
            try:
                with self._shared.meter(self.payer):
                    await chart.open()
            except ApiError as error:
                if any(feed.refusal for feed in chart.feeds):
                    self._release(chart)  # or every later chart of that series would get the same error
                self._client.notify_error(error.body, "图表")
                return
            if chart.closed:
                return
            self._moved[chart] = None
            self._shared.scheduler.push_soon(self._client)

    def watch(self, chart: Chart, feed: Feed) -> None:
        """Update a chart whenever `feed` changes, until the chart is closed."""
        self._charts_of.setdefault(feed, {})[chart] = None

    def _close(self, chart_id: str) -> bool:
        chart = self._charts.pop(chart_id, None)
        if chart is None:
            return False
        self._moved.pop(chart, None)
        self._release(chart)
        return True

    def _release(self, chart: Chart) -> None:
        """Close a chart, and unsubscribe from those of its market data feeds that the client's other charts do not
        use.
        """
        chart.closed = True
        for feed in dict.fromkeys(chart.feeds):
            del self._charts_of[feed][chart]
            if not self._charts_of[feed]:
                del self._charts_of[feed]
                for instrument_id in feed.instrument_ids:
                    self._feeds.unsubscribe(self, instrument_id, feed.key)
        chart.feeds = []

    # Contract queries

    def ask(self, pack: rq.InsQuery) -> None:
        """Start a client's GraphQL query about instruments in the background. An empty query deletes the earlier result
        with the same id. Raises Malformed.
        """
        if not pack.query:
            self._symbols[pack.query_id] = None
            return
        if self._pending_queries >= QUESTIONS_MAX:
            raise malformed(f"本连接未完成的合约查询已达上限 {QUESTIONS_MAX} 个")
        self._pending_queries += 1
        self._client.run(self._answer, pack)

    async def _answer(self, pack: rq.InsQuery) -> None:
        asked_at = trio.current_time()
        try:
            async with self._query_lock:  # one at a time, so that each query is charged before the next starts
                await self._shared.cleared(self.payer, asked_at)
                with self._shared.meter(self.payer):
                    strict = pack.query_id.startswith(TQSDK_QUOTE_QUERY)
                    answer = await self._shared.contracts.ask(pack.query, pack.variables, strict=strict)
        finally:
            self._pending_queries -= 1
        asked = {"query_id": pack.query_id, "query": pack.query}
        if pack.variables is not None:
            asked["variables"] = pack.variables  # type: ignore[assignment]
        self._symbols[pack.query_id] = asked | answer
        self._shared.scheduler.push_soon(self._client)

    # Updates to the client

    @property
    def up_to_date(self) -> bool:
        """True if the DIFF client has no unsent market data changes."""
        return not (self._changed or self._moved or self._ended or self._symbols or self._roots)

    def single_quote_frame(self) -> bytes | None:
        """Return a ready-made WebSocket frame for the client's next update if only one quote has changed, which is the
        usual case.

        Clients with the same previous state share the frame. Return b"" if the client is already up to date, or None if
        there are other changes.
        """
        if len(self._changed) != 1 or self._moved or self._ended or self._symbols or self._roots:
            return None
        (feed,) = self._changed
        now = feed.now()
        rendered = now.frame(
            self._sent[feed], lambda patch: frame({"aid": "rtn_data", "data": [{"quotes": {feed.name: patch}}]})
        )
        self._changed.clear()
        self._sent[feed] = now
        return rendered or b""

    def patches(self) -> list[dict[str, Any]]:
        """Return the JSON merge patches for this client's market data changes since the previous call."""
        found: dict[str, Any] = {}
        changed, quotes = iter(self._changed), dict[str, Any]()
        for feed in changed:
            now = feed.now()
            patch = now.patch(self._sent[feed])
            self._sent[feed] = now
            if patch is not None:
                quotes[feed.name] = patch
                if len(quotes) == QUOTES_AT_ONCE:
                    break
        self._changed = dict.fromkeys(changed)
        if quotes:
            found["quotes"] = quotes
        if self._ended:
            found["charts"], self._ended = self._ended, {}
        if self._symbols:
            found["symbols"], self._symbols = self._symbols, {}
        # Clients take `ins_list` to mean that they have every quote in it.
        if self._roots and all(self._sent[feed] is not None for feed in self._changed):
            found |= self._roots
            self._roots = {}
        return [*([found] if found else []), *self._chart_patches()]

    def _chart_patches(self) -> list[dict[str, Any]]:
        """Return the patches of as many changed charts as fit in a frame. Charts of one series stay together."""
        patches = []
        series: set[Key] = set()
        rows = 0
        for chart in tuple(self._moved):
            if rows >= BARS_AT_ONCE and series.isdisjoint(chart.editions):
                continue
            del self._moved[chart]
            if (patch := chart.patch()) is not None:
                patches.append(patch)
                series.update(chart.editions)
                rows += chart.patched_rows
        return patches

    # Feed subscriber interface

    @property
    def congested(self) -> bool:
        return False

    def left_out(self, feed: Feed) -> None:
        """Record that a quote or chart feed has changed, so that the change is sent when the client next asks for an
        update.
        """
        if isinstance(feed, QuoteFeed):
            self._changed[feed] = None
        else:
            self._moved |= self._charts_of.get(feed, {})

    def tell(self) -> None:
        self._client.tell()

    def revalue(self) -> None:
        pass

    def broken(self) -> None:
        self._client.broken()

    def send(self, message: Broadcast) -> None:
        raise NotImplementedError

    def announced(self, update: Update[Announced]) -> None:
        raise NotImplementedError
