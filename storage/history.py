"""The table definitions of the exchange's history. The meaning of a name, number or code here never changes.

`ticks` is the union of `trades` and `quotes`, and `order_states` the union of `orders` and `fills`, so that each trade
is stored only once (`storage.queries.dataframes` combines them).
"""

from __future__ import annotations

from typing import Final

from storage.row_blocks import NEW_INSTRUMENT, Layout
from storage.schema import Access, Column, Kind, Table

DIRECTION: Final = {1: "BUY", -1: "SELL"}
SIDE: Final = {1: "LONG", -1: "SHORT"}
OFFSET: Final = {0: "OPEN", 1: "CLOSE", 2: "CLOSETODAY", 3: "CLOSEYESTERDAY"}
PRICE_TYPE: Final = {0: "LIMIT", 1: "MARKET", 2: "BEST", 3: "FIVELEVEL"}
TIME_CONDITION: Final = {0: "GFD", 1: "IOC", 2: "GTC", 3: "GTD", 4: "GFS", 5: "GFA"}
VOLUME_CONDITION: Final = {0: "ANY", 1: "MIN", 2: "ALL"}
ORDER_SOURCE: Final = {0: "CLIENT", 1: "CONDITIONAL", 2: "LIQUIDATION", 3: "EXPIRY"}
ORDER_STATE: Final = {
    0: "ACCEPTED", 1: "PARTIALLY_FILLED", 2: "FILLED", 3: "CANCELLED", 4: "EXPIRED", 5: "REJECTED",
}  # fmt: skip
ORDER_EVENT: Final = {0: "ACCEPTED", 1: "MODIFIED", 2: "ENDED", 3: "REJECTED"}
CANCEL_REASON: Final = {
    1: "BY_CLIENT", 2: "IOC_REMAINDER", 3: "FOK_UNFILLABLE", 4: "MIN_VOLUME_UNFILLABLE", 5: "POST_ONLY_WOULD_MATCH",
    6: "DEADLINE_PASSED", 7: "SELF_TRADE", 8: "MARKET_REMAINDER", 9: "NO_OPPOSITE", 10: "DAY_END", 11: "SESSION_END",
    12: "AUCTION_END", 13: "GTD_END", 14: "NO_LONGER_RESERVED", 15: "OUTSIDE_LIMITS", 16: "BY_ADMINISTRATOR",
    17: "LIQUIDATION", 18: "INSTRUMENT_ENDED", 19: "DISCONNECTED", 20: "DEBT", 21: "TOO_MANY_MATCHES",
    22: "BRACKET_TRIGGERED", 23: "CONTEST_MARKET_ONLY",
}  # fmt: skip
ROLE: Final = {0: "MAKER", 1: "TAKER"}
FUNDS_KIND: Final = {0: "DEPOSIT", 1: "WITHDRAW", 2: "BANK_IN", 3: "BANK_OUT"}
PRICE_SOURCE: Final = {
    1: "MANUAL", 2: "DAY_AVERAGE", 3: "LAST_HOUR_AVERAGE", 4: "LAST_PRICE", 5: "QUOTES", 6: "PRICE_LIMIT",
    7: "BENCHMARK_RATIO", 8: "BENCHMARK_CHANGE", 9: "PREVIOUS_SETTLEMENT",
}  # fmt: skip
EQUITY_SOURCE: Final = {0: "SETTLEMENT", 1: "FUNDS", 2: "RISK", 3: "LIQUIDATION"}
CORRECTION_KIND: Final = {0: "TRADE_BUST", 1: "SETTLEMENT_PRICE"}
ANNOUNCEMENT_EVENT: Final = {0: "PUBLISHED", 1: "WITHDRAWN"}
ANNOUNCEMENT_KIND: Final = {0: "SYSTEM", 1: "MAINTENANCE", 2: "TRADING", 3: "RISK", 4: "PROMOTION"}
ANNOUNCEMENT_PRIORITY: Final = {0: "LOW", 1: "NORMAL", 2: "HIGH", 3: "URGENT"}
ACCOUNT_EVENT: Final = {0: "OPENED", 1: "FROZEN", 2: "UNFROZEN", 3: "CLOSED", 4: "TRANSFERRED", 5: "EXISTING"}
ACCOUNT_TYPE: Final = {0: "INDIVIDUAL", 1: "INSTITUTIONAL", 2: "MARKET_MAKER"}
FREEZE_KIND: Final = {1: "TRADING", 2: "WITHDRAW", 3: "FULL"}
USER_EVENT: Final = {0: "CREATED", 1: "FROZEN", 2: "UNFROZEN", 3: "DELETED"}
CONDITIONAL_OFFSET: Final = {**OFFSET, 4: "CLOSEANY", 5: "CLOSEALL"}
CONDITION_TYPE: Final = {0: "STOP_LOSS", 1: "TAKE_PROFIT", 2: "PRICE_TOUCH"}
TRIGGER_CONDITION: Final = {0: "GE", 1: "LE"}
CONDITIONAL_STATE: Final = {0: "PENDING", 1: "TRIGGERED", 2: "CANCELLED", 3: "EXPIRED", 4: "FAILED"}
CONDITIONAL_EVENT: Final = {
    0: "PLACED", 1: "MODIFIED", 2: "ORDERED", 3: "WAITING", 4: "TRIGGERED", 5: "CANCELLED", 6: "EXPIRED", 7: "FAILED",
}  # fmt: skip
NOTICE_EVENT: Final = {
    0: "MARGIN_CALL", 1: "MARGIN_CALL_ENDED", 2: "LIQUIDATION_STARTED", 3: "LIQUIDATION_ENDED",
    4: "LOSS_LIMIT_REACHED", 5: "LOSS_LOCK_ENDED", 6: "LIMITS_CHANGED", 7: "POSITION_LIMIT_CHANGED",
}  # fmt: skip
RISK_LEVEL: Final = {0: "NORMAL", 1: "ELEVATED", 2: "HIGH", 3: "CRITICAL", 4: "LIQUIDATION"}
LIQUIDATION_STATE: Final = {1: "DONE", 2: "DEFICIT", 3: "EXHAUSTED", 4: "CALLED_OFF"}
IMPORTED: Final = {1: "RECORDED", 2: "SIMULATED"}
ONLY_IMPORTS: Final = 1_000_000  # in `written_from`: no rules level writes this version; only imported rows have it

