"""Exchange-wide eviction of idempotency keys from the user with the most (RULES.md, shares; level 6)."""

from __future__ import annotations

import random

import pytest

from api.operations.queries import state as queries_state
from node.exchange import commands, rejects
from node.exchange.codec import encode_command
from node.exchange.events import OrderAccepted, RequestRepeated
from node.exchange.limits import idempotency_eviction, quotas
from node.exchange.limits.quotas import Quota
from node.exchange.machine import Machine
from node.exchange.types import Role
from tests.node.exchange.driver import BUY, IOC, SELL, YUAN, Driver, code, copper
from tests.node.exchange.object_graph import differences
from tests.node.exchange.rejections import frozen

CU = "SHFE.cu2701"
KEPT, FEW = 40, 7


@pytest.fixture(autouse=True)
def small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(idempotency_eviction, "REQUESTS_OF_ALL_KEPT", KEPT)
    monkeypatch.setattr(idempotency_eviction, "PROTECTED_KEYS", FEW)
    monkeypatch.setattr(idempotency_eviction, "EVICTION_BATCH", 10)


class Names(Driver):
    def __init__(self, level: int = 6) -> None:
        super().__init__(copper(), level=level)
        self.begin_day()
        self.sent = 0

    def send(self, account_id: str, count: int) -> None:
        """Place orders that have unique client ids and never rest."""
        for _ in range(count):
            self.sent += 1
            self.place(account_id, BUY, 1, 6_900, time_condition=IOC, client_order_id=f"n{self.sent}")

    def wait(self, seconds: int) -> None:
        """Apply a few entries after `seconds` have passed."""
        self.let_pass(seconds)
        for _ in range(30):
            self.do(commands.AdvanceClock())

    def kept(self, account_id: str) -> int:
        return len(self.machine.accounts[account_id].client_orders)


@pytest.mark.parametrize(("level", "kept"), [(5, [100, 10, 5]), (6, [20, 10, 5])])
def test_the_user_with_the_most_keys_is_evicted_after_a_minute(level: int, kept: list[int]) -> None:
    names = Names(level)
    modest, greedy = names.account(), names.account(0)
    second = names.account(0, user=names.machine.accounts[greedy].user.user_id)
    for account_id, count in ((modest, 5), (second, 10), (greedy, 100)):
        names.send(account_id, count)
    names.wait(59)
    assert names.machine.ids.total == 115
    names.wait(12)
    assert [names.kept(one) for one in (greedy, second, modest)] == kept


def test_raising_the_level_counts_existing_keys() -> None:
    names = Names(5)
    names.send(names.account(0), 100)
    names.do(commands.RaiseRules(6))
    names.wait(71)
    assert names.machine.ids.total == KEPT


def test_recent_keys_neither_protect_old_ones_nor_displace_a_small_users() -> None:
    names = Names()
    modest, old, young = names.account(), names.account(0), names.account(0)
    names.send(modest, FEW)
    names.send(old, 30)
    names.wait(71)
    names.send(young, 64)
    assert [names.kept(one) for one in (modest, old, young)] == [FEW, FEW, 64]


def test_many_users_with_few_keys_are_evicted_too() -> None:
    names = Names()
    for _ in range(40):
        names.send(names.account(0), 3)
    names.wait(71)
    assert 2 * KEPT - 3 < names.machine.ids.total <= 2 * KEPT


def test_keys_of_live_orders_stay_without_protecting_others() -> None:
    names = Names()
    trader = names.account()
    resting = [commands.PlaceOrder(trader, CU, BUY, 0, 1, 0, 6_900, client_order_id=f"r{n}") for n in range(45)]
    waiting = commands.PlaceConditional(trader, CU, SELL, 0, 1, 1, 0, 0, 1, 6_500, client_order_id="stop")
    first = [names.do(command)[0] for command in (*resting, waiting)]
    names.send(trader, 50)
    names.wait(71)
    assert names.kept(trader) == 46
    assert all(isinstance(names.do(command)[0], RequestRepeated) for command in (*resting, waiting))
    assert queries_state.by_client_id(names.machine.accounts[trader], "r3", names.machine).order_id == first[3].order_id
    names.do(commands.CancelAll(trader))
    names.wait(71)
    assert names.kept(trader) < KEPT


@pytest.mark.integration
def test_recent_keys_have_a_quota_with_a_reserve_for_administrators(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(quotas, "REQUEST_IDS", Quota(200, 150, 20))
    names = Names()
    administrator = names.do(commands.RegisterUser("root", "$2b$hash", int(Role.ADMIN)))[0].user_id
    greedy = [names.account(0) for _ in range(30)]
    for account_id in greedy[:5]:
        names.send(account_id, 110)
    assert [names.kept(one) for one in greedy[:5]] == [100, 20, 20, 20, 20]
    (answer,) = names.place(greedy[1], BUY, 1, 6_900, client_order_id="more")
    assert (answer.code, frozen(answer.detail)[:42]) == (
        rejects.REQUEST_MEMORY_FULL.code, "20 ids of this user; 180 of 200 are taken ",
    )  # fmt: skip
    for account_id in greedy[5:]:
        names.send(account_id, 2)
    trader = names.account()
    assert code(names.place(trader, BUY, 1, 6_900, client_order_id="a")) == rejects.REQUEST_MEMORY_FULL.code
    assert isinstance(names.place(trader, BUY, 1, 6_900)[0], OrderAccepted)
    assert names.do(commands.Deposit(trader, YUAN, "d", by=administrator))[0].amount_units == YUAN
    names.wait(71)
    assert isinstance(names.place(trader, BUY, 1, 6_900, client_order_id="a")[0], OrderAccepted)


def test_eviction_per_entry_is_bounded() -> None:
    names = Names()
    names.send(names.account(0), 200)
    totals = []
    names.machine.time_ns += 71 * 10**9
    for commands_of_entry in (1, 1, 8):
        machine = names.machine
        machine.apply(
            machine.index + 1, machine.time_ns + 1, [encode_command(commands.AdvanceClock())] * commands_of_entry
        )
        totals.append(machine.ids.total)
    assert totals == [190, 180, 150]


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(3))
def test_a_restored_node_evicts_the_same_keys(seed: int) -> None:
    rng, names = random.Random(seed), Names()
    accounts = [names.account() for _ in range(5)]
    twin = Machine.restore(names.machine.snapshot())
    for turn in range(120):
        done = len(names.log)
        account_id = rng.choice(accounts)
        what = rng.random()
        if what < 0.5:
            names.send(account_id, rng.choice((1, 3, 20)))
        elif what < 0.7:
            names.place(account_id, BUY, 1, 6_900, client_order_id=f"r{turn}")
        elif what < 0.8:
            names.do(commands.CancelAll(account_id, request_id=f"c{turn}"))
            names.do(commands.BindAccount(account_id, rng.choice(list(names.machine.users))))
        else:
            names.let_pass(rng.choice((5, 40)))
        for index, time_ns, raw in names.log[done:]:
            twin.apply(index, time_ns, [raw])
        if turn % 10 == 9:
            assert differences(names.machine, twin) == []
            twin = Machine.restore(names.machine.snapshot())
    assert names.machine.ids.total < names.sent // 2
