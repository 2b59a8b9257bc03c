"""Runs a strategy on a host: keeps its orders, positions and targets, and decides when each callback is due.

A backtest and a live run share all of this, so they differ only in what their hosts report.
"""

from __future__ import annotations

import errno
import math
import operator
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final, get_args

import msgspec

from qaexchange.arguments import is_unused_price
from qaexchange.requests import Direction, NewOrder, Offset
from qaexchange.strategy.base import Strategy
from qaexchange.strategy.delayed_rolls import DelayedRolls
from qaexchange.strategy.held_ticks import HeldTicks
from qaexchange.strategy.host import Change, DayPlayer, Host, Request, Roll, Trigger, Watch
from qaexchange.strategy.named_months import NamedMonths
from qaexchange.strategy.products import ADJUSTMENTS, Product, product_key
from qaexchange.strategy.records import (
    HISTORY_MAX,
    MINUTE_NS,
    PERIODS,
    SECOND_NS,
    Bar,
    Book,
    Contract,
    Fill,
    Order,
    StrategyError,
    Tick,
    is_expiry,
    time_of,
)
from qaexchange.strategy.rolling import Rolling, overlap
from qaexchange.strategy.stops import Stops, has_reached, take_turn

NAMES_SHOWN: Final = 10
STOP_LOTS_MAX: Final = 10**6
DEPTH_MAX: Final = 50
REQUESTS_MAX: Final = 10_000  # between two ticks; more means that callbacks answer each other endlessly
TERMS: Final = ("price_type", "time_condition", "volume_condition", "min_volume", "post_only", "self_trade", "gtd_day")
_IOC: Final = {"time_condition": "IOC"}
_DIRECTIONS: Final = get_args(Direction)
_OFFSETS: Final = get_args(Offset)


def print_line(line: str) -> None:
    try:
        print(line, flush=True)  # noqa: T201
    except OSError as error:
        if error.errno != errno.EIO:  # a run whose terminal was closed must still cancel its orders
            raise


