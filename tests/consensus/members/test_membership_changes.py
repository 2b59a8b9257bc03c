"""Membership changes, on a virtual clock with manual message delivery."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from chaos.sim.clock import virtual_time
from chaos.sim.node import SimNode
from consensus.errors import ChangeRefused, ChangeUncertain, NotLeader
from consensus.log import entry
from consensus.members.membership import Membership
from consensus.members.membership_changes import Change
from consensus.network import wire
from consensus.network.peer_admission import PeerRejection
from consensus.ports import Changed, Member
from consensus.protocol.peers import PeerSet
from consensus.protocol.raft import Raft
from tests.consensus.manual_cluster import Simulation
from tests.consensus.test_partitions import cut, heal


@contextmanager
def calm(root: Path, names: str = "abc", **settings: Any) -> Iterator[tuple[Simulation, SimNode, list[SimNode]]]:
    """Yield a cluster whose disk ids are in the membership, its leader and its followers."""
    with virtual_time():
        simulation = Simulation(root, 1, names, disks=True, **settings)
        try:
            simulation.run_calmly(1.0)
            (leader,) = simulation.leaders()
            yield simulation, leader, [node for node in simulation.nodes.values() if node is not leader]
        finally:
            simulation.close()


def member(simulation: Simulation, name: str) -> Member:
    return Member(name, "127.0.0.1", ord(name), f"http://{name}", simulation.disks[name])


def ask(node: SimNode, change: Change, timeout_s: float = 2.0) -> list[Any]:
    outcomes: list[Any] = []
    node.core.change_members(change, outcomes.append, timeout_s)
    return outcomes


def until(simulation: Simulation, condition: Callable[[], object], seconds: float = 3.0) -> None:
    end = simulation.clock.seconds + seconds
    while not condition():
        assert simulation.clock.seconds < end, "it did not come to that"
        simulation.dial()
        simulation.run_calmly(0.02)


def carry_out(simulation: Simulation, leader: SimNode, change: Change) -> Changed:
    until(simulation, leader.core.peer_set.settled)
    outcomes = ask(leader, change)
    until(simulation, lambda: outcomes)
    assert isinstance(outcomes[0], Changed)
    return outcomes[0]


def add(simulation: Simulation, leader: SimNode, name: str) -> SimNode:
    node = simulation.join(name, f"disk-{name}")
    carry_out(simulation, leader, lambda m: m.adding(member(simulation, name)))
    return node


def voters(node: SimNode) -> frozenset[str]:
    return node.core.peer_set.membership.voters


def commands(simulation: Simulation, leader: SimNode, count: int = 5) -> None:
    outcomes: list[Any] = []
    for number in range(count):
        leader.core.propose([b"%d" % number], outcomes.append, 2.0)
    until(simulation, lambda: len(outcomes) == count)
    assert all(isinstance(outcome, list) for outcome in outcomes), outcomes


def test_the_leader_records_the_disks_of_the_founders(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, _):
        disks = {one.name: one.disk for one in leader.core.peer_set.membership.members}
        assert disks == {"a": "disk-a", "b": "disk-b", "c": "disk-c"}
        assert len({node.core.peer_set.membership for node in simulation.nodes.values()}) == 1
        index = leader.journal.last_index
        simulation.run_calmly(1.0)
        assert leader.journal.last_index == index, "once"


def test_a_change_applies_when_appended_and_reverts_when_truncated(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, (one, other)):
        before = leader.core.peer_set.membership
        outcomes = ask(leader, lambda m: m.adding(Member("d", "127.0.0.1", 4, "http://d", "disk-d")))
        for node in (one, other):
            cut(simulation, frozenset((leader.name, node.name)))
        assert leader.core.peer_set.membership.names == frozenset("abcd")
        assert "d" in leader.core.transport.peers
        until(simulation, lambda: len([node for node in simulation.leaders() if node is not leader]) == 1)
        (successor,) = (node for node in simulation.leaders() if node is not leader)
        commands(simulation, successor)
        assert successor.core.peer_set.membership == before
        heal(simulation)
        until(simulation, lambda: leader.core.peer_set.membership == before)
        assert isinstance(outcomes[0], ChangeUncertain)
        assert "d" not in leader.core.transport.peers


def test_only_one_change_at_a_time(tmp_path: Path) -> None:
    with calm(tmp_path, "abcde") as (simulation, leader, (first, second, *_)):
        outcomes = ask(leader, lambda m: m.removing(first.name))
        with pytest.raises(ChangeRefused, match="not committed yet; one change at a time"):
            ask(leader, lambda m: m.removing(second.name))
        until(simulation, lambda: outcomes)
        assert outcomes[0].note == "4 voters: 3 needed, tolerates 1, the same as 3 voters; add a fifth or remove one"
        ask(leader, lambda m: m.removing(second.name))


def test_a_leader_that_has_not_committed_an_entry_of_its_term_changes_nothing(tmp_path: Path) -> None:
    """The known bug of single-server changes: two leaders, each with a change that the other has not seen."""
    with calm(tmp_path) as (simulation, leader, (one, other)):
        outcomes: list[Any] = []
        leader.core.transfer(one.name, outcomes.append, 1.0)
        while not one.core.raft.is_leader:
            simulation.turn(0.001)
            for pair in list(simulation.queues):
                simulation.deliver(*pair, 1 << 30)
        with pytest.raises(NotLeader):
            ask(one, lambda m: m.removing(other.name))
        simulation.run_calmly(0.3)
        ask(one, lambda m: m.removing(other.name))


def test_a_learner_catches_up_and_becomes_a_voter_by_itself(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, _):
        commands(simulation, leader, 50)
        node = add(simulation, leader, "d")
        assert voters(leader) == frozenset("abc")
        (learning,) = leader.core.status(None).learning
        assert learning.name == "d"
        until(simulation, lambda: voters(node) == frozenset("abcd"))
        assert node.machine.commands == leader.machine.commands
        assert leader.core.peer_set.membership.quorum == 3


def test_a_lagging_learner_is_not_promoted_and_the_reason_is_shown(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, _):
        commands(simulation, leader, 5)
        ask(leader, lambda m: m.adding(Member("d", "127.0.0.1", 4, "http://d", "disk-d")))
        simulation.run_calmly(3.0)
        assert voters(leader) == frozenset("abc")
        (learning,) = leader.core.status(None).learning
        assert learning.lacks == leader.journal.last_index and "is not connected" in learning.why


def learner_alone(tmp_path: Path) -> Iterator[tuple[Simulation, SimNode, SimNode]]:
    """Yield a leader that is connected only to a fully caught-up learner, and that learner."""
    with calm(tmp_path) as (simulation, leader, others):
        leader.core.changes._watch_learners = lambda now: None  # type: ignore[method-assign]
        node = add(simulation, leader, "d")
        until(simulation, lambda: node.journal.last_index == leader.journal.last_index)
        for other in others:
            cut(simulation, frozenset((leader.name, other.name)))
        yield simulation, leader, node


def logged_and_answered_by_the_learner(simulation: Simulation, leader: SimNode, node: SimNode) -> int:
    index = leader.core.raft.append(entry.encode(1 << 62, [b"only the learner has it"]))
    for _ in range(20):
        simulation.turn(0.001)
        for pair in [(leader.name, node.name), (node.name, leader.name)]:
            simulation.deliver(*pair, 1 << 30)
    assert leader.core.transport.peers[node.name].progress.acked == index
    return index


def test_a_learner_never_counts_for_a_commit_a_read_or_a_lease(tmp_path: Path) -> None:
    for simulation, leader, node in learner_alone(tmp_path):
        since, moment = leader.core.transport.sequence, simulation.clock()
        index = logged_and_answered_by_the_learner(simulation, leader, node)
        assert leader.core.raft.raftCommitIndex < index
        assert leader.core.reachable(simulation.clock()) == 1
        assert leader.core.peer_set.contacted(since) == leader.core.peer_set.answering(moment) == 1
        simulation.run_calmly(0.2)
        assert leader.core.read_by_lease() is None


def test_without_that_rule_a_learner_would_commit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    genuine = Raft.set_nodes

    def all_alike(self: Any) -> None:
        genuine(self)
        self._SyncObj__otherNodes |= self._SyncObj__readonlyNodes
        self._SyncObj__otherNodes = {node for node in self._SyncObj__otherNodes if node.id in ("d", "a", "b", "c")}

    monkeypatch.setattr(Raft, "set_nodes", all_alike)
    for simulation, leader, node in learner_alone(tmp_path):
        for other in leader.core.peer_set.voters[1:]:  # the learner is then one of three that count
            leader.core.raft._SyncObj__otherNodes.discard(other.node)
        index = logged_and_answered_by_the_learner(simulation, leader, node)
        assert leader.core.raft.raftCommitIndex >= index


def test_a_learner_neither_campaigns_nor_decides_an_election(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, (one, other)):
        leader.core.changes._watch_learners = lambda now: None  # type: ignore[method-assign]
        node = add(simulation, leader, "d")
        until(simulation, lambda: node.journal.last_index == leader.journal.last_index == one.journal.last_index)
        term = leader.core.raft.term
        for gone in (leader, other):
            for name in simulation.nodes:
                if name != gone.name:
                    cut(simulation, frozenset((gone.name, name)))
        simulation.dial()
        simulation.run_calmly(3.0)  # only the learner responds to `one`
        assert one.core.raft.term == node.core.raft.term == term
        one.core.elections.command()  # even if the pre-vote had succeeded
        simulation.run_calmly(0.5)
        assert one.core.raft.term == term + 1 and not one.core.raft.is_leader
        vote = wire.encode({"type": "response_vote", "term": term + 1}, term + 1, 0)[wire.LENGTH.size :]
        one.core.transport.receive(one.core.transport.peers["d"], vote)  # and even if the learner voted
        assert not one.core.raft.is_leader


def test_a_learner_does_not_campaign_even_if_it_would_win(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, others):
        leader.core.changes._watch_learners = lambda now: None  # type: ignore[method-assign]
        node = add(simulation, leader, "d")
        until(simulation, lambda: {other.journal.last_index for other in others} == {node.journal.last_index})
        simulation.dial()
        term = leader.core.raft.term
        for name in simulation.nodes:
            if name != leader.name:
                cut(simulation, frozenset((leader.name, name)))
        for _ in range(100):
            for other in others:
                other.core.elections.postpone(simulation.clock())
            simulation.run_calmly(0.02)
        assert {one.core.raft.term for one in simulation.nodes.values()} == {term}
        simulation.run_calmly(2.0)
        assert next(one for one in simulation.leaders() if one is not leader) in others


def test_a_candidate_without_a_vote_of_its_own_needs_a_majority_of_the_voters(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, (one, other)):
        ask(leader, lambda m: m.removing(leader.name), 0.1)
        for node in (one, other):
            cut(simulation, frozenset((leader.name, node.name)))
        cut(simulation, frozenset((one.name, other.name)))
        simulation.turn(0.005)
        simulation.restart(leader.name)
        leader = simulation.nodes[leader.name]
        assert voters(leader) == {one.name, other.name} and leader.core.peer_set.may_campaign()
        simulation.run_calmly(0.2)
        for node in (one, other):
            pair = frozenset((leader.name, node.name))
            simulation.cut.discard(pair)
            simulation.link(pair, True)
            assert not leader.core.raft.is_leader, "one of two is no majority"
            leader.core.elections.command()  # bypass the pre-vote
            simulation.run_calmly(0.1)
        heal(simulation)
        until(simulation, lambda: simulation.leaders() and simulation.leaders()[0] in (one, other))
        assert voters(one) == voters(other) == {one.name, other.name}, "it led long enough to commit its entry"


def test_a_removed_follower_is_notified_and_causes_no_disruption(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, (one, other)):
        term = leader.core.raft.term
        outcomes = ask(leader, lambda m: m.removing(other.name))
        until(simulation, lambda: outcomes)
        assert outcomes[0].version == leader.core.peer_set.membership.version
        assert "2 voters: 2 needed" in outcomes[0].note
        until(simulation, lambda: other.name not in leader.core.transport.peers)
        for _ in range(50):
            simulation.dial()
            simulation.run_calmly(0.1)
        assert simulation.refusals[leader.name, other.name].why == "removed"
        assert "removed" in (other.core.status(None).removed or "") or "no member any more" in (
            other.core.status(None).removed or ""
        )
        assert {node.core.raft.term for node in simulation.nodes.values()} == {term}
        commands(simulation, leader)
        assert one.core.raft.term == term


def test_a_leader_that_removes_itself_commits_without_counting_itself_and_hands_over(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, (one, other)):
        term = leader.core.raft.term
        outcomes = ask(leader, lambda m: m.removing(leader.name))
        assert "only until it has handed over" in (leader.core.status(None).refuses or "")
        cut(simulation, frozenset((leader.name, other.name)))
        index = leader.journal.last_index
        for _ in range(20):
            simulation.turn(0.001)
            for pair in [(leader.name, one.name), (one.name, leader.name)]:
                simulation.deliver(*pair, 1 << 30)
        assert leader.core.transport.peers[one.name].progress.acked >= index
        assert leader.core.raft.raftCommitIndex < index, "one of the two that are left is no majority"
        heal(simulation)
        until(simulation, lambda: outcomes)
        assert isinstance(outcomes[0], Changed) and outcomes[0].index == index
        until(simulation, lambda: simulation.leaders() and leader not in simulation.leaders())
        (successor,) = simulation.leaders()
        assert successor.core.raft.term == term + 1
        commands(simulation, successor)
        simulation.run_calmly(2.0)
        assert leader.core.status(None).removed is not None
        assert successor.core.raft.term == term + 1, "nobody disturbed it"


def test_without_that_rule_a_leader_would_count_itself(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(PeerSet, "countable", lambda self, durable_index: durable_index)
    with calm(tmp_path) as (simulation, leader, (one, other)):
        ask(leader, lambda m: m.removing(leader.name))
        cut(simulation, frozenset((leader.name, other.name)))
        index = leader.journal.last_index
        for _ in range(20):
            simulation.turn(0.001)
            for pair in [(leader.name, one.name), (one.name, leader.name)]:
                simulation.deliver(*pair, 1 << 30)
        assert leader.core.raft.raftCommitIndex >= index


def test_a_voter_whose_removal_only_it_has_logged_can_still_lead(tmp_path: Path) -> None:
    """Raft thesis, figure 4.6: no node with a shorter log can win, and it does not count its own vote."""
    with calm(tmp_path, "ab") as (simulation, leader, (other,)):
        ask(leader, lambda m: m.removing(leader.name), 0.1)
        cut(simulation, frozenset("ab"))
        simulation.turn(0.005)
        simulation.run_calmly(2.0)
        assert not simulation.leaders()
        simulation.restart(leader.name)
        simulation.cut.clear()
        leader = simulation.nodes[leader.name]
        until(simulation, lambda: other.core.raft.is_leader and voters(other) == {other.name}, 6.0)
        commands(simulation, other)


def test_a_removal_that_would_leave_no_majority_is_rejected_with_the_counts(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, (one, other)):
        cut(simulation, frozenset((leader.name, other.name)))
        simulation.run_calmly(0.05)
        with pytest.raises(ChangeRefused, match=f"2 voters: 2 needed.*only 1 reachable .*bring {other.name} back"):
            ask(leader, lambda m: m.removing(one.name))
        outcomes = ask(leader, lambda m: m.removing(other.name))
        until(simulation, lambda: outcomes)
        assert isinstance(outcomes[0], Changed)


def test_a_node_that_lost_its_disk_is_refused_until_it_is_recovered(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, (_, other)):
        commands(simulation, leader, 20)
        fresh = simulation.join(other.name, "new")
        for _ in range(20):
            simulation.dial()
            simulation.run_calmly(0.1)
        for here, there in ((leader, fresh), (fresh, leader)):
            refusal = here.core.peer_set.introduce(there.core.peer_set.card(here.name))
            assert isinstance(refusal, PeerRejection) and refusal.why == "disk"
            assert f"run `qaexchange node recover {other.name}`" in refusal.reason
        assert fresh.journal.last_index == 1 and fresh.core.raft.term == 0
        outcomes = ask(leader, lambda m: m.replacing(other.name, member(simulation, other.name)))
        assert leader.core.transport.peers[other.name].progress.acked == 0
        node = leader.core.transport.peers[other.name].node
        assert leader.core.raft._SyncObj__raftMatchIndex[node] == 0, "what the old disk held is void"
        until(simulation, lambda: outcomes)
        until(simulation, lambda: voters(fresh) == frozenset("abc"))
        until(simulation, lambda: fresh.machine.commands == leader.machine.commands)
        commands(simulation, leader)


def test_the_old_disk_of_a_recovered_node_does_not_come_back(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, (one, other)):
        simulation.join(other.name, "new")
        outcomes = ask(leader, lambda m: m.replacing(other.name, member(simulation, other.name)))
        until(simulation, lambda: outcomes and voters(leader) == frozenset("abc"))
        simulation.join(other.name, "")
        simulation.disks[other.name] = f"disk-{other.name}"
        simulation.joining.discard(other.name)
        stale = simulation.nodes[other.name] = simulation._new(other.name)
        term = leader.core.raft.term
        for _ in range(20):
            simulation.dial()
            simulation.run_calmly(0.1)
        refusal = leader.core.peer_set.introduce(stale.core.peer_set.card(leader.name))
        assert isinstance(refusal, PeerRejection) and refusal.why == "removed"
        assert "removed" in (stale.core.status(None).removed or ""), "and it knows"
        assert leader.core.raft.term == one.core.raft.term == term
        assert not stale.core.raft.is_leader


def test_two_of_three_that_lost_their_disks_form_no_cluster_of_their_own(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, (one, other)):
        commands(simulation, leader)
        last = leader.journal.last_index
        for node in (one, other):
            simulation.join(node.name, f"new-{node.name}")
        for _ in range(30):
            simulation.dial()
            simulation.run_calmly(0.1)
        assert not simulation.leaders()
        assert leader.journal.last_index >= last
        for node in (one, other):
            assert simulation.nodes[node.name].journal.last_index == 1
            assert simulation.nodes[node.name].core.raft.term == 0


def test_a_restart_restores_the_membership_from_the_log(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, (one, other)):
        node = add(simulation, leader, "d")
        until(simulation, lambda: voters(node) == frozenset("abcd"))
        carry_out(simulation, leader, lambda m: m.removing(other.name))
        until(simulation, lambda: one.core.peer_set.membership == node.core.peer_set.membership)
        expected = leader.core.peer_set.membership
        for name in (leader.name, one.name, "d"):
            simulation.restart(name)
        until(simulation, lambda: simulation.leaders(), 5.0)
        for name in (leader.name, one.name, "d"):
            assert simulation.nodes[name].core.peer_set.membership == expected
        commands(simulation, simulation.leaders()[0])


def test_a_node_rejoins_after_all_its_peers_were_replaced(tmp_path: Path) -> None:
    """It knows none of the current members, and they have a newer membership."""
    with calm(tmp_path) as (simulation, leader, (one, away)):
        for name in simulation.nodes:
            if name != away.name:
                cut(simulation, frozenset((away.name, name)))
        for new, old in (("d", one), ("e", leader)):
            (current,) = simulation.leaders()
            simulation.cut.add(frozenset((away.name, new)))
            add(simulation, current, new)
            until(simulation, partial(is_voter, current, new), 5.0)
            carry_out(simulation, current, partial(without, old.name))
            until(simulation, lambda old=old: simulation.leaders() and old not in simulation.leaders())
        for old in (one, leader):
            for name in simulation.nodes:
                if name != old.name:
                    simulation.cut.add(frozenset((old.name, name)))
                    simulation.link(frozenset((old.name, name)), False)
        simulation.cut -= {frozenset((away.name, new)) for new in "de"}
        until(simulation, lambda: voters(away) == {away.name, "d", "e"}, 5.0)
        (current,) = simulation.leaders()
        commands(simulation, current)
        until(simulation, lambda: away.machine.commands == current.machine.commands)
        assert set(away.core.transport.peers) == {"d", "e"}


def is_voter(node: SimNode, name: str) -> bool:
    return name in voters(node)


def without(name: str, membership: Membership) -> Membership:
    return membership.removing(name)


def test_the_leader_logs_what_a_member_reports(tmp_path: Path) -> None:
    with calm(tmp_path) as (simulation, leader, (_, other)):
        named = replace(member(simulation, other.name), host="node-x.example.com")
        peer = leader.core.peer_set.peers[other.name]
        assert peer.card is not None
        peer.card = replace(peer.card, member=replace(member(simulation, other.name), token_key="public"))
        simulation.run_calmly(0.5)
        assert leader.core.peer_set.membership.get(other.name).token_key == "public"
        # Peer info on plain connections has no key.
        named_now = leader.core.peer_set.membership.described([named]).get(other.name)
        assert named_now == replace(named, voter=True, token_key="public")
