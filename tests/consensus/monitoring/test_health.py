"""A leader with a slow disk hands over only to a faster majority, and health follows progress."""

from __future__ import annotations

from collections import Counter
from math import inf

import pytest

from api.context.monitoring.health import quorum_in_words
from chaos.sim.clock import virtual_time
from consensus.errors import ChangeRefused, ConsensusError, OutcomeUnknown, Overloaded
from consensus.monitoring.failing_writes import FailingWrites
from consensus.monitoring.health import RECOVERY_S
from consensus.ports import STALLED_S, RemoveMember
from tests.consensus.manual_cluster import Simulation

TURN_S = 0.02


class Cluster:
    """A manual cluster whose syncs take `sync_s` per node. With `shared`, they queue for one disk."""

    def __init__(self, root, names):
        self.simulation = Simulation(root, 1, names)
        self.simulation.run_calmly(1.0)
        self.nodes = self.simulation.nodes
        self.first = self.leader
        self.others = [node for node in self.nodes.values() if node is not self.first]
        self.term = self.first.core.raft.term
        self.sync_s = dict.fromkeys(names, 0.0)
        self.shared = False
        self.outcomes = []
        self._syncing = {}  # start times, in the order of the queue

    @property
    def leader(self):
        return max(self.simulation.leaders(), key=lambda node: node.core.raft.term)

    def status(self, node=None):
        return (node or self.leader).core.status(None)

    def write(self, timeout_s=2.0):
        try:
            self.leader.core.propose([b"x"], self.outcomes.append, timeout_s)
        except ConsensusError, ValueError:  # an election is running
            pass

    def acknowledged(self):
        return sum(isinstance(outcome, list) for outcome in self.outcomes)

    def run(self, seconds, *, writes=False):
        clock = self.simulation.clock
        for turn in range(round(seconds / TURN_S)):
            clock.seconds += TURN_S
            if writes and turn % 5 == 0:
                self.write()
            for name, node in self.nodes.items():
                node.step()
                if node.start_sync():
                    self._syncing[name] = clock.seconds
            self._finish_syncs(clock.seconds)
            self.simulation.collect()
            for source, target in list(self.simulation.queues):
                self.simulation.deliver(source, target, 1 << 30)

    def retry(self, seconds):
        """Write as one client with the default timeout does. Return the values that `can_commit` had meanwhile."""
        seen = set()
        for _ in range(round(seconds / 0.1)):
            if not self.leader.core.batch.waiting:
                self.write(1.5)
            self.run(0.1)
            seen.add(self.status().can_commit)
        return seen

    def _finish_syncs(self, now):
        for name, began in list(self._syncing.items())[: 1 if self.shared else None]:
            if now - began >= self.sync_s[name]:
                del self._syncing[name]
                self.nodes[name].finish_sync()
                if self.shared:
                    self._syncing = dict.fromkeys(self._syncing, now)

    def set_all(self, sync_s):
        self.sync_s = dict.fromkeys(self.sync_s, sync_s)

    def has_first_leader(self):
        return (self.leader, self.leader.core.raft.term) == (self.first, self.term)


@pytest.fixture
def cluster(tmp_path, request):
    with virtual_time():
        made = Cluster(tmp_path, getattr(request, "param", "abc"))
        yield made
        made.simulation.close()


@pytest.mark.parametrize("cluster", ["abc", "abcde"], indirect=True)
@pytest.mark.parametrize("sync_s", [inf, 2.0])
def test_a_leader_with_a_slow_disk_hands_over_and_rejoins(cluster, sync_s):
    sick = cluster.first
    cluster.sync_s[sick.name] = sync_s
    cluster.run(1.3, writes=True)
    assert cluster.leader is not sick and cluster.leader.core.raft.term == cluster.term + 1
    cluster.outcomes.clear()
    cluster.run(1.0, writes=True)
    assert cluster.acknowledged() == 10
    cluster.set_all(0.0)
    cluster.run(0.5)
    assert cluster.status().member_faults == {}
    assert len({node.machine.digest() for node in cluster.nodes.values()}) == 1


def test_one_command_is_enough_and_is_not_acknowledged_by_the_hung_leader(cluster):
    applied = cluster.status().commands_applied
    cluster.sync_s[cluster.first.name] = inf
    cluster.write()
    cluster.run(2.5)
    assert [type(outcome) for outcome in cluster.outcomes] == [OutcomeUnknown]
    assert [node.core.commands_applied - applied for node in (cluster.first, *cluster.others)] == [0, 1, 1]
    assert cluster.status().member_faults == {cluster.first.name: "unsynced"}


def test_a_short_hiccup_keeps_the_leader(cluster):
    cluster.sync_s[cluster.first.name] = inf
    cluster.run(0.7, writes=True)
    cluster.set_all(0.0)
    cluster.run(0.5)
    assert cluster.has_first_leader() and cluster.acknowledged() == 7


