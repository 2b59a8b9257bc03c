"""SQL gives the answer of PostgreSQL, or an error that says what to write."""

import re
from datetime import date, datetime
from decimal import Decimal
from pathlib import Path

import polars as pl
import pytest
from sqlglot import exp

from storage.history import BY_NAME
from storage.queries import sql, worker
from storage.queries.query import BadQuery
from storage.queries.sql_types import CASTS
from tests.storage.queries.comparison.compare import compare, difference
from tests.storage.queries.comparison.grammar import both_forms
from tests.storage.queries.comparison.tables import Databases
from tests.storage.queries.test_query import ask, trade, view

MANUAL = (Path(__file__).parents[4] / "docs/sql.md").read_text(encoding="utf-8")
REFERENCE = (Path(__file__).parents[4] / "docs/queries-reference.md").read_text(encoding="utf-8")
FOR_DUCKDB = {
    "DATE '2027-01-05'": "20270105",
    "CAST(trading_day AS DATE)": "as_date(trading_day)",
    "timestamp": "shanghai(timestamp)",
    "ST(price)": "ST(price ORDER BY log_index, seq)",
    "'cu2701'": "'SHFE.cu2701'",
    "'buy'": "'BUY'",
}


@pytest.fixture(scope="module")
def databases(tmp_path_factory):
    return Databases(tmp_path_factory.mktemp("comparison"))


@pytest.mark.integration
def test_random_queries_use_everything_and_agree_with_duckdb(databases):
    assert compare(databases, range(500)).failures() == []


def test_the_manual_lists_the_casts_that_are_compared():
    names = re.findall("`(.+?)`", re.search("types of casts.*", REFERENCE)[0])
    assert {exp.DataType.build(name, dialect=sql.SqlDialect).this for name in names} == set(CASTS)


@pytest.mark.parametrize("number", range(5))
@pytest.mark.integration
def test_the_recipes_of_the_manual(databases, number):
    ours = theirs = re.findall("```sql\n(.*?)```", MANUAL, re.DOTALL)[number]
    for old, new in FOR_DUCKDB.items():
        theirs = theirs.replace(old, new)
    rows = databases.ours(ours).rows()
    assert len(rows) > 1
    assert difference(rows, databases.theirs(theirs), ordered=True) is None


@pytest.mark.parametrize(
    "text",
    [
        "SELECT FLOOR(volume / 49), LENGTH(direction) - 10, CAST(price * 0.7 AS BIGINT) FROM trades",
        "SELECT SUM(CASE WHEN volume > 0 THEN 1000000000 END), SUM(volume > 2) - SUM(volume > 0) FROM trades",
        "SELECT FIRST(price«¦ ORDER BY log_index, seq»), LAST(price ORDER BY volume«¦, log_index, seq») FROM trades",
        "SELECT COUNT(*) FROM fills WHERE (counterparty = 'MARKET') IS NOT TRUE",
        "SELECT COUNT(*) FROM trades T WHERE t.trading_day = «DATE '2027-01-05'¦20270105»",
        "SELECT k FROM (SELECT * FROM (SELECT volume k FROM trades) FULL JOIN (SELECT 4 k) USING (k)) WHERE k < 5",
        "SELECT DISTINCT ON (trading_day) trading_day FROM statements FULL JOIN trades USING (trading_day)",
        "SELECT volume % 7 FROM trades ORDER BY volume DESC LIMIT 30",
        "SELECT DISTINCT volume % 7, volume FROM trades ORDER BY volume DESC LIMIT 3",
        "SELECT DISTINCT 5 - volume AS volume FROM trades ORDER BY 5 - volume LIMIT 3",
        "SELECT volume % 7, volume FROM trades UNION SELECT 1, 2 ORDER BY volume DESC LIMIT 3",
        "SELECT volume FROM (SELECT volume * 2, volume FROM trades) AS doubled",
        "SELECT volume / 3 / 7, COUNT(*) FROM trades GROUP BY volume / 3",
        "SELECT CAST(MAX(price) * 1e6 AS DECIMAL(38, 4)), CAST(1e15 AS DECIMAL(38, 2)) FROM trades",
        "SELECT STDDEV(MAX(price) + 1e4 / 3) OVER (ORDER BY log_index ROWS 1 PRECEDING) FROM trades GROUP BY log_index",
        "SELECT VARIANCE(SUM(volume)«+ 1e9¦») OVER (ORDER BY trading_day) FROM trades GROUP BY trading_day",
        (
            "SELECT VARIANCE(MAX(CASE WHEN log_index = 1 THEN 1000000000 ELSE volume END)) OVER (ORDER BY log_index"
            " ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING) FROM trades GROUP BY log_index"
        ),
        (
            "SELECT VARIANCE(SUM(volume) FILTER (WHERE log_index > 20)«+ 1e9¦») OVER (ORDER BY log_index)"
            " FROM trades GROUP BY log_index"
        ),
        "SELECT ROUND(AVG(DISTINCT volume)) FROM trades WHERE volume IN (2, 3)",
        "SELECT «ask_prices[-1]¦NULL», LTRIM(' a ') AS a, RTRIM('xax', 'x') AS b FROM books",
    ],
)
def test_queries_that_polars_alone_would_get_wrong(databases, text):
    ours, theirs = both_forms(text)
    assert difference(databases.ours(ours).rows(), databases.theirs(theirs), ordered="LIMIT" in text) is None


