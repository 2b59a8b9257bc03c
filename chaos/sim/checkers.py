"""Safety checks for simulated runs, based on applied entries, client responses and disk contents.

* Agreement: at each index, all nodes apply the same entry and reach the same digest, across restarts.
* Restore: a snapshot yields the state that was seen at its index.
* Order: each node applies increasing indexes with increasing timestamps.
* Time: no entry is stamped ahead of a majority's clocks by more than the tolerance.
* Each term has at most one leader.
* Receipts name an applied entry with the same command, digest and result.
* No request is executed at two indexes.
* A read reflects everything acknowledged or read before it began.
* No node stops or fails to start without an injected cause, and none starts on a damaged log.
* At the end, all nodes are equal and a majority's logs hold every acknowledged command at its index.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from chaos.sim.machines import SimulatedMachine
from consensus.log import entry
from consensus.log.journal import Journal, LogEntry
from consensus.members.cluster_clock import TOLERANCE_NS
from consensus.ports import Receipt

if TYPE_CHECKING:
    from chaos.sim.process import Process


UNSTEADY_NS = 10**9  # normal clock error; only one node's clock may be further off
_AHEAD_NS_MAX = TOLERANCE_NS + UNSTEADY_NS


class Violation(BaseException):
    """A violated guarantee, with the `index` of the entry involved, if any.

    It may be raised inside `apply`. It is not an `Exception`, so that no handler mistakes it for a state machine bug.
    """

    def __init__(self, what: str, index: int | None = None) -> None:
        super().__init__(what)
        self.index = index


@dataclass(frozen=True, slots=True)
class Applied:
    """The record of a log entry from the first node that applied it, against which the other nodes are compared."""

    term: int
    time_ns: int
    commands: tuple[bytes, ...]
    digest: bytes
    node: str


class Checks:
    """Checks the Raft safety guarantees during one simulated run. Its methods raise Violation when a guarantee is
    broken.
    """

    def __init__(self, right_ns: Callable[[], int] | None = None) -> None:
        """Create the safety checks for a simulated run. `right_ns` returns the true time, for checking the timestamps
        of log entries. Pass it only if most nodes' clocks are correct.
        """
        self._right_ns = right_ns
        self.know_the_time = right_ns is not None
        self.applied: dict[int, Applied] = {}
        self.acknowledged: dict[int, list[bytes]] = {}  # index → commands
        self.acknowledged_index = 0  # highest index seen by a client in a receipt or read
        self.acknowledgements = 0
        self.reads = 0
        self.deaths = 0
        self.restores = 0
        self._done: dict[bytes, int] = {}  # request → index at which it was executed
        self._leaders: dict[int, str] = {}
        self._excused: set[str] = set()  # nodes with failing disks, which are allowed to stop

    @property
    def terms(self) -> int:
        """Return the number of terms that had a leader."""
        return len(self._leaders)

    # Nodes.

    def observed(self, node: str, machine: SimulatedMachine, log: Callable[[str], None] | None) -> Observed:
        """Wrap a node's state machine so that each entry that it applies is checked, and described to the trace
        function `log`.
        """
        return Observed(node, machine, self, log)

    def apply(self, node: str, index: int, seen: Applied, effects: Sequence[str]) -> None:
        first = self.applied.setdefault(index, seen)
        if first is not seen:
            if (first.term, first.time_ns, first.commands) != (seen.term, seen.time_ns, seen.commands):
                raise Violation(
                    f"{node} applied a different entry {index} than {first.node} did "
                    f"(term {seen.term} on {node}, term {first.term} on {first.node})",
                    index,
                )
            if first.digest != seen.digest:
                raise Violation(f"the state of {node} differs from that of {first.node} at index {index}", index)
            return
        if self._right_ns is not None and (ahead_ns := seen.time_ns - self._right_ns()) > _AHEAD_NS_MAX:
            raise Violation(f"entry {index} is stamped {ahead_ns / 1e9:.1f} s ahead of the clocks of a majority", index)
        for command, effect in zip(seen.commands, effects, strict=True):
            if effect != "repeated":
                before = self._done.setdefault(command, index)
                if before != index:
                    raise Violation(f"a request was executed at index {before} and again at {index}", index)

    def restored(self, node: str, claimed: int, index: int, digest: bytes) -> None:
        """Check a node's state after it restored a snapshot labelled with log index `claimed`. `index` is the last
        entry in that state that is not a no-op.
        """
        lacking = [other for other in range(index + 1, claimed + 1) if other in self.applied]
        if lacking:
            raise Violation(
                f"{node} restored a snapshot labelled with log index {claimed}, but its state lacks entry {lacking[0]}",
                lacking[0],
            )
        seen = self.applied.get(index)
        if index and seen is None:
            raise Violation(
                f"{node} restored a snapshot at log index {index}, but no node has applied that entry", index
            )
        if seen is not None and seen.digest != digest:
            raise Violation(
                f"{node} restored a snapshot whose state differs from that of {seen.node} at log index {index}", index
            )
        self.restores += 1

    def leads(self, node: str, term: int) -> None:
        other = self._leaders.setdefault(term, node)
        if other != node:
            raise Violation(f"{node} and {other} both led term {term}")

    def excuse(self, node: str) -> None:
        """Tell the checks that a node's disk is about to fail, so that its stopping is not reported as a violation."""
        self._excused.add(node)

    def died(self, node: str, why: str) -> None:
        self.deaths += 1
        if node not in self._excused:
            raise Violation(f"{node} stopped itself: {why}")
        self._excused.discard(node)

    def started(self, node: str, ruined: bool) -> None:
        self._excused.discard(node)
        if ruined:
            raise Violation(f"{node} started on a log with a flipped bit, instead of refusing to start")

    def refused_to_start(self, node: str, why: str, ruined: bool) -> None:
        if not ruined:
            raise Violation(f"{node} does not start, although its disk was not damaged: {why}")

    def malformed(self, node: str, why: str) -> None:
        raise Violation(f"{node} was sent a malformed frame by another member: {why}")

    # Clients.

    def acknowledge(self, node: str, command: bytes, receipt: Receipt) -> None:
        self.acknowledgements += 1
        seen = self.applied.get(receipt.index)
        if seen is None:
            raise Violation(f"{node} acknowledged index {receipt.index}, which no node has applied", receipt.index)
        if command not in seen.commands or (seen.term, seen.digest) != (receipt.term, receipt.digest):
            raise Violation(
                f"{node} acknowledged a command at index {receipt.index}, but that entry does not match",
                receipt.index,
            )
        self.acknowledged.setdefault(receipt.index, []).append(command)
        self.acknowledged_index = max(self.acknowledged_index, receipt.index)

    def refused(self, command: bytes) -> None:
        """Check that a command was never executed, after a node told its client that it was not written to the Raft
        log.
        """
        if command in self._done:
            raise Violation(
                "a command was executed, but its client received a not-logged error, which promises that it had "
                "no effect"
            )

    def read(self, node: str, index: int, floor: int) -> None:
        """Check that a read is not stale. The log `index` at which it was served must be at least `floor`, the highest
        index that had been acknowledged when the read began.
        """
        self.reads += 1
        if index < floor:
            raise Violation(
                f"stale read: a read on {node} was answered at index {index}, but index {floor} had already "
                "been acknowledged",
                floor,
            )
        self.acknowledged_index = max(self.acknowledged_index, index)

    # Final checks.

    def final(self, processes: Sequence[Process], quorum: int) -> None:
        """Check that all nodes have the same state and log at the end of a simulation. `processes` are the members
        whose disks are undamaged.
        """
        nodes = [process.node for process in processes if process.node is not None]
        if len({(node.core.raft.raftLastApplied, node.machine.digest()) for node in nodes}) != 1:
            raise Violation(
                f"the nodes' states are not equal at the end: {[(n.name, n.core.raft.raftLastApplied) for n in nodes]}"
            )
        last = nodes[0].core.raft.raftLastApplied
        self.logs({node.name: _entries(node.journal, last) for node in nodes}, last, quorum)

    def logs(self, logs: Mapping[str, Mapping[int, LogEntry]], last: int, quorum: int) -> None:
        """Check that the nodes' logs agree up to the committed index `last`. Entries that were compacted away are
        checked through the state hashes.
        """
        for index, seen in self.applied.items():
            if index > last:
                raise Violation(
                    f"an applied entry was lost: entry {index} was applied, but the logs end at {last}", index
                )
            for node, held in logs.items():
                if index in held and not _is(held[index], seen):
                    raise Violation(
                        f"the log of {node} holds a different entry {index} from the one {seen.node} applied", index
                    )
        for index in range(1, last + 1):
            if len({held[index] for held in logs.values() if index in held}) > 1:
                raise Violation(f"the logs differ at index {index}", index)
        for index, commands in self.acknowledged.items():
            holding = sum(
                index not in held or all(command in _commands(held[index]) for command in commands)
                for held in logs.values()
            )
            if holding < quorum:
                raise Violation(
                    f"the commands acknowledged at index {index} are in only {holding} logs, which is fewer "
                    "than a majority",
                    index,
                )


