"""The values that the backend returns and publishes: immutable snapshots in the state's integer units.

They hold no references to live objects. Each protocol renders them in its own format.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from api.access.identity.permissions import Allow, Permission
from api.access.identity.principal import Principal, require
from api.access.identity.tokens import Claims
from api.operations.responses.objects import Level, OrderView
from node.exchange.commands import InstrumentTerms
from node.exchange.events import AccountSettled, ExpiryClosed, TradeExecuted
from node.exchange.funds.cash_flows import Flow
from node.exchange.queries import AccountFigures, Lots, PositionFigures, figures_at
from node.views.tape import Fill
from qaexchange.bodies.accounts import Account
from qaexchange.bodies.announcements import Announcement
from qaexchange.bodies.events import AlertEvent, ConditionalEvent, LiquidationEvent, LoginEvent, WatchedOrder
from qaexchange.bodies.orders import Order
from qaexchange.bodies.positions import Position


class Caller(msgspec.Struct, frozen=True, gc=False):
    """The user behind a verified token or API key. Changing the user's role revokes the token, so these details never
    go stale.
    """

    user_id: str
    roles: int
    permissions: frozenset[Permission]  # for an API key, the subset of the user's permissions that it grants
    claims: Claims
    address: str = ""  # the client's address, for the audit trail

    @property
    def expires_s(self) -> int:
        return self.claims.expires_s

    @property
    def key_id(self) -> str:
        """The id of the API key, or "" for a login token."""
        return self.claims.grant.key_id

    def may(self, permission: Permission) -> bool:
        return permission in self.permissions

    def require(self, allow: Allow) -> None:
        """Check that the caller has one of the permissions in `allow`. Otherwise raise Forbidden, naming the missing
        permission.
        """
        require(self.permissions, allow, by_key=bool(self.key_id))


def caller_of(principal: Principal, address: str = "") -> Caller:
    return Caller(principal.user_id, principal.user.roles, principal.permissions, principal.claims, address)


class Contract(msgspec.Struct, frozen=True, gc=False):
    """An instrument's identity and contract terms, with the values derived from them."""

    instrument_id: str
    exchange: str
    code: str
    tick_value: int  # value of one tick on one lot, in money units
    terms: InstrumentTerms  # the latest terms


class MarketSnapshot(Contract, frozen=True, gc=False):
    """A snapshot of an instrument's market. Prices are in ticks, and 0 means no price."""

    version: int  # number of applied entries that have touched the book
    edition: int  # version of the terms
    status: int  # types.InstrumentStatus
    log_index: int
    time_ns: int
    last_ticks: int
    pre_close_ticks: int
    pre_settlement_ticks: int
    lower_limit_ticks: int
    upper_limit_ticks: int
    pre_open_interest: int
    settlement_ticks: int
    open_interest: int
    day_open_ticks: int
    day_high_ticks: int
    day_low_ticks: int
    day_volume: int
    day_turnover_ticks: int
    bids: Sequence[Level]  # best first, to the requested depth
    asks: Sequence[Level]

    @property
    def day_turnover_units(self) -> int:
        return self.day_turnover_ticks * self.tick_value


def daily_statistics(market: MarketSnapshot) -> tuple[int, ...]:
    """Return an instrument's daily statistics. A feed compares them with those that it last sent."""
    return (
        market.last_ticks, market.day_open_ticks, market.day_high_ticks, market.day_low_ticks, market.day_volume,
        market.day_turnover_ticks, market.open_interest, market.settlement_ticks, market.pre_close_ticks,
        market.pre_settlement_ticks, market.pre_open_interest,
    )  # fmt: skip


class Details(msgspec.Struct, frozen=True, gc=False):
    """Trading costs and hours of an instrument. Amounts are money units per lot at the last settlement price."""

    trading_day: int  # 0 if no day is open
    ended: bool  # delisted or expired
    margin: int  # for a long position
    open_fee: int
    expires_ns: int | None  # end of the last trading day, or None if it never expires
    opening_ns: int  # start of trading on the open day; 0 if it trades around the clock
    day: list[tuple[int, int]] | None  # continuous trading, in seconds from midnight; None: around the clock
    night: list[tuple[int, int]]
    simulated: bool = False  # its prices come from the market generator


class Catalogue(msgspec.Struct, frozen=True, gc=False):
    """The ids of all instruments, in listing order. `edition` is a version that changes whenever any instrument
    changes.
    """

    edition: tuple[int, ...]
    instrument_ids: list[str]


class Product(msgspec.Struct, frozen=True, gc=False):
    """The contracts of one product, by instrument id and in listing order."""

    trading_day: int
    contracts: list[str]  # including those that have ended
    listed: list[str]
    rolls: list[tuple[int, str]]  # (trading day, the main contract after it), oldest first; the first day is 0
    own_history_day: int = 0  # the first trading day on which a contract traded here; DAY_MAX if none has
    past_month: str = ""  # supplies the generated past of the index and the main series
    early_months: list[str] = []  # have imported bars for the part of `own_history_day` before their first trade


