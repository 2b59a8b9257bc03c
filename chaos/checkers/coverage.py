"""Counts the situations in which a guarantee could have broken (`chaos.results.guarantees`).

A count is a claim: if the nodes had had the matching bug, the run would have failed. So each rule below counts only
what the history and the log prove, and leaves a doubtful situation out.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from math import inf
from typing import Final

from chaos.checkers.base import Checker
from chaos.checkers.requests import key_of_command
from chaos.records.evidence import Step
from chaos.records.history import (
    POWER_CUT,
    READER,
    THE_PROGRAM,
    AnyRecord,
    Done,
    Fault,
    Invoke,
    LateWrite,
    Majority,
    OutageLimit,
    Revoked,
    Seen,
    Setup,
)
from chaos.results.outages import WRITES
from node.exchange.events import RequestRepeated

CLAIM_S: Final = 0.05  # far longer than a running node needs to handle a read
POWER_CUT_S: Final = 5.0  # far shorter than the half minute after which Linux writes unsynced data by itself
NOT_RUNNING: Final = "not running"  # the problem of a node that refuses connections


class Coverage(Checker):
    """Follows a run as a checker does, but only counts."""

    name = "coverage"

    def __init__(self) -> None:
        super().__init__()
        self._setup: Setup | None = None
        self._lost_entries = _LostEntries()
        self._retries = _Retries()
        self._deposed_reads = _DeposedReads()
        self._power_cuts = 0
        self._reboots = _Reboots()
        self._hung_leaders = _HungLeaders()
        self._restarts = _Restarts()
        self._late_writes = _LateWrites()

    def record(self, line: int, record: AnyRecord) -> None:
        if isinstance(record, Setup):
            self._setup = record
        if self._setup is None:
            return
        self._lost_entries.record(record)
        self._retries.record(record)
        self._deposed_reads.record(record, self._setup)
        self._power_cuts += _is_power_cut_of_all(record, self._setup)
        self._reboots.record(record, self._setup)
        self._hung_leaders.record(record, self._setup)
        self._restarts.record(record, self._setup)
        self._late_writes.record(record, self._setup)

    def step(self, step: Step) -> None:
        self._lost_entries.step(step)
        self._retries.step(step)

    def counts(self, installs: Sequence[int], *, has_log: bool) -> dict[str, int | None]:
        """Return each guarantee's count, or None where the run lacks the evidence. `installs` has the index of each
        snapshot that a node received.
        """
        installed = sum(index > self._restarts.first_index for index in installs)
        has_faults = self._setup is not None and not self._setup.is_attached
        counts = {
            "commit": self._lost_entries.count() if has_log else None,
            "power-cut": self._power_cuts if has_faults else self._reboots.count(),
            "retry": self._retries.count if has_log else None,
            "reads": self._deposed_reads.count,
            "hung-leader": self._hung_leaders.count if has_faults else None,
            "catch-up": self._restarts.count + installed,
            "revocation": self._late_writes.count(),
        }
        return dict.fromkeys(counts) if self._setup is None or self.violations else counts


class _LostEntries:
    """Counts the terms whose leader showed an entry in its status that the cluster's log has from a later term.

    An entry that a leader logs at the moment of its death does not count, because no node could have acknowledged it.
    """

    def __init__(self) -> None:
        self._open_writes: set[int] = set()
        self._logged: dict[int, int] = {}  # term → its leader's last index
        self._first_indexes: dict[int, int] = {}  # term → its first index in the cluster's log

    def record(self, record: AnyRecord) -> None:
        if isinstance(record, Invoke) and record.action in WRITES:
            self._open_writes.add(record.op)
        elif isinstance(record, Done):
            self._open_writes.discard(record.op)
        elif isinstance(record, Seen) and record.leads_to and self._open_writes:
            self._logged[record.term] = max(record.leads_to, self._logged.get(record.term, 0))

    def step(self, step: Step) -> None:
        self._first_indexes.setdefault(step.entry.term, step.entry.index)

    def count(self) -> int:
        count = 0
        for term, last_index in self._logged.items():
            count += any(later > term and first <= last_index for later, first in self._first_indexes.items())
        return count


class _Retries:
    """Counts the test clients' commands that the log holds again after they had run."""

    def __init__(self) -> None:
        self.count = 0
        self._accounts: set[str] = set()

    def record(self, record: AnyRecord) -> None:
        if isinstance(record, Invoke):
            self._accounts.add(record.arguments.get("account_id", ""))

    def step(self, step: Step) -> None:
        for command, events in zip(step.commands, step.results, strict=True):
            if events and isinstance(events[0], RequestRepeated) and not events[0].code:
                key = key_of_command(command, step.machine)
                self.count += key is not None and key[0] in self._accounts


