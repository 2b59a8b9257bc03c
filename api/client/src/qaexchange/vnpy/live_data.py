"""Decides whether a template on a cluster gets ticks or the exchange's bars, and tells the user."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from vnpy.trader.object import BarData

from qaexchange.strategy.host import NEVER
from qaexchange.strategy.live_host import LiveHost
from qaexchange.strategy.records import PERIODS, SECOND_NS, Tick
from qaexchange.vnpy import generators

if TYPE_CHECKING:
    from qaexchange.vnpy.legs import Adapter, Leg


class LiveData:
    """The market data of one adapter's templates. `generator_class` builds bars for that kind of template."""

    def __init__(self, adapter: Adapter, host: LiveHost, generator_class: type, *, ignores_ticks: bool) -> None:
        self._adapter = adapter
        self._host = host
        self._generator_class = generator_class
        self._gives_ticks = not adapter.only_bars  # with a chosen period, a generator would repeat each bar
        adapter.only_bars |= ignores_ticks
        self._warm_up_periods: set[str] = set()
        self._due_in_warm_up: dict[str, int] = {}  # the start of the due bar, by `vt_symbol`
        self._feeds: dict[Leg, list[generators.GeneratorFeed]] = {}
        self._inherited: dict[Leg, list[str]] = {}  # earlier orders whose cancel was rejected, as in an auction
        self._undecided: set[Leg] = set()  # no trade has shown yet whether their market is a recording of bars

    def warm_up(self, leg: Leg, period: str) -> tuple[str, int]:
        """Return the period of a warm-up, and the time before which its bars start."""
        adapter = self._adapter
        self._warm_up_periods.add(period)
        period = max(period, adapter.period, key=PERIODS.__getitem__)  # as in a backtest on such bars
        history_end_ns = leg.trader.history_end_ns
        end_ns = history_end_ns(leg.watch, period) if history_end_ns else NEVER
        if adapter.only_bars or self._generators(leg.template):
            return period, end_ns
        if end_ns != NEVER:  # the template may still create a generator
            self._due_in_warm_up[leg.vt_symbol] = end_ns
        return period, NEVER

    def _generators(self, template: Any) -> list[Any]:
        return list(dict.fromkeys(generators.find(template, self._generator_class)))

    def begin(self, templates: Sequence[Sequence[Leg]]) -> None:
        """Connect the generators after the warm-up. `templates` has the legs of each instance."""
        adapter = self._adapter
        for legs in () if adapter.only_bars else templates:
            feeds = [generators.GeneratorFeed(generator) for generator in self._generators(legs[0].template)]
            if feeds:
                self._feeds |= dict.fromkeys(legs, feeds)
                self._undecided.update(legs)
        self._stop_unused_bars()
        self._announce()

    def adopt_orders(self) -> None:
        """Give the legs the orders of earlier runs that are still live."""
        for order in self._host.inherited:
            if leg := self._adapter.legs.get(order.instrument_id):
                self._inherited.setdefault(leg, []).append(leg.orders.adopt(order))

    def _stop_unused_bars(self) -> None:
        if not (self._adapter.only_bars or self._feeds):
            self._adapter._trader.takes_bars = self._adapter._trader.takes_all_bars = False

    def _announce(self) -> None:
        adapter = self._adapter
        name = adapter.kind.__name__
        if adapter.only_bars:
            adapter.log(f"{name} gets the exchange's {adapter.period} bars; --period chooses their length")
        else:
            adapter.log(f"{name} gets ticks; to give it the exchange's bars instead, use --period")
        periods = self._warm_up_periods
        if not periods or adapter.period in periods or not (adapter.only_bars or self._feeds):
            return
        asked = min(periods, key=PERIODS.__getitem__)
        if PERIODS[asked] < PERIODS[adapter.period]:
            problem = f"asks for {asked} bars to warm up, but gets {adapter.period} bars there too"
        else:
            problem = f"warms up on {asked} bars, but then gets {adapter.period} bars"
        adapter.log(f"warning: {name} {problem}; if its backtest has {asked} bars, use --period {asked}")

    def add_bars(self, leg: Leg, bars: list[BarData]) -> None:
        """Pass one minute's bars to the generators of a leg's template."""
        seen = self._due_in_warm_up
        bars = [bar for bar in bars if int(bar.datetime.timestamp()) * SECOND_NS != seen.get(bar.vt_symbol)]
        if bars:
            for feed in self._feeds.get(leg, ()):
                feed.add(bars)

    def on_tick(self, leg: Leg, tick: Tick) -> None:
        for vt_orderid in self._inherited.pop(leg, ()):
            leg.orders.cancel(vt_orderid)
        awaits_due_bar = self._host.has_held_bars and not (tick.bid_volume or tick.ask_volume)
        if leg in self._undecided and tick.volume and not awaits_due_bar:
            self._decide(leg, plays_bars=self._host.plays_bars(tick.instrument_id))
        if self._gives_ticks:
            leg.template.on_tick(leg.tick_data(tick))

    def _decide(self, leg: Leg, *, plays_bars: bool) -> None:
        """Replace a template's own bars from now on, or else leave its generators alone, which have the due bar."""
        feeds = self._feeds[leg]
        for feed in feeds:
            feed.drops_own_bars = plays_bars
        for sibling in [other for other in self._undecided if other.template is leg.template]:
            self._undecided.remove(sibling)
            if not plays_bars:
                del self._feeds[sibling]
        self._stop_unused_bars()
