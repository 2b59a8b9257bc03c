"""A follower catches up over a link that carries 50 kB/s and twice the log's growth, and causes no election."""

from functools import partial
from math import inf

import pytest

from chaos.sim import liveness
from chaos.sim.clock import snapshot_chunks
from chaos.sim.network import Conditions
from chaos.sim.sites import WRITE_TIMEOUT_S
from chaos.sim.world import Settings
from consensus.ports import Changed
from consensus.snapshotting.snapshot_sender import CHUNK_BYTES, REPEAT_S

pytestmark = pytest.mark.integration

RATE = 50_000
BACKLOG = 300_000
# The log grows at half the rate, and a quarter of the rate may go unused.
CATCH_UP_S = BACKLOG / (0.75 * RATE - RATE / 2)
SHORT_LOG = {"snapshot_entries": 20, "log_entries_kept": 0}


@pytest.fixture(autouse=True)
def real_chunks(start):
    with snapshot_chunks():
        yield


def return_behind(cluster, entry_bytes, round_trip_s, backlog=BACKLOG, rate=RATE):
    """Restart a follower that has missed `backlog` bytes, behind a thin link. Return its process."""
    far = cluster.processes[cluster.others[0]]
    far.kill()
    cluster.write_bytes = entry_bytes
    cluster.write_every_s = 0.02
    goal = cluster.leader().last_index + backlog // entry_bytes
    while cluster.leader().last_index < goal:
        cluster.run(0.02)
    cluster.write_bytes = 2_500
    cluster.write_every_s = 0.1
    cluster.move_away(far.name, round_trip_s, rate)
    far.start()
    return far


def await_catch_up(cluster, far, within_s):
    deadline = cluster.elapsed_s + within_s
    while far.node is None or far.node.core.applied_index < cluster.leader().commit_index - 5:
        assert cluster.elapsed_s < deadline
        cluster.run(0.1)


