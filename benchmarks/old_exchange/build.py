"""Write a directory like the one that `qaexchange up` leaves after weeks with a class of traders.

    python -m benchmarks.old_exchange.build DIRECTORY [--days 42]
    cd DIRECTORY && qaexchange up

The real state machine lists, trades and settles every day, but simulates only its first minutes. Copies of their rows
fill the rest of the day. The demo trader's copied fills moved no money; the rows of the class are all real.
"""

from __future__ import annotations

from node.host.native import loader

if __name__ == "__main__":
    loader.use()

import argparse
import shutil
import sys
import time
from collections import defaultdict
from collections.abc import Iterable
from contextlib import closing
from pathlib import Path
from typing import Final

import polars as pl

from benchmarks.old_exchange import copies
from benchmarks.old_exchange.directory import PASSWORD, initialise, write_snapshots
from benchmarks.old_exchange.simulation import STUDENTS, Simulation
from node.exchange.trading_day.calendar import day_number, moment
from node.history.archiver import LARGE_DAY_BYTES
from node.history.store import ARCHIVE, DIRECTORY
from node.host.config import default as config_default
from node.host.config.loader import ClusterConfig
from storage import parquet, times
from storage.archive import Archive, Day, digest_of
from storage.engine.lsm import Lsm
from storage.history import BOOKS, FILLS, KLINES, ORDERS, QUOTES, TABLES, TRADES
from storage.queries.decoding import decode_values, display_column
from storage.schema import DAY_BYTES, Table

HOUR_NS: Final = 3_600 * 10**9
SETTLEMENT_S: Final = 15 * 3_600 + 30 * 60
COPIED: Final = (ORDERS, FILLS, TRADES, QUOTES, BOOKS)
ROW_BYTES: Final = 100  # of a typical stored row
FLUSH_ROWS: Final = 100_000


def build(directory: Path, end_ns: int, hours: int, sample_s: int = 300, *, quiet: bool = False) -> ClusterConfig:
    """Write an exchange that has run for `hours`, until the full hour before `end_ns`. `sample_s` must divide half an
    hour. A `cluster.toml` in the directory is used in place of the shipped one. With `quiet`, nothing trades after a
    day's sample.
    """
    directory.mkdir(parents=True, exist_ok=True)
    if not (directory / "cluster.toml").exists():
        shutil.copy(config_default.path(), directory / "cluster.toml")
    config, hashed = initialise(directory)
    end_ns -= end_ns % HOUR_NS
    simulation = Simulation(config, end_ns - hours * HOUR_NS, hashed)
    first, *others = [config.node_dir(node.name) for node in config.nodes]
    with closing(Lsm.open(first / DIRECTORY)) as tables:
        writer = _Writer(config, simulation, tables, Archive(first / ARCHIVE), end_ns)
        while simulation.now_ns < end_ns:
            writer.add_day(sample_s * 10**9, quiet)
    for other in others:
        shutil.copytree(first / DIRECTORY, other / DIRECTORY)
        shutil.copytree(first / ARCHIVE, other / ARCHIVE)
    write_snapshots(config, simulation.node)
    return config


