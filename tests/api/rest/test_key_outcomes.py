"""An error says `not_executed` only if no attempt with its idempotency key has run or can still run."""

from __future__ import annotations

import random
from collections import Counter
from contextlib import contextmanager
from unittest import mock

import pytest
import trio

from api.base.errors import TOO_MANY_REQUESTS, ApiError
from api.rest.route import Call
from consensus.errors import OutcomeUnknown, Overloaded
from node.exchange.codec import encode_command
from node.exchange.commands import RaiseRules
from node.exchange.levels.rules import LEVELS
from tests.api.exchange import client, exchange, order

SUBMIT = "/api/order/submit"


async def trader(node, level=15, name="ada"):
    for rules in LEVELS[node.machine.rules.level : level]:
        await node.apply(RaiseRules(rules.level))
    return await node.add_trader(name, cash=10**8)


def overloaded(node):
    return mock.patch.object(node.replica, "check_admission", return_value=Overloaded(1, 1, 50))


@contextmanager
def losing_results(node):
    """Execute commands, but report that their outcome is unknown."""
    submit = node.replica.submit

    async def lose(commands):
        await submit(commands)
        raise OutcomeUnknown("timed out")

    with mock.patch.object(node.replica, "submit", lose):
        yield


def not_logging(node):
    """Keep the leader's commands in its queue."""
    return mock.patch.object(node.replica._core, "_log_entries", return_value=False)


def not_applying(node):
    """Keep the leader's commands in its log, unapplied."""
    return mock.patch.object(node.replica._core.raft, "_SyncObj__applyLogEntries", return_value=False)


async def until(is_reached):
    with trio.fail_after(10):
        while not is_reached():  # noqa: ASYNC110
            await trio.sleep(0.005)


async def post(node, user, body, headers=None, path=SUBMIT):
    async with client(node, user) as http:
        return await http.post(path, json=body, headers=headers)


def exceed_rate(*_):
    raise ApiError(TOO_MANY_REQUESTS, retry="after_ms", retry_after_ms=10)


async def test_a_rate_limit_plainly_refuses_a_new_order_but_not_a_retry(tmp_path, monkeypatch):
    async with exchange(tmp_path, 1) as cluster:
        node = await cluster.leader()
        ada, account = await trader(node)
        bob, bobs_account = await trader(node, name="bob")
        await post(node, bob, order(bobs_account, price=69_000, client_order_id="bob's"))
        await post(node, ada, order(account, price=69_000, client_order_id="placed"))
        outcomes = {}
        monkeypatch.setattr(Call, "count_orders", exceed_rate)
        for key in ("placed", "bob's", ""):
            body = order(account, price=69_000, client_order_id=key)
            response = await post(node, ada, body)
            outcomes[key] = response.status_code, response.json()["error"]["outcome"]
    assert outcomes == {"placed": (429, "unknown"), "bob's": (429, "not_executed"), "": (429, "not_executed")}


@pytest.mark.parametrize("delay", [not_logging, not_applying])
async def test_the_leader_finds_a_key_among_its_waiting_commands(node, delay):
    ada, account = await trader(node)
    bob, bobs_account = await trader(node, name="bob")
    waiting = order(account, price=69_000, client_order_id="waits")
    async with trio.open_nursery() as nursery:
        with delay(node):
            nursery.start_soon(post, node, ada, waiting)
            await until(lambda: node.replica.waiting_commands(b"waits"))
            with overloaded(node):
                responses = [
                    await post(node, ada, waiting),
                    await post(node, ada, waiting | {"client_order_id": "wait"}),
                    await post(node, bob, waiting | {"account_id": bobs_account}),
                ]
    assert [one.json()["error"]["outcome"] for one in responses] == ["unknown", "not_executed", "not_executed"]
    assert len(node.machine.accounts[account].live) == 1


