"""A steady cluster saves work per entry: it takes short steps, sends to a majority first and applies in groups."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from chaos.sim.clock import virtual_time
from chaos.sim.node import SimNode
from consensus.core import Core
from consensus.flow_control import fanout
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


def test_three_commands_get_an_entry_each_and_those_behind_them_share_one(steady: Steady) -> None:
    before = steady.leader.journal.last_index
    for _ in range(10):
        steady.propose()
    assert steady.leader.journal.last_index == before + 3
    steady.advance(0.0005)
    assert steady.leader.journal.last_index == before + 4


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
    steady.propose(3)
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
    steady.propose(3)
    with mock.patch.object(core, "_wake_driver") as wake:
        for _ in range(99):
            core.propose([b"x"], steady.outcomes.append, 5.0)
        assert wake.call_count == 1
        core.propose([b"x"], steady.outcomes.append, 5.0)
        assert wake.call_count == 2


def test_commands_do_not_wait_for_a_distant_majority(steady: Steady) -> None:
    core: Core = steady.leader.core
    before = steady.leader.journal.last_index
    steady.propose(3)
    steady.propose()
    assert steady.leader.journal.last_index == before + 1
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


def follower_with_backlog(steady: Steady, entries: int, commands: int) -> SimNode:
    """Return a follower that has synced committed entries, and has not applied them yet."""
    follower = steady.followers[0]
    with mock.patch.object(follower, "step"):
        for _ in range(entries):
            steady.propose(commands)
            steady.advance(0.001)
        steady.advance(HEARTBEAT_MS / 1000)
    assert follower.core.raft.raftCommitIndex == follower.core.applied_index + entries
    return follower


@pytest.mark.parametrize(
    ("commands", "has_input", "applied"),
    [
        pytest.param(1, True, 1, id="a message waits"),
        pytest.param(1, False, 5, id="no message"),
        pytest.param(10, True, 50, id="large entries"),
    ],
)
def test_a_follower_pauses_between_small_entries_for_a_message(steady, commands, has_input, applied):
    follower = follower_with_backlog(steady, 5, commands)
    follower.core.offer_pause = lambda: has_input
    follower.step()
    assert len(follower.machine.commands) == applied
    is_due_at_once = follower.core.next_step() <= steady.simulation.clock()
    assert is_due_at_once == (applied == 1)


def test_a_follower_catches_up_although_messages_never_stop(steady):
    follower = follower_with_backlog(steady, 20, 1)
    follower.core.offer_pause = lambda: True
    applied = []
    for _ in range(4):
        follower.step()
        applied.append(len(follower.machine.commands))
        steady.simulation.clock.seconds += 0.008
    assert applied == [1, 2, 3, 20]


def test_a_leader_never_pauses_between_entries(steady):
    steady.leader.core.offer_pause = mock.Mock(return_value=True)
    for _ in range(3):
        steady.propose()
    steady.advance(0.001)
    assert len(steady.outcomes) == 3
    assert not steady.leader.core.offer_pause.called
