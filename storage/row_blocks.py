"""Row blocks: a compact encoding for the rows that one log entry adds to one table for one account or instrument.

A block is a MessagePack array:

    format            -1, where a row has its schema version
    shared columns    trading day, log index, timestamp, and the account or instrument of the key
    records           bytes: one record of little-endian integers per row, as the table's `Layout` describes it
    instruments       one id for each record whose field `NEW_INSTRUMENT` is 1; other records have the previous one's
    client order ids  one per record
    whole rows        rare rows that do not fit a record, such as rejected orders, in their ordinary encoding

The records of `trades` have no instruments or client order ids. The sequence numbers give the order of all rows.

Because records have a fixed size, compiled code writes them without creating Python objects, and
`storage.queries.decoding` cuts each column out of many blocks at once.
"""

from __future__ import annotations

import struct
from collections.abc import Collection, Mapping, Sequence
from itertools import accumulate, chain, repeat
from typing import Any, Final

import msgspec

FORMAT: Final = -1
BLOCK_START: Final = b"\x99\xff"  # an array of nine items that starts with `FORMAT`
NEW_INSTRUMENT: Final = "new_instrument"


class Block(msgspec.Struct, array_like=True, tag=FORMAT, gc=False):
    """A row block whose records are still encoded."""

    trading_day: int
    log_index: int
    timestamp: int
    name: str
    records: bytes
    instruments: list[str]
    client_order_ids: list[str]
    whole_rows: list[list[Any]]  # each starts with its schema version


decode_block: Final = msgspec.msgpack.Decoder(Block).decode


class Layout:
    """The record format of one table's row blocks. A layout never changes; a new one needs a new `FORMAT`.

    `name` is the column of the block's account or instrument. `fields` gives each field of a record its size in bytes.
    In the fields named by `nullable`, 0 stands for null. A column that the layout lacks has its default.
    """

    def __init__(self, name: str, fields: Mapping[str, int], nullable: Collection[str] = ()) -> None:
        self.name = name
        self.fields = dict(fields)
        self.nullable = frozenset(nullable)
        self.has_orders = NEW_INSTRUMENT in fields
        self._record = struct.Struct("<" + "".join({1: "b", 4: "i", 8: "q"}[size] for size in fields.values()))
        self.size = self._record.size
        self.offsets = dict(zip(fields, accumulate(fields.values(), initial=0), strict=False))

    def count(self, block: Block) -> int:
        """Return the number of records in a block. Raises ValueError if the block's parts do not match."""
        count, extra = divmod(len(block.records), self.size)
        if extra or not count:
            raise ValueError(f"a block has {len(block.records)} bytes of records; one record has {self.size}")
        if self.has_orders:
            flags = block.records[self.offsets[NEW_INSTRUMENT] :: self.size]
            if not flags[0] or sum(flags) != len(block.instruments) or len(block.client_order_ids) != count:
                raise ValueError("the instruments or client order ids of a block do not match its records")
        return count

    def rows(self, block: Block, defaults: Mapping[str, Any]) -> list[list[Any]]:
        """Return the column values of each record in a block. `defaults` has all columns of the table, in order. Raises
        ValueError.
        """
        return list(map(list, zip(*self.columns([block], defaults), strict=True)))

    def columns(self, blocks: Sequence[Block], defaults: Mapping[str, Any]) -> list[Sequence[Any]]:
        """Return the values of each column in the records of one or more blocks, as `rows` does by row."""
        counts = list(map(self.count, blocks))
        records = self._record.iter_unpack(b"".join([block.records for block in blocks]))
        columns: dict[str, Sequence[Any]] = dict(zip(self.fields, zip(*records, strict=True), strict=True))
        for name in self.nullable:
            columns[name] = [value or None for value in columns[name]]
        if self.has_orders:
            instruments = [name for block in blocks for name in block.instruments]
            columns["instrument_id"] = [instruments[number - 1] for number in accumulate(columns[NEW_INSTRUMENT])]
            columns["client_order_id"] = [name for block in blocks for name in block.client_order_ids]
        shared = [(block.trading_day, block.log_index, block.timestamp, block.name) for block in blocks]
        by_column = zip(*chain.from_iterable(map(repeat, shared, counts, strict=False)), strict=True)
        columns.update(zip(("trading_day", "log_index", "timestamp", self.name), by_column, strict=True))
        total = sum(counts)
        return [columns.get(name) or [value] * total for name, value in defaults.items()]
