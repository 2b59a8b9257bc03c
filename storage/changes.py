"""The rows of the change feed, and their JSON.

A change is a row of one of `TABLES`. The node's tail and the query worker both build their pages with this module, so a
change has the same bytes wherever it was read.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from decimal import Decimal
from operator import attrgetter
from typing import Any, Final, NamedTuple

import msgspec

from storage import history, keys
from storage.row_blocks import BLOCK_START, decode_block
from storage.schema import DAY_BYTES, MALFORMED, SCALE, Column, Kind, Table

TABLES: Final = (
    history.ORDERS,
    history.FILLS,
    history.FUNDS,
    history.ORDER_FEES,
    history.POSITIONS,
    history.STATEMENTS,
    history.SETTLEMENTS,
    history.CORRECTIONS,
    history.MARKET_CORRECTIONS,
    history.ACCOUNTS,
    history.USERS,
    history.CONDITIONALS,
    history.NOTICES,
)
BY_NUMBER: Final = {table.number: table for table in TABLES}
ROWS_PER_PIECE: Final = 512
STORED_ROW_BYTES: Final = 100  # about the size of a row in a row block

Stored = tuple[bytes, bytes]  # a key and a value of the storage engine
Selection = Mapping[str, list[str] | None]  # table -> the accounts whose rows are wanted, or None for all rows
Change = Any  # a Struct with the columns of its table

_UNIT: Final = Decimal(1) / SCALE
_LOG_ORDER: Final = attrgetter("log_index", "seq")
_encode: Final = msgspec.json.Encoder(decimal_format="number").encode
_STRUCTS: Final = {
    table: msgspec.defstruct(table.name, table.names, tag_field="table", tag=table.name, gc=False) for table in TABLES
}


class Entry(NamedTuple):
    """A log entry that has at least one change. Cursors name only such entries, so the history can verify them."""

    log_index: int
    time_ns: int


START: Final = Entry(0, 0)  # before the first change


def entry_of(stored: Stored) -> Entry:
    """Return the log entry that wrote a stored value. Raises UnreadableRow."""
    key, value = stored
    if value[:2] == BLOCK_START:
        try:
            block = decode_block(value)  # leaves its many rows encoded
        except MALFORMED as error:
            raise BY_NUMBER[key[0]].unreadable(error) from error
        return Entry(block.log_index, block.timestamp)
    _, index, _, time_ns, *_ = BY_NUMBER[key[0]].decode(value)[0]
    return Entry(index, time_ns)


def index_of(stored: Stored) -> int:
    return keys.tail_of(stored[0])[0]


def estimate_rows(value: bytes) -> int:
    """Estimate the number of rows in a stored value without decoding it."""
    return max(1, len(value) // STORED_ROW_BYTES)


def account_of(key: bytes) -> bytes:
    """Return the account in a key of an account's table, as `keys.text` encodes it."""
    return key[DAY_BYTES : -keys.TAIL_BYTES]


def from_stored(stored: Iterable[Stored]) -> list[Change]:
    """Decode stored values into changes, in no particular order. Raises UnreadableRow."""
    by_table: defaultdict[int, list[bytes]] = defaultdict(list)
    for key, value in stored:
        by_table[key[0]].append(value)
    changes: list[Change] = []
    for number, values in by_table.items():
        table = BY_NUMBER[number]
        try:
            changes += _from_values(table, values)
        except MALFORMED as error:
            raise table.unreadable(error) from error
    return changes


def _from_values(table: Table, values: Sequence[bytes]) -> list[Change]:
    blocks = []
    rows = []
    for value in values:
        if value[:2] == BLOCK_START:
            blocks.append(decode_block(value))
        else:
            rows += table.decode(value)
    rows += table.complete([row for block in blocks for row in block.whole_rows])
    changes = from_columns(table, list(zip(*rows, strict=True))) if rows else []
    if blocks:
        changes += from_columns(table, table.columns_of(blocks))
    return changes


def from_columns(table: Table, columns: Sequence[Sequence[Any]]) -> list[Change]:
    """Build changes from the stored values of each column. A code may be given by its number or its name."""
    converted = [convert(values) for convert, values in zip(_CONVERTERS[table], columns, strict=True)]
    return list(map(_STRUCTS[table], *converted, strict=False))


class _CodeNames(dict[Any, str | None]):
    def __missing__(self, code: object) -> str | None:
        """Show an unknown code, which a rejected order may have, as SQL does."""
        return None if code is None else str(code)


def _converter(column: Column) -> Callable[[Sequence[Any]], Iterable[Any]]:
    if column.kind is Kind.CODE:
        names = _CodeNames(column.codes)
        return lambda codes: map(names.__getitem__, codes)
    return _decimals if column.kind in (Kind.PRICE, Kind.MONEY) else iter


def _decimals(values: Sequence[int | None]) -> Iterable[Decimal | None]:
    distinct = {units: None if units is None else _UNIT * units for units in set(values)}
    return map(distinct.__getitem__, values)


_CONVERTERS: Final = {table: [_converter(column) for column in table.columns] for table in TABLES}


def keep_first_entries(changes: list[Change], rows: int) -> bool:
    """Sort changes into commit order, and keep the fewest whole entries that have `rows` of them. Return True if any
    were dropped.
    """
    changes.sort(key=_LOG_ORDER)
    end = rows
    while end < len(changes) and changes[end].log_index == changes[rows - 1].log_index:
        end += 1
    is_cut = end < len(changes)
    del changes[end:]
    return is_cut


def encode(changes: Sequence[Change]) -> list[bytes]:
    """Encode changes as JSON objects. Each piece has several, with commas between them."""
    starts = range(0, len(changes), ROWS_PER_PIECE)
    return [_encode(changes[start : start + ROWS_PER_PIECE])[1:-1] for start in starts]
