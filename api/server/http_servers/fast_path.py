"""A minimal HTTP/1.1 server (the fast path) that serves simple REST requests with less CPU time than Quart.

It calls `api.server.http_servers.dispatch` directly; "Other figures" in benchmarks/RESULTS.md shows the saving. It
takes a request only if it is for a common route, has no escape in its path and no repeated header, is not chunked, and
arrives promptly. Anything else passes to Hypercorn, and reaches the same dispatcher. This module therefore never
rejects a request itself. Hypercorn returns the connection at its next simple request.

With `[api] fast_path = false`, Hypercorn serves everything, including WebSockets. These things then differ:

* Orders in separate frames share a log entry less often. An array keeps them together.
* A node reads up to about 20 more messages ahead before it pushes back on a client.
* An idle connection's timeout also covers the headers of its next request.
* Pings and pongs can overtake queued messages. A close frame for a protocol error has the same code but no reason text.
"""

from __future__ import annotations

import re
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from email.utils import formatdate
from functools import lru_cache, partial
from http import HTTPStatus
from itertools import islice
from math import inf
from typing import Final
from urllib.parse import parse_qsl

import trio

from api import rest
from api.access.identity import forwarded
from api.access.limits.defaults import HEAD_BYTES_MAX, KEEP_ALIVE_S, LINGER_S, SEND_PIECE_BYTES
from api.access.limits.pacing import PACED_MAX
from api.access.tls import ClientStream, receive_at_once, send_at_once
from api.base.cancellation import serving_client
from api.rest.route import JSON, Access, Route
from api.server.http_servers.dispatch import HttpRequest, HttpResponse, handle_request
from api.server.http_servers.sending import send_in_pieces
from api.services.shared import Services
from api.transport.http.head import EMPTY_LINE, END_OF_HEAD
from api.transport.http.origins import preflight_response
from consensus.loop.ticks import next_tick
from consensus.network.handshake import WOULD_BLOCK
from qaexchange import poller

PARTIAL_REQUEST_S: Final = 0.25  # wait this long for the rest of a request, then pass it to Hypercorn
BODY_BYTES_MAX: Final = 65_536  # larger bodies go to Hypercorn, where the upload limit applies
RECEIVE_BYTES: Final = 65_536
IDLE_CHECKS: Final = 10  # searches for idle connections within `KEEP_ALIVE_S`
_TARGET: Final = re.compile(r"(/[A-Za-z0-9._~/-]*)(?:\?([!-~]*))?")  # a path that needs no decoding, and a query
_NAME: Final = re.compile(r"[A-Za-z0-9-]+")
_FORWARDED: Final = forwarded.HEADER.lower()
_LENGTH: Final = re.compile(r"[0-9]{1,9}")
# Placeholder for a path parameter in the router's keys.
ANY: Final = "<>"
# Headers that change how a request is read, or what happens to the connection.
_UNUSUAL: Final = frozenset({"transfer-encoding", "expect", "te", "trailer", "content-encoding", "proxy-connection"})
# The last two belong to `Upgrade: h2c`, which Java's HttpClient sends by default. Both servers ignore that offer.
_CONNECTION_OPTIONS: Final = frozenset({"keep-alive", "close", "upgrade", "http2-settings"})

Responder = Callable[[HttpRequest], Awaitable[HttpResponse]]


@dataclass(slots=True)
class Head:
    """The parsed request line and headers of an HTTP request that is simple enough to be served without Hypercorn."""

    method: str
    path: str
    query_string: str
    headers: dict[str, str]  # by lower-case name
    length: int  # body length
    arguments: dict[str, str] = field(default_factory=dict)  # the decoded query string
    closes: bool = False  # the client sent `Connection: close`


def read_head(data: bytes) -> Head | None:
    """Parse an HTTP request line and headers, given without the final empty line. Return None if the request needs the
    full HTTP server.

    >>> read_head(b"GET /api/time?level=stale HTTP/1.1\\r\\nHost: n1").query_string
    'level=stale'
    >>> read_head(b"GET /api/time HTTP/1.1\\r\\nHost: n1\\r\\nHost: n2")
    """
    try:
        lines = data.decode("ascii").split("\r\n")
        method, target, version = lines[0].split(" ")
    except ValueError:
        return None
    found = _TARGET.fullmatch(target)
    if found is None or version != "HTTP/1.1":
        return None
    headers: dict[str, str] = {}
    for line in lines[1:]:
        name, colon, value = line.partition(":")
        name = name.lower()
        if not colon or name in headers or not line.isprintable() or not _NAME.fullmatch(name):
            return None
        headers[name] = value.strip(" ")
    length = headers.get("content-length", "0")
    if "host" not in headers or not _UNUSUAL.isdisjoint(headers) or not _LENGTH.fullmatch(length):
        return None
    options = {option.strip(" ") for option in headers.get("connection", "keep-alive").lower().split(",")}
    if not options <= _CONNECTION_OPTIONS or headers.get("upgrade", "h2c") != "h2c":
        return None
    query_string = found[2] or ""
    try:
        arguments = _arguments(query_string) if query_string else {}
    except UnicodeDecodeError:
        return None
    return Head(method, found[1], query_string, headers, int(length), arguments, closes="close" in options)


