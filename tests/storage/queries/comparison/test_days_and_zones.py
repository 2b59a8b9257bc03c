"""Days, times and zones mean the same in every spelling. Where they cannot, a note or a plain error says so."""

import random
import re
from datetime import date, datetime, timedelta, timezone
from pathlib import Path

import polars as pl
import pytest

from storage.history import BY_NAME
from storage.queries import sql
from storage.queries.literals import NameResolver
from storage.queries.query import BadQuery
from tests.storage.queries.comparison.compare import difference
from tests.storage.queries.comparison.grammar import both_forms
from tests.storage.queries.comparison.tables import DAYS, Databases

TIME = "«t.timestamp¦shanghai(t.timestamp)»"
OPERATORS = ("=", "<>", "<", "<=", ">", ">=")
SAME_INSTANT = (
    "CAST(timestamp AS TIMESTAMP(9))",
    "CAST(DIV(timestamp, 1000) AS TIMESTAMP)",
    "CAST(timestamp - timestamp % 1000 AS TIMESTAMP(9))",
    "timestamp AT TIME ZONE 'UTC'",
    "timestamp AT TIME ZONE 'Asia/Shanghai'",
    "CAST(timestamp AS TIMESTAMP)",
    "CAST(timestamp AS TIMESTAMP(9)) + INTERVAL '8 hours'",
    "CAST(timestamp + 28800000000000 AS TIMESTAMP(9))",
)


@pytest.fixture(scope="module")
def databases(tmp_path_factory):
    return Databases(tmp_path_factory.mktemp("days"))


def random_day(rng):
    day = rng.choice(("t.trading_day", "b.trading_day", *rng.sample(DAYS, 2), 99991231))
    return f"«{day}¦as_date({day})»"


def day_beside_time(rng):
    left, right = rng.sample((TIME, random_day(rng)), 2)
    condition = rng.choice(
        (
            f"{left} {rng.choice(OPERATORS)} {right}",
            f"{TIME} BETWEEN {random_day(rng)} AND {random_day(rng)}",
            f"{TIME} BETWEEN {random_day(rng)} AND '2027-01-05 10:00'",
            f"{TIME} NOT IN ({random_day(rng)}, {random_day(rng)})",
            f"GREATEST({left}, {right}) = {TIME}",
        )
    )
    join = f"trades t {rng.choice(('', 'LEFT'))} JOIN books b ON t.instrument_id = b.instrument_id"
    clause = rng.choice(("WHERE", "AND"))
    if "GREATEST" in condition:  # in ON, each side of an equality must come from one table
        clause = "WHERE"
    return f"SELECT COUNT(b.seq) FROM {join} {clause} {condition}"


def literal_with_offset(rng):
    moment = datetime.fromisoformat(f"{rng.choice(DAYS)}T{rng.randrange(24):02}:00+08:00")
    written = moment.astimezone(timezone(timedelta(hours=rng.choice((0, 8, -5))))).isoformat().replace("+00:00", "Z")
    literal = f"{rng.choice(('', 'TIMESTAMP', 'TIMESTAMPTZ'))} '{written}'"
    left, right = rng.sample(("moment", f"«{literal}¦{int(moment.timestamp()) * 10**9}»"), 2)
    rows = f"SELECT «{rng.choice(SAME_INSTANT)}¦timestamp» AS moment FROM trades"
    return f"SELECT COUNT(*) FROM ({rows}) t WHERE {left} {rng.choice(OPERATORS)} {right}"


def assert_same(databases, text):
    ours, theirs = both_forms(text)
    assert difference(databases.ours(ours).rows(), databases.theirs(theirs), ordered=False) is None, ours


@pytest.mark.integration
@pytest.mark.parametrize("make", [day_beside_time, literal_with_offset])
@pytest.mark.parametrize("count", [60, pytest.param(1_000, marks=pytest.mark.slow)])
def test_random_comparisons_agree_with_duckdb(databases, make, count):
    for seed in range(count):
        assert_same(databases, make(random.Random(seed)))