@pytest.mark.parametrize("round_trip_s", [0.001, 0.2])
@pytest.mark.parametrize("by_snapshot", [False, True])
def test_a_follower_catches_up_while_the_log_grows(start, by_snapshot, round_trip_s):
    cluster = start(**SHORT_LOG if by_snapshot else {})
    far = return_behind(cluster, 2_500, round_trip_s, BACKLOG // 2 if by_snapshot else BACKLOG)  # snapshots are in hex
    cluster.measure(2.0)
    for _ in range(30):
        cluster.run(0.1)
        assert far.node.core.status(None).leader == cluster.first
    await_catch_up(cluster, far, CATCH_UP_S)
    assert far.installs == by_snapshot
    assert cluster.errors == [] and cluster.leader().term == cluster.term


@pytest.mark.parametrize(("nodes", "entry_bytes"), [(3, 2_500), (3, 60_000), (5, 2_500)])
def test_the_leader_stays_while_the_majority_waits_for_a_follower(start, nodes, entry_bytes):
    cluster = start(nodes=nodes)
    return_behind(cluster, entry_bytes, 0.05)
    cluster.run(0.5)
    for name in cluster.others[1 : 1 + nodes // 2]:
        cluster.processes[name].kill()
    queued = WRITE_TIMEOUT_S * RATE / 2  # these commands go first
    cluster.await_commits((BACKLOG + queued) / (0.75 * RATE), "nothing committed")
    assert cluster.leader().term == cluster.term


def test_a_slow_disk_on_the_follower_leaves_the_link_busy(start):
    cluster = start()
    far = return_behind(cluster, 2_500, 0.2)
    far.sync_s = 0.15
    goal = cluster.leader().last_index
    cluster.run(BACKLOG / (0.75 * RATE) + 2)
    assert far.node.journal.last_index >= goal


def test_the_largest_entries_get_through(start):
    cluster = start()
    far = return_behind(cluster, 250_000, 0.05)
    await_catch_up(cluster, far, CATCH_UP_S)
    assert cluster.leader().term == cluster.term


@pytest.mark.parametrize(("round_trip_s", "within_s"), [(0.001, 0.5), (0.1, 2.5)])
def test_the_window_opens_on_a_wide_link(start, round_trip_s, within_s):
    cluster = start()
    far = return_behind(cluster, 50_000, round_trip_s, backlog=5_000_000, rate=10**8)
    await_catch_up(cluster, far, within_s)


def test_a_snapshot_from_a_slow_disk_is_read_in_large_chunks(start):
    cluster = start(**SHORT_LOG)
    far = return_behind(cluster, 2_500, 0.001, rate=10**8)
    cluster.processes[cluster.first].sync_s = 0.05
    await_catch_up(cluster, far, 2.0)
    assert far.installs == 1


@pytest.mark.parametrize("backlog", [CHUNK_BYTES // 3, CHUNK_BYTES], ids=["one chunk", "several chunks"])
@pytest.mark.parametrize("slow_nodes", [["leader"], ["leader", "follower"]], ids=" and ".join)
def test_a_snapshot_arrives_although_each_disk_job_takes_seconds(start, monkeypatch, slow_nodes, backlog):
    cluster = start(**SHORT_LOG)
    far = return_behind(cluster, 2_500, 0.001, backlog)
    cluster.write_every_s = 600  # no newer snapshot replaces this one
    processes = {"leader": cluster.processes[cluster.first], "follower": far}
    job_s = {"leader": 2 * REPEAT_S, "follower": 1.25 * REPEAT_S}

    def start_slow_job(process, seconds):
        if process.node.start_job():
            process._on_disk(seconds, partial(process._job_done, process.run))

    for role in slow_nodes:
        monkeypatch.setattr(processes[role], "_start_job", partial(start_slow_job, processes[role], job_s[role]))
    await_catch_up(cluster, far, 60)
    assert far.installs == 1
    assert cluster.leader().term == cluster.term


def test_a_leader_with_poor_links_to_a_minority_lets_its_majority_catch_up(start):
    cluster = start(nodes=5)
    return_behind(cluster, 2_500, 0.05)
    cluster.write_bytes = 0
    for name in cluster.others[2:]:
        cluster.set_round_trip(cluster.first, name, 0.4)
        cluster.processes[name].hung_until = inf
    cluster.await_commits(BACKLOG / (0.75 * RATE) + 1, "nothing committed")
    assert cluster.leader().term == cluster.term


def test_a_slow_disk_on_the_follower_does_not_excuse_the_leaders_poor_link(start):
    cluster = start()
    far = return_behind(cluster, 2_500, 0.4, backlog=3 * BACKLOG)
    cluster.set_round_trip(far.name, cluster.others[1], 0.001)
    far.sync_s = 3.5
    cluster.run(6.0)
    cluster.processes[cluster.first].hung_until = inf
    cluster.run(0.5)
    cluster.await_commits(25.0, "nothing committed")


@pytest.mark.parametrize("seed", [6, 9])
def test_a_slow_disk_does_not_excuse_a_follower_that_stops_answering(start, seed):
    cluster = start(seed=seed)
    cluster.write_bytes = 2_500
    slow = cluster.processes[cluster.others[0]]
    slow.sync_s = 3.5
    cluster.run(6.0)
    # The link is thin in one direction only, so the follower's reports keep the round trip low.
    cluster.network.routes[cluster.first, slow.name] = Conditions(0.005, bytes_per_s=500)
    cluster.processes[cluster.first].hung_until = inf
    cluster.run(0.5)
    cluster.await_commits(20.0, "nothing committed")


def test_a_member_can_be_removed_while_it_gets_a_snapshot(start):
    cluster = start(**SHORT_LOG)
    far = return_behind(cluster, 50_000, 0.001, backlog=2_000_000, rate=inf)
    leader = cluster.core(cluster.first)
    peer = leader.transport.peers[far.name]
    cluster.processes[cluster.others[1]].sync_s = 0.1  # the link stays open until the removal commits
    deadline = cluster.elapsed_s + 5
    while not (leader.sending.occupies(peer) and peer.window.limit > CHUNK_BYTES):
        assert cluster.elapsed_s < deadline
        cluster.run(0.001)
    outcomes = []
    leader.change_members(lambda members: members.removing(far.name), outcomes.append, 5.0)
    cluster.run(2.0)
    assert [type(outcome) for outcome in outcomes] == [Changed]
    assert cluster.leader().term == cluster.term


@pytest.mark.parametrize(
    "seed", [184, 170776, 180239], ids=["queued heartbeats", "a snapshot from a slow disk", "a hung and a slow disk"]
)
def test_commits_resume_in_random_runs_that_used_to_stall(seed):
    verdict = liveness.simulate(seed, Settings(3))
    assert verdict.faults["too little bandwidth"]
    assert verdict.violation is None, verdict.evidence


@pytest.mark.parametrize("nodes", [3, 5])
@pytest.mark.parametrize("rate", [500, 800])
def test_queued_heartbeats_of_a_former_leader_do_not_hold_up_the_election(start, nodes, rate):
    cluster = start(nodes=nodes)
    cluster.move_away(cluster.first, 0.05, rate)
    deadline = cluster.elapsed_s + 6
    while cluster.core(cluster.first).raft.is_leader:
        assert cluster.elapsed_s < deadline
        cluster.run(0.1)
    cluster.await_commits(2.5, "nothing committed")


@pytest.mark.parametrize("round_trip_s", [0.001, 0.2])
def test_a_former_leader_keeps_its_good_links(start, round_trip_s):
    cluster = start()
    cluster.spread(round_trip_s)
    cluster.run(1.0)
    former = cluster.core(cluster.first)
    cluster.processes[cluster.first].post(former.raft.step_down)
    for _ in range(100):
        cluster.run(0.02)
        assert all(peer.outgoing for peer in former.peer_set)
    assert cluster.leader().term > cluster.term
