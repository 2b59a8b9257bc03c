"""Bugs that are injected on purpose to test the simulator. Each removes one safeguard from the real code, and the
simulation must detect it with some random seed.

A mutation is a context manager that patches the code. Detecting it proves both that the checks work and that the
safeguard is needed.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from unittest import mock

from chaos.sim.disk import Disk
from chaos.sim.world import Settings, Verdict, simulate
from consensus.core import Core
from consensus.flow_control.group_commit import Batch
from consensus.leadership.elections import Elections
from consensus.leadership.reads import Reads
from consensus.leadership.slow_leader import SlowLeader
from consensus.log import entry
from consensus.log.hard_state import HardState
from consensus.log.journal import Journal
from consensus.members.cluster_clock import ClusterClock
from consensus.network.wire import Frame, Message
from consensus.protocol import guards
from consensus.protocol.guards import Progress
from consensus.protocol.peers import Peer
from consensus.protocol.raft import Raft
from consensus.protocol.sync_barrier import SyncBarrier
from consensus.protocol.transport import Transport
from consensus.replica import Replica
from consensus.snapshotting.snapshots import Snapshots
from node.exchange import machine
from node.exchange.commands import RaiseRules
from node.exchange.events import Event, RulesRaised
from node.exchange.levels import rules_upgrade
from node.exchange.limits import idempotency
from node.exchange.machine import Machine
from node.exchange.state import State
from storage import snapshot_store
from storage.files import AppendFile
from storage.snapshot_store import Header, Snapshot

SEEDS_MAX = 200


@dataclass(frozen=True, slots=True)
class Mutation:
    """A bug that is injected on purpose to prove that the checks detect it. Those marked `quick` are detected within a
    few seeds, so the regular tests include them.
    """

    name: str
    what: str
    plant: Callable[[], AbstractContextManager[Any]]
    quick: bool = False
    nodes: int = 3


def _replaced(owner: Any, name: str, value: Any) -> Callable[[], AbstractContextManager[Any]]:
    return lambda: mock.patch.object(owner, name, value, create=not hasattr(owner, name))


def _forget_hard_state(self: Journal, term: int, vote: str | None) -> None:
    """Injected bug: keep the Raft term and vote in memory only."""
    self._hard_state = HardState(term, vote)


def _truncating(journal: Journal, message: Message) -> int | None:
    if journal.term_at(message["prevLogIdx"]) != message["prevLogTerm"]:
        return None
    return int(message["entries"][-1][1] if message["entries"] else message["prevLogIdx"])


@contextmanager
def _moved(_self: Raft, _node: Any) -> Iterator[None]:
    yield


@contextmanager
def _no_rebasing() -> Iterator[None]:
    with mock.patch.object(Raft, "next_index_kept", _moved), mock.patch.object(guards, "rebase", _truncating):
        yield


@contextmanager
def _no_floor() -> Iterator[None]:
    """Injected bug: always truncate the log on an append, even below the commit index."""
    cut = Journal.deleteEntriesFrom

    def patched(self: Journal, first: int) -> None:
        committed, self._commit_index = self._commit_index, 0
        cut(self, first)
        self._commit_index = min(committed, self.last_index)

    with _no_rebasing(), mock.patch.object(Journal, "deleteEntriesFrom", patched):
        yield


@contextmanager
def _ignore_response_terms() -> Iterator[None]:
    """Injected bug: count followers' acknowledgements even if they are from an earlier term."""
    handle = Transport._on_acknowledgement

    def patched(self: Transport, peer: Peer, frame: Frame) -> None:
        handle(self, peer, frame._replace(term=self._raft.term))

    with mock.patch.object(Transport, "_on_acknowledgement", patched):
        yield


@contextmanager
def _snapshots_unsynced() -> Iterator[None]:
    sync = Disk.fsync

    def patched(self: Disk, fd: int) -> None:
        if self.path_of(fd).parent.name != "snapshots":
            sync(self, fd)

    with mock.patch.object(Disk, "fsync", patched):
        yield


@contextmanager
def _installs_unsynced() -> Iterator[None]:
    sync = Disk.fdatasync

    def patched(self: Disk, fd: int) -> None:
        if not self.path_of(fd).name.endswith(".incoming"):
            sync(self, fd)

    with mock.patch.object(Disk, "fdatasync", patched):
        yield


@contextmanager
def _header_ahead() -> Iterator[None]:
    """Injected bug: label snapshots with a log index that has not been applied yet."""
    begin = Core.begin_snapshot

    def patched(self: Core) -> Header:
        header = begin(self)
        index = min(self.raft.raftCommitIndex + 1, self._journal.last_index)
        return replace(header, index=index, term=self._journal.term_at(index) or header.term)

    with mock.patch.object(Core, "begin_snapshot", patched):
        yield


