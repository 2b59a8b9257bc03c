"""Checks linearizability by testing the order of the Raft log against what the clients observed. Each acknowledgement
names its log index, so the check runs in linear time.

* Agreement: all logs hold the same entry at each index.
* Presence: an acknowledged request is at its index, a failed one nowhere, and one with an unknown outcome at most once.
  Nothing is executed without a request.
* Real time: whatever was known to be committed when a request began precedes it in the log, and linearizable reads
  reflect it.
* Correctness: replaying the log reproduces every response and state hash.

Together these make the log order a linearization (Herlihy and Wing, 1990). `search` looks for one without the log.
"""

from __future__ import annotations

from chaos.checkers import reads
from chaos.checkers.base import Checker
from chaos.checkers.privacy import UNAUTHORIZED_ACTIONS
from chaos.checkers.requests import (
    Key,
    as_asked,
    command_of,
    difference,
    executed,
    key_of_command,
    key_of_request,
    wrongly_refused,
)
from chaos.records.evidence import Observation, Step
from chaos.records.history import AnyRecord, Done, Invoke, Pushed, is_exchange_result, parts
from node.exchange.commands import Command

_ONCE = ("order", "money")  # request kinds with an idempotency key


class Linearizability(Checker):
    name = "witness"

    def __init__(self) -> None:
        super().__init__()
        self._committed = (0, 0)  # highest index a client knows to be committed, and its history line
        self._open: dict[int, tuple[int, Invoke, tuple[int, int]]] = {}  # by operation: line, request, `_committed`
        self._accounts: set[str] = set()
        # Requests with no known log index, or possibly several: outcome, lines, request.
        self._unindexed: dict[Key, tuple[str, tuple[int, int], Invoke]] = {}
        self._unmatched_reads: list[tuple[Observation, str]] = []  # unmatched reads, each with its first mismatch

    # ------------------------------------------------------------ the history: real time

    def record(self, line: int, record: AnyRecord) -> None:
        if isinstance(record, Invoke) and record.action not in UNAUTHORIZED_ACTIONS:
            self._open[record.op] = (line, record, self._committed)
            self._accounts.add(record.arguments.get("account_id", ""))
        elif isinstance(record, Done) and record.op in self._open:
            begun, invoke, before = self._open.pop(record.op)
            for one, done in parts(invoke, record):
                self._answered(one, done, before, (begun, line))
        elif isinstance(record, Pushed):
            self._commits(record.log_index, line)

    def _answered(self, invoke: Invoke, done: Done, before: tuple[int, int], lines: tuple[int, int]) -> None:
        index, (floor, observation) = done.log_index, before
        # Repeated responses and DIFF responses have no index of their own, so they are searched for in the log.
        sought = isinstance(done.result, dict) and ("repeated" in done.result or "placeless" in done.result)
        if invoke.action.startswith("read_"):
            index = done.applied_index
            if index and invoke.level != "stale" and index < floor:
                self.report(
                    f"stale read: it was served at log index {index}, but a client had seen index {floor} "
                    "before it began",
                    observation,
                    *lines,
                )
        else:
            if index and index <= floor and not sought:
                self.report(
                    f"a request began after index {floor} was committed, but was logged earlier, at {index}",
                    observation,
                    *lines,
                )
            if done.outcome == "ok" and not index and not sought:
                self.report(f"{invoke.action} was acknowledged without a log index", *lines)
            self._remember(invoke, done, lines)
        self._commits(index, lines[1])

    def _remember(self, invoke: Invoke, done: Done, lines: tuple[int, int]) -> None:
        """Remember a request whose log index is unknown, so that it can be matched when the log is replayed. A request
        without an idempotency key may appear in the log more than once.
        """
        key = key_of_request(invoke.action, invoke.arguments)
        placed = done.outcome == "ok" and done.log_index
        if placed and key[1] in _ONCE:
            return
        outcome, *_ = self._unindexed.get(key, ("fail",))
        if done.outcome != "fail" or outcome == "fail":
            self._unindexed[key] = (done.outcome, lines, invoke)

    def _commits(self, index: int, line: int) -> None:
        if index > self._committed[0]:
            self._committed = (index, line)

    # ------------------------------------------------------------ the log: agreement, presence, correctness

    def step(self, step: Step) -> None:
        entry = step.entry
        if entry.others:
            lines = [line for observation in step.told for line in observation.lines]
            self.report(
                f"{' and '.join(entry.others)} hold a different entry {entry.index} from {' and '.join(entry.nodes)}",
                *lines,
            )
        places: dict[Command, list[int]] = {}
        for place, command in enumerate(step.commands):
            if key_of_command(command, step.machine) is not None:
                places.setdefault(as_asked(command), []).append(place)
        claimed: set[int] = set()
        for observation in step.told:
            if observation.done.state_hash and observation.done.state_hash != step.state_hash:
                self.report(
                    f"entry {entry.index} was acknowledged with the state hash {observation.done.state_hash[:16]}, but "
                    "replaying the log gives "
                    f"{step.state_hash[:16]}",
                    *observation.lines,
                )
            if observation.invoke.action in UNAUTHORIZED_ACTIONS:
                continue
            if observation.invoke.action.startswith("read_"):
                self._check_read(observation, step)
            else:
                self._check_command(observation, step, places, claimed)
        self._check_unclaimed(step, claimed)
        self._explain(step)

    def _check_read(self, told: Observation, step: Step) -> None:
        if is_exchange_result(told.done):
            wrong = reads.difference(told.invoke, told.done, step.machine)
            if wrong:
                self.report(f"a read served at log index {step.entry.index} showed {wrong}", *told.lines)

    def _explain(self, step: Step) -> None:
        """Check the reads whose response named no log index. Each must match the exchange's state at some moment
        between its request and its response.
        """
        waiting, self._unmatched_reads = self._unmatched_reads, []
        for observation, wrong in (*waiting, *((observation, "") for observation in step.unindexed_reads)):
            if 0 < observation.before <= step.entry.index:
                what = f"a read that was answered before log index {observation.before} showed {wrong}"
                self.report(
                    f"{what}, which matches no state of the exchange while the read was in flight", *observation.lines
                )
                continue
            still = reads.difference(observation.invoke, observation.done, step.machine)
            if still:
                self._unmatched_reads.append((observation, wrong or still))

    def _check_command(
        self, told: Observation, step: Step, places: dict[Command, list[int]], claimed: set[int]
    ) -> None:
        index, invoke, done = step.entry.index, told.invoke, told.done
        try:
            found = places.get(command_of(invoke, step.machine), [])
        except KeyError:
            found = []
        place = next((place for place in found if place not in claimed), None)
        if place is None:
            self.report(
                f"{invoke.action} was answered at log index {index} but is missing from that entry", *told.lines
            )
            return
        claimed.add(place)
        events = step.results[place]
        if done.outcome == "ok":
            wrong = difference(done.result, events, step.machine)
        else:
            wrong = wrongly_refused(done.code, events[0])
        if wrong:
            self.report(f"{invoke.action} at log index {index} was answered with {wrong}", *told.lines)

    def _check_unclaimed(self, step: Step, claimed: set[int]) -> None:
        """Check the executed commands in a log entry that no client saw acknowledged. Each must come from a request
        whose outcome was unknown to its client.
        """
        for place, command in enumerate(step.commands):
            if place in claimed or not executed(step.results[place]):
                continue
            key = key_of_command(command, step.machine)
            if key is None or key[0] not in self._accounts:
                continue
            what = f"{key[1]} {' '.join(key[2:])} of {key[0]}".replace("  ", " ")
            if key not in self._unindexed:
                self.report(
                    f"{what} was executed at log index {step.entry.index}, but it is a duplicate or was never requested"
                )
                continue
            outcome, lines, invoke = self._unindexed[key]
            if outcome == "fail":
                self.report(
                    f"{what} was executed at log index {step.entry.index}, but its client received a failure", *lines
                )
            elif key[1] in _ONCE:
                del self._unindexed[key]  # it may be executed only once
                if as_asked(command) != command_of(invoke, step.machine):
                    self.report(
                        f"{what} was executed at log index {step.entry.index} with different arguments than requested",
                        *lines,
                    )

    def unfounded(self, index: int, line: int) -> None:
        self.report(f"a client or a node reported log index {index}, but no log reaches that far", line)
