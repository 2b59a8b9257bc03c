"""Starts and restarts a node's API worker processes, and hands client connections to them."""

from __future__ import annotations

import logging
import socket
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

import trio
from msgspec.structs import asdict

from api.access.tls import Pem
from api.server.workers import handoff, tls_handoff
from api.server.workers.backend_server import BackendServer
from api.server.workers.link import Link, LinkClosed
from api.server.workers.protocol import Certificate, Client, FromWorker, Init, Usage, UsageElsewhere, decode_from_worker
from api.server.workers.shared_rates import SYNC_INTERVAL_S, SharedRates, add
from api.services.shared import Services

START_S: Final = 10.0  # how long to wait for all workers to become ready
WAIT_S: Final = 0.5  # how long early clients wait for workers before the node serves them itself
RESTART_DELAY_S: Final = 1.0
END_S: Final = 2.0  # time for a worker to exit before it is killed
STATUS_INTERVAL_S: Final = 1.0

log = logging.getLogger(__name__)


class WorkerHandle:
    """The node's record of one API worker process, through which it passes connections to that worker."""

    def __init__(self, number: int, server: BackendServer, handoff_socket: socket.socket) -> None:
        self.number = number
        self.server = server
        self.clients = 0
        self._handoff_socket = handoff_socket
        self._giving = trio.Lock()  # only one task can wait for room in that socket
        self.owed: Usage = {}  # rate limit usage in other processes, not yet sent to this worker
        self.shown: Pem | None = None  # the certificate last sent to it

    @contextmanager
    def client(self) -> Iterator[None]:
        """A context manager that counts one more client for this API worker, so that new connections go to the least
        busy worker.
        """
        self.clients += 1
        try:
            yield
        finally:
            self.clients -= 1

    async def give(self, stream: trio.SocketStream, client: Client) -> trio.SocketStream | None:
        """Pass a client connection to this API worker. Return the control socket on which the worker reports about it,
        or None if the worker has exited.
        """
        try:
            async with self._giving:
                return await handoff.send_connection(self._handoff_socket, client, stream)
        except OSError:
            return None

    async def follow(self, control: trio.SocketStream) -> None:
        """Wait until a WebSocket that this API worker serves has ended, and include it in the worker's socket count
        until then.
        """
        self.server.sockets += 1
        try:
            await handoff.follow(control)
        finally:
            self.server.sockets -= 1


