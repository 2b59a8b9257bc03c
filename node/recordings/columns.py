"""Works out which field each column of a market data file holds, from the column titles or the `--columns` option."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Sequence
from typing import Final, NamedTuple

from node.recordings.errors import RecordingError, quoted
from node.recordings.model import LEVELS_MAX
from node.recordings.options import Stamp

# Field -> its other titles, as `plain` writes them. If a file has several of them, the earliest in the list is used.
_TITLES: Final[dict[str, str]] = {
    "instrument": "underlyingsymbol vtsymbol localsymbol orderbookid tscode symbol instrumentid instrument contract "
    "code ticker 合约代码 合约 证券代码 代码",
    "main_contract": "maincontract dominantid dominant mappingtscode 主力合约代码 主力合约",
    "product": "productid product variety 品种代码 商品名称 品种名称 品种",
    "month": "deliverymonth contractmonth 交割月份 合约月份 品种月份 合约名称",
    "exchange": "exchange exchangeid exchg 交易所代码 交易所",
    "trading_day": "tradingday tradingdate tradedate 交易日 交易日期",
    "date": "actionday actiondate date 业务日期 日期",
    "time": "datetimenano updatetime actiontime begintime bob datetime time timestamp tradetime endtime eob "
    "最后修改时间 更新时间 日期时间 时间",
    "millisecond": "updatemillisec millisecond 最后修改毫秒 毫秒",
    "duration": "duration",
    "last": "lastprice last current price 最新价 最新 成交价 价格",
    "open": "open openprice 开盘价 开盘 今开盘",
    "high": "high highprice highestprice highest 最高价 最高",
    "low": "low lowprice lowestprice lowest 最低价 最低",
    "close": "close closeprice 收盘价 收盘 今收盘",
    "total_volume": "totalvolume totalq 总量 总成交量 累计成交量",
    "volume": "volume vol 成交量 数量 成交手",
    "new_volume": "newvolume lastvolume quantity qty size 现手 现量",
    "turnover": "totalturnover turnover amount money 成交金额 成交额",
    "open_interest": "openinterest closeoi endopenint oi position hold 持仓量 持仓 空盘量 持仓手",
    "pre_settlement": "presettlementprice presettlement prevsettlement presettle "
    "上次结算价 昨结算价 昨结算 前结算价 前结算",
    "settlement": "settlementprice settlement settleprice settle 本次结算价 结算价 今结算价 今结算 结算参考价",
    "upper_limit": "upperlimitprice upperlimit limitup highlimit 涨停板价 涨停价",
    "lower_limit": "lowerlimitprice lowerlimit limitdown lowlimit 跌停板价 跌停价",
}
_PRICE_TITLES: Final = (
    "{side}{n} {side}price{n} {side}{n}price {side}s{zero}price {letter}{n} {letter}{n}p {letter}{n}price "
    "{alias}{n}price {zh}{zh_n}价 {zh}价{zh_n} 申{zh}价{zh_n} {zh}{n}价 {zh}价{n}"
)
_SIZE_TITLES: Final = (
    "{side}volume{n} {side}vol{n} {side}qty{n} {side}size{n} {side}{n}volume {side}s{zero}amount {letter}{n}v "
    "{letter}{n}size {alias}{n}size {zh}{zh_n}量 {zh}量{zh_n} 申{zh}量{zh_n} {zh}{n}量 {zh}量{n}"
)
for _level in range(LEVELS_MAX):
    for _side, _alias, _zh in (("bid", "b", "买"), ("ask", "s", "卖")):
        _words = {"side": _side, "letter": _side[0], "alias": _alias, "zh": _zh}
        _words |= {"n": str(_level + 1), "zero": str(_level), "zh_n": "一二三四五"[_level]}
        _TITLES[f"{_side}{_level + 1}"] = _PRICE_TITLES.format(**_words)
        _TITLES[f"{_side}_volume{_level + 1}"] = _SIZE_TITLES.format(**_words)
for _side in ("bid", "ask"):
    _TITLES[f"{_side}1"] += f" {_side} {_side}price"
    _TITLES[f"{_side}_volume1"] += f" {_side}volume {_side}size {_side}amount"

FIELDS: Final = tuple(_TITLES)
SECOND_CODE: Final = "second_code"  # the next best column for the contract, which may be more exact
# The other fields are numbers.
CODE_PARTS: Final = ("product", "month")  # they count only in bars whose code names no month
TIME_FIELDS: Final = ("date", "time", "trading_day")
TEXT_FIELDS: Final = ("instrument", SECOND_CODE, *CODE_PARTS, "main_contract", "exchange", *TIME_FIELDS)
_FIELD_OF: Final = {
    title: (field, rank)
    for field, titles in _TITLES.items()
    for rank, title in enumerate(dict.fromkeys(titles.split()))
}
_CODES: Final = _TITLES["instrument"].split()
_INDEX_TITLES: Final = ("", "Unnamed: 0")  # how pandas writes an index without a name, and reads it back
_BAR_FIELDS: Final = ("open", "high", "low", "close")
_STAMP_OF: Final[dict[str, Stamp]] = {"begintime": "begin", "bob": "begin", "endtime": "end", "eob": "end"}
_PREFIXED: Final = re.compile(r"(?P<instrument>(KQ\.[mi]@)?[A-Z]+\.\w+)\.(?P<title>\w+)")  # TqSdk's downloader

CTP_TITLES: Final = (  # the fields of CThostFtdcDepthMarketDataField, which dumps without a header have in this order
    *"TradingDay InstrumentID ExchangeID ExchangeInstID LastPrice PreSettlementPrice PreClosePrice PreOpenInterest "  # noqa: SIM905
    "OpenPrice HighestPrice LowestPrice Volume Turnover OpenInterest ClosePrice SettlementPrice UpperLimitPrice "
    "LowerLimitPrice PreDelta CurrDelta UpdateTime UpdateMillisec".split(),
    *(f"{side}{what}{n}" for n in range(1, 6) for side in ("Bid", "Ask") for what in ("Price", "Volume")),
    "AveragePrice",
    "ActionDay",
)
_ORIGINS: Final = {  # a title that only one program writes -> the program
    "updatemillisec": "CTP",
    "最后修改毫秒": "CTP",
    "orderbookid": "RiceQuant",
    "closeoi": "TqSdk",
    "highest": "TqSdk",
    "tscode": "Tushare",
    "exchg": "WonderTrader",
    "asks0amount": "Tardis",
    "localsymbol": "vn.py",
    "lastvolume": "vn.py",
    "closeprice": "vn.py",
}


class Columns(NamedTuple):
    """The column titles of a market data file, and which column holds each field."""

    titles: Sequence[str]  # of all columns; empty strings if the file has no header
    places: dict[str, int]  # field -> the index of its column
    instrument: str = ""  # the contract that the titles name
    stamped: Stamp | None = None  # what the titles say about the time of a bar
    origin: str = ""  # the program that wrote the file, if the titles show it
    total_volume: bool = False  # the title calls the bars' volume a total, which may or may not be the day's
    day: int = 0  # the trading day of all rows, if they are daily bars without a column for it

    @property
    def has_bars(self) -> bool:
        return all(field in self.places for field in _BAR_FIELDS) and not {"last", "bid1"} & set(self.places)

    @property
    def names_main_contracts(self) -> bool:
        return "main_contract" in self.places

    @property
    def names_underlying(self) -> bool:
        """True if the contract's column is the one in which TqSdk names the month of a series."""
        return "instrument" in self.places and plain(self.titles[self.places["instrument"]]) == "underlyingsymbol"

    @property
    def groups_contracts(self) -> bool:
        """True for SHFE's yearly files, which name a contract only in the first of its rows."""
        return {"合约", "前收盘", "前结算", "涨跌1"} <= set(map(plain, self.titles))

    @property
    def ignored(self) -> list[str]:
        """The titles of the columns that the reader ignores, except for a frame's index and CTP's fields in ticks."""
        used = set(self.places.values())
        if self.has_bars:
            used -= {place for field, place in self.places.items() if field.startswith(("bid", "ask"))}
        else:
            used |= {place for place, title in enumerate(self.titles) if title.strip() in CTP_TITLES}
        prefix = f"{self.instrument}." if self.instrument else ""  # `--columns` takes a title without it
        titles = (title.strip().removeprefix(prefix) for place, title in enumerate(self.titles) if place not in used)
        return [title for title in titles if title not in (*_INDEX_TITLES, "__index_level_0__")]

    def label(self, field: str) -> str:
        """Return the number and title of a field's column, for an error message."""
        place = self.places.get(field)
        return "" if place is None else f"{place + 1} ({self.titles[place] or field})"


