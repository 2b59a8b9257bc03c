"""A TCP proxy that injects connection faults.

A `TcpProxy` listens on loopback and forwards every connection to one address. Each direction can delay, fragment or
hold data, and can be changed at any time. As in TCP, only a reset loses data.
"""

from __future__ import annotations

import random
import socket
import struct
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

import trio

CHUNK_BYTES: Final = 65_536
CHUNKS_IN_FLIGHT_MAX: Final = 256  # per connection and direction; beyond this the sender blocks
LOOPBACK: Final = "127.0.0.1"
OWN_SOURCE: Final = "127.0.0.2"  # tells our own clients from a user's program


@dataclass(frozen=True, slots=True)
class Impairment:
    """The effect of one fault on a direction. The fields are those of `Direction.change`."""

    delay_s: float = 0.0
    jitter_s: float = 0.0
    piece_bytes: int = 0
    held: bool = False


@dataclass(slots=True)
class Direction:
    """The faults applied to one direction of a TCP proxy's traffic. `late_s` holds the shortest and longest delay
    measured since they were last changed.
    """

    delay_s: float = 0.0
    jitter_s: float = 0.0  # uniform around the delay; order is preserved
    piece_bytes: int = 0  # maximum segment size; 0 for no fragmentation
    carried: int = 0  # chunks
    late_s: tuple[float, float] | None = None
    _changed: float = 0.0
    _open: trio.Event = field(default_factory=trio.Event)
    _impairments: list[Impairment] = field(default_factory=list, init=False)

    def __post_init__(self) -> None:
        self._open.set()

    @property
    def held(self) -> bool:
        return not self._open.is_set()

    def change(self, *, delay_s: float = 0.0, jitter_s: float = 0.0, piece_bytes: int = 0, held: bool = False) -> None:
        """Set the faults for one direction of a TCP proxy's traffic. Call this without arguments to clear them."""
        self.delay_s, self.jitter_s, self.piece_bytes = delay_s, jitter_s, piece_bytes
        self.carried, self.late_s, self._changed = 0, None, trio.current_time()
        if held and not self.held:
            self._open = trio.Event()
        elif not held:
            self._open.set()

    def add(self, impairment: Impairment) -> None:
        """Apply one more fault. Delays add up, and any hold holds."""
        self._impairments.append(impairment)
        self._combine()

    def remove(self, impairment: Impairment) -> None:
        """Heal one fault, and leave the others."""
        self._impairments.remove(impairment)
        self._combine()

    def _combine(self) -> None:
        active = self._impairments
        self.change(
            delay_s=sum(fault.delay_s for fault in active),
            jitter_s=sum(fault.jitter_s for fault in active),
            piece_bytes=min((fault.piece_bytes for fault in active if fault.piece_bytes), default=0),
            held=any(fault.held for fault in active),
        )

    async def pass_on(self) -> None:
        """Wait for as long as a fault is holding back the traffic in this direction."""
        while self.held:
            await self._open.wait()

    def note(self, came: float, now: float) -> None:
        """Record how long the proxy delayed a chunk of data that arrived at the time `came`."""
        if came < self._changed:
            return
        late_s = now - came
        least, greatest = self.late_s or (late_s, late_s)
        self.late_s = min(least, late_s), max(greatest, late_s)
        self.carried += 1