INT, TIME, DAY, PRICE, MONEY, TEXT = Kind.INT, Kind.TIME, Kind.DAY, Kind.PRICE, Kind.MONEY, Kind.TEXT


def _code(name: str, codes: dict[int, str], *, null: bool = False) -> Column:
    return Column(name, Kind.CODE, null, codes)


def _imported(since: int) -> Column:
    """Define the `imported` column, which says whether an imported history row was recorded or simulated. It is null in
    rows that this exchange produced itself.
    """
    return Column("imported", Kind.CODE, True, IMPORTED, since)


ORDER_TERMS: Final = (  # the order's state after the event, in `orders` and `fills`
    Column("order_id", INT, null=True),
    Column("instrument_id", TEXT),
    Column("client_order_id", TEXT),
    _code("direction", DIRECTION),
    _code("offset", OFFSET),
    _code("price_type", PRICE_TYPE),
    Column("order_price", PRICE, null=True),  # the limit price; null for an order placed without one
    Column("order_volume", INT),
    Column("volume_left", INT),
    _code("time_condition", TIME_CONDITION),
    _code("volume_condition", VOLUME_CONDITION),
    _code("source", ORDER_SOURCE),
    _code("state", ORDER_STATE),
)
_ORDER_FIELDS: Final = {  # the start of a record in the row blocks of `orders` and `fills`
    "seq": 4, "price_type": 1, "direction": 1, "offset": 1, "time_condition": 1, "volume_condition": 1, "source": 1,
    "state": 1, NEW_INSTRUMENT: 1, "order_id": 8, "order_price": 8, "order_volume": 4, "volume_left": 4,
}  # fmt: skip

