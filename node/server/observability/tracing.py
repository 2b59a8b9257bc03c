"""OpenTelemetry tracing of an order, from its request through the commit on each node to its response.

    POST /api/order/submit          on the leader, from request to response
    └── commit                      from submission until committed and applied
        ├── sync, apply  n1         on each node: the entry is synced to disk and applied
        ├── sync, apply  n2
        └── sync, apply  n3

Tracing does not change the bytes of the log. Every node records when it synced and applied its latest entries. After a
traced entry commits, the leader sends its index and span id to the other nodes in a note (`Replica.tell`). Notes are
best effort: if one is lost, the trace lacks that node's spans.

Sampling, the resource and batching come from the OpenTelemetry SDK, so the standard OTEL_* variables apply. Spans that
cannot be sent in time are dropped, so an order never waits for a collector.
"""

from __future__ import annotations

import logging
import os
import random
import struct
import threading
import time
from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from importlib.util import find_spec
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final

from api.base.ports import Trace
from api.context.supervisor import Supervisor
from storage.release import RELEASE

if TYPE_CHECKING:
    from opentelemetry.sdk.trace import ReadableSpan
    from opentelemetry.sdk.trace.export import SpanExporter, SpanExportResult

log = logging.getLogger(__name__)

TASK: Final = "tracing"
PACKAGE: Final = "pip install 'qaexchange[tracing]'"
TRACES_PER_SECOND_MAX: Final = 200  # also caps sampling that clients request
SPANS_WAITING_MAX: Final = 10_000
BATCH_MAX: Final = 512
PAUSE_S: Final = 1.0  # delay between batches, unless a batch is full
STOP_S: Final = 1.0
ENTRIES_KEPT: Final = 4_096  # entries whose apply times are kept; the leader's trace note arrives within milliseconds
SYNCS_KEPT: Final = 1_024
NOTED_MAX: Final = 1_024  # traced entries that are not yet applied or durable on this node
LOG_INDEX: Final = "qaexchange.log_index"
_NOTE: Final = struct.Struct("<Q16s8s")  # log index, trace id, span id
_HEX: Final = frozenset("0123456789abcdef")


@dataclass(frozen=True, slots=True)
class Span:
    """A finished span, ready for export."""

    name: str
    trace_id: int
    span_id: int
    parent_id: int
    began_ns: int
    ended_ns: int
    attributes: dict[str, str | int] = field(default_factory=dict)
    serves: bool = False  # the server span of a client request
    failed: bool = False


def parent_of(traceparent: str) -> tuple[int, int, bool] | None:
    """Parse a `traceparent` header into (trace id, span id, sampled). Return None if it is invalid.

    >>> parent_of("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
    (14532308436422612370443846284399350172, 13235353014750950193, True)
    >>> parent_of("00-00000000000000000000000000000000-b7ad6b7169203331-01")
    """
    parts = traceparent.split("-")
    if len(parts) < 4 or list(map(len, parts[:4])) != [2, 32, 16, 2] or not _HEX.issuperset("".join(parts[:4])):
        return None
    if parts[0] == "ff" or (parts[0] == "00" and len(parts) > 4):
        return None
    trace_id, span_id = int(parts[1], 16), int(parts[2], 16)
    return (trace_id, span_id, bool(int(parts[3], 16) & 1)) if trace_id and span_id else None


