"""The daily bars that the exchanges publish, and files that exporters have named."""

from decimal import Decimal

import pytest

from node.recordings.errors import RecordingError
from node.recordings.options import ReadOptions
from node.recordings.reader import open_recording

CZCE = "昨结算 |今开盘 |最高价 |最低价 |今收盘 |今结算 |涨跌1 |成交量(手)|{} |成交额(万元)|交割结算价"
SUGAR = "SR405 |6,420.00 |6,400.00 |6,470.00 |6,390.00 |6,450.00 |6,410.00 |40.00 |4,235 |6,131 |27,146.35|"
CFFEX = """合约代码,今开盘,最高价,最低价,成交量,成交金额,持仓量,持仓变化,今收盘,今结算,前结算,涨跌1,涨跌2,Delta
IF2403      ,3500,3530,3490,601,63181.3,1201,15,3520,3510,3505,15,5,--
小计,,,,601,63181.3,1201,15,,,,,,
IO2403-C-3400,80,85,75,100,80.5,1000,20,79,79.2,81,-2,-1.8,0.52
合计,,,,701,63261.8,2201
"""
SHFE = """所内合约行情报表,,,,,,,,,,,,,
Daily Data,,,,,,,,,,,,,
合约,日期,前收盘,前结算,开盘价,最高价,最低价,收盘价,结算价,涨跌1,涨跌2,成交量,成交金额,持仓量
Contract,Date,pre close,Pre settle,Open,High,Low,Close,Settle,ch1,ch2,Volume,Amount,OI
rb2405,20240304,3700,3701,3702,3730,3690,3720,3710,19,9,901,3342.71,801
,20240305,3720,3710,3721,3740,3700,3730,3725,20,15,903,3363.67,803
rb2405C3700,20240304,50,50,50,50,50,50,50,0,0,1,1,1
,20240305,50,50,50,50,50,50,50,0,0,1,1,1
注：,,,,,,,,,,,,,
1、成交量、持仓量：手，单边计算。,,,,,,,,,,,,,
"""
DCE = "开盘价,最高价,最低价,收盘价,前结算价,结算价,成交量,持仓量"
MEAL = "3100,3130,3090,3120,3101,3110,901,801"
SUGAR_DAY = ("CZCE.SR405", 20240304, 6450, 6420, 6410, 6131)
MEAL_DAY = ("DCE.m2405", 20240304, 3120, 3101, 3110, 801)
LAYOUTS = {
    "ALLFUTURES2024.txt": (
        f"\t\t郑州商品交易所期货历史行情(2024)\n交易日期 |品种代码|{CZCE.format('空盘量')}\n2024-03-04|{SUGAR}",
        [SUGAR_DAY],
    ),
    "saved 2024-06-01.txt": (
        f"\t\t郑州商品交易所期货每日行情表(2024-03-04)\n品种月份|{CZCE.format('持仓量')}\n{SUGAR}\n小计 | | |4,235\n",
        [SUGAR_DAY],
    ),
    "20240304/FutureDataDaily.txt": (f"合约代码|{CZCE.format('持仓量')}\n{SUGAR}", [SUGAR_DAY]),
    "20240304_1.csv": (f"Exported on 2024-06-01\n{CFFEX}", [("CFFEX.IF2403", 20240304, 3520, 3505, 3510, 1201)]),
    "所内合约行情报表2024.3.csv": (
        SHFE,
        [("SHFE.rb2405", 20240304, 3720, 3701, 3710, 801), ("SHFE.rb2405", 20240305, 3730, 3710, 3725, 803)],
    ),
    "m_ftr.csv": (f"商品名称,合约名称,交易日期,{DCE}\n豆粕,m2405,20240304,{MEAL}", [MEAL_DAY]),
    "m.csv": (f"合约名称,交易日期,{DCE}\nm2405,20240304,{MEAL}", [MEAL_DAY]),
    "20240304_Daily.csv": (f"商品名称,交割月份,{DCE}\n豆粕,2405,{MEAL}\n豆粕小计,,,,,,,,901,801", [MEAL_DAY]),
    "two columns.csv": (
        f"symbol,delivery_month,date,{DCE}\nm,2405,20240304,{MEAL}\nm,2409,20240304,{MEAL}",
        [MEAL_DAY, ("DCE.m2409", *MEAL_DAY[1:])],
    ),
    "m2405.csv": (f"品种代码,合约名称,date,{DCE}\nm,豆粕2405,20240304,{MEAL}", [MEAL_DAY]),
    "m2405(日线).csv": (f"date,{DCE}\n20240304,{MEAL}", [MEAL_DAY]),
    "M0_2024-03-08.csv": (f"date,{DCE}\n20240304,{MEAL}", [("DCE.m", *MEAL_DAY[1:])]),
    "wind/m2405.csv": (f"date,{DCE}\n2024-03-04 00:00:00.005,{MEAL}", [MEAL_DAY]),
}