@pytest.mark.parametrize(
    "key",
    [
        "CASE WHEN volume > 2 THEN 1 ELSE 0 END",
        "CASE volume WHEN 2 THEN -1 WHEN 3 THEN 10000000000 END NULLS LAST",
        "CASE WHEN volume > 2 THEN 1 ELSE CASE WHEN volume > 1 THEN 2 ELSE 0 END END + 1",
        "IF(volume > 2, 1e0, 2e0)",
        "IF(volume > 2, 0.25, 0.5)",
    ],
)
@pytest.mark.parametrize(
    "text",
    [
        "SELECT log_index, seq FROM trades ORDER BY {key}, log_index, seq LIMIT 9",
        "SELECT volume, COUNT(*) FROM trades GROUP BY volume ORDER BY {key}, volume LIMIT 9",
        "SELECT DISTINCT volume FROM trades ORDER BY {key}, volume LIMIT 9",
    ],
)
def test_a_sort_key_may_choose_between_numbers(databases, text, key):
    query = text.format(key=key)
    assert difference(databases.ours(query).rows(), databases.theirs(query), ordered=True) is None


@pytest.mark.parametrize(
    "key",
    [
        "volume * IF(direction = 'BUY', 1, -1)",
        "volume * CASE direction WHEN 'BUY' THEN 1 ELSE -1 END",
        "IF(volume > 2, 1, 0)",
        "IF(volume > 2, 1, 0) + 1",
        "CASE WHEN volume > 2 THEN 1 ELSE CASE WHEN volume > 1 THEN 2 ELSE 0 END END",
    ],
)
@pytest.mark.parametrize(
    "text",
    [
        "SELECT {key} AS k, COUNT(*) FROM trades GROUP BY {key} ORDER BY {key}",
        "SELECT {key} AS k, COUNT(*) FROM trades GROUP BY 1 ORDER BY {key} DESC LIMIT 3",
        "SELECT {key} AS k, seq, COUNT(*) FROM trades GROUP BY k, seq ORDER BY {key}, seq LIMIT 9",
        "SELECT {key} AS k, COUNT(*) FROM trades GROUP BY 1 ORDER BY IF(COUNT(*) > 9, 0, 1), {key} LIMIT 9",
        "SELECT {key} AS k, volume, direction FROM trades GROUP BY 2, 3 ORDER BY {key}, volume, direction LIMIT 9",
        "SELECT {key} AS k, seq, COUNT(*) FROM trades GROUP BY ALL ORDER BY {key}, seq LIMIT 9",
        "SELECT ({key}) AS k, seq, COUNT(*) FROM trades GROUP BY 1, 2 ORDER BY {key}, seq LIMIT 9",
        "SELECT ({key}) AS k, seq, COUNT(*) FROM trades GROUP BY 1, 2 ORDER BY ({key}), seq LIMIT 9",
        "SELECT {key} AS k, seq, COUNT(*) FROM trades t GROUP BY 1, 2 ORDER BY {qualified}, seq LIMIT 9",
    ],
)
def test_a_sort_key_may_repeat_a_group_key_that_chooses_between_numbers(databases, text, key):
    query = text.format(key=key, qualified=key.replace("volume", "t.volume"))
    assert difference(databases.ours(query).rows(), databases.theirs(query), ordered=True) is None


