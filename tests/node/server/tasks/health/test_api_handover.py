"""A leader whose API nobody reaches hands over, but only to a node that a majority reaches."""

from __future__ import annotations

import ssl
from functools import partial
from itertools import pairwise
from types import SimpleNamespace

import pytest
import trio

from consensus.leadership.successors import Successor
from consensus.ports import Member, PeerStatus
from node.server.tasks.health.api_handover import RUSH_CONNECTIONS, ApiHandover, responds

NAMES = ("n1", "n2", "n3")


class Cluster:
    """Three tasks with replicas that pass on reports and the leadership. `reaches(source, target)` is the network."""

    def __init__(self, reaches, faults=()):
        self.leader = "n1"
        self.transfers = []  # (time, target)
        self.attempts = set()
        self._reports = {}
        self._reaches = reaches
        self._faults = faults
        self.tasks = {name: ApiHandover(self._replica(name), partial(self._responds, name)) for name in NAMES}

    def _replica(self, name):
        report = partial(self._reports.__setitem__, name)
        able = [Successor(other, ()) for other in NAMES if other != name and other not in self._faults]
        return SimpleNamespace(
            status=partial(self._status, name), report_apis=report, transfer=self._transfer, successors=lambda _: able
        )

    def _status(self, name):
        return SimpleNamespace(
            node=name,
            role="leader" if name == self.leader else "follower",
            leader=self.leader,
            quorum=2,
            members=[Member(other, "", 0, other) for other in NAMES],
            peers=[PeerStatus(other, True, 0.0, None) for other in NAMES if other != name],
            reached_apis=dict(self._reports),
        )

    async def _responds(self, source, target):
        self.attempts.add((source, target))
        if not self._reaches(source, target):
            await trio.sleep_forever()  # a firewall drops the packets
        return True

    async def _transfer(self, target):
        self.transfers.append((trio.current_time(), target))
        self.leader = target
        return target

    async def run(self, seconds, connections=0, is_full=False):
        async with trio.open_nursery() as nursery:
            for task in self.tasks.values():
                nursery.start_soon(task.run)
            for _ in range(seconds):
                for _ in range(connections):
                    self.tasks[self.leader].count_connection(is_full)
                await trio.sleep(1)
            nursery.cancel_scope.cancel()
        return [target for _, target in self.transfers]


async def test_healthy_followers_try_only_the_leader(autojump_clock):
    cluster = Cluster(lambda source, target: True)
    assert await cluster.run(100) == []
    assert cluster.attempts == {("n2", "n1"), ("n3", "n1"), ("n1", "n2"), ("n1", "n3")}


async def test_a_majority_reports_the_closed_api_of_a_follower(autojump_clock):
    cluster = Cluster(lambda source, target: target != "n3" or trio.current_time() < 30)
    assert await cluster.run(60) == []
    assert cluster._reports["n1"] == cluster._reports["n2"] == {"n1": True, "n2": True, "n3": False}


async def test_the_leader_hands_over_to_the_node_that_a_majority_reaches(autojump_clock):
    cluster = Cluster(lambda source, target: source == target or target == "n3")
    assert await cluster.run(25) == ["n3"]


@pytest.mark.parametrize(
    "reaches",
    [
        lambda source, target: source == target,
        lambda source, target: False,
        lambda source, target: source != "n2",
        lambda source, target: target != "n1" or trio.current_time() % 12 > 6,
    ],
    ids=["no API between nodes", "no API at all", "one follower reaches nothing", "short failures"],
)
async def test_the_leader_stays_unless_a_majority_fails_for_long_and_reaches_another(autojump_clock, reaches):
    assert await Cluster(reaches).run(200) == []


@pytest.mark.parametrize(
    ("connections", "is_full", "targets"), [(RUSH_CONNECTIONS, False, []), (1, True, []), (1, False, ["n2"])]
)
async def test_a_leader_that_is_rushed_or_full_stays(autojump_clock, connections, is_full, targets):
    assert await Cluster(lambda source, target: target != "n1").run(100, connections, is_full) == targets


async def test_a_node_that_does_not_count_is_no_target(autojump_clock):
    assert await Cluster(lambda source, target: target != "n1", faults={"n2": "unsynced"}).run(100) == ["n3"]


async def test_the_cluster_hands_over_at_most_once_a_minute(autojump_clock):
    cluster = Cluster(lambda source, target: target != cluster.leader)
    await cluster.run(300)
    times = [at for at, _ in cluster.transfers]
    assert len(times) > 2
    assert all(later - earlier >= 60 for earlier, later in pairwise(times))


@pytest.mark.parametrize(("reply", "expected"), [(b"HTTP/1.1 503 Service Unavailable\r\n\r\n", True), (b"", False)])
async def test_any_response_counts_but_a_proxy_that_only_hangs_up_does_not(reply, expected):
    async def serve(stream):
        await stream.receive_some()
        await stream.send_all(reply)

    trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    async with trio.open_nursery() as nursery:
        (listener,) = await nursery.start(partial(trio.serve_tcp, serve, 0, host="127.0.0.1"))
        assert await responds(trust, f"http://127.0.0.1:{listener.socket.getsockname()[1]}") is expected
        nursery.cancel_scope.cancel()
