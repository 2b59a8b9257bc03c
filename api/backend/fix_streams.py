"""The sequence numbers and reports of FIX sessions. Every node derives them from the log, so they survive a failover.

A client that reconnects names the first sequence number that it lacks. The new leader must then know which report had
which number, although heartbeats and market data take numbers too and are not logged. Three rules achieve that:

1. A report waits without a number until an `AdvanceFixSession` command is applied. That command gives the next unused
   number, and numbers all reports up to the end of its log entry. The leader puts one in front of each batch of orders,
   so their reports need no further commit.
2. While no such command is in flight, the leader may use the next `UNLOGGED_MAX` numbers without logging anything.
3. A session that was not closed through the log continues after those numbers. The client sees a gap and asks for it.
   It gets the reports in that range, and gap fills for the rest.

Reports that arise while the client is away simply wait for its next Logon. All of this is part of a snapshot.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from enum import IntEnum
from itertools import chain
from operator import itemgetter
from typing import Any, Final, Protocol

import msgspec
from msgspec.structs import replace

from api.backend import fix_reports
from api.backend.fix_reports import Execution, OrderTerms, Overflow, Reply, Report
from node.exchange.codec import decode_command
from node.exchange.commands import AdvanceFixSession, OpenFixSession, PlaceOrder
from node.exchange.events import (
    Event,
    ExpiryClosed,
    FillReversed,
    FixSessionAdvanced,
    FixSessionOpened,
    OrderAccepted,
    OrderCancelled,
    OrderModified,
    TradeExecuted,
)
from node.exchange.machine import Machine
from node.exchange.orders import Order
from node.exchange.types import EXPIRY_REASONS, Offset, OrderSource, OrderState, TimeCondition

UNLOGGED_MAX: Final = 10_000  # sequence numbers that the leader may use after the last logged one
REPORTS_KEPT_MAX: Final = 200_000  # across all sessions; the sessions with the most lose their oldest
SESSIONS_MAX: Final = 10_000
USER_SESSIONS_MAX: Final = 20
CROWDED_USER_SESSIONS_MAX: Final = 2  # once half of all sessions are taken
IDLE_DAYS: Final = 7  # an unused session is then deleted
HOUR_NS: Final = 3_600 * 10**9
BLOCK_ROWS: Final = 1_000  # per block of a snapshot
ACCEPTED, PARTIALLY_FILLED, FILLED, CANCELLED, EXPIRED = map(int, OrderState)
GTD: Final = int(TimeCondition.GTD)
CLIENT: Final = int(OrderSource.CLIENT)
LIQUIDATION: Final = int(OrderSource.LIQUIDATION)


class Scope(IntEnum):
    """Which orders a FIX session receives execution reports for: its own, its user's, or all."""

    OWN = 0  # those that it placed, and what the exchange does to its user's positions
    USER = 1  # a drop copy of all its user's orders
    EXCHANGE = 2  # a drop copy of all orders


class StreamListener(Protocol):
    """A FIX connection, which is notified when its session has new execution reports."""

    def reports_waiting(self) -> None:
        """Handle new execution reports that still need a FIX sequence number before they can be sent."""
        ...


class Stream(msgspec.Struct, array_like=True, eq=False, tag=4):
    """The replicated state of one FIX session: its sequence numbers and stored execution reports. Only `FixStreams`
    changes it.
    """

    user_id: str
    name: str
    scope: int
    began_ns: int = 0  # when the sequence numbers were last 1
    used_ns: int = 0
    is_open: bool = False  # a leader may have used numbers from `next_out` on
    next_in: int = 1  # every earlier message of the client has had its effect
    next_out: int = 1
    evicted_to: int = 0  # the highest sequence number of an evicted report
    evicted_waiting: int = 0  # reports evicted before they had a number
    claims: dict[str, None] = {}  # `claim_of` each command after the last `AdvanceFixSession`
    numbers: list[int] = []  # the sequence number of each report in `numbered`, ascending
    numbered: list[Report] = []
    waiting: list[Report] = []
    live: dict[str, int] = {}  # the order id of each live order's newest ClOrdID


