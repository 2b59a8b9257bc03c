"""The same random rows in DuckDB and in a history of Parquet files, three SSTables and the memtable."""

import random
from datetime import datetime, timedelta
from decimal import Decimal

import duckdb
import msgspec
import pyarrow as pa

from storage import keys, parquet
from storage.archive import File
from storage.engine.sstable import TableWriter
from storage.engine.tables import Tables
from storage.history import BOOKS, BY_NAME, FILLS, STATEMENTS, TRADES
from storage.queries import query
from storage.queries.dataframes import FrameCache, HistoryFrames, MemoryRows
from storage.queries.worker import TableRows
from storage.schema import Kind

DAYS = (20261230, 20261231, 20270104, 20270105, 20270201)
ARCHIVED_DAYS = DAYS[:2]
ENTRIES_PER_DAY = 12
TABLES = (TRADES, FILLS, BOOKS, STATEMENTS)
INSTRUMENTS = {"cu2701": "SHFE.cu2701", "m2705": "DCE.m2705", "if2701": "CFFEX.IF2701"}
TEXTS = ("", " a b\t ", "50%_off", "it's", "铜7", "42", "Abc")
ARROW = {
    Kind.PRICE: pa.float64(), Kind.MONEY: pa.decimal128(24, 4), Kind.TEXT: pa.string(), Kind.CODE: pa.string(),
    Kind.PRICES: pa.list_(pa.float64()), Kind.INTS: pa.list_(pa.int64()),
}  # fmt: skip
SETUP = """
    SET threads = 1;
    SET default_null_order = 'nulls_last_on_asc_first_on_desc';
    CREATE MACRO shanghai(ns) AS make_timestamp(ns // 1000) + INTERVAL 8 HOUR;
    CREATE MACRO as_date(day) AS make_date(day // 10000, day // 100 % 100, day % 100);
"""


class Databases:
    def __init__(self, directory):
        rows = list(random_rows(random.Random(1)))
        self._duckdb = duckdb.connect()
        self._duckdb.execute(SETUP)
        for table in TABLES:
            own = [row for kind, row in rows if kind is table]
            columns = {column.name: arrow_column(column, own) for column in table.columns}
            self._duckdb.from_arrow(pa.table(columns)).create(table.name)
        stored = [encoded(table, row) for table, row in rows]
        self._archived = {table.name: {} for table in TABLES}
        for table in TABLES:
            for day in ARCHIVED_DAYS:
                path = directory / f"{table.name}-{day}.parquet"
                written = parquet.write(table, day, [MemoryRows(sorted(stored))], path)
                self._archived[table.name][day] = File(str(path), written.digest)
        flushed = stored[:-20]
        self._sources = [sstable(directory, number + 1, flushed[number::3]) for number in range(3)]
        self._sources.append(MemoryRows(sorted(stored[-20:])))
        self._cache = FrameCache(10**8)

    def ours(self, text):
        """Return the exchange's answer as a data frame. Raises BadQuery."""
        names = INSTRUMENTS | {name.lower(): name for name in INSTRUMENTS.values()}
        history = HistoryFrames(self._sources, self._archived, self._cache, 10**9, names)
        request = query.parse(msgspec.json.encode({"query_type": {"Sql": {"query": text}}}))
        frame, truncated = query.run(request, history, dict.fromkeys(BY_NAME), 100_000)
        assert not truncated
        return frame

    def theirs(self, text):
        return self._duckdb.execute(text).fetchall()


def sstable(directory, number, rows):
    writer = TableWriter(directory, number, block_bytes=1_024, zstd_level=lambda key: 1)
    writer.extend(sorted(rows))
    return TableRows(Tables(directory, 1, 10**6), writer.finish(1, len(DAYS) * ENTRIES_PER_DAY))


def random_rows(rng):
    """Yield tables and rows in log order. A trading day begins on the evening before, and times repeat."""
    log_index = 0
    for day in DAYS:
        evening = datetime.fromisoformat(f"{day}T21:00+08:00") - timedelta(days=1)
        for hours in sorted(rng.choices((0, 2, 3, 5, 12, 13, 17), k=ENTRIES_PER_DAY)):
            log_index += 1
            moment_ns = (int(evening.timestamp()) + hours * 3_600) * 10**9
            moment_ns += rng.choice((0, 500_000, 59_999_999, 1_800_000_000)) * 1_000
            for seq, table in enumerate((*TABLES, rng.choice((TRADES, FILLS)))):
                row = {column.name: random_value(rng, column) for column in table.columns}
                yield table, row | {"trading_day": day, "log_index": log_index, "seq": seq, "timestamp": moment_ns}


def random_value(rng, column):
    """Return a stored value. Prices are multiples of 1/8, so that sums of them do not depend on their order."""
    if column.name == "imported" or (column.null and rng.random() < 0.3):
        return None
    if column.name == "instrument_id":
        return rng.choice(list(INSTRUMENTS.values()))
    if column.name == "account_id":
        return rng.choice(("A1", "A2", "A3"))
    return {
        Kind.TEXT: rng.choice(TEXTS),
        Kind.CODE: rng.choice(list(column.codes or [0])),
        Kind.PRICE: rng.randint(30_400, 30_440) * 1_250,
        Kind.MONEY: rng.randint(-400, 900) * rng.choice((1, 50, 5_000, 1_000_001)),
        Kind.PRICES: [rng.randint(30_400, 30_440) * 1_250 for _ in range(rng.randint(0, 3))],
        Kind.INTS: [rng.randint(1, 9) for _ in range(rng.randint(0, 3))],
    }.get(column.kind, rng.choice((1, 2, 3, 5, 7, 49, 98)))


def encoded(table, row):
    prefix = table.prefix(row["trading_day"], *(row[name] for name in table.key))
    return prefix + keys.tail(row["log_index"], row["seq"]), table.encode([row[name] for name in table.names])


def arrow_column(column, rows):
    convert = {
        Kind.CODE: lambda code: column.codes[code],
        Kind.PRICE: lambda units: units / 10_000,
        Kind.MONEY: lambda units: Decimal(units) / 10_000,
        Kind.PRICES: lambda levels: [units / 10_000 for units in levels],
    }.get(column.kind, lambda value: value)
    values = [None if row[column.name] is None else convert(row[column.name]) for row in rows]
    return pa.array(values, ARROW.get(column.kind, pa.int64()))
