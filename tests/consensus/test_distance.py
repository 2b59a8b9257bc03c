"""Clusters whose nodes are far apart, on a virtual clock and with the shipped timeouts."""

from __future__ import annotations

from math import inf
from statistics import median

import pytest

from api.context.monitoring.health import member_fault, quorum_in_words
from chaos.sim import liveness
from chaos.sim.clock import virtual_time
from chaos.sim.world import Settings
from consensus.errors import NoQuorum, NotLeader, OutcomeUnknown, TransferRefused
from consensus.network import protocols
from consensus.ports import Member


@pytest.mark.integration
@pytest.mark.parametrize(("nodes", "seeds"), [(3, range(12)), (5, range(3))])
def test_commits_resume_whenever_they_should(nodes, seeds):
    with virtual_time():
        for seed in seeds:
            verdict = liveness.simulate(seed, Settings(nodes))
            assert verdict.violation is None, (seed, verdict.evidence)


@pytest.mark.parametrize("round_trip_s", [0.04, 0.1, 0.2])
def test_a_write_costs_one_round_trip_and_nothing_is_rejected(start, round_trip_s):
    cluster = start()
    cluster.spread(round_trip_s)
    cluster.measure(5.0)
    assert cluster.errors == []
    cluster.write_every_s = 0.002  # more than `entries_in_flight_max` and the admission window per round trip
    cluster.measure(1.0)
    assert cluster.errors == [] and cluster.leader().term == cluster.term
    assert round_trip_s < median(cluster.latencies_s) < 1.15 * round_trip_s + 0.005
    assert [round(peer.round_trip_ms, -1) for peer in cluster.leader().peers] == [round_trip_s * 1000] * 2


def test_reads_do_not_slow_the_writes(start):
    cluster = start()
    cluster.spread(0.2)
    cluster.run(4.5)

    def read():
        cluster.core(cluster.first).read(lambda _: None)
        cluster.timeline.after(0.05, read)

    read()
    cluster.write_every_s = 0.002
    cluster.measure(1.5)
    assert cluster.errors == []
    assert max(cluster.latencies_s) < 1.25 * 0.2


@pytest.mark.parametrize("disk_hangs", [False, True])
def test_nothing_is_shed_when_the_far_node_takes_the_place_of_the_near_one(start, disk_hangs):
    cluster = start()
    near, far = cluster.others
    cluster.move_away(far, 0.2)
    cluster.run(5.0)
    assert "can lose 1 more" in quorum_in_words(cluster.leader())
    cluster.write_every_s = 0.002
    if disk_hangs:
        cluster.processes[near].hung_until = inf
    else:
        cluster.processes[near].kill()
    cluster.measure(1.5)
    assert cluster.errors == [] and len(cluster.latencies_s) > 500


def test_a_read_beyond_the_lease_waits_for_a_majority(start):
    cluster = start()
    cluster.spread(0.2)
    cluster.run(1.0)
    core = cluster.core(cluster.first)
    served = []
    assert core.read_by_lease() is None
    core.read(served.append)
    cluster.run(0.19)
    assert served == []
    cluster.run(0.02)
    assert [type(index) for index in served] == [int]


def test_a_far_leader_that_is_cut_off_stops_logging_within_the_lease(start):
    cluster = start()
    cluster.spread(0.2)
    cluster.run(1.0)
    cluster.write_every_s = 0.01
    cluster.network.cut(*((name, cluster.first) for name in cluster.others))
    cluster.measure(0.1)
    last_index = cluster.leader().last_index
    cluster.run(0.4)
    assert cluster.leader().last_index == last_index
    cluster.run(0.3)
    assert {OutcomeUnknown, NoQuorum} <= set(map(type, cluster.errors)) <= {OutcomeUnknown, NoQuorum, NotLeader}
    assert cluster.core(cluster.first).batch.waiting == 0


