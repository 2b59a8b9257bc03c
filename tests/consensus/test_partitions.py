"""Isolated leaders, elections in partial partitions, and leaderships that start or end between two iterations."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from chaos.sim.clock import virtual_time
from chaos.sim.node import SimNode
from consensus import core
from consensus.errors import ConsensusError, NoQuorum, NotLeader
from consensus.log import entry
from consensus.log.journal import Journal
from tests.consensus.manual_cluster import ELECTION_MAX_MS, Simulation
from tests.consensus.protocol.test_guards import deliver


@contextmanager
def calm(root: Path, names: str = "abc") -> Iterator[tuple[Simulation, SimNode, list[SimNode]]]:
    """Yield a cluster on a virtual clock, its leader and its followers."""
    with virtual_time():
        simulation = Simulation(root, 1, names)
        try:
            simulation.run_calmly(1.0)
            (leader,) = simulation.leaders()
            yield simulation, leader, [node for node in simulation.nodes.values() if node is not leader]
        finally:
            simulation.close()


def cut(simulation: Simulation, pair: frozenset[str]) -> None:
    simulation.cut.add(pair)
    simulation.link(pair, False)


def heal(simulation: Simulation) -> None:
    for pair in simulation.cut:
        simulation.link(pair, True)
    simulation.cut.clear()


def test_a_leader_without_a_majority_resolves_every_command_by_its_deadline(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, _):
        proposed, waited, refused = 0, [], 0
        end = simulation.clock.seconds + 5.0
        while simulation.clock.seconds < end:
            begin = simulation.clock.seconds

            def done(outcome: object, begin: float = begin) -> None:
                assert isinstance(outcome, ConsensusError)
                waited.append(simulation.clock.seconds - begin)

            try:
                leader.core.propose([b"x"], done, 2.0)
                proposed += 1
            except NoQuorum, NotLeader:
                refused += 1
            simulation.turn(0.005)  # nothing is delivered, and no connection is reported down
        assert len(waited) == proposed > 0
        assert max(waited) <= 2.0 + 0.005
        assert refused > 0, "once it has noticed, nothing is taken"


def granted_and_alone(simulation: Simulation, leader: SimNode, node: SimNode, voter: SimNode) -> None:
    """Let `voter` grant `node` a pre-vote, then drop the node's last connection before its next step."""
    for pair in simulation.pairs():
        if leader.name in pair:
            cut(simulation, pair)
    while not node.core.elections.due(simulation.clock()):
        simulation.clock.seconds += 0.001
    node.step()
    simulation.collect()
    simulation.deliver(node.name, voter.name, 99)
    simulation.collect()
    simulation.deliver(voter.name, node.name, 99)
    assert node.core.elections.gate_open
    cut(simulation, frozenset((node.name, voter.name)))


def test_a_pre_vote_that_cannot_be_used_does_not_make_the_pump_spin(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, (node, voter)):
        granted_and_alone(simulation, leader, node, voter)
        turns, end = 0, simulation.clock.seconds + 2.0
        while simulation.clock.seconds < end:
            node.step()
            turns += 1
            simulation.clock.seconds = max(simulation.clock.seconds + 50e-6, node.core.next_step())
        assert turns < 100


def test_a_node_that_held_an_unused_pre_vote_does_not_disturb_on_its_return(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, (node, voter)):
        granted_and_alone(simulation, leader, node, voter)
        simulation.cut.remove(frozenset((leader.name, voter.name)))
        simulation.link(frozenset((leader.name, voter.name)), True)
        simulation.run_calmly(5.0)
        (leading,) = simulation.leaders()
        term = leading.core.raft.term
        heal(simulation)
        simulation.run_calmly(1.0)
        assert simulation.leaders() == [leading]
        assert leading.core.raft.term == term


@pytest.mark.integration
@pytest.mark.parametrize("center", "ace")
def test_the_only_member_connected_to_all_others_becomes_leader(tmp_path: Path, center: str) -> None:
    with calm(tmp_path, "abcde") as (simulation, _, _):
        for pair in simulation.pairs():
            if center not in pair:
                cut(simulation, pair)
        simulation.run_calmly(5.0)
        leading = [node.name for node in simulation.leaders() if node.core.can_commit(simulation.clock())]
        assert leading == [center]


