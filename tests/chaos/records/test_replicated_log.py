"""Collecting the nodes' logs: compacted entries are kept, and disagreements are detected."""

from __future__ import annotations

import errno
import os
import shutil
from pathlib import Path

import pytest

from chaos.records.replicated_log import LogCollector, LogError, ReplicatedLog
from consensus.log import entry
from consensus.log.journal import Base, Journal

pytestmark = pytest.mark.integration


NOBODY: dict[str, int] = {}


def command(index: int, term: int, text: bytes = b"command") -> bytes:
    return entry.encode(1000 * term + index, [text])


class Node:
    """The log of one node, with segments of 4 KiB."""

    def __init__(self, root: Path, name: str) -> None:
        self.directory = root / name
        self.log = Journal(self.directory / "raft", f"test/{name}", segment_bytes=4096)

    def add(self, first: int, last: int, term: int, text: bytes = b"command") -> None:
        for index in range(first, last + 1):
            self.log.add(command(index, term, text), index, term)
        self.log._wal.sync()

    def commit(self, index: int) -> None:
        self.log.setRaftCommitIndex(index)
        self.log.onOneSecondTimer()
        self.log._wal.sync()


def keeper(root: Path, *nodes: Node) -> LogCollector:
    return LogCollector({node.directory.name: node.directory for node in nodes}, root / "log")


def test_compacted_segments_stay_collected(tmp_path: Path) -> None:
    node = Node(tmp_path, "n1")
    kept = keeper(tmp_path, node)
    node.add(1, 150, 1)
    kept.look()
    node.commit(150)
    node.log.drop_prefix(140)
    node.log._wal.sync()
    node.add(151, 200, 1)
    node.commit(200)
    kept.finish()
    assert len(list((node.directory / "raft").glob("*.wal"))) < len(list((tmp_path / "log" / "n1.1").glob("*.wal")))
    found = list(ReplicatedLog(tmp_path / "log").entries(NOBODY))
    assert [item.index for item in found] == list(range(1, 201))
    assert all(item.commands == (b"command",) and item.nodes == ["n1"] for item in found)


def test_partly_copied_segment_is_copied_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    node = Node(tmp_path, "n1")
    node.add(1, 150, 1)
    node.commit(150)
    kept = keeper(tmp_path, node)

    def another_file_system(*_: object) -> None:
        raise OSError(errno.EXDEV, os.strerror(errno.EXDEV))

    def half(file: Path, copy: Path) -> None:
        copy.write_bytes(file.read_bytes()[:2000])
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    monkeypatch.setattr(os, "link", another_file_system)
    with monkeypatch.context() as failing:
        failing.setattr(shutil, "copyfile", half)
        kept.look()
    kept.finish()
    log = ReplicatedLog(tmp_path / "log")
    assert [item.index for item in log.entries(NOBODY)] == list(range(1, 151))
    assert not log.damage


def test_entries_that_a_later_leader_replaced_are_not_shown(tmp_path: Path) -> None:
    first, second = Node(tmp_path, "n1"), Node(tmp_path, "n2")
    first.add(1, 60, 1)
    first.log.deleteEntriesFrom(50)
    first.add(51, 80, 3)
    second.add(1, 50, 1)
    second.add(51, 60, 2)  # never committed, and not cut yet
    first.commit(80)
    second.commit(50)
    keeper(tmp_path, first, second).finish()
    found = list(ReplicatedLog(tmp_path / "log").entries(NOBODY))
    assert [item.term for item in found] == [1] * 50 + [3] * 30
    assert [item.nodes for item in found[49:51]] == [["n1", "n2"], ["n1"]]
    assert not any(item.others for item in found)


def test_different_committed_entries_are_a_disagreement(tmp_path: Path) -> None:
    nodes = [Node(tmp_path, name) for name in ("n1", "n2", "n3")]
    for node in nodes:
        node.add(1, 9, 1)
        node.add(10, 10, 1, b"another" if node is nodes[2] else b"command")
        node.add(11, 20, 1)
    nodes[0].commit(20)
    nodes[1].commit(20)
    keeper(tmp_path, *nodes).finish()
    log = ReplicatedLog(tmp_path / "log")
    assert not any(item.others for item in log.entries(NOBODY))  # n3 may still truncate it
    (wrong,) = (item for item in log.entries({"n3": 12}) if item.others)
    assert wrong.index == 10
    assert {*wrong.nodes, *wrong.others} == {"n1", "n2", "n3"}


def test_installed_snapshot_counts_as_holding_its_entries(tmp_path: Path) -> None:
    first, second = Node(tmp_path, "n1"), Node(tmp_path, "n2")
    first.add(1, 40, 1)
    first.commit(40)
    second.add(1, 10, 1)
    second.commit(10)
    second.log.reset_to(Base(30, 1, 1030))
    second.add(31, 40, 1)
    keeper(tmp_path, first, second).finish()
    assert all(item.nodes == ["n1", "n2"] for item in ReplicatedLog(tmp_path / "log").entries(NOBODY))


def test_a_node_that_lost_its_disk_has_two_logs(tmp_path: Path) -> None:
    old = Node(tmp_path, "n1")
    kept = keeper(tmp_path, old)
    old.add(1, 20, 1)
    kept.look()
    old.log.close()
    (old.directory / "raft").rename(tmp_path / "thrown away")
    new = Node(tmp_path, "n1")
    new.add(1, 30, 1)
    kept.finish()
    assert sorted(path.name for path in (tmp_path / "log").iterdir()) == ["n1.1", "n1.2"]
    log = ReplicatedLog(tmp_path / "log")
    assert log.nodes == ["n1"]
    assert [item.index for item in log.entries(NOBODY)] == list(range(1, 31))


def test_entries_only_on_a_lost_disk_are_lost(tmp_path: Path) -> None:
    old = Node(tmp_path, "n1")
    kept = keeper(tmp_path, old)
    old.add(1, 40, 1)
    kept.look()
    old.log.close()
    (old.directory / "raft").rename(tmp_path / "thrown away")
    new = Node(tmp_path, "n1")
    new.log.reset_to(Base(10, 1, 1010))
    new.add(11, 30, 1)
    kept.finish()
    log = ReplicatedLog(tmp_path / "log")
    # its early entries are used, but not its tail
    assert [item.index for item in log.entries(NOBODY)] == list(range(1, 31))


def test_gap_in_all_logs_is_an_error(tmp_path: Path) -> None:
    node = Node(tmp_path, "n1")
    node.add(1, 150, 1)
    node.commit(150)
    node.log.drop_prefix(140)
    node.log._wal.sync()
    keeper(tmp_path, node).finish()
    with pytest.raises(LogError, match="no log holds entry 1"):
        list(ReplicatedLog(tmp_path / "log").entries(NOBODY))


def test_a_detached_log_no_longer_follows_its_node(tmp_path: Path) -> None:
    node = Node(tmp_path, "n1")
    collector = keeper(tmp_path, node)
    node.add(1, 2, 1)
    collector.finish()
    collector.detach()
    node.add(3, 4, 1)
    assert ReplicatedLog(tmp_path / "log").last == 2
