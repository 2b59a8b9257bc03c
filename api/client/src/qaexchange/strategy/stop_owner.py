"""One view of the stops and lots of a `Strategy` and of a vn.py template, for the code that saves and restores them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from qaexchange import models
from qaexchange.strategy.host import Watch
from qaexchange.strategy.records import Order
from qaexchange.strategy.stop_file import SavedStop
from qaexchange.strategy.stops import Stops
from qaexchange.strategy.trader import Trader

Side = tuple[str, str]  # a contract, and the direction that closes one side of its position


def side_of(record: Order | SavedStop | models.Trade) -> Side:
    """Return the side that an order, stop or trade opens or closes."""
    if record.offset != "OPEN":
        return record.instrument_id, record.direction
    return record.instrument_id, "SELL" if record.direction == "BUY" else "BUY"


def change_of(trade: models.Trade) -> tuple[Side, int]:
    """Return the side that a trade changes, and the lots that it adds there."""
    return side_of(trade), trade.volume if trade.offset == "OPEN" else -trade.volume


def lots_by_side(positions: Iterable[models.Position]) -> Counter[Side]:
    lots = Counter[Side]()
    for position in positions:
        lots[position.instrument_id, "SELL"] = position.volume_long
        lots[position.instrument_id, "BUY"] = position.volume_short
    return lots


def emptied_sides(held_lots: Counter[Side], trades: Sequence[models.Trade]) -> set[Side]:
    """Return the sides that were flat after one of the newest trades. Their current lots are another position."""
    lots = held_lots.copy()
    emptied = set()
    for trade in reversed(trades):
        side, change = change_of(trade)
        if not lots[side]:
            emptied.add(side)
        lots[side] -= change
    return emptied


def sign_of(side: Side) -> int:
    """Return 1 for a long side, and -1 for a short one."""
    return 1 if side[1] == "SELL" else -1


def describe(stop: Order | SavedStop) -> str:
    lots = stop.volume
    if isinstance(stop, Order):
        lots -= stop.filled_volume
    return f"{stop.direction} {lots} {stop.instrument_id} at {stop.price:.12g}"


def describe_lots(side: Side, lots: int) -> str:
    month, _ = side
    return f"{lots} {'long' if sign_of(side) > 0 else 'short'} in {month}"


class StopOwner:
    """Gives the keeper access to a `Strategy`'s stops. A subclass does that for a vn.py template."""

    def __init__(self, trader: Trader, stops: Stops) -> None:
        self._trader = trader
        self._stops = stops

    def closing_stops(self, watch: Watch) -> dict[object, SavedStop]:
        """Describe a contract's closing stops. The key of a restored one is its `Order`."""
        firing = set(self._stops.sent.values())
        found: dict[object, SavedStop] = {}
        for trigger in watch.triggers.values():
            stop = trigger.stop
            lots = stop.volume - stop.filled_volume
            if stop.offset != "OPEN" and lots > 0:
                found[stop] = SavedStop(stop.instrument_id, stop.direction, stop.offset, lots, trigger.price)
                found[stop].is_firing = stop in firing
        return found

    def opening_lots(self, side: Side) -> int:
        """Return the lots that stops have yet to open."""
        entries = [stop for stop in self._stops.waiting if stop.offset == "OPEN" and side_of(stop) == side]
        return sum(stop.volume - stop.filled_volume for stop in entries)

    def own_lots(self, side: Side, held: int) -> int:
        """Return the strategy's share of the lots that the account holds."""
        return held

    def counted_lots(self, side: Side, held: int) -> int:
        """Return the account's lots that the strategy's position includes. The month may be one that it ignores."""
        month, _ = side
        return held if month in self._trader.watches else 0

    def lots_by_month(self) -> dict[str, int]:
        """Return the strategy's own positions. Only a template counts them."""
        return {}

    def rolling_positions(self) -> dict[str, int]:
        """Return the position in each product that is rolling, with the lots that the roll has yet to open again.

        The lots of a named month count only while they roll.
        """
        positions = {}
        for key, product in self._trader.products.items():
            if product.main.carry:
                former = (watch for watch in product.former if watch.carry or not watch.named)
                positions[key] = sum(watch.position + watch.carry for watch in (product.main, *former))
        return positions

    def save_variables(self) -> None:
        """Save the variables that have changed. Only a template has any."""

    def add(self, stop: Order, saved: SavedStop) -> None:
        self._stops.add(self._trader.watches[stop.instrument_id], stop)

    def remove(self, stop: Order, reason: str) -> None:
        self._stops.end(stop, "Cancelled", reason)
