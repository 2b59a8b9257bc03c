"""Runs an unchanged `StrategyTemplate` of vnpy_portfoliostrategy as a `Strategy`."""

from __future__ import annotations

import heapq
from collections.abc import Iterator, Sequence
from datetime import datetime as Datetime  # noqa: N812 (the engine has an attribute of that name)
from itertools import groupby, islice
from operator import attrgetter
from typing import Any

from vnpy.trader.constant import Direction, Interval, Offset
from vnpy.trader.object import OrderData, TradeData
from vnpy_portfoliostrategy import StrategyTemplate
from vnpy_portfoliostrategy.base import EngineType
from vnpy_portfoliostrategy.utility import PortfolioBarGenerator

from qaexchange.strategy.host import BarValues, Watch
from qaexchange.strategy.live_host import LiveHost
from qaexchange.strategy.records import Bar
from qaexchange.vnpy.legs import Adapter, Leg, assigns, is_empty, times_of
from qaexchange.vnpy.live_data import LiveData
from qaexchange.vnpy.restored_stops import TemplateStops
from qaexchange.vnpy.variables import Variables


class PortfolioAdapter(Adapter):
    def on_start(self) -> None:
        super().on_start()
        kind: Any = self.kind
        host = self._trader.host
        if isinstance(host, LiveHost):
            host.find_first_bars()
            ignores_ticks = is_empty(kind.on_tick) and not assigns(kind, "on_tick")
            self.live = LiveData(self, host, PortfolioBarGenerator, ignores_ticks=ignores_ticks)
        self.only_bars |= kind.on_tick is StrategyTemplate.on_tick  # it would never see a price
        self._engine = _Engine(self)
        self._legs = list(self._engine.legs.values())
        self._engine.initialize()
        self.begin_trading()
        if self.live:
            self.live.begin([self._legs])
            self.live.adopt_orders()
        else:
            self._trader.takes_all_bars = self.only_bars
        self._trader.day_player = self._play_day if self.only_bars else None
        if isinstance(host, LiveHost):
            host.restore_stops(TemplateStops(self, [self._engine.variables]))
        self._engine.template.on_start()
        self._engine.template.trading = True

    def on_stop(self) -> None:
        self._engine.template.on_stop()
        self._engine.variables.save()

    def on_all_bars(self, bars: dict[str, Bar]) -> None:
        self._check_positions()
        shown = {}
        for leg in self._legs:
            if bar := bars.get(leg.watch.key):
                shown[leg.vt_symbol] = leg.bar_data(bar, self.begin_bar(bar.start_ns), leg.scale)
        if self.live and not self.only_bars:
            self.live.add_bars(self._legs[0], list(shown.values()))
            return
        self._engine.in_on_bars = True
        self._engine.template.on_bars(shown)
        self._engine.in_on_bars = False

    def _play_day(self, starts_ns: Sequence[int], bars: Sequence[Iterator[BarValues | None]]) -> Iterator[None]:
        engine = self._engine
        symbols = list(engine.legs)
        times = times_of(starts_ns)
        columns = [leg.day_of_bars(times, own) for leg, own in zip(self._legs, bars, strict=True)]
        for time, row in zip(times, zip(*columns, strict=True), strict=True):
            shown = {}
            for place, data in enumerate(row):
                if data is not None:
                    shown[symbols[place]] = data
            if shown:
                if self.has_events:
                    self._check_positions()
                self.bar_time = time
                engine.in_on_bars = True
                engine.template.on_bars(shown)
                engine.in_on_bars = False
            yield

    def _check_positions(self) -> None:
        self.has_events = False
        for leg in self._legs:
            if leg.counted != leg.watch.position:
                leg.check_pos()


class _Leg(Leg):
    def __init__(self, adapter: Adapter, watch: Watch, engine: _Engine) -> None:
        super().__init__(adapter, watch, by_product=True)
        self._engine = engine

    @property
    def pos(self) -> float:
        return self.template.pos_data.get(self.vt_symbol, 0)  # type: ignore[no-any-return]

    def set_pos(self, lots: float) -> None:
        self.template.pos_data[self.vt_symbol] = lots

    def cancels_at_once(self) -> bool:
        """Outside `on_bars`, the callback may be about another contract, while this one has yet to play its bar."""
        if not super().cancels_at_once():
            return False
        host = self.trader.host
        return bool(self._engine.in_on_bars or host.quote(self.watch, True) or host.quote(self.watch, False))

    def on_order(self, order: OrderData) -> None:
        self.template.update_order(order)

    def on_trade(self, trade: TradeData) -> None:
        self.template.update_trade(trade)

    def save(self) -> None:
        self._engine.variables.save()


