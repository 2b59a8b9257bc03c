"""One contract in a backtest: its ticks, its trades, and the shortcut that leaves its book alone.

While the strategy has neither an order nor an impact in a book, a snapshot cannot fill anything, and the best prices
are the snapshot's. `Feed.skim` then updates only the day's statistics. `Feed.catch_up` restores the whole book before
anything reads it. tests/node/backtest/test_shortcuts.py shows that the results equal those of the full path.
"""

from __future__ import annotations

from collections.abc import Sequence

from api.client.strategy.records import Tick
from api.client.strategy.trader import Watch
from node.backtest.bars import Bars
from node.exchange.codes import CONTINUOUS
from node.exchange.commands import PlaySnapshot
from node.exchange.contracts.instruments import Instrument
from node.exchange.markets.snapshot_orders import FILLED_LEVELS, KEPT_TICKS
from node.exchange.types import MONEY_SCALE
from node.recordings.model import Level, Trade


class Feed:
    """A contract of the recording. `watch` is set if the strategy trades it."""

    __slots__ = ("bars", "instrument", "open_interest", "ordered", "quiet", "skimmed", "trades", "watch")

    def __init__(self, instrument: Instrument) -> None:
        self.instrument = instrument
        self.watch: Watch | None = None
        self.bars = Bars(instrument)
        self.trades: list[Trade] = []  # of the current minute
        self.open_interest = 0  # after the last of them
        self.ordered = False  # the strategy has a live order in the book
        self.quiet = False  # snapshots may be skimmed
        self.skimmed: list[PlaySnapshot] = []  # those that the book has not seen

    def review(self) -> None:
        """Decide whether the next snapshots may be skimmed. A cancelled order can leave two of the market's orders at
        one price, and those trade separately.
        """
        played = self.instrument.played
        self.quiet = (
            not self.ordered
            and played is not None
            and self.instrument.phase == CONTINUOUS
            and not (played.bids.taken or played.asks.taken)
            and self.instrument.book.bids.count == len(played.bids.queues)
            and self.instrument.book.asks.count == len(played.asks.queues)
        )

    def skim(self, snapshot: PlaySnapshot) -> None:
        """Record a snapshot's trades and open interest, without touching the book."""
        instrument = self.instrument
        played = instrument.played
        assert played is not None
        self.skimmed.append(snapshot)
        instrument.open_interest += snapshot.open_interest - played.open_interest
        played.open_interest = snapshot.open_interest
        if trades := snapshot.trades:
            for price, lots, _ in trades:
                instrument.record_trade(price, lots)
                instrument.market_volume += lots
            instrument.venue.trade_count += len(trades)
            played.price_ticks = price
            self.trades += trades
            self.open_interest = instrument.open_interest

    def catch_up(self, now_ns: int) -> None:
        """Make the book what the skimmed snapshots would have left."""
        instrument, played = self.instrument, self.instrument.played
        if not self.skimmed or played is None:
            return
        limits = range(instrument.lower_limit_ticks, instrument.upper_limit_ticks + 1)
        for side in (played.bids, played.asks):
            before = {key: side.lots(key) for key in side.queues}
            after = _levels_after(dict(before), side.direction, self.skimmed, limits)
            for key in sorted(before.keys() | after.keys()):
                missing = after.get(key, 0) - before.get(key, 0)
                if missing > 0:
                    played.add(side.direction, side.direction * key, missing, now_ns)
                elif missing:
                    played.remove(side, key, -missing)
        played.number += len(self.skimmed)
        self.skimmed.clear()

    def tick(self, now_ns: int) -> Tick:
        instrument = self.instrument
        bids: Sequence[tuple[int, ...]]
        asks: Sequence[tuple[int, ...]]
        if self.skimmed:
            snapshot = self.skimmed[-1]
            bids, asks = snapshot.bids, snapshot.asks
        else:
            bid, ask = instrument.book.best(1), instrument.book.best(-1)
            bids = () if bid is None else ((bid.price_ticks, bid.volume),)
            asks = () if ask is None else ((ask.price_ticks, ask.volume),)
        unit, volume = instrument.tick_units, instrument.day_volume
        return Tick(
            instrument.instrument_id,
            now_ns,
            instrument.last_ticks * unit / MONEY_SCALE,
            bids[0][0] * unit / MONEY_SCALE if bids else None,
            bids[0][1] if bids else 0,
            asks[0][0] * unit / MONEY_SCALE if asks else None,
            asks[0][1] if asks else 0,
            instrument.day_high_ticks * unit / MONEY_SCALE if volume else None,
            instrument.day_low_ticks * unit / MONEY_SCALE if volume else None,
            volume,
            instrument.day_turnover_ticks * instrument.tick_value / MONEY_SCALE,
            instrument.open_interest,
        )


def _levels_after(
    behind: dict[int, int], direction: int, snapshots: Sequence[PlaySnapshot], limits: range
) -> dict[int, int]:
    """Return the lots on one side of a book without users after these snapshots. Keys are direction × price.

    The levels that a snapshot shows replace all earlier ones, so only those `behind` its last level have a history.
    """
    shown: list[Level] = []
    edge = 0  # the key of the last shown level; 0 if the side has nothing behind it
    for snapshot in snapshots:
        levels = snapshot.bids if direction > 0 else snapshot.asks
        new_edge = direction * levels[-1][0] if len(levels) >= snapshot.depth else 0
        if edge and new_edge == edge:
            for trade in snapshot.trades:
                if direction * trade[0] < edge:
                    break
            else:
                shown = levels
                continue
        for price, lots in shown:
            behind[direction * price] = lots
        end = new_edge  # the levels from this key on are replaced or traded through
        for price, lots, taker in snapshot.trades:
            key = direction * price
            if key < end:
                end = key + 1
                behind[key] = 0 if taker == direction else behind.get(key, 0) - lots
        shown, edge = levels, new_edge
        behind = {key: lots for key, lots in behind.items() if edge - KEPT_TICKS <= key < end and lots > 0 and edge}
        if edge and snapshot.filler_lots:
            for key in range(edge - FILLED_LEVELS + len(levels), edge):
                if key not in behind and direction * key in limits:
                    behind[key] = snapshot.filler_lots
    return behind | {direction * price: lots for price, lots in shown}
