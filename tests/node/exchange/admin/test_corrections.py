"""Cancels by an administrator, cash adjustments, relisting and calling off a liquidation (RULES.md, corrections)."""

from __future__ import annotations

import pytest

from node.exchange import commands, invariants, rejects
from node.exchange.admin import corrections
from node.exchange.commands import AdjustCash, CallOffLiquidation, CancelByAdministrator, RelistInstrument
from node.exchange.events import (
    FundsMoved,
    LiquidationEnded,
    OrderAccepted,
    OrderCancelled,
    RelistingNotified,
    RequestRepeated,
)
from node.exchange.machine import Machine
from node.exchange.types import CancelReason, FreezeKind, InstrumentStatus, LiquidationState, Phase, UserStatus
from node.views.messages.render import english
from tests.node.exchange.driver import BUY, CLOSETODAY, SELL, YUAN, Driver, copper, of, trades
from tests.node.exchange.object_graph import differences
from tests.node.exchange.rejections import refused
from tests.node.exchange.stream import Stream

CU = "SHFE.cu2701"
ADMIN = "U00000001"
WHY = "a mistake"


def started(*more: commands.Command, **options: int) -> Driver:
    exchange = Driver(*(more or [copper()]), **options)
    exchange.do(commands.RegisterUser("root", "$2b$hash", 0x80))
    exchange.begin_day()
    return exchange


@pytest.fixture
def exchange() -> Driver:
    return started()


def cancelled(events) -> list[tuple[int, int]]:
    return [(event.order_id, event.reason) for event in of(OrderCancelled, events)]


def bid(exchange: Driver, account: str, lots: int = 1) -> int:
    return exchange.order_id(exchange.place(account, BUY, lots, 6_900))


def stop(exchange: Driver, account: str) -> int:
    return exchange.do(commands.PlaceConditional(account, CU, BUY, 0, 1, 0, 7_100, 2, 0, 7_100))[0].conditional_id


def holder(exchange: Driver, cash: float = 10_000_000) -> str:
    """Return an account that is long two lots, which need a margin of 70,000."""
    account = exchange.account(cash)
    exchange.place(exchange.account(), SELL, 2, 7_000)
    exchange.place(account, BUY, 2, 7_000)
    return account


def test_an_administrator_cancels_one_order_or_all(exchange: Driver) -> None:
    account, other = exchange.account(), exchange.account()
    first, second, foreign = bid(exchange, account), bid(exchange, account), bid(exchange, other)
    stops = [stop(exchange, account), stop(exchange, account)]
    refused(exchange, CancelByAdministrator(account, WHY, foreign), rejects.ORDER_NOT_FOUND)
    assert cancelled(exchange.do(CancelByAdministrator(account, WHY, first))) == [
        (first, CancelReason.BY_ADMINISTRATOR)
    ]
    refused(exchange, CancelByAdministrator(account, WHY, first), rejects.ORDER_NOT_CANCELLABLE)
    one = exchange.do(CancelByAdministrator(account, WHY, conditional_id=stops[0]))[0]
    assert (one.order_ids, one.conditional_ids) == ([], stops[:1])
    rest = exchange.do(CancelByAdministrator(account, WHY))[0]
    assert (rest.order_ids, rest.conditional_ids) == ([second], stops[1:])
    assert [order.order_id for order in exchange.machine.orders.values() if order.alive] == [foreign]
    assert exchange.machine.accounts[account].pending_conditionals() == 0


@pytest.mark.parametrize("freeze", [False, True])
def test_an_administrator_can_cancel_in_the_no_cancel_period(freeze: bool) -> None:
    exchange = started(commands.SetCalendar("day", "SHFE", [(0, 86_399, 5)]), copper(calendar="day"))
    exchange.do(commands.SetSession("day", int(Phase.AUCTION_ORDER)))
    account = exchange.account()
    order = bid(exchange, account)
    exchange.place(exchange.account(), SELL, 1, 6_900)
    exchange.do(commands.SetSession("day", int(Phase.AUCTION_NO_CANCEL)))
    refused(exchange, commands.CancelOrder(account, order), rejects.CANCEL_NOT_ALLOWED)
    exchange.do(commands.FreezeAccount(account, 3) if freeze else CancelByAdministrator(account, WHY))
    assert trades(exchange.do(commands.SetSession("day", int(Phase.CONTINUOUS)))) == []


@pytest.mark.parametrize(
    ("level", "kind", "allow_close", "left"),
    [
        (7, FreezeKind.FULL, False, 0),
        (7, FreezeKind.TRADING, False, 0),
        (7, FreezeKind.TRADING, True, 1),
        (7, FreezeKind.WITHDRAW, False, 2),
        (6, FreezeKind.FULL, False, 2),
    ],
)
def test_a_freeze_cancels_the_orders_that_it_forbids(level: int, kind: int, allow_close: bool, left: int) -> None:
    exchange = started(level=level)
    account = holder(exchange)
    orders = [exchange.order_id(exchange.place(account, SELL, 1, 7_100, offset=CLOSETODAY)), bid(exchange, account)]
    exchange.do(commands.FreezeAccount(account, int(kind), allow_close))
    assert list(exchange.machine.accounts[account].live) == orders[:left]