class Trader:
    """One strategy on one host. `contracts` maps each of the strategy's `instruments` to its contract, or for a
    product to any of its months. `series` has the ids that stay the same while the host rolls the months beneath them.
    """

    def __init__(
        self,
        strategy: Strategy,
        host: Host,
        contracts: Mapping[str, Contract],
        *,
        series: Collection[str] = (),
    ) -> None:
        self.strategy, self.host = strategy, host
        self.watches: dict[str, Watch] = {}
        self.products: dict[str, Product] = {}  # by EXCHANGE.product
        self.placed: dict[str, Order] = {}  # the live orders, by the exchange's id
        self.requests = 0  # since the last tick
        self.warnings: dict[str, str] = {}  # for a backtest's result, each with its Chinese text
        self.takes_bars = type(strategy).on_bar is not Strategy.on_bar
        self.takes_ticks = type(strategy).on_tick is not Strategy.on_tick
        self.takes_all_bars = type(strategy).on_all_bars is not Strategy.on_all_bars
        self.day_player: DayPlayer | None = None  # a host may use it instead of `on_all_bars`
        self.reads_prices = True  # False: it takes only `on_bar`, sets no target, and asks for no price or money
        self.rolled_lots: Callable[[Watch, Watch], int] = lambda old, _: old.position + old.expired + old.carry
        self.adjusts_prices = False  # a vn.py template needs the gap of every roll
        # A vn.py adapter replaces these. A remainder is what a template's triggered stop has yet to trade.
        self.has_remainders: Callable[[Watch], bool] = lambda _: False
        self.send_remainders: Callable[[Watch], None] = lambda _: None
        self._names: dict[str, Watch] = {}
        self._codes: dict[str, Product] = {}  # the names that stand for a product
        self._mains: dict[Watch, Product] = {}  # the contracts that are watched only for a product
        self._alive: dict[Order, bool] = {}  # also the pending ones; True once a cancel was sent
        self.submitted: set[Order] = set()  # the live orders of the strategy itself, not of its targets, stops or rolls
        self.stops = Stops(self)
        self._held_ticks = HeldTicks(self)
        self.rolling = Rolling(self)
        self.delayed_rolls = DelayedRolls(self)
        self.named_months = NamedMonths(self)
        self._moves = self.rolling.moves
        self.delivering: Iterable[Bar] = ()  # the bars of the current callback
        # These read the bars for `on_bar` and `on_all_bars`. A live host replaces them.
        self.due_bars: Callable[[str, str, int, int], list[Bar]] = host.bars
        self.due_all_bars = self.due_bars
        self.print_line: Callable[[str], None] = print_line  # a live host queues the lines
        # Set only during a live run's `on_start`. It returns the time from which a period's bars are still due.
        self.history_end_ns: Callable[[Watch, str], int] | None = None
        self.before_stops: Callable[[], None] | None = None  # a live host trims the restored ones there
        self._all_due_ns = 0
        self._given = list(contracts)
        for name, contract in sorted(contracts.items(), key=lambda item: item[1].instrument_id):
            if contract.instrument_id in series:
                continue
            if name.lower() == contract.instrument_id.lower() or not _is_product(name, contract):
                watch = self._names[name] = self._add(contract)
                watch.named, watch.key = True, name
        for name, contract in contracts.items():
            if name not in self._names or contract.instrument_id in series:
                product = self._follow(name, contract)
                product.code = product.main.key = name
        short = {
            (code, watch)
            for name, watch in self.watches.items()
            for code in (watch.contract.product, name.partition(".")[2])
        }
        uses = Counter(code for code, _ in short)
        self._names = {code: watch for code, watch in short if uses[code] == 1} | self._names
        strategy._trader = self
        self._list_instruments()

    def _add(self, contract: Contract) -> Watch:
        name = contract.instrument_id
        watch = self._names[name] = self.watches.setdefault(name, Watch(contract))
        return watch

    def _follow(self, code: str, contract: Contract) -> Product:
        """Let a code stand for the main contract of a contract's product."""
        if (key := product_key(contract)) not in self.products:
            rolls = self.host.rolls(key)
            product = self.products[key] = Product(self.host, key, rolls, self._add(self.host.contract(rolls[-1][1])))
            if not product.main.named:
                self._mains[product.main] = product
            for _, name in rolls[-2:-1]:  # the roll may have come between two runs
                if name not in self.watches and any(self.host.lots(name, True) + self.host.lots(name, False)):
                    self.add_former(product, name)
        product = self.products[key]
        for name in (code, contract.product, key):
            self._codes[name], self._names[name] = product, product.main
        return product

    def add_former(self, product: Product, month: str) -> None:
        """Watch a former main contract whose lots have yet to roll."""
        watch = self.watches.get(month) or self._add(self.host.contract(month))
        if watch is not product.main and watch not in product.former:
            product.former.append(watch)
        if not watch.named:
            self._mains[watch] = product

    def _list_instruments(self) -> None:
        self.strategy.instruments = list(dict.fromkeys(self._names[one].contract.instrument_id for one in self._given))

    # Called by the host

    @contextmanager
    def running(self) -> Iterator[None]:
        """Add the market's time to any exception in the block."""
        try:
            yield
        except Exception as error:
            error.add_note(f"Market time: {self._clock()}")
            raise

    def adopt(self, orders: Sequence[Change]) -> None:
        """Take over the account's live orders, without a callback."""
        for change in orders:
            self._update(change)

    def start(self, orders: Sequence[Change] = ()) -> None:
        """Adopt the account's live orders, and call `on_start`."""
        self.adopt(orders)
        for name, watch in self.watches.items():
            if self.takes_bars or self.takes_all_bars:
                watch.bar_due_ns = 0
                if self.history_end_ns:  # the host finds the first bars
                    continue
                for bar in self.host.bars(name, self.strategy.period, 1):
                    watch.bar_start_ns = watch.all_start_ns = bar.start_ns + 1
        self.strategy.on_start()

    def ticks(self, ticks: Mapping[Watch, Tick]) -> None:
        """Deliver the ticks of one moment. The first callback already trades at the new prices of all contracts."""
        earlier = [watch.tick for watch in ticks]
        for watch, tick in ticks.items():
            watch.tick = tick
        for (watch, tick), old in zip(ticks.items(), earlier, strict=True):
            watch.tick = old
            self.tick(watch, tick)
        if self._moves:
            priced = [watch for watch, old in zip(ticks, earlier, strict=True) if watch.tick is not old]
            for move in self.delayed_rolls.review(priced):
                self.fire_stops(move.old)
            self.rolling.repeat_cancels()

    def tick(self, watch: Watch, tick: Tick) -> None:
        """Deliver the bars that have finished and then a tick, unless it shows nothing new."""
        old = watch.tick
        if (
            tick.volume == old.volume
            and tick.bid_volume == old.bid_volume
            and tick.ask_volume == old.ask_volume
            and tick.bid_price == old.bid_price
            and tick.ask_price == old.ask_price
            and tick.open_interest == old.open_interest
        ) or not (tick.volume or tick.bid_volume or tick.ask_volume):
            return
        watch.tick, self.requests = tick, 0
        if watch.carry and not watch.key:
            self.delayed_rolls.before_roll(watch)
            self.pursue(watch)
            if watch.order is not None:  # the strategy would see half a roll
                return
        if not watch.key:
            return
        if tick.time_ns >= watch.bar_due_ns:
            self._deliver_bars(watch, tick)
        if watch.triggers:
            self.fire_stops(watch)
        if self._held_ticks.stop_orders:
            self._held_ticks.add(tick)
        else:
            self.strategy.on_tick(tick)
        if watch.carry or (watch.target is not None and watch.target != watch.position):
            self.pursue(watch)

    def fire_stops(self, watch: Watch) -> Collection[int]:
        """Fire the stops that the market has reached. Return the directions whose turn it was."""
        tick = watch.tick  # it may have come during a slow query, after the one that is being delivered
        if self.before_stops:
            self.before_stops()
        signs = take_turn(tick, self.triggers(watch))
        for key, trigger in list(watch.triggers.items()):
            reached = key in watch.triggers and has_reached(tick, trigger)
            if reached and trigger.sign in signs and self.host.quote(watch, trigger.sign > 0) is not None:
                trigger.fire(trigger.stop)
        if watch.carry:
            for guard in self.delayed_rolls.due_guards(watch):
                if guard.sign in signs:
                    guard.fire(guard.stop)
        return signs

    def triggers(self, watch: Watch) -> Collection[Trigger]:
        """Return the triggers that a contract's prices can fire, including those of a delayed roll."""
        if watch.carry:
            return [*watch.triggers.values(), *self.delayed_rolls.guards(watch)]
        return watch.triggers.values()

    def _deliver_bars(self, watch: Watch, tick: Tick) -> None:
        period = self.strategy.period
        length_ns = MINUTE_NS if period == "1d" else PERIODS[period] * SECOND_NS  # a day can be settled at any time
        watch.bar_due_ns = (tick.time_ns // length_ns + 1) * length_ns
        if self.takes_bars:
            for bar in self.due_bars(tick.instrument_id, period, HISTORY_MAX, watch.bar_start_ns):
                watch.bar_start_ns, self.delivering = bar.start_ns + 1, (bar,)
                self.strategy.on_bar(bar)
            self.delivering = ()
        if self.takes_all_bars and tick.time_ns >= self._all_due_ns:
            self._all_due_ns = watch.bar_due_ns
            self.deliver_all_bars(self.watches.values())

    def expect_bars(self) -> None:
        """Look for finished bars at each contract's next tick, even within the current period."""
        self._all_due_ns = 0
        for watch in self.watches.values():
            watch.bar_due_ns = 0

    def deliver_all_bars(self, watches: Iterable[Watch]) -> None:
        """Call `on_all_bars` for each period in which some of these contracts have finished a bar."""
        periods: dict[int, dict[str, Bar]] = {}
        for watch in watches:
            if watch.key:
                name = watch.contract.instrument_id
                for bar in self.due_all_bars(name, self.strategy.period, HISTORY_MAX, watch.all_start_ns):
                    watch.all_start_ns = bar.start_ns + 1
                    periods.setdefault(bar.start_ns, {})[watch.key] = bar
        for start_ns in sorted(periods):
            self.delivering = periods[start_ns].values()
            self.strategy.on_all_bars(periods[start_ns])
            self.delivering = ()

    def roll(self, known: Mapping[str, list[Roll]] | None = None) -> bool:
        """Follow each product to its main contract, after a settlement. Return True if one has changed.

        `known` has the main contracts that the host has read already, by product.
        """
        changed = False
        for product in self.products.values():
            old = product.main
            rolls = self.host.rolls(product.key) if known is None else known.get(product.key, product.rolls)
            if rolls[-1][1] == old.contract.instrument_id:
                continue
            new, changed = self._add(self.host.contract(rolls[-1][1])), True
            new.expired = 0  # a series may return to a month
            product.roll(rolls, new)
            product.former = [watch for watch in product.former if watch.position and watch is not new]
            self._names |= {code: new for code, one in self._codes.items() if one is product}
            if not new.named:
                self._mains[new] = product
                new.bar_due_ns, new.bar_start_ns, new.all_start_ns = old.bar_due_ns, old.bar_start_ns, old.all_start_ns
            if product.code:
                new.key = product.code
                old.key = next((name for name in self._given if self._names[name] is old), "")
            if product.traded or not old.named:
                product.former.append(old)
            if product.traded:
                self._move(product, old)
                self.rolling.cancel_orders(old)
        if changed:
            self._list_instruments()
        return changed

    def _move(self, product: Product, old: Watch) -> None:
        """Move the position, target and stops of a former main contract to the current one."""
        new = product.main
        lots = self.rolled_lots(old, new)
        old.carry, new.carry = 0 if old.expired else old.carry - lots, new.carry + lots
        new.target, old.target = old.target, None
        if lots:
            self.rolling.add(product, old)
        self._shift_stops(product, old)
        new.triggers |= old.triggers
        old.triggers.clear()

    def _shift_stops(self, product: Product, old: Watch) -> None:
        if not old.triggers:
            return
        before, after = product.prices_at(len(product.rolls) - 1)
        for trigger in old.triggers.values():
            trigger.price = trigger.stop.price = round(trigger.price + after - before, 4)
            if isinstance(trigger.stop, Order):
                trigger.stop.instrument_id = product.main.contract.instrument_id

    def roll_series(self, watch: Watch, contract: Contract, month: str) -> None:
        """Follow a series to its next month, which has the terms of `contract`. The host moves the position."""
        product = self._mains[watch]
        watch.contract = contract
        watch.month = month
        product.roll(self.host.rolls(product.key), watch)
        self._shift_stops(product, watch)
        self.rolled_lots(watch, watch)  # a vn.py adapter adjusts its prices there

    def withdraw(self, requests: Sequence[Request]) -> list[Request]:
        """Set aside the pending orders among a former main contract's requests. Return the requests to `resend`."""
        pending = {one.order for one in requests if one.new is not None and one.order.status == "Pending"}
        for order in pending:
            del self._alive[order]
        return [one for one in requests if one.order in pending]

    def resend(self, product: Product, request: Request) -> None:
        """Send a withdrawn request to the product's new main contract, with its price shifted by the gap."""
        order, contract = request.order, product.main.contract
        if not order.alive:  # a vn.py template cancels a pending order at once
            return
        before, after = product.prices_at(len(product.rolls) - 1)

        def shifted(price: Any) -> Decimal:
            return _exact(round((float(price) + after - before) / contract.price_tick) * contract.price_tick)

        if request.price is not None:
            request.price = shifted(request.price)
        if request.new is not None:
            order.instrument_id = contract.instrument_id
            request.new = msgspec.structs.replace(request.new, instrument_id=contract.instrument_id)
            if order.price is not None:
                request.new = msgspec.structs.replace(request.new, price=shifted(order.price))
                order.price = float(shifted(order.price))
            self._alive[order] = False
            self.rolling.resent.add(order)
        self._send(request)

    def report(self, fills: Sequence[Fill], changes: Sequence[Change]) -> None:
        """Update the positions and orders, and then deliver the fills and the orders that changed."""
        for fill in fills:
            watch, lots = self.watches[fill.instrument_id], fill.volume if fill.direction == "BUY" else -fill.volume
            watch.position += lots
            carry = watch.carry
            if self._moves and watch in self._moves and not is_expiry(fill.trade_id):
                self.rolling.filled(watch, fill, lots)
            if is_expiry(fill.trade_id):
                watch.expired, watch.carry = watch.expired - lots, 0
            elif watch.carry and watch.rolling_order is not None and watch.rolling_order.order_id == fill.order_id:
                watch.carry = watch.carry - lots if 0 < lots / watch.carry < 1 else 0  # a target may go elsewhere
            if self.submitted:
                self._end_opposed_target(watch, fill, lots, has_closed_rolling_lots=watch.carry != carry)
        is_rolling = bool(self._moves)
        if is_rolling:
            changes = [*changes, *self.rolling.release(changes)]
        changed = list(filter(None, map(self._update, changes)))
        if is_rolling:
            changed += filter(None, map(self._update, self.named_months.release()))
        stops = [(one.status, self.stops.update(one)) for one in changes] if self.stops.sent else ()
        for fill in fills:
            self.strategy.on_fill(fill)
        for order in changed:
            self.strategy.on_order(order)
            watch = self.watches[order.instrument_id]
            if order is watch.order and not order.alive:
                watch.order = None
                if order.status == "Rejected":
                    watch.retry_ns = self.host.now_ns() + MINUTE_NS
                elif order.status == "Filled":
                    self.pursue(watch)
                    if self._moves:
                        self.rolling.closed(watch)
        for status, stop in stops:
            if stop is not None:
                self.strategy.on_order(stop)
                if status == "Filled":
                    self.stops.fire(stop)
        if self.stops.blocked:
            self.stops.resume(changed)
        if self._held_ticks.stop_orders:
            self._held_ticks.release()

    def _end_opposed_target(self, watch: Watch, fill: Fill, lots: int, *, has_closed_rolling_lots: bool) -> None:
        """End a target that would undo the fill of the strategy's own order, such as a take profit."""
        is_for_product = has_closed_rolling_lots or not watch.named
        if is_for_product and watch in self._moves:  # the target has moved to the new month already
            watch = self._moves[watch].new
        if watch.target is None:
            return
        missing = watch.target - watch.position - watch.carry
        if missing * lots < 0 and any(order.order_id == fill.order_id for order in self.submitted):
            watch.target = None

    def reject(self, order: Order, reason: str) -> None:
        self.report((), [Change(order, "Rejected", order.volume, 0, order.price, reason)])

    def _update(self, change: Change) -> Order | None:
        """Update an order, and return it if it has changed."""
        order, state = change.order, (change.status, change.volume, change.filled_volume, change.price, change.reason)
        if state == (order.status, order.volume, order.filled_volume, order.price, order.reason):
            return None
        order.status, order.volume, order.filled_volume, order.price, order.reason = state
        if order.alive:
            self._alive.setdefault(order, False)
            self.placed[order.order_id] = order
        else:
            self._alive.pop(order, None)
            self.submitted.discard(order)
            self.placed.pop(order.order_id, None)
        return order

    # Called by the strategy

    def resolve(self, name: str) -> str:
        """Return the product for the id of a present or former main contract, unless the strategy's `instruments` name
        that month. Return any other name as it is.
        """
        watch = self._names.get(name)
        product = self._mains.get(watch) if watch else None
        return product.key if product else name

    def watch(self, name: str) -> Watch:
        if name not in self._names:
            for watch in self.watches.values():
                if _is_product(str(name), watch.contract):
                    self._follow(name, watch.contract)
                    return self.watch(name)
                if _is_month_of_series(str(name), watch):
                    return watch
            names = [full if full == one.month else f"{full} (now {one.month})" for full, one in self.watches.items()]
            shown = ", ".join(names[:NAMES_SHOWN]) + (", …" if len(names) > NAMES_SHOWN else "")
            raise ValueError(f"the strategy does not trade {name!r}; its instruments are {shown}")
        return self._names[name]

    def traded(self, name: str, resumed: Collection[str] = ()) -> Watch:
        """Like `watch`, for an order. From the first order in a product on, its position rolls.

        The months in `resumed` keep their orders, because an earlier run has begun their roll.
        """
        watch = self.watch(name)
        product = self._codes.get(name) or self._mains.get(watch)
        if product is not None and not product.traded:
            product.traded = True
            for old in product.former:
                self._move(product, old)
                if old.month not in resumed:
                    self.rolling.cancel_orders(old)
        return watch

    def position(self, name: str) -> int:
        watch = self.watch(name)
        if name not in self._codes:
            return watch.position + watch.carry  # lots that are about to roll count in the new month
        held, carried = watch.position, watch.carry
        for old in self._codes[name].former:
            held += -old.carry if old.named else old.position  # a named month's other lots stay there
            carried += old.carry
        return held + overlap(carried, watch.carry) if carried else held

    def orders(self, name: str | None) -> list[Order]:
        if name is None:
            return [*self._alive, *self.stops.waiting]
        months = [self.watch(name).contract.instrument_id]
        exits: list[Order] = []
        if name in self._codes:  # during a roll, an exit may be in the old month
            for old in self._codes[name].former:
                if old.named:
                    exits += self.named_months.product_orders(old)
                else:
                    months.append(old.contract.instrument_id)
        orders = (*self._alive, *self.stops.waiting)
        return [order for order in orders if order.instrument_id in months or order in exits]

    def orders_to_cancel(self, name: str | None) -> list[Order]:
        """Like `orders`, but a product code also covers the months that the strategy's `instruments` name."""
        if name is None:
            return self.orders(None)
        contract = self.watch(name).contract
        if not _is_product(name, contract):
            return self.orders(self.resolve(name))
        months = {month for month, one in self.watches.items() if product_key(one.contract) == product_key(contract)}
        return [order for order in self.orders(None) if order.instrument_id in months]

    def history(self, name: str, count: int, period: str | None, adjust: str | None = None) -> list[Bar]:
        period, watch = period or self.strategy.period, self.watch(name)
        if period not in PERIODS or type(count) is not int or not 1 <= count <= HISTORY_MAX:
            period, count = checked_period(period), _within("count", count, HISTORY_MAX)
        if adjust is not None:
            if adjust not in ADJUSTMENTS:
                raise ValueError(f"adjust is {adjust!r}; it must be one of {', '.join(ADJUSTMENTS)}")
            if product := self._codes.get(name) or self._mains.get(watch):
                return product.history(count, period, adjust)
        bars = self.host.bars(watch.contract.instrument_id, period, count)
        if watch.month != watch.contract.instrument_id:
            self._mains[watch].note_gaps(bars)
        return bars

    def warm_up(self, name: str, count: int, period: str | None, adjust: str | None) -> list[Bar]:
        """Like `history`, but without the bars that are still due at the start of a live run."""
        assert self.history_end_ns is not None
        end_ns = self.history_end_ns(self.watch(name), period or self.strategy.period)
        bars = self.history(name, count, period, adjust)
        due = sum(bar.start_ns >= end_ns for bar in bars)
        if due and len(bars) == count:
            bars = self.history(name, HISTORY_MAX if due == count else min(count + due, HISTORY_MAX), period, adjust)
        return [bar for bar in bars if bar.start_ns < end_ns][-int(count) :]

    def book(self, name: str, depth: int) -> Book:
        return self.host.book(self.watch(name).contract.instrument_id, _within("depth", depth, DEPTH_MAX))

    def log(self, text: object) -> None:
        self.print_line(f"{self._clock()} {text!s}")

    def _clock(self) -> str:
        return f"{time_of(self.host.now_ns()):%Y-%m-%d %H:%M:%S.%f}"[:-3]

    def submit(
        self,
        name: str,
        direction: Direction,
        offset: Offset,
        volume: int,
        price: float | None,
        terms: dict[str, Any],
        *,
        may_shrink: bool = False,
    ) -> Order:
        plain = not terms or terms is _IOC
        if not plain and (unknown := terms.keys() - TERMS):
            raise TypeError(f"an order has no term {min(unknown)!r}; the terms are {', '.join(TERMS)}")
        if not plain and is_unused_price(price, terms.get("price_type")):
            price = None
        watch, volume = self.traded(name), _whole("volume", volume)
        ordered = watch.contract.instrument_id
        if watch.carry and offset in ("CLOSE", "CLOSEYESTERDAY"):
            month, price_there = self.rolling.route(watch, direction, volume, price)
            if month is not watch and self.named_months.fits_exit(month, volume):
                watch, price = month, price_there
        name = watch.contract.instrument_id
        if price is None:  # a MARKET order reserves margin at the price limit, which is huge if the data has none
            new = NewOrder("", name, direction, offset, volume, msgspec.UNSET, "FIVELEVEL", "IOC")
        else:
            exact, price = _prices(float(price))
            new = NewOrder("", name, direction, offset, volume, exact, "LIMIT", "IOC" if terms is _IOC else "GFD")
        if not plain or direction not in _DIRECTIONS or offset not in _OFFSETS:
            new = _with_terms(new, terms)
        order = Order(name, direction, offset, volume, price)
        if name != ordered:
            self.rolling.note_exit(self.watches[ordered], order)
        self._send(Request(order, new, None, None, plain, may_shrink))
        self._alive[order] = False
        if may_shrink and price is None:  # targets and rolls give a price
            self._held_ticks.stop_orders[order] = ordered
        elif not may_shrink:
            self.submitted.add(order)
        return order

    def submit_stop(self, name: str, direction: Direction, offset: Offset, volume: int, price: float) -> Order:
        for field, value, allowed in (("direction", direction, _DIRECTIONS), ("offset", offset, _OFFSETS)):
            if value not in allowed:
                raise ValueError(f"{field} is {value!r}; it must be one of {', '.join(allowed)}")
        volume, price, watch = _within("volume", volume, STOP_LOTS_MAX), float(_exact(price)), self.traded(name)
        stop = Order(watch.contract.instrument_id, direction, offset, volume, price, status="Waiting")
        self._count_request()
        self.stops.add(watch, stop)
        return stop

    def modify(self, order: Order, price: float | None, volume: int | None) -> None:
        if price is None and volume is None:
            raise ValueError("give a new price, a new volume or both")
        if order.status == "Waiting":
            if volume is not None and _within("volume", volume, STOP_LOTS_MAX) <= order.filled_volume:
                raise ValueError(
                    f"volume is {volume}; it must be above the {order.filled_volume} lots that have traded"
                )
            order.price = order.price if price is None else float(_exact(price))
            order.volume = int(volume or order.volume)
            self.stops.add(self.watches[order.instrument_id], order)
        elif order.alive:
            lots = None if volume is None else _whole("volume", volume)
            self._send(Request(order, None, None if price is None else _exact(price), lots))

    def cancel(self, order: Order) -> None:
        if order.status == "Waiting":
            self.stops.end(order, "Cancelled", "by_client")
        elif order.alive:
            self._send(Request(order))
            self._alive[order] = True

    def is_being_cancelled(self, order: Order) -> bool:
        return self._alive.get(order, False)

    def list_last(self, order: Order) -> None:
        """Move a held order behind those that have overtaken it. A live run saves which order it will send next."""
        self._alive[order] = self._alive.pop(order)

    def _send(self, request: Request) -> None:
        self._count_request()
        (self.named_months if self._moves else self.host).send(request)

    def _count_request(self) -> None:
        self.requests += 1
        if self.requests > REQUESTS_MAX:
            raise RuntimeError(
                f"the strategy sent over {REQUESTS_MAX:,} requests without a tick in between; "
                "does on_order replace each order that is rejected or cancelled?"
            )

    def target(self, name: str, lots: int | None) -> None:
        if (known := self._names.get(name)) and type(lots) is int and lots == known.target == known.position:
            return  # most strategies repeat their target at every bar
        watch, target = self.traded(name), None if lots is None else _whole("lots", lots)
        if watch.ignores_targets:
            return
        watch.target = target
        if target is None:
            return
        if watch.carry and not self.named_months.is_roll_waiting(watch):
            watch.carry = overlap(watch.carry, target - watch.position)
        if target != watch.position or self._moves:
            self.pursue(watch)

    def pursue(self, watch: Watch) -> None:
        """Send the next order of a target or a roll, if one is due."""
        if self._moves and (self.rolling.held or self.named_months.held):
            self.report((), ())  # a locked limit leaves nothing else to report
        target = watch.target
        own_target = None
        if watch.carry and self.named_months.is_roll_waiting(watch):
            own_target = target
            target = None
        missing = watch.carry if target is None else target - watch.position
        if not missing:
            watch.carry = 0
        if self._moves and watch in self._moves:
            missing = self.rolling.allowed(watch, missing, has_target=target is not None)
            if target is None and watch is self._moves[watch].old:
                lots = self.named_months.product_share(watch, abs(missing))
                missing = lots if missing > 0 else -lots
        self._order_missing(watch, missing, target)
        if own_target is not None and watch.order is None:
            self._order_missing(watch, self.named_months.own_missing(watch, own_target), own_target)
            watch.own_order = watch.order

    def _order_missing(self, watch: Watch, missing: int, target: int | None) -> None:
        """Order the missing lots of a target, or else of a roll, unless that has to wait."""
        if not missing or watch.order is not None or (price := self.host.quote(watch, missing > 0)) is None:
            return
        if target == watch.tried and self.host.now_ns() < watch.retry_ns:
            return
        watch.tried, watch.retry_ns = target, 0
        name, volume = watch.contract.instrument_id, min(abs(missing), watch.contract.volume_max)
        direction: Direction = "BUY" if missing > 0 else "SELL"
        offset: Offset = "OPEN"
        opens = target is None and (move := self._moves.get(watch)) and watch is move.new
        if not opens and (closing := self.closing(name, direction, volume)):
            offset, volume = closing[0]
        watch.order = self.submit(name, direction, offset, volume, price, _IOC, may_shrink=True)

    def closing(self, name: str, direction: Direction, volume: int) -> list[tuple[Offset, int]]:
        """Return the offsets and lots of orders that close up to `volume` lots that no other order closes, oldest
        first. An order that is being cancelled does not count, because its cancel arrives first.
        """
        earlier, today = self.host.lots(name, direction == "SELL")
        if not earlier and not today:
            return []
        for order in self.closing_orders(name, direction):
            if order.offset == "CLOSETODAY":
                today -= order.volume - order.filled_volume
            else:
                earlier -= order.volume - order.filled_volume
        volume = min(volume, earlier + today)
        earlier = max(0, min(earlier, volume))
        parts: list[tuple[Offset, int]] = [("CLOSEYESTERDAY", earlier), ("CLOSETODAY", volume - earlier)]
        return [part for part in parts if part[1] > 0]

    def closing_orders(self, name: str, direction: Direction) -> list[Order]:
        """Return the live orders that close lots of a contract, and are not being cancelled."""
        return [
            order
            for order, cancelled in self._alive.items()
            if not cancelled and order.instrument_id == name and order.direction == direction and order.offset != "OPEN"
        ]


def _is_product(name: str, contract: Contract) -> bool:
    return name.lower() in (contract.product.lower(), product_key(contract).lower())


def _is_month_of_series(name: str, watch: Watch) -> bool:
    month = watch.month.lower()
    return watch.month != watch.contract.instrument_id and name.lower() in (month, month.partition(".")[2])


def _with_terms(new: NewOrder, terms: dict[str, Any]) -> NewOrder:
    fields = {name: value for name, value in msgspec.structs.asdict(new).items() if value is not msgspec.UNSET}
    try:
        return msgspec.structs.replace(msgspec.convert(fields | terms | {"price": 0}, NewOrder), price=new.price)
    except msgspec.ValidationError as error:
        raise ValueError(f"invalid order: {error}; `help(qaexchange.NewOrder)` lists the values") from None


def checked_period(period: str) -> str:
    if period not in PERIODS:
        raise StrategyError(f"period is {period!r}; it must be one of {', '.join(PERIODS)}")
    return period


def _whole(field: str, value: Any) -> int:
    if type(value) is int:
        return value
    if isinstance(value, float) and value.is_integer():
        return int(value)
    try:
        return operator.index(value)
    except TypeError:
        raise ValueError(f"{field} is {value!r}; it must be a whole number") from None


def _within(field: str, value: int, most: int) -> int:
    if not 1 <= (value := _whole(field, value)) <= most:
        raise ValueError(f"{field} is {value}; it must be from 1 to {most:,}")
    return value


@lru_cache(4_096)
def _prices(price: float) -> tuple[Decimal, float]:
    return _exact(price), float(_exact(price))


def _exact(price: float) -> Decimal:
    """Round off float error, so that 3500.2000000000003 becomes 3500.2."""
    if not math.isfinite(price):
        raise ValueError(f"price is {price}; it must be a finite number")
    return Decimal(f"{price:.4f}")
