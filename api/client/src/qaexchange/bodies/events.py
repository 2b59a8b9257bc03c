"""Events that a node pushes over the WebSocket `/ws`. The server and the client share these types.

A user's private events are numbered consecutively in `event_seq`. `prev_seq` is the number of the previous event.
"""

from __future__ import annotations

from decimal import Decimal

import msgspec

from qaexchange.bodies.accounts import Account
from qaexchange.bodies.admin.risk import Alert, LiquidationRow
from qaexchange.bodies.conditionals import ConditionalRow
from qaexchange.bodies.market import Level
from qaexchange.bodies.orders import Order
from qaexchange.bodies.positions import Position
from qaexchange.bodies.trades import Trade


class LeaderBody(msgspec.Struct, frozen=True, gc=False):
    """The leader's name and URL."""

    id: str
    url: str


class LeaderChange(msgspec.Struct, gc=False, tag_field="type", tag="leader_change"):
    """A notice that this node is not the leader and is closing the socket. `leader` is null if unknown."""

    leader: LeaderBody | None = None
    term: int = 0


class TradeEvent(Trade, kw_only=True, tag_field="type", tag="trade"):
    """A notification that one of your orders has traded. It never has `busted`, `close_profit_by_trade` or `source`,
    which only lists have.
    """

    event_seq: int
    prev_seq: int


class OrderEvent(Order, kw_only=True, tag_field="type", tag="order_status"):
    """The state of one of your orders after log entry `log_index`."""

    event_seq: int
    prev_seq: int
    log_index: int


def _no_positions() -> list[Position]:
    """Return an empty list. With `list` itself as the factory, `omit_defaults` would leave out empty `positions`."""
    return []


class AccountEvent(Account, kw_only=True, omit_defaults=True, tag_field="type", tag="account_update"):
    """The funds of one of your accounts after log entry `log_index`, with the positions that the entry changed. It
    never has `risk_level` or `liquidating`, which only reads have.
    """

    positions: list[Position] = msgspec.field(default_factory=_no_positions)
    event_seq: int
    prev_seq: int
    log_index: int


class ConditionalEvent(ConditionalRow, kw_only=True, tag_field="type", tag="conditional_order"):
    """One of your conditional orders after log entry `log_index` placed, changed or ended it."""

    log_index: int


class WatchedOrder(Order, kw_only=True, tag_field="type", tag="order"):
    """The state of an order after log entry `log_index`, sent to administrators who watch all users' orders."""

    log_index: int


class AlertEvent(Alert, kw_only=True, tag_field="type", tag="alert"):
    """A change of an account's risk level."""

    log_index: int


class LiquidationEvent(LiquidationRow, kw_only=True, tag_field="type", tag="liquidation"):
    """The state of a forced liquidation, sent when it starts, makes progress or ends."""

    log_index: int


class LoginEvent(msgspec.Struct, kw_only=True, tag_field="type", tag="login"):
    """A warning that someone logged in to your user from a new IP address. If it was not you, revoke the session and
    change your password.
    """

    session_id: str
    address: str
    client: str  # the name that the client program reports
    time_ns: int
    log_index: int


class NoticeEvent(msgspec.Struct, kw_only=True, tag_field="type", tag="notice"):
    """A notice about one of your accounts, such as a margin call, a forced liquidation or an expired position."""

    notice_id: str  # the same on every node
    account_id: str
    kind: str  # later releases may add kinds
    level: str  # info, warning or critical
    message: str
    message_zh: str
    instrument_id: str | None = None
    time_ns: int
    log_index: int
    replayed: bool = False  # it happened before you subscribed or reconnected


class BookSnapshot(msgspec.Struct, gc=False, tag_field="type", tag="orderbook"):
    """A snapshot of an order book to the subscribed depth. It replaces the previous state."""

    instrument_id: str
    seq: int
    bids: list[Level] = []
    asks: list[Level] = []
    log_index: int = 0
    last_price: Decimal | None = None
    checksum: int = 0


class BookDelta(msgspec.Struct, gc=False, tag_field="type", tag="orderbook_delta"):
    """The order book levels changed since the message numbered `prev_seq`. A volume of 0 removes a level."""

    instrument_id: str
    seq: int
    prev_seq: int
    bids: list[Level] = []
    asks: list[Level] = []
    log_index: int = 0
    last_price: Decimal | None = None
    checksum: int = 0
