"""Group commit: queues submissions, packs them into log entries, and returns receipts when the entries are applied.

A submission is a list of commands with one callback, and may span several entries. The callback is called exactly once,
with one receipt per command (per entry, for an `EntryCallback`) or with an error. A submission passes through three
stages:

    queued    nothing is logged: NotLeader, NoQuorum and Overloaded mean "not executed"
    logged    in one or more entries: any error is OutcomeUnknown from here on
    applied   under the index and term with which it was logged (P21): receipts

A submission never waits on an idle leader. Batches form only while earlier entries are in flight.

This module is compiled in a node, which checks its annotations at run time.
"""

from __future__ import annotations

from bisect import bisect_right, insort_right
from collections import deque
from collections.abc import Callable, Sequence
from itertools import accumulate, repeat
from operator import attrgetter
from typing import Any

from consensus.config import ReplicaConfig
from consensus.errors import CommandTooLarge, ConsensusError, OutcomeUnknown, Overloaded
from consensus.monitoring.latency import WAITS_S, Histogram, Latency
from consensus.ports import EntryCallback, EntryReceipt, Receipt

type Outcome = list[Receipt] | ConsensusError
Done = Callable[[Outcome], None]
RETRY_AFTER_MS = 50
_deadline_of = attrgetter("deadline")


class Submission:
    """The commands of one `propose` call, and the callback that receives their result."""

    __slots__ = ("applied", "commands", "deadline", "done", "logged", "packed", "receipts", "resolved", "started")

    def __init__(self, commands: Sequence[bytes], done: Done, started: float, deadline: float) -> None:
        self.commands = commands
        self.done = done
        self.started = started
        self.deadline = deadline
        self.packed = 0  # number of commands already packed into entries
        self.logged = False
        self.applied = 0  # number of commands with a result
        self.receipts: list[Receipt] = []
        self.resolved = False


Parts = list[tuple[Submission, int]]  # the submissions in an entry, in order, each with its number of commands