def _arguments(query_string: str) -> dict[str, str]:
    """Decode a query string as Quart does: the first value of a name counts. Raises UnicodeDecodeError."""
    arguments: dict[str, str] = {}
    for name, value in parse_qsl(query_string, keep_blank_values=True, errors="strict"):
        arguments.setdefault(name, value)
    return arguments


class Router:
    """Maps a method and path to a route."""

    def __init__(self, routes: Sequence[Route]) -> None:
        self._exact: dict[tuple[str, str], Route] = {}
        self._named: dict[tuple[str, str, str, int], list[tuple[list[str], Route]]] = {}
        for route in routes:
            parts = route.path.split("/")
            if "<" not in route.path:
                self._exact[route.method, route.path] = route
            else:  # the first segment is never a parameter, and the second rarely is
                second = ANY if parts[2].startswith("<") else parts[2]
                self._named.setdefault((route.method, parts[1], second, len(parts)), []).append((parts, route))

    def find(self, method: str, path: str) -> tuple[Route, dict[str, str]] | None:
        """Return the route and its path parameters, or None unless exactly one route matches."""
        exact = self._exact.get((method, path))
        if exact is not None:
            return exact, {}
        parts = path.split("/")
        if len(parts) < 3 or "" in parts[1:]:
            return None
        found = None
        key = method, parts[1], parts[2], len(parts)
        for pattern, route in self._named.get(key) or self._named.get((method, parts[1], ANY, len(parts))) or ():
            ids = {}
            for part, wanted in zip(parts, pattern, strict=True):
                if wanted.startswith("<"):
                    ids[wanted[1:-1]] = part
                elif part != wanted:
                    break
            else:
                if found is not None:
                    return None
                found = route, ids
        return found


def fast_routes(routes: Sequence[Route]) -> list[Route]:
    """Return the routes that can be served without Hypercorn and Quart: the node's public routes, including the web
    pages, and all other JSON routes.

    Exports and operator routes are excluded, because they may stream.
    """
    return [
        route for route in routes if (route.allow.public if route.access is Access.NODE else route.produces == JSON)
    ]


