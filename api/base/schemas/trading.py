"""Request bodies and query strings, as msgspec Structs that reject unknown fields and wrong types.

Prices and money arrive as JSON numbers and become `Units` (integer multiples of 0.0001) without passing through a
float. The same Structs validate REST bodies and WebSocket messages. Their docstrings appear in OpenAPI.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from decimal import Decimal, InvalidOperation
from functools import cache, lru_cache
from typing import Annotated, Any, Final, Literal

import msgspec
from msgspec import Meta

from api.base.errors import Malformed, chinese_detail
from api.base.schemas import coercion as coercion_schemas
from api.base.schemas import wrong_fields
from node.exchange.types import MONEY_SCALE, TEXT_MAX
from node.terms.decimals import Exact

INT64_MAX: Final = 2**63 - 1
DAY_PATTERN: Final = r"^[0-9]{4}([0-9]{4}|-[0-9]{2}-[0-9]{2}|/[0-9]{2}/[0-9]{2})$"
UNITS_MAX: Final = 10**18  # the largest price or amount (types.BALANCE_UNITS_MAX)
NUMBER_DIGITS_MAX: Final = 40
NUMBERS_CACHED: Final = 4_096  # most orders share a few prices
BATCH_MAX: Final = 1_000  # orders in one REST batch
PAGE_MAX: Final = 1_000_000

Text = Annotated[str, Meta(max_length=TEXT_MAX)]
Id = Annotated[str, Meta(min_length=1, max_length=TEXT_MAX)]
Lots = Annotated[int, Meta(ge=-(2**53), le=2**53)]  # the exact range of JSON; the exchange's limits are narrower
# `api.access.identity.passwords` also limits it to 72 bytes.
NewPassword = Annotated[str, Meta(min_length=8, max_length=72)]
Number = Id | Annotated[int, Meta(ge=1, le=2**53)]  # an id like O0000000042, or its number as the history returns it
# 2026-12-21 (as the API returns it), 20261221 (as the history does) or 2026/12/21
Day = Annotated[str, Meta(pattern=DAY_PATTERN)] | Annotated[int, Meta(ge=1000_01_01, le=9999_12_31)]
Nanoseconds = Annotated[int, Meta(ge=0, le=INT64_MAX)]
LogIndex = Annotated[int, Meta(ge=0, le=2**53)]

Direction = Literal["BUY", "SELL"]
Offset = Literal["OPEN", "CLOSE", "CLOSETODAY", "CLOSEYESTERDAY"]
ConditionalOffset = Literal["OPEN", "CLOSE", "CLOSETODAY", "CLOSEYESTERDAY", "CLOSEANY"]
PriceType = Literal["LIMIT", "MARKET", "BEST", "FIVELEVEL"]
TimeCondition = Literal["GFD", "IOC", "GTC", "GTD", "GFS", "GFA"]
VolumeCondition = Literal["ANY", "MIN", "ALL"]
SelfTradeMode = Literal["cancel_taker", "cancel_maker", "cancel_both", "reject"]
ConditionKind = Literal["STOP_LOSS", "TAKE_PROFIT", "PRICE_TOUCH"]
TriggerCondition = Literal["GE", "LE"]
AccountKind = Literal["individual", "institutional", "market_maker"]
Period = Literal["3s", "1m", "5m", "15m", "30m", "60m", "1d"]  # K-line periods
PERIODS: Final = coercion_schemas.PERIODS
Level = Literal["leader", "linearizable", "stale"]
BigIntegers = Annotated[
    Literal["number", "text"],
    Meta(
        description="With `text`, integers beyond 2^53 - 1, such as nanosecond times, are returned as strings for "
        "JavaScript's BigInt. The schemas describe the `number` form."
    ),
]


def day_number(day: str | int) -> int:
    """Convert a date to the integer YYYYMMDD. Return 0 if the date's format is not recognized.

    >>> day_number("2026-11-23"), day_number("2026/11/23"), day_number(20261123), day_number("yesterday")
    (20261123, 20261123, 20261123, 0)
    """
    text = str(day)
    return int(text.replace("-", "").replace("/", "")) if re.match(DAY_PATTERN, text) else 0


class Units(int):
    """A JSON number with at most four decimals, held exactly as an integer multiple of 0.0001."""

    __slots__ = ()


def read_number(kind: type, value: Any) -> Any:
    """Decode a JSON number exactly, as a `Units` or `Exact` value, for msgspec.

    Raises ValueError, to which msgspec adds the field's path.
    """
    if kind is Exact:
        return Exact.of(value)
    assert kind is Units, kind
    if type(value) is int:
        units = value * MONEY_SCALE
    elif type(value) is Decimal:
        if value and abs(value.adjusted()) >= NUMBER_DIGITS_MAX:
            raise ValueError(f"the number {value} is too large or too close to zero")
        scaled = value.scaleb(4)
        units = int(scaled)
        if units != scaled:
            raise ValueError(f"{value} has more than four decimals")
    else:
        raise ValueError(f"Expected `number`, got `{_json_name(value)}`")
    if not -UNITS_MAX <= units <= UNITS_MAX:
        raise ValueError(
            f"{str(value)[:NUMBER_DIGITS_MAX]} is outside the allowed range of ±{UNITS_MAX // MONEY_SCALE}"
        )
    return Units(units)


@lru_cache(NUMBERS_CACHED)
def read_decimal(text: str) -> Decimal:
    """Decode a JSON number that has a decimal point or an exponent, for msgspec."""
    if len(text) > NUMBER_DIGITS_MAX:
        raise ValueError(f"a number has {len(text)} characters; the limit is {NUMBER_DIGITS_MAX}")
    try:
        return Decimal(text)
    except InvalidOperation:
        raise ValueError(f"the number {text} is out of range") from None


def _json_name(value: Any) -> str:
    names = {bool: "bool", str: "str", type(None): "null", list: "array", dict: "object"}
    return names.get(type(value), type(value).__name__)


PreviewToken = Annotated[str, Meta(max_length=60_000)]


class Body(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, gc=False):
    """Base class of request bodies."""


# Identity and accounts


Code = Annotated[str, Meta(max_length=64)]  # six digits, or a recovery code


class Register(Body, frozen=True, kw_only=True):
    username: Id
    password: NewPassword  # The password, of 8 to 72 bytes.
    phone: Text = ""
    email: Text = ""
    real_name: Text = ""
    request_id: Text = ""


class Login(Body, frozen=True, kw_only=True):
    """Login credentials. `code` is required if the user has two-factor authentication."""

    username: Id
    password: str  # The password, or an API key.
    code: Code = ""


class OpenAccount(Body, frozen=True, kw_only=True):
    account_name: Id  # A name for the account.
    user_id: Text = ""  # The account's owner; by default the caller.
    account_type: AccountKind = "individual"  # The kind of holder.
    init_cash: Units | None = None  # The first deposit in yuan; by default none.
    request_id: Text = ""


class MoveFunds(Body, frozen=True, kw_only=True):
    """A deposit or withdrawal. Name the account by `account_id`, or by `user_id` if that user has exactly one."""

    account_id: Id | None = None
    user_id: Id | None = None  # A user who has exactly one account, in place of `account_id`.
    amount: Units  # Yuan, above 0.
    request_id: Text = ""
    unless_equal_after: LogIndex | None = None  # Reject this payment if an equal one has a later `log_index`.


class BankTransfer(Body, frozen=True, kw_only=True):
    """A bank transfer. A positive `amount` comes from the bank; a negative one goes to it.

    The password fields are accepted for compatibility with qaexchange-rs clients, and ignored. The token identifies the
    caller, and the exchange has no use for a bank password.
    """

    account_id: Id
    bank_id: Id  # One of the banks that `GET /api/account/{account_id}/banks` lists.
    amount: Units  # Yuan from the bank, or to it if negative.
    bank_password: Text = ""  # Deprecated: it is ignored.
    future_password: Text = ""  # Deprecated: it is ignored.
    request_id: Text = ""
    unless_equal_after: LogIndex | None = None  # Reject this payment if an equal one has a later `log_index`.


# Orders


class OrderTerms(Body, frozen=True, kw_only=True):
    """The fields of a new order, such as instrument, side, volume and price, except for the account."""

    instrument_id: Id  # A contract such as `SHFE.cu2701`, or a product such as `cu` for its main contract.
    direction: Direction
    offset: Offset  # Whether to open or close. On SHFE and INE, only CLOSETODAY closes today's lots.
    volume: Lots  # The number of lots.
    price: Units | None = None  # The limit price, a multiple of the contract's tick. Required for a LIMIT order.
    # LIMIT by default. MARKET trades up to the day's price limit, BEST at the best opposite price, and FIVELEVEL at up
    # to five opposite prices.
    price_type: PriceType | None = None
    order_type: PriceType | None = None  # Deprecated: use `price_type`.
    # How long the order rests: for the trading day (GFD), not at all (IOC), until cancelled (GTC), until `gtd_day`
    # (GTD), for the session (GFS) or for the auction (GFA).
    time_condition: TimeCondition = "GFD"
    # How much must trade on arrival: ANY amount, at least `min_volume` (MIN), or ALL.
    volume_condition: VolumeCondition = "ANY"
    min_volume: Lots = 0  # The fewest lots that must trade on arrival, with the volume condition MIN.
    gtd_day: Day | None = None  # The last trading day of a GTD order.
    post_only: bool = False  # Cancel the order if it would trade on arrival.
    self_trade: SelfTradeMode = "cancel_taker"  # What happens if the order meets a resting order of the same user.
    client_order_id: Text = ""
    # Cancel the order if it reaches the log after this time, in nanoseconds since 1970. 0: no deadline.
    deadline_ns: Nanoseconds = 0


class SubmitOrder(OrderTerms, frozen=True, kw_only=True):
    """A new order. Name the account by `account_id`, or by `user_id` if that user has exactly one."""

    account_id: Id | None = None
    user_id: Id | None = None  # A user who has exactly one account, in place of `account_id`.


class CancelOrder(Body, frozen=True, kw_only=True):
    """A cancel request. Name the account by `account_id`, or by `user_id` if that user has exactly one."""

    account_id: Id | None = None
    user_id: Id | None = None  # A user who has exactly one account, in place of `account_id`.
    order_id: Number  # The order, such as `O0000000001`, or its number.
    request_id: Text = ""


class ModifyOrder(Body, frozen=True, kw_only=True):
    """A new price or volume for the order named in the URL. `volume` is the new total, including the filled part."""

    account_id: Id
    price: Units | None = None  # The new limit price; by default unchanged.
    volume: Lots | None = None  # The new total of lots, including those that have traded; by default unchanged.
    order_id: Text | int = ""  # Deprecated: the path names the order. If it is given, it must be the same.
    request_id: Text = ""


class CancelAll(Body, frozen=True, kw_only=True):
    account_id: Id
    instrument_id: Text = ""  # Only the orders in this contract, or in all months of this product; by default all.
    request_id: Text = ""


class Batch(Body, frozen=True, kw_only=True):
    account_id: Id
    # The orders, which are executed in this order. Each succeeds or fails on its own.
    orders: Annotated[list[OrderTerms], Meta(min_length=1, max_length=BATCH_MAX)]


class BatchCancel(Body, frozen=True, kw_only=True):
    account_id: Id
    # The orders to cancel. Each cancel succeeds or fails on its own.
    order_ids: Annotated[list[Number], Meta(min_length=1, max_length=BATCH_MAX)]
    request_id: Text = ""


class PlaceConditional(Body, frozen=True, kw_only=True):
    """An order that is placed when the last price reaches `trigger_price`: at or above it (GE), or at or below it (LE).

    If `offset` is CLOSEANY, a CLOSE order is placed for the lots that the account holds at that time, whether they were
    opened today or earlier. The response has a `warning` if the order would be rejected if it triggered now.

    With `close_all`, CLOSEANY ignores `volume` and closes all lots that no other order has reserved. This needs version
    7 of the trading rules; under older versions, `volume` is used.

    With `cancel_resting_closes`, a closing order first cancels the account's orders that reserve its lots. With
    `close_today_first`, CLOSEANY on SHFE and INE takes today's lots before earlier ones. Both need version 8.
    """

    account_id: Id
    instrument_id: Id  # A contract such as `SHFE.cu2701`, or a product such as `cu` for its main contract.
    direction: Direction
    offset: ConditionalOffset  # Whether to open or close. CLOSEANY closes today's and earlier lots alike.
    volume: Lots  # The number of lots.
    order_type: Literal["LIMIT", "MARKET"] = "LIMIT"  # The kind of order to place when it triggers.
    limit_price: Units | None = None  # That order's price. Required for LIMIT.
    condition_type: ConditionKind  # The order's purpose. `trigger_condition` decides when it triggers.
    trigger_price: Units  # The price that a trade must reach.
    trigger_condition: TriggerCondition  # Trigger at or above that price (GE), or at or below it (LE).
    valid_until_ns: Nanoseconds = 0  # When it expires, in nanoseconds since 1970. 0: never.
    client_order_id: Text = ""
    close_all: bool = False  # With CLOSEANY, close all free lots instead of `volume`.
    cancel_resting_closes: bool = False  # When it triggers, first cancel the orders that reserve its lots.
    close_today_first: bool = False  # With CLOSEANY on SHFE and INE, close today's lots before earlier ones.


class ModifyConditional(Body, frozen=True, kw_only=True):
    """Changes to a conditional order. Omitted fields keep their value. A new trigger applies from now on."""

    volume: Lots | None = None  # The new number of lots.
    limit_price: Units | None = None  # The new price of the order that it places.
    trigger_price: Units | None = None  # The new price that a trade must reach.
    trigger_condition: TriggerCondition | None = None  # Trigger at or above that price (GE), or at or below it (LE).
    valid_until_ns: Nanoseconds | None = None  # When it expires, in nanoseconds since 1970. 0: never.
    request_id: Text = ""


# Settlement


class SettlementPrice(Body, frozen=True, kw_only=True):
    instrument_id: Id
    settlement_price: Units  # The price, a multiple of the contract's tick within the day's price limits.


class SetSettlementPrice(SettlementPrice, frozen=True, kw_only=True):
    # The open trading day. It is required unless `GET /admin/session` shows a `default_day`.
    trading_day: Day | None = None


class SetSettlementPrices(Body, frozen=True, kw_only=True):
    # The prices. All are set, or none if one is invalid.
    prices: Annotated[list[SettlementPrice], Meta(min_length=1, max_length=BATCH_MAX)]
    # The open trading day. It is required unless `GET /admin/session` shows a `default_day`.
    trading_day: Day | None = None


class RemoveSettlementPrice(Body, frozen=True, kw_only=True):
    instrument_id: Id
    # The open trading day. It is required unless `GET /admin/session` shows a `default_day`.
    trading_day: Day | None = None


class ExecuteSettlement(Body, frozen=True, kw_only=True):
    """A request to settle a trading day. Retrying is safe: a day that is already settled returns the same result."""

    trading_day: Day  # The open trading day, as `GET /admin/session` shows it.
    preview_token: PreviewToken | None = None


class MemberNode(Body, frozen=True, kw_only=True):
    """A node to add to the cluster, as created by `qaexchange init --node NAME` and described in its `cluster.toml`."""

    name: Id  # The node's name in `cluster.toml`.
    host: Id  # The host name or IP address of its Raft listener.
    port: Annotated[int, Meta(ge=1, le=65_535)]  # The port of its Raft listener.
    api_url: Id  # The address at which clients reach it.
    # The identity of its data directory, from its `identity.json`.
    disk: Annotated[str, Meta(pattern=r"^[0-9a-f]{32}$")]


class ChangeMembers(Body, frozen=True, kw_only=True):
    """A request to add, remove or replace a cluster member.

    `node` describes the node that joins, and `name` names the one that leaves. `accept_history_loss` lets it leave
    even if it may have history rows that no other member has.
    """

    action: Literal["add", "remove", "replace"]  # What to do.
    name: Id | None = None  # The member that leaves, for `remove` and `replace`.
    node: MemberNode | None = None  # The node that joins, for `add` and `replace`.
    accept_history_loss: bool = False  # Let the member leave even if it alone may have some history rows.


class TransferLeadership(Body, frozen=True, kw_only=True):
    target: Id | None = None  # a member's name; by default the member with the longest log


# Query strings


class Query(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Base class of query strings. Routes about the node itself, such as health checks, accept no other parameters."""

    big_integers: BigIntegers = "number"


