"""An account's daily statement (结算单) as text, in the layout that futures brokers send.

Programs parse that layout by its titles and columns, so they are kept even where a value is always zero here.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from itertools import groupby
from typing import Any, Final, NamedTuple
from unicodedata import east_asian_width

from api.operations.responses.statement_margins import charged_margins
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import AccountSettled
from node.exchange.funds.open_lots import Lot
from node.exchange.types import MONEY_SCALE, half_even

ROWS_MAX: Final = 2_000  # in each table
Row = Mapping[str, Any]  # of a history table
Cell = str | int | Decimal  # a Decimal is an amount of money

_WIDTH: Final = 100
_ZERO: Final = Decimal(0)
_EXCHANGES: Final = {
    "SHFE": "上期所", "INE": "能源中心", "CFFEX": "中金所", "DCE": "大商所", "CZCE": "郑商所", "GFEX": "广期所",
}  # fmt: skip
_OFFSETS: Final = {"OPEN": "开", "CLOSE": "平", "CLOSETODAY": "平今", "CLOSEYESTERDAY": "平昨"}
_SOURCES: Final = {"LIQUIDATION": "强平", "EXPIRY": "到期"}
_SPECULATION: Final = "投"
# The columns of each table, as Chinese=English. A star marks those that have a total.
_FUNDS: Final = "发生日期=Date|出入金类型=Type|*入金=Deposit|*出金=Withdrawal|说明=Note"
_TRADES: Final = (
    "成交日期=Date|交易所=Exchange|品种=Product|合约=Instrument|买/卖=B/S|投/保=S/H|成交价=Price|*手数=Lots|"
    "*成交额=Turnover|开平=O/C|*手续费=Fee|*平仓盈亏=Realized P/L|*权利金收支=Premium Received/Paid|成交序号=Trans.No."
)
_CLOSED: Final = (
    "平仓日期=Close Date|交易所=Exchange|品种=Product|合约=Instrument|开仓日期=Open Date|买/卖=B/S|*手数=Lots|"
    "开仓价=Pos. Open Price|昨结算=Prev. Sttl|成交价=Trans. Price|*平仓盈亏=Realized P/L|"
    "*权利金收支=Premium Received/Paid"
)
_HELD: Final = (
    "交易所=Exchange|品种=Product|合约=Instrument|开仓日期=Open Date|投/保=S/H|买/卖=B/S|*持仓量=Position|"
    "开仓价=Pos. Open Price|昨结算=Prev. Sttl|结算价=Settlement Price|*浮动盈亏=Accum. P/L|*盯市盈亏=MTM P/L|"
    "*保证金=Margin|*期权市值=Market Value(Options)"
)
_POSITIONS: Final = (
    "品种=Product|合约=Instrument|*买持=Long Pos.|买均价=Avg Buy Price|*卖持=Short Pos.|卖均价=Avg Sell Price|"
    "昨结算=Prev. Sttl|今结算=Sttl Today|*持仓盯市盈亏=MTM P/L|*保证金占用=Margin Occupied|投/保=S/H|"
    "*多头期权市值=Market Value(Long)|*空头期权市值=Market Value(Short)"
)
_ORDER_FEES: Final = "交易所=Exchange|合约=Instrument|*信息量=Messages|*有成交报单=Traded Orders|*申报费=Order Fee"
_LEGEND: Final = (
    "买---Buy  卖---Sell  投---Speculation  开---Open  平---Close  平今---Close Today  平昨---Close Prev.  "
    "强平---Forced Liquidation  到期---Expiry",
    "明细中的保证金按多空分别列出，保证金占用已扣除单向大边优惠。",
    "Margin is listed for both sides. Margin Occupied counts only the larger one where that applies.",
)


class ClosedLot(NamedTuple):
    """Lots of one opening that a trade closed. All amounts are in money units."""

    instrument: Instrument
    direction: int  # of the closing trade
    lot: Lot
    previous: int  # settlement price
    price: int
    profit: int


class HeldLot(NamedTuple):
    """Lots of one opening at the settlement. All amounts are in money units."""

    instrument: Instrument
    direction: int
    lot: Lot
    previous: int  # settlement price
    price: int
    profit: int
    profit_since_opening: int
    margin: int


class Details(NamedTuple):
    """The rows of a statement's tables, oldest first. A list of more than ROWS_MAX may lack further ones."""

    funds: Sequence[Row]
    order_fees: Sequence[Row]
    fills: Sequence[Row]
    closed: Sequence[ClosedLot]
    held: Sequence[HeldLot]
    is_complete: bool  # False if the node's history lacks some rows


