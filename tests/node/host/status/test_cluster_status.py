"""Deriving and displaying the cluster's status from the nodes' reports."""

from __future__ import annotations

from io import StringIO
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace
from rich.console import Console

from api.context.monitoring import problems
from node.cli.console.cluster_table import cluster_table, live_panel, plain_line, status_panel
from node.cli.operations.up import PlainScreen
from node.host.config.loader import Address, NodeConfig
from node.host.status.cluster_status import (
    INDEXES_REMEMBERED_MAX,
    DivergenceDetector,
    HashMismatch,
    MemberView,
    NodeView,
    Overview,
    PollResult,
    _result,
    explain,
    releases,
)
from qaexchange.output_queue import OUTPUT

NODES = [
    NodeConfig(name=f"n{i}", raft=Address(f"127.0.0.1:710{i}"), api=Address(f"127.0.0.1:810{i}")) for i in (1, 2, 3)
]


def view(name: str, **changes: Any) -> NodeView:
    values: dict[str, Any] = {
        "cluster_id": "t",
        "node": name,
        "role": "follower",
        "term": 3,
        "leader": "n1",
        "quorum_text": "2 of 3 needed; can lose 1 more",
        "can_commit": False,
        "commit_index": 10,
        "applied_index": 10,
        "state_hash": "ab" * 32,
    }
    return NodeView(**{**values, **changes})


def overview(*views: NodeView | str) -> Overview:
    """Build an overview of n1, n2 and n3. A string stands for a node's polling error."""
    sightings = tuple(
        PollResult(node, None, one) if isinstance(one, str) else PollResult(node, one)
        for node, one in zip(NODES, views, strict=True)
    )
    return Overview(sightings, DivergenceDetector().observe(one for one in views if not isinstance(one, str)))


LEADER = view("n1", role="leader", can_commit=True, orders_per_second=1234.56, commit_p50_ms=2.25, commit_p99_ms=9.0)


def shown(renderable: object, width: int = 80) -> list[str]:
    console = Console(width=width, no_color=True, record=True, file=None, force_terminal=False)
    with console.capture() as captured:
        console.print(renderable)
    return [line.rstrip() for line in captured.get().splitlines()]


def test_non_member_node_is_not_reported_as_a_problem():
    named = tuple(MemberView(name=name, raft="", api_url="", connected=True) for name in ("n1", "n2"))
    lines = shown(status_panel(overview(msgspec.structs.replace(LEADER, members=named), view("n2"), "not running")))
    assert any("n3    not a member" in line for line in lines) and "not running" not in "".join(lines)


def test_a_cluster_with_an_expired_peer_certificate_is_not_called_in_sync():
    members = tuple(MemberView(name=node.name, raft="", api_url="", connected=True) for node in NODES)
    leader = replace(LEADER, members=members, in_sync=3)
    assert overview(leader, view("n2"), view("n3", certificate_days_left=0)).is_whole
    assert not overview(leader, view("n2"), view("n3", certificate_days_left=-1)).is_whole


REPLAYING = {"caught_up": False, "processed_index": 4, "durable_index": 10}


@pytest.mark.parametrize(
    ("status", "answer", "is_starting"),
    [
        (200, {"data": view("n3", **REPLAYING)}, True),
        (503, {"error": {"code": 9005, "details": {"starting": True}}}, True),
        (200, {"data": view("n3", processed_index=9, durable_index=10)}, False),  # it caught up earlier
        (200, {"data": view("n3", caught_up=False, processed_index=9, durable_index=9)}, False),  # a slow disk
        (503, {"error": {"code": 9005, "message": "n3 is starting", "details": {}}}, False),
    ],
)
def test_a_voter_is_in_sync_only_once_it_has_replayed_its_log(status, answer, is_starting):
    members = tuple(MemberView(name=node.name, raft="", api_url="", connected=True) for node in NODES)
    others = overview(replace(LEADER, members=members, in_sync=3), view("n2"), "").results[:2]
    third = _result(SimpleNamespace(id="t"), NODES[2], status, msgspec.json.encode(answer), "")
    lines = shown(status_panel(Overview((*others, third))))
    assert ("every voter is in sync" in lines) is (status == 200 and not is_starting)
    assert ("still catching up after a start: n3" in lines) is is_starting