class TcpProxy:
    """A fault-injecting TCP proxy that listens on a loopback port and forwards connections to `host:port`."""

    def __init__(self, host: str, port: int, rng: random.Random) -> None:
        self.there, self.back = Direction(), Direction()
        self.port = 0  # listening port, set once running
        # If set, this carries the connections that do not come from `OWN_SOURCE`. It gets the target's address.
        self.divert: Callable[[trio.SocketStream, tuple[str, int]], Awaitable[None]] | None = None
        self._target = (host, port)
        self._rng = rng
        self._connections: dict[trio.SocketStream, trio.CancelScope] = {}  # keyed by the client-side stream
        self._half_open: set[trio.SocketStream] = set()
        self._hung_up = trio.Event()  # releases the half-open connections

    @property
    def connections(self) -> int:
        return len(self._connections)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Forward connections until cancelled."""
        (listener,) = await trio.open_tcp_listeners(0, host=LOOPBACK)
        self.port = listener.socket.getsockname()[1]
        task_status.started()
        await trio.serve_listeners(self._serve, [listener])

    def reset(self) -> int:
        """Reset both ends of all connections and return their number."""
        for scope in self._connections.values():
            scope.cancel()
        return len(self._connections)

    def half_open(self) -> int:
        """Make all proxied connections half-open: reset their server side, and leave the clients connected but without
        responses.
        """
        self._half_open |= self._connections.keys()
        return self.reset()

    def hang_up(self) -> None:
        """Close the client side of the connections whose server side `half_open` has reset."""
        self._hung_up.set()
        self._hung_up = trio.Event()

    async def _serve(self, caller: trio.SocketStream) -> None:
        if self.divert is not None and not _is_own(caller):
            return await self.divert(caller, self._target)
        with trio.CancelScope() as scope:
            self._connections[caller] = scope
            try:
                await self.there.pass_on()
                await self.back.pass_on()
                far = await trio.open_tcp_stream(*self._target)
                with _broken_by(scope, far):
                    async with trio.open_nursery() as nursery:
                        nursery.start_soon(self._carry, caller, far, self.there, nursery)
                        nursery.start_soon(self._carry, far, caller, self.back, nursery)
            except OSError:  # the target is not listening
                abort(caller)
            finally:
                del self._connections[caller]
                if scope.cancel_called and caller not in self._half_open:
                    abort(caller)
        if caller in self._half_open:
            await self._hung_up.wait()
            self._half_open.discard(caller)

    async def _carry(
        self, source: trio.SocketStream, target: trio.SocketStream, way: Direction, nursery: trio.Nursery
    ) -> None:
        send, receive = trio.open_memory_channel[tuple[float, float, bytes]](CHUNKS_IN_FLIGHT_MAX)
        due_times: deque[float] = deque()  # of the chunks in the channel

        async def read() -> None:
            due = 0.0
            async with send:
                while data := await source.receive_some(CHUNK_BYTES):
                    now = trio.current_time()
                    spread = way.jitter_s and self._rng.uniform(-way.jitter_s, way.jitter_s)
                    due = max(due, now + max(0.0, way.delay_s + spread))
                    due_times.append(due)
                    await send.send((now, due, data))

        try:
            async with trio.open_nursery() as reader:
                reader.start_soon(read)
                async for came, due, data in receive:
                    due_times.popleft()
                    await trio.sleep_until(due)
                    await way.pass_on()
                    # Send all that is due. In a busy process, single chunks would leave more slowly than they arrive.
                    chunks = [data]
                    arrivals = [came]
                    for _ in range(receive.statistics().current_buffer_used):
                        if due_times[0] > trio.current_time():
                            break
                        due_times.popleft()
                        next_came, _, next_data = receive.receive_nowait()
                        chunks.append(next_data)
                        arrivals.append(next_came)
                    joined = b"".join(chunks)
                    step = way.piece_bytes or len(joined)
                    for start in range(0, len(joined), step):
                        await target.send_all(joined[start : start + step])
                    for arrived_at in arrivals:
                        way.note(arrived_at, trio.current_time())
                await target.send_eof()
        except* trio.BrokenResourceError, trio.ClosedResourceError:
            nursery.cancel_scope.cancel()  # one side closed, so end the connection


@contextmanager
def _broken_by(scope: trio.CancelScope, stream: trio.SocketStream) -> Iterator[None]:
    """Close the stream when the block ends. If `scope` was cancelled, close it with a TCP reset."""
    try:
        yield
    finally:
        if scope.cancel_called:
            abort(stream)
        else:
            stream.socket.close()


def _is_own(stream: trio.SocketStream) -> bool:
    try:
        return bool(stream.socket.getpeername()[0] == OWN_SOURCE)
    except OSError:  # it has disconnected already
        return True


def abort(stream: trio.SocketStream) -> None:
    """Close a connection with a TCP reset."""
    if stream.socket.fileno() >= 0:
        stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        stream.socket.close()
