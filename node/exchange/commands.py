"""Commands: the contents of the replicated log. They are immutable and positional, and their tags never change.

Fields hold only integers and text (see `types` for units). Random and secret-derived values, such as password hashes,
are computed before the command is logged.

Never append a field to a released class. That would change its bytes, which are part of state hashes, and would shift
the fields of its subclasses: a stored bracket's take profit would decode as its stop loss. docs/formats.md says how a
command gains a field.

The log is also the audit trail: `by` is the requesting user (empty for the node itself) and `origin` is the client's
address.
"""

from __future__ import annotations

from typing import Final, NamedTuple

import msgspec


class Command(msgspec.Struct, frozen=True, array_like=True, gc=False, forbid_unknown_fields=True):
    """Base class of all commands, the requests that are written to the replicated log and change the exchange's
    state.
    """


class Consequence(NamedTuple):
    """An effect of a command that its preview has shown (`admin.consequences`)."""

    kind: str
    subject: str
    size: int = 0  # a larger one is worse


class Previewed(Command, frozen=True, kw_only=True):
    """The field that commands with a preview have from rules level 16 on. `encode_command` omits it unless it is set.

    A Struct has one base class, so PreviewedPayment and PreviewedTerms declare the same field.
    """

    previewed: list[Consequence] | None = None  # reject the command if it would have any other consequence


# Users


class RegisterUser(Command, frozen=True, tag=1):
    """Create a user with a unique name. A repeat with the same `request_id` returns the first result."""

    username: str
    password_hash: str  # bcrypt, computed before the command is logged
    roles: int = 1  # mask of types.Role
    request_id: str = ""
    phone: str = ""  # unique if given
    email: str = ""  # unique if given
    real_name: str = ""
    by: str = ""
    origin: str = ""


class SetPassword(Command, frozen=True, tag=2):
    """Replace a user's password hash and revoke all of the user's access tokens."""

    user_id: str
    password_hash: str
    by: str = ""
    origin: str = ""


class RevokeTokens(Command, frozen=True, tag=3):
    """Log a user out everywhere by revoking all of the user's access tokens."""

    user_id: str
    by: str = ""
    origin: str = ""


class SetRoles(Command, frozen=True, tag=4):
    """Replace a user's roles and revoke all tokens."""

    user_id: str
    roles: int  # mask of types.Role
    by: str = ""
    origin: str = ""


class SetUserStatus(Previewed, frozen=True, tag=5):
    """Freeze, unfreeze or delete a user. Freezing revokes all tokens. Deletion is final and needs empty accounts."""

    user_id: str
    status: int  # types.UserStatus
    reason: str = ""
    by: str = ""
    origin: str = ""


class SetProfile(Command, frozen=True, tag=6):
    """Replace a user's contact data. Phone and e-mail are unique where given."""

    user_id: str
    phone: str
    email: str
    real_name: str
    by: str = ""
    origin: str = ""


class RecordLogin(Command, frozen=True, tag=7):
    """Record a login attempt. After consecutive failures, every node blocks the user's logins for a while."""

    user_id: str
    success: bool
    origin: str = ""


# Accounts and money


class OpenAccount(Command, frozen=True, tag=8):
    """Open a trading account. `request_id` is an optional idempotency key, unique per user."""

    user_id: str
    account_name: str
    account_type: int
    request_id: str = ""
    by: str = ""
    origin: str = ""


class CloseAccount(Command, frozen=True, tag=9):
    """Close an account permanently. It must have no positions, live orders or money."""

    account_id: str
    by: str = ""
    origin: str = ""


class BindAccount(Command, frozen=True, tag=10):
    """Transfer an account to another user. It must have no live orders, because self-trade prevention compares the
    owners of orders.
    """

    account_id: str
    user_id: str
    by: str = ""
    origin: str = ""


class FreezeAccount(Previewed, frozen=True, tag=11):
    """Freeze an account, or unfreeze it if `kind` is NONE. With `allow_close`, the frozen account can still close
    positions.
    """

    account_id: str
    kind: int  # types.FreezeKind
    allow_close: bool = True
    reason: str = ""
    by: str = ""
    origin: str = ""


class RuleValues(NamedTuple):
    """The rules of an account (RULES.md, account-rules). A limit of 0 is not set."""

    daily_loss_units: int
    total_lots: int
    products: list[str] | None  # EXCHANGE.product; None allows all


class RulesChange(Command, frozen=True, kw_only=True):
    """The field that an account's limits have from rules level 16 on. `encode_command` omits it unless it is set."""

    rules: RuleValues | None = None  # None keeps the account's rules


class SetAccountLimits(RulesChange, frozen=True, tag=12):
    """Override the exchange's order limits for one account. 0 restores the default."""

    account_id: str
    orders_alive: int  # live orders
    order_turnover_units: int  # turnover of one order, money units
    order_volume: int = 0  # lots of one order
    by: str = ""
    origin: str = ""


class SetPositionLimit(Command, frozen=True, tag=13):
    """Override an account's position limit in one instrument, in lots per side. 0 restores the default."""

    account_id: str
    instrument_id: str
    lots: int
    by: str = ""
    origin: str = ""


class PaymentCondition(Command, frozen=True, kw_only=True):
    """The field that payments have from rules level 15 on. `encode_command` omits it unless it is set."""

    unless_equal_after: int | None = None  # reject the payment if an equal one has a later log index


class PreviewedPayment(PaymentCondition, frozen=True, kw_only=True):
    previewed: list[Consequence] | None = None  # reject the command if it would have any other consequence


class Deposit(PaymentCondition, frozen=True, tag=14):
    """Deposit money into an account. `bank` names the bank of a transfer and is empty for a manual deposit."""

    account_id: str
    amount_units: int
    request_id: str = ""
    bank: str = ""
    remark: str = ""
    by: str = ""
    origin: str = ""


