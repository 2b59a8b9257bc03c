"""A `qaexchange` executable for tests that avoids a second of imports on every start.

The test starts a small launcher (`tests.launcher`), and this server runs the command in a pre-imported fork
(`tests.fork_server`). The command still has its own arguments, environment, directory, standard streams, signals and
exit status. Killing the launcher kills the command. The nodes of `up` start the same way.

Commands that need a terminal or different interpreter settings run the real executable.
"""

from __future__ import annotations

import ctypes
import marshal
import os
import selectors
import signal
import socket
import struct
import sys
import tempfile
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import cycle
from pathlib import Path
from typing import Final

from tests.fork_server import COMMAND, NODE, RECORD_BYTES, ForkServer, ForkServerPool

LAUNCHER: Final = Path(__file__).with_name("launcher.py")
REAL: Final = Path(sys.executable).with_name("qaexchange")
INTERPRETED: Final = {"QAEXCHANGE_COMPILED": "no"}  # the default, even if a test clears the environment
PEER: Final = struct.Struct("3i")  # SO_PEERCRED: pid, uid, gid


def pidfd_open(pid: int) -> int:
    """Make the system call of `os.pidfd_open`, which some builds of Python lack."""
    descriptor = ctypes.CDLL(None).syscall(434, pid, 0)
    assert descriptor >= 0
    return descriptor


@dataclass(frozen=True)
class Running:
    """A running command and its fork server."""

    parent: ForkServer
    pid: int
    handle: int  # pidfd, which becomes readable when the process exits


class CliServer:
    """Single-threaded server that runs commands for launchers until it is closed."""

    def __init__(self, pool: ForkServerPool, address: Path) -> None:
        self._pool = pool
        self._ready = selectors.DefaultSelector()
        self._running: dict[socket.socket, Running] = {}
        self._any = cycle(("n1", "n2", "n3"))  # fork servers for nodes started without --node
        self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._listener.bind(str(address))
        self._listener.listen(100)
        self._ready.register(self._listener, selectors.EVENT_READ)
        self._closing, self._closed = socket.socketpair()
        self._ready.register(self._closed, selectors.EVENT_READ)
        self._thread = threading.Thread(target=self._work, name="desk")
        self._thread.start()

    def close(self) -> None:
        self._closing.close()
        self._thread.join()

    def _work(self) -> None:
        try:
            while self._poll():
                pass
        finally:
            for launcher in list(self._running):
                self._end(launcher)
            self._listener.close()
            self._closed.close()
            self._ready.close()

    def _poll(self) -> bool:
        """Wait for events and handle them. Return False once the server is closed."""
        found = [key for key, _ in self._ready.select()]
        if any(key.fileobj is self._closed for key in found):
            return False
        comes = any(key.fileobj is self._listener for key in found)
        # Handle exits first: a test may restart a node right after killing it, and the old process must be gone.
        for key in [key for key, _ in self._ready.select(0)] if comes else found:
            if key.data is not None and key.data in self._running:
                self._handle(key.data, ended=key.fileobj is not key.data)
        if comes:
            launcher, _ = self._listener.accept()
            self._begin(launcher)
        return True

    def _begin(self, launcher: socket.socket) -> None:
        data, descriptors, _, _ = socket.recv_fds(launcher, RECORD_BYTES, 3)
        with suppress(FileNotFoundError, BrokenPipeError):  # the launcher was killed meanwhile
            if data:
                forked = self._fork(launcher, data, descriptors)
                launcher.send(b"+" if forked else os.fsencode(REAL))
        for descriptor in descriptors:
            os.close(descriptor)
        if launcher not in self._running:
            launcher.close()

    def _fork(self, launcher: socket.socket, data: bytes, descriptors: Sequence[int]) -> bool:
        """Fork the launcher's command. Return False if the launcher must run the real executable instead."""
        (program, *words), given, directory, umask, ignored = marshal.loads(data)
        environ = INTERPRETED | {os.fsdecode(name): os.fsdecode(value) for name, value in given.items()}
        number, _, _ = PEER.unpack(launcher.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, PEER.size))
        beside = str(number)
        if not self._pool.can_fork(environ, beside) or not environ.items() >= INTERPRETED.items():
            return False
        if any(map(os.isatty, descriptors)):
            return False
        parent = self._parent(words)
        more = {"program": program, "directory": directory, "umask": umask, "ignored": ignored}
        pid = parent.fork(words, environ, descriptors, beside=beside, **more)
        running = Running(parent, pid, pidfd_open(pid))
        self._running[launcher] = running
        self._ready.register(launcher, selectors.EVENT_READ, launcher)
        self._ready.register(running.handle, selectors.EVENT_READ, launcher)
        return True

    def _parent(self, words: Sequence[str]) -> ForkServer:
        if words[:1] == ["serve"]:
            name = words[words.index("--node") + 1] if "--node" in words[:-1] else next(self._any)
            return self._pool.parent(name, NODE)
        return self._pool.parent("command", COMMAND)

    def _handle(self, launcher: socket.socket, *, ended: bool) -> None:
        """Handle the exit of a command, or a signal that its launcher forwarded."""
        number = b""
        if not ended:
            with suppress(ConnectionResetError):  # the launcher was killed with unread data
                number = launcher.recv(1)
        if number:
            os.kill(self._running[launcher].pid, number[0])  # `_end` has not reaped it, so the pid is still its own
        else:
            self._end(launcher)

    def _end(self, launcher: socket.socket) -> None:
        """Kill the launcher's command if it is still running, and send its exit status."""
        running = self._running.pop(launcher)
        with suppress(ProcessLookupError):
            os.kill(running.pid, signal.SIGKILL)
        status: int = running.parent.ask({"pid": running.pid, "options": 0})
        for one in (launcher, running.handle):
            self._ready.unregister(one)
        os.close(running.handle)
        with launcher, suppress(BrokenPipeError):
            launcher.send(status.to_bytes(4, "big", signed=True))


@contextmanager
def forked_cli(pool: ForkServerPool) -> Iterator[Path]:
    """Yield the path of the executable. Commands that are still running at exit are killed."""
    with tempfile.TemporaryDirectory(prefix="qaexchange-") as directory:
        program = Path(directory, "qaexchange")
        program.write_text(f"#!{sys.executable} -ISE\n{LAUNCHER.read_text()}")
        program.chmod(0o755)
        server = CliServer(pool, program.with_name("desk"))
        try:
            yield program
        finally:
            server.close()
