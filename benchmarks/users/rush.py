"""Many users who connect to `/ws` at once, log in, and subscribe to an order book.

Each is a generator on one selector. With a task for each, the client would be as slow as the node.
"""

from __future__ import annotations

import selectors
import socket
import ssl
import time
from collections.abc import Callable, Generator, Sequence
from contextlib import ExitStack, suppress
from typing import Final

import msgspec

from benchmarks.wire_load import masked

INSTRUMENT: Final = "SHFE.cu2701"
TIMEOUT_S: Final = 120.0
_CONNECTS_AT_ONCE: Final = 64
_UPGRADE: Final = (
    b"GET /ws HTTP/1.1\r\nHost: 127.0.0.1\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    b"Sec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg==\r\nSec-WebSocket-Version: 13\r\n\r\n"
)
_SUBSCRIBE: Final = {"type": "subscribe", "channels": ["orderbook"], "instruments": [INSTRUMENT]}

Steps = Generator[tuple[socket.socket, int]]  # yields a socket, and the event to wait for


def _ask(sock: socket.socket, request: bytes, expected: bytes) -> Steps:
    sock.sendall(request)
    received = b""
    while expected not in received:
        yield sock, selectors.EVENT_READ
        try:
            data = sock.recv(65_536)
        except ssl.SSLWantReadError:
            continue
        if not data:
            raise ConnectionError(f"the node closed a connection after {received[-300:]!r}")
        received += data


def _user(port: int, token: str, trust: ssl.SSLContext | None, sockets: ExitStack) -> Steps:
    """Try until the user has subscribed. A node with too many TLS handshakes closes the oldest."""
    while True:
        with suppress(ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError), ExitStack() as attempt:
            yield from _attempt(port, token, trust, attempt)
            sockets.push(attempt.pop_all())
            return


def _attempt(port: int, token: str, trust: ssl.SSLContext | None, sockets: ExitStack) -> Steps:
    sock = sockets.enter_context(socket.socket())
    sock.setblocking(False)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.connect_ex(("127.0.0.1", port))
    yield sock, selectors.EVENT_WRITE
    if trust is not None:
        sock = trust.wrap_socket(sock, server_hostname="127.0.0.1", do_handshake_on_connect=False)
        sockets.enter_context(sock)
        while True:
            try:
                sock.do_handshake()
                break
            except ssl.SSLWantReadError:
                yield sock, selectors.EVENT_READ
    yield from _ask(sock, _UPGRADE, b" 101 ")
    auth = {"type": "auth", "token": token, "session": "desk"}
    yield from _ask(sock, masked(msgspec.json.encode(auth)), b'"success":true')
    yield from _ask(sock, masked(msgspec.json.encode(_SUBSCRIBE)), b'"success":true')


def connect_all(
    port: int, tokens: Sequence[str], trust: ssl.SSLContext | None, is_back: Callable[[], None], lag_s: float
) -> None:
    """Connect a user for each token, and call `is_back` as each has subscribed. Nobody times out.

    No user sends anything during the first `lag_s`, in which the node can accept their connections.
    """
    speak_at = time.monotonic() + lag_s
    deadline = time.monotonic() + TIMEOUT_S
    with ExitStack() as sockets, selectors.DefaultSelector() as selector:
        unstarted = [_user(port, token, trust, sockets) for token in tokens]
        while unstarted or selector.get_map():
            if time.monotonic() > deadline:
                raise TimeoutError(f"{len(selector.get_map())} users were not back within {TIMEOUT_S:g} s")
            ready = unstarted[-_CONNECTS_AT_ONCE:]
            del unstarted[-_CONNECTS_AT_ONCE:]
            if time.monotonic() >= speak_at:
                ready += [selector.unregister(key.fd).data for key, _ in selector.select(0 if ready else 1)]
            elif not ready:
                time.sleep(0.01)
            for user in ready:
                awaited = next(user, None)
                if awaited is None:
                    is_back()
                else:
                    selector.register(*awaited, user)