ORDERS: Final = Table(
    "orders", 1, Access.ACCOUNT,
    (
        Column("account_id", TEXT), *ORDER_TERMS, _code("event", ORDER_EVENT),
        _code("reason", CANCEL_REASON, null=True), Column("code", INT, null=True), Column("detail", TEXT, null=True),
    ),
    key=("account_id",), description="acceptance, modification, end and rejection of every order",
    layout=Layout("account_id", {**_ORDER_FIELDS, "event": 1, "reason": 1}, nullable=("order_price", "reason")),
)  # fmt: skip
FILLS: Final = Table(
    "fills", 2, Access.ACCOUNT,
    (
        Column("account_id", TEXT), *ORDER_TERMS, Column("trade_id", INT), _code("role", ROLE), Column("price", PRICE),
        Column("volume", INT), Column("turnover", MONEY), Column("fee", MONEY), Column("close_profit", MONEY),
        Column("close_profit_by_trade", MONEY, null=True, since=2),  # measured from the opening price
        Column("history_volume", INT, null=True, since=3),  # lots from earlier days that the trade closed
        Column("counterparty", Kind.CODE, True, {1: "MARKET"}, 3),  # null: another account, which has its own row
    ),
    version=3, written_from={2: 3, 3: 7}, key=("account_id",),
    description="every trade, once for each of its two orders, and the close of every expired position",
    layout=Layout(
        "account_id",
        {
            **_ORDER_FIELDS, "trade_id": 8, "role": 1, "price": 8, "volume": 4, "turnover": 8, "fee": 8,
            "close_profit": 8, "close_profit_by_trade": 8, "history_volume": 4, "counterparty": 1,
        },
        nullable=("order_price", "counterparty"),
    ),
)  # fmt: skip
TRADES: Final = Table(
    "trades", 3, Access.MARKET,
    (
        Column("instrument_id", TEXT), Column("trade_id", INT), Column("price", PRICE), Column("volume", INT),
        Column("turnover", MONEY), _code("direction", DIRECTION), Column("open_interest", INT), _imported(2),
    ),
    version=2, written_from={2: ONLY_IMPORTS}, key=("instrument_id",),
    description="every trade, once; direction is the taker's",
    layout=Layout(
        "instrument_id",
        {"seq": 4, "trade_id": 8, "price": 8, "volume": 8, "turnover": 8, "direction": 1, "open_interest": 8},
    ),
)  # fmt: skip
QUOTES: Final = Table(
    "quotes", 4, Access.MARKET,
    (
        Column("instrument_id", TEXT), Column("bid_price", PRICE, null=True), Column("bid_volume", INT),
        Column("ask_price", PRICE, null=True), Column("ask_volume", INT), _imported(2),
    ),
    version=2, written_from={2: ONLY_IMPORTS}, key=("instrument_id",),
    description="the best bid and ask after every log entry that changed them",
)  # fmt: skip
BOOKS: Final = Table(
    "books", 5, Access.MARKET,
    (
        Column("instrument_id", TEXT), Column("bid_prices", Kind.PRICES), Column("bid_volumes", Kind.INTS),
        Column("ask_prices", Kind.PRICES), Column("ask_volumes", Kind.INTS),
        # Statistics of the trading day so far.
        Column("last_price", PRICE, null=True, since=2), Column("high", PRICE, null=True, since=2),
        Column("low", PRICE, null=True, since=2), Column("volume", INT, null=True, since=2),
        Column("turnover", MONEY, null=True, since=2), Column("open_interest", INT, null=True, since=2), _imported(3),
    ),
    version=3, written_from={2: 4, 3: ONLY_IMPORTS}, key=("instrument_id",),
    description="the top levels of an order book, best first, with the day's statistics; at most one row per second of "
        "log time",
)  # fmt: skip
KLINES: Final = Table(
    "klines", 6, Access.MARKET,
    (
        Column("instrument_id", TEXT), Column("period", INT), Column("open", PRICE), Column("high", PRICE),
        Column("low", PRICE), Column("close", PRICE), Column("volume", INT), Column("turnover", MONEY),
        Column("trades", INT), Column("open_interest", INT), Column("closed_at", TIME), _imported(2),
    ),
    version=2, written_from={2: ONLY_IMPORTS}, key=("instrument_id", "period"),
    description="closed bars; period is in seconds, timestamp is the start of the bar",
)  # fmt: skip
FUNDS: Final = Table(
    "funds", 7, Access.ACCOUNT,
    (
        Column("account_id", TEXT), _code("kind", FUNDS_KIND), Column("amount", MONEY), Column("balance", MONEY),
        Column("bank", TEXT), Column("remark", TEXT), Column("actor", TEXT),
        Column("request_id", TEXT, null=True, since=2),
    ),
    version=2, written_from={2: 15}, key=("account_id",),
    description="deposits, withdrawals and bank transfers, with the resulting balance",
)  # fmt: skip
EQUITY: Final = Table(
    "equity", 8, Access.ACCOUNT,
    (
        Column("account_id", TEXT), _code("source", EQUITY_SOURCE), Column("balance", MONEY),
        Column("margin", MONEY, null=True),
    ),
    key=("account_id",), description="an account's equity each time the exchange calculated it",
)  # fmt: skip
POSITIONS: Final = Table(
    "positions", 9, Access.ACCOUNT,
    (
        Column("account_id", TEXT), Column("instrument_id", TEXT), _code("side", SIDE), Column("volume", INT),
        Column("open_cost", MONEY, null=True), Column("settlement_price", PRICE), Column("position_profit", MONEY),
        Column("margin", MONEY), Column("expired", Kind.BOOL),
        Column("position_profit_by_trade", MONEY, null=True, since=2),  # measured from the opening price
    ),
    version=2, written_from={2: 3}, key=("account_id",), description="every position at the settlement of a day",
)  # fmt: skip
SETTLEMENTS: Final = Table(
    "settlements", 10, Access.MARKET,
    (
        Column("instrument_id", TEXT), Column("settlement_price", PRICE), Column("open", PRICE, null=True),
        Column("high", PRICE, null=True), Column("low", PRICE, null=True), Column("close", PRICE, null=True),
        Column("volume", INT), Column("turnover", MONEY), Column("open_interest", INT), Column("upper_limit", PRICE),
        Column("lower_limit", PRICE), Column("source", Kind.CODE, True, PRICE_SOURCE, since=2),
    ),
    version=2, written_from={2: 7}, key=("instrument_id",),
    description="settlement prices and the rules that produced them, with the next day's price limits",
)  # fmt: skip
STATEMENTS: Final = Table(
    "statements", 11, Access.ACCOUNT,
    (
        Column("account_id", TEXT), Column("pre_balance", MONEY), Column("deposit", MONEY), Column("withdraw", MONEY),
        Column("close_profit", MONEY), Column("position_profit", MONEY), Column("fee", MONEY),
        Column("balance", MONEY), Column("margin", MONEY), Column("available", MONEY),
    ),
    key=("account_id",), description="the daily statement of each account",
)  # fmt: skip
AUDIT: Final = Table(
    "audit", 12, Access.OFFICE,
    (
        Column("actor", TEXT), Column("action", TEXT), Column("subject", TEXT), Column("code", INT),
        Column("detail", TEXT), Column("origin", TEXT, since=2, default=""),
    ),
    version=2, description="every command other than order flow; code 0 means success",
)  # fmt: skip
ANNOUNCEMENTS: Final = Table(
    "announcements", 13, Access.MARKET,
    (
        Column("announcement_id", INT), _code("event", ANNOUNCEMENT_EVENT), Column("title", TEXT),
        Column("content", TEXT), _code("kind", ANNOUNCEMENT_KIND, null=True),
        _code("priority", ANNOUNCEMENT_PRIORITY, null=True), Column("actor", TEXT),
        Column("expires", TIME, null=True),
    ),
    description="publication and withdrawal of announcements",
)  # fmt: skip
CORRECTIONS: Final = Table(
    "corrections", 14, Access.ACCOUNT,
    (
        Column("account_id", TEXT), _code("kind", CORRECTION_KIND), Column("instrument_id", TEXT),
        Column("corrected_day", DAY), Column("trade_id", INT, null=True), Column("fee_change", MONEY),
        Column("profit_change", MONEY), Column("balance", MONEY), Column("margin", MONEY), Column("remark", TEXT),
        Column("actor", TEXT), Column("margin_change", MONEY, null=True),  # of a corrected statement
    ),
    key=("account_id",), description="the effect of each trade bust and corrected settlement price on an account",
)  # fmt: skip
MARKET_CORRECTIONS: Final = Table(
    "market_corrections", 15, Access.MARKET,
    (
        Column("instrument_id", TEXT), _code("kind", CORRECTION_KIND), Column("corrected_day", DAY),
        Column("trade_id", INT, null=True), Column("old_price", PRICE), Column("price", PRICE, null=True),
        Column("volume", INT, null=True),
    ),
    key=("instrument_id",), description="busted trades and corrected settlement prices",
)  # fmt: skip
KLINE_CORRECTIONS: Final = Table(
    "kline_corrections", 16, Access.MARKET,
    (
        Column("instrument_id", TEXT), Column("period", INT), Column("bar_start", TIME), Column("trade_id", INT),
        Column("volume", INT), Column("turnover", MONEY), Column("open", PRICE), Column("high", PRICE),
        Column("low", PRICE), Column("close", PRICE),
    ),
    key=("instrument_id",), description="each trade busted after its bar closed, and the bar's prices without it",
)  # fmt: skip
LOTS: Final = Table(
    "lots", 17, Access.ACCOUNT,
    (
        Column("account_id", TEXT), Column("instrument_id", TEXT), _code("side", SIDE),
        Column("open_day", DAY, null=True), Column("trade_id", INT, null=True), Column("volume", INT),
        Column("open_cost", MONEY),
    ),
    key=("account_id",), description="the lots of every position at the settlement of a day, oldest first",
)  # fmt: skip
ORDER_FEES: Final = Table(
    "order_fees", 18, Access.ACCOUNT,
    (
        Column("account_id", TEXT), Column("instrument_id", TEXT), Column("messages", INT),
        Column("traded_orders", INT), Column("fee", MONEY),
    ),
    key=("account_id",), description="the fees for a day's orders and cancels, which its statement's fee includes",
)  # fmt: skip
ACCOUNTS: Final = Table(  # written from rules level 15 on, like `users`
    "accounts", 19, Access.ACCOUNT,
    (
        Column("account_id", TEXT), Column("user_id", TEXT), _code("event", ACCOUNT_EVENT),
        _code("account_type", ACCOUNT_TYPE, null=True), _code("freeze", FREEZE_KIND, null=True),
        Column("actor", TEXT), Column("request_id", TEXT, null=True),
    ),
    key=("account_id",), description="the opening, freezing, transfer and closing of every account, with its user",
)  # fmt: skip
USERS: Final = Table(
    "users", 20, Access.OFFICE,
    (
        Column("user_id", TEXT), _code("event", USER_EVENT), Column("username", TEXT, null=True),
        Column("actor", TEXT), Column("request_id", TEXT, null=True),
    ),
    description="the creation, freezing and deletion of every user",
)  # fmt: skip
CONDITIONALS: Final = Table(  # written from rules level 16 on, like `notices`
    "conditionals", 21, Access.ACCOUNT,
    (
        Column("account_id", TEXT), Column("conditional_order_id", INT), Column("instrument_id", TEXT),
        Column("client_order_id", TEXT), _code("event", CONDITIONAL_EVENT), _code("state", CONDITIONAL_STATE),
        _code("direction", DIRECTION), _code("offset", CONDITIONAL_OFFSET), _code("price_type", PRICE_TYPE),
        Column("order_price", PRICE, null=True), Column("order_volume", INT), Column("volume_left", INT),
        _code("condition_type", CONDITION_TYPE), _code("trigger_condition", TRIGGER_CONDITION),
        Column("trigger_price", PRICE), Column("valid_until_ns", INT, null=True), Column("created_at_ns", INT),
        Column("cancel_resting_closes", Kind.BOOL), Column("close_today_first", Kind.BOOL),
        Column("bracket_id", INT, null=True), Column("entry_order_id", INT, null=True),
        Column("order_id", INT, null=True), Column("code", INT, null=True), Column("detail", TEXT, null=True),
        Column("detail_zh", TEXT, null=True),
    ),
    key=("account_id",), description="the placement, every change and the end of every conditional order",
)  # fmt: skip
NOTICES: Final = Table(
    "notices", 22, Access.ACCOUNT,
    (
        Column("account_id", TEXT), _code("event", NOTICE_EVENT), Column("actor", TEXT),
        _code("risk_level", RISK_LEVEL, null=True), Column("liquidation_id", INT, null=True),
        _code("state", LIQUIDATION_STATE, null=True), Column("detail", TEXT, null=True),
        Column("balance", MONEY, null=True), Column("margin", MONEY, null=True), Column("loss", MONEY, null=True),
        Column("daily_loss", MONEY, null=True), Column("total_lots", INT, null=True),
        Column("allowed_products", TEXT, null=True), Column("orders_alive", INT, null=True),
        Column("order_turnover", MONEY, null=True), Column("order_volume", INT, null=True),
        Column("instrument_id", TEXT, null=True), Column("volume", INT, null=True),
    ),
    key=("account_id",), description="margin calls, liquidations, reached loss limits and changes of limits",
)  # fmt: skip

TABLES: Final = (
    ORDERS, FILLS, TRADES, QUOTES, BOOKS, KLINES, FUNDS, EQUITY, POSITIONS, SETTLEMENTS, STATEMENTS, AUDIT,
    ANNOUNCEMENTS, CORRECTIONS, MARKET_CORRECTIONS, KLINE_CORRECTIONS, LOTS, ORDER_FEES, ACCOUNTS, USERS,
    CONDITIONALS, NOTICES,
)  # fmt: skip
BY_NAME: Final = {table.name: table for table in TABLES}
# Unions of two tables. A column that one table lacks is null in its rows.
UNIONS: Final[dict[str, tuple[Table, ...]]] = {"ticks": (TRADES, QUOTES), "order_states": (ORDERS, FILLS)}
