"""Response types that show administrators the accounts, instruments and trading hours."""

from __future__ import annotations

from decimal import Decimal

import msgspec

from qaexchange.bodies.accounts import Account
from qaexchange.bodies.market import Instrument
from qaexchange.bodies.orders import Order
from qaexchange.bodies.pages import Page
from qaexchange.bodies.positions import Position
from qaexchange.bodies.receipts import Receipt


class AccountLimits(msgspec.Struct):
    """The limits on an account's orders. A null field means that the exchange's default limit applies."""

    orders_alive: int | None  # the most live orders
    order_turnover: Decimal | None  # the most yuan that one order may be worth
    order_volume: int | None  # the most lots in one order
    daily_loss: Decimal | None = None  # the yuan that the account may lose in a trading day
    total_lots: int | None = None  # the most long plus short lots in all contracts
    allowed_products: list[str] | None = None  # the products in which it may open positions; null allows all


class AccountRow(Account, kw_only=True):
    """An account's funds, status and limits."""

    status: str  # active, frozen, closed
    freeze_type: str  # none, trading, withdraw or full
    allow_close: bool  # the account may close positions while it is frozen
    freeze_reason: str | None
    risk_level: str  # pyrefly: ignore[bad-override]
    liquidating: bool  # pyrefly: ignore[bad-override]
    orders_alive: int  # the number of its live orders
    limits: AccountLimits
    username: str | None = None  # of the owner; shown only to users who may view all users
    real_name: str | None = None
    block_token: str | None = None  # identifies the freeze in force
    owner_status: str | None = None  # active, frozen, stopped or deleted


class AccountPage(Page):
    """A page of the accounts of all users."""

    items: list[AccountRow] = msgspec.field(name="accounts")


class AccountDetail(msgspec.Struct):
    """An account, with its positions and most recent live orders if the caller's roles allow viewing them."""

    account: AccountRow = msgspec.field(name="account_info")
    positions: list[Position] = []
    orders: list[Order] = []
    orders_total: int = 0  # the number of its live orders, of which `orders` has the newest
    payment_needed: Decimal | None = None  # as in /admin/risk/accounts
    in_contest: bool = False  # it was opened for a contest, so it takes no deposit or withdrawal


class InstrumentRow(Instrument, kw_only=True):
    """The administrative view of an instrument. `holders` counts accounts with positions or orders in it."""

    version: int  # rises with every change of the terms; see `expected_version`
    status_reason: str | None
    holders: int  # accounts with positions or orders in it


class InstrumentRows(msgspec.Struct):
    """A list of instruments for administrators."""

    instruments: list[InstrumentRow]
    total: int


class InstrumentChange(msgspec.Struct):
    """The result of listing or changing an instrument, with the orders cancelled by the new terms."""

    instrument_id: str
    version: int = 0  # the version of the new terms
    cancelled_orders: list[str] = []
    receipt: Receipt | None = None
    warning: str | None = None  # set if the change has no effect, or the margin does not cover a daily price move


class PriceBand(msgspec.Struct):
    """An instrument's price band, as a fraction of the last price."""

    instrument_id: str
    price_band_rate: Decimal | None
    receipt: Receipt | None = None


class TradingHours(msgspec.Struct):
    """The start and end time of one period of continuous trading."""

    start_ns: int
    end_ns: int


class Calendar(msgspec.Struct):
    """A session calendar's current phase and trading hours."""

    calendar_id: str
    exchange_id: str
    phase: str
    next_change_ns: int | None = None
    last_holiday: str | None = None  # the latest holiday in the calendar
    sessions: list[TradingHours] = []  # of the current trading day, including its night


class Phases(msgspec.Struct):
    """One phase of a trading session, such as an auction or continuous trading.

    Its start and end are in seconds since midnight in Asia/Shanghai. A night session may run past midnight.
    """

    start: int  # seconds since midnight in Shanghai
    end: int  # seconds since midnight in Shanghai
    phase: str


class CalendarDefinition(msgspec.Struct):
    """A session calendar's day phases, night phases and holidays."""

    calendar_id: str
    exchange: str
    day: list[Phases]  # the phases of the day session
    night: list[Phases]  # the phases on the evening before the trading day
    holidays: list[str]


class CalendarDefinitions(msgspec.Struct):
    """The definitions of all session calendars."""

    calendars: list[CalendarDefinition]
    total: int


class TradingDay(msgspec.Struct):
    """The current trading day, and the current phase (such as auction or closed) of each trading calendar."""

    trading_day: str | None
    calendars: list[Calendar]
    settling: bool = False  # a settlement is running, and trading is halted
    receipt: Receipt | None = None
    # the last settled day, if its settlement ran today (in Shanghai) and nothing has traded since
    just_settled: str | None = None
    began_ns: int | None = None  # when the previous day was settled; None if no day has been settled
    # the last settled day, if the exchange settled it by itself; set on that date, and until the open day's date
    settled_automatically: str | None = None
    settled_today: str | None = None  # the last settled day, if its settlement ran today (in Shanghai)
    settles_at_ns: int | None = None  # when `[market] settle_at` will settle this day; null if that does not apply
    default_day: str | None = None  # the day that a settlement price without one gets; null if it must name its day


class MarketHalt(msgspec.Struct):
    """Whether the whole market is halted."""

    halted: bool
    reason: str | None = None
    halted_index: int | None = None  # the log index of the halt; nothing has traded in a later entry
    halted_ns: int | None = None
    cancelling: bool = False  # the halt is still cancelling orders
    receipt: Receipt | None = None


class MarketOpening(msgspec.Struct):
    """The result of opening or closing the whole market."""

    trading: int  # the number of contracts that are in continuous trading now
    receipt: Receipt | None = None
    warning: str | None = None  # set if a halt keeps the market from opening


class HolidaysAdded(msgspec.Struct):
    """The result of adding holidays. It lists all trading calendars, and which of them changed."""

    calendars: list[str]
    changed: list[str]  # the calendars that lacked one of the holidays
    receipt: Receipt | None = None
