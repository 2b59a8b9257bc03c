"""The reader of bars counts every value that it repairs, and names every column that it ignores."""

import random
from collections import Counter
from datetime import date, datetime, timedelta

import pytest

from node.recordings.bar_paths import merged
from node.recordings.errors import RecordingError
from node.recordings.model import DAILY

HEADER = "symbol,datetime,open,high,low,close,volume,turnover,open_interest"
YUAN_PER_TICK = 10  # of PTA: 2 yuan times 5 tons
MINUTES = [datetime(2022, 4, 6, 9, 0) + timedelta(minutes=n) for n in range(75)]
DAYS = [day for n in range(100) if (day := date(2022, 4, 6) + timedelta(n)).weekday() < 5]


def repairs(found):
    """Return the number of repaired rows by the subject of each reason."""
    return {" ".join(one.reason.split()[1:3]): one.rows for one in found.report.repaired}


@pytest.mark.parametrize("times", [MINUTES, DAYS], ids=["minutes", "days"])
@pytest.mark.parametrize("seed", range(3))
def test_each_value_is_the_files_or_is_counted(read, times, seed):
    dice = random.Random(seed)
    lines, turnovers, counts = [HEADER], [], Counter()
    for time in times:
        close, volume = dice.randrange(5_800, 6_000, 2), dice.randrange(1, 500)
        true = (close - 2) * volume * 5
        cells = {"yuan": true, "wan": true / 10_000, "high": true * 1.01, "negative": -true, "empty": "", "zero": 0}
        kind = dice.choice(list(cells))
        interest = dice.choice([700, 700, -1, ""])
        has_volume = dice.random() < 0.9
        if not has_volume:
            kind = "empty"
        lines.append(
            f"TA2301,{time},{close},{close},{close - 4},{close},{volume if has_volume else ''},{cells[kind]},{interest}"
        )
        counts["open interest"] += interest != 700
        counts["volume was"] += not has_volume
        counts["turnover did"] += kind in ("high", "negative")
        counts["turnover is"] += has_volume and kind in ("empty", "zero") and times is MINUTES
        if has_volume:
            turnovers.append(true if kind in ("yuan", "wan") else close * volume * 5 if cells[kind] else 0)
    found, days = read("\n".join(lines), stamped="begin")
    assert [bar.turnover * YUAN_PER_TICK for bars in days for bar in bars if bar.volume] == turnovers
    assert repairs(found) == +counts


def test_a_day_keeps_its_turnover_although_its_average_price_is_rounded(read):
    dice = random.Random(0)
    lines, price, lots, value, total = [HEADER], 5_900, 0, 0, 0
    for time in MINUTES:
        price += dice.choice((-4, 0, 4))
        volume = dice.randint(60, 160)
        lots += volume
        value += volume * price
        before, total = total, lots * round(value / lots / 2) * YUAN_PER_TICK
        lines.append(f"TA2301,{time},{price},{price},{price},{price},{volume},{total - before},700")
    found, (bars,) = read("\n".join(lines), stamped="begin")
    (day,) = merged(bars, DAILY, 20220406)
    assert day.turnover * YUAN_PER_TICK == pytest.approx(total, rel=0.001)
    assert repairs(found)["turnover did"] > 10


@pytest.mark.parametrize("times", [MINUTES, DAYS], ids=["minutes", "days"])
def test_columns_that_a_file_lacks_are_no_repairs(read, times):
    rows = [f"TA2301,{time},5900,5900,5900,5900,3" for time in times]
    found, days = read("\n".join(["symbol,datetime,open,high,low,close,volume", *rows]), stamped="begin")
    assert list(found.report.findings()) == []
    assert {bar.turnover for bars in days for bar in bars} == {0}


def test_moved_bars_running_extremes_and_rounded_prices_are_counted(read):
    times = [datetime(2022, 4, 6, 8, 59), *MINUTES]
    rows = [f"TA2301,{time},5900,5910,5890,{5900.5 if n == 9 else 5900},3,,700" for n, time in enumerate(times)]
    found, _ = read("\n".join([HEADER, *rows]), stamped="begin", round=True)
    assert repairs(found) == {"price lay": 1, "bar of": 1, "high or": len(MINUTES) - 1}


