"""Collection of the replicated log from the nodes' disks during a run, and reading it afterwards.

`LogCollector` hard-links every log segment into the run directory. A hard link is free, follows later writes and
survives compaction.

`ReplicatedLog` reads all nodes' logs side by side. Index and term identify an entry (Raft's log matching property); a
first pass finds which entry survived at each index. Downloaded archives can stand in for the segments of a node
(`chaos.attach.logs`).
"""

from __future__ import annotations

import contextlib
import os
import shutil
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import chain
from pathlib import Path
from typing import Final

import trio

from consensus.log import entry
from consensus.log.log_records import (
    BASE,
    COMMIT,
    ENTRY,
    RESET,
    TRUNCATE_FROM,
    Base,
    LogEntryRecord,
    decode_entry,
    describe,
    encode_entry,
)
from consensus.log.recovery import LOG_DIRECTORY, SNAPSHOTS_DIRECTORY
from consensus.members.membership import Membership
from node.backup.archive import Archive, open_archive
from storage import snapshot_store
from storage.errors import Damaged
from storage.snapshot_store import DamagedSnapshot, Snapshot
from storage.wal_reader import WalReader

BACKUP: Final = "backup.tar"
LATER_ENTRIES: Final = "from-*.tar"  # each begins with the last entry of the archive before it
POLL_S: Final = 0.2  # much shorter than the time until a snapshot deletes a segment


class LogCollector:
    """Preserves the nodes' Raft logs for the checkers by hard-linking their segments into the directory `into`.

    `nodes` maps each node's name to its data directory. Keep `run` running during the test, and call `finish`
    afterwards.
    """

    def __init__(self, nodes: Mapping[str, Path], into: Path) -> None:
        self._nodes = dict(nodes)
        self._into = into
        self._lives: dict[str, int] = {}
        self._seen: dict[tuple[str, str], int] = {}  # node and segment → inode

    def add(self, node: str, directory: Path) -> None:
        """Start collecting the Raft log of another node."""
        self._nodes[node] = directory

    async def run(self) -> None:
        while True:
            self.look()
            await trio.sleep(POLL_S)

    def look(self) -> None:
        """Hard-link the nodes' current log segments into the run directory."""
        for node in self._nodes:
            with contextlib.suppress(OSError):  # its disk may be unmounted
                self._look(node, over=False)

    def finish(self) -> None:
        """Collect the remaining Raft log segments once the nodes are stopped or idle. Raises OSError."""
        for node in self._nodes:
            self._look(node, over=True)

    def detach(self) -> None:
        """Replace the hard links with copies, so that nodes that keep running no longer change the saved files."""
        for kept in sorted(self._into.glob("*/*")):
            if kept.stat().st_nlink > 1:
                _copy(kept, kept)

    def _look(self, node: str, *, over: bool) -> None:
        """Collect one node's Raft log segments. `over` means that the node has stopped writing to them."""
        directory = self._nodes[node]
        if node not in self._lives:
            self._lives[node] = 1
            # the node may have been running before the run
            for snapshot in (directory / SNAPSHOTS_DIRECTORY).glob("*.snapshot"):
                with contextlib.suppress(FileNotFoundError):
                    self._link(snapshot, self._place(node) / snapshot.name, complete=True)
        segments = sorted((directory / LOG_DIRECTORY).glob("*.wal"))
        for segment in segments:
            with contextlib.suppress(FileNotFoundError):  # deleted since the listing
                self._keep(node, segment, complete=over or segment != segments[-1])

    def _keep(self, node: str, segment: Path, *, complete: bool) -> None:
        inode = segment.stat().st_ino
        before = self._seen.setdefault((node, segment.name), inode)
        if before != inode:  # the node lost its disk and started a new log
            self._lives[node] += 1
            self._seen = {key: seen for key, seen in self._seen.items() if key[0] != node}
            self._seen[node, segment.name] = inode
        self._link(segment, self._place(node) / segment.name, complete=complete)

    def _place(self, node: str) -> Path:
        return self._into / f"{node}.{self._lives[node]}"

    def _link(self, file: Path, kept: Path, *, complete: bool) -> None:
        """Link or copy a file. Raises FileNotFoundError if the node has just deleted it."""
        if kept.exists():
            return
        kept.parent.mkdir(parents=True, exist_ok=True)
        try:
            os.link(file, kept)
        except FileNotFoundError:
            raise
        except OSError:  # the node's disk is another file system
            if complete:
                _copy(file, kept)


