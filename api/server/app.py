"""The API server: one port for REST and WebSockets.

The Quart application (`api.server.http_servers.app`) can serve everything. With `[api] fast_path`, simple requests
(`api.server.http_servers.fast_path`) and WebSockets (`api.transport.sockets.direct`) bypass it and reach the same
handlers at less CPU.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Final

import trio

from api.access.audit.trail import AuditTrail
from api.access.identity.attempt_limits import AttemptLimiter
from api.access.identity.forwarded import ClientAddresses
from api.access.identity.names import Names
from api.access.identity.passwords import Passwords
from api.access.identity.tokens import Tokens
from api.access.identity.unknown_users import UnknownUsers
from api.access.limits import files
from api.access.limits.concurrency import ConcurrencyLimiter
from api.access.limits.connections import Connections
from api.access.limits.defaults import (
    ADDRESS_UPLOADS_MAX,
    HEAD_BYTES_MAX,
    REQUESTS_IN_FLIGHT_MAX,
    UPLOADS_MAX,
)
from api.access.limits.listener import PacedListener
from api.access.limits.pacing import pace, pace_new
from api.access.limits.rate import Rates
from api.access.tls import ClientStream, send_error
from api.context.leader import Leadership
from api.context.monitoring.elections import Elections, silence_s
from api.context.monitoring.server_errors import NO_FILES
from api.context.parts import ApiContext
from api.diff.endpoints import protocols as diff_protocols
from api.diff.market_data.symbols import ContractsFile
from api.operations.commands.results import ResultBuilder
from api.operations.queries.all_accounts import AccountScanner
from api.operations.queries.risk_warnings import RiskWarnings
from api.server.http_servers.fast_path import FastPathServer
from api.server.http_servers.opening import HandshakeDetector
from api.server.rest_calls import RestCalls
from api.server.workers.pool import WorkerPool
from api.server.workers.shared_rates import SharedRates
from api.services import login_watch
from api.services.shared import FACTOR_ROLES, Services
from api.socket_backend.local import LocalBackend
from api.transport.http.head import END_OF_HEAD, head_too_large
from api.transport.http.unavailable import BACKLOG, service_unavailable
from api.transport.sockets.handshake import serve_socket
from api.transport.sockets.market import Market
from api.transport.sockets.protocol import AnySocketProtocol
from api.ws.endpoint import protocols as ws_protocols

if TYPE_CHECKING:
    from api.server.http_servers.hypercorn_server import HypercornServer

GRACE_S: Final = 1.0  # time for requests and sockets to finish on shutdown
PROTOCOLS: Final[tuple[Callable[[Services], Mapping[str, AnySocketProtocol]], ...]] = (
    ws_protocols,
    diff_protocols,
)  # each returns its protocols by path

log = logging.getLogger(__name__)


def services_for(context: ApiContext) -> Services:
    clock = context.clock
    factor_roles = FACTOR_ROLES[context.settings.second_factor]
    tokens = Tokens(
        context.security.keys,
        cluster=context.cluster,
        hours=context.settings.token_hours,
        now_s=lambda: clock.wall_ns() / 1e9,
        random_bytes=context.security.random_bytes,
        login_days=context.settings.login_days,
        idle_minutes=context.settings.idle_minutes,
        factor_roles=factor_roles,
        state=context.machine,
    )
    leadership = Leadership(
        context.node, context.replica, context.settings.stale_seconds_max, hints=not context.settings.forward_to_leader
    )
    leadership.on_lost(context.hub.leadership_lost)
    tokens.enforce_idle_timeout(leadership.leads)
    context.replica.add_role_listener(lambda role, _leader, _term: tokens.enforce_idle_timeout(role == "leader"))
    elections = Elections(clock.wall_ns, time.monotonic, lambda name: silence_s(context.replica.status(), name))
    elections.changed(leadership.role, leadership.leader, leadership.term)
    context.replica.add_role_listener(elections.changed)
    rates = (SharedRates if context.process.workers else Rates)(
        requests=context.settings.requests_per_second,
        address_requests=context.settings.address_requests_per_second,
        socket_requests=context.settings.socket_requests_per_second,
        orders=context.settings.orders_per_second,
        rows=context.settings.row_rate,
        rows_busy_percent=context.settings.rows_busy_percent,
        now_s=time.monotonic,
    )
    in_flight = ConcurrencyLimiter("requests are in progress", REQUESTS_IN_FLIGHT_MAX)
    most = min(context.settings.connections_max, files.connections_allowed())
    connections = Connections(most, context.settings.address_connections_max, context.monitoring.server_errors.count)
    results = ResultBuilder(context)
    client_addresses = ClientAddresses(context.security.keys, context.cluster, lambda: clock.wall_ns() / 1e9)
    forwarder = None
    if context.settings.forward_to_leader:
        from api.transport.http.forwarding import Forwarder  # httpx is slow to load, and most nodes never need it

        forwarder = Forwarder(context, leadership, client_addresses)
    rest_calls = RestCalls()
    backend = LocalBackend(context, tokens, leadership, results, rest_calls, rates)
    rest_calls.services = Services(
        context=context,
        backend=backend,
        market=Market(backend),
        tokens=tokens,
        factor_roles=factor_roles,
        names=Names(context.machine),
        passwords=Passwords(
            context.settings.password_cost, context.security.random_bytes, threads=context.process.password_threads
        ),
        unknown_users=UnknownUsers(context.security.random_bytes),
        attempt_limiter=AttemptLimiter(),
        leadership=leadership,
        elections=elections,
        results=results,
        in_flight=in_flight,
        uploads=ConcurrencyLimiter("requests are being received", UPLOADS_MAX, ADDRESS_UPLOADS_MAX),
        connections=connections,
        rates=rates,
        audit_trail=AuditTrail(context.replica),
        warnings=RiskWarnings(context.machine),
        scanner=AccountScanner(context.machine),
        contracts_file=ContractsFile(backend),
        client_addresses=client_addresses,
        forwarder=forwarder,
    )
    return rest_calls.services


def _publisher(services: Services) -> Callable[[], Awaitable[None]] | None:
    """Return the task that publishes market data in shared memory, or None if that is not configured."""
    directory = services.context.settings.shared_memory
    if not directory:
        return None
    from api.shm.publisher import Publisher  # imported late because it loads the client package

    return Publisher(services, directory).run


async def serve_api(
    context: ApiContext,
    *,
    host: str,
    port: int,
    fix: tuple[str, int] | None = None,
    task_status: trio.TaskStatus[int] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve REST and WebSockets until cancelled, over TLS if configured. Calls `started` with the bound port.

    `fix` is the host and port for FIX, if any. On cancellation, open WebSockets receive a close frame. Raises OSError
    if a port cannot be bound.
    """
    services = services_for(context)
    server = ApiServer(services)
    listeners = await trio.open_tcp_listeners(port, host=host, backlog=BACKLOG)
    bound: int = listeners[0].socket.getsockname()[1]
    fix_listeners = await trio.open_tcp_listeners(fix[1], host=fix[0], backlog=BACKLOG) if fix is not None else []
    publish_shm = _publisher(services)
    async with trio.open_nursery() as nursery:
        if publish_shm is not None:
            nursery.start_soon(publish_shm)
        supervisor = context.process.supervisor
        disconnects = partial(context.hub.session_registry.run, context.replica, services.leadership)
        nursery.start_soon(supervisor.run, "cancel_on_disconnect", disconnects)
        nursery.start_soon(supervisor.run, "logins", partial(login_watch.run, context, services.tokens))
        nursery.start_soon(supervisor.run, "klines", services.market.klines.run)
        nursery.start_soon(supervisor.run, "market_data", services.market.fanout.run)
        nursery.start_soon(server.fast_path.run)
        mailer = context.process.mailer
        if mailer is not None:
            nursery.start_soon(supervisor.run, "mail", partial(mailer.run, partial(supervisor.count, "mail")))
        for protocol in server.protocols.values():
            if protocol.background is not None:
                nursery.start_soon(protocol.background)
        with trio.CancelScope(shield=True):  # a cancelled `start` would wait for the shielded task for ever
            connections: trio.Nursery = await nursery.start(_hold_connections)
        if server.worker_pool is not None:
            connections.start_soon(server.worker_pool.run)
        if services.forwarder is not None:
            connections.start_soon(services.forwarder.run)
        if fix_listeners:
            from api.fix.server import FixServer  # most nodes never need it

            serve_fix = FixServer(services).serve
            paced = [PacedListener(one) for one in fix_listeners]
            nursery.start_soon(partial(trio.serve_listeners, serve_fix, paced, handler_nursery=connections))
        task_status.started(bound)
        try:
            report_full = partial(context.monitoring.health.count_connection, True)
            paced = [PacedListener(one, on_rush=report_full) for one in listeners]
            await trio.serve_listeners(partial(_serve_connection, server), paced, handler_nursery=connections)
        finally:
            with trio.CancelScope(shield=True):
                await server.shut_down()
            nursery.cancel_scope.cancel()
            connections.cancel_scope.cancel()


