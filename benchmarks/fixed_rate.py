"""An open-loop load for any server: single requests at a fixed rate, through raw sockets.

Latency counts from the time that a request was due, so a stall of the server or of this client shows in every request
that it delays. Each response is matched with the oldest unanswered request of its connection.

Run `offer` in its own process (`benchmarks.wire_load.apart`).
"""

from __future__ import annotations

import select
import socket
from collections import deque
from contextlib import ExitStack
from dataclasses import dataclass, field
from time import perf_counter
from typing import Final

from benchmarks.contender import CONNECTIONS, Wire
from benchmarks.wire_load import ANSWER_S, RECEIVE_BYTES

WARM_UP_S: Final = 1.0


@dataclass(slots=True)
class Offered:
    """The results at one rate. Latencies are sorted, in seconds. Only `refused` includes the warm-up."""

    latencies_s: list[float]
    refused: int


@dataclass(slots=True)
class _Unanswered:
    """One connection's unanswered requests, and the part of a response that has arrived."""

    numbers: deque[int] = field(default_factory=deque)
    buffer: bytearray = field(default_factory=bytearray)


def offer(wire: Wire, per_second: int, seconds: float) -> Offered:
    """Send requests on each connection in turn, whether or not the earlier ones have been answered."""
    with ExitStack() as stack:
        socks = [stack.enter_context(wire.connect(number)) for number in range(CONNECTIONS)]
        return _offer(wire, socks, per_second, seconds)


def _offer(wire: Wire, socks: list[socket.socket], per_second: int, seconds: float) -> Offered:
    messages = [wire.messages(number) for number in range(len(socks))]
    unanswered = {sock: _Unanswered() for sock in socks}
    warm_up = round(WARM_UP_S * per_second)
    total = warm_up + max(1, round(seconds * per_second))
    latencies_s: list[float] = []
    refused: list[bytes] = []
    sent = answered = 0
    began = perf_counter()
    while answered < total:
        while sent < total and began + sent / per_second <= perf_counter():
            turn = sent % len(socks)
            socks[turn].sendall(next(messages[turn]))
            unanswered[socks[turn]].numbers.append(sent)
            sent += 1
        wait_s = max(0.0, began + sent / per_second - perf_counter()) if sent < total else ANSWER_S
        ready, _, _ = select.select(socks, [], [], wait_s)  # epoll would round the wait up to a millisecond
        assert ready or sent < total, f"{total - answered} answers did not come"
        for sock in ready:
            received = sock.recv(RECEIVE_BYTES)
            assert received, f"the server closed a connection after {answered} answers"
            elapsed_s = perf_counter() - began
            connection = unanswered[sock]
            connection.buffer += received
            for _ in range(wire.answers(connection.buffer, refused)):
                number = connection.numbers.popleft()
                answered += 1
                if number >= warm_up:
                    latencies_s.append(elapsed_s - number / per_second)
    return Offered(sorted(latencies_s), len(refused))
