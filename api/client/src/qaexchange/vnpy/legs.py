"""What the adapters for vn.py's templates share. A leg is one contract or product as a template sees it."""

from __future__ import annotations

import dis
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import datetime, timedelta
from functools import lru_cache
from itertools import accumulate, count
from math import floor
from operator import sub
from typing import Any, Final

import msgspec
from vnpy.trader.constant import Interval
from vnpy.trader.object import BarData, OrderData, TickData, TradeData
from vnpy.trader.utility import round_to

from qaexchange.strategy.base import Strategy
from qaexchange.strategy.host import NEVER, BarHost, BarValues, Watch
from qaexchange.strategy.products import product_key
from qaexchange.strategy.records import HISTORY_MAX, MINUTE_NS, Bar, Fill, Order, StrategyError, Tick
from qaexchange.vnpy.bars import PERIODS
from qaexchange.vnpy.live_data import LiveData
from qaexchange.vnpy.orders import GATEWAY, Orders
from qaexchange.vnpy.translation import CHINA, symbol_of

_BASE: Final = datetime(2000, 1, 1, tzinfo=CHINA)  # adding is faster than converting; no summer time since 1991
_BASE_NS: Final = int(_BASE.timestamp()) * 10**9
_MINUTE: Final = timedelta(minutes=1)
_MICROSECOND: Final = timedelta(microseconds=1)
_INTERVALS: Final[dict[str, Interval]] = {period: interval for interval, period in PERIODS.items()}
_TICK_PRICES: Final = (
    *("last_price", "open_price", "high_price", "low_price", "pre_close"),
    *("limit_up", "limit_down", "bid_price_1", "ask_price_1"),
)
_DURATIONS_MAX: Final = 4_096
_new: Final = object.__new__


def is_empty(method: Callable[..., object]) -> bool:
    """Return True if a method only returns, as `on_order` does in most templates."""
    idle = {"NOP", *(step.opname for step in dis.get_instructions(lambda: None))}  # each Python has its own
    return hasattr(method, "__code__") and all(step.opname in idle for step in dis.get_instructions(method))


def assigns(kind: type, name: str) -> bool:
    """Return True if a method of a class assigns an attribute, as in `self.on_tick = self.bars.update_tick`."""
    methods = [member for base in kind.__mro__ for member in vars(base).values() if hasattr(member, "__code__")]
    steps = (step for method in methods for step in dis.get_instructions(method))
    return any(step.opname == "STORE_ATTR" and step.argval == name for step in steps)


def rounded(price: float, tick: float) -> float:
    """Round as vn.py's `round_to` does. Its decimals are slow, and only needed halfway between two ticks."""
    ticks = float(price) / tick
    whole = floor(ticks + 0.5)  # faster than `round`
    return floor(whole * tick * 10_000 + 0.5) / 10_000 if -0.499 < ticks - whole < 0.499 else round_to(price, tick)


