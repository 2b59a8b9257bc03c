"""The API worker process. It serves WebSockets and holds no exchange state."""

from __future__ import annotations

import logging
import os
import socket
import time
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Final, cast

import trio

from api.access.identity.tokens import TokenKeys
from api.access.limits.defaults import HEAD_BYTES_MAX
from api.access.tls import ClientStream, Handshakes, server_context
from api.base.ports import Trace, TracerPort
from api.base.settings import ApiSettings
from api.context.leader import Leadership
from api.context.parts import Security
from api.server.http_servers.opening import HandshakeDetector
from api.server.workers import handoff, tls_handoff
from api.server.workers.link import Link, LinkClosed
from api.server.workers.protocol import (
    Certificate,
    Client,
    Init,
    NodeStatus,
    Ready,
    UsageElsewhere,
    UsageReport,
    decode_from_node,
)
from api.server.workers.remote_backend import RemoteBackend
from api.server.workers.replica_status import Clock, Replica
from api.server.workers.shared_rates import SYNC_INTERVAL_S, SharedRates
from api.services.shared import Services
from api.socket_backend.interface import Backend
from api.transport.http.head import END_OF_HEAD
from api.transport.sockets.handshake import serve_socket
from api.transport.sockets.market import Market
from api.transport.sockets.protocol import AnySocketProtocol
from api.ws.endpoint import protocols

LEADS_S: Final = 1.0  # how long a handed-over client waits for the node's status to reach its term

log = logging.getLogger(__name__)


@contextmanager
def _piped(data: bytes) -> Generator[str]:
    """Yield the path of a pipe that holds `data`, up to 64 KiB. Some builds of Python lack `os.memfd_create`."""
    reader, writer = os.pipe()
    try:
        with os.fdopen(writer, "wb") as file:
            os.set_blocking(writer, False)  # more data raises an error instead of waiting forever
            file.write(data)
        yield f"/proc/self/fd/{reader}"
    finally:
        os.close(reader)


class _Untraced(TracerPort):
    """A tracer that does nothing, for use in API workers. Orders are traced on the node instead, from the time at which
    the worker sent them.
    """

    def begin(self, name: str, traceparent: str = "", age_s: float = 0.0) -> None:
        return None

    def end(self, trace: Trace, status: int, *, failed: bool) -> None:
        raise AssertionError("cannot end a trace in an API worker, because only the node traces requests")


@dataclass(frozen=True, slots=True)
class _Monitoring:
    tracer: TracerPort | None


@dataclass(frozen=True, slots=True)
class _Context:
    """An API worker's stand-in for `ApiContext`, with only the settings and objects that WebSocket handlers use."""

    cluster: str
    settings: ApiSettings
    clock: Clock
    replica: Replica
    monitoring: _Monitoring
    security: Security


@dataclass(frozen=True, slots=True)
class _Services:
    """An API worker's stand-in for the API server's `Services`, with only those that WebSocket handlers use."""

    context: _Context
    backend: Backend
    market: Market
    leadership: Leadership
    rates: SharedRates


