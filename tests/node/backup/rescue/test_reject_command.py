"""`qaexchange reject-command` on prepared logs, with a handler that fails after it has changed the state."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import pytest

from consensus.log import entry
from consensus.log.journal import Journal
from node.backup.rebuild import replay
from node.backup.rescue.blocklist import Blocklist
from node.backup.sources import open_source
from node.cli import main
from node.exchange import machine, rejects
from node.exchange.codec import encode_command
from node.exchange.commands import Command, Deposit, OpenAccount, RaiseRules, RegisterUser, RejectCommand
from node.exchange.levels.rules import LEVELS, NEWEST
from node.history.rows import Recorder
from node.host.config.loader import ClusterConfig
from node.host.security import disk_identity
from node.ops.local.cluster import LocalCluster

pytestmark = pytest.mark.interpreted  # compiled, the command would execute this process again
ACCOUNT = "ACC_00000001"
BAD, WORSE = Deposit(ACCOUNT, 666), Deposit(ACCOUNT, 666, "again")
SETUP = [RegisterUser("ada", "!"), OpenAccount("U00000001", "main", 0)]


@pytest.fixture(autouse=True)
def fault(monkeypatch: pytest.MonkeyPatch) -> None:
    deposit = machine.HANDLERS[Deposit]

    def faulty(state, command, raw, events):
        deposit(state, command, raw, events)
        assert command.amount_units != 666

    monkeypatch.setitem(machine.HANDLERS, Deposit, faulty)


@pytest.fixture
def config(tmp_path: Path) -> ClusterConfig:
    return LocalCluster.temporary(tmp_path).config


def opened(config: ClusterConfig, name: str = "n1") -> Journal:
    disk_identity.begin(config, name)
    return Journal(config.node_dir(name) / "raft", f"{config.id}/{name}")


def write(config: ClusterConfig, *entries: Sequence[Command], name: str = "n1") -> None:
    """Write a log that starts with a no-op at index 1. The node has applied only the first entry after it."""
    journal = opened(config, name)
    journal.setCurrentTerm(3, "n2")
    journal.add(entry.NO_OP, 1, 0)
    for index, commands in enumerate(entries, 2):
        journal.add(entry.encode(10**18 + index, list(map(encode_command, commands))), index, 2)
    journal.setRaftCommitIndex(2)
    journal.onOneSecondTimer()
    journal.close()


def reject(config: ClusterConfig, *words: str) -> int:
    return main(["reject-command", "--config", str(config.path), *words])


def files(config: ClusterConfig) -> set[Path]:
    return set(config.data_dir.rglob("*"))


@pytest.mark.integration
@pytest.mark.parametrize("level", [1, NEWEST.level])
def test_only_the_failing_commands_are_rejected(config: ClusterConfig, level: int) -> None:
    one = Deposit(ACCOUNT, 1)
    raised = [RaiseRules(rules.level) for rules in LEVELS[1:level]]
    write(config, [*raised, *SETUP], [one, one, BAD, one, WORSE], [one], [BAD])
    assert reject(config, "--yes") == 0
    source = open_source(config.node_dir("n1"))
    codes = []
    for step in replay(source, source.last):
        codes.append([getattr(events[0], "code", 0) for events in step.results])
    blocked = rejects.COMMAND_BLOCKED.code
    assert codes[-3:] == [[0, 0, blocked, 0, blocked], [0], [blocked]]
    assert step.rebuilt.machine.accounts[ACCOUNT].deposit == 4
    journal = opened(config)
    assert (journal.getCurrentTerm(), journal.getVotedForNodeId(), journal.getRaftCommitIndex()) == (3, "n2", 2)
    journal.close()


def test_a_local_node_without_the_entry_blocks_the_command_too(config: ClusterConfig) -> None:
    write(config, SETUP, [BAD])
    write(config, SETUP, name="n2")
    assert reject(config, "--yes") == 0
    good = encode_command(Deposit(ACCOUNT, 665))
    screened = Blocklist(config.node_dir("n2")).screen([good, encode_command(BAD)])
    assert screened == [good, encode_command(RejectCommand("Deposit", ACCOUNT))]


def test_a_second_run_changes_nothing(config: ClusterConfig, capsys: pytest.CaptureFixture[str]) -> None:
    write(config, SETUP, [BAD])
    assert reject(config, "--yes") == 0
    before = files(config)
    assert reject(config, "--yes") == 0
    assert "no command fails" in capsys.readouterr().out
    assert files(config) == before


def test_nothing_changes_without_confirmation_or_while_the_node_runs(
    config: ClusterConfig, capsys: pytest.CaptureFixture[str]
) -> None:
    write(config, SETUP, [BAD])
    before = files(config)
    assert reject(config) == 1
    assert "add --yes" in capsys.readouterr().err
    running = opened(config)
    assert reject(config, "--yes") == 1
    running.close()
    assert "n1 is running" in capsys.readouterr().err
    assert files(config) == before


def test_an_entry_of_a_later_release_is_not_rejected(config: ClusterConfig, capsys: pytest.CaptureFixture[str]) -> None:
    write(config, SETUP, [BAD], [RaiseRules(level) for level in range(2, NEWEST.level + 2)])
    before = files(config)
    assert reject(config, "--yes") == 1
    assert "a later release" in capsys.readouterr().err
    assert files(config) == before


def test_an_entry_that_may_have_been_acknowledged_is_not_rejected(
    config: ClusterConfig, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    write(config, SETUP)
    before = files(config)
    monkeypatch.setattr(Recorder, "observe", lambda *_, **__: 1 // 0)  # a node builds rows after it has responded
    assert reject(config, "--yes") == 1
    assert "entry 2 fails only after it was executed" in capsys.readouterr().err
    assert files(config) == before
