"""Two nodes with the same name and different disks. The wrong one must neither displace the right one nor shrink a
quorum. Runs on a virtual clock with manual message delivery.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

from chaos.sim.node import SimNode
from consensus.leadership.lease import NEVER
from consensus.log import entry
from consensus.members.membership import mark
from consensus.network.peer_admission import PeerInfo, PeerRejection
from consensus.ports import Member
from tests.consensus.leadership.test_leadership_transfer import handed_over
from tests.consensus.manual_cluster import Simulation
from tests.consensus.members.test_membership_changes import ask, calm, carry_out, commands, member, until, voters
from tests.consensus.test_partitions import cut


def replace_disk(simulation: Simulation, leader: SimNode, name: str) -> PeerInfo:
    """Give the node a new disk through a membership change. Return the peer info of the old disk."""
    old = simulation.nodes[name].core.peer_set.card(leader.name)
    simulation.join(name, f"new-{name}")
    carry_out(simulation, leader, lambda m: m.replacing(name, member(simulation, name)))
    until(simulation, lambda: name in voters(leader), 5.0)
    simulation.run_calmly(0.1)
    return old


def newer(simulation: Simulation, node: SimNode, name: str) -> PeerInfo:
    """Return the peer info of another disk for `name`, from a membership that `node` lacks and a peer confirms."""
    version = node.core.peer_set.membership.version + 10
    there = mark(name, f"newer-{name}")
    card = PeerInfo(replace(member(simulation, name), disk=f"newer-{name}"), True, version, members=there)
    witness = PeerInfo(Member("w", "127.0.0.1", 9, "http://w", "disk-w"), True, version, members=there)
    assert isinstance(node.core.peer_set.introduce(witness), PeerRejection), "nobody says that of itself"
    return card


def test_an_old_disk_that_expects_an_old_disk_displaces_no_member(tmp_path: Path) -> None:
    """Both machines were replaced; then one of the old ones is switched on again."""
    with calm(tmp_path) as (simulation, leader, (one, other)):
        stale = replace_disk(simulation, leader, one.name)
        replace_disk(simulation, leader, other.name)
        node = simulation.nodes[other.name]  # its disk is not the one that the old machine expects
        right = node.core.transport.peers[one.name]
        stale = PeerInfo(stale.member, stale.joining, stale.version, expects=f"disk-{other.name}")
        met = node.core.peer_set.introduce(stale)
        assert isinstance(met, PeerRejection) and met.why == "removed"
        assert node.core.transport.peers[one.name] is right and not right.guest


def test_non_member_peers_replacing_voters_do_not_shrink_the_quorum(tmp_path: Path) -> None:
    """PySyncObj computes the quorum from the number of voters that it is given."""
    with calm(tmp_path, "abcde") as (simulation, leader, (one, *rest)):
        for node in rest:
            cut(simulation, frozenset((leader.name, node.name)))
        for node in rest[:2]:
            assert not isinstance(leader.core.peer_set.introduce(newer(simulation, leader, node.name)), PeerRejection)
        index = leader.core.raft.append(entry.encode(1 << 62, [b"two of five have it"]))
        for _ in range(20):
            simulation.turn(0.001)
            for pair in [(leader.name, one.name), (one.name, leader.name)]:
                simulation.deliver(*pair, 1 << 30)
        assert leader.core.transport.peers[one.name].progress.acked == index
        assert leader.core.raft.raftCommitIndex < index


def test_a_leader_connected_only_to_newer_disks_keeps_leading_without_a_lease(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, others):
        for node in others:
            cut(simulation, frozenset((leader.name, node.name)))
            leader.core.peer_set.introduce(newer(simulation, leader, node.name))
        index = leader.core.raft.append(entry.encode(1 << 62, [b"nobody else has it"]))
        simulation.turn(0.001)
        assert leader.core.peer_set.confirmed() == NEVER and leader.core.read_by_lease() is None
        assert leader.core.raft.raftCommitIndex < index
        leader.core.peer_set.own_vote = 0
        assert leader.core.peer_set.countable(index) == 0


def test_a_member_displaces_a_non_member_peer(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, (one, _)):
        cut(simulation, frozenset((leader.name, one.name)))
        leader.core.peer_set.introduce(newer(simulation, leader, one.name))
        assert leader.core.transport.peers[one.name].guest
        simulation.cut.clear()
        until(simulation, lambda: not leader.core.transport.peers[one.name].guest)
        commands(simulation, leader)
        until(simulation, lambda: leader.core.transport.peers[one.name].progress.acked == leader.journal.last_index)


def test_a_follower_that_logged_the_new_leaders_replacement_follows_it_and_reverts_that(tmp_path: Path) -> None:
    """The entry was never committed. Unless it is admitted as a non-member peer, the leader could not correct it."""
    with calm(tmp_path) as (simulation, leader, (one, other)):
        fresh = Member(one.name, "127.0.0.1", 9, "http://new", "new-disk")
        ask(leader, lambda m: m.replacing(one.name, fresh))
        for node in (one, other):
            cut(simulation, frozenset((leader.name, node.name)))
        assert leader.core.peer_set.membership.get(one.name).disk == "new-disk"  # type: ignore[union-attr]
        cut(simulation, frozenset((one.name, other.name)))
        simulation.cut.remove(frozenset((one.name, other.name)))
        while not one.core.raft.is_leader:
            other.core.elections.postpone(simulation.clock())  # so that `one` wins
            simulation.dial()
            simulation.run_calmly(0.02)
        commands(simulation, one)
        simulation.cut = {frozenset((leader.name, other.name))}
        until(simulation, lambda: leader.journal.last_index == one.journal.last_index)
        assert leader.core.peer_set.membership == one.core.peer_set.membership


def test_a_connection_to_a_disk_other_than_the_recorded_one_is_closed(tmp_path: Path) -> None:
    """The member's disk was not recorded yet, and this node was connected to a different one than the leader."""
    with calm(tmp_path) as (_, _leader, (one, other)):
        roster = one.core.peer_set
        peer = roster.peers[other.name]
        assert peer.card is not None and peer.outgoing
        peer.member = replace(peer.member, disk="")
        peer.card = replace(peer.card, member=replace(peer.card.member, disk="wiped"))
        roster._take()
        assert roster.peers[other.name] is not peer
        assert not peer.outgoing, "its votes are forgotten; nothing that it says counts"


