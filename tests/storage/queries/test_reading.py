"""A query gives the same answer however little of the history it reads."""

from __future__ import annotations

import random
import sqlite3
from pathlib import Path
from unittest import mock

import msgspec
import pytest

from storage.errors import DamagedHistory
from storage.history import FILLS, ORDERS, TRADES
from storage.queries import dataframes, long_lists, query, series
from storage.queries.jobs import Settled
from tests.storage.days import ALL, FIRST_DAY, Days, files_read


@pytest.fixture(scope="module")
def days(tmp_path_factory):
    return Days(tmp_path_factory.mktemp("days"), 6)


@pytest.fixture(scope="module")
def oracle(days):
    """SQLite with all rows, in their stored types."""
    database = sqlite3.connect(":memory:")
    for table in (ORDERS, FILLS, TRADES):
        database.execute(f"CREATE TABLE {table.name} {table.names}")
        rows = [row for key, value in days.rows if key[0] == table.number for row in table.decode(value)]
        database.executemany(f"INSERT INTO {table.name} VALUES ({', '.join('?' * len(table.names))})", rows)
    yield lambda text: database.execute(text).fetchall()
    database.close()


def run(days, request, scope=ALL):
    if isinstance(request, str):
        request = {"query_type": {"Sql": {"query": request}}}
    return query.run(query.parse(msgspec.json.encode(request)), days.view(), scope, 100_000)[0].rows()


def condition(rng, table="", depth=2):
    if depth and rng.random() < 0.6:
        parts = [condition(rng, table, depth - 1) for _ in range(2)]
        return "(" + rng.choice([" AND ", " AND ", " OR ", " AND NOT "]).join(parts) + ")"
    return table + rng.choice(
        [
            f"account_id {rng.choice(['=', '=', '<>', '>'])} 'A{rng.randint(1, 4)}'",
            "account_id IN ('A1', '账户')",
            "account_id IS NULL",
            f"instrument_id = '{rng.choice('xy')}'",
            f"trading_day {rng.choice(['=', '>', '<='])} {FIRST_DAY + rng.randrange(6)}",
            f"log_index BETWEEN {rng.randrange(120)} AND {rng.randrange(100, 240)}",
        ]
    )


SHAPES = (
    "SELECT order_id FROM fills WHERE {plain}",
    "SELECT order_id FROM (SELECT * FROM fills WHERE {inner}) AS f WHERE {f}",
    "SELECT order_id FROM (SELECT * FROM fills ORDER BY log_index DESC, seq LIMIT 30) AS f WHERE {plain}",
    "SELECT n FROM (SELECT *, COUNT(*) OVER () AS n FROM fills) AS f WHERE {plain}",
    "WITH a AS (SELECT * FROM fills) SELECT order_id FROM a WHERE {plain}",
    "WITH a AS (SELECT * FROM fills) SELECT seq FROM a WHERE {plain} UNION ALL SELECT seq FROM a WHERE {inner}",
    "SELECT COUNT(*) FROM (SELECT DISTINCT * FROM fills) AS f WHERE {plain}",
    "SELECT o.seq, f.trade_id FROM orders AS o JOIN fills AS f ON o.order_id = f.order_id WHERE {o} AND {f}",
    "SELECT o.seq, f.trade_id FROM orders AS o LEFT JOIN fills AS f ON o.order_id = f.order_id WHERE {f}",
    "SELECT o.seq, f.trade_id FROM orders AS o LEFT JOIN fills AS f ON o.order_id = f.order_id WHERE {o} OR {f}",
    "SELECT seq FROM orders WHERE {plain} AND order_id IN (SELECT order_id FROM fills WHERE {inner})",
)


@pytest.mark.integration
@pytest.mark.parametrize("shape", SHAPES)
def test_random_filters_lose_no_row(days, oracle, shape):
    rng = random.Random(shape)
    for _ in range(25):
        text = shape.format(plain=condition(rng), inner=condition(rng), o=condition(rng, "o."), f=condition(rng, "f."))
        assert sorted(run(days, text), key=repr) == sorted(oracle(text), key=repr), text


@pytest.mark.parametrize("columns", ["* EXCLUDE (trading_day)", "* ILIKE '%vol%'"])
def test_a_star_that_leaves_columns_out_keeps_its_rows(days, oracle, columns):
    assert run(days, f"SELECT COUNT(*) FROM (SELECT {columns} FROM trades) AS t") == oracle(
        "SELECT COUNT(*) FROM trades"
    )


