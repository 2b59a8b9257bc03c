"""Computes the data for a chaos run's charts from its history file: node roles, faults, throughput and latency over
time.
"""

from __future__ import annotations

import operator
from array import array
from bisect import bisect_right
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from itertools import zip_longest
from math import inf
from typing import Final

from chaos.records.history import (
    THE_PROGRAM,
    AnyRecord,
    Done,
    Fault,
    Invoke,
    LoadEnded,
    Note,
    Offered,
    Seen,
    acknowledged,
)
from chaos.results.outages import WRITES, Outage, OutageMeter

SLICES: Final = 240  # buckets on the time axis
NOTES_MAX: Final = 200
CHANGES: Final = WRITES
CLUSTER_CODES: Final = 5_000  # codes from here up are cluster errors, not exchange rejections (api/base/errors.py)
# Seconds without an acknowledgement: (goal, stretch goal) for p50, p99 and max.
GATES: Final[dict[str, tuple[tuple[float | None, float | None], ...]]] = {
    "SIGKILL": ((0.5, 0.3), (1.0, 0.5), (1.5, 0.8)),
    "SIGSTOP": ((1.0, 0.5), (2.0, 1.0), (3.0, 1.5)),
    "partition": ((1.0, 0.5), (2.0, 1.0), (3.0, 1.5)),
    "held connections": ((1.0, 0.5), (2.0, 1.0), (3.0, 1.5)),
    "transfer": ((0.3, 0.1), (0.8, 0.3), (1.0, None)),
    "SIGTERM": ((None, None), (None, None), (1.0, None)),
    "hung disk": ((3.0, 2.0), (5.0, 3.0), (5.0, 3.0)),
    "very slow disk": ((3.0, 2.0), (5.0, 3.0), (5.0, 3.0)),
}


@dataclass(slots=True)
class RoleSpan:
    """A time span during which a node reported the same Raft role and term."""

    from_s: float
    to_s: float
    role: str  # empty if the node did not respond
    term: int


@dataclass(slots=True)
class FaultSpan:
    """The time span of a fault, from its injection to its healing.

    `leader` is true if the fault hit the leader of a healthy cluster. `silence_s` is then the longest time without an
    acknowledgement before the next fault, which is a sample of the failover time. A scenario file's fault has no
    sample if the next one began before the cluster had recovered. `outage` is measured for any fault.
    """

    name: str
    target: str
    from_s: float
    to_s: float | None = None
    evidence: str = ""
    failure: str = ""
    leader: bool = False
    silence_s: float | None = None
    is_labelled: bool = False  # `name` is that of a scenario file
    outage: Outage | None = None
    outage_text: str = ""  # the outage, or why there is none

    @property
    def kind(self) -> str:
        """Return the kind of this fault, which determines how long an outage it may cause (`GATES`). A crash at a
        chosen point in the code counts as SIGKILL.
        """
        return "SIGKILL" if self.name.startswith(("SIGKILL before", "SIGKILL after")) else self.name


@dataclass(slots=True)
class Timeline:
    """The data for one chaos run's charts. Times are seconds since the run began.

    The time axis is divided into equal buckets from `begin_s`, when the nodes were first seen. A bucket's latencies are
    None if nothing was acknowledged in it.
    """

    seconds: float = 0.0
    begin_s: float = 0.0
    nodes: dict[str, list[RoleSpan]] = field(default_factory=dict)
    blows: list[FaultSpan] = field(default_factory=list)
    notes: list[tuple[float, str]] = field(default_factory=list)
    acknowledged: int = 0
    refused: int = 0  # requests rejected by the exchange
    unanswered: int = 0  # requests that failed after all retries, or whose outcome is unknown
    silence_s: float = 0.0
    rate: list[float] = field(default_factory=list)  # acknowledged changes a second
    p50_ms: list[float | None] = field(default_factory=list)
    max_ms: list[float | None] = field(default_factory=list)
    builds: set[str] = field(default_factory=set)  # "compiled", "interpreted" or both, as the nodes reported
    overloaded: bool = False  # the run offered more orders than the cluster could take


