"""The request types that WebSocket sessions send to the backend: queries, operations and subscription topics. Order
requests are in `requests`.

A `Query` is answered at once from this node's state. An `Operation` goes through the log or waits for other nodes. A
`Topic` can be subscribed to. The type parameter gives the result type, or the listener type of a topic.
"""

from __future__ import annotations

from typing import Any

import msgspec

from api.base.ports import QueryOutput
from api.base.schemas import trading as trading_schemas
from api.socket_backend import requests
from api.socket_backend.disconnects import SessionHolder
from api.socket_backend.publishing.books import AnnouncementListener, BookListener
from api.socket_backend.publishing.hub import Socket
from api.socket_backend.publishing.private import Listener
from api.socket_backend.publishing.state_changes import ChangeListener
from api.socket_backend.replies import QueryResponse
from api.socket_backend.values import (
    Caller,
    Catalogue,
    Contract,
    Details,
    Ended,
    FillPage,
    Holdings,
    LoginResult,
    MarketSnapshot,
    OrderLookup,
    Portfolio,
    PrivateEvents,
    Product,
    Statement,
)
from node.views.candles import Bar
from qaexchange.bodies.conditionals import ConditionalRow


class Query[T](msgspec.Struct, frozen=True, tag=True):
    """Base class of read-only queries, which are answered at once from this node's state. T is the result type."""


class Identify(Query[Caller], frozen=True):
    """Query for the user that an access token or API key belongs to, when used from the IP address `address`. Raises
    Unauthenticated.
    """

    token: str
    address: str


class IdentifyTicket(Query[Caller], frozen=True):
    """Query for the user that an access token, API key or ticket belongs to. Tickets are the login credentials of TqSdk
    clients (`api.services.tickets`). Raises Unauthenticated.
    """

    token: str
    address: str


class ForwardedFrom(Query[str], frozen=True):
    """Query for the original client's IP address in a request that another node forwarded. The result is "" unless a
    cluster member signed that address.
    """

    headers: list[str]


class IsTokenValid(Query[bool], frozen=True):
    """Query whether the caller's token or API key is still valid."""

    caller: Caller


class MarkInUse(Query[None], frozen=True):
    """Reset the idle timeout of the caller's login session. This query has no result."""

    caller: Caller


class RecordDenial(Query[None], frozen=True):
    """Record in the audit trail that the caller's request was denied. This query has no result."""

    caller: Caller
    request: str  # the protocol and the message type
    reason: str


class ExceedsKeyScope(Query[bool], frozen=True):
    """Query whether using this session would let an API key cancel orders although it lacks that permission.

    The key could trigger cancel on disconnect if that is on for the session or is being turned on (`arms`), or if the
    session is connected with other credentials.
    """

    caller: Caller
    session: str
    arms: bool


class OtherSessionCount(Query[int], frozen=True):
    """Query for the number of a user's connected sessions, excluding the named one."""

    user_id: str
    session: str


class ExchangeIdentity(Query[str], frozen=True):
    """Query for the exchange's identity, which its terms and event numbers belong to."""


class HoldsLease(Query[bool], frozen=True):
    """Query whether this node holds the leader lease, which guarantees that its state is up to date."""


class ClientQuery(Query[QueryResponse | None], frozen=True):
    """A client's query about its own accounts. The answer is None if it needs the history: use `PastClientQuery`."""

    caller: Caller
    question: requests.AnyQuery


class NewestEvent(Query[int], frozen=True):
    """Query for the sequence number of a user's newest private event. It also makes the node keep the user's later
    events.
    """

    user_id: str


class Events(Query[PrivateEvents | None], frozen=True):
    """Query for up to `most` of a user's private events after sequence number `after`. The result is None if that
    number is too old or in the future.
    """

    user_id: str
    after: int
    most: int


class ResolveInstrument(Query[Contract], frozen=True):
    """Query for a contract by its instrument id, or by its code without the exchange prefix if that is unambiguous.
    Raises Refused.
    """

    name: str


class MarketSnapshotOf(Query[MarketSnapshot], frozen=True):
    """Query for a snapshot of a listed instrument's market data, with `levels` price levels of its order book."""

    instrument_id: str
    levels: int


class Listed(Query[dict[str, Contract]], frozen=True):
    """Query for the contract specifications of the given instruments, skipping those that are not listed."""

    instrument_ids: list[str]


class AllListed(Query[Catalogue], frozen=True):
    """Query for the ids of all instruments."""


class MainContracts(Query[dict[str, str]], frozen=True):
    """Query for each futures product's main contract (the delivery month that its product code stands for), keyed by
    EXCHANGE.product.
    """


