"""Forwards REST requests to another node, for `[api] forward_to_leader`.

A request is forwarded at most once: it carries the client's address in a signed header, and a node that sees this
header answers by itself. A write that may have reached the leader is never sent again from here.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from http import HTTPStatus
from typing import Any, Final

import httpx
import trio

from api.access.identity.forwarded import HEADER, ClientAddresses
from api.access.limits.defaults import KEEP_ALIVE_S, SEND_TIMEOUT_S
from api.base.errors import OUTCOME_UNKNOWN, Malformed, Unavailable
from api.context.leader import Leadership
from api.context.parts import ApiContext
from api.transport.http.leader_proxy import CONNECT_S
from api.transport.http.messages import HttpRequest, HttpResponse, NotDelivered, Stream, unavailable
from api.transport.http.paths import absolute_path

IDLE_CONNECTIONS_MAX: Final = 64
# Expire idle connections after half of the other node's idle timeout, so that no request races with its close.
_ONE_CONNECTION: Final = httpx.Limits(max_connections=1, keepalive_expiry=KEEP_ALIVE_S / 2)
_MARGIN_S: Final = 30.0
_QUERY_S_MAX: Final = 600.0  # the largest `[history] query_seconds`
_TIMEOUT: Final = httpx.Timeout(SEND_TIMEOUT_S, connect=CONNECT_S, read=_QUERY_S_MAX + _MARGIN_S).as_dict()
_SET_BY_SERVER: Final = frozenset({"connection", "content-length", "date", "keep-alive", "server", "transfer-encoding"})


class Forwarder:
    """Forwards HTTP requests to other nodes, over connections that it keeps open.

    Each connection is an httpx transport of its own: one shared pool would poll all its connections for every request.
    """

    def __init__(self, context: ApiContext, leadership: Leadership, addresses: ClientAddresses) -> None:
        self._context = context
        self._leadership = leadership
        self._addresses = addresses
        self._idle: dict[str, list[httpx.AsyncHTTPTransport]] = {}  # by URL

    async def run(self) -> None:
        """Wait until cancelled, and then close the idle connections to other nodes."""
        try:
            await trio.sleep_forever()
        finally:
            for idle in list(self._idle.values()):
                while idle:
                    await _close(idle.pop())

    async def to_leader(self, incoming: HttpRequest, *, mutating: bool, may_stream: bool) -> HttpResponse:
        """Forward a request to the leader. Raises NotDelivered, or ApiError if it was sent and the response is lost."""
        leader, url = self._leadership.leader, self._leadership.leader_url
        if leader is None or url is None:
            raise NotDelivered("no leader is known yet")
        attempt = _Attempt()
        why = "it is no longer the leader"
        with self._leadership.until_replaced():
            try:
                response = await self._send(url, incoming, attempt, may_stream)
            except httpx.TransportError as error:
                why = str(error) or type(error).__name__
            else:
                if response.status in (HTTPStatus.MISDIRECTED_REQUEST, HTTPStatus.TEMPORARY_REDIRECT):
                    raise NotDelivered(f"{leader} is no longer the leader")
                return response
        if attempt.sent and mutating:
            message = f"the request was forwarded to {leader}, which did not respond ({why})"
            raise Unavailable(
                OUTCOME_UNKNOWN,
                f"{message}; retry with the same id to learn the outcome",
                outcome="unknown",
                retry="same_id",
            )
        raise NotDelivered(f"the leader {leader} does not respond ({why})")

    async def to_member(self, name: str, incoming: HttpRequest) -> HttpResponse:
        """Forward a read request to the named cluster member, and return its response. Raises ApiError."""
        url = self._leadership.url(name)
        if url is None:
            members = ", ".join(member.name for member in self._context.replica.status().members)
            raise Malformed(f"node {name[:64]!r} is not a member; the members are {members}")
        with trio.move_on_after(CONNECT_S):
            try:
                return await self._send(url, incoming, _Attempt(), may_stream=False)
            except httpx.TransportError:
                pass
        raise unavailable(f"{name} does not respond")

    async def _send(self, url: str, incoming: HttpRequest, attempt: _Attempt, may_stream: bool) -> HttpResponse:
        request = self._request(url, incoming, attempt)
        idle = self._idle.get(url)
        trust = self._context.security.trust
        connection = idle.pop() if idle else httpx.AsyncHTTPTransport(trust, limits=_ONE_CONNECTION)
        try:
            response = await connection.handle_async_request(request)
            headers = {
                name.decode("latin-1").title(): value.decode("latin-1")
                for name, value in response.headers.raw
                if name.decode("latin-1").lower() not in _SET_BY_SERVER
            }
            if may_stream and response.is_success and "content-length" not in response.headers:
                stream = Stream(_chunks(connection, response), headers.get("Content-Type", ""), "", "")
                return HttpResponse(response.status_code, headers, stream)
            body = b"".join([chunk async for chunk in response.aiter_raw()])
        except BaseException:
            await _close(connection)
            raise
        idle = self._idle.setdefault(url, [])
        if len(idle) < IDLE_CONNECTIONS_MAX:
            idle.append(connection)
        else:
            await _close(connection)
        return HttpResponse(response.status_code, headers, body)

    def _request(self, url: str, incoming: HttpRequest, attempt: _Attempt) -> httpx.Request:
        headers = {
            "Host": incoming.host or None,
            "Authorization": incoming.authorization,
            "Origin": incoming.origin,
            "Accept": incoming.accept or None,
            "User-Agent": incoming.client or None,
            "X-Request-Id": incoming.request_id or None,
            "Idempotency-Key": incoming.idempotency_key or None,
            "Traceparent": incoming.traceparent or None,
            HEADER: self._addresses.sign(incoming.address),
        }
        target = absolute_path(incoming.path) + (f"?{incoming.query_string}" if incoming.query_string else "")
        return httpx.Request(
            "GET" if incoming.method == "HEAD" else incoming.method,
            url,
            headers=[(name.encode(), value.encode("latin-1")) for name, value in headers.items() if value is not None],
            content=bytes(incoming.body),
            extensions={"target": target.encode("latin-1"), "timeout": _TIMEOUT, "trace": attempt.trace},
        )


class _Attempt:
    """Records whether sending a forwarded request has begun, in which case the other node may have received it."""

    sent = False

    async def trace(self, event: str, _details: dict[str, Any]) -> None:
        if event == "http11.send_request_headers.started":
            self.sent = True


@asynccontextmanager
async def _chunks(
    connection: httpx.AsyncHTTPTransport, response: httpx.Response
) -> AsyncIterator[AsyncIterator[bytes]]:
    chunks = response.aiter_raw()
    try:
        yield chunks
    finally:
        await _close(connection)


async def _close(connection: httpx.AsyncHTTPTransport) -> None:
    with trio.move_on_after(SEND_TIMEOUT_S, shield=True):
        await connection.aclose()
