"""Runs an unchanged vn.py `CtaTemplate` as a `Strategy`, with one instance for each contract or product."""

from __future__ import annotations

from collections.abc import Callable
from copy import copy
from datetime import datetime as Datetime  # noqa: N812 (the engine has an attribute of that name)
from datetime import timedelta
from functools import partial
from itertools import takewhile
from typing import Any, Final

from vnpy.trader.constant import Direction, Interval, Offset
from vnpy.trader.object import BarData, OrderData, TickData, TradeData
from vnpy.trader.utility import BarGenerator
from vnpy_ctastrategy import TargetPosTemplate
from vnpy_ctastrategy.base import STOPORDER_PREFIX, EngineType, StopOrder, StopOrderStatus

from qaexchange.strategy.host import Trigger, Watch
from qaexchange.strategy.live_host import LiveHost
from qaexchange.strategy.records import Bar, Order, StrategyError
from qaexchange.vnpy.legs import Adapter, Leg, assigns, is_empty, rounded, time_of
from qaexchange.vnpy.live_data import LiveData
from qaexchange.vnpy.restored_stops import TemplateStops, end_restored
from qaexchange.vnpy.variables import Variables
from qaexchange.vnpy.warm_up import Backlog, PollingBars, polling

# Reading a member of an enum is slow, and most templates replace their stops at every bar.
_LONG: Final = Direction.LONG
_OPEN: Final = Offset.OPEN
_CANCELLED: Final = StopOrderStatus.CANCELLED


class CtaAdapter(Adapter):
    chosen = False  # the user has named the contracts

    def on_start(self) -> None:
        if len(self.instruments) > 1 and not self.chosen:
            raise StrategyError(
                f"a CtaTemplate trades one contract or product; choose it with --trade {self.instruments[0]}, "
                "and repeat that option to run an instance for each"
            )
        super().on_start()
        host = self._trader.host
        if isinstance(host, LiveHost):
            kind: Any = self.kind
            ignores_ticks = is_empty(kind.on_tick) or kind.on_tick is TargetPosTemplate.on_tick
            ignores_ticks &= not assigns(kind, "on_tick")
            self.live = LiveData(self, host, BarGenerator, ignores_ticks=ignores_ticks)
        self._engines = [_Engine(self, watch) for watch in self.watches()]
        if len(self._engines) == 1:
            vars(self)["on_bar"] = self._engines[0].on_bar  # saves a call for each bar
        for engine in self._engines:
            engine.load()
        self.begin_trading()
        self._trader.reads_prices = not self.only_bars
        if self.live:
            self.live.adopt_orders()
        if isinstance(host, LiveHost):
            with host.reporting_at_once():  # the engines' backlogs keep them from the templates
                host.restore_stops(TemplateStops(self, [engine.variables for engine in self._engines]))
                host.find_first_bars()
                self._start_templates()
        else:
            self._start_templates()

    def _start_templates(self) -> None:
        for engine in self._engines:
            engine.initialize()
        if self.live:
            self.live.begin([[engine] for engine in self._engines])
        for engine in self._engines:
            engine.template.on_start()
            engine.template.trading = True
        for engine in self._engines:
            engine.catch_up()

    def on_stop(self) -> None:
        for engine in self._engines:
            engine.template.on_stop()
            engine.save()

    def on_bar(self, bar: Bar) -> None:
        engine: Any = self.legs[bar.instrument_id]
        engine.on_bar(bar)