def _entries(journal: Journal, last: int) -> dict[int, LogEntry]:
    return {index: journal.at(index) for index in range(journal.first_index, last + 1)}


def _commands(held: LogEntry) -> Sequence[bytes]:
    return entry.decode(held[0]).commands if entry.is_commands(held[0]) else ()


def _is(held: LogEntry, seen: Applied) -> bool:
    data, _, term = held
    if not entry.is_commands(data) or term != seen.term:
        return False
    time_ns, commands = entry.decode(data)
    return (time_ns, tuple(commands)) == (seen.time_ns, seen.commands)


class Observed:
    """A wrapper around a simulated node's state machine that passes each applied log entry to the safety checks."""

    def __init__(self, node: str, machine: SimulatedMachine, checks: Checks, log: Callable[[str], None] | None) -> None:
        self._node = node
        self._machine = machine
        self._checks = checks
        self._log = log
        self._index = self._time_ns = 0

    def apply(self, index: int, term: int, time_ns: int, commands: Sequence[bytes]) -> Sequence[Any]:
        if index <= self._index or time_ns <= self._time_ns:
            raise Violation(
                f"{self._node} applied index {index} (time {time_ns}) after index {self._index} (time {self._time_ns})"
            )
        self._index, self._time_ns = index, time_ns
        results = self._machine.apply(index, term, time_ns, commands)
        if self._log is not None:
            count, digest = len(commands), self._machine.digest().hex()[:12]
            self._log(f"applies {index} of term {term}: {count} commands, digest {digest}")
        seen = Applied(term, time_ns, tuple(commands), self._machine.digest(), self._node)
        self._checks.apply(self._node, index, seen, [self._machine.effect(result) for result in results])
        return results

    def digest(self) -> bytes:
        return self._machine.digest()

    async def snapshot(self, fd: int) -> None:
        await self._machine.snapshot(fd)

    def restore(self, index: int, chunks: Iterable[bytes]) -> None:
        self._machine.restore(index, chunks)
        self._index, self._time_ns = self._machine.position()
        self._checks.restored(self._node, index, self._index, self.digest())
