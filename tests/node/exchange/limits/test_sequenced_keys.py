"""Sequenced idempotency keys are evicted early, and still never execute a request twice."""

from __future__ import annotations

import random
from collections import Counter

import msgspec
import pytest

from api.base.errors import Refused
from api.operations.queries.state import by_client_id
from node.exchange import codec, commands, invariants, rejects
from node.exchange.events import CommandRejected, Event, OrderAccepted, RequestRepeated
from node.exchange.execution.direct_orders import DirectOrders
from node.exchange.limits import idempotency, idempotency_eviction, packed_results, sequenced_keys
from node.exchange.machine import Machine
from tests.node.exchange.driver import Driver, code, copper
from tests.node.exchange.object_graph import differences

WINDOW, STEP, KEPT, BLOCK = 16, 4, 32, 3
IOC = 1
OUTDATED = rejects.REQUEST_ID_REUSED.code


@pytest.fixture
def small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sequenced_keys, "WINDOW", WINDOW)
    monkeypatch.setattr(sequenced_keys, "STEP", STEP)
    monkeypatch.setattr(idempotency, "REQUESTS_KEPT", KEPT)
    monkeypatch.setattr(packed_results, "BLOCK_RESULTS", BLOCK)


def key(number: int, session: str = "a") -> str:
    return f"~{session}-{number:012d}"


def order(account_id: str, name: str) -> commands.PlaceOrder:
    return commands.PlaceOrder(account_id, "SHFE.cu2701", 1, 0, 1, 0, 7_000, IOC, client_order_id=name)


def send(exchange: Driver, account_id: str, numbers: range, session: str = "a") -> None:
    for number in numbers:
        assert type(exchange.do(order(account_id, key(number, session)))[0]) is OrderAccepted


@pytest.mark.usefixtures("small")
def test_an_evicted_key_is_rejected_and_a_recent_one_repeats_its_result() -> None:
    exchange = Driver(copper())
    trader = exchange.account()
    send(exchange, trader, range(100))
    assert len(exchange.machine.accounts[trader].client_orders) == 2 * (WINDOW + STEP), "the first and the last"
    assert code(exchange.do(order(trader, key(30)))) == OUTDATED
    assert type(exchange.do(order(trader, key(99 - WINDOW)))[0]) is RequestRepeated
    assert exchange.machine.order_count == 100


@pytest.mark.usefixtures("small")
def test_a_busy_session_evicts_neither_ordinary_keys_nor_those_of_a_stalled_session() -> None:
    exchange = Driver(copper())
    trader = exchange.account()
    exchange.do(order(trader, "mine"))
    send(exchange, trader, range(40), "stalled")
    send(exchange, trader, range(200))
    assert len(exchange.machine.accounts[trader].client_orders) <= KEPT + 2 * (WINDOW + STEP) + BLOCK
    for name in ("mine", key(39 - WINDOW, "stalled"), key(39, "stalled")):
        assert type(exchange.do(order(trader, name))[0]) is RequestRepeated


@pytest.mark.usefixtures("small")
def test_sequenced_keys_are_ordinary_before_level_7() -> None:
    exchange = Driver(copper(), level=6)
    trader = exchange.account()
    send(exchange, trader, range(1, 100))
    send(exchange, trader, range(1))
    assert len(exchange.machine.accounts[trader].client_orders) == 100


@pytest.mark.usefixtures("small")
def test_an_account_tracks_a_limited_number_of_sessions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sequenced_keys, "SESSIONS_MAX", 2)
    exchange = Driver(copper())
    trader = exchange.account()
    sequences = exchange.machine.accounts[trader].client_orders.sequences
    for session in "abc":
        send(exchange, trader, range(50, 51), session)
    assert list(sequences) == ["~a-", "~b-"]
    exchange.let_pass(61)
    send(exchange, trader, range(51, 52), "c")
    assert list(sequences) == ["~c-"]


@pytest.mark.usefixtures("small")
@pytest.mark.parametrize("name", ["~", "~000000000099", "~a-00000000009x", "~a-+00000000099", "~a-" + "９" * 12])
def test_other_keys_that_start_with_the_mark_are_ordinary(name: str) -> None:
    exchange = Driver(copper())
    trader = exchange.account()
    assert type(exchange.do(order(trader, name))[0]) is OrderAccepted
    assert not exchange.machine.accounts[trader].client_orders.sequences


