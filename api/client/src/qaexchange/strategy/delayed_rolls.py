"""While a roll is delayed, closing stops also watch the old month, which still holds the lots.

A stop moves to the new month with the roll, and its price shifts by the gap. Its *guard* is a trigger in the old month,
at the price without that gap. A guard fires the stop itself, so the strategy sees only one stop.
"""

from __future__ import annotations

from collections.abc import Collection
from functools import partial
from typing import TYPE_CHECKING, Any

from qaexchange.strategy.host import BarHost, Trigger, Watch
from qaexchange.strategy.stops import has_reached

if TYPE_CHECKING:
    from qaexchange.strategy.rolling import Move
    from qaexchange.strategy.trader import Trader


class DelayedRolls:
    """A roll is delayed once either month has had a new price, and the old month could not be closed. The delay ends
    when the roll closes a lot.
    """

    def __init__(self, trader: Trader) -> None:
        self._trader = trader

    def before_roll(self, old: Watch) -> None:
        """Let the stops that have triggered go on at the old month's tick, because the new month may have none."""
        move = self._trader.rolling.moves.get(old)
        if move and old is move.old:
            self._trader.send_remainders(old)

    def review(self, priced: Collection[Watch]) -> list[Move]:
        """Return the delayed rolls of the months that have just had a price and their turn to trade."""
        delayed = []
        for watch, move in list(self._trader.rolling.moves.items()):
            if watch is not move.old or not watch.carry or not (watch in priced or move.new in priced):
                continue
            if move.is_delayed or watch.rolling_order is None:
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
            if trigger.closes and trigger.sign * move.new.carry < 0 < trigger.sign * watch.carry:
                fire = partial(_fire, move.new, key, trigger)
                guard = Trigger(trigger.stop, trigger.sign, round(trigger.price - move.gap, 4), fire, closes=True)
                guards[trigger] = move.guards.get(trigger, guard)
        move.guards = guards
        return list(guards.values())

    def due_guards(self, old: Watch) -> list[Trigger]:
        """Return the guards that the old month's price has reached, if it can trade. Their stops act before the roll.

        A tick does not count for a stop that was placed or changed after it, perhaps at a newer price of the new month.
        """
        host = self._trader.host
        move = self._trader.rolling.moves.get(old)
        if move is None or old is not move.old or not move.is_delayed:
            return []
        guards = self.guards(old)
        price = host.quote(old, old.carry > 0)
        if price is None:
            return []
        if isinstance(host, BarHost):
            return [guard for guard in guards if (price - guard.price) * guard.sign >= 0]
        if old.tick is not move.checked_tick:
            move.checked_tick = old.tick
            move.reached = {guard for guard in guards if has_reached(old.tick, guard)}
        return [guard for guard in guards if guard in move.reached]


def _fire(new: Watch, key: object, trigger: Trigger, stop: Any) -> None:
    if new.triggers.get(key) is trigger:  # an earlier stop's callback may have cancelled it
        trigger.fire(stop)
