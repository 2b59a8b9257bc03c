"""Syncs the write-ahead log (WAL) to disk in the background.

Syncing on the consensus thread would be faster on an idle disk, but would stop the whole node on a busy one. So one
long-lived thread syncs, and the consensus thread may block on it for at most `INLINE_WAIT_S`. A slower sync is reported
through the event loop, which costs about as much again as a fast sync.

On Linux, a sync that the consensus thread blocks on goes to the kernel instead (`storage.kernel_sync`), which is
faster. If it outlasts that wait, the sync thread takes over the waiting.

At most one sync runs at a time. Appends accumulate for the next one meanwhile, which gives group commit.
"""

from __future__ import annotations

import queue
import threading
import time
from collections.abc import Callable
from typing import Final, NamedTuple

import trio

from consensus.errors import Fatal
from consensus.monitoring.latency import WAITS_S, Histogram, Latency
from storage.errors import StorageError
from storage.kernel_sync import open_kernel_sync
from storage.wal import SyncJob

INLINE_WAIT_S: Final = 0.002  # longest time that the event loop blocks: a twentieth of the heartbeat interval
SLOW_MAX: Final = 3  # after this many slow syncs in a row, stop blocking until one is fast again
_STOP_S = 5.0  # at shutdown, a sync that takes longer is abandoned


class _SyncResult(NamedTuple):
    """The result of one sync of the write-ahead log."""

    job: SyncJob
    failure: BaseException | None
    seconds: float


class Flusher:
    """Syncs the write-ahead log in a background thread. It gets one job at a time from `begin`, and reports its result
    to `finish` on the trio thread.
    """

    def __init__(
        self, begin: Callable[[], SyncJob | None], finish: Callable[[SyncJob], None], wake: Callable[[], None]
    ) -> None:
        self._begin = begin
        self._finish = finish
        self._wake = wake
        self.on_report: Callable[[], None] = lambda: None  # follows a sync that was reported through the event loop
        self._token = trio.lowlevel.current_trio_token()
        self._kernel = open_kernel_sync()
        self._kernel_began: float | None = None  # start of the running sync, if the kernel runs it
        self._jobs: queue.SimpleQueue[SyncJob | None] = queue.SimpleQueue()  # holds one job at most
        self._ran: queue.SimpleQueue[_SyncResult] = queue.SimpleQueue()  # holds one result at most
        self._awaited = False  # the trio thread is blocking on `_ran`
        self._busy = False
        self._stopped = trio.Event()
        self._failure: BaseException | None = None
        self.latency = Latency()  # sync time alone, without the thread handoff
        self.durations = Histogram(WAITS_S)
        self.count = 0
        self._slow = 0  # number of consecutive slow syncs
        threading.Thread(target=self._work, name="wal-sync", daemon=True).start()

    def kick(self, *, patient: bool = False) -> None:
        """Start syncing the write-ahead log if it has unsynced data and no sync is running. Raises Fatal if the last
        sync failed.

        With `patient`, block briefly for the result, because this thread has nothing else to do.
        """
        if self._failure is not None:
            self._check()
        if self._busy or (job := self._begin()) is None:
            return
        self._busy = True
        self._kernel_began = None
        if not patient or self._slow >= SLOW_MAX:
            self._jobs.put(job)
            return
        began = time.perf_counter()
        if self._kernel is not None and job.start(self._kernel):
            self._await_kernel(job, began)
        else:
            self._await_thread(job)
        self._check()

    def _await_kernel(self, job: SyncJob, began: float) -> None:
        failure: Exception | None = None
        try:
            if not job.wait(INLINE_WAIT_S):
                self._kernel_began = began
                self._jobs.put(job)
                return
        except Exception as error:  # after any failure, nothing more may be acknowledged
            failure = error
        self._done(_SyncResult(job, failure, time.perf_counter() - began))

    def _await_thread(self, job: SyncJob) -> None:
        self._awaited = True
        self._jobs.put(job)
        try:
            ran = self._ran.get(timeout=INLINE_WAIT_S)
        except queue.Empty:
            self._awaited = False  # the sync thread may have finished before it saw the flag change
            self.collect()
        else:
            self._awaited = False
            self._done(ran)

    def _check(self) -> None:
        if self._failure is not None:
            known = isinstance(self._failure, (Fatal, StorageError))
            what = str(self._failure) if known else f"syncing the log failed ({self._failure!r}); keep the traceback"
            raise Fatal(f"{what}. No unsynced data was acknowledged") from self._failure

    async def stop(self) -> bool:
        """Stop the thread that syncs the log. Return False if it did not stop because the disk hangs."""
        self._jobs.put(None)
        with trio.CancelScope(shield=True), trio.move_on_after(_STOP_S):
            await self._stopped.wait()
        return self._stopped.is_set()

    def _work(self) -> None:
        while (job := self._jobs.get()) is not None:
            failure: BaseException | None = None
            began = self._kernel_began or time.perf_counter()
            try:
                job.run()
            except BaseException as error:  # after any failure, nothing more may be acknowledged
                failure = error
            self._ran.put(_SyncResult(job, failure, time.perf_counter() - began))
            if not self._awaited:
                self._report(self._reported)
        self._kernel = None  # closing it waits for the kernel, so the event loop must not do that later
        self._report(self._stopped.set)

    def _report(self, function: Callable[[], object]) -> None:
        try:
            self._token.run_sync_soon(function)
        except trio.RunFinishedError:
            pass  # the process is exiting

    def _reported(self) -> None:
        self.collect()
        self.on_report()

    def collect(self) -> None:
        """Take the result of a finished sync from the sync thread, if there is one. Never blocks."""
        if not self._ran.empty():
            self._done(self._ran.get_nowait())

    def _done(self, ran: _SyncResult) -> None:
        self._busy = False
        self._slow = 0 if ran.seconds < INLINE_WAIT_S else self._slow + 1
        self.latency.add(ran.seconds)
        self.durations.add(ran.seconds)
        self.count += 1
        if self._failure is not None or self._stopped.is_set():
            return
        try:
            if ran.failure is not None:
                raise ran.failure
            self._finish(ran.job)
            self.kick()
        except BaseException as error:  # raising here would be a trio internal error; the next `kick` raises it
            self._failure = error
            self._wake()
