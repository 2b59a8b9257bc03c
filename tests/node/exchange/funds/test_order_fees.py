"""Fees for orders and cancels (RULES.md, order-fees)."""

from datetime import date

import pytest

from node.exchange.commands import (
    AdvanceClock,
    CancelOrder,
    ForceLiquidate,
    ModifyOrder,
    SetSchedule,
)
from node.exchange.events import AccountSettled, OrderFeeCharged
from node.exchange.queries import account_figures
from node.exchange.types import TimeCondition
from node.terms.contract_months import Month
from node.terms.products import shipped
from tests.node.exchange.admin.test_contests import Cup
from tests.node.exchange.driver import YUAN, Driver, copper, of

NAME = "SHFE.cu2701"


@pytest.fixture
def market():
    driver = Driver(copper())
    driver.begin_day()
    driver.do(SetSchedule(NAME, order_fees=[(2, YUAN, 3 * YUAN)]))
    driver.alice, driver.bob = driver.account(), driver.account()
    return driver


@pytest.mark.parametrize(
    ("messages", "traded", "yuan"),
    [
        (4_000, 0, 0),
        (119_200, 0, 4_042_000),  # a trader's statement for bitumen of 19 April 2023
        (9_000, 3_000, 4_000 * 0.25 + 1_000 * 1.25),  # a ratio of exactly 2
        (9_000, 2_999, 4_000 * 0.5 + 1_000 * 2.5),
    ],
)
def test_the_tiers_of_shfe(market, messages, traded, yuan):
    plan = shipped().schedules["SHFE.bu"].command("SHFE", "cu", Month(2027, 1, date(2027, 1, 15)), frozenset())
    market.do(plan)
    position = market.machine.accounts[market.alice].position(market.machine.instruments[NAME])
    position.messages, position.traded_orders = messages, traded
    assert position.order_fee() == yuan * YUAN


def test_the_settlement_charges_for_orders_changes_and_cancels(market):
    alice = market.alice
    first = market.order_id(market.place(alice, 1, 1, 6_990))
    market.do(ModifyOrder(alice, first, 6_980))
    market.do(CancelOrder(alice, first))
    market.place(alice, 1, 1, 6_990, time_condition=int(TimeCondition.IOC))
    market.place(alice, 1, 3, 7_000)  # fills twice, and its rest expires for free
    market.place(alice, 1, 1, 9_000)  # rejected
    for _ in range(2):
        market.place(market.bob, -1, 1, 7_000)
    events = market.settle()
    assert of(OrderFeeCharged, events) == [OrderFeeCharged(alice, NAME, 7, 1, 5 * 3 * YUAN)]
    assert [one.commission for one in of(AccountSettled, events)] == [50 * YUAN, 35 * YUAN]
    assert not of(OrderFeeCharged, market.settle())


def test_a_liquidation_sends_no_messages_for_the_account(market):
    market.place(market.bob, -1, 1, 7_000)
    market.place(market.alice, 1, 1, 7_000)
    market.place(market.bob, 1, 1, 7_000)
    market.do(ForceLiquidate(market.alice, "test"))
    market.do(AdvanceClock())
    position = market.machine.accounts[market.alice].positions[NAME]
    assert (position.long.volume, position.messages, position.traded_orders) == (0, 1, 1)


def test_fees_cannot_be_withdrawn_and_make_no_debt(market):
    account = market.machine.accounts[market.alice]
    market.place(market.alice, 1, 1, 6_990, time_condition=int(TimeCondition.IOC))
    order = market.order_id(market.place(market.alice, 1, 1, 6_990))
    market.do(CancelOrder(market.alice, order))
    assert account.withdrawable() == (10_000_000 - 6) * YUAN
    market.do(SetSchedule(NAME, order_fees=[(0, 0, 3_000_000 * YUAN)]))
    assert [event.fee_units for event in of(OrderFeeCharged, market.settle())] == [10_000_000 * YUAN]
    assert account.balance() == 0


def test_the_withdrawal_quota_leaves_room_for_the_fees(market):
    market.place(market.bob, -1, 1, 7_000)
    market.place(market.alice, 1, 1, 7_000)
    account = market.machine.accounts[market.alice]
    before = account_figures(account).withdraw_quota
    market.do(SetSchedule(NAME, order_fees=[(0, 100 * YUAN, 100 * YUAN)]))
    assert account_figures(account).withdraw_quota == before - 100 * YUAN


def test_fees_count_against_an_entrant_before_they_are_charged():
    cup = Cup()
    cup.do(SetSchedule(NAME, order_fees=[(0, YUAN, YUAN)]))
    account = cup.machine.accounts[cup.ada]
    cup.place(cup.ada, 1, 1, 6_900, time_condition=int(TimeCondition.IOC))
    assert account.entrant.equity() == account.balance() - 2 * YUAN
