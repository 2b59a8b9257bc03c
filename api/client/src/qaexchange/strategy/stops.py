"""A strategy's stop orders. They wait in its own process, so they work alike in a backtest and on a cluster."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING, Any, Final

from qaexchange.strategy.host import Change, Trigger, Watch
from qaexchange.strategy.records import MINUTE_NS, Order, Tick

if TYPE_CHECKING:
    from qaexchange.strategy.rolling import Move
    from qaexchange.strategy.trader import Trader

STOPS_MAX: Final = 10_000


def has_reached(tick: Tick, trigger: Trigger) -> bool:
    """Return True if the market is at or beyond a stop's price, or was there at a skipped tick.

    Until the day's first trade, both the bid and the ask must have reached it, because the quotes may be far apart.
    """
    if trigger.overdue_index:
        return True
    if (tick.last_price - trigger.price) * trigger.sign < 0:
        return False
    if tick.volume:
        return True
    trailing_quote = tick.bid_price if trigger.sign > 0 else tick.ask_price
    return trailing_quote is not None and (trailing_quote - trigger.price) * trigger.sign >= 0


def take_turn(tick: Tick, triggers: Collection[Trigger]) -> tuple[int, ...]:
    """Return the directions whose stops may fire now.

    The one that a skipped tick has reached first goes alone, because its fill may cancel the others. Those that this
    tick reaches become overdue, so that they keep their turn.
    """
    overdue = [(trigger.overdue_index, trigger.sign) for trigger in triggers if trigger.overdue_index]
    if not overdue:
        return 1, -1
    _, first_sign = min(overdue)
    last_index, _ = max(overdue)
    for trigger in triggers:
        if trigger.sign != first_sign and not trigger.overdue_index and has_reached(tick, trigger):
            trigger.overdue_index = last_index + 1
    return (first_sign,)


class Stops:
    """While the market is at or beyond its price, a stop sends orders until all its lots have traded."""

    def __init__(self, trader: Trader) -> None:
        self._trader = trader
        self.waiting: dict[Order, int] = {}  # after a rejection, with the time of the next attempt
        self.sent: dict[Order, Order] = {}  # each live order of a stop -> that stop
        self.blocked: dict[Order, Order] = {}  # each stop that waits for the lots of an exit -> that exit

    def add(self, watch: Watch, stop: Order) -> None:
        assert stop.price is not None
        if len(self.waiting) >= STOPS_MAX and stop not in self.waiting:
            raise RuntimeError(f"the strategy has {STOPS_MAX:,} waiting stops, which is the limit; cancel the old ones")
        self.waiting.setdefault(stop, 0)
        sign = 1 if stop.direction == "BUY" else -1
        watch.triggers[stop] = Trigger(stop, sign, stop.price, self.fire, stop.offset != "OPEN")

    def end(self, stop: Order, status: str, reason: str = "") -> None:
        del self.waiting[stop], self._trader.watches[stop.instrument_id].triggers[stop]
        stop.status, stop.reason = status, reason

    def fire(self, stop: Order) -> None:
        if not stop.alive or stop in self.sent.values() or self._trader.host.now_ns() < self.waiting[stop]:
            return
        trader, name = self._trader, stop.instrument_id
        watch = trader.watches[name]
        direction: Any = stop.direction
        offset: Any = "OPEN"
        volume = min(stop.volume - stop.filled_volume, watch.contract.market_volume_max or watch.contract.volume_max)
        if stop.offset != "OPEN":
            move = trader.rolling.awaited(watch, direction)
            guards = trader.delayed_rolls.due_guards(move.old) if move else []
            if move and (not watch.position or any(guard.stop is stop for guard in guards)):
                if not move.old.carry:
                    self._skip_opening(watch, stop)
                    return
                name = move.old.contract.instrument_id
                if not (volume := self._claim_lots(stop, move, volume)):
                    return
            volume = min(volume, sum(trader.host.lots(name, direction == "SELL")))
            if not volume:
                self.end(stop, "Cancelled", "no_position")
                trader.strategy.on_order(stop)
                return
            for month in dict.fromkeys((stop.instrument_id, name)):
                self._free_lots(stop, month, volume)
            if not (parts := trader.closing(name, direction, volume)):
                return
            offset, volume = parts[0]
        watch.target = None  # it would undo the stop's trade
        order = trader.submit(name, direction, offset, volume, None, {}, may_shrink=True)
        self.sent[order] = stop
        if name != stop.instrument_id:
            trader.rolling.note_exit(watch, order)

    def _claim_lots(self, stop: Any, move: Move, volume: int) -> int:
        """Return the part of `volume` that a stop may close in the old month now. Cancel the exits in its way."""
        trader = self._trader
        share = trader.named_months.product_share(move.old, volume)
        missing = volume - share
        for order in move.exits:
            if missing > 0 and order.alive and order not in self.sent:
                missing -= order.volume - order.filled_volume
                self.blocked[stop] = order
                is_pending = order.status == "Pending"  # it would arrive before its cancel
                if not is_pending and not trader.is_being_cancelled(order):
                    trader.cancel(order)
        return share

    def resume(self, changed: Collection[Order]) -> None:
        """Fire the stops whose exit has changed. They have triggered, so they do not wait for another tick."""
        for stop, order in list(self.blocked.items()):
            if order in changed and self.blocked.pop(stop, None):
                self.fire(stop)

    def _skip_opening(self, watch: Watch, stop: Order) -> None:
        """Count the lots that a roll has closed as the stop's, so that the new month does not open them."""
        if watch.order is not None:
            return
        lots = min(stop.volume - stop.filled_volume, abs(watch.carry))
        self._free_lots(stop, stop.instrument_id, lots)
        watch.target, watch.carry = None, watch.carry + (lots if stop.direction == "BUY" else -lots)
        stop.filled_volume += lots
        self.end(stop, *(("Filled", "") if stop.filled_volume == stop.volume else ("Cancelled", "no_position")))
        self._trader.strategy.on_order(stop)

    def _free_lots(self, stop: Any, month: str, volume: int) -> None:
        """Cancel the resting orders that reserve the lots which a stop needs, such as a take profit."""
        trader = self._trader
        rolling = trader.watches[month].order if month != stop.instrument_id else None  # it ends before a cancel
        product_orders = trader.named_months.product_orders(trader.watches[month])
        for order in sorted(trader.orders(month), key=lambda order: order in product_orders):  # the month's own first
            closes = order.direction == stop.direction and order.offset != "OPEN" and order.status != "Waiting"
            free = sum(lots for _, lots in trader.closing(month, stop.direction, volume))
            is_in_the_way = free < volume or trader.is_being_cancelled(order)  # that cancel may have been rejected
            if closes and is_in_the_way and order not in self.sent and order is not rolling:
                trader.cancel(order)

    def update(self, change: Change) -> Order | None:
        """If a stop's order has ended, add its result to the stop, and return the stop."""
        order = change.order
        if order.alive or (stop := self.sent.pop(order, None)) is None:
            return None
        stop.order_id = order.order_id
        stop.filled_volume += order.filled_volume
        if stop.alive and order.status == "Rejected" and stop.offset != "OPEN":  # the market may have just closed
            self.waiting[stop] = self._trader.host.now_ns() + MINUTE_NS
        elif stop.alive and (order.status == "Rejected" or stop.filled_volume >= stop.volume):
            self.end(stop, order.status, order.reason)
        return stop
