"""Events: the results of applying a command, one per state change.

A command's first event is its response. Responses, pushed updates, market data and history are all derived from events
and the resulting state. Units are the same as in `commands`.
"""

from __future__ import annotations

import msgspec


class Event(msgspec.Struct, frozen=True, array_like=True, gc=False, forbid_unknown_fields=True):
    """Base class of all events, the records of what a command changed in the exchange's state."""


class CommandRejected(Event, frozen=True, tag=1):
    """The command was rejected, and nothing changed except that the rejection may be stored under its idempotency key.
    `detail` names the invalid field and its value.
    """

    code: int  # rejects.BY_CODE
    detail: str
    account_id: str = ""
    client_order_id: str = ""


class RequestRepeated(Event, frozen=True, tag=2):
    """The command repeats an earlier request with the same idempotency key, so it was not executed. The fields hold the
    earlier request's result.
    """

    first_index: int
    first_time_ns: int
    code: int  # error code of the first request; 0 if it succeeded
    detail: str
    ref: str  # account id of OpenAccount, announcement id of PublishAnnouncement; empty otherwise
    order_id: int  # 0 if the first request placed no order
    state: int  # order state at the end of the first command
    filled_volume: int
    filled_cost_ticks: int  # sum of price * lots
    first_trade_id: int  # its trades are [first_trade_id, first_trade_id + trade_count)
    trade_count: int
    account_id: str
    cancel_reason: int = 0  # types.CancelReason, if the order's own command cancelled it


class UserRegistered(Event, frozen=True, tag=3):
    user_id: str
    username: str
    roles: int


class TokensRevoked(Event, frozen=True, tag=4):
    """All access tokens issued to a user so far were revoked. The user's WebSocket connections are closed as a
    result.
    """

    user_id: str
    generation: int


class AccountOpened(Event, frozen=True, tag=5):
    account_id: str
    user_id: str
    account_name: str
    account_type: int


class FundsMoved(Event, frozen=True, tag=6):
    account_id: str
    kind: int  # types.FundsKind
    amount_units: int
    balance_units: int  # after the transfer
    bank: str = ""
    remark: str = ""


class InstrumentListed(Event, frozen=True, tag=7):
    instrument_id: str


class OrderAccepted(Event, frozen=True, tag=8):
    order_id: int
    account_id: str
    instrument_id: str
    client_order_id: str
    direction: int
    offset: int
    price_type: int
    price_ticks: int  # as entered: 0 unless LIMIT
    volume: int
    time_condition: int
    volume_condition: int
    source: int = 0  # types.OrderSource


class TradeExecuted(Event, frozen=True, tag=9):
    """A trade, with the details of both sides. Trade ids are consecutive within each exchange."""

    trade_id: int
    instrument_id: str
    price_ticks: int
    volume: int
    taker_direction: int
    buy_account_id: str
    buy_order_id: int
    buy_offset: int
    buy_left: int  # remaining lots of the order after this trade
    buy_fee_units: int
    buy_close_profit_units: int
    sell_account_id: str
    sell_order_id: int
    sell_offset: int
    sell_left: int
    sell_fee_units: int
    sell_close_profit_units: int


class OrderCancelled(Event, frozen=True, tag=10):
    """An order ended with unfilled lots. It counts as expired if the reason is in `types.EXPIRY_REASONS`."""

    order_id: int
    account_id: str
    instrument_id: str
    volume_left: int  # lots cancelled
    reason: int  # types.CancelReason


class OrderModified(Event, frozen=True, tag=11):
    order_id: int
    account_id: str
    instrument_id: str
    price_ticks: int
    volume: int
    volume_left: int
    kept_priority: bool


class AllCancelled(Event, frozen=True, tag=12):
    """The response to a request to cancel all of an account's orders. One OrderCancelled event per order follows."""

    account_id: str
    count: int


# Users


class RolesChanged(Event, frozen=True, tag=13):
    """A user's roles changed. Tokens issued before the change are revoked."""

    user_id: str
    roles: int
    generation: int


class UserStatusChanged(Event, frozen=True, tag=14):
    """A user was frozen, unfrozen or deleted. Tokens issued before a freeze or deletion are revoked."""

    user_id: str
    status: int
    generation: int
    reason: str


