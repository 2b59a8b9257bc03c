"""Previews of a settlement and of changes to margins and limits. They use the prices at the time of the request."""

from __future__ import annotations

from decimal import Decimal

import msgspec


class AccountEffect(msgspec.Struct):
    """An account's funds and risk, now and after a proposed settlement or change of margins or limits.

    The risk ratio is null if the account uses margin while its balance is zero or negative.
    """

    account_id: str
    user_id: str
    balance_before: Decimal
    balance: Decimal
    balance_change: Decimal
    margin_before: Decimal
    margin: Decimal
    risk_ratio: Decimal | None
    risk_level_before: str
    risk_level: str
    username: str = ""  # of the owner


class Consequences(msgspec.Struct):
    """The effects that a previewed request would have on accounts.

    If you send `preview_token` with the request, the exchange rejects the request if it would do more than this.
    """

    preview_token: str  # send this with the request to confirm the preview
    liquidations: int  # the number of forced liquidations that the request would start
    debts: int  # the number of accounts that would be left in debt
    cancelled_orders: int  # the number of orders and conditional orders that would be cancelled
    account_ids: list[str]  # up to ten of the accounts that would be liquidated or left in debt


class PreviewPrice(msgspec.Struct):
    """The settlement price that an instrument would get now, and the pricing rule that determines it."""

    instrument_id: str
    pre_settlement: Decimal
    last_price: Decimal
    settlement_price: Decimal
    rule: str  # how the price was chosen, such as `manual` or `day_average`
    open_interest: int
    expires: bool  # this settlement ends the contract and closes its positions


class SettlementPreview(msgspec.Struct):
    """A preview of what would happen to accounts if the trading day were settled now.

    Each list holds at most `limit` accounts, but the totals count all of them.
    """

    trading_day: str
    next_trading_day: str
    blocked: str | None  # the reason that the day cannot be settled yet, such as an open session
    prices: list[PreviewPrice]
    accounts: list[AccountEffect]  # accounts with positions, largest balance change first
    accounts_total: int  # all accounts with positions
    liquidations: list[AccountEffect]  # accounts that would be liquidated at the next opening, largest shortfall first
    liquidations_total: int
    consequences: Consequences | None = None


class ValueChange(msgspec.Struct):
    """The old and new value, as text, of a contract term or risk parameter. A value that is not set is null."""

    name: str
    old: str | None
    new: str | None


class MonthChange(msgspec.Struct):
    """The old and new value, as text, of a term in some months of a product. A value that is not set is null."""

    name: str
    old: str | None
    new: str | None
    instrument_ids: list[str]  # the months in which the term goes from `old` to `new`


class ChangePreview(msgspec.Struct):
    """A preview of how a change to an instrument's terms or to the risk parameters would affect accounts."""

    changes: list[ValueChange]
    accounts: list[AccountEffect]  # accounts whose risk level would change, highest new level first; at most `limit`
    accounts_total: int  # all accounts whose risk level would change
    liquidations_total: int  # accounts that would reach the liquidation level
    orders_outside_limits: int  # resting orders that the new price limits would cancel
    accounts_over_position_limit: int  # they keep their lots but cannot open more
    month_changes: list[MonthChange] = []  # every value that would change in any month; `changes` has only one month
    warning: str | None = None  # the warning that the change would return, apart from `liquidations_total`
    consequences: Consequences | None = None
