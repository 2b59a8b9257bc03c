"""Compares the exchange's responses with a recorded trading day. This module uses neither the state machine nor the
network.

The checker rebuilds the book from the responses (resting orders, fills and cancels) in log order. It compares every
execution with the recorded resting order, and every book with the recorded levels.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from itertools import islice
from typing import Any, Final, NamedTuple

from sortedcontainers import SortedDict

from node.ops.lobster import BUY, SELL, Cancel, CheckBook, Level, Place, Reduce

DIFFERENCES_MAX: Final = 20  # descriptions kept; all differences are counted
LEVELS: Final = 10


OrderId = int | str  # the exchange's order id; only compared for equality


class Hit(NamedTuple):
    """One trade of an incoming order, as the exchange reports it."""

    maker_id: OrderId | None  # the resting order, or None if the exchange did not report it
    price_ticks: int
    volume: int


@dataclass(slots=True)
class Tally:
    """Counts how many executions and order books a replay compared with the recording and how many matched, and
    describes the first differences.
    """

    orders: int = 0
    cancels: int = 0
    reductions: int = 0
    trading_orders: int = 0
    trading_orders_equal: int = 0
    fills: int = 0
    fills_equal: int = 0
    books: int = 0
    books_equal: int = 0
    published: int = 0  # books that the exchange published
    published_equal: int = 0
    different: int = 0
    differences: list[str] = field(default_factory=list)

    def differ(self, text: str) -> None:
        self.different += 1
        if len(self.differences) < DIFFERENCES_MAX:
            self.differences.append(text)

    def as_dict(self) -> dict[str, Any]:
        return asdict(self)


class RebuiltBook:
    """An order book rebuilt from the exchange's responses. Raises ValueError on an impossible update."""

    def __init__(self) -> None:
        self._orders: dict[OrderId, list[int]] = {}  # order id -> [direction, price, left]
        self._volumes: dict[int, SortedDict] = {BUY: SortedDict(), SELL: SortedDict()}

    def __len__(self) -> int:
        return len(self._orders)

    def rest(self, order_id: OrderId, direction: int, price_ticks: int, volume: int) -> None:
        if order_id in self._orders:
            raise ValueError(f"order {order_id} is already in the book")
        self._orders[order_id] = [direction, price_ticks, volume]
        volumes = self._volumes[direction]
        volumes[price_ticks] = volumes.get(price_ticks, 0) + volume

    def take(self, order_id: OrderId | None, volume: int) -> None:
        """Reduce an order's remaining volume, and remove the order at zero."""
        order = None if order_id is None else self._orders.get(order_id)
        if order is None or order_id is None:
            raise ValueError(f"order {order_id} is not in the book")
        direction, price_ticks, left = order
        if volume > left:
            raise ValueError(
                f"order {order_id} has {left} left, not {volume}, so that many lots cannot be removed from it"
            )
        if volume == left:
            del self._orders[order_id]
        else:
            order[2] = left - volume
        volumes = self._volumes[direction]
        if volumes[price_ticks] == volume:
            del volumes[price_ticks]
        else:
            volumes[price_ticks] -= volume

    def left(self, order_id: OrderId | None) -> int:
        order = None if order_id is None else self._orders.get(order_id)
        return order[2] if order is not None else 0

    def levels(self, direction: int, levels: int = LEVELS) -> tuple[Level, ...]:
        volumes = self._volumes[direction]
        prices = reversed(volumes) if direction == BUY else iter(volumes)
        return tuple(Level(price, volumes[price]) for price in islice(prices, levels))


class ReplayChecker:
    """Compares the exchange's responses with a recorded trading day, one step at a time."""

    def __init__(self) -> None:
        self.tally = Tally()
        self.book = RebuiltBook()
        self._ids: dict[int, OrderId] = {}  # recorded order number -> exchange order id

    def placed(self, step: Place, order_id: OrderId, hits: Sequence[Hit], resting: int) -> None:
        """Compare an accepted order with the recording. `hits` are its trades, and `resting` the lots left in the
        book.
        """
        tally = self.tally
        tally.orders += 1
        self._ids[step.order] = order_id
        problem = None
        try:
            for hit in hits:
                self.book.take(hit.maker_id, hit.volume)
            if resting:
                self.book.rest(order_id, step.direction, step.price_ticks, resting)
        except ValueError as error:
            problem = str(error)
        expected = [Hit(self._ids.get(fill.order), fill.price_ticks, fill.volume) for fill in step.fills]
        got = list(hits)
        tally.fills += len(expected)
        tally.fills_equal += sum(a == b for a, b in zip(expected, got, strict=False))
        rest = step.volume - sum(fill.volume for fill in step.fills)
        equal = problem is None and got == expected and resting == rest
        if expected:
            tally.trading_orders += 1
            tally.trading_orders_equal += equal
        if not equal:
            tally.differ(
                f"row {step.row}: order {order_id} traded {_describe(got)} and rests with {resting}; "
                f"recorded {_describe(expected)} and {rest}" + (f" ({problem})" if problem else "")
            )

    def reduced(self, step: Reduce, left: int) -> None:
        """Check that reducing an order's volume left the same number of lots (`left`) as in the recording."""
        self.tally.reductions += 1
        self._lower(step.row, step.order, self.book.left(self._ids.get(step.order)) - left)
        if left != step.left:
            self.tally.differ(f"row {step.row}: {left} lots rest after the reduction; recorded {step.left}")

    def cancelled(self, step: Cancel, left: int) -> None:
        """Check that a cancelled order had the same number of unfilled lots (`left`) as in the recording."""
        self.tally.cancels += 1
        self._lower(step.row, step.order, left)
        if left != step.left:
            self.tally.differ(f"row {step.row}: {left} lots were cancelled; recorded {step.left}")

    def refused(self, step: Place | Reduce | Cancel, reason: str) -> None:
        """Report as a difference that the exchange rejected an order, cancel or reduction from the recording."""
        if isinstance(step, Place):
            self.tally.orders += 1
            self.tally.fills += len(step.fills)
            self.tally.trading_orders += bool(step.fills)
        self.tally.differ(f"row {step.row}: {type(step).__name__.lower()} of order {step.order} refused: {reason}")

    def check(self, step: CheckBook) -> None:
        """Compare the order book rebuilt from the exchange's responses with the recorded order book."""
        self.check_levels(step, self.book.levels(SELL), self.book.levels(BUY))

    def check_levels(self, step: CheckBook, asks: tuple[Level, ...], bids: tuple[Level, ...]) -> None:
        """Compare the given bid and ask price levels with the recorded order book."""
        self.tally.books += 1
        for side, shown, recorded in (("asks", asks, step.asks), ("bids", bids, step.bids)):
            if shown != recorded:
                self.tally.differ(f"row {step.row}: the {side} are {_describe(shown)}; recorded {_describe(recorded)}")
                return
        self.tally.books_equal += 1

    def _lower(self, row: int, order: int, volume: int) -> None:
        try:
            self.book.take(self._ids.get(order), volume)
        except ValueError as error:
            self.tally.differ(f"row {row}: {error}")


def _describe(items: Sequence[tuple[Any, ...]]) -> str:
    """Format price levels as "PRICE x VOLUME", and trades as "VOLUME @ PRICE of RESTING_ORDER"."""
    if not items:
        return "nothing"
    return ", ".join(
        f"{item[2]} @ {item[1]} of {item[0]}" if len(item) == 3 else f"{item[0]} x {item[1]}" for item in items
    )
