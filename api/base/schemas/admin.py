"""Request bodies and query strings of the `/admin` and `/api/auth` routes. The docstrings appear in OpenAPI."""

from __future__ import annotations

from typing import Annotated, Any, Final, Literal

from msgspec import Meta, field

from api.base.schemas.trading import (
    Body,
    Code,
    Day,
    Id,
    ListQuery,
    Lots,
    MoveFunds,
    Nanoseconds,
    NewPassword,
    PageQuery,
    PreviewToken,
    ReadQuery,
    Text,
    Units,
    WriteQuery,
)
from node.exchange.identity.credentials import KEY_ADDRESSES_MAX
from node.exchange.types import ALLOWED_PRODUCTS_MAX, TOTAL_LOTS_MAX
from node.terms.decimals import Exact

RoleName = Literal["Admin", "RiskManager", "Settlement", "Trader", "Analyst", "ReadOnly"]
ScopeName = Literal["read", "trade", "withdraw", "manage"]
CustomerScopeName = Literal["read", "trade", "withdraw"]
DEFAULT_ROLES: Final[list[RoleName]] = ["Trader"]
DEFAULT_SCOPES: Final[list[Any]] = ["read", "trade"]
# Unless the schema has the default, a generated Java client sends an empty list.
Scopes = Annotated[list[ScopeName], Meta(max_length=4, extra_json_schema={"default": DEFAULT_SCOPES})]
CustomerScopes = Annotated[list[CustomerScopeName], Meta(max_length=3, extra_json_schema={"default": DEFAULT_SCOPES})]
NewRoles = Annotated[list[RoleName], Meta(min_length=1, max_length=6, extra_json_schema={"default": DEFAULT_ROLES})]
FreezeName = Literal["trading", "withdraw", "full"]
RiskLevelName = Literal["normal", "elevated", "high", "critical", "liquidation"]
PhaseName = Literal["closed", "pre_open", "auction_order", "auction_no_cancel", "auction_match", "continuous", "break"]
AnnouncementKindName = Literal["system", "maintenance", "trading", "risk", "promotion"]
AnnouncementPriorityName = Literal["low", "normal", "high", "urgent"]
Percent = Annotated[int, Meta(ge=0, le=10_000)]
Seconds = Annotated[int, Meta(ge=0, le=48 * 3600)]


# Users


class UserFields(Body, frozen=True, kw_only=True):
    username: Id
    # The first password, of 8 to 72 bytes. A Trader needs none, and then uses the API keys that you issue.
    password: NewPassword | None = None
    roles: NewRoles = field(default_factory=DEFAULT_ROLES.copy)  # The roles, which decide the user's permissions.
    phone: Text = ""
    email: Text = ""
    real_name: Text = ""
    request_id: Text = ""


class CreateUser(UserFields, frozen=True, kw_only=True):
    # Your own password. It is needed for a role of staff, unless you logged in within the last ten minutes.
    own_password: str = ""
    code: Code = ""  # Your two-factor code, if you send `own_password` and use two-factor authentication.


class OwnPassword(Body, frozen=True, kw_only=True):
    """Your own password and code, for a request that needs them unless you logged in within the last ten minutes."""

    own_password: str = ""  # Your own password.
    code: Code = ""  # Your two-factor code, if you send `own_password` and use two-factor authentication.


class SetRoles(Body, frozen=True, kw_only=True):
    roles: Annotated[list[RoleName], Meta(min_length=1, max_length=6)]  # The new roles. They replace all current ones.
    # Your own password. It is needed to grant a role of staff, unless you logged in within the last ten minutes.
    own_password: str = ""
    code: Code = ""  # Your two-factor code, if you send `own_password` and use two-factor authentication.


BlockToken = Annotated[str, Meta(max_length=64)]


class Reason(Body, frozen=True, kw_only=True):
    reason: Annotated[str, Meta(max_length=200)] = ""
    block_token: BlockToken | None = None


