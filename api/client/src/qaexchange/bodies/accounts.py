"""Response types for an account's funds, fees and margin."""

from __future__ import annotations

from decimal import Decimal

import msgspec


class AccountRules(msgspec.Struct):
    """The rules that an administrator has set for an account, and the room that they leave."""

    daily_loss: Decimal | None  # the yuan that it may lose in a trading day; null if there is no limit
    loss_today: Decimal  # the loss since the last settlement, with fees; a profit is negative
    loss_room: Decimal | None  # the yuan that it may still lose today
    loss_locked: bool  # it has reached the limit, and opens nothing until the next settlement
    total_lots: int | None  # the most long plus short lots in all contracts; null if there is no limit
    lots_used: int  # its lots, with those of resting opening orders
    lots_room: int | None  # the lots that it may still open
    allowed_products: list[str] | None  # the products in which it may open positions; null allows all


class Account(msgspec.Struct, gc=False):
    """An account's funds, in its currency. RULES.md defines the fields under "funds"."""

    account_id: str
    user_id: str
    account_name: str
    account_type: str
    currency: str
    pre_balance: Decimal
    deposit: Decimal
    withdraw: Decimal
    static_balance: Decimal
    close_profit: Decimal
    position_profit: Decimal
    float_profit: Decimal
    commission: Decimal
    premium: Decimal
    balance: Decimal
    margin: Decimal
    frozen_margin: Decimal
    frozen_commission: Decimal
    frozen_premium: Decimal
    available: Decimal
    withdraw_quota: Decimal
    risk_ratio: Decimal | None  # margin / balance; None (critical) if there is margin but no positive balance
    created_at_ns: int
    # normal, elevated, high, critical or liquidation, as last assessed; high and above are margin calls
    risk_level: str | None = None
    liquidating: bool | None = None  # a forced liquidation is running
    # settled profit that cannot be withdrawn while other traders' debts exceed the insurance fund; null in pushes
    withheld_profit: Decimal | None = None
    rules: AccountRules | None = None  # null if it has none, and in pushes


class AccountList(msgspec.Struct):
    """A user's accounts."""

    accounts: list[Account]
    total: int = 0


class OpenedAccount(msgspec.Struct):
    """A newly opened account. `init_cash` is its initial deposit."""

    account_id: str
    user_id: str = ""
    account_name: str = ""
    account_type: str = ""
    init_cash: Decimal | None = None
    repeated: bool = False
    warning: str | None = None  # set if it has inherited a freeze or a limit from the owner's other accounts


class Bank(msgspec.Struct):
    """A bank that an account can transfer money from and to."""

    id: str
    name: str


class Banks(msgspec.Struct):
    """The banks available for an account's transfers."""

    banks: list[Bank]
    total: int
    may_deposit: bool = True  # false if only administrators can add funds on this exchange


class Fees(msgspec.Struct):
    """An instrument's commission: a rate on turnover plus an amount per lot."""

    instrument_id: str
    open_rate: Decimal = Decimal(0)
    open_amount: Decimal = Decimal(0)
    close_rate: Decimal = Decimal(0)
    close_amount: Decimal = Decimal(0)
    close_today_rate: Decimal = Decimal(0)
    close_today_amount: Decimal = Decimal(0)


class OrderFeeDue(msgspec.Struct):
    """An account's order fees in one instrument so far today. The next settlement charges them."""

    instrument_id: str
    messages: int  # today's orders and cancels
    traded_orders: int  # today's orders that have traded
    fee: Decimal


class AccountFees(msgspec.Struct):
    """An account's commission for today, and the rates of every instrument."""

    account_id: str
    today_commission: Decimal
    rates: list[Fees]
    order_fees: list[OrderFeeDue] = []


class InstrumentMargin(msgspec.Struct):
    """The margin of an account's position in one contract.

    `product_margin` is the amount charged for all contracts of the same futures product together.
    """

    instrument_id: str
    product: str
    margin_long: Decimal
    margin_short: Decimal
    product_margin: Decimal  # yuan charged for all months of the product together


class AccountMargin(msgspec.Struct):
    """The margin of an account by instrument."""

    account_id: str
    margin: Decimal
    positions: list[InstrumentMargin]
