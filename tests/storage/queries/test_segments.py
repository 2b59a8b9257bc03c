"""Queries skip the files that they do not need, and return what they would without skipping."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from storage.queries import dataframes, query
from storage.queries.jobs import Settled
from tests.storage.days import ALL, FIRST_DAY, Days, files_read

EVERY = set(range(1, 8))  # the archived days of the month; each has 40 log entries and 20 ns


@pytest.fixture(scope="module")
def days(tmp_path_factory):
    return Days(tmp_path_factory.mktemp("days"), 10)


def check(days: Days, monkeypatch, request: dict[str, Any], expected: set[int], scope: Any = ALL) -> None:
    parsed = query.parse(msgspec.json.encode(request))
    with files_read() as names:
        frame, truncated = query.run(parsed, days.view(), scope, 1_000)
    assert {int(name[-8:]) - FIRST_DAY + 1 for name in names} == expected
    monkeypatch.setattr(dataframes, "within", lambda segments, _: segments)
    monkeypatch.setattr(dataframes, "leading", lambda segments, *_: segments)
    whole, cut = query.run(parsed, days.view(), scope, 1_000)
    assert (frame.columns, frame.rows(), truncated) == (whole.columns, whole.rows(), cut)
    assert frame.height


@pytest.mark.integration
@pytest.mark.parametrize(
    ("sql", "expected"),
    [
        ("SELECT COUNT(*), SUM(volume) FROM trades WHERE trading_day = '2027-01-03'", {3}),
        ("SELECT COUNT(*) FROM orders WHERE (trading_day > 20270105 AND seq > 0) AND log_index <= 240", {6}),
        ("SELECT COUNT(*) FROM audit WHERE timestamp BETWEEN 45 AND 65", {3, 4}),
        ("SELECT COUNT(*) FROM audit WHERE log_index IN (40, 41)", {1, 2}),
        ("SELECT COUNT(*) FROM audit WHERE trading_day = 19990101", set()),
        ("WITH a AS (SELECT * FROM audit WHERE log_index <= 40) SELECT COUNT(*) FROM a", {1}),
        ("SELECT seq FROM audit WHERE log_index = 1 UNION ALL SELECT seq FROM audit WHERE log_index = 81", {1, 2, 3}),
        ("SELECT * FROM audit LIMIT 10", {1}),
        ("SELECT a.* FROM audit AS a WHERE a.code = 0 LIMIT 5 OFFSET 30", {1, 2, 3}),
        ("SELECT actor FROM audit ORDER BY log_index DESC LIMIT 10", set()),
        ("SELECT * FROM audit WHERE timestamp < 70 ORDER BY timestamp DESC, log_index LIMIT 3", {4}),
        ("SELECT COUNT(*) FROM audit WHERE DATE '2027-01-05' < trading_day", {6, 7}),
        # Nothing may be skipped for these.
        ("SELECT COUNT(*) FROM audit LIMIT 1", EVERY),
        ("SELECT DISTINCT trading_day FROM audit ORDER BY trading_day LIMIT 5", EVERY),
        ("SELECT COUNT(*) OVER () FROM audit LIMIT 1", EVERY),
        ("SELECT -log_index AS log_index FROM audit ORDER BY log_index LIMIT 1", EVERY),
        ("SELECT code AS timestamp, log_index FROM audit ORDER BY timestamp, log_index DESC LIMIT 1", EVERY),
        ("SELECT log_index FROM audit ORDER BY code, log_index DESC LIMIT 1", EVERY),
        ("SELECT COUNT(*) FROM audit WHERE trading_day = 20270101 OR code = 0", EVERY),
        ("SELECT COUNT(*) FROM audit WHERE trading_day NOT IN (20270101)", EVERY),
        ("SELECT COUNT(*) FROM audit WHERE log_index NOT BETWEEN 1 AND 40", EVERY),
        ("SELECT seq FROM audit WHERE log_index = 1 UNION ALL SELECT seq FROM audit", EVERY),
        ("SELECT COUNT(*) FROM audit WHERE log_index = 1 AND code IN (SELECT code FROM audit)", EVERY),
        ("SELECT COUNT(*) FROM audit AS a JOIN audit AS b ON a.code = b.code WHERE b.log_index = 1", EVERY),
    ],
)  # fmt: skip
def test_sql_reads_only_the_files_that_it_needs(days, monkeypatch, sql, expected):
    check(days, monkeypatch, {"query_type": {"Sql": {"query": sql}}}, expected)


BY_INDEX = {"order_by": [{"column": "log_index"}], "limit": 10}


@pytest.mark.parametrize(
    ("more", "expected"),
    [
        (BY_INDEX, {1}),
        (BY_INDEX | {"keep": "Last"}, set()),
        (BY_INDEX | {"keep": "Last", "time_range": {"start": 0, "end": 42}}, {1, 2, 3}),
        (BY_INDEX | {"keep": "First", "time_range": {"start": 85, "end": 999}}, {5}),
        ({"limit": 3, "keep": "Last"}, set()),
        ({"limit": 5, "order_by": [{"column": "timestamp", "descending": True}], "keep": "Last"}, {1}),
        ({"filters": [{"column": "trading_day", "op": "Eq", "value": {"String": "2027-01-02"}}]}, {2}),
        ({"filters": [{"column": "log_index", "op": "Ne", "value": {"Int": 1}}]}, EVERY),
        ({"limit": 1, "aggregations": [{"agg_type": "Count", "column": "seq"}]}, EVERY),
    ],
)
@pytest.mark.integration
def test_structured_queries_read_only_the_files_that_they_need(days, monkeypatch, more, expected):
    check(days, monkeypatch, {"query_type": {"Structured": {"from": "audit"}}} | more, expected)


def test_a_limit_counts_only_the_rows_that_the_caller_may_see(days, monkeypatch):
    sql = "SELECT * FROM orders ORDER BY log_index DESC, seq LIMIT 3"
    scope = {"orders": Settled(20270107, [])}
    parsed = query.parse(msgspec.json.encode({"query_type": {"Sql": {"query": sql}}}))
    assert query.run(parsed, days.view(), scope, 10)[0]["trading_day"].to_list() == [20270107] * 3


def test_many_short_segments_do_not_lengthen_the_query_plan(tmp_path):
    """Polars plans each input of a union separately, which takes seconds for thousands of them."""
    view = Days(tmp_path, days=3, steps=400).view()
    scan = dataframes.TableScan("orders")
    assert len(view.segments(scan)) > 50
    (frame,) = view.frames([scan])
    assert frame.explain(optimized=False).count("DF [") == 1
