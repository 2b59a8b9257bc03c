"""Converts recorded LOBSTER events to replay steps, filling the recording's gaps from the recording alone.

The book before the first event, and each level that becomes visible later, is entered as orders. Orders that later rows
refer to come first, with their own size and in id order (ids rise with time). The rest of the level follows as one
anonymous order. Orders that vanished while their level was invisible are cancelled first.

Nothing here matches orders: the steps follow what NASDAQ reports, so the engine under test is the only matching engine
in the comparison.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Final

from sortedcontainers import SortedDict

from node.ops.lobster.recording import (
    DELETED,
    EXECUTED,
    EXECUTED_HIDDEN,
    LEVELS,
    NEW,
    REDUCED,
    Book,
    Message,
    find_files,
    read_books,
    read_messages,
)
from node.ops.lobster.steps import BUY, SELL, Cancel, CheckBook, Fill, Level, LobsterError, Place, Reduce, Step

START_NS: Final = 34_210 * 10**9  # skips the opening, whose orders are not published in time priority

# Rows (from 0) where NASDAQ itself executed a later order first, keyed by the stem of the message file. The skipped
# orders are cancelled and re-entered at the back of the queue. The rows are listed explicitly, because a rule that
# detected them would also hide a priority bug in the book under test.
PASSED_OVER: Final[dict[str, frozenset[int]]] = {
    "GOOG_2012-06-21_34200000_57600000_message_10": frozenset({69_772, 131_724, 131_726, 145_470}),
}


@dataclass(frozen=True, slots=True)
class Day:
    """One trading day of LOBSTER order book data, opened for replay. It holds the first row, the number of rows to
    replay, and an iterator of replay steps that can be used only once.
    """

    first_row: int
    rows: int
    steps: Iterator[Step]


def open_day(directory: Path, rows_max: int | None = None) -> Day:
    """Open one day of LOBSTER data for replay, limited to `rows_max` events if that is given. The message file is read
    at once, and the order book file while the steps are iterated.

    Raises LobsterError, either here or when iteration reaches the invalid row.
    """
    files = find_files(directory)
    messages = read_messages(files.messages)
    converter = _Converter(files.messages.name, messages, PASSED_OVER.get(files.stem, frozenset()))
    rows = converter.rows if rows_max is None else min(converter.rows, rows_max)
    return Day(converter.first_row, rows, converter.steps(files.books, rows))


def read_day(directory: Path, rows_max: int | None = None) -> Iterator[Step]:
    """Yield the orders, cancels and checks that replay the day of LOBSTER data in `directory`, limited to `rows_max`
    events if that is given.
    """
    yield from open_day(directory, rows_max).steps


@dataclass(slots=True)
class _OrderLifetime:
    """One order in the LOBSTER data, from the first row that mentions it to the last. An id that reappears after
    deletion counts as a new order.
    """

    recorded_id: int
    direction: int
    price_ticks: int
    announced: bool  # it has a NEW row; otherwise it existed before it became visible
    first_row: int
    last_row: int
    named: int  # lots that later rows execute, reduce or delete
    size: int  # announced size; 0 if never announced
    order: int = 0  # its current order number, or 0 if it is not in the book


@dataclass(slots=True)
class _Resting:
    """A resting order in the order book that is reconstructed from the recording."""

    order: int
    direction: int
    price_ticks: int
    total: int
    left: int
    life: _OrderLifetime | None  # None for an anonymous order


class _Converter:
    """Converts rows of LOBSTER data to the orders, cancels and checks of a replay. It reconstructs the order book, with
    orders in time priority.
    """

    def __init__(self, name: str, messages: list[Message], passed_over: frozenset[int]) -> None:
        self._name = name
        self._messages = messages
        self._passed_over = passed_over
        self._start = next((row for row, m in enumerate(messages) if m.time_ns >= START_NS), len(messages))
        if self._start == 0:
            raise LobsterError(
                f"{name}: there is no row before {START_NS // 10**9} s from which to take the initial order book; the "
                "recording must "
                "start before that time of day (seconds after midnight)"
            )
        self._lives: list[_OrderLifetime | None] = []  # by row
        self._unannounced: dict[tuple[int, int], list[_OrderLifetime]] = {}  # by direction and price
        self._trace_lives()
        self._orders: dict[int, _Resting] = {}
        # direction -> price -> orders in time order
        self._levels: dict[int, SortedDict] = {BUY: SortedDict(), SELL: SortedDict()}
        self._last_order = 0
        self._newest_ids = self._trace_ids()

    def _trace_ids(self) -> list[int]:
        """Return, for each recorded event, an upper bound on the order ids that NASDAQ had assigned by then. The bound
        is the id of the next new order.
        """
        ids = []
        upcoming = max((m.order_id for m in self._messages), default=0)
        newest = 0
        for m in reversed(self._messages):
            ids.append(upcoming)
            if m.kind == NEW:
                upcoming = m.order_id
        ids.reverse()
        for row, m in enumerate(self._messages):  # a few ids are out of order
            newest = max(newest, m.order_id)
            ids[row] = max(newest, ids[row])
        return ids

    def _trace_lives(self) -> None:
        current: dict[int, _OrderLifetime] = {}
        for row, m in enumerate(self._messages):
            if row < self._start or m.kind == EXECUTED_HIDDEN:
                self._lives.append(None)
                continue
            life = current.get(m.order_id)
            if m.kind == NEW:
                life = _OrderLifetime(m.order_id, m.direction, m.price_ticks, True, row, row, 0, m.size)
                current[m.order_id] = life
            else:
                if life is None:
                    life = _OrderLifetime(m.order_id, m.direction, m.price_ticks, False, row, row, 0, 0)
                    current[m.order_id] = life
                    self._unannounced.setdefault((m.direction, m.price_ticks), []).append(life)
                elif (life.direction, life.price_ticks) != (m.direction, m.price_ticks):
                    raise LobsterError(
                        f"{self._name} row {row} column 4: order {m.order_id} has been at {life.direction:+d} "
                        f"{life.price_ticks} ticks since row {life.first_row}, not at {m.direction:+d} {m.price_ticks}"
                    )
                life.named += m.size
                life.last_row = row
                if life.announced and life.named > life.size:
                    raise LobsterError(
                        f"{self._name} row {row} column 3: {m.size} is more than is left of order {m.order_id}, so "
                        "the recording is inconsistent"
                    )
                if m.kind == DELETED or life.named == life.size:
                    del current[m.order_id]
            self._lives.append(life)
        for lives in self._unannounced.values():
            lives.sort(key=lambda life: (life.recorded_id, life.first_row))

    @property
    def first_row(self) -> int:
        return self._start

    @property
    def rows(self) -> int:
        """Return the number of recorded events that the replay covers."""
        return len(self._messages) - self._start

    def steps(self, book_file: Path, rows: int) -> Iterator[Step]:
        messages = self._messages
        end = self._start + rows
        books = read_books(book_file)
        visible = Book((), ())
        for book in islice(books, self._start):
            visible = book
        yield from self._reveal(self._start - 1, Book((), ()), visible)
        row = self._start
        while row < end:
            m = messages[row]
            last = row
            if m.kind == EXECUTED:
                last, limit, remainder = self._aggressor(row)
                yield from self._trade(row, limit, remainder)
            elif m.kind == NEW:
                yield self._enter(row, m.direction, m.price_ticks, m.size, self._lives[row])
            elif m.kind == REDUCED:
                yield from self._reduce(row)
            elif m.kind == DELETED:
                yield self._delete(row)
            now = next(islice(books, last - row, None), None)
            if now is None:
                raise LobsterError(f"{book_file.name} ends before row {last}; {self._name} has {len(messages)} rows")
            yield from self._reveal(last, visible, now)
            yield CheckBook(last, now.asks, now.bids)
            visible = now
            row = last + 1
        if end == len(messages) and next(books, None) is not None:
            raise LobsterError(f"{book_file.name} continues after row {len(messages) - 1}, where {self._name} ends")

    # Events

    def _aggressor(self, first: int) -> tuple[int, list[int], int | None]:
        """Identify the incoming order that caused an execution in the LOBSTER data.

        Return its last row, the rows of its executions, and the row in which its unfilled remainder enters the book, if
        any. Executions with the same timestamp and resting side belong to one order, even with hidden executions in
        between. If a crossing order on the other side follows immediately with the same timestamp, it is the remainder.
        An execution out of time priority (`PASSED_OVER`) starts a new order, so that the queue can be reordered first.
        """
        messages = self._messages
        head = messages[first]
        rows = [first]
        row = first + 1
        while row < len(messages):
            m = messages[row]
            if m.time_ns != head.time_ns or row in self._passed_over:
                break
            if m.kind == EXECUTED and m.direction == head.direction:
                rows.append(row)
            elif m.kind != EXECUTED_HIDDEN:
                break
            row += 1
        last = rows[-1]
        if last + 1 < len(messages):
            m = messages[last + 1]
            crosses = m.direction * m.price_ticks >= m.direction * messages[last].price_ticks
            if m.kind == NEW and m.time_ns == head.time_ns and m.direction == -head.direction and crosses:
                return last + 1, rows, last + 1
        return last, rows, None

    def _trade(self, first: int, rows: list[int], remainder: int | None) -> Iterator[Step]:
        if first in self._passed_over:
            yield from self._requeue(first)
        fills: list[Fill] = []
        for row in rows:
            m = self._messages[row]
            resting = self._resting(row)
            if m.size > resting.left:
                raise LobsterError(
                    f"{self._name} row {row} column 3: the size {m.size} is more than the {resting.left} lots that "
                    "the order has left"
                )
            self._shrink(resting, m.size)
            if fills and fills[-1].order == resting.order:
                fills[-1] = fills[-1]._replace(volume=fills[-1].volume + m.size)
            else:
                fills.append(Fill(resting.order, m.price_ticks, m.size))
        direction = -self._messages[first].direction
        traded = sum(fill.volume for fill in fills)
        if remainder is None:
            self._last_order += 1
            price_ticks = self._messages[rows[-1]].price_ticks
            yield Place(first, self._last_order, 0, direction, price_ticks, traded, True, tuple(fills))
        else:
            m = self._messages[remainder]
            rest = self._enter(remainder, direction, m.price_ticks, m.size, self._lives[remainder])
            self._orders[rest.order].total += traded
            yield Place(first, rest.order, m.order_id, direction, m.price_ticks, traded + m.size, False, tuple(fills))

    def _requeue(self, row: int) -> Iterator[Step]:
        """Reorder a price level's queue when NASDAQ executed an order out of time priority: move the orders that were
        ahead of it to behind it.
        """
        maker = self._resting(row)
        level: dict[int, _Resting] = self._levels[maker.direction][maker.price_ticks]
        ahead = []
        for resting in level.values():
            if resting is maker:
                break
            ahead.append(resting)
        for resting in ahead:
            left, life = resting.left, resting.life
            yield self._withdraw(row, resting)
            yield self._enter(row, resting.direction, resting.price_ticks, left, life)

    def _reduce(self, row: int) -> Iterator[Step]:
        m = self._messages[row]
        resting = self._resting(row)
        if m.size > resting.left:
            raise LobsterError(
                f"{self._name} row {row} column 3: the size {m.size} is more than the {resting.left} lots that the "
                "order has left"
            )
        if m.size == resting.left:
            yield self._withdraw(row, resting)
        else:
            yield self._cut(row, resting, m.size)

    def _delete(self, row: int) -> Cancel:
        m = self._messages[row]
        resting = self._resting(row)
        if m.size != resting.left:
            raise LobsterError(
                f"{self._name} row {row} column 3: the size is {m.size}, but the deleted order has {resting.left} left"
            )
        return self._withdraw(row, resting)

    # Gaps in the recording

    def _reveal(self, row: int, before: Book, now: Book) -> Iterator[Step]:
        """Yield the replay steps for the price levels that a recorded event brings into the ten visible levels, so that
        the replayed book matches them.
        """
        for direction, old, new in ((SELL, before.asks, now.asks), (BUY, before.bids, now.bids)):
            if old is new:
                continue
            known = {level.price_ticks for level in old}
            shown = {level.price_ticks for level in new}
            if known == shown:
                continue
            # Remove levels that were out of view and, now that their price is visible, turn out to be gone.
            if len(new) < LEVELS:
                gone = list(self._levels[direction])
            else:
                edge = new[-1].price_ticks
                low, high = (edge, None) if direction == BUY else (None, edge)
                gone = list(self._levels[direction].irange(low, high))
            for price in gone:
                if price not in shown:
                    for resting in list(self._levels[direction][price].values()):
                        yield self._withdraw(row, resting)
            for level in new:
                if level.price_ticks not in known:
                    yield from self._uncover(row, direction, level)

    def _uncover(self, row: int, direction: int, level: Level) -> Iterator[Step]:
        """Yield the orders and cancels that make a price level match the recording when it enters the ten levels that
        LOBSTER shows.
        """
        price = level.price_ticks
        held: list[_Resting] = list(self._levels[direction].get(price, {}).values())
        unseen = [
            life
            for life in self._unannounced.get((direction, price), ())
            if life.first_row > row and not life.order and life.recorded_id <= self._newest_ids[row]
        ]
        missing = level.volume - sum(resting.left for resting in held)
        if missing == 0 and not unseen:
            return
        for resting in held:
            if resting.life is None or resting.life.last_row <= row:  # no later row refers to it, so it may be gone
                missing += resting.left
                yield self._withdraw(row, resting)
        for life in unseen:
            if life.named > missing:
                break  # it must have arrived later, while the level was out of view
            missing -= life.named
            yield self._enter(row, direction, price, life.named, life)
        if missing < 0:
            raise LobsterError(
                f"{self._name} row {row}: the newly visible price level {price} has {-missing} lots fewer than the "
                "orders known to rest there"
            )
        if missing:
            yield self._enter(row, direction, price, missing, None)

    # The implied book

    def _resting(self, row: int) -> _Resting:
        life = self._lives[row]
        resting = self._orders.get(life.order) if life is not None else None
        if resting is None:
            raise LobsterError(
                f"{self._name} row {row} column 2: order {self._messages[row].order_id} is not in the book"
            )
        return resting

    def _enter(self, row: int, direction: int, price_ticks: int, volume: int, life: _OrderLifetime | None) -> Place:
        self._last_order += 1
        resting = _Resting(self._last_order, direction, price_ticks, volume, volume, life)
        self._orders[resting.order] = resting
        self._levels[direction].setdefault(price_ticks, {})[resting.order] = resting
        if life is not None:
            life.order = resting.order
        return Place(row, resting.order, life.recorded_id if life else 0, direction, price_ticks, volume)

    def _cut(self, row: int, resting: _Resting, volume: int) -> Reduce:
        resting.total -= volume
        resting.left -= volume
        return Reduce(row, resting.order, resting.total, resting.left)

    def _withdraw(self, row: int, resting: _Resting) -> Cancel:
        left = resting.left
        self._shrink(resting, left)
        return Cancel(row, resting.order, left)

    def _shrink(self, resting: _Resting, volume: int) -> None:
        resting.left -= volume
        if resting.left:
            return
        del self._orders[resting.order]
        if resting.life is not None:
            resting.life.order = 0
        levels = self._levels[resting.direction]
        level = levels[resting.price_ticks]
        del level[resting.order]
        if not level:
            del levels[resting.price_ticks]
