"""The change feed over REST: rights, waiting, errors, and the clients' iteration through a failover."""

from __future__ import annotations

import asyncio
import sqlite3
from contextlib import closing
from decimal import Decimal
from functools import partial
from unittest import mock

import pytest
import trio

from api.access.limits import defaults, files
from api.access.limits.concurrency import reserved, spare
from api.context.leader import Leadership
from api.server import app
from api.server.http_servers import dispatch
from api.services import shared
from api.transport.http.forwarding import Forwarder
from api.transport.http.messages import NotDelivered
from examples import sqlite_copy
from node.exchange.commands import Deposit, OpenAccount, RaiseRules, RevokeTokens, SetRoles
from node.exchange.levels.rules import LEVELS
from node.exchange.types import Role
from node.history import change_waiters
from qaexchange import AsyncClient, Conflict, SyncClient, TrioClient
from tests.api.exchange import client, exchange
from tests.api.rest.test_history_queries import traded
from tests.node.exchange.driver import YUAN

PATH = "/api/data/changes"


async def page(node, user_id, status=200, **params):
    async with client(node, user_id) as http:
        response = await http.get(PATH, params=params)
    assert response.status_code == status, response.text
    return response.json()["data" if status == 200 else "error"]


async def until_waiting(node):
    while not node.applied.history.tail.waiters:  # noqa: ASYNC110
        await trio.sleep(0.005)


async def test_only_roles_that_see_all_accounts_get_other_users_changes(tmp_path):
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        await node.raise_rules()
        users = {role: await node.add_trader(role.name.lower(), role=role) for role in Role}
        (alice, hers), (bob, his) = await traded(node)
        everything = (await page(node, users[Role.ADMIN][0]))["changes"]
        assert {row["table"] for row in everything} == {"users", "accounts", "funds", "orders", "fills"}
        owners = {row["account_id"]: row["user_id"] for row in everything if row["table"] == "accounts"}
        assert (owners[hers], owners[his]) == (alice, bob)
        assert (await page(node, users[Role.RISK_MANAGER][0]))["changes"] == everything
        funds = [row for row in everything if row["table"] in ("accounts", "funds")]
        assert (await page(node, users[Role.SETTLEMENT][0]))["changes"] == funds
        for user_id, account_id in (users[Role.ANALYST], users[Role.READ_ONLY], (alice, hers)):
            own = [row for row in everything if row.get("account_id") == account_id]
            assert (await page(node, user_id))["changes"] == own
            await page(node, user_id, 403, tables="users")
        node.applied.history.tail.restart(node.applied.history.index)
        assert (await page(node, alice))["changes"] == own
        as_text = (await page(node, alice, big_integers="text"))["changes"]
        assert as_text == [row | {"timestamp": str(row["timestamp"])} for row in own]


async def test_a_waiting_request_gets_an_account_opened_meanwhile_and_ends_with_its_token(tmp_path):
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        await node.raise_rules()
        alice, _ = await node.add_trader("alice")
        start = await page(node, alice, after="now")
        assert start["changes"] == []
        found = []

        async def wait(status, after):
            found.append(await page(node, alice, status, after=after, wait_ms=30_000, tables="funds"))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(wait, 200, start["cursor"])
            await until_waiting(node)
            ((opened, *_),) = await node.apply(OpenAccount(alice, "second", 0))
            await node.apply(Deposit(opened.account_id, 5 * YUAN, "wire-1"))
        (row,) = found[0]["changes"]
        assert (row["account_id"], row["amount"], row["request_id"]) == (opened.account_id, 5, "wire-1")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(wait, 401, found[0]["cursor"])
            await until_waiting(node)
            await node.apply(RevokeTokens(alice), Deposit(opened.account_id, YUAN))


async def test_only_a_request_that_would_wait_is_refused_and_waiting_keeps_no_other_out(tmp_path, monkeypatch):
    monkeypatch.setattr(app, "REQUESTS_IN_FLIGHT_MAX", 1)
    async with exchange(tmp_path) as cluster, trio.open_nursery() as nursery:
        node = await cluster.leader()
        node.context.history.waiting_consumers.limit = 1
        (alice, _), (bob, his) = [await node.add_trader(name) for name in ("alice", "bob")]
        cursor = (await page(node, alice, after="now"))["cursor"]
        nursery.start_soon(partial(page, node, alice, after=cursor, wait_ms=30_000))
        await until_waiting(node)
        error = await page(node, bob, 503, after=cursor, wait_ms=30_000)
        assert error["details"]["retry_after_ms"] >= 2_000
        await node.apply(Deposit(his, 5 * YUAN))
        assert len((await page(node, bob, after=cursor, wait_ms=30_000))["changes"]) == 1
        nursery.cancel_scope.cancel()


