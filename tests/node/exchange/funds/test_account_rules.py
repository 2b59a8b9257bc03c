"""The daily loss limit, total lots and allowed products (RULES.md, account-rules)."""

import pytest

from node.exchange import commands, rejects
from node.exchange.admin.contests import Status
from node.exchange.commands import RuleValues, SetAccountLimits
from node.exchange.events import LiquidationEnded, LiquidationStarted, LossLockChanged, OrderCancelled
from node.exchange.funds.account_rules import values_of
from node.exchange.levels.rules import LEVELS
from node.exchange.types import ConditionalState, InstrumentStatus
from tests.node.exchange.driver import BUY, CLOSETODAY, SELL, YUAN, Driver, copper, of, outcome, risk_parameters
from tests.node.exchange.rejections import refused

CU, AL = "SHFE.cu2701", "SHFE.al2701"
RULE = rejects.ACCOUNT_RULE


class Desk(Driver):
    def __init__(self, cash=1_000_000):
        super().__init__(copper(), copper(AL, product="al"))
        self.begin_day()
        self.me, self.maker, self.taker = self.account(cash), self.account(10**8), self.account(10**8)
        self.mine = self.machine.accounts[self.me]

    def set_rules(self, loss=0, lots=0, products=None, account=None):
        return self.do(SetAccountLimits(account or self.me, 0, 0, rules=RuleValues(loss * YUAN, lots, products)))

    def buy(self, lots, price=7_000):
        self.place(self.maker, SELL, lots, price)
        self.place(self.me, BUY, lots, price)

    def move_to(self, price):
        self.place(self.maker, SELL, 1, price)
        self.place(self.taker, BUY, 1, price)
        return self.let_pass(1.1)

    def order(self, lots=1, instrument=CU, direction=BUY):
        return commands.PlaceOrder(self.me, instrument, direction, 0, lots, 0, 7_000 - 500 * direction)

    def held(self):
        return sum(one.long.volume + one.short.volume for one in self.mine.positions.values())


def locked_desk(**options):
    """Return an account that has lost 10,035 yuan of its 5,000, and finds no buyer for its two lots."""
    desk = Desk(**options)
    desk.set_rules(loss=5_000)
    desk.buy(2)
    desk.move_to(6_900)
    assert desk.mine.rules.is_locked and desk.mine.liquidating
    return desk


def test_the_rejection_names_the_limit_and_the_loss():
    desk = locked_desk()
    detail = refused(desk, desk.order(), RULE)
    assert "daily loss limit of 5000 yuan" in detail and "10035 yuan" in detail


def test_the_liquidation_outlasts_its_retries_a_halt_and_the_settlement():
    desk = locked_desk()
    desk.do(risk_parameters(liquidation_retries_max=2))
    events = desk.let_pass(90)
    desk.do(commands.SetInstrumentStatus(CU, int(InstrumentStatus.SUSPENDED)))
    events += desk.let_pass(5) + desk.settle({CU: 6_900}) + desk.let_pass(5)
    assert not of(LiquidationEnded, events) and not desk.mine.rules.is_locked
    desk.do(commands.SetInstrumentStatus(CU, int(InstrumentStatus.ACTIVE)))
    desk.place(desk.maker, BUY, 2, 6_900)
    desk.let_pass(5)
    assert (desk.held(), desk.mine.liquidating) == (0, False)
    assert not outcome(desk.do(desk.order()))


def test_the_liquidation_keeps_closing_stops():
    desk = Desk()
    desk.set_rules(loss=5_000)
    desk.buy(2)
    desk.do(commands.PlaceConditional(desk.me, CU, SELL, CLOSETODAY, 2, 1, 0, 0, 1, 6_500))
    opening = commands.PlaceConditional(desk.me, CU, BUY, 0, 1, 1, 0, 2, 0, 7_500)
    desk.do(opening)
    desk.move_to(6_900)
    states = {one.offset: one.state for one in desk.mine.conditionals.values()}
    assert states == {CLOSETODAY: ConditionalState.PENDING, 0: ConditionalState.CANCELLED}
    refused(desk, opening, RULE)


@pytest.mark.parametrize(("limit", "stays"), [(0, False), (10_036, False), (10_035, True), (5_000, True)])
def test_only_a_limit_above_the_loss_ends_the_lock(limit, stays):
    desk = locked_desk()
    desk.set_rules(loss=limit, lots=9)
    desk.let_pass(2)
    assert (desk.mine.rules.is_locked, desk.mine.liquidating) == (stays, stays)


def test_the_lock_and_a_freeze_are_separate():
    desk = locked_desk()
    desk.do(commands.FreezeAccount(desk.me, 1, True))
    desk.do(commands.FreezeAccount(desk.me, 0, True))
    refused(desk, desk.order(), RULE)
    refused(desk, commands.CallOffLiquidation(desk.me, "a mistake"), rejects.CORRECTION_REFUSED)
    desk.do(commands.FreezeAccount(desk.me, 1, True))
    desk.set_rules()
    refused(desk, desk.order(), rejects.ACCOUNT_FROZEN)


def test_a_running_liquidation_is_full_while_the_lock_lasts():
    desk = locked_desk(cash=75_000)
    desk.set_rules()
    desk.let_pass(2)
    running = desk.machine.liquidations.running[desk.me]
    assert not running.everything
    desk.set_rules(loss=5_000)
    assert not of(LiquidationStarted, desk.let_pass(2)) and running.everything
    desk.set_rules()
    assert desk.mine.liquidating and not running.everything