class ProfileSet(Event, frozen=True, tag=15):
    user_id: str


class LoginRecorded(Event, frozen=True, tag=16):
    user_id: str
    failures: int  # consecutive
    blocked_until_ns: int  # 0: not blocked


# Accounts


class AccountClosed(Event, frozen=True, tag=17):
    account_id: str


class AccountBound(Event, frozen=True, tag=18):
    account_id: str
    user_id: str
    previous_user_id: str


class AccountFrozen(Event, frozen=True, tag=19):
    """An account was frozen, or unfrozen if `kind` is NONE."""

    account_id: str
    kind: int
    allow_close: bool
    reason: str


class LimitsSet(Event, frozen=True, tag=20):
    """An account's order limits, or its position limit in one instrument, were set."""

    account_id: str
    instrument_id: str


class LimitsChanged(Event, frozen=True, tag=170):
    """An account's order limits and rules after they were set or inherited. A limit of 0 is not set."""

    account_id: str
    orders_alive: int
    order_turnover_units: int
    order_volume: int
    daily_loss_units: int
    total_lots: int
    products: list[str] | None  # None allows all


class LossLockChanged(Event, frozen=True, tag=171):
    """An account reached its daily loss limit, or its lock ended."""

    account_id: str
    is_locked: bool
    limit_units: int  # 0: the limit was removed
    loss_units: int  # clamped to 64 bits


# Instruments and sessions


class InstrumentModified(Event, frozen=True, tag=21):
    instrument_id: str
    version: int


class MarketSwitched(Event, frozen=True, tag=250):
    """A command that acts on the whole market has taken a step, which may have changed any instrument's phase."""


class ChangePaused(Event, frozen=True, tag=251):
    """A change of terms or of settlement prices has used this command's steps. An AdvanceClock continues it."""


class ChangeContinued(Event, frozen=True, tag=252):
    """The following events belong to the change that was paused. It ends with them, unless a ChangePaused follows."""

    by: str  # the user who requested it


class ProductChanged(Event, frozen=True, tag=201):
    """A product's terms or status were set. The events of its listed months follow."""

    product_id: str
    instrument_ids: list[str]


class ProductTermsApplied(Event, frozen=True, tag=202):
    """A month has taken its product's changed terms."""

    instrument_id: str
    version: int
    calendar: str


class ScheduleSet(Event, frozen=True, tag=140):
    instrument_id: str


class TermsScheduled(Event, frozen=True, tag=141):
    """An instrument's schedule has changed its terms. These are the values in force, in the units of `Terms`."""

    instrument_id: str
    margin_long_rate: int
    margin_long_amount: int
    margin_short_rate: int
    margin_short_amount: int
    limit_up_rate: int
    limit_down_rate: int
    position_limit: int


class StepAnnounced(Event, frozen=True, tag=142):
    """Tells a holder which terms change at the settlement of `trading_day`. A term that stays as it is has 0."""

    account_id: str
    instrument_id: str
    trading_day: int
    margin_rate: int
    limit_rate: int
    position_limit: int
    margin_scope: int = 0  # types.MarginScope


class OrderFeeCharged(Event, frozen=True, tag=150):
    """At settlement, an account paid for the day's orders and cancels in one instrument. Its commission includes
    this.
    """

    account_id: str
    instrument_id: str
    messages: int
    traded_orders: int
    fee_units: int


class LotsSettled(Event, frozen=True, tag=151):
    """The lots of the PositionSettled that follows, oldest first."""

    account_id: str
    instrument_id: str
    direction: int
    lots: list[tuple[int, int, int, int]]  # `open_lots.Lot.values`


class LockedDayNotified(Event, frozen=True, tag=143):
    """Tells a holder that an instrument closed locked at a price limit, and which least rates apply from now on."""

    account_id: str
    instrument_id: str
    locked_days: int  # in a row; negative at the lower limit
    margin_rate: int
    limit_rate: int


class InstrumentStatusChanged(Event, frozen=True, tag=22):
    instrument_id: str
    status: int
    reason: str


class CalendarSet(Event, frozen=True, tag=23):
    calendar_id: str
    exchange: str


class SessionChanged(Event, frozen=True, tag=24):
    calendar_id: str
    exchange: str
    phase: int
    trading_day: int


