"""A template's closing stops survive a restart, like those of a `Strategy`.

A restored stop never reaches `on_stop_order`, because templates look its id up among those that they have placed. Its
order and trades are reported as usual.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from vnpy.trader.constant import Direction, Offset

from qaexchange.strategy.host import Trigger, Watch
from qaexchange.strategy.records import Order
from qaexchange.strategy.stop_file import SavedStop
from qaexchange.strategy.stop_owner import Side, StopOwner, sign_of
from qaexchange.strategy.stops import has_reached
from qaexchange.vnpy.legs import Adapter, Leg
from qaexchange.vnpy.orders import SentOrder
from qaexchange.vnpy.translation import DIRECTIONS
from qaexchange.vnpy.variables import Variables


class TemplateStops(StopOwner):
    """Among a contract's triggers, a restored stop is an `Order`, and any other is vn.py's `StopOrder`."""

    def __init__(self, adapter: Adapter, variables: Sequence[Variables]) -> None:
        super().__init__(adapter._trader, adapter._trader.stops)
        self._adapter = adapter
        self._variables = variables
        self._locking: set[Order] = set()

    def closing_stops(self, watch: Watch) -> dict[object, SavedStop]:
        name = watch.contract.instrument_id
        leg = self._adapter.legs.get(name)
        found: dict[object, SavedStop] = {}
        if leg is None or leg.watch is not watch:
            return found
        for key, trigger in watch.triggers.items():
            stop = trigger.stop
            lots, _ = _split(trigger, leg)
            if lots > 0:
                locks = stop in self._locking if isinstance(stop, Order) else bool(stop.lock)
                found[key] = SavedStop(name, "BUY" if trigger.sign > 0 else "SELL", "CLOSE", lots, float(trigger.price))
                found[key].lock = locks
        for sent, lots in _triggered(leg):
            price = leg.real_price(sent.price)
            found[sent] = SavedStop(name, DIRECTIONS[sent.direction], "CLOSE", lots, price, is_firing=True)
        return found

    def opening_lots(self, side: Side) -> int:
        name, closing_direction = side
        leg = self._adapter.legs[name]
        lots = 0
        for trigger in leg.watch.triggers.values():
            if trigger.sign == sign_of(side):
                _, opening = _split(trigger, leg)
                lots += opening
        for sent in leg.orders.unfinished:
            if sent.remainder and DIRECTIONS[sent.direction] != closing_direction:
                lots += sent.remainder.opening
        return lots

    def own_lots(self, side: Side, held: int) -> int:
        name, _ = side
        leg = self._adapter.legs[name]
        pos = round(leg.pos) + leg.orders.unseen_lots()
        return max(0, min(held, sign_of(side) * pos))

    def counted_lots(self, side: Side, held: int) -> int:
        month, _ = side
        return max(0, min(held, sign_of(side) * self.lots_by_month().get(month, 0)))

    def lots_by_month(self) -> dict[str, int]:
        return {leg.holding_month(): int(leg.pos) for leg in self._adapter.legs.values() if int(leg.pos)}

    def rolling_positions(self) -> dict[str, int]:
        return {}  # `Variables` saves the progress of a template's roll

    def save_variables(self) -> None:
        for variables in self._variables:
            variables.save(only_changes=True)

    def add(self, stop: Order, saved: SavedStop) -> None:
        assert stop.price is not None
        if saved.lock:
            self._locking.add(stop)
        sign = 1 if stop.direction == "BUY" else -1
        self._trader.watches[stop.instrument_id].triggers[stop] = Trigger(
            stop, sign, stop.price, self._fire, closes=True
        )

    def remove(self, stop: Order, reason: str) -> None:
        end_restored(self._trader.watches[stop.instrument_id], stop, reason)

    def _fire(self, stop: Order) -> None:
        """Close at most the template's lots that no other stop is closing, or is about to close at this tick."""
        assert stop.price is not None
        leg = self._adapter.legs[stop.instrument_id]
        if leg.counted != leg.watch.position:
            leg.check_pos()
        self.remove(stop, "triggered")
        direction = Direction.LONG if stop.direction == "BUY" else Direction.SHORT
        closing = sum(lots for sent, lots in _triggered(leg) if sent.direction is direction)
        closing += _due_lots(leg, 1 if direction is Direction.LONG else -1)
        lots = self.own_lots((stop.instrument_id, stop.direction), stop.volume + closing) - closing
        if lots > 0:
            price = leg.scale.shown(stop.price) if leg.scale else stop.price
            leg.orders.send(direction, Offset.CLOSE, price, lots, lock=stop in self._locking, net=False, stop=True)


def end_restored(watch: Watch, stop: Order, reason: str) -> None:
    del watch.triggers[stop]
    stop.status = "Cancelled"
    stop.reason = reason


def _split(trigger: Trigger, leg: Leg) -> tuple[int, int]:
    """Return the lots that a waiting stop would close, and those that it would open."""
    stop = trigger.stop
    lots = int(round(stop.volume))  # noqa: RUF046 (it may be one of NumPy's numbers)
    if stop.offset not in (Offset.OPEN, Offset.NONE):
        return lots, 0
    if not (stop.net or stop.lock):  # those options ignore the offset
        return 0, lots
    closing = max(0, min(lots, -trigger.sign * round(leg.pos)))
    return closing, lots - closing


def _due_lots(leg: Leg, sign: int) -> int:
    """Return the lots that the template's new stops in one direction have yet to close at the current tick."""
    move = leg.trader.rolling.moves.get(leg.watch)
    guards = leg.trader.delayed_rolls.due_guards(move.old) if move else []
    lots = 0
    for trigger in leg.watch.triggers.values():
        is_new = not isinstance(trigger.stop, Order)
        is_due = has_reached(leg.watch.tick, trigger) or any(guard.stop is trigger.stop for guard in guards)
        if is_new and trigger.sign == sign and is_due:
            closing, _ = _split(trigger, leg)
            lots += closing
    return lots


def _triggered(leg: Leg) -> Iterator[tuple[SentOrder, int]]:
    """Yield the orders of triggered stops, with the lots that they have yet to close."""
    for sent in leg.orders.active.values():
        closed = sum(part.filled_volume for part in sent.parts if part.offset != "OPEN")  # not yet subtracted
        if sent.remainder and sent.remainder.closing > closed:
            yield sent, sent.remainder.closing - closed
