"""Decides which lots a template's order closes and opens, as vn.py's live engine does for `net` and `lock`."""

from __future__ import annotations

from typing import Final

from qaexchange.requests import Direction, Offset
from qaexchange.strategy.host import Watch
from qaexchange.strategy.trader import Trader

Part = tuple[Offset, int]  # the offset and lots of one order on the exchange

_CLOSE_BY_DAY: Final = ("SHFE.", "INE.")  # elsewhere, an order cannot choose between earlier lots and today's


def plain_parts(trader: Trader, watch: Watch, direction: Direction, offset: Offset, volume: int) -> list[Part]:
    """Split a closing order that needs both earlier lots and today's."""
    if offset == "CLOSE":
        parts = trader.closing(watch.contract.instrument_id, direction, volume)
        if parts and _total(parts) == volume:
            return parts
    return [(offset, volume)]


def net_parts(trader: Trader, watch: Watch, direction: Direction, volume: int) -> list[Part]:
    """Close the opposite lots that are free, and open the rest."""
    return _open_the_rest(closing_parts(trader, watch, direction, volume), volume)


def lock_parts(trader: Trader, watch: Watch, direction: Direction, volume: int) -> list[Part]:
    """Like `net_parts`, but never close today's lots, whose fee may be higher."""
    name = watch.contract.instrument_id
    _, today = trader.host.lots(name, direction == "SELL")
    if today and not name.startswith(_CLOSE_BY_DAY):
        return [("OPEN", volume)]
    parts = closing_parts(trader, watch, direction, volume)
    return _open_the_rest([part for part in parts if part[0] != "CLOSETODAY"], volume)


def closing_parts(trader: Trader, watch: Watch, direction: Direction, volume: int) -> list[Part]:
    name = watch.contract.instrument_id
    roll = trader.rolling.awaited(watch, direction)
    if roll is None:
        return trader.closing(name, direction, volume)
    # Some lots have yet to arrive from the old month. The trader sends a CLOSE to where they are.
    free = abs(watch.carry) + sum(trader.host.lots(name, direction == "SELL"))
    for month in (roll.old, watch):
        for order in trader.closing_orders(month.contract.instrument_id, direction):
            if order is not month.order:  # the roll's own
                free -= order.volume - order.filled_volume
    return [("CLOSE", min(free, volume))] if free > 0 else []


def _open_the_rest(parts: list[Part], volume: int) -> list[Part]:
    rest = volume - _total(parts)
    if rest or not parts:
        parts.append(("OPEN", rest))
    return parts


def _total(parts: list[Part]) -> int:
    return sum(lots for _, lots in parts)
