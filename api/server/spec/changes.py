"""Describes the change feed's response in OpenAPI. A test compares `Change` with the history's tables.

`Change` is one object with the columns of all tables, because generated clients read a union of objects badly.
"""

from __future__ import annotations

from decimal import Decimal

import msgspec
from msgspec import UNSET, UnsetType


class Change(msgspec.Struct):
    """One row of a history table. It has only the columns of the table that `table` names."""

    # The kind of change: `orders`, `fills`, `funds`, `order_fees`, `positions`, `statements`, `settlements`,
    # `corrections`, `market_corrections`, `accounts`, `users`, `conditionals` or `notices`.
    table: str
    trading_day: int  # such as 20270105
    log_index: int  # the log entry that made the change
    seq: int  # the change's place in that entry; with `log_index`, it identifies the change
    timestamp: int  # the entry's time, in nanoseconds since 1970 (UTC)
    account_id: str | UnsetType = UNSET  # in all tables but `settlements`, `market_corrections` and `users`
    instrument_id: str | UnsetType | None = UNSET  # the contract
    # In `orders`: ACCEPTED, MODIFIED, ENDED or REJECTED. In `accounts`: OPENED, FROZEN, UNFROZEN, TRANSFERRED, CLOSED
    # or EXISTING. In `users`: CREATED, FROZEN, UNFROZEN or DELETED. In `conditionals`: PLACED, MODIFIED, ORDERED,
    # WAITING, TRIGGERED, CANCELLED, EXPIRED or FAILED. In `notices`: MARGIN_CALL, MARGIN_CALL_ENDED,
    # LIQUIDATION_STARTED, LIQUIDATION_ENDED, LOSS_LIMIT_REACHED, LOSS_LOCK_ENDED, LIMITS_CHANGED or
    # POSITION_LIMIT_CHANGED.
    event: str | UnsetType = UNSET
    # In `funds`: DEPOSIT, WITHDRAW, BANK_IN or BANK_OUT. In `corrections` and `market_corrections`: TRADE_BUST or
    # SETTLEMENT_PRICE.
    kind: str | UnsetType = UNSET
    # In `orders` and `fills`: CLIENT, CONDITIONAL, LIQUIDATION or EXPIRY. In `settlements`: the rule that gave the
    # price.
    source: str | UnsetType | None = UNSET
    actor: str | UnsetType = UNSET  # the user who sent the request; empty for the exchange itself
    request_id: str | UnsetType | None = UNSET  # the request's idempotency key, in `funds`, `accounts` and `users`

    order_id: int | UnsetType | None = UNSET  # 7 is `O0000000007` in other routes; None if rejected, and at expiry
    client_order_id: str | UnsetType = UNSET  # the idempotency key with which the order was submitted
    direction: str | UnsetType = UNSET  # BUY or SELL
    offset: str | UnsetType = UNSET  # OPEN, CLOSE, CLOSETODAY or CLOSEYESTERDAY; for stops also CLOSEANY or CLOSEALL
    price_type: str | UnsetType = UNSET  # LIMIT, MARKET, BEST or FIVELEVEL
    order_price: Decimal | UnsetType | None = UNSET  # the order's limit price
    order_volume: int | UnsetType | None = UNSET  # the order's lots; in `notices`, the most lots in one order
    volume_left: int | UnsetType = UNSET  # the order's unfilled lots after the change
    time_condition: str | UnsetType = UNSET  # GFD, IOC, GTC, GTD, GFS or GFA
    volume_condition: str | UnsetType = UNSET  # ANY, MIN or ALL
    # Of an order: ACCEPTED, PARTIALLY_FILLED, FILLED, CANCELLED, EXPIRED or REJECTED. Of a conditional order: PENDING,
    # TRIGGERED, CANCELLED, EXPIRED or FAILED. Of an ended liquidation: DONE, DEFICIT, EXHAUSTED or CALLED_OFF.
    state: str | UnsetType | None = UNSET
    reason: str | UnsetType | None = UNSET  # why an order ended unfilled, such as BY_CLIENT
    code: int | UnsetType | None = UNSET  # the error code of a rejected order
    detail: str | UnsetType | None = UNSET  # why an order was rejected, a stop ended, or a liquidation began

    trade_id: int | UnsetType | None = UNSET  # unique within an exchange, such as SHFE; negative at expiry
    role: str | UnsetType = UNSET  # MAKER or TAKER
    price: Decimal | UnsetType | None = UNSET  # the fill's price, or the corrected settlement price
    volume: int | UnsetType | None = UNSET  # the lots of the fill, the position, the bust, the day or a position limit
    turnover: Decimal | UnsetType = UNSET  # the value of those lots, in yuan
    fee: Decimal | UnsetType = UNSET  # the fee of the fill, of a day's orders, or of the whole statement
    close_profit: Decimal | UnsetType = UNSET  # the profit of closed lots since the last settlement
    close_profit_by_trade: Decimal | UnsetType | None = UNSET  # the same since their opening
    history_volume: int | UnsetType | None = UNSET  # the closed lots that were opened on earlier days
    counterparty: str | UnsetType | None = UNSET  # MARKET; None for another account, which has its own fill

    amount: Decimal | UnsetType = UNSET  # the yuan that were moved; `kind` gives the direction
    balance: Decimal | UnsetType | None = UNSET  # the account's balance after the change
    bank: str | UnsetType = UNSET  # the bank of a transfer
    remark: str | UnsetType = UNSET  # the note on a cash movement, or the reason for a correction
    messages: int | UnsetType = UNSET  # the day's orders and cancels that count for order fees
    traded_orders: int | UnsetType = UNSET  # the day's orders that had a fill

    side: str | UnsetType = UNSET  # LONG or SHORT
    open_cost: Decimal | UnsetType | None = UNSET  # the position's value at its opening prices
    settlement_price: Decimal | UnsetType = UNSET  # the contract's settlement price
    position_profit: Decimal | UnsetType = UNSET  # the profit of held lots since the last settlement
    position_profit_by_trade: Decimal | UnsetType | None = UNSET  # the same since their opening
    margin: Decimal | UnsetType | None = UNSET  # the margin of the position or the account
    expired: bool | UnsetType = UNSET  # the settlement closed the position, because its contract expired
    pre_balance: Decimal | UnsetType = UNSET  # the balance in the previous statement
    deposit: Decimal | UnsetType = UNSET  # the day's deposits
    withdraw: Decimal | UnsetType = UNSET  # the day's withdrawals
    available: Decimal | UnsetType = UNSET  # the yuan that are free for new orders

    open: Decimal | UnsetType | None = UNSET  # the day's first price
    high: Decimal | UnsetType | None = UNSET  # the day's highest price
    low: Decimal | UnsetType | None = UNSET  # the day's lowest price
    close: Decimal | UnsetType | None = UNSET  # the day's last price
    open_interest: int | UnsetType = UNSET  # the contract's open lots
    upper_limit: Decimal | UnsetType = UNSET  # the next day's highest allowed price
    lower_limit: Decimal | UnsetType = UNSET  # the next day's lowest allowed price

    corrected_day: int | UnsetType = UNSET  # the trading day of the mistake
    fee_change: Decimal | UnsetType = UNSET  # the correction of the account's fees
    profit_change: Decimal | UnsetType = UNSET  # the correction of its profit
    margin_change: Decimal | UnsetType | None = UNSET  # the correction of a statement's margin
    old_price: Decimal | UnsetType = UNSET  # the price of the busted trade, or the wrong settlement price

    user_id: str | UnsetType = UNSET  # the user; in `accounts`, the owner after the change
    username: str | UnsetType | None = UNSET  # the login name of a new user
    account_type: str | UnsetType | None = UNSET  # of a new account: INDIVIDUAL, INSTITUTIONAL or MARKET_MAKER
    freeze: str | UnsetType | None = UNSET  # the kind of freeze: TRADING, WITHDRAW or FULL

    conditional_order_id: int | UnsetType = UNSET  # 7 is `C0000000007` in other routes; `order_id` is its last order
    condition_type: str | UnsetType = UNSET  # STOP_LOSS, TAKE_PROFIT or PRICE_TOUCH
    trigger_condition: str | UnsetType = UNSET  # GE or LE: it triggers at or above, or at or below, the trigger price
    trigger_price: Decimal | UnsetType = UNSET  # the price at which it triggers
    valid_until_ns: int | UnsetType | None = UNSET  # when it expires; None for never
    created_at_ns: int | UnsetType = UNSET  # when it was placed
    cancel_resting_closes: bool | UnsetType = UNSET  # it cancels closing orders that hold its lots
    close_today_first: bool | UnsetType = UNSET  # it closes today's lots first
    bracket_id: int | UnsetType | None = UNSET  # the bracket of a stop loss or take profit
    entry_order_id: int | UnsetType | None = UNSET  # the opening order whose fills the bracket protects
    detail_zh: str | UnsetType | None = UNSET  # `detail` in Chinese

    risk_level: str | UnsetType | None = UNSET  # NORMAL, ELEVATED, HIGH, CRITICAL or LIQUIDATION
    liquidation_id: int | UnsetType | None = UNSET  # the liquidation that started or ended
    loss: Decimal | UnsetType | None = UNSET  # the day's loss, or the loss and fees of a liquidation's fills
    daily_loss: Decimal | UnsetType | None = UNSET  # the daily loss limit
    total_lots: int | UnsetType | None = UNSET  # the limit of total lots
    allowed_products: str | UnsetType | None = UNSET  # separated by commas; None allows all
    orders_alive: int | UnsetType | None = UNSET  # the most live orders
    order_turnover: Decimal | UnsetType | None = UNSET  # the most yuan that one order may be worth


class ChangePage(msgspec.Struct):
    """The changes of some whole log entries. Store `cursor` in the same transaction as `changes`."""

    changes: list[Change]  # in commit order
    cursor: str  # pass it as `after` to get the next page
    has_more: bool  # the page ends before the newest change