def test_days_of_every_month_and_century_become_their_midnights():
    days = [date(1970, 1, 2) + timedelta(days=number) for number in range(0, 106_000, 13)]
    trades = pl.DataFrame({"trading_day": [int(f"{day:%Y%m%d}") for day in days], "timestamp": 0})
    text, _ = sql.validate_sql("SELECT GREATEST(trading_day, timestamp) FROM trades", BY_NAME)
    midnights = [int(datetime.fromisoformat(f"{day}T00:00+08:00").timestamp()) * 10**9 for day in days]
    assert pl.SQLContext(trades=trades).execute(text, eager=True)["trading_day"].to_list() == midnights


@pytest.mark.parametrize(
    "text",
    [
        "SELECT «timestamp BETWEEN DATE(timestamp) AND 99991231¦true» FROM trades",
        "SELECT COUNT(*) FROM trades WHERE timestamp > 0 AND timestamp > 99999999",
        "SELECT COUNT(*) FROM trades WHERE timestamp > CASE WHEN seq < 0 THEN trading_day ELSE 0 END",
        "SELECT «timestamp < COALESCE(NULLIF(trading_day, trading_day), 99999999)¦true» FROM trades",
        "SELECT «timestamp::TIMESTAMP(9)¦make_timestamp(timestamp // 1000)» > '2027-01-05 02:00' FROM trades",
        "SELECT CAST(«(timestamp + 28800000000000) % 86400000000000¦shanghai(timestamp)» AS TIME) FROM trades",
        'SELECT direction, «offset¦"offset"», COUNT(*) FROM fills GROUP BY direction, «OFFSET¦"offset"»',
    ],
)
def test_plain_numbers_and_names_keep_their_meaning(databases, text):
    assert_same(databases, text)


@pytest.mark.parametrize(
    ("expression", "remedy"),
    [
        ("CAST(timestamp / 60e9 AS BIGINT)", "FLOOR"),
        ("CAST((SELECT MAX(price / 100) FROM fills) + 1 AS INT)", "FLOOR"),
        ("timestamp < trading_day + 10000", "AS DATE"),
        ("timestamp - trading_day", "AS DATE"),
        ("timestamp / 1e9 > 20270105", "AS DATE"),
        ("trading_day > 1799114400000000000", "AS DATE"),
        ("timestamp IN (SELECT trading_day FROM fills)", "AS DATE"),
        ("timestamp >= COALESCE(NULL, 20261119)", "AS DATE"),
        ("timestamp >= 1795017600", "in quotes"),
        ("timestamp >= 20261119150000", "in quotes"),
        ("timestamp > 0 AND timestamp - 1799114400000000000 > 60000000000", None),
        ("timestamp / 1000000000 >= 1795017600 AND trading_day > 20270105 - 1", None),
        ("volume > 2027-01-20", None),
        ("CAST(93000 AS TIME)", "nanoseconds"),
        ("CAST(timestamp / 60000000000 AS BIGINT)", None),
        ("CAST(FLOOR(price / 100) * 100 AS INT)", None),
        ("CAST(price AS INT)", None),
        ("timestamp - 10000000 > trading_day AND trading_day > 20270105", None),
    ],
)
def test_only_a_surprising_answer_gets_a_note(expression, remedy):
    names = NameResolver({})
    sql.validate_sql(f"SELECT {expression} FROM trades", BY_NAME, names)
    assert len(names.notes) == bool(remedy)
    assert all(remedy in note for note in names.notes)


@pytest.mark.parametrize(
    ("rest", "remedy"),
    [
        ("GROUP BY offset", "in double quotes"),
        ("WHERE trading_day = 2027-01-20", "date in quotes"),
        ("WHERE timestamp >= (2026/11/19)", "date in quotes"),
        ("WHERE trading_day BETWEEN 20261109 AND 2026-11-19", "date in quotes"),
        ("WHERE trading_day IN (20261109, 19-11-2026)", "date in quotes"),
        ("WHERE DATE(timestamp) = 2027-1-5", "date in quotes"),
        ("HAVING MAX(trading_day) > 2027-01-20", "date in quotes"),
        ("ASOF JOIN books USING (timestamp)", "merge_asof"),
        ("ASOF JOIN books b MATCH_CONDITION (f.timestamp >= b.timestamp)", "merge_asof"),
        ("WHERE (log_index, seq) > (3, 1)", "one by one"),
        ("WHERE EXISTS (SELECT 1 FROM books b GROUP BY b.seq HAVING COUNT(*) > f.volume)", "join the two tables"),
        ("WHERE", "is missing"),
        ("WHERE FLOOR() > 1", "FLOOR"),
        ("JOIN", "table name"),
    ],
)
def test_an_error_shows_no_parser_internals(databases, rest, remedy):
    with pytest.raises(BadQuery, match=remedy) as caught:
        databases.ours(f"SELECT COUNT(*) FROM fills f {rest}")
    assert not set("<{[") & set(str(caught.value))