@lru_cache(1)
def time_of(time_ns: int) -> datetime:
    return _BASE + _MICROSECOND * ((time_ns - _BASE_NS) // 1_000)


class _Durations(dict[int, timedelta]):
    """Converts nanoseconds. Ticks and bars have few different gaps, and building a timedelta is slow."""

    def __missing__(self, length_ns: int) -> timedelta:
        if len(self) >= _DURATIONS_MAX:
            self.clear()
        duration = self[length_ns] = _MICROSECOND * (length_ns // 1_000)
        return duration


_DURATIONS: Final = _Durations()


def times_of(times_ns: Sequence[int]) -> list[datetime]:
    """Like `time_of`, but faster for the starts of a day's bars."""
    gaps = map(_DURATIONS.__getitem__, map(sub, times_ns[1:], times_ns))
    return list(accumulate(gaps, initial=time_of(times_ns[0])))  # type: ignore[arg-type]


class Scale(msgspec.Struct, frozen=True):
    """Converts the market's prices to those that a template sees, which have no gaps at the rolls since its start."""

    shift: float = 0.0
    factor: float = 1.0

    def shown(self, price: float) -> float:
        return round(price * self.factor + self.shift, 6)

    def real(self, price: float) -> float:
        return (price - self.shift) / self.factor

    def after(self, adjust: str, old: float, new: float) -> Scale:
        """Return the scale on which the price `new` looks as `old` does on this one."""
        return Scale(0.0, self.factor * old / new) if adjust == "ratio" else Scale(round(self.shift + old - new, 6))


class Adapter(Strategy):
    """Gives a template ticks, or only bars if the data has `bars` of that period, like vn.py's backtesters."""

    def __init__(self, kind: type, setting: dict[str, Any], bars: str, adjust: str) -> None:
        self.kind, self.setting, self.adjust = kind, setting, adjust
        self.only_bars = bool(bars)
        self.period = bars or self.period
        self.order_numbers = count(1)
        self.stop_numbers = count(1)
        self.trade_numbers = count(1)
        self.live: LiveData | None = None  # only on a cluster
        self.bar_host: BarHost | None = None
        self.bar_time: datetime | None = None  # the start of the bar that the current callback is about
        self.has_events = True  # since the last bars, so a leg may need `check_pos`
        self._started_ns, self._started = _BASE_NS, _BASE  # the last result of `begin_bar`
        self._has_rounded = False
        self.last_fill: Fill | None = None  # every `pos` includes the account's fills up to this one
        self.legs: dict[str, Leg] = {}  # by each contract that they have traded

    def on_start(self) -> None:
        host = self._trader.host
        self.bar_host = host if isinstance(host, BarHost) else None
        self.capital = host.funds().balance
        self.interval = _INTERVALS.get(self.period, Interval.MINUTE)

    def time(self) -> datetime:
        """Return the time as vn.py's backtesters have it, which on recorded bars is the start of a bar."""
        return (self.bar_host and self.bar_time) or time_of(self._trader.host.now_ns())

    def begin_bar(self, start_ns: int) -> datetime:
        """Move `time` to a bar that the template is about to get, and return its start."""
        if start_ns - self._started_ns == MINUTE_NS:
            self._started += _MINUTE
        elif start_ns != self._started_ns:
            self._started = datetime.fromtimestamp(start_ns // 10**9, CHINA)
        self._started_ns = start_ns
        self.bar_time = self._started
        return self._started

    def enter_bar(self, instrument_id: str) -> None:
        """Move `time` to the bar in which a contract is trading, for an event of that contract."""
        self.has_events = True
        if self.bar_host:
            self.bar_time = time_of(self.bar_host.bar_start_ns(instrument_id))

    def identify(self, fill: Fill) -> tuple[str, datetime]:
        """Return a trade's id and time: the exchange's, or on recorded bars those of vn.py's backtesters."""
        if self.bar_host:
            return str(next(self.trade_numbers)), self.time()
        return fill.trade_id, time_of(fill.time_ns)

    def warn_of_fraction(self, volume: float, lots: int) -> None:
        if self._has_rounded:
            return
        self._has_rounded = True
        text = (
            f"The strategy ordered fractions of a lot, which were rounded: the first from {volume} to {lots}. "
            "vn.py rounds them when it trades live, but not in its backtests."
        )
        self._trader.warnings[text] = (
            f"策略的委托手数不是整数，已取整：首次由 {volume} 取为 {lots}。vn.py 实盘也会取整，但其回测不会。"
        )
        self.log(text)

    def watches(self) -> list[Watch]:
        """Return the contracts that need a leg. Raises StrategyError."""
        trader = self._trader
        watches = [trader.watches[name] for name in self.instruments]
        for watch in watches:
            if watch.named and product_key(watch.contract) in trader.products and len(watches) > 1:
                name, product = watch.contract.instrument_id, watch.contract.product
                raise StrategyError(f"{product} may roll into {name}; trade either the product or its months")
        return watches

    def begin_trading(self) -> None:
        trader = self._trader
        trader.rolled_lots = self._roll
        trader.adjusts_prices = bool(self.adjust)
        trader.rolling.by_side = True
        trader.has_remainders = self._has_remainders
        trader.send_remainders = self._send_remainders
        trader.takes_ticks = not self.only_bars
        for name, leg in list(self.legs.items()):
            trader.traded(name)
            if leg.product and leg.unopened:
                trader.rolling.reopen(leg.product, leg.unopened)
                leg.unopened = 0
            if not (self.only_bars or self.live):
                leg.watch.bar_due_ns = NEVER  # the template builds its own bars

    def _roll(self, old: Watch, new: Watch) -> int:
        names = old.contract.instrument_id, new.contract.instrument_id
        leg = self.legs.get(names[0]) or self.legs[names[1]]
        self.legs |= dict.fromkeys(names, leg)
        return leg.roll(old, new)

    def _has_remainders(self, month: Watch) -> bool:
        leg = self.legs.get(month.contract.instrument_id)
        return bool(leg and leg.orders.unfinished and (month is leg.watch or month.carry))

    def _send_remainders(self, month: Watch) -> None:
        self.legs[month.contract.instrument_id].orders.send_remainders(month.tick, month)

    def on_tick(self, tick: Tick) -> None:
        leg = self.legs[tick.instrument_id]
        if leg.counted != leg.watch.position:
            leg.check_pos()
        if self.live:
            self.live.on_tick(leg, tick)
        else:
            leg.template.on_tick(leg.tick_data(tick))
        if leg.orders.unfinished:
            leg.orders.send_remainders(tick, leg.watch)

    def on_order(self, order: Order) -> None:
        if leg := self.legs.get(order.instrument_id):
            if order.status == "Rejected":
                leg.counted = NEVER  # a roll may have lost its new lots
                if self.live and order is leg.watch.order:  # the run may end before the next tick
                    leg.check_pos()
            self.enter_bar(order.instrument_id)
            leg.orders.on_order(order)

    def on_fill(self, fill: Fill) -> None:
        if leg := self.legs.get(fill.instrument_id):
            self.enter_bar(fill.instrument_id)
            leg.orders.on_fill(fill)
        self.last_fill = fill
        if fill is self._trader.rolling.unseen:
            self._trader.rolling.unseen = None


class Leg(ABC):
    """Converts one contract's data and orders. For a product, it follows the main contract under one symbol."""

    template: Any
    takes_orders = True  # False if the template would ignore them

    def __init__(self, adapter: Adapter, watch: Watch, *, by_product: bool) -> None:
        """Add the leg to its adapter. With `by_product`, a product's symbol is its code, and not its first month."""
        self.adapter, self.trader, self.watch = adapter, adapter._trader, watch
        self.held_in = name = watch.contract.instrument_id  # the month that has the template's lots
        self.arrived = 0  # after a restart during a roll, the part of `pos` that is in the new month already
        self.unopened = 0  # likewise, the part that the roll has closed and has yet to open again
        adapter.legs[name] = self
        self.product = None if watch.named else self.trader.products[product_key(watch.contract)]
        self.key = self.product.key if self.product else name
        self.symbol, self.exchange = symbol_of(self.key if by_product else name)
        if watch.key.endswith(f".{self.exchange.value}"):  # the user wrote a vt_symbol, such as rb888.SHFE
            self.symbol = watch.key.rpartition(".")[0]
        self.vt_symbol = f"{self.symbol}.{self.exchange.value}"
        self.orders = Orders(self)
        self.counted = watch.position  # the account's position, as far as the template's `pos` is known to fit it
        self.scale: Scale | None = None  # None: the template sees the market's prices
        self.scaled_ns = self.product.rolls[-1][0] if self.product else 0  # the last roll that `scale` covers
        self.interval = adapter.interval
        self._blank_tick = vars(TickData(GATEWAY, self.symbol, self.exchange, adapter.now()))
        self._tick_ns, self._tick_time = _BASE_NS, _BASE  # the time of the last `tick_data`
        self._prices_due_ns = 0

    @property
    @abstractmethod
    def pos(self) -> float: ...

    @abstractmethod
    def set_pos(self, lots: float) -> None: ...

    @abstractmethod
    def on_order(self, order: OrderData) -> None: ...

    @abstractmethod
    def on_trade(self, trade: TradeData) -> None: ...

    @abstractmethod
    def save(self) -> None: ...

    # Positions and rolls

    def roll(self, old: Watch, new: Watch) -> int:
        """Follow a roll, and return the lots that move: the template's own."""
        self.watch, self.counted = new, NEVER
        self.adapter.has_events = True
        self.close_gaps()
        if old.contract.instrument_id != self.held_in:
            return 0
        self.held_in = new.contract.instrument_id
        lots = round(self.pos) - self.arrived - self.unopened
        self.arrived = 0
        held = sum(self.trader.host.lots(old.contract.instrument_id, lots > 0)) + abs(old.expired + old.carry)
        return max(-held, min(held, lots))

    def close_gaps(self) -> None:
        """Extend the scale over the rolls that it does not cover yet."""
        if self.adapter.adjust and self.product:
            for place, (roll_ns, _) in enumerate(self.product.rolls):
                if place and roll_ns > self.scaled_ns:
                    self.scale = (self.scale or Scale()).after(self.adapter.adjust, *self.product.prices_at(place))
                    self.scaled_ns = roll_ns

    def check_pos(self) -> None:
        """Cut `pos` to the lots that the account holds, after a liquidation, an expiry, a bust or a manual trade."""
        self.orders.show_waiting_fills()
        unseen = self.orders.unseen_lots()  # their trades will change `pos` and `counted`
        self.counted = self.watch.position - unseen
        pos = self.pos + unseen
        held = sum(self.trader.host.lots(self.watch.contract.instrument_id, pos > 0)) + abs(self.watch.carry)
        self.set_pos(max(-held, min(held, pos)) - unseen)
        self.save()

    def holding_month(self) -> str:
        """Return the contract that has the template's lots, which during a roll is still the old one."""
        for former in self.product.former if self.product else ():
            if former.carry:
                return former.contract.instrument_id
        return self.held_in

    def roll_progress(self) -> tuple[int, int]:
        """Return the parts of `pos` that `holding_month` lacks during a roll: the lots that the roll has closed and
        has yet to open again, and those in the new month while the old one still has some.
        """
        left = -sum(former.carry for former in self.product.former) if self.product else 0
        arrived = round(self.pos) - self.watch.carry if left else 0
        return self.watch.carry - left, arrived

    # Orders

    def rounded(self, price: float) -> float:
        return rounded(price, self.watch.contract.price_tick)

    def real_price(self, price: float) -> float:
        return rounded(self.scale.real(price) if self.scale else price, self.watch.contract.price_tick)

    def shown_price(self, fill: Fill) -> float:
        scale = self.scale
        if scale is None:
            return fill.price
        if self.product and fill.instrument_id != self.watch.contract.instrument_id:  # an exit during a roll
            old, new = self.product.prices_at(len(self.product.rolls) - 1)
            scale = scale.after(self.adapter.adjust, new, old)
        return scale.shown(fill.price)

    def cancels_at_once(self) -> bool:
        """Return True if an order that is cancelled now cannot trade any more."""
        host = self.adapter.bar_host
        return host is not None and not host.latency_ns

    # vn.py's records

    def tick_data(self, tick: Tick) -> TickData:
        if tick.time_ns >= self._prices_due_ns:
            self._read_day_prices(tick)
        time_ns = tick.time_ns - tick.time_ns % 1_000  # so that rounding errors do not add up
        self._tick_time += _DURATIONS[time_ns - self._tick_ns]
        self._tick_ns = time_ns
        data = _new(TickData)  # its constructor would take longer than most strategies
        data.__dict__ = fields = self._blank_tick.copy()
        fields["datetime"] = self._tick_time
        fields["last_price"] = tick.last_price
        fields["open_interest"] = tick.open_interest
        fields["volume"] = tick.volume
        fields["turnover"] = tick.turnover
        fields["high_price"] = tick.high or 0
        fields["low_price"] = tick.low or 0
        fields["bid_price_1"] = tick.bid_price or 0
        fields["bid_volume_1"] = tick.bid_volume
        fields["ask_price_1"] = tick.ask_price or 0
        fields["ask_volume_1"] = tick.ask_volume
        if self.scale:
            fields.update({name: self.scale.shown(fields[name]) for name in _TICK_PRICES if fields[name]})
        return data

    def _read_day_prices(self, tick: Tick) -> None:
        """Update the fields that rarely change: at each tick until the day's first trade, and then once a minute."""
        day, fields = self.trader.host.day_prices(tick.instrument_id), self._blank_tick
        fields["open_price"], fields["pre_close"] = day.open or 0, day.pre_close or 0
        fields["limit_down"], fields["limit_up"] = day.lower_limit or 0, day.upper_limit or 0
        self._prices_due_ns = tick.time_ns + MINUTE_NS if tick.volume else 0

    def bar_data(self, bar: Bar, time: datetime, scale: Scale | None) -> BarData:
        data = _new(BarData)
        data.gateway_name, data.datetime = GATEWAY, time
        data.symbol, data.exchange = self.symbol, self.exchange
        data.vt_symbol, data.interval = self.vt_symbol, self.interval
        data.open_price, data.close_price = bar.open, bar.close
        data.high_price, data.low_price = bar.high, bar.low
        data.volume, data.turnover, data.open_interest = bar.volume, bar.turnover, bar.open_interest
        if scale:
            data.open_price, data.close_price = scale.shown(bar.open), scale.shown(bar.close)
            data.high_price, data.low_price = scale.shown(bar.high), scale.shown(bar.low)
            shift = scale.shift * bar.volume * self.watch.contract.volume_multiple
            data.turnover = bar.turnover and bar.turnover * scale.factor + shift
        return data

    def day_of_bars(self, times: Iterable[datetime], bars: Iterable[BarValues | None]) -> Iterator[BarData | None]:
        """Like `bar_data`, but faster for many bars."""
        symbol, exchange, vt_symbol, interval = self.symbol, self.exchange, self.vt_symbol, self.interval
        scale = self.scale
        for time, values in zip(times, bars, strict=True):
            if values is None:
                yield None
            elif scale:
                yield self.bar_data(Bar("", 0, *values), time, scale)
            else:
                data = _new(BarData)
                data.gateway_name = GATEWAY
                data.datetime = time
                data.symbol = symbol
                data.exchange = exchange
                data.vt_symbol = vt_symbol
                data.interval = interval
                (
                    data.open_price,
                    data.high_price,
                    data.low_price,
                    data.close_price,
                    data.volume,
                    data.turnover,
                    data.open_interest,
                ) = values
                yield data

    def history(self, interval: Interval) -> Iterator[BarData]:
        """Yield the finished bars, newest first. If prices are adjusted, each day has those of its main contract."""
        if interval not in PERIODS:
            raise ValueError(f"interval is {interval}; it must be one of {', '.join(map(str, PERIODS))}")
        adjust, host, period, scale = self.adapter.adjust, self.trader.host, PERIODS[interval], self.scale
        end_ns = NEVER
        if self.adapter.live:
            period, end_ns = self.adapter.live.warm_up(self, period)
        product = self.product if adjust else None
        is_series = self.watch.month != self.watch.contract.instrument_id
        with_gaps = self.product if is_series and not adjust else None
        newest = None
        mains = product.rolls if product else [(0, self.watch.contract.instrument_id)]
        for place, (start_ns, name) in reversed(list(enumerate(mains))):
            if product is None or place == len(mains) - 1:
                page = host.bars(name, period, HISTORY_MAX)
            else:
                old, new = product.prices_at(place + 1)
                scale = (scale or Scale()).after(adjust, new, old)
                page = host.bars_before(name, period, HISTORY_MAX, mains[place + 1][0])
            while page:
                for bar in reversed(page):
                    if start_ns <= bar.start_ns < end_ns:
                        data = self.bar_data(bar, time_of(bar.start_ns), scale)
                        data.interval = interval
                        yield data
                        if with_gaps:  # only now, because the caller discards the last bar that it takes
                            newest = newest or bar
                            with_gaps.note_gaps([bar, newest])
                first_ns = page[0].start_ns
                page = host.bars_before(name, period, HISTORY_MAX, first_ns) if first_ns > start_ns else []
