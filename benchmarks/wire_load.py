"""A raw-socket load generator that sends prebuilt bytes and counts responses, in its own process.

A client library would cost more CPU than the server under test. This one only searches for the end of each response.
"""

from __future__ import annotations

import multiprocessing
import os
import re
import resource
import selectors
import socket
import ssl
import time
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from functools import cache
from itertools import cycle, islice
from typing import Any

import msgspec
import trio

RECEIVE_BYTES = 1 << 18
ANSWER_S = 20.0  # a server that is silent for this long has failed
TRUSTED = "QAEXCHANGE_BENCH_TRUSTED"  # environment variable naming a CA file; if set, all connections use TLS
_LENGTH = re.compile(rb"content-length: *(\d+)", re.IGNORECASE)

# Removes complete responses from the buffer, adds failures to `refused`, and returns the count.
Reader = Callable[[bytearray, list[bytes]], int]


@dataclass
class Load:
    """The results of one load process."""

    answers: int = 0
    seconds: float = 0.0
    latencies_s: list[float] = field(default_factory=list)
    refused: list[bytes] = field(default_factory=list)

    @property
    def per_second(self) -> float:
        return self.answers / self.seconds


@dataclass
class ApiServer:
    """The API server under test, and a trader's credentials for it."""

    port: int
    pid: int
    token: str
    account_id: str

    def http(self, method: str, path: str, body: object = None) -> bytes:
        """Build one HTTP request."""
        data = b"" if body is None else msgspec.json.encode(body)
        head = (
            f"{method} {path} HTTP/1.1\r\nHost: 127.0.0.1:{self.port}\r\nAuthorization: Bearer {self.token}\r\n"
            f"Content-Type: application/json\r\nContent-Length: {len(data)}\r\n\r\n"
        )
        return head.encode() + data


def http_answers(buffer: bytearray, refused: list[bytes]) -> int:
    """Consume and count complete HTTP responses with a Content-Length."""
    count = 0
    while (end := buffer.find(b"\r\n\r\n")) >= 0:
        length = _LENGTH.search(buffer, 0, end)
        assert length is not None, bytes(buffer[:end])
        stop = end + 4 + int(length[1])
        if len(buffer) < stop:
            break
        if not buffer.startswith(b"HTTP/1.1 200"):
            refused.append(bytes(buffer[:stop]))
        del buffer[:stop]
        count += 1
    return count


def frames(buffer: bytearray) -> list[bytes]:
    """Consume complete server WebSocket frames and return their payloads, skipping pings."""
    found = []
    while len(buffer) >= 2:
        length, start = buffer[1], 2
        if length == 126:
            length, start = int.from_bytes(buffer[2:4], "big"), 4
        elif length == 127:
            length, start = int.from_bytes(buffer[2:10], "big"), 10
        if len(buffer) < start + length:
            break
        if buffer[0] & 0x0F in (1, 2):
            found.append(bytes(buffer[start : start + length]))
        del buffer[: start + length]
    return found


def order_answers(buffer: bytearray, refused: list[bytes]) -> int:
    """Consume and count order responses; a batch counts once. Private events and pings are skipped."""
    count = 0
    for payload in frames(buffer):
        if b"order_response" in payload[:64]:
            count += 1
            if b'"success":false' in payload or b"\xa7success\xc2" in payload:
                refused.append(payload)
    return count


def masked(payload: bytes) -> bytes:
    """Build a client frame. The mask is zero, which leaves the payload unchanged."""
    length = len(payload)
    head = b"\x81"
    if length < 126:
        head += bytes([0x80 | length])
    elif length < 65_536:
        head += b"\xfe" + length.to_bytes(2, "big")
    else:
        head += b"\xff" + length.to_bytes(8, "big")
    return head + bytes(4) + payload


def connect(port: int, token: str = "") -> socket.socket:
    """Open a connection. With a token, upgrade it to an authenticated WebSocket."""
    sock = socket.create_connection(("127.0.0.1", port), timeout=ANSWER_S)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if TRUSTED in os.environ:
        sock = _trust(os.environ[TRUSTED]).wrap_socket(sock, server_hostname="127.0.0.1")
    if token:
        head = (
            f"GET /ws HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
            "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
            f"Authorization: Bearer {token}\r\n"
        )
        sock.sendall(head.encode() + b"\r\n")
        answer = b""
        while b"\r\n\r\n" not in answer:
            received = sock.recv(1)  # read byte by byte, so that no frame data is consumed
            assert received, answer
            answer += received
        assert answer.startswith(b"HTTP/1.1 101"), answer
    return sock


def many_files() -> None:
    """Raise this process's open-file limit to the maximum."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))


@cache
def _trust(path: str) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=path)


def drive(
    socks: Sequence[socket.socket], messages: Sequence[Iterable[bytes]], reader: Reader, seconds: float, in_flight: int
) -> Load:
    """Run a closed loop in which every socket keeps `in_flight` messages pending.

    With `seconds` 0, send each message once.
    """
    load = Load()
    selector = selectors.DefaultSelector()
    began = time.perf_counter()
    until = began + seconds
    waiting = 0
    for sock, own in zip(socks, messages, strict=True):
        sock.settimeout(ANSWER_S)
        following = iter(own) if not seconds else cycle(own)
        sent: deque[float] = deque()
        first = list(islice(following, in_flight))
        now = time.perf_counter()
        sent.extend([now] * len(first))
        waiting += len(first)
        selector.register(sock, selectors.EVENT_READ, (bytearray(), following, sent))
        sock.sendall(b"".join(first))
    while waiting:
        ready = selector.select(ANSWER_S)
        assert ready, f"{waiting} answers did not come"
        for key, _ in ready:
            buffer, following, sent = key.data
            data = key.fileobj.recv(RECEIVE_BYTES)  # type: ignore[union-attr]
            assert data, f"the server closed a connection after {load.answers} answers; {load.refused[:1]}"
            buffer += data
            count = reader(buffer, load.refused)
            if not count:
                continue
            now = time.perf_counter()
            load.latencies_s.extend(now - sent.popleft() for _ in range(count))
            load.answers += count
            waiting -= count
            more = list(islice(following, count)) if not seconds or now < until else []
            if more:
                sent.extend([now] * len(more))
                waiting += len(more)
                key.fileobj.sendall(b"".join(more))  # type: ignore[union-attr]
    load.seconds = time.perf_counter() - began
    selector.close()
    return load


async def apart(function: Callable[..., Any], *args: Any) -> Any:
    """Call a module-level function in a new process and return its result."""

    def call() -> Any:
        with multiprocessing.get_context("spawn").Pool(1) as pool:
            return pool.apply(function, args)

    return await trio.to_thread.run_sync(call)