def test_a_join_decodes_only_its_contract_day_and_columns(tmp_path):
    days = Days(tmp_path, 4)
    decoded = []
    decode = dataframes.decode_frames

    def recording(*arguments, **options):
        frames = list(decode(*arguments, **options))
        decoded.extend(frames)
        return frames

    kept = "SELECT * FROM trades ANTI JOIN market_corrections USING (trade_id)"
    text = f"SELECT SUM(volume) FROM ({kept}) AS kept WHERE instrument_id = 'x' AND trading_day = {FIRST_DAY + 2}"
    with mock.patch.object(dataframes, "decode_frames", recording), files_read() as files:
        [(lots,)] = run(days, text)
    assert lots == sum(frame.height for frame in decoded) > 0
    assert {name for frame in decoded for name in frame.columns} == {
        "trading_day",
        "instrument_id",
        "trade_id",
        "volume",
    }
    assert not files


@pytest.mark.parametrize("group", ["trading_day", "instrument_id", "trading_day, instrument_id"])
def test_first_and_last_follow_the_log(days, oracle, group):
    expected = sorted(oracle(f"SELECT {group}, MIN(trade_id), MAX(trade_id) FROM trades GROUP BY {group}"))
    text = f"SELECT {group}, FIRST(trade_id) AS a, LAST(trade_id) AS b FROM trades GROUP BY {group}"
    request = {
        "query_type": {"Structured": {"from": "trades", "group_by": group.split(", ")}},
        "aggregations": [{"agg_type": kind, "column": "trade_id"} for kind in ("First", "Last")],
    }
    assert sorted(run(days, text)) == sorted(run(days, request)) == expected


@pytest.mark.parametrize(
    "order", ["timestamp, log_index DESC, seq", "timestamp DESC, order_id NULLS FIRST, log_index, seq"]
)
@pytest.mark.parametrize("limit", ["7", "100 OFFSET 30", "5000"])
def test_a_long_list_is_sorted_and_complete(days, oracle, monkeypatch, order, limit):
    monkeypatch.setattr(long_lists, "ROWS_MIN", 1)
    text = f"SELECT log_index, seq, order_id FROM orders WHERE instrument_id = 'x' ORDER BY {order} LIMIT {limit}"
    assert run(days, text) == oracle(text)


def read_series(days, **request):
    rows, total = series.read_series(msgspec.json.encode(request), days.view(), ALL)
    return rows.rows(), total


@pytest.mark.parametrize("times_sql", ["", "SELECT timestamp FROM orders WHERE account_id = 'A1'"])
def test_any_part_of_a_series_is_a_slice_of_the_whole(days, oracle, times_sql):
    sql = "SELECT timestamp, log_index, seq FROM orders WHERE account_id = 'A1'"
    common = {"sql": sql, "times_sql": times_sql, "order": ["timestamp", "log_index", "seq"]}
    rng = random.Random(1)
    for _ in range(15):
        before_ns = rng.randrange(200)
        count = rng.randint(1, 40)
        first = rng.choice([None, rng.randrange(100)])
        whole = sorted(oracle(f"{sql} AND timestamp < {before_ns}"))
        part = whole[-count:] if first is None else whole[first : first + count]
        assert read_series(days, **common, count=count, first=first, before_ns=before_ns) == (part, len(whole))
    with files_read() as files:
        read_series(days, **common, count=3)
    assert not files


def test_a_long_count_goes_on_where_it_stopped(days, oracle, monkeypatch):
    monkeypatch.setattr(series, "TURN_S", -1)
    request = {"sql": "SELECT timestamp FROM audit", "order": ["timestamp"], "count": 0}
    for _ in days.days[1:]:
        with pytest.raises(series.Unfinished):
            read_series(days, **request)
    assert read_series(days, **request) == ([], 6 * 40)


def test_damage_after_the_first_read_is_found(tmp_path):
    days = Days(tmp_path, 4)
    assert run(days, "SELECT SUM(volume) FROM trades")
    path = Path(days.archived["trades"][FIRST_DAY].path)
    data = bytearray(path.read_bytes())
    data[30] ^= 1
    path.write_bytes(data)
    with pytest.raises(DamagedHistory):
        run(days, "SELECT SUM(volume) FROM trades")


def test_an_analyst_misses_only_the_orders_that_are_live(days, oracle, monkeypatch):
    monkeypatch.setattr(dataframes, "MULTI_DAY_CONDITIONS", ("GFD",))  # as all of these orders are
    seen = run(
        days, "SELECT order_id FROM orders WHERE event = 'ACCEPTED'", {"orders": Settled(FIRST_DAY, [], None, [3])}
    )
    expected = oracle(f"SELECT order_id FROM orders WHERE event = 0 AND trading_day = {FIRST_DAY} AND order_id <> 3")
    assert sorted(seen) == sorted(expected)
