"""Bars as vendors write them: odd rows, continuous series, and files that are named after a product."""

import random
from datetime import date, timedelta

import pytest

from node.recordings.errors import RecordingError

HEADER = "symbol,date,open,high,low,close,volume"
DAYS = [day for n in range(300) if (day := date(2024, 1, 2) + timedelta(n)).weekday() < 5]


def daily(*odd, days=5, symbol="rb2501"):
    """Return a file with ordinary bars, after the given ones."""
    rows = [*odd, *["3700,3730,3690,3720,901"] * days]
    return "\n".join([HEADER, *(f"{symbol},{day},{row}" for day, row in zip(DAYS, rows, strict=False))])


def names(found):
    return [day.contract.instrument_id for day in found.days]


@pytest.mark.parametrize("volume", [0, 3])
def test_a_close_outside_the_range_widens_it_and_is_counted(read, volume):
    found, _ = read(daily(f"3645,3645,3645,3661,{volume}", f"3645,3650,3640,3630,{volume}"))
    assert [(day.high, day.low) for day in found.days[:2]] == [(3661, 3645), (3650, 3630)]
    (text,) = found.report.findings()
    assert text.startswith("Repaired 2 rows: the open or close lay outside")
    assert text.endswith("data.csv, line 2)")


def test_intraday_bars_are_repaired_too(read):
    rows = [f"rb2501,2024-01-02 09:0{n}:00,3700,3701,3699,{3705 if n == 1 else 3700},9" for n in range(4)]
    _, (bars,) = read("\n".join([HEADER, *rows]), stamped="begin")
    assert [bar.high for bar in bars] == [3701, 3705, 3701, 3701]


def test_a_mistyped_price_leaves_out_its_row(read):
    found, _ = read(daily("3700,3730,3690,37200,901"))
    assert (len(found.days), [one.line for one in found.report.left_out]) == (5, [2])


def test_a_month_that_hardly_traded_does_not_stop_the_others(read):
    idle = daily(*["3645,3645,3645,3661,0"] * 20, "3645,3645,3645,3661,2", days=0, symbol="rb2412")
    assert len(read(daily(), idle)[0].days) == 26


def test_swapped_columns_are_refused_even_among_sound_files(read):
    swapped = daily(days=12, symbol="rb2412").replace("low,close", "close,low")
    with pytest.raises(RecordingError, match=r"1data.csv, line 2, .* in 12 of the 12 rows .* swapped"):
        read(daily(days=100), swapped)


@pytest.mark.parametrize("files", [1, 4])
def test_swapped_columns_are_refused_although_most_bars_are_flat(read, files):
    """In real minute bars of rebar, such a swap shows in fewer than half of the rows."""
    rows = [f"rb2501,{day} 09:{n:02}:00,3700,3701,3700,{3700 + (n % 3 == 0)},9" for day in DAYS[:8] for n in range(60)]
    size = len(rows) // files
    texts = ["\n".join([HEADER, *rows[at : at + size]]) for at in range(0, len(rows), size)]
    with pytest.raises(RecordingError, match="swapped"):
        read(*(text.replace("low,close", "close,low") for text in texts), stamped="begin")


def test_a_rare_price_between_ticks_is_rounded(read):
    found, _ = read(daily("3700,3730,3690,3720.6,901", days=100))
    assert (found.days[0].close, found.report.repaired[0].rows) == (3721, 1)
    with pytest.raises(RecordingError, match="--round"):
        read(daily("3700,3730,3690,3720.6,901", days=50))


def test_a_row_of_a_weekend_gives_way_to_that_of_monday(read):
    found, _ = read(daily() + "\nrb2501,2024-01-06,3000,3000,3000,3000,1")
    assert ([day.close for day in found.days], found.report.left_out[0].line) == ([3720] * 5, 7)


def test_the_days_below_zero_are_left_out_and_remembered_but_a_marker_is_not(read):
    found, _ = read(daily("-20,-10,-30,-15,901", "-15,12,-16,8,901", symbol="I888"))
    assert (len(found.days), found.negative_days) == (5, {"DCE.i": {20240102, 20240103}})
    assert "Left out 2 rows: a price is below zero" in next(found.report.findings())
    found, _ = read(daily("-1,-1,-1,-1,0", "-1,-1,-1,-1,0"))
    assert (len(found.days), found.negative_days) == (5, {})


SERIES = """order_book_id,date,dominant_id,open,high,low,close,volume
I88,2024-04-08,I2405,900,904,896,900,11
I88,2024-04-09,I2409,840,844,836,840,11
"""


@pytest.mark.parametrize("text", [SERIES, SERIES.replace("order_book_id", "other")])
def test_a_series_that_names_its_months_is_read_as_those(read, text):
    assert names(read(text, name="I88.csv", split_series=True)[0]) == ["DCE.i2405", "DCE.i2409"]
    assert names(read(text, name="I88.csv")[0]) == ["DCE.i", "DCE.i"]  # as an import needs it
    assert names(read(text, instrument="I88", split_series=True)[0]) == ["DCE.i", "DCE.i"]


