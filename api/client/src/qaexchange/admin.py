"""Request and response types for administration calls. Trading types are in `models`."""

from __future__ import annotations

from typing import Any, Literal, NotRequired, TypedDict

from qaexchange.bodies.accounts import Account as Account
from qaexchange.bodies.admin.fix_sessions import FixSession as FixSession
from qaexchange.bodies.admin.fix_sessions import FixSessionPage as FixSessionPage
from qaexchange.bodies.admin.history_import import BarImport as BarImport
from qaexchange.bodies.admin.history_import import ImportedDay as ImportedDay
from qaexchange.bodies.admin.history_import import ImportedHistory as ImportedHistory
from qaexchange.bodies.admin.history_import import ImportRemoval as ImportRemoval
from qaexchange.bodies.admin.history_import import TickImport as TickImport
from qaexchange.bodies.admin.managed import AccountDetail as AccountDetail
from qaexchange.bodies.admin.managed import AccountLimits as AccountLimits
from qaexchange.bodies.admin.managed import AccountPage as AccountPage
from qaexchange.bodies.admin.managed import AccountRow as AccountRow
from qaexchange.bodies.admin.managed import Calendar as Calendar
from qaexchange.bodies.admin.managed import CalendarDefinition as CalendarDefinition
from qaexchange.bodies.admin.managed import HolidaysAdded as HolidaysAdded
from qaexchange.bodies.admin.managed import InstrumentChange as InstrumentChange
from qaexchange.bodies.admin.managed import InstrumentRow as InstrumentRow
from qaexchange.bodies.admin.managed import MarketHalt as MarketHalt
from qaexchange.bodies.admin.managed import MarketOpening as MarketOpening
from qaexchange.bodies.admin.managed import PriceBand as PriceBand
from qaexchange.bodies.admin.managed import TradingDay as TradingDay
from qaexchange.bodies.admin.previews import ChangePreview as ChangePreview
from qaexchange.bodies.admin.previews import Consequences as Consequences
from qaexchange.bodies.admin.previews import MonthChange as MonthChange
from qaexchange.bodies.admin.previews import SettlementPreview as SettlementPreview
from qaexchange.bodies.admin.products import ProductChange as ProductChange
from qaexchange.bodies.admin.products import ProductRow as ProductRow
from qaexchange.bodies.admin.restrictions import FreezeReceipt as FreezeReceipt
from qaexchange.bodies.admin.restrictions import LimitsReceipt as LimitsReceipt
from qaexchange.bodies.admin.risk import Alert as Alert
from qaexchange.bodies.admin.risk import AlertPage as AlertPage
from qaexchange.bodies.admin.risk import Debtor as Debtor
from qaexchange.bodies.admin.risk import Fund as Fund
from qaexchange.bodies.admin.risk import FundPage as FundPage
from qaexchange.bodies.admin.risk import Liquidation as Liquidation
from qaexchange.bodies.admin.risk import LiquidationPage as LiquidationPage
from qaexchange.bodies.admin.risk import MarginSummary as MarginSummary
from qaexchange.bodies.admin.risk import PositionLimit as PositionLimit
from qaexchange.bodies.admin.risk import PositionLimitPage as PositionLimitPage
from qaexchange.bodies.admin.risk import RiskPage as RiskPage
from qaexchange.bodies.admin.risk import RiskParameters as RiskParameters
from qaexchange.bodies.admin.risk import RiskRow as RiskRow
from qaexchange.bodies.admin.settlement import Settlement as Settlement
from qaexchange.bodies.admin.settlement import SettlementPage as SettlementPage
from qaexchange.bodies.admin.settlement import SettlementPrices as SettlementPrices
from qaexchange.bodies.admin.trade_corrections import SettlementCorrection as SettlementCorrection
from qaexchange.bodies.admin.trade_corrections import TradeBust as TradeBust
from qaexchange.bodies.announcements import Published as Published
from qaexchange.bodies.logins import AccessReceipt as AccessReceipt
from qaexchange.bodies.logins import IssuedKeys as IssuedKeys
from qaexchange.bodies.market import Instrument as Instrument
from qaexchange.bodies.orders import Order as Order
from qaexchange.bodies.pages import Page as Page
from qaexchange.bodies.positions import Position as Position
from qaexchange.bodies.receipts import Receipt as Receipt
from qaexchange.bodies.users import PersonNames as PersonNames
from qaexchange.bodies.users import UserPage as UserPage
from qaexchange.bodies.users import UserRow as UserRow
from qaexchange.bodies.users import UserStopped as UserStopped
from qaexchange.requests import Amount

