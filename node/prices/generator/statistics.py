"""Statistics of a day of market snapshots, for comparing the simulated market with recorded data."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from statistics import StatisticsError, correlation, fmean, median, pstdev
from typing import Final, NamedTuple

import msgspec

from node.prices.generator.profile import STEP_NS, STEPS_PER_MINUTE
from node.recordings.model import Snapshot

BREAK_NS: Final = 60 * 10**9  # a longer pause between snapshots starts a new session
SHORT_STEPS: Final = 20  # ten seconds
MINUTES_MIN: Final = 10
COMPARED: Final = (  # the field, title and format of the statistics that reports show
    ("one_tick_spread", "spread of one tick", ".1%"),
    ("depth", "lots at the best price", ",.0f"),
    ("volume", "lots per minute", ",.0f"),
    ("volatility", "deviation of a minute, in ticks", ".2f"),
    ("kurtosis", "kurtosis of 10 s returns", ".1f"),
    ("clustering", "autocorrelation of their size", ".2f"),
    ("imbalance_hits", "an unbalanced book predicts the next move", ".0%"),
    ("volume_correlation", "correlation of volume and movement", ".2f"),
)


class TooShort(ValueError):
    """The market data covers too little time to compute its statistics."""


class Statistics(msgspec.Struct, frozen=True, kw_only=True):
    """Statistics of a real or simulated market, such as its spread, depth and volatility. Returns are computed from the
    mid price.
    """

    minutes: int
    price: float  # mean, in ticks
    one_tick_spread: float  # share of the time
    spread: float  # mean, in ticks
    depth: float  # median number of lots at the best price
    volume: float  # lots per minute
    volatility: float  # standard deviation of one-minute returns, in ticks
    kurtosis: float  # of ten-second returns; 3 for a normal distribution, more for heavy tails
    clustering: float  # autocorrelation of the size of ten-second returns
    imbalance_hits: float  # how often a queue three times as long as the opposite one predicts the next move
    volume_correlation: float  # between the volume and the size of the return in a minute


class _Row(NamedTuple):
    middle: float
    spread: int
    bid_lots: int
    ask_lots: int
    volume: int


def measure(snapshots: Iterable[Snapshot]) -> Statistics:
    """Compute market statistics from the continuous trading in `snapshots`. Raises TooShort if they cover less than ten
    minutes of it.
    """
    sessions = _sessions(snapshots)
    minutes = _returns(sessions, STEPS_PER_MINUTE)
    if len(minutes) < MINUTES_MIN:
        raise TooShort(
            f"only {len(minutes)} minutes of the data have both a bid and an ask; at least {MINUTES_MIN} are needed"
        )
    rows = [row for session in sessions for row in session]
    sizes = [abs(change) for change in _returns(sessions, SHORT_STEPS)]
    variance = fmean(size**2 for size in sizes)
    volumes = [
        sum(row.volume for row in session[start + 1 : start + 1 + STEPS_PER_MINUTE])
        for session in sessions
        for start in range(0, len(session) - STEPS_PER_MINUTE, STEPS_PER_MINUTE)
    ]
    return Statistics(
        minutes=len(minutes),
        price=fmean(row.middle for row in rows),
        one_tick_spread=fmean(row.spread == 1 for row in rows),
        spread=fmean(row.spread for row in rows),
        depth=median(lots for row in rows for lots in (row.bid_lots, row.ask_lots)),
        volume=STEPS_PER_MINUTE * fmean(row.volume for row in rows),
        volatility=pstdev(minutes),
        kurtosis=fmean(size**4 for size in sizes) / variance**2 if variance else 0.0,
        clustering=_correlation(sizes[:-1], sizes[1:]),
        imbalance_hits=_imbalance_hits(sessions),
        volume_correlation=_correlation([abs(change) for change in minutes], volumes),
    )


def _sessions(snapshots: Iterable[Snapshot]) -> list[list[_Row]]:
    """Split snapshots into trading sessions with one row per half second. Gaps are filled, because a recording has no
    snapshot when nothing changes.
    """
    sessions: list[list[_Row]] = []
    start_ns = last_ns = -BREAK_NS - 1
    for snapshot in snapshots:
        if snapshot.auction or not (snapshot.bids and snapshot.asks):
            continue
        volume = sum(lots for _, lots, _ in snapshot.trades)
        if snapshot.time_ns - last_ns > BREAK_NS:
            sessions.append([])
            start_ns, volume = snapshot.time_ns, 0  # the first volume may include an auction
        last_ns, session = snapshot.time_ns, sessions[-1]
        step = (last_ns - start_ns + STEP_NS // 2) // STEP_NS
        if len(session) > step:
            volume += session.pop().volume
        elif session:
            session += [session[-1]._replace(volume=0)] * (step - len(session))
        (bid, bid_lots), (ask, ask_lots) = snapshot.bids[0], snapshot.asks[0]
        session.append(_Row((bid + ask) / 2, ask - bid, bid_lots, ask_lots, volume))
    return sessions


def _returns(sessions: list[list[_Row]], steps: int) -> list[float]:
    return [
        session[start + steps].middle - session[start].middle
        for session in sessions
        for start in range(0, len(session) - steps, steps)
    ]


def _imbalance_hits(sessions: list[list[_Row]]) -> float:
    hits: list[bool] = []
    for session in sessions:
        next_move = 0.0
        for row, later in zip(reversed(session[:-1]), reversed(session), strict=False):
            next_move = later.middle - row.middle or next_move
            imbalance = (row.bid_lots - row.ask_lots) / (row.bid_lots + row.ask_lots)
            if next_move and abs(imbalance) > 0.5:
                hits.append(next_move * imbalance > 0)
    return fmean(hits) if hits else 0.0


def _correlation(first: Sequence[float], second: Sequence[float]) -> float:
    try:
        return correlation(first, second)
    except StatisticsError:  # one of them is constant
        return 0.0
