"""The fill model for bars (docs/backtest.md). The exchange's own code checks each order and clears each fill."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Collection
from typing import Final, NamedTuple

from msgspec.structs import replace

from api.base.errors import ApiError, Refused
from api.operations.responses import objects as render
from node.backtest.bar_feed import BarFeed
from node.backtest.bar_store import CLOSE, ENDS, HIGH, LOW, OPEN, OPENS, VOLUME
from node.backtest.host import BacktestHost
from node.exchange import codes, rejects
from node.exchange.commands import PlaceOrder
from node.exchange.events import Event
from node.exchange.execution import risk, trading
from node.exchange.execution.orders import Order as BookOrder
from node.exchange.funds import clearing, liquidation_plan
from node.exchange.types import MONEY_SCALE, CancelReason
from qaexchange.strategy.host import Change, Request, Trigger
from qaexchange.strategy.records import Fill, Order

_SILENTLY: Final = codes.DAY_END  # a cancel for this reason counts towards no order fee


class Level(NamedTuple):
    """A resting order or a stop, which trades at `price` once the market has risen (`side` 1) or fallen to `needs`."""

    side: int
    needs: int
    price: int
    direction: int
    owner: BookOrder | Trigger


class BarFills:
    """Executes a strategy's requests at the prices that bars have had."""

    def __init__(self, host: BacktestHost, feeds: dict[str, BarFeed]) -> None:
        self._host, self._machine, self._feeds = host, host.machine, feeds
        self.requests: deque[Request] = deque()
        self.volume_meanwhile = 0  # of the bars in which the strategy traded
        self._counted: dict[str, int] = {}  # the end of each contract's last such bar

    # Requests

    def drain(self) -> None:
        """Execute the new requests. Those for a contract without a current price wait for its next one."""
        latency_ns, now_ns = self._host.latency_ns, self._machine.time_ns
        while self.requests:
            request = self.requests.popleft()
            feed = self._feeds.get(request.order.instrument_id)
            if feed is not None and request.order is feed.watch.order and self._yields(request):
                self.requests.append(request)
            elif feed is None:
                if request.order.alive:
                    problem = f"{request.order.instrument_id} is not being played on this day"
                    self._host.rejected(request, Refused(rejects.INSTRUMENT_NOT_LISTED, problem))
            elif latency_ns and feed.row and latency_ns >= feed.row[ENDS] - feed.row[OPENS]:
                feed.waiting.append((now_ns + latency_ns, request))
            elif feed.priced_ns != now_ns or feed.waiting:
                feed.waiting.append((0, request))
            else:
                self._execute(feed, request)

    def _yields(self, request: Request) -> bool:
        """Return True if a target's opening order should wait for that of another target, which frees margin."""
        if request.new is None or request.order.offset != "OPEN":
            return False
        name, watches = request.order.instrument_id, self._host.trader.watches
        later = [one.order for one in self.requests]
        if any(order.instrument_id == name for order in later):  # one contract's requests keep their order
            return False
        return any(order.offset != "OPEN" and order is watches[order.instrument_id].order for order in later)

    def resume(self, feed: BarFeed) -> None:
        """Execute the requests that have waited for the contract's current price."""
        while feed.waiting and feed.waiting[0][0] < feed.row[ENDS]:
            self._execute(feed, feed.waiting.popleft()[1])
        self.drain()

    def _execute(self, feed: BarFeed, request: Request) -> None:
        order, host = request.order, self._host
        if not order.alive:
            return
        events: list[Event] = []
        if request.new is None and request.price is None and request.volume is None:
            self._machine.matcher.cancel(
                feed.resting.pop(order.order_id), codes.BY_CLIENT, self._machine.time_ns, events
            )
            host.trader.report((), (Change(order, "Cancelled", order.volume, 0, order.price, "by_client"),))
            return
        feed.widen_limits()
        try:
            try:
                command = host.command(request)
                if isinstance(command, PlaceOrder):
                    taker = self._enter(feed, command, codes.CLIENT, order, events)
                else:
                    trading.HANDLERS[type(command)](self._machine, command, b"", events)
                    taker = feed.resting[order.order_id]
                    taker = taker if taker.alive and self._is_marketable(feed, taker) else None
            except rejects.Refused as refused:
                raise Refused(refused.reject, refused.detail) from None
        except ApiError as error:
            host.rejected(request, error)
            return
        if len(events) == 1 and request.new is not None:
            host.trader.report((), (Change(order, "Accepted", order.volume, 0, order.price, ""),))
        elif events:
            self.report(events)
        if taker is not None:
            self._fill(feed, taker, order, is_taker=True)

    def _is_marketable(self, feed: BarFeed, order: PlaceOrder | BookOrder) -> bool:
        price = feed.instrument.last_ticks
        better = (order.price_ticks - price) * order.direction
        return better >= order.post_only and not feed.is_locked(order.direction, price)

    def _enter(
        self, feed: BarFeed, command: PlaceOrder, source: int, order: Order, events: list[Event]
    ) -> BookOrder | None:
        """Check and accept a new order. Return it if it trades at once. Raises the exchange's Refused."""
        machine, account, instrument = self._machine, self._host.account, feed.instrument
        opening = command.offset == codes.OPEN
        if command.price_type != codes.LIMIT:
            risk.check_volume(instrument, account, command.volume, command.price_type, source, opening)
            command = replace(
                command, price_type=codes.LIMIT, price_ticks=instrument.last_ticks, time_condition=codes.IOC, gtd_day=0
            )
        marketable = self._is_marketable(feed, command)
        if command.post_only or not marketable:
            entered = trading.enter_order(machine, command, source, events)
            if marketable and entered.alive:
                machine.matcher.cancel(entered, codes.POST_ONLY_WOULD_MATCH, machine.time_ns, events)
            order.order_id = render.order_id(entered.order_id)
            self._host.trader.placed[order.order_id], feed.resting[order.order_id] = order, entered
            return None
        position = account.position(instrument)
        price, _, _, earlier, today = risk.pre_trade(
            machine.risk, machine.trading_day, command, account, instrument, position, source
        )
        side = position.long if (command.direction > 0) == opening else position.short
        machine.order_count += 1
        entered = BookOrder(machine.order_count, command, account, instrument, position, side, price, 0, 0, source)
        order.order_id = render.order_id(entered.order_id)
        position.messages += instrument.counts_messages and source != codes.LIQUIDATION
        if not opening:
            clearing.freeze_lots(entered, earlier, today)
        return entered

    def _fill(self, feed: BarFeed, entered: BookOrder, order: Order, *, is_taker: bool) -> None:
        """Fill a whole order at the current price."""
        machine, instrument, lots = self._machine, feed.instrument, entered.left
        if feed.resting.pop(order.order_id, None):
            reserved = entered.frozen_his, entered.frozen_today
            machine.matcher.cancel(entered, _SILENTLY, machine.time_ns, [])
            clearing.freeze_lots(entered, *reserved)
        if entered.offset == codes.OPEN:
            entered.side.opening += lots
        entered.left = 0
        fee, _ = clearing.fill(entered, instrument.last_ticks, lots, [])
        instrument.venue.trade_count += 1
        name, price = instrument.instrument_id, feed.money(instrument.last_ticks)
        self.count_volume(feed)
        fill = Fill(
            name, machine.time_ns, render.trade_id(instrument.venue.trade_count), order.order_id,
            render.DIRECTIONS[entered.direction], order.offset, price, lots, fee / MONEY_SCALE, is_taker,
        )  # fmt: skip
        self._host.fills.append(fill)
        self._host.trader.report((fill,), (Change(order, "Filled", lots, lots, order.price or price, ""),))

    def count_volume(self, feed: BarFeed) -> None:
        """Add the volume of the current bar to `volume_meanwhile`, unless the strategy has traded in it already."""
        name = feed.instrument.instrument_id
        if self._counted.get(name) != feed.row[ENDS]:
            self._counted[name] = feed.row[ENDS]
            self.volume_meanwhile += feed.row[VOLUME]

    def report(self, events: list[Event]) -> None:
        for event in events:
            if (order := self._machine.orders.get(getattr(event, "order_id", 0))) and not order.alive:
                self._feeds[order.instrument.instrument_id].resting.pop(render.order_id(order.order_id), None)
        self._host.report(events)

    def liquidate(self) -> None:
        """Close the lots that the exchange's plan names, as far as their contracts have a price now."""
        machine, account = self._machine, self._host.account
        events: list[Event] = []
        trading.cancel_each(machine, list(account.live.values()), int(CancelReason.LIQUIDATION), events)
        self.report(events)
        for closing in liquidation_plan.closings(machine.risk, account, False, 0)[0]:
            instrument, direction, offset, left = closing[:4]
            feed, name, price = self._feeds[instrument.instrument_id], instrument.instrument_id, instrument.last_ticks
            while left and feed.priced_ns == machine.time_ns and not feed.is_locked(direction, price):
                lots = min(left, instrument.terms.volume_max)
                left -= lots
                feed.widen_limits()
                order = Order(name, render.DIRECTIONS[direction], render.OFFSETS[offset], lots, None)
                command = PlaceOrder(account.account_id, name, direction, offset, lots, codes.LIMIT, price)
                entered = self._enter(feed, command, codes.LIQUIDATION, order, [])
                assert entered is not None
                self._fill(feed, entered, order, is_taker=True)
        account.liquidating = account.margin > 0 and not liquidation_plan.released(
            machine.risk, account.margin, account.balance()
        )

    # The path through a bar

    def reaches(self, feed: BarFeed, low: int, high: int) -> bool:
        """Return True if prices from `low` to `high` touch a resting order or a stop."""
        for order in feed.resting.values():
            if order.price_ticks >= low if order.direction > 0 else order.price_ticks <= high:
                return True
        unit = feed.instrument.tick_units
        bottom, top = low * unit / MONEY_SCALE, high * unit / MONEY_SCALE
        for stop in self._host.trader.triggers(feed.watch):
            if stop.price <= top if stop.sign > 0 else stop.price >= bottom:
                return True
        return False

    def open(self, feed: BarFeed) -> None:
        """Fill what the opening price has reached."""
        for order in list(feed.resting.values()):
            if order.alive and self._is_marketable(feed, order):
                self._trade(feed, order)
        self._move(feed, feed.row[OPEN], set())

    def walk(self, feed: BarFeed, later: Collection[Trigger]) -> None:
        """Go from the open through both extremes to the close. The stops in `later` did not exist during this bar."""
        row, tried = feed.row, set(later)
        extremes = {1: row[HIGH], -1: row[LOW]}
        levels = self._levels(feed, row[LOW], row[HIGH], tried)
        if not levels:
            return
        nearest = {level.side: level for level in sorted(levels, key=lambda level: -level.side * level.price)}
        certain = row[OPEN] in extremes.values()
        if certain:
            first = 1 if row[OPEN] == row[HIGH] else -1
        elif len(nearest) == 2:  # one fill may cancel the other, so the one that is worse at the close comes first
            first = min(nearest.values(), key=lambda one: (one.direction * (row[CLOSE] - one.price), one.side)).side
        else:  # the extreme that hurts the new position comes last
            first = next(iter(nearest.values())).direction
        feed.priced_ns = self._machine.time_ns
        sides = set(nearest)
        for price in (extremes[first], extremes[-first], row[CLOSE]):
            sides |= self._move(feed, price, tried)
        self._host.ambiguous_bars += len(sides) == 2 and not certain
        feed.priced_ns, feed.instrument.last_ticks = 0, row[OPEN]  # the other contracts have yet to move

    def _move(self, feed: BarFeed, end: int, tried: set[Trigger]) -> set[int]:
        """Move the price straight to `end`. Return the sides on which only an extreme could reach an order."""
        instrument, row, sides = feed.instrument, feed.row, set[int]()
        while True:
            price = instrument.last_ticks
            levels = self._levels(feed, row[LOW], row[HIGH], tried)
            sides.update([one.side for one in levels if one.side * (one.needs - row[CLOSE]) > 0])
            levels = [one for one in levels if max(one.side * price, one.side * end) >= one.side * one.needs]
            if not levels:
                instrument.last_ticks = end
                return sides
            level = min(levels, key=lambda one: abs(one.price - price))
            instrument.last_ticks = level.price
            if isinstance(level.owner, Trigger):
                tried.add(level.owner)
                level.owner.fire(level.owner.stop)
                self.drain()
            else:
                self._trade(feed, level.owner)

    def _trade(self, feed: BarFeed, order: BookOrder) -> None:
        self._fill(feed, order, self._host.trader.placed[render.order_id(order.order_id)], is_taker=False)
        self.drain()

    def _levels(self, feed: BarFeed, low: int, high: int, tried: Collection[Trigger]) -> list[Level]:
        """List the orders that can trade between two prices. One that the market has passed gets the current price."""
        price, unit, levels = feed.instrument.last_ticks, feed.instrument.tick_units, []
        for order in feed.resting.values():
            side, limit = -order.direction, order.price_ticks
            passed = side * (price - limit) > 0
            if (limit < high if side > 0 else limit > low) and not (passed and feed.is_locked(-side, price)):
                levels.append(Level(side, limit + side, price if passed else limit, -side, order))
        bottom, top = feed.money(low), feed.money(high)
        for stop in self._host.trader.triggers(feed.watch):
            side = stop.sign
            if (stop.price <= top if side > 0 else stop.price >= bottom) and stop not in tried:
                at = side * max(math.ceil(side * round(stop.price * MONEY_SCALE) / unit), side * price)
                if not feed.is_locked(side, at):
                    levels.append(Level(side, at, at, side, stop))
        return levels