@pytest.mark.parametrize("level", [6, 7])
def test_freezing_a_user_cancels_opening_orders(level: int) -> None:
    exchange = started(level=level)
    account = holder(exchange)
    exchange.place(account, SELL, 1, 7_100, offset=CLOSETODAY)
    order = bid(exchange, account)
    exchange.do(commands.SetUserStatus(exchange.machine.accounts[account].user.user_id, int(UserStatus.FROZEN)))
    assert cancelled(exchange.let_pass()) == ([(order, CancelReason.BY_ADMINISTRATOR)] if level == 7 else [])


def test_a_debit_cancels_unfunded_orders_newest_first(exchange: Driver) -> None:
    account = exchange.account(40_000)
    exchange.do(commands.Deposit(account, 1_000_000 * YUAN))
    mistake = exchange.machine.index
    kept, newer = bid(exchange, account), bid(exchange, account, 10)
    command = AdjustCash(account, -1_000_000 * YUAN, WHY, mistake, "once", ADMIN)
    before = Machine.restore(exchange.machine.snapshot())
    preview = corrections.plan_adjustment(before, command)
    assert differences(before, Machine.restore(exchange.machine.snapshot())) == []
    events = exchange.do(command)
    assert events[0] == preview
    assert cancelled(events) == [(newer, CancelReason.NO_LONGER_RESERVED)]
    assert english(of(FundsMoved, events)[0].remark) == f"cash adjustment for log entry {mistake}: {WHY}"
    assert isinstance(exchange.do(command)[0], RequestRepeated)
    state = exchange.machine.accounts[account]
    assert (state.balance(), state.available(), list(state.live)) == (40_000 * YUAN, preview.available_units, [kept])
    refused(exchange, AdjustCash(account, 1, WHY, 0, "once", ADMIN), rejects.REQUEST_ID_REUSED)


def test_a_debit_of_a_frozen_account_creates_a_debt_that_a_credit_repays(exchange: Driver) -> None:
    account = exchange.account(1_000)
    exchange.do(commands.FreezeAccount(account, int(FreezeKind.FULL), False))
    assert exchange.do(AdjustCash(account, -1_500 * YUAN, WHY))[0].debt_units == 500 * YUAN
    fund = exchange.machine.fund
    assert (fund.debts, fund.unpaid, fund.covered) == (500 * YUAN, 500 * YUAN, False)
    exchange.do(AdjustCash(account, 600 * YUAN, WHY))
    assert (fund.debts, fund.unpaid, fund.covered) == (0, 0, True)
    assert exchange.machine.accounts[account].balance() == 100 * YUAN


def test_the_owners_other_account_pays_the_debt_of_a_debit(exchange: Driver) -> None:
    account = exchange.account(0)
    accounts = exchange.machine.accounts
    other = exchange.account(800, user=accounts[account].user.user_id)
    exchange.do(AdjustCash(account, -500 * YUAN, WHY))
    refused(exchange, commands.Withdraw(other, 800 * YUAN), rejects.DEBT)
    exchange.let_pass(2)
    assert (accounts[account].balance(), accounts[other].balance()) == (0, 300 * YUAN)


def test_a_debit_does_not_withhold_profits_that_were_already_released(exchange: Driver) -> None:
    winner, debtor = holder(exchange), exchange.account(0)
    exchange.settle({CU: 7_100})
    free = exchange.machine.accounts[winner].withdrawable()
    exchange.do(AdjustCash(debtor, -500 * YUAN, WHY))
    assert exchange.machine.accounts[winner].withdrawable() == free


def test_invalid_corrections_change_nothing(exchange: Driver) -> None:
    account = exchange.account(0)
    for reason in ("", " ", "a\nb", "x" * 201):
        refused(exchange, AdjustCash(account, 1, reason), rejects.BAD_CORRECTION)
    for amount in (0, 10**17 + 1, -(10**17) - 1):
        refused(exchange, AdjustCash(account, amount, WHY), rejects.BAD_AMOUNT)
    refused(exchange, AdjustCash(account, 1, WHY, exchange.machine.index + 9), rejects.BAD_CORRECTION)
    refused(exchange, RelistInstrument(CU, WHY, by=ADMIN), rejects.CORRECTION_REFUSED)
    refused(exchange, CallOffLiquidation(account, WHY), rejects.CORRECTION_REFUSED)
    exchange.do(commands.CloseAccount(account))
    refused(exchange, AdjustCash(account, 1, WHY), rejects.ACCOUNT_CLOSED)


