"""A query's range of trading days decides which omissions are reported, so it must never be too narrow."""

import pytest

from storage.queries.omissions import ALL_DAYS
from storage.queries.sql_bounds import days_of_sql


@pytest.mark.parametrize(
    ("where", "days"),
    [
        ("trading_day = 5", (5, 5)),
        ("(trading_day BETWEEN 3 AND 9 AND (fee > 0 AND trading_day < 8))", (3, 7)),
        ("trading_day IN (7, 2)", (2, 7)),
        ("trading_day = 5 OR fee > 0", ALL_DAYS),
        ("NOT trading_day = 5", ALL_DAYS),
        ("trading_day NOT IN (5)", ALL_DAYS),
        ("trading_day <> 5", ALL_DAYS),
        ("trading_day IN (5, volume)", ALL_DAYS),
        ("5 < trading_day", ALL_DAYS),
        ("TRUE", ALL_DAYS),
        ("trading_day = 5 AND order_id IN (SELECT order_id FROM orders)", ALL_DAYS),
    ],
)
def test_only_certain_conditions_narrow_the_days(where, days):
    assert days_of_sql(f"SELECT * FROM fills WHERE {where}") == days


def test_a_filter_on_a_derived_table_does_not_narrow_the_days():
    assert (
        days_of_sql("SELECT * FROM (SELECT MAX(trading_day) AS trading_day FROM fills) t WHERE trading_day = 5")
        == ALL_DAYS
    )
