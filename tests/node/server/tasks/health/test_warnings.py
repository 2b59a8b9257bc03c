"""A node logs conditions that need an operator, without repeating them."""

from __future__ import annotations

from dataclasses import replace

from consensus.ports import PeerStatus, ReplicaStatus
from node.server.tasks.health.warnings import WarningLogger, lagging

STATUS = ReplicaStatus(
    node="n1", role="leader", term=1, leader="n1", last_index=9_000, durable_index=9_000, commit_index=9_000,
    applied_index=9_000, digest=b"", members=(),
    peers=(PeerStatus("n2", True, 1, 8_990), PeerStatus("n3", True, 1, 10), PeerStatus("n4", False, None, 0)),
    quorum=2, reachable=3, can_commit=True, waiting=0, commands_applied=0,
    commit_p50_ms=None, commit_p99_ms=None, loop_lag_ms=None,
)  # fmt: skip


def lagging_members(status):
    return [(problem.node, f"{problem.node} {problem.text}") for problem in lagging(status)]


def test_warning_is_logged_once_and_again_when_it_clears(caplog, monkeypatch):
    caplog.set_level("INFO")
    status, days = [STATUS], ["expires in 9 days"]
    logger = WarningLogger(lambda: iter([*(("the certificate", day) for day in days), *lagging_members(status[0])]))
    logger.check()
    logger.check()
    days[0] = "expires in 8 days"
    logger.check()
    assert len(caplog.messages) == 2, "a changed text waits"
    monkeypatch.setattr("node.server.tasks.health.warnings.REPEAT_S", 0.0)
    logger.check()
    logger.check()
    status[0] = replace(STATUS, peers=())
    days.clear()
    logger.check()
    first, lags, second, *over = caplog.messages
    assert (first, second) == ("expires in 9 days", "expires in 8 days")
    assert lags.startswith("n3 is 8,990 log entries behind")
    assert sorted(over) == ["n3: warning cleared", "the certificate: warning cleared"]
