"""A trader who pays the statement's margin call before the market opens keeps the position (RULES.md, liquidation)."""

from __future__ import annotations

import random
import re
from decimal import Decimal

import pytest

from api.operations.responses import statement_text
from node.exchange import commands, queries
from node.exchange.machine import Machine
from node.exchange.types import InstrumentStatus, RiskLevel
from tests.node.exchange.admin.test_settlement_correction import correct, settled
from tests.node.exchange.driver import BUY, YUAN, risk_parameters

FEN = YUAN // 100


def margin_call(market):
    statement = queries.statements(market.machine.accounts[market.thin])[-1]
    text = statement_text.text(statement, "thin", statement_text.Details([], [], [], [], [], is_complete=True), {})
    return int(Decimal(re.search(r"Margin Call：\s*(\S+)", text)[1]) * YUAN)


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize(("level", "missing", "keeps"), [(13, 0, True), (13, FEN, False), (12, 0, False)])
def test_paying_exactly_the_call_is_enough(seed, level, missing, keeps):
    rng = random.Random(seed)
    ticks = rng.randint(6_400, 6_850)
    market = settled(ticks, level=level, margin_long_rate=10**8 + seed * 12_345)
    market.do(commands.SetInstrumentStatus(market.name, InstrumentStatus.CLOSED))
    market.let_pass(2)
    assert market.machine.accounts[market.thin].liquidating
    market.do(commands.Deposit(market.thin, margin_call(market) - missing))
    market.machine = Machine.restore(market.machine.snapshot())
    if seed % 2:  # otherwise the market opens before the next risk check
        market.let_pass(2)
    market.do(commands.SetInstrumentStatus(market.name, InstrumentStatus.ACTIVE))
    market.place(market.a, BUY, 2, ticks)
    market.let_pass(5)
    assert (market.machine.accounts[market.thin].positions[market.name].long.volume == 2) == keeps


def test_a_liquidation_that_has_placed_an_order_goes_on_to_the_release_level():
    market = settled(6_800)
    market.let_pass(2)
    market.do(commands.Deposit(market.thin, margin_call(market)))
    market.let_pass(2)
    assert market.machine.accounts[market.thin].liquidating


def called_again(level):
    """Settle a day on which a liquidation's order found no buyer, and keep the market closed."""
    market = settled(6_800, level=level)
    market.let_pass(2)
    assert market.machine.liquidations.running[market.thin].order_ids
    market.do(commands.SetInstrumentStatus(market.name, InstrumentStatus.CLOSED))
    market.settle({market.name: 6_700})
    return market


@pytest.mark.parametrize(
    ("level", "missing", "is_late", "keeps"),
    [(14, 0, False, True), (14, FEN, False, False), (14, 0, True, False), (13, 0, False, False)],
)
def test_the_orders_of_earlier_days_do_not_count(level, missing, is_late, keeps):
    market = called_again(level)
    market.machine = Machine.restore(market.machine.snapshot())
    payment = commands.Deposit(market.thin, margin_call(market) - missing)
    opening = commands.SetInstrumentStatus(market.name, InstrumentStatus.ACTIVE)
    for command in (opening, payment) if is_late else (payment, opening):
        market.do(command)
        market.let_pass(2)
    market.place(market.a, BUY, 2, 6_700)
    market.let_pass(5)
    assert (market.machine.accounts[market.thin].positions[market.name].long.volume == 2) == keeps


@pytest.mark.parametrize("critical_percent", [85, 95, 100])
@pytest.mark.parametrize("ticks", [6_913, 7_000, 7_277])
def test_the_quota_is_the_most_that_stays_below_the_critical_level(critical_percent, ticks):
    market = settled(ticks, cash=200_000)
    market.do(risk_parameters(critical_percent=critical_percent))
    market.machine = Machine.restore(market.machine.snapshot())
    account = market.machine.accounts[market.thin]
    quota = queries.account_figures(account).withdraw_quota
    market.do(commands.Withdraw(market.thin, quota))
    market.let_pass(2)
    assert quota and account.risk_level < RiskLevel.CRITICAL
    assert queries.account_figures(account).withdraw_quota == 0
    market.do(commands.AdjustCash(market.thin, -FEN, "a fee"))
    market.let_pass(2)
    assert account.risk_level >= RiskLevel.CRITICAL


@pytest.mark.parametrize("is_correction", [False, True])
@pytest.mark.parametrize(("level", "ticks", "is_listed"), [(13, 6_800, False), (13, 6_700, True), (12, 6_800, True)])
def test_settlement_follows_the_configured_level(level, ticks, is_listed, is_correction):
    market = settled(7_000, level=level)  # the ratio is 113% at 6,800, and 134% at 6,700
    market.do(risk_parameters(liquidation_percent=130))
    if is_correction:
        correct(market, ticks)
    else:
        market.settle({market.name: ticks})
    assert (market.thin in market.machine.settlements.listed) == is_listed
