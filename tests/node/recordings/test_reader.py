"""Reading small files of ticks and bars in the layouts of other programs, and refusing unusable ones."""

# ruff: noqa: E501 (tables of cases)

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import zipfile
from compression import zstd
from datetime import datetime
from decimal import Decimal
from itertools import pairwise

import openpyxl
import polars as pl
import pytest

from node.recordings import tables
from node.recordings.bar_paths import snapshots_of
from node.recordings.columns import CTP_TITLES
from node.recordings.errors import RecordingError
from node.recordings.model import BUY, SELL, Bar
from node.recordings.reader import open_recording

BARS = """symbol,datetime,open,high,low,close,volume
rb2405,2024-01-12 21:01:00,3900,3905,3899,3904,1520
rb2405,2024-01-12 21:02:00,3904,3906,3902,3902,801
rb2405,2024-01-15 15:00:00,3890,3891,3889,3891,12
"""
TICKS = "symbol,datetime,last,volume,bid1,bid_volume1,ask1,ask_volume1\n"


def ns(text):
    return round(datetime.fromisoformat(f"{text}+08:00").timestamp() * 10**6) * 1_000


EXPECTED = [
    Bar(ns("2024-01-12 21:00"), 3900, 3905, 3899, 3904, 1520),
    Bar(ns("2024-01-12 21:01"), 3904, 3906, 3902, 3902, 801),
    Bar(ns("2024-01-15 14:59"), 3890, 3891, 3889, 3891, 12),
]


def left_out(found):
    return {one.reason: (one.rows, one.line) for one in found.report.left_out}


def rewritten(header, row, lines=BARS):
    """Write the rows of BARS in another layout."""
    rows = []
    for line in lines.splitlines()[1:]:
        _, stamp, *cells = line.split(",")
        rows.append(row.format(*cells, t=datetime.fromisoformat(stamp), begin=ns(stamp) - 60 * 10**9))
    return "\n".join([header, *rows, ""])


def parquet(text):
    frame = pl.read_csv(text.encode(), try_parse_dates=True)
    frame = frame.with_columns(pl.col("datetime").dt.replace_time_zone("Asia/Shanghai").dt.convert_time_zone("UTC"))
    frame.write_parquet(buffer := io.BytesIO())
    return buffer.getvalue()


def feather(text):
    pl.read_csv(text.encode(), try_parse_dates=True).write_ipc(buffer := io.BytesIO(), compression="lz4")
    return buffer.getvalue()


def workbook(text, *, two_columns=False):
    """Write the rows as Excel holds them, with typed cells, a title and a sheet of notes."""
    book = openpyxl.Workbook()
    book.active.append(["Notes", "from the vendor"])
    sheet = book.create_sheet()
    sheet.append(["Rebar"])
    header, *lines = text.splitlines()
    sheet.append([*header.replace("datetime", "date,time" if two_columns else "datetime").split(","), "remark"])
    for line in lines:
        symbol, stamp, *cells = line.split(",")
        moment = datetime.fromisoformat(stamp)
        sheet.append([symbol, *([moment.date(), moment.time()] if two_columns else [moment]), *map(int, cells)])
    book.save(buffer := io.BytesIO())
    return buffer.getvalue()