class ReadQuery(Query, frozen=True, kw_only=True):
    # `leader` and `linearizable` read the latest state from the leader. `stale` lets any node answer from its own
    # state.
    level: Level = "leader"


class QifiQuery(ReadQuery, frozen=True, kw_only=True):
    # `standard` follows the QIFI repository. `quantaxis` suits the loader `QIFI_Account.reload` of QUANTAXIS.
    dialect: Literal["standard", "quantaxis"] = "standard"


class LeaderQuery(Query, frozen=True, kw_only=True):
    after_term: Annotated[int, msgspec.Meta(ge=0)] = 0  # The term of the leader that you know.
    # How long the node may wait for a leader of a newer term before it answers.
    wait_ms: Annotated[int, msgspec.Meta(ge=0, le=1_000)] = 0


class LogQuery(Query, frozen=True, kw_only=True):
    # The index of the first log entry to send. With 0, or an index that the node has trimmed, it sends all that it has.
    first: Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)] = 0


class WriteQuery(Query, frozen=True, kw_only=True):
    redirect: bool = False  # A follower answers with 307 and the leader's address, instead of with error 421.


class IdempotentQuery(WriteQuery, frozen=True, kw_only=True):
    """The query string of a write that has no body. It carries the request's idempotency key."""

    request_id: Text = ""