class Withdraw(PaymentCondition, frozen=True, tag=15):
    """Withdraw money from an account, up to its withdrawal quota (RULES.md, withdrawable)."""

    account_id: str
    amount_units: int
    request_id: str = ""
    bank: str = ""
    remark: str = ""
    by: str = ""
    origin: str = ""


# Instruments and sessions


class Terms(Command, frozen=True):
    """The terms of an instrument. Rates are in units of 1e-9, amounts in money units per lot, days YYYYMMDD.

    `tick_units` is the price tick in money units (0.2 -> 2000), so one tick of one lot is worth `tick_units *
    volume_multiple`. Price limits are rates of the previous settlement price; with 0, only the bounds in `types` apply.
    An instrument without a `calendar` trades around the clock.
    """

    instrument_id: str  # EXCHANGE.code
    name: str
    product: str
    volume_multiple: int
    tick_units: int
    pre_settlement_ticks: int  # for the first day; each settlement updates the instrument's own copy
    limit_up_rate: int
    limit_down_rate: int
    volume_min: int
    volume_max: int
    margin_long_rate: int
    margin_long_amount: int
    margin_short_rate: int
    margin_short_amount: int
    open_rate: int
    open_amount: int
    close_rate: int
    close_amount: int
    close_today_rate: int
    close_today_amount: int
    position_limit: int = 0  # lots per account and side
    margin_rule: int = 0  # types.MarginRule
    market_volume_max: int = 0  # lots of one MARKET, BEST or FIVELEVEL order; 0: volume_max
    instrument_class: int = 1  # types.InstrumentClass
    calendar: str = ""
    listing_day: int = 0  # first trading day; 0: immediately
    expiry_day: int = 0  # last trading day; 0: none
    auction_rule: int = 0  # types.AuctionRule
    settlement_rule: int = 0  # types.SettlementRule


class ListInstrument(Terms, frozen=True, tag=16):
    """List a new instrument."""

    by: str = ""
    origin: str = ""


class PreviewedTerms(Terms, frozen=True, kw_only=True):
    previewed: list[Consequence] | None = None  # reject the command if it would have any other consequence


WITH_PREVIEW: Final = (Previewed, PreviewedPayment, PreviewedTerms)


class ModifyInstrument(PreviewedTerms, frozen=True, tag=17):
    """Replace an instrument's terms. Price limits, margins and reservations are updated immediately.

    The multiplier, tick, product and margin rule can change only while there are no positions or orders.
    `pre_settlement_ticks` is ignored. `expected_version` guards a read-modify-write; 0 accepts any version.
    """

    expected_version: int = 0
    by: str = ""
    origin: str = ""


class ListMedianInstrument(ListInstrument, frozen=True, tag=62):
    """List a new instrument whose trades are priced at the median of the buy price, the sell price and the last price.
    Needs rules level 7 (RULES.md, trade-price).
    """


class ModifyMedianInstrument(ModifyInstrument, frozen=True, tag=63):
    """Replace an instrument's terms, and price its trades at the median of the bid, the ask and the last price. A plain
    ModifyInstrument switches back to the resting order's price.
    """


InstrumentTerms = ListInstrument | ModifyInstrument | ListMedianInstrument | ModifyMedianInstrument


def is_median(command: Command) -> bool:
    """Return True if a command lists or modifies an instrument so that it trades at the median of bid, ask and last
    price.
    """
    return isinstance(command, (ListMedianInstrument, ModifyMedianInstrument))


ADDED: Final = "[products]"  # the `origin` of the terms of a contract month that this table of cluster.toml added
SOURCE_LIMITS: Final = "[market data]"  # the `origin` of a change that sets a live feed's or a recording's price limits


def is_added(terms: Terms) -> bool:
    """Return True if `[products]` in `cluster.toml` set these terms."""
    return isinstance(terms, (ListInstrument, ModifyInstrument)) and terms.origin == ADDED and not terms.by


def modification(terms: Terms, expected_version: int = 0, by: str = "") -> ModifyInstrument:
    """Build the command that changes a listed instrument's contract terms to `terms`."""
    kind = ModifyMedianInstrument if is_median(terms) else ModifyInstrument
    values = {name: getattr(terms, name) for name in Terms.__struct_fields__}
    return kind(**values, expected_version=expected_version, by=by)


# (the trading day from whose settlement it applies, least margin rate, least price limit rate, most lots); 0: no bound
ScheduleStep = tuple[int, int, int, int]
# (the day's messages before it applies, money units per message, the same at a high order-to-trade ratio)
OrderFeeTier = tuple[int, int, int]


class SetSchedule(Command, frozen=True, tag=140):
    """Replace the schedule that an instrument's terms follow (RULES.md, schedules). No margin or limit changes
    before the next settlement. Needs rules level 8.
    """

    instrument_id: str
    steps: list[ScheduleStep] = []
    widenings: list[int] = []  # rates added to the price limit after the first, second, ... locked day in a row
    margin_over_limit: int = 0  # after a locked day, the margin rate is at least the new limit rate plus this
    margin_scope: int = 0  # types.MarginScope
    both_sides_day: int = 0  # the trading day from whose settlement the scope is NONE; 0: never
    order_fees: list[OrderFeeTier] = []  # in ascending order


class SetInstrumentStatus(Command, frozen=True, tag=18):
    """Change an instrument's status: suspend it, resume it (ACTIVE), put it into a call auction, or close it. To delist
    it, use DelistInstrument.
    """

    instrument_id: str
    status: int  # types.InstrumentStatus
    reason: str = ""
    by: str = ""
    origin: str = ""


class ModifyProduct(Previewed, frozen=True, tag=201):
    """Change terms of all listed months of a product, and of those listed later. Needs rules level 10."""

    product_id: str  # EXCHANGE.product
    terms: list[tuple[str, int]] = []  # (a field of `Terms` that is in `product_changes.PRODUCT_TERMS`, its value)
    sessions: str = ""  # a calendar id or "always"; empty: unchanged
    reset: list[str] = []  # terms, or "sessions", that later months no longer inherit
    by: str = ""
    origin: str = ""


