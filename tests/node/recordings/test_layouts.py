"""Layouts whose dates, times or codes are easy to misread."""

from compression import zstd
from datetime import date, time, timedelta

import openpyxl
import polars as pl
import pytest

from node.recordings.errors import RecordingError
from node.recordings.reader import open_recording


def days_of(path, *lines):
    if lines:
        path.write_text("\n".join(lines) + "\n")
    with open_recording([path]) as recording:
        return recording.days


def test_a_hyphen_may_join_the_date_and_the_time(tmp_path):
    rows = [f" 2024/03/05-{clock},7000,7000,7000,7000,1" for clock in ("21:05", "21:10", "01:00", "09:05", "09:10")]
    (day,) = days_of(tmp_path / "cu2405.csv", "time,open,high,low,close,volume", *rows)
    assert (day.trading_day, day.volume) == (20240305, 5)


def nights(code, first_night, prices=(7000, 7100)):
    yield "TradingDay,InstrumentID,LastPrice,Volume,UpdateTime"
    for number, price in enumerate(prices):
        yield from (f"{first_night + number},{code},{price},{n},21:00:0{n}" for n in (1, 2))
        yield from (f"{20240305 + number},{code},{price},{n},09:00:0{n}" for n in (3, 4))


@pytest.mark.parametrize("first_night", [20240304, 20240305])
def test_the_trading_day_of_czce_may_be_the_calendar_day_at_night(tmp_path, first_night):
    days = days_of(tmp_path / "a.csv", *nights("TA405", first_night), *nights("rb2405", 20240305))
    found = [(day.trading_day, day.rows, day.high - day.low) for day in days]
    assert found == [(20240305, 4, 0)] * 2 + [(20240306, 4, 0)] * 2


def test_unclear_nights_name_the_column_and_the_option(tmp_path):
    with pytest.raises(RecordingError, match=r"column 1 \(TradingDay\).*--night-date"):
        days_of(tmp_path / "a.csv", *nights("TA405", 20240304, (7000, 7000)))


@pytest.mark.parametrize("codes", [("SR1405", "SR2405"), ("SR405", "SR405")])
def test_months_ten_years_apart_are_two_contracts(tmp_path, codes):
    rows = [f"{codes[day > 2020_00_00]},{day},5,5,5,5,1" for day in (20131231, 20140304, 20240304)]
    days = days_of(tmp_path / "a.csv", "symbol,date,open,high,low,close,volume", *rows)
    assert [day.contract.instrument_id for day in days] == ["CZCE.SR1405", "CZCE.SR1405", "CZCE.SR405"]


@pytest.mark.parametrize("clock", [time(9, 30, 0, 500_000), timedelta(hours=9.5, milliseconds=500)])
@pytest.mark.parametrize("pack", [bytes, zstd.compress])
def test_a_typed_time_of_day_keeps_its_fraction(tmp_path, clock, pack):
    frame = pl.DataFrame({"date": [date(2024, 3, 5)], "time": [clock], "last": [3700], "volume": [1]})
    (path := tmp_path / "rb2405.feather").write_bytes(pack(frame.write_ipc(None).getvalue()))
    assert days_of(path)[0].first_ns == 1_709_602_200_500 * 10**6


def test_a_formula_without_a_value_is_an_error_only_in_a_needed_column(tmp_path):
    book, path = openpyxl.Workbook(), tmp_path / "rb2405.xlsx"
    book.active.append(["date", "open", "high", "low", "close", "volume", "range"])
    book.active.append(["2024-03-05", 5, 5, 5, 5, 7, "=C2-D2"])
    book.save(path)
    assert days_of(path)[0].volume == 7
    book.active.append(["2024-03-06", 5, 5, 5, 5, "=F2*2"])
    book.save(path)
    with pytest.raises(RecordingError, match=r"line 3, column 6 \(volume\).*formula without value; resave"):
        days_of(path)


@pytest.mark.parametrize(("amount", "turnover"), [(3_710_000, 371_000), (371, 371_000), (5, 372_000), ("", 0)])
def test_a_turnover_may_count_ten_thousands(tmp_path, amount, turnover):
    path = tmp_path / "rb2405.csv"
    path.write_text(f"date,open,high,low,close,vol,amount\n20240305,3700,3720,3700,3720,100,{amount}")
    with open_recording([path]) as recording:
        assert recording.recorded_bars(recording.days[0])[0][0].turnover == turnover