@pytest.mark.parametrize(
    ("expression", "name", "dtype", "value"),
    [
        ("7 / 2", "literal", pl.Float64, 3.5),
        ("CAST(7 / 2 AS INT)", "literal", pl.Int32, 3),
        ("1.0 / 3", "literal", pl.Decimal(38, 7), Decimal("0.3333333")),
        ("POWER(2, 3)", "literal", pl.Int32, 8),
        ("SUM(CASE WHEN seq = 0 THEN 1 ELSE 0 END)", "literal", pl.Int32, 60),
        ("MIN(trading_day) - 20260000", "trading_day", pl.Int64, 1230),
        ("SUM(timestamp - timestamp)", "timestamp", pl.Decimal(38, 0), 0),
        ("DATE '2027-01-05' + INTERVAL '1 month'", "literal", pl.Date, date(2027, 2, 5)),
        ("CAST(MIN(timestamp) / 1000 AS TIMESTAMP)", "timestamp", pl.Datetime("us"), datetime(2026, 12, 29, 13)),
    ],
)
def test_differences_from_postgresql_that_programs_rely_on(databases, expression, name, dtype, value):
    frame = databases.ours(f"SELECT {expression} FROM trades LIMIT 1")
    assert (frame.columns, frame.dtypes, frame.item()) == ([name], [dtype], value)


@pytest.mark.parametrize(
    ("written", "stored"),
    [
        ("open_day = '2027-01-05'", "open_day = 20270105"),
        ("DATE '2027-01-31' + 1 <= trading_day", "trading_day >= 20270201"),
        ("timestamp >= '1970-01-02'", "timestamp >= 57600000000000"),
        ("timestamp < TIMESTAMP '1970-01-01 09:00:00.000000001' - INTERVAL '1 hour'", "timestamp < 1"),
        ("trade_id IN ('T0000000042', '43')", "trade_id IN (42, 43)"),
    ],
)
def test_constants_take_the_stored_form_by_which_files_are_skipped(written, stored):
    tree, _ = sql.validated_tree(f"SELECT * FROM lots WHERE {written}", BY_NAME)
    assert tree.args["where"].this.sql() == stored


@pytest.mark.parametrize(
    ("expression", "remedy"),
    [
        ("trading_day + 1 > DATE '2027-01-01'", "CAST(trading_day AS DATE) + 1"),
        ("timestamp > 'yesterday'", "write a day like"),
        ("timestamp > TIME '09:30'", "CAST(timestamp AS TIME)"),
        ("TO_TIMESTAMP(timestamp)", "takes seconds"),
        ("timestamp AT TIME ZONE 'Europe/Paris'", "add an INTERVAL"),
        ("timestamp * 10", "DECIMAL(38, 0)"),
        ("POWER(volume, 40)", "DOUBLE PRECISION"),
        ("turnover / 0", "NULLIF"),
        ("price[1]", "ask_prices[1]"),
        ("NOW()", "MAX(timestamp)"),
        ("EXISTS (SELECT 1 FROM fills GROUP BY seq HAVING MAX(fills.price) > trades.price + 4)", "join the two tables"),
        ("CAST(trading_day AS DATE) + 99999999", "years 1 to 9999"),
        ("timestamp + INTERVAL '9000 years'", "years 1 to 9999"),
        ("volume" + " ^ seq" * 40, "WITH subquery"),
    ],
)
def test_an_error_says_what_to_write(databases, expression, remedy):
    with pytest.raises(BadQuery, match=re.escape(remedy)):
        databases.ours(f"SELECT {expression} FROM trades")