class _Engine:
    """The template, and what it uses of its `strategy_engine`."""

    engine_type = EngineType.LIVE  # as for a CtaTemplate

    def __init__(self, adapter: PortfolioAdapter) -> None:
        self._adapter = adapter
        legs = [_Leg(adapter, watch, self) for watch in adapter.watches()]
        self.legs = {leg.vt_symbol: leg for leg in legs}
        self.vt_symbols = list(self.legs)
        self.capital = adapter.capital
        self.interval = adapter.interval
        self.in_on_bars = False
        self.template = adapter.kind(self, adapter.kind.__name__, list(self.legs), dict(adapter.setting))
        for leg in legs:
            leg.template = self.template
        self.variables = Variables(self.template, legs, "portfolio-")

    def initialize(self) -> None:
        template = self.template
        self.variables.load(lambda values, leg: values["pos_data"].get(leg.vt_symbol))
        template.on_init()
        self.variables.apply_edit()
        template.inited = True
        for name, value in self.variables.saved.items():
            if isinstance(own := getattr(template, name, None), dict) and isinstance(value, dict):
                own.update(value)  # it may be a defaultdict
            else:
                setattr(template, name, value)
        for lots_by_symbol in (template.pos_data, template.target_data):
            for name in self.variables.saved.get("pos_data", {}).keys() - self.legs.keys():  # an edit has removed it
                lots_by_symbol.pop(name, None)
        for leg in self.variables.new_legs:
            if leg.watch.position:  # a target of 0 would close these lots at once
                template.pos_data[leg.vt_symbol] = template.target_data[leg.vt_symbol] = leg.watch.position
        for name, leg in self.legs.items():
            lots = self.variables.missed_lots[leg]
            if not lots:
                continue
            if template.target_data[name] == leg.pos:  # an outdated target would undo those fills
                template.target_data[name] += lots
            leg.set_pos(leg.pos + lots)

    def _leg(self, vt_symbol: str) -> _Leg:
        if vt_symbol not in self.legs:
            raise ValueError(f"the strategy does not trade {vt_symbol!r}; its vt_symbols are {', '.join(self.legs)}")
        return self.legs[vt_symbol]

    # Called by the template

    @property
    def datetime(self) -> Datetime:
        return self._adapter.time()

    @property
    def sizes(self) -> dict[str, int]:
        return {name: leg.watch.contract.volume_multiple for name, leg in self.legs.items()}

    @property
    def priceticks(self) -> dict[str, float]:
        return {name: leg.watch.contract.price_tick for name, leg in self.legs.items()}

    def send_order(
        self,
        strategy: Any,
        vt_symbol: str,
        direction: Direction,
        offset: Offset,
        price: float,
        volume: float,
        lock: bool = False,
        net: bool = False,
    ) -> list[str]:
        return self._leg(vt_symbol).orders.send(direction, offset, price, volume, lock=lock, net=net, stop=False)

    def cancel_order(self, strategy: Any, vt_orderid: str) -> None:
        for leg in self.legs.values():
            leg.orders.cancel(vt_orderid)

    def load_bars(self, strategy: Any, days: int, interval: Interval) -> None:
        """Replay the last `days` dates that have bars. vn.py's portfolio backtester skips holidays too."""
        time = attrgetter("datetime")
        newest_first = heapq.merge(*(leg.history(interval) for leg in self.legs.values()), key=time, reverse=True)
        dates = islice(groupby(newest_first, lambda bar: bar.datetime.date()), max(days, 0))
        bars = sorted((bar for _, group in dates for bar in group), key=time)
        for _, group in groupby(bars, time):
            strategy.on_bars({bar.vt_symbol: bar for bar in group})

    def get_pricetick(self, strategy: Any, vt_symbol: str) -> float:
        return self._leg(vt_symbol).watch.contract.price_tick

    def get_size(self, strategy: Any, vt_symbol: str) -> int:
        return self._leg(vt_symbol).watch.contract.volume_multiple

    def get_engine_type(self) -> EngineType:
        return self.engine_type

    def write_log(self, text: str, strategy: Any = None) -> None:
        self._adapter.log(text)

    send_email = send_notification = write_log

    def put_strategy_event(self, strategy: Any) -> None:
        """Ignore the request, because there is no window to update."""

    def sync_strategy_data(self, strategy: Any) -> None:
        self.variables.save()
