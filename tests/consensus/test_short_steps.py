"""A steady cluster saves work per entry: it takes short steps, sends to a majority first and applies in groups."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from chaos.sim.clock import virtual_time
from chaos.sim.node import SimNode
from consensus import fanout
from consensus.core import Core
from tests.consensus.manual_cluster import HEARTBEAT_MS, Simulation


class Steady:
    """A cluster just after a heartbeat, whose followers step only when they ask for it, as under the real driver."""

    def __init__(self, simulation: Simulation) -> None:
        self.simulation = simulation
        simulation.run_calmly(1.0)
        (self.leader,) = simulation.leaders()
        self.followers = [node for node in simulation.nodes.values() if node is not self.leader]
        self.outcomes: list[Any] = []
        self._woken: dict[str, None] = {}
        for node in self.followers:
            node.core._wake_driver = lambda name=node.name: self._woken.update({name: None})
        self.advance(HEARTBEAT_MS / 1000)

    def propose(self, count: int = 1) -> None:
        self.leader.core.propose([b"x"] * count, self.outcomes.append, 5.0)
        self.leader.step()

    def advance(self, seconds: float, *, stalled: SimNode | None = None) -> None:
        """Let time pass, then run one round trip between the leader and all followers but `stalled`."""
        simulation, leader = self.simulation, self.leader
        simulation.clock.seconds += seconds
        leader.step()
        leader.start_sync()
        leader.finish_sync()
        simulation.collect()
        for node in self.followers:
            if node is not stalled:
                simulation.deliver(leader.name, node.name, 99)
                node.start_sync()
                node.finish_sync()
                if node.name in self._woken:
                    del self._woken[node.name]
                    node.step()
                simulation.collect()
                simulation.deliver(node.name, leader.name, 99)
        leader.step()

    def holders(self) -> list[SimNode]:
        return [node for node in self.followers if node.journal.durable_index == self.leader.journal.last_index]


@pytest.fixture
def steady(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Steady]:
    with virtual_time():
        simulation = Simulation(tmp_path, 1, getattr(request, "param", "abc"))
        try:
            yield Steady(simulation)
        finally:
            simulation.close()


def test_commands_commit_without_a_full_step_on_the_leader(steady: Steady) -> None:
    with mock.patch.object(steady.leader.core, "_full_step", wraps=steady.leader.core._full_step) as full_step:
        for _ in range(5):
            steady.propose()
            steady.advance(0.001)
        assert len(steady.outcomes) == 5
        assert not full_step.called
        steady.advance(HEARTBEAT_MS / 1000)
        assert full_step.called


@pytest.mark.parametrize(("steady", "needed"), [("abc", 1), ("abcde", 2)], indirect=["steady"])
def test_a_small_entry_goes_to_a_majority_first_and_to_all_with_the_commit_index(steady: Steady, needed: int) -> None:
    steady.propose()
    steady.advance(0.001)
    assert len(steady.outcomes) == 1
    assert len(steady.holders()) == needed
    steady.advance(steady.leader.core.next_step() - steady.simulation.clock())
    assert all(node.machine.commands == [b"x"] for node in steady.followers)


def test_a_large_entry_goes_to_all_followers_at_once(steady: Steady) -> None:
    steady.propose(fanout.HELD_COMMANDS_MAX)
    steady.advance(0.001)
    assert steady.holders() == steady.followers


def test_a_stalled_follower_delays_one_commit_briefly_and_is_then_replaced(steady: Steady) -> None:
    steady.propose()
    steady.advance(0.001)
    (chosen,) = steady.holders()
    steady.propose()
    steady.advance(0.001, stalled=chosen)
    assert len(steady.outcomes) == 1
    wait_s = steady.leader.core.next_step() - steady.simulation.clock()
    assert wait_s < fanout.HEDGE_S
    steady.advance(wait_s + 1e-9, stalled=chosen)
    assert len(steady.outcomes) == 2
    steady.propose()
    steady.advance(0.001, stalled=chosen)
    assert len(steady.outcomes) == 3


def test_new_commands_do_not_postpone_the_fallback_to_all_followers(steady: Steady) -> None:
    steady.propose()
    steady.advance(0.001)
    (chosen,) = steady.holders()
    for _ in range(6):  # a little longer than `fanout.HEDGE_S`
        steady.leader.core.propose([b"x"], steady.outcomes.append, 5.0)
        steady.advance(0, stalled=chosen)
        steady.simulation.clock.seconds += 0.001001
    assert len(steady.outcomes) > 1


def test_commands_behind_an_entry_in_flight_share_the_next_entry(steady: Steady) -> None:
    before = steady.leader.journal.last_index
    for _ in range(10):
        steady.propose()
    assert steady.leader.journal.last_index == before + 1
    steady.advance(0.0005)
    assert steady.leader.journal.last_index == before + 2


@pytest.mark.parametrize("more_arrive", [True, False])
@pytest.mark.parametrize("round_trip_s", [0.0005, HEARTBEAT_MS / 1000], ids=["short step", "full step"])
def test_a_busy_leader_reads_new_requests_before_its_next_entry(
    steady: Steady, more_arrive: bool, round_trip_s: float
) -> None:
    core, journal, clock = steady.leader.core, steady.leader.journal, steady.simulation.clock
    steady.leader.core.propose([b"x"] * 20, lambda _: core.propose([b"y"], steady.outcomes.append, 5.0), 5.0)
    steady.leader.step()
    before = journal.last_index
    clock.seconds += round_trip_s
    with mock.patch.object(steady.leader, "step"):
        steady.advance(0)
    core.propose([b"z"], steady.outcomes.append, 5.0)
    with mock.patch.object(core._pacing, "_appended_at", clock()):  # the entry was appended just now
        steady.leader.step()
    assert len(steady.leader.machine.commands) == 20
    assert (journal.last_index, core.batch.queued) == (before, 2)
    if more_arrive:
        steady.propose()
    else:
        assert core.next_step() <= clock() + 0.001
        clock.seconds = core.next_step()
        steady.leader.step()
    assert (journal.last_index, core.batch.queued) == (before + 1, 0)


def test_a_slow_leader_gathers_longer_but_not_without_limit(steady: Steady) -> None:
    journal, clock = steady.leader.journal, steady.simulation.clock
    apply = steady.leader.machine.apply

    def apply_slowly(*entry: Any) -> Any:
        clock.seconds += 0.01
        return apply(*entry)

    with mock.patch.object(steady.leader.machine, "apply", apply_slowly):
        steady.propose()
        steady.advance(0.0005)
    steady.propose()
    before = journal.last_index
    steady.propose()
    clock.seconds += 0.011
    steady.leader.step()
    assert journal.last_index == before
    clock.seconds += 0.002
    steady.leader.step()
    assert journal.last_index == before + 1


def test_only_the_first_gathered_command_and_a_full_entry_wake_the_leader(steady: Steady) -> None:
    core = steady.leader.core
    steady.propose()
    with mock.patch.object(core, "_wake_driver") as wake:
        for _ in range(99):
            core.propose([b"x"], steady.outcomes.append, 5.0)
        assert wake.call_count == 1
        core.propose([b"x"], steady.outcomes.append, 5.0)
        assert wake.call_count == 2


def test_commands_do_not_wait_for_a_distant_majority(steady: Steady) -> None:
    core: Core = steady.leader.core
    before = steady.leader.journal.last_index
    steady.propose()
    steady.propose()
    assert core.next_step() - steady.simulation.clock() <= 0.0021
    steady.simulation.clock.seconds = core.next_step()
    steady.leader.step()
    assert steady.leader.journal.last_index == before + 2


def test_a_follower_applies_a_stream_of_entries_in_groups_and_the_last_ones_too(steady: Steady) -> None:
    applied = set()
    for _ in range(50):
        steady.propose()
        steady.advance(0.001)
        applied.add(len(steady.holders()[0].machine.commands))
    assert len(steady.outcomes) == 50
    assert 2 < len(applied) < 10
    steady.advance(0.02)
    assert [len(node.machine.commands) for node in steady.followers] == [50, 50]


def test_an_idle_cluster_keeps_its_lease_with_few_full_steps(steady: Steady) -> None:
    cores = [node.core for node in (steady.leader, *steady.followers)]
    full_steps: list[set[float]] = [set() for _ in cores]
    for _ in range(40):
        sent = cores[0].transport.sequence
        steady.advance(HEARTBEAT_MS / 1000)
        assert cores[0].transport.sequence == sent + len(steady.followers)
        assert cores[0].read_by_lease() is not None
        for times, core in zip(full_steps, cores, strict=True):
            times.add(core.stepped_at)
    assert all(3 < len(times) < 25 for times in full_steps), full_steps


def test_an_idle_leader_notices_at_once_that_its_lease_has_ended(steady: Steady) -> None:
    core, clock = steady.leader.core, steady.simulation.clock
    while core.holds_lease(clock()):  # no heartbeat is delivered
        clock.seconds = core.next_step()
        steady.leader.step()
    assert not core.takes_short_steps


def test_a_command_after_an_idle_heartbeat_commits_everywhere(steady: Steady) -> None:
    for count in range(1, 9):
        for _ in range(count):
            steady.advance(HEARTBEAT_MS / 1000)
        steady.propose()
        steady.advance(0.001)
        steady.advance(0.02)
        assert [len(node.machine.commands) for node in steady.followers] == [count, count]