class SetProductStatus(Command, frozen=True, tag=202):
    """Suspend or resume all listed months of a product, and those listed later. Needs rules level 10."""

    product_id: str  # EXCHANGE.product
    status: int  # types.InstrumentStatus: ACTIVE or SUSPENDED
    reason: str = ""
    by: str = ""
    origin: str = ""


class HaltMarket(Command, frozen=True, tag=250):
    """Halt all trading until a ResumeMarket. Needs rules level 15."""

    reason: str = ""
    cancel_orders: bool = False  # also cancel all resting and conditional orders, except those of liquidations
    by: str = ""
    origin: str = ""


class HaltCondition(Command, frozen=True, kw_only=True):
    """The field that a resume has from rules level 16 on. `encode_command` omits it unless it is set."""

    halted_index: int | None = None  # reject the command if another halt is in force


class ResumeMarket(HaltCondition, frozen=True, tag=251):
    """End the halt of the whole market. Needs rules level 15."""

    by: str = ""
    origin: str = ""


class SetMarketOpen(Command, frozen=True, tag=252):
    """Open or close every calendar, and every instrument without one. Needs rules level 15."""

    is_open: bool
    by: str = ""
    origin: str = ""


class DelistInstrument(Command, frozen=True, tag=19):
    """Delist an instrument. Rejected, with a list of the holders, while positions or orders remain."""

    instrument_id: str
    by: str = ""
    origin: str = ""


class SetCalendar(Command, frozen=True, tag=20):
    """Define or replace a session calendar of one exchange. Times are seconds of the day in Asia/Shanghai.

    `day` phases run on the trading day itself. `night` phases run on the evening before and may pass midnight (25:00 is
    90000). Phases are (start, end, types.Phase), ordered and not overlapping; between them the calendar is CLOSED.
    There is no trading on weekends or `holidays` (YYYYMMDD), and no night session before a holiday.
    """

    calendar_id: str
    exchange: str
    day: list[tuple[int, int, int]]
    night: list[tuple[int, int, int]] = []
    holidays: list[int] = []
    by: str = ""
    origin: str = ""


class SetSession(Command, frozen=True, tag=21):
    """Force a trading calendar, or all calendars of an exchange, into a trading phase (such as CLOSED) until the next
    scheduled phase change.
    """

    target: str  # exchange or calendar_id
    phase: int  # types.Phase
    by: str = ""
    origin: str = ""


class AdvanceClock(Command, frozen=True, tag=22):
    """Run the scheduled work that is due at this log entry's timestamp, such as session changes and liquidations. The
    leader proposes this command when a timer is due (`timers.due_ns`).
    """


# Orders


class PlaceOrder(Command, frozen=True, tag=23):
    """Place an order. `client_order_id` is an optional idempotency key, unique per account.

    `price_ticks` is 0 unless `price_type` is LIMIT. `gtd_day` (YYYYMMDD) is only for GTD orders.
    """

    account_id: str
    instrument_id: str
    direction: int
    offset: int
    volume: int
    price_type: int
    price_ticks: int
    time_condition: int = 0
    volume_condition: int = 0
    min_volume: int = 0
    post_only: bool = False
    self_trade: int = 0
    client_order_id: str = ""
    deadline_ns: int = 0  # 0: none
    gtd_day: int = 0


class CancelOrder(Command, frozen=True, tag=24):
    """Cancel a live order, identified by `order_id` or, if that is 0, by `client_order_id`."""

    account_id: str
    order_id: int
    client_order_id: str = ""
    request_id: str = ""


class ModifyOrder(Command, frozen=True, tag=25):
    """Change the price or volume of a live limit order. It keeps its priority if only the volume is reduced.

    `volume` is the new total, including the filled part. 0 leaves a value unchanged.
    """

    account_id: str
    order_id: int
    price_ticks: int = 0
    volume: int = 0
    client_order_id: str = ""  # names the order if order_id is 0
    request_id: str = ""


class CancelAll(Command, frozen=True, tag=26):
    """Cancel all live orders of an account, optionally in one instrument only.

    From rules level 16, `instrument_id` can also name a product, as EXCHANGE.product.
    """

    account_id: str
    instrument_id: str = ""
    request_id: str = ""


class PlaceConditional(Command, frozen=True, tag=27):
    """Place a conditional order, which becomes an order when the last price reaches `trigger_ticks`.

    `client_order_id` is its idempotency key, and the resulting order inherits it. That order is GFD, or IOC if it has
    no limit price.
    """

    account_id: str
    instrument_id: str
    direction: int
    offset: int
    volume: int
    price_type: int  # types.PriceType
    price_ticks: int  # 0 unless LIMIT
    condition: int  # types.ConditionType
    comparison: int  # types.Comparison
    trigger_ticks: int
    valid_until_ns: int = 0  # log time; 0: until cancelled
    client_order_id: str = ""


class PlaceClosingConditional(PlaceConditional, frozen=True, tag=109):
    """Place a conditional order that closes lots, with options for which lots it takes. Needs rules level 8."""

    cancel_resting_closes: bool = False  # when it triggers, cancel the closing orders that reserve its lots
    close_today_first: bool = False  # for CLOSEANY, on exchanges that otherwise require CLOSETODAY


class CancelConditional(Command, frozen=True, tag=28):
    account_id: str
    conditional_id: int


# Risk and settlement


class SetRiskParameters(Previewed, frozen=True, tag=29):
    """Replace the exchange's risk parameters. Ratios are whole percents of margin / balance."""

    elevated_percent: int
    high_percent: int
    critical_percent: int  # opening orders are rejected at or above this ratio
    liquidation_percent: int
    release_percent: int  # forced liquidation ends below this ratio
    liquidation_step_ticks: int  # each retry moves the price this far towards the price limit
    liquidation_retry_ns: int  # log time between the steps of one liquidation
    liquidation_retries_max: int
    alert_interval_ns: int  # at most one alert per account and level in this interval
    orders_alive_max: int  # per account
    order_turnover_max_units: int  # per order; 0: only the bounds in `types` apply
    by: str = ""
    origin: str = ""


