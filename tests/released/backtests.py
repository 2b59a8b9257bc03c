"""Records backtests on one small file of each documented layout, with and without dates and `--trade`.

`python -P tests/released/backtests.py FOLDER` writes the files and the results to FOLDER/backtests.json. It uses only
the public API, so with an earlier release in PYTHONPATH it records that release.
"""

import gzip
import json
import os
import sys
import tempfile
import zipfile
from datetime import date, timedelta
from pathlib import Path

import openpyxl
import polars as pl

from qaexchange import Strategy
from qaexchange.backtest import Data, ReadOptions, backtest

RECORDING = "backtests.json"
DAYS = [day for n in range(14) if (day := date(2024, 3, 4) + timedelta(n)).weekday() < 5]
ROLL = 5  # the first day of rb2410 as the main contract
DATES = {"start": "2024-03-06", "end": "2024-03-14"}
RUNS = {"all": ({}, ()), "dates": (DATES, ()), "trade": ({}, ("rb",)), "dates and trade": (DATES, ("rb",))}
OHLC = "open,high,low,close"
CTP = (
    "TradingDay,InstrumentID,LastPrice,Volume,OpenInterest,UpdateTime,UpdateMillisec,"
    "BidPrice1,BidVolume1,AskPrice1,AskVolume1"
)


def table(header, row, *, months=(), minutes=(0,), shift=0.0):
    """Return a file's text. `row` is a format string. Without `months`, each day has only its main contract."""
    lines = [header]
    for number, day in enumerate(DAYS):
        for month in months or ["2405" if number < ROLL else "2410"]:
            leads = (month == "2410") == (number >= ROLL - 1)
            for minute in minutes:
                price = (3_600 if month == "2405" else 3_700) + (number * 37 + minute * 7) % 50 + shift
                fields = {
                    "day": day,
                    "minute": minute,
                    "month": month,
                    "open": f"{price:g}",
                    "high": f"{price + 20:g}",
                    "low": f"{price - 20:g}",
                    "close": f"{price + 5:g}",
                    "settle": f"{price + 2:g}",
                    "lots": 9_001 if leads else 3_001,
                    "total": (9_001 if leads else 3_001) * (minute + 1),
                }
                fields["ohlc"] = "{open},{high},{low},{close}".format(**fields)
                lines.append(row.format(**fields))
    return "\n".join(lines) + "\n"


def layouts():
    """Return the files of each layout by name, with the options for reading them."""
    both = ("2405", "2410")
    plain = f"symbol,date,{OHLC},volume,open_interest"
    months = table(plain, "rb{month},{day},{ohlc},{lots},{lots}", months=both)
    nameless = f"date,{OHLC},volume", "{day},{ohlc},{lots}"
    tushare = f"ts_code,trade_date,{OHLC},settle,vol,oi"
    ricequant = f"order_book_id,datetime,{OHLC},volume,open_interest"
    adjusted = table(ricequant, "RB888,{day},{ohlc},{lots},{lots}")
    negative = "I888,2016-03-07,-60,-50,-70,-55,901,901\nI888,2016-03-08,-55,-40,-65,-45,901,901\n"
    czce = "合约代码|交易日期|今开盘|最高价|最低价|今收盘|今结算|成交量(手)|持仓量"
    daily_titles = "合约代码,今开盘,最高价,最低价,今收盘,成交量"
    tick = "{day:%Y%m%d},rb{month},{open},{total},{lots},09:0{minute}:01,500,{open},90,{close},90"
    files = {
        "months": {"rb.csv": months},
        "months in Parquet": {"rb.parquet": months},
        "months in a workbook": {"rb.xlsx": months},
        "months in gzip": {"rb.csv.gz": months},
        "months in zip": {"rb.zip": months},
        "a file for each month": {f"rb{month}.csv": table(*nameless, months=[month]) for month in both},
        "JoinQuant's months": {"a.csv": table(plain, "RB{month}.XSGE,{day},{ohlc},{lots},{lots}", months=both)},
        "Tushare's months": {
            "a.csv": table(tushare, "RB{month}.SHF,{day:%Y%m%d},{ohlc},{settle},{lots},{lots}", months=both)
        },
        "CZCE's titles": {
            "a.txt": table(czce, "rb{month}|{day}|{open}|{high}|{low}|{close}|{settle}|{lots}|{lots}", months=both)
        },
        "only each day's main contract": {"a.csv": table(plain, "rb{month},{day},{ohlc},{lots},{lots}")},
        "RiceQuant's series with months": {
            "a.csv": table(f"{ricequant},dominant_id", "RB88,{day},{ohlc},{lots},{lots},RB{month}")
        },
        "RiceQuant's minutes with months": {
            "a.csv": table(
                f"{ricequant},dominant_id",
                "RB88,{day} 14:5{minute}:00,{ohlc},{lots},{lots},RB{month}",
                minutes=(7, 8, 9),
            )
        },
        "Tushare's series with months": {
            "a.csv": table(
                f"{tushare},mapping_ts_code", "RB.SHF,{day:%Y%m%d},{ohlc},{settle},{lots},{lots},RB{month}.SHF"
            )
        },
        "TqSdk's series with months": {
            "a.csv": table(f"{plain},underlying_symbol", "KQ.m@SHFE.rb,{day},{ohlc},{lots},{lots},SHFE.rb{month}")
        },
        "a series with another title for its months": {
            "a.csv": table(f"{plain},leader", "RB88,{day},{ohlc},{lots},{lots},RB{month}")
        },
        "an exporter's file name": {"rb2405(日线).csv": table(*nameless, months=["2405"])},
        "a file for each day": {
            f"{day:%Y%m%d}.csv": f"{daily_titles}\nrb2405,{3600 + day.day},3650,3550,3610,901\n" for day in DAYS
        },
        "Sina's series": {"RB0.csv": table(*nameless)},
        "a product's file": {"RB.csv": table(*nameless)},
        "JoinQuant's series": {"a.csv": table(plain, "RB9999.XSGE,{day},{ohlc},{lots},{lots}")},
        "TqSdk's downloader": {
            "a.csv": table(
                "datetime," + ",".join(f"KQ.m@SHFE.rb.{title}" for title in (*OHLC.split(","), "volume", "close_oi")),
                "{day} 09:0{minute}:00.000000000,{ohlc},{lots},{lots}",
                minutes=(0, 1, 2),
            )
        },
        "通达信's series": {
            "a.txt": table(
                "RBL8 螺纹主连 日线 不复权\n日期\t开盘\t最高\t最低\t收盘\t成交量\t持仓量\t结算价",
                "{day:%Y/%m/%d},{ohlc},{lots},{lots},{settle}",
            )
        },
        "an adjusted series": {"a.csv": adjusted},
        "an adjusted series beside a negative one": {"a.csv": adjusted + negative},
        "an index": {"a.csv": table(ricequant, "RB99,{day},{ohlc},{lots},{lots}", shift=0.3)},
        "vn.py's minutes": {
            "a.csv": table(
                f"symbol,exchange,datetime,{OHLC},volume,open_interest",
                "rb{month},SHFE,{day} 09:0{minute}:00,{ohlc},{lots},{lots}",
                months=both,
                minutes=(0, 1, 2),
            )
        },
        "WonderTrader's minutes": {
            "SHFE.rb.HOT.csv": table(
                "<Date>,<Time>,<Open>,<High>,<Low>,<Close>,<Volume>",
                "{day:%Y/%m/%d},09:0{minute}:00,{ohlc},{lots}",
                minutes=(1, 2, 3),
            )
        },
        "CTP's ticks": {"a.csv": table(CTP, tick, months=both, minutes=(0, 1, 2))},
    }
    options = {
        "an index": {"round": True},
        "a series with another title for its months": {"columns": "leader=main_contract"},
        "RiceQuant's minutes with months": {"stamped": "end"},
        "WonderTrader's minutes": {"stamped": "end"},
    }
    return {name: {"files": one, "options": options.get(name, {})} for name, one in files.items()}


