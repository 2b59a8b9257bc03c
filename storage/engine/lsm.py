"""The LSM-tree engine: stores the rows of log entries and serves point reads and range scans.

    apply → MemTable → (frozen) → flush → level 0 → compaction → levels 1 … 6

The rows of one log entry are applied atomically, with the entry's index. At first they are only in memory; after a
crash the owner replays the entries after `durable_index`. A flush is therefore the only commit, and writes do not wait
for the disk.

**Threads.** One owner thread applies entries, and any thread may read. `flush`, `compact_once`, `delete_range`,
`checkpoint` and `sweep` block on the disk and run in maintenance threads, possibly several at once. Locks are taken in
this order:

    _compacting   one compaction or erasure at a time
    _flushing     one flush at a time
    _committing   one manifest edit at a time
    _lock         the current memtables, state and pins; never held across I/O

A reader takes the current state under `_lock`, then reads the immutable tables without it. Those tables stay on disk
until the reader is done (`readers`).
"""

from __future__ import annotations

import logging
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from storage import files
from storage.engine import compaction, manifest, table_worker
from storage.engine.block import KEY_BYTES_MAX, VALUE_BYTES_MAX, Absent, Rows
from storage.engine.manifest import LEVELS, MISSING_MAX, Edit, Erasure, Manifest, Missing, State, coalesce_missing
from storage.engine.memtable import MemTable
from storage.engine.options import Counters, Options, Stats
from storage.engine.readers import Readers
from storage.engine.sstable import Pace, TableInfo, TableWriter, overlapping, table_path, unthrottled
from storage.engine.table_worker import Compact, Flush, TableWorker, WorkerFailed
from storage.engine.tables import Search, Tables, without
from storage.engine.view import View
from storage.errors import DamagedHistory, StorageError
from storage.files import DirectoryLock, make_directory, remove_all, sync_directory

log = logging.getLogger(__name__)

# Trading has priority, but at the lowest priority a flush or compaction would starve on busy cores.
WORKER_NICENESS = 5


