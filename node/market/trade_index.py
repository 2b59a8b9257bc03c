"""Keeps the recent trades of one exchange for lookups by trade id.

All but the newest are stored encoded, in blocks. As objects they would take four times the memory, and every snapshot
would have to visit and encode them again.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import chain, islice
from operator import attrgetter
from typing import Final

import msgspec

from node.exchange.events import TradeExecuted

BLOCK: Final = 128  # trades per block


class Fill(msgspec.Struct, gc=False, omit_defaults=True):
    """A trade with its log index and time. Closing an expired position is also recorded as a trade, with no
    counterparty.
    """

    trade: TradeExecuted
    time_ns: int
    log_index: int
    number: int = 0  # sequence number across all exchanges
    busted: bool = False  # an administrator has cancelled the trade


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Fill).decode
_split: Final = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode
_trade_id: Final = attrgetter("trade.trade_id")
_number: Final = attrgetter("number")


class _Block:
    """Consecutive trades as one MessagePack array, with their trade ids and sequence numbers."""

    __slots__ = ("data", "numbers", "trade_ids")

    def __init__(self, fills: Sequence[Fill]) -> None:
        self.data = _encode(fills)
        self.trade_ids = array("q", map(_trade_id, fills))
        self.numbers = array("q", map(_number, fills))


class TradeIndex:
    """The last `length_max` trades of one exchange. Trade ids must increase, but may have gaps."""

    def __init__(self, length_max: int) -> None:
        self._length_max = length_max
        self._blocks: deque[_Block] = deque()
        self._newest: list[Fill] = []  # not in a block yet

    def append(self, fill: Fill) -> None:
        self._newest.append(fill)
        if len(self._newest) == BLOCK:
            self._blocks.append(_Block(self._newest))
            self._newest = []
            if self._evicted() >= BLOCK:
                self._blocks.popleft()

    def find(self, trade_id: int) -> Fill | None:
        """Return the trade with this id, or None. The result may be a copy; use `mark_busted` to change it."""
        if (found := self._locate(trade_id)) is None:
            return None
        block, place = found
        return self._newest[place] if block is None else _decode(_split(block.data)[place])

    def mark_busted(self, instrument_id: str, trade_id: int) -> None:
        """Mark an instrument's trade as annulled, if it is still kept."""
        if (found := self._locate(trade_id)) is not None:
            block, place = found
            fills = self._newest if block is None else list(map(_decode, _split(block.data)))
            fills[place].busted |= fills[place].trade.instrument_id == instrument_id
            if block is not None:
                block.data = _encode(fills)

    def items(self) -> Iterator[tuple[int, Fill | msgspec.Raw]]:
        """Yield each trade's sequence number with the trade, which may already be encoded, oldest first."""
        encoded = chain.from_iterable(zip(block.numbers, _split(block.data), strict=True) for block in self._blocks)
        return islice(chain(encoded, ((fill.number, fill) for fill in self._newest)), self._evicted(), None)

    def _evicted(self) -> int:
        """Return how many of the stored trades exceed the limit. They are ignored until their whole block can go, so
        that all nodes know the same trades, wherever their blocks begin.
        """
        return max(0, len(self._blocks) * BLOCK + len(self._newest) - self._length_max)

    def _locate(self, trade_id: int) -> tuple[_Block | None, int] | None:
        """Return the block that holds a trade (None for the newest trades) and its position there, or None."""
        number = bisect_left(self._blocks, trade_id, key=lambda block: block.trade_ids[-1])
        block = self._blocks[number] if number < len(self._blocks) else None
        trade_ids = list(map(_trade_id, self._newest)) if block is None else block.trade_ids
        if trade_id not in trade_ids:
            return None
        place = trade_ids.index(trade_id)
        return (block, place) if number * BLOCK + place >= self._evicted() else None
