"""The reader tests both readings of an ambiguous file against its data, or asks."""

import random

import pytest

from node.recordings import tables
from node.recordings.errors import RecordingError
from node.recordings.reader import open_recording
from tests.node.recordings.test_reader import ns

GOLD = ((21 * 60, 26 * 60 + 30), (9 * 60, 10 * 60 + 15), (10 * 60 + 30, 11 * 60 + 30), (13 * 60 + 30, 15 * 60))
BARS = "symbol,datetime,open,high,low,close,volume\n"
TICKS = "symbol,datetime,last,volume,open_interest\n"


def gold(days, *, by_trading_day):
    """Return 5-minute bars from Tuesday 5 March on. The price rises in each session, and never between them."""
    rows, price = [], 480
    for day in range(5, 5 + days):
        for minute in (one for start, end in GOLD for one in range(start + 5, end + 1, 5)):
            date = day - (not by_trading_day and 21 * 60 < minute < 24 * 60)
            price += minute in (22 * 60, 11 * 60)
            rows.append(f"au2406,2024-03-{date:02} {minute // 60 % 24:02}:{minute % 60:02}" + f",{price}" * 4 + ",1\n")
    return rows


def dated(trading_day, time):
    return f"2024-03-0{trading_day - (time > '18')} {time}"