class Tracer:
    """Builds the OpenTelemetry spans of one node.

    The callback `send` exports a span, and `tell` notifies the other nodes of a traced log entry. Neither may block.
    """

    def __init__(
        self,
        one_in: int,
        send: Callable[[Span], None],
        tell: Callable[[bytes], None],
        *,
        rng: random.Random | None = None,
        now_s: Callable[[], float] = time.monotonic,
    ) -> None:
        """Create a tracer that samples one in `one_in` requests that arrive without a trace, or none if it is 0.

        OTEL_TRACES_SAMPLER overrides this rate.
        """
        self._samples = _sampler(one_in)
        self._send = send
        self._tell = tell
        self._rng = rng or random.Random()  # noqa: S311 (ids, not secrets)
        self._now_s = now_s
        self._second = self._begun = 0
        self._entries: list[tuple[int, int, int]] = [(0, 0, 0)] * ENTRIES_KEPT  # (index, start, end)
        self._syncs: deque[tuple[int, int, int]] = deque(maxlen=SYNCS_KEPT)  # (last durable index, start, end)
        self._awaiting_apply: dict[int, list[tuple[int, int]]] = {}  # index -> (trace id, span id), awaiting apply
        # (index, trace id, span id), awaiting sync
        self._awaiting_sync: deque[tuple[int, int, int]] = deque(maxlen=NOTED_MAX)

    def begin(self, name: str, traceparent: str = "", age_s: float = 0.0) -> Trace | None:
        """Start a trace for a request that arrived `age_s` seconds ago. Return None if it is not sampled."""
        parent = parent_of(traceparent) if traceparent else None
        parent = parent or (self._rng.getrandbits(128) or 1, 0, False)
        if not self._samples(name, *parent):
            return None
        second = int(self._now_s())
        if second != self._second:
            self._second, self._begun = second, 0
        if self._begun >= TRACES_PER_SECOND_MAX:
            return None
        self._begun += 1
        return Trace(name, parent[0], self._id(), parent[1], time.time_ns() - int(age_s * 1e9))

    def end(self, trace: Trace, status: int, *, failed: bool) -> None:
        """Finish the trace of a request. `status` is an HTTP status, an error code, or 0 for neither."""
        if trace.index:
            commit = self._id()
            attributes: dict[str, str | int] = {LOG_INDEX: trace.index}
            times = trace.submitted_ns, trace.committed_ns
            self._send(Span("commit", trace.trace_id, commit, trace.span_id, *times, attributes))
            self._applied_by_trace(trace.index, trace.trace_id, commit)
            self._tell(_NOTE.pack(trace.index, trace.trace_id.to_bytes(16, "big"), commit.to_bytes(8, "big")))
        attributes = {"qaexchange.status": status} if status else {}
        method, _, route = trace.name.partition(" ")
        if route:  # a REST request; the name of a WebSocket message is one word
            attributes |= {"http.request.method": method, "http.route": route, "http.response.status_code": status}
        if trace.index:
            attributes[LOG_INDEX] = trace.index
        self._send(
            Span(
                trace.name,
                trace.trace_id,
                trace.span_id,
                trace.parent_id,
                trace.began_ns,
                time.time_ns(),
                attributes,
                serves=True,
                failed=failed,
            )
        )

    def applied(self, index: int, seconds: float) -> None:
        """Record that entry `index` has just been applied, which took `seconds`."""
        now_ns = time.time_ns()
        self._entries[index % ENTRIES_KEPT] = (index, now_ns - int(seconds * 1e9), now_ns)
        if self._awaiting_apply:
            for trace_id, span_id in self._awaiting_apply.pop(index, ()):
                self._applied_by_trace(index, trace_id, span_id)

    def synced(self, index: int, seconds: float) -> None:
        """Record that the log has just been synced up to `index`, which took `seconds`."""
        now_ns = time.time_ns()
        self._syncs.append((index, now_ns - int(seconds * 1e9), now_ns))
        for _ in range(len(self._awaiting_sync)):
            self._synced_by_trace(*self._awaiting_sync.popleft())

    def on_note(self, note: bytes) -> None:
        """Handle the leader's message that a traced log entry has been committed. Never raises."""
        if len(note) != _NOTE.size:
            return  # a format from a later release
        index, trace, span = _NOTE.unpack(note)
        trace_id, span_id = int.from_bytes(trace, "big"), int.from_bytes(span, "big")
        if self._entries[index % ENTRIES_KEPT][0] >= index:
            self._applied_by_trace(index, trace_id, span_id)
        elif len(self._awaiting_apply) < NOTED_MAX:
            self._awaiting_apply.setdefault(index, []).append((trace_id, span_id))
        else:
            self._awaiting_apply.clear()  # these entries will never be applied: the node restarted from a snapshot

    def _applied_by_trace(self, index: int, trace_id: int, parent_id: int) -> None:
        known, began_ns, ended_ns = self._entries[index % ENTRIES_KEPT]
        if known == index:
            self._send(Span("apply", trace_id, self._id(), parent_id, began_ns, ended_ns, {LOG_INDEX: index}))
            self._synced_by_trace(index, trace_id, parent_id)

    def _synced_by_trace(self, index: int, trace_id: int, parent_id: int) -> None:
        """Emit the span of the disk sync that made a log entry durable.

        If this node has not synced the entry yet, which can happen even after the commit, emit the span later.
        """
        if not self._syncs or self._syncs[-1][0] < index:
            self._awaiting_sync.append((index, trace_id, parent_id))
            return
        position = bisect_left(self._syncs, index, key=itemgetter(0))
        _, began_ns, ended_ns = self._syncs[position]
        if position or len(self._syncs) < SYNCS_KEPT:  # otherwise the right sync may already have been evicted
            self._send(Span("sync", trace_id, self._id(), parent_id, began_ns, ended_ns, {LOG_INDEX: index}))

    def _id(self) -> int:
        return self._rng.getrandbits(64) or 1