class ClockAdvanced(Event, frozen=True, tag=25):
    """The response to AdvanceClock, the command that runs due timers. The events that those timers caused follow."""

    trading_day: int


class AuctionIndicated(Event, frozen=True, tag=26):
    """The price at which a running call auction would match now, or 0 if no orders cross. `surplus` is the number of
    lots that would stay unmatched, positive for bids.
    """

    instrument_id: str
    price_ticks: int
    volume: int
    surplus: int


class AuctionMatched(Event, frozen=True, tag=27):
    """A call auction has matched, and its trade events follow. A price of 0 means that no orders matched."""

    instrument_id: str
    price_ticks: int
    volume: int


# Conditional orders


class ConditionalPlaced(Event, frozen=True, tag=28):
    conditional_id: int
    account_id: str
    instrument_id: str
    client_order_id: str


class ConditionalEnded(Event, frozen=True, tag=29):
    """A conditional order ended. If it triggered, `order_id` is the resulting order. If it failed, `code` and `detail`
    describe the rejection.
    """

    conditional_id: int
    account_id: str
    instrument_id: str
    state: int  # types.ConditionalState
    order_id: int
    code: int
    detail: str


class ConditionalRecorded(Event, frozen=True, tag=172):
    """A conditional order's terms and state after a change, for the history. Prices are in money units."""

    conditional_id: int
    account_id: str
    instrument_id: str
    client_order_id: str
    change: int  # types.ConditionalChange
    state: int  # types.ConditionalState
    direction: int
    offset: int
    price_type: int
    price_units: int
    volume: int
    volume_left: int
    condition: int
    comparison: int
    trigger_units: int
    valid_until_ns: int
    insert_ns: int
    cancel_resting_closes: bool
    close_today_first: bool
    bracket_id: int
    entry_order_id: int
    order_id: int
    code: int
    detail: str


# Risk


class RiskParametersSet(Event, frozen=True, tag=30):
    pass


class RiskAlerted(Event, frozen=True, tag=31):
    """An account's risk level, which depends on its ratio of margin to balance, rose or fell."""

    alert_id: int
    account_id: str
    level: int  # types.RiskLevel
    previous_level: int
    margin_units: int
    balance_units: int  # clamped to 64 bits


class LiquidationStarted(Event, frozen=True, tag=32):
    liquidation_id: int
    account_id: str
    reason: str  # empty: triggered by the risk ratio
    margin_units: int
    balance_units: int  # clamped to 64 bits


class LiquidationStepped(Event, frozen=True, tag=33):
    """A forced liquidation placed or cancelled orders. `order_ids` are the orders that it placed, whose events
    follow.
    """

    liquidation_id: int
    account_id: str
    step: int
    order_ids: list[int]


class LiquidationEnded(Event, frozen=True, tag=34):
    liquidation_id: int
    account_id: str
    state: int  # types.LiquidationState
    margin_units: int
    balance_units: int  # clamped to 64 bits
    loss_units: int  # fees minus close profit of its fills


# Settlement


class SettlementPricesSet(Event, frozen=True, tag=35):
    trading_day: int
    count: int


class SettlementStarted(Event, frozen=True, tag=36):
    """The daily settlement started, and trading is halted. Accounts are settled by this command and the AdvanceClock
    commands that follow.
    """

    trading_day: int
    accounts: int


class InstrumentSettled(Event, frozen=True, tag=37):
    """An instrument was settled for the day. The event holds its daily statistics and the next day's price limits."""

    instrument_id: str
    trading_day: int
    settlement_ticks: int
    open_ticks: int
    high_ticks: int
    low_ticks: int
    close_ticks: int
    volume: int
    turnover_ticks: int  # clamped to 64 bits
    open_interest: int
    upper_limit_ticks: int
    lower_limit_ticks: int


class AccountSettled(Event, frozen=True, tag=38):
    """The statement of one account for one trading day. All amounts are clamped to 64 bits."""

    account_id: str
    trading_day: int
    pre_balance: int
    deposit: int
    withdraw: int
    close_profit: int
    position_profit: int  # realised into the balance
    commission: int
    balance: int  # the next day's pre_balance
    margin: int  # at the settlement prices
    available: int


class PositionExpired(Event, frozen=True, tag=39):
    """An account's long or short position was settled in cash and removed, because its instrument expired."""

    account_id: str
    instrument_id: str
    direction: int
    volume: int
    settlement_ticks: int
    profit_units: int