def opens(found):
    return [(day.trading_day % 100, day.open * day.contract.tick_units // 10_000, day.rows) for day in found.days]


@pytest.mark.parametrize("by_trading_day", [True, False])
@pytest.mark.parametrize("direction", [1, -1])
@pytest.mark.parametrize("days", [1, 4])
def test_a_night_past_midnight_stays_with_its_trading_day(read, by_trading_day, direction, days):
    found, _ = read(BARS + "".join(gold(days, by_trading_day=by_trading_day)[::direction]))
    assert opens(found) == [(5 + number, 480 + 2 * number, 111) for number in range(days)]


def test_prices_show_that_sorted_dates_are_trading_days(read):
    text = BARS + "".join(sorted(gold(4, by_trading_day=True)))
    with pytest.raises(RecordingError, match="give --night-date calendar or --night-date trading"):
        read(text)
    assert opens(read(text, night_date="trading")[0]) == [(5, 480, 111), (6, 482, 111), (7, 484, 111), (8, 486, 111)]


@pytest.mark.parametrize("seed", range(4))
def test_shuffled_rows_say_nothing_about_their_dates(read, seed):
    rows = gold(1, by_trading_day=False)
    random.Random(seed).shuffle(rows)
    assert opens(read(BARS + "".join(rows))[0]) == [(5, 480, 111)]


def test_a_later_part_of_a_file_may_contradict_the_guess(read, monkeypatch):
    monkeypatch.setattr(tables, "CHUNK_CHARACTERS", 100)
    monkeypatch.setattr(tables, "LINE_CHARACTERS_MAX", 100)
    with pytest.raises(RecordingError, match="--night-date"):
        read(BARS + "".join(gold(1, by_trading_day=True)))


@pytest.mark.parametrize(
    ("titles", "codes", "expected"),
    [
        ("order_book_id,underlying_symbol", ("IF2403,IF", "IF2406,IF"), ["CFFEX.IF2403", "CFFEX.IF2406"]),
        ("symbol,contract", ("IF,IF2403", "IF,IF2406"), ["CFFEX.IF2403", "CFFEX.IF2406"]),
        ("symbol,underlying_symbol", ("KQ.m@CFFEX.IF,CFFEX.IF2403",), ["CFFEX.IF2403"]),
        ("symbol,underlying_symbol", ("CFFEX.IF2403,",), ["CFFEX.IF2403"]),
        ("symbol,contract", ("IF88,IF2403",), ["CFFEX.IF"]),
        ("symbol,underlying_symbol", ("m2405-C-3000,m2405", "IF2403,IF2403"), ["CFFEX.IF2403"]),
    ],
)
def test_the_more_exact_column_names_the_contract(read, titles, codes, expected):
    found, _ = read(
        f"{titles},datetime,last,volume\n" + "".join(f"{one},2024-03-05 09:30:01,3500,1\n" for one in codes)
    )
    assert [day.contract.instrument_id for day in found.days] == expected


@pytest.mark.parametrize(
    ("cells", "expected"),
    [
        ("500 -1 502 503", [500, 500, 502, 503]),
        ("-1 -1 -1 503", [503] * 4),
        ("500 N/A 502 -999", [500, 500, 502, 502]),
        ("-1 -1 -1 -1", [0] * 4),
        ("500 -1 2 3", [500, 499, 501, 504]),
    ],
)
def test_a_negative_open_interest_is_missing_unless_the_column_holds_changes(read, cells, expected):
    rows = [f"IF2406,2024-03-05 09:30:0{n},3500,{n},{cell}\n" for n, cell in enumerate(cells.split())]
    _, (ticks,) = read(TICKS + "".join(rows))
    assert [tick.open_interest for tick in ticks] == expected


def test_a_bar_without_open_interest_keeps_the_one_before(read):
    rows = [f"IF2406,2024-03-05 09:3{n},1,1,1,1,1,{cell}\n" for n, cell in enumerate(("500", "-1", "", "502"))]
    _, (bars,) = read(BARS.replace("\n", ",oi\n") + "".join(rows))
    assert [bar.open_interest for bar in bars] == [500, 500, 500, 502]


def test_a_total_volume_of_bars_may_be_the_days(read):
    def volumes(cells, **options):
        rows = [f"IF2406,2024-03-05 09:{30 + n},1,1,1,1,{cell}\n" for n, cell in enumerate(cells)]
        return [bar.volume for bar in read(BARS.replace("volume", "TotalVolume") + "".join(rows), **options)[1][0]]

    assert volumes(range(3, 33, 3)) == [3] * 10
    assert volumes([3, 6, 4]) == [3, 6, 4]
    with pytest.raises(RecordingError, match="--volume new or --volume total"):
        volumes([3, 6, 9])
    assert (volumes([3, 6, 9], volume="new"), volumes([3, 6, 9], volume="total")) == ([3, 6, 9], [3, 3, 3])
    with pytest.raises(RecordingError, match=r"line 4, .* total volume falls"):
        volumes([3, 6, 4], volume="total")


@pytest.mark.parametrize(
    ("symbol", "minutes", "begins", "ends"),
    [
        ("AP405", 60, "09:00 10:00 11:15 14:15", "10:00 11:15 14:15 15:00"),
        ("AP405", 30, "09:00 09:30 10:00 10:45 11:15 13:45 14:15 14:45",
         "09:30 10:00 10:45 11:15 13:45 14:15 14:45 15:00"),
        ("IF2406", 60, "09:30 10:30 13:00 14:00", "10:30 11:30 14:00 15:00"),
        ("au2406", 60, "21:00 22:00 23:00 00:00 01:00 02:00 09:30 10:45 13:45 14:45",
         "22:00 23:00 00:00 01:00 02:00 09:30 10:45 13:45 14:45 15:00"),
    ],
)  # fmt: skip
@pytest.mark.parametrize("stamped", ["begin", "end"])
def test_bars_in_trading_time_trade_between_their_own_start_and_end(tmp_path, symbol, minutes, begins, ends, stamped):
    stamps = (begins if stamped == "begin" else ends).split()
    rows = [f"{symbol},{dated(day, stamp)},8000,8002,7999,8001,11\n" for day in (5, 6) for stamp in stamps]
    (tmp_path / "bars.csv").write_text(BARS + "".join(rows))
    with open_recording([tmp_path]) as found:
        day = found.days[0]
        assert (day.period, day.volume) == (minutes * 60, 11 * len(stamps))
        assert [bar.volume for bar in found.bars(day, day.period)] == [11] * len(stamps)
        expected = [
            ns(dated(5, time)) + edge
            for pair in zip(begins.split(), ends.split(), strict=True)
            for time, edge in zip(pair, (10**6, -(10**6)), strict=True)
        ]
        assert [tick.time_ns for tick in found.snapshots(day) if tick.trades] == expected