def test_a_leader_that_was_replaced_without_noticing_answers_no_read(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, old, rest):
        for node in rest:  # only they see the old leader's connections close
            transport = node.core.transport
            transport.link_changed(transport.peers[old.name], outgoing=False, incoming=False)

        def turn() -> None:
            simulation.turn(0.002, without=old)
            for pair in list(simulation.queues):
                if old.name in pair:
                    simulation.queues[pair].clear()
                else:
                    simulation.deliver(*pair, 99)
            simulation.collect()

        acknowledged: list[Any] = []
        answers: list[Any] = []
        for _ in range(50):
            turn()
            old.step()
            simulation.collect()
            new = next((node for node in rest if node.core.can_commit(simulation.clock())), None)
            if new is not None:
                break
        assert new is not None
        new.core.propose([b"new"], acknowledged.append, 5.0)
        while not acknowledged:
            turn()
        old.core.read(answers.append)
        for _ in range(5):
            old.step()
        assert old.core.raft.is_leader, "it has not noticed"
        assert answers == []


def elected(simulation: Simulation, old: SimNode, candidate: SimNode, voter: SimNode) -> None:
    """Let `candidate` win an election, without stepping it afterwards."""
    for pair in simulation.pairs():
        if old.name in pair:
            cut(simulation, pair)
    candidate.core.elections.gate_open = True
    candidate.step()
    term = candidate.core.raft.term
    deliver(candidate, voter.name, {"type": "response_vote", "term": term}, term)
    assert candidate.core.raft.is_leader


def test_a_read_is_rejected_if_leadership_ends_before_its_first_iteration(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, old, (candidate, voter)):
        elected(simulation, old, candidate, voter)
        answers: list[Any] = []
        candidate.core.read(answers.append)
        term = candidate.core.raft.term + 1
        deliver(candidate, voter.name, {"type": "higher_term", "term": term}, term)
        candidate.step()
        assert [type(answer) for answer in answers] == [NotLeader]
        assert len(candidate.core.reads) == 0


def test_a_new_leader_keeps_submissions_until_it_can_answer_them(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, old, (candidate, voter)):
        elected(simulation, old, candidate, voter)
        outcomes: list[Any] = []
        last = candidate.journal.last_index
        candidate.core.propose([b"early"], outcomes.append, 5.0)
        candidate.step()
        assert candidate.journal.last_index == last, "nothing is logged before a majority answered"
        simulation.run_calmly(0.05)
        assert candidate.core.can_commit(simulation.clock())
        assert [outcome[0].result for outcome in outcomes] == [0]


def test_peer_progress_is_reset_with_each_leadership(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, (peer, _other)):
        simulation.run_calmly(0.2)
        assert {status.match_index for status in leader.core.status(None).peers} == {leader.journal.last_index}
        simulation.clock.seconds += ELECTION_MAX_MS / 1000 + 0.01
        leader.step()
        assert not leader.core.raft.is_leader
        leader.core.elections.gate_open = True
        leader.step()
        term = leader.core.raft.term
        deliver(leader, peer.name, {"type": "response_vote", "term": term}, term)
        assert leader.core.raft.is_leader
        assert {status.match_index for status in leader.core.status(None).peers} == {0}
        assert leader.core.peer_set.contacted(0) == 1


def test_repeated_stalls_do_not_hide_a_lost_majority(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, _):
        for _ in range(15):
            simulation.clock.seconds += 0.1
            leader.core.stalled(0.095)
            leader.step()
        assert leader.core.reachable(simulation.clock()) == 1
        assert not leader.core.raft.is_leader


def test_a_node_with_a_long_replay_delays_its_campaign(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    count = 5000
    journal = Journal(tmp_path / "a" / "raft", "sim/a")
    journal.setCurrentTerm(1, None)
    for index in range(1, count + 1):
        journal.add(entry.encode(index, [b"x"]), index, 1)
    journal.setRaftCommitIndex(count)
    journal.onOneSecondTimer()
    journal.close()
    with virtual_time():
        simulation = Simulation(tmp_path, 1)
        try:
            node = simulation.nodes["a"]
            # simulate an arbitrarily slow replay
            monkeypatch.setattr(node.core.raft, "_SyncObj__applyLogEntries", lambda: False)
            for _ in range(90):
                simulation.clock.seconds += 0.1
                node.step()
            assert node.core.raft.raftCommitIndex == count
            assert node.core.elections._round is None
            simulation.clock.seconds += core._REPLAY_PATIENCE_S
            node.step()
            assert node.core.elections._round == 2, "a late leader is better than none"
        finally:
            simulation.close()
