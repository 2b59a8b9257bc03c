"""The requests that WebSocket clients send to the exchange: order requests, which change its state, and read-only
queries.

Clients of `/ws` send exactly these messages. Other protocols translate theirs.
"""

from __future__ import annotations

from typing import Annotated, ClassVar, Final, get_args

import msgspec
from msgspec import Meta

from api.base.schemas import trading as trading_schemas
from api.base.schemas.trading import INT64_MAX, Id, Lots, Nanoseconds, Number, Text, Units

# A W3C `traceparent` value. Invalid values are ignored.
TraceParent = Annotated[str, Meta(max_length=128)]
MessageId = int | Annotated[str, Meta(max_length=64)] | None  # echoed in the reply


class Request(msgspec.Struct, frozen=True, kw_only=True, gc=False, forbid_unknown_fields=True, tag_field="type"):
    """Base class of client requests."""

    id: MessageId = None


class SubmitOrder(trading_schemas.SubmitOrder, frozen=True, kw_only=True, tag_field="type", tag="submit_order"):
    """Same as `POST /api/order/submit`."""

    id: MessageId = None
    traceparent: TraceParent = ""


class CancelOrder(Request, frozen=True, kw_only=True, tag="cancel_order"):
    """Same as `POST /api/order/cancel`."""

    account_id: Id | None = None
    user_id: Id | None = None
    order_id: Number
    request_id: Text = ""
    traceparent: TraceParent = ""


class CancelByClientId(CancelOrder, frozen=True, kw_only=True, tag="cancel_order"):
    """Cancels the order whose client order id is `order_id`, even one that is not committed yet. Only DIFF sends it."""


class RetireClientId(CancelOrder, frozen=True, kw_only=True, tag="cancel_order"):
    """Uses up the client order id in `order_id`, so that a later order with it is rejected. Only DIFF sends it."""


class ModifyOrder(Request, frozen=True, kw_only=True, tag="modify_order"):
    """Same as `PUT /api/order/modify/{order_id}`. `volume` is the new total, including the filled part."""

    account_id: Id
    order_id: Number
    price: Units | None = None
    volume: Lots | None = None
    request_id: Text = ""
    traceparent: TraceParent = ""


class CancelAll(Request, frozen=True, kw_only=True, tag="cancel_all"):
    """Same as `POST /api/order/cancel-all`. Without `instrument_id`, it covers all instruments."""

    account_id: Id
    instrument_id: Text = ""
    request_id: Text = ""
    traceparent: TraceParent = ""


class Row(msgspec.Struct, frozen=True, gc=False, array_like=True, forbid_unknown_fields=True):
    """Base class of the compact requests in a `packed_orders` message. Each is an array: a letter for the request type,
    then the field values.
    """

    id: ClassVar[None] = None  # a row's position in its message identifies it


class OrderRow(Row, frozen=True, tag="O"):
    """A limit order request (`submit_order`), packed as a row of values without field names."""

    account_id: Id
    instrument_id: Id
    direction: trading_schemas.Direction
    offset: trading_schemas.Offset
    volume: Lots
    price: Units
    time_condition: trading_schemas.TimeCondition = "GFD"
    client_order_id: Text = ""


class CancelRow(Row, frozen=True, tag="C"):
    """A cancel request (`cancel_order`), packed as a row of values without field names."""

    account_id: Id
    order_id: Number
    request_id: Text = ""


class ModifyRow(Row, frozen=True, tag="M"):
    """A modification request (`modify_order`), packed as a row of values without field names."""

    account_id: Id
    order_id: Number
    price: Units | None = None
    volume: Lots | None = None
    request_id: Text = ""


class Query(Request, frozen=True, kw_only=True):
    """Base class of account queries. If `account_id` is omitted, the query uses the only account of `user_id`, or of
    the caller.
    """

    account_id: Id | None = None
    user_id: Id | None = None


class PagedQuery(Query, frozen=True, kw_only=True):
    page: Annotated[int, Meta(ge=1, le=trading_schemas.PAGE_MAX)] = 1
    page_size: Annotated[int, Meta(ge=1, le=200)] = 50
    start_ns: Nanoseconds = 0
    end_ns: Nanoseconds = INT64_MAX  # the range is inclusive


class QueryAccount(Query, frozen=True, kw_only=True, tag="query_account"):
    """Same as `GET /api/account/{account_id}`."""


class QueryPosition(Query, frozen=True, kw_only=True, tag="query_position"):
    """Same as `GET /api/position/account/{account_id}`."""

    instrument_id: Text = ""


class QueryOrder(Query, frozen=True, kw_only=True, tag="query_order"):
    """Same as `GET /api/order/{order_id}`."""

    order_id: Number


class QueryOrders(PagedQuery, frozen=True, kw_only=True, tag="query_orders"):
    """Same as `GET /api/order/account/{account_id}`."""

    alive: bool | None = None
    instrument_id: Text = ""


class QueryTrades(PagedQuery, frozen=True, kw_only=True, tag="query_trades"):
    """Same as `GET /api/trades/account/{account_id}`."""


Order = SubmitOrder | CancelOrder | ModifyOrder | CancelAll
AnyRow = OrderRow | CancelRow | ModifyRow
ROW_REQUESTS: Final[dict[type, type]] = {OrderRow: SubmitOrder, CancelRow: CancelOrder, ModifyRow: ModifyOrder}
AnyQuery = QueryAccount | QueryPosition | QueryOrder | QueryOrders | QueryTrades
ORDERS: Final = frozenset(get_args(Order))
QUERIES: Final = frozenset(get_args(AnyQuery))
CANCELS: Final = (CancelOrder, CancelAll)  # these reduce risk, so they are admitted under overload