@pytest.mark.parametrize(
    "third",
    [["not running"], ["no answer within 1 s"], [view("n3", leader=None)], [view("n3", term=2)], []],
    ids=["down", "silent", "without a leader", "in an older term", "not in cluster.toml"],
)
def test_the_leader_cannot_vouch_for_a_voter(third):
    members = tuple(MemberView(name=node.name, raft="", api_url="", connected=True) for node in NODES)
    results = overview(replace(LEADER, members=members, in_sync=3), view("n2"), *(third or [""])).results
    lines = shown(status_panel(Overview(results[: 2 + len(third)])))
    assert "every voter is in sync" not in lines
    assert any(line.startswith("not confirmed by n3") for line in lines)


def test_a_learner_that_is_still_starting_does_not_delay_the_voters():
    members = tuple(
        MemberView(name=node.name, raft="", api_url="", connected=True, voter=node.name != "n3") for node in NODES
    )
    leader = replace(LEADER, members=members, membership_version=2, in_sync=2)
    assert overview(leader, view("n2"), view("n3", **REPLAYING)).is_whole


def test_cluster_can_commit_if_its_leader_can():
    assert overview(LEADER, view("n2"), "not running").can_commit
    assert explain(overview(LEADER, view("n2"), view("n3"))) == "n1 leads term 3; 2 of 3 needed; can lose 1 more"


def test_lagging_member_is_named():
    lags = (*problems.member_lags("n2", "n1", 9), *problems.member_lags("n3", "n1", 7_000))
    line = plain_line(overview(replace(LEADER, problems=lags), view("n2"), view("n3")), "now", [])
    assert "n3: is 7,000 log entries behind n1; it is catching up, or" in line and "n2: is " not in line


def member(name, **changes):
    return MemberView(name=name, raft="", api_url="", connected=True, heard_ms=1, **changes)


def test_a_voter_that_does_not_count_is_named_once():
    members = (member("n1"), member("n2", fault="has not synced"), member("n3", fault="has not synced"))
    leader = msgspec.structs.replace(LEADER, members=members, in_sync=1)
    hangs = tuple(problems.report("disk_stalled", "its disk hangs", "n3"))
    line = plain_line(overview(leader, view("n2"), view("n3", stalls=("its disk hangs",), problems=hangs)), "now", [])
    assert "n2: has not synced" in line and "n3: its disk hangs" in line and "n3: has not" not in line


def test_a_stalled_leader_gives_the_cause_and_one_that_sheds_is_healthy():
    text = "2 of 3 needed, 3 reachable; cannot commit, needs 2 more"
    stalled = view("n1", role="leader", reachable=3, quorum_text=text, hindrances=("an entry has waited",))
    assert explain(overview(stalled, view("n2"), "x")) == "cannot commit: n1 leads term 3, but an entry has waited"
    assert overview(view("n1", role="leader", sheds=True), view("n2"), "x").can_commit


def test_without_a_leader_the_members_are_counted_and_not_the_configured_nodes():
    survivor = view("n2", leader=None, membership_version=4, members=(member("n2"), member("n3")))
    removed = view("n1", leader=None, membership_version=1, members=(member("n1"), member("n2"), member("n3")))
    seen = overview(removed, survivor, "not running")
    assert explain(seen) == "cannot commit: 1 of 2 nodes answer, 2 needed"
    assert seen.non_members == {"n1"}


def test_deposed_leader_is_ignored():
    seen = overview(LEADER, view("n2", role="leader", term=4, can_commit=False), view("n3", term=4))
    assert seen.leader is not None
    assert seen.leader.node == "n2"
    assert not seen.can_commit


def test_explanation_includes_the_quorum_counts():
    assert explain(overview("x", "x", view("n3"))) == "cannot commit: 1 of 3 nodes answer, 2 needed"
    assert (
        explain(overview(view("n1"), view("n2"), "x")) == "cannot commit: no leader yet; 2 of 3 nodes answer, 2 needed"
    )
    alone = view("n1", role="leader", quorum_text="1 of 3 members reachable, 2 needed")
    assert explain(overview(alone, view("n2"), "x")).startswith("cannot commit: n1 leads term 3, but 1 of 3 members")


