"""Each user's private event stream: trades, order states and account changes, numbered without gaps.

Sequence numbers are derived from the log, so they are the same on every node and a client can resume after a failover.
An applied entry produces a user's events in this order:

1. One `TradeSide` for each of the user's sides of a trade, in execution order.
2. One `OrderChange` for each order touched, in order of first touch, with its state after the whole entry.
3. One `AccountChange` for each account that the entry's events name, in order of first touch.
4. From rules level 13, one for each other account that the ledger has changed (`LedgerChanges`), by account id.

A new margin rate can change thousands of accounts at once. Writing to all their sockets inside `apply` would delay the
leader's heartbeats, so most of those updates wait for `send_postponed`, or until their stream is used again.

The newest `EVENTS_KEPT_MAX` events across all users are kept for clients that resume, and are encoded only when read. A
few events per user are spared from eviction, so that one busy user cannot push out everyone else's. During log replay,
older events are only counted (`count_before`), which saves a third of the startup work.

Order and account events are kept as `SavedOrders` and `SavedAccount`, and are built only when a client reads them. A
stream without listeners, as on every follower, therefore costs little more than counting, and can still be resumed
after a failover. This module is compiled (`node.host.native`).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from itertools import islice
from typing import Any, Final, Protocol

from mypy_extensions import mypyc_attr

from api.base.frame_encoding import Update
from api.socket_backend.contracts import Contracts
from api.socket_backend.publishing.private_update import PrivateUpdate
from api.socket_backend.publishing.saved_accounts import SavedAccount, SavedPosition
from api.socket_backend.publishing.saved_orders import ORDERS_MAX, OrderSaver, SavedOrders, plain_events
from api.socket_backend.values import PrivateEvent, PrivateEvents, TradeSide
from node.exchange.codes import OPEN
from node.exchange.events import (
    AccountBound,
    AccountClosed,
    AccountFrozen,
    AccountOpened,
    AccountSettled,
    FillReversed,
    FundsMoved,
    OrderAccepted,
    OrderCancelled,
    OrderModified,
    PositionExpired,
    PositionSettled,
    StatementCorrected,
    TradeExecuted,
)
from node.exchange.execution.orders import Order
from node.exchange.funds.ledger import Account
from node.exchange.levels.rules import THIRTEEN
from node.exchange.machine import Machine
from node.exchange.queries import Lots, account_values, lot_values

# Events other than orders and trades that change an account's balances or status.
ACCOUNT_EVENTS: Final = frozenset(
    (AccountOpened, AccountClosed, AccountBound, AccountFrozen, FundsMoved, AccountSettled, PositionExpired)
)
NO_LOTS: Final = Lots(0, 0, 0, 0, 0, 0, 0, 0, 0)
EVENTS_KEPT_MAX: Final = 131_072  # across all users; the oldest are evicted first
# A user's events are protected from eviction up to 1/256 of the buffer; all users together, up to half.
SPARED_PARTS: Final = 256
ALL_CHANGES_LEVEL: Final[int] = THIRTEEN.level
SENT_AT_ONCE_MAX: Final = 64  # users whose accounts changed without an event

_ACCEPTED: Final[Any] = OrderAccepted
_CANCELLED: Final[Any] = OrderCancelled
_MODIFIED: Final[Any] = OrderModified
_TRADED: Final[Any] = TradeExecuted
_trade_side: Final[Any] = TradeSide


class Listener(Protocol):
    """A socket that receives a user's private events."""

    def private(self, update: Update[PrivateEvents]) -> None:
        """Receive the user's next private events: trades, order updates and account updates."""
        ...


class NewEvents:
    """Collects the private events that the log entry at `index` adds to one user's stream."""

    def __init__(self, stream: UserStream, index: int) -> None:
        self.stream = stream
        self.events: list[Any] = []
        self.orders: list[Order] = []  # touched, and not in `events` yet
        self.may_wait = False  # no event of the entry names one of the user's accounts
        self._index = index

    def save_orders(self) -> None:
        """Move the touched orders to `events`, in their current state."""
        orders = self.orders
        for first in range(0, len(orders), ORDERS_MAX):
            saver = OrderSaver()
            for index in range(first, min(first + ORDERS_MAX, len(orders))):
                saver.add_order(orders[index])
            self.events += [saver.saved(self.stream.seq + len(self.events) + 1, self._index)] * saver.count
        orders.clear()


