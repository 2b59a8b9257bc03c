"""A child process that encodes SSTables, so that flushes and compactions do not hold the node's GIL.

The child reads the input tables and streams the bytes of the new ones to its parent. Only the parent creates, writes
and syncs files, so a child that outlives it cannot touch the directory, and exits when it finds the socket closed.

    parent → child   a job; after each `NewTable`, the table's number
    child → parent   for each table: `NewTable`, its bytes in pieces, `TableDone`; then `JobDone`

Each message is MessagePack after its length.
"""

from __future__ import annotations

import gc
import os
import signal
import socket
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from operator import itemgetter
from pathlib import Path
from typing import Final

import msgspec

from storage.engine import compaction
from storage.engine.manifest import State
from storage.engine.options import Options
from storage.engine.sstable import Pace, TableInfo, TableWriter, table_path
from storage.engine.tables import Tables
from storage.files import AppendFile
from storage.release import RELEASE

AVAILABLE: Final = sys.platform == "linux"  # elsewhere, the node encodes its tables itself
IDLE_S: Final = 30.0  # an unused child exits after this long
SILENCE_S: Final = 60.0  # a child that sends nothing for this long is killed
POLL_S: Final = 0.05  # the waiting parent calls its throttling callback at least this often
_LENGTH: Final = struct.Struct("<I")


class WorkerFailed(Exception):
    """The worker process did not finish a flush or compaction. Rerun the job in this process: it either succeeds or
    raises the real cause.
    """


class Flush(msgspec.Struct, tag=True):
    """A job that writes the unsorted rows of a memtable to one table of level 0."""

    options: Options
    keys: list[bytes]
    values: list[bytes | None]
    min_index: int
    max_index: int


class Compact(msgspec.Struct, tag=True):
    options: Options
    task: compaction.Task
    state: State


class NewTable(msgspec.Struct, tag=True):
    pass


class TableDone(msgspec.Struct, tag=True):
    info: TableInfo


class JobDone(msgspec.Struct, tag=True):
    pass


_decode_request: Final = msgspec.msgpack.Decoder(Flush | Compact | int).decode
_decode_response: Final = msgspec.msgpack.Decoder(NewTable | bytes | TableDone | JobDone).decode


def _send(sock: socket.socket, message: object) -> None:
    data = msgspec.msgpack.encode(message)
    sock.sendall(_LENGTH.pack(len(data)))
    sock.sendall(data)


