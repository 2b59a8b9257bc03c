"""Rejects connections without parsing their requests, for example while the node is starting or full."""

from __future__ import annotations

from typing import Final

import trio

from api.access.tls import Handshakes, send_error
from api.base.errors import SERVICE_UNAVAILABLE, ApiError, Unavailable

BACKLOG: Final = 4_096


async def serve_unavailable(
    reason: str,
    *,
    host: str,
    port: int,
    tls: Handshakes | None = None,
    task_status: trio.TaskStatus[int] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Respond with HTTP 503 to every connection while the node starts. Reports the bound port to `task_status`.

    Programs recognise this state by `starting` in the error's details.
    No connection is held longer than `SEND_TIMEOUT_S`. Raises OSError if the port cannot be bound.
    """
    listeners = await trio.open_tcp_listeners(port, host=host, backlog=BACKLOG)
    task_status.started(listeners[0].socket.getsockname()[1])

    async def answer(accepted: trio.SocketStream) -> None:
        stream = accepted if tls is None else await tls.secure(accepted)
        if stream is not None:
            error = service_unavailable(reason)
            error.body.details["starting"] = True
            error.headers["Access-Control-Allow-Origin"] = "*"  # the cluster page of another node shows the reason
            await send_error(stream, error)
            await trio.aclose_forcefully(stream)

    await trio.serve_listeners(answer, listeners)


def service_unavailable(reason: str) -> ApiError:
    """Return a 503 error with `Retry-After`. The request is unread, so it may repeat one that was executed."""
    return Unavailable(SERVICE_UNAVAILABLE, reason, outcome="unknown", retry="after_ms", headers={"Retry-After": "1"})
