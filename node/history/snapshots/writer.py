"""Writes a snapshot without pausing the node: a forked child serializes the state as of the fork.

**Why fork.** A snapshot must reflect one log index, and encoding it takes as long as several hundred thousand commands.
Pausing would stop the node for that long. Copying the state would take about as long and double the memory. A second
machine replaying the log would permanently double the work. `fork` only copies page tables, and the kernel then copies
pages on write.

**Cost.** The fork pauses the node for a time proportional to its memory. While the
child runs, commands use slightly more CPU for page copies. The child ends up with its own copy of most of the state,
because reading objects updates their reference counts. `gc.freeze` before the fork would not help, because the node's
collector (`node.host.runtime.gc`) already leaves old objects alone.

**Checks.** After writing, the child checks the state's invariants, which would take too long in the node. If one is
broken, it also makes sure that the state loads. Otherwise the snapshot fails, so the node keeps its log.

**Rules for the child.** Only the forking thread exists in it, so it must not touch anything that another thread may
have locked: no trio, logging, imports or buffered files. It immediately closes all descriptors but the two that it
writes to; otherwise it would keep the parent's sockets open and its file locks held after the parent's death. It exits
with `os._exit`, so that no buffer is flushed twice and no exit handler runs. It disables garbage collection, which
would write to every object. It runs at a lower priority, is the first target of the OOM killer, and a kernel timer ends
it even if the parent is gone.
"""

from __future__ import annotations

import contextlib
import gc
import math
import os
import signal
import socket
import warnings
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Final, NoReturn

import msgspec
import trio

from node.exchange import invariants
from node.exchange.machine import Machine
from node.exchange.snapshots import snapshot
from node.exchange.snapshots.snapshot import Summary
from node.host.native import fallback

NICENESS: Final = (
    5  # any lower priority would starve the child on busy cores, while the other nodes wait for their turn
)
REASON_MAX: Final = 2_000  # characters
MESSAGE_BYTES_MAX: Final = 16_384

# The child reports the bytes written so far, None when it starts its checks, the broken invariant (in a tuple), and
# finally the summary or an error message.
_Report = int | None | tuple[str] | str | Summary
_encode: Final = msgspec.msgpack.Encoder().encode
_decoder: Final[msgspec.msgpack.Decoder[_Report]] = msgspec.msgpack.Decoder(_Report)


class SnapshotFailed(Exception):
    """The snapshot could not be written. The caller must discard the file."""


class Snapshotter:
    """Writes snapshots of the exchange's state from a forked child process, one at a time.

    The child is killed if it writes nothing for `stall_s` seconds, or runs for longer than `total_s` seconds.
    `checked` is called with the invariant that each snapshot's state breaks, or with an empty string.
    """

    def __init__(self, *, stall_s: float, total_s: float, checked: Callable[[str], None] = lambda _: None) -> None:
        self._checked = checked
        self._stall_s = stall_s
        self._total_s = total_s
        self.pid: int | None = None  # the running child
        self.cpu_s = 0.0  # CPU time of the last child

    async def write(self, machine: Machine, fd: int, before: Callable[[], Iterable[bytes]] = tuple) -> Summary:
        """Write the machine's current state to a blocking descriptor. The machine may keep applying entries meanwhile.

        `before` is called in the child and returns the bytes that precede the machine's data. The caller syncs and
        closes the file. On return the snapshot is complete, with the index and digest that the machine had at the time
        of the call.

        Raises SnapshotFailed if a snapshot is already being written, or the child failed, died, stalled or timed out.
        """
        if self.pid is not None:
            raise SnapshotFailed(f"cannot start a snapshot: process {self.pid} is writing one already")
        index, digest = machine.index, machine.digest()
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with trio.socket.from_stdlib_socket(ours) as reports:
            try:
                pid = self.pid = self._fork(machine, fd, theirs, before)
            finally:
                theirs.close()
            message: Summary | str | None = None
            try:
                message = await self._follow(reports)
            finally:
                with trio.CancelScope(shield=True):
                    status, self.cpu_s = await _reap(pid)
                self.pid = None
        if isinstance(message, str):
            raise SnapshotFailed(message)
        if message is None:
            raise SnapshotFailed(f"process {pid} {_how_it_ended(status)} before the snapshot was complete")
        if (message.index, message.digest) != (index, digest):
            raise SnapshotFailed(
                f"the snapshot has index {message.index}, digest {message.digest.hex()}; expected index {index}"
            )
        return message

    def _fork(self, machine: Machine, fd: int, report: socket.socket, before: Callable[[], Iterable[bytes]]) -> int:
        """Fork the child and return its pid. Signals are blocked until the child has reset the parent's handlers."""
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        try:
            # Under PYTHONWARNINGS=error, this warning would fail every snapshot.
            warnings.filterwarnings("ignore", "This process .* is multi-threaded", DeprecationWarning, __name__)
            pid = os.fork()
            if pid == 0:
                _child(machine, before, fd, report.fileno(), mask, self._total_s)
            return pid
        except OSError as error:
            raise SnapshotFailed(f"cannot fork: {error}") from error
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    async def _follow(self, reports: trio.socket.SocketType) -> Summary | str | None:
        """Wait for the child process that writes the snapshot. Return the snapshot's summary, an error message, or None
        if the child exited without reporting.
        """
        written, stall_s = 0, self._stall_s
        with trio.move_on_after(self._total_s):
            while True:
                with trio.move_on_after(stall_s) as patience:
                    data = await reports.recv(MESSAGE_BYTES_MAX)
                if patience.cancelled_caught:
                    return f"nothing was written for {self._stall_s:g} s, after {written} bytes"
                if not data:
                    return None
                message = _decoder.decode(data)
                if isinstance(message, int):
                    written = message
                elif message is None:
                    stall_s = math.inf  # the checks write nothing
                elif isinstance(message, tuple):
                    self._checked(*message)
                else:
                    return message
        return f"writing the snapshot took longer than {self._total_s:g} s; {written} bytes were written"