class TableWorker:
    """The node's handle to the child process that encodes SSTables. The child starts with the first job, and runs one
    job at a time.
    """

    def __init__(self, directory: Path, niceness: int) -> None:
        self._directory = directory
        self._niceness = niceness
        self._lock = threading.Lock()
        self._process: subprocess.Popen[bytes] | None = None
        self._socket: socket.socket
        self._used_at = 0.0

    @property
    def pid(self) -> int | None:
        return None if self._process is None else self._process.pid

    def run(self, job: Flush | Compact, new_number: Callable[[], int], pace: Pace) -> list[TableInfo]:
        """Run a flush or compaction in the child process, and write and sync the resulting SSTables, but not their
        directory. Blocks.

        Raises WorkerFailed, WriteFailed or whatever `pace` raises. The caller must then delete the tables whose numbers
        it gave out.
        """
        with self._lock:
            try:
                return self._run(job, new_number, pace)
            except BaseException:
                self._stop()
                raise
            finally:
                self._used_at = time.monotonic()

    def stop_if_idle(self, idle_s: float = IDLE_S) -> None:
        """Stop the child process that encodes SSTables if it has been idle for `idle_s` seconds, to free its memory."""
        if self._process is not None and self._lock.acquire(blocking=False):
            try:
                if time.monotonic() - self._used_at >= idle_s:
                    self._stop()
            finally:
                self._lock.release()

    def _run(self, job: Flush | Compact, new_number: Callable[[], int], pace: Pace) -> list[TableInfo]:
        self._request(job)
        outputs: list[TableInfo] = []
        while isinstance(self._response(pace), NewTable):
            number = new_number()
            file = AppendFile(table_path(self._directory, number), create=True)
            try:
                self._request(number)
                while isinstance(response := self._response(pace), bytes):
                    file.write(response)
                    pace(len(response))
                assert isinstance(response, TableDone) and response.info.size == file.size, response
                file.datasync()
            finally:
                file.close()
            outputs.append(response.info)
        return outputs

    def _request(self, message: Flush | Compact | int) -> None:
        try:
            if self._process is None:
                self._start()
            self._socket.settimeout(SILENCE_S)
            _send(self._socket, message)
            self._socket.settimeout(POLL_S)
        except OSError as error:
            raise WorkerFailed(f"the job could not be sent to the worker process: {error}") from error

    def _response(self, pace: Pace) -> object:
        (length,) = _LENGTH.unpack(self._read(_LENGTH.size, pace))
        return _decode_response(self._read(length, pace))

    def _read(self, count: int, pace: Pace) -> bytearray:
        data = bytearray(count)
        rest, polls = memoryview(data), 0
        while rest:
            try:
                received = self._socket.recv_into(rest)
            except TimeoutError:
                polls += 1  # counted, not timed, so that a pause of the whole machine is not blamed on the child
                if polls * POLL_S > SILENCE_S:
                    raise WorkerFailed(f"the worker process sent nothing for {SILENCE_S:g} s") from None
                pace(0)
                continue
            except OSError as error:
                raise WorkerFailed(str(error)) from error
            if not received:
                raise WorkerFailed("the worker process exited")
            rest = rest[received:]
        return data

    def _start(self) -> None:
        ours, theirs = socket.socketpair()
        command = [sys.executable, "-P", "-m", __name__, RELEASE, str(self._directory)]
        with theirs:
            try:
                self._process = subprocess.Popen(  # noqa: S603 (our own interpreter and module)
                    command, stdin=theirs.fileno(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
                )
            except OSError:
                ours.close()
                raise
        self._socket = ours
        with suppress(OSError):  # set by the parent, because starting Python costs the child more than a flush
            os.setpriority(os.PRIO_PROCESS, self._process.pid, os.nice(0) + self._niceness)

    def _stop(self) -> None:
        if self._process is not None:
            self._socket.close()
            self._process.kill()
            self._process.wait()
            self._process = None


class _Parent:
    """The worker process's connection to the node. It acts as the output file of the SSTable being encoded, and sends
    the written bytes to the node.
    """

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock
        self._reader = sock.makefile("rb")
        self.size = 0

    def request(self) -> Flush | Compact | int:
        head = self._reader.read(_LENGTH.size)
        if not head:
            raise SystemExit(0)
        request: Flush | Compact | int = _decode_request(self._reader.read(_LENGTH.unpack(head)[0]))
        return request

    def new_table(self) -> int:
        _send(self._socket, NewTable())
        number, self.size = self.request(), 0
        assert isinstance(number, int)
        return number

    def write(self, data: bytes | bytearray | memoryview) -> None:
        _send(self._socket, data)
        self.size += len(data)

    def datasync(self) -> None:
        """Do nothing, because the parent process syncs the SSTable file itself once the table is complete."""

    def close(self) -> None:
        pass


def _serve(sock: socket.socket, directory: Path, parent: _Parent) -> None:
    """Receive one flush or compaction job from the parent process and run it."""
    job = parent.request()
    assert not isinstance(job, int)
    level = 0 if isinstance(job, Flush) else job.task.level + 1

    class Writer(TableWriter):
        def finish(self, min_index: int, max_index: int) -> TableInfo:
            info = super().finish(min_index, max_index)
            _send(sock, TableDone(info))
            return info

    def new_table() -> TableWriter:
        return Writer(
            directory,
            parent.new_table(),
            block_bytes=job.options.block_bytes,
            zstd_level=lambda key: job.options.zstd(level, key),
            file=parent,
        )

    if isinstance(job, Flush):
        writer = new_table()
        writer.extend(sorted(zip(job.keys, job.values, strict=True), key=itemgetter(0)))
        writer.finish(job.min_index, job.max_index)
    else:
        tables = Tables(directory, job.options.open_tables_max, job.options.block_bytes)
        compaction.compact(job.task, job.state, job.options, tables, new_table)
    _send(sock, JobDone())


def main(release: str, directory: str) -> None:
    if release != RELEASE:  # the package was upgraded under the running node, which may not read this release's tables
        raise SystemExit(1)
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C reaches the whole process group; the parent ends this child
    gc.disable()  # rows hold no cycles, and there are millions of them
    sock = socket.socket(fileno=0)
    parent = _Parent(sock)
    while True:
        _serve(sock, Path(directory), parent)
        gc.collect()


if __name__ == "__main__":
    main(*sys.argv[1:])