class ResetPassword(Body, frozen=True, kw_only=True):
    new_password: NewPassword
    # Your own password. It is needed if the user is staff, unless you logged in within the last ten minutes.
    own_password: str = ""
    code: Code = ""  # Your two-factor code, if you send `own_password` and use two-factor authentication.


class RecoverPassword(Body, frozen=True, kw_only=True):
    username: Id
    new_password: NewPassword
    end_second_factor: bool = False  # Also turn off two-factor authentication.


class ChangePassword(Body, frozen=True, kw_only=True):
    old_password: str  # The current password.
    new_password: NewPassword
    end_keys: bool = False  # also revoke all API keys, in case an intruder created one


class ProveOneself(Body, frozen=True, kw_only=True):
    """The caller's current password, and a two-factor `code` if two-factor authentication is on."""

    password: str  # The caller's current password.
    code: Code = ""


class SetEmail(ProveOneself, frozen=True, kw_only=True):
    email: Text


class ForgotPassword(Body, frozen=True, kw_only=True):
    username: Id


class ChooseForgotten(Body, frozen=True, kw_only=True):
    """A new password, with the `code` from the password reset email."""

    code: Annotated[str, Meta(max_length=512)]  # The code from the password reset email.
    new_password: NewPassword


class ConfirmFactor(Body, frozen=True, kw_only=True):
    """A request to finish setting up two-factor authentication.

    It has the `setup` value returned when the setup began, and the current `code` from the authenticator app.
    """

    setup: Annotated[str, Meta(max_length=512)]  # The `setup` value that was returned when the setup began.
    code: Code  # The current code from the authenticator app.


class CreateKey(Body, frozen=True, kw_only=True):
    """A new API key. Every key has the `read` scope. It expires only if `days` or `expires_ns` is set.

    If `GET /api/auth/keys` reports `password_needed`, send `password`, and `code` if two-factor authentication is on.
    """

    name: Id  # A name for the key.
    # What the key may do, within its user's roles; by default `read` and `trade`.
    scopes: Scopes = field(default_factory=DEFAULT_SCOPES.copy)
    days: Annotated[int, Meta(ge=0, le=3_650)] = 0  # The key's lifetime in days. 0: no limit.
    expires_ns: Nanoseconds = 0  # When the key expires, in nanoseconds since 1970, in place of `days`.
    # The IP addresses or networks that may use the key; by default any.
    addresses: Annotated[list[Id], Meta(max_length=KEY_ADDRESSES_MAX)] = field(default_factory=list)
    password: str = ""  # The caller's password. A login of the last ten minutes needs none by default.
    code: Code = ""


class IssueKey(Body, frozen=True, kw_only=True):
    """A new API key for a customer. Every key has the `read` scope. It expires only if `days` or `expires_ns` is
    set.
    """

    name: Id  # A name for the key. It replaces the customer's key of that name.
    # The scopes of the key; by default `read` and `trade`.
    scopes: CustomerScopes = field(default_factory=DEFAULT_SCOPES.copy)
    days: Annotated[int, Meta(ge=0, le=3_650)] = 0  # The key's lifetime in days. 0: no limit.
    expires_ns: Nanoseconds = 0  # When the key expires, in nanoseconds since 1970, in place of `days`.
    # The IP addresses or networks that may use the key; by default any.
    addresses: Annotated[list[Id], Meta(max_length=KEY_ADDRESSES_MAX)] = field(default_factory=list)


class RevokeKeyQuery(WriteQuery, frozen=True, kw_only=True):
    revoke_issued: bool = False  # Also revoke the keys that this key has issued to customers.


class NamesQuery(ReadQuery, frozen=True, kw_only=True):
    # Account ids and user ids, separated by commas, such as `ACC_00000001,U00000002`.
    ids: Annotated[str, Meta(min_length=1, max_length=2_000)]


class UserQuery(PageQuery, frozen=True, kw_only=True):
    status: Literal["active", "frozen", "deleted", ""] = ""  # Only users with this status.
    search: Text = ""  # a substring of the id or a name, case-insensitive


# Accounts