class DaySettled(Event, frozen=True, tag=40):
    """The trading day was settled and the next one opened. `repeated` is True if the day had already been settled and
    this is the stored result.
    """

    trading_day: int
    next_trading_day: int
    accounts: int
    commission_units: int
    profit_units: int  # close and position profit of all accounts; the market account has the opposite
    liquidations: int  # accounts to be liquidated at the next opening
    repeated: bool


# Announcements


class AnnouncementPublished(Event, frozen=True, tag=41):
    announcement_id: int


class AnnouncementWithdrawn(Event, frozen=True, tag=42):
    announcement_id: int


class PositionSettled(Event, frozen=True, tag=43):
    """An account's long or short position in one instrument at settlement, as shown in its daily statement."""

    account_id: str
    instrument_id: str
    direction: int
    volume: int
    open_cost_ticks: int  # sum of opening price * lots
    settlement_ticks: int
    profit_units: int  # realised into the balance
    margin_units: int  # at the settlement price


class AccessRecorded(Event, frozen=True, tag=44):
    """An audit record was logged. The state is unchanged."""


# Cancel on disconnect


class SessionArmed(Event, frozen=True, tag=45):
    """Cancel on disconnect was enabled for a session, or disabled if `grace_ns` is 0."""

    user_id: str
    session: str
    grace_ns: int


class SessionLost(Event, frozen=True, tag=46):
    user_id: str
    session: str
    lapses_ns: int  # log time at which the user's day orders are cancelled


class SessionLapsed(Event, frozen=True, tag=47):
    """A disconnected session's grace period ended, so the user's day orders are cancelled. One OrderCancelled per order
    follows.

    `left` is the number of orders that cannot be cancelled yet. If it is 0, cancel on disconnect ends for the session.
    """

    user_id: str
    session: str
    count: int
    left: int


class FixSessionOpened(Event, frozen=True, tag=120):
    """The Logon of a FIX session was logged. The state is unchanged."""


class FixSessionAdvanced(Event, frozen=True, tag=121):
    """The sequence numbers of a FIX session were logged. The state is unchanged."""


class FixSessionControlled(Event, frozen=True, tag=180):
    """An administrator disconnected, reset or deleted a FIX session. The state is unchanged."""

    user_id: str
    action: str


class RulesRaised(Event, frozen=True, tag=48):
    level: int  # the rules level from this entry on


class TradingDayMoved(Event, frozen=True, tag=49):
    """A calendar change moved the current trading day from `previous_day` to `trading_day`."""

    trading_day: int
    previous_day: int


class HistoryClosed(Event, frozen=True, tag=50):
    """The profit that earlier settlements already credited for lots that are being closed.

    The account's next TradeExecuted or PositionExpired event closes those lots, and reports only the profit since the
    last settlement. Add `credited_units` to get the profit since the lots were opened.
    """

    account_id: str
    credited_units: int  # profit that earlier settlements credited for these lots


class ConditionalModified(Event, frozen=True, tag=51):
    conditional_id: int
    account_id: str
    instrument_id: str


class BracketAttached(Event, frozen=True, tag=96):
    """A stop loss, a take profit or both were attached to an order or a position. A ConditionalPlaced event follows for
    each.
    """

    bracket_id: int
    account_id: str


class BracketTriggered(Event, frozen=True, tag=97):
    """A bracket's leg, or another conditional order that needs more than one try, sent an order or got fills for one.

    The events of a new order follow. `order_id` is 0 if the book was empty.
    """

    conditional_id: int
    account_id: str
    instrument_id: str
    condition: int  # types.ConditionType
    order_id: int
    closed_volume: int
    volume_left: int  # lots that the bracket still protects


class ConditionalWaiting(Event, frozen=True, tag=122):
    """A triggered conditional order cannot close its lots now, and stays pending. `code` is that of a rejection."""

    conditional_id: int
    account_id: str
    instrument_id: str
    code: int
    detail: str


class FundChanged(Event, frozen=True, tag=52):
    """The insurance fund changed: its balance was set, it paid a debt, or it became sufficient or insufficient to cover
    all debts.
    """

    fund_units: int
    debt_units: int
    account_id: str  # the account that caused the change; empty: an administrator