class ForceLiquidate(Command, frozen=True, tag=30):
    """Liquidate an account regardless of its risk ratio."""

    account_id: str
    reason: str
    by: str = ""
    request_id: str = ""
    origin: str = ""


class SetSettlementPrices(Command, frozen=True, tag=31):
    """Set settlement prices for the current trading day atomically. Later prices replace earlier ones."""

    trading_day: int  # YYYYMMDD
    prices: list[tuple[str, int]]  # (instrument_id, ticks)
    by: str = ""
    origin: str = ""


class RemoveSettlementPrice(Command, frozen=True, tag=234):
    """Remove the settlement price that was set for an instrument, if any, so that the computed price applies."""

    trading_day: int  # YYYYMMDD
    instrument_id: str
    by: str = ""
    origin: str = ""


class SettleDay(Previewed, frozen=True, tag=32):
    """Settle the current trading day and open the next. If the day is already settled, return the result of that
    settlement.
    """

    trading_day: int  # YYYYMMDD
    by: str = ""
    origin: str = ""


# Announcements


class PublishAnnouncement(Command, frozen=True, tag=33):
    title: str
    content: str
    kind: int  # types.AnnouncementKind
    priority: int  # types.AnnouncementPriority
    expires_ns: int = 0  # 0: never
    by: str = ""
    request_id: str = ""
    origin: str = ""


class WithdrawAnnouncement(Command, frozen=True, tag=34):
    announcement_id: int
    by: str = ""
    origin: str = ""


class RecordAccess(Command, frozen=True, tag=35):
    """Add an audit record for an API action that has no command, such as a denied request or a backup."""

    action: str
    subject: str = ""
    code: int = 0  # error code; 0: success
    detail: str = ""
    by: str = ""
    origin: str = ""


# Cancel on disconnect


class ArmSession(Command, frozen=True, tag=36):
    """Enable cancel on disconnect for a session: once its client has been disconnected for `grace_ns` nanoseconds, the
    user's day orders are cancelled.

    `connection` is generated by the API and identifies the connection in `LoseSession`. A `grace_ns` of 0 disables the
    feature.
    """

    user_id: str
    session: str
    connection: str
    grace_ns: int


class LoseSession(Command, frozen=True, tag=37):
    """Report that a session with cancel on disconnect has lost its connection. The leader proposes this command."""

    user_id: str
    session: str
    connection: str


# FIX sessions (`api.socket_backend.fix.streams`)


class OpenFixSession(Command, frozen=True, tag=120):
    """Record the Logon of a FIX session, and create the session if it is new."""

    user_id: str
    name: str
    scope: int  # fix_streams.Scope
    reset: bool  # both sequences restart at 1
    replaces: str = ""  # a session of the user that is deleted to make room
    by: str = ""
    origin: str = ""


class AdvanceFixSession(Command, frozen=True, tag=121):
    """Record a FIX session's sequence numbers in the log, and assign outgoing sequence numbers to its execution reports
    up to the end of this log entry.
    """

    user_id: str
    name: str
    last_in: int  # `next_in` of the previous command; if that one was lost, `next_in` and `replies` are ignored
    next_in: int  # every client message with a lower sequence number has been processed
    next_out: int  # the leader has not used this outgoing sequence number or any later one
    skip: int  # sequence numbers to reserve for messages that are not logged
    claims: list[str]  # the ClOrdID of each of the session's commands that follow
    replies: list[str]  # encoded messages that must survive a failover, such as rejections
    closes: bool = False  # the connection has ended, so no report gets a sequence number
    automatic: bool = False  # for a few seconds, the reports of later entries also get sequence numbers


class ConfirmFixReports(Command, frozen=True, tag=183):
    """Record that a FIX session's client has received all messages with lower sequence numbers (rules level 8)."""

    user_id: str
    name: str
    below: int


class ControlFixSession(Command, frozen=True, tag=184):
    """Disconnect, reset or delete a FIX session on an administrator's request (rules level 8)."""

    user_id: str
    name: str
    action: str  # disconnect, reset or delete
    by: str = ""
    origin: str = ""


class PlaceFixOrder(PlaceOrder, frozen=True, tag=180):
    """A PlaceOrder whose client order id is not an idempotency key (rules level 8)."""


class CancelFixOrder(CancelOrder, frozen=True, tag=181):
    """A CancelOrder whose `request_id`, a ClOrdID, is not an idempotency key (rules level 8)."""


class ReplaceFixOrder(ModifyOrder, frozen=True, tag=182):
    """A ModifyOrder whose `request_id`, a ClOrdID, is not an idempotency key (rules level 8). If `volume` is already
    filled, it cancels the rest of the order.
    """


# Rules levels


class RaiseRules(Command, frozen=True, tag=38):
    """Upgrade the exchange to the next rules level (version of its trading rules), starting with this log entry. This
    cannot be undone.

    `release` is the first qaexchange version that supports the level. An older node stops and reports that version.
    """

    level: int
    release: str = ""
    by: str = ""
    origin: str = ""


# Conditional orders, from rules level 4 on

AS_IT_IS: Final = -(2**63)  # means "unchanged"; clients cannot send this value


class ModifyConditional(Command, frozen=True, tag=39):
    """Modify a pending conditional order. Fields set to `AS_IT_IS` keep their current values."""

    account_id: str
    conditional_id: int
    volume: int = AS_IT_IS
    price_ticks: int = AS_IT_IS
    comparison: int = AS_IT_IS
    trigger_ticks: int = AS_IT_IS
    valid_until_ns: int = AS_IT_IS


