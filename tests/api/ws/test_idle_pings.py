"""Idle clients and their questions cost a node little, however many there are."""

import random
from types import SimpleNamespace

import trio
import trio.testing

from api.context.leader import WAITING_MAX, Leadership
from api.ws import idle_pings


def test_ten_thousand_sockets_ping_less_than_half_as_often_as_the_node(monkeypatch):
    monkeypatch.setattr(idle_pings, "_intervals_ms", {})
    rng = random.Random(1)
    sockets = []
    while len(sockets) < 10_000:
        if sockets and rng.random() < 0.3:
            idle_pings.release(sockets.pop(rng.randrange(len(sockets))))
        else:
            sockets.append(object())
            interval_ms = idle_pings.interval_ms(sockets[-1], 5)
            assert (interval_ms == 500) == (len(sockets) <= 100)
    intervals_ms = [idle_pings.interval_ms(socket, 5) for socket in sockets]
    assert sum(1000 / interval for interval in intervals_ms if interval <= 5_000) < 10_000 / 5 / 2
    assert max(intervals_ms) == 7_000


async def test_a_limited_number_of_questions_wait_for_the_election(nursery):
    listeners = []
    status = SimpleNamespace(role="follower", leader="n1", term=7)
    leadership = Leadership("n2", SimpleNamespace(status=lambda: status, add_role_listener=listeners.append))
    for _ in range(WAITING_MAX + 10):
        nursery.start_soon(leadership.wait_for_leader, 7, 3_600)
    for leader, term, waiting in [("n1", 7, WAITING_MAX), (None, 8, WAITING_MAX), ("n3", 8, 0)]:
        listeners[0]("follower", leader, term)
        await trio.testing.wait_all_tasks_blocked()
        assert len(nursery.child_tasks) == waiting


def test_the_age_of_a_leader_counts_from_its_election(monkeypatch):
    listeners = []
    clock = SimpleNamespace(now=0, monotonic=lambda: clock.now)
    monkeypatch.setattr("api.context.leader.time", clock)
    status = SimpleNamespace(role="candidate", leader=None, term=6)
    leadership = Leadership("n2", SimpleNamespace(status=lambda: status, add_role_listener=listeners.append))
    for leader, term, age_s in [("n1", 7, 0), (None, 7, 1), ("n1", 7, 2), (None, 8, 3), ("n1", 8, 0)]:
        clock.now += 1
        listeners[0]("follower", leader, term)
        assert leadership.age_ms == age_s * 1000