class FreezeAccount(Body, frozen=True, kw_only=True):
    """A request to freeze an account.

    A `trading` freeze blocks opening orders and modifications, and also closing orders unless `allow_close` is set. A
    `withdraw` freeze blocks withdrawals. A `full` freeze does both, and also blocks deposits.
    """

    freeze_type: FreezeName  # What to block: trading, withdrawals or both.
    # Let the account still close positions during a `trading` or `full` freeze; by default, if it can do so now.
    allow_close: bool | None = None
    reason: Annotated[str, Meta(min_length=1, max_length=200)]
    block_token: BlockToken | None = None


class MoveFundsFor(MoveFunds, frozen=True, kw_only=True):
    """A deposit or withdrawal made by an administrator. `bank` and `remark` are stored but have no other effect."""

    bank: Text = ""  # The bank's name, for the record.
    remark: Annotated[str, Meta(max_length=200)] = ""  # A note, for the record.


class AccountQuery(PageQuery, frozen=True, kw_only=True):
    status: Literal["active", "frozen", "closed", ""] = ""  # Only accounts with this status.
    search: Text = ""  # a substring of the id or name, or of the owner's names if you may see users; any case


# Instruments and sessions


class ProductTerms(Body, frozen=True, kw_only=True):
    """The terms that can be set for a whole product as well as for one month.

    A margin or fee is the sum of its rate and its amount. One of the two alone replaces both, but a 0 removes only
    the part that it names.
    """

    margin_rate: Exact | None = None  # Sets both `margin_long_rate` and `margin_short_rate`. 0.12 is 12%.
    margin_long_rate: Exact | None = None  # Margin of a long position, as a fraction of its value. 0.12 is 12%.
    margin_long_amount: Exact | None = None  # Margin in yuan per long lot, on top of `margin_long_rate`.
    margin_short_rate: Exact | None = None  # Margin of a short position, as a fraction of its value.
    margin_short_amount: Exact | None = None  # Margin in yuan per short lot, on top of `margin_short_rate`.
    commission_rate: Exact | None = None  # Sets `open_rate`, `close_rate` and `close_today_rate`.
    open_rate: Exact | None = None  # Fee for opening, as a fraction of turnover. 0.0001 is 0.01%.
    open_amount: Exact | None = None  # Fee in yuan per lot opened, on top of `open_rate`.
    close_rate: Exact | None = None  # Fee for closing lots of earlier days, as a fraction of turnover.
    close_amount: Exact | None = None  # Fee in yuan per lot of an earlier day closed, on top of `close_rate`.
    close_today_rate: Exact | None = None  # Fee for closing today's lots, as a fraction of turnover.
    close_today_amount: Exact | None = None  # Fee in yuan per lot of today closed, on top of `close_today_rate`.
    limit_up_rate: Exact | None = None  # Largest daily rise, as a fraction of the previous settlement price. 0: none.
    limit_down_rate: Exact | None = None  # Largest daily fall, as a fraction of that price. 0: no limit.
    volume_min: Lots | None = None  # Fewest lots in an opening order.
    volume_max: Lots | None = None  # Most lots in one order.
    market_volume_max: Lots | None = None  # Most lots in a MARKET, BEST or FIVELEVEL order. 0: as `volume_max`.
    position_limit: Lots | None = None  # Most lots that an account may hold on one side of a month. 0: no limit.
    sessions: Id | None = None  # Trading hours: `always`, `product` for the product's real hours, or a calendar id.


