"""Converts applied Raft log entries to rows of the history tables, either on the order matching thread or in a worker
process (`node.history.worker`).

Both produce identical bytes behind one interface. The worker decodes every event a second time, so it is used only on
request (`uses_worker`). It saves the matching thread little for rows that are stored in blocks.
"""

from __future__ import annotations

import logging
import select
import signal
import socket
import subprocess
import sys
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final, Protocol

import msgspec
import trio

from node.exchange.codec import encode_applied
from node.exchange.events import Event
from node.exchange.machine import Machine
from node.history.rows import Recorder, RecorderState, Stored
from node.history.worker import HEAD, LENGTH, RECEIVE_BYTES, Begin, RowBatch, decode_row_batch
from node.market.bars import Bars
from node.market.candles import Candles
from node.market.quotes import Quote

if TYPE_CHECKING:
    from node.config.loader import ClusterConfig

CATCH_UP_S: Final = 0.002
EXIT_TIMEOUT_S: Final = 2.0  # time for the worker to exit before it is killed
RESPONSE_TIMEOUT_S: Final = 10.0  # time to wait for an outstanding response
TIMEOUTS_MAX: Final = 3  # consecutive timeouts before the worker is killed; a paused machine causes only one

PendingEntry = tuple[
    int, int, Sequence[bytes], Sequence[Sequence[Event]], list[Quote]
]  # index, time, commands, events, quotes

log = logging.getLogger(__name__)

_encode: Final = msgspec.msgpack.Encoder().encode


class HistoryWorkerKilled(Exception):
    """The history worker was killed. Its in-memory state must be rebuilt from the log."""


class RowBuilder(Protocol):
    """The interface for converting applied Raft log entries to rows of the history tables."""

    @property
    def trading_day(self) -> int:
        """The trading day of the last Raft log entry that was used to update the open K-line bars."""

    def open(self, written: int) -> None:
        """Prepare to build history rows. Blocks. Rows up to log index `written` are already stored and are skipped."""

    def begin(self, machine: Machine) -> None:
        """Start building history rows after the state machine's last applied log entry. Call this before `note`."""

    def note(self, note: PendingEntry) -> None:
        """Queue an applied log entry for conversion to history rows. Must be fast, because client responses wait for
        it.
        """

    def work(self, until: Callable[[], bool]) -> bool:
        """Convert queued log entries to history rows until none are left or `until()` is true.

        Return True if none are left, in which case the unfinished K-line bars are up to date.
        """

    def made(self) -> RowBatch | None:
        """Return the history rows built since the last call, or None if there are none."""

    def wait(self) -> RowBatch | None:
        """Block until newly built history rows are available, and return them. Return None if no more will come."""

    async def run(self, ready: Callable[[], None]) -> None:
        """Call `ready` whenever the worker process delivers history rows.

        Raises HistoryWorkerKilled in an exception group.
        """

    def close(self) -> None:
        """Stop building history rows and release all resources. Blocks. Safe to call more than once."""


class InlineRowBuilder:
    """Builds history rows on the calling thread, without a worker process."""

    def __init__(self, candles: Candles) -> None:
        self._recorder = Recorder(candles)
        self._candles = candles
        candles.catch_up = self._catch_up
        self._notes: deque[PendingEntry] = deque()
        self._rows: list[Stored] = []
        self._commands = 0
        self._written = 0
        self._reported_index = 0  # the last entry returned by `made`

    @property
    def trading_day(self) -> int:
        return self._recorder.trading_day

    def open(self, written: int) -> None:
        self._written = written

    def begin(self, machine: Machine) -> None:
        self._recorder.begin(machine)
        self._reported_index = machine.index

    def note(self, note: PendingEntry) -> None:
        self._notes.append(note)
        self._candles.is_behind = True

    def work(self, until: Callable[[], bool]) -> bool:
        notes, observe, written = self._notes, self._recorder.observe, self._written
        while notes:
            index, time_ns, commands, results, quotes = notes.popleft()
            self._rows += observe(index, time_ns, commands, results, quotes, writing=index > written)
            self._commands += len(commands)
            if until():
                break
        self._candles.is_behind = bool(notes)
        return not notes

    def _catch_up(self) -> None:
        """Process queued entries to update the unfinished K-line bars before they are read.

        This stops after `CATCH_UP_S` seconds, so the bars may lag if there is a backlog.
        """
        if self._notes:
            end = time.perf_counter() + CATCH_UP_S
            self.work(lambda: time.perf_counter() >= end)

    def made(self) -> RowBatch | None:
        if self._recorder.index == self._reported_index:
            return None
        made = RowBatch(self._recorder.index, self._commands, self._rows)
        self._rows, self._commands, self._reported_index = [], 0, made.index
        return made

    def wait(self) -> RowBatch | None:
        return self.made()

    async def run(self, ready: Callable[[], None]) -> None:
        pass

    def close(self) -> None:
        pass


