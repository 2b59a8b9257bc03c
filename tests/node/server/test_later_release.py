"""A node stops at a log entry from a later release, loses nothing, and explains what to do."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from consensus.log import entry
from consensus.log.journal import Journal
from node.exchange.codec import encode_command
from node.exchange.commands import RaiseRules, RegisterUser
from node.exchange.levels.rules import LEVELS, NEWEST
from node.ops.local.cluster import LocalCluster
from node.server.process import EXIT_FATAL

pytestmark = pytest.mark.integration


NEXT = NEWEST.level + 1
RAISED = [encode_command(RaiseRules(rules.level, rules.release)) for rules in LEVELS[1:]]


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (
            encode_command(RaiseRules(NEXT, "9.8.7")),
            f"entry 5 asks for level {NEXT} of the exchange's rules, which qaexchange 9.8.7 knows",
        ),
        (b"\x92\xcd\x03\xe7\x01", "cannot read entry 5 ("),  # a command with tag 999
    ],
    ids=["level", "command"],
)
def test_node_stops_at_an_entry_from_a_later_release(
    tmp_path: Path, command: bytes, expected: str, qaexchange: Path
) -> None:
    cluster = LocalCluster.temporary(tmp_path, 1, instruments=[])
    raft = cluster.config.data_dir / "n1" / "raft"
    log = Journal(raft, "local/n1")
    log.add(entry.NO_OP, 1, 1)
    for index, commands in enumerate((RAISED, [encode_command(RegisterUser("ada", "hash"))], RAISED, [command]), 2):
        log.add(entry.encode(10**18 + index, commands), index, 1)
    log.setRaftCommitIndex(5)
    log.close()
    serve = [qaexchange, "serve", "--node", "n1", "--config", str(tmp_path / "cluster.toml")]
    for _ in range(2):  # a restart gives the same error, so the entry was not partly applied
        ended = subprocess.run(serve, capture_output=True, text=True, timeout=100, check=False)
        assert ended.returncode == EXIT_FATAL, ended.stderr
        assert expected in ended.stderr
        assert "nothing is lost" in ended.stderr and "Traceback" not in ended.stderr
    again = Journal(raft, "local/n1")
    assert entry.decode(again[4][0])[1] == (command,)
    again.close()
