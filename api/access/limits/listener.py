"""Accepts connections no faster than the node can open them, and the newest first.

In the kernel's order, a rush of clients would lock everybody out: once the queue is longer than their patience, the
node would only shake hands with clients that are about to give up. Each turn starts with the oldest connection, so that
a patient client is served too.
"""

from __future__ import annotations

import errno
import logging
import socket
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import trio

from api.access.limits import files
from api.access.limits.pacing import PACED_MAX, has_backlog, pace
from consensus.network.system import is_abandoned

log = logging.getLogger(__name__)

WAITING_MAX: Final = 16_384  # beyond this, the oldest connection is closed
TAKEN_MAX: Final = 512  # from the kernel in one pass
# A node that takes this long for one step of its opening connections begins fewer, or all would time out together.
SLOW_TURN_S: Final = 0.5
SLOW_TURN_MAX: Final = 4
_EXHAUSTED: Final = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)
_EXHAUSTED_PAUSE_S: Final = 0.1
_REMINDER_S: Final = 60.0

# Every descriptor that a connection has had, for injected faults. The system reuses them, so the set stays small.
DESCRIPTORS: Final[set[int]] = set()


class PacedListener(trio.abc.Listener[trio.SocketStream]):
    """Hands out `PACED_MAX` connections in each turn that `pace` gives it. trio's one per pass is too few."""

    def __init__(self, listener: trio.SocketListener, on_rush: Callable[[], None] = lambda: None) -> None:
        """Wrap a listener. `on_rush` is called in each turn in which the node is too busy for its new connections."""
        self._listener = listener
        self._on_rush = on_rush
        self._waiting: deque[socket.socket] = deque()  # oldest first
        self._left_in_turn = 0
        self._remind_at = float("-inf")

    async def accept(self) -> trio.SocketStream:
        waiting = self._waiting
        if waiting and self._left_in_turn:
            self._left_in_turn -= 1
            self._drop_abandoned(-1)
            return _noted(_stream(waiting.pop()))
        asked_at = trio.current_time()
        await pace()
        is_slow = trio.current_time() - asked_at > SLOW_TURN_S
        self._drop_abandoned(0)
        oldest = _stream(waiting.popleft()) if waiting else await self._accept_when_possible()
        self._take_from_kernel()
        self._left_in_turn = (SLOW_TURN_MAX if is_slow or has_backlog() else PACED_MAX) - 1
        if has_backlog() or (is_slow and len(waiting) > self._left_in_turn):
            self._on_rush()
        return _noted(oldest)

    async def _accept_when_possible(self) -> trio.SocketStream:
        """Wait for a connection and a free file. trio would log a traceback for every attempt."""
        while True:
            try:
                return await self._listener.accept()
            except OSError as error:
                if error.errno not in _EXHAUSTED:
                    raise
                if trio.current_time() >= self._remind_at:
                    self._remind_at = trio.current_time() + _REMINDER_S
                    log.error("cannot accept connections from clients: %s; raise `ulimit -n`", error.strerror)  # noqa: TRY400
            await trio.sleep(_EXHAUSTED_PAUSE_S)

    def _take_from_kernel(self) -> None:
        """Move connections to the waiting list, while the open-file limit allows two files for each."""
        listening, allowed = self._listener.socket, files.connections_allowed()
        # `accept` reports any error that lasts.
        with suppress(OSError), socket.fromfd(listening.fileno(), listening.family, listening.type) as plain:
            plain.setblocking(False)
            newest = plain
            for _ in range(TAKEN_MAX):
                if newest.fileno() + len(self._waiting) >= allowed:
                    return
                self._waiting.append(newest := plain.accept()[0])
                if len(self._waiting) > WAITING_MAX:
                    self._waiting.popleft().close()

    def _drop_abandoned(self, end: int) -> None:
        """During a rush, close the connections at one end of the list whose clients have closed theirs."""
        waiting = self._waiting
        for _ in range(min(TAKEN_MAX, len(waiting) - PACED_MAX)):
            if not is_abandoned(waiting[end].fileno()):
                return
            waiting[end].close()
            del waiting[end]

    async def aclose(self) -> None:
        while self._waiting:
            self._waiting.pop().close()
        await self._listener.aclose()


def _noted(stream: trio.SocketStream) -> trio.SocketStream:
    DESCRIPTORS.add(stream.socket.fileno())
    return stream


def _stream(accepted: socket.socket) -> trio.SocketStream:
    return trio.SocketStream(trio.socket.from_stdlib_socket(accepted))
