"""Strict parser for LOBSTER's two daily files: the messages, and the ten book levels after each message.

Formats: https://lobsterdata.com/info/DataStructure.php
"""

from __future__ import annotations

import lzma
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Final, NamedTuple

from node.ops.lobster.steps import BUY, SELL, Level, LobsterError

PRICE_UNITS_PER_TICK: Final = 100  # LOBSTER's prices are dollars * 10 000, NASDAQ's tick is a cent
LEVELS: Final = 10
EMPTY_PRICE: Final = 9_999_999_999  # price of an empty level; negative on the bid side
LINE_BYTES_MAX: Final = 2_000

NEW: Final = 1
REDUCED: Final = 2
DELETED: Final = 3
EXECUTED: Final = 4
EXECUTED_HIDDEN: Final = 5


class Message(NamedTuple):
    time_ns: int  # since midnight
    kind: int
    order_id: int
    size: int
    price_ticks: int
    direction: int  # side of the resting order


class Book(NamedTuple):
    """The ten visible price levels on each side of a recorded order book, best first."""

    asks: tuple[Level, ...]
    bids: tuple[Level, ...]


@dataclass(frozen=True, slots=True)
class Files:
    """The paths of one day's LOBSTER message file and order book file, each `.csv` or `.csv.xz`."""

    messages: Path
    books: Path

    @property
    def stem(self) -> str:
        return self.messages.name.removesuffix(".xz").removesuffix(".csv")


def find_files(directory: Path) -> Files:
    """Find the LOBSTER message file and order book file in a directory. Raises LobsterError unless there is exactly one
    of each, for the same day.
    """
    if not directory.is_dir():
        raise LobsterError(f"{directory} is not a folder")
    found = sorted(path for path in directory.iterdir() if path.name.endswith((".csv", ".csv.xz")))
    messages = [path for path in found if f"_message_{LEVELS}.csv" in path.name]
    books = [path for path in found if f"_orderbook_{LEVELS}.csv" in path.name]
    for kind, paths in (("message", messages), ("orderbook", books)):
        if len(paths) != 1:
            names = ", ".join(path.name for path in paths) or "none"
            raise LobsterError(f"{directory} must hold one *_{kind}_{LEVELS}.csv[.xz], found: {names}")
    files = Files(messages[0], books[0])
    if files.stem.replace("_message_", "_orderbook_") != files.books.name.removesuffix(".xz").removesuffix(".csv"):
        raise LobsterError(f"{files.messages.name} and {files.books.name} are for different days")
    return files


def _lines(path: Path) -> Iterator[str]:
    row = 0
    try:
        with lzma.open(path, "rt", encoding="ascii") if path.suffix == ".xz" else path.open(encoding="ascii") as file:
            while line := file.readline(LINE_BYTES_MAX):
                if not line.endswith("\n") and len(line) == LINE_BYTES_MAX:
                    raise LobsterError(f"{path.name} row {row}: longer than {LINE_BYTES_MAX} characters")
                yield line
                row += 1
    except (OSError, EOFError, lzma.LZMAError, UnicodeDecodeError) as error:
        raise LobsterError(f"{path.name} row {row}: cannot be read: {error}") from error


def _integers(path: Path, row: int, columns: Sequence[str], first_column: int, step: int = 1) -> list[int]:
    try:
        return list(map(int, columns))
    except ValueError:
        pass
    values = []  # slow path, to report the invalid column
    for column, text in zip(count(first_column, step), columns, strict=False):
        try:
            values.append(int(text))
        except ValueError:
            raise LobsterError(f"{path.name} row {row} column {column}: {text.strip()!r} is not an integer") from None
    return values


def _time_ns(path: Path, row: int, text: str) -> int:
    seconds, _, fraction = text.partition(".")
    decimal = seconds.isdecimal() and (fraction.isdecimal() or not fraction)
    if not decimal or len(seconds) > 6 or len(fraction) > 9:
        raise LobsterError(f"{path.name} row {row} column 0: {text!r} is not a time in seconds after midnight")
    return int(seconds) * 10**9 + int(fraction.ljust(9, "0"))


