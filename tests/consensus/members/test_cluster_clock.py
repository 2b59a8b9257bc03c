"""One wrong clock does not affect log timestamps, even on the leader."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from chaos.sim.clock import virtual_time
from chaos.sim.node import SimNode
from consensus.members import cluster_clock
from tests.consensus.certificate_authority import Authority
from tests.consensus.cluster import cluster
from tests.consensus.manual_cluster import Simulation

SIX_HOURS_S = 6 * 3600.0
NEAR_S = cluster_clock.TOLERANCE_NS / 1e9


@contextmanager
def staged(root: Path, names: str = "abc", **settings: Any) -> Iterator[tuple[Simulation, SimNode]]:
    """Yield an idle cluster and its leader."""
    with virtual_time():
        simulation = Simulation(root, 1, names, **settings)
        try:
            simulation.run_calmly(1.0)
            (leader,) = simulation.leaders()
            yield simulation, leader
        finally:
            simulation.close()


def ahead_s(simulation: Simulation, leader: SimNode) -> float:
    """Return how far the timestamp of a new entry is ahead of the true time."""
    receipts: list[Any] = []
    leader.core.propose([b"x"], receipts.extend, 5.0)
    now = simulation.clock.seconds
    simulation.run_calmly(0.2)
    (receipt,) = receipts
    return float(receipt.time_ns / 1e9 - now)


@pytest.mark.integration
@pytest.mark.parametrize("wrong_s", [SIX_HOURS_S, -SIX_HOURS_S, 60.0], ids=["ahead", "behind", "a minute"])
def test_a_leader_with_a_wrong_clock_uses_the_time_of_the_others(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, wrong_s: float
) -> None:
    caplog.set_level(logging.INFO, "consensus.members.cluster_clock")
    with staged(tmp_path) as (simulation, leader):
        assert abs(ahead_s(simulation, leader)) < NEAR_S
        simulation.ahead_s[leader.name] = wrong_s
        assert abs(ahead_s(simulation, leader)) < NEAR_S, "from the first entry on"
        simulation.run_calmly(4.0)
        assert abs(ahead_s(simulation, leader)) < NEAR_S
        for node in simulation.nodes.values():
            status = node.core.status(None)
            off = {peer.name: peer.clock_off_ms for peer in status.peers} | {node.name: status.clock_off_ms}
            assert off.pop(leader.name) == pytest.approx(wrong_s * 1000, abs=NEAR_S * 1000)
            assert all(other is not None and abs(other) < NEAR_S * 1000 for other in off.values())
        direction = "ahead of" if wrong_s > 0 else "behind"
        reported = f"the clock of {leader.name} is {abs(wrong_s):,.1f} s {direction} the majority's"
        assert caplog.text.count(reported) == len(simulation.nodes), "each node says it once"
        simulation.ahead_s.clear()
        simulation.run_calmly(4.0)
        assert abs(ahead_s(simulation, leader)) < NEAR_S
        assert caplog.text.count(f"the clock of {leader.name} agrees") == len(simulation.nodes)


def test_a_node_that_comes_with_a_wrong_clock_may_lead(tmp_path: Path) -> None:
    with staged(tmp_path) as (simulation, leader):
        late = next(node.name for node in simulation.nodes.values() if node is not leader)
        simulation.ahead_s[late] = SIX_HOURS_S
        simulation.restart(late)
        known = simulation.nodes[late].core.clocks
        assert known.time_ns() / 1e9 - simulation.clock.seconds > SIX_HOURS_S - 1, "nobody has told it yet"
        simulation.run_calmly(0.02)
        assert abs(known.time_ns() / 1e9 - simulation.clock.seconds) < NEAR_S, "as soon as it is linked"
        simulation.run_calmly(0.5)
        leader.core.transfer(late, lambda outcome: None, 5.0)
        simulation.run_calmly(1.0)
        assert [node.name for node in simulation.leaders()] == [late]
        assert abs(ahead_s(simulation, simulation.nodes[late])) < NEAR_S


def test_a_disconnected_members_clock_still_counts(tmp_path: Path) -> None:
    with staged(tmp_path) as (simulation, leader):
        away = next(node.name for node in simulation.nodes.values() if node is not leader)
        for pair in simulation.pairs():
            if away in pair:
                simulation.link(pair, False)
        simulation.run_calmly(2.0)
        (leader,) = (node for node in simulation.leaders() if node.name != away)
        for wrong_s in (SIX_HOURS_S, -SIX_HOURS_S):
            simulation.ahead_s[leader.name] = wrong_s
            assert abs(ahead_s(simulation, leader)) < NEAR_S


def test_of_only_two_differing_clocks_the_earlier_one_counts(tmp_path: Path) -> None:
    with staged(tmp_path, "ab") as (simulation, leader):
        simulation.ahead_s[leader.name] = SIX_HOURS_S
        assert abs(ahead_s(simulation, leader)) < NEAR_S


@pytest.mark.parametrize("step_s", [SIX_HOURS_S, 30.0])
def test_log_time_follows_when_all_clocks_are_set_forward(tmp_path: Path, step_s: float) -> None:
    with staged(tmp_path) as (simulation, leader):
        for name in simulation.nodes:
            simulation.ahead_s[name] = step_s
            simulation.run_calmly(1.0)
        assert ahead_s(simulation, leader) == pytest.approx(step_s, abs=NEAR_S)


def test_clocks_that_are_all_set_at_one_moment_count_at_once(tmp_path: Path) -> None:
    with staged(tmp_path) as (simulation, leader):
        for minute in (1, 2, 3):
            simulation.ahead_s = dict.fromkeys(simulation.nodes, 60.0 * minute)
            simulation.run_calmly(0.2)
            assert ahead_s(simulation, leader) == pytest.approx(60.0 * minute, abs=NEAR_S)


@pytest.mark.integration
def test_log_time_advances_slowly_after_all_clocks_go_back(tmp_path: Path) -> None:
    with staged(tmp_path) as (simulation, leader):
        assert abs(ahead_s(simulation, leader)) < NEAR_S
        began = simulation.clock.seconds
        simulation.ahead_s = dict.fromkeys(simulation.nodes, -20.0)
        simulation.run_calmly(10.0)
        passed = simulation.clock.seconds - began + ahead_s(simulation, leader)
        assert 0.5 < passed < 5.0, "neither stopped nor as if nothing had happened"
        assert leader.core.status(None).log_ahead_ms > 5_000
        simulation.run_calmly(20.0)
        assert ahead_s(simulation, leader) == pytest.approx(-20.0, abs=NEAR_S)
        assert leader.core.status(None).log_ahead_ms == 0


@pytest.mark.parametrize(("names", "old"), [("a", ""), ("abc", "abc")], ids=["alone", "nobody else says its clock"])
def test_a_node_without_peer_clocks_uses_its_own(tmp_path: Path, names: str, old: str) -> None:
    with staged(tmp_path, names, old=old) as (simulation, leader):
        simulation.ahead_s[leader.name] = SIX_HOURS_S
        assert ahead_s(simulation, leader) == pytest.approx(SIX_HOURS_S, abs=NEAR_S)


async def test_members_exchange_clocks_over_tls(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "tls")
    async with cluster(tmp_path, tls={name: authority.files(name) for name in "abc"}) as nodes:
        await nodes.start()
        (before,) = await nodes.submit(b"before")
        wrong = await nodes.leader()
        nodes.ahead_s[wrong] = 6 * 3600
        (after,) = await nodes.submit(b"after")
        assert 0 < after.time_ns - before.time_ns < 3600 * 10**9
        assert nodes.replicas[wrong].time_ns() < after.time_ns + 3600 * 10**9
        assert nodes.replicas[wrong].log_time_ns() > after.time_ns