class LiveOrder(msgspec.Struct, array_like=True, gc=False, tag=5):
    """A copy of an open order, updated after each event to build its FIX execution reports.

    The exchange's own copy cannot be used, because it already reflects the whole log entry.
    """

    terms: OrderTerms
    user_id: str
    tick_units: int
    owner: str = ""  # the name of the session that placed or last replaced it
    filled: int = 0
    cost_units: int = 0


class ReportRows(msgspec.Struct, array_like=True, tag=6):
    """A block of one FIX session's execution reports, stored after that session in a snapshot.

    `numbers` holds their sequence numbers, and is empty if they have none yet.
    """

    numbers: list[int]
    reports: list[Report]


_NONE: Final[dict[str, Stream]] = {}
_first: Final = itemgetter(0)
_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(list[Stream | LiveOrder | ReportRows]).decode


def claim_of(command: Any) -> str:
    """Return the key "account/ClOrdID" of an order command, which links it to the FIX session that sent it."""
    name = command.client_order_id if isinstance(command, PlaceOrder) else command.request_id
    return f"{command.account_id}/{name}"


def terms_of(order: Order, client_order_id: str) -> OrderTerms:
    """Return the fields of an order that its FIX execution reports share, such as price and quantity."""
    instrument = order.instrument
    return OrderTerms(
        order.order_id,
        client_order_id,
        order.account.account_id,
        instrument.instrument_id,
        order.direction,
        order.offset,
        order.volume,
        0 if order.price_type and not order.alive else order.price_ticks * instrument.terms.tick_units,
        order.price_type,
        order.time_condition,
        order.volume_condition,
        order.gtd_day,
        order.source,
    )