def test_an_administrators_liquidation_survives_the_end_of_the_lock():
    desk = Desk()
    desk.set_rules(loss=5_000)
    desk.buy(2)
    desk.do(commands.ForceLiquidate(desk.me, "fraud"))
    desk.set_rules(loss=1)
    desk.let_pass(2)
    assert desk.mine.rules.is_locked
    desk.set_rules()
    assert desk.machine.liquidations.running[desk.me].everything


def test_order_fees_reach_the_limit_without_a_trade():
    desk = Desk()
    desk.do(commands.SetSchedule(CU, order_fees=[(0, 10 * YUAN, 10 * YUAN)]))
    desk.set_rules(loss=20)
    desk.let_pass(2)
    desk.do(desk.order())
    assert not of(LossLockChanged, desk.let_pass(2))
    desk.do(desk.order())
    desk.let_pass(2)
    assert desk.mine.rules.is_locked and not desk.mine.live


def test_total_lots_count_both_sides_all_contracts_and_amendments():
    desk = Desk()
    desk.set_rules(lots=5)
    desk.buy(2)
    resting = desk.order_id(desk.do(desk.order(3, AL, SELL)))
    assert "5 lots" in refused(desk, desk.order(), RULE)
    refused(desk, commands.ModifyOrder(desk.me, resting, volume=4), RULE)
    desk.set_rules(lots=1)
    assert not outcome(desk.do(commands.ModifyOrder(desk.me, resting, price_ticks=7_600)))
    assert not outcome(desk.place(desk.me, SELL, 2, 7_100, offset=CLOSETODAY))


def test_allowed_products_cover_later_months_and_cancel_only_opening_orders():
    desk = Desk()
    desk.buy(1)
    opening = desk.order_id(desk.do(desk.order()))
    desk.place(desk.me, SELL, 1, 7_100, offset=CLOSETODAY)
    assert [one.order_id for one in of(OrderCancelled, desk.set_rules(products=["SHFE.al"]))] == [opening]
    desk.do(copper("SHFE.al2702", product="al"))
    assert not outcome(desk.do(desk.order(instrument="SHFE.al2702")))
    assert "SHFE.al" in refused(desk, desk.order(), RULE)
    desk.set_rules(products=[])
    assert "none" in refused(desk, desk.order(instrument=AL), RULE)


def test_a_new_account_inherits_the_strictest_rules():
    desk = Desk()
    user = desk.mine.user.user_id
    second = desk.account(user=user)
    desk.set_rules(loss=100, products=["SHFE.cu", "SHFE.al"])
    desk.set_rules(loss=200, lots=3, products=["SHFE.al"], account=second)
    refused(desk, commands.OpenAccount(user, "escape", 0, by=user), rejects.TOO_MANY_ACCOUNTS)
    assert values_of(desk.machine.accounts[desk.account(user=user)]) == (100 * YUAN, 3, ["SHFE.al"])


def test_a_contest_account_inherits_nothing_and_keeps_its_rules_through_a_reset():
    desk = Desk()
    user = desk.mine.user.user_id
    desk.set_rules(lots=1)
    desk.do(commands.CreateContest(name="cup", capital_units=10**6 * YUAN, by=user))
    first = desk.do(commands.AddEntrant(1, user, "Ada", "1"))[0].account_id
    assert desk.machine.accounts[first].rules is None
    desk.set_rules(loss=100, account=first)
    desk.do(commands.SetContestStatus(1, 1, int(Status.OPEN)))
    desk.do(commands.ResetContest(1, 1))
    second = desk.machine.contests.by_id[1].entrants[user].account
    assert second.account_id != first and values_of(second) == (100 * YUAN, 0, None)


@pytest.mark.parametrize("rules", [RuleValues(-1, 0, None), RuleValues(0, -1, None), RuleValues(0, 0, ["x"] * 201)])
def test_bad_rules_change_nothing(rules):
    desk = Desk()
    refused(desk, SetAccountLimits(desk.me, 7, 0, rules=rules), rejects.BAD_ACCOUNT_PARAMETERS)
    assert (desk.mine.rules, desk.mine.orders_alive_max) == (None, 0)


@pytest.mark.parametrize("level", range(1, 16))
def test_every_earlier_level_rejects_rules(level):
    exchange = Driver(copper(), level=level)
    command = SetAccountLimits(exchange.account(), 0, 0, rules=RuleValues(0, 1, None))
    assert outcome(exchange.do(command)) == rejects.RULES_NOT_RAISED.code


def test_the_upgrade_to_level_16_announces_the_rules():
    assert [rules.level for rules in LEVELS if "daily loss limit" in " ".join(rules.corrects)] == [16]


def test_a_pending_stop_opens_nothing_in_a_product_that_is_no_longer_allowed():
    desk = Desk()
    desk.do(commands.PlaceConditional(desk.me, CU, BUY, 0, 1, 1, 0, 2, 0, 7_100))
    (stop,) = desk.mine.conditionals.values()
    desk.set_rules(products=["SHFE.al"])
    desk.place(desk.maker, SELL, 1, 7_150)
    desk.move_to(7_100)
    assert (stop.state, desk.held()) == (ConditionalState.FAILED, 0)
    assert "SHFE.al" in stop.detail