@pytest.mark.parametrize("cluster", ["abc", "abcde"], indirect=True)
def test_stalls_of_half_a_second_keep_the_leader_however_often_they_come(cluster):
    for _ in range(8):
        cluster.sync_s[cluster.first.name] = inf
        cluster.run(0.5, writes=True)
        cluster.set_all(0.0)
        cluster.run(0.06)
    assert cluster.has_first_leader() and cluster.acknowledged() == 40


@pytest.mark.parametrize(("sync_s", "handovers"), [(0.3, 0), (0.4, 1)])
def test_a_leader_whose_every_sync_is_slow_hands_over_if_two_syncs_exceed_the_wait(cluster, sync_s, handovers):
    cluster.sync_s[cluster.first.name] = sync_s
    cluster.run(4.0, writes=True)
    assert cluster.leader.core.raft.term == cluster.term + handovers


@pytest.mark.parametrize("others_sync_s", [0.4, 1.2])
def test_a_slow_leader_stays_unless_the_other_disks_are_much_faster(cluster, others_sync_s):
    cluster.set_all(others_sync_s)
    cluster.sync_s[cluster.first.name] = 1.2
    cluster.run(10.0, writes=True)
    assert cluster.has_first_leader() and cluster.acknowledged() > 0


def test_the_probes_do_not_delay_the_handover(cluster):
    cluster.sync_s[cluster.first.name] = inf
    cluster.run(0.9, writes=True)
    assert cluster.others[0].core.raft.term == cluster.term + 1


def test_the_leader_stays_if_the_other_disks_hang_too_after_the_first_probes(cluster):
    cluster.sync_s[cluster.first.name] = inf
    cluster.run(0.66, writes=True)
    cluster.set_all(inf)
    cluster.run(0.5)
    assert cluster.has_first_leader() and not cluster.first.core.transfers.running


@pytest.mark.parametrize(("cluster", "hung"), [("ab", 0), ("abc", 1), ("abcde", 2)], indirect=["cluster"])
def test_the_leader_stays_if_the_healthy_nodes_are_no_majority(cluster, hung):
    for node in (cluster.first, *cluster.others[:hung]):
        cluster.sync_s[node.name] = inf
    cluster.run(5.0, writes=True)
    assert cluster.has_first_leader() and cluster.acknowledged() == 0


def test_a_stall_of_all_disks_is_reported_and_ends_by_itself(cluster):
    cluster.set_all(inf)
    cluster.run(STALLED_S + 1.2, writes=True)
    status = cluster.status()
    assert not status.can_commit and status.in_sync == 0 and cluster.acknowledged() == 0
    assert status.stalled == "a log entry has waited 4 s to commit; not synced by a, b, c (a hung or slow disk?)"
    assert all(cluster.status(node).disk_stalled for node in cluster.nodes.values())
    cluster.set_all(0.0)
    cluster.run(0.5, writes=True)
    assert cluster.has_first_leader() and cluster.status().can_commit and cluster.acknowledged() >= 5


def test_the_leader_hands_over_if_only_the_other_disks_return(cluster):
    cluster.set_all(inf)
    cluster.run(5.0, writes=True)
    for node in cluster.others:
        cluster.sync_s[node.name] = 0.0
    cluster.run(2.5)
    assert cluster.leader is not cluster.first and cluster.status().can_commit


def test_nodes_that_queue_for_one_slow_disk_keep_their_leader(cluster):
    """The leader's turn comes last, so a majority has each entry two seconds before it."""
    cluster.nodes = {node.name: node for node in (*cluster.others, cluster.first)}
    cluster.shared = True
    cluster.set_all(2.0)
    terms = Counter()
    for _ in range(20):
        cluster.run(1.0, writes=True)
        terms.update(node.core.raft.term for node in cluster.nodes.values())
    assert terms.keys() == {cluster.term}


def test_a_paused_machine_is_neither_stalled_nor_a_reason_to_hand_over(cluster):
    cluster.sync_s[cluster.first.name] = inf
    cluster.run(0.2, writes=True)
    cluster.simulation.clock.seconds += 600
    for node in cluster.nodes.values():
        node.core.stalled(600)
    cluster.run(0.5)
    assert cluster.has_first_leader() and cluster.status().can_commit


def test_an_idle_cluster_is_healthy_and_logs_nothing(cluster):
    last_index = cluster.status().last_index
    cluster.run(2 * STALLED_S)
    status = cluster.status()
    assert (status.can_commit, status.in_sync, status.last_index) == (True, 3, last_index)