class SubmitQuery(WriteQuery, frozen=True, kw_only=True):
    dry_run: bool = False  # Only check the order, and return its margin, its fees and the most lots that it could have.


class ListQuery(ReadQuery, frozen=True, kw_only=True):
    page: Annotated[int, Meta(ge=1, le=PAGE_MAX)] = 1  # The page's number, from 1.
    page_size: Annotated[int, Meta(ge=1, le=200)] = 50  # Items per page.


class PageQuery(ListQuery, frozen=True, kw_only=True):
    """A page request with a time range."""

    start_ns: Nanoseconds = 0
    end_ns: Nanoseconds = INT64_MAX

    @property
    def bounded(self) -> bool:
        return self.start_ns > 0 or self.end_ns != INT64_MAX


class PastQuery(PageQuery, frozen=True, kw_only=True):
    """A page request for a long list. `cursor` is the previous page's `next_cursor`, and overrides `page`."""

    cursor: Text = ""  # The previous page's `next_cursor`. It overrides `page`, and new records do not shift it.


class TradeQuery(PastQuery, frozen=True, kw_only=True):
    """A request for one page of orders or trades.

    Every list is whole. With `past` or a cursor, all of its pages are read from the history, and have a `next_cursor`.
    """

    past: bool = False  # Page by cursor. The list is the same, but each page is read from the history, which is slower.

    @property
    def of_history(self) -> bool:
        return self.past or bool(self.cursor)