class TouchedAccount:
    """An account that the current log entry has changed. `new` collects its owner's private events."""

    def __init__(self, account: Account, new: NewEvents, held: dict[str, None]) -> None:
        self.account = account
        self.new = new
        self.held = held  # instruments whose position changed


class UserStream:
    """One user's stream of trade, order and account events. `seq` is the sequence number of the newest, and `kept`
    holds the most recent ones without gaps.
    """

    __slots__ = ("kept", "listeners", "postponed", "seq", "spared")

    def __init__(self, seq: int = 0) -> None:
        self.seq = seq
        self.kept: deque[PrivateEvent | SavedOrders | SavedAccount] = deque()
        self.listeners: list[Listener] = []
        self.spared = 0  # how many of `kept` are protected from eviction
        self.postponed: list[PrivateUpdate] | None = None  # the newest events, if the listeners do not have them yet

    def send(self, update: PrivateUpdate) -> None:
        for listener in tuple(self.listeners):
            listener.private(update)

    def send_postponed(self) -> None:
        updates = self.postponed
        if updates is not None:
            self.postponed = None
            for update in updates:
                self.send(update)

    def since(self, seq: int, count: int) -> list[PrivateEvent] | None:
        """Return up to `count` of the user's events after sequence number `seq`, or None if `seq` is too old or in the
        future.
        """
        missing = self.seq - seq
        if not 0 <= missing <= len(self.kept):
            return None
        first = len(self.kept) - missing
        return plain_events(seq + 1, islice(self.kept, first, first + count))


@mypyc_attr(acyclic=True)
class EventRun:
    """The number of a user's private events from one log entry that are still kept for reconnecting clients."""

    def __init__(self, stream: UserStream, count: int) -> None:
        self.stream = stream
        self.count = count