def test_a_follower_with_a_hung_disk_does_not_count_and_does_not_campaign(cluster):
    hung, healthy = cluster.others
    cluster.sync_s[hung.name] = inf
    cluster.run(STALLED_S + 0.5, writes=True)
    status = cluster.status()
    assert (status.can_commit, status.reachable, status.in_sync) == (True, 3, 2)
    assert status.member_faults == {hung.name: "unsynced"}
    with pytest.raises(ChangeRefused, match=f"only 1 in sync .* bring {hung.name} back first"):
        cluster.first.core.change_members(lambda now: now.changed_by(RemoveMember(healthy.name)), print, 1.0)
    hung.core.elections.deadline = 0.0
    hung.step()
    assert hung.core.elections._round is None


def test_a_very_slow_follower_does_not_count_between_its_syncs(cluster):
    slow = cluster.others[0]
    cluster.sync_s[slow.name] = 2.0
    cluster.run(STALLED_S + 0.5, writes=True)
    for _ in range(20):
        cluster.run(0.2, writes=True)
        assert cluster.status().member_faults == {slow.name: "unsynced"} and cluster.status(slow).disk_stalled


def test_a_dead_node_can_be_removed_while_another_is_very_slow(cluster):
    slow, dead = cluster.others
    cluster.sync_s[slow.name] = 2.0
    cluster.run(STALLED_S + 0.5, writes=True)
    transport = cluster.first.core.transport
    transport.link_changed(transport.peers[dead.name], outgoing=False)
    assert cluster.status().member_faults == {slow.name: "unsynced", dead.name: "unreachable"}
    changes = []
    cluster.first.core.change_members(lambda now: now.changed_by(RemoveMember(dead.name)), changes.append, 5.0)
    cluster.run(4.5)
    assert [{member.name for member in change.members} for change in changes] == [{cluster.first.name, slow.name}]


def test_a_follower_that_can_only_send_is_unreachable(cluster):
    name = cluster.others[0].name
    transport = cluster.first.core.transport
    transport.link_changed(transport.peers[name], outgoing=False)
    cluster.run(0.1)
    status = cluster.status()
    assert (status.reachable, status.in_sync, status.member_faults) == (2, 2, {name: "unreachable"})


def test_backpressure_is_a_stall_only_if_no_write_gets_through(cluster):
    health = cluster.first.core.health
    health.backpressure = lambda: Overloaded(9, 8, 50, "the history is behind")
    cluster.run(STALLED_S + 1, writes=True)  # as if it had relented between the samples
    assert cluster.status().can_commit and cluster.status().backpressure is None
    cluster.run(STALLED_S + 0.3)
    status = cluster.status()
    assert not status.can_commit
    assert status.stalled.startswith("it has rejected every write for 3 s: the history is behind")
    health.backpressure = lambda: None
    cluster.run(0.3)
    assert cluster.status().can_commit and not cluster.status().keeps_up
    cluster.simulation.clock.seconds += RECOVERY_S
    assert health.keeps_up()


@pytest.mark.parametrize("sync_s", [1.6, 2.0])
def test_a_leader_whose_writes_all_time_out_is_stalled_until_its_disks_recover(cluster, sync_s):
    cluster.leader.core.health._writes = FailingWrites(1.5)  # as on a node, probes have the writes' timeout
    cluster.set_all(sync_s)
    cluster.retry(5.0)
    assert cluster.retry(8.0) == {False} and cluster.acknowledged() == 0
    assert "not synced by a, b, c (a hung or slow disk?)" in cluster.status().stalled
    assert quorum_in_words(cluster.status()) == "2 of 3 needed, 3 reachable; cannot commit"
    for _ in range(50):  # a load balancer now sends it nothing
        cluster.run(0.2)
        assert not cluster.status().can_commit
    cluster.set_all(0.0)
    cluster.run(2.0)
    status = cluster.status()
    assert status.can_commit and status.keeps_up and cluster.has_first_leader()
    cluster.run(2.0)
    assert cluster.status().last_index == status.last_index


def test_one_lucky_write_does_not_end_a_stall(cluster):
    cluster.set_all(1.6)
    cluster.retry(5.0)
    cluster.write(10.0)
    assert cluster.retry(6.0) == {False} and cluster.acknowledged() == 1


def test_a_leader_that_acknowledges_some_writes_is_healthy(cluster):
    cluster.set_all(1.2)
    for _ in range(80):
        cluster.run(0.1, writes=True)
        assert cluster.status().can_commit
    assert 0 < cluster.acknowledged() < len(cluster.outcomes)


def test_rare_timeouts_on_an_idle_cluster_are_no_stall(cluster):
    for _ in range(2):
        cluster.set_all(1.6)
        cluster.write(1.5)
        cluster.run(1.8)
        assert cluster.status().can_commit
        cluster.first.core.health.discount_stall(-600)  # ten idle minutes pass
    assert [type(outcome) for outcome in cluster.outcomes] == 2 * [OutcomeUnknown]