class SupervisedTracer:
    """A `Tracer` wrapper that logs and counts exceptions instead of raising them, because it runs in the Raft loop."""

    def __init__(self, tracer: Tracer, supervisor: Supervisor) -> None:
        self.begin = supervisor.guard(TASK, tracer.begin)
        self.end = supervisor.guard(TASK, tracer.end)
        self.applied = supervisor.guard(TASK, tracer.applied)
        self.synced = supervisor.guard(TASK, tracer.synced)
        self.on_note = supervisor.guard(TASK, tracer.on_note)


def _sampler(one_in: int) -> Callable[[str, int, int, bool], bool]:
    """Return the OpenTelemetry sampler as a function that decides whether to trace a request.

    Its arguments are the span name, the trace id, the parent span id (0 for none) and the parent's sampled flag.
    """
    from opentelemetry.context import Context
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.sampling import ParentBasedTraceIdRatio
    from opentelemetry.trace import NonRecordingSpan, SpanContext, TraceFlags, set_span_in_context

    configured = None if os.environ.get("OTEL_TRACES_SAMPLER") else ParentBasedTraceIdRatio(one_in and 1 / one_in)
    sampler, root = TracerProvider(configured, shutdown_on_exit=False).sampler, Context()

    def samples(name: str, trace_id: int, parent_id: int, parent_sampled: bool) -> bool:
        context = root
        if parent_id:
            parent = SpanContext(trace_id, parent_id, is_remote=True, trace_flags=TraceFlags(parent_sampled))
            context = set_span_in_context(NonRecordingSpan(parent), root)
        return sampler.should_sample(context, trace_id, name).decision.is_sampled()

    return samples


class Exporter:
    """Span exporter that uses OTLP over HTTP, from the thread of the SDK's `BatchSpanProcessor`."""

    def __init__(self, endpoint: str, resource: Mapping[str, str]) -> None:
        """Create an exporter that sends spans to `endpoint` or, if that is empty, to OTEL_EXPORTER_OTLP_ENDPOINT.

        OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES override the attributes in `resource`. Raises ImportError if
        OpenTelemetry is not installed, and ValueError for an invalid environment variable.
        """
        from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
        from opentelemetry.sdk.resources import OTELResourceDetector, Resource
        from opentelemetry.sdk.trace.export import BatchSpanProcessor

        logging.getLogger("opentelemetry").setLevel(logging.CRITICAL)  # it would log every failed batch
        url = f"{endpoint.rstrip('/').removesuffix('/v1/traces')}/v1/traces" if endpoint else None
        self.on_failure: Callable[[], None] = lambda: None  # called in the thread, for each batch that is dropped
        self._resource = Resource.create({**resource, **OTELResourceDetector().detect().attributes})
        reporting: Any = _ReportingExporter(OTLPSpanExporter(endpoint=url), lambda: self.on_failure())
        self._processor = BatchSpanProcessor(
            reporting,
            max_queue_size=_unless_set("OTEL_BSP_MAX_QUEUE_SIZE", SPANS_WAITING_MAX),
            schedule_delay_millis=_unless_set("OTEL_BSP_SCHEDULE_DELAY", int(PAUSE_S * 1_000)),
            max_export_batch_size=_unless_set("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", BATCH_MAX),
        )

    def send(self, span: Span) -> None:
        """Queue a span without blocking. If the queue is full, a span is dropped."""
        self._processor.on_end(_to_sdk_span(span, self._resource))

    def stop(self) -> None:
        """Send the queued spans, waiting at most `STOP_S` seconds so that an unreachable collector cannot delay
        shutdown.
        """
        thread = threading.Thread(target=self._processor.shutdown, name="traces", daemon=True)
        thread.start()
        thread.join(STOP_S)