async def _hold_connections(task_status: trio.TaskStatus[trio.Nursery]) -> None:
    """Provide a nursery that outlives the server's cancellation, so that sockets can close cleanly."""
    async with trio.open_nursery() as connections:
        connections.cancel_scope.shield = True
        task_status.started(connections)
        await trio.sleep_forever()


async def _serve_connection(server: ApiServer, accepted: trio.SocketStream) -> None:
    """Serve one connection until it ends. A failure affects only this connection."""
    services = server.services
    is_full = services.connections.count >= services.connections.limit
    is_reserved = files.is_reserved(accepted.socket.fileno())
    if is_full or not is_reserved:  # otherwise something else has used up the files
        services.context.monitoring.health.count_connection(is_full)
    if is_reserved:
        services.context.monitoring.server_errors.count(NO_FILES)
        return
    tls = services.context.security.tls
    if (
        tls is not None
        and server.worker_pool is not None
        and await server.worker_pool.secure(accepted, _address(accepted), server.serve)
    ):
        return
    stream = accepted if tls is None else await tls.secure(accepted)
    if stream is None:  # the TLS handshake failed
        return
    address = _address(stream)
    with services.connections.enter(address) as refusal:
        try:
            if refusal is None:
                await server.serve(stream, address)
            elif refusal:
                await send_error(stream, service_unavailable(refusal))
        except Exception:
            log.exception("a client connection failed with an unexpected error")
        finally:
            await trio.aclose_forcefully(stream)


