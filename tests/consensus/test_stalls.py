"""A leader that was stalled itself, as on overloaded cores, does not report that it has lost its followers."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any

import pytest

from consensus.errors import NoQuorum
from consensus.leadership.lease import LeaseLapse
from tests.consensus.cluster import cluster
from tests.consensus.leadership.test_lease import LEASE_S
from tests.consensus.manual_cluster import ELECTION_MIN_MS
from tests.consensus.test_partitions import calm

MIN_S = ELECTION_MIN_MS / 1000


@pytest.mark.integration
@pytest.mark.parametrize("first", ["a command", "a read", "a probe"])
async def test_requests_that_arrive_before_the_next_iteration_are_served(tmp_path: Path, first: str) -> None:
    async with cluster(tmp_path, election_min_ms=300, election_max_ms=600) as nodes:
        await nodes.start()
        leader = nodes.replicas[await nodes.leader(60)]
        await nodes.agree()
        last = leader.status().last_index
        time.sleep(0.7)  # noqa: ASYNC251 (all three stand still)
        if first == "a command":
            (receipt,) = await leader.submit([b"x"], timeout_s=60)
            assert receipt.index == last + 1
        elif first == "a read":
            assert await leader.read_barrier(timeout_s=60) == last
        else:
            assert leader.status().can_commit and not leader.holds_lease()


def test_a_second_stall_before_followers_can_respond_rejects_nothing(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, _):
        outcomes: list[Any] = []
        for stall_s in (LEASE_S + 0.01, MIN_S + 0.01):
            simulation.clock.seconds += stall_s
            leader.core.stalled(stall_s)
            leader.core.propose([b"x"], outcomes.append, 5.0)
            leader.step()
        assert outcomes == []
        simulation.run_calmly(0.1)
        assert [type(outcome) for outcome in outcomes] == [list, list]


def test_a_leader_without_responses_after_a_stall_reports_it(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, _):
        outcomes: list[Any] = []
        last = leader.journal.last_index
        simulation.clock.seconds += 2.0
        leader.core.stalled(2.0)
        leader.core.propose([b"x"], outcomes.append, 5.0)
        for _ in range(12):
            leader.step()
            simulation.clock.seconds += MIN_S / 10
        assert [type(outcome) for outcome in outcomes] == [NoQuorum]
        assert leader.journal.last_index == last


def test_repeated_stalls_do_not_postpone_the_report_forever() -> None:
    lapse = LeaseLapse(0.0, 3.0, 6.0)
    too_long = []
    for second in range(1, 20):
        lapse.discount_stall(1.0, second)
        too_long.append(lapse.too_long(second))
    assert too_long == [False] * 10 + [True] * 9