def _unless_set(variable: str, default: int) -> int | None:
    """Return `default`, or None if the environment variable is set, so that the OpenTelemetry SDK reads it itself."""
    return None if variable in os.environ else default


class _ReportingExporter:
    """A span exporter that counts failed batches, and logs when an outage starts and ends."""

    def __init__(self, exporter: SpanExporter, on_failure: Callable[[], None]) -> None:
        self._exporter = exporter
        self._on_failure = on_failure
        self._failing = False

    def export(self, spans: Sequence[ReadableSpan]) -> SpanExportResult:
        from opentelemetry.sdk.trace.export import SpanExportResult

        try:
            result = self._exporter.export(spans)
        except Exception:
            log.debug("%d spans were not sent", len(spans), exc_info=True)
            result = SpanExportResult.FAILURE
        failed = result is not SpanExportResult.SUCCESS
        if failed:
            self._on_failure()
        if failed and not self._failing:
            log.warning(
                "cannot reach the trace collector: background task tracing drops spans until it recovers (`[tracing]`)"
            )
        elif self._failing and not failed:
            log.info("the trace collector has recovered")
        self._failing = failed
        return result

    def shutdown(self) -> None:
        self._exporter.shutdown()


def _to_sdk_span(span: Span, resource: Any) -> ReadableSpan:
    from opentelemetry.sdk.trace import ReadableSpan
    from opentelemetry.sdk.util.instrumentation import InstrumentationScope
    from opentelemetry.trace import SpanContext, SpanKind, Status, StatusCode, TraceFlags

    flags = TraceFlags(TraceFlags.SAMPLED)
    parent = SpanContext(span.trace_id, span.parent_id, is_remote=True, trace_flags=flags) if span.parent_id else None
    return ReadableSpan(
        span.name,
        SpanContext(span.trace_id, span.span_id, is_remote=False, trace_flags=flags),
        parent,
        resource,
        span.attributes,
        kind=SpanKind.SERVER if span.serves else SpanKind.INTERNAL,
        status=Status(StatusCode.ERROR if span.failed else StatusCode.UNSET),
        start_time=span.began_ns,
        end_time=span.ended_ns,
        instrumentation_scope=InstrumentationScope("qaexchange", RELEASE),
    )


def missing() -> bool:
    """Return True if the OpenTelemetry packages are not installed."""
    try:
        return find_spec("opentelemetry.exporter.otlp.proto.http") is None or find_spec("opentelemetry.sdk") is None
    except ModuleNotFoundError:  # a parent package is missing
        return True


def exporter(endpoint: str, node: str, cluster: str, environ: Mapping[str, str] = os.environ) -> Exporter | None:
    """Return the exporter set by `[tracing]` or the OTEL_* variables, or None. Errors are logged, never raised."""
    named = endpoint or any(environ.get(f"OTEL_EXPORTER_OTLP_{kind}ENDPOINT") for kind in ("", "TRACES_"))
    off = environ.get("OTEL_SDK_DISABLED", "").lower() == "true" or environ.get("OTEL_TRACES_EXPORTER") == "none"
    if off or not named:
        return None
    resource = {"service.name": "qaexchange", "service.instance.id": node, "service.namespace": cluster}
    try:
        return Exporter(endpoint, resource)
    except ImportError as error:
        log.warning("tracing is configured but its packages are missing (%s): run `%s`", error, PACKAGE)
    except Exception as error:
        log.warning("tracing is disabled; check the OTEL_* variables: %s", error)
    return None
