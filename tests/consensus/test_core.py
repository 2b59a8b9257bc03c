"""The consensus core of a single node, without I/O."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from chaos.sim.clock import virtual_time
from consensus.protocol import raft
from tests.consensus.manual_cluster import ELECTION_MIN_MS, Simulation


def test_a_long_log_is_replayed_in_batches_before_any_election(tmp_path: Path) -> None:
    with virtual_time():
        simulation = Simulation(tmp_path, 1, entry_commands_max=100)
        try:
            simulation.run_calmly(1.0)
            (leader,) = simulation.leaders()
            for _ in range(5):
                leader.core.propose([b"x"] * 1000, lambda outcome: None, 5.0)
            simulation.run_calmly(1.5)  # the commit index is persisted once a second
            for pair in simulation.pairs():
                simulation.cut.add(pair)
                simulation.link(pair, False)
            simulation.restart(leader.name)
            restarted = simulation.nodes[leader.name]
            sizes = []
            while restarted.core.raft.raftLastApplied < restarted.core.raft.raftCommitIndex:
                before = len(restarted.machine.commands)
                restarted.step()
                sizes.append(len(restarted.machine.commands) - before)
            assert sum(sizes) == 5000
            assert max(sizes) <= raft.APPLY_COMMANDS_MAX + 100
            assert restarted.core.commands_applied == 0, "an earlier run applied them"
        finally:
            simulation.close()


@pytest.mark.integration
def test_a_congested_peer_is_not_sent_to_until_its_outbox_drained(tmp_path: Path) -> None:
    with virtual_time():
        simulation = Simulation(tmp_path, 1)
        try:
            simulation.run_calmly(1.0)
            (leader,) = simulation.leaders()
            peer = next(iter(leader.core.transport.peers.values()))
            outcomes: list[Any] = []
            for _ in range(60):  # the outboxes are not drained
                leader.core.propose([bytes(200_000)], outcomes.append, 60.0)
            for _ in range(200):
                leader.step()
                leader.start_sync()
                leader.finish_sync()
                for other in leader.core.transport.peers.values():
                    if other is not peer:
                        other.outbox.clear()
            assert not peer.known_to_raft
            assert peer.outbox.size < 2 * 1024 * 1024
            assert not peer.outbox.overfull
            simulation.run_calmly(2.0)
            assert peer.known_to_raft
            assert len(outcomes) == 60
            assert {len(node.machine.commands) for node in simulation.nodes.values()} == {60}
        finally:
            simulation.close()


def test_a_leader_of_a_term_without_a_committed_entry_serves_no_read(tmp_path: Path) -> None:
    with virtual_time():
        simulation = Simulation(tmp_path, 1)
        try:
            simulation.run_calmly(1.0)
            (old,) = simulation.leaders()
            for pair in simulation.pairs():
                if old.name in pair:
                    simulation.link(pair, False)
            candidate = next(node for node in simulation.nodes.values() if node is not old)
            simulation.clock.seconds += ELECTION_MIN_MS / 2000  # the voter's lease guarantee to the old leader expires
            candidate.core.elections.postpone(simulation.clock())
            candidate.core.elections.gate_open = True
            candidate.step()
            for _ in range(5):
                for node in simulation.nodes.values():
                    if node is not old:
                        node.start_sync()
                        node.finish_sync()
                simulation.collect()
                for source, target in list(simulation.queues):
                    simulation.deliver(source, target, 99)
                if candidate.core.raft.is_leader:
                    break
            assert candidate.core.raft.is_leader
            answers: list[Any] = []
            candidate.core.read(answers.append)
            candidate.step()
            assert answers == []
            simulation.run_calmly(0.5)
            assert len(answers) == 1
            assert isinstance(answers[0], int)
        finally:
            simulation.close()


def test_only_the_acknowledgement_that_commits_wakes_the_leader(tmp_path: Path) -> None:
    with virtual_time():
        simulation = Simulation(tmp_path, 1)
        try:
            simulation.run_calmly(1.1)
            (leader,) = simulation.leaders()
            followers = [node.name for node in simulation.nodes.values() if node is not leader]
            woken: list[str] = []

            def answer() -> None:
                """Let both followers receive the leader's messages, sync and respond."""
                simulation.turn(0.001, without=leader)
                simulation.collect()
                for name in followers:
                    simulation.deliver(leader.name, name, 99)
                simulation.turn(0.001, without=leader)
                for name in followers:
                    simulation.deliver(name, leader.name, 99)
                    if woken:
                        leader.step()
                        answered.append(name)
                        woken.clear()

            answered: list[str] = []
            outcomes: list[Any] = []
            leader.core.propose([b"x"], outcomes.append, 5.0)
            leader.step()
            leader.start_sync()
            leader.core._wake_driver = lambda: woken.append("")
            leader.finish_sync()
            assert not woken, "nobody else has the entry yet"
            answer()
            assert answered == followers[:1] and len(outcomes) == 1

            answered.clear()
            leader.core.raft.send_soon()  # a heartbeat tells the followers of the commit
            leader.step()
            answer()
            assert not answered
            simulation.turn(0.001, without=leader)  # the second follower got the entry only with that heartbeat
            assert {len(node.machine.commands) for node in simulation.nodes.values()} == {1}

            leader.core.read(outcomes.append)
            leader.step()
            woken.clear()
            answer()
            assert answered and len(outcomes) == 2, "a read waits for these answers"
        finally:
            simulation.close()