@pytest.mark.parametrize("column", ["SUBSTRING(instrument_id, 6)", "'SHFE.' || SUBSTRING(instrument_id, 6)"])
@pytest.mark.parametrize(
    ("condition", "operator"),
    [("= 'cu2701'", "="), ("<> 'cu2701'", "<>"), ("IN ('cu2701', 'x')", "="), ("NOT IN ('cu2701')", "<>")],
)
def test_a_computed_instrument_id_may_hold_short_names_or_ids(databases, column, condition, operator):
    computed = f"SELECT {column} AS instrument_id FROM trades"
    count = databases.ours(f"SELECT COUNT(*) FROM ({computed}) t WHERE instrument_id {condition}").item()
    stored = databases.ours(f"SELECT COUNT(*) FROM trades WHERE instrument_id {operator} 'SHFE.cu2701'").item()
    assert count == stored > 0


@pytest.mark.parametrize(
    "condition",
    [
        "CASE instrument_id WHEN 'cu2701' THEN true END",
        "instrument_id IS NOT DISTINCT FROM 'cu2701'",
        "instrument_id IN ('cu2701', NULL)",
    ],
)
def test_short_names_match_the_ids_of_a_computed_column(databases, condition):
    computed = "SELECT COALESCE(instrument_id, 'x') AS instrument_id FROM trades"
    count = databases.ours(f"SELECT COUNT(*) FROM ({computed}) t WHERE {condition}").item()
    assert count == databases.ours("SELECT COUNT(*) FROM trades WHERE instrument_id = 'SHFE.cu2701'").item()


@pytest.mark.parametrize("form", ["rows", "json", "csv", "parquet"])
def test_dates_times_and_intervals_can_be_returned_in_every_form(databases, form):
    frame = databases.ours("SELECT DATE(timestamp) a, timestamp::TIME b, timestamp - DATE '2027-01-01' c FROM trades")
    _, row_count = worker._BODIES[form](frame, 10**6)
    assert row_count == frame.height


@pytest.mark.parametrize(
    "condition",
    ["f.price > t.price + 4", "«f.trading_day = t.timestamp¦as_date(f.trading_day) = shanghai(t.timestamp)»"],
)
def test_forms_of_exists_that_need_polars_2_2(databases, condition):
    ours, theirs = both_forms(f"SELECT log_index FROM trades t WHERE EXISTS (SELECT 1 FROM fills f WHERE {condition})")
    if pl.__version__.startswith("2.1."):
        with pytest.raises(BadQuery, match="join the two tables"):
            databases.ours(ours)
    else:
        assert difference(databases.ours(ours).rows(), databases.theirs(theirs), ordered=False) is None


def test_the_translation_logs_no_warning(caplog):
    sql.validate_sql("SELECT * EXCEPT (price) FROM trades", BY_NAME)
    assert caplog.messages == []


@pytest.mark.parametrize("frame", ["ROWS BETWEEN 3 PRECEDING AND 1 PRECEDING", "RANGE 3 PRECEDING"])
def test_a_deviation_over_groups_is_rejected_where_it_would_lose_digits(frame):
    text = f"SELECT STDDEV(MAX(price)) OVER (ORDER BY log_index {frame}) FROM trades GROUP BY log_index"
    with pytest.raises(BadQuery, match="would lose digits"):
        ask(view(trade(1, "a", 5_000, 1)), {"query_type": {"Sql": {"query": text}}})
