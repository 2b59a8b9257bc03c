"""TLS termination in an API worker.

The purpose of a TLS connection is known only after the handshake, so the node passes every one to a worker. The worker
reports progress on the control socket, and relays the plaintext of anything that it does not serve itself:

| the worker sends | the node |
|---|---|
| `SECURED`: the handshake is done | counts the connection, and sends `ADMITTED`, or `REFUSED` and an HTTP error |
| `SOCKET`: the worker serves the client | waits for the user's identity (`api.server.workers.handoff`) |
| `OTHER`, then the client's bytes | serves the client |
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

import trio

from api.access.limits.connections import Connections
from api.access.tls import ClientStream, Handshakes, keep_alive, send_error
from api.transport.http.unavailable import service_unavailable

SECURED: Final = b"+"
ADMITTED: Final = b"+"
REFUSED: Final = b"-"
SOCKET: Final = b"s"
OTHER: Final = b"o"

CHUNK_BYTES: Final = 65_536
LINGER_S: Final = 5.0  # time for the client to close the connection after the node has closed it

Serve = Callable[[trio.SocketStream, str], Awaitable[None]]


async def admit(
    control: trio.SocketStream,
    handshakes: Handshakes,
    connections: Connections,
    address: str,
    serve: Serve,
    follow: Callable[[trio.SocketStream], Awaitable[None]],
) -> None:
    """Run the node's side of a TLS connection whose handshake an API worker performs.

    `serve` is called if the worker relays the decrypted stream to the node, and `follow` if the worker serves the
    client itself.
    """
    async with control:
        try:
            with handshakes.place():
                if await control.receive_some(1) != SECURED:
                    return
            with connections.enter(address) as refusal:
                if refusal is not None:
                    await control.send_all(REFUSED)
                    if refusal:
                        await send_error(control, service_unavailable(refusal))
                    return
                await control.send_all(ADMITTED)
                marker = await control.receive_some(1)
                if marker == SOCKET:
                    await follow(control)
                elif marker == OTHER:
                    await serve(control, address)
        except trio.BrokenResourceError, trio.TooSlowError:
            pass  # the client disconnected or does not speak TLS


async def request_admission(control: trio.SocketStream) -> bool:
    """Tell the node that an API worker has completed a client's TLS handshake. Return True if the node's connection
    limits allow the client.
    """
    await control.send_all(SECURED)
    return await control.receive_some(1) == ADMITTED


async def relay(client: ClientStream, control: trio.SocketStream, first: bytes) -> None:
    """Relay bytes in both directions between a TLS client and the node, until the node ends the connection."""
    keep_alive(client.socket)  # the node cannot do this, because it has only the control socket
    async with trio.open_nursery() as nursery:

        async def pass_on() -> None:
            with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
                data = first
                while True:
                    if data:
                        await control.send_all(data)
                    data = await client.receive_some(CHUNK_BYTES)
                    if not data:
                        break
                await control.send_eof()

        nursery.start_soon(pass_on)
        with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
            while answer := await control.receive_some(CHUNK_BYTES):
                await client.send_all(bytes(answer))
            await client.send_eof()
        nursery.cancel_scope.deadline = trio.current_time() + LINGER_S
