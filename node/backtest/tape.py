"""One part of a market with a single contract, as columns. A backtest reads its ticks from them, and decodes only the
few snapshots that the exchange must see.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from node.exchange.commands import PlaySnapshot
from node.exchange.types import MONEY_SCALE
from node.playback.files import Moment


class Columns(msgspec.Struct, gc=False):
    """The recorded values after each moment. A quote is None if its side is empty."""

    times: list[int] = []
    lasts: list[float] = []  # 0 before the part's first trade
    bids: list[float | None] = []
    bid_lots: list[int] = []
    asks: list[float | None] = []
    ask_lots: list[int] = []
    interests: list[int] = []
    # Running totals, from the 0 before the first moment
    numbers: list[int] = []  # of the snapshots
    counts: list[int] = []  # of the trades
    volumes: list[int] = []
    turnovers: list[int] = []  # in ticks
    # One for each trade
    prices: list[int] = []
    lots: list[int] = []
    turns: list[int] = []  # the moments that may change the levels behind the shown ones, and the moments before them


def columns_of(moments: Sequence[Moment], tick_units: int) -> Columns:
    made = Columns(numbers=[0], counts=[0], volumes=[0], turnovers=[0])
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
        made.times.append(time_ns)
        made.lasts.append(last)
        made.interests.append(snapshot.open_interest)
        made.numbers.append(made.numbers[-1] + len(snapshots))
        made.counts.append(len(made.prices))
        made.volumes.append(volume)
        made.turnovers.append(turnover)
    made.turns = sorted(turns)
    return made


def _edges(snapshot: PlaySnapshot) -> tuple[int, int]:
    """Return the prices of the last shown bid and ask, or 0 for a side that has nothing behind them."""
    bids, asks, depth = snapshot.bids, snapshot.asks, snapshot.depth
    return bids[-1][0] if len(bids) >= depth else 0, asks[-1][0] if len(asks) >= depth else 0


class Tape(Sequence[Moment]):
    """A part's columns, and its moments, which are decoded on demand. The columns of a slice are still the part's."""

    def __init__(self, columns: Columns, encoded: list[msgspec.Raw], decode: Callable[[msgspec.Raw], Moment]) -> None:
        self.columns, self._encoded, self._decode = columns, encoded, decode

    def __len__(self) -> int:
        return len(self._encoded)

    def __getitem__(self, index: Any) -> Any:
        if type(index) is slice:
            return Tape(self.columns, self._encoded[index], self._decode)
        return self._decode(self._encoded[index])
