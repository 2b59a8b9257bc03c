"""Registers the `/ws` and `/ws/public` protocols with the API server."""

from __future__ import annotations

from api.services.shared import Services
from api.socket_backend.values import Caller
from api.transport.sockets.connection import BaseConnection
from api.transport.sockets.protocol import SocketProtocol
from api.ws.codec import SUBPROTOCOLS, Codec
from api.ws.public import PublicSession
from api.ws.session import Session


async def serve_session(
    services: Services, connection: BaseConnection[Codec], caller: Caller | None, misdirected: bool
) -> None:
    await Session(services, connection, caller, misdirected=misdirected).run()


async def serve_public(
    services: Services, connection: BaseConnection[Codec], _caller: object, _misdirected: bool
) -> None:
    await PublicSession(services, connection).run()


def protocols(services: Services) -> dict[str, SocketProtocol[Codec]]:
    """Return the WebSocket protocols `/ws` and `/ws/public`, keyed by URL path."""
    return {
        "/ws": SocketProtocol(
            SUBPROTOCOLS, serve_session, proxied=services.context.settings.forward_to_leader, runs_in_workers=True
        ),
        "/ws/public": SocketProtocol(SUBPROTOCOLS, serve_public, proxied=True),
    }
