"""The WAL and the history engine, compared with LMDB, SQLite and RocksDB on the same rows.

    python -m benchmarks.storage [--rows N] [--directory DIR] [--json]

The others are PyPI bindings (benchmarks/storage_peers.txt; missing ones are reported). All engines get the same rows in
the same order and sync once at the end. Per-row durability comes from the WAL, which is measured separately.
"""

from __future__ import annotations

import argparse
import importlib
import os
import random
import shutil
import sqlite3
import struct
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Protocol

from benchmarks.report import Figure, percentile, show
from storage.cache import Cache
from storage.engine.lsm import Lsm
from storage.engine.maintenance import Maintenance
from storage.engine.options import Options
from storage.engine.sstable import TableReader
from storage.wal import Wal

ROWS = 300_000
READS = 20_000
COLD_READS = 2_000
CHECKS = 500
BATCH_ROWS = 1_000  # rows per transaction, for engines that have transactions
ACCOUNTS = 1_000
KEY = struct.Struct(">BIQ")
VALUE = struct.Struct("<6q48s")
MILLION = 1_000_000


def rows(count: int) -> Iterator[tuple[bytes, bytes]]:
    """Yield fills of random accounts, keyed by account and log order: 13 + 96 bytes each."""
    rng = random.Random(5)
    for number in range(count):
        account = rng.randrange(ACCOUNTS)
        name = b"SHFE.cu27%02d ACC_%08d" % (account % 12, account)
        value = VALUE.pack(number, 7000 + rng.randrange(50), rng.randrange(1, 9), number * 3, number * 7, 0, name)
        yield KEY.pack(2, account, number), value


def timed(work: Callable[[Any], Any], arguments: Sequence[Any]) -> list[float]:
    """Return the sorted microseconds of each call."""
    clock, taken = time.perf_counter_ns, []
    for argument in arguments:
        began = clock()
        work(argument)
        taken.append((clock() - began) / 1_000)
    return sorted(taken)


class Store(Protocol):
    """The compared interface: batched writes, one final sync and point reads."""

    def put(self, key: bytes, value: bytes) -> None: ...

    def commit(self) -> None:
        """End a batch."""

    def finish(self) -> None:
        """Make everything durable and compact it."""

    def get(self, key: bytes) -> bytes | None: ...

    def close(self) -> None: ...


class Ours:
    def __init__(self, directory: Path) -> None:
        self.lsm = Lsm.open(directory, Options())
        self.get = self.lsm.get
        self.flush_s = self.compact_s = 0.0

    def put(self, key: bytes, value: bytes) -> None:
        self.lsm.apply(self.lsm.last_index + 1, ((key, value),))

    def commit(self) -> None:
        if self.lsm.needs_flush():
            began = time.perf_counter()
            self.lsm.flush(rotate=False)
            self.flush_s += time.perf_counter() - began
            self._compact()

    def finish(self) -> None:
        began = time.perf_counter()
        self.lsm.flush()
        self.flush_s += time.perf_counter() - began
        self._compact()

    def _compact(self) -> None:
        began = time.perf_counter()
        while self.lsm.compact_once():
            pass
        self.compact_s += time.perf_counter() - began

    def close(self) -> None:
        self.lsm.close()


class Lmdb:
    def __init__(self, directory: Path) -> None:
        self._env = importlib.import_module("lmdb").open(str(directory), map_size=8 << 30, sync=False)
        self._txn = self._env.begin(write=True)

    def put(self, key: bytes, value: bytes) -> None:
        self._txn.put(key, value)

    def commit(self) -> None:
        self._txn.commit()
        self._txn = self._env.begin(write=True)

    def finish(self) -> None:
        self._txn.commit()
        self._env.sync(True)

    def get(self, key: bytes) -> bytes | None:
        with self._env.begin() as txn:
            found: bytes | None = txn.get(key)
            return found

    def close(self) -> None:
        self._env.close()


class Sqlite:
    def __init__(self, directory: Path) -> None:
        self._db = sqlite3.connect(directory / "rows.db", isolation_level=None)
        for statement in ("journal_mode=WAL", "synchronous=OFF"):
            self._db.execute(f"PRAGMA {statement}")
        self._db.execute("CREATE TABLE rows (key BLOB PRIMARY KEY, value BLOB) WITHOUT ROWID")
        self._db.execute("BEGIN")

    def put(self, key: bytes, value: bytes) -> None:
        self._db.execute("INSERT OR REPLACE INTO rows VALUES (?, ?)", (key, value))

    def commit(self) -> None:
        self._db.execute("COMMIT")
        self._db.execute("BEGIN")

    def finish(self) -> None:
        self._db.execute("COMMIT")
        self._db.execute("PRAGMA synchronous=FULL")
        self._db.execute("PRAGMA wal_checkpoint(TRUNCATE)")

    def get(self, key: bytes) -> bytes | None:
        found = self._db.execute("SELECT value FROM rows WHERE key = ?", (key,)).fetchone()
        return None if found is None else found[0]

    def close(self) -> None:
        self._db.close()