def _unchecked(path: Path, name: str | None = None) -> Snapshot:
    """Injected bug: accept a snapshot file without verifying its checksum."""
    data = path.read_bytes()
    start = 12
    (length,) = struct.unpack_from("<I", data, start - 4)
    return Snapshot(path, snapshot_store.decode_header(data[start : start + length]), start + length, len(data) - 40)


def _acknowledge_early(self: Core) -> bool:
    """Injected bug: acknowledge commands as soon as they are logged, before they are committed."""
    any_logged = False
    while (packed := self.batch.pack()) is not None:
        commands, parts = packed
        self._logged_time_ns = self.log_time_ns()
        index = self.raft.append(entry.encode(self._logged_time_ns, commands))
        self.batch.logged(index, self.raft.term, parts, self._now())
        results = [None] * len(commands)
        digest = self._machine.digest()
        self.batch.applied(index, self.raft.term, self._logged_time_ns, digest, results, self._now())
        any_logged = True
    return any_logged


def _early_apply(self: Raft) -> bool:
    """Injected bug: apply every logged entry, committed or not."""
    applied = self.raftLastApplied
    while applied < self._journal.last_index:
        applied += 1
        command, index, term = self._journal.at(applied)
        self._SyncObj__raftLastApplied = applied
        if entry.is_commands(command):
            self._apply(index, term, command)
    self._apply_backlog = False
    return False


def _twice(self: Raft) -> bool:
    """Injected bug: apply the last entry of the log twice on followers."""
    limit = min(self._SyncObj__raftCommitIndex, self._journal.durable_index)
    applied = self.raftLastApplied
    while applied < limit:
        applied += 1
        command, index, term = self._journal.at(applied)
        self._SyncObj__raftLastApplied = applied
        if entry.is_commands(command):
            self._apply(index, term, command)
            if index == self._journal.last_index and not self.is_leader:
                self._apply(index, term, command)
    self._apply_backlog = False
    return False


def _unconfirmed(self: Reads, confirmed: Any, commit_index: int | None, applied_index: int) -> None:
    """Injected bug: serve reads without confirming that this node is still the leader."""
    waiting, self._waiting = self._waiting, []
    for read in waiting:
        read.done(applied_index)


@contextmanager
def _wrong_receipts() -> Iterator[None]:
    applied = Batch.applied

    def patched(self: Batch, index: int, term: int, *rest: Any) -> None:
        _, parts, logged_at = self._in_flight[index]
        self._in_flight[index] = (term, parts, logged_at)
        applied(self, index, term, *rest)

    with mock.patch.object(Batch, "applied", patched), mock.patch.object(Batch, "fail_all", lambda *_: None):
        yield


def _forget_requests() -> AbstractContextManager[Any]:
    return mock.patch.multiple(idempotency.IdempotencyKeys, remember=lambda *_: None, remember_order=lambda *_: None)


def _skip_unknown_rules(state: State, command: RaiseRules, raw: bytes, events: list[Event]) -> None:
    if len(state.levels) < command.level == state.rules.level + 1:
        events.append(RulesRaised(command.level))
    else:
        rules_upgrade.raise_rules(state, command, raw, events)


@contextmanager
def _newest_rules() -> Iterator[None]:
    """Injected bug: apply the newest version of the trading rules even to log entries from before it was activated."""
    apply = Machine.apply

    def corrected(self: Machine, index: int, time_ns: int, commands: Any) -> list[list[Event]]:
        if self.rules is not self.levels[-1]:
            rules_upgrade.follow(self, self.levels[-1]._replace(level=self.rules.level))
        return apply(self, index, time_ns, commands)

    with mock.patch.object(Machine, "apply", corrected):
        yield


async def _never_wait(self: Replica) -> bool:
    """Injected bug: check credentials against whatever part of the log a new leader has applied."""
    return False