class InstrumentTerms(ProductTerms, frozen=True, kw_only=True):
    """The contract terms of an instrument. Omitted terms keep their current value, or use the product's defaults."""

    name: Id | None = None  # The name that traders see, such as 沪铜2701.
    instrument_name: Id | None = None  # Deprecated: use `name`.
    instrument_type: Literal["index_future", "commodity_future", "bond_future"] | None = None  # The kind of future.
    volume_multiple: Annotated[int, Meta(ge=1, le=1_000_000)] | None = None  # Units per lot, such as 5 tonnes.
    contract_multiplier: Annotated[int, Meta(ge=1, le=1_000_000)] | None = None  # Deprecated: use `volume_multiple`.
    price_tick: Exact | None = None  # The smallest price step.
    pre_settlement: Exact | None = None  # Only for a new instrument. A change that has this field is rejected.
    margin_rule: Literal["larger_side", "sum"] | None = None  # How the product's long and short margins combine.
    # Which price a call auction chooses among equally good ones.
    auction_rule: Literal["nearest_reference", "middle"] | None = None
    # How the settlement price is computed, unless an administrator sets it.
    settlement_rule: Literal["day_average", "last_hour_average", "last_price"] | None = None
    # A trade's price: that of the resting order, or the median of the bid, the ask and the last price.
    trade_price: Literal["resting", "median"] | None = None
    listing_day: Day | None = None  # The first trading day. A new instrument without one trades at once.
    list_date: Day | None = None  # Deprecated: use `listing_day`.
    # The last trading day. A new month gets its product's, unless that has passed. Without one, it never expires.
    expiry_day: Day | None = None
    expire_date: Day | None = None  # Deprecated: use `expiry_day`.


class CreateInstrument(InstrumentTerms, frozen=True, kw_only=True):
    instrument_id: Id  # The new contract's id, such as `SHFE.ag2712`.
    pre_settlement: Exact  # the reference price for the first day's price limits and margins
    exchange: Text = ""  # the exchange, if `instrument_id` is a bare code
    product: Text = ""  # Its product; by default the letters of its code.
    # How far from the last price an order may trade, as a fraction; by default no limit.
    price_band_rate: Exact | None = None


class ModifyInstrument(InstrumentTerms, frozen=True, kw_only=True):
    expected_version: Annotated[int, Meta(ge=0)] = 0  # the version that the caller last read; 0 skips the check
    preview_token: PreviewToken | None = None


class SetInstrumentStatus(Body, frozen=True, kw_only=True):
    # `suspended` and `closed` accept only cancels. `auction` collects orders, which `active` then matches.
    status: Literal["active", "suspended", "auction", "closed"]
    reason: Annotated[str, Meta(max_length=200)] = ""  # Why. It is shown as the instrument's `status_reason`.


class SetPriceBand(Body, frozen=True, kw_only=True):
    """An instrument's price band: how far from the last price a new order may trade, as a fraction of that price.

    0 removes the band.
    """

    price_band_rate: Exact  # A fraction of the last price. 0.02 is 2%, and 0 removes the band.


class SetSession(Body, frozen=True, kw_only=True):
    phase: PhaseName  # The phase to keep until the calendar's next change. `closed` lets the day be settled early.


class PhaseTimes(Body, frozen=True, kw_only=True):
    """One phase of a trading session, such as an auction, with times in seconds since midnight in Asia/Shanghai.

    Night sessions may pass midnight: 01:00 on the next day is 90000.
    """

    start: Seconds  # Seconds since midnight in Shanghai. 09:00 is 32400.
    end: Seconds  # Seconds since midnight in Shanghai. The phase ends just before this time.
    phase: PhaseName  # What the market does meanwhile. `continuous` is ordinary trading.


class SetCalendar(Body, frozen=True, kw_only=True):
    calendar_id: Id  # The calendar's name. An existing calendar of this name is changed.
    exchange: Id  # The exchange whose contracts may use it, such as `SHFE`.
    # The phases of the day session, in order. The market is closed between them.
    day: Annotated[list[PhaseTimes], Meta(max_length=100)]
    # The phases on the evening before the trading day. If omitted, they stay; `[]` removes them.
    night: Annotated[list[PhaseTimes], Meta(max_length=100)] | None = None
    # The weekdays without trading. If omitted, they stay; `[]` removes them.
    holidays: Annotated[list[Day], Meta(max_length=1_000)] | None = None


class AddHolidays(Body, frozen=True, kw_only=True):
    """Holidays to add to every session calendar."""

    # The days without trading. Weekends and known holidays are skipped.
    holidays: Annotated[list[Day], Meta(min_length=1, max_length=1_000)]


# Risk


