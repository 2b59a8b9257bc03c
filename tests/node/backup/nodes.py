"""Data directories of a node, written directly from a log of commands."""

from contextlib import closing
from pathlib import Path

import pyarrow.parquet as pq

from consensus.config import ReplicaConfig
from consensus.log import entry
from consensus.log.journal import Journal
from consensus.log.log_records import LogEntryRecord
from consensus.log.pinned_log import Applied
from consensus.log.restore import create_data_directory
from node.backup.rebuild import Rebuilt
from node.host.config.loader import load_config
from storage import parquet
from storage.archive import Archive, Day
from storage.engine.lsm import Lsm
from storage.history import TABLES
from storage.keys import after

TERM = 3


def configure(directory: Path, extra: str = ""):
    path = directory / "cluster.toml"
    nodes = [f'[[nodes]]\nname = "n{n}"\nraft = "127.0.0.1:710{n}"\napi = "127.0.0.1:810{n}"\n' for n in (1, 2, 3)]
    path.write_text('[cluster]\nid = "old"\n[tls]\nlinks = "plain"\n' + extra + "".join(nodes))
    return load_config(path, environ={})


def records_of(log) -> list[LogEntryRecord]:
    """The Raft entries for (index, time, commands) triples; no-ops fill the unused indexes."""
    by_index = {index: entry.encode(time_ns, commands) for index, time_ns, commands in log}
    return [LogEntryRecord(index, TERM, by_index.get(index, entry.NO_OP)) for index in range(1, max(by_index) + 1)]


def write_node(config, records, trimmed_to: int, *, tables_to: int | None = None) -> Path:
    """Node n1 with a snapshot at `trimmed_to`, only the log after it, and tables up to `tables_to` (default: all).

    Every settled day in the tables is archived.
    """
    directory = config.node_dir("n1")
    directory.mkdir(parents=True)
    with closing(Lsm.open(directory / "history")) as tables:
        node = Rebuilt(tables)
        for record in records[:tables_to]:
            node.apply(record)
            if record.index == trimmed_to:
                state = Applied(node.index, TERM, node.time_ns, node.machine.digest())
                create_data_directory(ReplicaConfig("n1", "old", config.members("n1"), directory), state, node.body)
        tables.flush()
        _archive(tables, Archive(directory / "archive"), node.open_day)
    journal = Journal(directory / "raft", "old/n1")
    for record in records[trimmed_to:]:
        journal.add(record.command, record.index, TERM)
    journal.setRaftCommitIndex(len(records))
    journal.onOneSecondTimer()
    journal.close()
    return directory


def _archive(tables: Lsm, archive: Archive, open_day: int) -> None:
    for table in TABLES:
        with tables.view() as view:
            days = [day for day in table.days(view.scan) if day < open_day]
            for day in days:
                archive.add(table.name, day, Day(*parquet.write(table, day, [view], archive.path(table.name, day))))
        for day in days:
            tables.delete_range(table.prefix(day), after(table.prefix(day)))


def history_of(directory: Path):
    """(rows in the engine by table, ids of the archived rows by table and day, missing ranges)."""
    archive = Archive(directory / "archive")
    archived = {
        (name, day): [(row["log_index"], row["seq"]) for row in pq.read_table(file.path).to_pylist()]
        for name, days in archive.files().items()
        for day, file in days.items()
    }
    with closing(Lsm.open(directory / "history")) as tables, tables.view() as view:
        return rows_of(view), archived, tables.missing


def rows_of(view):
    """Rows by table and day, each with its key prefix, in key order."""
    rows = {}
    for table in TABLES:
        for key, value in view.scan(table.prefix(), after(table.prefix())):
            for row in table.decode(value):
                rows.setdefault((table.name, row[0]), []).append((key[:-12], row))
    return rows