def test_a_response_from_another_disk_does_not_restore_the_lease(tmp_path: Path) -> None:
    """The old disk may have received TIMEOUT_NOW, and may still campaign."""
    with calm(tmp_path) as (simulation, leader, (target, _)):
        outcomes: list[Any] = []
        leader.core.transfer(target.name, outcomes.append, 0.05)
        handed_over(simulation, leader, target)
        cut(simulation, frozenset((leader.name, target.name)))  # TIMEOUT_NOW waits in the buffers of the target
        until(simulation, lambda: outcomes)
        fresh = simulation.join(target.name, "new")
        simulation.cut.clear()
        carry_out(simulation, leader, lambda m: m.replacing(target.name, member(simulation, target.name)))
        until(simulation, lambda: fresh.core.elections.leader == leader.name)
        simulation.run_calmly(0.2)
        sequence = leader.core.transfers._asked[target.name][-1]
        assert leader.core.transport.peers[target.name].progress.echoed > sequence, "the new one answers"
        assert leader.core.can_commit(simulation.clock())
        assert leader.core.read_by_lease() is None


def test_a_sole_voter_sends_nothing_before_its_term_is_durable(tmp_path: Path) -> None:
    """It elects itself at once. After a power loss it would lead the same term with different entries."""
    with calm(tmp_path, "a") as (simulation, leader, _):
        leader.core.changes._watch_learners = lambda now: None  # type: ignore[method-assign]
        simulation.join("d", "disk-d")
        carry_out(simulation, leader, lambda m: m.adding(member(simulation, "d")))
        until(simulation, lambda: simulation.nodes["d"].journal.last_index == leader.journal.last_index)
        simulation.restart("a")
        node, learner = simulation.nodes["a"], simulation.nodes["d"]
        durable, length = node.journal.getCurrentTerm(), learner.journal.last_index
        node.core.changes._watch_learners = lambda now: None  # type: ignore[method-assign]
        while not node.core.raft.is_leader:  # its disk is slow now
            simulation.clock.seconds += 0.005
            node.step()
        simulation.dial()
        outcomes: list[Any] = []
        node.core.propose([b"before the power loss"], outcomes.append, 9.0)
        for _ in range(3):
            node.step()
            simulation.collect()
            simulation.deliver("a", "d", 1 << 30)
            learner.step()
        assert node.core.raft.term > durable
        assert learner.journal.last_index == length
        node.start_sync()
        node.finish_sync()
        until(simulation, lambda: outcomes)
        until(simulation, lambda: learner.journal.last_index == node.journal.last_index)


def test_a_transfer_ends_when_its_target_is_removed(tmp_path: Path) -> None:
    """The target gets no more entries, so waiting for it to catch up would block submissions in vain."""
    with calm(tmp_path) as (simulation, leader, (target, other)):
        outcomes: list[Any] = []
        leader.core.transfer(target.name, outcomes.append, 9.0)
        ask(leader, lambda m: m.removing(target.name))
        for _ in range(3):
            simulation.turn(0.001)
            simulation.deliver(leader.name, other.name, 1 << 30)
        assert "is no longer a voter" in str(outcomes[0])
        assert not leader.core.transfers.holding