class WorkerPool:
    """A pool of API workers. `run` keeps `count` of them running, and `serve` passes connections to them."""

    def __init__(self, services: Services, command: Sequence[str], count: int) -> None:
        """Create a pool of `count` workers, each started with `command`.

        Two file descriptors are appended as arguments: the message link to the node, and the socket for passing
        connections.
        """
        self._services = services
        self._command = command
        self._count = count
        self._workers: dict[int, WorkerHandle] = {}  # only those that are ready
        self._begun = trio.Event()  # all workers are ready, or `START_S` has passed

    async def run(self) -> None:
        """Start the API worker processes and restart any that exit, until cancelled."""
        context = self._services.context
        send_status = context.process.supervisor.guard("api_workers", lambda *_: self._send_status())
        context.replica.add_role_listener(send_status)
        await context.process.supervisor.run("api_workers", self._run_all)

    async def _run_all(self) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._share_rates)
            begun = [trio.Event() for _ in range(self._count)]
            for number, event in enumerate(begun, 1):
                nursery.start_soon(self._keep_running, number, event)
            nursery.start_soon(self._wait_for, begun)
            while True:
                await trio.sleep(STATUS_INTERVAL_S)
                self._send_status()

    async def _wait_for(self, begun: Sequence[trio.Event]) -> None:
        with trio.move_on_after(START_S):
            for event in begun:
                await event.wait()
        self._begun.set()

    async def serve(self, stream: trio.SocketStream, address: str, path: str, first: bytes) -> bool:
        """Hand a WebSocket connection to an API worker process, and wait until it ends. Return False if no worker is
        available.
        """
        worker = await self._choose_worker()
        if worker is None:
            return False
        with worker.client():
            control = await worker.give(stream, Client(address, path, self._services.leadership.term, first))
            if control is not None:
                await worker.follow(control)
        return control is not None

    async def secure(self, stream: trio.SocketStream, address: str, serve: tls_handoff.Serve) -> bool:
        """Hand a TLS connection to an API worker process, which does the handshake and the encryption, and wait until
        it ends. Return False if no worker is available.

        If the worker does not serve the client itself, it relays the decrypted stream to the node, where `serve`
        handles it.
        """
        services = self._services
        handshakes = self._services.context.security.tls
        if handshakes is None or handshakes.shown is None or (worker := await self._choose_worker()) is None:
            return False
        with worker.client():
            control = await worker.give(stream, Client(address, "", services.leadership.term, b""))
            if control is not None:
                await tls_handoff.admit(control, handshakes, services.connections, address, serve, worker.follow)
        return control is not None

    async def _choose_worker(self) -> WorkerHandle | None:
        """Return the worker with the fewest clients, or None if the node must serve the client itself.

        Early clients wait briefly for the workers to start, because a connection cannot move later.
        """
        if not self._services.leadership.leads:
            return None
        if not self._begun.is_set():
            with trio.move_on_after(WAIT_S):
                await self._begun.wait()
        if not self._workers:
            return None
        return min(self._workers.values(), key=lambda worker: worker.clients)

    # Broadcasts to all workers

    def _send_status(self) -> None:
        for worker in self._workers.values():
            worker.server.send_status()
            self._send_certificate(worker)

    def _send_certificate(self, worker: WorkerHandle) -> None:
        """Send the API server's TLS certificate to a worker process if it has changed."""
        tls = self._services.context.security.tls
        if tls is not None and tls.shown is not None and tls.shown is not worker.shown:
            worker.shown = tls.shown
            worker.server.link.enqueue(Certificate(*tls.shown))

    async def _share_rates(self) -> None:
        rates = self._services.rates
        assert isinstance(rates, SharedRates)
        while True:
            await trio.sleep(SYNC_INTERVAL_S)
            if spent := rates.taken():
                self._queue_usage(spent)
            for worker in self._workers.values():
                if worker.owed:
                    worker.server.link.enqueue(UsageElsewhere(worker.owed))
                    worker.owed = {}

    def _take_spent(self, number: int, spent: Usage) -> None:
        rates = self._services.rates
        assert isinstance(rates, SharedRates)
        rates.spend(spent)
        self._queue_usage(spent, number)

    def _queue_usage(self, spent: Usage, but: int = 0) -> None:
        for number, worker in self._workers.items():
            if number != but:
                add(worker.owed, spent)

    # Processes

    async def _keep_running(self, number: int, begun: trio.Event) -> None:
        while True:
            try:
                await self._run_one(number, begun)
            except* (LinkClosed, OSError) as ended:
                log.warning("API worker %d exited and its sockets were closed: %s", number, _first(ended))
            except* Exception:
                self._services.context.process.supervisor.count("api_workers")
                log.exception("API worker %d was stopped after an error, and its sockets were closed", number)
            begun.set()
            await trio.sleep(RESTART_DELAY_S)

    async def _run_one(self, number: int, begun: trio.Event) -> None:
        """Start one API worker process and handle its requests until it exits. Raises LinkClosed or OSError."""
        link_end, link_there = socket.socketpair()
        handoff_socket, handoff_there = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        handoff_socket.setblocking(False)
        with link_end, handoff_socket:
            with link_there, handoff_there:
                descriptors = link_there.fileno(), handoff_there.fileno()
                process = await trio.lowlevel.open_process(
                    [*self._command, *map(str, descriptors)], stdin=subprocess.PIPE, pass_fds=descriptors
                )
            try:
                await self._answer(number, link_end, handoff_socket, begun)
            finally:
                link_end.close()
                with trio.CancelScope(shield=True):
                    await _end(process)

    async def _answer(
        self, number: int, link_end: socket.socket, handoff_socket: socket.socket, begun: trio.Event
    ) -> None:
        context = self._services.context
        link: Link[FromWorker] = Link(link_end, decode_from_worker)
        server = BackendServer(self._services, link, number, lambda spent: self._take_spent(number, spent))
        is_traced = context.monitoring.tracer is not None
        link.enqueue(Init(context.cluster, context.node, asdict(context.settings), is_traced))
        server.send_status()
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(server.run)
                await server.ready.wait()
                server.send_status()
                self._workers[number] = worker = WorkerHandle(number, server, handoff_socket)
                self._send_certificate(worker)
                begun.set()
        finally:
            self._workers.pop(number, None)


def _first(error: BaseException) -> BaseException:
    return _first(error.exceptions[0]) if isinstance(error, BaseExceptionGroup) else error


async def _end(process: trio.Process) -> None:
    with trio.move_on_after(END_S):
        await process.wait()
    if process.poll() is None:
        process.kill()
        await process.wait()
    assert process.stdin is not None
    await process.stdin.aclose()
