"""Plays bars to a strategy.

A bar is two moments. At its open, the strategy gets the bars that have finished and trades at the opening price. In its
last millisecond, `bar_fills` takes the price through the high and the low to the close. Only the contracts that the
strategy follows are read, and only while they live.
"""

from __future__ import annotations

import struct
from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterator, Sequence
from math import sumprod
from operator import itemgetter
from typing import BinaryIO, Final

from msgspec.structs import replace

from node.backtest import bar_store
from node.backtest.bar_feed import BarFeed, Series
from node.backtest.bar_fills import BarFills
from node.backtest.bar_gaps import BarGaps
from node.backtest.bar_steps import Steps
from node.backtest.bar_store import CLOSE, ENDS, HIGH, LOW, OPEN, OPENS, START, PackedRows
from node.backtest.costs import Costs
from node.backtest.host import BacktestHost
from node.backtest.idle_days import IdleDays
from node.backtest.markets import Market
from node.backtest.series_rolls import SeriesFeed, SeriesRolls
from node.exchange.commands import Terms
from node.exchange.contracts.instruments import Instrument, Venue
from node.exchange.contracts.schedule import Schedule, values_of
from node.exchange.events import AccountSettled, Event
from node.exchange.funds.risk_monitor import LIQUIDATION, level_of
from node.exchange.trading_day import mark_to_market, scheduled_terms
from node.exchange.trading_day.calendar import day_number, moment
from node.recordings.bar_paths import EDGE_NS
from node.terms.listings import date_of
from qaexchange.strategy.base import Strategy
from qaexchange.strategy.host import NEVER, Change, Request, Roll, Watch
from qaexchange.strategy.products import Product, evening_ns
from qaexchange.strategy.records import MINUTE_NS, PERIODS, Bar, Book, DayPrices

_SAMPLE: Final = struct.Struct("3q")
_STEPS: Final = 10**9  # a settlement never has to pause here