@pytest.mark.parametrize("title", ["order_book_id", "other"])
def test_a_day_on_which_a_series_names_no_month_is_left_out_and_counted(read, title):
    text = SERIES.replace("order_book_id", title) + "I88,2024-04-10,,840,844,836,840,11"
    found, _ = read(text, name="I88.csv", split_series=True)
    assert (names(found), [one.line for one in found.report.left_out]) == (["DCE.i2405", "DCE.i2409"], [4])
    assert (
        names(read(text.replace("I2405", "").replace("I2409", ""), name="I88.csv", split_series=True)[0])
        == ["DCE.i"] * 3
    )


@pytest.mark.parametrize(("time", "options"), [("", {}), (" 09:00:00", {"stamped": "begin", "period": 60})])
def test_a_month_is_preferred_to_a_series_that_names_it(read, time, options):
    series = SERIES.replace(",I24", f"{time},I24")
    month = series.replace("I88", "I2409").replace("840,844,836,840", "850,854,846,850").replace("dominant_id", "other")
    found, _ = read(series, month, split_series=True, **options)
    assert [day.close / 2 for day in found.days] == [900, 900, 850]
    assert names(read(series.replace("I88", "I2501"), split_series=True, **options)[0]) == ["DCE.i2501"] * 2


def test_two_series_of_one_product_are_both_named(read):
    with pytest.raises(RecordingError, match="I88 and I888 are read as one contract"):
        read(daily(symbol="I88"), daily("3000,3000,3000,3000,1", symbol="I888"))


def test_a_file_may_be_named_after_a_product(read):
    text = daily().replace("symbol", "other")
    assert names(read(text, name="RB.csv")[0])[0] == "SHFE.rb"
    assert names(read(text, name="m.csv", instrument="rb2501")[0])[0] == "SHFE.rb2501"
    with pytest.raises(RecordingError, match="name the file after it"):
        read(text, name="bars.csv")


@pytest.mark.parametrize("step", [1, 2])
def test_daily_bars_are_cleaned_like_bars_that_are_read_one_by_one(read, step):
    """With a `step` of 2, all volumes are even, so those before 2020 count both sides."""
    rng, rows = random.Random(1), []
    for day in (day for n in range(40) if (day := date(2019, 12, 10) + timedelta(n)).weekday() < 5):
        for symbol, tick in (("rb2005", 1), ("SR005", 1), ("ru2005", 5), ("IF2003", 0.2)):
            low, volume = rng.randint(3000, 3100), rng.randint(0, 9) * step
            prices = [round((low + more) * tick, 1) for more in (1, 9, 0, 5)]
            prices[0] = rng.choice([prices[0]] * 9 + [""])
            turnover = rng.choice(["", 7, prices[3] * volume * 10, prices[3] * volume / 1_000])
            cells = [*prices, volume, turnover, rng.choice(["", -1, 500]), rng.choice(["", prices[3]])]
            rows += [(symbol, day, ",".join(map(str, cells)))] * rng.choice([1, 1, 2])

    def summary(time, **options):
        lines = [f"{symbol},{day}{time},{cells}" for symbol, day, cells in rows]
        found, bars = read("\n".join([f"{HEADER},turnover,open_interest,pre_settlement", *lines]), **options)
        days = [
            (day.contract, day.trading_day, day.calendar, day.pre_settlement, day.close, day.volume, day.open_interest)
            for day in found.days
        ]
        turnovers = [bar.turnover for day in bars for bar in day]
        left_out = {one.reason: one.rows for one in found.report.left_out}
        return days, turnovers, left_out, {text: sorted(about) for text, about in found.report.notes.items()}

    assert summary("") == summary(" 10:00:00", period=60, stamped="begin")


@pytest.mark.parametrize("title", ["", "Unnamed: 0"])
def test_the_untitled_index_that_pandas_writes_is_the_time(read, title):
    text = f"{title},symbol,open,high,low,close,volume\n2024-01-02,rb2501,3700,3730,3690,3720,901"
    assert [day.trading_day for day in read(text)[0].days] == [20240102]
    with pytest.raises(RecordingError, match="column 1"):
        read(text.replace("2024-01-02", "0"))


def test_a_missing_column_is_named_as_it_was_typed(read):
    with pytest.raises(RecordingError, match="no column 'Adj_Close'"):
        read(daily(), columns="Adj_Close=close")


def test_a_row_of_saturday_gives_way_to_that_of_sunday(read):
    found, _ = read(
        daily(days=4) + "\nrb2501,2024-01-06,3000,3000,3000,3000,1\nrb2501,2024-01-07,3100,3100,3100,3100,1"
    )
    assert ([day.close for day in found.days], found.report.left_out[0].line) == ([3720] * 4 + [3100], 6)
