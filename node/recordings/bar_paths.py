"""Converts K-line bars to synthetic market snapshots, and market snapshots to bars."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from statistics import median_low
from typing import Final

from msgspec.structs import replace

from node.exchange.trading_day.calendar import SECOND_NS, day_number, moment
from node.recordings.model import BUY, DAILY, SELL, Bar, Snapshot
from node.recordings.trades import SPREAD_MOVES, book_around

STEPS_MAX: Final = 20  # snapshots per bar; those between the first and the last only repeat the book
BOUNCE_SECONDS: Final = 10  # shorter bars mostly bounce between the real bid and ask
EDGE_NS: Final = SECOND_NS // 1_000  # between the start or end of a bar and its nearest snapshot


def snapshots_of(
    bars: Sequence[Bar],
    period: int,
    trading: Sequence[tuple[int, int]] = (),
    open_interest: int = 0,
    ends: Mapping[int, int] | None = None,
) -> list[Snapshot]:
    """Synthesize market snapshots whose trades add up to one trading day's bars, with an invented order book.

    One lot trades at the open when a bar starts, and the book then stands still. All other trades come in its last
    millisecond, because any path that is drawn through a known high, low and close gives them away. Unless a
    traded bar follows directly, one more snapshot then empties the book, which would go stale while other months move.

    If `trading` lists the day's sessions as (start, end), all snapshots lie inside them. `open_interest` is that of the
    day before, if known. `ends` maps the start of a bar to its end, for bars that are counted in trading time.
    """
    traded = [bar for bar in bars if bar.volume]
    count = max(2, min(STEPS_MAX, period))
    size = median_low([max(1, bar.volume // count) for bar in traded] or [1])
    starts = {bar.start_ns for bar in traded}
    snapshots: list[Snapshot] = []
    last = high = low = volume = 0
    direction = BUY
    moves, spread = deque([1], SPREAD_MOVES), 1
    for bar in traded:
        opening, *rest = _trades(bar)
        steps = [[opening], *[[]] * (count - 2), rest]
        end_ns = (ends or {}).get(bar.start_ns, bar.start_ns + period * SECOND_NS)
        times = _times(bar.start_ns, end_ns, period, trading, count)
        for step, (time_ns, sized) in enumerate(zip(times, steps, strict=True), 1):
            if period < BOUNCE_SECONDS and last and sized and sized[-1][0] != last:
                moves.append(abs(sized[-1][0] - last))
                spread = median_low(moves)  # in a narrower book, users could take the bounce
            trades = []
            for price, lots in sized:
                direction = direction if price == last else BUY if price > last else SELL
                last, high, low, volume = price, max(high, price), min(low or price, price), volume + lots
                trades.append((price, lots, direction))
            if step == count or not open_interest:
                open_interest = bar.open_interest
            bids, asks = book_around(last, direction, size, spread)
            snapshots.append(Snapshot(time_ns, bids, asks, trades, open_interest, False, last, high, low, volume))
        if end_ns not in starts:
            snapshots.append(replace(snapshots[-1], time_ns=time_ns + EDGE_NS // 2, bids=[], asks=[], trades=[]))
    return snapshots


def _trades(bar: Bar) -> list[tuple[int, int]]:
    """Invent a bar's trades, as prices and lots: its open, its extremes and its close.

    Only one lot trades at the high and at the low, so a resting order needs the price to pass it, not just to touch it.
    The other lots are shared among the prices one tick inside the extremes, and the close.
    """
    extremes = (bar.high, bar.low) if bar.close < bar.open else (bar.low, bar.high)
    corners = [bar.open, *(price for price in extremes if price not in (bar.open, bar.close))]
    if len(corners) >= bar.volume:  # some programs open a bar at the previous close, without a trade there
        return [(price, 1) for price in (*corners[: bar.volume - 1], bar.close)]
    share = (bar.volume - len(corners) - 1) // len(corners)
    trades = [(bar.open, 1)]
    for price in corners[1:]:
        inside = price - 1 if price == bar.high else price + 1
        trades += [(inside, share), (price, 1)] if share else [(price, 1)]
    return [*trades, (bar.close, bar.volume - sum(lots for _, lots in trades))]


def _times(begin: int, end: int, period: int, trading: Sequence[tuple[int, int]], count: int) -> list[int]:
    """Return `count` evenly spaced times, from just after the start to just before the end of the part of a bar during
    which the market is open.
    """
    spans = (
        list(trading)
        if period == DAILY
        else [(max(a, begin), min(b, end)) for a, b in trading if a < end and begin < b]
    )
    spans = spans or [(begin, end)]
    total = sum(stop - start for start, stop in spans)
    times = []
    for step in range(count):
        offset = EDGE_NS + (total - 2 * EDGE_NS) * step // (count - 1)
        for start, stop in spans:
            if offset < stop - start:
                times.append(start + offset)
                break
            offset -= stop - start
    return times


def bars_of(snapshots: Sequence[Snapshot], period: int, trading_day: int) -> list[Bar]:
    """Aggregate one trading day's market snapshots into K-line bars. An auction's trades go into the first bar after
    the auction.
    """
    parts = []
    for index, snapshot in enumerate(snapshots):
        time_ns = snapshots[index + 1].time_ns if snapshot.auction and index + 1 < len(snapshots) else snapshot.time_ns
        for price, lots, _ in snapshot.trades:
            parts.append(Bar(time_ns, price, price, price, price, lots, price * lots, snapshot.open_interest))
    return merged(parts, period, trading_day)


def merged(bars: Iterable[Bar], period: int, trading_day: int) -> list[Bar]:
    """Merge the bars of one trading day into new bars of `period` seconds. Bars without volume are left out."""
    longer: list[Bar] = []
    midnight = moment(day_number(trading_day), 0)
    for bar in bars:
        start_ns = midnight if period == DAILY else bar.start_ns - bar.start_ns % (period * SECOND_NS)
        if not bar.volume:
            continue
        if not longer or longer[-1].start_ns != start_ns:
            longer.append(Bar(start_ns, bar.open, bar.high, bar.low, bar.close, 0))
        current = longer[-1]
        current.high, current.low = max(current.high, bar.high), min(current.low, bar.low)
        current.close, current.open_interest = bar.close, bar.open_interest
        current.volume += bar.volume
        current.turnover += bar.turnover
    return longer