async def test_a_consumer_who_disconnects_gives_its_place_up(node, monkeypatch):
    monkeypatch.setattr(change_waiters, "RECHECK_S", 0.01)
    alice, _ = await node.add_trader("alice")
    cursor = (await page(node, alice, after="now"))["cursor"]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(partial(page, node, alice, after=cursor, wait_ms=30_000))
        await until_waiting(node)
        nursery.cancel_scope.cancel()
    with trio.fail_after(25):  # before its wait is over
        while node.context.history.waiting_consumers.count:  # noqa: ASYNC110
            await trio.sleep(0.005)
    assert not node.applied.history.tail.waiters


@pytest.mark.integration
async def test_forwarded_consumers_keep_no_other_request_out(tmp_path, monkeypatch):
    monkeypatch.setattr(shared, "FORWARDED_MAX", 1)
    async with exchange(tmp_path, 3, forward_to_leader=True) as cluster, trio.open_nursery() as nursery:
        leader = await cluster.leader()
        follower, _ = await cluster.followers()
        alice, _ = await leader.add_trader("alice")
        cursor = (await page(leader, alice, after="now"))["cursor"]
        async with client(follower) as http:
            http.headers.update(leader.headers(alice))
            nursery.start_soon(http.get, f"{PATH}?after={cursor}&wait_ms=30000")
            await until_waiting(leader)
            assert (await http.get("/api/auth/me")).status_code == 200
            nursery.cancel_scope.cancel()


@pytest.mark.integration
async def test_consumers_who_wait_for_a_new_leader_keep_no_other_request_out(tmp_path, monkeypatch):
    monkeypatch.setattr(shared, "FORWARDED_MAX", 1)
    monkeypatch.setattr(dispatch, "LEADER_WAIT_S", 600.0)
    is_held = trio.Event()

    async def wait_for_ever(_):
        is_held.set()
        await trio.sleep_forever()

    async with exchange(tmp_path, 3, forward_to_leader=True) as cluster, trio.open_nursery() as nursery:
        leader = await cluster.leader()
        follower, _ = await cluster.followers()
        alice, _ = await leader.add_trader("alice")
        async with client(follower) as http:
            http.headers.update(leader.headers(alice))
            with (
                mock.patch.object(Forwarder, "to_leader", side_effect=NotDelivered("it is no longer the leader")),
                mock.patch.object(Leadership, "next_leader", wait_for_ever),
            ):
                nursery.start_soon(http.get, f"{PATH}?wait_ms=30000")
                await is_held.wait()
            assert (await http.get("/api/auth/me")).status_code == 200
            nursery.cancel_scope.cancel()


@pytest.mark.integration
async def test_a_follower_lets_the_leader_decide_who_may_wait_unless_it_lacks_files(tmp_path, monkeypatch):
    limit = defaults.WAITING_CONSUMERS_MAX
    with mock.patch.object(app, "ApiServer", wraps=app.ApiServer) as servers:
        async with exchange(tmp_path, 3, forward_to_leader=True) as cluster:
            leader = await cluster.leader()
            follower, _ = await cluster.followers()
            alice, _ = await leader.add_trader("alice")
            for call in servers.call_args_list:
                for _ in range(limit + spare(limit) + reserved(limit)):  # all that the leader lets wait
                    call.args[0].forwarded_waits.acquire("127.0.0.1", administrator=True)
            async with client(follower) as http:
                http.headers.update(leader.headers(alice))
                assert (await http.get(f"{PATH}?wait_ms=30000")).json()["data"]["changes"]
                monkeypatch.setattr(files, "connections_allowed", lambda: 0)
                refused = await http.get(f"{PATH}?wait_ms=30000")
                assert (refused.status_code, "open-file limit" in refused.text) == (503, True)
                assert (await http.get(PATH)).status_code == 200


async def test_a_request_id_in_the_feed_has_no_control_character(node):
    admin, _ = await node.add_trader("root", role=Role.ADMIN)
    _, account_id = await node.add_trader("ada")
    async with client(node, admin) as http:
        for request_id, status in (("wire\n1", 400), ("\x1b[2J", 400), ("a\x85", 400), (' 电汇 1/2,"x" ', 200)):
            reply = await http.post(
                "/admin/deposit", json={"account_id": account_id, "amount": 7, "request_id": request_id}
            )
            assert reply.status_code == status, reply.text
            assert status == 200 or "request_id: must not contain control characters" in reply.text


async def test_each_bad_cursor_has_its_own_error(tmp_path):
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        alice, _ = await node.add_trader("alice")
        cursor = (await page(node, alice))["cursor"]
        index, time_ns = map(int, cursor.split("-"))
        for bad in ({"after": "7"}, {"after": "-1-1"}, {"tables": "audit"}, {"limit": 0}, {"wait_ms": 30_001}):
            assert next(iter(bad)) in (await page(node, alice, 400, **bad))["message"]
        for other in (f"{index}-{time_ns + 1}", f"{index + 99}-{time_ns}", f"{cursor}-{'0' * 12}"):
            assert (await page(node, alice, 409, after=other))["name"] == "CURSOR_DIVERGED"
        await page(node, alice, 503, after=f"{index + 99}-{time_ns}", level="stale")
        history = node.applied.history
        history.tail.restart(history.index)
        history.archive.drop("funds", node.machine.trading_day)
        assert (await page(node, alice, 410))["name"] == "CHANGES_PRUNED"
        assert (await page(node, alice, allow_gaps="true"))["changes"] == []


