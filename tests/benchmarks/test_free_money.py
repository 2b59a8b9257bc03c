"""A quick, seeded run of `benchmarks.free_money`, and flawed markets that it must catch."""

from __future__ import annotations

import math
import random
from collections.abc import Callable

import pytest
from msgspec.structs import replace

from benchmarks.free_money import expiry, markets, waking
from benchmarks.free_money.markets import Run
from benchmarks.free_money.scores import RETAKEN_MAX, T_MAX, retaken, score, scores
from benchmarks.free_money.strategies import (
    SINGLE_MONTH,
    calendar_spread,
    lagging_month,
    queueing_early,
    quoting_inside,
)
from node.prices.generator.profile import Profile
from node.recordings import bar_paths
from node.recordings.model import BUY, Bar, Snapshot
from node.recordings.trades import book_around
from node.terms.products import shipped

SEEDS = range(6)
SPREAD = {"calendar spread": calendar_spread}
LAG = {"lagging month": lagging_month}


def winners(market: Callable[[int], Run], strategies: dict = SINGLE_MONTH) -> list[str]:
    return [name for name, score in scores(map(market, SEEDS), strategies).items() if score.t > T_MAX]


def quotes(prices: list[int]) -> list[Snapshot]:
    return [Snapshot(0, *book_around(price, BUY, 10), [(price, 1, BUY)]) for price in prices]


@pytest.mark.integration
@pytest.mark.parametrize(
    ("market", "strategies"),
    [
        (lambda seed: markets.generated("copper", 1, seed), SINGLE_MONTH),
        (lambda seed: markets.generated("index", 5, seed, months=2, every=20), SPREAD),
        (lambda seed: markets.fair_ticks(2, seed), SINGLE_MONTH),
        (lambda seed: markets.fair_bars(12, seed), SINGLE_MONTH),
        (lambda seed: markets.thin_bars(30, seed), LAG),
    ],
    ids=["generated", "months", "ticks", "bars", "thin bars"],
)
def test_no_naive_strategy_wins(market: Callable[[int], Run], strategies: dict) -> None:
    assert winners(market, strategies) == []


def test_quoting_inside_a_wide_spread_does_not_win(monkeypatch: pytest.MonkeyPatch) -> None:
    wide = Profile(volatility=0.0002, spread=8, depth=3, volume=300, clustering=0)
    monkeypatch.setattr("node.prices.generator.market.of_product", lambda *_: wide)
    assert winners(lambda seed: markets.generated("index", 1, seed), {"inside": quoting_inside}) == []


@pytest.mark.integration
def test_waiting_at_the_front_of_a_queue_does_not_win(monkeypatch: pytest.MonkeyPatch) -> None:
    busy = Profile(volatility=0.0003, spread=1, depth=100, volume=3_000, clustering=0)
    monkeypatch.setattr("node.prices.generator.market.of_product", lambda *_: busy)
    monkeypatch.delitem(shipped().families, "DCE.m")  # this tests the book, so it keeps the same six price paths
    assert winners(lambda seed: markets.generated("soybean meal", 8, seed), {"early": queueing_early}) == []


@pytest.mark.parametrize(("graded", "expected"), [(False, ["inside"]), (True, [])])
def test_quoting_inside_a_recorded_wide_spread_wins_only_outside_a_contest(graded: bool, expected: list[str]) -> None:
    def market(seed: int) -> Run:
        sides = random.Random(seed).choices((1, -1), k=40)
        rows = [Snapshot(0, [(6_995, 5)], [(7_005, 5)], [(7_000 + 5 * side, 1, side)]) for side in sides]
        return markets.played(markets.PRODUCTS["copper"][0], rows)._replace(graded=graded)

    assert winners(market, {"inside": quoting_inside}) == expected


def test_momentum_wins_on_bars_that_are_drawn_as_straight_lines(monkeypatch: pytest.MonkeyPatch) -> None:
    def lines(bars: list[Bar], period: int) -> list[Snapshot]:
        return quotes([bar.open + (bar.close - bar.open) * step // 5 for bar in bars for step in range(5)])

    monkeypatch.setattr(bar_paths, "snapshots_of", lines)
    assert winners(lambda seed: markets.fair_bars(12, seed)) == ["momentum"]


def test_the_lagging_month_wins_if_its_book_stays_between_its_bars(monkeypatch: pytest.MonkeyPatch) -> None:
    real = bar_paths.snapshots_of
    monkeypatch.setattr(bar_paths, "snapshots_of", lambda *given: [one for one in real(*given) if one.trades])
    assert winners(lambda seed: markets.thin_bars(30, seed), LAG) == ["lagging month"]


def test_the_calendar_spread_wins_if_the_months_return_to_each_other() -> None:
    contract, price = markets.PRODUCTS["copper"]

    def market(seed: int) -> Run:
        phase = random.Random(seed).uniform(-0.5, 0.5)
        near = markets.played(contract, quotes([price] * 40))
        gaps = [round(10 * math.sin(phase + step / 2)) for step in range(40)]
        far = markets.played(replace(contract, instrument_id="SHFE.cu02"), quotes([price + gap for gap in gaps]))
        return Run(near.contracts + far.contracts, [a + b for a, b in zip(near.moments, far.moments, strict=True)])

    assert winners(market, SPREAD) == ["calendar spread"]


@pytest.mark.slow
def test_watching_the_main_contract_wins_if_orders_meet_the_old_quotes_of_unused_months() -> None:
    assert score([waking.profit("index", seed, wakes=False) for seed in range(30)]).t > T_MAX


@pytest.mark.slow
def test_trading_before_an_expiry_wins_only_at_level_9() -> None:
    old, new = (score([expiry.profit("index", seed, level) for seed in range(20)]) for level in (9, 10))
    assert new.t < T_MAX < old.t


def test_an_offer_of_one_lot_can_be_taken_again_and_again_only_at_level_7() -> None:
    assert retaken() <= RETAKEN_MAX < retaken(7)
