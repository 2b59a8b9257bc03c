"""A run fails if a revoked key or login acts, and claims that guarantee only if a new leader could have let it."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest

from chaos.checkers.revocations import Revocations
from chaos.records.history import LateWrite, LateWriteAccepted, Revoked, Seen
from chaos.workload.revoker import Revoker
from node.exchange.commands import CancelAll
from node.exchange.events import CommandRejected
from tests.chaos.test_coverage import counts, entry

REVOKED = Revoked(1, "key 1", issued_index=10, log_index=20)
WRITE = LateWrite(2, "key 1", "http://n2", "A", "late-2")
DONE = SimpleNamespace()


def violations(records, steps=()):
    checker = Revocations()
    for line, record in enumerate(records, 1):
        checker.record(line, record)
    for step in steps:
        checker.step(step)
    return [violation.lines for violation in checker.violations]


def test_the_response_or_the_log_proves_that_a_late_write_was_executed():
    logged = entry(21, 2, CancelAll("A", "", "late-2"), DONE)
    accepted = LateWriteAccepted(3, "late-2")
    assert violations([REVOKED, WRITE, accepted]) == [(1, 2, 3)]
    assert violations([REVOKED, WRITE], [logged]) == [(1, 2)]
    assert violations([REVOKED, WRITE, accepted], [logged]) == [(1, 2, 3)]


def test_other_writes_are_no_violation():
    assert violations([WRITE, REVOKED, LateWriteAccepted(3, "late-2")]) == []
    assert violations([REVOKED, WRITE], [entry(21, 2, CancelAll("B", "", "late-2"), DONE)]) == []
    rejected = CommandRejected(1001, "no such account")
    assert violations([REVOKED, WRITE], [entry(21, 2, CancelAll("A", "", "late-2"), rejected)]) == []


def leads(at_s, applied_index, term=2, node="n2"):
    return Seen(at_s, node, "leader", term, applied_index, applied_index)


@pytest.mark.parametrize(
    ("before", "after", "count"),
    [
        (leads(1.9, 15), [leads(2.3, 15), leads(2.6, 15), leads(3, 25)], 1),
        (leads(1.9, 15), [leads(2.3, 15), leads(2.6, 25)], 0),  # it may have caught up before it saw the write
        (leads(1.9, 15), [leads(2.3, 15), leads(2.6, 15), leads(3, 25, term=3)], 0),  # it may have lost the write
        (leads(1.9, 5), [leads(2.3, 5), leads(2.6, 5), leads(3, 25)], 0),  # it did not know the key
        (leads(1.9, 20), [leads(2.3, 20), leads(2.6, 20), leads(3, 25)], 0),
        (Seen(1.9, "n2", "follower", 1, 15, 15), [leads(2.3, 15), leads(2.6, 15), leads(3, 25)], 0),
    ],
)
def test_only_a_leader_that_still_knew_the_credential_counts_as_a_test(before, after, count):
    assert counts([REVOKED, before, WRITE, *after])["revocation"] == count


async def test_a_login_that_the_cluster_does_not_list_is_skipped(monkeypatch):
    client = AsyncMock()
    client.__aenter__.return_value.sessions.return_value = []
    monkeypatch.setattr("chaos.workload.revoker.TrioClient", lambda *_, **__: client)
    history = MagicMock()
    revoker = Revoker(AsyncMock(), "", ["http://n1"], history, None)
    await revoker.issue()
    await revoker.revoke()
    assert [call.args[0].credential for call in history.write.call_args_list] == ["key 1"]