def timeline(records: Iterable[AnyRecord]) -> Timeline:
    """Compute a chaos run's chart data in one pass over its history, using 40 bytes of memory per request."""
    made = Timeline()
    asked: dict[int, float] = {}  # open operations
    answered, latencies, counts = array("d"), array("d"), array("L")
    open_faults: dict[tuple[str, str, int], FaultSpan] = {}
    meter = OutageMeter()
    load_end_s = inf
    for record in records:
        made.seconds = record.at_s
        meter.record(record)
        match record:
            case Invoke() if record.action in CHANGES:
                asked[record.op] = record.at_s
            case Done() if record.op in asked:
                began_s = asked.pop(record.op)
                count = acknowledged(record)
                if count:
                    made.acknowledged += count
                    answered.append(record.at_s)
                    latencies.append(record.at_s - began_s)
                    counts.append(count)
                elif 0 < record.code < CLUSTER_CODES:
                    made.refused += 1
                else:
                    made.unanswered += 1
            case Seen():
                made.begin_s = made.begin_s or record.at_s
                _add_status(made.nodes.setdefault(record.node, []), record)
                if record.compiled is not None:
                    made.builds.add("compiled" if record.compiled else "interpreted")
            case Fault():
                _add_fault(made, open_faults, record)
            case LoadEnded():
                load_end_s = record.at_s
            case Offered():
                made.overloaded = True
            case Note() if len(made.notes) < NOTES_MAX:
                made.notes.append((record.at_s, record.text))
            case _:
                pass
    made.nodes = dict(sorted(made.nodes.items()))
    _slice(made, answered, latencies, counts)
    _silences(made, answered, load_end_s)
    _add_outages(made.blows, meter)
    _add_new_leaders(made)
    return made


def _add_status(spans: list[RoleSpan], seen: Seen) -> None:
    """Add a node's reported role and term to the chart: extend its last period if they are unchanged, or start a new
    one.
    """
    if spans:
        spans[-1].to_s = seen.at_s
    if not spans or (spans[-1].role, spans[-1].term) != (seen.role, seen.term):
        spans.append(RoleSpan(seen.at_s, seen.at_s, seen.role, seen.term))


def _add_fault(made: Timeline, open_faults: dict[tuple[str, str, int], FaultSpan], fault: Fault) -> None:
    key = (fault.name, fault.target, fault.number)
    span = open_faults.get(key)
    if span is None or fault.phase == "injected":
        span = open_faults[key] = FaultSpan(fault.label or fault.name, fault.target, fault.at_s)
        span.is_labelled = bool(fault.label)
        # This also matches a leader that is alone on its side of a partition.
        span.leader = _healthy(made) and leader(made.nodes) in fault.target.split(" | ")
        made.blows.append(span)
    if fault.phase == "verified":
        span.evidence = fault.detail
    elif fault.phase == "failed":
        span.failure = fault.detail or "there is no evidence that the fault took effect"
    elif fault.phase == "healed":
        span.to_s = fault.at_s


def _add_outages(spans: Sequence[FaultSpan], meter: OutageMeter) -> None:
    starts_s = [span.from_s for span in spans]
    earlier: list[FaultSpan] = []
    for index, span in enumerate(spans):
        earlier = [other for other in earlier if other.to_s is None or other.to_s > span.from_s]
        following = bisect_right(starts_s, span.to_s or span.from_s)
        _add_outage(span, [*earlier, *spans[index + 1 : following + 1]], meter)
        earlier.append(span)


def _add_outage(span: FaultSpan, others: Sequence[FaultSpan], meter: OutageMeter) -> None:
    """Find the longest outage while a fault is active, or afterwards for as long as no other fault is.

    `others` are the faults that overlap it, and the first one after it.
    """
    if span.target == THE_PROGRAM:
        span.outage_text = "none, because it hits only the program"
        return
    if span.failure:
        span.outage_text = "not measured, because the fault did not take effect"
        return
    if span.to_s is None or not (meter.has_load_ended or meter.last_write_s > span.to_s):
        span.outage_text = "not measured, because the run ended before the cluster had recovered"
        return
    next_fault_s = min((other.from_s for other in others if other.to_s is None or other.to_s > span.to_s), default=inf)
    span.outage = meter.longest(span.from_s, max(span.to_s, meter.last_mark_before(next_fault_s)))
    if span.outage is None:
        span.outage_text = "not measured, because the test clients were not trading"
        return
    span.outage_text = span.outage.text
    overlapping = dict.fromkeys(other.name for other in others if other.from_s < span.to_s and not other.failure)
    if overlapping:
        span.outage_text += f" (overlaps {', '.join(overlapping)})"