@pytest.mark.usefixtures("small")
def test_a_lookup_by_an_evicted_key_finds_a_live_order_and_never_claims_that_there_was_none() -> None:
    exchange = Driver(copper())
    trader = exchange.account()
    resting = exchange.order_id(exchange.place(trader, 1, 1, 6_990, client_order_id=key(30)))
    send(exchange, trader, range(31, 100))
    account = exchange.machine.accounts[trader]
    assert by_client_id(account, key(30), exchange.machine).order_id == resting
    with pytest.raises(Refused, match="behind the newest of its sequence") as refused:
        by_client_id(account, key(31), exchange.machine)
    assert refused.value.body.code == OUTDATED


@pytest.mark.integration
@pytest.mark.usefixtures("small")
@pytest.mark.parametrize("fast_path", [True, False])
def test_packed_results_equal_those_of_ordinary_keys(fast_path: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    """Orders rest, fill, are cancelled or rejected, and arrive slightly out of order, under both kinds of key."""
    if not fast_path:
        monkeypatch.setattr(DirectOrders, "execute", lambda *_: False)
    rng, repeats = random.Random(2), {}
    numbers = sorted(range(100, 400, 2), key=lambda number: number + rng.choice((0, 0, 0, 5)))
    terms = [(rng.choice((1, -1)), 0, rng.randint(0, 5), 0, 7_000 + rng.randint(-1, 1), n % 3 == 0) for n in numbers]
    for mark in "~=":
        exchange = Driver(copper())
        traders = [exchange.account(), exchange.account()]
        sent: list[commands.PlaceOrder] = []
        answers = repeats[mark] = []
        for number, (*fields, ioc) in zip(numbers, terms, strict=True):
            name = mark + key(number)[1:]
            sent.append(
                commands.PlaceOrder(traders[number % 4 // 2], "SHFE.cu2701", *fields, int(ioc), 0, 0, False, 0, name)
            )
            exchange.do(sent[-1])
            answers += [exchange.do(again)[0] for again in sent[-4:]]
            assert code(exchange.do(msgspec.structs.replace(sent[-1], volume=9))) == rejects.REQUEST_ID_REUSED.code
        invariants.check(exchange.machine)
        sequences = exchange.machine.accounts[traders[0]].client_orders.sequences
        assert any(one.results.blocks for one in sequences.values()) == (mark == "~")
        assert differences(exchange.machine, Machine.restore(exchange.machine.snapshot())) == []
    assert repeats["~"] == repeats["="]
    assert {type(answer) for answer in repeats["~"]} == {RequestRepeated}
    assert len({(one.code, one.state, one.cancel_reason, min(one.trade_count, 2)) for one in repeats["~"]}) >= 6


@pytest.mark.usefixtures("small")
def test_a_full_exchange_evicts_expired_results_and_rejects_their_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(idempotency_eviction, "REQUESTS_OF_ALL_KEPT", 0)
    monkeypatch.setattr(idempotency_eviction, "PROTECTED_KEYS", 0)
    exchange = Driver(copper())
    trader = exchange.account()
    keys = exchange.machine.accounts[trader].client_orders
    send(exchange, trader, range(100, 110))
    exchange.let_pass(30)
    assert len(keys) == 10
    send(exchange, trader, range(110, 112))
    exchange.let_pass(31)
    assert type(exchange.do(order(trader, key(110)))[0]) is RequestRepeated
    assert len(keys) == 3, "the block with the keys from 109 to 111 has not expired"
    assert code(exchange.do(order(trader, key(108)))) == OUTDATED
    invariants.check(exchange.machine)


@pytest.mark.usefixtures("small")
@pytest.mark.parametrize("others", [0, 2 * KEPT])
def test_a_key_from_before_its_session_was_tracked_is_not_executed_again(
    others: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    exchange = Driver(copper())
    trader = exchange.account()
    with monkeypatch.context() as patch:
        patch.setattr(sequenced_keys, "SESSIONS_MAX", 0)
        send(exchange, trader, range(others), "other")
        send(exchange, trader, range(105, 106))
    send(exchange, trader, range(100, 105))
    assert type(exchange.do(order(trader, key(105)))[0]) is RequestRepeated


@pytest.mark.usefixtures("small")
def test_a_slow_session_keeps_its_recent_results_when_another_starts() -> None:
    exchange = Driver(copper())
    trader = exchange.account()
    send(exchange, trader, range(100, 101))
    exchange.let_pass(50)
    send(exchange, trader, range(101, 102))  # too close to move the floor
    exchange.let_pass(50)
    send(exchange, trader, range(100, 101), "b")
    assert type(exchange.do(order(trader, key(101)))[0]) is RequestRepeated


@pytest.mark.usefixtures("small")
def test_a_late_key_keeps_its_session_from_being_dropped_as_idle(monkeypatch: pytest.MonkeyPatch) -> None:
    exchange = Driver(copper())
    trader = exchange.account()
    send(exchange, trader, range(102, 103))
    exchange.let_pass(61)
    send(exchange, trader, range(101, 102))  # out of order, so it is not packed
    with monkeypatch.context() as patch:  # the exchange is full: the floor passes 102, and 101 is evicted
        patch.setattr(idempotency_eviction, "REQUESTS_OF_ALL_KEPT", 0)
        patch.setattr(idempotency_eviction, "PROTECTED_KEYS", 0)
        exchange.let_pass(11)
        exchange.let_pass(11)
    send(exchange, trader, range(100, 101), "b")
    assert code(exchange.do(order(trader, key(101)))) == OUTDATED


@pytest.mark.integration
@pytest.mark.usefixtures("small")
def test_random_retries_never_execute_twice_and_a_restored_node_agrees(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(idempotency_eviction, "REQUESTS_OF_ALL_KEPT", 40)
    monkeypatch.setattr(idempotency_eviction, "PROTECTED_KEYS", 3)
    monkeypatch.setattr(idempotency_eviction, "SPARED_NS", 10**7)
    rng, exchange = random.Random(1), Driver(copper())
    traders = [exchange.account() for _ in range(3)]
    machine, restored = exchange.machine, Machine.restore(exchange.machine.snapshot())
    newest = dict.fromkeys("abc", 0)
    executed: Counter[tuple[str, int]] = Counter()
    answers: Counter[type[Event]] = Counter()
    for step in range(3_000):
        session = rng.choice("aaaabbc")
        newest[session] += 1
        behind = rng.choice((0, 0, rng.randint(0, WINDOW), rng.randint(0, 200)))
        number = max(0, newest[session] - behind)
        trader, name = traders[number % 3], key(number, session)
        command = order(trader, name) if number % 5 else commands.CancelAll(trader, "", name)
        entry = machine.index + 1, machine.time_ns + 10**6, [codec.encode_command(command)]
        ((answer, *_),) = machine.apply(*entry)
        restored.apply(*entry)
        answers[type(answer)] += 1
        executed[session, number] += type(answer) not in (CommandRejected, RequestRepeated)
        assert behind > WINDOW or type(answer) is not CommandRejected
        if step % 500 == 499:
            assert b"".join(restored.snapshot()) == b"".join(machine.snapshot())
            restored = Machine.restore(machine.snapshot())
    assert max(executed.values()) == 1
    assert min(answers[kind] for kind in (OrderAccepted, RequestRepeated, CommandRejected)) > 100
    assert machine.ids.total < 200


@pytest.mark.slow
@pytest.mark.timeout(3_600)
def test_the_exchange_takes_100_000_orders_a_second_for_two_minutes() -> None:
    """Ten users with twenty accounts each send entries of 500 orders, 200 times per second of log time."""
    exchange = Driver(copper())
    owners = [exchange.machine.accounts[exchange.account()].user.user_id for _ in range(10)]
    accounts = [[exchange.account(user=owner) for _ in range(20)] for owner in owners]
    machine = exchange.machine
    for entry in range(120 * 200):
        own, first = accounts[entry % 10], entry // 10 * 500
        raws = [codec.encode_command(order(own[n % 20], key(n))) for n in range(first, first + 500)]
        results = machine.apply(machine.index + 1, machine.time_ns + 5_000_000, raws)
        assert [events[0] for events in results if type(events[0]) is not OrderAccepted] == []
    assert machine.order_count == 12_000_000
    invariants.check(machine)
