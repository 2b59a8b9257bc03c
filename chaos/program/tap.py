"""The proxy that carries all of a program's connections, records its orders, and lets a fault meet one of them.

    await tap.catch()        # holds back the program's next new order
    ...                      # inject a fault
    tap.release()            # the order goes on

An order is *hit* if it was the one held back, or if a fault lost it or its reply.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Final

import trio

from chaos.lab.tcp_proxy import CHUNK_BYTES, Direction, abort
from chaos.program.orders import CANCEL, Reader, WireOrder
from chaos.records.history import Answered, Connected, History, LostCancel, Sent

log = logging.getLogger(__name__)

CONNECTIONS_MAX: Final = 400  # further ones are reset
AWAITED_MAX: Final = 200  # hit orders whose reports are looked for in the replies


@dataclass(eq=False, slots=True)
class Connection:
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)  # cancel it to reset both ends
    upstream: trio.CancelScope = field(default_factory=trio.CancelScope)  # cancel it to reset only the exchange's end
    replies: Direction = field(default_factory=Direction)
    is_closed: bool = False  # by the program
    waiting: list[int] = field(default_factory=list)  # history lines of the hit orders that its next response answers

    @property
    def is_silent(self) -> bool:
        return self.upstream.cancel_called


class Tap:
    def __init__(self, history: History) -> None:
        self.caught = Connection()  # the connection of the order that was held back last
        self.passed = 0  # messages with orders that went to the leader unharmed
        self.has_cancelled = False  # since its first order; many programs cancel old orders when they start
        self.is_repeated = False  # the key of the order that was held back last has come again
        self.drops_replies = False  # on all connections, until `reset`
        self.replied = trio.Event()  # the reply to the order that was held back has been dropped
        self._history = history
        self._echoes: list[bytes] = []  # of the orders that were held back last
        self._connections: set[Connection] = set()
        self._keys: set[str] = set()  # of the orders that have gone to the leader
        self._awaited: dict[int, bytes] = {}  # history line of a hit order → its echo
        self._held: list[WireOrder] = []
        self._caught_keys: set[str] = set()
        self._wanted: trio.Event | None = None
        self._wants_cancel = False
        self._released = trio.Event()
        self._resumed: trio.Event | None = None

    @property
    def is_holding(self) -> bool:
        return bool(self._held)

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Hold back all orders until the block ends. They do not count as hit."""
        self._resumed = resumed = trio.Event()
        try:
            yield
        finally:
            self._resumed = None
            resumed.set()

    async def catch(self, *, cancel: bool = False) -> None:
        """Wait for an order that the leader has not had yet, or else for a cancel, and hold it back until `release`."""
        self._wants_cancel = cancel
        self._wanted = wanted = trio.Event()
        try:
            await wanted.wait()
        finally:
            self._wanted = None

    def release(self) -> None:
        """Record the order that is held back, if there is one, and let it go on unless its connection is broken."""
        if self._wants_cancel and self._held:
            self._history.write(LostCancel(self._history.now()))
        self._record([one for one in self._held if one is not CANCEL], self.caught, hit=True)
        self._held = []
        self._released.set()

    def reset(self) -> int:
        """Reset all connections that are not silent, and return their number."""
        self.drops_replies = False
        working = [one for one in self._connections if not one.is_silent]
        for connection in working:
            connection.scope.cancel()
        return len(working)

    async def serve(
        self,
        new_reader: Callable[[], Reader],
        leads: Callable[[], bool],
        caller: trio.SocketStream,
        to: tuple[str, int],
    ) -> None:
        """Carry one connection to the address `to`. `leads` says whether orders to that address reach the leader."""
        self._history.write(Connected(self._history.now()))
        if len(self._connections) >= CONNECTIONS_MAX:
            return abort(caller)
        connection, far = Connection(), None
        self._connections.add(connection)
        try:
            with connection.scope:
                far = await trio.open_tcp_stream(*to)
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._carry_replies, connection, far, caller)
                    await self._carry_requests(connection, new_reader(), leads, caller, far)
        except* OSError, trio.BrokenResourceError, trio.ClosedResourceError:
            connection.scope.cancel()
        finally:
            connection.is_closed = True
            self._connections.remove(connection)
            for stream in filter(None, (caller, far)):
                if connection.scope.cancel_called:
                    abort(stream)
                stream.socket.close()

    async def _carry_requests(
        self,
        connection: Connection,
        reader: Reader | None,
        leads: Callable[[], bool],
        caller: trio.SocketStream,
        far: trio.SocketStream,
    ) -> None:
        while data := await caller.receive_some(CHUNK_BYTES):
            try:
                orders = list(reader.feed(bytes(data))) if reader else []
            except Exception:  # the exchange must answer malformed input, not the proxy
                log.debug("cannot read a connection of the program", exc_info=True)
                orders, reader = [], None
            if orders:
                await self._pass(orders, connection, to_leader=leads() and not connection.is_silent)
            if not connection.is_silent:
                await far.send_all(data)
        connection.is_closed = True
        if not connection.is_silent:
            await far.send_eof()

    async def _pass(self, requests: list[WireOrder], connection: Connection, *, to_leader: bool) -> None:
        orders = [one for one in requests if one is not CANCEL]
        has_cancel = len(orders) < len(requests)
        if orders and self._resumed is not None:
            await self._resumed.wait()
        self.has_cancelled |= has_cancel and bool(self.passed or self._keys)
        self.is_repeated |= any(one.key in self._caught_keys for one in orders)
        is_wanted = has_cancel if self._wants_cancel else any(one.key not in self._keys for one in orders)
        if to_leader:
            self._keys.update(one.key for one in orders if one.key)
        if to_leader and is_wanted and self._wanted is not None:
            self._wanted.set()
            self._wanted, self._held, self.caught, self._released = None, requests, connection, trio.Event()
            self.replied, self._echoes = trio.Event(), [one.echo for one in orders if one.echo]
            self._caught_keys = {one.key for one in orders if one.key}
            self.is_repeated = False
            await self._released.wait()
        elif orders:
            hit = connection.is_silent or self.drops_replies
            self.passed += to_leader and not hit
            self._record(orders, connection, hit=hit)

    def _record(self, orders: list[WireOrder], connection: Connection, *, hit: bool) -> None:
        for one in orders:
            line = self._history.write(Sent(self._history.now(), one.protocol, one.key, one.instrument, one.terms, hit))
            if hit and one.echo:
                self._awaited[line] = one.echo
                if len(self._awaited) > AWAITED_MAX:
                    del self._awaited[next(iter(self._awaited))]
            if hit and (one.protocol == "REST" or not one.echo):  # an error response does not repeat the key
                connection.waiting.append(line)

    async def _carry_replies(self, connection: Connection, far: trio.SocketStream, caller: trio.SocketStream) -> None:
        with connection.upstream:
            while True:
                data = await far.receive_some(CHUNK_BYTES)
                await connection.replies.pass_on()
                if self.drops_replies:
                    await self._swallow(connection, far, bytes(data))
                if not data:
                    with suppress(trio.BrokenResourceError):
                        await caller.send_eof()
                    return
                if not connection.is_closed:
                    self._note_answers(connection, bytes(data))
                await caller.send_all(data)
        abort(far)

    async def _swallow(self, connection: Connection, far: trio.SocketStream, data: bytes) -> None:
        """Discard a connection's replies until it is reset, and notice the one to the order that was held back."""
        if connection is self.caught:
            marks = (b"HTTP/1.1 ", b"order_response", *self._echoes)
            while data and not any(mark in data for mark in marks):
                data = bytes(await far.receive_some(CHUNK_BYTES))
            self.replied.set()
        await trio.sleep_forever()

    def _note_answers(self, connection: Connection, data: bytes) -> None:
        """Record the hit orders whose outcome this reply shows to the program."""
        is_definite = not (data.startswith(b"HTTP/1.1 5") or b"unknown" in data)  # as in "outcome": "unknown"
        lines = [line for line, echo in self._awaited.items() if is_definite and echo in data]
        is_result = data.startswith((b"HTTP/1.1 2", b"HTTP/1.1 4")) or (is_definite and b"order_response" in data)
        if is_result:
            lines += connection.waiting
        if is_result or data.startswith(b"HTTP/1.1 "):  # the next response belongs to another request
            connection.waiting = []
        for line in dict.fromkeys(lines):
            self._awaited.pop(line, None)
            self._history.write(Answered(self._history.now(), line))
