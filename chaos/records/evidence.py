"""Reads a saved chaos run for the checkers: first the history of requests and responses, and then the Raft log.

The log is replayed through the exchange. Each history record that names a log index (an acknowledgement, read, push or
state hash) is passed on together with the state after that entry. Both files are streamed; only line offsets and
index-to-line references (8 bytes each) stay in memory.
"""

from __future__ import annotations

import mmap
from array import array
from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from chaos.records.history import AnyRecord, Done, Invoke, Pushed, Seen, decode, is_exchange_result, parts, read_sized
from chaos.records.replicated_log import Entry, LogError, ReplicatedLog
from node.backup.rebuild import Rebuilt
from node.exchange.codec import decode_command
from node.exchange.commands import Command
from node.exchange.events import Event
from node.exchange.machine import Machine
from storage.errors import StorageError

HISTORY: Final = "history.jsonl"
LOG: Final = "log"
_LINE_BITS: Final = 32  # low bits of a packed claim; the high bits hold the index
_LINE_MASK: Final = (1 << _LINE_BITS) - 1


@dataclass(frozen=True, slots=True)
class Observation:
    """A request and its response. Each order of a batch is a separate observation."""

    invoke: Invoke
    done: Done
    lines: tuple[int, int]  # history lines of the request and the response
    before: int = 0  # for a read without an index: an entry known to follow the response, or 0


@dataclass(frozen=True, slots=True)
class Step:
    """One replayed log entry, with the state after it and everything that clients and nodes reported about its
    index.
    """

    entry: Entry
    commands: Sequence[Command]
    results: Sequence[Sequence[Event]]  # the events of each command
    machine: Machine  # read-only, and valid only until the next step
    state_hash: str
    told: Sequence[Observation] = ()  # acknowledgements, rejections and reads at this index
    unindexed_reads: Sequence[Observation] = ()  # reads without an index, served at this index or later
    pushed: Sequence[tuple[int, Pushed]] = ()  # with their history lines
    seen: Sequence[tuple[int, Seen]] = ()

    @property
    def time_ns(self) -> int:
        """Return the exchange's time at this entry: the entry's own, unless the clock follows a recording."""
        return self.machine.time_ns if self.machine.playback.recorded_time else self.entry.time_ns

    @property
    def observed_s(self) -> float:
        """Return the time at which a client or a status poll first saw this log entry's index, or 0 if none did."""
        records = (*(told.done for told in self.told), *(one for _, one in self.pushed), *(one for _, one in self.seen))
        return min((record.at_s for record in records), default=0.0)


@dataclass(frozen=True, slots=True)
class Begin:
    """The exchange's state before the first log entry that the checkers replay."""

    machine: Machine  # read-only
    event_seqs: Mapping[str, int]  # user → number of the newest private event
    start_event_seq: int = 0  # the number of a user without events; above 0 in a restored exchange


