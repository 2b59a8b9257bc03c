"""What `status` and `doctor` say about round trips, slow nodes, and a leader that does not respond here."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from node.host.status.cluster_status import MemberView, NodeView, Overview, PollResult, explain
from node.host.status.distances import round_trips, slowdowns

NAMES = ("n1", "n2", "n3")


def overview(leader="n1", far_ms=150.0, absent="", moved="", **facts):
    """Return the status of a cluster in which n3 is far from the other two. Every node reports the `facts`."""
    results = []
    for name in NAMES:
        trips_ms = {other: far_ms if "n3" in (name, other) else 0.4 for other in NAMES if other != name}
        members = tuple(
            MemberView(
                name=other,
                raft="",
                api_url="http://new" if other == moved else f"http://{other}",
                connected=True,
                round_trip_ms=trips_ms.get(other),
            )
            for other in NAMES
        )
        view = NodeView(
            cluster_id="test",
            node=name,
            role="leader" if name == leader else "follower",
            term=1,
            leader=leader,
            quorum_text="",
            can_commit=name == leader,
            commit_index=1,
            applied_index=1,
            state_hash="",
            members=members,
            election_min_ms=300,
            majority_round_trip_ms=min(trips_ms.values()),
            **facts,
        )
        node = SimpleNamespace(name=name, api_url=f"http://{name}")
        results.append(PollResult(node, None, "not running") if name == absent else PollResult(node, view))
    return Overview(tuple(results))


def test_a_far_follower_is_shown_without_a_warning():
    assert round_trips(overview()) == "round trips: n1–n2 0.4 ms, n1–n3 150 ms, n2–n3 150 ms"
    assert slowdowns(overview()) == []


def test_a_round_trip_that_is_too_long_names_the_setting_and_a_value():
    (warning,) = slowdowns(overview(far_ms=280.0))
    assert "n1 and n3, 280 ms, is too long for raft.election_min_ms = 300" in warning
    assert "set at least 500 on all nodes" in warning


def test_only_a_much_faster_leader_is_suggested():
    (warning,) = slowdowns(overview(leader="n3"))
    assert warning.endswith("in 0.4 ms, and n3 in 150 ms; run `qaexchange transfer n1`")
    assert slowdowns(overview(leader="n3", far_ms=5.0)) == []


@pytest.mark.parametrize(
    ("facts", "words"),
    [
        ({"usual_sync_ms": 700.0}, "n1: its latest disk syncs took at least 700 ms"),
        ({"loop_lag_ms": 900.0}, "n1: its consensus loop recently waited 900 ms"),
        ({"snapshot_running_s": 75.0}, "n1: has been writing a snapshot for 75 s"),
    ],
)
def test_a_slow_node_is_named(facts, words):
    assert slowdowns(overview(**facts))[0].startswith(words)


def test_a_leader_that_has_moved_is_not_called_missing():
    assert "follow n1 at http://new, but this cluster.toml lacks" in explain(overview(absent="n1", moved="n1"))


def test_a_leader_that_its_followers_cannot_reach_either_is_not_called_busy():
    assert "follow n1, but cannot reach its API either" in explain(overview(absent="n1", leaders_api_closed=True))


@pytest.mark.parametrize(
    ("voters", "reachable", "in_sync", "is_whole"),
    [(3, 3, 3, True), (3, 3, 2, False), (5, 5, 5, True), (5, 4, 4, False), (5, 5, 4, False)],
)
def test_a_cluster_is_whole_only_with_every_voter_in_sync(voters, reachable, in_sync, is_whole):
    leader = overview(reachable=reachable, in_sync=in_sync).results[0]
    members = [replace(leader.view.members[0], name=f"n{n}", voter=n <= voters) for n in range(1, 7)]
    view = replace(leader.view, members=tuple(members))
    others = [PollResult(leader.node, replace(view, node=one.name, role="follower")) for one in members[1:voters]]
    assert Overview((PollResult(leader.node, view), *others)).is_whole is is_whole
    assert not Overview((PollResult(leader.node, replace(view, can_commit=False)), *others)).is_whole