Report = dict[str, Any]  # a report as JSON, described at the node's /docs; fractions are Decimal

Role = Literal["Admin", "RiskManager", "Settlement", "Trader", "Analyst", "ReadOnly"]
Scope = Literal["read", "trade", "withdraw", "manage"]
FreezeType = Literal["trading", "withdraw", "full"]
RiskLevel = Literal["normal", "elevated", "high", "critical", "liquidation"]
Phase = Literal["closed", "pre_open", "auction_order", "auction_no_cancel", "auction_match", "continuous", "break"]
InstrumentState = Literal["active", "suspended", "auction", "closed"]
AnnouncementType = Literal["system", "maintenance", "trading", "risk", "promotion"]
Priority = Literal["low", "normal", "high", "urgent"]
ScenarioKind = Literal["trend", "volatility", "limit_up", "limit_down", "none"]


class ProductTerms(TypedDict, total=False):
    """The terms that can be set for a whole product. A margin or fee is the sum of its rate and its amount."""

    margin_rate: Amount  # of long and short positions
    margin_long_rate: Amount
    margin_long_amount: Amount
    margin_short_rate: Amount
    margin_short_amount: Amount
    commission_rate: Amount  # of opening and closing trades
    open_rate: Amount
    open_amount: Amount
    close_rate: Amount
    close_amount: Amount
    close_today_rate: Amount
    close_today_amount: Amount
    limit_up_rate: Amount
    limit_down_rate: Amount
    volume_min: int
    volume_max: int
    market_volume_max: int
    position_limit: int
    sessions: str


class Terms(TypedDict, total=False):
    """An instrument's contract terms for a request. Omitted terms keep their current values or the product's
    defaults.
    """

    name: str
    instrument_type: Literal["index_future", "commodity_future", "bond_future"]
    volume_multiple: int
    price_tick: Amount
    margin_long_rate: Amount
    margin_long_amount: Amount
    margin_short_rate: Amount
    margin_short_amount: Amount
    open_rate: Amount
    open_amount: Amount
    close_rate: Amount
    close_amount: Amount
    close_today_rate: Amount
    close_today_amount: Amount
    limit_up_rate: Amount
    limit_down_rate: Amount
    volume_min: int
    volume_max: int
    market_volume_max: int
    position_limit: int
    margin_rule: Literal["larger_side", "sum"]
    auction_rule: Literal["nearest_reference", "middle"]
    settlement_rule: Literal["day_average", "last_hour_average", "last_price"]
    trade_price: Literal["resting", "median"]
    sessions: str
    listing_day: str
    expiry_day: str


class RiskRules(TypedDict, total=False):
    """The exchange's risk parameters for an update request. Omitted parameters stay unchanged.

    Ratios are margin / balance in whole percent.
    """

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
    order_turnover_max: Amount


class PhaseTimes(TypedDict):
    """The start and end of one trading session phase, in seconds since midnight in Asia/Shanghai.

    A night session may run past midnight.
    """

    start: int
    end: int
    phase: Phase


class PastBar(TypedDict):
    """A bar to import. `start_ns` is a multiple of the bar interval, or midnight in Shanghai for a daily bar."""

    trading_day: str | int
    start_ns: int
    open: Amount
    high: Amount
    low: Amount
    close: Amount
    volume: int
    turnover: NotRequired[Amount]
    open_interest: NotRequired[int]


class PastLevel(TypedDict):
    """A price level of a tick to import."""

    price: Amount
    volume: int


class PastTrade(PastLevel):
    """A trade of a tick to import."""

    direction: Literal["BUY", "SELL"]  # the taker's


class PastTick(TypedDict):
    """A tick to import: an order book, the trades since the previous tick, and the day's statistics so far."""

    time_ns: int
    bids: NotRequired[list[PastLevel]]
    asks: NotRequired[list[PastLevel]]
    trades: NotRequired[list[PastTrade]]
    last_price: NotRequired[Amount]
    high: NotRequired[Amount]
    low: NotRequired[Amount]
    volume: NotRequired[int]
    turnover: NotRequired[Amount]
    open_interest: NotRequired[int]
    auction: NotRequired[bool]


class SettlementPrice(TypedDict):
    """An instrument's settlement price for a request."""

    instrument_id: str
    settlement_price: Amount