def _add_new_leaders(made: Timeline) -> None:
    """Say when a node took over during an outage, which tells a slow election from slow clients."""
    leaders: dict[int, tuple[float, str]] = {}  # by term: when it was first seen, and its name
    for node, roles in made.nodes.items():
        for role in roles:
            if role.role == "leader":
                leaders.setdefault(role.term, (role.from_s, node))
    changes = sorted(leaders.values())
    for span in made.blows:
        if span.outage is None:
            continue
        end_s = span.outage.at_s + span.outage.seconds + span.outage.without_majority_s
        count = bisect_right(changes, end_s, key=lambda change: change[0])
        if count and changes[count - 1][0] > span.outage.at_s:
            at_s, node = changes[count - 1]
            span.outage_text += f"; {node} led from second {at_s:.1f}"


def _healthy(made: Timeline) -> bool:
    """Return True if no fault is active and every node is a leader or follower.

    Otherwise the next fault may cost the quorum, and the outage would not measure an election.
    """
    followed = all(spans[-1].role in ("leader", "follower") for spans in made.nodes.values())
    return followed and all(span.to_s is not None or span.failure for span in made.blows)


def leader(nodes: dict[str, list[RoleSpan]]) -> str:
    """Return the leader of the highest term seen, even if it is down, or an empty string."""
    led = [(one.term, name) for name, spans in nodes.items() for one in spans if one.role == "leader"]
    return max(led, default=(0, ""))[1]


def _slice(made: Timeline, answered: Sequence[float], latencies: Sequence[float], counts: Sequence[int]) -> None:
    width = max(made.seconds - made.begin_s, 0.001) / SLICES
    slices: list[list[float]] = [[] for _ in range(SLICES)]
    total = [0] * SLICES
    for at_s, latency, count in zip(answered, latencies, counts, strict=True):
        index = min(int((at_s - made.begin_s) / width), SLICES - 1)
        if index < 0:  # still in the setup phase
            continue
        slices[index].append(latency)
        total[index] += count
    made.rate = [round(count / width, 1) for count in total]
    for within in slices:
        within.sort()
        made.p50_ms.append(round(1_000 * within[len(within) // 2], 2) if within else None)
        made.max_ms.append(round(1_000 * within[-1], 2) if within else None)


def _is_cut_short(span: FaultSpan, following: FaultSpan | None, answered: Sequence[float]) -> bool:
    """Return True if a scenario file's next fault began, or its run ended, before this fault was over."""
    if not span.is_labelled:
        return False
    if following is None or span.to_s is None:
        return span.to_s is None
    return bisect_right(answered, following.from_s) <= bisect_right(answered, span.to_s)


def _silences(made: Timeline, answered: Sequence[float], load_end_s: float) -> None:
    """Compute the longest time without an acknowledged request, both overall and after each leader fault. `answered`
    holds the times of the acknowledgements, sorted. Only the time until `load_end_s` counts.
    """
    under_load = array("d", (min(at_s, load_end_s) for at_s in answered))
    gaps = array("d", map(operator.sub, under_load[1:], under_load, strict=False))
    made.silence_s = max(gaps, default=0.0)
    for span, following in zip_longest(made.blows, made.blows[1:]):
        if span.leader and not span.failure and not _is_cut_short(span, following, answered):
            first = max(0, bisect_right(answered, span.from_s) - 1)
            last = len(gaps) if following is None else bisect_right(answered, following.from_s) - 1
            span.silence_s = max(gaps[first:last], default=None)