@dataclass(slots=True)
class _Read:
    node: str
    missed_index: int  # of the newest write that had been acknowledged when the read began
    claimed_s: float = inf  # when the node next said that it leads


class _DeposedReads:
    """Counts the deposed leaders that were sent a read after their successor had acknowledged a write.

    The node must have served old data, or have gone on claiming to lead for long enough to handle the read. A node that
    resumes with its links intact claims that too, but only until it reads its next message.
    """

    def __init__(self) -> None:
        self._deposed: set[tuple[str, int]] = set()  # each with its term
        self._terms: dict[str, int] = {}  # node → the last term in which it led
        self._acknowledged_index = 0
        self._reads: dict[int, _Read] = {}  # by operation

    @property
    def count(self) -> int:
        return len(self._deposed)

    def record(self, record: AnyRecord, setup: Setup) -> None:
        if isinstance(record, Invoke) and record.client.startswith(READER):
            node = setup.nodes[record.client.removeprefix(READER)]
            self._reads[record.op] = _Read(node, self._acknowledged_index)
        elif isinstance(record, Seen) and not record.problem:
            self._record_status(record)
        elif isinstance(record, Done) and record.op in self._reads:
            self._record_answer(record)
        elif isinstance(record, Done):
            self._acknowledged_index = max(self._acknowledged_index, record.log_index)

    def _record_status(self, seen: Seen) -> None:
        if seen.role == "leader":
            self._terms[seen.node] = seen.term
        for op, read in tuple(self._reads.items()):
            if read.node != seen.node:
                continue
            if seen.role != "leader" or seen.commit_index >= read.missed_index:
                del self._reads[op]
            elif seen.at_s >= read.claimed_s + CLAIM_S:
                self._count_if_deposed(seen.node)
            else:
                read.claimed_s = min(read.claimed_s, seen.at_s)

    def _record_answer(self, done: Done) -> None:
        read = self._reads[done.op]
        if done.outcome == "ok" and done.applied_index < read.missed_index:
            self._count_if_deposed(read.node)
        if not done.code:  # otherwise the node refused it, perhaps while it still claims to lead
            del self._reads[done.op]

    def _count_if_deposed(self, node: str) -> None:
        """A new leader is behind its predecessor too, until it has committed an entry."""
        if node in self._terms and self._terms[node] < max(self._terms.values()):
            self._deposed.add((node, self._terms[node]))


