"""Account risk, forced liquidation, position limits and the insurance fund."""

from __future__ import annotations

from decimal import Decimal

import msgspec

from qaexchange.bodies.pages import Page
from qaexchange.bodies.receipts import Receipt


class RiskRow(msgspec.Struct):
    """An account's margin, risk ratio and risk level, valued at the last traded prices."""

    account_id: str
    user_id: str
    balance: Decimal
    available: Decimal
    margin_used: Decimal  # margin of open positions, in yuan
    unrealized_pnl: Decimal  # profit of open positions since the last settlement, in yuan
    position_count: int
    risk_ratio: Decimal | None
    risk_level: str
    liquidating: bool
    owner_name: str | None = None  # only in /admin/risk/accounts, for a caller who may see users
    username: str | None = None  # set together with `owner_name`
    contest_id: str | None = None  # only in /admin/risk/accounts
    # Yuan that take the account below the liquidation level at the current prices, or 0 if it is below. If the
    # exchange is liquidating it, they end that. Null below the level `high`.
    payment_needed: Decimal | None = None


class RiskPage(Page):
    """A page of accounts with their margin risk."""

    items: list[RiskRow] = msgspec.field(name="accounts")


class MarginSummary(msgspec.Struct):
    """Margin totals over all open accounts."""

    total_accounts: int
    total_balance: Decimal
    total_margin_used: Decimal
    total_available: Decimal
    risk_ratio: Decimal | None
    high_risk_count: int  # accounts at the level high
    critical_risk_count: int  # accounts at the levels critical and liquidation
    by_level: dict[str, int]  # the number of accounts at each risk level


class Alert(msgspec.Struct):
    """A change of an account's risk level."""

    alert_id: str
    time_ns: int
    account_id: str
    risk_level: str
    previous_level: str
    margin: Decimal
    balance: Decimal
    risk_ratio: Decimal | None


class AlertPage(Page):
    """A page of risk alerts."""

    items: list[Alert] = msgspec.field(name="alerts")


class LiquidationRow(msgspec.Struct, kw_only=True):
    """A forced liquidation, running or ended."""

    liquidation_id: str = ""
    account_id: str
    reason: str | None = None
    requested_by: str | None = None  # the administrator who started it; null if the risk monitor did
    status: str = "running"  # running, done, deficit (it left a debt), exhausted (no counterparty) or called_off
    started_at_ns: int = 0
    ended_at_ns: int | None = None
    margin_before: Decimal = Decimal(0)
    margin_after: Decimal = Decimal(0)
    balance_before: Decimal = Decimal(0)
    balance_after: Decimal = Decimal(0)
    closed_volume: int = 0  # lots closed
    # The fees minus the realised profit of the closed lots. The balance changes by another amount, because it already
    # included their floating profit.
    loss: Decimal = Decimal(0)
    steps: int = 0  # rounds of closing orders so far
    retries: int = 0  # how often it has moved an order's price for lack of a counterparty
    order_ids: list[str] = []


class Liquidation(LiquidationRow, kw_only=True):
    __doc__ = LiquidationRow.__doc__

    repeated: bool = False
    receipt: Receipt | None = None


class LiquidationPage(Page):
    """A page of forced liquidations."""

    items: list[Liquidation] = msgspec.field(name="liquidations")


class PositionLimit(msgspec.Struct):
    """A position limit in lots per side. Without an account, it is the instrument's default."""

    instrument_id: str
    lots: int  # the most lots on one side
    account_id: str = ""


class PositionLimitPage(Page):
    """A page of per-account position limits, with the limits of the instruments."""

    items: list[PositionLimit] = msgspec.field(name="accounts")
    instruments: list[PositionLimit]


class Fund(msgspec.Struct):
    """The insurance fund's balance, the total debt of accounts, and the debt that the fund cannot cover."""

    fund: Decimal  # the insurance fund's balance in yuan
    debts: Decimal  # yuan that all accounts owe
    uncovered: Decimal  # the part of the debts that exceeds the fund
    receipt: Receipt | None = None


class Debtor(msgspec.Struct):
    """An account with a negative balance."""

    account_id: str
    user_id: str
    debt: Decimal
    liquidating: bool


class FundPage(Page):
    """The insurance fund, with a page of the accounts in debt."""

    items: list[Debtor] = msgspec.field(name="debtors")
    fund: Decimal  # the insurance fund's balance in yuan
    debts: Decimal  # yuan that all accounts owe
    uncovered: Decimal  # the part of the debts that exceeds the fund


class RiskParameters(msgspec.Struct):
    """The exchange's current risk settings, such as the margin ratio at which an account is liquidated."""

    elevated_percent: int
    high_percent: int
    critical_percent: int
    liquidation_percent: int
    release_percent: int
    liquidation_step_ticks: int
    liquidation_retry_ns: int
    liquidation_retries_max: int
    alert_interval_ns: int
    orders_alive_max: int
    order_turnover_max: Decimal | None
