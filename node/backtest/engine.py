"""Plays a recording to a strategy. The clock stands still while a callback runs.

The commands are those that the leader's player would propose, and the machine executes all orders. Between two changes
of session, `_glide` saves the work that only a cluster needs, such as encoding and hashing each snapshot.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from operator import itemgetter

from api.base.errors import ApiError, Refused
from api.operations.responses import objects as render
from node.backtest.bars import COLUMNS
from node.backtest.costs import Costs
from node.backtest.feed import Feed
from node.backtest.host import BacktestHost
from node.backtest.markets import Market, with_lists
from node.backtest.tape import Tape
from node.exchange import events as happened
from node.exchange.codes import AUCTION_MATCH, AUCTION_ORDER, CONTINUOUS
from node.exchange.commands import (
    AdvanceClock,
    Command,
    PlayMoment,
    SettleDay,
    Terms,
)
from node.exchange.contracts import main_contracts
from node.exchange.events import Event, TradeExecuted
from node.exchange.funds import liquidation, risk_monitor
from node.exchange.markets import pauses, snapshot_orders
from node.exchange.trading_day import sessions, timers
from node.exchange.types import MONEY_SCALE
from node.prices.playback import schedule
from node.prices.playback.files import Moment
from node.recordings.reader import without_gc
from node.terms.listings import date_of
from qaexchange.strategy.base import Strategy
from qaexchange.strategy.host import NEVER, Request, Roll, Watch
from qaexchange.strategy.products import evening_ns
from qaexchange.strategy.records import MINUTE_NS, PERIODS, Bar, Book, DayPrices, Funds


class Engine(BacktestHost):
    """The host of a strategy on ticks. Without `shortcuts`, every snapshot goes through `Machine.apply`."""

    def __init__(
        self,
        strategy: Strategy,
        market: Market,
        cash_units: int,
        latency_ns: int = 0,
        costs: Costs | None = None,
        *,
        shortcuts: bool = True,
        rules_level: int | None = None,
    ) -> None:
        super().__init__(market, latency_ns, costs or Costs(), rules_level)
        self._shortcuts = shortcuts
        exchange, machine, manifest = self.exchange, self.machine, market.manifest
        for command in (
            manifest.start("backtest", 0, False, ""),
            *schedule.listings(machine, manifest),
            AdvanceClock(),
        ):
            exchange.require(self.costs.applied_to(command) if isinstance(command, Terms) else command)
        for name in market.index.mains:
            if main := machine.instruments.get(name):
                main.venue.rolls[main.terms.product] = [(0, name)]
        self.account = exchange.open_account(cash_units)
        self.feeds = {name: Feed(machine.instruments[name]) for name in sorted(machine.instruments)}
        for name, rows in market.history():
            self.feeds[name].bars.rows.extend(rows)
        self.attach(strategy)
        self._follow()
        self.days = {day.trading_day: day for day in manifest.days}
        self._requests: deque[tuple[int, Request]] = deque()  # with the time at which each arrives
        self._until_ns = 0  # `_glide` stops before this time
        self._lag: tuple[Tape, int] | None = None  # the first moment of `_coast` that the machine has not seen
        self._minute_end_ns = (machine.time_ns // MINUTE_NS + 1) * MINUTE_NS
        self.sample(machine.time_ns)

    def _follow(self) -> None:
        for name, watch in self.trader.watches.items():
            self.feeds[name].watch = watch

    def run(self, progress: Callable[[int, int], object] = lambda *_: None) -> None:
        machine, playback, parts = self.machine, self.machine.playback, self.market.manifest.parts
        loaded = -1
        part: Sequence[Moment] = []
        with self.trader.running():
            self.trader.start()
            while playback.active:
                if 0 < timers.due_ns(machine) <= machine.real_ns:
                    self._advance(AdvanceClock())
                elif self._requests and self._requests[0][0] <= playback.position_ns:
                    self._execute(self._requests.popleft()[1])
                else:
                    place = bisect_right(parts, playback.position_ns, key=lambda one: one.last_ns)
                    if place != loaded:
                        self._catch_up()
                        with without_gc():
                            tape = self.market.tape(place) if self._shortcuts else None
                            loaded, part = place, tape or self.market.part(place)
                        progress(place, len(parts))
                    self._play(part)
            self.trader.strategy.on_stop()
        self.statements = [one for one in self.statements if one.trading_day in self.days]
        self.finish()

    def _play(self, part: Sequence[Moment]) -> None:
        commands = schedule.next_commands(self.machine, self.market.manifest, part)
        first = next(commands)
        arrival_ns = self._requests[0][0] if self._requests else NEVER
        if not isinstance(first, PlayMoment):
            for command in [first, *commands]:
                self._advance(command)
        elif arrival_ns < first.time_ns:
            self._advance(PlayMoment(first.recording, first.after_ns, arrival_ns, []))
        elif not (self._shortcuts and first.snapshots and self._glide(part, arrival_ns)):
            self._advance(first)

    def _advance(self, command: Command) -> None:
        """Apply a command of the playback, and tell the strategy what it changed."""
        if isinstance(command, SettleDay):
            self._close_bars()
            self._note_unseen_day()
        elif isinstance(command, PlayMoment) and command.time_ns >= self._minute_end_ns:
            self._end_minute(command.time_ns)
        self._catch_up()
        day = self.machine.trading_day
        self._report(self.exchange.require(command))
        if day != self.machine.trading_day:
            self.trader.roll()
        self._follow()
        if self.machine.playback.active:
            # An auction removes the market's quotes. That empty book is no tick of the files.
            played = {one.instrument_id for one in command.snapshots} if isinstance(command, PlayMoment) else set()
            self._deliver(
                feed
                for name, feed in self.feeds.items()
                if name in played or not pauses.is_paused(self.machine, feed.instrument)
            )

    def _note_unseen_day(self) -> None:
        day = self.machine.trading_day
        day_column = COLUMNS.index("day") - len(COLUMNS)  # of the last row
        traded = [feed for feed in self.feeds.values() if feed.bars.rows and feed.bars.rows[day_column] == day]
        for key, product in self.trader.products.items():
            months = [feed for feed in traded if feed.instrument.product_key == key]
            if months and not any(feed.watch and feed.watch.key for feed in months) and product.code:
                self.unseen_days[key].append(day)

    def _deliver(self, feeds: Iterable[Feed]) -> None:
        now_ns = self.machine.time_ns
        self.trader.ticks(
            {one.watch: one.tick(now_ns) for one in feeds if one.watch and one.instrument.phase == CONTINUOUS}
        )

    def _glide(self, part: Sequence[Moment], arrival_ns: int) -> bool:
        """Play snapshots until the session changes, a request arrives or an order fills. Return False if the next one
        needs the full path.
        """
        machine, trader, feeds = self.machine, self.trader, self.feeds
        playback, monitor, venues = machine.playback, machine.monitor, list(machine.venues.values())
        worst = self._worst_level()
        stale = monitor.touched or monitor.everything or monitor.assessed_day != machine.trading_day
        if worst == risk_monitor.LIQUIDATION or stale or liquidation.due_ns(machine):
            return False
        # If no price of the day can raise an alert, only the times of the monitor's rounds matter later.
        calm = not (worst or self.account.risk_level or len(monitor.deferred))
        self._catch_up()
        for feed in feeds.values():
            feed.review()
        self._until_ns = min(sessions.due_ns(machine) or NEVER, arrival_ns + 1)
        began_ns, events = playback.position_ns, list[Event]()
        tape = part if isinstance(part, Tape) else None
        index = bisect_right(tape.columns.times, began_ns) if tape else bisect_right(part, began_ns, key=itemgetter(0))
        alone, length = next(iter(feeds.values())), len(part)
        while index < length:
            if calm and alone.quiet and not alone.bounds and tape:
                index = self._coast(alone, tape, index)
            time_ns, snapshots = part[index]
            index += 1
            if time_ns >= self._until_ns:
                break
            if time_ns >= self._minute_end_ns:
                self._end_minute(time_ns)
            playback.position_ns = time_ns
            machine.time_ns = now_ns = time_ns if time_ns > machine.time_ns else machine.time_ns + 1
            if not calm:
                risk_monitor.advance(machine, [])
            elif now_ns >= monitor.round_ns + risk_monitor.ROUND_NS:
                trades = 0
                for venue in venues:
                    trades += venue.trade_count
                if trades != monitor.trades:
                    monitor.round_ns, monitor.trades = now_ns, trades
            for snapshot in snapshots:
                feed = feeds[snapshot.instrument_id]
                if not (feed.quiet and feed.skim(snapshot)):
                    feed.catch_up(now_ns)
                    snapshot_orders.play(machine, feed.instrument, with_lists(snapshot), events)
                    feed.review()
            if events:
                if self._report(events):
                    self._until_ns = 0
                events.clear()
            if len(snapshots) != 1 or trader.rolling.moves:
                self._deliver(feeds[snapshot.instrument_id] for snapshot in snapshots)
            elif (watch := (feed := feeds[snapshots[0].instrument_id]).watch) and feed.instrument.phase == CONTINUOUS:
                trader.tick(watch, feed.tick(now_ns))
        return playback.position_ns != began_ns

    def _coast(self, feed: Feed, tape: Tape, first: int) -> int:
        """Play the rest of a minute from the columns, or the moments until the strategy sends a request, and then skim
        them at once. The feed must have no order. Return the index of the next moment.
        """
        machine, trader, watch, times = self.machine, self.trader, feed.watch, tape.columns.times
        if watch is None or times[first] <= machine.time_ns or not feed.instrument.day_volume:
            return first
        blind = not (trader.takes_ticks or watch.triggers or watch.carry) and watch.target in (None, watch.position)
        until_ns, playback = self._until_ns, machine.playback
        end_ns = min(watch.bar_due_ns if blind else NEVER, until_ns, self._minute_end_ns)
        last = min(bisect_left(times, end_ns, first) - blind, len(times) - 1)
        if last <= first:
            return first
        self._lag = tape, first
        if blind:  # the last moment stays for `_glide`, so that a target starts from its tick
            machine.time_ns = playback.position_ns = times[last - 1]
        else:
            for tick in feed.ticks(tape.columns, first, last):
                machine.time_ns = playback.position_ns = tick.time_ns
                trader.tick(watch, tick)
                if self._until_ns != until_ns:
                    break
        self._skim()
        (_, last), self._lag = self._lag, None
        return last

    def _skim(self) -> None:
        """Bring the feed and the risk monitor up to the last moment of `_coast`."""
        if self._lag is None:
            return
        (tape, first), monitor, (feed,) = self._lag, self.machine.monitor, self.feeds.values()
        times, counts = tape.columns.times, tape.columns.counts
        last = bisect_right(times, self.machine.time_ns, first)
        if last == first:
            return
        others = feed.instrument.venue.trade_count - counts[first]
        seen, due_ns = monitor.trades - others, monitor.round_ns + risk_monitor.ROUND_NS
        for time_ns, count in zip(times[first:last], counts[first:last], strict=True):
            if time_ns >= due_ns and count != seen:
                seen, due_ns = count, time_ns + risk_monitor.ROUND_NS
        monitor.round_ns, monitor.trades = due_ns - risk_monitor.ROUND_NS, seen + others
        feed.skim_all(tape, first, last)
        self._lag = tape, last

    def _worst_level(self) -> int:
        """Return the highest risk level that the day's prices can give the account as it is. Return LIQUIDATION if the
        exchange may have to step in for any reason: a debt, or a price outside its limits.
        """
        account = self.account
        balance = account.balance()
        for prices in self.days[self.machine.trading_day].prices:
            instrument = self.feeds[prices.instrument_id].instrument
            if prices.low < instrument.lower_limit_ticks or prices.high > instrument.upper_limit_ticks:
                return risk_monitor.LIQUIDATION
            if (position := account.positions.get(prices.instrument_id)) is not None:
                lots, last = position.long.volume - position.short.volume, instrument.last_ticks
                balance += min(0, (prices.low - last) * lots, (prices.high - last) * lots) * instrument.tick_value
        if balance <= 0 or account.debt or account.liquidating:
            return risk_monitor.LIQUIDATION
        return risk_monitor.level_of(self.machine.risk, account.margin, balance)

    def _catch_up(self) -> None:
        for feed in self.feeds.values():
            feed.catch_up(self.machine.time_ns)

    def _end_minute(self, next_ns: int) -> None:
        self._close_bars()
        self.sample(self._minute_end_ns)
        self._minute_end_ns = (next_ns // MINUTE_NS + 1) * MINUTE_NS

    def sample(self, time_ns: int) -> None:
        """Value a contract at its close until it trades again. The exchange uses the settlement price meanwhile."""
        equity = self.account.balance()
        for position in self.account.positions.values():
            instrument = position.instrument
            if not instrument.day_volume:
                lots = position.long.volume - position.short.volume
                equity += (instrument.pre_close_ticks - instrument.last_ticks) * lots * instrument.tick_value
        self.equity.extend((time_ns, equity, self.account.margin))

    def _close_bars(self) -> None:
        """Finish the current minute's bars. An auction's trades wait for the first minute of trading."""
        for feed in self.feeds.values():
            if feed.prices and not AUCTION_ORDER <= feed.instrument.phase <= AUCTION_MATCH:
                start_ns = self._minute_end_ns - MINUTE_NS
                feed.bars.add_minute(self.machine.trading_day, start_ns, feed.prices, feed.lots, feed.open_interest)
                feed.prices, feed.lots = [], []

    def _execute(self, request: Request) -> None:
        order, feed = request.order, self.feeds[request.order.instrument_id]
        if not order.alive:
            return
        feed.catch_up(self.machine.time_ns)
        try:
            events = self.exchange.apply(self.command(request))
            if isinstance(events[0], happened.CommandRejected):
                raise Refused(events[0].code, events[0].detail)
        except ApiError as error:
            self.rejected(request, error)
            return
        if isinstance(events[0], happened.OrderAccepted):
            order.order_id = render.order_id(events[0].order_id)
            self.trader.placed[order.order_id] = order
        feed.watch = self.trader.watches[order.instrument_id]
        feed.watch.tick = feed.tick(self.machine.time_ns)  # the strategy's own orders cause no tick
        self._report(events)

    def _report(self, events: Sequence[Event]) -> bool:
        """Add the trades to the bars, and report the account's events. Return True if the strategy got any."""
        own: list[Event] = []
        for event in events:
            if type(event) is TradeExecuted:
                feed = self.feeds[event.instrument_id]
                feed.prices.append(event.price_ticks)
                feed.lots.append(event.volume)
                feed.open_interest = feed.instrument.open_interest
                if event.buy_order_id or event.sell_order_id:
                    own.append(event)
            elif type(event) is not happened.SnapshotPlayed:
                own.append(event)
        return bool(own) and self.report(own)

    def market_volumes(self) -> tuple[int, int]:
        own = {(fill.instrument_id, fill.time_ns // MINUTE_NS) for fill in self.fills}
        total = meanwhile = 0
        for name in {name for name, _ in own}:
            rows = self.feeds[name].bars.rows
            columns = (rows[COLUMNS.index(column) :: len(COLUMNS)] for column in ("day", "start_ns", "volume"))
            bars = [(start_ns, volume) for day, start_ns, volume in zip(*columns, strict=True) if day in self.days]
            # An auction's trades are in the next bar.
            places = {bisect_left(bars, (minute * MINUTE_NS, 0)) for traded, minute in own if traded == name}
            total += sum(volume for _, volume in bars)
            meanwhile += sum(bars[place][1] for place in places if place < len(bars))
        # Beside ticks, a recorded bar's volume trades in its last minute.
        return total, meanwhile if self.market.period_of(self.trader.watches) <= 60 else total

    def terms(self, instrument_id: str) -> Terms:
        return self.machine.instruments[instrument_id].terms

    # The trader's side

    def send(self, request: Request) -> None:
        arrival_ns = self.machine.playback.position_ns + self.latency_ns
        self._requests.append((arrival_ns, request))
        self._until_ns = min(self._until_ns, arrival_ns + 1)
        if request.new is not None:
            self.orders.append((self.machine.time_ns, request.order))

    def quote(self, watch: Watch, buying: bool) -> float | None:
        return watch.tick.ask_price if buying else watch.tick.bid_price

    def rolls(self, product: str) -> list[Roll]:
        mains = main_contracts.rolls(main_contracts.by_product(self.machine)[product])
        return [(day and evening_ns(date_of(day)), name) for day, name in mains]

    def day_prices(self, instrument_id: str) -> DayPrices:
        one = self.machine.instruments[instrument_id]
        lower = one.lower_limit_ticks if one.terms.limit_down_rate else 0
        upper = one.upper_limit_ticks if one.terms.limit_up_rate else 0
        prices = one.day_open_ticks, one.pre_close_ticks, one.pre_settlement_ticks, lower, upper
        return DayPrices(*(ticks * one.tick_units / MONEY_SCALE or None for ticks in prices))

    def funds(self) -> Funds:
        self._skim()
        return super().funds()

    def book(self, instrument_id: str, depth: int) -> Book:
        self._skim()
        feed = self.feeds[instrument_id]
        feed.catch_up(self.machine.time_ns)
        unit, sides = feed.instrument.tick_units, (feed.instrument.book.depth(side, depth) for side in (1, -1))
        return Book(*([(ticks * unit / MONEY_SCALE, lots) for ticks, lots, _ in side] for side in sides))

    def bars(self, instrument_id: str, period: str, count: int, start_ns: int | None = None) -> list[Bar]:
        seconds, now_ns = PERIODS[self.market.period_for(period, [instrument_id])], self._minute_end_ns - MINUTE_NS
        return self.feeds[instrument_id].bars.finished(seconds, now_ns, self.machine.trading_day, count, start_ns)

    def bars_before(self, instrument_id: str, period: str, count: int, end_ns: int) -> list[Bar]:
        seconds, now_ns = PERIODS[self.market.period_for(period, [instrument_id])], self._minute_end_ns - MINUTE_NS
        return (
            self.feeds[instrument_id]
            .bars.before(end_ns, seconds)
            .finished(seconds, now_ns, self.machine.trading_day, count, None)
        )
