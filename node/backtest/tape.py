"""One part of a market with a single contract, as columns. A backtest reads its ticks from them, and decodes only the
few snapshots that the exchange must see.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Sequence
from compression import zstd
from typing import TYPE_CHECKING, Any

import msgspec

from node.exchange.commands import PlaySnapshot
from node.exchange.types import MONEY_SCALE
from node.prices.playback.files import Moment

if TYPE_CHECKING:
    Ints = array[int]
else:
    Ints = array  # loads without creating an object for each number


def _ints(*values: int) -> Ints:
    return array("q", values)


class Columns(msgspec.Struct, gc=False):
    """The recorded values after each moment. A quote is None if its side is empty."""

    times: Ints = msgspec.field(default_factory=_ints)
    lasts: list[float] = []  # 0 before the part's first trade
    bids: list[float | None] = []
    bid_lots: Ints = msgspec.field(default_factory=_ints)
    asks: list[float | None] = []
    ask_lots: Ints = msgspec.field(default_factory=_ints)
    interests: Ints = msgspec.field(default_factory=_ints)
    # Running totals, from the 0 before the first moment
    numbers: Ints = msgspec.field(default_factory=_ints)  # of the snapshots
    counts: Ints = msgspec.field(default_factory=_ints)  # of the trades
    volumes: Ints = msgspec.field(default_factory=_ints)
    turnovers: Ints = msgspec.field(default_factory=_ints)  # in ticks
    # One for each trade
    prices: Ints = msgspec.field(default_factory=_ints)
    lots: Ints = msgspec.field(default_factory=_ints)
    # The moments that may change the levels behind the shown ones, and the moments before them
    turns: Ints = msgspec.field(default_factory=_ints)
    moments: bytearray = bytearray()  # encoded one after the other
    offsets: Ints = msgspec.field(default_factory=_ints)  # of each in `moments`, and of the end

    def pack(self) -> bytes:
        return zstd.compress(msgspec.msgpack.encode(self, enc_hook=bytes), 1)

    @classmethod
    def unpack(cls, data: bytes) -> Columns:
        return msgspec.msgpack.decode(zstd.decompress(data), type=cls, dec_hook=lambda _, raw: array("q", raw))


def columns_of(moments: Sequence[Moment], tick_units: int) -> Columns:
    made = Columns(numbers=_ints(0), counts=_ints(0), volumes=_ints(0), turnovers=_ints(0), offsets=_ints(0))
    last, volume, turnover, edges = 0.0, 0, 0, (0, 0)
    turns: set[int] = set()
    for place, (time_ns, snapshots) in enumerate(moments):
        for snapshot in snapshots:
            before, edges = edges, _edges(snapshot)
            still = before == edges and 0 not in edges
            for price, lots, _ in snapshot.trades:
                made.prices.append(price)
                made.lots.append(lots)
                last, volume, turnover = price * tick_units / MONEY_SCALE, volume + lots, turnover + price * lots
                still = still and edges[0] <= price <= edges[1]
            if not still:
                turns.update((max(place - 1, 0), place))
        for levels, prices, sizes in (
            (snapshot.bids, made.bids, made.bid_lots),
            (snapshot.asks, made.asks, made.ask_lots),
        ):
            prices.append(levels[0][0] * tick_units / MONEY_SCALE if levels else None)
            sizes.append(levels[0][1] if levels else 0)
        made.moments += msgspec.msgpack.encode((time_ns, snapshots))
        made.offsets.append(len(made.moments))
        made.times.append(time_ns)
        made.lasts.append(last)
        made.interests.append(snapshot.open_interest)
        made.numbers.append(made.numbers[-1] + len(snapshots))
        made.counts.append(len(made.prices))
        made.volumes.append(volume)
        made.turnovers.append(turnover)
    made.turns.extend(sorted(turns))
    return made


def _edges(snapshot: PlaySnapshot) -> tuple[int, int]:
    """Return the prices of the last shown bid and ask, or 0 for a side that has nothing behind them."""
    bids, asks, depth = snapshot.bids, snapshot.asks, snapshot.depth
    return bids[-1][0] if len(bids) >= depth else 0, asks[-1][0] if len(asks) >= depth else 0


class Tape(Sequence[Moment]):
    """A part's columns, and its moments, which are decoded on demand. The columns of a slice are still the part's."""

    def __init__(self, columns: Columns, places: range, decode: Callable[[bytearray], Moment]) -> None:
        self.columns, self._places, self._decode = columns, places, decode

    def __len__(self) -> int:
        return len(self._places)

    def __getitem__(self, index: Any) -> Any:
        if type(index) is slice:
            return Tape(self.columns, self._places[index], self._decode)
        place, offsets = self._places[index], self.columns.offsets
        return self._decode(self.columns.moments[offsets[place] : offsets[place + 1]])
