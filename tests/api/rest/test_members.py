"""Membership changes over REST: permissions, responses and the cluster view."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import trio

from api.base.ports import MemberHistory
from api.context.monitoring.history_copies import removal_problem
from consensus.errors import ChangeUncertain
from consensus.ports import RemoveMember
from node.exchange.types import Role
from tests.api.exchange import Exchange, Node, client, exchange

pytestmark = pytest.mark.integration


MEMBERS = "/admin/cluster/members"
NEW = {"name": "n4", "host": "127.0.0.1", "port": 9, "api_url": "http://127.0.0.1:10", "disk": "ab" * 16}


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[Exchange]:
    async with exchange(tmp_path, count=3) as cluster:
        yield cluster


async def asked(leader: Node, user: str, /, **body: Any) -> tuple[int, dict[str, Any]]:
    """Request a change, and return the status with the data or error."""
    async with client(leader, user) as http:
        reply = await http.post(MEMBERS, json=body)
    answer = reply.json()
    return reply.status_code, answer["data"] if answer["success"] else answer["error"]


async def test_an_added_learner_is_shown_with_its_lag(cluster: Exchange) -> None:
    leader = await cluster.leader()
    admin, _ = await leader.add_trader("root", role=Role.ADMIN)
    status, data = await asked(leader, admin, action="add", node=NEW)
    assert status == 200, data
    assert data["note"] == "3 voters: 2 needed, tolerates 1"
    assert {row["name"]: row["voter"] for row in data["members"]} == {"n1": True, "n2": True, "n3": True, "n4": False}
    assert data["index"] <= leader.replica.status().commit_index
    async with client(leader) as http:
        seen = (await http.get("/api/cluster")).json()["data"]
    assert (seen["membership_version"], seen["membership_committed"]) == (data["version"], True)
    row = next(row for row in seen["members"] if row["name"] == "n4")
    assert (row["voter"], row["disk"], row["api_url"]) == (False, "abababab", NEW["api_url"])
    assert row["lag"] > 0 and "is not connected" in row["learning"]
    assert seen["quorum_text"] == "2 of 3 needed, 3 reachable; can lose 1 more", "a learner does not count"
    status, data = await asked(leader, admin, action="remove", name="n4")
    assert status == 200 and len(data["members"]) == 3


async def test_removing_a_node_lists_the_keys_it_still_holds(cluster: Exchange) -> None:
    leader = await cluster.leader()
    admin, _ = await leader.add_trader("root", role=Role.ADMIN)
    _, data = await asked(leader, admin, action="add", node=NEW)
    assert data["keys_left"] == []
    other = {**NEW, "name": "n5", "disk": "cd" * 16}
    object.__setattr__(leader.context.security, "peer_days_left", lambda: 100)  # peer connections use certificates
    for gone, change in (("n4", {"action": "replace", "name": "n4", "node": other}), ("n5", {"action": "remove"})):
        status, data = await asked(leader, admin, **{"name": gone, **change})
        assert status == 200, data
        assert {one["files"]: one["command"] for one in data["keys_left"]} == {
            "jwt.json": "qaexchange rotate-keys --force",
            f"{gone}.pem, {gone}.key": "qaexchange rotate-keys --certificates",
        }


async def test_a_removed_leader_responds_and_then_reports_its_removal(cluster: Exchange) -> None:
    leader = await cluster.leader()
    admin, _ = await leader.add_trader("root", role=Role.ADMIN)
    status, data = await asked(leader, admin, action="remove", name=leader.name)
    assert status == 200
    assert data["note"] == "2 voters: 2 needed, tolerates none, the same as 1 voter; add a third or remove one"
    with trio.fail_after(100):
        while "removed" not in str(await not_ready(leader)):  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.05)
        while (await cluster.leader()) is leader:  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.05)


async def not_ready(node: Node) -> list[str]:
    async with client(node) as http:
        reply = await http.get("/readyz")
    return [] if reply.status_code == 200 else reply.json()["error"]["details"]["reasons"]


async def test_an_impossible_change_is_refused_with_the_reason(cluster: Exchange) -> None:
    leader = await cluster.leader()
    admin, _ = await leader.add_trader("root", role=Role.ADMIN)
    for body, reason in (
        ({"action": "remove", "name": "zed"}, "'zed' is not a member"),
        ({"action": "add", "node": {**NEW, "name": "n2"}}, "n2 is a member already"),
        ({"action": "add", "node": {**NEW, "host": "10.0.0.256"}}, "must be an IP address or a host name"),
        ({"action": "add", "node": {**NEW, "host": "192.0.2.1"}}, "not a loopback address"),
    ):
        status, error = await asked(leader, admin, **body)
        assert (status, error["code"], error["outcome"]) == (409, 7008, "not_executed")
        assert reason in error["message"]
    followers = await cluster.followers()
    await cluster.stop(followers[0].name)
    with trio.fail_after(100):
        while leader.replica.status().reachable != 2:  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.02)
    status, error = await asked(leader, admin, action="remove", name=followers[1].name)
    assert (status, error["code"]) == (409, 7008)
    assert "2 voters: 2 needed" in error["message"] and f"bring {followers[0].name} back first" in error["message"]


@pytest.mark.parametrize(
    "body",
    [
        {"action": "add"},
        {"action": "add", "node": NEW, "name": "n3"},
        {"action": "remove", "node": NEW},
        {"action": "replace", "name": "n3"},
        {"action": "promote", "name": "n3"},
        {"action": "add", "node": {**NEW, "disk": "short"}},
        {"action": "add", "node": {**NEW, "port": 0}},
    ],
)
async def test_a_malformed_change_is_refused(cluster: Exchange, body: dict[str, Any]) -> None:
    leader = await cluster.leader()
    admin, _ = await leader.add_trader("root", role=Role.ADMIN)
    status, error = await asked(leader, admin, **body)
    assert (status, error["code"]) == (400, 9003)


async def test_only_administrators_are_allowed(cluster: Exchange) -> None:
    leader = await cluster.leader()
    for number, role in enumerate((Role.TRADER, Role.RISK_MANAGER, Role.SETTLEMENT, Role.ANALYST)):
        user, _ = await leader.add_trader(f"user{number}", role=role)
        status, error = await asked(leader, user, action="add", node=NEW)
        assert (status, error["code"]) == (403, 9006)
    assert len(leader.replica.status().members) == 3


async def test_a_change_with_an_unknown_outcome_says_how_to_check(
    cluster: Exchange, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader = await cluster.leader()
    admin, _ = await leader.add_trader("root", role=Role.ADMIN)

    async def change_members(*_: object) -> None:
        raise ChangeUncertain("the leadership ended before the change was seen to be committed")

    monkeypatch.setattr(leader.replica, "change_members", change_members)
    status, error = await asked(leader, admin, action="add", node=NEW)
    assert (status, error["code"], error["outcome"]) == (504, 7009, "unknown")
    assert "qaexchange node list" in error["message"]


def lacks_history(node: Node, *sources: str) -> None:
    """Make a node report missing history rows that the members `sources` may have."""
    object.__setattr__(node.context.history, "gaps", lambda: [(1, 2)])
    node.context.monitoring.health.history_sources = lambda: sources
    node.context.monitoring.health.is_fetching_history = lambda: bool(sources)


async def test_a_node_is_not_caught_up_while_it_fetches_history(cluster: Exchange) -> None:
    leader = await cluster.leader()
    async with client(leader) as http:
        lacks_history(leader, "n9")
        reply = await http.get("/health/caught-up")
        assert reply.status_code == 503 and "fetching history rows of log entries 1 to 2" in reply.text
        lacks_history(leader)
        assert (await http.get("/health/caught-up")).status_code == 200, "no member has the rows"


async def test_the_only_member_with_the_history_cannot_leave(cluster: Exchange) -> None:
    leader = await cluster.leader()
    admin, _ = await leader.add_trader("root", role=Role.ADMIN)
    first, second = await cluster.followers()
    lacks_history(first, leader.name)
    lacks_history(second, leader.name)
    for change in ({"action": "remove"}, {"action": "replace", "node": NEW}):
        status, error = await asked(leader, admin, name=leader.name, **change)
        assert (status, error["code"], error["outcome"]) == (409, 7008, "not_executed")
        assert f"{first.name} lacks history rows of log entries 1 to 2" in error["message"]
    assert len(leader.replica.status().members) == 3
    lacks_history(second)  # the leader turned out to lack those rows too
    assert (await asked(leader, admin, action="remove", name=leader.name))[0] == 200


async def test_a_dead_member_that_may_have_the_only_copy_leaves_on_request(cluster: Exchange) -> None:
    leader = await cluster.leader()
    admin, _ = await leader.add_trader("root", role=Role.ADMIN)
    dead, other = await cluster.followers()
    await cluster.stop(dead.name)
    lacks_history(leader, dead.name)
    lacks_history(other, dead.name)
    status, error = await asked(leader, admin, action="remove", name=dead.name)
    assert status == 409 and "start it" in error["message"] and "--accept-history-loss" in error["message"]
    assert (await asked(leader, admin, action="remove", name=dead.name, accept_history_loss=True))[0] == 200


async def test_a_removal_is_rejected_if_the_members_change_during_its_check(cluster: Exchange) -> None:
    leader = await cluster.leader()
    admin, _ = await leader.add_trader("root", role=Role.ADMIN)
    ask, (follower, _) = leader.context.monitoring.ask_members, await cluster.followers()

    async def ask_then_remove() -> Any:
        reports = await ask()
        await leader.replica.change_members(RemoveMember(follower.name))
        return reports

    object.__setattr__(leader.context.monitoring, "ask_members", ask_then_remove)
    status, error = await asked(leader, admin, action="remove", name=leader.name)
    assert status == 409 and "the membership has just changed" in error["message"]


WHOLE = MemberHistory(10, 1, (), ())
WITH_GAP = MemberHistory(10, 1, [(1, 5)], ["n1"])
WITH_GAP_OF_ALL = MemberHistory(10, 1, [(1, 5)], [])


@pytest.mark.parametrize(
    ("leaving", "remaining", "new_disk", "problem"),
    [
        (None, WHOLE, False, ""),
        (WHOLE, None, False, "n2 does not respond"),
        (WHOLE, MemberHistory(9, 1, (), ()), False, "n2 is still catching up"),
        (WHOLE, MemberHistory(10, 0, (), ()), False, "n2 is still catching up"),
        (WHOLE, MemberHistory(10, 1), False, ""),
        (WHOLE, WITH_GAP, False, "n2 lacks history rows of log entries 1 to 5"),
        (WITH_GAP_OF_ALL, WITH_GAP_OF_ALL, False, ""),
        (None, WITH_GAP, False, "n1 does not respond; start it"),
        (None, WITH_GAP, True, ""),
        (MemberHistory(0, 0), WITH_GAP, True, ""),
        (WHOLE, WITH_GAP, True, "n2 lacks"),
    ],
)
def test_when_a_member_may_leave(
    leaving: MemberHistory | None, remaining: MemberHistory | None, new_disk: bool, problem: str
) -> None:
    found = removal_problem("n1", {"n1": leaving, "n2": remaining}, WHOLE, new_disk=new_disk)
    assert problem in found and bool(found) == bool(problem)