class PriceBandSet(Event, frozen=True, tag=53):
    instrument_id: str
    rate: int


class DelaysLifted(Event, frozen=True, tag=54):
    user_id: str


class LoginEnded(Event, frozen=True, tag=55):
    """A login session was revoked. Its tokens are no longer valid, and its WebSocket connections are closed."""

    user_id: str
    login_id: str


class IdleLoginsEnded(Event, frozen=True, tag=218):
    """The response to `EndIdleLogins`."""


class KeyCreated(Event, frozen=True, tag=56):
    user_id: str
    key_id: str
    name: str


class KeyEnded(Event, frozen=True, tag=57):
    """An API key and its tokens are revoked, and its WebSockets are closed."""

    user_id: str
    key_id: str


class KeySuspended(Event, frozen=True, tag=163):
    """An issued key is suspended, or stays so, after a change of its issuer. Its WebSockets are closed."""

    user_id: str
    key_id: str


class KeysTakenOver(Event, frozen=True, tag=164):
    user_id: str  # their former issuer
    count: int


class IssuedKeysEnded(Event, frozen=True, tag=165):
    """The keys that a user had issued were revoked. A KeyEnded event follows for each."""

    user_id: str
    count: int


class FactorSet(Event, frozen=True, tag=58):
    """A user set up two-factor authentication. A TokensRevoked event follows."""

    user_id: str
    recovery_codes: int


class FactorEnded(Event, frozen=True, tag=59):
    """Two-factor authentication was disabled for a user. A TokensRevoked event follows."""

    user_id: str


class CodeUsed(Event, frozen=True, tag=60):
    """A TOTP or recovery code was consumed."""

    user_id: str
    recovery_codes: int  # unused codes remaining


class NewPlaceSeen(Event, frozen=True, tag=61):
    """A user logged in from a new address. Follows the LoginRecorded of the same command."""

    user_id: str
    login_id: str
    address: str
    client: str


class ResetAllowed(Event, frozen=True, tag=62):
    user_id: str


class SettlementPriceChosen(Event, frozen=True, tag=66):
    """Records which rule determined an instrument's settlement price. The InstrumentSettled event with that price
    follows.
    """

    instrument_id: str
    source: int  # types.PriceSource


# Corrections of trades and settlement prices. Prices are in money units.


class TradeBusted(Event, frozen=True, tag=75):
    """An administrator cancelled (busted) a trade. The event holds the open interest and the day's prices recomputed
    without that trade. A FillReversed event follows for each user's side.
    """

    instrument_id: str
    trade_id: int
    price_units: int
    volume: int
    turnover_units: int
    open_interest: int
    open_units: int  # 0, like the high and the low, if no trade remains
    high_units: int
    low_units: int
    last_units: int


class BarsCorrected(Event, frozen=True, tag=130):
    """A busted trade is removed from the intraday K-line bars that hold it."""

    instrument_id: str
    trade_id: int
    volume: int
    turnover_units: int
    bars: list[tuple[int, int, int, int, int, int, int]]  # each a `commands.BarWithout`, with prices in units


class FillReversed(Event, frozen=True, tag=76):
    """The buyer's or the seller's fill was reversed, because an administrator cancelled (busted) the trade."""

    account_id: str
    instrument_id: str
    trade_id: int
    direction: int  # of the trade
    offset: int
    price_units: int
    volume: int
    fee_units: int  # refunded
    profit_units: int  # added to the close profit
    change_units: int  # change of the balance; clamped to 64 bits, like the next two fields
    balance_units: int
    margin_units: int
    cancelled_orders: int
    reason: str


class SettlementCorrected(Event, frozen=True, tag=78):
    """An administrator corrected an instrument's last settlement price. The current price limits were recomputed from
    it.
    """

    instrument_id: str
    trading_day: int  # the settled day
    old_units: int
    price_units: int
    lower_limit_units: int
    upper_limit_units: int
    cancelled_orders: int  # outside the new limits


class StatementCorrected(Event, frozen=True, tag=79):
    """An account's settled balance and margin were adjusted, because the settlement price of an instrument that it
    holds was corrected.
    """

    account_id: str
    instrument_id: str
    trading_day: int
    old_units: int
    price_units: int
    profit_units: int  # added to the settled balance
    margin_change_units: int  # added to the statement's margin
    balance_units: int  # after all prices of the command; clamped to 64 bits, like the margin
    margin_units: int
    liquidation: int  # 0: no change; 1: called off; 2: will start
    reason: str


