"""`GET /metrics`: the metrics of `api.services.metrics` in the Prometheus text format.

    python -m api.services.prometheus          # regenerates the table in docs/metrics.md; a test checks it

Histograms, and metrics labelled by role, member or code, are declared here. The `trades` counter covers the whole log
and is the same on every node; all other counters start with the process.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from math import isfinite
from pathlib import Path
from typing import TYPE_CHECKING, Final, Literal, get_args

from api.base.errors import CATALOGUE
from api.context.monitoring.problems import KINDS
from api.services.metrics import METRICS, MS, MetricSpec, NodeSample
from api.services.shared import Services
from consensus.ports import Durations, MemberFault, Timings

if TYPE_CHECKING:
    from prometheus_client.core import Metric

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
PREFIX: Final = "qaexchange_"
ROLES: Final = ("follower", "candidate", "leader")
PATH: Final = Path(__file__).parents[2] / "docs" / "metrics.md"
_TABLE: Final = re.compile(r"(<!-- begin metrics -->\n).*(<!-- end metrics -->)", re.DOTALL)
_NAMES: Final = {entry.code: entry.name for entry in CATALOGUE}
_UNITS: Final = {"index": "log entry", "entries": "log entries", "hash": ""}  # units for the last word of a metric name
_WORDS: Final = frozenset(("seconds", "bytes", "yuan", "rows", "files"))  # last words that are already units

Values = Iterable[tuple[tuple[str, ...], float]]  # (label values, sample value)


@dataclass(frozen=True, slots=True)
class Family:
    """A metric family: one name in `/metrics` with all its samples."""

    name: str
    kind: Literal["gauge", "counter", "histogram"]
    text: str
    labels: tuple[str, ...] = ()
    read: Callable[[NodeSample], Values] = lambda _: ()
    timed: Callable[[NodeSample], Durations | None] = lambda _: None  # for a histogram

    def shown(self, seen: NodeSample) -> Metric:
        """Collect this metric's current samples for Prometheus. There are none if nothing has been measured yet."""
        from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily

        name = PREFIX + self.name
        if self.kind == "histogram":
            histogram = HistogramMetricFamily(name, self.text)
            if (durations := self.timed(seen)) is not None:
                counts = [(f"{most_s:g}" if isfinite(most_s) else "+Inf", count) for most_s, count in durations.counts]
                histogram.add_metric([], counts, durations.sum_s)
            return histogram
        make = CounterMetricFamily if self.kind == "counter" else GaugeMetricFamily
        family = make(name, self.text, labels=self.labels)
        for labels, value in self.read(seen):
            family.add_metric(labels, value)
        return family


def exposition(services: Services) -> bytes:
    """Return the metrics that anybody may read, in the Prometheus text format."""
    from prometheus_client import CollectorRegistry, GCCollector, ProcessCollector, generate_latest

    registry = CollectorRegistry(auto_describe=False)
    registry.register(_Collector(services, [family for family in FAMILIES if not _is_money(family)]))
    ProcessCollector(registry=registry)
    GCCollector(registry=registry)
    return generate_latest(registry)


def money_exposition(services: Services) -> bytes:
    """Return the amounts of money, which `exposition` leaves out."""
    from prometheus_client import CollectorRegistry, generate_latest

    registry = CollectorRegistry(auto_describe=False)
    registry.register(_Collector(services, [family for family in FAMILIES if _is_money(family)]))
    return generate_latest(registry)


def _is_money(family: Family) -> bool:
    return family.name.endswith("_yuan")


class _Collector:
    def __init__(self, services: Services, families: list[Family]) -> None:
        self._seen = NodeSample(services)
        self._families = families

    def collect(self) -> Iterator[Metric]:
        for family in self._families:
            yield family.shown(self._seen)


def _declared_families() -> Iterator[Family]:
    by_name: dict[str, list[MetricSpec]] = {}
    for spec in METRICS:
        by_name.setdefault(spec.name, []).append(spec)
    for name, specs in by_name.items():
        first = specs[0]
        labels = tuple(label for label, _ in first.labels)
        read = _after_replay(_reader(specs)) if name == "trades" else _reader(specs)
        yield Family(name, "counter" if first.counts else "gauge", first.text, labels, read)


def _after_replay(read: Callable[[NodeSample], Values]) -> Callable[[NodeSample], Values]:
    """Hide a counter from Prometheus until the node has replayed its log after a restart.

    During replay, a count over the whole log is lower than before the restart, which `rate()` would read as a reset
    followed by a burst.
    """
    return lambda seen: read(seen) if seen.status.caught_up else ()


def _reader(figures: list[MetricSpec]) -> Callable[[NodeSample], Values]:
    def read(seen: NodeSample) -> Iterator[tuple[tuple[str, ...], float]]:
        for spec in figures:
            if (value := spec.read(seen)) is not None:
                yield tuple(value for _, value in spec.labels), value / MS if spec.in_ms else value

    return read


def _roles(seen: NodeSample) -> Values:
    return [((name,), float(seen.status.role == name)) for name in ROLES]


def _lags(seen: NodeSample) -> Values:
    last_index = seen.status.last_index
    return [((peer.name,), last_index - peer.match_index) for peer in seen.status.peers if peer.match_index is not None]


def _peer_silences(seen: NodeSample) -> Values:
    return [((peer.name,), peer.silent_ms / MS) for peer in seen.status.peers if peer.silent_ms is not None]


