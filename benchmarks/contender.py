"""A common load for any server: concurrent requests, then sequential ones compared with the hardware minimum.

Run `load` in its own process (`benchmarks.wire_load.apart`).
"""

from __future__ import annotations

import os
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import cycle
from pathlib import Path
from typing import Final, Protocol

from benchmarks.environment import cpu_seconds
from benchmarks.wire_load import ANSWER_S, RECEIVE_BYTES, drive

CONNECTIONS: Final = 16
UNANSWERED: Final = 3  # in flight per connection; the total stays below our leader's admission window
WARM_UP_S: Final = 0.5


class Wire(Protocol):
    """A contender's wire protocol. It must be picklable."""

    def connect(self, number: int) -> socket.socket: ...

    def messages(self, number: int) -> Iterator[bytes]:
        """Yield requests endlessly."""
        ...

    def answers(self, buffer: bytearray, refused: list[bytes]) -> int: ...


@dataclass(slots=True)
class Many:
    """Results for `CONNECTIONS` concurrent connections. Latencies are sorted, in seconds."""

    per_second: float
    latencies_s: list[float]
    cpu_s: float  # per request, over all of the contender's processes
    refused: int


@dataclass(slots=True)
class Lone:
    """Results for sequential requests, interleaved with appends and round trips so that noise affects all three."""

    requests_s: list[float] = field(default_factory=list)
    syncs_s: list[float] = field(default_factory=list)
    trips_s: list[float] = field(default_factory=list)
    refused: int = 0

    @property
    def least_s(self) -> list[float]:
        """Return the sorted times of one synced append plus one round trip."""
        return sorted(map(sum, zip(self.syncs_s, self.trips_s, strict=True)))


def load(wire: Wire, pids: Sequence[int], folder: Path, seconds: float) -> tuple[Many, Lone]:
    """Run both loads. `pids` are the contender's processes, and `folder` is on the disk that it syncs."""
    return many_at_a_time(wire, pids, seconds), one_at_a_time(wire, folder, seconds)


def many_at_a_time(wire: Wire, pids: Sequence[int], seconds: float, in_flight: int = UNANSWERED) -> Many:
    socks = [wire.connect(number) for number in range(CONNECTIONS)]
    messages = [wire.messages(number) for number in range(CONNECTIONS)]
    drive(socks, messages, wire.answers, WARM_UP_S, in_flight)
    before = sum(map(cpu_seconds, pids))
    seen = drive(socks, messages, wire.answers, seconds, in_flight)
    used = sum(map(cpu_seconds, pids)) - before
    for sock in socks:
        sock.close()
    good = seen.answers - len(seen.refused)
    return Many(good / seen.seconds, sorted(seen.latencies_s), used / seen.answers, len(seen.refused))


def one_at_a_time(wire: Wire, folder: Path, seconds: float) -> Lone:
    lone, refused = Lone(), list[bytes]()
    two = [
        (wire.connect(number), iter(wire.messages(number)), bytearray()) for number in range(2)
    ]  # one buys, one sells
    turns = cycle(two)
    clock, path = time.perf_counter, folder / "appended"
    until = clock() + WARM_UP_S + seconds
    counted = until - seconds
    with _echo() as echo, path.open("ab", buffering=0) as file:
        while clock() < until or not lone.requests_s:  # one slow request can outlast a short run
            sock, messages, buffer = next(turns)
            message = next(messages)
            began = clock()
            sock.sendall(message)
            while not wire.answers(buffer, refused):
                received = sock.recv(RECEIVE_BYTES)
                assert received, f"the server closed the connection after {len(lone.requests_s)} answers"
                buffer += received
            answered = clock()
            file.write(message)
            os.fdatasync(file.fileno())
            synced = clock()
            echo.sendall(message)
            left = len(message)
            while left:
                left -= len(echo.recv(left))
            if began >= counted:
                lone.requests_s.append(answered - began)
                lone.syncs_s.append(synced - answered)
                lone.trips_s.append(clock() - synced)
    path.unlink()
    lone.refused = len(refused)
    return lone


_ECHO: Final = """
import socket, sys
peer, _ = socket.socket(fileno=int(sys.argv[1])).accept()
peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
while data := peer.recv(65536):
    peer.sendall(data)
"""


@contextmanager
def _echo() -> Iterator[socket.socket]:
    """Yield a connection to an echo process, which exits when the connection closes."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        number = listener.fileno()
        command = [sys.executable, "-I", "-S", "-c", _ECHO, str(number)]
        process = subprocess.Popen(command, pass_fds=[number])
        address = listener.getsockname()
        try:
            with socket.create_connection(address, timeout=ANSWER_S) as sock:
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                yield sock
        finally:
            process.kill()
            process.wait()