class OrderQuery(TradeQuery, frozen=True, kw_only=True):
    alive: bool | None = None  # Only live orders if true, and only finished ones if false; by default both.
    instrument_id: Text = ""  # Only the orders in this contract.


class ConditionalQuery(PageQuery, frozen=True, kw_only=True):
    account_id: Id
    # Only conditional orders with this status.
    status: Literal["PENDING", "TRIGGERED", "CANCELLED", "EXPIRED", "FAILED", ""] = ""


class DepthQuery(ReadQuery, frozen=True, kw_only=True):
    depth: Annotated[int, Meta(ge=1, le=1_000)] = 10  # Price levels on each side.


class LimitQuery(ReadQuery, frozen=True, kw_only=True):
    limit: Annotated[int, Meta(ge=1, le=1_000)] = 20  # The most items to return.


class BodyReader:
    """A decoder for one type of JSON request body."""

    media = "application/json"

    def __init__(self, kind: Any) -> None:
        self.kind = kind
        self._decode = msgspec.json.Decoder(kind, dec_hook=read_number, float_hook=read_decimal).decode

    def __call__(self, data: bytes | bytearray | memoryview | str) -> Any:
        """Decode a body. Raises Malformed, naming the field and the value."""
        if not data:
            raise self._empty()
        plain = None
        try:
            try:
                return self._decode(data)
            except msgspec.ValidationError as error:
                plain = _decode_plain(data)
                return read_coerced(plain, self.kind, error, lambda again: self._decode(_encode_plain(again)))
        except (msgspec.DecodeError, ValueError) as error:
            if texts := wrong_fields.describe(self.kind, plain):
                english, chinese = texts
                first = chinese_detail(str(error))
                raise Malformed(f"{error}; {english}", zh=f"{first}。{chinese}" if first else chinese) from None
            raise Malformed(str(error)) from None
        except RecursionError:
            raise Malformed("JSON is nested too deeply", zh="嵌套层数过多") from None

    def required_fields(self) -> list[str]:
        is_struct = isinstance(self.kind, type) and issubclass(self.kind, msgspec.Struct)
        fields = msgspec.structs.fields(self.kind) if is_struct else ()
        return [field.encode_name for field in fields if field.required]

    def _empty(self) -> Malformed:
        """Return the error for an empty body, which names the required fields."""
        if names := ", ".join(self.required_fields()):
            return Malformed(f"the request is empty; send a JSON object with {names}", zh=f"请求为空，缺少字段 {names}")
        return Malformed("the request is empty; send a JSON object", zh="请求为空，应为 JSON 对象")