def plain(title: str) -> str:
    """Reduce a column title to lowercase letters and digits, without a unit in parentheses.

    >>> plain(" <Open Interest> "), plain("成交量（手）")
    ('openinterest', '成交量')
    """
    return re.sub(r"\(.*\)|[\W_]", "", unicodedata.normalize("NFKC", title)).lower()


def is_header(cells: Sequence[str], option: str) -> bool:
    """Return True if a line of a market data file is its header: it has at least three known column titles, or one that
    the `--columns` option names.
    """
    titles = {plain(prefixed["title"] if (prefixed := _PREFIXED.fullmatch(cell)) else cell) for cell in cells}
    named = {plain(item.partition("=")[0]) for item in option.split(",") if "=" in item}
    return len(titles & _FIELD_OF.keys()) >= 3 or bool(titles & named)


def has_time(titles: Sequence[object]) -> bool:
    """Return True if one of the column titles stands for the rows' time."""
    return any(_FIELD_OF.get(plain(str(title)), ("",))[0] == "time" for title in titles)


def listed_fields(option: str) -> list[str]:
    """Parse the `--columns` option as a list of field names in column order. Return an empty list if the option has the
    form TITLE=FIELD instead.
    """
    return [] if not option or "=" in option else [_field(name) for name in option.split(",")]


