"""Encodes order books for clients: price levels, incremental updates and the checksum.

**Checksum.** It is the CRC-32 (IEEE, as in zlib and gzip) of the ASCII text of the best ten levels of each side. Each
level is written as `price:volume`. Bids come first and then asks, each best first, joined by `|` with no leading or
trailing separator. `price` has no exponent, no trailing decimal zeros and no trailing decimal point (70010, 12.5). If a
side or the subscription has fewer than ten levels, only those are used. An empty book has the checksum 0.

>>> from decimal import Decimal
>>> checksum([], [])
0
>>> checksum([(70010, 3, 1), (70000, 5, 2)], [(70020, 1, 1)])  # 70010:3|70000:5|70020:1
3330188158
>>> checksum([(Decimal("12.5"), 100, 4)], [(13, 7, 1)])  # 12.5:100|13:7
3864280827
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, Literal
from zlib import crc32

from api.operations.responses.objects import Level as InTicks
from api.operations.responses.objects import Listed, Number, Traded, money, price
from node.exchange.contracts.instruments import Instrument
from qaexchange.bodies import market

CHECKED_LEVELS: Final = 10
# The depths that can be subscribed to. There are few, because each is a feed that is recomputed on every change.
Depth = Literal[1, 5, 10, 20, 50]

Level = tuple[Number, int, int]  # price, lots, orders


def levels(instrument: Instrument, direction: int, depth: int) -> list[Level]:
    """Return the best levels of the bids (+1) or the asks (-1), best first."""
    return priced(instrument, instrument.book.depth(direction, depth))


def priced(instrument: Listed, side: Sequence[InTicks]) -> list[Level]:
    """Convert the prices of order book levels from ticks to decimal numbers."""
    tick = instrument.terms.tick_units
    return [(money(ticks * tick), volume, count) for ticks, volume, count in side]


def checksum(bids: list[Level], asks: list[Level]) -> int:
    """Return the CRC-32 of an order book's best ten levels on each side. The module docstring defines the format."""
    best = bids[:CHECKED_LEVELS] + asks[:CHECKED_LEVELS]
    return crc32("|".join([f"{at}:{volume}" for at, volume, _ in best]).encode("ascii"))


def difference(old: list[Level], new: list[Level]) -> list[Level]:
    """Return the changes between two versions of an order book side: new and changed levels, and removed ones.

    A removed level has volume 0.
    """
    if old == new:
        return []
    before = {level[0]: level for level in old}
    changed = [level for level in new if before.pop(level[0], None) != level]
    return changed + [(gone, 0, 0) for gone in before]


LevelBody = market.Level
BookBody = market.Orderbook


def level_bodies(side: list[Level]) -> list[LevelBody]:
    return [LevelBody(*level) for level in side]


def body_fields(instrument: Traded, bids: list[Level], asks: list[Level], seq: int, log_index: int) -> dict[str, Any]:
    """Return the fields of an order book response (`BookBody`), including its checksum."""
    return {
        "instrument_id": instrument.instrument_id,
        "seq": seq,
        "log_index": log_index,
        "last_price": price(instrument, instrument.last_ticks),
        "bids": level_bodies(bids),
        "asks": level_bodies(asks),
        "checksum": checksum(bids, asks),
    }
