"""The cost of a command or a user's entry does not grow with the size of the state (RULES.md, limits).

Work is measured in events and executed lines, never in time.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from types import FrameType
from typing import Any

import pytest

from api.base import errors
from node.exchange import codec, commands, invariants, rejects
from node.exchange.commands import CancelAll, CancelOrder, Command, ModifyOrder, PlaceOrder, Withdraw
from node.exchange.events import (
    AllCancelled,
    AuctionIndicated,
    CommandRejected,
    Event,
    OrderAccepted,
    OrderCancelled,
    RequestRepeated,
)
from node.exchange.execution import matching
from node.exchange.machine import Machine
from node.exchange.types import MATCHES_MAX, CancelReason, InstrumentStatus, SelfTrade
from tests.node.exchange.driver import ALL, BUY, IOC, MIN, OPEN, SELL, YUAN, Driver, code, copper, of, trades
from tests.node.exchange.object_graph import differences
from tests.node.exchange.rejections import frozen

CU, OTHER = "SHFE.cu2701", "SHFE.cu2702"
WIDE = {"volume_max": 100_000, "limit_up_rate": 900_000_000, "limit_down_rate": 900_000_000}
MAKER, BOTH, REJECT = int(SelfTrade.CANCEL_MAKER), int(SelfTrade.CANCEL_BOTH), int(SelfTrade.REJECT)
TOO_MANY = int(CancelReason.TOO_MANY_MATCHES)
TOO_MUCH = rejects.TOO_MUCH_AT_ONCE.code
counts_lines = pytest.mark.interpreted  # compiled functions have no lines


class Piles(Driver):
    """A user with two accounts, and a second user."""

    def __init__(self, level: int = 6) -> None:
        super().__init__(copper(**WIDE), copper(OTHER), level=level)
        self.begin_day()
        self.one, self.other_user = self.account(10**10), self.account(10**10)
        self.user = self.machine.accounts[self.one].user.user_id
        self.two = self.account(10**10, user=self.user)

    def entry(self, asked: Sequence[Command]) -> list[list[Event]]:
        machine = self.machine
        return machine.apply(machine.index + 1, machine.time_ns + 1_000, [codec.encode_command(one) for one in asked])

    def pile(self, account_id: str, count: int, step: int = 0, direction: int = BUY, price: int = 7_000) -> None:
        """Place one-lot orders, each `step` ticks worse than the previous one."""
        orders = [order(account_id, direction, 1, price - direction * step * n) for n in range(count)]
        while orders := [one for one, (answer, *_) in zip(orders, self.entry(orders), strict=True) if late(answer)]:
            pass

    def accounts(self, count: int) -> list[str]:
        opened = [events[0].account_id for events in self.entry([commands.OpenAccount(self.user, "more", 0)] * count)]
        self.entry([commands.Deposit(account_id, 10**7 * YUAN) for account_id in opened])
        return opened

    def lines(self, asked: Sequence[Command]) -> int:
        count = 0

        def trace(frame: FrameType, event: str, argument: Any) -> Any:
            nonlocal count
            count += event == "line"
            return trace

        before = sys.gettrace()
        sys.settrace(trace)
        try:
            self.entry(asked)
        finally:
            sys.settrace(before)
        return count

    def auction(self) -> None:
        self.do(commands.SetInstrumentStatus(CU, int(InstrumentStatus.AUCTION)))


def order(account_id: str, direction: int, volume: int, price: int, *terms: Any, **named: Any) -> PlaceOrder:
    return PlaceOrder(account_id, CU, direction, OPEN, volume, 0, price, *terms, **named)


def late(answer: Event) -> bool:
    return isinstance(answer, CommandRejected) and answer.code == TOO_MUCH


# Commands without effect have a constant cost


def kill_against_own(piles: Piles, count: int) -> Command:
    piles.pile(piles.one, count)
    return order(piles.two, SELL, 1, 7_000, IOC, ALL, self_trade=MAKER)


def kill_against_levels(piles: Piles, count: int) -> Command:
    piles.pile(piles.other_user, count, step=1)
    return order(piles.two, SELL, count, 7_000 - count + 2, IOC, ALL)


def kill_before_an_own_order(piles: Piles, count: int) -> Command:
    piles.pile(piles.other_user, count)
    piles.pile(piles.one, 1)
    return order(piles.two, SELL, count + 1, 7_000, IOC, MIN, count + 1)


def reject_behind_others(piles: Piles, count: int) -> Command:
    piles.pile(piles.other_user, count)
    piles.pile(piles.one, 1)
    return order(piles.two, SELL, count + 1, 7_000, self_trade=REJECT, deadline_ns=1)


def cancel_all_elsewhere(piles: Piles, count: int) -> Command:
    piles.pile(piles.one, count)
    return CancelAll(piles.one, OTHER)


def own_cross_in_an_auction(mode: int) -> Callable[[Piles, int], Command]:
    def prepare(piles: Piles, count: int) -> Command:
        piles.auction()
        piles.pile(piles.other_user, count)
        piles.pile(piles.one, count)
        piles.entry([order(piles.two, SELL, 1, 7_000)])  # the first query builds the index
        return order(piles.two, SELL, 1, 7_000, self_trade=mode)

    return prepare


def kill_with_many_accounts(piles: Piles, count: int) -> Command:
    piles.accounts(count // 5)
    piles.pile(piles.other_user, 1)
    return order(piles.two, SELL, 1, 7_000, IOC, ALL, self_trade=REJECT)


def withdrawal_with_many_accounts(piles: Piles, count: int) -> Command:
    piles.entry([order(account_id, BUY, 1, 7_000, IOC) for account_id in piles.accounts(count // 5)])
    return Withdraw(piles.one, 1)


CASES = {
    case.__name__: case
    for case in (
        kill_against_own, kill_against_levels, kill_before_an_own_order, reject_behind_others, cancel_all_elsewhere,
        kill_with_many_accounts, withdrawal_with_many_accounts,
    )
} | {f"auction_{mode.name}": own_cross_in_an_auction(int(mode)) for mode in SelfTrade}  # fmt: skip


@pytest.mark.integration
@counts_lines
@pytest.mark.parametrize("name", CASES)
def test_command_cost_does_not_grow_with_the_state(name: str) -> None:
    costs = []
    for count in (1_500, 3_000):
        piles = Piles()
        costs.append(piles.lines([CASES[name](piles, count)]))
    assert costs[0] == costs[1] < 15 * MATCHES_MAX


def unknown_client_id(piles: Piles, count: int) -> Command:
    piles.pile(piles.one, count)
    return CancelOrder(piles.one, 0, "nobody's")


def order_in_a_wide_auction(piles: Piles, count: int) -> Command:
    piles.auction()
    piles.pile(piles.other_user, count // 4, step=1, price=9_000)
    piles.pile(piles.one, count // 4, step=1, direction=SELL, price=5_000)
    return order(piles.two, BUY, 1, 1_000)


@pytest.mark.integration
@pytest.mark.parametrize(
    "prepare",
    [kill_against_own, kill_against_levels, reject_behind_others, unknown_client_id, order_in_a_wide_auction],
)
def test_long_scans_count_against_the_budget(prepare: Callable[[Piles, int], Command]) -> None:
    piles = Piles()
    answers = [events[0] for events in piles.entry([prepare(piles, 2_000)] * 512)]
    assert [late(answer) for answer in answers] == [False] * 192 + [True] * 320


@counts_lines
def test_the_eviction_search_is_not_repeated_within_an_entry(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(matching, "FINISHED_ORDERS_MAX", 10)
    piles = Piles()
    piles.accounts(500)
    piles.pile(piles.one, 500)
    assert piles.lines([CancelAll(piles.one)]) < 500 * 100


@pytest.mark.integration
@counts_lines
def test_a_round_of_the_monitor_counts_the_accounts_of_a_debtor() -> None:
    piles = Piles()
    piles.accounts(900)
    poor = piles.account(40_000, user=piles.user)
    piles.entry([order(piles.other_user, SELL, 2, 7_000), order(poor, BUY, 1, 7_000), CancelAll(piles.other_user)])
    third = piles.account()
    piles.entry([order(third, SELL, 1, 1_000), order(piles.other_user, BUY, 1, 1_000)])
    piles.let_pass(2)
    piles.entry([commands.Deposit(account_id, 1) for account_id in piles.machine.users[piles.user].accounts])
    piles.machine.time_ns += 10**9
    assert piles.machine.users[piles.user].debt
    assert piles.lines([commands.AdvanceClock()]) < 100_000


# One order


@pytest.mark.parametrize(("level", "lots"), [(5, 1_200), (6, MATCHES_MAX)])
def test_matches_per_order_are_limited_and_the_rest_is_cancelled(level: int, lots: int) -> None:
    piles = Piles(level)
    piles.pile(piles.other_user, 1_200)
    events = piles.do(order(piles.one, SELL, 1_200, 7_000))
    assert len(trades(events)) == lots
    assert [(one.volume_left, one.reason) for one in of(OrderCancelled, events)] == [(200, TOO_MANY)] * (level == 6)


def test_the_match_limit_applies_to_modified_and_market_orders() -> None:
    piles = Piles()
    piles.pile(piles.other_user, 2_001)
    number = piles.order_id(piles.do(order(piles.one, SELL, 1_001, 7_001)))
    for command in (ModifyOrder(piles.one, number, 7_000), PlaceOrder(piles.one, CU, SELL, OPEN, 1_001, 1, 0, IOC)):
        events = piles.do(command)
        assert (len(trades(events)), events[-1].reason) == (MATCHES_MAX, TOO_MANY)


@pytest.mark.integration
@pytest.mark.parametrize("step", [0, 1])
@pytest.mark.parametrize(("own", "lots", "traded"), [(0, 1_000, 1_000), (0, 1_001, 0), (1, 999, 999), (1, 1_000, 0)])
def test_fill_or_kill_stays_atomic_at_the_match_limit(step: int, own: int, lots: int, traded: int) -> None:
    piles = Piles()
    piles.pile(piles.two, own)
    piles.pile(piles.other_user, 1_100, step)
    events = piles.do(order(piles.one, SELL, lots, 5_000, IOC, ALL, self_trade=MAKER))
    assert len(trades(events)) == traded
    assert traded or [event.reason for event in events[1:]] == [TOO_MANY]


@pytest.mark.parametrize(("count", "in_auction", "left"), [(1_001, False, 1), (1_001, True, 1_001), (1_000, True, 0)])
def test_self_trade_cancels_per_order_are_limited(count: int, in_auction: bool, left: int) -> None:
    piles = Piles()
    piles.pile(piles.one, count)
    if in_auction:
        piles.auction()
    events = piles.do(order(piles.two, SELL, 1, 7_000, self_trade=MAKER))
    assert len(piles.machine.accounts[piles.one].live) == left
    assert (of(OrderCancelled, events)[-1].reason == TOO_MANY) == bool(left)


def test_auction_self_trade_cancels_follow_account_and_age_after_a_restore() -> None:
    piles = Piles(5)
    piles.auction()
    piles.do(order(piles.other_user, SELL, 1, 6_000))
    asked = ((piles.two, 7_000), (piles.one, 6_990), (piles.one, 7_010), (piles.one, 6_000), (piles.two, 7_010))
    numbers = [piles.order_id(piles.do(order(account_id, BUY, 1, price))) for account_id, price in asked]
    piles.do(order(piles.other_user, SELL, 1, 6_000))
    piles.do(ModifyOrder(piles.one, numbers[2], volume=2))
    restored = Machine.restore(piles.machine.snapshot())
    assert differences(piles.machine, restored) == []
    for machine in (piles.machine, restored):
        piles.machine = machine
        ended = [
            [one.order_id for one in of(OrderCancelled, piles.do(order(piles.one, SELL, 1, 6_990, self_trade=mode)))]
            for mode in (BOTH, MAKER)
        ]
        assert (ended[0][0], ended[1]) == (numbers[4], [numbers[1], numbers[2], numbers[0]])
        piles.do(commands.SetInstrumentStatus(CU, int(InstrumentStatus.ACTIVE)))
        assert piles.machine.instruments[CU].book.bids.owners is None


@pytest.mark.parametrize(("level", "told"), [(5, 50), (6, 1)])
def test_a_liquidation_step_publishes_one_indicative_price(level: int, told: int) -> None:
    piles = Piles(level)
    piles.auction()
    piles.pile(piles.one, 50)
    piles.do(commands.ForceLiquidate(piles.one, "asked for"))
    assert len(of(AuctionIndicated, piles.let_pass())) == told


def test_own_orders_do_not_hold_up_a_liquidation() -> None:
    piles = Piles()
    piles.entry([order(piles.other_user, SELL, 1, 7_000), order(piles.one, BUY, 1, 7_000)])
    piles.pile(piles.two, 2_500)
    piles.pile(piles.other_user, 1)
    piles.do(commands.ForceLiquidate(piles.one, "asked for"))
    assert trades(piles.let_pass()) == [(7_000, 1)]


# One entry


@pytest.mark.integration
def test_cancel_all_is_atomic_under_the_budget_and_other_users_continue() -> None:
    piles = Piles()
    third = piles.account(10**10, user=piles.user)
    piles.pile(piles.one, 10_000)
    piles.pile(third, 2_000, price=1_000)
    piles.pile(piles.two, 10)
    known = order(piles.two, BUY, 1, 6_000, client_order_id="known")
    piles.entry([known])
    second = CancelAll(piles.two, request_id="second")
    behind = second, known, order(piles.other_user, BUY, 1, 7_000)
    whole, *results = piles.entry([CancelAll(piles.one), CancelAll(third), *behind])
    assert (whole[0], piles.machine.accounts[piles.one].live) == (AllCancelled(piles.one, 10_000), {})
    assert results[0][0] == AllCancelled(third, 2_000), "all that one account may have does not reach the bound"
    assert code(results[1]) == rejects.TOO_MUCH_AT_ONCE.code
    assert [type(events[0]) for events in results[2:]] == [RequestRepeated, OrderAccepted]
    invariants.check(piles.machine)
    assert differences(piles.machine, Machine.restore(piles.machine.snapshot())) == []
    assert piles.do(second)[0] == AllCancelled(piles.two, 11)


def test_work_between_entries_is_not_charged() -> None:
    piles = Piles()
    asked = reject_behind_others(piles, 1_000)
    account, instrument = piles.machine.accounts[piles.two], piles.machine.instruments[CU]
    for _ in range(100):
        matching.meets_own_order(account, instrument, SELL, 7_000, 1_001)
    assert not late(piles.do(asked)[0])


def test_the_budget_rejection_is_retryable() -> None:
    body = errors.Refused(TOO_MUCH).body
    assert (body.outcome, body.retry, body.details) == ("not_executed", "after_ms", {"retry_after_ms": 20})


@pytest.mark.parametrize(("level", "most"), [(5, 5_120), (6, 4_290)])
def test_trades_per_entry_are_limited(level: int, most: int) -> None:
    piles = Piles(level)
    piles.pile(piles.other_user, 5_120)
    results = piles.entry([order(piles.one, SELL, 10, 7_000)] * 512)
    assert sum(len(trades(events)) for events in results) == most


@pytest.mark.integration
def test_all_users_share_a_total_budget() -> None:
    piles = Piles()
    piles.pile(piles.other_user, 8_000)
    names = [piles.account(10**10) for _ in range(8)]
    cancels = [CancelOrder(one, piles.order_id(piles.do(order(one, SELL, 1, 8_000)))) for one in (piles.one, names[7])]
    results = piles.entry([*(order(account_id, SELL, 1_000, 7_000) for account_id in names), *cancels])
    assert [len(trades(events)) for events in results[:8]] == [1_000] * 7 + [0]
    assert late(results[7][0]) and "of all users" in frozen(results[7][0].detail)  # type: ignore[attr-defined]
    assert [late(events[0]) for events in results[8:]] == [False, True], "but behind a refusal of its own user"
    assert len(trades(piles.entry([order(names[-1], SELL, 1_000, 7_000)])[0])) == 1_000


def test_a_full_entry_of_ordinary_orders_is_within_budget() -> None:
    piles = Piles()
    piles.pile(piles.other_user, 512 * 5)
    results = piles.entry([order(piles.one, SELL, 5, 7_000, IOC, ALL)] * 512)
    assert all(len(trades(events)) == 5 for events in results)


def test_a_debt_beyond_the_valuation_limit_counts_once_recorded() -> None:
    piles = Piles()
    piles.accounts(300)
    poor, third = piles.account(40_000, user=piles.user), piles.account()
    piles.entry([order(piles.other_user, SELL, 1, 7_000), order(poor, BUY, 1, 7_000)])
    piles.entry([order(third, SELL, 1, 1_000), order(piles.other_user, BUY, 1, 1_000)])
    piles.let_pass(1)
    (answer,) = piles.do(Withdraw(piles.one, 1))
    assert answer.code == rejects.DEBT.code and f"({poor})" in frozen(answer.detail)