def _field(name: str) -> str:
    """Convert a name given in the `--columns` option to a market data field, or to "" if the column is to be
    skipped.
    """
    if not plain(name):
        return ""
    if plain(name) not in _FIELD_OF:
        known = ", ".join(field for field in FIELDS if field[-1] not in "2345")
        raise RecordingError(f"--columns: unknown field {quoted(name)}; use '-' to skip a column, or one of: {known}")
    return _FIELD_OF[plain(name)][0]


def recognize(
    titles: Sequence[str], option: str, wanted: str, file: str, line: int, *, is_frame: bool = False, day: int = 0
) -> Columns:
    """Work out which market data field each column holds, from the file's header. `option` is the value of `--columns`,
    and `wanted` that of `--instrument`. `day` is the date in the file's title or name, if any.

    Raises RecordingError if a necessary column is missing or the titles are ambiguous.
    """
    if listed := listed_fields(option):
        if repeated := [field for field in listed if field and listed.count(field) > 1]:
            raise RecordingError(f"--columns lists the field {repeated[0]!r} more than once")
        return _checked(Columns([""] * len(listed), {f: at for at, f in enumerate(listed) if f}), file, line)
    instrument, names = _without_prefix(titles, wanted, file, line)
    if "bidprice0" in names:  # WonderTrader counts levels from 0
        names = [re.sub(r"^((?:bid|ask)\D+)(\d)$", lambda m: f"{m[1]}{int(m[2]) + 1}", name) for name in names]
    typed = {title: _field(field) for title, _, field in (item.partition("=") for item in option.split(",") if item)}
    given = {plain(title): field for title, field in typed.items()}
    if missing := [title for title in typed if plain(title) not in names]:
        raise RecordingError(f"--columns: the header has no column {quoted(missing[0])}", file, line)
    best: dict[str, tuple[int, int]] = {}  # field -> rank, place
    for place, name in enumerate(names):
        field, rank = (given[name], -1) if name in given else _FIELD_OF.get(name, ("", 0))
        if field in best and best[field][0] == rank and field not in CODE_PARTS:
            problem = f"column {best[field][1] + 1} has the same title; list the fields of all columns with --columns"
            raise RecordingError(problem, file, line, f"{place + 1} ({titles[place]})")
        if field:
            best[field] = min(best.get(field, (rank, place)), (rank, place))
    places = {field: place for field, (_, place) in best.items()}
    if titles and titles[0] in _INDEX_TITLES and not {"time", "date", "trading_day"} & set(places):
        places["time"] = 0
    codes = sorted((_FIELD_OF[name][1], at) for at, name in enumerate(names) if name in _CODES and name not in given)
    if len(codes) > 1 and "instrument" not in given.values():
        places[SECOND_CODE] = codes[1][1]
    origin = next((origin for title, origin in _ORIGINS.items() if title in names), "")
    origin = origin or ("WonderTrader" if titles and titles[0].startswith("<") else "")
    stamped = "begin" if origin == "TqSdk" else _STAMP_OF.get(names[places["time"]] if "time" in places else "")
    columns = Columns(titles, places, instrument, stamped, origin)
    lists_contracts = columns.has_bars and not places.keys().isdisjoint(("instrument", *CODE_PARTS))
    if lists_contracts and places.keys().isdisjoint(TIME_FIELDS):
        columns = columns._replace(day=day)
    return _checked(columns, file, line, is_frame=is_frame)