def zipped(text):
    with zipfile.ZipFile(buffer := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as file:
        file.writestr("2024/data.csv", text)
        file.writestr("README.txt", "notes")
    return buffer.getvalue()


BAR_FILES = {
    "gzip": gzip.compress(BARS.encode()),
    "xz": lzma.compress(BARS.encode()),
    "bzip2": bz2.compress(BARS.encode()),
    "zstandard": zstd.compress(BARS.encode()),
    "zip": zipped(BARS),
    "parquet": parquet(BARS),
    "feather": feather(BARS),
    "xlsx": workbook(BARS),
    "xlsx with date and time": workbook(BARS, two_columns=True),
    "MultiCharts": rewritten('"Symbol","Date","Time","Open","High","Low","Close","TotalVolume"', "rb2405,{t:%Y/%m/%d,%X},{},{},{},{},{}"),
    "utf-16": BARS.replace(",", "\t").replace("\n", "\r\n").encode("utf-16"),
    "zeros after a crash": BARS.encode() + b"\0" * 4_096,
    "newest first": "\n".join([BARS.splitlines()[0], *BARS.splitlines()[:0:-1]]),
    "joined files": BARS + "\n" + BARS,
    "thousands": BARS.replace("1520", '"1,520"'),
    "decimal comma": rewritten("code;date;time;open;high;low;close;vol", "rb2405;{t:%d.%m.%Y;%H:%M};{},0;{};{};{};{}"),
    "vn.py": rewritten(
        "symbol,exchange,datetime,open_price,high_price,low_price,close_price,volume",
        "rb2405,SHFE,{t}+08:00,{},{},{},{},{}.0",
    ),
    "RiceQuant": rewritten("order_book_id,datetime,open,high,low,close,volume", "RB2405,{t},{},{},{},{},{}"),
    "TqSdk": rewritten(
        "datetime,id,open,high,low,close,volume,close_oi,symbol,duration\n0.0,-1,,,,,,,SHFE.rb2405,60",
        "{begin:.9e},0,{},{},{},{},{},0,SHFE.rb2405,60"
    ),
    "TqSdk downloader": rewritten(
        "datetime_nano," + ",".join(f"SHFE.rb2405.{one}" for one in ("open", "high", "low", "close", "volume", "close_oi")),
        "{begin},{},{},{},{},{},0",
    ),
    "WonderTrader": rewritten("code,date,time,open,high,low,close,volume", "SHFE.rb.2405,{t:%Y%m%d,%Y%m%d%H%M},{},{},{},{},{}"),
    "通达信": (
        "RB2405 螺纹2405 1分钟线 不复权\n"
        + rewritten("  日期\t 时间\t 开盘\t 最高\t 最低\t 收盘\t 成交量", "2024/01/15,{t:%H%M},{},{},{},{},{}")
        + "数据来源:通达信\n"
    ).encode("gbk"),
}  # fmt: skip


@pytest.mark.parametrize("layout", BAR_FILES)
def test_every_layout_gives_the_same_bars(read, layout):
    found, (bars,) = read(BAR_FILES[layout])
    assert (found.days[0].contract.instrument_id, found.days[0].trading_day, bars) == (
        "SHFE.rb2405",
        20240115,
        EXPECTED,
    )


def ctp(day, date, time, last, volume, turnover, high, low, bid, ask, name="ru1901", **more):
    cells = dict.fromkeys(CTP_TITLES, "1.79769e+308") | {title: 0 for title in CTP_TITLES if "Volume" in title}
    cells |= {"TradingDay": day, "InstrumentID": name, "ExchangeID": "", "ActionDay": date, "OpenInterest": 200}
    cells |= {"UpdateTime": time[:8], "UpdateMillisec": time[9:] or 0, "LastPrice": last, "Volume": volume}
    cells |= {"Turnover": turnover, "HighestPrice": high, "LowestPrice": low, "PreSettlementPrice": 12_000}
    cells |= {"BidPrice1": bid, "BidVolume1": 4, "AskPrice1": ask, "AskVolume1": 6, "UpperLimitPrice": 13_000}
    return ",".join(str(cell) for cell in (cells | more).values()) + "\n"


def test_a_ctp_day_spans_two_files_and_its_trades_match_its_statistics(read):
    night = [
        ctp(20181008, 20181008, "14:59:00", 11_900, 50, 5_950_000, 11_900, 11_900, 11_895, 11_905),
        ctp(20181009, 20181008, "19:20:00", 12_000, 0, 0, "N/A", "N/A", 0, 0),
        ctp(20181009, 20181008, "20:59:00.500", 12_000, 10, 1_200_000, 12_000, 12_000, 11_995, 12_005),
        ctp(20181009, 20181008, "21:00:00.500", 12_005, 20, 2_400_900, 12_020, 12_000, 12_000, 12_010),
        ctp(20181009, 20181008, "23:00:00.500", 12_000, 22, 2_640_900, 12_020, 12_000, 12_000, 12_010),
    ]
    day = [
        ctp(20181009, 20181009, "09:00:01", 12_000, 22, 2_640_900, 12_020, 12_000, 12_000, 12_005),
        ctp(
            20181009,
            20181009,
            "15:20:00",
            12_000,
            22,
            2_640_900,
            12_020,
            12_000,
            12_000,
            12_005,
            SettlementPrice=12_005,
        ),
    ]
    found, (snapshots,) = read(",".join(CTP_TITLES) + "\n" + "".join(day), "".join(night), day=20181009)
    (summary,) = found.days
    assert (summary.volume, summary.open_interest) == (11, 100)  # halved
    assert (summary.pre_settlement, summary.upper_limit, summary.lower_limit, summary.settlement) == (
        2400,
        2600,
        0,
        2401,
    )
    assert [(one.time_ns, one.auction, one.trades) for one in snapshots] == [
        (ns("2018-10-08 20:58:59.999"), True, [(2400, 5, BUY)]),
        (ns("2018-10-08 21:00:00.5"), False, [(2402, 1, BUY), (2404, 1, BUY), (2401, 3, BUY)]),
        (ns("2018-10-08 22:59:59.999"), False, [(2400, 1, SELL)]),
        (ns("2018-10-09 09:00:01"), False, []),
    ]
    assert (snapshots[-1].bids, snapshots[-1].asks) == ([(2400, 4)], [(2401, 6)])
    assert left_out(found) == {"other trading days": (1, 1), "outside trading hours": (2, 2)}


@pytest.mark.parametrize(("name", "day", "date"), [("m2405", 20240115, 20240115), ("MA405", 20240112, 20240112)])
def test_the_night_dates_of_dce_and_czce_are_corrected(read, name, day, date):
    found, ((snapshot,),) = read(ctp(day, date, "21:00:01", 3_000, 1, 0, 3_000, 3_000, 2_999, 3_001, name))
    assert (found.days[0].trading_day, snapshot.time_ns) == (20240115, ns("2024-01-12 21:00:01"))


@pytest.mark.parametrize(("time", "zone"), [("01:00:01", "UTC"), ("01:00:01Z", "")])
def test_a_monday_morning_in_utc_is_no_night_of_dce(read, time, zone):
    _, ((snapshot,),) = read(
        f"symbol,trading_day,datetime,last,volume\nm2405,20240115,2024-01-15 {time},3000,1\n", zone=zone
    )
    assert snapshot.time_ns == ns("2024-01-15 09:00:01")


@pytest.mark.parametrize("chunk", [400, 10**6])
def test_the_night_dates_of_dce_do_not_decide_those_of_other_exchanges(read, monkeypatch, chunk):
    monkeypatch.setattr(tables, "CHUNK_CHARACTERS", chunk)
    monkeypatch.setattr(tables, "LINE_CHARACTERS_MAX", 400)
    times = ("21:00:01", "21:00:02", "21:00:03", "09:00:01", "09:00:02", "09:00:03")
    rows = [
        ctp(20240111, night if time > "18" else 20240111, time, 3_000, lots, 0, 3_000, 3_000, 2_999, 3_001, name)
        for lots, time in enumerate(times, 1)
        for name, night in (("m2405", 20240111), ("rb2405", 20240110))
    ]
    found, _ = read("".join(rows))
    assert [(day.trading_day, day.rows) for day in found.days] == [(20240111, 6)] * 2


@pytest.mark.parametrize(
    ("header", "row"),
    [
        ("order_book_id,datetime,last,volume,a1,a1_v,b1,b1_v,a2,a2_v,b2,b2_v", "RB2405,2024-01-15 09:00:00.500,{}"),
        (
            "code,action_date,action_time,price,total_volume,ask_price_0,ask_qty_0,bid_price_0,bid_qty_0,ask_price_1,"
            "ask_qty_1,bid_price_1,bid_qty_1",
            "rb2405,20240115,90000500,{}",
        ),
        (
            "symbol,datetime,last_price,volume,ask_price_1,ask_volume_1,bid_price_1,bid_volume_1,ask_price_2,"
            "ask_volume_2,bid_price_2,bid_volume_2",
            "rb2405,2024-01-15T01:00:00.5Z,{}",
        ),
        ("合约代码,时间,最新,成交量,卖一价,卖一量,买一价,买一量,卖二价,卖二量,买二价,买二量", "rb2405,20240115090000.5,{}"),
    ],
)  # fmt: skip
def test_tick_layouts(read, header, row):
    found, ((tick,),) = read(f"{header}\n{row.format('3900,0,3901,1,3900,2,3902,3,3899,4')}\n")
    assert (found.days[0].depth, tick.time_ns) == (2, ns("2024-01-15 09:00:00.5"))
    assert (tick.bids, tick.asks) == ([(3900, 2), (3899, 4)], [(3901, 1), (3902, 3)])


def test_a_made_up_book_is_as_wide_as_the_trades_bounce(read):
    prices = [3900, 3904] * 10 + [3950]
    rows = "".join(f"09:00:{second:02},{price},1\n" for second, price in enumerate(prices))
    _, (ticks,) = read("time,price,quantity\n" + rows, name="rb2405.csv", day=20240115)
    *bouncing, jumped = [(tick.bids[0][0], tick.asks[0][0]) for tick in ticks[2:]]
    assert set(bouncing) == {(3900, 3904)}
    assert jumped == (3946, 3950)


def test_the_book_of_one_second_bars_is_as_wide_as_their_prices_bounce(read):
    rows = "".join(f"2024-01-15 09:00:{second:02},{f'{3900 + second % 2 * 4},' * 4}2\n" for second in range(20))
    _, (bars,) = read("datetime,open,high,low,close,volume\n" + rows, name="rb2405.csv")
    ticks = snapshots_of(bars, 1)
    assert {(tick.bids[0][0], tick.asks[0][0]) for tick in ticks[4:-1]} == {(3900, 3904)}


def test_a_trade_list_gets_a_book_and_unique_times(read):
    rows = "".join(
        f"23:20:00,{price},{lots},{change}\n" for price, lots, change in ((2786, 8, 700), (2785, 2, -2), (2787, 4, 4))
    )
    found, (ticks,) = read("time,price,quantity,position\n" + rows, name="MA805.csv", day=20180201)
    assert [tick.trades for tick in ticks] == [[(2786, 4, BUY)], [(2785, 1, SELL)], [(2787, 2, BUY)]]
    assert [(tick.bids[0][0], tick.asks[0][0], tick.open_interest) for tick in ticks[1:]] == [
        (2785, 2786, 349),
        (2786, 2787, 351),
    ]
    assert all(a.time_ns < b.time_ns for a, b in pairwise(ticks))
    assert found.days[0].first_ns == ns("2018-01-31 23:20")  # that night session lasted until 23:30


def test_faulty_rows_are_left_out_and_reported(read):
    cells = ("3900,500,3899,1,3901,1", "3900,9999,3899,1,3901,1", "3900,502,3901,1,3900,1", "3901,505,3899,1,3901,1",
             "3901,506,3899,1,3901,1", "39")  # fmt: skip
    rows = [f"rb2405,2024-01-15 10:00:0{second},{rest}" for second, rest in enumerate(cells)]
    found, (ticks,) = read(TICKS + "SR_Index,2024-01-15 10:00:00,1.234,1,0,0,0,0\n" + "\n".join(rows))
    assert [tick.trades for tick in ticks] == [[], [(3901, 5, BUY)], [(3901, 1, BUY)]]  # 500 lots traded earlier
    assert left_out(found) == {
        "incomplete last line": (1, 8),
        "symbols that are not in the product table": (1, 2),
        "the day's cumulative volume decreases": (1, 4),
        "the bid is not below the ask": (1, 5),
    }


def test_a_large_file_is_read_in_chunks(read, monkeypatch):
    monkeypatch.setattr(tables, "CHUNK_CHARACTERS", 40_000)
    monkeypatch.setattr(tables, "LINE_CHARACTERS_MAX", 1_000)
    rows = [f"rb2405,2024-01-15 09:{n // 60:02}:{n % 60:02},3900,{n},3899,1,3901,1\n" for n in range(3_000)]
    _, (ticks,) = read(TICKS + "".join(rows))
    assert [tick.volume for tick in ticks] == list(range(3_000))
    rows[2_500] = rows[2_500].replace("3899", "x")
    with pytest.raises(RecordingError, match=r"line 2502, column 5 \(bid1\): expected a number, found 'x'"):
        read(TICKS + "".join(rows))


def test_bars_become_snapshots_with_the_same_bars(tmp_path):
    daily = "date,open,high,low,close,volume,settle\n2024-01-15,1,1,1,1,1,1\n2024-01-16,3900,3950,3850,3860,999,3901\n"
    (tmp_path / "rb2405.csv").write_text(daily)
    (tmp_path / "minutes.csv").write_text(BARS)
    with open_recording([tmp_path]) as found:
        assert [(day.period, day.settlement) for day in found.days] == [(60, 0), (86_400, 3901)]
        for day in found.days:
            ticks = found.snapshots(day)
            prices = [price for tick in ticks for price, _, _ in tick.trades]
            assert (prices[0], max(prices), min(prices), prices[-1]) == (day.open, day.high, day.low, day.close)
            assert sum(lots for tick in ticks for _, lots, _ in tick.trades) == day.volume
        assert prices.index(3950) < prices.index(3850)
        assert ns("2024-01-15 21:00") < ticks[0].time_ns < ticks[-1].time_ns < ns("2024-01-16 15:00")
        assert [bar.volume for bar in found.bars(found.days[0], 300)] == [2_321, 12]


MIDDAY = BARS.replace("15:00", "14:00")
UTC = BARS.replace(" 21:", " 13:").replace(" 15:", " 07:")


@pytest.mark.parametrize(
    ("content", "error", "options"),
    [
        (MIDDAY, "--stamped begin or", {"stamped": "end"}),
        (UTC, "3 of 3 rows are outside .* --zone", {"zone": "UTC", "stamped": "end"}),
        (rewritten("datetime,open,high,low,close,volume", "{t},{},{},{},{},{}"), "--instrument", {"instrument": "rb2405"}),
        (BARS.replace("rb2405", "XY1"), "line 2, column 1 .* 'XY1'", {"instrument": "EX.XY1", "tick": Decimal(1), "multiplier": 1, "sessions": "SHFE.23"}),
        (BARS.replace("3906", "3905.5").replace("3899", "3899.49"), "line 2, column 5 .* --round", {"round": True}),
        (BARS.replace("volume", "lots"), "line 1: .* TITLE=volume", {"columns": "lots=volume"}),
        (BARS.replace("high", "low"), r"line 1, column 5 \(low\): column 4 has the same", {"columns": "instrument,time,open,high,low,close,volume"}),
        (BARS.partition("\n")[2], "line 1: found no header", {"columns": "instrument,time,open,high,low,close,volume"}),
        (BARS.replace("2024-01-12", "12/01/24").replace("2024-01-15", "15/01/24"), "line 2, column 2 .*--date-format", {"date_format": "%d/%m/%y"}),
        (BARS.replace(",", ";").replace("1520", "1.520"), "line 2, column 7 .* --decimal-mark", {"decimal_mark": ","}),
    ],
)  # fmt: skip
def test_what_cannot_be_known_is_asked_for(read, content, error, options):
    with pytest.raises(RecordingError, match=error):
        read(content, **({"stamped": "end"} if "zone" in options else {}))
    assert read(content, **options)[1][0][:2] == EXPECTED[:2]


@pytest.mark.parametrize(
    ("content", "error"),
    [
        ("", "the file is empty"),
        (BARS.partition("\n")[0], "there are no rows"),
        (b"\x00\x01\x02" * 99, "binary file"),
        pytest.param(workbook(BARS).replace(b"sheet2.xml", b"sheet3.xml"), "no sheet has", id="lost sheet"),
        pytest.param(feather(BARS)[:-20], "the Feather file cannot be read", id="cut Feather file"),
        pytest.param(workbook(BARS.replace("801", "-1")), r"data.csv/Sheet1, line 4, column 7", id="bad cell"),
        (gzip.compress(BARS.encode())[:-20], "damaged or incomplete"),
        pytest.param(
            zstd.compress(BARS.encode()) + zstd.compress(BARS.encode())[:-20], "damaged or incomplete", id="cut zstd"
        ),
        (BARS.replace("3906", "3906.5"), r"line 3, column 4 \(high\): 3906.5 is not a multiple .* --tick"),
        (BARS.replace("high,low", "low,high"), r"line 2, column 5 \(high\): the open and the close must lie between"),
        (BARS.replace("801", "8,01"), "line 3, column 8: expected 7 cells, found 8"),
        (BARS.replace(",801", ""), "line 3, column 7: expected 7 cells, found 6"),
        (BARS.replace("3906", "3906.0").replace("801", '"0,801"'), "line 3, column 7 .* expected a number"),
        (BARS.replace("801", "-1"), "line 3, column 7 .* 0 or more"),
        (BARS.replace("801", "0.5"), "line 3, column 7 .* --lot"),
        (BARS.replace("801", '"801'), "line 3: a quote"),
        (BARS.replace("21:02", "21:62"), "line 3, column 2 .* expected a time"),
        (BARS.replace("01-15", "02-30"), "line 4, column 2 .* expected a date"),
        (BARS + "rb2405,2024-01-12 21:02:00,1,1,1,1,1\n", "line 5, .* same time .* line 3"),
        (BARS.replace("2024-01-12", "01/02/2024").replace("2024-01-15", "02/02/2024"), "line 2, .* day or the month"),
    ],
)
def test_an_unusable_file_is_refused_with_its_place(read, content, error):
    with pytest.raises(RecordingError, match=error):
        read(content)


def test_a_directory_gives_its_workbooks_only_if_it_has_no_other_data(tmp_path):
    (tmp_path / "bars.xlsx").write_bytes(workbook(BARS))
    (tmp_path / "~$bars.xlsx").write_bytes(b"\0")
    with open_recording([tmp_path]) as found:
        assert [one.format for one in found.report.files] == ["Excel"]
    (tmp_path / "bars.csv").write_text(BARS)
    with open_recording([tmp_path]) as found:
        assert [one.format for one in found.report.files] == ["CSV, UTF-8"]


def test_a_file_named_as_a_main_series_needs_no_instrument(read):
    text = rewritten("datetime,open,high,low,close,volume", "{t},{},{},{},{},{}")
    assert read(text, name="RB0.csv")[0].days[0].contract.instrument_id == "SHFE.rb"
    assert read(text, name="RB0.csv", instrument="rb2405")[0].days[0].contract.instrument_id == "SHFE.rb2405"


@pytest.mark.parametrize("day", ["20,240,304", "20.240.304,00", "20\u00a0240\u00a0304"])
def test_a_date_that_a_spreadsheet_formatted_as_a_number(tmp_path, day):
    (path := tmp_path / "rb2405.csv").write_text(f"date;time;last;volume\n{day};09:00:01;3000;1\n", "utf-8")
    with open_recording([path]) as found:
        assert [one.trading_day for one in found.days] == [20240304]


def test_a_line_break_in_a_cell_is_reported_as_an_open_quote(tmp_path):
    rows = 'symbol,datetime,last\n"rb2405\n",2024-03-04 09:00:01,3000\nrb2405,2024-03-04 09:00:02,3000\n'
    (path := tmp_path / "ticks.csv").write_text(rows)
    with pytest.raises(RecordingError, match=r"line 2: a quote .* not closed"):
        open_recording([path])
