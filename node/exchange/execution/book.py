"""A price-time priority order book. Prices are in ticks; money is handled elsewhere.

Each side keeps its occupied prices in a sorted list of keys, best last (key = price for bids, -price for asks), and a
doubly linked queue per price. Inserting is O(log levels); cancelling and filling are O(1).

The book of a played contract has a bound (RULES.md, price-bound). Orders beyond it are stored at their own limits,
which give their rank, but they match and show at its edge. So `keys` and `levels` may cross.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterator
from typing import Final

from node.exchange.codes import BUY
from node.exchange.execution.orders import Order
from node.exchange.execution.owner_index import OwnerIndex

BEYOND_KEYS: Final = 2**60  # greater than the key of any price


def signed(direction: int, ticks: int) -> int:
    """Return `direction * ticks`. Compiled code multiplies negative numbers many times more slowly."""
    return ticks if direction > 0 else -ticks


class Level:
    """A price level of the order book: the queue of orders resting at one price. The oldest order matches first, except
    that closing orders go ahead at the daily price limits (`limit_priority`).
    """

    __slots__ = ("ahead", "count", "head", "key", "price_ticks", "side", "tail", "volume")

    def __init__(self, side: Side, key: int, price_ticks: int) -> None:
        self.side = side
        self.key = key
        self.price_ticks = price_ticks
        self.volume = 0
        self.count = 0
        self.head: Order | None = None
        self.tail: Order | None = None
        self.ahead: Order | None = None  # cache: one of the priority orders at the front of the queue

    def reduce(self, lots: int) -> None:
        """Subtract `lots` from the volume of this price level and of its book side, when a resting order shrinks in
        place.
        """
        self.volume -= lots
        self.side.volume -= lots

    def sort(self, has_priority: Callable[[Order], bool]) -> None:
        """Move the orders for which `has_priority` is true to the front of this price level, keeping the time order
        within each group.
        """
        first: list[Order] = []
        others: list[Order] = []
        order = self.head
        while order is not None:
            (first if has_priority(order) else others).append(order)
            order = order.after
        self.head = None
        last: Order | None = None
        for order in first + others:
            self.link(order, last)
            last = order
        self.side.owners = None  # the owner index depends on the queue order, so it must be rebuilt

    def link(self, order: Order, before: Order | None) -> None:
        """Insert an order into this price level's queue after the order `before`, or at the front if `before` is None.
        The level's volume and count are not updated.
        """
        after = self.head if before is None else before.after
        order.before, order.after = before, after
        if before is None:
            self.head = order
        else:
            before.after = order
        if after is None:
            self.tail = order
        else:
            after.before = order


class Side:
    """The bids (direction +1) or the asks (-1) of a book."""

    __slots__ = ("count", "direction", "edge_key", "keys", "levels", "owners", "volume")

    def __init__(self, direction: int) -> None:
        self.direction = direction
        self.keys: list[int] = []
        self.levels: dict[int, Level] = {}
        self.volume = 0  # volume and count are totals over all levels
        self.count = 0
        self.owners: OwnerIndex | None = None  # built on demand by `by_owner`
        self.edge_key = BEYOND_KEYS  # orders with a greater key match and show at this one

    def edge_level(self) -> Level:
        """Return the totals of all orders that show at the edge of the bound, as a level without a queue."""
        merged = Level(self, self.edge_key, signed(self.direction, self.edge_key))
        for key in self.keys[bisect_left(self.keys, self.edge_key) :]:
            level = self.levels[key]
            merged.volume += level.volume
            merged.count += level.count
        return merged

    def by_owner(self) -> OwnerIndex:
        """Return an index of this book side's resting orders by user. The first call builds it, in O(orders)."""
        owners = self.owners
        if owners is None:
            owners = self.owners = OwnerIndex()
            for key in self.keys:
                order = self.levels[key].head
                while order is not None:
                    owners.enter(order, key)
                    order = order.after
        return owners

    def orders(self) -> Iterator[Order]:
        """Yield this book side's orders: price levels in the order they were created, and each level in queue order. Do
        not remove orders while iterating.
        """
        for level in self.levels.values():
            order = level.head
            while order is not None:
                yield order
                order = order.after

    def outside(self, lower: int, upper: int) -> list[Order]:
        """Return the orders that are priced below `lower` or above `upper`. O(levels + those orders)."""
        orders: list[Order] = []
        for level in self.levels.values():
            order = None if lower <= level.price_ticks <= upper else level.head
            while order is not None:
                orders.append(order)
                order = order.after
        return orders

    def collect(self, time_condition: int, most: int, orders: list[Order]) -> int:
        """Append the orders that have `time_condition`, worst price first, until `orders` has more than `most`. Return
        the number of orders examined.
        """
        count = 0
        for key in self.keys:
            order = self.levels[key].head
            while order is not None and len(orders) <= most:
                count += 1
                if order.time_condition == time_condition:
                    orders.append(order)
                order = order.after
        return count