class FixStreams:
    """The sequence numbers and execution reports of all FIX sessions, updated from every applied log entry."""

    def __init__(self, machine: Machine, kept_max: int = REPORTS_KEPT_MAX) -> None:
        self._machine = machine
        self._kept_max = kept_max
        self._by_user: dict[str, dict[str, Stream]] = {}
        self._copies: dict[str, list[Stream]] = {}  # drop copies by user, and under "" those of the whole exchange
        self._orders: dict[int, LiveOrder] = {}
        self._restoring: Stream | None = None
        self._hour = 0  # of the last check for idle sessions
        self.count = 0  # sessions
        self.kept = 0  # reports
        self.counts: Counter[str] = Counter()  # this node's messages by kind, for the metrics
        self.listeners: dict[Stream, StreamListener] = {}
        # The entry being processed:
        self._index = self._time_ns = self._position = 0
        self._results: Sequence[Sequence[Event]] = ()
        self._trades: dict[int, list[Any]] | None = None  # its trades and modifications by order, built on demand
        self._touched: dict[Stream, None] = {}
        self._numbering: dict[Stream, None] = {}

    # Reading

    def of_user(self, user_id: str) -> dict[str, Stream]:
        """Return a user's FIX sessions by name."""
        return self._by_user.get(user_id) or {}

    def quota(self) -> int:
        """Return how many FIX sessions a user may have. The quota shrinks as the exchange approaches its total limit on
        sessions.
        """
        if self.count >= SESSIONS_MAX:
            return 0
        return USER_SESSIONS_MAX if 2 * self.count < SESSIONS_MAX else CROWDED_USER_SESSIONS_MAX

    def client_order_id(self, order: Order) -> str:
        """Return an order's FIX ClOrdID: the newest one while the order is open, or the original one once it has
        finished.
        """
        live = self._orders.get(order.order_id)
        return order.client_order_id if live is None else live.terms.client_order_id

    def _all(self) -> Iterator[Stream]:
        return (stream for streams in self._by_user.values() for stream in streams.values())

    # Snapshots

    def blocks(self) -> Iterator[bytes]:
        """Serialize all FIX sessions for a snapshot, in blocks of limited size."""
        for stream in self._all():
            yield _encode([replace(stream, numbers=[], numbered=[], waiting=[], live={})])
            for numbers, reports in ((stream.numbers, stream.numbered), ([], stream.waiting)):
                for first in range(0, len(reports), BLOCK_ROWS):
                    part = slice(first, first + BLOCK_ROWS)
                    yield _encode([ReportRows(numbers[part], reports[part])])
        orders = list(self._orders.values())
        for first in range(0, len(orders), BLOCK_ROWS):
            yield _encode(orders[first : first + BLOCK_ROWS])

    def restore(self, block: bytes) -> None:
        """Load the next snapshot block of FIX sessions, as written by `blocks`. Raises msgspec.MsgspecError."""
        for row in _decode(block):
            if isinstance(row, Stream):
                self._add(row)
                self._restoring = row
            elif isinstance(row, LiveOrder):
                self._orders[row.terms.order_id] = row
                if (owner := self.of_user(row.user_id).get(row.owner)) is not None:
                    owner.live[row.terms.client_order_id] = row.terms.order_id
            elif (stream := self._restoring) is not None:
                stream.numbers += row.numbers
                (stream.numbered if row.numbers else stream.waiting).extend(row.reports)
                self.kept += len(row.reports)

    # The log

    def observe(self, index: int, time_ns: int, commands: Sequence[bytes], results: Sequence[Sequence[Event]]) -> None:
        """Update the FIX sessions and create their execution reports for a log entry that was just applied."""
        if not self.count and FixSessionOpened not in map(type, map(_first, results)):
            return
        if (hour := self._machine.real_ns // HOUR_NS) != self._hour:
            self._hour = hour
            self._expire(hour * HOUR_NS)
        self._index, self._time_ns, self._position = index, time_ns, 0
        self._results, self._trades = results, None
        opened: list[Any] = []
        for raw, events in zip(commands, results, strict=True):
            kind = type(events[0])
            if kind is FixSessionAdvanced:
                self._advance(decode_command(raw))  # type: ignore[arg-type]
            elif kind is FixSessionOpened:
                opened.append(decode_command(raw))
            else:
                self._report(raw, events)
        self._results = ()
        for stream in self._numbering:
            self._number(stream)
        self._numbering.clear()
        for command in opened:  # last, so that a new session starts at an entry boundary
            self._open(command)
        if self.kept > self._kept_max:
            self._evict()
        touched, self._touched = self._touched, {}
        for stream in touched:
            if stream.waiting and (listener := self.listeners.get(stream)) is not None:
                listener.reports_waiting()

    def _expire(self, time_ns: int) -> None:
        """Delete the FIX sessions that have not been used for `IDLE_DAYS`."""
        for stream in [one for one in self._all() if one.used_ns < time_ns - IDLE_DAYS * 24 * HOUR_NS]:
            self._remove(stream)

    # Sessions

    def _open(self, command: OpenFixSession) -> None:
        if (replaced := self.of_user(command.user_id).get(command.replaces)) is not None:
            self._remove(replaced)
        stream = self.of_user(command.user_id).get(command.name)
        if stream is None:
            if len(self.of_user(command.user_id)) >= USER_SESSIONS_MAX or self.count >= SESSIONS_MAX:
                return
            self._add(stream := Stream(command.user_id, command.name, command.scope, self._machine.real_ns))
        elif command.reset:
            self.kept -= len(stream.numbered)
            stream.numbers, stream.numbered = [], []
            stream.next_in, stream.next_out, stream.evicted_to, stream.began_ns = 1, 1, 0, self._machine.real_ns
        elif stream.is_open:
            stream.next_out += UNLOGGED_MAX
        stream.is_open, stream.used_ns, stream.claims = True, self._machine.real_ns, {}

    def _add(self, stream: Stream) -> None:
        self._by_user.setdefault(stream.user_id, {})[stream.name] = stream
        self.count += 1
        if stream.scope:
            self._copies.setdefault(stream.user_id if stream.scope == Scope.USER else "", []).append(stream)

    def _remove(self, stream: Stream) -> None:
        streams = self._by_user[stream.user_id]
        del streams[stream.name]
        if not streams:
            del self._by_user[stream.user_id]
        self.count -= 1
        self.kept -= len(stream.numbered) + len(stream.waiting)
        stream.is_open = False
        if stream.scope:
            key = stream.user_id if stream.scope == Scope.USER else ""
            self._copies[key].remove(stream)
            if not self._copies[key]:
                del self._copies[key]
        if not self.count:  # entries are skipped from now on
            self._orders.clear()

    def _advance(self, command: AdvanceFixSession) -> None:
        stream = self.of_user(command.user_id).get(command.name)
        if stream is None:
            return
        if stream in self._numbering:
            del self._numbering[stream]
            self._number(stream)
        stream.next_out = max(stream.next_out, command.next_out) + command.skip
        stream.claims, stream.used_ns = dict.fromkeys(command.claims), self._machine.real_ns
        if stream.next_in == command.last_in:
            stream.next_in = command.next_in
            for message in command.replies:
                self._send((stream,), Reply(message, self._time_ns))
        if command.closes:
            stream.is_open = False
        else:
            self._numbering[stream] = None

    def _number(self, stream: Stream) -> None:
        waiting = stream.waiting
        if stream.evicted_waiting:
            waiting.insert(0, Overflow(stream.evicted_waiting, self._time_ns))
            stream.evicted_waiting = 0
            self.kept += 1
        first = stream.next_out
        stream.next_out += len(waiting)
        stream.numbers += range(first, stream.next_out)
        stream.numbered += waiting
        waiting.clear()

    def _evict(self) -> None:
        """Evict a tenth of the stored execution reports, taking them from the FIX sessions that hold the most."""
        sizes = sorted(len(stream.numbered) + len(stream.waiting) for stream in self._all())
        room, share = self._kept_max * 9 // 10, 0
        for place, size in enumerate(sizes):
            share = room // (len(sizes) - place)
            if size > share:
                break
            room -= size
        for stream in self._all():
            over = len(stream.numbered) + len(stream.waiting) - share
            if over <= 0:
                continue
            self.kept -= over
            if count := min(over, len(stream.numbered)):
                stream.evicted_to = stream.numbers[count - 1]
                del stream.numbers[:count], stream.numbered[:count]
            stream.evicted_waiting += over - count
            del stream.waiting[: over - count]

    # Reports

    def _report(self, raw: bytes, events: Sequence[Any]) -> None:
        """Create the FIX execution reports for the events of one command."""
        for event in events:
            self._position += 1
            kind = type(event)
            if kind is OrderAccepted:
                self._accepted(event)
            elif kind is TradeExecuted:
                self._filled(event, 1, event.buy_account_id, event.buy_order_id, event.buy_left, event.buy_fee_units)
                self._filled(
                    event, -1, event.sell_account_id, event.sell_order_id, event.sell_left, event.sell_fee_units
                )
            elif kind is OrderCancelled or kind is OrderModified:
                self._changed(event, raw if event is events[0] else b"")
            elif kind is FillReversed:
                self._busted(event)
            elif kind is ExpiryClosed:
                self._expired(event)

    def _send(self, streams: Iterable[Stream], report: Report) -> None:
        for stream in streams:
            stream.waiting.append(report)
            self._touched[stream] = None
            self.kept += 1

    def _copies_of(self, user_id: str) -> list[Stream]:
        copies = self._copies
        return [*copies.get(user_id, ()), *copies.get("", ())] if copies else []

    def _user_streams(self, user_id: str) -> list[Stream]:
        """Return the FIX sessions that get reports of a user's liquidations, expiries and busted trades."""
        return [stream for stream in self.of_user(user_id).values() if not stream.scope] + self._copies_of(user_id)

    def _followers(self, live: LiveOrder) -> list[Stream]:
        if live.terms.source == LIQUIDATION:
            return self._user_streams(live.user_id)
        streams = self._copies_of(live.user_id) if self._copies else []
        if (owner := self._by_user.get(live.user_id, _NONE).get(live.owner)) is not None:
            streams.append(owner)
        return streams

    def _owner_to_report(self, account_id: str) -> str:
        """Return the user id of an account's owner, or "" if no FIX session needs execution reports for that
        account.
        """
        account = self._machine.accounts.get(account_id)
        if account is None:
            return ""
        user_id = account.user.user_id
        return user_id if user_id in self._by_user or "" in self._copies else ""

    def _sending_stream(self, user_id: str, account_id: str, client_order_id: str) -> Stream | None:
        """Return the FIX session that sent the request with this ClOrdID, or None."""
        claim = f"{account_id}/{client_order_id}"
        for stream in self._by_user.get(user_id, _NONE).values():
            if claim in stream.claims:
                return stream
        return None

    def _accepted(self, event: OrderAccepted) -> None:
        user_id = self._owner_to_report(event.account_id)
        if not user_id:
            return
        owner = (
            self._sending_stream(user_id, event.account_id, event.client_order_id) if event.source == CLIENT else None
        )
        if owner is None and event.source != LIQUIDATION and not self._copies_of(user_id):
            return
        tick_units = self._machine.instruments[event.instrument_id].terms.tick_units
        terms = OrderTerms(
            event.order_id,
            event.client_order_id,
            event.account_id,
            event.instrument_id,
            event.direction,
            event.offset,
            event.volume,
            event.price_ticks * tick_units,
            event.price_type,
            event.time_condition,
            event.volume_condition,
            self._machine.orders[event.order_id].gtd_day if event.time_condition == GTD else 0,
            event.source,
        )
        live = LiveOrder(terms, user_id, tick_units)
        if owner is not None:
            live.owner = owner.name
            owner.live[event.client_order_id] = event.order_id
        self._orders[event.order_id] = live
        report = Execution(fix_reports.NEW, terms, ACCEPTED, 0, 0, self._time_ns, self._index, self._position)
        self._send(self._followers(live), report)

    def _adopt(self, user_id: str, order_id: int, event: Event) -> LiveOrder | None:
        """Start tracking an order for FIX execution reports, beginning with its state just before `event`."""
        order = self._machine.orders.get(order_id)
        if order is None:
            return None
        tick_units = order.instrument.terms.tick_units
        lots, cost_ticks = self._traded_from(order_id, event)
        filled, cost_units = order.volume - order.left - lots, (order.filled_cost - cost_ticks) * tick_units
        live = LiveOrder(terms_of(order, order.client_order_id), user_id, tick_units, "", filled, cost_units)
        self._orders[order_id] = live
        return live

    def _traded_from(self, order_id: int, first: Event) -> tuple[int, int]:
        """Sum an order's trades in the current log entry, starting at the event `first`.

        Return their total lots and their total cost (price in ticks times lots).
        """
        if self._trades is None:
            self._trades = {}
            for event in chain.from_iterable(self._results):
                if type(event) is TradeExecuted or type(event) is OrderModified:
                    for number in _order_ids(event):
                        self._trades.setdefault(number, []).append(event)
        events = self._trades.get(order_id, [])
        start = next((place for place, event in enumerate(events) if event is first), len(events))
        trades = [event for event in events[start:] if type(event) is TradeExecuted]
        return sum(trade.volume for trade in trades), sum(trade.volume * trade.price_ticks for trade in trades)

    def _filled(
        self, trade: TradeExecuted, direction: int, account_id: str, order_id: int, left: int, fee: int
    ) -> None:
        live = self._orders.get(order_id)
        if live is None:
            user_id = self._owner_to_report(account_id)
            if not user_id or (live := self._wanted(user_id, order_id, trade)) is None:
                return
        price_units = trade.price_ticks * live.tick_units
        live.filled += trade.volume
        live.cost_units += price_units * trade.volume
        if live.terms.volume != live.filled + left:  # adopted, and modified later in this entry
            live.terms = replace(live.terms, volume=live.filled + left)
        report = Execution(
            fix_reports.TRADE, live.terms, PARTIALLY_FILLED if left else FILLED, live.filled, live.cost_units,
            self._time_ns, self._index, self._position, "", 0,
            trade.trade_id, trade.volume, price_units, fee, trade.taker_direction == direction,
        )  # fmt: skip
        self._send(self._followers(live), report)
        if not left:
            self._disown(live)
            del self._orders[order_id]

    def _wanted(self, user_id: str, order_id: int, event: Event) -> LiveOrder | None:
        """Start tracking an order that was not placed through FIX, if it needs execution reports: it is a forced
        liquidation, or a drop copy session covers it.
        """
        order = self._machine.orders.get(order_id)
        if order is not None and (order.source == LIQUIDATION or self._copies_of(user_id)):
            return self._adopt(user_id, order_id, event)
        return None

    def _changed(self, event: OrderCancelled | OrderModified, raw: bytes) -> None:
        """Create the FIX execution report for a cancelled or modified order.

        `raw` is the encoded command, if the event is the response to it.
        """
        live = self._orders.get(event.order_id)
        user_id = live.user_id if live is not None else self._owner_to_report(event.account_id)
        if not user_id:
            return
        request_id = getattr(decode_command(raw), "request_id", "") if raw else ""
        sender = self._sending_stream(user_id, event.account_id, request_id) if request_id else None
        if live is None:
            live = (self._wanted if sender is None else self._adopt)(user_id, event.order_id, event)
            if live is None:
                return
        streams, previous_id = self._followers(live), ""
        if sender is not None:
            self._disown(live)
            previous_id = live.terms.client_order_id
            live.terms, live.owner = replace(live.terms, client_order_id=request_id), sender.name
            sender.live[request_id] = event.order_id
            if sender not in streams:
                streams.append(sender)
        if isinstance(event, OrderModified):
            live.terms = replace(live.terms, volume=event.volume, price_units=event.price_ticks * live.tick_units)
            kind, state, reason = fix_reports.REPLACED, PARTIALLY_FILLED if live.filled else ACCEPTED, 0
        else:
            reason = event.reason
            kind, state = (
                (fix_reports.EXPIRED, EXPIRED) if reason in EXPIRY_REASONS else (fix_reports.CANCELLED, CANCELLED)
            )
            self._disown(live)
            del self._orders[event.order_id]
        report = Execution(
            kind, live.terms, state, live.filled, live.cost_units,
            self._time_ns, self._index, self._position, previous_id, reason,
        )  # fmt: skip
        self._send(streams, report)

    def _disown(self, live: LiveOrder) -> None:
        owner, terms = self._by_user.get(live.user_id, _NONE).get(live.owner), live.terms
        if owner is not None and owner.live.get(terms.client_order_id) == terms.order_id:
            del owner.live[terms.client_order_id]

    def _busted(self, event: FillReversed) -> None:
        """Create the FIX execution report for the buyer or seller of a busted (cancelled) trade. The order keeps its
        filled volume, as it does in the exchange's state.
        """
        user_id = self._owner_to_report(event.account_id)
        streams = self._user_streams(user_id) if user_id else []
        fills = (
            report
            for stream in streams
            for report in chain(reversed(stream.waiting), reversed(stream.numbered))
            if type(report) is Execution
            and report.trade_id == event.trade_id
            and (report.order.instrument_id, report.order.direction) == (event.instrument_id, event.direction)
        )
        terms = OrderTerms(0, "", event.account_id, event.instrument_id, event.direction, event.offset, event.volume)
        state, filled, cost_units = FILLED, event.volume, event.volume * event.price_units
        if (fill := next(fills, None)) is not None:
            terms, state, filled, cost_units = fill.order, fill.state, fill.filled, fill.cost_units
            if (live := self._orders.get(terms.order_id)) is not None:
                terms, filled, cost_units = live.terms, live.filled, live.cost_units
            elif (order := self._machine.orders.get(terms.order_id)) is not None:
                terms, state = terms_of(order, terms.client_order_id), order.state
                filled, cost_units = order.volume - order.left, order.filled_cost * order.instrument.terms.tick_units
        report = Execution(
            fix_reports.BUSTED, terms, state, filled, cost_units, self._time_ns, self._index, self._position, "", 0,
            event.trade_id, event.volume, event.price_units, event.fee_units,
        )  # fmt: skip
        self._send(streams, report)

    def _expired(self, event: ExpiryClosed) -> None:
        """Create the FIX execution report for the trade that closes a position when its contract expires."""
        if user_id := self._owner_to_report(event.account_id):
            number, volume = -event.expiry_id, event.volume
            price_units = event.price_ticks * self._machine.instruments[event.instrument_id].terms.tick_units
            terms = OrderTerms(
                number,
                "",
                event.account_id,
                event.instrument_id,
                event.direction,
                int(Offset.CLOSE),
                volume,
                price_units,
            )
            report = Execution(
                fix_reports.TRADE, terms, FILLED, volume, volume * price_units,
                self._time_ns, self._index, self._position, "", 0, number, volume, price_units,
            )  # fmt: skip
            self._send(self._user_streams(user_id), report)


def _order_ids(event: Any) -> tuple[int, ...]:
    return (event.order_id,) if type(event) is OrderModified else (event.buy_order_id, event.sell_order_id)
