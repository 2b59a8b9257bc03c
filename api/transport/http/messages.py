"""A REST request and its response, independent of the HTTP server that carries them."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass

from api.base.errors import LEADER_RETRY_MS, SERVICE_UNAVAILABLE, Unavailable


@dataclass(slots=True)
class HttpRequest:
    """The parts of an HTTP request that are needed to authenticate and execute it."""

    method: str
    path: str  # as received
    query_string: str  # as received
    arguments: dict[str, str]  # the parsed query string
    authorization: str | None
    request_id: str  # from X-Request-Id; empty if absent
    address: str  # the client's address
    body: bytes
    origin: str | None = None  # the Origin header
    host: str = ""  # the Host header
    accept: str = ""
    client: str = ""  # the User-Agent header
    forwarded_for: str | None = None  # X-Forwarded-For, not yet checked against the trusted proxies
    traceparent: str = ""  # the W3C trace context
    # The header of `api.access.identity.forwarded`: another node forwarded the request.
    forwarded_client: str | None = None
    accept_encoding: str = ""
    idempotency_key: str = ""


@dataclass(frozen=True, slots=True)
class Stream:
    """A streamed response body, which a handler returns instead of JSON data.

    If the stream fails, the connection is closed before the end of the body, so the client can tell that it is
    incomplete.
    """

    source: AbstractAsyncContextManager[AsyncIterator[bytes]]
    content_type: str
    file_name: str
    what: str  # names the stream in the log; if empty, a successful end is not logged


@dataclass(slots=True)
class HttpResponse:
    """An HTTP response, without the Content-Length header, which the server adds when sending it."""

    status: int
    headers: dict[str, str]
    body: bytes | Stream


class NotDelivered(Exception):
    """A request could not be forwarded to the leader. It was not executed, so it is safe to send again."""


def unavailable(why: str) -> Unavailable:
    """Return a 503 error for a request that was not executed."""
    return Unavailable(SERVICE_UNAVAILABLE, why, retry="after_ms", retry_after_ms=LEADER_RETRY_MS)