class HistoryLotsClosed(Event, frozen=True, tag=77):
    """Records how many of the lots closed by the account's next trade were opened on earlier days, so that they can be
    restored if an administrator cancels the trade.
    """

    account_id: str
    volume: int


# Contests


class ContestChanged(Event, frozen=True, tag=102):
    """A contest was created, or its terms, status or round changed."""

    contest_id: int
    status: int  # contests.Status
    round: int


class ContestDeleted(Event, frozen=True, tag=103):
    contest_id: int


class EntrantAdded(Event, frozen=True, tag=104):
    """A user was entered in a contest. For a new entrant, AccountOpened and FundsMoved events follow."""

    contest_id: int
    user_id: str
    account_id: str


class EntrantRemoved(Event, frozen=True, tag=105):
    contest_id: int
    user_id: str


# Corrections


class CancelledByAdministrator(Event, frozen=True, tag=70):
    """An account's orders were cancelled by an administrator, or because the account was frozen. Their OrderCancelled
    and ConditionalEnded events follow.
    """

    account_id: str
    order_ids: list[int]
    conditional_ids: list[int]
    reason: str


class CashAdjusted(Event, frozen=True, tag=71):
    """An administrator adjusted an account's cash. The event holds the account's figures after the adjustment. A
    FundsMoved event follows.
    """

    account_id: str
    amount_units: int  # negative: a debit
    balance_units: int
    available_units: int  # clamped to 64 bits
    debt_units: int  # clamped to 64 bits
    level: int  # types.RiskLevel
    order_ids: list[int]  # opening orders that the funds no longer cover; their OrderCancelled events follow
    corrects_index: int
    reason: str


class InstrumentRelisted(Event, frozen=True, tag=72):
    """A delisted instrument was listed again. Prices are in money units. An InstrumentStatusChanged event follows."""

    instrument_id: str
    status: int
    pre_settlement_units: int
    lower_limit_units: int
    upper_limit_units: int
    reason: str


class RelistingNotified(Event, frozen=True, tag=73):
    """A notice to an account that a delisted instrument that it was using has been listed again."""

    account_id: str
    instrument_id: str
    reason: str


class LiquidationCalledOff(Event, frozen=True, tag=74):
    """An administrator stopped a forced liquidation. An OrderCancelled event for each of its orders follows, and then
    LiquidationEnded.
    """

    liquidation_id: int
    account_id: str
    order_ids: list[int]
    lots: int  # already closed
    reason: str


class ExpiryClosed(Event, frozen=True, tag=67):
    """The trade that closes a position when its instrument expires. It has no order, no counterparty and no fee. A
    PositionExpired event follows.
    """

    expiry_id: int  # dense and increasing, separate from trade ids
    account_id: str
    instrument_id: str
    direction: int  # of the trade: opposite to the position
    volume: int
    price_ticks: int
    profit_units: int  # since the last settlement


# A recorded or simulated market


class SnapshotPlayed(Event, frozen=True, tag=84):
    """An order book was updated to match a recorded or simulated market data snapshot. The snapshot's trades follow."""

    instrument_id: str
    number: int
    open_interest: int  # before those trades


class MarketOrdersCleared(Event, frozen=True, tag=85):
    """The resting orders that represent recorded or simulated market data were removed from an order book."""

    instrument_id: str


class LiveSet(Event, frozen=True, tag=210):
    """A live feed began or ceased to follow some instruments."""


class MissedTradesAdded(Event, frozen=True, tag=211):
    """The day's statistics took in trades of a live feed that were never played. The prices are of its whole day."""

    instrument_id: str
    volume: int
    turnover_ticks: int
    open_ticks: int
    high_ticks: int
    low_ticks: int


class MainContractsRolled(Event, frozen=True, tag=212):
    """Products got new main contracts between two settlements."""


class MarketFunded(Event, frozen=True, tag=86):
    """The system account that owns the orders of a recorded or simulated market received its initial deposit."""

    amount_units: int


class PlaybackChanged(Event, frozen=True, tag=87):
    """The replay of recorded market data started, stopped, paused, resumed or changed its speed."""


