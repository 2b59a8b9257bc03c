"""While a roll is delayed, closing stops also watch the old month, which still holds the lots.

A stop moves to the new month with the roll, and its price shifts by the gap. Its *guard* is a trigger in the old month,
at the price without that gap. A guard fires the stop itself, so the strategy sees only one stop.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import partial
from typing import TYPE_CHECKING, Any

from qaexchange.strategy.host import BarHost, Trigger, Watch
from qaexchange.strategy.stops import has_reached

if TYPE_CHECKING:
    from qaexchange.strategy.rolling import Move
    from qaexchange.strategy.trader import Trader


class DelayedRolls:
    """A roll is delayed once either month has had a new price, and the old month could not be closed."""

    def __init__(self, trader: Trader) -> None:
        self._trader = trader
        self.send_remainders: Callable[[Watch], None] = lambda _: None  # of a vn.py template's triggered stops

    def before_roll(self, old: Watch) -> None:
        """Let the stops that have triggered go on at the old month's tick, because the new month may have none."""
        move = self._trader.rolling.moves.get(old)
        if move and old is move.old and move.is_delayed:
            self.send_remainders(old)

    def review(self, priced: Collection[Watch]) -> list[Move]:
        """Return the delayed rolls of the months that have just had a price and their turn to trade."""
        delayed = []
        for watch, move in list(self._trader.rolling.moves.items()):
            if watch is not move.old or not watch.carry or not (watch in priced or move.new in priced):
                continue
            if move.is_delayed or watch.order is None:
                move.measure_gap()
                move.is_delayed = True
                delayed.append(move)
        return delayed

    def guards(self, watch: Watch) -> list[Trigger]:
        """Return the guards in a month. Each stays the same object while its stop is unchanged."""
        move = self._trader.rolling.moves.get(watch)
        if move is None or watch is not move.old or not move.is_delayed or move.gap is None:
            return []
        guards = {}
        for key, trigger in move.new.triggers.items():
            if trigger.closes and trigger.sign * watch.carry > 0:
                fire = partial(_fire, move.new, key, trigger)
                guard = Trigger(trigger.stop, trigger.sign, round(trigger.price - move.gap, 4), fire, closes=True)
                guards[trigger] = move.guards.get(trigger, guard)
        move.guards = guards
        return list(guards.values())

    def due_stops(self, old: Watch) -> list[Any]:
        """Return the stops that the old month's price has reached. They act before the roll."""
        host = self._trader.host
        guards = self.guards(old)
        if not guards or not isinstance(host, BarHost):
            return [guard.stop for guard in guards if has_reached(old.tick, guard)]
        price = host.quote(old, old.carry > 0)
        return [guard.stop for guard in guards if price is not None and (price - guard.price) * guard.sign >= 0]


def _fire(new: Watch, key: object, trigger: Trigger, stop: Any) -> None:
    if new.triggers.get(key) is trigger:  # an earlier stop's callback may have cancelled it
        trigger.fire(stop)
