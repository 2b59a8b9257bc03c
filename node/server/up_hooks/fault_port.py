"""Carries the requests of `node.server.up_hooks.fault_socket`.

The server listens on a loopback port. It writes that port and a random token to a file that only its user can read, and
answers only requests that begin with the token.
"""

from __future__ import annotations

import hmac
import socket
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

import trio

from node.host.errors import SecretsError
from node.host.runtime import entropy
from node.host.security import private_files

DIRECTORY: Final = "faults.ports"  # in the data directory; no node has this name
LOOPBACK: Final = "127.0.0.1"
TOKEN_BYTES: Final = 32
MESSAGE_BYTES_MAX: Final = 4_096
REQUEST_S: Final = 2.0  # a client sends its request at once
CLIENTS_MAX: Final = 8  # so that another user cannot use up our file descriptors


def _path(data_dir: Path, owner: str) -> Path:
    return data_dir / DIRECTORY / f"{owner}.port"


async def serve(data_dir: Path, owner: str, respond: Callable[[bytes], Awaitable[bytes]]) -> None:
    """Answer requests until cancelled. Raises OSError if it cannot listen."""
    token = entropy.random_bytes(TOKEN_BYTES)
    clients = trio.Semaphore(CLIENTS_MAX)

    async def answer(peer: trio.socket.SocketType) -> None:
        with peer, suppress(OSError, trio.TooSlowError):
            message = b""
            with trio.fail_after(REQUEST_S):
                while len(message) <= MESSAGE_BYTES_MAX and (data := await peer.recv(MESSAGE_BYTES_MAX)):
                    message += data
            if hmac.compare_digest(message[:TOKEN_BYTES], token):
                await peer.send(await respond(message[TOKEN_BYTES:]))
        clients.release()

    path = _path(data_dir, owner)
    with trio.socket.socket() as listener:
        await listener.bind((LOOPBACK, 0))
        listener.listen()
        path.parent.mkdir(mode=0o700, exist_ok=True)
        port = listener.getsockname()[1]
        private_files.replace(path.parent, {path.name: f"{port} {token.hex()}".encode()})
        try:
            async with trio.open_nursery() as nursery:
                while True:
                    await clients.acquire()
                    try:
                        nursery.start_soon(answer, (await listener.accept())[0])
                    except OSError:  # out of file descriptors
                        clients.release()
                        await trio.sleep(0.1)
        finally:
            with suppress(OSError):
                path.unlink()


def ask(data_dir: Path, owner: str, request: bytes, timeout_s: float) -> bytes:
    """Send a request and return the answer. Raises OSError or ValueError."""
    path = _path(data_dir, owner)
    path.stat()  # FileNotFoundError means that nobody serves
    try:
        port, token = private_files.read(path, "`qaexchange up` has stopped").decode().split()
    except SecretsError as error:
        raise ValueError(str(error)) from None
    with socket.create_connection((LOOPBACK, int(port)), timeout_s) as peer:
        peer.sendall(bytes.fromhex(token) + request)
        peer.shutdown(socket.SHUT_WR)
        with peer.makefile("rb") as answer:
            return answer.read(MESSAGE_BYTES_MAX)
