"""An order produces one trace, from the client through the commit on each node to the response."""

from __future__ import annotations

import gzip
import random
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
import trio

from node.server.observability import tracing
from node.server.observability.tracing import Span, Tracer, parent_of
from qaexchange import NewOrder, TrioClient
from tests.api.client.real import CU, running, trader
from tests.api.exchange import client, exchange, order
from tests.monitoring.nodes import Disks, nodes

PARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
MISSING = "TRACES ARE NOT TRIED TO THE END: `pip install 'qaexchange[tracing]'`"
TRACE_ID = 0x0AF7651916CD43DD8448EB211C80319C


def tracer(spans: list[Span], notes: list[bytes], one_in: int = 0) -> Tracer:
    return Tracer(one_in, spans.append, notes.append, rng=random.Random(7), now_s=lambda: 5.0)


@pytest.mark.parametrize("early", [True, False], ids=["noted before it is applied", "applied before it is noted"])
def test_follower_adds_its_spans_whether_the_note_comes_before_or_after_apply(early: bool) -> None:
    spans, notes, theirs = [], [], []  # type: ignore[var-annotated]
    leader, follower = tracer(spans, notes), tracer(theirs, [])
    trace = leader.begin("POST /api/order/submit", PARENT, age_s=0.5)
    assert trace is not None
    trace.submits()
    leader.synced(41, 0.0005)
    leader.applied(41, 0.001)
    trace.commits(41)
    leader.end(trace, 200, failed=False)
    if not early:
        follower.applied(41, 0.002)
    for note in notes:
        follower.on_note(note)
    if early:
        assert theirs == []
        follower.applied(41, 0.002)
    commit, apply, sync, request = spans
    assert [span.name for span in spans + theirs] == ["commit", "apply", "sync", "POST /api/order/submit", "apply"]
    follower.synced(40, 0.003)
    assert len(theirs) == 1  # the entry committed before this node synced it
    follower.synced(45, 0.004)
    assert [span.name for span in theirs] == ["apply", "sync"]
    assert theirs[1].ended_ns - theirs[1].began_ns == 4_000_000
    assert {span.trace_id for span in spans + theirs} == {TRACE_ID}
    assert (request.parent_id, commit.parent_id) == (0xB7AD6B7169203331, request.span_id)
    assert {span.parent_id for span in (apply, sync, *theirs)} == {commit.span_id}
    assert request.began_ns + 499_000_000 < commit.began_ns <= apply.ended_ns <= commit.ended_ns <= request.ended_ns
    assert theirs[0].ended_ns - theirs[0].began_ns == 2_000_000
    follower.on_note(b"of a later release")
    assert len(theirs) == 2


def test_client_sampling_is_honoured_and_the_node_samples_the_rest() -> None:
    never, always = tracer([], []), tracer([], [], one_in=1)
    assert never.begin("x") is None and always.begin("x") is not None
    assert always.begin("x", PARENT.removesuffix("1") + "0") is None
    for wrong in ("", "nonsense", PARENT.upper(), PARENT + "-more", "ff" + PARENT[2:], PARENT.replace("0af", "xaf")):
        assert parent_of(wrong) is None and never.begin("x", wrong) is None
    begun = [never.begin("x", PARENT) for _ in range(tracing.TRACES_PER_SECOND_MAX + 5)]
    assert sum(trace is not None for trace in begun) == tracing.TRACES_PER_SECOND_MAX


def test_otel_variables_control_export_and_sampling(monkeypatch: pytest.MonkeyPatch) -> None:
    made: list[str] = []
    monkeypatch.setattr(tracing, "Exporter", lambda endpoint, resource: made.append(endpoint))
    endpoint = {"OTEL_EXPORTER_OTLP_ENDPOINT": "http://127.0.0.1:1"}
    for environ in ({}, {**endpoint, "OTEL_SDK_DISABLED": "true"}, {**endpoint, "OTEL_TRACES_EXPORTER": "none"}):
        tracing.exporter("", "n1", "test", environ)
    assert made == []
    tracing.exporter("", "n1", "test", endpoint)
    tracing.exporter("http://127.0.0.1:2", "n1", "test", {})
    assert made == ["", "http://127.0.0.1:2"]