@pytest.mark.parametrize("seed", range(5))
def test_a_killed_leader_is_replaced_in_one_election(start, seed):
    cluster = start(seed=seed)
    cluster.spread(0.2)
    cluster.run(4.5)
    cluster.processes[cluster.first].kill()
    cluster.await_commits(1.5, "nothing committed")
    assert cluster.leader().term == cluster.term + 1


@pytest.mark.parametrize("round_trip_s", [0.4, 1.0, 5.0])
def test_a_leader_on_a_link_slower_than_the_timeout_gives_way(start, round_trip_s):
    cluster = start()
    for step in range(1, 21):  # gradually, so that no follower misses a heartbeat
        cluster.move_away(cluster.first, round_trip_s * step / 20)
        cluster.run(0.1)
    cluster.run(8.0)
    cluster.measure(1.0)
    assert cluster.leader().node != cluster.first
    assert median(cluster.latencies_s) < 0.01


@pytest.mark.parametrize("seed", range(2, 4))
def test_a_node_that_is_too_far_to_lead_does_not_put_off_the_election(start, seed):
    cluster = start(seed=seed)
    for step in range(1, 41):
        cluster.move_away(cluster.first, 3.0 * step / 40)
        cluster.run(0.1)
    cluster.await_commits(4.0, "nothing committed")
    assert cluster.leader().node != cluster.first


@pytest.mark.parametrize("hung", [0, 1])
def test_a_far_leader_does_not_hand_over_to_a_node_whose_disk_hangs(start, hung):
    cluster = start()
    cluster.processes[cluster.others[hung]].hung_until = inf
    cluster.write_every_s = 0.5
    for step in range(1, 21):
        cluster.move_away(cluster.first, 0.4 * step / 20)
        cluster.run(0.1)
    cluster.measure(12.0)
    assert cluster.leader().node == cluster.others[1 - hung]
    assert max(cluster.latencies_s) < 1.0


def test_a_leader_stays_and_commits_if_all_links_are_equally_slow(start):
    cluster = start()
    cluster.spread(0.2)
    cluster.run(1.0)
    cluster.spread(0.4)
    cluster.run(1.0)
    cluster.measure(8.0)
    status = cluster.leader()
    assert cluster.errors == [] and status.term == cluster.term and status.can_commit
    assert "can lose 0 more" in quorum_in_words(status)
    assert "raft.election_min_ms (300)" in member_fault(status, Member(cluster.others[0], "", 0, ""))


@pytest.mark.parametrize("is_cut", [True, False], ids=["cut", "slow"])
def test_followers_that_could_not_elect_each_other_are_not_both_counted(start, is_cut):
    cluster = start()
    first, second = cluster.others
    if is_cut:
        cluster.network.cut((first, second))
    else:
        cluster.set_round_trip(first, second, 1.0)
    cluster.run(7.0)
    status = cluster.leader()
    assert quorum_in_words(status) == "2 of 3 needed, 3 reachable; can lose 0 more"
    assert f"has no link to {first}" in member_fault(status, Member(second, "", 0, ""))
    cluster.network.heal()
    cluster.spread(0.001)
    cluster.run(2.0)
    assert cluster.leader().member_faults == {}


def test_a_leader_with_a_hung_disk_and_one_link_steps_down(start):
    cluster = start()
    cluster.processes[cluster.first].hung_until = inf
    cluster.network.cut((cluster.first, cluster.others[0]))
    cluster.await_commits(5.0, "nothing committed")


def test_slow_disks_do_not_outlast_every_election(start):
    cluster = start()
    for process in cluster.processes.values():
        process.sync_s = 0.7
    cluster.processes[cluster.first].kill()
    cluster.await_commits(8.0, "nothing committed")


def test_the_term_stays_while_the_only_other_voter_cannot_sync(start):
    cluster = start()
    hung, healthy = cluster.others
    cluster.processes[hung].hung_until = inf
    cluster.run(1.0)
    cluster.processes[cluster.first].kill()
    cluster.run(20.0)
    assert cluster.core(healthy).raft.term <= cluster.term + 2
    cluster.processes[hung].hung_until = 0.0
    cluster.await_commits(2.0, "nothing committed")