class BarEngine(BacktestHost):
    """The host of a strategy whose contracts have only bars. `file` is the market's `bar_store`."""

    def __init__(
        self,
        strategy: Strategy,
        market: Market,
        file: BinaryIO,
        cash_units: int,
        latency_ns: int,
        costs: Costs,
        *,
        rules_level: int | None = None,
    ) -> None:
        super().__init__(market, latency_ns, costs, rules_level)
        self._file, self._index = file, market.index.bars
        self.account = self.exchange.open_account(cash_units)
        self.machine.trading_day = self._index.days[0]
        self.feeds: dict[str, BarFeed] = {}
        self._fills = BarFills(self, self.feeds)
        self._requests = self._fills.requests
        self._series_rolls = SeriesRolls(self, self._fills)
        self._series_feeds: dict[str, SeriesFeed] = {}
        self._rolls: dict[str, list[Roll]] = {}
        self._roll_days = {day for mains in self._index.mains.values() for day, _ in mains}
        self._last_days = {self._index.days[-1], *(one.expiry_day for one in self._index.contracts.values())}
        self._last_days |= self._roll_days  # the bars of a month that a series leaves may pause
        self._gaps = BarGaps(file, self._index)
        self._known: set[str] = set()  # the watched contracts that are played, were played or are in `_unlisted`
        self._unlisted: list[tuple[int, str]] = []  # with their first days, latest first
        self._steps: dict[BarFeed, list[int]] = {}  # the days of each schedule that are yet to come, latest first
        self._volumes = Counter[str]()
        self._sample_ns = 0
        # The last day's steps, with their player and instruments, while their last bars have yet to be delivered.
        self._unfinished: tuple[Steps, Iterator[None], Sequence[str]] | None = None
        self._idle_days: IdleDays | None = None
        self._roll_due = False  # after the callbacks and stops of this open
        self.attach(strategy)
        for name in self.trader.watches.keys() & market.series:
            self.trader.watches[name].month = self._month(name)

    def run(self, progress: Callable[[int, int], object] = lambda *_: None) -> None:
        machine, trader, days = self.machine, self.trader, self._index.days
        with trader.running():
            place = 0
            while place < len(days):
                idle_days = self._idle_days_from(place)
                if idle_days:
                    place = self._play_idle_days(idle_days, place)
                day = days[place]
                self._begin_day(day)
                feeds = [feed for _, feed in sorted(self.feeds.items()) if feed.rows]
                if not place:
                    self._start(min((feed.rows[0][OPENS] for feed in feeds), default=moment(day_number(day), 0)))
                if not idle_days:  # otherwise, the requests were sent at today's open
                    self._fills.drain()
                self._play(feeds)
                self._gaps.note_idle_products(trader.products.values(), self.feeds, day)
                if day in self._last_days:
                    self._deliver_last_bars(is_last_day=day == days[-1])
                self._settle(day, days[place + 1] if day != days[-1] else day + 1)
                progress(place, len(days))
                place += 1
            self.late_orders += (order for order in trader.orders(None) if order.status == "Pending")
            trader.strategy.on_stop()
        self._series_rolls.name_months()
        self.unseen_days.update(self._gaps.unseen_days(trader.watches))
        self.finish()
        machine.discard()

    def _start(self, opening_ns: int) -> None:
        self.machine.time_ns = opening_ns - EDGE_NS
        self.sample(self.machine.time_ns)
        self.trader.start()
        # A main contract without recent history would let the next one deliver its own history as new bars.
        first_start_ns = min(opening_ns - 60 * MINUTE_NS, moment(day_number(self.machine.trading_day), 0))
        for product in self.trader.products.values():
            product.main.bar_start_ns = max(product.main.bar_start_ns, first_start_ns)
            product.main.all_start_ns = max(product.main.all_start_ns, first_start_ns)
        for feed in self.feeds.values():  # `on_start` may have chosen the period
            self._queue_bars(feed)

    def _queue_bars(self, feed: BarFeed) -> None:
        """Queue all bars up to today's for `on_bar`, except those that it has had or that are history."""
        if self.trader.takes_bars and feed.watch.key:
            series = self._series(feed.instrument.instrument_id, self.trader.strategy.period)
            bars = series.since(NEVER, NEVER, feed.watch.bar_start_ns)
            feed.due.clear()
            feed.due.extend(zip(series.ends[len(series.ends) - len(bars) :], bars, strict=True))

    # Days

    def _idle_days_from(self, place: int) -> IdleDays | None:
        """Return the shortcut for idle days, if it can begin with this one."""
        trader = self.trader
        if trader.reads_prices or trader.strategy.period != "1d" or len(self.feeds) != 1:
            return None
        if self._unlisted or len(self._known) < len(trader.watches) or self._series_rolls.today:
            return None
        (feed,) = self.feeds.values()
        if not feed.watch.key or any(product.main is not feed.watch for product in trader.products.values()):
            return None
        if self._idle_days is None or self._idle_days.feed is not feed:
            self._idle_days = IdleDays(self, self._fills, feed, self._volumes, self._last_days)
        return self._idle_days if self._idle_days.can_begin(self._index.days[place]) else None

    def _play_idle_days(self, idle_days: IdleDays, place: int) -> int:
        days, steps = self._index.days, self._steps[idle_days.feed]
        stop = bisect_right(days, steps[-1]) - 1 if steps else len(days)  # that day's settlement changes the terms
        reached = idle_days.play(days, place, stop)
        if reached > place:
            self._sample_ns = self.settled_ns[-1] + MINUTE_NS
        self._queue_bars(idle_days.feed)
        return reached

    def _begin_day(self, day: int) -> None:
        trader = self.trader
        self._series_rolls.today.clear()
        for name, feed in list(self.feeds.items()):
            watch = feed.watch
            if not watch.key:
                feed.due.clear()
                in_use = name in self.account.positions or feed.waiting or watch.carry or watch.triggers
                if not in_use and all(watch is not product.main for product in trader.products.values()):
                    self._delist(name)
                    continue
            feed.packs_rows = trader.day_player is not None
            feed.begin_day(day, trader.strategy.period if trader.takes_bars and watch.key else "")
        if len(self._known) < len(trader.watches):
            self._unlisted += ((self.terms(name).listing_day, name) for name in trader.watches.keys() - self._known)
            self._unlisted.sort(reverse=True)
            self._known = set(trader.watches)
        while self._unlisted and self._unlisted[-1][0] <= day:
            _, name = self._unlisted.pop()
            if name not in self.feeds and not 0 < self.terms(name).expiry_day < day:
                self._list(name, day)

    def _list(self, name: str, day: int) -> None:
        stored = self._index.contracts[name]
        instrument, steps = self._new_instrument(name, self._month(name))
        kind = SeriesFeed if stored.months else BarFeed
        feed = self.feeds[name] = kind(self._file, stored, instrument, self.trader.watches[name], day)
        self.machine.instruments[name] = instrument
        self._steps[feed] = steps
        if isinstance(feed, SeriesFeed):
            self._series_feeds[name] = feed
            self._series_rolls.add(feed)
        feed.begin_day(day, "")
        if day != self._index.days[0]:
            self._queue_bars(feed)

    def _new_instrument(self, name: str, month: str) -> tuple[Instrument, list[int]]:
        """Return an instrument with today's terms of a month, and the days of its schedule that are yet to come."""
        machine, exchange = self.machine, name.partition(".")[0]
        venue = machine.venues.setdefault(exchange, Venue(exchange))
        instrument = Instrument(self.costs.applied_to(self._terms_in(name, month)), venue, machine.rules)
        plan = self.market.schedule(month)
        if not plan:
            return instrument, []
        instrument.set_schedule(Schedule(plan, values_of(instrument.terms)))
        steps = sorted({plan.both_sides_day, *(step[0] for step in plan.steps)}, reverse=True)
        return instrument, self._advance_schedule(instrument, steps, machine.trading_day)

    def _delist(self, name: str) -> None:
        del self._steps[self.feeds.pop(name)], self.machine.instruments[name]

    def _advance_schedule(self, instrument: Instrument, steps: list[int], next_day: int) -> list[int]:
        for _ in range(2):  # holders must have had notice of a step, and its day may have been a holiday
            scheduled_terms.advance(self.machine, instrument, 0, next_day, [])
        return [day for day in steps if day >= next_day]

    def _deliver_last_bars(self, *, is_last_day: bool) -> None:
        """Deliver the bars that no open follows. Orders in their contracts come too late, unless they roll."""
        machine, trader = self.machine, self.trader
        ending = [feed for feed in self.feeds.values() if is_last_day or self._ends_today(feed)]
        if not ending:
            return
        over = [feed.today.over_ns for feed in ending if feed.today]
        machine.time_ns = max([machine.time_ns, *over])
        for feed in ending:
            while feed.due:
                bar = feed.due.popleft()[1]
                feed.watch.bar_start_ns, trader.requests = bar.start_ns + 1, 0
                trader.strategy.on_bar(bar)
        if trader.takes_all_bars:
            self._deliver_all_bars()
        self._fills.drain()

    def _ends_today(self, feed: BarFeed) -> bool:
        """Return True if the strategy follows a contract for the last time, and no other supplies today's last bar."""
        day = self.machine.trading_day
        following = dict(self._index.mains[feed.instrument.product_key]).get(day)
        if feed.watch.named or following is None or isinstance(feed, SeriesFeed):
            return self._expires(feed, day)
        return bool(feed.watch.key) and not self._gaps.has_begun(following, day)

    def _expires(self, feed: BarFeed, day: int) -> bool:
        """Return True on a contract's last day. A product's position cannot wait for a month's bars to return."""
        instrument = feed.instrument
        if instrument.terms.expiry_day == day:
            return True
        if day not in self._index.contracts[instrument.instrument_id].pauses:
            return False
        product = self.trader.products.get(instrument.product_key)
        return product is not None and (product.traded or not feed.watch.named)

    def _settle(self, day: int, next_day: int) -> None:
        machine, account, expired = self.machine, self.account, []
        machine.time_ns += EDGE_NS
        for feed in self.feeds.values():
            self._volumes[feed.month] += feed.today.volume if feed.today else 0
            feed.end_day()
            instrument, steps = feed.instrument, self._steps[feed]
            if day in self._last_days and self._expires(feed, day):
                instrument.status = mark_to_market.EXPIRED
                expired.append(feed)
            elif steps and steps[-1] < next_day:
                self._steps[feed] = self._advance_schedule(instrument, steps, next_day)
        events: list[Event] = []
        budget, has_orders = mark_to_market.Budget(_STEPS), bool(account.live)
        if has_orders:
            mark_to_market.end_orders(machine, account, next_day, budget, events)
        fees = account.commission
        marked = mark_to_market.mark(machine, account, budget, events)
        if has_orders:
            mark_to_market.keep_covered_orders(machine, account, budget, events)
        balance = account.pre_balance
        self.settled(
            AccountSettled(
                account.account_id, day, marked.pre_balance, marked.deposit, 0, marked.close_profit,
                marked.position_profit, marked.commission, balance, account.margin, account.available_of(balance),
            )
        )  # fmt: skip
        if has_orders or expired or marked.commission != fees:  # the other events only describe the positions
            self._fills.report(events)
        if account.margin >= balance:
            self._check_risk(balance)
        is_last_day = day == self._index.days[-1]
        moving = self._take_moving_requests(day) if day in self._roll_days and not is_last_day else []
        for feed in expired:
            self._delist(name := feed.instrument.instrument_id)
            self._known.discard(name)  # its bars may return
            late = [order for order in self.trader.orders(name) if order.status == "Pending"]
            self.late_orders += late
            self.trader.report(
                (), [Change(one, "Expired", one.volume, 0, one.price, "instrument_ended") for one in late]
            )
        if not is_last_day:
            machine.trading_day = next_day
            if day in self._roll_days:
                self._roll(moving)

    def _take_moving_requests(self, day: int) -> list[tuple[Product, Request]]:
        """Take the new orders that wait for a main contract whose last bar came after the close, if it rolls."""
        moving = []
        for product in self.trader.products.values():
            feed = self.feeds.get(product.main.contract.instrument_id)
            if feed is None or isinstance(feed, SeriesFeed) or not product.traded:
                continue
            if day in dict(self._index.mains[product.key]) and (self._ends_today(feed) or self._expires(feed, day)):
                requests = self.trader.withdraw([request for _, request in feed.waiting])
                orders = {request.order for request in requests}
                feed.waiting = deque(entry for entry in feed.waiting if entry[1].order not in orders)
                moving += [(product, request) for request in requests]
        return moving

    def _roll(self, moving: list[tuple[Product, Request]]) -> None:
        self.trader.roll()
        for product in self.trader.products.values():
            name = product.main.contract.instrument_id
            if name not in self.feeds:  # a series may return to a month that was delisted
                self._known.discard(name)
            elif not product.main.named:
                self._queue_bars(self.feeds[name])
        products = {request.order: product for product, request in moving}
        if not products:
            return
        self.orders = [entry for entry in self.orders if entry[1] not in products]  # sending lists them again
        for request in list(self._requests):  # the settlement's callbacks may have changed or cancelled them
            if request.order in products:
                self._requests.remove(request)
                moving.append((products[request.order], request))
        for product, request in moving:
            self.trader.resend(product, request)

    # Moments

    def _play(self, feeds: list[BarFeed]) -> None:
        rolling = defaultdict[int, list[SeriesFeed]](list)  # by the time of their first open
        for series in self._series_feeds.values():
            if series.next_month:
                rolling[series.rows[0][OPENS]].append(series)
        if not rolling and (steps := self._steps_of(feeds)):
            self._play_steps(feeds, steps)
            return
        if not feeds:
            self.machine.time_ns = moment(day_number(self.machine.trading_day), 15 * 3_600)
        elif len(feeds) == 1 and not rolling:
            self._play_alone(feeds[0])
            return
        opens, closes = defaultdict[int, list[BarFeed]](list), defaultdict[int, list[BarFeed]](list)
        for feed in feeds:
            for row in feed.rows:
                opens[row[OPENS]].append(feed)
                closes[row[ENDS] - EDGE_NS].append(feed)
        for time_ns in sorted((*opens, *closes)):
            if time_ns in rolling:
                self._open_new_months(time_ns, opens[time_ns], rolling[time_ns])
            elif time_ns in opens:
                self._open(time_ns, opens[time_ns])
                self._trade_at_open(opens[time_ns])
            else:
                self._close(time_ns, closes[time_ns])

    def _steps_of(self, feeds: list[BarFeed]) -> Steps | None:
        """Return the day's steps, if `_play_steps` can play it."""
        rows = {}
        for feed in feeds:
            if not isinstance(feed.rows, PackedRows) or feed.today is None:
                return None
            if feed.today.period != PERIODS[self.trader.strategy.period]:
                return None
            rows[feed] = feed.rows
        if not rows:
            return None
        steps = Steps(rows)
        return steps if steps.are_in_step else None

    def _play_steps(self, feeds: list[BarFeed], steps: Steps) -> None:
        """Do the work of `_play`, but only deliver the bars and record the equity while nothing can trade."""
        machine, trader, account = self.machine, self.trader, self.account
        sample, pack = self.equity.frombytes, _SAMPLE.pack
        instruments = trader.strategy.instruments
        assert trader.day_player is not None
        player = trader.day_player(steps.starts, [steps.bar_values(self.feeds.get(name)) for name in instruments])
        last = len(steps.opens) - 1
        waits = True  # something must happen before the next bars are delivered
        rests = False  # an order may trade in the next step
        counted_fills = -1
        base = margin = 0
        slopes = [0] * len(feeds)
        trading = feeds
        for step, now_ns, ends_ns, closes in zip(range(last + 1), steps.opens, steps.ends, steps.closes(), strict=True):
            machine.time_ns = now_ns
            trader.requests = 0
            if waits:
                trading = steps.open(step)
                if account.liquidating or any(feed.waiting or feed.watch.carry for feed in trading):
                    self._catch_up(trading, roll=False)
                    self._roll_due = True
            if step:
                next(player)
            else:
                self._deliver_yesterdays_last_bars()
            if waits or rests or trader.requests or step == last:
                if not waits:
                    trading = steps.open(step)
                self._trade_at_open(trading)
                must_close = step == last or bool(account.live) or self._waits(feeds)
                if must_close:
                    self._close(ends_ns - EDGE_NS, trading)
                waits = must_close and self._waits(feeds)
                rests = bool(account.live)
                if counted_fills != len(self.fills):  # between two fills, the balance is linear in the prices
                    counted_fills = len(self.fills)
                    slopes = [feed.watch.position * feed.instrument.tick_value for feed in feeds]
                    base = account.balance() - sumprod(slopes, [feed.instrument.last_ticks for feed in feeds])
                    margin = account.margin
                if must_close:
                    continue
            balance = base + sumprod(slopes, closes)
            if balance <= margin:
                self._close(ends_ns - EDGE_NS, steps.open(step))
                waits = account.liquidating
            elif ends_ns >= self._sample_ns:
                sample(pack(ends_ns, balance, margin))
                self._sample_ns = ends_ns + MINUTE_NS
        steps.mark_delivered(last)
        self._unfinished = steps, player, instruments
        for feed in feeds:
            feed.series.clear()  # or they would build each day's bars again

    def _waits(self, feeds: list[BarFeed]) -> bool:
        """Return True if a liquidation, a roll or a request waits for a price."""
        for feed in feeds:
            if feed.waiting or feed.watch.carry:
                return True
        return bool(self.account.liquidating or self.trader.rolling.held)

    def _deliver_yesterdays_last_bars(self) -> None:
        if self._unfinished is not None:
            steps, player, instruments = self._unfinished
            if instruments == self.trader.strategy.instruments:  # after a roll, the bars are the new month's
                steps.mark_delivered(len(steps.opens))
                next(player)
                return
        self._deliver_all_bars()

    def _play_alone(self, feed: BarFeed) -> None:
        """Play the day of the only contract that trades."""
        trader, watch, rows, feeds = self.trader, feed.watch, feed.rows, [feed]
        simple = len(rows) > 1 and not (trader.takes_ticks or trader.takes_all_bars)
        while feed.closed < len(rows):
            if simple and not (feed.waiting or watch.carry or self.account.liquidating):
                self._coast(feed)
            else:
                self._open(rows[feed.closed][OPENS], feeds)
            self._trade_at_open(feeds)
            self._close(feed.row[ENDS] - EDGE_NS, feeds)

    def _coast(self, feed: BarFeed) -> None:
        """Do the work of `_open` and `_close` while orders trade only at the opens. Stop after an `_open`."""
        machine, trader, instrument, watch, rows = self.machine, self.trader, feed.instrument, feed.watch, feed.rows
        due, on_bar, sample = feed.due, trader.strategy.on_bar, self.equity.frombytes
        account, fills, pack, resting, triggers = self.account, self._fills, _SAMPLE.pack, feed.resting, watch.triggers
        place, last, count, tick = feed.closed, len(rows), -1, watch.contract.price_tick
        base = slope = margin = held = trader.requests = 0
        while True:
            feed.row = opens_ns, ends_ns, _, instrument.last_ticks, high, low, close, _, _, _ = rows[place]
            machine.time_ns = feed.priced_ns = opens_ns
            feed.closed = place
            feed.opened = place = place + 1
            while due and due[0][0] <= opens_ns:
                bar = due.popleft()[1]
                watch.bar_start_ns = bar.start_ns + 1
                on_bar(bar)
            if trader.requests or count < 0:
                fills.drain()
                trader.requests = 0
                if feed.waiting or watch.carry:
                    return
                if count != len(self.fills):  # between two fills, the balance is linear in the price
                    count, margin, held = len(self.fills), account.margin, watch.position
                    slope = held * instrument.tick_value
                    base = account.balance() - slope * instrument.last_ticks
            balance = base + slope * close
            if place == last or balance <= margin or (watch.target is not None and watch.target != held):
                return
            if resting and fills.reaches(feed, low, high):
                return
            if triggers:  # what `reaches` does, with half a tick to spare for float error
                for stop in triggers.values():
                    if stop.price < (high + 0.5) * tick if stop.sign > 0 else stop.price > (low - 0.5) * tick:
                        return
            if ends_ns >= self._sample_ns:
                sample(pack(ends_ns, balance, margin))
                self._sample_ns = ends_ns + MINUTE_NS

    def _open_new_months(self, now_ns: int, feeds: Sequence[BarFeed], rolling: Sequence[SeriesFeed]) -> None:
        """Play an open at which some of the feeds are series that change their month."""
        self.machine.time_ns = now_ns
        for feed in rolling:
            self._series_rolls.prepare(feed)
        self._open(now_ns, [feed for feed in feeds if feed not in rolling], feeds)
        for feed in rolling:
            instrument, self._steps[feed] = self._new_instrument(feed.instrument.instrument_id, feed.next_month)
            self._series_rolls.roll(feed, instrument)
        if self.account.liquidating or any(feed.waiting for feed in rolling):
            self._catch_up(rolling, roll=False)
        self._trade_at_open(feeds)
        for feed in rolling:
            self._series_rolls.deliver_fills(feed)

    def _open(self, now_ns: int, feeds: Sequence[BarFeed], with_bars: Sequence[BarFeed] = ()) -> None:
        """Open the next bar of `feeds`, and deliver their finished bars, or those of `with_bars`."""
        trader, pending = self.trader, self.account.liquidating
        self.machine.time_ns, trader.requests = now_ns, 0
        for feed in feeds:
            feed.row = row = feed.rows[feed.opened]
            feed.opened += 1
            feed.instrument.last_ticks, feed.priced_ns = row[OPEN], now_ns
            if feed.waiting or feed.watch.carry:
                pending = True
        if pending:
            self._catch_up(feeds, roll=False)
            self._roll_due = True
        for feed in with_bars or feeds:
            due = feed.due
            while due and due[0][0] <= now_ns:
                bar = due.popleft()[1]
                feed.watch.bar_start_ns = bar.start_ns + 1
                trader.strategy.on_bar(bar)
        if trader.takes_all_bars:
            self._deliver_all_bars()

    def _trade_at_open(self, feeds: Sequence[BarFeed]) -> None:
        trader, fills = self.trader, self._fills
        if self._requests:
            fills.drain()
        for feed in feeds:
            watch = feed.watch
            if (feed.resting or watch.triggers or watch.carry) and fills.reaches(feed, feed.row[OPEN], feed.row[OPEN]):
                fills.open(feed)
            if trader.takes_ticks:
                self._tick(feed)
            elif watch.target is not None and watch.target != watch.position:
                trader.pursue(watch)
        if self._requests:
            fills.drain()
        if self._roll_due:
            self._roll_due = False
            for _ in range(2):  # the new month's first turn only closes the old one
                for feed in feeds:
                    trader.pursue(feed.watch)
                    fills.drain()
        if trader.rolling.moves:
            trader.delayed_rolls.review([feed.watch for feed in feeds])

    def _close(self, now_ns: int, feeds: Sequence[BarFeed]) -> None:
        fills, account = self._fills, self.account
        self.machine.time_ns = now_ns
        reached = []
        for feed in feeds:
            watch = feed.watch
            if (feed.resting or watch.triggers or watch.carry) and fills.reaches(feed, feed.row[LOW], feed.row[HIGH]):
                reached.append((feed, set(self.trader.triggers(watch))))
        for feed, stops in reached:
            fills.walk(feed, set(self.trader.triggers(feed.watch)) - stops)
        pending = self.trader.takes_ticks
        for feed in feeds:
            feed.closed += 1
            feed.instrument.last_ticks, feed.priced_ns, watch = feed.row[CLOSE], now_ns, feed.watch
            if feed.waiting or watch.carry or (watch.target is not None and watch.target != watch.position):
                pending = True
        if pending:
            self._catch_up(feeds)
            for feed in feeds:
                self._tick(feed)
        balance, ends_ns = account.balance(), now_ns + EDGE_NS
        if ends_ns >= self._sample_ns:
            self.equity.frombytes(_SAMPLE.pack(ends_ns, balance, account.margin))
            self._sample_ns = ends_ns + MINUTE_NS
        if account.margin >= balance:
            self._check_risk(balance)

    def _catch_up(self, feeds: Sequence[BarFeed], *, roll: bool = True) -> None:
        """Do what has waited for a price: a liquidation, rolls with the closing leg first, and requests."""
        if self.account.liquidating:
            self._fills.liquidate()
        for feed in sorted(feeds, key=lambda feed: feed.watch.carry * feed.watch.position >= 0):
            self._fills.resume(feed)
            if roll and feed.watch.carry:
                self.trader.pursue(feed.watch)
                self._fills.drain()

    def _tick(self, feed: BarFeed) -> None:
        if self.trader.takes_ticks and feed.watch.key:
            self.trader.strategy.on_tick(feed.tick(self.machine.time_ns))
        self.trader.pursue(feed.watch)
        self._fills.drain()

    def _deliver_all_bars(self) -> None:
        self._unfinished = None
        self.trader.deliver_all_bars([feed.watch for feed in self.feeds.values()])

    def _check_risk(self, balance: int) -> None:
        account = self.account
        if not account.liquidating and level_of(self.machine.risk, account.margin, balance) == LIQUIDATION:
            account.liquidating = True
            self.liquidations.append(self.machine.time_ns)

    def market_volumes(self) -> tuple[int, int]:
        return sum(
            self._volumes[name] for name in {fill.instrument_id for fill in self.fills}
        ), self._fills.volume_meanwhile

    def terms(self, instrument_id: str) -> Terms:
        return self._terms_in(instrument_id, self._month(instrument_id))

    def _terms_in(self, name: str, month: str) -> Terms:
        """Return a month's terms. A series has those with its own id and days."""
        terms = self.market.terms(month)
        stored = self._index.contracts[name]
        if not stored.months:
            return terms
        return replace(terms, instrument_id=name, listing_day=stored.listing_day, expiry_day=stored.expiry_day)

    def _month(self, name: str) -> str:
        """Return the month in which a series is now, or any other contract itself."""
        if name in self._series_feeds:
            return self._series_feeds[name].month
        return self._index.contracts[name].contract_on(self.machine.trading_day - 1).instrument_id

    def main_contracts(self, product: Product) -> list[Roll]:
        if product.key not in self.market.series:
            return product.rolls
        months = [month.instrument_id for _, month in self._index.contracts[product.key].months]
        return [(start_ns, month) for (start_ns, _), month in zip(product.rolls, months, strict=False)]

    # The trader's side

    def send(self, request: Request) -> None:
        if self._series_rolls.today:
            self._series_rolls.allow_close_today(request)
        self._requests.append(request)
        if request.new is not None:
            self.orders.append((self.machine.time_ns, request.order))

    def quote(self, watch: Watch, buying: bool) -> float | None:
        feed = self.feeds.get(watch.contract.instrument_id)
        if feed is None or feed.priced_ns != self.machine.time_ns or feed.today is None:
            return None
        price = feed.instrument.last_ticks
        return None if feed.is_locked(1 if buying else -1, price) else feed.money(price)

    def bar_start_ns(self, instrument_id: str) -> int:
        feed = self.feeds.get(instrument_id)
        return feed.row[START] if feed and feed.row else self.machine.time_ns

    def rolls(self, product: str) -> list[Roll]:
        mains = self._index.mains[product]
        if product in self.market.series:
            return self._rolls_of_series(product)
        if product not in self._rolls:
            self._rolls[product] = [(day and evening_ns(date_of(day)), name) for day, name in mains]
        return self._rolls[product][: bisect_left(mains, (self.machine.trading_day,))]

    def _rolls_of_series(self, name: str) -> list[Roll]:
        """Return the rolls so far, each with the series' own id. Today's counts from the new month's open."""
        months = self._index.contracts[name].months
        count = max(1, bisect_left(months, self.machine.trading_day, key=itemgetter(0)))
        if count < len(months) and months[count][1].instrument_id == self._month(name):
            count += 1
        return [(day and evening_ns(date_of(day)), name) for day, _ in self._index.mains[name][:count]]

    def day_prices(self, instrument_id: str) -> DayPrices:
        feed = self.feeds.get(instrument_id)
        if feed is None or feed.today is None:  # a roll asks just before the month's bars begin or return
            price = self._gaps.first_price(instrument_id, self.machine.trading_day)
            if price or feed is None:
                return DayPrices(None, price, price, None, None)
        return feed.day_prices()

    def book(self, instrument_id: str, depth: int) -> Book:
        if (feed := self.feeds.get(instrument_id)) is None or not feed.row:
            return Book([], [])
        tick = feed.tick(0)
        sides = (tick.bid_price, tick.bid_volume), (tick.ask_price, tick.ask_volume)
        return Book(*([(price, lots)] if price else [] for price, lots in sides))

    def bars(self, instrument_id: str, period: str, count: int, start_ns: int | None = None) -> list[Bar]:
        try:
            series = self.feeds[instrument_id].series[period]
        except KeyError:
            if self.terms(instrument_id).listing_day > self.machine.trading_day:
                return []
            series = self._series(instrument_id, period)
        if start_ns is None:
            return series.newest(self.machine.time_ns, count)
        return series.since(self.machine.time_ns, count, start_ns)

    def bars_before(self, instrument_id: str, period: str, count: int, end_ns: int) -> list[Bar]:
        now_ns = self.machine.time_ns
        if period == "1d" and self.statements:  # a roll asks at the settlement, before the bar's own end
            now_ns = max(now_ns, moment(day_number(self.statements[-1].trading_day) + 1, 0))
        return self._window(instrument_id, period, end_ns).newest(now_ns, count, end_ns)

    def _series(self, name: str, period: str) -> Series:
        if (feed := self.feeds.get(name)) is None:
            return self._window(name, period, NEVER)
        return feed.series.get(period) or feed.add_series(period, PERIODS[self.market.period_for(period, [name])])

    def _window(self, name: str, period: str, end_ns: int) -> Series:
        """Return a series for one query, which ends with the day of `end_ns` or with today."""
        stored = self._index.contracts[name]
        days = bar_store.read_days(self._file, stored)
        place = bisect_left(days, min(end_ns, self.machine.time_ns), key=lambda day: day.over_ns)
        series = Series(self._file, stored, days, PERIODS[self.market.period_for(period, [name])], place)
        series.extend(min(place + 1, len(days)))
        return series