def write_file(path, text):
    """Write a file in the format that its suffix names."""
    if path.suffix == ".parquet":
        pl.read_csv(text.encode()).write_parquet(path)
    elif path.suffix == ".xlsx":
        book = openpyxl.Workbook()
        for line in text.splitlines():
            book.active.append(line.split(","))
        book.save(path)
    elif path.suffix == ".zip":
        with zipfile.ZipFile(path, "w") as archive:
            archive.writestr("bars.csv", text)
    elif path.suffix == ".gz":
        path.write_bytes(gzip.compress(text.encode()))
    else:
        path.write_text(text, "gb18030" if path.suffix == ".txt" else "utf-8")


def outcome(folder, options, dates, instruments):
    """Return what a strategy saw and earned, or only its error."""
    bars, own_fills, orders = [], [], []

    class Alternating(Strategy):
        """Trades on fixed days. It buys after the old month's last bar, and holds lots at the roll and at the end."""

        period = "1d"

        def on_bar(self, bar):
            bars.append((bar.instrument_id, f"{bar.time:%m-%d} {bar.close}"))
            if bar.time.day in (4, 7, 8, 12, 14):
                orders.append(self.submit(bar.instrument_id, "BUY", "OPEN", 1))
            elif bar.time.day in (6, 11, 13) and self.position(bar.instrument_id):
                orders.append(self.submit(bar.instrument_id, "SELL", "CLOSE", 1))

        def on_fill(self, fill):
            if any(order.order_id == fill.order_id for order in orders):
                own_fills.append(f"{fill.time:%m-%d %H:%M} {fill.direction} {fill.price}")

    try:
        result = backtest(
            Alternating, Data(play=folder, options=ReadOptions(**options), **dates), instruments=instruments
        )
    except Exception as error:  # a release may have refused the file
        return {"error": str(error).replace(f"{folder}{os.sep}", "")}
    fills = result.fills.select("instrument_id", "direction", "price", "volume").iter_rows()
    return {
        "ids": sorted({name for name, _ in bars}),
        "bars": [bar for _, bar in bars],
        "own fills": own_fills,
        "fills": [" ".join(map(str, fill)) for fill in fills],
        "profit before fees": round(result.statistics.profit + result.statistics.fees, 4),
        "fees": result.statistics.fees,
    }


def outcomes(folder, layout):
    """Write a layout's files to a new folder, and return the outcome of each run."""
    folder.mkdir()
    for name, text in layout["files"].items():
        write_file(folder / name, text)
    return {run: outcome(folder, layout["options"], *arguments) for run, arguments in RUNS.items()}


def record(folder):
    lines = []
    with tempfile.TemporaryDirectory() as scratch:
        os.environ["XDG_CACHE_HOME"] = scratch
        for number, (name, layout) in enumerate(layouts().items()):
            recorded = layout | {"outcomes": outcomes(Path(scratch, str(number)), layout)}
            lines.append(json.dumps({name: recorded}, ensure_ascii=False)[1:-1])
    with (folder / RECORDING).open("x", encoding="utf-8") as file:
        file.write("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    record(Path(sys.argv[1]))