class _Writer:
    """Stores each day where a node would have it in the end: in its tables, in its archive, or nowhere."""

    def __init__(
        self, config: ClusterConfig, simulation: Simulation, tables: Lsm, archive: Archive, end_ns: int
    ) -> None:
        self._simulation = simulation
        self._tables = tables
        self._archive = archive
        self._end_ns = end_ns
        self._keep_days = config.history.keep_days
        self._retention = config.history.retention(simulation.machine.created_at_level)

    def add_day(self, sample_ns: int, quiet: bool) -> None:
        simulation = self._simulation
        day = simulation.machine.trading_day
        opened_ns = simulation.now_ns
        first_index = simulation.node.index
        age = _settlements_until(day, self._end_ns)
        closing_ns = moment(day_number(day), SETTLEMENT_S) if age else self._end_ns
        count = max(1, (closing_ns - opened_ns) // sample_ns)
        steps = simulation.trade(sample_ns)
        if quiet:
            simulation.now_ns += (count - 1) * sample_ns
            count = 1
        simulation.skip(steps, count - 1)
        if age:
            simulation.settle()
        real = self._take_rows(day)
        stored: dict[Table, pl.DataFrame] = {}
        for table in TABLES:
            rows = real[table].height * (count if table in (*COPIED, KLINES) else 1)
            is_archived = age > self._keep_days or (age and rows * ROW_BYTES >= LARGE_DAY_BYTES)
            if not rows:
                continue
            if age > self._keep_days + self._retention.get(table.name, age):
                self._archive.prune([(table.name, day)])
                continue
            source = TRADES if table is KLINES else table
            frames: Iterable[pl.DataFrame] = [_as_archived(source, real[source]) if is_archived else real[source]]
            if source in COPIED:
                frames = copies.repeated(source, pl.concat(frames), first_index, steps, count)
            if table is KLINES:
                frames = [copies.bars_of(pl.concat(frames), day, opened_ns, None if age else self._end_ns)]
            if is_archived:
                self._archive_day(table, day, frames)
            else:
                stored[table] = pl.concat(frames)
        self._store(stored)
        print(f"wrote {day}", file=sys.stderr)

    def _take_rows(self, day: int) -> dict[Table, pl.DataFrame]:
        """Remove a day's rows from those that the simulation has collected, and return them by table."""
        rows = self._simulation.rows
        by_prefix = defaultdict(list)
        for row in sorted(rows.stored):
            by_prefix[row[0][:DAY_BYTES]].append(row)
        frames = {}
        for table in TABLES:
            values = [value for _, value in by_prefix.pop(table.prefix(day), [])]
            frames[table] = decode_values(table, table.columns, values)
        rows.stored = [row for others in by_prefix.values() for row in others]
        return frames

    def _archive_day(self, table: Table, day: int, frames: Iterable[pl.DataFrame]) -> None:
        """Write a file as `storage.parquet` does, without its verification."""
        path = self._archive.path(table.name, day)
        written = []
        with parquet.open_writer(table, path) as write_rows:
            for frame in frames:
                write_rows(frame)
                written.append(frame["log_index"])
        indexes = pl.concat(written)
        entry = Day(len(indexes), path.stat().st_size, digest_of(path), indexes.min(), indexes.max())
        self._archive.add(table.name, day, entry)

    def _store(self, frames: dict[Table, pl.DataFrame]) -> None:
        """Write rows to the tables in log order, flushing and compacting on the way."""
        tables = self._tables
        last = self._simulation.node.index
        # A settlement's last entries also have rows of the next day, which are stored with that day.
        after = 0
        flushes = 1 + sum(frame.height for frame in frames.values()) // FLUSH_ROWS
        first = tables.last_index
        for number in range(1, flushes + 1):
            until = first + (last - first) * number // flushes
            inside = pl.col("log_index").is_between(after, until, closed="right")
            rows = [row for table, frame in frames.items() for row in copies.stored_rows(table, frame.filter(inside))]
            tables.apply(until, rows)
            tables.flush()
            while tables.compact_once():
                pass
            after = until


def _as_archived(table: Table, frame: pl.DataFrame) -> pl.DataFrame:
    return frame.select(display_column(column, exact=True) for column in table.columns)


def _settlements_until(day: int, end_ns: int) -> int:
    """Count the settlements from that of `day` until `end_ns`. The shipped market settles on every weekday."""
    count = 0
    number = day_number(day)
    while moment(number, SETTLEMENT_S) < end_ns:
        count += time.gmtime(moment(number, SETTLEMENT_S) // 10**9).tm_wday < 5
        number += 1
    return count


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--days", type=float, default=42, help="calendar days that the exchange has run")
    parser.add_argument("--until", help="the time in Shanghai at which it stopped, such as '2027-01-11 15:00'; or now")
    arguments = parser.parse_args()
    end_ns = times.time_ns(arguments.until) if arguments.until else time.time_ns()
    if end_ns is None:
        parser.error(f"--until {arguments.until!r} is not a time such as '2027-01-11 15:00'")
    config = build(arguments.directory, end_ns, max(1, round(arguments.days * 24)))
    archive = Archive(config.node_dir(config.nodes[0].name) / ARCHIVE)
    for table in (*COPIED, KLINES):
        if days := sorted((day.rows, day.bytes) for day in archive.days(table.name).values() if day):
            rows, size = days[len(days) // 2]
            print(f"{table.name:8} {len(days):3} archived days; the median has {rows:9,} rows, {size / 10**6:5.1f} MB")
    print(f"admin and student1 to student{STUDENTS} have the password {PASSWORD!r}")


if __name__ == "__main__":
    main()