class GeneratorChanged(Event, frozen=True, tag=93):
    """The market simulator was started or stopped, or its settings for a product changed."""


class MomentPlayed(Event, frozen=True, tag=88):
    """The replay of recorded market data advanced to `time_ns`. The events of the timers that became due and of the
    market snapshots follow.
    """

    time_ns: int


class BarsImported(Event, frozen=True, tag=80):
    """Historical price bars were imported for an instrument. The event says which of them were new."""

    instrument_id: str
    part: int  # the history partition that stores the rows
    periods: list[int]  # for each day, the mask of the periods that are new, or `history_import.TOO_LATE`


class TicksImported(Event, frozen=True, tag=81):
    """Historical ticks were imported for an instrument. The event says how many of them were new."""

    instrument_id: str
    part: int  # the history partition that stores the rows
    count: int  # how many of the command's last ticks are new
    too_late: bool  # the day is not before the instrument's own history
    with_bars: bool  # the day's 3-second bars are built from its ticks
    volume_multiple: int


class ImportRemoved(Event, frozen=True, tag=200):
    """Imported trading days of an instrument were removed. All numbers are 0 if the range had none."""

    instrument_id: str
    days: int
    first_day: int
    last_day: int


AnyEvent = (
    CommandRejected
    | RequestRepeated
    | UserRegistered
    | TokensRevoked
    | AccountOpened
    | FundsMoved
    | InstrumentListed
    | OrderAccepted
    | TradeExecuted
    | OrderCancelled
    | OrderModified
    | AllCancelled
    | RolesChanged
    | UserStatusChanged
    | ProfileSet
    | LoginRecorded
    | AccountClosed
    | AccountBound
    | AccountFrozen
    | LimitsSet
    | LimitsChanged
    | LossLockChanged
    | InstrumentModified
    | InstrumentStatusChanged
    | CalendarSet
    | SessionChanged
    | ClockAdvanced
    | AuctionIndicated
    | AuctionMatched
    | ConditionalPlaced
    | ConditionalEnded
    | ConditionalRecorded
    | RiskParametersSet
    | RiskAlerted
    | LiquidationStarted
    | LiquidationStepped
    | LiquidationEnded
    | SettlementPricesSet
    | SettlementStarted
    | SettlementPriceChosen
    | InstrumentSettled
    | AccountSettled
    | ExpiryClosed
    | PositionExpired
    | DaySettled
    | AnnouncementPublished
    | AnnouncementWithdrawn
    | PositionSettled
    | AccessRecorded
    | SessionArmed
    | SessionLost
    | SessionLapsed
    | FixSessionOpened
    | FixSessionAdvanced
    | FixSessionControlled
    | RulesRaised
    | TradingDayMoved
    | HistoryClosed
    | ConditionalModified
    | BracketAttached
    | BracketTriggered
    | ConditionalWaiting
    | FundChanged
    | PriceBandSet
    | ProductChanged
    | MarketSwitched
    | ChangePaused
    | ChangeContinued
    | ProductTermsApplied
    | ScheduleSet
    | TermsScheduled
    | StepAnnounced
    | OrderFeeCharged
    | LotsSettled
    | LockedDayNotified
    | DelaysLifted
    | IdleLoginsEnded
    | LoginEnded
    | KeyCreated
    | KeyEnded
    | KeySuspended
    | KeysTakenOver
    | IssuedKeysEnded
    | FactorSet
    | FactorEnded
    | CodeUsed
    | NewPlaceSeen
    | ResetAllowed
    | CancelledByAdministrator
    | CashAdjusted
    | InstrumentRelisted
    | RelistingNotified
    | LiquidationCalledOff
    | ContestChanged
    | ContestDeleted
    | EntrantAdded
    | EntrantRemoved
    | TradeBusted
    | BarsCorrected
    | FillReversed
    | HistoryLotsClosed
    | SettlementCorrected
    | StatementCorrected
    | ImportRemoved
    | BarsImported
    | TicksImported
    | SnapshotPlayed
    | MarketOrdersCleared
    | LiveSet
    | MissedTradesAdded
    | MainContractsRolled
    | MarketFunded
    | PlaybackChanged
    | MomentPlayed
    | GeneratorChanged
)