_decode_plain: Final = msgspec.json.Decoder(float_hook=read_decimal).decode
_encode_plain: Final = msgspec.json.Encoder(decimal_format="number").encode


def read_coerced(plain: Any, kind: Any, refusal: msgspec.ValidationError, read: Callable[[Any], Any]) -> Any:
    """Decode a request again after strict validation failed, this time accepting other spellings of enums and times.

    If it is still invalid, raise the error with a hint about the accepted values.
    """
    document, unknown = coercion_schemas.coerce(plain, kind)
    try:
        if document is plain:
            raise refusal
        return read(document)
    except msgspec.ValidationError as error:
        if unknown and (str(error).startswith(("Invalid enum value", "Invalid value")) or str(error).endswith("_ns`")):
            raise msgspec.ValidationError(f"{error}: {unknown[0]}") from None
        raise


def read_query(kind: Any, values: dict[str, str]) -> Any:
    """Parse a query string into a Struct. Raises Malformed, naming the parameter."""
    return _parse_query(kind, values) if values else _default_query(kind)


@cache
def _default_query(kind: Any) -> Any:
    return _parse_query(kind, {})


def _parse_query(kind: Any, values: dict[str, str]) -> Any:
    try:
        try:
            return msgspec.convert(values, kind, strict=False)
        except msgspec.ValidationError as error:
            return read_coerced(values, kind, error, lambda again: msgspec.convert(again, kind, strict=False))
    except msgspec.ValidationError as error:
        raise Malformed(f"query string: {error}") from None
