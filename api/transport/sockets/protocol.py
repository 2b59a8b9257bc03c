"""The description of an application protocol on top of WebSocket, such as `/ws` or TqSdk's DIFF protocol."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any

from api.base.frame_encoding import Encoding
from api.services.shared import Services
from api.transport.sockets.connection import BaseConnection
from api.transport.sockets.outbox import OUTBOX_BYTES_MAX


@dataclass(frozen=True, slots=True)
class SocketProtocol[E: Encoding]:
    """The encodings and session handler of one WebSocket path.

    `serve` runs a session until the socket closes. Its last two arguments are the caller authenticated by the
    Authorization header, if any, and a flag that such a header was sent to a follower.

    With `runs_in_workers`, API workers may serve the protocol (`api.server.workers`), so most of its messages must need
    no backend query. With `proxied`, a follower tunnels connections to the leader instead of redirecting the client.
    """

    encodings: Mapping[str | None, E]  # by subprotocol; None is the default
    serve: Callable[[Services, BaseConnection[E], Any, bool], Awaitable[None]]
    authenticate: Callable[[str, str], Awaitable[Any]] | None = None  # takes (header, address); None uses `Identify`
    proxied: bool = False
    runs_in_workers: bool = False
    outbox_bytes_max: int = OUTBOX_BYTES_MAX
    background: Callable[[], Awaitable[None]] | None = None  # runs as long as the API server


AnySocketProtocol = SocketProtocol[Any]