class Worker:
    """An API worker process. `run` serves the client connections that the node passes to it, until the node exits."""

    def __init__(self, link_end: socket.socket, handoff_socket: socket.socket) -> None:
        """Set up the API worker, blocking until the node has sent its configuration and status. Raises LinkClosed."""
        self._handoff_socket = handoff_socket
        self._link = link = Link(link_end, decode_from_node)
        begin, status, *_ = link.exchange()
        assert isinstance(begin, Init)
        assert isinstance(status, NodeStatus)
        self._backend = backend = RemoteBackend(link)
        self._clock, self._replica = Clock(), Replica(status.status, backend.backpressure)
        self._clock.ahead_ns = status.ahead_ns
        self._status_received = trio.Event()  # set and replaced on each status message
        settings = ApiSettings(**begin.settings)
        self._rates = SharedRates(
            requests=settings.requests_per_second,
            address_requests=settings.address_requests_per_second,
            socket_requests=settings.socket_requests_per_second,
            orders=settings.orders_per_second,
            rows=settings.row_rate,
            rows_busy_percent=settings.rows_busy_percent,
            now_s=time.monotonic,
        )
        backend.on(NodeStatus, self._on_status)
        backend.on(Certificate, self._install_certificate)
        backend.on(UsageElsewhere, lambda others: self._rates.spend(others.spent))
        tracer = _Untraced() if begin.traces else None
        security = Security(keys=TokenKeys("", {}))  # without keys, because the node verifies tokens
        context = _Context(begin.cluster, settings, self._clock, self._replica, _Monitoring(tracer), security)
        self._leadership = Leadership(
            begin.node,
            self._replica,  # type: ignore[arg-type]
            settings.stale_seconds_max,
            hints=not settings.forward_to_leader,
        )
        self._market = Market(backend)
        self._services = cast(Services, _Services(context, backend, self._market, self._leadership, self._rates))
        # Only the node can sign a client's address, so a worker never proxies a socket to the leader.
        self._protocols: dict[str, AnySocketProtocol] = {
            path: replace(protocol, proxied=False) for path, protocol in protocols(self._services).items()
        }
        self._detector = HandshakeDetector(self._protocols)
        self._handshakes: Handshakes | None = None  # None until a certificate arrives
        self._certified = trio.Event()

    async def run(self) -> None:
        try:
            async with trio.open_nursery() as nursery:
                backend, klines = self._backend, self._market.klines
                for task in (
                    self._link.run,
                    backend.read,
                    backend.dispatch,
                    backend.backpressure.run,
                    klines.run,
                    self._market.fanout.run,
                    self._report_usage,
                ):
                    nursery.start_soon(task)
                self._link.enqueue(Ready())
                await self._take_clients(nursery)
        except* (LinkClosed, EOFError, OSError) as gone:
            log.debug("the node has exited: %s", gone.exceptions)

    def _on_status(self, status: NodeStatus) -> None:
        self._status_received.set()
        self._status_received = trio.Event()
        self._clock.ahead_ns = status.ahead_ns
        self._replica.take(status)

    def _install_certificate(self, shown: Certificate) -> None:
        """Install a new TLS certificate. The ssl module loads only files, so pipes keep the key off the disk."""
        context = server_context()
        with _piped(shown.certificate) as certificate, _piped(shown.key) as key:
            context.load_cert_chain(certificate, key, password="")
        if self._handshakes is None:
            self._handshakes = Handshakes(context)
        self._handshakes.context = context
        self._certified.set()

    async def _report_usage(self) -> None:
        delay_s = 0.0
        while True:
            await trio.sleep(SYNC_INTERVAL_S)
            spent, refused = self._rates.taken(), self._backend.backpressure.refused()
            reported_s, delay_s = delay_s, self._market.fanout.delay_s
            if spent or refused or delay_s != reported_s:
                self._link.enqueue(UsageReport(spent, refused, delay_s))

    async def _take_clients(self, nursery: trio.Nursery) -> None:
        while True:
            came = await handoff.receive_connection(self._handoff_socket)
            if came is not None:
                nursery.start_soon(self._serve, *came)

    async def _serve(self, client: Client, stream: trio.SocketStream, control: trio.SocketStream) -> None:
        """Serve one connection until it ends. A failure affects only this connection."""
        try:
            await self._wait_for_term(client.term)
            if client.path:
                await self._serve_socket(client.path, stream, control, client.address, client.first)
            else:
                await self._secure(stream, control, client.address)
        except trio.BrokenResourceError, trio.ClosedResourceError:
            pass
        except Exception:
            log.exception("unexpected error in an API worker while serving a client connection")
        finally:
            await trio.aclose_forcefully(stream)
            await trio.aclose_forcefully(control)

    async def _secure(self, stream: trio.SocketStream, control: trio.SocketStream, address: str) -> None:
        """Do the TLS handshake, then serve the WebSocket or relay the connection to the node."""
        while self._handshakes is None:
            await self._certified.wait()
        client = await self._handshakes.secure(stream)
        if client is None:
            return
        try:
            if not await tls_handoff.request_admission(control):
                await tls_handoff.relay(client, control, b"")
                return
            first = await self._detector.read(client)
            path = self._detector.path_of(first)
            if path is not None and self._leadership.leads and END_OF_HEAD in first[:HEAD_BYTES_MAX]:
                await control.send_all(tls_handoff.SOCKET)
                await self._serve_socket(path, client, control, address, first)
            elif first:
                await tls_handoff.relay(client, control, tls_handoff.OTHER + first)
        finally:
            await trio.aclose_forcefully(client)

    async def _serve_socket(
        self, path: str, stream: ClientStream, control: trio.SocketStream, address: str, first: bytes
    ) -> None:
        """Serve one client's WebSocket until it ends, or until the node tells this worker to close it."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_cancel_on_close, control, nursery.cancel_scope)
            handoff.report_user_to(control)
            await serve_socket(self._services, self._protocols[path], stream, address, first)
            nursery.cancel_scope.cancel()

    async def _wait_for_term(self, term: int) -> None:
        """Wait until the node has told this API worker that it is in Raft term `term` or later.

        Otherwise a client's connection could reach the worker before the news that the node has become leader.
        """
        with trio.move_on_after(LEADS_S):
            while self._leadership.term < term:
                await self._status_received.wait()


async def _cancel_on_close(control: trio.SocketStream, connection: trio.CancelScope) -> None:
    """Wait until the node closes a connection's control socket, then cancel that connection."""
    try:
        await control.receive_some(1)
    except trio.BrokenResourceError, trio.ClosedResourceError:
        pass
    connection.cancel()