def test_a_leader_that_is_too_busy_to_answer_is_not_called_down():
    followers = view("n2", leader="n1"), view("n3", leader="n1")
    busy = overview("no answer within 1 s", *followers)
    assert explain(busy).startswith("the other nodes follow n1, which may be too busy to answer")
    assert ["n1", "no", "answer"] in [line.split()[:3] for line in shown(cluster_table(busy))]
    assert explain(overview("no answer within 1 s", followers[0], "not running")) == explain(busy)
    assert explain(overview("not running", *followers)).startswith("cannot commit: no leader yet")


def test_a_far_follower_that_answers_late_is_not_called_down():
    def role_of_n3(problem, connected):
        member = MemberView(name="n3", raft="", api_url="", connected=connected)
        leader = view("n1", role="leader", members=(member,))
        lines = shown(cluster_table(overview(leader, "not running", problem)))
        return next(line.split()[1] for line in lines if line.split()[:1] == ["n3"])

    assert role_of_n3("no answer within 1 s", connected=True) == "no"
    assert role_of_n3("no answer within 1 s", connected=False) == "down"
    assert role_of_n3("not running", connected=True) == "down"


def test_hashes_are_compared_only_at_the_same_index():
    other = view("n2", state_hash="cd" * 32)
    assert overview(LEADER, other, "x").disagreements == (HashMismatch(10, (("n1", "ab" * 32), ("n2", "cd" * 32))),)
    assert overview(LEADER, view("n2", state_hash="cd" * 32, applied_index=9), "x").disagreements == ()


def test_divergence_is_detected_across_polls():
    witness = DivergenceDetector()
    assert witness.observe([view("n1", applied_index=5)]) == ()
    assert witness.observe([view("n1", applied_index=6)]) == ()
    (found,) = witness.observe([view("n2", applied_index=5, state_hash="cd" * 32)])
    assert found.index == 5
    assert str(found) == "state hashes differ at index 5: n1 has abababababab, n2 has cdcdcdcdcdcd"


def test_divergence_detector_evicts_the_oldest_indexes():
    witness = DivergenceDetector()
    for index in range(INDEXES_REMEMBERED_MAX + 1):
        witness.observe([view("n1", applied_index=index)])
    assert witness.observe([view("n2", applied_index=0, state_hash="cd" * 32)]) == ()
    assert witness.observe([view("n2", applied_index=2, state_hash="cd" * 32)]) != ()


def test_the_table_shows_every_node_in_80_columns():
    lines = shown(status_panel(overview(LEADER, view("n2", commit_index=1_234_567, applied_index=1_234_567), "x")))
    assert any(
        line.split() == ["n1", "leader", "3", "10", "10", "abababababab", "1,234.6", "2.2/9.0"] for line in lines
    )
    assert any(line.split()[:5] == ["n2", "follower", "3", "1234567", "1234567"] for line in lines)
    assert any(line.split()[:3] == ["n3", "down", "–"] for line in lines)
    assert "n3 (http://127.0.0.1:8103): x" in lines
    assert not any("…" in line for line in lines)


def test_dead_node_is_shown_with_its_restart_command():
    dead = {"n2": "n2 ended with signal SIGKILL; bring it back from another terminal: qaexchange serve --node n2"}
    lines = shown(live_panel(overview(LEADER, "not running", view("n3")), dead, ["[not markup] below"]), width=120)
    assert dead["n2"] in lines
    assert not any("(http://127.0.0.1:8102)" in line for line in lines)
    assert lines[-1] == "[not markup] below"


def test_an_outage_leaves_out_the_releases_and_an_idle_node_is_not_behind():
    idle = replace(LEADER, commit_index=12, processed_index=12)
    healthy, outage = overview(idle, view("n2"), view("n3")), overview(view("n1"), "not running", "not running")
    lines = shown(live_panel(healthy, {}, []), width=200)
    assert any(line.split()[:5] == ["n1", "leader", "3", "12", "12"] for line in lines)
    assert releases(healthy) in lines
    assert shown(live_panel(outage, {}, []), width=200)[-1].startswith("cannot commit")


