"""Pairs the two trades of each roll, and finds the round trips that go on through rolls."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from qaexchange.strategy.records import Contract, Fill, is_expiry


class Pair(NamedTuple):
    """Lots that one fill closed in the old month, and another opened in the new one."""

    closing: Fill
    opening: Fill
    volume: int


class RollRow(NamedTuple):
    time_ns: int  # when the first new lot was opened
    product: str
    old_contract: str
    new_contract: str
    side: str  # LONG or SHORT
    volume: int
    old_price: float  # average
    new_price: float
    commission: float  # of both trades, with the slippage


class ProductTrip(NamedTuple):
    """The fills from one flat position to the next, in all months that the position went through."""

    product: str
    side: str
    opened_ns: int
    closed_ns: int
    volume: int  # the lots that were opened, without those of rolls
    rolls: int
    commission: float
    profit: float  # after the commission


def pairs(fills: Sequence[Fill], rolled: Mapping[Fill, tuple[str, int]]) -> list[Pair]:
    """Match the lots that rolls have opened with those that they closed, or that expired. `rolled` has the old month
    and the lots for each fill of a roll. Lots that were not opened again are an ordinary exit.
    """
    closed = defaultdict[str, list[tuple[Fill, int]]](list)
    found = []
    for fill in fills if rolled else ():
        old, lots = rolled.get(fill, ("", 0))
        if is_expiry(fill.trade_id):
            closed[fill.instrument_id].append((fill, fill.volume))
        elif old == fill.instrument_id:
            closed[old].append((fill, lots))
        else:
            while lots and closed[old]:
                closing, free = closed[old].pop()
                if closing.direction != fill.direction:
                    found.append(Pair(closing, fill, volume := min(lots, free)))
                    lots -= volume
                    if free > volume:
                        closed[old].append((closing, free - volume))
    return found


def _fee(fill: Fill, volume: int) -> float:
    return fill.commission * volume / fill.volume


def rows(found: Sequence[Pair], contracts: Mapping[str, Contract]) -> Iterator[RollRow]:
    rolls = defaultdict[tuple[str, str, str, object], list[Pair]](list)
    visits = Counter[str]()  # a series may return to a month, and leave it again
    for pair in found:
        old, new = pair.closing.instrument_id, pair.opening.instrument_id
        visit = pair.closing.time_ns if is_expiry(pair.closing.trade_id) else visits[old]
        rolls[old, new, pair.opening.direction, visit].append(pair)
        visits[new] += 1
    for (old, new, direction, _), parts in rolls.items():
        volume = sum(pair.volume for pair in parts)
        yield RollRow(
            time_ns=parts[0].opening.time_ns,
            product=contracts[new].product,
            old_contract=old,
            new_contract=new,
            side="LONG" if direction == "BUY" else "SHORT",
            volume=volume,
            old_price=sum(pair.closing.price * pair.volume for pair in parts) / volume,
            new_price=sum(pair.opening.price * pair.volume for pair in parts) / volume,
            commission=round(sum(_fee(closing, lots) + _fee(opening, lots) for closing, opening, lots in parts), 4),
        )


@dataclass
class _Trip:
    opened_ns: int
    sign: int
    month: str  # the last one that it has rolled into
    rolls: int = 0
    position: int = 0
    volume: int = 0
    money: float = 0.0
    fees: float = 0.0

    def book(self, fill: Fill, volume: int, contract: Contract) -> None:
        self.money += (-volume if fill.direction == "BUY" else volume) * fill.price * contract.volume_multiple
        self.fees += _fee(fill, volume)


def round_trips(
    fills: Sequence[Fill], found: Sequence[Pair], contracts: Mapping[str, Contract]
) -> Iterator[ProductTrip]:
    """Yield the finished round trips. Months that no roll links, such as the legs of a spread, have their own."""
    first_months: dict[str, str] = {}
    by_closing, rolled = defaultdict[int, list[Pair]](list), Counter[int]()
    for pair in found:
        old, new = (first_months.setdefault(one.instrument_id, one.instrument_id) for one in pair[:2])
        if old != new:
            first_months |= {month: old for month, first in first_months.items() if first == new}
        by_closing[id(pair.closing)].append(pair)
        rolled[id(pair.closing)] += pair.volume
        rolled[id(pair.opening)] += pair.volume
    trips: dict[str, _Trip] = {}
    for fill in fills:
        key, contract = first_months.get(fill.instrument_id, fill.instrument_id), contracts[fill.instrument_id]
        for _, opening, volume in by_closing.get(id(fill), ()) if key in trips else ():
            trips[key].book(fill, volume, contract)
            trips[key].book(opening, volume, contracts[opening.instrument_id])
            trips[key].rolls += opening.instrument_id != trips[key].month
            trips[key].month = opening.instrument_id
        sign, left = 1 if fill.direction == "BUY" else -1, fill.volume - rolled[id(fill)]
        while left:
            trip = trips.get(key) or trips.setdefault(key, _Trip(fill.time_ns, sign, ""))
            volume = left if sign == trip.sign else min(left, abs(trip.position))
            trip.book(fill, volume, contract)
            trip.position += sign * volume
            trip.volume += volume if sign == trip.sign else 0
            left -= volume
            if not trip.position:
                del trips[key]
                yield ProductTrip(
                    product=contract.product,
                    side="LONG" if trip.sign > 0 else "SHORT",
                    opened_ns=trip.opened_ns,
                    closed_ns=fill.time_ns,
                    volume=trip.volume,
                    rolls=trip.rolls,
                    commission=round(trip.fees, 4),
                    profit=round(trip.money - trip.fees, 4),
                )
