"""Members accept nothing from a removed node, whatever it claims. The tests forge its peer info and messages, on a
virtual clock with manual message delivery.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from chaos.sim.node import SimNode
from consensus.log import entry
from consensus.members.membership import Membership, mark
from consensus.network import wire
from consensus.network.peer_admission import PeerInfo, PeerRejection
from consensus.ports import FormerMember
from consensus.protocol import peers
from consensus.protocol.peers import Peer
from tests.consensus.manual_cluster import Simulation
from tests.consensus.members.test_membership_changes import add, calm, carry_out, commands, member, until, voters
from tests.consensus.test_partitions import cut


@contextmanager
def without_one(root: Path) -> Iterator[tuple[Simulation, list[SimNode], PeerInfo]]:
    """Remove one of four members. Yield the remaining three and the removed node's peer info."""
    with calm(root, "abcd") as (simulation, leader, (gone, *rest)):
        card = gone.core.peer_set.card(leader.name)
        carry_out(simulation, leader, lambda m: m.removing(gone.name))
        left = [leader, *rest]
        until(simulation, lambda: all(gone.name not in node.core.peer_set.committed().names for node in left))
        simulation.run_calmly(0.1)
        yield simulation, left, card


def claims(card: PeerInfo, current: Membership) -> dict[str, PeerInfo]:
    """Return the peer infos that a removed node could forge."""
    name, version = card.member.name, current.version + 1
    other = replace(card.member, disk="another")
    marks = f"{current.marks} {mark(name, card.member.disk)}"
    return {
        "as it is": replace(card, version=current.version),
        "a newer membership": replace(card, version=version),
        "the newest that there can be": replace(card, version=(1 << 62) - 1),
        "a newer one with itself in it": replace(card, version=version, members=marks),
        "a newer one, as an older release would": replace(card, version=version, members="", release=""),
        "another disk": replace(
            card, member=other, version=version, members=f"{current.marks} {mark(name, 'another')}"
        ),
        "a directory that was made later": replace(card, member=other, joining=True, version=version),
    }


def test_whatever_a_removed_node_claims_it_is_refused_by_all_members(tmp_path: Path) -> None:
    with without_one(tmp_path) as (simulation, left, card):
        name = card.member.name
        for restarted in (False, True):
            for node in left:
                current = simulation.nodes[node.name].core.peer_set
                assert current.membership.removed == (FormerMember(name, f"disk-{name}"),)
                for claimed, reported in claims(card, current.membership).items():
                    assert isinstance(current.introduce(reported), PeerRejection), claimed
                    assert name not in current.peers, claimed
            if not restarted:
                for node in left:
                    simulation.restart(node.name)
                until(simulation, lambda: all(simulation.nodes[node.name].core.peer_set.settled() for node in left))


def test_a_removed_node_ends_no_leadership_and_writes_no_entry(tmp_path: Path) -> None:
    with without_one(tmp_path) as (simulation, left, card):
        leader = left[0]
        term, length = leader.core.raft.term, leader.journal.last_index
        far = term + 1_000
        append = {"type": "append_entries", "term": far, "commit_index": 1, "prevLogIdx": length, "prevLogTerm": term}
        reported = [
            {"type": "higher_term", "term": far},
            {"type": "request_vote", "term": far, "last_log_index": 1 << 40, "last_log_term": far},
            {**append, "entries": [(entry.encode(1 << 62, [b"of nobody"]), length + 1, far)]},
        ]
        for node in left:
            met = node.core.peer_set.introduce(replace(card, version=leader.core.peer_set.membership.version + 1))
            for message in reported if isinstance(met, Peer) else []:  # otherwise there is no connection to carry them
                node.core.transport.receive(met, wire.encode(message, far, 1)[wire.LENGTH.size :])
        simulation.run_calmly(0.5)
        assert {node.core.raft.term for node in left} == {term}
        assert {node.journal.last_index for node in left} == {length}
        commands(simulation, leader)


def test_a_returning_node_trusts_a_member_over_the_claimant(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, (one, away)):
        for node in (leader, one):
            cut(simulation, frozenset((away.name, node.name)))
        new = add(simulation, leader, "d")
        until(simulation, lambda: "d" in voters(new))
        card = new.core.peer_set.card(away.name)
        met = away.core.peer_set.introduce(card)
        assert isinstance(met, PeerRejection) and met.why == "stranger" and "no other node confirms it" in met.reason
        assert away.core.peer_set.awaits_confirmation(card)
        simulation.cut.discard(frozenset((away.name, one.name)))
        simulation.link(frozenset((away.name, one.name)), True)  # a member confirms it
        assert not away.core.peer_set.awaits_confirmation(card)
        assert not isinstance(away.core.peer_set.introduce(card), PeerRejection)
        assert isinstance(
            away.core.peer_set.introduce(replace(card, member=replace(card.member, disk="x"))), PeerRejection
        )


def test_members_announce_a_newer_membership_on_open_connections(tmp_path: Path) -> None:
    """Otherwise a node that the new leader cannot reach would rely on what its peers knew when they connected."""
    with calm(tmp_path) as (simulation, leader, (one, away)):
        cut(simulation, frozenset((away.name, leader.name)))
        new = add(simulation, leader, "d")
        simulation.cut.add(frozenset((away.name, "d")))
        until(simulation, lambda: "d" in voters(one) and one.core.peer_set.settled())
        simulation.run_calmly(0.1)
        assert "d" not in away.core.peer_set.membership.names
        assert not isinstance(away.core.peer_set.introduce(new.core.peer_set.card(away.name)), PeerRejection)


def test_a_removed_leader_that_does_not_hand_over_is_abandoned(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with calm(tmp_path) as (simulation, leader, (one, other)):
        monkeypatch.setattr(leader.core.transfers, "begin", lambda *_: None)
        carry_out(simulation, leader, lambda m: m.removing(leader.name))
        simulation.run_calmly(peers.RETIRED_S / 2)
        assert leader.core.raft.is_leader and leader.name in one.core.transport.peers, "it has a moment for that"
        until(simulation, lambda: {one, other} & {*simulation.leaders()}, 2 * peers.RETIRED_S)
        assert leader.name not in one.core.transport.peers and leader.name not in other.core.transport.peers


def test_a_removed_disk_is_admitted_once_it_is_added_again(tmp_path: Path) -> None:
    with without_one(tmp_path) as (simulation, left, card):
        name, leader = card.member.name, left[0]
        again = simulation.nodes[name]
        until(simulation, lambda: again.core.status(None).removed)
        carry_out(simulation, leader, lambda m: m.adding(member(simulation, name)))
        until(simulation, lambda: name in voters(leader) and again.core.status(None).removed is None)
        assert leader.core.peer_set.membership.removed == ()


def test_a_removed_node_remembers_its_removal_after_a_restart(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, (one, other)):
        add(simulation, leader, "d")
        until(simulation, lambda: "d" in voters(leader))
        for name in (other.name, "d"):
            carry_out(simulation, leader, lambda m, name=name: m.removing(name))
            until(simulation, lambda name=name: simulation.nodes[name].core.status(None).removed)
            if (
                simulation.nodes[name].core.peer_set.committed().get(name) is None
            ):  # it was notified before it was disconnected
                for node in (leader, one):
                    cut(simulation, frozenset((name, node.name)))
                simulation.restart(name)
                assert simulation.nodes[name].core.status(None).removed is not None