async def test_traceparent_is_read_from_the_request_and_set_on_the_response(tmp_path: Path) -> None:
    spans: list[Span] = []
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        alice, account = await node.add_trader("alice")
        object.__setattr__(node.context.monitoring, "tracer", tracer(spans, []))
        async with client(node, alice) as http:
            for traceparent, traced in ((PARENT, True), (PARENT[:-1] + "0", False), ("nonsense", False)):
                headers = {"Traceparent": traceparent}
                reply = await http.post("/api/order/submit", json=order(account), headers=headers)
                assert reply.status_code == 200
                assert ("Traceparent" in reply.headers) == traced
                if traced:
                    request = spans[-1]
                    assert reply.headers["Traceparent"] == f"00-{TRACE_ID:032x}-{request.span_id:016x}-01"
                    assert request.attributes["qaexchange.log_index"] == reply.json()["receipt"]["log_index"]
            refused = await http.post(
                "/api/order/submit", json=order(account, volume=501), headers={"Traceparent": PARENT}
            )
            assert spans[-1].attributes["qaexchange.status"] == refused.status_code == 422
    assert [span.name for span in spans] == ["commit", "POST /api/order/submit"] * 2


@contextmanager
def collector() -> Iterator[tuple[str, list[Any]]]:
    """Yield the URL of an OTLP receiver and the list of requests that it has decoded."""
    service = pytest.importorskip("opentelemetry.proto.collector.trace.v1.trace_service_pb2", reason=MISSING)
    received: list[Any] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            if self.headers.get("Content-Encoding") == "gzip":
                body = gzip.decompress(body)
            assert (self.path, self.headers["Content-Type"]) == ("/v1/traces", "application/x-protobuf")
            received.append(service.ExportTraceServiceRequest.FromString(body))
            self.send_response(200)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_: Any) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, daemon=True)
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}", received
        server.shutdown()
        thread.join()


