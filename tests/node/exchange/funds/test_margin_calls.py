"""A trader who pays the statement's margin call before the market opens keeps the position (RULES.md, liquidation)."""

from __future__ import annotations

import random
import re
from decimal import Decimal

import pytest

from api.render import statement_text
from node.exchange import commands, queries
from node.exchange.machine import Machine
from node.exchange.types import InstrumentStatus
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
