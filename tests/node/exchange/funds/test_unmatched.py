"""A mass liquidation without counterparties retries slowly, and trades as soon as it can (RULES.md, liquidation)."""

import random

import pytest

from node.exchange import commands
from node.exchange.events import LiquidationStepped
from node.exchange.funds import liquidation_plan, unmatched
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import Machine
from node.exchange.types import InstrumentStatus
from tests.node.exchange.driver import BUY, SELL, copper, of, trades
from tests.node.exchange.funds.test_liquidation import CU, CU2, FREE, Market
from tests.node.exchange.object_graph import differences


@pytest.fixture(autouse=True)
def _one_retry_a_second(monkeypatch):
    monkeypatch.setattr(unmatched, "RETRIES_PER_SECOND", 1)


def crowd(count, level=NEWEST.level):
    """Start to liquidate accounts that are long in an empty book."""
    market = Market(copper(**FREE), level=level)
    accounts = [market.holder(1_000_000, 1) for _ in range(count)]
    for account in accounts:
        market.do(commands.ForceLiquidate(account, "end of the round"))
    market.let_pass()
    return market, accounts


@pytest.mark.parametrize(("level", "retries"), [(14, 200), (NEWEST.level, 20)])
def test_liquidations_without_a_counterparty_share_their_retries(level, retries):
    market, _ = crowd(10, level)
    assert len(of(LiquidationStepped, market.let_pass(20.5))) == retries


def test_a_distant_bid_is_taken_at_once_and_the_others_go_on_waiting():
    market, accounts = crowd(10)
    market.let_pass(2)
    market.place(market.richer, BUY, 3, 6_500)
    events = market.do(commands.AdvanceClock())
    assert trades(events) == [(6_500, 1)] * 3
    assert [step.account_id for step in of(LiquidationStepped, events)] == accounts[:3]
    assert list(market.machine.liquidations.unmatched[CU, BUY]) == accounts[3:]


def can_trade(machine, liquidation):
    """Plan a liquidation's orders, as a retry would, and return True if one of them has a counterparty."""
    closings, _ = liquidation_plan.closings(machine.risk, liquidation.account, True, 1, passes_locks=True)
    return any(closing.marketable for closing in closings)


@pytest.mark.parametrize("seed", range(8))
def test_no_liquidation_that_could_trade_is_left_waiting(seed):
    rng = random.Random(seed)
    market = Market(copper(**FREE), copper(instrument_id=CU2, **FREE))
    sides = {CU: rng.choice((BUY, SELL)), CU2: rng.choice((BUY, SELL))}
    accounts = [market.account(100_000_000) for _ in range(12)]
    for account in accounts:
        for name in rng.sample((CU, CU2), rng.randint(1, 2)):
            market.hold(account, rng.randint(1, 9), instrument=name, direction=sides[name])
    for account in accounts:
        market.do(commands.ForceLiquidate(account, "end of the round"))
    machine = market.machine
    slowed = traded = 0
    for _ in range(30):
        name = rng.choice((CU, CU2))
        if rng.random() < 0.2:
            status = rng.choice((InstrumentStatus.SUSPENDED, InstrumentStatus.ACTIVE, InstrumentStatus.ACTIVE))
            market.do(commands.SetInstrumentStatus(name, int(status), "a test"))
        else:
            market.place(market.richer, sides[name], rng.randint(1, 4), rng.randint(6_400, 7_600), instrument=name)
        traded += len(trades(market.let_pass(rng.choice((0, 0, 0.3, 4)))))
        assert not [account for account, running in machine.liquidations.running.items() if can_trade(machine, running)]
        slowed += bool(machine.liquidations.unmatched)
    assert slowed and traded
    assert differences(machine, Machine.restore(machine.snapshot())) == []
