"""Whatever makes a leader leave, one handover reaches the best node."""

from contextlib import suppress
from itertools import combinations, product
from math import inf

import msgspec
import pytest

from consensus.errors import ConsensusError, Overloaded
from consensus.leadership.successors import Fault
from consensus.monitoring.round_trips import Report
from consensus.network import protocols

FAULTS = ("slow link", "full disk", "stalled history", "closed API", "hung disk")  # users lose more with each
TASKS = {"full disk": Fault.DISK_FULL, "stalled history": Fault.HISTORY_STALLED, "closed API": Fault.API_CLOSED}


def inject(cluster, name, fault):
    core = cluster.core(name)
    if fault == "slow link":
        cluster.move_away(name, 0.4)
    elif fault == "hung disk":
        cluster.processes[name].hung_until = inf
    elif fault == "full disk":
        core.successors.disk_room = lambda: "full"
    elif fault == "stalled history":
        core.health.backpressure = lambda: Overloaded(1, 1, 1)
    elif fault == "closed API":
        reached = dict.fromkeys(cluster.processes, True) | core.transport.reaches_api | {name: False}
        for other in cluster.processes:
            cluster.core(other).transport.reaches_api = reached
    else:
        core.transfer(None, lambda _: None, 1.0)


def run_tasks(cluster, faults, seconds):
    """Run the cluster, and hand over as the tasks of a node do, but without their pauses."""
    for _ in range(seconds):
        leader = cluster.leader()
        if leader is not None and faults.get(leader.node) in TASKS:
            core = cluster.core(leader.node)
            successors = core.successors.rank(TASKS[faults[leader.node]])
            if successors:
                with suppress(ConsensusError):
                    core.transfer(successors[0].name, lambda _: None, 2.0)
        cluster.run(1.0)


def ranking(cluster, milder_than=None, known=None):
    return [name for name, _ in cluster.core(cluster.first).successors.rank(milder_than, known)]


@pytest.mark.integration
@pytest.mark.parametrize(("own", "other"), list(product((*FAULTS, "shutdown"), FAULTS)))
def test_one_handover_reaches_a_well_node(start, own, other):
    # Of three nodes, the well one would be as far from a majority as two with slow links.
    cluster = start(nodes=5 if own == other == "slow link" else 3, heartbeat_ms=70)
    cluster.write_every_s = 0.5
    faulty, *well = cluster.others
    for name in well:  # without its fault, the other follower would be the better choice
        cluster.core(name).successors.disk_room = lambda: "low"
    inject(cluster, faulty, other)
    cluster.run(5.0)
    inject(cluster, cluster.first, own)
    run_tasks(cluster, {cluster.first: own, faulty: other}, 10 if "slow link" in (own, other) else 4)
    if own == other == "hung disk":  # no leader could commit
        assert cluster.leader().term == cluster.term
    else:
        assert cluster.leader().node in well
        assert cluster.leader().term == cluster.term + 1


@pytest.mark.integration
@pytest.mark.parametrize(("milder", "worse"), list(combinations(FAULTS[:-1], 2)))
def test_without_a_well_node_the_mildest_fault_leads_and_stays(start, milder, worse):
    cluster = start(heartbeat_ms=70)
    cluster.write_every_s = 0.5
    best = cluster.others[1]
    faults = dict.fromkeys(cluster.processes, worse) | {best: milder}
    for name, fault in faults.items():
        inject(cluster, name, fault)
    cluster.run(5.0)
    run_tasks(cluster, faults, 10)
    assert (cluster.leader().node, cluster.leader().term) == (best, cluster.term + 1)


def test_the_nearer_of_two_well_nodes_comes_first(start):
    cluster = start()
    far, near = cluster.others
    cluster.move_away(far, 0.1)
    cluster.run(5.0)
    assert ranking(cluster) == [near, far]


def test_a_firewall_between_all_apis_rules_out_nobody(start):
    cluster = start()
    for name in cluster.processes:
        inject(cluster, name, "closed API")
    cluster.run(1.0)
    assert sorted(ranking(cluster, Fault.DISK_LOW)) == cluster.others


def test_nodes_without_reports_are_judged_by_what_the_caller_knows(start):
    cluster = start()
    for name in cluster.processes:
        for peer in cluster.core(name).peer_set:
            peer.protocol = protocols.OLDEST
            peer.round_trip.report = None
    full, well = cluster.others
    assert ranking(cluster, Fault.DISK_FULL, {full: [Fault.DISK_FULL]}) == [well]


@pytest.mark.parametrize("added", [{}, {"faults": ["OF_A_LATER_RELEASE"]}])
def test_reports_of_other_releases_rule_out_nobody(start, added):
    cluster = start()
    fields = {"sent_at": 0, "echo": None, "round_trips_s": dict.fromkeys(cluster.processes, 0.001)}
    for peer in cluster.core(cluster.first).peer_set:
        peer.round_trip.report = msgspec.convert(fields | added, Report)
    assert sorted(ranking(cluster, Fault.DISK_LOW)) == cluster.others