def days_of(folder, name, text, **options):
    path = folder / name
    path.parent.mkdir(exist_ok=True)
    path.write_text(text, "gb18030")
    with open_recording([path], ReadOptions(**options), split_series=True) as found:
        return [summary(day) for day in found.days]


def summary(day):
    tick = Decimal(day.contract.tick_units) / 10_000
    prices = (ticks * tick for ticks in (day.close, day.pre_settlement, day.settlement))
    return day.contract.instrument_id, day.trading_day, *prices, day.open_interest


@pytest.mark.parametrize("name", LAYOUTS)
def test_a_file_gives_its_contracts_days_and_settlement_prices(tmp_path, name):
    text, days = LAYOUTS[name]
    assert days_of(tmp_path, name, text) == days


@pytest.mark.parametrize("name", ["daily.csv", "20240304-20240308.csv"])
def test_a_file_of_one_day_needs_one_date(tmp_path, name):
    with pytest.raises(RecordingError, match="name a file of one day's bars after that day"):
        days_of(tmp_path, name, CFFEX)
    assert days_of(tmp_path, name, CFFEX, day=20240305)[0][1] == 20240305


def test_a_date_in_the_name_does_not_hide_an_unknown_title_of_the_time(tmp_path):
    text = f"symbol,when,{DCE}\nm2405,20240304,{MEAL}\nm2405,20240305,{MEAL}"
    with pytest.raises(RecordingError, match=r"line 3: DCE\.m2405 has several rows.*--columns TITLE=time"):
        days_of(tmp_path, "export_20240603.csv", text)


@pytest.mark.parametrize(("name", "title", "code"), [("M0.csv", "", ""), ("a.csv", "symbol,", "M888,")])
def test_a_continuous_series_takes_no_months_from_a_column_of_names(tmp_path, name, title, code):
    text = f"{title}合约名称,date,{DCE}\n{code}m2405,20240304,{MEAL}\n{code},20240305,{MEAL}"
    assert [day[0] for day in days_of(tmp_path, name, text)] == ["DCE.m", "DCE.m"]


@pytest.mark.parametrize("name", ["m2405-C-3000.csv", "m2405-m2409.csv", "M15_bars.csv", "m2405x.csv"])
def test_a_name_that_only_begins_like_a_code_names_no_contract(tmp_path, name):
    with pytest.raises(RecordingError, match="does not name its contract"):
        days_of(tmp_path, name, f"date,{DCE}\n20240304,{MEAL}")


def test_minute_bars_may_be_stamped_a_few_milliseconds_late(read):
    rows = [f"m2405,2024-03-04 09:0{minute}:00.005,{MEAL}" for minute in range(3)]
    _, (bars,) = read("\n".join([f"symbol,time,{DCE}", *rows]))
    assert [bar.start_ns % (3_600 * 10**9) for bar in bars] == [0, 60 * 10**9, 120 * 10**9]


@pytest.mark.parametrize("count", [1, 30])
@pytest.mark.parametrize(
    "note",
    ["1.成交量按单边计算", "2.涨跌1按收盘价计算,涨跌2按结算价计算", "3. In lots, single-sided since 2020,,,,,,,,,,,,"],
)
def test_numbered_notes_are_skipped(read, note, count):
    assert read(SHFE + f"{note}\n" * count)[1] == read(SHFE)[1]


def test_a_short_row_above_the_notes_is_no_note(read):
    with pytest.raises(RecordingError, match=r"line 9.*expected 14 cells"):
        read(SHFE.replace("注：", "rb2410,20240304\n注："))


def test_a_file_of_options_is_skipped_beside_futures(read):
    options = SHFE.replace("rb2405,", "rb2405P3700,")
    assert read(options, SHFE)[1] == read(SHFE)[1]
    with pytest.raises(RecordingError, match="'rb2405P3700' is not in the built-in product table"):
        read(options)
    with pytest.raises(RecordingError, match="'xyz2405' is not in the built-in product table"):
        read(options.replace("rb2405C3700", "xyz2405"), SHFE)
