"""Performs one attempt at an HTTP request under trio."""

from __future__ import annotations

import httpx
import trio

from qaexchange.attempts import describe_loss, reply_of, request_arguments
from qaexchange.retry import Lost, Reply, Send


async def send(http: httpx.AsyncClient, step: Send, scope: trio.CancelScope) -> Reply | Lost:
    """Send a request within `scope`, which the caller may cancel to give up early."""
    is_sent = False

    async def trace(event: str, _details: object) -> None:
        nonlocal is_sent
        is_sent = is_sent or not event.startswith("connection.")

    began = trio.current_time()
    scope.deadline = began + step.timeout_s  # httpx limits each read, not the whole response
    with scope:
        try:
            return reply_of(await http.request(**request_arguments(step), extensions={"trace": trace}))
        except httpx.TransportError as error:
            return describe_loss(error)
    waited_s = min(step.timeout_s, trio.current_time() - began)
    return Lost(sent=is_sent, reason=f"no answer within {waited_s:.1f} s")