class Lsm:
    """The storage engine for a node's history: a log-structured merge tree (LSM tree) in one directory."""

    def __init__(self, directory: Path, options: Options, lock: DirectoryLock, state: State, tables: Tables) -> None:
        """Do not call this constructor directly; use `Lsm.open`."""
        self._directory = directory
        self._options = options
        self._directory_lock = lock
        self._tables = tables
        self._manifest = Manifest(directory, state)
        self._compacting = threading.Lock()
        self._flushing = threading.Lock()
        self._committing = threading.Lock()
        self._lock = threading.Lock()
        # Guarded by `_lock`:
        self.last_index = state.durable_index  # the newest applied entry
        self._state = state
        self._active = MemTable(self._lock, state.durable_index)
        self._frozen: deque[MemTable] = deque()  # oldest first
        self._next_number = state.next_number
        self._readers = Readers(options.views_max)
        self._maybe_committed: list[int] = []  # tables of failed commits; obsolete after the next successful commit
        self._counters = Counters()
        self._waiters = 0  # threads that wait for the running compaction to end
        # The last state and options that needed no compaction; saves scanning every table again.
        self._nothing_to_compact: tuple[State | None, Options | None] = (None, None)
        self._deferring = replace(
            options,
            level0_tables=max(options.level0_tables, options.level0_tables_max // 4),
            zstd_levels=options.zstd_levels[:2],  # so that no table is rewritten just to compress it a little better
        )
        self._flush_worker = TableWorker(directory, WORKER_NICENESS)
        self._compaction_worker = TableWorker(directory, WORKER_NICENESS)
        self._keys_verified: set[int] = set()  # numbers of the tables that `verify` has read to the end
        self._closed = False
        self.on_frozen: Callable[[], None] = _noop  # called by `apply` when a memtable needs flushing

    @classmethod
    def open(
        cls,
        directory: Path,
        options: Options | None = None,
        *,
        on_damage: Callable[[DamagedHistory], None] | None = None,
    ) -> Lsm:
        """Open the history in `directory`, creating it if needed.

        If `on_damage` is given, damaged data is discarded (`repair`) and reported to it, and opening fails only if both
        manifest copies are damaged. Raises DirectoryInUse, DamagedHistory, UnknownFormat or WriteFailed, with nothing
        changed.
        """
        options = options or Options()
        make_directory(directory)
        lock = DirectoryLock(directory)
        try:
            damages = []
            try:
                state = _load(directory)
            except DamagedHistory as error:
                twin = None if on_damage is None else manifest.load(directory / manifest.TWIN)
                if twin is None:
                    raise
                state = twin
                damages.append(error)
            tables = Tables(directory, options.open_tables_max, options.block_cache_bytes)
            for info in state.tables():
                try:
                    tables.reader(info)  # verifies everything except the data blocks
                except DamagedHistory as error:
                    if on_damage is None:
                        raise
                    damages.append(error)
            named = {table_path(directory, info.number) for info in state.tables()}
            remove_all([path for path in directory.glob("*.sst") if path not in named])
            lsm = cls(directory, options, lock, state, tables)
            for damage in damages:
                assert on_damage is not None
                lsm.repair(damage)
                on_damage(damage)
            return lsm
        except BaseException:
            lock.release()
            raise

    # Writing (owner thread only)

    def apply(self, index: int, rows: Iterable[tuple[bytes, bytes | None]]) -> None:
        """Apply the rows of log entry `index`; a value of None deletes the key. An entry that was already applied is
        ignored.

        This does no I/O unless the caller ignored `backlog` until all memtables were full. It then flushes, and if that
        fails it raises WriteFailed with nothing applied. Raises ValueError for an oversized key or value.
        """
        if index <= self.last_index:
            return
        batch = dict(rows)
        size = _size(index, batch)
        options = self._options
        if self._active.bytes >= options.memtable_bytes and len(self._frozen) >= options.memtables_max:
            self.flush(rotate=False)
        with self._lock:
            active = self._active
            active.apply(index, batch, batch.values(), size, self._readers.newest_index)
            self.last_index = index
            self._counters.applied_bytes += size
            frozen = active.bytes >= options.memtable_bytes and len(self._frozen) < options.memtables_max
            if frozen:
                self._freeze()
        if frozen:
            self.on_frozen()

    def skip(self, index: int) -> None:
        """Advance the history to log entry `index` without applying the entries in between, and record their rows as
        missing.

        Blocks, and must not run concurrently with `apply`. Raises WriteFailed.
        """
        if index <= self.last_index:
            return
        with self._between_compactions():
            self.flush()
            gap = Missing(b"", None, self.last_index + 1, index)
            self._commit(Edit(index, self._next_number, missing=coalesce_missing((*self._state.missing, gap))))
            with self._lock:
                self.last_index = index
                self._active = MemTable(self._lock, index)

    def backlog(self) -> bool:
        """Return whether flushes or compactions have fallen so far behind that the node should reject new work."""
        return (
            len(self._frozen) >= self._options.memtables_max
            or len(self._state.levels[0]) >= self._options.level0_tables_max
        )

    def compaction_urgency(self) -> float:
        """Return how urgently the running compaction must finish, from 0 to 1.

        The urgency rises as level 0 goes from a quarter to three quarters full. It is 1 while another thread waits.
        """
        if self._waiters:
            return 1.0
        return min(1.0, max(0.0, 2 * len(self._state.levels[0]) / self._options.level0_tables_max - 0.5))

    # Reading (any thread)

    @property
    def durable_index(self) -> int:
        """The index of the last log entry whose history rows are safely on disk. After a crash, the node replays the
        entries after it.
        """
        return self._state.durable_index

    @property
    def missing(self) -> tuple[Missing, ...]:
        """The ranges of keys and log entries whose rows may be missing from this node's history, up to `last_index`."""
        return self._state.missing

    def get(self, key: bytes) -> bytes | None:
        """Return the newest value of `key`, or None. Raises DamagedHistory."""
        with self._lock:
            value = self._active.newest(key)
            if not isinstance(value, Absent):
                return value
            for memtable in reversed(self._frozen):
                value = memtable.newest(key)
                if not isinstance(value, Absent):
                    return value
            state, pin = self._state, self._readers.pin()
        search = Search()
        try:
            return search.get(self._tables, state, key)
        finally:
            with self._lock:
                self._readers.unpin(pin)
                counters = self._counters
                counters.filter_checks += search.checks
                counters.filter_passes += search.passes
                counters.filter_false += search.false

    def view(self) -> View:
        """Open a consistent read view of the history as of the last applied log entry. The caller must close it. Raises
        TooManyViews.
        """
        now, seconds = time.monotonic(), self._options.view_seconds
        with self._lock:
            self._readers.release_old(now)
            self._readers.check_room()
            memtables = (self._active, *reversed(self._frozen))
            view = View(self.last_index, memtables, self._state, self._tables, seconds, self._release)
            self._readers.add(view, now + seconds)
        return view

    def stats(self) -> Stats:
        options = self._options
        with self._lock:
            state, memtables = self._state, [self._active, *self._frozen]
            sizes = tuple(sum(info.size for info in level) for level in state.levels)
            pending = sizes[0] if len(state.levels[0]) >= options.level0_tables else 0
            pending += sum(max(0, sizes[level] - options.level_bytes(level)) for level in range(1, LEVELS - 1))
            return Stats(
                last_index=self.last_index,
                durable_index=state.durable_index,
                tables=tuple(len(level) for level in state.levels),
                bytes=sizes,
                rows=sum(info.rows for info in state.tables()),
                memory_bytes=sum(memtable.bytes for memtable in memtables),
                memory_rows=sum(len(memtable) for memtable in memtables),
                frozen=len(self._frozen),
                pending_bytes=pending,
                obsolete_tables=self._readers.obsolete_count,
                views=len(self._readers.views),
                block_cache_bytes=self._tables.blocks.cost,
                counters=self._counters.copy(),
            )

    # Maintenance (blocks on the disk)

    def needs_flush(self) -> bool:
        """Return whether a frozen memtable is waiting to be flushed."""
        return bool(self._frozen)

    def flush(self, *, rotate: bool = True, pace: Pace = unthrottled) -> None:
        """Make all rows applied so far durable. With `rotate=False`, flush only the frozen memtables.

        Raises WriteFailed. The memtables and tables are unchanged then, and the flush may be retried if the disk was
        full.
        """
        with self._flushing:
            with self._lock:
                active = self._active
                if rotate and active.last_index > active.first_index:
                    self._freeze()
                waiting = list(self._frozen)
            for memtable in waiting:
                self._flush(memtable, pace)
            self.sweep()

    def compact_once(self, *, pace: Pace = unthrottled, hurry: bool = False) -> bool:
        """Run one compaction if an LSM level is over its size limit, and return whether one ran.

        Set `hurry` during heavy writes. Level 0 is then skipped until it is a quarter full, new
        tables that reuse blocks get no Bloom filter (`TableWriter.copy`), and a compressed table that can be moved is
        not compressed again. Raises WriteFailed or DamagedHistory, with the tables unchanged.
        """
        with self._compacting:
            state, limits = self._state, self._deferring if hurry else self._options
            if state is self._nothing_to_compact[0] and limits is self._nothing_to_compact[1]:
                return False
            task = compaction.pick(state, limits)
            if task is None:
                self._nothing_to_compact = (state, limits)
                return False
            if compaction.trivial(task, limits):
                moved = tuple((task.level + 1, info) for info in task.upper)
                self._commit(Edit(0, self._next_number, task.removed, moved))
                self._counters.moves += 1
                return True
            outputs = self._merge(replace(task, filtered=not hurry), state, pace)
            self._counters.compactions += 1
            self._counters.compacted_bytes += sum(info.size for info in outputs)
            self._counters.compacted_raw_bytes += sum(info.raw_bytes for info in outputs)
            self.sweep()
            return True

    def delete_range(self, start: bytes, end: bytes) -> int:
        """Delete all existing rows with keys in [start, end), and return the number of SSTables that were dropped
        entirely.

        Compaction reclaims the remaining space later. Existing views still see the rows, and later writes are
        unaffected. Raises ValueError for an empty range, and WriteFailed.
        """
        if not start < end:
            raise ValueError(
                f"cannot delete an empty range: the start key {start!r} must be less than the end key {end!r}"
            )
        with self._between_compactions():
            self.flush()
            state = self._state
            erasure = Erasure(start, end, state.durable_index)
            gone = tuple(
                (level, info.number)
                for level, tables in enumerate(state.levels)
                for info in tables
                if start <= info.min_key and info.max_key < end and info.max_index <= erasure.index
            )
            kept = [old for old in state.erasures if not (start <= old.start and old.end <= end)]
            self._commit(Edit(0, self._next_number, gone, erasures=(*kept, erasure)))
            self.sweep()
            return len(gone)

    def repair(self, damage: DamagedHistory) -> None:
        """Repair a damaged history file. For an SSTable, copy its intact blocks to a new table and record the other
        rows as missing. For the manifest, rewrite it. Does nothing if the file is no longer part of the history.

        This is safe only for keys that are written once; otherwise an older version may reappear. Raises WriteFailed.
        """
        with self._between_compactions():
            if damage.path.name in (manifest.NAME, manifest.TWIN):
                with self._committing:
                    self._manifest.renew()
                return
            for level, infos in enumerate(self._state.levels):
                for info in infos:
                    if table_path(self._directory, info.number).name == damage.path.name:
                        self._salvage(level, info)
                        self.sweep()
                        return

    def fill(self, missing: Missing, until: bytes | None, rows: Iterable[tuple[bytes, bytes]]) -> int:
        """Insert rows that were recorded as missing, such as those fetched from a peer, and return how many were added.
        Existing rows are skipped.

        `rows` are, in key order, all rows that the range's entries wrote to [missing.start, until); an `until` of None
        means the whole range. Raises ValueError if the range is not missing, and DamagedHistory or WriteFailed with
        nothing changed.
        """
        with self._between_compactions():
            state = self._state
            if missing not in state.missing:
                raise ValueError(f"cannot fill in rows for a range that is not missing from the history: {missing}")
            left = [one for one in state.missing if one != missing]
            if until is not None and (missing.end is None or until < missing.end):
                if until <= missing.start:
                    raise ValueError(f"cannot fill in rows: the range from {missing.start!r} to {until!r} is empty")
                left.append(Missing(until, missing.end, missing.first_index, missing.last_index))
            lacking: Rows = [row for row in rows if self.get(row[0]) is None]
            added: tuple[tuple[int, TableInfo], ...] = ()
            if lacking:
                level = _deepest(state, lacking[0][0], lacking[-1][0])
                info = self._write_table(level, (lacking,), missing.first_index, missing.last_index, unthrottled)
                added = ((level, info),)
            self._commit(Edit(0, self._next_number, added=added, missing=coalesce_missing(left)))
            return len(lacking)

    def divide(self, missing: Missing, by: Missing) -> bool:
        """Split a range of missing rows into the parts inside and outside the range `by`, so that each can be filled in
        separately.

        Return False if the range lies entirely within `by`, or if there would be too many ranges. Raises WriteFailed.
        """
        with self._between_compactions():
            parts = missing.divided(by)
            kept = [one for one in self._state.missing if one != missing]
            if len(parts) == 1 or len(kept) == len(self._state.missing) or len(kept) + len(parts) > MISSING_MAX:
                return False
            self._commit(Edit(0, self._next_number, missing=coalesce_missing((*kept, *parts))))
            return True

    def checkpoint(self, directory: Path) -> State:
        """Hard-link or copy the history as of `durable_index` into an empty directory, and return its state. The
        copy can be opened like any history. Raises WriteFailed.
        """
        with self._committing:
            state = self._state
            make_directory(directory)
            for info in state.tables():
                files.link(table_path(self._directory, info.number), table_path(directory, info.number))
            files.replace(directory / manifest.NAME, manifest.pack_state(state))
        return state

    def sweep(self) -> None:
        """Clean up: close expired read views, stop idle worker processes, evict unused tables and blocks from the
        caches, and delete obsolete SSTables that no reader uses any more. Raises WriteFailed.
        """
        self._flush_worker.stop_if_idle()
        self._compaction_worker.stop_if_idle()
        now = time.monotonic()
        self._tables.evict_unused(now)
        with self._lock:
            self._readers.release_old(now)
            numbers = self._readers.free()
        for number in numbers:
            self._tables.forget(number)
        remove_all(table_path(self._directory, number) for number in numbers)

    def verify(self) -> Iterator[int]:
        """Verify the manifest and every block of the current tables, yielding the size of each once it is checked.
        Raises DamagedHistory, WriteFailed.

        Only the first pass over a table checks its keys, which is costly. After that, the checksums show any change.
        """
        with self._committing:
            size = self._manifest.verify()
        yield size
        numbers = {info.number for info in self._state.tables()}
        self._keys_verified &= numbers
        for number in sorted(numbers):
            with self._lock:
                info = next((info for info in self._state.tables() if info.number == number), None)
                pin = self._readers.pin()
            try:
                if info is None:  # compacted away meanwhile
                    continue
                reader = self._tables.open(info)
            finally:
                with self._lock:
                    self._readers.unpin(pin)
            verify = reader.verify_checksum if number in self._keys_verified else reader.verify
            for block in range(reader.block_count):
                yield verify(block)
            self._keys_verified.add(number)

    def close(self) -> None:
        """Close the storage engine without flushing, and unlock its directory. After reopening, the caller must replay
        the log entries that were not flushed. Idempotent.
        """
        if self._closed:
            return
        self._closed = True
        self._flush_worker.stop_if_idle(0)
        self._compaction_worker.stop_if_idle(0)
        with self._lock:
            for view in self._readers.views:
                self._readers.release(view)
            for info in self._state.tables():
                self._tables.forget(info.number)  # closes its file, so that Windows can rename the directory
        self._manifest.close()
        self._directory_lock.release()

    # Internals

    @contextmanager
    def _between_compactions(self) -> Iterator[None]:
        """Block compactions during the `with` block. If one is running, lift its rate limit and wait for it first."""
        with self._lock:
            self._waiters += 1
        with self._compacting:
            with self._lock:
                self._waiters -= 1
            yield

    def _freeze(self) -> None:
        """Make the active memtable read-only, ready to be flushed, and start a new one. The caller holds `_lock`."""
        self._frozen.append(self._active)
        self._active = MemTable(self._lock, self.last_index)

    def _flush(self, memtable: MemTable, pace: Pace) -> None:
        added: tuple[tuple[int, TableInfo], ...] = ()
        if len(memtable):
            first, last, outputs = memtable.first_index + 1, memtable.last_index, None
            if table_worker.AVAILABLE and len(memtable) >= self._options.worker_rows_min:
                job = Flush(self._options, *memtable.unsorted(), first, last)
                outputs = self._write_in_worker(self._flush_worker, job, pace)
            info = outputs[0] if outputs else self._write_table(0, memtable.scan(b"", None, last), first, last, pace)
            added = ((0, info),)
            self._counters.flushed_bytes += info.size
            self._counters.flushes += 1
        self._commit(Edit(memtable.last_index, self._next_number, added=added), flushed=True)

    def _write_in_worker(self, worker: TableWorker, job: Flush | Compact, pace: Pace) -> list[TableInfo] | None:
        """Run a flush or compaction in a worker process, and return the new, synced SSTables. If the worker fails,
        delete its output and return None.
        """
        numbers: list[int] = []

        def new_number() -> int:
            numbers.append(self._new_number())
            return numbers[-1]

        try:
            outputs = worker.run(job, new_number, pace)
            sync_directory(self._directory)
        except WorkerFailed as error:
            log.warning("the worker process that writes history files failed (%s); the node writes them itself", error)
            self._discard(numbers)
            return None
        except BaseException:
            self._discard(numbers)
            raise
        return outputs

    def _write_table(
        self, level: int, batches: Iterable[Rows], min_index: int, max_index: int, pace: Pace
    ) -> TableInfo:
        """Write sorted rows to a new SSTable and sync it to disk. There must be at least one row."""
        writer = self._new_table(level, pace)
        try:
            for rows in batches:
                writer.extend(rows)
            info = writer.finish(min_index, max_index)
            sync_directory(self._directory)
        except BaseException:
            writer.abort()
            self._discard([writer.number])
            raise
        return info

    def _salvage(self, level: int, info: TableInfo) -> None:
        """Replace a damaged table with a new one that holds its intact blocks."""
        rows: Rows = []
        gaps: list[tuple[bytes, bytes]] = []  # key ranges of the damaged blocks
        try:
            reader = self._tables.open(info)
        except DamagedHistory:
            gaps.append((info.min_key, _next(info.max_key)))
        else:
            for start, end, found in reader.sound_blocks():
                if found is not None:
                    rows += found
                elif gaps and gaps[-1][1] == start:
                    gaps[-1] = (gaps[-1][0], end)
                else:
                    gaps.append((start, end))
        added: tuple[tuple[int, TableInfo], ...] = ()
        if rows:
            added = ((level, self._write_table(level, (rows,), info.min_index, info.max_index, unthrottled)),)
        missing = [
            Missing(low, high, info.min_index, info.max_index)
            for start, end in gaps
            for low, high in without(start, end, self._state.erased(info))
        ]
        edit = Edit(
            0,
            self._next_number,
            ((level, info.number),),
            added,
            missing=coalesce_missing((*self._state.missing, *missing)),
        )
        self._commit(edit)

    def _merge(self, task: compaction.Task, state: State, pace: Pace) -> list[TableInfo]:
        outputs = None
        if table_worker.AVAILABLE and sum(info.rows for info in task.inputs) >= self._options.worker_rows_min:
            outputs = self._write_in_worker(self._compaction_worker, Compact(self._options, task, state), pace)
        if outputs is None:
            outputs = self._merge_here(task, state, pace)
        added = tuple((task.level + 1, info) for info in outputs)
        self._commit(Edit(0, self._next_number, task.removed, added, self._needed_erasures(state, task, outputs)))
        return outputs

    def _merge_here(self, task: compaction.Task, state: State, pace: Pace) -> list[TableInfo]:
        numbers: list[int] = []

        def new_table() -> TableWriter:
            writer = self._new_table(task.level + 1, pace)
            numbers.append(writer.number)
            return writer

        try:
            outputs = compaction.compact(task, state, self._options, self._tables, new_table)
            sync_directory(self._directory)
        except BaseException:
            self._discard(numbers)
            raise
        return outputs

    def _needed_erasures(
        self, state: State, task: compaction.Task, outputs: list[TableInfo]
    ) -> tuple[Erasure, ...] | None:
        """Return the range deletions that must be kept after a compaction because they still hide rows in some table,
        or None if there were no range deletions.

        Tables flushed during the compaction are newer than all range deletions.
        """
        if not state.erasures:
            return None
        gone = {info.number for info in task.inputs}
        left = [info for info in state.tables() if info.number not in gone] + outputs
        return tuple(erasure for erasure in state.erasures if any(erasure.hides(info) for info in left))

    def _new_number(self) -> int:
        with self._lock:
            self._next_number += 1
            return self._next_number - 1

    def _new_table(self, level: int, pace: Pace) -> TableWriter:
        options = self._options
        return TableWriter(
            self._directory,
            self._new_number(),
            block_bytes=options.block_bytes,
            zstd_level=lambda key: options.zstd(level, key),
            pace=pace,
        )

    def _discard(self, numbers: list[int]) -> None:
        """Delete unfinished tables. Any that cannot be deleted now are removed at the next start."""
        try:
            remove_all(table_path(self._directory, number) for number in numbers)
        except StorageError:
            pass

    def _commit(self, edit: Edit, *, flushed: bool = False) -> None:
        """Write a manifest edit to disk, then make the new state visible to readers. `flushed` means that the edit adds
        the table written from the oldest frozen memtable.
        """
        with self._committing:
            try:
                state = self._manifest.commit(edit)
            except StorageError:
                # The edit may or may not survive a crash, so both its added and its removed tables must stay until a
                # later commit has rewritten the manifest.
                with self._lock:
                    self._maybe_committed += [info.number for _, info in edit.added]
                raise
            moved = {info.number for _, info in edit.added}
            with self._lock:
                self._state = state
                self._readers.committed(
                    [number for _, number in edit.removed if number not in moved], unseen=self._maybe_committed
                )
                self._maybe_committed.clear()
                if flushed:
                    self._frozen.popleft()

    def _release(self, view: View) -> None:
        with self._lock:
            self._readers.release(view)


def _load(directory: Path) -> State:
    """Load the list of SSTables from the manifest, or return an empty state for a new directory. Raises DamagedHistory,
    UnknownFormat, WriteFailed.
    """
    state = manifest.load(directory / manifest.NAME)
    if state is None:
        if found := next(directory.glob("*.sst"), None):
            reason = f"the manifest is missing, but the directory contains table files such as {found.name}"
            raise DamagedHistory(directory / manifest.NAME, 0, reason)
        state = State()
    return state


def _deepest(state: State, min_key: bytes, max_key: bytes) -> int:
    """Return the deepest LSM level in which no SSTable overlaps the given key range."""
    return next(
        (level for level in range(LEVELS - 1, 0, -1) if not overlapping(state.levels[level], min_key, max_key)), 0
    )


def _size(index: int, rows: dict[bytes, bytes | None]) -> int:
    """Return the total size in bytes of the given keys and values. Raises ValueError for an oversized key or value."""
    size = 0
    for key, value in rows.items():
        value_bytes = len(value or b"")
        if not 0 < len(key) <= KEY_BYTES_MAX:
            raise ValueError(
                f"log entry {index}: a key of {len(key)} bytes cannot be stored; keys must have 1 to "
                f"{KEY_BYTES_MAX} bytes"
            )
        if value_bytes > VALUE_BYTES_MAX:
            raise ValueError(
                f"log entry {index}: a value of {value_bytes} bytes is too large to store; the limit is "
                f"{VALUE_BYTES_MAX} bytes"
            )
        size += len(key) + value_bytes
    return size


def _next(key: bytes) -> bytes:
    """Return the smallest key greater than `key`."""
    return key + b"\0"


def _noop() -> None:
    pass
