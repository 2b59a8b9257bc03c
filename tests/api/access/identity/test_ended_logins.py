"""A login that has ended stays ended on every node, and takes the connections of its access tokens with it."""

from __future__ import annotations

import random
from contextlib import AsyncExitStack

import pytest
import trio

from api.access.identity import idle_logins
from api.access.identity.idle_logins import IdleLogins
from api.rest.tqsdk import REALM
from node.exchange.commands import EndIdleLogins
from node.exchange.events import CommandRejected, IdleLoginsEnded
from tests.api.diff.client import Client
from tests.api.exchange import PASSWORD, client, exchange
from tests.api.fix.peer import Peer
from tests.api.sockets import Trader
from tests.node.exchange.driver import Driver

MINUTE_NS = 60 * 10**9
ALICE = {"username": "alice", "password": PASSWORD}


@pytest.fixture(autouse=True)
def _quick_checks(monkeypatch):
    monkeypatch.setattr("tests.api.exchange.FIX", True)
    for name in ("api.services.login_watch.CHECK_S", "api.diff.session.REPORT_S", "api.ws.session.REPORT_S"):
        monkeypatch.setattr(name, 0.02)


async def log_in(node):
    async with client(node) as http:
        return (await http.post("/api/auth/login", json=ALICE)).json()["data"]["token"]


async def get_ticket(node):
    async with client(node) as http:
        form = ALICE | {"grant_type": "password"}
        return (await http.post(f"{REALM}/protocol/openid-connect/token", data=form)).json()["access_token"]


async def status(node, token):
    async with client(node) as http:
        return (await http.get("/api/auth/me?level=stale", headers={"Authorization": f"Bearer {token}"})).status_code


@pytest.mark.parametrize("seed", range(5))
def test_every_node_agrees_with_a_countdown_per_login(seed, monkeypatch):
    monkeypatch.setattr(idle_logins, "LOGINS_PER_COMMAND_MAX", 2)
    rng, driver, now_s = random.Random(seed), Driver(), 1_000.5
    leader, follower = (IdleLogins(60, lambda: now_s, driver.machine) for _ in range(2))
    leader.enforce(True)
    began, left = {}, {}  # `left` has the seconds that each valid login has left
    for number in range(300):
        step_s = rng.choice((1, 7, 30))
        now_s += step_s
        left = {login: seconds - step_s for login, seconds in left.items() if seconds >= step_s}
        for command in leader.take_commands():
            assert driver.do(command) == [IdleLoginsEnded()]
            assert not any(follower.has_ended(login, began[login]) for login in left)
        if rng.random() < 0.1:  # a failover
            leader, follower = follower, leader
            follower.enforce(False)
            leader.enforce(True)
            left = dict.fromkeys(left, 60)
        began[str(number)] = int(now_s)
        for login in (str(number), *(one for one in left if rng.random() < 0.2)):
            leader.use(login)
            left[login] = 60
        for node in (leader, follower):
            assert {login for login, since_s in began.items() if not node.has_ended(login, since_s)} == set(left)
    assert len(driver.machine.active_logins) < 100


@pytest.mark.parametrize("active", [[""], ["x" * 1_000], ["x"] * 1_001])
def test_a_bad_list_of_logins_changes_nothing(active):
    driver = Driver()
    assert isinstance(driver.do(EndIdleLogins(5, active, []))[0], CommandRejected)
    assert (driver.machine.idle_before_s, driver.machine.active_logins) == (0, {})


@pytest.mark.integration
async def test_an_idle_login_stays_ended_after_a_restart_but_a_ticket_never_idles(tmp_path):
    async with exchange(tmp_path, idle_minutes=10) as cluster:
        node = await cluster.leader()
        await node.raise_rules()
        await node.add_trader("alice")
        idle, busy, ticket = await log_in(node), await log_in(node), await get_ticket(node)
        for _ in range(3):
            node.clock.offset_ns += 6 * MINUTE_NS
            assert await status(node, busy) == 200
        with trio.fail_after(60):
            while not node.machine.idle_before_s:  # noqa: ASYNC110
                await trio.sleep(0.01)
        await cluster.stop(node.name)
        await cluster.start(node.name, offset_ns=node.clock.offset_ns)
        node = await cluster.leader()
        assert [await status(node, token) for token in (idle, busy)] == [401, 200]
        async with Client.trader(node, "alice", password=ticket) as terminal:
            await terminal.insert("late")
            await terminal.order("late", "ALIVE")


@pytest.mark.integration
@pytest.mark.parametrize(("end", "workers"), [("age", 0), ("idleness", 0), ("signing key", 0), ("signing key", 1)])
async def test_only_the_connections_of_access_tokens_end_with_their_login(tmp_path, end, workers):
    settings = {"login_days": 1, "heartbeat_seconds": 2, "idle_minutes": 10 * (end == "idleness"), "workers": workers}
    async with exchange(tmp_path, **settings) as cluster, AsyncExitStack() as stack:
        node = await cluster.leader()
        await node.raise_rules()
        alice, account = await node.add_trader("alice")
        async with client(node, alice) as http:
            key = (await http.post("/api/auth/keys", json={"name": "desk"})).json()["data"]["key"]
        token, enter = await log_in(node), stack.enter_async_context
        staying = [
            await enter(Client.trader(node, "alice", password=secret))
            for secret in (PASSWORD, key, await get_ticket(node))
        ]
        ending = [
            await enter(Client.trader(node, "alice", password=token)),
            await enter(Client.connect(node, "/md", token)),
            await enter(Trader.connect(node, "", token=token)),
        ]
        fix = Peer(node, alice, account)
        await fix.log_on((554, token))
        if end == "signing key":
            node.context.security.keys.take("new", {"new": bytes(32)})
        else:
            node.clock.offset_ns += {"age": 1_441, "idleness": 11}[end] * MINUTE_NS
        for connection in ending:
            assert await connection.closed() in (4401, 4403)
        assert (await fix.read())[35] == "5"
        for number, terminal in enumerate(staying):
            await terminal.insert(f"late{number}")
            await terminal.order(f"late{number}", "ALIVE")
