"""The choice of a product's main contract (RULES.md, main-contracts)."""

from __future__ import annotations

import pytest

from api.operations.queries.products import main_contracts
from node.exchange import commands
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import Machine
from node.exchange.snapshots import snapshot
from node.prices.generator.months import Listing, overdue_rolls
from tests.node.exchange.driver import BUY, CLOSETODAY, OPEN, SELL, Driver, copper, index_future, trades

JAN, FEB, MAR = "SHFE.cu2701", "SHFE.cu2702", "SHFE.cu2703"
MONDAY, TUESDAY = 20261123, 20261124
EXPIRY = {JAN: 20270115, FEB: 20270215, MAR: 20270315}


class Market(Driver):
    def __init__(self, expiry: dict[str, int] = EXPIRY, level: int = NEWEST.level) -> None:
        super().__init__(*(copper(name, expiry_day=day) for name, day in expiry.items()), level=level)
        self.begin_day()
        self.ada, self.bob = self.account(), self.account()

    def trade(self, name: str, lots: int, offset: int = OPEN) -> None:
        first, second = (BUY, SELL) if offset == OPEN else (SELL, BUY)
        self.do(commands.PlaceOrder(self.ada, name, first, offset, lots, 0, 7_000))
        assert trades(self.do(commands.PlaceOrder(self.bob, name, second, offset, lots, 0, 7_000)))

    def end_day(self) -> None:
        self.settle({name: 7_000 for name, one in self.machine.instruments.items() if one.open_interest})

    @property
    def main(self) -> str:
        return main_contracts(self.machine)["SHFE.cu"]


def test_the_main_contract_changes_only_at_settlement_and_never_back() -> None:
    market = Market()
    market.trade(FEB, 2)
    assert market.main == JAN
    market.end_day()
    assert market.main == FEB
    market.trade(JAN, 9)
    market.end_day()
    assert market.main == FEB
    assert market.machine.venues["SHFE"].rolls == {"cu": [(0, JAN), (MONDAY, FEB)]}


@pytest.mark.parametrize(
    ("opened", "closed", "main"),
    [(4, 0, FEB), (3, 0, JAN), (9, 8, JAN), (2, 0, JAN)],
    ids=["both", "a tie", "volume only", "neither"],
)
def test_a_month_needs_the_largest_open_interest_and_volume(opened: int, closed: int, main: str) -> None:
    market = Market()
    market.trade(JAN, 3)
    market.trade(FEB, opened)
    if closed:
        market.trade(FEB, closed, CLOSETODAY)
    market.end_day()
    assert market.main == main


def test_open_interest_alone_is_not_enough() -> None:
    market = Market()
    market.trade(JAN, 3)
    market.trade(JAN, 2, CLOSETODAY)
    market.trade(FEB, 4)
    market.end_day()
    assert market.main == JAN


@pytest.mark.parametrize("held", [None, MAR])
def test_an_expiring_main_contract_is_replaced(held: str | None) -> None:
    market = Market(EXPIRY | {JAN: MONDAY})
    market.trade(JAN, 5)
    if held:
        market.trade(held, 1)
    market.end_day()
    assert market.main == (held or FEB)


def test_a_delisted_main_contract_is_replaced() -> None:
    market = Market()
    market.do(commands.DelistInstrument(JAN))
    market.trade(MAR, 1)
    assert market.main == FEB
    market.end_day()
    assert market.machine.venues["SHFE"].rolls == {"cu": [(0, JAN), (MONDAY, MAR)]}


def test_a_late_month_listed_first_is_replaced_by_the_markets_first_choice() -> None:
    market = Market(dict(reversed(EXPIRY.items())))
    market.end_day()
    market.trade(JAN, 1)
    assert market.main == MAR
    market.end_day()
    assert market.machine.venues["SHFE"].rolls == {"cu": [(0, MAR), (TUESDAY, JAN)]}


def test_raising_the_rules_and_restoring_a_snapshot_keep_the_main_contract() -> None:
    market = Market(level=6)
    market.trade(FEB, 1)
    assert market.main == FEB
    market.do(commands.RaiseRules(7))
    market.trade(JAN, 5)
    market.end_day()
    restored = Machine()
    snapshot.restore(restored, snapshot.take(market.machine))
    assert main_contracts(restored)["SHFE.cu"] == market.main == FEB


@pytest.mark.parametrize(("level", "main"), [(9, JAN), (10, MAR)])
def test_a_month_that_leads_in_neither_figure_yields_to_the_largest_open_interest(level: int, main: str) -> None:
    market = Market(level=level)
    market.trade(JAN, 2)
    market.trade(FEB, 9)
    market.trade(FEB, 8, CLOSETODAY)
    market.trade(MAR, 3)
    market.end_day()
    assert market.main == main


def test_a_roll_between_settlements_goes_only_forward() -> None:
    market = Market()
    market.trade(FEB, 2)
    market.end_day()
    for name in (MAR, FEB):
        market.do(commands.RollMainContracts([name]))
    assert market.machine.venues["SHFE"].rolls == {"cu": [(0, JAN), (MONDAY, MAR)]}


APR = "SHFE.cu2704"
DAY_SECONDS = 24 * 3600


def roll_from_february_to_april(days_off, level=NEWEST.level):
    market = Market({**EXPIRY, APR: 20270415}, level)
    market.trade(FEB, 2)
    market.end_day()
    market.trade(APR, 5)
    market.let_pass(days_off * DAY_SECONDS)
    market.end_day()
    assert market.main == APR
    return market


@pytest.mark.parametrize(("wanted", "last"), [(MAR, [(TUESDAY, MAR)]), (FEB, []), (JAN, [(TUESDAY, APR)])])
def test_the_choice_of_an_overdue_settlement_can_be_replaced(wanted, last):
    market = roll_from_february_to_april(days_off=7)
    market.do(commands.RollMainContracts([wanted]))
    assert market.machine.venues["SHFE"].rolls == {"cu": [(0, JAN), (MONDAY, FEB), *last]}


def test_nothing_else_rolls_back():
    punctual = roll_from_february_to_april(days_off=0)
    old_rules = roll_from_february_to_april(days_off=7, level=12)
    chosen_earlier = roll_from_february_to_april(days_off=7)
    chosen_earlier.let_pass(7 * DAY_SECONDS)
    chosen_earlier.end_day()
    for market in (punctual, old_rules, chosen_earlier):
        market.do(commands.RollMainContracts([MAR]))
        assert market.main == APR


def test_the_generator_rolls_to_a_month_that_is_listed_after_the_overdue_settlement():
    market = Driver(
        index_future(instrument_id="CFFEX.IF2612", expiry_day=20261218),
        index_future(instrument_id="CFFEX.IF2706", expiry_day=20270618),
    )
    market.begin_day()
    market.let_pass(135 * DAY_SECONDS)  # until 7 April
    market.settle({})
    assert main_contracts(market.machine) == {"CFFEX.IF": "CFFEX.IF2706"}
    market.do(index_future(instrument_id="CFFEX.IF2704", expiry_day=20270416))
    listing = Listing()
    listing.refresh(market.machine)
    market.do(commands.RollMainContracts(overdue_rolls(market.machine, listing)))
    assert main_contracts(market.machine) == {"CFFEX.IF": "CFFEX.IF2704"}
    assert overdue_rolls(market.machine, listing) == []