def _member_faults(seen: NodeSample) -> Values:
    status = seen.status
    voters = [member.name for member in status.members if member.voter and status.role == "leader"]
    return [
        ((name, cause), status.member_faults.get(name) == cause) for name in voters for cause in get_args(MemberFault)
    ]


def _problems(seen: NodeSample) -> Values:
    present = {problem.kind for problem in seen.context.monitoring.health.problems(seen.status)}
    return [((name, kind.severity, kind.alert), name in present) for name, kind in KINDS.items()]


def _info(seen: NodeSample) -> Values:
    context = seen.context
    return [((context.node, context.cluster, context.release), 1)]


def _rejects(seen: NodeSample) -> Values:
    return [((str(code), _NAMES[code]), count) for code, count in sorted(seen.stats.rejects.items())]


def _answers(seen: NodeSample) -> Values:
    return [((str(status),), count) for status, count in sorted(seen.services.responses_by_status.items())]


def _consensus(part: Callable[[Timings], Durations]) -> Callable[[NodeSample], Durations | None]:
    return lambda seen: part(seen.timings) if seen.timings is not None else None


LISTED: Final = (
    Family("info", "gauge", "always 1; the labels identify the node, its cluster and its release",
           ("node", "cluster", "release"),
           _info),
    Family("problem", "gauge", "1 while this node lists a problem of this kind; `alert` names the rule that reports it",
           ("kind", "severity", "alert"), _problems),
    Family("raft_role", "gauge", "1 for this node's current Raft role", ("role",), _roles),
    Family("raft_peer_lag_entries", "gauge", "entries of this leader's log that a member lacks", ("peer",), _lags),
    Family("raft_peer_heard_seconds", "gauge", "time since the last message from a member, even a disconnected one",
           ("peer",),
           _peer_silences),
    Family("raft_member_fault", "gauge",
           "on the leader: 1 if a voter could not help to form the next majority, with the cause",
           ("peer", "cause"), _member_faults),
    Family("raft_links_refused", "counter", "peer connections rejected, by reason", ("kind",),
           lambda seen: [((kind,), count) for kind, count in seen.status.refused_links.items()]),
    Family("rejects", "counter", "commands rejected by the exchange, by error code", ("code", "name"), _rejects),
    Family("http_answers", "counter", "REST responses, by HTTP status", ("status",), _answers),
    Family("task_failures", "counter", "failures of a background task; the node kept running and retried it", ("task",),
           lambda seen: [((task,), count) for task, count in sorted(seen.context.process.supervisor.failures.items())]),
    # Latency histograms.
    Family("http_duration_seconds", "histogram", "time from the last byte of a REST request to its response",
           timed=lambda seen: seen.stats.timings().answer),
    Family("queue_duration_seconds", "histogram", "time that a submission waited before it was appended to the log",
           timed=_consensus(lambda timings: timings.queue)),
    Family("acknowledgement_duration_seconds", "histogram",
           "time from appending an entry on the leader until it was committed and applied there",
           timed=_consensus(lambda timings: timings.acknowledgement)),
    Family("commit_duration_seconds", "histogram", "time from a submission until all its commands were applied",
           timed=_consensus(lambda timings: timings.commit)),
    Family("log_sync_duration_seconds", "histogram", "time to sync the log to disk",
           timed=_consensus(lambda timings: timings.sync)),
    Family("apply_duration_seconds", "histogram", "time for the exchange to apply a committed entry",
           timed=lambda seen: seen.stats.timings().apply),
    Family("fan_out_duration_seconds", "histogram",
           "time to publish an entry's events to streams, books, bars and the history",
           timed=lambda seen: seen.stats.timings().fan_out),
    Family("raft_turn_wait_seconds", "histogram",
           "time that consensus work waited for the event loop",
           timed=_consensus(lambda timings: timings.turn)),
)  # fmt: skip
FAMILIES: Final = (*_declared_families(), *LISTED)


def unit(name: str) -> str:
    """Derive a metric's unit from its name.

    >>> unit("log_bytes"), unit("raft_index"), unit("users")
    ('bytes', 'log entry', 'number')
    """
    last = name.rpartition("_")[2]
    if "days_left" in name:
        return "days"
    return last if last in _WORDS else _UNITS.get(last, "number")


def render_page(text: str) -> str:
    """Return the text of docs/metrics.md with its table regenerated."""
    from prometheus_client import CollectorRegistry, GCCollector, ProcessCollector

    lines = ["| Name | Type | Labels | Unit | Description |", "|---|---|---|---|---|"]
    for family in FAMILIES:
        name = PREFIX + family.name + ("_total" if family.kind == "counter" else "")
        labels = ", ".join(f"`{label}`" for label in family.labels)
        lines.append(f"| `{name}` | {family.kind} | {labels} | {unit(family.name)} | {family.text} |")
    registry = CollectorRegistry()
    for collector in (ProcessCollector(registry=registry), GCCollector(registry=registry)):
        for metric in collector.collect():
            name = metric.name + ("_total" if metric.type == "counter" else "")
            labels = ", ".join(sorted({f"`{label}`" for sample in metric.samples for label in sample.labels}))
            description = metric.documentation[0].lower() + metric.documentation[1:].rstrip(".")
            lines.append(f"| `{name}` | {metric.type} | {labels} | {unit(metric.name)} | {description} |")
    return _TABLE.sub(lambda found: found[1] + "\n".join(lines) + "\n" + found[2], text)


if __name__ == "__main__":
    PATH.write_text(render_page(PATH.read_text("utf-8")), "utf-8")
