"""One contract in a backtest: its ticks, its trades, and the shortcut that leaves its book alone.

While the strategy has no impact in a book and no order within a snapshot's reach, that snapshot cannot fill anything,
and the best prices are its own. `Feed.skim` then updates only the day's statistics, and `Feed.catch_up` restores the
book before anything reads it. tests/node/backtest/test_shortcuts.py shows that this changes no result.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from itertools import repeat
from typing import Final

from node.backtest.bars import Bars
from node.backtest.markets import with_lists
from node.backtest.tape import Columns, Tape
from node.exchange.codes import CONTINUOUS
from node.exchange.commands import PlaySnapshot
from node.exchange.contracts.instruments import Instrument
from node.exchange.markets.snapshot_orders import FILLED_LEVELS, KEPT_TICKS
from node.exchange.types import MONEY_SCALE, PRICE_TICKS_MAX
from node.recordings.model import Level
from qaexchange.strategy.host import Watch
from qaexchange.strategy.records import Tick, before_first_trade

STRIDE: Final = 4  # `_relevant` looks at one of this many snapshots


class Feed:
    """A contract of the recording. `watch` is set if the strategy trades it."""

    __slots__ = ("bars", "bounds", "instrument", "lots", "open_interest", "prices", "quiet", "skimmed", "watch")

    def __init__(self, instrument: Instrument) -> None:
        self.instrument = instrument
        self.watch: Watch | None = None
        self.bars = Bars(instrument)
        self.prices: list[int] = []  # of the current minute's trades
        self.lots: list[int] = []
        self.open_interest = 0  # after the last of them
        self.quiet = False  # snapshots may be skimmed
        self.bounds: list[tuple[int, int, int]] = []  # direction, and the range of keys for a side's last shown level
        self.skimmed: list[PlaySnapshot] = []  # those that the book has not seen

    def review(self) -> None:
        """Decide whether snapshots may be skimmed, after the book has changed.

        The order of a queue matters if it has an order of the strategy, or two of the market's, which a cancel can
        leave. Such a level must be neither shown, nor traded, nor dropped for lying too far behind.
        """
        instrument, played = self.instrument, self.instrument.played
        self.quiet = False
        if played is None or played.bids.taken or played.asks.taken or instrument.phase != CONTINUOUS:
            return
        if not played.is_quoting:  # the next snapshot reopens the market
            return
        self.bounds = []
        for side, market in ((instrument.book.bids, played.bids), (instrument.book.asks, played.asks)):
            if side.count != len(queues := market.queues):
                if side.levels[top := side.keys[-1]].count > 1 or top not in queues:
                    return  # the next snapshot will almost certainly show this level
                keys = [key for key, level in side.levels.items() if level.count > 1 or key not in queues]
                deepest = min([key for key in keys if key in queues], default=PRICE_TICKS_MAX)
                self.bounds.append((side.direction, max(keys), deepest + KEPT_TICKS))
        self.quiet = True

    def skim(self, snapshot: PlaySnapshot) -> bool:
        """Record a snapshot's trades and open interest without touching the book, or return False if that would not
        be exact.
        """
        for direction, best, farthest in self.bounds:
            levels = snapshot.bids if direction > 0 else snapshot.asks
            if len(levels) < snapshot.depth or not best < direction * levels[-1][0] <= farthest:
                return False
            for trade in snapshot.trades:
                if direction * trade[0] <= best:
                    return False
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
                self.prices.append(price)
                self.lots.append(lots)
            instrument.venue.trade_count += len(trades)
            played.price_ticks = price
            self.open_interest = instrument.open_interest
        return True

    def skim_all(self, tape: Tape, first: int, last: int) -> None:
        """Skim the moments from `first` to before `last` at once. There must be no `bounds`."""
        instrument, played, columns = self.instrument, self.instrument.played, tape.columns
        assert played is not None
        counts, turns = columns.counts, columns.turns
        own_interest = instrument.open_interest - played.open_interest
        played.open_interest = columns.interests[last - 1]
        instrument.open_interest = own_interest + played.open_interest
        if prices := columns.prices[counts[first] : counts[last]].tolist():
            volume = columns.volumes[last] - columns.volumes[first]
            for price in (min(prices), max(prices), prices[-1]):
                instrument.record_trade(price, 0)
            instrument.day_volume += volume
            instrument.market_volume += volume
            instrument.day_turnover_ticks += columns.turnovers[last] - columns.turnovers[first]
            instrument.venue.trade_count += len(prices)
            played.price_ticks = price
            self.prices += prices
            self.lots += columns.lots[counts[first] : counts[last]]
            self.open_interest = own_interest + columns.interests[bisect_left(counts, counts[last]) - 1]
        places = sorted({first, *turns[bisect_left(turns, first) : bisect_left(turns, last)], last - 1})
        kept = [snapshot for place in places for snapshot in tape[place][1]]
        self.skimmed += kept
        played.number += columns.numbers[last] - columns.numbers[first] - len(kept)  # `catch_up` counts those

    def catch_up(self, now_ns: int) -> None:
        """Make the book what the skimmed snapshots would have left."""
        instrument, played = self.instrument, self.instrument.played
        if not self.skimmed or played is None:
            return
        limits = range(instrument.lower_limit_ticks, instrument.upper_limit_ticks + 1)
        for side in (played.bids, played.asks):
            before = {key: side.lots(key) for key in side.queues}
            after = _levels_after(dict(before), side.direction, _relevant(self.skimmed, side.direction), limits)
            for key in sorted(before.keys() | after.keys()):
                missing = after.get(key, 0) - before.get(key, 0)
                if missing > 0:
                    played.add(side.direction, side.direction * key, missing, now_ns)
                elif missing:
                    played.remove(side, key, -missing)
        if instrument.rules.bounds_prices:
            for snapshot in _since_both_sides(self.skimmed):
                played.is_quoting = played.follow_range(with_lists(snapshot))
        else:
            last = self.skimmed[-1]
            played.is_quoting = bool(last.bids or last.asks or last.trades)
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
        tick = Tick(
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
        return tick if volume else before_first_trade(tick, instrument.pre_close_ticks * unit / MONEY_SCALE)

    def ticks(self, columns: Columns, first: int, last: int) -> Iterator[Tick]:
        """Return the ticks that the moments from `first` to before `last` would give if they were skimmed. They end
        before a new high or low, and there are none while the last price is that of the strategy's own trade.
        """
        instrument, played, now, counts = self.instrument, self.instrument.played, self.tick(0), columns.counts
        assert played is not None
        if counts[first] == counts[first + 1] and columns.lasts[first] != now.last_price:
            return iter(())
        prices = columns.prices[counts[first] : counts[last]].tolist()
        low, high = instrument.day_low_ticks, instrument.day_high_ticks
        if prices and not low <= min(prices) <= max(prices) <= high:
            outside = next(place for place, price in enumerate(prices, counts[first]) if not low <= price <= high)
            last = bisect_right(counts, outside) - 1
        rows, totals, value = slice(first, last), slice(first + 1, last + 1), instrument.tick_value
        volume = instrument.day_volume - columns.volumes[first]
        turnover = instrument.day_turnover_ticks - columns.turnovers[first]
        interest = instrument.open_interest - played.open_interest
        return map(
            Tick, repeat(now.instrument_id), columns.times[rows], columns.lasts[rows], columns.bids[rows],
            columns.bid_lots[rows], columns.asks[rows], columns.ask_lots[rows], repeat(now.high), repeat(now.low),
            [volume + one for one in columns.volumes[totals]],
            [(turnover + one) * value / MONEY_SCALE for one in columns.turnovers[totals]],
            [interest + one for one in columns.interests[rows]],
        )  # fmt: skip


def _since_both_sides(snapshots: Sequence[PlaySnapshot]) -> Sequence[PlaySnapshot]:
    """Return the last snapshots, which alone decide the price bound. A side without quotes keeps an earlier edge."""
    for place in range(len(snapshots) - 1, 0, -1):
        if snapshots[place].bids and snapshots[place].asks:
            return snapshots[place:]
    return snapshots


def _relevant(snapshots: Sequence[PlaySnapshot], direction: int) -> Sequence[PlaySnapshot]:
    """Return the last snapshots, which alone decide one side of the book. A level's history survives a snapshot only
    within `KEPT_TICKS` behind its last shown level, so no history survives a move of that many ticks.
    """
    least, most = PRICE_TICKS_MAX, -PRICE_TICKS_MAX
    for place in range(len(snapshots) - 1, 0, -STRIDE):
        snapshot = snapshots[place]
        levels = snapshot.bids if direction > 0 else snapshot.asks
        if len(levels) < snapshot.depth:
            return snapshots[place:]
        least, most = min(least, levels[-1][0]), max(most, levels[-1][0])
        if most - least >= KEPT_TICKS:
            return snapshots[place:]
    return snapshots


def _levels_after(
    behind: dict[int, int], direction: int, snapshots: Sequence[PlaySnapshot], limits: range
) -> dict[int, int]:
    """Return the lots of the market on one side of a book after skimmed snapshots. Keys are direction × price.

    The levels that a snapshot shows replace all earlier ones, so only those `behind` its last level have a history.
    """
    shown: list[Level] = []
    edge = 0  # the key of the last shown level; 0 if the side has nothing behind it
    edge_price = 0
    for snapshot in snapshots:
        levels = snapshot.bids if direction > 0 else snapshot.asks
        price = levels[-1][0] if len(levels) >= snapshot.depth else 0
        if price == edge_price and price:
            for trade in snapshot.trades:
                if trade[0] < price if direction > 0 else trade[0] > price:
                    break
            else:
                shown = levels
                continue
        edge_price, new_edge = price, direction * price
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