class _HungLeaders:
    """Counts the hung disks of a leader that, if it had stayed, would have failed the run.

    In a scenario file, the disk must hang for longer than `max_outage`, while nothing else could move the leadership or
    excuse the outage. A built-in scenario itself fails if the leader stays. A leader that stays and goes on committing
    causes no outage, so it does not count.
    """

    def __init__(self) -> None:
        self.count = 0
        self._limit_s: float | None = None
        self._has_majority = True
        self._last_write_s = 0.0
        self._leader = (0, "")  # the highest term in which a leader was seen, and that leader
        self._active: dict[int, set[str]] = {}  # a fault's number → the nodes that it hits
        self._hangs: dict[int, str] = {}  # a fault's number → the leader whose disk it holds
        self._since_s: dict[int, float] = {}  # a fault's number → since when nothing has excused its leader

    def record(self, record: AnyRecord, setup: Setup) -> None:
        if isinstance(record, OutageLimit):
            self._limit_s = record.seconds
        elif isinstance(record, Seen) and record.role == "leader":
            self._leader = max(self._leader, (record.term, record.node))
        elif isinstance(record, Done) and record.log_index:
            self._last_write_s = record.at_s
        elif isinstance(record, Majority):
            self._has_majority = record.exists
            self._end_excused(record.at_s, len(setup.nodes))
        elif isinstance(record, Fault) and record.target != THE_PROGRAM:
            self._record_fault(record, set(setup.nodes.values()))
            self._end_excused(record.at_s, len(setup.nodes))

    def _record_fault(self, fault: Fault, names: set[str]) -> None:
        if fault.phase == "injected":
            hit = self._active[fault.number] = _nodes_of(fault, names)
            _, leader = self._leader
            if fault.name == "hung disk" and leader in hit and 2 * len(hit) < len(names):
                self._hangs[fault.number] = leader
        elif fault.phase == "verified" and fault.number in self._hangs:
            self._since_s[fault.number] = fault.at_s
            self.count += not fault.label
        elif fault.phase in ("healed", "failed"):
            self._active.pop(fault.number, None)
            self._end(fault.number, fault.at_s)

    def _end_excused(self, at_s: float, node_count: int) -> None:
        for number, leader in tuple(self._hangs.items()):
            hit = {node for other, nodes in self._active.items() if other != number for node in nodes}
            could_lose_election = leader in hit or 2 * len(hit) > node_count
            if could_lose_election or not self._has_majority:
                self._end(number, at_s)

    def _end(self, number: int, at_s: float) -> None:
        hung_leader = self._hangs.pop(number, None)
        hung_s = at_s - self._since_s.pop(number, at_s)
        if self._limit_s is not None and hung_s > self._limit_s:
            _, leader = self._leader
            self.count += leader != hung_leader or at_s - self._last_write_s > self._limit_s


class _Restarts:
    """Counts the nodes that answer again after the others have committed entries while they were not running.

    On other machines, a firewall can refuse connections to a node that runs. So there the leader must have lost it too.
    """

    def __init__(self) -> None:
        self.count = 0
        self.first_index = 0  # the commit index at the start of the load
        self._commit_index = 0
        self._stopped_at: dict[str, int] = {}  # node → the commit index when it was first found stopped
        self._behind: set[str] = set()
        self._unlinked: Sequence[str] = ()  # by the newest status of a leader that can commit

    def record(self, record: AnyRecord, setup: Setup) -> None:
        if not isinstance(record, Seen):
            return
        self.first_index = self.first_index or record.commit_index
        self._commit_index = max(self._commit_index, record.commit_index)
        if record.leads_to:
            self._unlinked = record.unlinked
        if record.problem == NOT_RUNNING:
            if setup.is_attached and record.node not in self._unlinked:
                return
            if self._commit_index > self._stopped_at.setdefault(record.node, self._commit_index):
                self._behind.add(record.node)
        elif not record.problem:
            self.count += record.node in self._behind
            self._behind.discard(record.node)
            self._stopped_at.pop(record.node, None)