def test_the_example_of_the_design_page():
    page = (Path(__file__).parents[4] / "storage/DESIGN.md").read_text("utf-8")
    written, translated = re.search("(.+)\n-- becomes\n(.+)", page).groups()
    assert sql.validate_sql(written, BY_NAME)[0] == translated


@pytest.mark.parametrize(
    "expression",
    [
        "trading_day + 1",
        "7 + trading_day",
        "trading_day >= (SELECT MAX(trading_day) FROM fills) - 30",
        "MAX(trading_day) - MIN(trading_day)",
        "trading_day - LAG(trading_day) OVER (ORDER BY seq)",
        "trading_day - ROW_NUMBER() OVER (ORDER BY seq)",
    ],
)
def test_days_are_not_counted_with_their_digits(expression):
    with pytest.raises(sql.BadSql, match="AS DATE"):
        sql.validate_sql(f"SELECT {expression} FROM trades", BY_NAME)
    sql.validate_sql(f"SELECT {expression.replace('trading_day', 'CAST(trading_day AS DATE)')} FROM trades", BY_NAME)


def test_arithmetic_on_the_digits_of_a_day_stays():
    text = "SELECT trading_day - trading_day % 100, trading_day - 10000, trading_day * 100 + 9 FROM trades"
    sql.validate_sql(text, BY_NAME)


@pytest.mark.parametrize(
    "moment",
    [
        "(timestamp AT TIME ZONE 'UTC') + INTERVAL '1 hour'",
        "INTERVAL '1 day' + (timestamp AT TIME ZONE 'UTC')",
        "DATE_TRUNC('hour', CAST(timestamp AS TIMESTAMP(9)) - INTERVAL '8 hours')",
        "CAST(timestamp + 3600000000000 AS TIMESTAMP(9))",
        "CAST(DIV(timestamp - 60000000000, 1000) AS TIMESTAMP)",
    ],
)
def test_an_offset_beside_a_shifted_time_in_utc_is_rejected(moment):
    text = f"SELECT COUNT(*) FROM (SELECT {moment} AS moment FROM trades) t WHERE moment > "
    with pytest.raises(sql.BadSql, match="zone is unknown"):
        sql.validate_sql(text + "'2027-01-05 02:00:00Z'", BY_NAME)
    sql.validate_sql(text + "'2027-01-05 02:00:00'", BY_NAME)


@pytest.mark.parametrize(
    "moment", ["timestamp + INTERVAL '1 hour'", "CAST(timestamp + 3600000000000 AS TIMESTAMP)", *SAME_INSTANT]
)
def test_an_offset_is_accepted_where_the_zone_is_known(moment):
    sql.validate_sql(f"SELECT {moment} > '2027-01-05 02:00:00Z' FROM trades", BY_NAME)


@pytest.mark.parametrize(
    "condition",
    [
        "trading_day - 20270105 < 30",
        "20270301 - trading_day < 30",
        "trading_day >= 20270201 - 7",
        "trading_day BETWEEN 20270131 AND (1 + 20270131)",
    ],
)
def test_days_are_not_counted_from_a_literal_day(condition):
    with pytest.raises(sql.BadSql, match="AS DATE"):
        sql.validate_sql(f"SELECT seq FROM trades WHERE {condition}", BY_NAME)
    sql.validate_sql(f"SELECT seq FROM trades WHERE {condition.replace('trading_day', 'volume')}", BY_NAME)