def test_ignored_columns_are_named_until_an_option_reads_them(read):
    text = ",symbol,date,open,high,low,close,volume,opeinterest,turnover,amount,ask2\n"
    text += "0,TA2301,2022-04-06,2,2,2,2,1,700,10,9,4"
    (line,) = read(text)[0].report.findings()
    assert "data.csv: ignored columns: 'opeinterest', 'amount', 'ask2'; to read one, give --columns" in line
    found, _ = read(text, columns="opeinterest=open_interest")
    assert found.days[0].open_interest == 700
    assert "opeinterest" not in "".join(found.report.findings())


def test_a_tick_files_ignored_columns_are_named_unless_they_are_ctps(read):
    text = "symbol,datetime,last,volume,bid1,bid_volume1,opeinterest,AveragePrice\n"
    text += "TA2301,2022-04-06 09:00:01,5900,1,5898,1,700,5900"
    assert "ignored columns: 'opeinterest';" in "".join(read(text)[0].report.findings())
    assert "ignored" not in "".join(read(text, columns="opeinterest=open_interest")[0].report.findings())


def test_a_day_that_lacks_its_night_is_named(read):
    rows = ["TA2301,2022-04-07 09:00:01,5900,600", "TA2301,2022-04-07 09:00:02,5902,1000"]
    found, _ = read("\n".join(["symbol,datetime,last,total_volume", *rows]))
    assert "CZCE.TA301 on 20220407: a day begins in mid-session" in "".join(found.report.findings())
    subjects = [subjects for text, subjects in found.report.notes.items() if "mid-session" in text]
    assert subjects == [["CZCE.TA301"]], "scripts match the contract's id in `market inspect --json`"


@pytest.mark.parametrize(
    ("titles", "option"), [("date,dataTime", "dataTime=time"), ("dataDate,time", "dataDate=date")], ids=["time", "date"]
)
def test_the_error_about_an_unknown_title_of_the_time_names_its_option(read, titles, option):
    text = f"symbol,{titles},last,volume\nTA2301,2022-04-06,09:00:01,5900,1"
    with pytest.raises(RecordingError, match=f"--columns TITLE={option.partition('=')[2]}"):
        read(text)
    assert read(text, columns=option)[0].days[0].trading_day == 20220406


def test_round_gets_past_a_price_between_ticks_outside_trading_hours(read):
    text = "symbol,datetime,last,volume\nTF1706,2017-03-21 07:00:00,99.313,0\nTF1706,2017-03-21 09:15:01,99.31,1"
    with pytest.raises(RecordingError, match="--round"):
        read(text)
    assert read(text, round=True)[0].days[0].rows == 1


def test_files_whose_titles_name_their_contracts_share_one_line_of_ignored_columns(read):
    def download(contract):
        titles = ",".join(f"{contract}.{title}" for title in ("open", "high", "low", "close", "volume", "open_oi"))
        return f"datetime,{titles}\n2022-04-06,2,2,2,2,1,700"

    files = download("CZCE.TA301"), download("CZCE.TA302")
    (line,) = read(*files)[0].report.findings()
    assert "ignored columns: 'open_oi';" in line
    found, _ = read(*files, columns="open_oi=open_interest")
    assert [day.open_interest for day in found.days] == [700, 700]


@pytest.mark.parametrize("times", [MINUTES, DAYS], ids=["minutes", "days"])
def test_the_settlement_column_is_named_where_it_is_ignored(read, times):
    rows = [f"TA2301,{time},5900,5900,5900,5900,3,5902" for time in times]
    found, _ = read("\n".join(["symbol,datetime,open,high,low,close,volume,settle", *rows]), stamped="begin")
    is_named = "settlement price is ignored" in "".join(found.report.findings())
    assert is_named == (not found.days[0].settlement) == (times is MINUTES)