def _address(stream: ClientStream) -> str:
    try:
        return str(stream.socket.getpeername()[0])
    except OSError:
        return ""  # the client has already disconnected


class ApiServer:
    """Accepts API connections, and passes each to the right HTTP or WebSocket server or to a worker process."""

    def __init__(self, services: Services) -> None:
        self.services = services
        self.protocols = {path: protocol for made in PROTOCOLS for path, protocol in made(services).items()}
        self._detector = HandshakeDetector(self.protocols)
        context = services.context
        process = context.process
        self.worker_pool = WorkerPool(services, process.worker_command, process.workers) if process.workers else None
        self.fast_path = FastPathServer(services)
        self._hypercorn: HypercornServer | None = None
        self._loading = trio.Lock()
        self._closing = False

    async def shut_down(self) -> None:
        """Close idle connections and WebSockets, and give requests in progress `GRACE_S` to finish."""
        self._closing = True
        self.fast_path.close()
        if self._hypercorn is not None:
            await self._hypercorn.close()
        self.services.context.hub.close()
        with trio.move_on_after(GRACE_S):
            await self.services.connections.none()

    async def serve(self, stream: ClientStream, address: str) -> None:
        """Serve one connection until it ends. Any of its requests may be a WebSocket handshake."""
        pending = await self._detector.read(stream)
        if self.services.context.settings.fast_path:
            while self._is_http(pending):
                pending = await self._serve_fast(stream, address, pending)
                if self._is_http(pending):
                    pending = await (await self._load()).serve(stream, pending, address)
        elif pending:
            pending = await (await self._load()).serve(stream, pending, address)
        if (path := self._detector.path_of(pending)) is not None:
            await self._serve_socket(stream, address, path, pending)

    def _is_http(self, pending: bytes) -> bool:
        """Return True if `pending` starts a request other than a WebSocket handshake."""
        return bool(pending) and self._detector.path_of(pending) is None

    async def _serve_fast(self, stream: ClientStream, address: str, first: bytes) -> bytes:
        """Serve a connection's simple HTTP requests directly, until one needs Hypercorn or opens a WebSocket.

        Return the bytes already read of that request, or b"" if the connection ended.
        """
        try:
            left = await self.fast_path.serve(stream, first, address)
        except trio.BrokenResourceError, trio.ClosedResourceError:
            return b""
        return await self._detector.read(stream, left) if left else b""

    async def _serve_socket(self, stream: ClientStream, address: str, path: str, head: bytes) -> None:
        if isinstance(stream, trio.SocketStream):
            await pace_new()
        else:
            await pace()  # it began with its TLS handshake
        if head.find(END_OF_HEAD, 0, HEAD_BYTES_MAX) < 0 and len(head) > HEAD_BYTES_MAX:
            await send_error(stream, head_too_large())
        elif not await self._serve_in_worker(stream, address, path, head):
            await serve_socket(self.services, self.protocols[path], stream, address, head)

    async def _serve_in_worker(self, stream: ClientStream, address: str, path: str, first: bytes) -> bool:
        """Pass a WebSocket to a worker process and wait until it closes. Return False if no worker can take it."""
        if (
            self.worker_pool is None
            or not self.protocols[path].runs_in_workers
            or not isinstance(stream, trio.SocketStream)
        ):
            return False
        return await self.worker_pool.serve(stream, address, path, first)

    async def _load(self) -> HypercornServer:
        """Load Hypercorn and Quart on first use, in a thread so that trading continues.

        They make up a quarter of a node's modules, and many nodes never need them.
        """
        async with self._loading:
            if self._hypercorn is None:
                self._hypercorn = await trio.to_thread.run_sync(
                    _hypercorn_server, self.services, self._detector, self.protocols, self.fast_path.takes
                )
                if self._closing:
                    await self._hypercorn.close()
            return self._hypercorn


def _hypercorn_server(
    services: Services,
    openings: HandshakeDetector,
    protocols: Mapping[str, AnySocketProtocol],
    is_simple: Callable[[bytes], bool],
) -> HypercornServer:
    from api.server.http_servers.hypercorn_server import HypercornServer

    return HypercornServer(services, openings, protocols, is_simple)
