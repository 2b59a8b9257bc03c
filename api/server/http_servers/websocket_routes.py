"""The Quart handlers for the WebSocket paths: `/ws`, and those of DIFF, the protocol of the TqSdk library.

They run the same session code as the WebSockets that bypass Quart.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable

import trio
from hypercorn.typing import ASGIReceiveCallable, ASGISendCallable
from quart import Response, Websocket, websocket
from quart_trio.asgi import TrioASGIWebsocketConnection
from websockets.datastructures import Headers

from api.base.errors import ApiError
from api.base.schemas.encoding import encode
from api.services.shared import Services
from api.transport.http.unavailable import service_unavailable
from api.transport.sockets import closing
from api.transport.sockets.asgi import AsgiConnection
from api.transport.sockets.handshake import Admission, admit
from api.transport.sockets.protocol import AnySocketProtocol

log = logging.getLogger(__name__)


class WebsocketConnection(TrioASGIWebsocketConnection):
    """A Quart WebSocket connection whose handler can still read the remaining messages after the client disconnects.

    By default, Quart-Trio would cancel the handler and lose orders that arrived before the disconnect.
    """

    async def __call__(self, receive: ASGIReceiveCallable, send: ASGISendCallable) -> None:
        if self.scope.get("http_version", "1.1") == "1.1":
            await super().__call__(receive, send)
        else:  # `api.server.http_servers.websocket_stream` enforces the limits, and only for HTTP/1.1
            await send({"type": "websocket.close", "code": 1002, "reason": None})

    async def handle_messages(  # type: ignore[override]
        self, nursery: trio.Nursery, websocket: Websocket, receive: ASGIReceiveCallable
    ) -> None:
        while (event := await receive())["type"] != "websocket.disconnect":
            if event["type"] == "websocket.receive":
                text = event.get("text")
                await websocket.buffer.put(text if text is not None else event.get("bytes") or b"")
        websocket.buffer.disconnect()


def handler(services: Services, protocol: AnySocketProtocol) -> Callable[[], Awaitable[Response | None]]:
    """Return the Quart handler for one WebSocket path. The handler returns an HTTP response only if it rejects the
    handshake.
    """

    async def serve() -> Response | None:
        await services.context.replica.turn()
        try:
            admission = await _admit(services, protocol)
        except ApiError as error:
            body = encode({"success": False, "data": None, "error": error.body})
            return Response(body, error.status, {"Connection": "close"} | error.headers, "application/json")
        try:
            await _run_session(services, protocol, admission)
        except* trio.Cancelled:
            # Quart-Trio would report the exception group as a failure; the checkpoint below raises a plain Cancelled.
            pass
        except* Exception:
            log.exception("a WebSocket connection failed with an unexpected error")
            await websocket.close(closing.INTERNAL.code, closing.INTERNAL.reason)
        await trio.lowlevel.checkpoint()
        return None

    return serve


async def _admit(services: Services, protocol: AnySocketProtocol) -> Admission:
    """Check that a WebSocket handshake may be accepted. Raises ApiError if it must be rejected."""
    if not services.leadership.leads:
        services.leadership.require_member()
        # A follower would have tunnelled this socket to the leader, so this node has only just lost leadership.
        if protocol.proxied:
            raise service_unavailable("this node is no longer the leader")
    headers = Headers((name.decode("latin-1"), value.decode("latin-1")) for name, value in websocket.scope["headers"])
    admission = await admit(services, protocol, websocket.remote_addr or "", headers)
    if admission.refusal is not None:
        raise admission.refusal
    return admission


async def _run_session(services: Services, protocol: AnySocketProtocol, admission: Admission) -> None:
    subprotocol = next((name for name in websocket.requested_subprotocols if name in protocol.encodings), None)
    await websocket.accept(subprotocol=subprotocol)
    connection = AsgiConnection(
        websocket._get_current_object(),  # type: ignore[attr-defined]  # other tasks send and close, too
        admission.address,
        protocol.encodings[subprotocol],
        turn=services.context.replica.turn,
        outbox_bytes_max=protocol.outbox_bytes_max,
    )
    async with trio.open_nursery() as nursery:
        nursery.start_soon(connection.read_ahead)
        await protocol.serve(services, connection, admission.caller, admission.misdirected)
        nursery.cancel_scope.cancel()