# Debts and price bands, from rules level 4 on


class SetFund(Command, frozen=True, tag=40):
    """Set the balance of the insurance fund."""

    units: int
    by: str = ""
    origin: str = ""


class CoverDebt(Command, frozen=True, tag=41):
    """Pay an account's debt from the insurance fund."""

    account_id: str
    by: str = ""
    origin: str = ""


class SetPriceBand(Command, frozen=True, tag=42):
    """Set an instrument's price band: how far from the last price an order may trade, as a fraction of that price. 0
    disables the band.
    """

    instrument_id: str
    rate: int
    by: str = ""
    origin: str = ""


# Authentication, from rules level 4 on. `generation` is the token generation of `by` at the time of the request. The
# command is rejected if that user's roles, password or login have changed since.


class CreateUser(Command, frozen=True, tag=43):
    """Create a user. Unlike with RegisterUser, a retry with the same `request_id` must have the same parameters."""

    username: str
    password_hash: str  # bcrypt, computed before the command is logged; from level 15, empty for no password
    roles: int  # mask of types.Role
    request_id: str = ""
    phone: str = ""
    email: str = ""
    real_name: str = ""
    by: str = ""  # empty: self-registration
    generation: int = 0
    origin: str = ""


class ChangePassword(Command, frozen=True, tag=44):
    """Replace a user's password hash, revoke all tokens and clear the delays caused by failed logins.

    If another user makes the change, API keys are revoked too. The login session `login_id`, if given, stays signed in
    with a new token.
    """

    user_id: str
    password_hash: str
    by: str
    generation: int
    login_id: str = ""
    origin: str = ""


class RecordAttempt(Command, frozen=True, tag=45):
    """Record a login attempt. If it succeeded and `login_id` is given, start a login session with that id.

    Consecutive failures delay further attempts from the same client address (`place`), and eventually from all
    addresses that the user has never logged in from (see `credentials`).
    """

    user_id: str
    success: bool
    place: str  # client address or IPv6 network
    login_id: str = ""
    client: str = ""  # the client's self-reported name
    device: str = ""  # an earlier login whose token was presented; failures are then counted per device
    origin: str = ""


class LiftDelays(Command, frozen=True, tag=46):
    """Clear the delays imposed on a user after failed logins."""

    user_id: str
    by: str = ""
    origin: str = ""


class EndLogin(Command, frozen=True, tag=47):
    """Revoke the tokens of one login session. The user's other sessions stay valid."""

    user_id: str
    login_id: str
    by: str = ""
    origin: str = ""


class EndIdleLogins(Command, frozen=True, tag=218):
    """End the access tokens of all logins that began before `before_s` (Unix seconds), except the active ones.

    `active` adds login ids to those exceptions, and `ended` removes some.
    """

    before_s: int
    active: list[str]
    ended: list[str]


class CreateKey(Command, frozen=True, tag=48):
    """Create an API key. Its name must be unique among the user's keys."""

    user_id: str
    key_id: str  # generated with the key, before the command is logged
    name: str
    key_digest: str  # SHA-256 of the key, in hexadecimal digits
    scopes: int  # mask of credentials.SCOPE_…
    expires_ns: int = 0  # log time; 0: never
    addresses: list[str] = []  # allowed client addresses or networks; empty: any
    by: str = ""
    generation: int = 0
    origin: str = ""


class EndKey(Command, frozen=True, tag=49):
    """Revoke an API key and all tokens issued for it."""

    user_id: str
    key_id: str
    by: str = ""
    origin: str = ""


# Customers, from rules level 15 on


class IssueKey(Command, frozen=True, tag=160):
    """Create an API key for a customer who has no password. It replaces the customer's key of the same name."""

    user_id: str
    key_id: str
    name: str
    key_digest: str  # SHA-256 of the key, in hexadecimal digits
    scopes: int  # mask of credentials.SCOPE_…
    expires_ns: int = 0  # log time; 0: never
    addresses: list[str] = []  # allowed client addresses or networks; empty: any
    by: str = ""
    origin: str = ""


class EndKeyAndIssued(Command, frozen=True, tag=161):
    """Revoke an API key, and all keys that it has issued to customers."""

    user_id: str
    key_id: str
    by: str = ""
    origin: str = ""


class TakeOverKeys(Command, frozen=True, tag=163):
    """Make the administrator `by` the issuer of all keys that a user has issued, and resume them. From level 16 on."""

    user_id: str
    by: str
    generation: int
    origin: str = ""


class EndIssuedKeys(Command, frozen=True, tag=164):
    """Revoke all keys that a user has issued to customers. From level 16 on."""

    user_id: str
    by: str = ""
    origin: str = ""


class StopUser(Previewed, frozen=True, tag=162):
    """Freeze a user, block closing orders too, and cancel all of the user's orders and conditional orders."""

    user_id: str
    reason: str = ""
    by: str = ""
    origin: str = ""


# Two-factor authentication, from rules level 5 on


class SetFactor(Command, frozen=True, tag=50):
    """Enable two-factor authentication for a user, replacing any earlier setup, and revoke all tokens.

    The login session `login_id`, if given, stays signed in with a new token.
    """

    user_id: str
    sealed: str  # the TOTP secret, encrypted with a key that is not in the log
    step: int  # time step of the confirming code, which cannot be reused
    recovery: list[str]  # SHA-256 of each recovery code, in hexadecimal digits
    by: str
    generation: int
    login_id: str = ""
    origin: str = ""


class EndFactor(Command, frozen=True, tag=51):
    """Disable two-factor authentication for a user and revoke all tokens. The login session `login_id` stays signed in
    with a new token.
    """

    user_id: str
    by: str
    generation: int
    login_id: str = ""
    origin: str = ""


class UseCode(Command, frozen=True, tag=52):
    """Mark a two-factor code as used, after the API has verified it. It must be a TOTP code newer than the last one, or
    an unused recovery code.
    """

    user_id: str
    step: int = 0  # time step of the code; 0: it is a recovery code
    recovery: str = ""  # SHA-256 of the recovery code
    origin: str = ""


