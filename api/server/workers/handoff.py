"""Passes an accepted connection from the node to an API worker.

The worker also gets one end of a control socket pair, on which it reports the authenticated user. When either side
closes the control socket, the other side ends the connection.
"""

from __future__ import annotations

import os
import socket
from contextlib import suppress
from typing import Final

import trio

from api.access.limits.connections import mark_known, on_known
from api.access.tls import receive_in_turn
from api.server.workers.protocol import Client, encode, reader

CLIENT_BYTES_MAX: Final = 131_072
NAMES_BYTES: Final = 4_096
END: Final = b"\n"

_read_client: Final = reader(Client).decode


async def send_connection(
    handoff_socket: socket.socket, client: Client, stream: trio.SocketStream
) -> trio.SocketStream:
    """Pass a client's socket to an API worker process and close the node's copy. Return the node's end of a new control
    socket, on which the worker reports about that connection. Raises OSError.
    """
    here, there = socket.socketpair()
    try:
        with there:
            while True:
                try:
                    socket.send_fds(handoff_socket, [encode(client)], [stream.socket.fileno(), there.fileno()])
                    break
                except BlockingIOError:
                    await trio.lowlevel.wait_writable(handoff_socket)
        await stream.aclose()
    except BaseException:
        here.close()
        raise
    return trio.SocketStream(trio.socket.from_stdlib_socket(here))


async def follow(control: trio.SocketStream) -> None:
    """Wait until a client connection that was handed to an API worker ends, and meanwhile record the user that the
    worker reports on the control socket.

    Cancelling this call closes the connection.
    """
    begun = b""
    async with control:
        with suppress(trio.BrokenResourceError):
            while data := await receive_in_turn(control, NAMES_BYTES):
                *names, begun = (begun + data).split(END)
                for name in names:
                    mark_known(name.decode())


async def receive_connection(
    handoff_socket: socket.socket,
) -> tuple[Client, trio.SocketStream, trio.SocketStream] | None:
    """In an API worker, receive a client's socket and its control socket from the node. Return None if they were lost
    because this process is out of file descriptors. Raises OSError or EOFError.
    """
    while True:
        await trio.lowlevel.wait_readable(handoff_socket)
        try:
            data, descriptors, flags, _ = socket.recv_fds(handoff_socket, CLIENT_BYTES_MAX, 2)
            break
        except BlockingIOError:
            continue
    if not data:
        raise EOFError
    ends = [socket.socket(fileno=descriptor) for descriptor in descriptors]
    if len(ends) < 2 or flags & socket.MSG_CTRUNC:  # this process is out of file descriptors
        for end in ends:
            end.close()
        return None
    stream, control = (trio.SocketStream(trio.socket.from_stdlib_socket(end)) for end in ends)
    return _read_client(data), stream, control


def report_user_to(control: trio.SocketStream) -> None:
    """Arrange for the current connection's user to be reported to the node once the client has authenticated."""

    def known(user_id: str) -> None:
        with suppress(OSError):  # the node closed or stopped reading; it then treats the client as unknown
            os.write(control.socket.fileno(), user_id.encode() + END)

    on_known(known)
