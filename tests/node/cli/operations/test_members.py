"""`qaexchange node` waits for a new member's history."""

from __future__ import annotations

from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest

from api.base.ports import MemberHistory
from node.cli.cluster import RequestFailed
from node.cli.operations import members
from node.host.status.cluster_status import MemberView
from qaexchange.errors import Conflict

CONFIG: Any = None
WHOLE = MemberHistory(10, 1)
FETCHING = MemberHistory(10, 1, [(1, 5)], ["n1"], fetching=True)


def leader() -> Any:
    voters = [MemberView(name=name, raft="", api_url="", connected=True) for name in ("n1", "n2")]
    return SimpleNamespace(members=voters, applied_index=10, membership_version=1)


@pytest.mark.parametrize(
    ("last", "said"),
    [
        (WHOLE, "n2 is a voter and has the whole history"),
        (MemberHistory(10, 1, [(1, 5)], [], fetching=False), "n2 is a voter, but it lacks history rows"),
    ],
)
def test_a_new_voter_is_watched_until_it_has_the_history(
    last: MemberHistory, said: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    reports = [None, MemberHistory(0, 1), FETCHING, FETCHING, last]
    elections = [RequestFailed("no leader yet")]

    def view(_config: object) -> Any:
        if len(reports) == 2 and elections:
            raise elections.pop()
        return leader()

    monkeypatch.setattr(members, "POLL_S", 0)
    monkeypatch.setattr(members, "CONNECT_WAIT_S", 0)
    monkeypatch.setattr(members, "_leaders_view", view)
    monkeypatch.setattr(members, "_histories", lambda *_: {"n2": reports.pop(0)})
    members._watch(CONFIG, "n2", 100)
    assert not reports and not elections
    assert capsys.readouterr().out.splitlines()[-1].startswith(said)


@pytest.mark.parametrize(
    ("is_retry", "disk", "is_done"), [(True, "new", True), (True, "old", False), (False, "new", False)]
)
def test_a_change_that_its_own_retry_finds_done_is_no_failure(is_retry, disk, is_done, monkeypatch, capsys):
    refusal = Conflict("n2 already has this disk id")
    refusal.after_unknown = is_retry
    client = mock.Mock(change_members=mock.Mock(side_effect=refusal))
    view = SimpleNamespace(members=[SimpleNamespace(name="n2", disk=disk)])
    monkeypatch.setattr(members, "connected", lambda *_, **__: nullcontext(client))
    monkeypatch.setattr(members, "load_config", lambda _: CONFIG)
    monkeypatch.setattr(members, "_leaders_view", lambda _: view)
    with nullcontext() if is_done else pytest.raises(Conflict):
        members._change(None, None, "replace", name="n2", node={"name": "n2", "disk": "new"})
    assert ("changed as requested" in capsys.readouterr().out) == is_done


@pytest.mark.parametrize(("names", "is_done"), [(["n4"], True), (["n2", "n4"], False)])
def test_a_replacement_is_not_done_while_the_old_node_is_a_member(names, is_done):
    view: Any = SimpleNamespace(members=[SimpleNamespace(name=name, disk=name) for name in names])
    assert members._is_done(view, {"name": "n2", "node": {"name": "n4", "disk": "n4"}}) == is_done