class Batch:
    """The leader's queue of submitted commands that have no result yet. Raises Overloaded beyond `waiting_max`
    commands.
    """

    def __init__(self, config: ReplicaConfig) -> None:
        self._config = config
        self._queue: deque[Submission] = deque()  # submissions with commands that are not in an entry yet
        # Submissions by deadline. A resolved one stays, emptied, until all before it are resolved.
        self._deadlines: deque[Submission] = deque()
        # index -> (term, parts, time logged); at most entries_in_flight_max items
        self._in_flight: dict[int, tuple[int, Parts, float]] = {}
        self._outcomes: list[tuple[Done, Outcome]] = []  # resolved, but not yet called back
        self.waiting = 0  # commands admitted and not resolved
        self.queued = 0  # of those, the commands that are not in an entry yet
        self.admitted = 0  # total of admitted commands
        self.acknowledged = 0  # total of submissions that got their receipts
        self.timed_out = 0  # total of submissions whose deadline passed
        self.latency = Latency()
        self.queues, self.acknowledgements, self.commits = (Histogram(WAITS_S) for _ in range(3))

    def admit(self, commands: Sequence[bytes], done: Done, now: float, timeout_s: float) -> None:
        """Queue a client's commands for the Raft log, or raise Overloaded or CommandTooLarge and queue nothing."""
        config, count = self._config, len(commands)
        if count == 0:
            raise ValueError("a submission needs at least one command")
        if self.waiting + count > config.waiting_max:
            raise Overloaded(self.waiting, config.waiting_max, RETRY_AFTER_MS)
        if (longest := max(map(len, commands))) > config.command_bytes_max:
            raise CommandTooLarge(f"the command has {longest} bytes; the limit is {config.command_bytes_max}")
        self.waiting += count
        self.queued += count
        self.admitted += count
        submission = Submission(commands, done, now, now + timeout_s)
        self._queue.append(submission)
        deadlines = self._deadlines
        if not deadlines or deadlines[-1].deadline <= submission.deadline:
            deadlines.append(submission)
        else:  # rare: nearly all submissions have the same timeout
            insort_right(deadlines, submission, key=_deadline_of)

    def queued_with(self, part: bytes) -> list[bytes]:
        """Return the commands of queued submissions that contain these bytes."""
        return [command for submission in self._queue for command in submission.commands if part in command]

    def oldest_s(self, now: float) -> float:
        """Return how many seconds the oldest submitted command has been waiting for its result."""
        deadlines = self._deadlines
        while deadlines and deadlines[0].resolved:
            deadlines.popleft()
        return now - deadlines[0].started if deadlines else 0.0

    def pack(self) -> tuple[list[bytes], Parts] | None:
        """Take queued commands for the next Raft log entry. Return None if the queue is empty or too many entries are
        uncommitted.
        """
        if not self._queue or len(self._in_flight) >= self._config.entries_in_flight_max:
            return None
        commands: list[bytes] = []
        parts: Parts = []
        room, size = self._config.entry_commands_max, self._config.entry_bytes_max
        while self._queue and room > 0:
            submission = self._queue[0]
            if submission.resolved:
                self._queue.popleft()
                continue
            some = submission.commands[submission.packed : submission.packed + room]
            needed = sum(map(len, some))
            if needed > size:
                # The rest starts the next entry. A command above the usual entry size gets an entry of its own.
                some = some[: max(bisect_right(list(accumulate(map(len, some))), size), 0 if commands else 1)]
                needed = sum(map(len, some))
            if taken := len(some):
                commands += some
                submission.packed += taken
                size -= needed
                room -= taken
                parts.append((submission, taken))
            if submission.packed < len(submission.commands):
                break
            self._queue.popleft()
        self.queued -= len(commands)
        return (commands, parts) if commands else None

    def logged(self, index: int, term: int, parts: Parts, now: float) -> None:
        """Record that the commands last returned by `pack` were appended to the log as entry `index` of `term`."""
        for submission, _ in parts:
            if not submission.logged:
                submission.logged = True
                self.queues.add(now - submission.started)
        self._in_flight[index] = (term, parts, now)

    @property
    def in_flight(self) -> int:
        """The number of log entries that this leader has appended but not applied yet."""
        return len(self._in_flight)

    @property
    def undelivered(self) -> bool:
        """True if some submitted commands have a result that has not been passed to their callback yet."""
        return bool(self._outcomes)

    def awaits(self, index: int) -> bool:
        return index in self._in_flight

    def applied(self, index: int, term: int, time_ns: int, digest: bytes, results: Sequence[Any], now: float) -> None:
        """Record the results of the submitted commands in an applied log entry. The commands fail if another leader has
        replaced the entry that this node appended.
        """
        logged_term, parts, logged_at = self._in_flight.pop(index)
        if logged_term != term:
            self._fail(parts, OutcomeUnknown(f"entry {index} of term {logged_term} was replaced by one of term {term}"))
            return
        self.acknowledgements.add(now - logged_at)
        start = 0
        for submission, count in parts:
            if not submission.resolved:
                receipts, own = submission.receipts, results[start : start + count]
                if type(submission.done) is EntryCallback:
                    receipts.append(EntryReceipt(index, term, time_ns, digest, own))
                else:
                    receipts += map(Receipt, repeat(index), repeat(term), repeat(time_ns), repeat(digest), own)
                submission.applied += count
                if submission.applied == len(submission.commands):
                    self.latency.add(now - submission.started)
                    self.commits.add(now - submission.started)
                    self.acknowledged += 1
                    self._resolve(submission, receipts)
            start += count

    def expire(self, now: float, not_logged: ConsensusError) -> None:
        """Fail the submitted commands whose deadline has passed. Those not yet in the Raft log get the error
        `not_logged`.
        """
        deadlines = self._deadlines
        while deadlines and (deadlines[0].resolved or deadlines[0].deadline <= now):
            submission = deadlines.popleft()
            if not submission.resolved:
                self.timed_out += 1
                unknown = OutcomeUnknown("timed out waiting for the commands to commit; they may still commit")
                self._resolve(submission, unknown if submission.logged else not_logged)

    def refuse_queued(self, error: ConsensusError) -> None:
        """Fail the queued client requests that have no command in the Raft log yet."""
        for submission in self._queue:
            if not (submission.resolved or submission.logged):
                self._resolve(submission, error)

    def fail_all(self, not_logged: ConsensusError, why: str) -> None:
        """Fail all pending commands, because this node is no longer the leader."""
        for submission in self._deadlines:
            if not submission.resolved:
                self._resolve(submission, OutcomeUnknown(why) if submission.logged else not_logged)
        self._deadlines.clear()
        self._queue.clear()
        self._in_flight.clear()

    def deliver(self) -> None:
        """Pass the results of completed commands to their callbacks. An exception from a callback stops the node."""
        while self._outcomes:
            outcomes, self._outcomes = self._outcomes, []
            for done, outcome in outcomes:
                done(outcome)

    def _fail(self, parts: Parts, error: ConsensusError) -> None:
        for submission, _ in parts:
            if not submission.resolved:
                self._resolve(submission, error)

    def _resolve(self, submission: Submission, outcome: Outcome) -> None:
        submission.resolved = True
        self.waiting -= len(submission.commands)
        self.queued -= len(submission.commands) - submission.packed
        self._outcomes.append((submission.done, outcome))
        submission.commands, submission.receipts = (), []  # free them now: they may be large and the deadline far away