def text(settled: AccountSettled, name: str, details: Details, instruments: Mapping[str, Instrument]) -> str:
    """Return the statement of the account called `name`."""
    day = str(settled.trading_day)
    lines = [
        "-" * _WIDTH,
        _centred("交易结算单(盯市) Settlement Statement(MTM)", _WIDTH),
        f"客户号 Client ID：  {settled.account_id}    客户名称 Client Name：{_plain(name)}",
        f"日期 Date：{day}",
        "",
        _centred("资金状况  币种：人民币  Account Summary  Currency：CNY", _WIDTH),
        "-" * _WIDTH,
        *_summary(settled),
        "",
    ]
    trades = [_trade(instruments[fill["instrument_id"]], fill) for fill in details.fills]
    fees = [
        [*_names(instruments[row["instrument_id"]])[::2], row["messages"], row["traded_orders"], Decimal(row["fee"])]
        for row in details.order_fees
    ]
    for title, columns, rows in (
        ("出入金明细 Deposit/Withdrawal", _FUNDS, [_movement(row) for row in details.funds]),
        ("成交记录 Transaction Record", _TRADES, trades),
        ("平仓明细 Position Closed", _CLOSED, [_closed(day, one) for one in details.closed[: ROWS_MAX + 1]]),
        ("持仓明细 Positions Detail", _HELD, [_held(one) for one in details.held]),
        ("持仓汇总 Positions", _POSITIONS, list(_positions(details.held, settled))),
        ("申报费 Order Fees", _ORDER_FEES, fees),
    ):
        lines += _table(title, columns, rows) if rows else ()
    if not details.is_complete:
        lines.append(
            "本节点的历史记录不完整，明细可能缺少部分记录。This node's history is incomplete, so rows may be missing."
        )
    elif adjusted := bust_adjustment(settled, details):
        lines.append(f"撤销成交调整的平仓盈亏 Realized P/L changed by busted trades：{_yuan(adjusted):.2f}")
    return "\n".join((*lines, *_LEGEND, ""))


def bust_adjustment(settled: AccountSettled, details: Details) -> int:
    """Return the close profit that no trade shows, in money units, or 0 if some trades are missing.

    It arises when a busted trade had opened lots that were already closed.
    """
    if not details.is_complete or len(details.fills) > ROWS_MAX:
        return 0
    return settled.close_profit - int(sum(fill["close_profit"] for fill in details.fills) * MONEY_SCALE)