async def test_the_three_clients_follow_the_feed_through_a_failover(tmp_path):
    async with exchange(tmp_path, 3) as cluster:
        node = await cluster.leader()
        alice, account_id = await node.add_trader("alice", cash=0)
        urls, token = [member.api_url for member in cluster.members], node.token(alice)
        copies = [[], [], []]

        def is_complete(copy, page):
            copy += [change["amount"] for change in page.changes]
            return len(copy) >= 6

        def blocking():
            with SyncClient(urls) as one:
                one.use_token(token)
                next(page for page in one.iter_changes(None, follow=True, limit=2) if is_complete(copies[0], page))

        async def awaited(kind, copy):
            async with kind(urls) as one:
                one.use_token(token)
                pages = aiter(one.iter_changes(tables=["funds"], follow=True))
                while not is_complete(copy, await anext(pages)):
                    pass
                await pages.aclose()
                assert (await one.changes(None, tables=["funds"])).changes
                with pytest.raises(Conflict, match="CURSOR_DIVERGED"):
                    await one.changes("1-1")

        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.to_thread.run_sync, blocking)
            nursery.start_soon(awaited, TrioClient, copies[1])
            nursery.start_soon(trio.to_thread.run_sync, asyncio.run, awaited(AsyncClient, copies[2]))
            for amount in range(1, 7):
                if amount == 4:
                    while min(map(len, copies)) < 2:  # noqa: ASYNC110
                        await trio.sleep(0.005)
                    await cluster.stop(node.name)
                    node = await cluster.leader()
                await node.apply(Deposit(account_id, amount))
        assert copies == [[Decimal(amount) / YUAN for amount in range(1, 7)]] * 3


async def test_the_sqlite_example_resumes_after_a_crash_in_a_page(tmp_path, monkeypatch):
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        await node.raise_rules()
        admin, _ = await node.add_trader("boss", role=Role.ADMIN)
        path = str(tmp_path / "copy.db")
        run = [sqlite_copy.main, [node.url], node.token(admin), path, False]
        await trio.to_thread.run_sync(*run)
        await traded(node)
        store = sqlite_copy.store

        def crash(db, change):
            if change["table"] == "fills":
                raise InterruptedError
            store(db, change)

        with monkeypatch.context() as patch, pytest.raises(InterruptedError):
            patch.setattr(sqlite_copy, "store", crash)
            await trio.to_thread.run_sync(*run)
        await trio.to_thread.run_sync(*run)
        changes = (await page(node, admin))["changes"]
    with closing(sqlite3.connect(path)) as db:
        for table in ("users", "accounts", "funds", "orders", "fills"):
            rows = db.execute(f"SELECT log_index, seq FROM {table} ORDER BY 1, 2").fetchall()
            assert rows == [(row["log_index"], row["seq"]) for row in changes if row["table"] == table]
        assert db.execute("SELECT DISTINCT price FROM fills").fetchall() == [("70000.0000",)]


@pytest.mark.parametrize("level", [15, 16])
async def test_a_cursor_does_not_skip_the_accounts_that_its_reader_has_lost(node, level):
    await node.apply(*(RaiseRules(rules.level) for rules in LEVELS[node.machine.rules.level : level]))
    root, _ = await node.add_trader("root", role=Role.ADMIN)
    carl, _ = await node.add_trader("carl", role=Role.ADMIN)
    _, hers = await node.add_trader("alice")
    cursor = (await page(node, carl, after="now"))["cursor"]
    old_form = "-".join(cursor.split("-")[:2])
    assert (cursor == old_form) == (level == 15)
    await node.apply(SetRoles(carl, int(Role.SETTLEMENT)), Deposit(hers, 5 * YUAN, "wire-1"))
    await page(node, carl, after=old_form)
    assert len((await page(node, carl, after=cursor, tables="funds"))["changes"]) == 1
    await node.apply(SetRoles(carl, int(Role.TRADER)))
    if level == 16:
        error = await page(node, carl, 403, after=cursor, tables="funds,settlements")
        assert (error["name"], error["details"]) == ("CHANGES_HIDDEN", {"tables": ["funds"]})
        await page(node, carl, 403, after=cursor)
    narrowed = await page(node, carl, after=cursor, allow_gaps="true")
    assert (await page(node, carl, after=narrowed["cursor"]))["changes"] == []
    assert len((await page(node, root, after=cursor, tables="funds"))["changes"]) == 1
