"""Trading, profit and risk statistics computed by a node."""

from __future__ import annotations

from decimal import Decimal

import msgspec

from qaexchange.bodies.admin.risk import RiskRow


class TradeSums(msgspec.Struct, kw_only=True):
    """Totals for a group of trades. `profit` is measured against the prices at which the positions were opened."""

    trade_count: int
    volume: int
    turnover: Decimal
    commission: Decimal
    profit: Decimal  # profit of the closed lots in yuan, from their opening prices
    long_change: int = 0  # long lots opened, minus those closed or expired
    short_change: int = 0  # the same for short lots


class PeriodSums(TradeSums, kw_only=True):
    """Trade totals for one hour, day, week or month.

    `period` is the hour in nanoseconds, or an ISO 8601 day, week or month. It is null for trades made before the first
    trading day.
    """

    period: str | int | None


class InstrumentSums(TradeSums, kw_only=True):
    """The trade totals of one instrument."""

    instrument_id: str


class TradeStatistics(msgspec.Struct):
    """Trade statistics by period and by instrument.

    A ratio or average is null if there are no winning or losing trades to compute it from.
    `order_fees` are the fees for orders and cancels on the trading days that the time range touches, charged or still
    due. `total_commission` does not include them. They are null unless you name an account whose funds you may see.
    """

    total_trades: int
    total_volume: int
    total_turnover: Decimal
    total_commission: Decimal
    total_profit: Decimal
    win_count: int
    loss_count: int
    win_rate: Decimal | None  # the fraction of winning trades among those with a profit or a loss
    avg_profit: Decimal | None
    avg_loss: Decimal | None
    profit_factor: Decimal | None  # all profits divided by all losses
    max_profit: Decimal | None
    max_loss: Decimal | None
    by_period: list[PeriodSums]
    by_instrument: list[InstrumentSums]
    notes: list[str] = []  # what the figures leave out: pruned days, or days that your roles may not see
    order_fees: Decimal | None = None


class DayProfit(msgspec.Struct):
    """An account's profit on one day. `date` is null on an exchange without a calendar."""

    date: str | None
    pnl: Decimal  # profit in yuan, before fees
    commission: Decimal
    net_pnl: Decimal  # profit in yuan, after fees


class InstrumentProfit(msgspec.Struct):
    """An account's profit and commission in one instrument."""

    instrument_id: str
    realized_pnl: Decimal
    unrealized_pnl: Decimal
    commission: Decimal


class ProfitStatistics(msgspec.Struct):
    """An account's profit and loss over its settled days and, at the last prices, the current day."""

    account_id: str
    realized_pnl: Decimal
    unrealized_pnl: Decimal
    total_pnl: Decimal
    commission: Decimal
    net_pnl: Decimal  # `total_pnl` less fees, in yuan
    daily_pnl: list[DayProfit]
    instrument_pnl: list[InstrumentProfit]
    notes: list[str] = []  # what the figures leave out: pruned days, or days that your roles may not see


class RiskStatistics(msgspec.Struct):
    """Open accounts by risk level, with the high-risk accounts listed riskiest first."""

    total_accounts: int
    high_risk_count: int  # accounts at the levels high, critical and liquidation
    medium_risk_count: int  # accounts at the level elevated
    low_risk_count: int  # accounts at the level normal
    total_margin: Decimal
    total_balance: Decimal
    avg_risk_ratio: Decimal | None  # the margin of all accounts divided by their balance
    high_risk_accounts: list[RiskRow]


class HeldSide(msgspec.Struct):
    """The long or the short side of a position. `weight` is its share of the account's margin."""

    instrument_id: str
    exchange_id: str
    direction: str  # LONG, SHORT
    volume: int
    avg_price: Decimal | None
    current_price: Decimal
    margin: Decimal
    pnl: Decimal
    pnl_ratio: Decimal | None  # the profit as a fraction of the lots' opening value
    weight: Decimal | None  # its fraction of the margins of all sides, before any offsetting


class Concentration(msgspec.Struct):
    """The margin of one group of an account's positions, and its share of the total."""

    category: str  # what the positions are grouped by: `exchange`
    name: str
    margin: Decimal
    weight: Decimal | None  # the group's fraction of the account's margin


class PositionAnalysis(msgspec.Struct):
    """The value, margin and concentration of an account's positions."""

    account_id: str
    total_margin: Decimal
    total_value: Decimal  # the value of all open lots, in yuan
    total_pnl: Decimal
    risk_ratio: Decimal | None
    positions: list[HeldSide]
    concentration: list[Concentration]


class Ranked(msgspec.Struct):
    """One account in a ranking. `pnl_ratio` is the time-weighted return, or null if the account had no capital.

    `account_id` and `balance` are shown only to the owner and to users who may view all accounts.
    """

    rank: int
    account_id: str | None
    balance: Decimal | None
    pnl: Decimal  # profit in yuan
    pnl_ratio: Decimal | None  # the time-weighted return, as a fraction
    trade_count: int
    volume: int
    commission: Decimal
    username: str | None = None  # shown only to users who may view all users
    real_name: str | None = None


class Rankings(msgspec.Struct):
    """The top accounts by one metric. `total` counts all eligible accounts."""

    rank_by: str
    total: int
    rankings: list[Ranked]
