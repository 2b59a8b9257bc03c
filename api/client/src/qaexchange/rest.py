"""The REST client `TrioClient`. It offers the same calls as `SyncClient`, over httpx.

    with SyncClient(["http://127.0.0.1:8101", "http://127.0.0.1:8102"]) as client:
        client.login("alice", password)
        result = client.submit(NewOrder(account_id, "SHFE.cu2701", "BUY", "OPEN", 1, Decimal(70000)))

    async with TrioClient(urls) as client:
        await client.login("alice", password)
        async with client.open_socket() as socket:
            await socket.submit_many(orders)

Every call follows the leader and retries with the same idempotency key until `timeout_s` (see `retry`). Exceptions are
listed in `errors`. httpx uses about a millisecond of CPU per request, so prefer `open_socket()` for trading.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from types import TracebackType
from typing import Self, TypeVar

import httpx
import trio

from qaexchange import trio_attempts
from qaexchange.base_client import CONNECTIONS_MAX, BaseClient
from qaexchange.failover.tasks import Inquiries
from qaexchange.http_pool import ConnectionPool
from qaexchange.retry import Flow, Lost, Outcome, Pause, Send
from qaexchange.websocket.reconnect import ReconnectingSocket
from qaexchange.websocket.socket_settings import SocketSettings
from qaexchange.websocket.trading import TradingSocket

T = TypeVar("T")

_QUEUED = Lost(sent=False, reason=f"the call waited for one of the client's {CONNECTIONS_MAX} connections", queued=True)


class AwaitedClient(BaseClient[httpx.AsyncClient]):
    """The trio code behind `TrioClient` and `AsyncClient`."""

    _http_class = httpx.AsyncClient
    _transport_class = ConnectionPool

    def _set_up(self) -> None:
        self._socket_closers: set[Callable[[], Awaitable[None]]] = set()  # used only by `AsyncClient`
        self._inquiries = Inquiries(self.route, self._new_http)
        self._slots = trio.Semaphore(CONNECTIONS_MAX)

    async def __aenter__(self) -> Self:
        return self

    @asynccontextmanager
    async def _open_socket(self, settings: SocketSettings | None) -> AsyncIterator[TradingSocket]:
        self._pool.claim()
        connection = ReconnectingSocket(self, settings or SocketSettings(), self.ssl_context)
        failure: BaseException | None = None
        async with trio.open_nursery() as nursery:
            try:
                await nursery.start(connection.run)
                yield TradingSocket(connection)
            except trio.Cancelled:
                raise
            except BaseException as error:
                failure = error  # re-raised outside the nursery, which would wrap it in an exception group
            finally:
                connection.close()
        if failure is not None:
            raise failure

    async def _carry_out(self, flow: Flow[T]) -> T:
        """Run a call's steps. It holds one of the client's slots while it sends, and none while it pauses."""
        self._pool.claim()
        outcome: Outcome = None
        has_slot = False
        try:
            while True:
                try:
                    step = flow.send(outcome)
                except StopIteration as done:
                    result: T = done.value
                    return result
                if isinstance(step, Pause):
                    if has_slot:
                        self._slots.release()
                        has_slot = False
                    outcome = None
                    await trio.sleep(step.seconds)
                    continue
                if not has_slot:
                    must_wait = self._slots.value == 0
                    has_slot = await self._take_slot(step)
                    # After a wait, a call with retries chooses its node and its timeout afresh.
                    if not has_slot or (must_wait and step.deadline is not None):
                        outcome = _QUEUED
                        continue
                outcome = await self._attempt(step)
        finally:
            if has_slot:
                self._slots.release()

    async def _take_slot(self, step: Send) -> bool:
        """Wait for a free slot. Return False if the call's time is up first."""
        left_s = step.timeout_s
        if step.deadline is not None:
            left_s = max(0.0, step.deadline - self.session.clock())  # which is not trio's clock in `AsyncClient`
        with trio.move_on_after(left_s):
            await self._slots.acquire()
            return True
        return False

    async def _attempt(self, step: Send) -> Outcome:
        scope = trio.CancelScope()
        with self._inquiries.watching(step.target, lambda _reason: scope.cancel()):
            return await trio_attempts.send(self._http, step, scope)


def _trio_time() -> float:
    try:
        return trio.current_time()
    except RuntimeError:
        raise RuntimeError(
            "TrioClient works only inside trio.run, and not across a fork; use AsyncClient under asyncio or in a "
            "notebook, and SyncClient in a script"
        ) from None


class TrioClient(AwaitedClient):
    """An async REST client for trio, which also opens trading sockets. Use it as an async context manager.

    * `urls`: one or more nodes of the cluster.
    * `timeout_s`: the time limit for a call, including retries. `with_options` overrides it.
    * `attempt_timeout_s`: the time limit for one attempt, so that a stalled node cannot use up the whole call.
      An attempt ends sooner if another node reports that its node has been replaced.
    * `new_id`: generates idempotency keys; the default is 128 random bits, or a numbered sequence on a socket.
    * `rng`: the source of retry jitter.
    * `ssl_context`: the TLS context for https URLs, for example with a private CA.
    * `local_address`: the IP address to connect from; by default the system chooses it.

    Proxy environment variables are ignored.
    """

    _clock = _trio_time

    async def __aenter__(self) -> TrioClient:
        await self._http.__aenter__()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._http.__aexit__(kind, value, trace)

    @asynccontextmanager
    async def open_socket(self, settings: SocketSettings | None = None) -> AsyncIterator[TradingSocket]:
        """Open a connected and authenticated `TradingSocket` for the logged-in user.

        Raises Unauthenticated without a login, and Unavailable if no leader is found within the client's `timeout_s`.
        """
        _trio_time()
        async with self._open_socket(settings) as socket:
            yield socket

    async def carry_out(self, flow: Flow[T]) -> T:
        """Send the requests of one call, and return its result. Every call uses this method."""
        return await self._carry_out(flow)