class BookUpdate(msgspec.Struct, frozen=True, gc=False):
    """The change that one log entry made to one order book."""

    contract: Contract
    version: int  # see `MarketSnapshot`
    log_index: int
    time_ns: int
    trades: Sequence[TradeExecuted]  # in execution order
    recorded: bool  # history stores the book as of this entry
    picture: MarketSnapshot | None  # after the entry; None if no listener wants levels
    busted: bool = False  # the entry busted one of its trades, or removed imported history
    played: bool = False  # the entry played a snapshot of a recording


class Announced(msgspec.Struct, frozen=True, gc=False):
    """An announcement was published or withdrawn."""

    announcement: Announcement
    log_index: int


class Changed(msgspec.Struct, frozen=True):
    """The objects, such as orders or risk alerts, that one log entry changed on a subscribed channel. Each is in its
    state after that entry.
    """

    things: Sequence[ConditionalEvent | WatchedOrder | AlertEvent | LiquidationEvent | LoginEvent]


# Private events


class TradeSide(msgspec.Struct, frozen=True, gc=False, tag=1):
    """A trade from the buyer's or the seller's point of view."""

    trade: TradeExecuted
    direction: int
    contract: Contract
    time_ns: int
    log_index: int


class OrderChange(msgspec.Struct, frozen=True, gc=False, tag=2):
    view: OrderView
    log_index: int


class PositionChange(msgspec.Struct, frozen=True, gc=False):
    contract: Contract
    last_ticks: int
    long: Lots
    short: Lots

    def figures(self) -> PositionFigures:
        contract = self.contract
        return figures_at(contract.instrument_id, contract.tick_value, self.last_ticks, self.long, self.short)


class AccountChange(msgspec.Struct, frozen=True, gc=False, tag=3):
    account_id: str
    user_id: str
    account_name: str
    account_type: int
    created_ns: int
    figures: AccountFigures
    positions: Sequence[PositionChange]  # those that the entry traded, expired or settled
    log_index: int


PrivateEvent = TradeSide | OrderChange | AccountChange


class PrivateEvents(msgspec.Struct, frozen=True, gc=False):
    """Consecutive events from one user's event stream. `first` is the sequence number of the first one."""

    first: int
    events: Sequence[PrivateEvent]


class Holdings(msgspec.Struct, frozen=True):
    """A snapshot of a user's accounts and positions. `orders` has the user's newest open orders, and `orders_total`
    counts all open orders.
    """

    log_index: int
    event_seq: int  # the user's newest private event
    accounts: list[Account]
    orders: list[Order]
    orders_total: int
    positions: list[Position]


# Values for clients that mirror an account


class LoginResult(msgspec.Struct, frozen=True, gc=False):
    """The result of a successful login: the user, the selected trading account and the available banks."""

    caller: Caller
    account_id: str
    banks: list[tuple[str, str]]  # id and name of each bank available for transfers
    aliases: tuple[str, ...] = ()  # what else a request may call the account


class Holding(PositionChange, frozen=True, gc=False):
    """A position, with the margin actually charged for it.

    Some products charge margin only on the larger of the long and short sides.
    """

    margin_long: int
    margin_short: int


class OwnOrder(msgspec.Struct, frozen=True, gc=False):
    view: OrderView
    frozen_margin: int


class OwnFill(msgspec.Struct, frozen=True, gc=False):
    """A fill, with the client order ids of its buy and sell orders. The counterparty's id is empty, except in a
    self-trade.
    """

    fill: Fill
    contract: Contract
    buy_order: str
    sell_order: str


class Portfolio(msgspec.Struct, frozen=True):
    """A snapshot of an account's funds, positions, orders and fills. An order id maps to None in `orders` if that order
    has finished and its details are no longer kept.
    """

    event_seq: int  # the newest private event
    time_ns: int  # log time
    trading_day: int  # 0 if no day is open
    orders: dict[int, OwnOrder | None]
    # Ids of the live orders; any other order has finished. If None, `orders` includes every order that finished.
    alive: list[int] | None
    fills: list[OwnFill]  # oldest first, like the other lists
    flows: list[Flow]
    holdings: list[Holding]
    figures: AccountFigures
    busted: list[OwnFill] = []  # fills of earlier snapshots that were busted since the previous one
    busts: tuple[int, int] = (0, 0)  # the last trading day with a bust on the exchange, and its number of busts
    log_index: int = 0
    # Before this time, memory may lack some of the requested fills, or their orders. It is 0 if nothing is lacking.
    fills_whole_from_ns: int = 0


class FillPage(msgspec.Struct, frozen=True):
    """Some of an account's fills from the history, newest first."""

    fills: list[OwnFill]
    next_before: tuple[int, int] | None  # None on the last page
    has_gaps: bool


class Ended(msgspec.Struct, frozen=True):
    """An account's finished orders, oldest first, and its former positions, which are empty."""

    orders: dict[int, OwnOrder]
    holdings: list[Holding]


class OrderLookup(msgspec.Struct, frozen=True, gc=False):
    """The result of looking up an order id."""

    time_ns: int  # current log time
    used: bool  # the client has already used this id
    order_id: int  # the exchange's id, or 0 if no order was accepted
    alive: bool
    detail: str  # the reason for a rejection


class Statement(msgspec.Struct, frozen=True, gc=False):
    """An account's statement for one settled day."""

    account_name: str
    settled: AccountSettled
    expiries: tuple[tuple[ExpiryClosed, Contract], ...] = ()