def _copy(file: Path, kept: Path) -> None:
    copy = kept.with_suffix(".part")  # if the disk fails mid-copy, the next pass copies it again
    shutil.copyfile(file, copy)
    copy.replace(kept)


@dataclass(frozen=True, slots=True)
class Entry:
    """One entry of the cluster's log, and the nodes that hold it."""

    index: int
    term: int
    time_ns: int  # 0 where it carries no command
    commands: Sequence[bytes]
    nodes: Sequence[str]  # nodes with this entry, or a snapshot that covers it
    others: Sequence[str]  # nodes with a different entry at this index
    quorum: int  # copies required to commit it
    unseen: int = 0  # voters whose logs were not collected, such as those on other machines


@dataclass(slots=True)
class _Span:
    """A range of consecutive Raft log entries that have the same term."""

    first: int
    last: int
    term: int


@dataclass(eq=False)
class _Log:
    """One node's collected Raft log, indexed by the ranges of entries that were not overwritten by a later leader."""

    node: str
    directory: Path
    spans: list[_Span] = field(default_factory=list)
    installed: int = 0  # last index covered by a snapshot
    installs: list[int] = field(default_factory=list)  # the index of each snapshot that it received
    committed: int = 0  # recorded by the node about once a second
    damage: str = ""  # the last read error
    membership: Membership | None = None  # the first membership in its entries

    @cached_property
    def backup(self) -> Archive | None:
        return open_archive(self.directory / BACKUP) if (self.directory / BACKUP).exists() else None

    def survey(self) -> None:
        self.committed = self.backup.manifest.log_last if self.backup else 0
        for kind, payload in self._records():
            if kind == ENTRY:
                found = decode_entry(payload)
                if self.membership is None and entry.is_membership(found.command):
                    self.membership = entry.decode_membership(found.command)
                if self.backup is not None:  # a node sends only committed entries
                    self.committed = found.index
                self._cut(found.index)
                last = self.spans[-1] if self.spans else None
                if last is not None and (last.last + 1, last.term) == (found.index, found.term):
                    last.last += 1
                else:
                    self.spans.append(_Span(found.index, found.index, found.term))
            elif kind == COMMIT:
                self.committed = max(self.committed, describe(kind, payload)["index"])
            elif kind == TRUNCATE_FROM:
                self._cut(describe(kind, payload)["index"])
            elif kind == BASE and not self.spans:  # earlier entries were compacted before collection began
                self.installed = max(self.installed, describe(kind, payload)["index"])
            elif kind == RESET:  # a reset discards the uncommitted entries
                self._cut(self.committed + 1)
                self.installed = self.committed = describe(kind, payload)["index"]
                self.installs.append(self.installed)

    def entries(self) -> Iterator[LogEntryRecord]:
        """Yield the log's entries in order, skipping those that a later leader overwrote."""
        spans = iter(self.spans)
        span = next(spans, None)
        due = span.first if span is not None else 0
        for kind, payload in self._records():
            if span is None:
                return
            if kind != ENTRY:
                continue
            found = decode_entry(payload)
            if (found.index, found.term) != (due, span.term):
                continue
            yield found
            due += 1
            if due > span.last:
                span = next(spans, None)
                due = span.first if span is not None else 0

    def _cut(self, index: int) -> None:
        while self.spans and self.spans[-1].last >= index:
            self.spans[-1].last = index - 1
            if self.spans[-1].last < self.spans[-1].first:
                self.spans.pop()

    def _records(self) -> Iterator[tuple[int, bytes]]:
        """Yield all readable records of a node's write-ahead log. After a damaged record, which may be an injected bit
        flip, continue with the next segment.
        """
        if self.backup is not None:
            first = self.backup.manifest.log_first
            yield BASE, Base(first - 1, 0, 0).encode()
            for archive in chain([self.backup], map(open_archive, sorted(self.directory.glob(LATER_ENTRIES)))):
                last = archive.manifest.log_last
                yield from ((ENTRY, encode_entry(e.index, e.term, e.command)) for e in archive.entries(first, last))
                first = last + 1
            return
        with WalReader(self.directory) as reader:
            while True:
                try:
                    batch = reader.read()
                except Damaged as error:
                    self.damage = str(error)
                    if reader.skip():
                        continue
                    return
                if not batch:
                    return
                for item, _ in batch:
                    yield item.kind, item.payload