def read_messages(path: Path) -> list[Message]:
    """Read all order events from a LOBSTER message file. Raises LobsterError."""

    def flaw(column: int, value: object, what: str) -> LobsterError:
        return LobsterError(f"{path.name} row {row} column {column}: {value!r} {what}")

    messages: list[Message] = []
    before = 0
    for row, line in enumerate(_lines(path)):
        columns = line.split(",")
        if len(columns) != 6:
            raise LobsterError(f"{path.name} row {row}: {len(columns)} columns instead of 6")
        time_ns = _time_ns(path, row, columns[0])
        kind, order_id, size, price, direction = _integers(path, row, columns[1:], 1)
        if time_ns < before:
            raise flaw(0, columns[0], "is earlier than the previous row's time; rows must be in time order")
        if not NEW <= kind <= EXECUTED_HIDDEN:
            raise flaw(1, kind, "is not a LOBSTER event type of continuous trading (1 to 5)")
        if order_id < 0 or (order_id == 0) != (kind == EXECUTED_HIDDEN):
            raise flaw(
                2,
                order_id,
                f"is not an order id for event type {kind}: it must be 0 for a hidden execution, else positive",
            )
        if size <= 0:
            raise flaw(3, size, "is not a size; sizes must be positive")
        off_tick = price % PRICE_UNITS_PER_TICK and kind != EXECUTED_HIDDEN  # hidden orders trade at mid prices too
        if price <= 0 or off_tick:
            raise flaw(4, price, f"is not a positive multiple of {PRICE_UNITS_PER_TICK}")
        if direction not in (BUY, SELL):
            raise flaw(5, direction, "is not a direction; use 1 (buy) or -1 (sell)")
        before = time_ns
        messages.append(Message(time_ns, kind, order_id, size, price // PRICE_UNITS_PER_TICK, direction))
    return messages


def read_books(path: Path) -> Iterator[Book]:
    """Yield the rows of a LOBSTER order book file: the ten best price levels after each event. Raises LobsterError."""
    width = 4 * LEVELS
    asks = bids = _Side([], [], ())
    for row, line in enumerate(_lines(path)):
        columns = line.split(",")
        if len(columns) != width:
            raise LobsterError(f"{path.name} row {row}: {len(columns)} columns instead of {width}")
        columns[-1] = columns[-1].rstrip("\n")
        asks = _side(path, row, columns, SELL, asks)
        bids = _side(path, row, columns, BUY, bids)
        if asks.levels and bids.levels and asks.levels[0].price_ticks <= bids.levels[0].price_ticks:
            raise LobsterError(
                f"{path.name} row {row} column 2: the best bid {columns[2]} crosses the best ask {columns[0]}"
            )
        yield Book(asks.levels, bids.levels)


class _Side(NamedTuple):
    """The bids or the asks in one row of a LOBSTER order book file, both as raw text columns and as parsed price
    levels.
    """

    prices: list[str]
    sizes: list[str]
    levels: tuple[Level, ...]


def _side(path: Path, row: int, columns: list[str], side: int, before: _Side) -> _Side:
    """Parse the bids or the asks in one row of a LOBSTER order book file. If they are unchanged, as they usually are,
    return the previous row's result, `before`.
    """
    first = 0 if side == SELL else 2
    written = columns[first::4], columns[first + 1 :: 4]
    if written == before[:2]:
        return before
    prices, sizes = (_integers(path, row, part, first + n, 4) for n, part in enumerate(written))
    levels: list[Level] = []
    above = 0
    for column, price, size in zip(count(first, 4), prices, sizes, strict=False):
        if size == 0 and price == -side * EMPTY_PRICE:
            if any(sizes[len(levels) :]):
                raise LobsterError(
                    f"{path.name} row {row} column {column}: this price level is empty, but a deeper level has orders"
                )
            break
        if size <= 0:
            raise LobsterError(
                f"{path.name} row {row} column {column + 1}: {size} is not a size; sizes must be positive"
            )
        if price <= 0 or price % PRICE_UNITS_PER_TICK:
            raise LobsterError(
                f"{path.name} row {row} column {column}: {price} is not a positive multiple of {PRICE_UNITS_PER_TICK}"
            )
        if above and side * (price - above) >= 0:
            raise LobsterError(
                f"{path.name} row {row} column {column}: {price} is not worse than the level above, {above}; levels "
                "must be sorted best price first"
            )
        above = price
        levels.append(Level(price // PRICE_UNITS_PER_TICK, size))
    return _Side(*written, tuple(levels))
