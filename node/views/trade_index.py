"""Keeps the recent trades of one exchange for lookups by trade id.

This list is long, so its blocks are encoded as soon as they are full. As objects they would take four times the memory
while they wait to be packed. This module is compiled (`node.host.native`).
"""

from __future__ import annotations

from bisect import bisect_left
from operator import attrgetter
from typing import Any, Final

import msgspec

from node.views.fill import Fill
from node.views.trade_list import Block, Packer, TradeList

BLOCK: Final = 128  # trades per block

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Fill).decode
_split: Final = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode
_TRADE_ID: Final[Any] = attrgetter("trade.trade_id")
_LAST_TRADE_ID: Final[Any] = attrgetter("last_trade_id")


class TradeIndex(TradeList):
    """The last `length_max` trades of one exchange. Trade ids must increase, but may have gaps."""

    def __init__(self, length_max: int, packer: Packer | None = None) -> None:
        super().__init__(length_max, packer)
        self._block_length = BLOCK

    def find(self, trade_id: int) -> Fill | None:
        """Return the trade with this id, or None. The result may be a copy; use `mark_busted` to change it."""
        number = bisect_left(self._blocks, trade_id, key=_LAST_TRADE_ID)
        if number < len(self._blocks):
            encoded = _split(self._blocks[number].encoded())
            position = bisect_left(encoded, trade_id, key=_decode_trade_id)
            fill = _decode(encoded[position])
        else:
            position = bisect_left(self._newest, trade_id, key=_TRADE_ID)
            if position == len(self._newest):
                return None
            fill = self._newest[position]
        if fill.trade.trade_id != trade_id or number * BLOCK + position < self._evicted():
            return None
        return fill

    def _blocks_to_search(self, trade_id: int) -> list[Block]:
        number = bisect_left(self._blocks, trade_id, key=_LAST_TRADE_ID)
        return self._blocks[number : number + 1]

    def _hold(self, block: Block, fills: list[Fill]) -> None:
        block.data = _encode(fills)


def _decode_trade_id(encoded: Any) -> int:
    return _decode(encoded).trade.trade_id