class RocksDb:
    def __init__(self, directory: Path) -> None:
        module = importlib.import_module("rocksdict")
        self._db = module.Rdict(str(directory), module.Options(raw_mode=True))
        unlogged = module.WriteOptions()
        unlogged.disable_wal = True
        self._db.set_write_options(unlogged)

    def put(self, key: bytes, value: bytes) -> None:
        self._db[key] = value

    def commit(self) -> None:
        pass

    def finish(self) -> None:
        self._db.flush()
        self._db.compact_range(None, None)

    def get(self, key: bytes) -> bytes | None:
        found: bytes | None = self._db.get(key)
        return found

    def close(self) -> None:
        self._db.close()


PEERS: tuple[tuple[str, Callable[[Path], Store]], ...] = (
    ("LMDB", Lmdb),
    ("SQLite, WAL mode", Sqlite),
    ("RocksDB", RocksDb),
)


def load(store: Store, data: Sequence[tuple[bytes, bytes]]) -> tuple[float, list[float]]:
    """Write and sync all rows. Return the total seconds and the sorted microseconds per put."""
    clock, taken = time.perf_counter_ns, []
    began = time.perf_counter()
    for number, (key, value) in enumerate(data, 1):
        before = clock()
        store.put(key, value)
        taken.append((clock() - before) / 1_000)
        if number % BATCH_ROWS == 0:
            store.commit()
    store.finish()
    return time.perf_counter() - began, sorted(taken)


def absent(key: bytes) -> bytes:
    """Return a missing key that sorts between existing ones."""
    return key + b"\x01"


def write_ahead_log(directory: Path) -> list[Figure]:
    figures = []
    for batch, count in ((100, 400), (1_000, 150)):
        wal = Wal(directory / f"wal-{batch}", lambda _record, _segment: None, lambda _segment: ())
        payload, taken = os.urandom(100), []
        for _ in range(count):
            began = time.perf_counter()
            for _ in range(batch):
                wal.append(1, payload)
            wal.sync()
            taken.append(time.perf_counter() - began)
        wal.close()
        taken.sort()
        per_s, worst = batch * count / sum(taken), percentile(taken, 99) * 1_000
        note = f"p99 of a batch {worst:.2f} ms; records of 100 bytes, fdatasync after each batch"
        figures.append(Figure(f"WAL appends, batches of {batch}", per_s, "records/s", note=note))
    return figures


def recovery(directory: Path, data: Sequence[tuple[bytes, bytes]]) -> Figure:
    """Measure replaying a log of single-row entries after a crash before any flush."""
    wal = Wal(directory / "log", lambda _record, _segment: None, lambda _segment: ())
    for key, value in data:
        wal.append(1, key + value)
    wal.close()
    began = time.perf_counter()
    lsm = Lsm.open(directory / "recovered", Options())
    index = 0

    def replay(record: Any, _segment: Any) -> None:
        nonlocal index
        index += 1
        lsm.apply(index, ((record.payload[: KEY.size], record.payload[KEY.size :]),))
        if lsm.backlog():
            lsm.flush(rotate=False)

    Wal(directory / "log", replay, lambda _segment: ()).close()
    lsm.flush()
    taken = time.perf_counter() - began
    lsm.close()
    return Figure("recovery, per million records", taken * MILLION / len(data), "s", note="log read, applied, flushed")


def reads(name: str, store: Store, keys: Sequence[bytes]) -> list[Figure]:
    timed(store.get, keys)  # warm the caches
    hit = timed(store.get, keys)
    miss = timed(store.get, [absent(key) for key in keys])
    note = f"p99 {percentile(miss, 99):.1f}"
    return [
        Figure(f"{name}: point read, hot, p50", percentile(hit, 50), "µs"),
        Figure(f"{name}: point read, hot, p99", percentile(hit, 99), "µs"),
        Figure(f"{name}: absent key, p50", percentile(miss, 50), "µs", note=note),
    ]


def beside(theirs: Sequence[Figure], ours: Sequence[Figure]) -> list[Figure]:
    """Attach our results to another engine's as baselines."""
    return [replace(one, peer="ours", peer_value=own.value) for one, own in zip(theirs, ours, strict=True)]


def filters(directory: Path, lsm: Lsm, keys: Sequence[bytes]) -> list[Figure]:
    with lsm.view() as view:
        part = max(view.tables, key=lambda part: part.info.rows)
        reader = TableReader(directory, part.info, Cache(0))
    present = [key for key in keys if part.info.min_key <= key <= part.info.max_key][:READS]
    missing = [key + bytes([n]) for key in present for n in range(5)]
    check, best = reader.filter.__contains__, float("inf")
    for start in range(0, len(present) - CHECKS, CHECKS):
        chunk = present[start : start + CHECKS]
        began = time.perf_counter_ns()
        for key in chunk:
            check(key)
        best = min(best, (time.perf_counter_ns() - began) / CHECKS)
    false = sum(map(check, missing)) / len(missing)
    return [
        Figure("Bloom check", best, "ns", note=f"the best {CHECKS} in a row"),
        Figure("Bloom false positives", false * 100, "%", note=f"{len(missing)} absent keys, {part.info.rows} present"),
    ]