class SetPositionLimit(Body, frozen=True, kw_only=True):
    """The maximum long or short position, in lots, that one account may hold. 0 restores the instrument's limit."""

    account_id: Id
    instrument_id: Id
    lots: Annotated[int, Meta(ge=0, le=10**9)]  # The most lots on one side. 0 restores the instrument's limit.


class SetAccountLimits(Body, frozen=True, kw_only=True):
    """Changes to the order limits and rules of one account. Omitted ones stay, and 0 restores the exchange's limit."""

    orders_alive: Annotated[int, Meta(ge=0, le=10**9)] | None = None  # The most live orders. 0: the exchange's limit.
    order_turnover: Units | None = None  # The most yuan that one order may be worth. 0: the exchange's limit.
    # The most lots in one order. 0: the instrument's limit.
    order_volume: Annotated[int, Meta(ge=0, le=10**9)] | None = None
    # The yuan that the account may lose in a trading day before it is liquidated and locked. 0: no limit.
    daily_loss: Units | None = None
    # The most long plus short lots in all contracts, with resting opening orders. 0: no limit.
    total_lots: Annotated[int, Meta(ge=0, le=TOTAL_LOTS_MAX)] | None = None
    # The products in which it may open positions, such as `cu` or `SHFE.cu`. `[]` allows none.
    allowed_products: Annotated[list[Id], Meta(max_length=ALLOWED_PRODUCTS_MAX)] | None = None
    all_products: bool = False  # Remove the rule `allowed_products`.


class SetRiskParameters(Body, frozen=True, kw_only=True):
    """Changes to the exchange's risk parameters. Omitted fields keep their value.

    Thresholds are an account's margin as a whole percentage of its balance.
    """

    elevated_percent: Percent | None = None
    high_percent: Percent | None = None
    critical_percent: Percent | None = None
    liquidation_percent: Percent | None = None
    release_percent: Percent | None = None
    liquidation_step_ticks: Annotated[int, Meta(ge=0, le=10**9)] | None = None
    liquidation_retry_ns: Nanoseconds | None = None
    liquidation_retries_max: Annotated[int, Meta(ge=0, le=10**9)] | None = None
    alert_interval_ns: Nanoseconds | None = None
    orders_alive_max: Annotated[int, Meta(ge=0, le=10**9)] | None = None
    order_turnover_max: Units | None = None
    preview_token: PreviewToken | None = None


class SetFund(Body, frozen=True, kw_only=True):
    """The new balance of the insurance fund."""

    amount: Units  # The fund's new balance in yuan.


class CoverDebt(Body, frozen=True, kw_only=True):
    account_id: Id


class ForceLiquidate(Body, frozen=True, kw_only=True):
    account_id: Id
    reason: Annotated[str, Meta(min_length=1, max_length=200)]
    request_id: Text = ""


class RiskQuery(ListQuery, frozen=True, kw_only=True):
    risk_level: RiskLevelName | Literal[""] = ""  # Only accounts at this level.
    contest_id: Text = ""  # Only the accounts in this contest, such as K1.
    riskiest_first: bool = False  # List debtors first, and then sort by falling risk ratio.


class PositionLimitsQuery(ListQuery, frozen=True, kw_only=True):
    account_id: Text = ""  # Only this account's limits.


class AccountIdQuery(PageQuery, frozen=True, kw_only=True):
    account_id: Text = ""  # Only the records of this account.


# Announcements


class PublishAnnouncement(Body, frozen=True, kw_only=True):
    title: Annotated[str, Meta(min_length=1, max_length=200)]  # The headline.
    content: Annotated[str, Meta(min_length=1, max_length=10_000)]  # The announcement, as plain text.
    announcement_type: AnnouncementKindName = "system"  # Its subject.
    priority: AnnouncementPriorityName = "normal"  # How urgent it is.
    expires_ns: Nanoseconds = 0  # When it stops being shown, in nanoseconds since 1970. 0: never.
    request_id: Text = ""


class AnnouncementQuery(PageQuery, frozen=True, kw_only=True):
    announcement_type: AnnouncementKindName | Literal[""] = ""  # Only announcements on this subject.
    only_active: bool = True  # Leave out expired and withdrawn announcements.
