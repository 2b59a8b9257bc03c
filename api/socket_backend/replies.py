"""The replies to orders and queries on a socket."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from api.base.errors import ErrorBody
from api.socket_backend.requests import MessageId
from qaexchange.bodies.accounts import Account
from qaexchange.bodies.orders import CancelAllResult, Order, OrderPage, OrderResult
from qaexchange.bodies.positions import Positions
from qaexchange.bodies.receipts import Receipt
from qaexchange.bodies.trades import TradePage


class Reply(msgspec.Struct, frozen=True, gc=False, kw_only=True, tag_field="type"):
    """Base class of the replies to WebSocket requests."""

    id: MessageId
    success: bool
    data: Any = None
    error: ErrorBody | None = None


class OrderResponse(Reply, frozen=True, kw_only=True, gc=False, tag="order_response"):
    """The reply to an order. `data` is the same as in REST, and `receipt` proves that the request was committed."""

    receipt: Receipt | None = None


class QueryResponse(Reply, frozen=True, kw_only=True, gc=False, tag="query_response"):
    """The reply to a query. `data` is the same as in REST."""


# The possible types of each reply's `data`. The field is Any because msgspec cannot decode untagged unions.
DATA: Final[dict[type[Reply], tuple[type, ...]]] = {
    OrderResponse: (OrderResult, CancelAllResult),
    QueryResponse: (Account, Positions, Order, OrderPage, TradePage),
}