class Book:
    __slots__ = ("asks", "bids")

    def __init__(self) -> None:
        self.bids = Side(1)
        self.asks = Side(-1)

    def side(self, direction: int) -> Side:
        return self.bids if direction == BUY else self.asks

    def opposite(self, direction: int) -> Side:
        return self.asks if direction == BUY else self.bids

    def reach_key(self, direction: int, price_ticks: int) -> int:
        """Return the least key of the opposite orders with which an order of this direction and limit may trade."""
        key = min(signed(direction, price_ticks), self.side(direction).edge_key)
        return -key if -key <= self.opposite(direction).edge_key else BEYOND_KEYS

    def clamp(self, price_ticks: int) -> int:
        """Return the nearest price within the bound."""
        return min(max(price_ticks, -self.asks.edge_key), self.bids.edge_key)

    def allows(self, price_ticks: int) -> bool:
        """Return True if a price is within the bound."""
        return -self.asks.edge_key <= price_ticks <= self.bids.edge_key

    def enter(self, order: Order) -> None:
        """Add an order to the book, at the back of the queue at its price."""
        direction = order.direction
        side = self.bids if direction == BUY else self.asks
        key = order.price_ticks if direction == BUY else -order.price_ticks  # compiled `*` is slow if negative
        level = side.levels.get(key)
        if level is None:
            level = side.levels[key] = Level(side, key, order.price_ticks)
            keys = side.keys
            if not keys or key > keys[-1]:
                keys.append(key)
            else:
                keys.insert(bisect_left(keys, key), key)
        tail = level.tail
        if tail is None:
            level.head = order
        else:
            tail.after = order
            order.before = tail
        level.tail = order
        order.level = level
        level.volume += order.left
        level.count += 1
        side.volume += order.left
        side.count += 1
        if side.owners is not None:
            side.owners.enter(order, key)

    def enter_ahead(self, order: Order, has_priority: Callable[[Order], bool]) -> None:
        """Add a priority order (a closing order at a daily price limit) to the book: behind other priority orders at
        its price, but ahead of all ordinary ones. Amortised O(1).
        """
        self.enter(order)
        level, last = order.level, order.before
        assert level is not None
        before = level.ahead
        following = level.head if before is None else before.after
        while following is not None and following is not order and has_priority(following):
            before, following = following, following.after
        level.ahead = order
        if last is not None and following is not order:
            level.tail, last.after = last, None
            level.link(order, before)
            if level.side.owners is not None:
                level.side.owners.move_ahead(order, level.key, has_priority)

    def leave(self, order: Order) -> None:
        """Remove a resting order from its book, which may be an entrant's private one, and clear its linked-list
        pointers so that no reference cycle remains.
        """
        level = order.level
        assert level is not None
        before, after = order.before, order.after
        if level.ahead is order:
            level.ahead = before
        if before is None:
            level.head = after
        else:
            before.after = after
        if after is None:
            level.tail = before
        else:
            after.before = before
        order.level = order.before = order.after = None
        level.volume -= order.left
        level.count -= 1
        side = level.side
        side.volume -= order.left
        side.count -= 1
        if side.owners is not None:
            side.owners.leave(order, level.key)
        if level.head is None:
            del side.levels[level.key]
            keys = side.keys
            if keys[-1] == level.key:
                keys.pop()
            else:
                del keys[bisect_left(keys, level.key)]

    def forget_owners(self) -> None:
        """Discard the book's per-user order indexes when a call auction ends. They are rebuilt on demand."""
        self.bids.owners = self.asks.owners = None

    def best(self, direction: int) -> Level | None:
        """Return the best level that the bids (+1) or asks (-1) show, or None if that side is empty."""
        side = self.bids if direction == BUY else self.asks
        if not side.keys:
            return None
        key = side.keys[-1]
        return side.levels[key] if key <= side.edge_key else side.edge_level()

    def best_ticks(self, direction: int) -> int:
        """Return the price of `best`, or 0 if that side is empty."""
        side = self.bids if direction == BUY else self.asks
        return signed(direction, min(side.keys[-1], side.edge_key)) if side.keys else 0

    def depth(self, direction: int, levels: int) -> list[tuple[int, int, int]]:
        """Return (price in ticks, lots, orders) for the best `levels` levels of one side, best first."""
        side = self.side(direction)
        keys, found = side.keys, []
        end = len(keys)
        if end and levels > 0 and keys[-1] > side.edge_key:
            level = side.edge_level()
            found.append((level.price_ticks, level.volume, level.count))
            end = bisect_left(keys, side.edge_key)
            levels -= 1
        for place in range(end - 1, max(0, end - levels) - 1, -1):
            level = side.levels[keys[place]]
            found.append((level.price_ticks, level.volume, level.count))
        return found