class _Engine(Leg):
    """One instance of the template, and what it uses of its `cta_engine`."""

    engine_type = EngineType.LIVE  # the templates' backtest branches assume that every order fills at once

    def __init__(self, adapter: CtaAdapter, watch: Watch) -> None:
        super().__init__(adapter, watch, by_product=False)
        self._only_bars = adapter.only_bars
        self._shown_stops: dict[str, StopOrder] = {}  # with adjusted prices, which a roll must not shift
        self.capital = adapter.capital
        self.template = adapter.kind(self, adapter.kind.__name__, self.vt_symbol, dict(adapter.setting))
        self._first_pos = 0.0
        self._backlog: Backlog | None = None
        self.variables = Variables(self.template, [self])

    def load(self) -> None:
        """Find the template's position. Until `catch_up`, its orders and trades wait in the backlog."""
        variables = self.variables
        variables.load(lambda values, _: values["pos"])
        variables.is_starting = True
        self._first_pos = variables.saved.get("pos", self.watch.position) + variables.missed_lots[self]
        self._backlog = Backlog(self._first_pos)

    def initialize(self) -> None:
        template = self.template
        template.on_init()
        self.variables.apply_edit()
        self.takes_orders = not is_empty(template.on_order)
        template.inited = True
        for name, value in self.variables.saved.items():
            setattr(template, name, value)
        template.pos = self._first_pos

    def catch_up(self) -> None:
        """Tell the started template what its saved stops have done meanwhile."""
        while self._backlog and self._backlog.calls:
            self._backlog.calls.popleft()()
        self._backlog = None
        self.variables.is_starting = False

    @property
    def pos(self) -> float:
        return (self._backlog or self.template).pos

    def set_pos(self, lots: float) -> None:
        if self._backlog:
            self._backlog.pos = lots
            self._backlog.calls.append(partial(setattr, self.template, "pos", lots))
        else:
            self.template.pos = lots

    def save(self) -> None:
        self.variables.save()

    def on_bar(self, bar: Bar) -> None:
        if self._only_bars:
            if self.counted != self.watch.position:
                self.check_pos()
            self.template.on_bar(self.bar_data(bar, self.adapter.begin_bar(bar.start_ns), self.scale))
        elif self.adapter.live:
            self.adapter.live.add_bars(self, [self.bar_data(bar, time_of(bar.start_ns), self.scale)])

    def on_order(self, order: OrderData) -> None:
        if self._backlog:
            self._backlog.calls.append(lambda: self.template.on_order(order))
        else:
            self.template.on_order(order)

    def on_trade(self, trade: TradeData) -> None:
        if self._backlog:
            self._backlog.pos += trade.volume if trade.direction is _LONG else -trade.volume
            self._backlog.calls.append(partial(self._show_trade, trade))
        else:
            self._show_trade(trade)

    def _show_trade(self, trade: TradeData) -> None:
        self.template.pos += trade.volume if trade.direction is _LONG else -trade.volume  # it may set `pos` itself
        self.template.on_trade(trade)

    # Called by the template

    @property
    def datetime(self) -> Datetime:
        return self.adapter.time()

    @property
    def size(self) -> int:
        return self.watch.contract.volume_multiple

    @property
    def pricetick(self) -> float:
        return self.watch.contract.price_tick

    def send_order(
        self,
        cta: Any,
        direction: Direction,
        offset: Offset,
        price: float,
        volume: float,
        stop: bool,
        lock: bool = False,
        net: bool = False,
    ) -> list[str]:
        if not stop:
            return self.orders.send(direction, offset, price, volume, lock=lock, net=net, stop=False)
        adapter, watch = self.adapter, self.watch
        name, now = f"{STOPORDER_PREFIX}.{next(adapter.stop_numbers)}", adapter.time()
        shown = real = rounded(price, watch.contract.price_tick)
        order = waiting = StopOrder(cta.vt_symbol, direction, offset, shown, volume, name, cta.strategy_name, now)
        if adapter.live:  # they decide how it is saved
            order.lock = lock
            order.net = net
        if adapter.adjust:
            self._shown_stops[name], waiting, real = order, copy(order), self.real_price(price)
        fire = partial(self._fire, lock=lock, net=net) if lock or net else self._fire
        closes = offset is not _OPEN or lock or net  # those options ignore the offset
        watch.triggers[name] = Trigger(waiting, 1 if direction is _LONG else -1, real, fire, closes)
        cta.on_stop_order(order)
        return [name]

    def _fire(self, stop: StopOrder, *, lock: bool = False, net: bool = False) -> None:
        self.adapter.enter_bar(self.watch.contract.instrument_id)
        stop = self._shown_stops.get(stop.stop_orderid, stop)
        stop.vt_orderids = self.orders.send(
            stop.direction, stop.offset, stop.price, stop.volume, lock=lock, net=net, stop=True
        )
        self._end_stop(stop.stop_orderid, StopOrderStatus.TRIGGERED)

    def _end_stop(self, name: Any, status: StopOrderStatus) -> None:
        if type(name) is Order:
            end_restored(self.watch, name, "by_client")
            return
        stop = self._shown_stops.pop(name, self.watch.triggers.pop(name).stop)
        stop.status = status
        self.template.on_stop_order(stop)

    def cancel_order(self, cta: Any, vt_orderid: str) -> None:
        if vt_orderid in self.watch.triggers:
            self._end_stop(vt_orderid, _CANCELLED)
        self.orders.cancel(vt_orderid)

    def cancel_all(self, cta: Any) -> None:
        if self.orders.active:
            for vt_orderid in list(self.orders.active):
                self.orders.cancel(vt_orderid)
        if triggers := self.watch.triggers:
            for name in list(triggers):
                if name in triggers:
                    self._end_stop(name, _CANCELLED)

    def load_bar(self, vt_symbol: str, days: int, interval: Interval, *_: object) -> list[BarData]:
        host = self.trader.host
        start = time_of(host.now_ns()) - timedelta(days)
        newest_first = takewhile(lambda bar: bar.datetime >= start, self.history(interval))
        if self._backlog and isinstance(host, LiveHost):
            return PollingBars(list(polling(newest_first, host.poll_stops))[::-1], host.poll_stops)
        return list(newest_first)[::-1]

    def load_tick(self, vt_symbol: str, days: int, callback: Callable[..., None]) -> list[TickData]:
        self.write_log("load_tick returns nothing: the history has only bars")
        return []

    def get_pricetick(self, cta: Any) -> float:
        return self.pricetick

    def get_size(self, cta: Any) -> int:
        return self.size

    def get_engine_type(self) -> EngineType:
        return self.engine_type

    def write_log(self, text: str, cta: Any = None) -> None:
        self.trader.log(f"{self.key}: {text}" if len(self.adapter.instruments) > 1 else text)

    send_email = send_notification = write_log

    def put_strategy_event(self, cta: Any) -> None:
        """Ignore the request, because there is no window to update."""

    def sync_strategy_data(self, cta: Any) -> None:
        self.save()