class AllowReset(Command, frozen=True, tag=53):
    """Store a password reset code that was sent to the user.

    It replaces any earlier code, and becomes invalid when the password changes or all tokens are revoked.
    """

    user_id: str
    code_digest: str  # SHA-256 of the code, in hexadecimal digits
    expires_ns: int  # log time
    origin: str = ""


# From rules level 6 on


class ChangeEmail(Command, frozen=True, tag=54):
    """Change a user's email address, provided that the requesting session `login_id` is still valid. Any pending
    password reset code becomes invalid.
    """

    user_id: str
    email: str
    by: str
    generation: int
    login_id: str = ""
    origin: str = ""


class ResetPassword(Command, frozen=True, tag=55):
    """Set a user's password using a valid password reset code. Also revoke all tokens and API keys, and clear the
    delays caused by failed logins.
    """

    user_id: str
    password_hash: str
    code_digest: str
    by: str = ""
    origin: str = ""


class ChangePasswordEndKeys(ChangePassword, frozen=True, tag=56):
    """Change a user's password as ChangePassword does, and always revoke the user's API keys too."""


class CancelConditionalOnce(CancelConditional, frozen=True, tag=57):
    """Cancel a conditional order, with an idempotency key that makes retries safe. Needs rules level 7."""

    request_id: str = ""


class ModifyConditionalOnce(ModifyConditional, frozen=True, tag=58):
    """Modify a conditional order, with an idempotency key that makes retries safe. Needs rules level 7."""

    request_id: str = ""


# Brackets, from rules level 7 on


class PlaceBracketOrder(PlaceOrder, frozen=True, tag=96):
    """Place an opening order with a stop loss and a take profit for the lots that it fills. To omit either one, set its
    price to 0.
    """

    stop_loss_ticks: int = 0
    take_profit_ticks: int = 0


class AttachBracket(Command, frozen=True, tag=97):
    """Attach a stop loss and a take profit to a live opening order or, if `order_id` is 0, to a position."""

    account_id: str
    order_id: int
    instrument_id: str
    side: int  # of the position: +1 long, -1 short
    volume: int  # lots of the position to protect; 0: all
    stop_loss_ticks: int = 0  # 0: no such leg
    take_profit_ticks: int = 0
    replace: bool = False  # cancel the existing brackets of the order or position
    request_id: str = ""


# Contests, from rules level 7 on


class CreateContest(Command, frozen=True, tag=102):
    """Create a trading contest. `request_id` is an idempotency key, unique per organiser."""

    name: str
    capital_units: int  # paid into each entrant's account
    scoring: int = 0  # contests.Scoring
    instruments: list[str] = []  # instruments and products; empty: all
    start_ns: int = 0  # log time; 0: the organiser opens it
    end_ns: int = 0  # log time; 0: the organiser finishes it
    request_id: str = ""
    by: str = ""
    origin: str = ""


class ModifyContest(Command, frozen=True, tag=103):
    """Replace a contest's name, instruments and times."""

    contest_id: int
    name: str
    instruments: list[str]
    start_ns: int
    end_ns: int
    by: str = ""
    origin: str = ""


class SetContestStatus(Command, frozen=True, tag=104):
    """Open, pause or finish a contest. `round` must be the current round, so that a late retry cannot affect the next
    round.
    """

    contest_id: int
    round: int
    status: int  # contests.Status
    halt_market: bool = False  # a pause also suspends the contest's instruments
    by: str = ""
    origin: str = ""


class ResetContest(Command, frozen=True, tag=105):
    """End a trading contest's current round and prepare the next round, with a new account for each entrant."""

    contest_id: int
    round: int
    by: str = ""
    origin: str = ""


class DeleteContest(Command, frozen=True, tag=106):
    """Delete a contest that is not running, with its results."""

    contest_id: int
    by: str = ""
    origin: str = ""


class AddEntrant(Command, frozen=True, tag=107):
    """Enter a user in a contest, or correct an entrant's name and student number."""

    contest_id: int
    user_id: str
    name: str
    student_number: str = ""
    by: str = ""
    origin: str = ""


class RemoveEntrant(Command, frozen=True, tag=108):
    contest_id: int
    user_id: str
    by: str = ""
    origin: str = ""


class AddGroupedEntrant(AddEntrant, frozen=True, tag=170):
    """An AddEntrant that also sets the entrant's class or team (rules level 8)."""

    group: str = ""


class DisqualifyEntrant(Command, frozen=True, tag=171):
    """Take an entrant out of the ranking of the current round. An empty `reason` undoes that (rules level 8)."""

    contest_id: int
    round: int
    user_id: str
    reason: str
    by: str = ""
    origin: str = ""


class FinalizeContest(Command, frozen=True, tag=172):
    """Make the provisional result of a finished round final (rules level 8)."""

    contest_id: int
    round: int
    by: str = ""
    origin: str = ""


# Corrections of trades and settlement prices, from rules level 7 on


# A bar that holds a busted trade: its period in seconds and its start, then the volume, open, high, low and close of
# its other trades so far. Period and start are 0 for auction trades that wait for their bar (`node.views.candles`).
BarWithout = tuple[int, int, int, int, int, int, int]


