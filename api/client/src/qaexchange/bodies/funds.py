"""Deposits, withdrawals, statements and equity curves."""

from __future__ import annotations

from decimal import Decimal

import msgspec

from qaexchange.bodies.pages import Page


class FundsFlow(msgspec.Struct):
    """A deposit to or withdrawal from an account."""

    account_id: str
    transaction_type: str
    amount: Decimal  # yuan
    balance_after: Decimal
    bank: str | None
    remark: str | None
    time_ns: int
    log_index: int


class FundsPage(Page):
    """A page of an account's deposits and withdrawals."""

    items: list[FundsFlow] = msgspec.field(name="records")
    applied_index: int | None = None  # the list is complete up to this log entry; null before 0.20.0


class Expiry(msgspec.Struct):
    """A position that was closed at the final settlement price because its contract expired.

    `direction` is the side of the closing trade.
    """

    trade_id: str
    instrument_id: str
    direction: str
    volume: int
    price: Decimal
    close_profit: Decimal


class Statement(msgspec.Struct):
    """An account's statement for one settled day."""

    account_id: str
    trading_day: str
    pre_balance: Decimal
    deposit: Decimal
    withdraw: Decimal
    close_profit: Decimal
    position_profit: Decimal
    commission: Decimal
    balance: Decimal
    margin: Decimal
    available: Decimal
    risk_ratio: Decimal | None
    expiries: list[Expiry] = []  # included in `close_profit`


class StatementPosition(msgspec.Struct):
    """One side of a position at a settlement."""

    instrument_id: str
    side: str  # LONG or SHORT
    volume: int
    settlement_price: Decimal  # after any correction
    position_profit: Decimal  # the day's, marked to market
    margin: Decimal  # as charged, so it is 0 for a side that the larger side covers


class StatementTrade(msgspec.Struct):
    """A trade of a settled day that was not busted."""

    trade_id: str
    trade_time_ns: int
    instrument_id: str
    direction: str
    offset: str
    price: Decimal
    volume: int
    commission: Decimal
    close_profit: Decimal  # from the previous settlement price, or from the opening if that was later


class StatementOrderFee(msgspec.Struct):
    """The fee that a settlement charged for the orders and cancels in one instrument."""

    instrument_id: str
    messages: int
    traded_orders: int
    fee: Decimal


class StatementText(msgspec.Struct):
    """An account's statement for one settled day, as the text that brokers send and as rows of data."""

    account_id: str
    trading_day: str
    text: str
    summary: Statement | None = None  # without `expiries`, which are among the trades; null from nodes before 0.20.0
    positions: list[StatementPosition] = []
    trades: list[StatementTrade] = []
    order_fees: list[StatementOrderFee] = []
    bust_adjustment: Decimal = Decimal(0)  # close profit that no trade shows, from a bust of lots that were closed
    truncated: bool = False  # the day has more trades than the 2,000 that are listed
    incomplete: bool = False  # this node lacks a part of its history, so rows may be missing


class EquityPoint(msgspec.Struct):
    """An account's balance and profit on one settled day."""

    date: str
    balance: Decimal
    daily_profit: Decimal
    daily_profit_rate: Decimal | None  # the day's profit as a fraction
    drawdown_rate: Decimal | None = None  # how far the compounded return is below its peak, as a fraction


class EquityStatistics(msgspec.Struct):
    """The profit, drawdown and win rate of an equity curve."""

    start_balance: Decimal
    end_balance: Decimal
    total_profit: Decimal
    total_profit_rate: Decimal | None
    max_drawdown: Decimal  # the largest fall from a peak, in yuan
    max_drawdown_rate: Decimal | None  # the largest fall from a peak, as a fraction
    profit_days: int
    loss_days: int
    win_rate: Decimal | None  # the fraction of days with a profit


class EquityCurve(msgspec.Struct):
    """An account's equity for each settled day, with summary statistics."""

    account_id: str
    points: list[EquityPoint]
    statistics: EquityStatistics
