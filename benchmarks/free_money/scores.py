"""Runs the strategies on samples of a market, and tests whether they earn more than zero."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from statistics import fmean, stdev
from typing import Final, NamedTuple

from benchmarks.free_money.desk import Desk
from benchmarks.free_money.markets import PRODUCTS, Run, played
from benchmarks.free_money.strategies import SINGLE_MONTH, Strategy
from node.exchange.levels.rules import NEWEST
from node.prices.generator.profile import STEPS_PER_MINUTE
from node.recordings.model import BUY, Snapshot

T_MAX: Final = 3.0  # with 20 runs, a strategy without an edge exceeds this once in about 270 tries
RETAKEN_MAX: Final = 5  # the lot itself, and one more in every 32 snapshots


class Score(NamedTuple):
    """A strategy's mean profit per run, in ticks of one lot after fees, and its t statistic."""

    mean: float
    t: float
    runs: int


def profit(strategy: Strategy, run: Run) -> float:
    desk = Desk(run.contracts, graded=run.graded)
    acting = strategy(desk)
    for moment in run.moments:
        desk.play(moment)
        next(acting)
    return desk.profit()


def scores(runs: Iterable[Run], strategies: Mapping[str, Strategy] = SINGLE_MONTH) -> dict[str, Score]:
    """Run each strategy alone on each of the runs."""
    rows = [[profit(strategy, run) for strategy in strategies.values()] for run in runs]
    return dict(zip(strategies, map(score, zip(*rows, strict=True)), strict=True))


def score(profits: Sequence[float]) -> Score:
    error = stdev(profits) / len(profits) ** 0.5
    return Score(fmean(profits), fmean(profits) / max(error, 1e-9), len(profits))


def retaken(level: int = NEWEST.level) -> int:
    """Return the lots that a large order buys in one minute from a recorded offer of one lot."""
    contract, price = PRODUCTS["copper"]
    book = [(price - 1, 5)], [(price, 1)]
    run = played(contract, [Snapshot(0, *book, [] if step else [(price, 1, BUY)]) for step in range(STEPS_PER_MINUTE)])
    desk = Desk(run.contracts, level)
    for moment in run.moments:
        desk.play(moment)
        desk.quote(BUY, price, 200)
    return desk.net(desk.months[0])