def test_collector_outage_is_logged_once(caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    export = pytest.importorskip("opentelemetry.sdk.trace.export", reason=MISSING)
    results = iter([export.SpanExportResult.FAILURE, OSError("gone"), export.SpanExportResult.SUCCESS])
    failures: list[None] = []

    def send(*_: Any) -> Any:
        result = next(results)
        if isinstance(result, OSError):
            raise result
        return result

    monkeypatch.setattr("opentelemetry.exporter.otlp.proto.http.trace_exporter.OTLPSpanExporter.export", send)
    monkeypatch.setattr(tracing, "BATCH_MAX", 1)
    monkeypatch.setattr(tracing, "STOP_S", 60)
    exporter = tracing.Exporter("http://127.0.0.1:9", {})
    exporter.on_failure = lambda: failures.append(None)
    with caplog.at_level("INFO"):
        for _ in range(3):
            exporter.send(Span("x", 1, 2, 0, 3, 4))
        exporter.stop()
    assert len(failures) == 2
    assert [
        record.getMessage().partition(":")[0]
        for record in caplog.records
        if record.name == "node.server.observability.tracing"
    ] == [
        "cannot reach the trace collector",
        "the trace collector has recovered",
    ]


def _node(part: Any) -> str:
    return next(one.value.string_value for one in part.resource.attributes if one.key == "service.instance.id")


def of_trace(received: list[Any], trace_id: int) -> list[tuple[str, str, Any]]:
    """Return (node, name, span) for all spans of one trace."""
    return [
        (_node(part), span.name, span)
        for request in received
        for part in request.resource_spans
        for scope in part.scope_spans
        for span in scope.spans
        if int.from_bytes(span.trace_id, "big") == trace_id
    ]  # fmt: skip


@pytest.mark.integration
async def test_order_is_traced_from_the_client_to_every_node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    with collector() as (endpoint, received):
        from opentelemetry import trace
        from opentelemetry.trace import NonRecordingSpan, SpanContext, TraceFlags

        def within(trace_id: int) -> Any:
            context = SpanContext(trace_id, 0xB7, is_remote=False, trace_flags=TraceFlags(1))
            return trace.use_span(NonRecordingSpan(context))

        async with running(tmp_path, tracing={"endpoint": endpoint, "one_in": 0}) as cluster:
            async with TrioClient(cluster.urls, timeout_s=60) as client:
                account = await trader(client)
                order = NewOrder(account, CU, "BUY", "OPEN", 1, Decimal(70_000))
                indexes = {}
                with within(0xA1):
                    indexes[0xA1] = (await client.submit(order)).receipt.log_index
                async with client.open_socket() as socket:
                    await socket.submit(order)
                    with within(0xA2):
                        indexes[0xA2] = (await socket.submit(order)).receipt.log_index
            with trio.move_on_after(30):
                while any(len(of_trace(received, trace_id)) < 8 for trace_id in indexes):  # noqa: ASYNC110
                    await trio.sleep(0.05)
        for trace_id, name in ((0xA1, "POST /api/order/submit"), (0xA2, "submit_order")):
            spans = of_trace(received, trace_id)
            assert sorted((node, called) for node, called, _ in spans) == sorted(
                [(cluster.leader, name), (cluster.leader, "commit")]
                + [(node, what) for node in ("n1", "n2", "n3") for what in ("apply", "sync")]
            )
            by_name = {called: span for _, called, span in spans}
            assert by_name[name].parent_span_id == (0xB7).to_bytes(8, "big")
            assert by_name["commit"].parent_span_id == by_name[name].span_id
            assert {span.parent_span_id for _, called, span in spans if called in ("apply", "sync")} == {
                by_name["commit"].span_id
            }
            for _, _, span in spans:
                told = {one.key: one.value.int_value for one in span.attributes}
                assert told["qaexchange.log_index"] == indexes[trace_id]
        everything = {span.trace_id for request in received for part in request.resource_spans
                      for scope in part.scope_spans for span in scope.spans}  # fmt: skip
        assert len(everything) == 2  # no other request was sampled


def test_the_standard_sampler_variables_override_one_in(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OTEL_TRACES_SAMPLER", "always_off")
    assert tracer([], [], one_in=1).begin("x", PARENT) is None
    monkeypatch.setenv("OTEL_TRACES_SAMPLER", "parentbased_traceidratio")
    monkeypatch.setenv("OTEL_TRACES_SAMPLER_ARG", "0.7")
    sampled = tracer([], [])
    assert 120 < sum(sampled.begin("x") is not None for _ in range(200)) < 160


def test_the_standard_resource_variables_override_the_defaults(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    monkeypatch.setenv("OTEL_SERVICE_NAME", "futures")
    monkeypatch.setenv("OTEL_RESOURCE_ATTRIBUTES", "service.namespace=desk")
    monkeypatch.setattr(tracing, "STOP_S", 60)
    with collector() as (endpoint, received):
        exporter = tracing.exporter(f"{endpoint}/v1/traces", "n1", "test")
        traced = Tracer(1, exporter.send, lambda _: None)
        traced.end(traced.begin("GET /api/order/<order_id>"), 404, failed=False)
        exporter.stop()
    (part,) = received[0].resource_spans
    resource = {one.key: one.value.string_value for one in part.resource.attributes}
    assert [resource[f"service.{key}"] for key in ("name", "namespace", "instance.id")] == ["futures", "desk", "n1"]
    span = {one.key: one.value.string_value or one.value.int_value for one in part.scope_spans[0].spans[0].attributes}
    http = {"http.request.method": "GET", "http.route": "/api/order/<order_id>", "http.response.status_code": 404}
    assert span.items() >= http.items()


@pytest.mark.integration
async def test_a_broken_tracer_does_not_stop_a_node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(*_: Any) -> None:
        raise RuntimeError("injected")

    for method in ("begin", "applied", "synced"):
        monkeypatch.setattr(Tracer, method, broken)
    with collector() as (endpoint, _):
        settings = {"nodes": 1, "tracing": {"endpoint": endpoint}}
        async with nodes(tmp_path, Disks(monkeypatch), lambda _: None, **settings) as cluster:
            await cluster.trader(1_000)
            assert (await cluster.http.get(f"{cluster.config.nodes[0].api_url}/livez")).status_code == 200
            assert (await cluster.leader()).context.process.supervisor.failures["tracing"] > 3
