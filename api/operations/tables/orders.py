"""Parses an uploaded table of orders.

An unknown column is an error, because it might hold the price or say whether to open or close a position.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping
from decimal import Decimal
from typing import Final, TypeVar

from api.operations.tables.numbers import NumberColumn
from api.operations.tables.problems import Unreadable, problem
from api.operations.tables.reader import Column, Row, Table, annotation, read_table, title_key
from qaexchange.bodies.admin.tables import OrderTable, TableOrder

T = TypeVar("T")

BYTES_MAX: Final = 131_072
ROWS_MAX: Final = 200
NUMBER_MAX: Final = 10**11  # with four decimals, still exact in JavaScript
COLUMNS: Final = {
    "instrument": Column(
        ("instrument_id", "instrument", "symbol", "code", "合约", "合约代码", "代码"),
        ("contract", "contract code", "ticker", "合约编号", "合约名称", "期货合约"),
        required=True,
    ),
    "direction": Column(
        ("direction", "side", "买卖", "方向", "买卖方向"),
        ("buy/sell", "b/s", "action", "交易方向", "委托方向", "买卖标志", "操作"),
        required=True,
    ),
    "offset": Column(("offset", "开平", "开平标志"), ("open/close", "o/c", "position effect", "开平仓", "开平方向")),
    "volume": Column(
        ("volume", "lots", "quantity", "qty", "手数", "数量"),
        ("size", "order qty", "order quantity", "委托数量", "委托量", "委托手数", "报单手数", "下单手数"),
        required=True,
        numeric=True,
    ),
    "price": Column(
        ("price", "价格", "委托价"),
        ("limit price", "limit", "order price", "px", "委托价格", "限价", "报单价格", "下单价格", "报价"),
        numeric=True,
    ),
    "type": Column(("order type", "price type", "价格类型", "委托类型", "报单类型", "订单类型")),
}
_NOTES: Final = frozenset(  # columns that never change an order
    ("#", "no", "row", "line", "note", "notes", "remark", "remarks", "comment", "comments", "序号", "备注", "说明")
)
_DIRECTIONS: Final = {
    **dict.fromkeys(("buy", "b", "买入", "买"), "BUY"),
    **dict.fromkeys(("sell", "s", "卖出", "卖"), "SELL"),
}
_OFFSETS: Final = {
    **dict.fromkeys(("open", "开", "开仓"), "OPEN"),
    **dict.fromkeys(("close", "平", "平仓"), "CLOSE"),
    **dict.fromkeys(("closetoday", "平今", "平今仓"), "CLOSETODAY"),
    **dict.fromkeys(("closeyesterday", "closeearlier", "平昨", "平昨仓"), "CLOSEYESTERDAY"),
}
_SIDES: Final[dict[str, tuple[str, str | None]]] = {  # "buy", and also "Buy to open" or 卖平
    **{word: (direction, None) for word, direction in _DIRECTIONS.items()},
    **{
        f"{first}{link}{second}": (direction, offset)
        for first, direction in _DIRECTIONS.items()
        for second, offset in _OFFSETS.items()
        for link in ("", "to")
    },
}
_MARKET: Final = frozenset(("market", "mkt", "市价", "市价单"))
_LIMIT: Final = frozenset(("limit", "lmt", "限价", "限价单"))
_LOTS: Final = re.compile(r"\s?(手|张|lots?|contracts?)$", re.IGNORECASE)


def read_orders(
    source: bytes | str,
    instruments: Mapping[str, Decimal],
    ignore_columns: Collection[str] = (),
    main_contracts: Mapping[str, str] | None = None,
) -> OrderTable:
    """Parse a table of orders, and return the orders or every problem found.

    `instruments` maps each instrument id to a recent price, which helps to read ambiguous numbers. `main_contracts`
    maps products, such as SHFE.cu, to the contracts that their codes stand for.
    """
    try:
        table = read_table(source, COLUMNS, rows_max=ROWS_MAX, bytes_max=BYTES_MAX)
    except Unreadable as error:
        return OrderTable(problems=[error.at()])
    result = OrderTable(encoding=table.encoding, problems=list(table.problems))
    for title in table.unused:
        if title_key(title) in _NOTES or title in ignore_columns:
            result.warnings.append(problem(table.header_line, "", title, "column ignored", "已忽略该列"))
        else:
            result.unknown_columns.append(title)
            message, message_zh = "unknown column; rename, remove or ignore it", "无法识别的列，请改名、删除或忽略"
            result.problems.append(problem(table.header_line, "", title, message, message_zh))
    if _LOTS.sub("", annotation(table.titles["volume"])):
        message, message_zh = "the volume must be in lots", "数量的单位必须是手"
        result.problems.append(problem(table.header_line, "", table.titles["volume"], message, message_zh))
    reader = _RowReader(table, instruments, main_contracts or {}, result)
    orders = [order for row in table.rows if (order := reader.order(row))]
    result.problems.sort(key=lambda one: one.line)
    result.orders = [] if result.problems else orders
    return result


class _RowReader:
    """Converts the rows of an uploaded table to orders, and records every invalid cell in `result`."""

    def __init__(
        self, table: Table, instruments: Mapping[str, Decimal], main_contracts: Mapping[str, str], result: OrderTable
    ) -> None:
        self._titles = table.titles
        self._instruments = instruments
        self._result = result
        self._volumes = NumberColumn(table, "volume")
        self._prices = NumberColumn(table, "price")
        self._ids = _by_name(main_contracts) | _by_name({name: name for name in instruments})

    def order(self, row: Row) -> TableOrder | None:
        def cell(name: str, parse: Callable[[str], T]) -> T | None:
            text = row.cells.get(name, "")
            try:
                return parse(text)
            except Unreadable as error:
                self._result.problems.append(error.at(row.line, self._titles.get(name, name), text))
                return None

        instrument_id = cell("instrument", self._instrument)
        direction, implied = cell("direction", _side) or (None, None)
        offset = cell("offset", lambda text: _offset(text, implied))
        volume = cell("volume", self._volume)
        price_type = cell("type", _price_type)
        price = cell("price", lambda text: self._price(text, price_type, instrument_id))
        if instrument_id is None or direction is None or offset is None or volume is None:
            return None
        if "offset" in self._titles and "offset" not in row.cells and implied is None:
            message, message_zh = "the offset is empty, so the order opens a position", "未填写，按开仓处理"
            self._result.warnings.append(problem(row.line, self._titles["offset"], "", message, message_zh))
        missing = "price" not in row.cells and price_type != "MARKET"
        return TableOrder(row.line, instrument_id, direction, offset, volume, price, missing)

    def _instrument(self, text: str) -> str:
        found = sorted(self._ids.get(text.lower(), ()))
        if len(found) > 1:
            raise Unreadable(
                f"the instrument is ambiguous; write {' or '.join(found)}", f"合约有歧义，请写成 {' 或 '.join(found)}"
            )
        if not found:
            raise Unreadable("expected the code of a listed instrument", "应为已上市合约的代码")
        return found[0]

    def _volume(self, text: str) -> int:
        volume = self._volumes.read(_LOTS.sub("", text))
        if not 1 <= volume < NUMBER_MAX or volume != int(volume):
            raise Unreadable("expected a whole number of lots, at least 1", "应为整数手数，至少 1 手")
        return int(volume)

    def _price(self, text: str, price_type: str | None, instrument_id: str | None) -> Decimal | None:
        if not text or text.lower() in _MARKET:
            if price_type == "LIMIT":
                raise Unreadable("a limit order needs a price", "限价单必须填写价格")
            return None
        recent = self._instruments.get(instrument_id or "", Decimal(0))
        price = self._prices.read(text, lambda one: recent / 10 < one < recent * 10)
        if price_type == "MARKET":
            raise Unreadable("a market order has no price; leave it empty", "市价单不能填写价格")
        if not 0 < price < NUMBER_MAX or price != round(price, 4):
            raise Unreadable("expected a price above 0 with at most four decimals", "应为大于 0 的价格，最多四位小数")
        return price


def _by_name(ids: Mapping[str, str]) -> dict[str, set[str]]:
    """Index instrument ids by their codes in lower case, with and without the exchange."""
    index: dict[str, set[str]] = {}
    for code, instrument_id in ids.items():
        for name in (code, code.partition(".")[2] or code):
            index.setdefault(name.lower(), set()).add(instrument_id)
    return index


def _word(text: str) -> str:
    return re.sub(r"[\s_\-/]", "", text).lower()


def _side(text: str) -> tuple[str, str | None]:
    if _word(text) not in _SIDES:
        raise Unreadable("expected buy or sell", "应为买或卖")
    return _SIDES[_word(text)]


def _offset(text: str, implied: str | None) -> str:
    if not text:
        return implied or "OPEN"
    offset = _OFFSETS.get(_word(text))
    if offset is None:
        raise Unreadable("expected open, close, close today or close yesterday", "应为开仓、平仓、平今或平昨")
    if implied not in (None, offset):
        raise Unreadable(
            "this offset contradicts the direction column, which already says whether to open or close",
            "与买卖方向一列矛盾",
        )
    return offset


def _price_type(text: str) -> str | None:
    if not text:
        return None
    if text.lower() not in _MARKET | _LIMIT:
        raise Unreadable("expected limit or market", "应为限价或市价")
    return "MARKET" if text.lower() in _MARKET else "LIMIT"