class BustTrade(Previewed, frozen=True, tag=70):
    """Cancel (bust) a trade of the current trading day. The API looks up the trade in the history and fills in its
    details, the fields after `origin`.
    """

    instrument_id: str
    trade_id: int
    reason: str
    request_id: str = ""
    by: str = ""
    origin: str = ""
    trading_day: int = 0
    price_ticks: int = 0
    volume: int = 0
    buy_account_id: str = ""
    buy_offset: int = 0
    buy_fee_units: int = 0
    buy_profit_units: int = 0  # close profit
    buy_credited_units: int = 0  # of events.HistoryClosed
    buy_history_volume: int = 0  # of events.HistoryLotsClosed; -1 for a trade from before level 7
    sell_account_id: str = ""
    sell_offset: int = 0
    sell_fee_units: int = 0
    sell_profit_units: int = 0
    sell_credited_units: int = 0
    sell_history_volume: int = 0
    volume_before: int = 0  # the instrument's volume of the day before this trade
    volume_seen: int = 0  # its volume of the day when the command was built
    busts_seen: int = 0  # the number of the day's busts at that time
    open_ticks: int = 0  # its prices of the day at that time, without this trade
    high_ticks: int = 0
    low_ticks: int = 0
    last_ticks: int = 0


class BustDetailedTrade(BustTrade, frozen=True, tag=130):
    """A BustTrade that also names the trade's orders and intraday K-line bars (rules level 8)."""

    buy_order_id: int = 0
    sell_order_id: int = 0
    phase_seen: int = 0  # the instrument's phase when the command was built
    bars: list[BarWithout] = []  # prices in ticks


class CorrectSettlement(Previewed, frozen=True, tag=71):
    """Correct prices of the most recent settlement. Only instruments that no user has traded since then can be
    corrected.
    """

    trading_day: int  # the settled day
    prices: list[tuple[str, int]]  # (instrument_id, ticks)
    reason: str
    request_id: str = ""
    by: str = ""
    origin: str = ""


# Corrections, from rules level 7 on


class CancelByAdministrator(Previewed, frozen=True, tag=65):
    """Cancel an order or conditional order of any account on an administrator's request. If neither id is given (both
    are 0), cancel all of the account's orders.
    """

    account_id: str
    reason: str
    order_id: int = 0
    conditional_id: int = 0
    request_id: str = ""
    by: str = ""
    origin: str = ""


class AdjustCash(PreviewedPayment, frozen=True, tag=66):
    """Credit an account, or debit it if the amount is negative. A debit may create a debt."""

    account_id: str
    amount_units: int
    reason: str
    corrects_index: int = 0  # log index of the mistake; 0: not given
    request_id: str = ""
    by: str = ""
    origin: str = ""


class RelistInstrument(Previewed, frozen=True, tag=67):
    """Undo the delisting of an instrument. `request_id` is an idempotency key, unique per administrator."""

    instrument_id: str
    reason: str
    suspended: bool = False
    request_id: str = ""
    by: str = ""
    origin: str = ""


class CallOffLiquidation(Previewed, frozen=True, tag=68):
    """Stop the forced liquidation of an account."""

    account_id: str
    reason: str
    request_id: str = ""
    by: str = ""
    origin: str = ""


# A recorded or simulated market, from rules level 7 on


class PlaySnapshot(Command, frozen=True, tag=84):
    """Update an instrument's order book to match one market data snapshot from a recording or from the market
    simulator. The command is rejected unless `number` is the instrument's next snapshot number.
    """

    instrument_id: str
    number: int  # counts from 1 for each instrument; unused inside PlayMoment
    bids: list[tuple[int, int]]  # (price in ticks, lots), best first
    asks: list[tuple[int, int]]
    trades: list[tuple[int, int, int]]  # (price in ticks, lots, the taker's direction), since the previous snapshot
    open_interest: int = 0
    depth: int = 5  # the levels that the source can show; a side with fewer has no other orders
    filler_lots: int = 0  # the size of made-up levels that complete a full side to five; 0: none


class PlayGeneratedSnapshot(PlaySnapshot, frozen=True, tag=89):
    """Play a snapshot of the market simulator, unless that has stopped since. Needs rules level 16."""


class SetLive(Command, frozen=True, tag=210):
    """Record that a live feed follows these instruments, or has left them. Needs rules level 10."""

    instrument_ids: list[str]
    is_live: bool


class AddMissedTrades(Command, frozen=True, tag=211):
    """Give an instrument the totals of a live feed's trading day, of which it has missed a part. Needs rules level
    10.
    """

    instrument_id: str
    volume: int
    turnover_ticks: int
    open_ticks: int
    high_ticks: int
    low_ticks: int


class RollMainContracts(Command, frozen=True, tag=212):
    """Make these instruments their products' main contracts, as if the last settlement had chosen them. Needs rules
    level 10.
    """

    instrument_ids: list[str]


class StartPlayback(Command, frozen=True, tag=85):
    """Start replaying recorded market data. If `recorded_time` is set, the exchange's clock follows the recording's
    timestamps from now on.
    """

    recording: str  # the SHA-256 of its manifest
    name: str
    instruments: list[str]
    start_ns: int
    end_ns: int
    recorded_time: bool
    speed: int  # thousandths of the recorded pace; 0: as fast as possible
    paused: bool = False
    request_id: str = ""
    by: str = ""
    origin: str = ""


class StopPlayback(Command, frozen=True, tag=86):
    """Stop replaying recorded market data."""

    recording: str
    by: str = ""
    origin: str = ""


class SetPace(Command, frozen=True, tag=87):
    """Pause or resume the replay of recorded market data, change its speed, or play `step_ns` of trading time and then
    pause.
    """

    paused: int = -1  # 1: pause; 0: resume; -1: unchanged
    speed: int = -1  # as in StartPlayback; -1: unchanged
    step_ns: int = 0
    request_id: str = ""
    by: str = ""
    origin: str = ""


class PlayMoment(Command, frozen=True, tag=88):
    """Advance the replay of recorded market data to `time_ns`, and apply the market snapshots recorded at that time.
    `after_ns` must equal the time that the replay has reached so far.
    """

    recording: str
    after_ns: int
    time_ns: int
    snapshots: list[PlaySnapshot]
    skips: bool = False  # the market was closed in between, so the time does not count towards a step


