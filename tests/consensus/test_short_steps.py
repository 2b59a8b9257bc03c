"""A steady cluster saves work per entry: it takes short steps, sends to a majority first and gathers commands."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from chaos.sim.clock import virtual_time
from chaos.sim.node import SimNode
from consensus.core import Core
from consensus.flow_control import fanout
from consensus.monitoring import health
from consensus.ports import STALLED_S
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

    def commit_slowly(self, clients: int, commands: int = 1, took_s: float = 0.001) -> None:
        """Commit one entry with `commands` from each client, which takes the leader `took_s` to apply."""
        apply = self.leader.machine.apply

        def apply_slowly(*entry: Any) -> Any:
            self.simulation.clock.seconds += took_s
            return apply(*entry)

        for _ in range(clients):
            self.leader.core.propose([b"x"] * commands, self.outcomes.append, 5.0)
        with mock.patch.object(self.leader.machine, "apply", apply_slowly):
            self.advance(0)
        assert len(self.outcomes) == clients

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


def test_an_entry_waits_for_three_quarters_of_the_clients_that_were_answered(steady: Steady) -> None:
    steady.commit_slowly(20)
    journal = steady.leader.journal
    before = journal.last_index
    for _ in range(14):
        steady.propose()
    assert journal.last_index == before
    steady.propose()
    assert (journal.last_index, steady.leader.core.batch.queued) == (before + 1, 0)


@pytest.mark.parametrize("is_full", [False, True], ids=["short step", "full step"])
@pytest.mark.parametrize(("took_s", "wait_s"), [(0.001, 0.003), (0.004, HEARTBEAT_MS / 4000)])
def test_an_entry_waits_only_briefly_for_clients_that_stay_away(steady, took_s, wait_s, is_full):
    core, journal, clock = steady.leader.core, steady.leader.journal, steady.simulation.clock
    steady.commit_slowly(20, took_s=took_s)
    before = journal.last_index
    if is_full:
        core._wake()
    steady.propose()
    assert journal.last_index == before
    assert core.next_step() - clock() == pytest.approx(wait_s, abs=1e-4)
    clock.seconds = core.next_step()
    steady.leader.step()
    assert journal.last_index == before + 1


@pytest.mark.parametrize("commands", [1, 50])
def test_a_lone_client_never_waits(steady: Steady, commands: int) -> None:
    steady.commit_slowly(1, commands)
    before = steady.leader.journal.last_index
    steady.propose()
    assert steady.leader.journal.last_index == before + 1


def test_only_the_first_gathered_command_and_a_full_entry_wake_the_leader(steady: Steady) -> None:
    core = steady.leader.core
    steady.commit_slowly(200)
    with mock.patch.object(core, "_wake_driver") as wake:
        for _ in range(99):
            core.propose([b"x"], steady.outcomes.append, 5.0)
        assert wake.call_count == 1
        core.propose([b"x"], steady.outcomes.append, 5.0)
        assert wake.call_count == 2


def test_commands_do_not_wait_for_a_distant_majority(steady: Steady) -> None:
    core: Core = steady.leader.core
    steady.commit_slowly(1, took_s=0.0007)
    before = steady.leader.journal.last_index
    steady.propose(3)
    steady.propose()
    assert steady.leader.journal.last_index == before + 1
    assert core.next_step() - steady.simulation.clock() == pytest.approx(0.0021, abs=1e-4)
    steady.simulation.clock.seconds = core.next_step()
    steady.leader.step()
    assert steady.leader.journal.last_index == before + 2


def test_a_follower_applies_each_entry_when_it_has_synced_the_next_and_needs_few_full_steps(steady: Steady) -> None:
    full_steps = set()
    for count in range(1, 51):
        steady.propose()
        steady.advance(0.001)
        follower = max(steady.followers, key=lambda node: node.journal.durable_index)
        assert len(follower.machine.commands) == count - 1
        full_steps.add(follower.core.stepped_at)
    assert len(steady.outcomes) == 50
    assert 2 <= len(full_steps) <= 4
    steady.advance(0.02)
    assert [len(node.machine.commands) for node in steady.followers] == [50, 50]


def test_a_busy_follower_stays_current_although_it_applies_only_in_short_steps(steady: Steady) -> None:
    """Its full steps come with new entries, which the other follower has helped to commit already."""
    simulation, leader = steady.simulation, steady.leader
    follower = steady.followers[0]
    end = simulation.clock() + 2 * STALLED_S
    while simulation.clock() < end:
        steady.propose()
        steady.advance(2 * fanout.HEDGE_S, stalled=follower)
        steady.advance(HEARTBEAT_MS / 1000, stalled=follower)
        simulation.deliver(leader.name, follower.name, 99)
        follower.start_sync()
        follower.step()
        follower.finish_sync()
        follower.step()
        simulation.collect()
        simulation.deliver(follower.name, leader.name, 99)
        assert len(follower.machine.commands) == len(steady.outcomes)
        assert follower.core.status(None).is_current


def test_a_follower_with_a_hung_disk_applies_nothing_and_notices_the_wait(steady: Steady) -> None:
    follower, clock = steady.followers[0], steady.simulation.clock
    began = clock()
    with mock.patch.object(follower, "finish_sync"):
        for _ in range(10):
            steady.propose(fanout.HELD_COMMANDS_MAX)
            steady.advance(0.001)
            steady.advance(HEARTBEAT_MS / 1000)
            assert clock() - follower.core.stepped_at < HEARTBEAT_MS / 1000
    assert len(steady.outcomes) == 10
    assert follower.machine.commands == []
    assert follower.core.health.unsynced_s() > clock() - began - health.SAMPLE_S - HEARTBEAT_MS / 1000


def test_a_leader_blocks_on_its_disk_only_if_it_needs_no_follower(steady: Steady, tmp_path: Path) -> None:
    assert not steady.leader.core.awaits_only_disk()
    assert all(node.core.awaits_only_disk() for node in steady.followers)
    with closing(Simulation(tmp_path / "alone", 1, "a")) as alone:
        alone.run_calmly(1.0)
        (leader,) = alone.leaders()
        assert leader.core.awaits_only_disk()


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


@pytest.mark.parametrize(("arrives_after", "applied"), [(0, 0), (2, 2), (9, 5)])
def test_a_follower_pauses_before_an_entry_for_a_message(steady, arrives_after, applied):
    follower = follower_with_backlog(steady, 5, 1)
    follower.core.offer_pause = lambda: len(follower.machine.commands) >= arrives_after
    follower.step()
    assert len(follower.machine.commands) == applied
    is_due_at_once = follower.core.next_step() <= steady.simulation.clock()
    assert is_due_at_once == (applied < 5)


def test_a_follower_catches_up_although_messages_never_stop(steady):
    follower = follower_with_backlog(steady, 20, 1)
    follower.core.offer_pause = lambda: True
    applied = []
    for _ in range(4):
        follower.step()
        applied.append(len(follower.machine.commands))
        steady.simulation.clock.seconds += 0.008
    assert applied == [0, 0, 0, 20]


def test_a_leader_never_pauses_between_entries(steady):
    steady.leader.core.offer_pause = mock.Mock(return_value=True)
    for _ in range(3):
        steady.propose()
    steady.advance(0.001)
    assert len(steady.outcomes) == 3
    assert not steady.leader.core.offer_pause.called
