"""The socket calls that differ between operating systems, for the links between nodes and for the API server.

On Linux, those that run for every message are the system's own functions, with no Python code in between.
"""

from __future__ import annotations

import errno
import os
import select
import socket
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

with suppress(ImportError):  # Windows lacks them
    import fcntl
    import termios

_ESTABLISHED: Final = 1  # TCP states, as in the first byte of TCP_INFO
_CLOSE_WAIT: Final = 8


@contextmanager
def borrowed(descriptor: int) -> Iterator[socket.socket]:
    """Yield a socket object for a descriptor that stays open afterwards. Raises OSError."""
    if descriptor < 0:  # that of a closed socket, for which Python would raise ValueError
        raise OSError(errno.EBADF, os.strerror(errno.EBADF))
    sock = socket.socket(fileno=descriptor)
    try:
        yield sock
    finally:
        sock.detach()


def _receive(descriptor: int, max_bytes: int, /) -> bytes:
    with borrowed(descriptor) as sock:
        return sock.recv(max_bytes)


def _send(descriptor: int, data: bytes | memoryview, /) -> int:
    with borrowed(descriptor) as sock:
        return sock.send(data)


# These take the descriptor of a non-blocking socket. On Windows, a socket is not a file.
read_socket: Final = _receive if sys.platform == "win32" else os.read
write_socket: Final = _send if sys.platform == "win32" else os.write


def input_check(sock: socket.socket) -> Callable[[int], object]:
    """Return a function that waits some milliseconds for input. Its result is false only if there is none."""
    if sys.platform != "linux":
        return lambda _: True  # the next read will tell
    else:
        watch = select.poll()
        watch.register(sock, select.POLLIN)
        return watch.poll


def reuse_address(sock: socket.socket) -> None:
    """Let a socket bind a port that closed connections still name.

    Windows allows that anyway. There, the option would let two nodes listen on one port.
    """
    if sys.platform != "win32":
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)


def keep_alive(sock: Any, silent_s: int) -> None:
    """Probe a connection's peer after `silent_s` seconds of silence. Raises OSError."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    option = getattr(socket, "TCP_KEEPIDLE", None) or getattr(socket, "TCP_KEEPALIVE", None)  # the second is macOS's
    if option is not None:
        sock.setsockopt(socket.IPPROTO_TCP, option, silent_s)


def is_abandoned(descriptor: int) -> bool:
    """Return True if the peer has closed a non-blocking connection. Only Linux can tell while input is unread."""
    try:
        with borrowed(descriptor) as sock:
            if sys.platform == "linux":
                return sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)[0] != _ESTABLISHED
            sock.setblocking(False)
            return not sock.recv(1, socket.MSG_PEEK)
    except BlockingIOError:
        return False
    except OSError:
        return True


def is_acknowledged(sock: Any) -> bool:
    """Return True if the peer's TCP has acknowledged all output, and has not reset the connection. Needs Linux."""
    if sys.platform != "linux":
        return False
    else:
        try:
            state = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)[0]
            unacknowledged = fcntl.ioctl(sock.fileno(), termios.TIOCOUTQ, bytes(4))
        except OSError, ValueError:
            return False
        return state in (_ESTABLISHED, _CLOSE_WAIT) and not any(unacknowledged)