class Evidence:
    """Reads a saved chaos run for the checkers. Iterate `records` once, then call `begin`, then iterate `steps`."""

    def __init__(self, directory: Path) -> None:
        self.log = ReplicatedLog(directory / LOG)
        self._path = directory / HISTORY
        self._offsets = array("Q", [0])  # the offset of line n is at position n - 1
        self._invoked = array("L")  # line of the request, by operation
        self._claims = array("Q")  # packed index and line, in line order
        self._known: dict[str, int] = {}  # node → highest commit index it reported
        self._last = 0  # highest index in any record
        self._known_by_clients = 0  # highest index in acknowledgements and pushes, which come from the leader
        self._reading: dict[int, int] = {}  # open non-stale read → highest index known when it began
        # Reads whose log index has no upper bound yet: (the read's operation number, the first operation that began
        # after it, the minimum index that it must reflect).
        self._unbounded: list[tuple[int, int, int]] = []
        self._after = array("Q")  # by operation, for a read without an index: a log index known to follow it
        self._before = 0  # index of the initial state
        # Set by `steps`: (log index, history line) of records that name an index that no log reached.
        self.unfounded: list[tuple[int, int]] = []

    def records(self) -> Iterator[tuple[int, AnyRecord]]:
        """Yield every history record with its line number. Raises HistoryError."""
        for line, size, record in read_sized(self._path):
            self._offsets.append(self._offsets[-1] + size)
            self._note(line, record)
            yield line, record

    def begin(self) -> Begin:
        """Return the exchange state from which the log is replayed. It is empty, or restored from a snapshot if the
        cluster was running before the test. Raises LogError.
        """
        snapshot = self.log.begin()
        if snapshot is None:
            return Begin(Machine(), {})
        rebuilt = Rebuilt()
        try:
            rebuilt.restore(snapshot)
        except (ValueError, StorageError) as error:
            raise LogError(f"the snapshot from which the log must be replayed cannot be read: {error}") from error
        self._before = snapshot.header.index
        return Begin(rebuilt.machine, rebuilt.hub.private.numbers(), rebuilt.hub.private.start_seq)

    @property
    def first_replayed(self) -> int:
        """The index of the first entry that `steps` yields. Call `begin` first."""
        return self._before + 1

    def steps(self, begin: Begin) -> Iterator[Step]:
        """Replay the Raft log through a fresh exchange and yield each entry, up to the last one known to be committed.
        Raises LogError, CodecError.
        """
        claims = sorted(self._claims)
        at = bisect_left(claims, self._before + 1 << _LINE_BITS)  # older claims are not checked
        last = max(self.log.committed, self._last)
        machine = begin.machine
        state_hash = machine.digest().hex()
        with self._path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as text:
            for entry in self.log.entries(self._known, self._before + 1):
                if entry.index > last:
                    break
                commands: Sequence[Command] = ()
                results: Sequence[Sequence[Event]] = ()
                if entry.commands:
                    results = machine.apply(entry.index, entry.time_ns, entry.commands)
                    commands = [decode_command(command) for command in entry.commands]
                    state_hash = machine.digest().hex()
                first = at
                while at < len(claims) and claims[at] >> _LINE_BITS <= entry.index:
                    at += 1
                step = Step(entry, commands, results, machine, state_hash)
                yield self._present(step, claims[first:at], text) if at > first else step
        self.unfounded = [(claim >> _LINE_BITS, claim & _LINE_MASK) for claim in claims[at:]]

    def _note(self, line: int, record: AnyRecord) -> None:
        """Index a history record by the Raft log indexes that it mentions, so that it can be found when the log is
        replayed.
        """
        if isinstance(record, Invoke):
            missing = record.op + 1 - len(self._invoked)  # operation numbers are dense and ordered
            self._invoked.extend([0] * missing)
            self._invoked[record.op] = line
            self._after.extend([0] * missing)
            if record.action.startswith("read_") and record.level != "stale":
                self._reading[record.op] = self._known_by_clients
        elif isinstance(record, Done):
            told = record.result if isinstance(record.result, list) else ()
            indexes = {one.get("log_index", 0) for one in told if isinstance(one, dict)}
            for index in indexes | {record.log_index or record.applied_index}:
                self._claim(index, line)
            self._bound(record, max(indexes, default=record.log_index), line)
        elif isinstance(record, Pushed):
            self._claim(record.log_index, line)
            self._known_by_clients = max(self._known_by_clients, record.log_index)
        elif isinstance(record, Seen):
            self._claim(record.applied_index, line)
            self._known[record.node] = max(self._known.get(record.node, 0), record.commit_index)

    def _bound(self, done: Done, index: int, line: int) -> None:
        """Use a finished request to narrow down the log index at which reads were served, for reads that reported none.
        `index` is the request's log index, or 0 if it has none.
        """
        shows = self._reading.pop(done.op, 0)
        if shows and not done.applied_index and is_exchange_result(done):
            self._claim(shows, line)
            self._unbounded.append((done.op, len(self._invoked), shows))
        if index:
            self._known_by_clients = max(self._known_by_clients, index)
            unbounded, self._unbounded = self._unbounded, []
            for read in unbounded:
                op, following, shows = read
                if done.op >= following and index > shows:
                    self._after[op] = index
                else:
                    self._unbounded.append(read)

    def _claim(self, index: int, line: int) -> None:
        if index:
            self._claims.append(index << _LINE_BITS | line)
            self._last = max(self._last, index)

    def _present(self, step: Step, claims: Sequence[int], text: mmap.mmap) -> Step:
        told: list[Observation] = []
        unindexed_reads: list[Observation] = []
        pushed: list[tuple[int, Pushed]] = []
        seen: list[tuple[int, Seen]] = []
        index = step.entry.index
        for claim in claims:
            line = claim & _LINE_MASK
            record = self._read(line, text)
            if isinstance(record, Pushed):
                pushed.append((line, record))
            elif isinstance(record, Seen):
                seen.append((line, record))
            elif isinstance(record, Done):
                asked = self._invoked[record.op]
                invoke = self._read(asked, text)
                assert isinstance(invoke, Invoke)
                if invoke.action.startswith("read_") and not record.applied_index:
                    unindexed_reads.append(Observation(invoke, record, (asked, line), self._after[record.op]))
                    continue
                told += [
                    Observation(one, done, (asked, line))
                    for one, done in parts(invoke, record)
                    if (done.log_index or done.applied_index) == index
                ]
        return replace(step, told=told, unindexed_reads=unindexed_reads, pushed=pushed, seen=seen)

    def _read(self, line: int, text: mmap.mmap) -> AnyRecord:
        return decode(text[self._offsets[line - 1] : self._offsets[line]])
