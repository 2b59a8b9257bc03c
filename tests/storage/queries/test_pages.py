"""Pages of lists against SQL over the whole history, and the files that they read."""

from __future__ import annotations

import random
from typing import Any

import msgspec
import pytest

from storage.queries import query
from storage.queries.pages import read_page
from tests.storage.days import ALL, FIRST_DAY, Days, files_read

ORDERS = """
    SELECT order_id, LAST(account_id) AS account_id, LAST(instrument_id) AS instrument_id, LAST(state) AS state,
        LAST(reason) AS reason, LAST(volume_left) AS volume_left, COALESCE(SUM(volume), 0) AS filled,
        COALESCE(SUM(volume * price), 0) AS cost, FIRST(timestamp) AS inserted, LAST(timestamp) AS updated
    FROM (SELECT * FROM order_states WHERE order_id IS NOT NULL ORDER BY log_index, seq) AS steps
    GROUP BY order_id ORDER BY order_id DESC"""
TRADES = """
    SELECT taker.log_index AS log_index, taker.seq AS seq, taker.timestamp AS timestamp, taker.price AS price,
        taker.instrument_id AS instrument_id, taker.order_id AS taker_order, maker.account_id AS maker_account
    FROM fills AS taker JOIN fills AS maker ON taker.trade_id = maker.trade_id
    WHERE taker.role = 'TAKER' AND maker.role = 'MAKER' ORDER BY log_index DESC"""
LISTS = {
    "orders": ("order_states", ORDERS),
    "trades": ("fills", TRADES),
    "rows": ("fills", "SELECT * FROM fills ORDER BY log_index DESC, seq DESC"),
}
STATES = ["ACCEPTED", "PARTIALLY_FILLED", "FILLED", "CANCELLED", "EXPIRED"]


@pytest.fixture(scope="module")
def week(tmp_path_factory):
    return Days(tmp_path_factory.mktemp("week"), 7)


@pytest.fixture(scope="module")
def month(tmp_path_factory):
    return Days(tmp_path_factory.mktemp("month"), 20, lasting=False)


def page(days: Days, accounts: list[str] | None = None, **request: Any) -> tuple[list[dict[str, Any]], int]:
    scope = ALL if accounts is None else dict.fromkeys(ALL, frozenset(accounts))
    frame, total = read_page(msgspec.json.encode({"limit": 5} | request), days.view(), scope)
    return frame.to_dicts(), total


def select(days: Days, sql: str) -> list[dict[str, Any]]:
    request = query.parse(msgspec.json.encode({"query_type": {"Sql": {"query": sql}}}))
    return query.run(request, days.view(), ALL, 10_000)[0].to_dicts()


@pytest.mark.integration
@pytest.mark.parametrize("view", LISTS)
def test_pages_and_totals_equal_those_of_the_whole_list(week, view):
    table, sql = LISTS[view]
    everything, rng, filled = select(week, sql), random.Random(1), 0
    key, time = (["order_id"], "inserted") if view == "orders" else (["log_index", "seq"], "timestamp")
    for _ in range(60 if view == "orders" else 25):
        rows, request = everything, {"table": table, "view": view, "limit": rng.choice((1, 7, 50))}
        accounts = rng.choice((None, None, ["A1"], ["A2", "账户", "nobody"])) if view != "trades" else None
        if accounts is not None:
            rows = [row for row in rows if row["account_id"] in accounts]
        if rng.random() < 0.3:
            request["matches"] = [{"columns": ["instrument_id"], "values": ["x"]}]
            rows = [row for row in rows if row["instrument_id"] == "x"]
        if rng.random() < 0.4:
            start, end = request["time"] = sorted((rng.randrange(150), rng.randrange(150)))
            rows = [row for row in rows if start <= row[time] <= end]
        if view == "orders" and rng.random() < 0.6:
            request["states"] = rng.sample(STATES, rng.randint(1, 3))
            rows = [row for row in rows if row["state"] in request["states"]]
        skip = rng.randrange(len(rows) + 2)
        if 0 < skip <= len(rows) and rng.random() < 0.5:
            request["before"] = [rows[skip - 1][column] for column in key]
        else:
            request["skip"] = skip
        found, total = page(week, accounts, **request)
        assert total == len(rows), request
        shown = [{column: row[column] for column in everything[0]} for row in found]
        assert shown == rows[skip : skip + request["limit"]], request
        filled += bool(found)
    assert filled > 15


@pytest.mark.integration
@pytest.mark.parametrize(
    "request_",
    [
        {"table": "order_states", "view": "orders"},
        {"table": "order_states", "view": "orders", "states": ["CANCELLED", "FILLED"]},
        {"table": "order_states", "view": "orders", "states": ["ACCEPTED"]},
        {"table": "fills", "view": "trades"},
        {"table": "audit", "matches": [{"columns": ["code"], "values": [0], "negated": True}]},
    ],
)
def test_the_newest_page_reads_no_archived_rows_once_the_files_are_counted(month, request_):
    first = page(month, **request_)
    with files_read() as names:
        assert page(month, **request_) == first
    assert names == set()


@pytest.mark.integration
def test_files_are_counted_once_for_all_accounts(month):
    page(month, ["A1"], table="order_states", view="orders")
    with files_read() as names:
        rows, total = page(month, ["A2"], table="order_states", view="orders")
    assert total == sum(row["account_id"] == "A2" for row in select(month, ORDERS))
    assert (len(rows), names) == (5, set())


def test_an_old_page_reads_only_its_day(month):
    _, total = page(month, table="order_states", view="orders")
    by_id = [{"columns": ["order_id"], "values": [3]}]
    for request in ({"skip": total - 5}, {"before": [6]}, {"time": [0, 5]}, {"matches": by_id}):
        with files_read() as names:
            rows, _ = page(month, table="order_states", view="orders", **request)
        assert 3 in [row["order_id"] for row in rows]
        assert f"orders-{FIRST_DAY}" in names
        assert names <= {f"orders-{FIRST_DAY}", f"fills-{FIRST_DAY}"}


@pytest.mark.integration
def test_an_order_is_found_by_id_after_its_first_day_was_pruned(week, monkeypatch):
    order = next(row for row in reversed(select(week, ORDERS)) if row["inserted"] < 20 < row["updated"])
    monkeypatch.setitem(week.archived["orders"], FIRST_DAY, None)
    request = {"table": "order_states", "view": "orders"}
    request["matches"] = [{"columns": ["order_id"], "values": [order["order_id"]]}]
    rows, total = page(week, [order["account_id"]], **request)
    assert (total, rows[0]["state"]) == (1, order["state"])
    assert page(week, ["nobody"], **request) == ([], 0)
