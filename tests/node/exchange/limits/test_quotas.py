"""Quotas (RULES.md, shares): from level 4 on, a few users cannot lock out the others."""

from __future__ import annotations

import random

import pytest

from api.socket_backend.publishing.private import PrivateStreams
from api.socket_backend.values import OrderChange, PrivateEvents
from node.exchange import commands, rejects
from node.exchange.codec import encode_command
from node.exchange.events import AccountOpened, CommandRejected, ConditionalPlaced, Event, OrderAccepted
from node.exchange.execution import matching
from node.exchange.funds import closed_accounts
from node.exchange.limits import idempotency, quotas
from node.exchange.limits.quotas import Quota
from node.exchange.machine import Machine
from node.exchange.stops import conditionals, triggers
from node.exchange.types import REQUEST_MEMORY_NS, Role
from tests.node.exchange.driver import BUY, CLOSETODAY, IOC, OPEN, SELL, YUAN, Driver, code, copper
from tests.node.exchange.object_graph import differences
from tests.node.exchange.rejections import refused

CU = "SHFE.cu2701"
DAY_S = 24 * 3600 + 1


def registered(exchange: Driver, roles: int = int(Role.TRADER)) -> str:
    return exchange.do(commands.RegisterUser(f"user{len(exchange.machine.users)}", "$2b$hash", roles))[0].user_id


def opened(exchange: Driver, user_id: str, by: str | None = None) -> str:
    """Open an account for a user, optionally as `by`. Return "" if it is rejected."""
    (event,) = exchange.do(commands.OpenAccount(user_id, "own", 0, by=user_id if by is None else by))
    return event.account_id if isinstance(event, AccountOpened) else ""


def stop_loss(exchange: Driver, account_id: str, ticks: int = 6_500) -> Event:
    return exchange.do(commands.PlaceConditional(account_id, CU, SELL, 2, 1, 1, 0, 0, 1, ticks))[0]


def all_of(exchange: Driver, user_id: str) -> list[str]:
    """Open and fund accounts until the user's quota is reached."""
    accounts = []
    while account_id := opened(exchange, user_id):
        exchange.do(commands.Deposit(account_id, 10**6 * YUAN))
        accounts.append(account_id)
    return accounts


# Accounts


def test_the_quota_shrinks_with_total_usage() -> None:
    share = Quota(1_000, 100, 10)
    assert [share.of_one(taken) for taken in (0, 499, 500, 899, 900, 989, 990, 1_000)] == [100, 100, 10, 10, 1, 1, 0, 0]
    assert [share.of_one(taken, administrator=True) for taken in (500, 999, 1_000)] == [100, 100, 0]


def test_the_quotas_suit_older_clients_and_thousands_of_users() -> None:
    assert (quotas.ACCOUNTS.plenty, quotas.ACCOUNTS.fair) == (
        1_000,
        10,
    )  # a replay opens up to a thousand accounts for each user
    for share in (quotas.ACCOUNTS, quotas.CONDITIONALS, quotas.LIVE_ORDERS):
        assert share.whole // 2 // share.plenty < 60, "after so many greedy users there is the fair share"
        assert share.whole * 4 // 10 // share.fair >= 400, "so many may have theirs whatever those did"


