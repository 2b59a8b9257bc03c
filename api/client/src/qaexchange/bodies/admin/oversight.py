"""Administrative views of trades, orders, the audit log and the Raft log, including the users involved."""

from __future__ import annotations

from decimal import Decimal
from typing import Any

import msgspec

from qaexchange.bodies.funds import FundsFlow
from qaexchange.bodies.market import DayStatistics
from qaexchange.bodies.pages import PastPage


class WholeTrade(msgspec.Struct, omit_defaults=True):
    """A trade with both counterparties. `direction` is the taker's side."""

    trade_id: str
    exchange_id: str
    instrument_id: str
    price: Decimal
    volume: int
    turnover: Decimal
    direction: str  # the taker's side
    trading_day: str | None
    trade_time_ns: int
    log_index: int
    buy_account_id: str
    buy_user_id: str | None
    buy_order_id: str
    sell_account_id: str
    sell_user_id: str | None
    sell_order_id: str
    busted: bool = False  # an administrator cancelled the trade afterwards


class WholeTradePage(PastPage, kw_only=True):
    """A page of trades with both counterparties."""

    trades: list[WholeTrade]


class Transaction(FundsFlow, kw_only=True):
    """A deposit or withdrawal, and the user who requested it."""

    transaction_id: str
    requested_by: str | None  # the user who made the request


class TransactionPage(PastPage, kw_only=True):
    """A page of the deposits and withdrawals of all accounts."""

    records: list[Transaction]


class QueuedOrder(msgspec.Struct):
    """An order that rests in the queue of a price level."""

    order_id: str
    account_id: str
    user_id: str
    price: Decimal
    volume: int
    insert_time_ns: int


class OrderQueues(msgspec.Struct):
    """The best orders on each side of a book, in priority order."""

    instrument_id: str
    log_index: int
    bids: list[QueuedOrder]
    asks: list[QueuedOrder]


class DepthLevel(msgspec.Struct):
    """One price level. `cumulative_volume` includes all better prices."""

    price: Decimal
    volume: int
    orders: int  # the number of orders at this price
    cumulative_volume: int  # lots at this price and all better ones


class MarketDepth(msgspec.Struct):
    """The levels of an order book with cumulative totals."""

    instrument_id: str
    log_index: int
    last_price: Decimal
    bids: list[DepthLevel]
    asks: list[DepthLevel]


class InstrumentDay(DayStatistics, kw_only=True):
    """An instrument's daily statistics and the number of orders in its book."""

    bid_orders: int
    ask_orders: int


class MarketStatistics(msgspec.Struct):
    """Statistics for the current trading day, in total and by instrument."""

    trading_day: str | None
    total_orders: int  # resting orders
    total_bids: int  # resting buy orders
    total_asks: int  # resting sell orders
    total_volume: int
    total_open_interest: int
    total_turnover: Decimal
    instruments: list[InstrumentDay]


class DayTurnover(msgspec.Struct):
    """The users' trading totals of one settled day."""

    trading_day: str
    volume: int  # lots
    turnover: Decimal  # yuan


class Turnover(msgspec.Struct):
    """The users' turnover on the last settled days, oldest first."""

    days: list[DayTurnover]
    notes: list[str]  # what the node's history lacks


class Decision(msgspec.Struct):
    """One record of the audit log: who requested which action, and whether it succeeded. Orders are not audited.

    Read `action_name` and `values`. `action` and `details` hold the same as it was stored.
    """

    log_id: str
    user_id: str | None  # who made the request; null for the exchange itself, or before a login
    action: str  # the name of the stored command, which may depend on the release
    subject: str | None  # the account, user, instrument or product that the action was about
    result: str  # SUCCESS or FAILED
    code: int | None  # the error code of a rejection
    ip_address: str | None
    details: dict[str, Any] | str  # why it was rejected, or else the stored fields in internal units
    time_ns: int
    log_index: int
    action_name: str = ""  # the action's permanent name, such as `ModifyInstrument`
    # What was set, in the API's names and units; null for a rejection or a note. A very long record is cut, and has
    # `truncated`. Settlement and trade prices are converted with the contract's current tick size.
    values: dict[str, Any] | None = None
    key_id: str | None = None  # the API key that made the request


class DecisionPage(PastPage, kw_only=True):
    """A page of audit records."""

    logs: list[Decision]
    warning: str | None = None  # set if a filter is probably mistyped


class LoggedCommand(msgspec.Struct):
    """A command from the Raft log, with secrets removed. `docs/formats.md` describes the format."""

    command: str
    fields: dict[str, Any]  # the stored fields, in internal units


class LoggedMember(msgspec.Struct):
    """A member of the cluster, as a Raft log entry lists it."""

    name: str
    voter: bool


class LogEntry(msgspec.Struct):
    """One entry of the replicated log. `members` is the new membership, if the entry changes it."""

    index: int
    term: int
    time_ns: int | None
    state_hash: str | None
    commands: list[LoggedCommand]
    members: list[LoggedMember] | None  # the new membership, if the entry changes it