async def test_a_retry_finds_the_old_form_of_its_header_behind_the_change_of_level(node):
    ada, account = await trader(node, 14)
    body, headers = order(account, price=69_000), {"Idempotency-Key": "one"}
    submit = node.replica.submit

    async def submit_behind_the_upgrade(commands):
        await submit([encode_command(RaiseRules(15))])
        paused.start()
        return await submit(commands)

    paused = not_logging(node)
    async with trio.open_nursery() as nursery:
        with mock.patch.object(node.replica, "submit", submit_behind_the_upgrade):
            nursery.start_soon(post, node, ada, body, headers)
            await until(lambda: node.replica.waiting_commands(account.encode()))
        nursery.start_soon(post, node, ada, body, headers)
        await until(lambda: len(node.replica.waiting_commands(account.encode())) == 2)
        paused.stop()
    assert len(node.machine.accounts[account].live) == 1


async def test_each_item_of_a_batch_has_the_outcome_of_its_own_key(node):
    ada, account = await trader(node)
    terms = {name: value for name, value in order(account, price=69_000).items() if name != "account_id"}
    await post(node, ada, order(account, price=69_000, client_order_id="placed"))
    orders = [terms | {"client_order_id": key, "price": 69_001} for key in ("placed", "new")]
    response = await post(node, ada, {"account_id": account, "orders": orders}, path="/api/order/batch")
    assert [row["error"]["outcome"] for row in response.json()["data"]["results"]] == ["unknown", "not_executed"]


async def test_an_anonymous_caller_learns_nothing_about_a_key(node):
    ada, account = await trader(node)
    bob, _ = await trader(node, name="bob")
    await post(node, ada, order(account, price=69_000, client_order_id="placed"))
    for user in (None, bob):
        bodies = [order(account, price=69_000, client_order_id=key) for key in ("placed", "unused")]
        used, unused = [(await post(node, user, body)).json()["error"] for body in bodies]
        assert used == unused


async def attempt(rng, cluster, user, body, headers):
    """Send one attempt under a random fault. Return the fault and the response."""
    leader = await cluster.leader()
    fault = rng.choice(("none", "lost", "overloaded", "overloaded", "follower", "no token", "invalid"))
    if fault == "follower":
        return fault, await post(rng.choice(await cluster.followers()), None, body, headers | leader.headers(user))
    if fault == "no token":
        return fault, await post(leader, None, body, headers)
    if fault == "invalid":
        return fault, await post(leader, user, body | {"volume": "many"}, headers)
    if fault == "none":
        return fault, await post(leader, user, body, headers)
    with losing_results(leader) if fault == "lost" else overloaded(leader):
        return fault, await post(leader, user, body, headers)


@pytest.mark.parametrize("seed", [1])
async def test_random_retries_through_an_upgrade_and_a_failover(tmp_path, seed):
    """Each request has its own price, so the book shows how often it ran."""
    rng, ran, seen = random.Random(seed), set(), Counter()
    async with exchange(tmp_path, 3) as cluster:
        user, account = await trader(await cluster.leader(), 14)
        for step in range(120):
            if step == 40:
                await (await cluster.leader()).apply(RaiseRules(15))
            if step == 80:
                await cluster.stop((await cluster.leader()).name)
            number = rng.randrange(4 + step // 4)
            price, in_header = 69_000 + 10 * number, number % 2
            body = order(account, price=price, **({} if in_header else {"client_order_id": f"key-{number}"}))
            headers = {"Idempotency-Key": f"key-{number}"} if in_header else {}
            fault, response = await attempt(rng, cluster, user, body, headers)
            had_run = price in ran
            if fault in ("none", "lost"):
                ran.add(price)
            if fault == "none":
                assert response.json()["data"].get("repeated", False) == had_run
                continue
            outcome = response.json()["error"]["outcome"]
            seen[fault, had_run, outcome] += 1
            assert (response.status_code == 504) == (fault == "lost")
            assert not (response.status_code == 504 and "Retry-After" in response.headers)
            # The old form of a header's key depends on the request, so an invalid request has none.
            assert outcome == "unknown" or price not in ran or (fault == "invalid" and in_header), (step, fault)
        book = (await cluster.leader()).machine.accounts[account].live.values()
        assert sorted(10 * one.price_ticks for one in book) == sorted(ran)
    assert seen["overloaded", False, "not_executed"] > seen["overloaded", False, "unknown"]
    assert all(seen[fault, True, "unknown"] for fault in ("overloaded", "follower", "no token", "invalid", "lost"))