def _margin_call(margin: int, balance: int) -> int:
    """Return the smallest payment in whole fen that takes the risk ratio below 100%, where liquidation starts."""
    fen = MONEY_SCALE // 100
    needed = margin - balance
    if margin:
        needed += 1
    return max(0, (needed + fen - 1) // fen * fen)


def _summary(settled: AccountSettled) -> Iterator[str]:
    balance, margin = settled.balance, settled.margin
    risk = f"{Decimal(100 * margin) / balance if balance > 0 else Decimal(100 if margin else 0):.2f}%"
    for pair in (
        (("期初结存 Balance b/f", settled.pre_balance), ("期末结存 Balance c/f", balance)),
        (("出 入 金 Deposit/Withdrawal", settled.deposit - settled.withdraw), ("客户权益 Client Equity", balance)),
        (("平仓盈亏 Realized P/L", settled.close_profit), ("保证金占用 Margin Occupied", margin)),
        (("持仓盯市盈亏 MTM P/L", settled.position_profit), ("可用资金 Fund Avail.", settled.available)),
        (("手 续 费 Commission", settled.commission), ("风 险 度 Risk Degree", risk)),
        (("交割手续费 Delivery Fee", 0), ("应追加资金 Margin Call", _margin_call(margin, balance))),
    ):
        yield "  ".join(
            _padded(f"{label}：", 32) + (value if isinstance(value, str) else _shown(_yuan(value))).rjust(17)
            for label, value in pair
        )


def _movement(row: Row) -> list[Cell]:
    amount, is_in = Decimal(row["amount"]), row["kind"] in ("DEPOSIT", "BANK_IN")
    paid_in, paid_out = (amount, _ZERO) if is_in else (_ZERO, amount)
    return [str(row["trading_day"]), "银期转账" if row["bank"] else "出入金", paid_in, paid_out, _plain(row["remark"])]


def _trade(instrument: Instrument, fill: Row) -> list[Cell]:
    return [
        str(fill["trading_day"]), *_names(instrument), _direction(1 if fill["direction"] == "BUY" else -1),
        _SPECULATION, _price(Decimal(fill["price"])), fill["volume"], Decimal(fill["turnover"]),
        _SOURCES.get(fill["source"]) or _OFFSETS[fill["offset"]], Decimal(fill["fee"]), Decimal(fill["close_profit"]),
        _ZERO, str(max(0, fill["trade_id"])),
    ]  # fmt: skip


def _closed(day: str, one: ClosedLot) -> list[Cell]:
    instrument, lot = one.instrument, one.lot
    return [
        day, *_names(instrument), str(lot.day or ""), _direction(one.direction), lot.volume,
        _average(lot.cost, lot.volume), _average(one.previous), _average(one.price),
        _yuan(one.profit), _ZERO,
    ]  # fmt: skip


def _held(one: HeldLot) -> list[Cell]:
    instrument, lot = one.instrument, one.lot
    return [
        *_names(instrument), str(lot.day or ""), _SPECULATION, _direction(one.direction), lot.volume,
        _average(lot.cost, lot.volume), _average(one.previous), _average(one.price),
        _yuan(one.profit_since_opening), _yuan(one.profit), _yuan(one.margin), _ZERO,
    ]  # fmt: skip


def _positions(held: Sequence[HeldLot], settled: AccountSettled) -> Iterator[list[Cell]]:
    margins = charged_margins([(one.instrument, one.direction, one.margin) for one in held], settled)
    for instrument, found in groupby(held, lambda one: one.instrument):
        lots = list(found)
        row: list[Cell] = [*_names(instrument)[1:]]
        for direction in (1, -1):
            side = [one.lot for one in lots if one.direction == direction]
            volume = sum(lot.volume for lot in side)
            row += volume, _average(sum(lot.cost for lot in side), volume) or _price(_ZERO)
        row += _average(lots[0].previous), _average(lots[0].price)
        margin = margins[instrument.instrument_id, 1] + margins[instrument.instrument_id, -1]
        profit = sum(held_lot.profit for held_lot in lots)
        row += _yuan(profit), _yuan(margin)
        yield [*row, _SPECULATION, _ZERO, _ZERO]


def _table(title: str, columns: str, rows: list[list[Cell]]) -> list[str]:
    """Return the lines of a table with two header rows and a row of totals."""
    is_cut, rows = len(rows) > ROWS_MAX, rows[:ROWS_MAX]
    chinese, english = zip(*(column.split("=") for column in columns.split("|")), strict=True)
    totals: list[Cell] = [
        sum(one for one in cells if not isinstance(one, str)) if name.startswith("*") else ""
        for name, cells in zip(chinese, zip(*rows, strict=True), strict=True)
    ]
    totals[0] = f"共{len(rows):4}条"
    header = [[name.removeprefix("*") for name in chinese], list(english)]
    cells = [*header, *([_shown(one) for one in row] for row in (*rows, totals))]
    widths = [max(map(_width, column)) for column in zip(*cells, strict=True)]
    is_number = [not isinstance(one, str) or "." in one[-5:-3] for one in rows[0]]
    lines = [f"|{'|'.join(map(_padded, row, widths, is_number, strict=False))}|" for row in cells]
    rule = "-" * (sum(widths) + len(widths) + 1)
    cut = [f"仅列出前 {ROWS_MAX} 条。Only the first {ROWS_MAX} rows are listed and totalled."] if is_cut else []
    return [_centred(title, len(rule)), rule, *lines[:2], rule, *lines[2:-1], rule, lines[-1], rule, *cut, ""]


def _names(instrument: Instrument) -> tuple[str, str, str]:
    """Return the names of an instrument's exchange and product, and its code."""
    product = instrument.terms.name.rstrip("0123456789") or instrument.terms.product
    return _EXCHANGES.get(instrument.exchange, instrument.exchange), _plain(product), instrument.code


def _direction(direction: int) -> str:
    return "买" if direction > 0 else "卖"


def _yuan(units: int) -> Decimal:
    return Decimal(units) / MONEY_SCALE


def _average(cost: int, volume: int = 1) -> str:
    """Format an average price, or nothing if there is none."""
    return _price(_yuan(half_even(cost, volume))) if cost else ""


def _price(price: Decimal) -> str:
    """Format a price with three decimals, or four if it has them."""
    return f"{price:.4f}".removesuffix("0")


def _shown(cell: Cell) -> str:
    return f"{cell:z.2f}" if isinstance(cell, Decimal) else str(cell)


def _plain(users_text: str) -> str:
    """Keep a user's text inside its cell and on its line."""
    return "".join(one if one.isprintable() else " " for one in users_text).replace("|", "｜")


def _width(cell: str) -> int:
    """Return the columns that text takes in a fixed-width font."""
    return len(cell) if cell.isascii() else len(cell) + sum(east_asian_width(one) in "WF" for one in cell)


def _padded(cell: str, width: int, is_number: bool = False) -> str:
    padding = " " * (width - _width(cell))
    return padding + cell if is_number else cell + padding


def _centred(title: str, width: int) -> str:
    return " " * ((width - _width(title)) // 2) + title