def cold(directory: Path, keys: Sequence[bytes]) -> Figure:
    """Measure first reads of blocks that are not in the page cache."""
    lsm = Lsm.open(directory, Options())
    for path in directory.glob("*.sst"):
        fd = os.open(path, os.O_RDONLY)
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
        os.close(fd)
    taken = timed(lsm.get, keys)
    lsm.close()
    note = f"p99 {percentile(taken, 99):.0f}; pages dropped by posix_fadvise, blocks not expanded yet"
    return Figure("ours: point read, cold, p50", percentile(taken, 50), "µs", note=note)


def lag(directory: Path, data: Sequence[tuple[bytes, bytes]]) -> list[Figure]:
    """Measure the GIL wait of a thread that wakes every millisecond, with and without a compaction."""

    def late() -> list[float]:
        taken = []
        for _ in range(1_000):
            began = time.perf_counter()
            time.sleep(0.001)
            taken.append((time.perf_counter() - began - 0.001) * 1_000)
        return sorted(taken)

    figures = []
    lsm = Lsm.open(directory / "lag", Options(level0_tables=4, level0_tables_max=100))
    for start in range(0, len(data), len(data) // 8):
        lsm.apply(start + 1, data[start : start + len(data) // 8])
        lsm.flush()
    alone = late()
    maintenance = Maintenance(lsm, lambda error: print(error, file=sys.stderr))
    maintenance.start()
    beside = late()
    busy = lsm.stats().counters.compactions == 0
    maintenance.stop()
    lsm.close()
    for name, taken in (("alone", alone), ("beside a compaction", beside)):
        note = f"p50 {percentile(taken, 50):.2f}, max {taken[-1]:.1f}"
        if name != "alone" and not busy:
            note += "; the compaction ended BEFORE the measurement did"
        figures.append(Figure(f"wake-up lag {name}, p99", percentile(taken, 99), "ms", note=note))
    return figures


def measure(directory: Path, count: int) -> list[Figure]:
    data = list(rows(count))
    size = sum(len(key) + len(value) for key, value in data)
    keys = random.Random(7).sample([key for key, _ in data], READS)
    figures = write_ahead_log(directory)

    (directory / "ours").mkdir()
    ours = Ours(directory / "ours")
    total, taken = load(ours, data)
    stats = ours.lsm.stats()
    counters = stats.counters
    figures += [
        Figure("MemTable write, p50", percentile(taken, 50), "µs", note="apply of one row"),
        Figure("MemTable write, p99", percentile(taken, 99), "µs"),
        Figure("flush", size / ours.flush_s / 1e6, "MB/s", note="of keys and values"),
        *(
            [
                Figure(
                    "compaction", counters.compacted_raw_bytes / ours.compact_s / 1e6, "MB/s", note="of keys and values"
                )
            ]
            if counters.compacted_raw_bytes  # small runs never compact
            else []
        ),
        Figure(
            "write amplification",
            stats.write_amplification,
            "×",
            note=f"table bytes written for each flushed; {sum(stats.bytes) / size:.2f} of the rows' bytes stay on disk",
        ),
    ]
    own = [Figure("ours: rows written, durable and merged", count / total, "rows/s")]
    own += reads("ours", ours, keys)
    figures += own
    figures += filters(directory / "ours", ours.lsm, keys)
    ours.close()
    figures.append(cold(directory / "ours", keys[:COLD_READS]))
    figures.append(recovery(directory, data[: count // 3]))
    figures += lag(directory, data)

    for name, make in PEERS:
        path = directory / name.split()[0].strip(",")
        path.mkdir()
        try:
            store = make(path)
        except ImportError:
            print(f"skipping {name}: it is not installed (benchmarks/storage_peers.txt)", file=sys.stderr)
            continue
        seconds, taken = load(store, data)
        note = f"put p50 {percentile(taken, 50):.1f}, p99 {percentile(taken, 99):.1f} µs"
        written = Figure(f"{name}: rows written, durable", count / seconds, "rows/s", note=note)
        figures += beside([written, *reads(name, store, keys)], own)
        store.close()
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", type=int, default=ROWS)
    parser.add_argument(
        "--directory", type=Path, help="directory on the disk to measure; default: the temporary directory"
    )
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    directory = Path(tempfile.mkdtemp(dir=options.directory))
    try:
        figures = measure(directory, options.rows)
    finally:
        shutil.rmtree(directory)
    show(f"The storage engine, {options.rows:,} rows of 109 bytes", figures, options.json, compiled=False)


if __name__ == "__main__":
    main()