def test_plain_output_is_one_complete_line():
    line = plain_line(overview(LEADER, view("n2", state_hash="cd" * 32), "not running"), "18:46:03Z", ["4 traders"])
    assert line == (
        "18:46:03Z n1 leader term=3 commit=10 applied=10 hash=abababababab orders/s=1,234.6 commit_ms=2.2/9.0; "
        "n2 follower term=3 commit=10 applied=10 hash=cdcdcdcdcdcd; n3 down (not running); "
        "ALARM: state hashes differ at index 10: n1 has abababababab, n2 has cdcdcdcdcdcd; 4 traders"
    )


def test_piped_output_shows_only_changes():
    output = StringIO()
    screen = PlainScreen(Console(file=output, width=200), changes_only=True)
    for count, third in enumerate([view("n3")] * 3 + ["not running"] * 3 + [view("n3")] * 3):
        leader = replace(LEADER, commit_index=10 + count)
        screen.show(overview(leader, view("n2"), third), {}, [f"{count * 500:,} acknowledged"])
    OUTPUT.flush()
    assert ["n3 down" in line for line in output.getvalue().splitlines()] == [False, True, False]


def test_piped_output_ends_with_the_address():
    output = StringIO()
    screen = PlainScreen(Console(file=output, width=200), changes_only=True)
    screen.address = "http://127.0.0.1:8100"
    screen.show(overview(LEADER, view("n2"), view("n3")), {}, [])
    OUTPUT.flush()
    assert "; Open http://127.0.0.1:8100 in a browser" in output.getvalue()


def test_up_shows_each_step_of_compiling():
    output = StringIO()
    screen = PlainScreen(Console(file=output, width=200))
    steps = [[view(name, compiled=False, interpreted_because=why) for name in ("n1", "n2", "n3")] for why in "AB"]
    for views in (steps[0], steps[0], [*steps[0][:2], "not running"], steps[1]):
        screen.show(overview(*views), {}, [])
    OUTPUT.flush()
    expected = [f"n1, n2, n3: the exchange runs interpreted: {why}" for why in "AB"]
    assert [line for line in output.getvalue().splitlines() if "interpreted" in line] == expected
    assert expected[1] in shown(live_panel(overview(*steps[1]), {}, []))


def test_a_problem_of_the_whole_exchange_is_shown_once():
    ends = "SHFE.01: the last known holiday is 2026-10-07"
    told = replace(LEADER, problems=tuple(problems.report("calendar_ends", ends)))
    line = plain_line(overview(told, view("n2"), view("n3")), "now", [])
    assert line.count(ends) == 1


def test_expiring_certificate_is_shown_with_the_renewal_command():
    def said(days: int | None) -> str:
        expires = tuple(problems.peer_certificate("n2", days, 30))
        return plain_line(overview(LEADER, view("n2", problems=expires), view("n3")), "now", [])

    assert "n2: its peer certificate expires in 29 days; run `qaexchange init --node n2`" in said(29)
    assert "n2: its peer certificate has expired; run" in said(-1)
    assert "certificate" not in said(30)
    assert "certificate" not in said(None)


def test_clock_skew_is_shown_with_node_and_offset() -> None:
    def seen(off_ms: float, ahead_ms: float) -> Overview:
        leader = replace(LEADER, problems=tuple(problems.log_ahead(ahead_ms)))
        return overview(leader, view("n2", problems=tuple(problems.clock_off("n2", off_ms))), view("n3"))

    wrong = "n2: its clock is 21,600 s ahead of the majority's, which the cluster uses; synchronize it"
    ahead = (
        "the log's time is 3,600 s ahead of the clocks; trading hours and deadlines follow the log until the clocks "
        "catch up"
    )
    lines = shown(status_panel(seen(21_600_000.0, 3_600_000.0)), width=120)
    assert [lines.count(wrong), lines.count(ahead)] == [1, 1]
    assert f"; {wrong}" in plain_line(seen(21_600_000.0, 0.0), "", [])
    behind = shown(status_panel(seen(-60_000.0, 0.0)), width=120)
    assert "n2: its clock is 60 s behind the majority's, which the cluster uses; synchronize it" in behind
    for right in (0.0, 900.0):
        assert not any("clock" in line for line in shown(status_panel(seen(right, 900.0)), width=120))
