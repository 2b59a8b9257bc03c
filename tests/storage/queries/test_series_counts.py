"""A chart counts its archived days without reading their rows, and gets the same ids."""

from __future__ import annotations

import random
from pathlib import Path
from unittest import mock

import msgspec
import pytest

from storage import keys, parquet, row_counts
from storage.archive import File
from storage.errors import DamagedHistory
from storage.history import BOOKS, KLINES
from storage.queries import series
from storage.queries.dataframes import FrameCache, HistoryFrames, MemoryRows
from storage.queries.query import Statement
from storage.schema import Kind
from tests.storage.days import ALL, FIRST_DAY, Days, Immutable, files_read

DAYS = range(FIRST_DAY, FIRST_DAY + 5)
ROLL_DAY = DAYS[1]  # the series has x until this day, and then y


class Market:
    """Random rows of three contracts. Every day is archived, and y has no rows on one."""

    def __init__(self, table, folder):
        self.table = table
        self.times = []  # of the series
        rng = random.Random(table.name)
        rows = []
        for index in range(400):
            day = DAYS[index // 80]
            values = {"trading_day": day, "log_index": index, "timestamp": index, "period": rng.choice((60, 300))}
            values["instrument_id"] = rng.choice("xz" if day == DAYS[3] else "xyz")
            row = [values.get(column.name, blank(column)) for column in table.columns]
            key = table.prefix(day, *(values[name] for name in table.key)) + keys.tail(index, 0)
            rows.append((key, table.encode(row)))
            if values["instrument_id"] == "xy"[day > ROLL_DAY] and (table is BOOKS or values["period"] == 60):
                self.times.append((index,))
        self.files = {}
        for day in DAYS:
            path = folder / f"{day}.parquet"
            self.files[day] = File(str(path), parquet.write(table, day, [MemoryRows(sorted(rows))], path).digest)

    def read(self, **request):
        sql = f"SELECT timestamp FROM {self.table.name} WHERE instrument_id = "
        sql += f"CASE WHEN trading_day > {ROLL_DAY} THEN 'y' ELSE 'x' END"
        stored = {"rolls": [(0, "x"), (ROLL_DAY, "y")]}
        if self.table is KLINES:
            sql += " AND period = 60"
            stored["period"] = 60
        view = HistoryFrames([], {self.table.name: self.files}, FrameCache(10**8), 10**9)
        return read_series(view, sql=sql, stored=stored, **request)


def blank(column):
    if column.null:
        return None
    return [] if column.kind in (Kind.PRICES, Kind.INTS) else 0


def read_series(view, **request):
    rows, total = series.read_series(msgspec.json.encode(request | {"order": ["timestamp"]}), view, ALL)
    return rows.rows(), total


@pytest.mark.parametrize("table", [BOOKS, KLINES], ids=lambda table: table.name)
def test_a_first_load_reads_only_the_days_that_it_returns(table, tmp_path, monkeypatch):
    monkeypatch.setattr(parquet, "GROUP_ROWS", 30)
    market = Market(table, tmp_path)
    with files_read() as files:
        assert market.read(count=2) == (market.times[-2:], len(market.times))
    assert files == {str(DAYS[-1])}
    rng = random.Random(1)
    for _ in range(8):
        before_ns = rng.randrange(450)
        first = rng.randrange(40)
        whole = [row for row in market.times if row[0] < before_ns]
        assert market.read(count=20, first=first, before_ns=before_ns) == (whole[first : first + 20], len(whole))


def test_files_of_earlier_releases_are_counted_row_by_row(tmp_path, monkeypatch):
    monkeypatch.setattr(row_counts, "TABLES", ())
    market = Market(KLINES, tmp_path)
    assert market.read(count=2) == (market.times[-2:], len(market.times))


@pytest.mark.parametrize("before", [b'"x 60":[', b"PAR"])
def test_a_damaged_footer_gives_no_wrong_count(tmp_path, before):
    market = Market(KLINES, tmp_path)
    path = Path(market.files[FIRST_DAY].path)
    data = bytearray(path.read_bytes())
    data[data.rindex(before) + len(before)] ^= 2
    path.write_bytes(data)
    with pytest.raises(DamagedHistory):
        market.read(count=2)


def test_earlier_days_stay_cached_after_a_settlement(tmp_path):
    days = Days(tmp_path, 6)

    def newest(today):
        today_sql = f"SELECT timestamp, {today} AS opened FROM audit"
        sql = "SELECT timestamp, 0 AS opened FROM audit"
        rows, _ = read_series(days.view(), sql=sql, today=today, today_sql=today_sql, count=41)
        return [opened for _, opened in rows]

    newest(days.days[-2])
    with files_read() as files:
        assert newest(days.days[-1]) == [0] + [days.days[-1]] * 40
    assert not files


def test_a_removed_import_leaves_a_cached_series():
    part = 1
    rows = []
    for day in DAYS:
        values = {"trading_day": day, "timestamp": day, "instrument_id": "x", "period": 60}
        row = [values.get(column.name, blank(column)) for column in KLINES.columns]
        rows.append((KLINES.prefix(part, "x", 60) + keys.tail(day, 0), KLINES.encode(row)))
    cache = FrameCache(10**8)

    def load(*removals):
        view = HistoryFrames([Immutable(1, rows)], {}, cache, 10**9, removals=removals)
        return read_series(view, sql="SELECT timestamp FROM klines WHERE instrument_id = 'x'", count=9)

    assert load() == ([(day,) for day in DAYS], 5)
    assert load(("x", DAYS[1], DAYS[3], part + 1)) == ([(DAYS[0],), (DAYS[4],)], 2)


def test_days_of_bars_take_one_run_for_each_batch(tmp_path):
    market = Market(KLINES, tmp_path)
    view = HistoryFrames([], {"klines": market.files}, FrameCache(10**8), 10**9)
    sql = "SELECT timestamp, trading_day FROM klines WHERE period = 60 AND instrument_id = "
    sql += f"CASE WHEN trading_day > {ROLL_DAY} THEN 'y' ELSE 'x' END"
    with mock.patch.object(Statement, "run", autospec=True, side_effect=Statement.run) as run:
        for _ in range(2):
            rows, _ = read_series(view, sql=sql, batch_days=3, count=400)
            assert [row[:1] for row in rows] == market.times
    assert run.call_count == 2