class _Reboots:
    """Counts the declared power cuts of a deployed cluster that the nodes' status confirms.

    All nodes must have been silent at the same time, while writes were open and soon after one was acknowledged. Each
    must then have come back with a new boot id.
    """

    def __init__(self) -> None:
        self._count = 0
        self._boot_ids: dict[str, str] = {}  # by node, the newest
        self._silent: set[str] = set()
        self._open_writes: set[int] = set()
        self._last_write_s = -inf
        self._last_answer_s = 0.0
        self._is_declared = False
        self._cut: dict[str, str] = {}  # the nodes that have not started again since the cut, with their old boot ids

    def count(self) -> int | None:
        return self._count if self._boot_ids else None

    def record(self, record: AnyRecord, setup: Setup) -> None:
        if isinstance(record, Fault) and record.phase == "injected":
            self._is_declared = record.name == POWER_CUT and set(record.nodes or ()) == set(setup.nodes.values())
            self._cut = {}
        elif isinstance(record, Invoke) and record.action in WRITES:
            self._open_writes.add(record.op)
        elif isinstance(record, Done):
            self._open_writes.discard(record.op)
            if record.log_index:
                self._last_write_s = record.at_s
        elif isinstance(record, Seen) and record.problem:
            self._record_silence(record.node, set(setup.nodes.values()))
        elif isinstance(record, Seen) and record.boot_id:
            self._record_answer(record)

    def _record_silence(self, node: str, names: set[str]) -> None:
        self._silent.add(node)
        is_trading = bool(self._open_writes) and self._last_answer_s - self._last_write_s <= POWER_CUT_S
        if self._is_declared and is_trading and self._silent == names == self._boot_ids.keys():
            self._is_declared = False
            self._cut = dict(self._boot_ids)

    def _record_answer(self, seen: Seen) -> None:
        self._silent.discard(seen.node)
        self._last_answer_s = seen.at_s
        self._boot_ids[seen.node] = seen.boot_id
        old_boot_id = self._cut.pop(seen.node, None)
        if old_boot_id == seen.boot_id:
            self._cut = {}
        elif old_boot_id is not None and not self._cut:
            self._count += 1


@dataclass(slots=True)
class _Exposure:
    """A leader that was sent a write with a credential that was still valid in its state."""

    term: int
    revoked_index: int
    claimed_s: float = inf  # when it next said that it leads
    has_handled: bool = False


class _LateWrites:
    """Counts the leaders that were sent a write with a revoked credential, before they had applied the revocation.

    The leader must have stayed behind for long enough to handle the write, and have caught up in the same term.
    Otherwise it could have rejected or lost the write even with the bug.
    """

    def __init__(self) -> None:
        self._count = 0
        self._revoked: dict[str, Revoked] = {}  # by credential
        self._latest: dict[str, Seen] = {}  # by node
        self._exposures: dict[str, _Exposure] = {}  # by node

    def count(self) -> int | None:
        return self._count if self._revoked else None

    def record(self, record: AnyRecord, setup: Setup) -> None:
        if isinstance(record, Revoked):
            self._revoked[record.credential] = record
        elif isinstance(record, LateWrite):
            self._record_write(self._revoked[record.credential], setup.nodes[record.url])
        elif isinstance(record, Seen) and not record.problem:
            self._latest[record.node] = record
            self._record_status(record)

    def _record_write(self, revoked: Revoked, node: str) -> None:
        seen = self._latest.get(node)
        if seen is None or seen.role != "leader":
            return
        if 0 < revoked.issued_index <= seen.applied_index < revoked.log_index:
            self._exposures.setdefault(node, _Exposure(seen.term, revoked.log_index))

    def _record_status(self, seen: Seen) -> None:
        exposure = self._exposures.get(seen.node)
        if exposure is None:
            return
        if (seen.role, seen.term) != ("leader", exposure.term):
            del self._exposures[seen.node]
        elif seen.applied_index >= exposure.revoked_index:
            self._count += exposure.has_handled
            del self._exposures[seen.node]
        else:
            exposure.claimed_s = min(exposure.claimed_s, seen.at_s)
            exposure.has_handled = seen.at_s >= exposure.claimed_s + CLAIM_S


def _is_power_cut_of_all(record: AnyRecord, setup: Setup) -> bool:
    """A node that keeps its power has every entry, and would hide what the others have lost."""
    if not isinstance(record, Fault) or (record.name, record.phase) != ("power loss", "verified"):
        return False
    names = set(setup.nodes.values())
    return _nodes_of(record, names) == names


def _nodes_of(fault: Fault, names: Collection[str]) -> set[str]:
    """Return the nodes that a fault hits. One that names no node, such as packet loss, hits all."""
    if fault.nodes is None:  # a run of 0.19.0 or earlier saved only the text for display
        return set(re.findall(r"[\w.-]+", fault.target)).intersection(names) or set(names)
    return set(fault.nodes or names)
