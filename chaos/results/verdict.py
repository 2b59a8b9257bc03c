"""The verdict on a run: the result of all checkers, and the metrics that clients observed.

    verdict = judge(Path("runs/S05-7"))
    verdict.write(Path("runs/S05-7"))        # verdict.json

The verdict depends only on the run directory. A run is invalid, neither passed nor failed, if a fault was not verified,
a required feature was not used, the log does not cover the whole run or the clients made no trade. If no log was
collected, the history is still checked. The verdict lists the checkers that had no evidence as not run.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from chaos.checkers.availability import Availability
from chaos.checkers.base import Checker, Violation
from chaos.checkers.book import Book
from chaos.checkers.book_feed import BookFeed
from chaos.checkers.change_copies import ChangeCopies
from chaos.checkers.coverage import Coverage
from chaos.checkers.diff_copies import DiffCopies
from chaos.checkers.due_work import DueWork
from chaos.checkers.durability import Durability
from chaos.checkers.features import Features
from chaos.checkers.fix_reports import FixReports
from chaos.checkers.greedy import Greedy
from chaos.checkers.ledger import Ledger
from chaos.checkers.linearizability import Linearizability
from chaos.checkers.market import Market
from chaos.checkers.overload import Overload
from chaos.checkers.privacy import Privacy
from chaos.checkers.program import ProgramVerdict, judge_program
from chaos.checkers.program_facts import ProgramFacts
from chaos.checkers.reopening import Reopening
from chaos.checkers.replicas import Replicas
from chaos.checkers.revocations import Revocations
from chaos.checkers.search import OPERATIONS_MAX, Search
from chaos.checkers.streams import Streams
from chaos.records.evidence import Evidence
from chaos.records.history import AnyRecord, Done, Fault, Held, Offered, Pushed, Seen, Setup, Unchecked
from chaos.records.replicated_log import LogError
from chaos.results.outages import Outage, OutageMeter, OutageVerdict, not_judged
from node.exchange.codec import CodecError

VERDICT: Final = "verdict.json"

# Planned operations, which must cause no errors for clients that retry.
ORDERLY: Final = frozenset({"SIGTERM", "transfer"})


class Figure(msgspec.Struct, frozen=True, omit_defaults=True):
    """A metric of a chaos run. `gate` is its goal (an upper limit). `aim` is a stricter one, which no report shows."""

    value: float
    unit: str = ""
    gate: float | None = None
    aim: float | None = None


class Verdict(msgspec.Struct):
    valid: bool
    passed: bool
    violations: list[Violation]
    figures: dict[str, Figure]
    notes: list[str] = []  # why the run is invalid, and what could not be checked
    not_run: list[str] = []  # the checkers that had no evidence
    program: ProgramVerdict | None = None  # on a user's program; the other fields are about the exchange
    outage: OutageVerdict | None = None  # if the scenario file has `max_outage`
    longest_outage: Outage | None = None  # also without `max_outage`
    # The number of times that each of `chaos.results.guarantees` could have broken; None if not recorded.
    tested: dict[str, int | None] = {}

    @property
    def outage_text(self) -> str:
        """Return what the verdict says about outages, or an empty string if a note says it."""
        if self.outage is None:
            return not_judged(self.longest_outage)
        return "" if self.outage.longest is None else self.outage.text

    def write(self, directory: Path) -> None:
        (directory / VERDICT).write_bytes(msgspec.json.format(msgspec.json.encode(self)) + b"\n")


def judge(directory: Path) -> Verdict:
    """Run all checkers on a run directory, reading the history twice and replaying the log once.

    Blocks: a million orders in batches of 100 took 92 s of one core and 635 MiB, mostly exchange state. Raises
    HistoryError if the history is damaged.
    """
    notes: list[str] = []
    evidence = Evidence(directory)
    witness, search, availability, validity = Linearizability(), Search(), Availability(), _Validity()
    overload, greedy, features = Overload(), Greedy(), Features()
    of_history: tuple[Checker, ...] = (search, availability, Privacy(), greedy)
    of_log = (
        witness,
        Ledger(),
        Book(),
        Market(),
        Reopening(),
        BookFeed(),
        Streams(),
        DiffCopies(),
        FixReports(),
        Replicas(),
        Durability(),
        DueWork(),
        features,
        overload,
    )
    checkers: Sequence[Checker] = (*of_log, *of_history)
    facts = ProgramFacts()
    coverage = Coverage()
    feed = ChangeCopies()
    revocations = Revocations()
    following = [*checkers, feed, revocations, facts, coverage]
    meter = OutageMeter()
    line = 0
    for line, record in evidence.records():
        validity.record(record)
        meter.record(record)
        _dispatch(following, "record", line, record)
    if not line:
        return Verdict(False, False, [], {}, ["trading never began: there is nothing to check"])
    notes += validity.problems()
    if not availability.acknowledged:
        notes.append("nothing was acknowledged: there is nothing to check")
    if not validity.traded:
        notes.append(validity.why_no_trade())
    outage = meter.verdict()
    if outage is not None and outage.longest is None:
        notes.append(outage.text)
    valid = not notes
    notes += dict.fromkeys(validity.unchecked)
    if evidence.log.nodes:
        if unseen := ", ".join(sorted(validity.nodes.difference(evidence.log.nodes))):
            notes.append(f"no Raft log was collected from {unseen}, so the copies there were not checked")
        try:
            _replay(evidence, following)
            validity.evidence.add("log")
            if validity.needs_log and 0 < validity.first_index < evidence.first_replayed:
                valid = False
                notes.append(
                    f"the run began at log entry {validity.first_index:,}, but the collected logs begin only at "
                    f"{evidence.first_replayed:,}"
                )
        except (LogError, CodecError) as error:
            valid = False
            notes.append(f"the log cannot be replayed: {error}")
            following = [one for one in following if one in of_history]  # the others have seen only part of the log
        except AssertionError as error:  # raised by the exchange; a correct leader never writes such an entry
            witness.report(f"the log holds an entry that cannot be applied: {error}")
    else:
        valid = valid and not validity.needs_log
        notes.append("no Raft log was collected, so only the clients' responses and the nodes' status were checked")
    _dispatch(following, "finish")
    if missing := features.missing():
        valid = False
        notes += missing
    notes += [f"{note}; its other entries and those of the other nodes were checked" for note in evidence.log.damage]
    if search.inconclusive:
        notes.append(f"search: {search.inconclusive}")
    if validity.is_attached and search.full_at_s is not None:
        rest = "the check against the log covers the rest" if "log" in validity.evidence else "the rest is unchecked"
        notes.append(
            f"the search for a linearizable order covers {OPERATIONS_MAX:,} requests, until second "
            f"{search.full_at_s:.0f}; {rest}"
        )
    if feed.copies or feed.count:  # only a scenario with consumers lists this checker
        checkers = (*checkers, feed)
    if revocations.count or revocations.ran(validity.evidence):  # no run before release 0.21.0 lists it
        checkers = (*checkers, revocations)
    violations = [violation for one in checkers for violation in one.violations]
    not_run = [one.name for one in checkers if not (one.count or one.ran(validity.evidence))]
    figures = {f"violations, {one.name}": Figure(one.count, gate=0) for one in checkers}
    figures |= _figures(availability, validity.seconds, orderly=bool(validity.faults) and validity.faults <= ORDERLY)
    for _, offered in overload.offered.values():
        figures |= _overload(offered, overload.turn_wait_ms)
    figures |= {f"feature: {name}": Figure(features.counts[name]) for name in features.required}
    if greedy.over:
        figures |= _greedy(greedy)
    program = None
    if facts.phases and ("log" not in validity.evidence or facts.violations):
        valid = False
        notes += ["the program cannot be judged without the whole log", *(one.message for one in facts.violations)]
    elif facts.phases:
        program = judge_program(facts, directory)
    passed = valid and not violations and not (outage is not None and outage.is_exceeded)
    tested = coverage.counts(evidence.log.installs, has_log="log" in validity.evidence)
    notes += [f"what the run tested was not counted: {one.message}" for one in coverage.violations]
    longest = meter.longest_under_load()
    return Verdict(valid, passed, violations, figures, notes, not_run, program, outage, longest, tested)


def _replay(evidence: Evidence, checkers: list[Checker]) -> None:
    begin = evidence.begin()
    _dispatch(checkers, "begin", begin)
    for step in evidence.steps(begin):
        _dispatch(checkers, "step", step)
    for index, line in evidence.unfounded:
        _dispatch(checkers, "unfounded", index, line)


def _dispatch(checkers: list[Checker], what: str, *arguments: object) -> None:
    """Call a method on every checker. If a checker raises an exception, report it as a violation and stop calling that
    checker, because a correct cluster never produces input that a checker cannot process.
    """
    for one in tuple(checkers):
        try:
            getattr(one, what)(*arguments)
        except Exception as error:
            one.report(f"cannot process the run: {type(error).__name__}: {error}")
            checkers.remove(one)


class _Validity:
    """Checks that every injected fault took effect and that the clients traded. Otherwise the run is invalid."""

    def __init__(self) -> None:
        self._unverified: dict[tuple[str, str], int] = {}
        self._failed: list[str] = []
        self.seconds = 0.0
        self.faults: set[str] = set()
        self.evidence: set[str] = set()  # see `Checker.needs`
        self.nodes: set[str] = set()  # those that answered
        self.traded = False
        self.is_attached = False
        self.needs_log = False
        self.first_index = 0  # of the first recorded command
        self.unchecked: list[str] = []
        self._first_error = ""

    def record(self, record: AnyRecord) -> None:
        self.seconds = record.at_s
        self.evidence.add(type(record).__name__)
        if isinstance(record, Pushed):
            self.evidence.add(record.message["type"])
            self.traded |= record.message["type"] == "trade"
        elif isinstance(record, Seen) and not record.problem:
            self.nodes.add(record.node)
        elif isinstance(record, Setup):
            self.is_attached = record.is_attached
            self.needs_log = record.needs_log
        elif isinstance(record, Unchecked):
            self.unchecked.append(record.why)
        elif isinstance(record, Held):
            self.traded |= record.what == "trades" and bool(record.items)
        elif isinstance(record, Done):
            self.traded |= isinstance(record.result, dict) and bool(record.result.get("trades"))
            self._first_error = self._first_error or record.error
            self.first_index = self.first_index or record.log_index
        if not isinstance(record, Fault):
            return
        self.faults.add(record.name)
        name = record.label or record.name
        key = (name, record.target)
        if record.phase == "injected":
            self._unverified[key] = self._unverified.get(key, 0) + 1
        elif record.phase == "verified":
            self._unverified[key] = self._unverified.get(key, 0) - 1
        elif record.phase == "failed":
            self._failed.append(f"{name} of {record.target} failed: {record.detail}")
        elif record.phase == "unhealed":
            self._failed.append(f"{name} of {record.target} was not healed")

    def why_no_trade(self) -> str:
        cause = f"; their first error was: {self._first_error}" if self._first_error else ""
        return f"the test clients made no trade, so the run proves nothing{cause}"

    def problems(self) -> list[str]:
        silent = [
            f"{name} of {target} was not verified" for (name, target), open_ in self._unverified.items() if open_ > 0
        ]
        return self._failed + silent


def _figures(seen: Availability, seconds: float, *, orderly: bool) -> dict[str, Figure]:
    figures = {
        "commands acknowledged": Figure(seen.acknowledged),
        "commands refused by the exchange": Figure(seen.refused),
        "requests without a result after all repetitions": Figure(seen.failed, gate=0 if orderly else None),
        "requests without an id that had no result": Figure(seen.doubtful),
        "commands acknowledged per second": Figure(round(seen.acknowledged / seconds, 1) if seconds else 0, "1/s"),
    }
    latencies = sorted(seen.latencies_us)
    if latencies:
        for name, value in (*_percentiles(latencies), ("max", latencies[-1])):
            figures[f"latency of an acknowledgement, {name}"] = Figure(value / 1000, "ms")
        figures["longest time without an acknowledgement"] = Figure(round(seen.longest_s, 3), "s")
    return figures


def _overload(offered: Offered, turn_wait_ms: float) -> dict[str, Figure]:
    """Return the throughput and latency metrics of the scenario that overloads the cluster with orders."""
    lost = 1 - offered.done / offered.seconds / offered.capacity if offered.capacity else 1.0
    refusal_p50_ms, refusal_p99_ms = offered.refusal_ms
    return {
        "overload: capacity": Figure(round(offered.capacity), "1/s"),
        "overload: orders offered": Figure(round(offered.offered / offered.seconds), "1/s"),
        "overload: orders executed": Figure(round(offered.done / offered.seconds), "1/s"),
        "overload: share of the capacity lost": Figure(round(max(0.0, lost), 3), gate=0.1),
        "overload: elections without a fault": Figure(max(0, offered.elections - offered.blows), gate=0),
        "overload: rejection p50": Figure(round(refusal_p50_ms, 1), "ms", gate=50),
        "overload: rejection p99": Figure(round(refusal_p99_ms, 1), "ms", aim=50),
        "overload: acknowledgement p99": Figure(round(offered.answer_ms[1], 1), "ms"),
        "overload: longest time without an acknowledgement": Figure(round(offered.silence_ms), "ms"),
        "overload: longest delay of a consensus step": Figure(round(turn_wait_ms, 1), "ms"),
    }


def _greedy(seen: Greedy) -> dict[str, Figure]:
    """Return the metrics of the scenario in which one user takes as much as every limit allows."""
    figures = {f"greedy user: {what}": Figure(taken.count) for what, taken in seen.taken.items()}
    refusals = sum(count for taken in seen.taken.values() for _, count in taken.refusals)
    figures["greedy user: refusals"] = Figure(refusals)
    before, during = (one.answered / one.seconds if one.seconds else 0.0 for one in (seen.without, seen.during))
    share = round(during / before, 2) if before else 0.0
    figures["greedy user: answers to the others per second, of those without them"] = Figure(share)
    for stats, when in ((seen.without, "without them"), (seen.during, "meanwhile")):
        for name, value in _percentiles(sorted(stats.waits_s)) if stats.waits_s else ():
            figures[f"greedy user: an answer to the others {when}, {name}"] = Figure(round(value * 1000, 1), "ms")
    figures["greedy user: consensus waited for its turn, at most"] = Figure(round(seen.during.turn_wait_ms, 1), "ms")
    return figures


def _percentiles(values: Sequence[float]) -> tuple[tuple[str, float], ...]:
    """Return p50 and p99 of sorted values, by nearest rank."""
    return tuple((f"p{percent}", values[-(-percent * len(values) // 100) - 1]) for percent in (50, 99))