class FastPathServer:
    """A minimal HTTP/1.1 server that answers common REST requests without the overhead of Hypercorn and Quart.

    A trio timeout costs a tenth of a request, so the usual request has none: `run` closes idle connections, and a
    response gets a timeout only if the kernel does not accept it at once.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self._router = Router(fast_routes(rest.ROUTES))
        self._body_bytes_max = min(BODY_BYTES_MAX, services.context.settings.body_bytes_max)
        self._idle: dict[poller.Registration, float] = {}  # waiting connections, and the time of their last response
        self._closing = False
        self._date = (0, b"")

    async def run(self) -> None:
        """Close the connections that have been idle for `KEEP_ALIVE_S`, until cancelled."""
        while True:
            await trio.sleep_until(next_tick(KEEP_ALIVE_S / IDLE_CHECKS))
            while self._close_idle(time.monotonic() - KEEP_ALIVE_S, PACED_MAX):
                await trio.lowlevel.checkpoint()

    def close(self) -> None:
        """Close idle connections now, and the others after their current response."""
        self._closing = True
        self._close_idle(inf)

    def _close_idle(self, before: float, most: int | None = None) -> bool:
        oldest = [one for one, since in islice(self._idle.items(), most) if since < before]
        for registration in oldest:
            del self._idle[registration]
            registration.wake()
        return bool(oldest)

    def takes(self, request: bytes) -> bool:
        """Return True if `request` starts with the whole head of a simple request."""
        data, end, _ = request.partition(END_OF_HEAD)
        return bool(end) and self._responder(read_head(data)) is not None

    def _responder(self, head: Head | None) -> Responder | None:
        """Return the function that answers a request, or None if the request needs the full HTTP server."""
        if head is None or head.length > self._body_bytes_max:
            return None
        if head.method == "OPTIONS" and "access-control-request-method" in head.headers:
            return self._preflight
        found = self._router.find(head.method, head.path)
        return None if found is None else partial(handle_request, self._services, *found)

    async def _preflight(self, request: HttpRequest) -> HttpResponse:
        return preflight_response(self._services, request)

    async def serve(self, stream: ClientStream, first: bytes, address: str) -> bytes | None:
        """Serve a connection's simple HTTP requests. When one needs the full HTTP server, stop and return the bytes
        received from the start of that request.

        Returns None at end of stream. Raises trio.BrokenResourceError or trio.ClosedResourceError if the client
        disconnects.
        """
        registration = poller.register(stream.socket.fileno())
        try:
            with serving_client(stream.socket.fileno()):
                return await self._serve(stream, registration, first, address)
        finally:
            registration.leave()

    async def _serve(
        self, stream: ClientStream, registration: poller.Registration, first: bytes, address: str
    ) -> bytes | None:
        replica = self._services.context.replica
        buffer = bytearray(first)
        parsed, head, respond = b"", None, None
        while True:
            if not buffer and not await self._next(stream, registration, buffer):
                return None
            if not replica.turn_at_once():
                await replica.turn()
            if buffer.startswith(EMPTY_LINE):
                del buffer[: len(EMPTY_LINE)]
                continue
            end = buffer.find(END_OF_HEAD)
            if end < 0:
                with trio.move_on_after(PARTIAL_REQUEST_S):
                    while end < 0 and len(buffer) <= HEAD_BYTES_MAX and await _receive(stream, registration, buffer):
                        end = buffer.find(END_OF_HEAD)
            begin = end + len(END_OF_HEAD)
            if end < 0 or begin > HEAD_BYTES_MAX:
                return bytes(buffer)
            if buffer[:end] != parsed:  # a client that polls or places orders mostly repeats its last head
                parsed = bytes(buffer[:end])
                head = read_head(parsed)
                respond = self._responder(head)
            if head is None or respond is None:
                return bytes(buffer)
            stop = begin + head.length
            if len(buffer) < stop:
                with trio.move_on_after(PARTIAL_REQUEST_S):
                    while len(buffer) < stop and await _receive(stream, registration, buffer):
                        pass
                if len(buffer) < stop:
                    return bytes(buffer)
            request = _http_request(head, address, bytes(buffer[begin:stop]))
            del buffer[:stop]
            if head.closes:
                await self._send_last(stream, await respond(request))
                return None
            await self._send(stream, await respond(request))  # no variable keeps a large response while idle
            if self._closing:
                return None
            if buffer:  # other clients go before a pipelined request
                await trio.lowlevel.checkpoint()

    async def _next(self, stream: ClientStream, registration: poller.Registration, buffer: bytearray) -> bool:
        """Wait for the next request. Return False on timeout, disconnect or shutdown."""
        self._idle[registration] = time.monotonic()
        try:
            while True:
                await registration.wait()
                if registration not in self._idle:
                    return False
                try:
                    data = receive_at_once(stream, RECEIVE_BYTES)
                except WOULD_BLOCK:
                    continue
                if len(data) == RECEIVE_BYTES:
                    registration.more()
                buffer += data
                return bool(data)
        finally:
            self._idle.pop(registration, None)

    async def _send_last(self, stream: ClientStream, response: HttpResponse) -> None:
        """Send a connection's last response, and discard any further input until the client closes.

        Closing with unread input would reset the connection, and the client could lose the response (RFC 9112, 9.6).
        """
        response.headers["Connection"] = "close"
        await self._send(stream, response)
        with trio.move_on_after(LINGER_S):
            await stream.send_eof()
            while await stream.receive_some(RECEIVE_BYTES):
                pass

    async def _send(self, stream: ClientStream, response: HttpResponse) -> None:
        body = response.body
        assert isinstance(body, bytes), "fast path routes never stream"
        head = _header_template(*response.headers) % tuple(response.headers.values())
        if body or response.status != HTTPStatus.NO_CONTENT:  # RFC 9110, 8.6
            head += f"content-length: {len(body)}\r\n"
        start = body[:SEND_PIECE_BYTES]  # the rest is not copied, because a slow reader keeps it in memory for long
        data = b"HTTP/1.1 %d \r\n%bdate: %b\r\n\r\n%b" % (response.status, head.encode("latin-1"), self._now(), start)
        sent = send_at_once(stream, data)
        if sent == len(data) and len(start) == len(body):
            return
        try:
            await send_in_pieces(stream, memoryview(data)[sent:], memoryview(body)[len(start) :])
        except trio.TooSlowError:
            raise trio.BrokenResourceError("the client did not read a response in time") from None

    def _now(self) -> bytes:
        """Return the Date header value, cached for one second."""
        second = int(time.time())
        if second != self._date[0]:
            self._date = (second, formatdate(second, usegmt=True).encode())
        return self._date[1]


@lru_cache(maxsize=256)
def _header_template(*names: str) -> str:
    """Return the lines of these headers, with `%s` for each value. Most responses have the same names."""
    return "".join(f"{name.lower().replace('%', '%%')}: %s\r\n" for name in names)


def _http_request(head: Head, address: str, body: bytes) -> HttpRequest:
    headers = head.headers
    return HttpRequest(
        head.method,
        head.path,
        head.query_string,
        head.arguments,
        headers.get("authorization"),
        headers.get("x-request-id", ""),
        address,
        body,
        headers.get("origin"),
        headers["host"],
        headers.get("accept", ""),
        headers.get("user-agent", ""),
        headers.get("x-forwarded-for"),
        headers.get("traceparent", ""),
        headers.get(_FORWARDED),
        headers.get("accept-encoding", ""),
        headers.get("idempotency-key", ""),
    )


async def _receive(stream: ClientStream, registration: poller.Registration, buffer: bytearray) -> bool:
    registration.more()
    data = await stream.receive_some(RECEIVE_BYTES)
    buffer += data
    return bool(data)