class ReplicatedLog:
    """Reads the Raft logs that were collected from all nodes into `directory`, which need not exist. It scans them once
    and keeps no entries in memory.
    """

    def __init__(self, directory: Path) -> None:
        kept = directory.iterdir() if directory.is_dir() else ()
        lives: dict[str, list[tuple[int, Path]]] = {}
        for path in kept:
            node, _, life = path.name.rpartition(".")
            lives.setdefault(node, []).append((int(life), path))
        self._logs = [_Log(node, path) for node in sorted(lives) for _, path in sorted(lives[node])]
        # A log from a lost disk no longer counts for its node, but may be the only copy of the earliest entries.
        newest = {max(paths)[1] for paths in lives.values()}
        self._former = [log for log in self._logs if log.directory not in newest]
        for log in self._logs:
            log.survey()
        self.nodes = sorted({log.node for log in self._logs})
        self.committed = max((log.committed for log in self._logs), default=0)
        present = [span for log in self._logs if log not in self._former for span in log.spans]
        self.last = max((span.last for span in present), default=0)
        self._first = min((span.first for span in present), default=1)
        self.installs = [index for log in self._logs for index in log.installs]
        self.damage = [log.damage for log in self._logs if log.damage]

    def begin(self) -> Snapshot | None:
        """Return the snapshot from which to replay the Raft log, or None if some node's log starts at entry 1.

        It is the oldest valid snapshot whose following entries are in some node's log. Raises LogError if there is
        none.
        """
        if any(log.spans and log.spans[0].first == 1 for log in self._logs):
            return None
        found = [snapshot for log in self._logs if log.backup for snapshot in log.backup.snapshots()]
        for path in sorted(path for log in self._logs for path in log.directory.glob("*.snapshot")):
            with contextlib.suppress(DamagedSnapshot):
                found.append(snapshot_store.verify(path))
        for snapshot in sorted(found, key=lambda one: one.header.index):
            following = snapshot.header.index + 1
            if any(span.first <= following <= span.last + 1 for log in self._logs for span in log.spans):
                return snapshot
        raise LogError(
            "the log cannot be replayed: no log begins with entry 1, and no snapshot was kept from which any "
            "node's log continues"
        )

    def entries(self, known: Mapping[str, int], first: int = 1) -> Iterator[Entry]:
        """Merge the nodes' Raft logs, and yield every entry from index `first` to the end of the longest log. Raises
        LogError.

        `known` maps each node to its reported commit index. A node's later entries might still have been overwritten,
        so they do not count as disagreement. Where logs differ, the entry with the higher term wins.
        """
        readers = [(log, (found for found in log.entries() if found.index >= first)) for log in self._logs]
        heads = {id(log): next(reader, None) for log, reader in readers}
        named = next((log.membership for log in self._logs if log.membership is not None), None)
        quorum = named.quorum if named is not None else len(self.nodes) // 2 + 1
        unseen = len(named.voters.difference(self.nodes)) if named is not None else 0
        for index in range(first, self.last + 1):
            here: list[tuple[_Log, LogEntryRecord]] = []
            for log, reader in readers:
                head = heads[id(log)]
                if head is not None and head.index == index:
                    if index < self._first or log not in self._former:
                        here.append((log, head))
                    heads[id(log)] = next(reader, None)
            if not here:
                raise LogError(
                    f"the collected logs have a gap: no log holds entry {index}, but entry {self.last} exists"
                )
            bound = [(log, found) for log, found in here if index <= max(log.committed, known.get(log.node, 0))]
            chosen = max((found for _, found in bound or here), key=lambda found: found.term)
            same = {log.node for log, found in here if found == chosen}
            other = {log.node for log, found in bound if found != chosen} - same
            same |= {log.node for log in self._logs if index <= log.installed} - other
            if entry.is_membership(chosen.command):
                named = entry.decode_membership(chosen.command)
                quorum, unseen = named.quorum, len(named.voters.difference(self.nodes))
            time_ns, commands = entry.decode(chosen.command) if entry.is_commands(chosen.command) else (0, ())
            yield Entry(index, chosen.term, time_ns, commands, sorted(same), sorted(other), quorum, unseen)


class LogError(Exception):
    """The collected log has a gap, so the run cannot be checked."""
