"""Load generator that sends one prebuilt order repeatedly on many WebSockets.

    capacity = await in_subprocess(press, urls, token, order, 5.0)  # closed loop
    result = await in_subprocess(offer, urls, token, order, 60.0, 4 * capacity.per_second)  # open loop

It uses raw sockets because a client library would cost more CPU than the node under test. It follows leader redirects
but never backs off. It blocks, so it runs in its own process.
"""

from __future__ import annotations

import multiprocessing
import re
import selectors
import socket
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Final
from urllib.parse import urlsplit

import trio

SOCKETS: Final = 50
UNANSWERED: Final = 8  # orders in flight per socket in closed-loop mode
WARM_UP_S: Final = 0.5
TICK_S: Final = 0.01
HELD_BYTES: Final = 16_384  # stop sending on a socket with this many unsent bytes
REDIAL_S: Final = 0.1
LAST_ANSWERS_S: Final = 5.0
_RECEIVE_BYTES: Final = 1 << 16  # larger buffers need fresh pages, which costs more than the read
_LEADER: Final = re.compile(rb'"url":"([^"]+)"')
_ORDER_RESPONSE: Final = b'"order_response"'
_ERROR: Final = b'"error"'  # the response to a malformed order
_MESSAGE: Final = b'{"type":'
_SUCCESS: Final = b'"success":true'
_OVERLOADED: Final = b'"OVERLOADED"'


@dataclass(slots=True)
class FloodResult:
    """The counts and latencies measured while flooding a cluster with orders. Latencies are in seconds, from the moment
    an order was passed to the kernel.
    """

    seconds: float = 0.0
    sent: int = 0
    held: int = 0  # orders skipped because their socket was full or closed
    lost: int = 0  # unanswered when their connection or the run ended
    acknowledged: list[float] = field(default_factory=list)
    refused: list[float] = field(default_factory=list)  # OVERLOADED
    failed: list[str] = field(default_factory=list)  # any other answer
    silence_s: float = 0.0  # the longest time without an acknowledgement
    connections: int = 0

    @property
    def per_second(self) -> float:
        return len(self.acknowledged) / self.seconds


class _Connection:
    """One of the load generator's WebSocket connections. It is reopened whenever it closes."""

    def __init__(self) -> None:
        self.socket: socket.socket | None = None
        self.redial_at = 0.0
        self.entered = False  # ready to send orders
        self.received = bytearray()
        self.rest = b""  # bytes the kernel has not accepted yet
        self.sent: deque[float] = deque()
        self.issued = 0