class PrivateStreams:
    """The private event streams of all users, updated from every applied log entry."""

    def __init__(self, machine: Machine, kept_max: int = EVENTS_KEPT_MAX) -> None:
        self._machine = machine
        self._contracts = Contracts(machine)
        self._accounts: dict[str, TouchedAccount] = {}  # this and the next five belong to the current entry
        self._entry_contracts: dict[str, object] = {}
        self._held: dict[str, dict[str, None]] = {}
        self._seen: dict[object, None] = {}  # ids of the older orders that have been traded or modified
        self._first_order = 0  # the lowest id of an order accepted so far, or 0
        self._new: dict[UserStream, NewEvents] = {}
        self._index = 0
        self._streams: dict[str, UserStream] = {}
        self.start_seq = 0  # of a stream without events; above 0 in a restored exchange
        self._ages: deque[EventRun] = deque()  # the unprotected events in the buffer, oldest first
        # The stream of each protected event; these events are older than those in `_ages`.
        self._spared: deque[UserStream] = deque()
        self._kept = 0  # number of buffered events, protected or not
        self._kept_max = kept_max
        self._share = kept_max // SPARED_PARTS
        self._count_before = 0  # below this log index, events are counted but not built
        self.waiting: list[UserStream] = []  # the streams with postponed events

    def of(self, user_id: str) -> UserStream:
        """Return a user's stream of trade, order and account events.

        During log replay at startup, events are only counted (`count_before`). After this call they are also stored.
        """
        self._count_before = 0
        stream = self._stream(user_id)
        stream.send_postponed()  # a client that starts from `seq` must not get them again
        return stream

    def take_waiting(self) -> list[UserStream]:
        """Return the streams with newly postponed events. The caller must call their `send_postponed` soon."""
        waiting, self.waiting = self.waiting, []
        return waiting

    def listen(self, listener: Listener, user_id: str) -> None:
        listeners = self.of(user_id).listeners
        if listener not in listeners:
            listeners.append(listener)

    def leave(self, listener: Listener, user_id: str) -> None:
        listeners = self.of(user_id).listeners
        if listener in listeners:
            listeners.remove(listener)

    def count_before(self, index: int) -> None:
        """Speed up log replay at startup: for log entries before `index`, count users' events without building them.

        Counting ends early if a client reads an event stream. The events stored so far are dropped, so that the stored
        events never have a gap.
        """
        self._count_before = index
        self._kept = 0
        self._ages.clear()
        self._spared.clear()
        for stream in self._streams.values():
            stream.kept.clear()
            stream.spared = 0

    def numbers(self) -> dict[str, int]:
        """Return the sequence number of the newest event in each user's event stream."""
        return {user_id: stream.seq for user_id, stream in self._streams.items() if stream.seq > self.start_seq}

    def restore(self, numbers: Mapping[str, int]) -> None:
        """Restore the sequence numbers of users' event streams from a snapshot. The events themselves are not restored,
        so a client that resumes its stream gets a reset.
        """
        for user_id, seq in numbers.items():
            self._stream(user_id).seq = seq

    def skip(self, count: int) -> None:
        """Skip sequence numbers in every stream, also in those of future users. Take a snapshot next, because the kept
        events no longer fit their numbers.
        """
        self.start_seq += count
        for stream in self._streams.values():
            stream.seq += count

    def observe(self, index: int, time_ns: int, events: list[Any]) -> None:
        """Add the trades, order changes and account changes of a just-applied log entry to the users' event streams,
        and notify the listeners.
        """
        self._accounts, self._entry_contracts, self._held, self._seen, self._new = {}, {}, {}, {}, {}
        self._index, self._first_order = index, 0
        builds = index >= self._count_before
        boxed_index: object = index  # boxed once, so that all events of the entry share the same int objects
        boxed_ns: object = time_ns
        orders: dict[Any, Order] = self._machine.orders
        touched: TouchedAccount | None = None
        for event in events:
            kind: Any = type(event)
            if kind is _ACCEPTED or kind is _CANCELLED or kind is _MODIFIED:
                number = event.order_id
                order = orders.get(number)
                if order is None:  # the same entry evicted it (only below rules level 4)
                    self._touch(event.account_id)
                    continue
                if touched is None or touched.account is not order.account:
                    touched = self._touch(order.account.account_id)
                if order.offset != OPEN:  # it freezes or frees lots
                    touched.held[order.instrument.instrument_id] = None
                if kind is _ACCEPTED:
                    if not 0 < self._first_order < order.order_id:
                        self._first_order = order.order_id
                    touched.new.orders.append(order)
                elif self._is_untouched(order, number):
                    touched.new.orders.append(order)
                    if kind is _MODIFIED:  # no event follows a cancellation
                        self._seen[number] = None
            elif kind is _TRADED:
                self._trade(event, 1, event.buy_order_id, event.buy_account_id, boxed_index, boxed_ns)
                self._trade(event, -1, event.sell_order_id, event.sell_account_id, boxed_index, boxed_ns)
            else:
                self._other(event)
        self._add_ledger_changes()
        for changed in self._accounts.values():
            changed.new.save_orders()
            changed.new.events.append(self._saved_account(changed) if builds else None)
        for stream, new in self._new.items():
            if builds:
                self._publish(stream, new.events, new.may_wait)
            else:
                stream.seq += len(new.events)

    def _add_ledger_changes(self) -> None:
        """Add the accounts and positions that have changed although no event names them."""
        machine = self._machine
        changes = machine.sums.changes
        if machine.rules.level >= ALL_CHANGES_LEVEL:
            unnamed = [one.account_id for one in changes.accounts if one.account_id not in self._accounts]
            if unnamed:
                self._touch_unnamed(unnamed)
        for position, account in changes.positions.items():
            touched = self._accounts.get(account.account_id)
            if touched is not None:
                touched.held[position.instrument.instrument_id] = None

    def _touch_unnamed(self, account_ids: list[str]) -> None:
        named_users = len(self._new)
        for account_id in sorted(account_ids):
            if account_id in self._machine.accounts:  # the entry may have evicted a closed account
                self._touch(account_id)
        for new in list(self._new.values())[named_users + SENT_AT_ONCE_MAX :]:
            new.may_wait = True

    def _is_untouched(self, order: Order, number: object) -> bool:
        """Return True if no earlier event of the current entry concerned the order, whose id is `number`."""
        return not 0 < self._first_order <= order.order_id and number not in self._seen

    def _touch(self, account_id: str) -> TouchedAccount:
        touched = self._accounts.get(account_id)
        if touched is None:
            account = self._machine.accounts[account_id]
            stream = self._stream(account.user.user_id)
            new = self._new.get(stream)
            if new is None:
                new = self._new[stream] = NewEvents(stream, self._index)
            touched = self._accounts[account_id] = TouchedAccount(account, new, self._held.setdefault(account_id, {}))
        return touched

    def _trade(self, trade: Any, direction: int, number: Any, account_id: str, index: object, time_ns: object) -> None:
        """Add a trade to the event stream of its buyer or seller. Skip the account that owns the orders of a simulated
        or replayed market, which has no stream.
        """
        if number:
            instrument_id: str = trade.instrument_id
            touched = self._touch(account_id)
            orders: dict[Any, Order] = self._machine.orders
            order = orders.get(number)
            if order is not None and self._is_untouched(order, number):
                touched.new.orders.append(order)
                self._seen[number] = None
            touched.held[instrument_id] = None
            touched.new.events.append(_trade_side(trade, direction, self._contract(instrument_id), time_ns, index))

    def _contract(self, instrument_id: str) -> object:
        contract = self._entry_contracts.get(instrument_id)
        if contract is None:
            contract = self._entry_contracts[instrument_id] = self._contracts.of(instrument_id)
        return contract

    def _other(self, event: Any) -> None:
        kind: Any = type(event)
        if kind is PositionExpired or kind is FillReversed or kind is StatementCorrected:
            self._touch(event.account_id).held[event.instrument_id] = None
        elif kind is PositionSettled:  # the account's own event follows
            self._held.setdefault(event.account_id, {})[event.instrument_id] = None
        elif kind in ACCOUNT_EVENTS:
            touched = self._touch(event.account_id)
            if kind is AccountBound:  # the new owner knows none of its positions
                for instrument_id in touched.account.positions:
                    touched.held[instrument_id] = None

    def _saved_account(self, touched: TouchedAccount) -> SavedAccount:
        account = touched.account
        positions = [self._saved_position(account, name) for name in touched.held] if touched.held else None
        return SavedAccount(
            account.account_id, account.user.user_id, account.account_name, account.account_type, account.created_ns,
            account_values(account), positions, self._index,
        )  # fmt: skip

    def _saved_position(self, account: Account, instrument_id: str) -> SavedPosition:
        contract = self._contract(instrument_id)
        last_ticks = self._machine.instruments[instrument_id].last_ticks
        position = account.positions.get(instrument_id)
        if position is None:  # removed by its final settlement
            return SavedPosition(contract, last_ticks, NO_LOTS, NO_LOTS)
        return SavedPosition(contract, last_ticks, lot_values(position.long), lot_values(position.short))

    def _stream(self, user_id: str) -> UserStream:
        stream = self._streams.get(user_id)
        if stream is None:
            stream = self._streams[user_id] = UserStream(self.start_seq)
        return stream

    def _publish(self, stream: UserStream, events: list[Any], may_wait: bool) -> None:
        first = stream.seq + 1
        stream.seq += len(events)
        stream.kept.extend(events)
        self._ages.append(EventRun(stream, len(events)))
        self._kept += len(events)
        while self._kept > self._kept_max:
            self._evict(self._ages[0], self._kept - self._kept_max)
        if stream.listeners:
            update = PrivateUpdate(first, events)
            if may_wait:
                self._postpone(stream, update)
            else:
                stream.send_postponed()
                stream.send(update)

    def _postpone(self, stream: UserStream, update: PrivateUpdate) -> None:
        if stream.postponed is None:
            stream.postponed = [update]
            self.waiting.append(stream)
        else:
            stream.postponed.append(update)

    def _evict(self, run: EventRun, most: int) -> None:
        """Evict up to `most` of the oldest events from the buffer that is kept for reconnecting clients.

        If their user's quota of protected events is not used up, protect one of them from eviction instead.
        """
        stream = run.stream
        if stream.spared < self._share:
            run.count -= 1
            self._kept -= self._spare(stream)
        else:
            count, evict = min(most, run.count), stream.kept.popleft
            run.count -= count
            self._kept -= count
            for _ in range(count):
                evict()
        if not run.count:
            self._ages.popleft()

    def _spare(self, stream: UserStream) -> int:
        """Protect a user's event from eviction, so that busier users cannot push it out of the buffer.

        If too many events are now protected, evict the oldest of them. Return the number evicted (0 or 1).
        """
        spared = self._spared
        spared.append(stream)
        stream.spared += 1
        if 2 * len(spared) <= self._kept_max:
            return 0
        oldest = spared.popleft()
        oldest.spared -= 1
        oldest.kept.popleft()
        return 1