def test_corrections_need_level_7() -> None:
    exchange = started(level=6)
    account = exchange.account()
    for command in (
        CancelByAdministrator(account, WHY),
        AdjustCash(account, 1, WHY),
        RelistInstrument(CU, WHY, by=ADMIN),
        CallOffLiquidation(account, WHY),
    ):
        refused(exchange, command, rejects.RULES_NOT_RAISED)


@pytest.mark.parametrize("next_day", [False, True])
def test_a_relisted_instrument_trades_again(exchange: Driver, next_day: bool) -> None:
    long, short, waiting = exchange.account(), exchange.account(), exchange.account()
    for offset, buyer, seller in ((0, long, short), (CLOSETODAY, short, long)):
        exchange.place(buyer, BUY, 1, 7_010, offset=offset)
        exchange.place(seller, SELL, 1, 7_010, offset=offset)
    stop(exchange, waiting)
    exchange.do(commands.DelistInstrument(CU))
    if next_day:
        exchange.settle()
    command = RelistInstrument(CU, WHY, request_id="once", by=ADMIN)
    notified = [event.account_id for event in of(RelistingNotified, exchange.do(command))]
    assert notified == ([waiting] if next_day else [long, short, waiting])
    assert isinstance(exchange.do(command)[0], RequestRepeated)
    instrument = exchange.machine.resolve("cu2701")
    assert (instrument.day_volume, instrument.last_ticks) == ((0, 7_000) if next_day else (2, 7_010))
    assert isinstance(exchange.place(long, BUY, 1, 7_000)[0], OrderAccepted)


@pytest.mark.parametrize(("level", "next_day", "volume"), [(8, False, 3), (8, True, 0), (7, False, 0)])
def test_relisting_keeps_the_markets_trades_of_the_same_day(level: int, next_day: bool, volume: int) -> None:
    exchange = started(level=level)
    exchange.do(commands.PlaySnapshot(CU, 1, [], [], [(7_010, 3, BUY)]))
    exchange.do(commands.DelistInstrument(CU))
    if next_day:
        exchange.settle()
    exchange.machine = Machine.restore(exchange.machine.snapshot())
    exchange.do(RelistInstrument(CU, WHY, by=ADMIN))
    instrument = exchange.machine.instruments[CU]
    assert (instrument.day_volume, instrument.day_high_ticks) == (volume, 7_010 if volume else 0)


def test_relisting_can_suspend_and_is_refused_after_the_last_day() -> None:
    exchange = started(copper(expiry_day=20261123))
    exchange.do(commands.DelistInstrument(CU))
    exchange.do(RelistInstrument(CU, WHY, True, by=ADMIN))
    assert exchange.machine.instruments[CU].status == InstrumentStatus.SUSPENDED
    exchange.do(commands.DelistInstrument(CU))
    exchange.settle()
    refused(exchange, RelistInstrument(CU, WHY, by=ADMIN), rejects.CORRECTION_REFUSED)


def test_calling_off_a_liquidation_keeps_the_rest_of_the_position(exchange: Driver) -> None:
    account = holder(exchange)
    exchange.place(exchange.account(), BUY, 1, 7_000)
    exchange.do(commands.ForceLiquidate(account, "wrong account"))
    exchange.let_pass()
    events = exchange.do(CallOffLiquidation(account, WHY))
    assert (events[0].lots, events[0].order_ids) == (1, [number for number, _ in cancelled(events)])
    assert len(events[0].order_ids) == 1
    assert of(LiquidationEnded, events)[0].state == LiquidationState.CALLED_OFF
    assert of(OrderAccepted, exchange.let_pass(120)) == []
    assert exchange.machine.accounts[account].positions[CU].long.volume == 1


def test_a_liquidation_that_would_restart_cannot_be_called_off(exchange: Driver) -> None:
    account = holder(exchange, 100_000)
    exchange.do(AdjustCash(account, -40_000 * YUAN, WHY))
    exchange.let_pass(2)
    assert exchange.machine.accounts[account].liquidating
    refused(exchange, CallOffLiquidation(account, WHY), rejects.CORRECTION_REFUSED)
    exchange.do(AdjustCash(account, 15_000 * YUAN, WHY))
    exchange.do(CallOffLiquidation(account, WHY))
    exchange.let_pass(2)
    assert not exchange.machine.accounts[account].liquidating


def test_random_corrections_keep_the_invariants_and_survive_a_snapshot() -> None:
    stream = Stream(0, after=invariants.check)
    stream.upgrade()
    stream._entry([commands.DelistInstrument(CU)])  # later it has holders, and a random delisting is refused
    kinds = ("CancelledByAdministrator", "CashAdjusted", "InstrumentRelisted", "LiquidationCalledOff")
    while not all(stream.told[kind] for kind in kinds):
        assert stream.count < 20_000, stream.told
        stream.run(500)
    assert differences(stream.machine, Machine.restore(stream.machine.snapshot())) == []