class Flood:
    def __init__(self, urls: Sequence[str], token: str, order: bytes, sockets: int = SOCKETS) -> None:
        """Create a load generator that repeatedly sends `order`, the JSON of one `submit_order` message."""
        self._addresses = [_address(url) for url in urls]
        self._target = self._addresses[0]
        self._token = token
        self._frame = masked(order)
        self._lines = [_Connection() for _ in range(sockets)]
        self._selector = selectors.DefaultSelector()
        self._seen = FloodResult()
        self._acknowledged_at = 0.0

    def press(self, seconds: float) -> FloodResult:
        """Keep a few orders in flight on every socket for `seconds` (closed loop)."""

        def due(line: _Connection, _elapsed_s: float) -> int:
            return UNANSWERED - len(line.sent)

        return self._run(seconds, due)

    def offer(self, seconds: float, per_second: float) -> FloodResult:
        """Send orders at a fixed rate for `seconds` (open loop)."""
        each = per_second / len(self._lines)
        for position, line in enumerate(self._lines):
            line.issued = -position * 7 % 3  # stagger the sockets across ticks

        def due(line: _Connection, elapsed_s: float) -> int:
            return int(elapsed_s * each) - line.issued

        return self._run(seconds, due, paced=True)

    def close(self) -> None:
        for line in self._lines:
            if line.socket is not None:
                line.socket.close()

    def _run(self, seconds: float, due: Callable[[_Connection, float], int], *, paced: bool = False) -> FloodResult:
        """Send the orders that are due, and read the responses. With `paced`, orders are sent in one write per timer
        tick, because a write per order would take CPU from the nodes.
        """
        while not all(line.entered for line in self._lines):
            self._dial_all(time.perf_counter())
            self._listen(TICK_S)
        seen = self._seen = FloodResult()
        began = self._acknowledged_at = time.perf_counter()
        while (now := time.perf_counter()) < began + seconds:
            self._dial_all(now)
            for line in self._lines:
                count = due(line, now - began)
                if count <= 0:
                    continue
                line.issued += count
                if not line.entered or len(line.rest) > HELD_BYTES:
                    seen.held += count
                    continue
                line.sent.extend([time.perf_counter()] * count)
                seen.sent += count
                self._send(line, self._frame * count)
            self._listen(max(0.0, now + TICK_S - time.perf_counter()))
            while paced and (left := now + TICK_S - time.perf_counter()) > 0:
                self._listen(left)
        seen.seconds = time.perf_counter() - began
        seen.silence_s = max(seen.silence_s, time.perf_counter() - self._acknowledged_at)
        counted = len(seen.acknowledged)
        until = time.perf_counter() + LAST_ANSWERS_S
        while any(line.sent for line in self._lines) and time.perf_counter() < until:
            self._listen(TICK_S)
        seen.lost += sum(len(line.sent) for line in self._lines)
        del seen.acknowledged[counted:]
        return seen

    def _dial_all(self, now: float) -> None:
        for line in self._lines:
            if line.socket is None and now >= line.redial_at:
                self._dial(line)

    def _dial(self, line: _Connection) -> None:
        host, port = self._target
        try:
            sock = socket.create_connection((host, port), timeout=1.0)
        except OSError:
            self._try_next_node(line)
            return
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        line.socket, line.entered, line.rest = sock, False, b""
        line.received.clear()
        self._selector.register(sock, selectors.EVENT_READ, line)
        self._seen.connections += 1
        head = (
            f"GET /ws HTTP/1.1\r\nHost: {host}:{port}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
            "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
            f"Authorization: Bearer {self._token}\r\n\r\n"
        )
        self._send(line, head.encode())

    def _try_next_node(self, line: _Connection) -> None:
        """Reconnect a WebSocket to the next node, after a short delay."""
        self._target = self._addresses[(self._addresses.index(self._target) + 1) % len(self._addresses)]
        line.redial_at = time.perf_counter() + REDIAL_S

    def _send(self, line: _Connection, data: bytes) -> None:
        assert line.socket is not None
        data = line.rest + data
        try:
            sent = line.socket.send(data)
        except BlockingIOError:
            sent = 0
        except OSError:
            self._hang_up(line)
            return
        line.rest = data[sent:]

    def _hang_up(self, line: _Connection) -> None:
        assert line.socket is not None
        self._selector.unregister(line.socket)
        line.socket.close()
        line.socket, line.entered = None, False
        line.redial_at = time.perf_counter() + REDIAL_S
        self._seen.lost += len(line.sent)
        line.sent.clear()

    def _listen(self, seconds: float) -> None:
        for line in self._lines:
            if line.rest and line.socket is not None:
                self._send(line, b"")
        for key, _ in self._selector.select(seconds):
            line = key.data
            try:
                data = key.fileobj.recv(_RECEIVE_BYTES)  # type: ignore[union-attr]
            except BlockingIOError:
                continue
            except OSError:
                data = b""
            if data:
                line.received += data
                self._read(line)
            else:
                self._hang_up(line)

    def _read(self, line: _Connection) -> None:
        if line.received.startswith(b"HTTP"):
            end = line.received.find(b"\r\n\r\n")
            if end < 0:
                return
            accepted = line.received.startswith(b"HTTP/1.1 101")
            del line.received[: end + 4]
            if not accepted:
                self._hang_up(line)
                self._try_next_node(line)
                return
            self._send(line, _QUIET)
        now, seen, buffer, sent = time.perf_counter(), self._seen, line.received, line.sent
        if line.entered and (refusals := only_refusals(buffer)):
            seen.refused.extend([now - sent.popleft() for _ in range(refusals)])
            buffer.clear()
            return
        find, refused, end = buffer.find, seen.refused.append, 0
        for begin, end in frames(buffer):
            if end - begin < len(_MESSAGE):  # a ping
                continue
            if sent and (find(_ORDER_RESPONSE, begin, begin + 32) >= 0 or find(_ERROR, begin, begin + 16) >= 0):
                took = now - sent.popleft()
                if find(_OVERLOADED, begin, end) >= 0:
                    refused(took)
                elif find(_SUCCESS, begin, end) >= 0:
                    seen.acknowledged.append(took)
                    seen.silence_s = max(seen.silence_s, now - self._acknowledged_at)
                    self._acknowledged_at = now
                else:
                    seen.failed.append(buffer[begin:end].decode())
            elif find(b'"subscribe_response"', begin, begin + 40) >= 0:
                line.entered = True
            elif find(b'"leader_change"', begin, begin + 40) >= 0:
                found = _LEADER.search(buffer, begin, end)
                if found is not None:
                    self._target = _address(found[1].decode())
                else:
                    self._try_next_node(line)
        del buffer[:end]


