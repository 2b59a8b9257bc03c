"""Keeps the last trades of one instrument, account or exchange in compressed blocks.

A block is packed once it is full and a minute old. It then takes a fraction of the memory of its objects, and a
snapshot copies it as it is. A busy list drops its blocks sooner than that, and so never pays for packing them.

This module is compiled (`node.host.native`).
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterator
from compression import zstd
from itertools import chain, islice
from typing import Any, Final

import msgspec

from node.views.fill import Fill, FillNumber, PackedList

BLOCK_LENGTH: Final = 64
PACK_AFTER_NS: Final = 60 * 10**9

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(list[Fill]).decode
_decode_numbers: Final = msgspec.msgpack.Decoder(list[FillNumber]).decode
_split: Final = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode


class Block:
    """Consecutive trades: either objects, or a MessagePack array in `data`, which is compressed if `is_packed`."""

    __slots__ = ("data", "is_packed", "last_trade_id", "length", "objects")

    def __init__(self, length: int, last_trade_id: int) -> None:
        self.length = length
        self.last_trade_id = last_trade_id
        self.objects: list[Fill] | None = None
        self.data = b""
        self.is_packed = False

    def encoded(self) -> bytes:
        if self.objects is not None:
            return _encode(self.objects)
        if self.is_packed:
            return zstd.decompress(self.data)
        return self.data

    def fills(self) -> list[Fill]:
        if self.objects is not None:
            return self.objects
        return _decode(self.encoded())

    def items(self) -> Iterator[tuple[int, Any]]:
        if self.objects is not None:
            return _numbered(self.objects, self.objects)
        encoded = self.encoded()
        return _numbered(_decode_numbers(encoded), _split(encoded))


class Packer:
    """Packs the blocks of many lists, in the order in which they became full."""

    def __init__(self) -> None:
        self.packed_bytes = 0  # of the blocks that are still in use
        self._waiting: Any = OrderedDict()  # block -> the time of its last trade
        self._compressor = zstd.ZstdCompressor(level=1)

    def add(self, block: Block, time_ns: int) -> None:
        self._waiting[block] = time_ns

    def remove(self, block: Block) -> None:
        if block.is_packed:
            self.packed_bytes -= len(block.data)
        else:
            del self._waiting[block]

    def pack_due(self, time_ns: int, blocks_max: int) -> None:
        for _ in range(min(blocks_max, len(self._waiting))):
            block = next(iter(self._waiting))
            if abs(time_ns - self._waiting[block]) < PACK_AFTER_NS:  # the clock of a playback can go back
                return
            self.pack(block, block.encoded())

    def pack_all(self) -> None:
        for block in list(self._waiting):
            self.pack(block, block.encoded())

    def pack(self, block: Block, encoded: bytes) -> None:
        self.remove(block)
        self.store(block, self.compress(encoded))

    def store(self, block: Block, compressed: bytes) -> None:
        block.objects = None
        block.data = compressed
        block.is_packed = True
        self.packed_bytes += len(compressed)

    def compress(self, encoded: bytes) -> bytes:
        # One call with FLUSH_FRAME puts the size in the frame's header. Nodes of 0.20.0 cannot read a frame without it.
        return self._compressor.compress(encoded, zstd.ZstdCompressor.FLUSH_FRAME)


class TradeList:
    """The last `length_max` trades, oldest first. Readers may get copies; use `mark_busted` to change a trade.

    Older trades are ignored until their whole block can go. All nodes therefore know the same trades, wherever their
    blocks begin.
    """

    def __init__(self, length_max: int, packer: Packer | None = None) -> None:
        self.length_max = length_max
        self._packer = packer or Packer()
        self._block_length = BLOCK_LENGTH
        self._blocks: list[Block] = []
        self._in_blocks = 0  # the number of their trades
        self._newest: list[Fill] = []  # not in a block yet

    def __len__(self) -> int:
        return min(self.length_max, self._in_blocks + len(self._newest))

    def __iter__(self) -> Iterator[Fill]:
        older = chain.from_iterable(map(_oldest_first, self._blocks))
        return islice(chain(older, self._newest), self._evicted(), None)

    def __reversed__(self) -> Iterator[Fill]:
        older = chain.from_iterable(map(_newest_first, reversed(self._blocks)))
        return islice(chain(reversed(self._newest), older), self.length_max)

    def items(self) -> Iterator[tuple[int, Any]]:
        """Yield each trade's sequence number with the trade, which may already be encoded, oldest first."""
        older = chain.from_iterable(map(_items, self._blocks))
        return islice(chain(older, _numbered(self._newest, self._newest)), self._evicted(), None)

    def append(self, fill: Fill) -> None:
        if len(self._newest) >= self._block_length:
            self._close_block()
        self._newest.append(fill)

    def shorten(self, length_max: int) -> None:
        """Lower the limit of a list that will get no more trades."""
        self.length_max = length_max
        if self._newest:
            self._close_block()

    def clear(self) -> None:
        for block in self._blocks:
            self._packer.remove(block)
        self._blocks = []
        self._in_blocks = 0
        self._newest = []

    def mark_busted(self, instrument_id: str, trade_id: int) -> None:
        """Mark an instrument's trade as busted, if it is still kept."""
        if _mark(self._newest, instrument_id, trade_id):
            return
        for block in self._blocks_to_search(trade_id):
            fills = block.fills()
            if _mark(fills, instrument_id, trade_id):
                self._packer.pack(block, _encode(fills))
                return

    def packed(self, kind: int, key: str) -> PackedList:
        """Return the list as a snapshot stores it."""
        blocks: list[Any] = []
        for block in self._blocks:
            data = block.data
            if not block.is_packed:
                data = self._packer.compress(block.encoded())
            blocks.append((block.length, block.last_trade_id, data))
        return PackedList(kind, key, self.length_max, blocks, self._newest)

    def restore(self, packed: PackedList) -> None:
        """Load the result of `packed` into this empty list."""
        self.length_max = packed.length_max
        self._newest = packed.newest
        for length, last_trade_id, data in packed.blocks:
            block = Block(length, last_trade_id)
            self._packer.store(block, data)
            self._blocks.append(block)
            self._in_blocks += block.length

    def _blocks_to_search(self, trade_id: int) -> list[Block]:
        return self._blocks[::-1]

    def _hold(self, block: Block, fills: list[Fill]) -> None:
        """Put trades into a new block, in the form in which they wait to be packed."""
        block.objects = fills

    def _close_block(self) -> None:
        last = self._newest[-1]
        block = Block(len(self._newest), last.trade.trade_id)
        self._hold(block, self._newest)
        self._newest = []
        self._blocks.append(block)
        self._in_blocks += block.length
        self._packer.add(block, last.time_ns)
        while self._in_blocks - self._blocks[0].length >= self.length_max:
            oldest = self._blocks.pop(0)
            self._in_blocks -= oldest.length
            self._packer.remove(oldest)

    def _evicted(self) -> int:
        """Return how many of the stored trades exceed the limit."""
        return max(0, self._in_blocks + len(self._newest) - self.length_max)


def _oldest_first(block: Block) -> list[Fill]:
    return block.fills()


def _newest_first(block: Block) -> list[Fill]:
    return block.fills()[::-1]


def _items(block: Block) -> Iterator[tuple[int, Any]]:
    return block.items()


def _numbered(fills: list[Any], values: list[Any]) -> Iterator[tuple[int, Any]]:
    return zip([fill.number for fill in fills], values, strict=True)


def _mark(fills: list[Fill], instrument_id: str, trade_id: int) -> bool:
    for fill in fills:
        if fill.trade.trade_id == trade_id and fill.trade.instrument_id == instrument_id:
            fill.busted = True
            return True
    return False
