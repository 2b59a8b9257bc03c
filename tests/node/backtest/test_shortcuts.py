"""The backtest's shortcuts change nothing: each run equals one in which `Machine.apply` executes every snapshot."""

from __future__ import annotations

import random
from collections import Counter
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from node.backtest.engine import Engine
from node.backtest.markets import Market
from node.exchange import invariants
from node.exchange.markets import snapshot_orders
from node.exchange.types import MONEY_SCALE
from qaexchange.strategy import Strategy, loading
from tests.node.backtest import rough


def outcome(market: Market, seed: int, *, shortcuts: bool) -> tuple[dict[str, Any], Engine]:
    rng = random.Random(seed)
    greed = rng.random() < 0.4
    kind = (rough.Diarist, rough.Diarist, rough.BarDiarist, rough.Lurker, rough.Idler)[seed % 5]
    activity = 0.7 if kind is rough.BarDiarist else rng.choice((0.02, 0.1))
    strategy = loading.create(kind, {"seed": seed, "greed": greed, "activity": activity})
    cash, latency_ns = 100_000 if greed else 5_000_000, rng.choice((0, 0, 30 * 10**6, 500 * 10**6, 3 * 10**9))
    engine = Engine(strategy, market, cash * MONEY_SCALE, latency_ns, shortcuts=shortcuts)
    queues, rounds, show_book = [], [], engine.book

    def book(name: str, depth: int) -> Any:
        """Also note the queues, the bound and the last risk check, which a strategy sees only through later fills."""
        shown, whole = show_book(name, depth), engine.machine.instruments[name].book
        for side in (whole.bids, whole.asks):
            orders = sorted(side.orders(), key=lambda order: order.price_ticks)
            queues.append([(order.price_ticks, order.left, max(0, order.order_id)) for order in orders])
            queues.append(side.edge_key)
        rounds.append(engine.machine.monitor.round_ns)
        return shown

    engine.book = book
    engine.run()
    invariants.check(engine.machine)
    names = ("fills", "equity", "statements", "first_rejections", "liquidations")
    found = {"diary": strategy.diary, "queues": queues, **{name: getattr(engine, name) for name in names}}
    played = [one.played for one in engine.machine.instruments.values()]
    found["totals"] = [(one.number, one.price_ticks, one.position.instrument.market_volume) for one in played]
    found["bars"] = [feed.bars.rows for feed in engine.feeds.values()]
    return found | {"alerts": list(engine.machine.monitor.alerts), "rounds": rounds}, engine


def compare(folder: Path, seeds: range) -> Counter[str]:
    seen = Counter[str]()
    for seed in seeds:
        (folder / str(seed)).mkdir()
        market = rough.market(folder / str(seed), seed)
        (quick, engine), (full, reference) = (outcome(market, seed, shortcuts=one) for one in (True, False))
        for name in full:
            assert quick[name] == full[name], (seed, name)
        seen.update({name: len(full[name]) for name in ("fills", "liquidations", "alerts", "first_rejections")})
        seen.update(passive=sum(not fill.is_taker for fill in engine.fills))
        seen.update(entries=reference.machine.index, saved=reference.machine.index - engine.machine.index)
    return seen


@pytest.mark.integration
def test_the_shortcuts_give_the_same_callbacks_fills_equity_and_statements(tmp_path: Path) -> None:
    seen = compare(tmp_path, range(32))
    assert min(seen.values()) > 0, seen
    assert seen["saved"] > seen["entries"] / 3


class Large(Strategy):
    """Sends orders that are larger than the book, so the rules level decides their fills."""

    def on_start(self):
        self.rng = random.Random(1)

    def on_tick(self, tick):
        rng = self.rng
        if rng.random() < 0.02:
            self.cancel_all()
            name = tick.instrument_id
            price = tick.last_price + rng.choice((-30, -2, 2, 30)) * self.contract(name).price_tick
            self.submit(name, rng.choice(("BUY", "SELL")), "OPEN", 200, price)


@pytest.mark.integration
def test_the_shortcuts_keep_the_rules_of_each_level(tmp_path):
    market = rough.market(tmp_path, 2)
    results = set()
    for level in (11, 12, 13):
        fills = []
        for shortcuts in (True, False):
            engine = Engine(Large(), market, 10**9 * MONEY_SCALE, shortcuts=shortcuts, rules_level=level)
            engine.run()
            fills.append(tuple(engine.fills))
        assert fills[0] == fills[1], level
        results.add(fills[0])
    assert len(results) == 3


def test_played_snapshots_have_the_lists_that_compiled_code_requires(tmp_path: Path) -> None:
    with mock.patch("node.backtest.engine.snapshot_orders", wraps=snapshot_orders) as spy:
        outcome(rough.market(tmp_path, 0), 0, shortcuts=True)
    played = [call.args[2] for call in spy.play.call_args_list]
    assert {type(part) for one in played for part in (one.bids, one.asks, one.trades)} == {list}


@pytest.mark.slow
@pytest.mark.timeout(3_600)
def test_the_shortcuts_with_many_seeds(tmp_path: Path) -> None:
    compare(tmp_path, range(32, 1_000))