class ProductOf(Query[Product | None], frozen=True):
    """Query for the contracts of a futures product (EXCHANGE.product) and the changes of its main contract. The result
    is None if it has no listed contract.
    """

    product: str


class DetailsOf(Query[Details], frozen=True):
    """Query for the margin, fee and trading hours of a listed instrument."""

    instrument_id: str


class TradingDay(Query[int], frozen=True):
    """Query for the open trading day (YYYYMMDD), or 0 if none is open."""


class ImportVersion(Query[int], frozen=True):
    """Query for a counter that grows whenever historical market data is imported or removed for one of the instruments
    (None means any instrument).

    The counter is 0 if nothing has been imported.
    """

    instrument_ids: list[str] | None = None


class RemovalCount(Query[int], frozen=True):
    """Query for the number of times that imported history of the instruments has been removed."""

    instrument_ids: list[str]


class BustVersion(Query[int], frozen=True):
    """Query for a number that changes whenever a trade in one of the instruments is busted (None means any)."""

    instrument_ids: list[str] | None = None


class DayBegan(Query[int], frozen=True):
    """Query for the time from which K-line bars belong to the current trading day. The result is 0 if bars are aligned
    to the clock rather than to trading days.
    """


class OpenBar(Query[Bar | None], frozen=True):
    """Query for the unfinished K-line bar with an interval of `period` seconds. The result is None before the bar's
    first trade.
    """

    instrument_id: str
    period: int


class BarsAreBehind(Query[bool], frozen=True):
    """Query whether some applied log entries are not in the K-line bars yet."""


class ClosedBars(Query[list[Bar]], frozen=True):
    """Query for the K-line bars that have closed since the same process, identified by `asker`, last sent this query.

    The backend keeps collecting bars for that process only while `more` is true.
    """

    more: bool
    asker: int = 0


class PortfolioOf(Query[Portfolio], frozen=True):
    """Query for an account's current state, with its orders, fills and transfers since the client's previous snapshot.

    `after_event` is the sequence number of a private event, or -1 for the first snapshot. `after_ns` is the time of
    that event.
    """

    account_id: str
    after_event: int
    after_ns: int
    after_fill: int
    after_flow: int
    after_bust: tuple[int, int] = (0, 0)  # `Portfolio.busts` of the previous snapshot


class EndedSince(Query[Ended], frozen=True):
    """Query for an account's orders that have ended after `orders_ns`, and the positions that it may have had at any
    time after `positions_ns` and no longer has. Only orders and trades in memory count.
    """

    account_id: str
    orders_ns: int
    positions_ns: int


class SizeOf(Query[int], frozen=True):
    """Query for the number of records in a full snapshot of an account, which counts towards the user's rate limit
    (`api.access.limits.request_cost`). It includes all orders that have ended after `ended_after_ns`.
    """

    account_id: str
    ended_after_ns: int | None = None


class LotsHeld(Query[tuple[int, int]], frozen=True):
    """Query for the long and short lots that an account holds in an instrument."""

    account_id: str
    instrument_id: str


class LastPrices(Query[list[int]], frozen=True):
    """Query for the last traded price of each given instrument, in ticks."""

    instrument_ids: list[str]


class LookUpOrder(Query[OrderLookup], frozen=True):
    """Query for the status of an account's order, by client order id or exchange order id."""

    account_id: str
    order_id: str


class StatementOf(Query[Statement | None], frozen=True):
    """Query for an account's settlement statement for a trading day (the latest if `trading_day` is 0). The result is
    None if it is not kept.
    """

    account_id: str
    trading_day: int


class ConditionalsOf(Query[list[ConditionalRow]], frozen=True):
    """Query for an account's conditional orders, oldest first, optionally filtered by `order_id`."""

    account_id: str
    order_id: str | None = None


class MarginOf(Query[int], frozen=True):
    """Query for the margin required for `volume` lots, in integer money units. Without a price, the last settlement
    price is used.
    """

    instrument_id: str
    direction: int
    volume: int
    price_ticks: int


class EndOfDay(Query[int], frozen=True):
    """Query for the time at which a day (YYYYMMDD) ends for a listed instrument."""

    instrument_id: str
    day: int


class Operation[T](msgspec.Struct, frozen=True, tag=True):
    """Base class of asynchronous requests, which write to the Raft log or wait for other nodes. T is the result type.
    Any of them may raise Unavailable.
    """


class CatchUp(Operation[None], frozen=True):
    """Waits until this leader has applied everything that earlier leaders committed."""


class ReadNow(Operation[None], frozen=True):
    """Waits until this node has applied everything committed before the call."""


class PrepareChart(Operation[None], frozen=True):
    """Waits until the market generator has made an instrument's history, if it makes one on demand."""

    instrument_id: str


