"""The names of `qaexchange` that a program with only a `SyncClient` needs. Using them imports no async code."""

# ruff: noqa: F401 (`_exports` lists them)

from qaexchange.errors import (
    BadRequest,
    ClientError,
    Conflict,
    Forbidden,
    NotFound,
    OutcomeUnknown,
    ProtocolError,
    RateLimited,
    Rejected,
    ServerError,
    SocketClosed,
    Unauthenticated,
    Unavailable,
)
from qaexchange.models import (
    Account,
    Amount,
    Cancel,
    CancelAll,
    CancelAllResult,
    Direction,
    Fill,
    Instrument,
    Key,
    Level,
    Login,
    Modify,
    NewKey,
    NewOrder,
    Offset,
    Order,
    Orderbook,
    OrderPage,
    OrderRequest,
    OrderResult,
    Position,
    QueryResult,
    Receipt,
    Session,
    TimeCondition,
    Trade,
    TradePage,
    User,
)
from qaexchange.paging import Items
from qaexchange.sync_client import SyncClient