def test_a_busy_leader_hands_over_to_a_far_node_without_an_unknown_outcome(start):
    cluster = start()
    far = cluster.others[0]
    cluster.move_away(far, 0.2)
    cluster.run(4.5)
    cluster.write_every_s = 0.002
    cluster.measure(0.5)
    outcomes = []
    cluster.core(cluster.first).transfer(far, outcomes.append, 0.3)
    cluster.run(1.0)
    assert outcomes == [far]
    assert OutcomeUnknown not in map(type, cluster.errors)


def test_a_transfer_keeps_its_audit_record_when_no_more_entries_may_be_in_flight(start):
    cluster = start(entries_in_flight_max=1)
    cluster.spread(0.2)
    cluster.run(4.5)
    core = cluster.core(cluster.first)
    while not core.batch.in_flight:
        cluster.run(0.01)
    outcomes = []
    core.propose([b"audit record"], lambda _: None, 2.0)
    core.transfer(cluster.others[0], outcomes.append, 2.0)
    cluster.run(2.0)
    assert outcomes == [cluster.others[0]]
    assert any(b"audit record" in entry.commands for entry in cluster.checks.applied.values())


def test_a_leader_keeps_its_office_while_its_only_follower_gets_a_snapshot(start):
    cluster = start(snapshot_entries=10, log_entries_kept=0, log_entries_max=5)
    near, far = cluster.others
    cluster.move_away(far, 0.2)
    cluster.processes[far].kill()
    cluster.run(6.0)
    cluster.processes[far].sync_s = 0.1
    cluster.processes[far].start()
    cluster.run(0.7)
    cluster.processes[near].kill()
    while not cluster.processes[far].installs:
        assert cluster.leader().term == cluster.term
        cluster.run(0.05)
    cluster.await_commits(5.0, "nothing committed")


def test_a_follower_passes_a_transfer_on_with_its_command(start):
    cluster = start()
    asker, target = cluster.others
    for refused in (cluster.first, "n9"):
        with pytest.raises(TransferRefused, match=refused):
            cluster.core(asker).ask_leader_to_transfer(refused, b"refused")
    cluster.core(asker).ask_leader_to_transfer(target, b"audit record")
    cluster.run(0.5)
    assert cluster.leader().node == target
    commands = [command for entry in cluster.checks.applied.values() for command in entry.commands]
    assert (commands.count(b"audit record"), commands.count(b"refused")) == (1, 0)


def test_links_of_the_first_protocol_carry_no_reports_and_still_commit(start):
    cluster = start()
    for name in cluster.processes:
        for peer in cluster.core(name).peer_set:
            peer.protocol = protocols.OLDEST
            peer.round_trip.report = None
    cluster.spread(0.2)
    cluster.measure(5.0)
    assert cluster.errors == [] and "can lose 1 more" in quorum_in_words(cluster.leader())
    assert [peer.round_trip.report for peer in cluster.core(cluster.first).peer_set] == [None, None]
    with pytest.raises(NotLeader):
        cluster.core(cluster.others[0]).ask_leader_to_transfer(None, b"")
    cluster.processes[cluster.first].kill()
    cluster.await_commits(10.0, "nothing committed")


@pytest.mark.parametrize("lost", range(3))
def test_five_nodes_in_three_sites_survive_the_loss_of_any_site(start, lost):
    cluster = start(nodes=5)
    names = [cluster.first, *cluster.others]
    sites = (names[:2], names[2:4], names[4:])
    cluster.spread(0.06)
    for pair in sites[:2]:
        cluster.set_round_trip(*pair, 0.001)
    cluster.measure(2.0)
    assert 0.06 < median(cluster.latencies_s) < 0.08
    for name in sites[lost]:
        cluster.processes[name].power_off(None)
    cluster.await_commits(2.0, "nothing committed")