class PrepareQuotes(Operation[None], frozen=True):
    """Waits until the listed contracts that the generated market quotes on demand have current quotes."""

    instrument_ids: list[str]


class Admit(Operation[None], frozen=True):
    """Waits until this node has applied all committed entries, then checks the caller's token. Raises
    Unauthenticated.
    """

    caller: Caller


class Arm(Operation[int], frozen=True):
    """Configures cancel on disconnect: the user's day orders are cancelled `grace_ms` after the session disconnects.

    0 turns the feature off, and None keeps the current setting. Returns the value in effect. Raises Refused.
    """

    user_id: str
    session: str
    grace_ms: int | None


class HoldingsOf(Operation[Holdings], frozen=True):
    """Fetches a consistent snapshot of a user's accounts, positions and newest open orders.

    Waits while the user is over the rate limit on records read (`api.access.limits.request_cost`).
    """

    user_id: str
    orders_max: int


class MarketRows(Operation[QueryOutput], frozen=True):
    """Runs a SELECT on the market data history. `whose` is the user or IP address whose query quota is used.
    `charted` names the instrument whose chart the rows are for, if any. `series` asks for a part of a series, and has
    the other fields of a `storage.queries.series.SeriesRequest`.
    """

    sql: str
    whose: str
    charted: str = ""
    series: dict[str, Any] | None = None


class PastClientQuery(Operation[QueryResponse], frozen=True):
    """Answers a client's query for rows that may have left memory. It waits at most `wait_s` for a query slot."""

    caller: Caller
    question: requests.QueryOrder | requests.QueryOrders | requests.QueryTrades
    wait_s: float = 0.0


class PastStatement(Operation[Statement | None], frozen=True):
    """Fetches an account's settlement statement for a given day, from memory or the stored history. `whose` is the user
    whose query quota is used.
    """

    account_id: str
    trading_day: int
    whose: str


class PastFills(Operation[FillPage], frozen=True):
    """Reads a page of an account's fills since `start_ns` from the history. `before` is a log index and a position in
    that entry. `whose` is the user whose query quota is used. Raises ApiError.
    """

    account_id: str
    start_ns: int
    before: tuple[int, int]
    whose: str


class LogIn(Operation[LoginResult | None], frozen=True):
    """Logs in a client of the DIFF protocol (used by TqSdk) with a password, API key or ticket. `user_name` may end in
    `/ACCOUNT` to choose an account.

    Returns None if this node is not the leader or has no quorum. Raises ApiError.
    """

    user_name: str
    password: str
    address: str


# Equivalents of REST routes, for clients that do not use REST. Each raises ApiError.


class MoveMoney(Operation[None], frozen=True):
    """Transfers money between a bank and a trading account. A positive amount is a deposit."""

    caller: Caller
    address: str
    account_id: str
    bank_id: str
    amount: trading_schemas.Units


class ChangePassword(Operation[None], frozen=True):
    caller: Caller
    address: str
    old_password: str
    new_password: str


class PlaceConditional(Operation[None], frozen=True):
    caller: Caller
    address: str
    order: trading_schemas.PlaceConditional


class CancelConditional(Operation[None], frozen=True):
    caller: Caller
    address: str
    conditional_order_id: str


class Topic[L](msgspec.Struct, frozen=True, tag=True):
    """Base class of the topics that a WebSocket session can subscribe to. L is the listener type."""


class NodeEvents(Topic[Socket], frozen=True):
    """Subscription topic for node shutdown, loss of leadership and token revocations."""


class SessionClaim(Topic[SessionHolder], frozen=True):
    """Subscription topic with which a connection claims a session name for cancel on disconnect, taking it over from
    any other connection. `key_id` is the API key used, if any.
    """

    user_id: str
    session: str
    key_id: str = ""


class UserEvents(Topic[Listener], frozen=True):
    """Subscription topic for a user's private events: trades, order updates and account updates."""

    user_id: str


class Book(Topic[BookListener], frozen=True):
    """Subscription topic for an instrument's order book updates. Subscribing again changes the requested depth.

    `levels` is the depth of the snapshot sent with every update, and `recorded_levels` the depth for updates that are
    recorded in history. None means no snapshot.
    """

    instrument_id: str
    levels: int | None = None
    recorded_levels: int | None = None
    passive: bool = False  # the simulated market does not quote the instrument for this listener


class Announcements(Topic[AnnouncementListener], frozen=True):
    """Subscription topic for the exchange's announcements."""


class Change(Topic[ChangeListener], frozen=True):
    """Subscription topic for one channel of updates, such as `orders` or `risk`, filtered by user or instrument (the
    `subject`).

    The subject is a user id for `conditional`, `logins` and `notices`, an instrument id ("" for all) for `orders`, and
    "" for `risk`.
    """

    channel: str
    subject: str