class SetGenerator(Command, frozen=True, tag=93):
    """Start or stop the generator of simulated market data."""

    running: bool
    seed: int = 0
    history_days: int = 0  # past trading days to generate for contracts that have never traded
    demo_run: str = ""  # the id of the `qaexchange up` run that sent the command; empty if an administrator sent it
    by: str = ""
    origin: str = ""


class SetScenario(Command, frozen=True, tag=94):
    """Start or end a scenario in the simulated market, such as a price trend or a move to the upper price limit."""

    product: str  # EXCHANGE.product; empty: all products
    kind: int  # see `generator_state`; 0 ends the current scenario
    size: int = 0  # in millionths: the price change of a trend, or the factor of volatility
    seconds: int = 0  # 0: until the next settlement
    by: str = ""
    origin: str = ""


class SetGeneratorProfile(Command, frozen=True, tag=95):
    """Set a product's volatility, spread, depth and volume in the simulated market."""

    product: str  # EXCHANGE.product; empty: all products
    values: list[int]  # in millionths and in the order of `generator.PROFILE_RANGES`; empty: a typical profile
    by: str = ""
    origin: str = ""


# Imported history. Prices and turnover are in money units, not ticks, because the tick size may have been different.

ImportedBar = tuple[int, int, int, int, int, int, int, int]  # start (ns), OHLC, volume, turnover, open interest
# Time (ns); bids and asks as (price, lots); new trades as (price, lots, the taker's direction); the day's last price,
# high, low, volume and turnover so far; open interest; True for the result of an auction.
ImportedTick = tuple[
    int, list[tuple[int, int]], list[tuple[int, int]], list[tuple[int, int, int]], int, int, int, int, int, int, bool
]


class ImportBars(Command, frozen=True, tag=80):
    """Import price bars (K-lines) of whole past trading days into the market history. Bars that are already stored are
    skipped.
    """

    instrument_id: str
    period: int  # seconds
    days: list[tuple[int, list[ImportedBar]]]  # (YYYYMMDD, its bars), both ascending
    simulated: bool = False
    by: str = ""
    origin: str = ""


class ImportTicks(Command, frozen=True, tag=81):
    """Import the next batch of a past trading day's ticks into the market history. Ticks that are already stored are
    skipped.
    """

    instrument_id: str
    trading_day: int
    ticks: list[ImportedTick]
    simulated: bool = False
    by: str = ""
    origin: str = ""


class RemoveImport(Command, frozen=True, tag=200):
    """Remove an instrument's imported bars and ticks of a range of trading days, so that they can be imported again."""

    instrument_id: str
    first_day: int  # YYYYMMDD, inclusive; 0: no bound
    last_day: int
    by: str = ""
    origin: str = ""


class RenewIdentity(Command, frozen=True, tag=230):
    """Give the exchange a new identity, because its backup store holds another history under the present one."""

    nonce: str  # random


class RejectCommand(Command, frozen=True, tag=126):
    """Reject the command that this one replaces, because that raises an exception. Valid at every rules level."""

    name: str  # of the replaced command's class
    account_id: str = ""
    client_order_id: str = ""


AnyCommand = (
    RegisterUser
    | SetPassword
    | RevokeTokens
    | SetRoles
    | SetUserStatus
    | SetProfile
    | RecordLogin
    | OpenAccount
    | CloseAccount
    | BindAccount
    | FreezeAccount
    | SetAccountLimits
    | SetPositionLimit
    | Deposit
    | Withdraw
    | ListInstrument
    | ModifyInstrument
    | ListMedianInstrument
    | ModifyMedianInstrument
    | SetInstrumentStatus
    | DelistInstrument
    | SetCalendar
    | SetSession
    | AdvanceClock
    | PlaceOrder
    | CancelOrder
    | ModifyOrder
    | CancelAll
    | PlaceConditional
    | PlaceClosingConditional
    | CancelConditional
    | SetRiskParameters
    | ForceLiquidate
    | SetSettlementPrices
    | RemoveSettlementPrice
    | SettleDay
    | PublishAnnouncement
    | WithdrawAnnouncement
    | RecordAccess
    | ArmSession
    | LoseSession
    | OpenFixSession
    | AdvanceFixSession
    | ConfirmFixReports
    | ControlFixSession
    | PlaceFixOrder
    | CancelFixOrder
    | ReplaceFixOrder
    | RaiseRules
    | RejectCommand
    | RenewIdentity
    | ModifyConditional
    | SetFund
    | CoverDebt
    | SetPriceBand
    | ModifyProduct
    | SetProductStatus
    | HaltMarket
    | ResumeMarket
    | SetMarketOpen
    | SetSchedule
    | CreateUser
    | ChangePassword
    | RecordAttempt
    | LiftDelays
    | EndIdleLogins
    | EndLogin
    | CreateKey
    | EndKey
    | IssueKey
    | EndKeyAndIssued
    | TakeOverKeys
    | EndIssuedKeys
    | StopUser
    | SetFactor
    | EndFactor
    | UseCode
    | AllowReset
    | ChangeEmail
    | ResetPassword
    | ChangePasswordEndKeys
    | CancelConditionalOnce
    | ModifyConditionalOnce
    | PlaceBracketOrder
    | AttachBracket
    | CancelByAdministrator
    | AdjustCash
    | RelistInstrument
    | CallOffLiquidation
    | CreateContest
    | ModifyContest
    | SetContestStatus
    | ResetContest
    | DeleteContest
    | AddEntrant
    | RemoveEntrant
    | AddGroupedEntrant
    | DisqualifyEntrant
    | FinalizeContest
    | BustTrade
    | BustDetailedTrade
    | CorrectSettlement
    | RemoveImport
    | ImportBars
    | ImportTicks
    | PlaySnapshot
    | PlayGeneratedSnapshot
    | SetLive
    | AddMissedTrades
    | RollMainContracts
    | StartPlayback
    | StopPlayback
    | SetPace
    | PlayMoment
    | SetGenerator
    | SetScenario
    | SetGeneratorProfile
)