def _address(url: str) -> tuple[str, int]:
    parts = urlsplit(url)
    return parts.hostname or "", parts.port or 80


def masked(payload: bytes) -> bytes:
    """Build a WebSocket text frame as a client sends it. The mask is zero, which leaves the payload unchanged."""
    length = len(payload)
    head = bytes([0x81, 0x80 | length]) if length < 126 else b"\x81\xfe" + length.to_bytes(2, "big")
    return head + bytes(4) + payload


_QUIET: Final = masked(b'{"type":"unsubscribe","id":0,"channels":["account"]}')


def frames(buffer: bytearray) -> Iterator[tuple[int, int]]:
    """Yield the payload offsets of each complete WebSocket frame in a receive buffer. Nothing is copied, to leave CPU
    for the nodes under test.
    """
    start, end = 0, len(buffer)
    while end - start >= 4:  # no expected frame is shorter
        length, begin = buffer[start + 1], start + 2
        if length == 126:
            length, begin = buffer[start + 2] << 8 | buffer[start + 3], start + 4
        elif length == 127:
            length, begin = int.from_bytes(buffer[start + 2 : start + 10], "big"), start + 10
        start = begin + length
        if start > end:
            return
        yield begin, start


def only_refusals(buffer: bytearray) -> int:
    """If a buffer holds nothing but complete OVERLOADED responses, which is common in a flood, return their number.
    Otherwise return 0.
    """
    last = buffer.rfind(_MESSAGE)
    whole = last >= 4 and last + (buffer[last - 2] << 8 | buffer[last - 1]) == len(buffer)
    count = buffer.count(_OVERLOADED) if whole else 0
    return count if count == buffer.count(_MESSAGE) else 0


def percentiles_ms(latencies_s: Sequence[float]) -> tuple[float, float]:
    """Return the median and the 99th percentile of latencies in milliseconds, or zeros if there are no samples."""
    ordered = sorted(latencies_s) or [0.0]
    return tuple(ordered[-(-len(ordered) * percent // 100) - 1] * 1_000 for percent in (50, 99))  # type: ignore[return-value]


def press(urls: Sequence[str], token: str, order: bytes, seconds: float) -> FloodResult:
    """Measure how many orders per second a cluster can process, after a warm-up."""
    flood = Flood(urls, token, order)
    try:
        begun = flood.press(WARM_UP_S)
        seen = flood.press(seconds)
        seen.sent += begun.sent
        return seen
    finally:
        flood.close()


def offer(urls: Sequence[str], token: str, order: bytes, seconds: float, per_second: float) -> FloodResult:
    """Flood a cluster with copies of `order` at a fixed rate for `seconds`, and return the measurements."""
    flood = Flood(urls, token, order)
    try:
        return flood.offer(seconds, per_second)
    finally:
        flood.close()


async def in_subprocess(function: Callable[..., Any], *args: Any) -> Any:
    """Call a module-level function in a new process and return its result."""

    def call() -> Any:
        with multiprocessing.get_context("spawn").Pool(1) as pool:
            return pool.apply(function, args)

    return await trio.to_thread.run_sync(call)
