"""Which node `up`'s address forwards to, with simulated nodes and a simulated clock."""

from __future__ import annotations

from contextlib import asynccontextmanager, nullcontext
from math import inf
from types import SimpleNamespace

import pytest
import trio

from node.host.status.cluster_status import PollResult
from node.ops.local import leader_proxy
from node.ops.local.leader_proxy import NEW_LEADER_S, POLL_S, WAIT_S, LocalLeaderProxy

NAMES = ("n1", "n2", "n3")
TIMEOUT_S = 1.0
INSTANT_S = 0.001
MOMENTS_S = [10 + WAIT_S * part / 8 + 0.01 for part in range(8)]  # throughout one wait for a new leader


class Nodes:
    """Stands in for `StatusPoller` and for the nodes that it asks."""

    def __init__(self):
        self.term, self.leader = 1, "n1"
        self.killed = self.paused = None
        self.statuses = 0
        self._changed = trio.Event()

    def change(self, **values):
        vars(self).update(values)
        self._changed.set()
        self._changed = trio.Event()

    async def ask(self, node):
        self.statuses += 1
        await trio.sleep(TIMEOUT_S if node.name == self.paused else 0)
        if node.name in (self.killed, self.paused):
            return PollResult(node, None, "no answer within 1 s" if node.name == self.paused else "not running")
        role = "leader" if node.name == self.leader else "follower"
        return PollResult(node, SimpleNamespace(node=node.name, role=role, term=self.term, leader=self.leader), "")

    async def wait_for_leader(self, node, after_term, wait_s):
        timeout_at = trio.current_time() + wait_s + TIMEOUT_S
        with trio.move_on_after(wait_s):
            while node.name != self.killed and (self.leader is None or self.term <= after_term):
                await self._changed.wait()
        await trio.sleep_until(timeout_at if node.name == self.paused else -inf)
        if node.name in (self.killed, self.paused):
            return None
        return SimpleNamespace(term=self.term, leader=self.leader)


@pytest.fixture
def following(monkeypatch):
    @asynccontextmanager
    async def follow(seconds):
        nodes = Nodes()
        monkeypatch.setattr(leader_proxy, "StatusPoller", lambda _: nullcontext(nodes))
        monkeypatch.setattr(leader_proxy.client_tls, "trust", lambda _: None)
        config = SimpleNamespace(nodes=[SimpleNamespace(name=name, api_url=name) for name in NAMES])
        proxy = LocalLeaderProxy(config, port=0)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(proxy._follow)
            await trio.sleep(seconds)
            assert proxy.forwards_to("n1")
            yield proxy, nodes
            nursery.cancel_scope.cancel()

    return follow


async def test_no_status_is_fetched_while_the_leader_stays(autojump_clock, following):
    async with following(10) as (_, nodes):
        nodes.statuses = 0
        await trio.sleep(60)
        assert nodes.statuses == 0


@pytest.mark.parametrize("moment_s", MOMENTS_S)
@pytest.mark.parametrize("fault", [{"killed": "n1"}, {"paused": "n1"}, {}], ids=["kill", "pause", "transfer"])
async def test_a_new_leader_is_followed_at_once(autojump_clock, following, fault, moment_s):
    async with following(moment_s) as (proxy, nodes):
        nodes.change(term=2, leader="n2", **fault)
        await trio.sleep(INSTANT_S)
        assert proxy.forwards_to("n2")


@pytest.mark.parametrize("moment_s", MOMENTS_S)
async def test_connections_wait_for_an_election_and_then_reach_any_node(autojump_clock, following, moment_s):
    async with following(moment_s) as (proxy, nodes):
        nodes.change(killed="n1")
        await trio.sleep(POLL_S + INSTANT_S)
        nodes.change(leader=None)
        await trio.sleep(NEW_LEADER_S - 2 * POLL_S - 2 * INSTANT_S)
        assert not any(map(proxy.forwards_to, NAMES))
        await trio.sleep(4 * POLL_S)
        assert proxy.forwards_to("n2") or proxy.forwards_to("n3")


@pytest.mark.parametrize("moment_s", MOMENTS_S)
async def test_one_failed_connection_holds_up_the_others_only_briefly(autojump_clock, following, moment_s, monkeypatch):
    async def refuse(*_):
        raise ConnectionRefusedError

    monkeypatch.setattr(leader_proxy, "connect", refuse)
    async with following(moment_s) as (proxy, _):
        assert not await proxy._forward(None, "127.0.0.1", "n1")
        await trio.sleep(POLL_S)
        assert proxy.forwards_to("n1")