class WorkerRowBuilder:
    """A builder of history rows that uses a worker process, started by `open` and stopped by `close`.

    The node's own process only tracks the unfinished K-line bars.
    """

    def __init__(self, candles: Candles, command: Sequence[str]) -> None:
        """Create the builder. `command` starts the worker process; the descriptor of the worker's socket is appended to
        it.
        """
        self._candles = candles
        self._bars = Bars(candles)
        self._command = command
        self._process: subprocess.Popen[bytes] | None = None
        self._end: socket.socket | None = None
        self._written = 0
        self._begin = b""  # the encoded `Begin`, until it is sent
        self._unsent = bytearray()
        self._received = bytearray()
        self._full = trio.Event()  # set while the socket's send buffer is full
        self._ended = False
        self._noted = self._answered = 0  # the last entry queued, and the last entry whose rows were received
        self._timeouts = 0

    @property
    def trading_day(self) -> int:
        return self._bars.trading_day

    @property
    def pid(self) -> int:
        assert self._process is not None, "the history worker is not running"
        return self._process.pid

    def open(self, written: int) -> None:
        self._end, there = socket.socketpair()
        with there:
            self._process = subprocess.Popen(  # noqa: S603 (our own interpreter and module)
                [*self._command, str(there.fileno())], stdin=subprocess.DEVNULL, pass_fds=(there.fileno(),)
            )
        self._end.setblocking(False)
        self._written = written
        self._begin = _encode(Begin(written))

    def close(self) -> None:
        if self._end is not None and self._process is not None:
            self._end.close()
            self._end = None
            with suppress(subprocess.TimeoutExpired):
                self._process.wait(EXIT_TIMEOUT_S)
            self._process.kill()
            self._process.wait()

    def begin(self, machine: Machine) -> None:
        memory = RecorderState.of(machine)
        self._bars.begin(memory.market)
        self._begin = _encode(Begin(self._written, memory, self._candles.held(), self._candles.opened_ns))
        self._noted = self._answered = machine.index

    def note(self, note: PendingEntry) -> None:
        index, time_ns, commands, results, quotes = note
        if self._begin:
            self._queue_frame(self._begin, b"")
            self._begin = b""
        self._noted = index
        self._bars.observe(time_ns, commands, results)  # now, while the events are still in the CPU cache
        if not self._ended:  # otherwise the worker is gone and the node is about to restart
            self._queue_frame(encode_applied(index, time_ns, commands, results), _encode(quotes))

    def _queue_frame(self, first: bytes, second: bytes) -> None:
        self._unsent += HEAD.pack(len(first), len(second))
        self._unsent += first
        self._unsent += second

    def work(self, until: Callable[[], bool]) -> bool:
        self._send()
        return True

    def made(self) -> RowBatch | None:
        return self._receive()

    def wait(self) -> RowBatch | None:
        while not self._ended:
            self._send()
            if (made := self._receive()) is not None:
                return made
            poll = select.poll()
            poll.register(self._socket, select.POLLIN | (select.POLLOUT if self._unsent else 0))
            if not poll.poll(RESPONSE_TIMEOUT_S * 1_000):
                self._on_timeout()
        return None

    @property
    def _socket(self) -> socket.socket:
        assert self._end is not None, "the history worker is not running"
        return self._end

    def _send(self) -> None:
        """Send as much buffered data to the worker process as the socket accepts without blocking."""
        unsent = self._unsent
        try:
            while unsent:
                del unsent[: self._socket.send(unsent)]
        except BlockingIOError:
            self._full.set()
        except OSError:
            self._ended = True

    def _receive(self) -> RowBatch | None:
        """Return all history rows received from the worker process so far as one batch, or None if there are none."""
        received, rows = self._received, list[Stored]()
        try:
            data = self._socket.recv(RECEIVE_BYTES)
            self._ended = self._ended or not data
            received += data
        except BlockingIOError:
            return None
        except OSError:
            self._ended = True
        index = commands = position = 0
        while len(received) - position >= LENGTH.size:
            start = position + LENGTH.size
            end = start + LENGTH.unpack_from(received, position)[0]
            if end > len(received):
                break
            made = decode_row_batch(memoryview(received)[start:end])
            index, commands, position = made.index, commands + made.commands, end
            rows += made.rows
        if not position:
            return None
        del received[:position]
        self._answered, self._timeouts = index, 0
        return RowBatch(index, commands, rows)

    def _on_timeout(self) -> None:
        assert self._process is not None, "the history worker is not running"
        self._timeouts += 1
        if self._timeouts >= TIMEOUTS_MAX:
            log.error("the history worker is not responding; killing it")
            self._process.kill()

    async def run(self, ready: Callable[[], None]) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._write)
            while not self._ended:
                due = self._noted
                with trio.move_on_after(RESPONSE_TIMEOUT_S) as waited:
                    await trio.lowlevel.wait_readable(self._socket)
                ready()
                if waited.cancelled_caught and self._answered < due:
                    self._on_timeout()
            process = self._process
            assert process is not None
            status = await trio.to_thread.run_sync(process.wait)
            if status >= 0:  # the worker has logged the cause
                raise RuntimeError(f"the history worker failed with exit status {status}")
            raise HistoryWorkerKilled(f"the history worker was killed by {signal.Signals(-status).name}")

    async def _write(self) -> None:
        while True:
            await self._full.wait()
            await trio.lowlevel.wait_writable(self._socket)
            self._full = trio.Event()
            self._send()


def uses_worker(config: ClusterConfig, name: str, available: int | None = None) -> bool:
    """Return whether node `name` builds its history rows in a worker process.

    The setting `auto` means no worker, however many cores are `available`: `benchmarks.workers` shows no gain.
    """
    return config.history.workers == 1


def create_row_builder(config: ClusterConfig, name: str, candles: Candles) -> RowBuilder:
    """Create the history row builder for node `name`: in-process or with a worker process, as configured."""
    if not uses_worker(config, name):
        return InlineRowBuilder(candles)
    return WorkerRowBuilder(
        candles, [sys.executable, "-P", "-m", "node.history.worker", name, config.log_level, config.log_format]
    )
