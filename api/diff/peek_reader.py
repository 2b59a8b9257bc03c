"""Reads `peek_message` frames for all DIFF connections in one task, avoiding a wake-up per client.

Clients send a `peek_message` after every update and rarely anything else. Waking a task for each one costs several
times as much as the reply. Any other data is handed to the connection's own task, as on other sockets.
Without epoll, which only Linux has, that task reads everything.
"""

from __future__ import annotations

import os
import select
import ssl
import sys
import time
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final

import trio
from websockets.frames import apply_mask  # type: ignore[attr-defined]

from api.access.tls import ClientStream, receive_in_turn
from qaexchange.tls_stream import TlsStream

BATCH_SIZE: Final = 100  # clients read before yielding to the event loop
MASK_BYTES: Final = 4
_READABLE: Final = select.EPOLLIN if sys.platform == "linux" else 0
# The spellings that known clients use. Other spellings still work, through the connection's own task.
PEEKS: Final = frozenset((b'{"aid":"peek_message"}', b'{"aid": "peek_message"}'))
# Frame length by the first two header bytes (RFC 6455, 5.2): a final, masked text frame and its payload length.
HEADS: Final = {bytes((0x81, 0x80 | len(peek))): 2 + MASK_BYTES + len(peek) for peek in PEEKS}


class IdleClient:
    """A DIFF connection that is waiting for its client's next message. The callback `peeked` runs for each
    `peek_message` (a request for the next update) that arrives.
    """

    __slots__ = ("came", "peeked", "read", "task")

    def __init__(self, read: Callable[[], bytes], peeked: Callable[[], None]) -> None:
        self.read = read  # raises OSError
        self.peeked = peeked
        self.task = trio.lowlevel.current_task()
        self.came: bytes | OSError | None = None  # other data or an error; None means the task must read for itself


class PeekReader:
    """Reads from all idle DIFF connections in a single task, `run`, and handles their requests for updates without
    waking each connection's own task. It reports the CPU seconds that it uses to the callback `spent`.
    """

    def __init__(self, turn: Callable[[], Awaitable[None]], spent: Callable[[float], None]) -> None:
        self._turn = turn
        self._spent = spent
        self._epoll: Any = select.epoll() if sys.platform == "linux" else None
        self._waiting: dict[int, IdleClient] = {}  # by file descriptor

    async def read(
        self, peeked: Callable[[], None], stream: ClientStream, max_bytes: int, turn: Callable[[], Awaitable[None]]
    ) -> bytes:
        """Wait for data from an idle DIFF client, and return the first data that is not just a request for the next
        update (`peek_message`).

        `peeked` is called for each `peek_message` in the meantime.
        """
        number = stream.socket.fileno()
        if number < 0:
            raise trio.ClosedResourceError
        if self._epoll is None:
            came = None
        elif not isinstance(stream, TlsStream):
            came = await self._wait(number, IdleClient(partial(os.read, number, max_bytes), peeked))
        elif not stream.socket.pending():  # epoll does not report data that TLS has already buffered
            came = await self._wait(number, IdleClient(partial(stream.receive_now, max_bytes), peeked))
        else:
            came = None
        if isinstance(came, OSError):
            raise trio.BrokenResourceError(str(came)) from came
        return came if came is not None else await receive_in_turn(stream, max_bytes, turn)

    async def _wait(self, number: int, waiting: IdleClient) -> bytes | OSError | None:
        self._epoll.register(number, _READABLE)
        self._waiting[number] = waiting

        def abort(_raise_cancel: object) -> trio.lowlevel.Abort:
            self._forget(number)
            return trio.lowlevel.Abort.SUCCEEDED

        await trio.lowlevel.wait_task_rescheduled(abort)
        return waiting.came

    async def run(self) -> None:
        """Read incoming data from all idle DIFF connections, until cancelled."""
        if self._epoll is None:
            await trio.sleep_forever()
        while True:
            await trio.lowlevel.wait_readable(self._epoll)
            await self._turn()
            began = time.thread_time()
            for number, _ in self._epoll.poll(0, BATCH_SIZE):
                self._read_ready(number)
            self._spent(time.thread_time() - began)

    def _read_ready(self, number: int) -> None:
        waiting = self._waiting.get(number)
        if waiting is None:  # the wait was cancelled earlier in this iteration
            return
        try:
            data = waiting.read()
            if is_peek(data):
                waiting.peeked()
                return
            waiting.came = data
        except BlockingIOError, ssl.SSLWantReadError:
            return
        except ssl.SSLWantWriteError:
            pass
        except OSError as error:
            waiting.came = error
        self._forget(number)
        trio.lowlevel.reschedule(waiting.task)

    def _forget(self, number: int) -> None:
        """Remove a socket from the epoll set. This must be done before closing it, because epoll keeps watching a
        socket that a forked child process still holds.
        """
        del self._waiting[number]
        self._epoll.unregister(number)


def is_peek(data: bytes) -> bool:
    """Return True if `data` is exactly one `peek_message` frame."""
    return HEADS.get(data[:2]) == len(data) and apply_mask(data[2 + MASK_BYTES :], data[2 : 2 + MASK_BYTES]) in PEEKS