@pytest.mark.parametrize("level", [3, 4])
def test_greedy_users_cannot_use_up_all_accounts(level: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.exchange.funds.accounts.ACCOUNTS_MAX", 40)
    monkeypatch.setattr("node.exchange.funds.accounts.ACCOUNTS_PER_USER_MAX", 10)
    monkeypatch.setattr(quotas, "ACCOUNTS", Quota(40, 10, 2))
    exchange = Driver(copper(), level=level)
    taken = [len(all_of(exchange, registered(exchange))) for _ in range(5)]
    assert taken == ([10, 10, 10, 10, 0] if level == 3 else [10, 10, 2, 2, 2])
    assert bool(opened(exchange, registered(exchange))) == (level == 4)


def test_administrators_can_exceed_the_account_quota_and_have_a_reserve(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(quotas, "ACCOUNTS", Quota(10, 4, 1))
    exchange = Driver(copper())
    administrator, user = registered(exchange, int(Role.ADMIN)), registered(exchange)
    for _ in range(6):
        opened(exchange, registered(exchange))
    assert opened(exchange, user)
    command = commands.OpenAccount(user, "more", 0, by=user)
    detail = refused(exchange, command, rejects.TOO_MANY_ACCOUNTS)
    assert detail == (
        "1 accounts of this user; 7 of 10 are taken on the exchange, and then 1 is the most that one user may have"
    )
    assert opened(exchange, user, by=administrator)
    assert opened(exchange, registered(exchange))
    assert not opened(exchange, registered(exchange)) or len(exchange.machine.accounts) == 10
    assert not opened(exchange, registered(exchange))


def test_a_closed_account_counts_for_a_day_and_its_id_is_never_reused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(quotas, "ACCOUNTS", Quota(100, 2, 1))
    monkeypatch.setattr(closed_accounts, "CLOSED_ACCOUNTS_MAX", 3)
    exchange = Driver(copper())
    exchange.begin_day()
    user, seen = registered(exchange), []
    for _ in range(6):
        seen.append(opened(exchange, user))
        seen.append(opened(exchange, user))
        assert not opened(exchange, user)
        for account_id in seen[-2:]:
            exchange.do(commands.CloseAccount(account_id))
        assert not opened(exchange, user), "opening and closing in a circle would fill the state"
        exchange.let_pass(DAY_S)
    assert len(set(seen)) == 12 and "" not in seen
    assert list(exchange.machine.accounts) == seen[-3:]
    again = Machine.restore(exchange.machine.snapshot())
    assert differences(exchange.machine, again) == []


def test_an_evicted_account_leaves_no_references(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(closed_accounts, "CLOSED_ACCOUNTS_MAX", 1)
    exchange = Driver(copper())
    exchange.begin_day()
    leaving, staying = exchange.account(1_000_000), exchange.account(1_000_000)
    exchange.place(leaving, BUY, 1, 7_000, client_order_id="a")
    exchange.place(staying, SELL, 1, 7_000)
    exchange.place(staying, BUY, 1, 7_000)
    exchange.place(leaving, SELL, 1, 7_000, offset=CLOSETODAY)
    assert isinstance(stop_loss(exchange, leaving), ConditionalPlaced)
    exchange.do(commands.CancelConditional(leaving, 1))
    exchange.settle({CU: 7_000})
    exchange.do(commands.Withdraw(leaving, exchange.machine.accounts[leaving].withdrawable()))
    exchange.do(commands.CloseAccount(leaving))
    exchange.let_pass(DAY_S)
    assert leaving in exchange.machine.accounts, "its last day is not settled"
    exchange.settle({CU: 7_000})
    exchange.let_pass(DAY_S)
    assert leaving in exchange.machine.accounts, "one is kept"
    exchange.do(commands.CloseAccount(exchange.account(0)))
    exchange.let_pass(DAY_S)
    assert leaving not in exchange.machine.accounts
    assert not [order for order in exchange.machine.orders.values() if order.account.account_id == leaving]
    assert differences(exchange.machine, Machine.restore(exchange.machine.snapshot())) == []


def test_raising_the_level_keeps_existing_usage(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(quotas, "ACCOUNTS", Quota(100, 2, 1))
    exchange = Driver(copper(), level=3)
    user = registered(exchange)
    accounts = [opened(exchange, user) for _ in range(5)]
    exchange.do(commands.Deposit(accounts[0], 10**6 * YUAN))
    exchange.place(accounts[0], BUY, 1, 7_000, time_condition=1)
    exchange.do(commands.CloseAccount(accounts[4]))
    exchange.do(commands.RaiseRules(4))
    refused(exchange, commands.OpenAccount(user, "one more", 0, by=user), rejects.TOO_MANY_ACCOUNTS)
    assert isinstance(exchange.place(accounts[0], BUY, 1, 7_000)[0], OrderAccepted)
    exchange.let_pass(DAY_S)
    assert [account_id for account_id, account in exchange.machine.accounts.items() if not account.closed] == accounts[
        :4
    ]


# Conditional and live orders


@pytest.mark.parametrize("level", [3, 4])
def test_the_next_customers_stop_loss_is_accepted(level: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(triggers, "CONDITIONALS_WAITING_MAX", 40)
    monkeypatch.setattr(quotas, "CONDITIONALS", Quota(40, 10, 2))
    exchange = Driver(copper(), level=level)
    for _ in range(5):
        user = registered(exchange)
        for _ in range(4):  # accounts
            account = opened(exchange, user)
            exchange.do(commands.Deposit(account, YUAN))
            for _ in range(5):
                stop_loss(exchange, account)
    newcomer = exchange.account()
    assert isinstance(stop_loss(exchange, newcomer), ConditionalPlaced if level == 4 else CommandRejected)


def test_an_empty_account_cannot_place_a_conditional_order() -> None:
    exchange = Driver(copper())
    exchange.begin_day()
    poor, rich = exchange.account(0), exchange.account()
    command = commands.PlaceConditional(poor, CU, SELL, 2, 1, 1, 0, 0, 1, 6_500)
    assert poor in refused(exchange, command, rejects.INSUFFICIENT_FUNDS)
    exchange.do(commands.Deposit(poor, 35_100 * YUAN))
    exchange.place(poor, BUY, 1, 7_000)
    exchange.place(rich, SELL, 1, 7_000)
    exchange.settle({CU: 6_300})
    exchange.settle({CU: 6_000})
    assert exchange.machine.accounts[poor].balance() < 0
    assert isinstance(stop_loss(exchange, poor), ConditionalPlaced), "it has a position to protect"


def test_the_live_order_quota_spans_all_accounts_of_a_user(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(quotas, "LIVE_ORDERS", Quota(40, 10, 2))
    exchange = Driver(copper())
    resting = []
    for _ in range(5):
        user, count = registered(exchange), 0
        for _ in range(3):
            account = opened(exchange, user)
            exchange.do(commands.Deposit(account, 10**7 * YUAN))
            count += sum(isinstance(exchange.place(account, BUY, 1, 6_900)[0], OrderAccepted) for _ in range(6))
        resting.append(count)
    assert resting == [10, 10, 2, 2, 2]
    account = exchange.account()
    assert isinstance(exchange.place(account, BUY, 1, 6_900)[0], OrderAccepted)
    exchange.place(account, BUY, 1, 6_900)
    assert code(exchange.place(account, BUY, 1, 6_900)) == rejects.TOO_MANY_ORDERS.code
    assert isinstance(exchange.place(account, BUY, 1, 6_900, time_condition=IOC)[0], OrderAccepted), "it never rests"
    order = next(iter(exchange.machine.accounts[account].live))
    exchange.do(commands.CancelOrder(account, order))
    assert isinstance(exchange.place(account, BUY, 1, 6_900)[0], OrderAccepted)


def test_a_position_can_be_closed_on_a_full_exchange(monkeypatch: pytest.MonkeyPatch) -> None:
    exchange = Driver(copper())
    long, short = exchange.account(), exchange.account()
    exchange.place(short, SELL, 3, 7_000)
    exchange.place(long, BUY, 3, 7_000)
    exchange.place(long, BUY, 1, 6_900)
    monkeypatch.setattr(quotas, "LIVE_ORDERS", Quota(4, 1, 3))
    assert code(exchange.place(long, BUY, 1, 6_900)) == rejects.TOO_MANY_ORDERS.code
    for _ in range(2):
        assert isinstance(exchange.place(long, SELL, 1, 7_100, offset=CLOSETODAY)[0], OrderAccepted)
    assert code(exchange.place(long, SELL, 1, 7_100, offset=CLOSETODAY)) == rejects.TOO_MANY_ORDERS.code


# Eviction of finished orders


@pytest.mark.parametrize("level", [3, 4])
def test_a_new_user_gets_order_updates_on_a_full_exchange(level: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(matching, "FINISHED_ORDERS_MAX", 8)
    monkeypatch.setattr(matching, "FINISHED_ORDERS_STAY_NS", 10**6)
    exchange = Driver(copper(), level=level)
    greedy = [exchange.account() for _ in range(4)]
    for n in range(20):
        exchange.place(greedy[n % 4], BUY, 1, 6_900, time_condition=1)
        exchange.let_pass(0.01)
    newcomer = exchange.account()
    streams = PrivateStreams(exchange.machine)
    heard = Heard()
    streams.of(exchange.machine.accounts[newcomer].user.user_id).listeners.append(heard)
    events = exchange.place(newcomer, BUY, 1, 6_900, time_condition=1)
    streams.observe(exchange.machine.index, exchange.machine.time_ns, events)
    assert heard.orders == ([] if level == 3 else [exchange.order_id(events)])


class Heard:
    """Collects the order updates that a user's socket receives."""

    def __init__(self) -> None:
        self.orders: list[int] = []

    def private(self, news: object) -> None:
        told = news.fact  # type: ignore[attr-defined]
        assert isinstance(told, PrivateEvents)
        self.orders += [event.view.order_id for event in told.events if isinstance(event, OrderChange)]


def test_finished_orders_are_evicted_from_the_user_with_the_most(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(matching, "FINISHED_ORDERS_MAX", 30)
    monkeypatch.setattr(matching, "FINISHED_ORDERS_STAY_NS", 0)
    exchange = Driver(copper())
    greedy = registered(exchange)
    many = [opened(exchange, greedy, by="") for _ in range(5)]
    for n in range(40):
        if n < 5:
            exchange.do(commands.Deposit(many[n], 10**6 * YUAN))
        exchange.place(many[n % 5], BUY, 1, 6_900, time_condition=1)
    quiet = [exchange.account() for _ in range(3)]
    kept = [exchange.order_id(exchange.place(one, BUY, 1, 6_900, time_condition=1)) for one in quiet for _ in range(2)]
    for n in range(40):
        exchange.place(many[n % 5], BUY, 1, 6_900, time_condition=1)
    assert all(order in exchange.machine.orders for order in kept)
    assert len(exchange.machine.orders) <= 30


def test_orders_finished_in_one_entry_stay_until_published(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(matching, "FINISHED_ORDERS_PER_ACCOUNT_MAX", 2)
    monkeypatch.setattr(conditionals, "CONDITIONALS_ENDED_PER_ACCOUNT_MAX", 2)
    exchange = Driver(copper())
    account = exchange.account()
    orders = [exchange.order_id(exchange.place(account, BUY, 1, 6_900)) for _ in range(5)]
    exchange.do(commands.CancelAll(account))
    assert list(exchange.machine.orders) == orders
    exchange.let_pass(6)
    for _ in range(5):
        exchange.place(account, BUY, 1, 6_900, time_condition=1)
        exchange.let_pass(6)
    assert len(exchange.machine.orders) == 2


# Request ids


def test_a_full_key_store_evicts_before_it_rejects(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(idempotency, "REQUESTS_MAX", 4)
    for level in (3, 4):
        exchange = Driver(copper(), level=level)
        account = exchange.account()
        for n in range(4):
            exchange.place(account, BUY, 1, 6_900, client_order_id=f"a{n}")
        assert code(exchange.place(account, BUY, 1, 6_900, client_order_id="b")) == rejects.REQUEST_MEMORY_FULL.code
        exchange.let_pass(REQUEST_MEMORY_NS / 10**9 + 1)
        (answer, *_) = exchange.place(account, BUY, 1, 6_900, client_order_id="c")
        assert isinstance(answer, OrderAccepted if level == 4 else CommandRejected)


def test_request_ids_count_per_user_and_move_with_an_account(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(idempotency, "REQUESTS_MAX", 4)
    exchange = Driver(copper())
    user, other = registered(exchange), registered(exchange)
    one, two = (exchange.account(user=user) for _ in range(2))
    for n in range(2):
        exchange.place(one, BUY, 1, 6_900, client_order_id=f"a{n}", time_condition=1)
        exchange.do(commands.Deposit(two, 1, f"a{n}"))
    assert code(exchange.place(two, BUY, 1, 6_900, client_order_id="b")) == rejects.REQUEST_MEMORY_FULL.code
    exchange.do(commands.BindAccount(one, other))
    assert isinstance(exchange.place(two, BUY, 1, 6_900, client_order_id="b")[0], OrderAccepted)


# All quotas together


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(4))
def test_greedy_users_at_every_limit_cannot_lock_out_a_new_user(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """The new user opens an account, places an order and a stop-loss, and receives the updates."""
    monkeypatch.setattr(quotas, "ACCOUNTS", Quota(80, 12, 3))
    monkeypatch.setattr(quotas, "LIVE_ORDERS", Quota(80, 16, 3))
    monkeypatch.setattr(quotas, "CONDITIONALS", Quota(80, 16, 3))
    monkeypatch.setattr(matching, "FINISHED_ORDERS_MAX", 20)
    monkeypatch.setattr(matching, "FINISHED_ORDERS_STAY_NS", 2_000)
    monkeypatch.setattr(conditionals, "CONDITIONALS_ENDED_MAX", 20)
    monkeypatch.setattr(idempotency, "REQUESTS_MAX", 40)
    monkeypatch.setattr(closed_accounts, "CLOSED_ACCOUNTS_MAX", 5)
    rng = random.Random(seed)
    exchange = Driver(copper())
    exchange.begin_day()
    machine = exchange.machine
    streams = PrivateStreams(machine)
    greedy = [registered(exchange) for _ in range(6)]
    for turn in range(500):
        user = machine.users[rng.choice(greedy)]
        account = rng.choice([one for one in user.accounts.values() if not one.closed] or [None])
        what = rng.random()
        if account is None or what < 0.2:
            account_id = opened(exchange, user.user_id)
            if account_id and rng.random() < 0.8:
                exchange.do(commands.Deposit(account_id, 10**7 * YUAN, f"d{turn}"))
        elif what < 0.6:
            condition, name = rng.choice((0, 0, 1)), rng.choice(("", f"o{turn}"))
            exchange.place(account.account_id, BUY, 1, 6_900, time_condition=condition, client_order_id=name)
        elif what < 0.9:
            stop_loss(exchange, account.account_id)
        elif what < 0.93:
            exchange.do(commands.CloseAccount(account.account_id))
        elif what < 0.96 and account.live:
            exchange.do(commands.CancelOrder(account.account_id, rng.choice(list(account.live))))
        elif account.conditionals:
            exchange.do(commands.CancelConditional(account.account_id, rng.choice(list(account.conditionals))))
        if turn % 100 == 99:
            arrives(exchange, streams)
        if turn % 250 == 249:
            exchange.let_pass(DAY_S)
            assert differences(machine, Machine.restore(machine.snapshot())) == []


def arrives(exchange: Driver, streams: PrivateStreams) -> None:
    machine = exchange.machine
    user = registered(exchange)
    heard = Heard()
    streams.of(user).listeners.append(heard)
    account = opened(exchange, user)
    assert account
    exchange.do(commands.Deposit(account, 10**7 * YUAN, "first"))
    order = commands.PlaceOrder(account, CU, BUY, OPEN, 1, 0, 6_900, client_order_id="mine")
    for command in (order, commands.CancelOrder(account, 0, "mine", "cancel")):
        (events,) = machine.apply(machine.index + 1, machine.time_ns + 1_000, [encode_command(command)])
        assert not isinstance(events[0], CommandRejected), events
        streams.observe(machine.index, machine.time_ns, events)
    assert heard.orders == [machine.order_count] * 2
    assert isinstance(stop_loss(exchange, account), ConditionalPlaced)
    assert machine.triggers.count in machine.triggers.conditionals