async def _reap(pid: int) -> tuple[int, float]:
    """Kill and reap a child. Return its wait status and CPU time."""
    os.kill(pid, signal.SIGKILL)  # not reaped yet, so the pid cannot have been reused
    _, status, used = await trio.to_thread.run_sync(os.wait4, pid, 0)
    return status, used.ru_utime + used.ru_stime


def _how_it_ended(status: int) -> str:
    code = os.waitstatus_to_exitcode(status)
    return f"ended with status {code}" if code >= 0 else f"was killed by {signal.Signals(-code).name}"


def _child(
    machine: Machine,
    before: Callable[[], Iterable[bytes]],
    fd: int,
    report: int,
    mask: Iterable[int],
    total_s: float,
) -> NoReturn:
    """Write the snapshot in the forked child process, report the result to the parent, and exit."""
    status = 1
    try:
        gc.disable()
        _detach(fd, report, mask, total_s)
        for _ in _written(before(), fd, report):
            pass
        summary = snapshot.verify(_written(machine.snapshot(), fd, report))
        os.write(report, _encode(None))
        broken = invariants.violation(machine)
        os.write(report, _encode((broken,)))
        if broken:
            Machine.restore(machine.snapshot())
        os.write(report, _encode(summary))
        status = 0
    except BaseException as error:
        with contextlib.suppress(BaseException):
            fallback.report(error, fatal=True)
            os.write(report, _encode(f"{type(error).__name__}: {error}"[:REASON_MAX]))
    finally:
        os._exit(status)


def _detach(fd: int, report: int, mask: Iterable[int], total_s: float) -> None:
    """Isolate the forked snapshot process from the node: reset its signal handlers before unblocking signals, then
    close the file descriptors that it does not need.
    """
    signal.set_wakeup_fd(-1)
    for number in signal.valid_signals():
        if callable(signal.getsignal(number)):
            signal.signal(number, signal.SIG_DFL)
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    signal.setitimer(signal.ITIMER_REAL, total_s)
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    # List the open descriptors instead of closing a range up to the limit, which can be a billion in containers.
    for one in list(Path("/proc/self/fd").iterdir()):
        descriptor = int(one.name)
        if descriptor not in (fd, report):
            with contextlib.suppress(OSError):  # the listing's own descriptor is already closed
                os.close(descriptor)
    os.nice(NICENESS)
    with contextlib.suppress(OSError):  # unsupported or not permitted: keep the node's OOM score
        Path("/proc/self/oom_score_adj").write_text("1000")


def _written(chunks: Iterable[bytes], fd: int, report: int) -> Iterator[bytes]:
    """Write each chunk to the file, report the progress to the parent process, and yield the chunk.

    If the parent has exited, the report fails, which ends this child process.
    """
    total = 0
    for chunk in chunks:
        rest = memoryview(chunk)
        while rest:
            rest = rest[os.write(fd, rest) :]
        total += len(chunk)
        os.write(report, _encode(total))
        yield chunk