MUTATIONS: tuple[Mutation, ...] = (
    Mutation(
        "no-fsync",
        "syncs return without syncing",
        lambda: mock.patch.multiple(AppendFile, datasync=lambda self: None, start_datasync=lambda self, kernel: False),
        quick=True,
    ),
    Mutation(
        "promise-before-fsync",
        "acknowledgements cover what is written, durable or not",
        _replaced(Journal, "durable_index", property(lambda self: self.last_index, lambda self, value: None)),
    ),
    Mutation(
        "vote-before-fsync",
        "votes and vote requests are sent before they are durable",
        _replaced(SyncBarrier, "after", lambda self, position, send: send()),
    ),
    Mutation(
        "forgotten-term-and-vote",
        "term and vote are not in the log",
        _replaced(Journal, "setCurrentTerm", _forget_hard_state),
        quick=True,
    ),
    Mutation(
        "vote-counted-twice",
        "P7: a duplicated vote counts twice",
        _replaced(guards.Votes, "admit", lambda self, voter, term: True),
        nodes=5,
    ),
    Mutation(
        "late-acknowledgement",
        "P6: acknowledgements from an earlier term count in this one",
        _ignore_response_terms,
        nodes=5,
    ),
    Mutation(
        "leader-counts-itself-early",
        "a follower's copy counts although the leader's own is not durable",
        _replaced(Progress, "countable", lambda self, durable_index: self.acked),
    ),
    Mutation(
        "acknowledged-before-commit",
        "receipts are given when an entry is logged",
        _replaced(Core, "_log_entries", _acknowledge_early),
        quick=True,
    ),
    Mutation(
        "applied-before-commit",
        "everything in the log is applied",
        _replaced(Raft, "_SyncObj__applyLogEntries", _early_apply),
        quick=True,
    ),
    Mutation(
        "applied-twice",
        "a follower applies the newest entry twice",
        _replaced(Raft, "_SyncObj__applyLogEntries", _twice),
        quick=True,
    ),
    Mutation(
        "unconditional-truncation",
        "P5: every append truncates the log after its previous entry",
        _no_rebasing,
    ),
    Mutation(
        "truncation-below-commit",
        "P5: an append may truncate committed entries too",
        _no_floor,
    ),
    Mutation(
        "trimmed-too-far",
        "the log is compacted up to the newest snapshot, leaving no fallback",
        _replaced(
            Snapshots,
            "trim_to",
            lambda self, held, *_: min(self._sound[0].header.index, held) if self._sound else 0,
        ),
    ),
    Mutation(
        "snapshot-not-synced",
        "the log is trimmed behind snapshots that are not on the disk",
        _snapshots_unsynced,
    ),
    Mutation(
        "installed-snapshot-not-synced",
        "a node restarts from a received snapshot that is not synced",
        _installs_unsynced,
    ),
    Mutation(
        "snapshot-not-verified",
        "P12: a snapshot is restored without verifying its checksum",
        _replaced(snapshot_store, "verify", _unchecked),
    ),
    Mutation(
        "snapshot-ahead-of-its-state",
        "a snapshot claims entries that were not applied when it was taken",
        _header_ahead,
        quick=True,
    ),
    Mutation(
        "skipped-request-record",
        "the exchange does not remember its requests",
        _forget_requests,
        quick=True,
    ),
    Mutation(
        "unconfirmed-read",
        "a read is answered without asking a majority",
        _replaced(Reads, "advance", _unconfirmed),
        quick=True,
    ),
    Mutation(
        "lease-without-vow",
        "P8: a follower votes for another node during its leader's lease",
        _replaced(Elections, "_withheld_until", property(lambda self: float("-inf"), lambda self, value: None)),
    ),
    Mutation(
        "endless-lease",
        "an isolated leader keeps serving reads from its lease",
        _replaced(Core, "holds_lease", lambda self, now: self.raft.is_leader),
    ),
    Mutation(
        "hung-leader-stays",
        "a leader whose disk hangs does not hand over",
        _replaced(SlowLeader, "should_hand_over", lambda self, now: False),
        quick=True,
    ),
    Mutation(
        "time-not-monotonic",
        "P24: entry timestamps may go backwards",
        _replaced(Journal, "last_time_ns", lambda self: 0),
        quick=True,
    ),
    Mutation(
        "whatever-the-clock-says",
        "P24: a leader stamps entries with its own clock, ignoring the others",
        _replaced(ClusterClock, "time_ns", lambda self: self.own_ns()),
    ),
    Mutation(
        "undelivered-outcome",
        "P21: a deposed leader answers pending commands with the result of whichever entry took their index",
        _wrong_receipts,
    ),
    Mutation(
        "unknown-rules-passed-over",
        "a node continues under the old rules when it does not know the new ones",
        lambda: mock.patch.dict(machine.HANDLERS, {RaiseRules: _skip_unknown_rules}),
    ),
    Mutation(
        "newest-rules-at-once",
        "a node applies its newest rules regardless of the level in the log",
        _newest_rules,
        quick=True,
    ),
)
# The simulator has no API server, so only real nodes can show these.
API_MUTATIONS: tuple[Mutation, ...] = (
    Mutation(
        "stale-credentials",
        "a new leader checks keys and logins before it has caught up",
        _replaced(Replica, "catch_up", _never_wait),
    ),
)


def named(name: str) -> Mutation:
    """Return the injectable bug with this name. Raises KeyError."""
    return {mutation.name: mutation for mutation in (*MUTATIONS, *API_MUTATIONS)}[name]


def hunt(mutation: Mutation, seeds: range = range(SEEDS_MAX)) -> Verdict | None:
    """Simulate one seed after another until the injected bug is detected. Return that run's verdict, or None. Call this
    inside `virtual_time`.
    """
    with mutation.plant():
        for seed in seeds:
            verdict = simulate(seed, Settings(nodes=mutation.nodes))
            if verdict.violation is not None:
                return verdict
    return None