def _without_prefix(titles: Sequence[str], wanted: str, file: str, line: int) -> tuple[str, list[str]]:
    """Split column titles such as SHFE.cu1805.close into the contract and the normalized titles. Columns of other
    contracts get an empty title.
    """
    matches = [_PREFIXED.fullmatch(title) for title in titles]
    named = list(dict.fromkeys(match["instrument"] for match in matches if match))
    chosen = [name for name in named if len(named) == 1 or (wanted and name.lower().endswith(wanted.lower()))]
    if named and len(chosen) != 1:
        raise RecordingError(f"the file has columns of {', '.join(named)}; choose one with --instrument", file, line)
    names = [
        plain(title) if not match else plain(match["title"]) if match["instrument"] in chosen else ""
        for title, match in zip(titles, matches, strict=True)
    ]
    return "".join(chosen), names


def _checked(columns: Columns, file: str, line: int, *, is_frame: bool = False) -> Columns:
    """Check that a file has all the columns required for ticks or for bars, and drop the columns that its kind of data
    does not use.
    """
    places = columns.places

    def require(found: bool, what: str, field: str) -> None:
        if not found:
            remedy = f"give --columns TITLE={field}, where TITLE is that column's title"
            if is_frame:
                remedy = f"rename that column of the frame to {field!r}"
            elif field == "time" and columns.has_bars:
                remedy += ", or name a file of one day's bars after that day, as in 20240304.csv"
            raise RecordingError(f"found no column for {what}; {remedy}", file, line)

    require(bool(columns.day or places.keys() & TIME_FIELDS), "the time", "time")
    if "close" in places and not {"last", "bid1"} & set(places) and {"open", "high", "low"} & set(places):
        for field in _BAR_FIELDS:
            require(field in places, f"the {field} of the bars", field)
    if columns.has_bars:
        volumes = [field for field in ("volume", "new_volume", "total_volume") if field in places]
        require(bool(volumes), "the volume", "volume")
        places["volume"] = places[volumes[0]]
        unused = ["total_volume", "new_volume"]
        columns = columns._replace(total_volume=volumes[0] == "total_volume")
    else:
        require(bool({"last", "close", "bid1"} & set(places)), "a price", "last")
        require(bool({"time", "date"} & set(places)), "the time of day", "time")
        if "last" not in places and "close" in places:
            places["last"] = places["close"]
        volumes = [field for field in ("total_volume", "volume", "new_volume") if field in places]
        unused = ["close", "duration", *CODE_PARTS, *volumes[1:]]
        for side in ("bid", "ask"):
            for level in range(1, LEVELS_MAX + 1):
                price, size = f"{side}{level}", f"{side}_volume{level}"
                require(size in places or price not in places, f"the size of {price}", size)
                require(price in places or size not in places, f"the price of {size}", price)
    return columns._replace(places={field: place for field, place in places.items() if field not in unused})
