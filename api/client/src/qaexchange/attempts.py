"""Performs one attempt at an HTTP request with httpx, and describes its outcome."""

from __future__ import annotations

import ssl
from typing import Any, Final

import httpx

from qaexchange import tracing
from qaexchange.retry import Lost, Reply, Send

CONNECT_TIMEOUT_S: Final = 1.0  # a node that does not accept a connection in this time is skipped


def send_blocking(http: httpx.Client, step: Send) -> Reply | Lost:
    try:
        return reply_of(http.request(**request_arguments(step)))
    except httpx.TransportError as error:
        return describe_loss(error)


def request_arguments(step: Send) -> dict[str, Any]:
    """Return the arguments to pass to httpx for one attempt at a request."""
    traceparent = tracing.current()
    return {
        "method": step.method,
        "url": step.url,
        "headers": step.headers | {"traceparent": traceparent} if traceparent else step.headers,
        "content": step.body,
        "timeout": httpx.Timeout(step.timeout_s, connect=min(step.timeout_s, CONNECT_TIMEOUT_S)),
    }


def reply_of(response: httpx.Response) -> Reply:
    return Reply(response.status_code, response.headers, response.content)


def describe_loss(error: httpx.TransportError) -> Lost:
    """Describe a network error, including whether the request may have been sent.

    Only a failure to connect proves that it was not.
    """
    never_sent = isinstance(error, httpx.ConnectError | httpx.ConnectTimeout | httpx.PoolTimeout)
    return Lost(sent=not never_sent, reason=f"{type(error).__name__} {tls_problem(error) or error}".strip())


def tls_problem(error: BaseException | None) -> str:
    """Return the text of the TLS error behind `error`, or "". On trio, httpx omits it from its own message."""
    while error is not None:
        if isinstance(error, ssl.SSLError):
            return str(error)
        error = error.__cause__ or error.__context__
    return ""
