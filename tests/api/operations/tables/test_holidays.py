"""Every date in a table becomes a holiday, or its line is reported."""

from __future__ import annotations

import pytest

from api.operations.tables.holidays import read_holidays


@pytest.mark.parametrize(
    ("text", "days"),
    [
        ("日期,说明\n2027-04-05,清明节（前一晚无夜盘）\n2027-02-08,春节", "02-08 04-05"),
        ("date,name\n2027-05-03,Labour Day (no night session before)", "05-03"),
        ("2027-02-05,春节前无夜盘\n2027-02-08,春节", "02-08"),
        ("2027年休市安排\n发布于 2026-12-01\n\n日期;名称\n2027年1月1日（星期五）;元旦", "01-01"),
        ("sep=;\nHolidays 2027\nNew Year;01/01/2027", "01-01"),
        ("05/04/2027\n15/09/2027", "04-05 09-15"),
        ("4/5/2027\n9/15/2027", "04-05 09-15"),
        ("2027-01-01 00:00:00\n8-Feb-2027\nApril 5th 2027", "01-01 02-08 04-05"),
        ("2027-01-01 2027-02-08", "01-01 02-08"),
        ("2027-01-01, 2027-02-08, 2027-04-05", "01-01 02-08 04-05"),
    ],
)
def test_dates_are_read(text, days):
    table = read_holidays(text)
    assert (table.problems, table.holidays) == ([], [f"2027-{day}" for day in days.split()])


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("10/1/2027\n2027-02-10", "line 1, date '10/1/2027': the date is ambiguous; write 2027-01-10 or 2027-10-01"),
        ("5/4/2027\n15/9/2027\n9/16/2027", "line 1, date '5/4/2027': the date is ambiguous"),
        ("10月1日\n2027-02-10", "line 1 '10月1日': expected a date"),
        ("46388\n2027-02-10", "line 1 '46388': expected a date like 2027-01-01, not a spreadsheet's day number"),
        ("2027-02-08至2027-02-12", "expected one date, without a range"),
        ("2027-02-08 - 12", "expected one date, without a range"),
        ("2026-12-31T16:00:00Z", "without a range or a time"),
        ("2027-04-05,无夜盘", "is 2027-04-05 a holiday?"),
        ("2027-02-08,春节(无夜盘)\n2027-02-09,春节", "is 2027-02-08 a holiday?"),
        ("2027-02-12,春节\n2027-02-15,照常开市", "line 2, remark '照常开市': the remark says that the market is open"),
        ("date,is_open\n2027-01-04,1", "line 1: the column 'is_open' suggests"),
        ("9999-12-31,no night session", "is 9999-12-31 a holiday?"),
        ("", "there are no dates"),
    ],
)
def test_an_unclear_line_is_refused(text, says):
    table = read_holidays(text)
    (problem,) = table.problems
    assert says in str(problem)
    assert table.holidays == []


def test_weekends_are_listed_apart():
    table = read_holidays("2027-01-01\n2027-01-02")
    assert (table.holidays, table.weekends) == (["2027-01-01"], ["2027-01-02"])
