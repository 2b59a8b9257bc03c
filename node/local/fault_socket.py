"""The sockets on which `qaexchange up` and its nodes take requests for faults (`qaexchange chaos inject`).

They are abstract Unix sockets, so they leave no file behind and cannot be reached over the network. The kernel names
the user at the other end, and both ends talk only to their own user or to root. Only Linux has such sockets;
other systems use `node.local.fault_port`.
"""

from __future__ import annotations

import logging
import os
import socket
import struct
import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Final, Literal

import msgspec
import trio

from node.errors import LocalClusterError, OperatorError
from node.local import fault_port

log = logging.getLogger(__name__)

UP: Final = ""  # stands for `up` itself, in place of a node's name
SECONDS_MAX: Final = 600
TIMEOUT_S: Final = 30.0
_MESSAGE_BYTES: Final = 4_096
_CREDENTIALS: Final = struct.Struct("iII")  # pid, uid, gid


class Request(msgspec.Struct, frozen=True):
    fault: Literal["kill", "pause", "isolate", "drop-reply"]
    node: str
    seconds: Annotated[float, msgspec.Meta(gt=0, le=SECONDS_MAX)]


class _Reply(msgspec.Struct, frozen=True):
    text: str
    is_error: bool = False


# Injects a fault, passes a description to `task_status.started`, and heals it. May raise OperatorError before that.
Handler = Callable[..., Awaitable[None]]


def _address(data_dir: Path, owner: str) -> bytes:
    found = data_dir.stat()
    return f"\0qaexchange-faults-{found.st_dev}-{found.st_ino}-{owner}".encode()[:100]


async def serve(data_dir: Path, owner: str, handler: Handler) -> None:
    """Take requests until cancelled. `owner` is the name of a node, or `UP`."""

    async def respond(message: bytes) -> bytes:
        try:
            request = msgspec.json.decode(message, type=Request)
            reply = _Reply(str(await nursery.start(handler, request)))
        except (OperatorError, ValueError) as error:
            reply = _Reply(str(error), is_error=True)
        return msgspec.json.encode(reply)

    async with trio.open_nursery() as nursery:
        try:
            await _serve(data_dir, owner, respond)
        except OSError as error:
            log.warning("`qaexchange chaos inject` will not work: %s", error)


if sys.platform == "linux":

    def _user_of(peer: socket.socket | trio.socket.SocketType) -> int:
        return _CREDENTIALS.unpack(peer.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size))[1]

    async def _serve(data_dir: Path, owner: str, respond: Callable[[bytes], Awaitable[bytes]]) -> None:
        """Answer requests until cancelled. Raises OSError if it cannot listen."""

        async def answer(peer: trio.socket.SocketType) -> None:
            with peer, suppress(OSError), trio.move_on_after(TIMEOUT_S):
                if _user_of(peer) not in (os.geteuid(), 0):
                    return  # at once, so that another user cannot use up our file descriptors; `ask` tells them why
                await peer.send(await respond(await peer.recv(_MESSAGE_BYTES)))

        with trio.socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
            await listener.bind(_address(data_dir, owner))
            listener.listen()
            async with trio.open_nursery() as nursery:
                while True:
                    try:
                        nursery.start_soon(answer, (await listener.accept())[0])
                    except OSError:  # out of file descriptors
                        await trio.sleep(0.1)

    def _ask(data_dir: Path, owner: str, request: bytes, timeout_s: float) -> bytes:
        """Send a request and return the answer. Raises OSError or LocalClusterError."""
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as peer:
            peer.settimeout(timeout_s)
            peer.connect(_address(data_dir, owner))
            if os.geteuid() not in (_user_of(peer), 0):
                raise LocalClusterError("only the user who started `qaexchange up` may inject faults")
            peer.send(request)
            return peer.recv(_MESSAGE_BYTES)

else:
    _serve = fault_port.serve
    _ask = fault_port.ask


def ask(data_dir: Path, request: Request) -> str:
    """Have a fault injected, and return its description. Raises LocalClusterError."""
    owner = UP if request.fault in ("kill", "pause") else request.node
    try:
        answer = _ask(data_dir, owner, msgspec.json.encode(request), TIMEOUT_S)
        reply = msgspec.json.decode(answer, type=_Reply)
    except (ConnectionRefusedError, FileNotFoundError):
        raise LocalClusterError(
            f"{request.node} was not started by a `qaexchange up` that runs on {data_dir}; only such nodes take faults"
        ) from None
    except (OSError, ValueError) as error:
        raise LocalClusterError(f"cannot inject a fault into {request.node}: {error}") from None
    if reply.is_error:
        raise LocalClusterError(reply.text)
    return reply.text
