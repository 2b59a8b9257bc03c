"""The sequence numbers and reports of FIX sessions. Every node derives them from the log, so they survive a failover.

A client that reconnects names the first sequence number that it lacks. The new leader must then know which report had
which number, although heartbeats and market data take numbers too and are not logged. Four rules achieve that:

1. A report waits without a number until an `AdvanceFixSession` command is applied. That command gives the next unused
   number, and numbers all reports up to the end of its log entry. The leader puts one in front of each batch of orders,
   so their reports need no further commit.
2. The command can also turn on *automatic numbering*: later reports get their numbers as their entries are applied, so
   the fill of a resting order needs no commit either. It ends with a command that does not renew it, after
   `AUTOMATIC_NS`, or with a leader change.
3. While it is off and no such command is in flight, the leader may use the next `UNLOGGED_MAX` numbers without logging
   anything.
4. A session that was not closed through the log continues after those numbers. The client sees a gap and asks for it.
   It gets the reports in that range, and gap fills for the rest.

Reports that arise while the client is away simply wait for its next Logon. A reset of the sequence numbers puts the
reports that the client has not confirmed (`api.fix.delivery`) back among them. All of this is part of a snapshot.

Nodes of two releases must derive the same state, so what rules level 8 added applies only from that level on.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator, Sequence
from enum import IntEnum
from itertools import islice
from operator import itemgetter
from typing import Any, Final, Protocol

import msgspec
from msgspec.structs import astuple, replace

from api.socket_backend.fix.executions import Executions, LiveOrder
from api.socket_backend.fix.reports import OrderTerms, Overflow, Reply, Report, Resent, UsedId
from api.socket_backend.fix.retention import surplus
from node.exchange.codec import decode_command
from node.exchange.commands import AdvanceFixSession, ConfirmFixReports, ControlFixSession, OpenFixSession, PlaceOrder
from node.exchange.events import Event, FixSessionOpened
from node.exchange.execution.orders import Order
from node.exchange.machine import Machine

UNLOGGED_MAX: Final = 10_000  # sequence numbers that the leader may use after the last logged one
REPORTS_KEPT_MAX: Final = 200_000  # across all sessions; the sessions with the most lose their oldest
SESSION_IDS_KEPT: Final = 16_384  # a session's newest ClOrdIDs, by which it recognises a repeated request
IDS_KEPT_MAX: Final = 400_000  # across all sessions
SESSIONS_MAX: Final = 10_000
USER_SESSIONS_MAX: Final = 20
CROWDED_USER_SESSIONS_MAX: Final = 2  # per-user limit once half of all session slots are in use
IDLE_DAYS: Final = 7  # below rules level 8, a session that is unused for this long is deleted
KEPT_DAYS: Final = 30  # the same from level 8 on, for a session without live orders and undelivered reports
UNDELIVERED_DAYS: Final = 90  # the same for a session with undelivered reports, but no live orders
HOUR_NS: Final = 3_600 * 10**9
BLOCK_ROWS: Final = 1_000  # per block of a snapshot
AUTOMATIC_NS: Final = 5 * 10**9  # how long automatic numbering stays on after a command enables it


class Scope(IntEnum):
    """Which orders a FIX session receives execution reports for: its own, its user's, or all."""

    OWN = 0  # the session's own orders, and changes that the exchange makes to its user's positions
    USER = 1  # a drop copy of all its user's orders
    EXCHANGE = 2  # a drop copy of all orders


class StreamListener(Protocol):
    """A FIX connection, which is notified when its session has new execution reports."""

    def reports_added(self) -> None:
        """Send a FIX session's new execution reports, first getting sequence numbers for those that have none.

        Must not raise.
        """
        ...

    def disconnect(self, reason: str) -> None:
        """End the connection. Must not raise."""
        ...


class StreamRow(msgspec.Struct, array_like=True, eq=False, tag=4):
    """The part of a `Stream` that a snapshot holds at rules level 7."""

    user_id: str
    name: str
    scope: int
    began_ns: int = 0  # when the sequence numbers were last reset to 1
    used_ns: int = 0
    is_open: bool = False  # a leader may have used numbers from `next_out` on
    next_in: int = 1  # all client messages with lower numbers have been processed
    next_out: int = 1
    evicted_to: int = 0  # the highest sequence number of an evicted report
    evicted_waiting: int = 0  # reports evicted before they had a number
    automatic_until_ns: int = 0  # until this time, reports get sequence numbers as soon as they are created
    numbers: list[int] = []  # the sequence number of each report in `numbered`, ascending
    numbered: list[Report] = []
    waiting: list[Report] = []
    live: dict[str, int] = {}  # the order id of each live order's newest ClOrdID


class Stream(StreamRow, tag=8):
    """The replicated state of one FIX session: its sequence numbers and stored execution reports. Only applied
    log entries change it.
    """

    created_ns: int = 0
    ids: dict[str, UsedId] = {}  # by ClOrdID, oldest first
    ids_from_ns: int = 0  # `ids` has every request after this time
    confirmed: int = 1  # the client has received all messages with lower numbers
    evicted_unconfirmed: int = 0  # evicted reports that had a number, but may not have arrived
    grace_ms: int = 0  # for cancel on disconnect
    restarts: bool = False  # an administrator has reset it, which takes effect with the next Logon
    displaced: list[str] = []  # the newest needed sessions that were deleted for this one or its predecessors

    @property
    def has_unconfirmed(self) -> bool:
        """True if the client may lack a report that has a sequence number."""
        return (self.numbers[-1] if self.numbers else self.evicted_to) >= self.confirmed

    @property
    def undelivered(self) -> int:
        """The number of reports that wait for the client, or that it has not confirmed."""
        unconfirmed = len(self.numbers) - bisect_left(self.numbers, self.confirmed)
        return len(self.waiting) + unconfirmed + self.evicted_waiting + self.evicted_unconfirmed

    @property
    def is_needed(self) -> bool:
        """True if deleting the session could cost its client a report."""
        return bool(self.live or self.undelivered)


class IdRows(msgspec.Struct, array_like=True, tag=9):
    """A block of one FIX session's ClOrdIDs, stored after that session in a snapshot."""

    ids: list[tuple[str, UsedId]]


class FormerOwners(msgspec.Struct, array_like=True, tag=10):
    """The snapshot record of the sessions that owned an open order before, and their ClOrdIDs for it."""

    order_id: int
    ids: dict[str, str]


class DayRow(msgspec.Struct, array_like=True, tag=11):
    """The snapshot record of the trading day, from rules level 8 on."""

    trading_day: int
    began_ns: int
    reduced: list[int]  # of `Executions`
    unlisted: list[int] = []  # orders that their session's `live` lacks, because level 7 let two share a ClOrdID


class OrderRow(msgspec.Struct, array_like=True, gc=False, tag=5):
    """The snapshot record of an open order that is tracked for FIX execution reports (a `LiveOrder`)."""

    terms: OrderTerms
    user_id: str
    tick_units: int
    owner: str
    filled: int
    cost_units: int


class LastEntry(msgspec.Struct, array_like=True, tag=7):
    """The final record in a snapshot of the FIX sessions, with the index of the last applied log entry.

    If a session's batch of commands continues after that entry, it also has the session and the remaining ClOrdIDs.
    """

    index: int
    user_id: str
    name: str
    claims: list[str]


class ReportRows(msgspec.Struct, array_like=True, tag=6):
    """A block of one FIX session's execution reports, stored after that session in a snapshot.

    `numbers` holds their sequence numbers, and is empty if they have none yet.
    """

    numbers: list[int]
    reports: list[Report]


_first: Final = itemgetter(0)
_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(
    list[StreamRow | Stream | OrderRow | ReportRows | IdRows | FormerOwners | DayRow | LastEntry]
).decode


def claim_of(command: Any) -> str:
    """Return the ClOrdID of an order command, which links it to the FIX session that sent it."""
    name: str = command.client_order_id if isinstance(command, PlaceOrder) else command.request_id
    return name


def _deletion_notice(stream: Stream) -> str:
    """Return the News message that tells a user that one of their sessions was deleted to make room for another."""
    text = (
        f"the limit on FIX sessions removed {stream.name.partition(':')[2]}, which had {len(stream.live)} live orders "
        f"and {stream.undelivered} undelivered reports; send OrderMassStatusRequest, or read /api/trades"
    )
    return f"B\x01148=A FIX session was deleted\x0133=1\x0158={text}\x01"


def _return_notice(stream: Stream) -> str:
    """Return the News message for a session that was deleted to make room for another, and now starts again."""
    text = (
        "the limit on FIX sessions removed this session, and its reports until now are lost; it still has "
        f"{len(stream.live)} live orders; send OrderMassStatusRequest, or read /api/trades"
    )
    return f"B\x01148=This FIX session was deleted\x0133=1\x0158={text}\x01"


class FixStreams:
    """The sequence numbers and execution reports of all FIX sessions, updated from every applied log entry."""

    def __init__(self, machine: Machine, kept_max: int = REPORTS_KEPT_MAX) -> None:
        self._machine = machine
        self._kept_max = kept_max
        self._by_user: dict[str, dict[str, Stream]] = {}
        self._copies: dict[str, list[Stream]] = {}  # drop copies by user, and under "" those of the whole exchange
        self._executions = Executions(machine, self._by_user, self._copies)
        self._index = 0  # log index of the last entry
        self._restoring: Stream | None = None
        self._unlisted: set[int] = set()  # of the `DayRow` being restored
        self._hour = 0  # the hour of the last check for idle sessions
        self._extended = False  # the sessions follow rules level 8
        self._trading_day = 0
        self.day_began_ns = 0  # ClOrdIDs from before this time are free again
        self.count = 0  # number of sessions
        self.kept = 0  # number of stored reports
        self.counts: Counter[str] = Counter()  # this node's messages by kind, for the metrics
        self.listeners: dict[Stream, StreamListener] = {}
        self._numbering: dict[Stream, None] = {}  # sessions with an `AdvanceFixSession` in the current entry

    # Reading

    def of_user(self, user_id: str) -> dict[str, Stream]:
        """Return a user's FIX sessions by name."""
        return self._by_user.get(user_id) or {}

    def sessions(self) -> list[Stream]:
        """Return the sessions of all users."""
        return list(self._all())

    def named(self, name: str) -> Iterator[Stream]:
        """Yield the sessions of all users that have this name."""
        return (own[name] for own in self._by_user.values() if name in own)

    def was_displaced(self, user_id: str, name: str) -> bool:
        """Return True if a session was deleted to make room for another, and its client has not been told yet."""
        return any(name in one.displaced for one in self.of_user(user_id).values())

    def quota(self) -> int:
        """Return how many FIX sessions a user may have. The quota shrinks as the exchange approaches its total limit on
        sessions.
        """
        if self.count >= SESSIONS_MAX:
            return 0
        return USER_SESSIONS_MAX if 2 * self.count < SESSIONS_MAX else CROWDED_USER_SESSIONS_MAX

    def state_of(self, order: Order, stream: Stream | None = None) -> tuple[OrderTerms, int, int, int]:
        """Return an order's terms, state, filled lots and their cost, with the ClOrdID by which `stream` knows it."""
        former = self._executions.former_owners.get(order.order_id, {})
        name = former.get(stream.name) if stream is not None else None
        return self._executions.state_of(order, name or self.client_order_id(order))

    def client_order_id(self, order: Order) -> str:
        """Return an order's FIX ClOrdID: the newest one while the order is open, or the original one once it has
        finished.
        """
        live = self._executions.orders.get(order.order_id)
        return order.client_order_id if live is None else live.terms.client_order_id

    def is_automatic(self, stream: Stream) -> bool:
        """Return True if a FIX session's execution reports get their sequence numbers as soon as they are created.

        Otherwise they wait for an `AdvanceFixSession` command in the Raft log.
        """
        return stream.automatic_until_ns > self._machine.real_ns

    def _all(self) -> Iterator[Stream]:
        return (stream for streams in self._by_user.values() for stream in streams.values())

    # Snapshots

    def blocks(self) -> Iterator[bytes]:
        """Serialize all FIX sessions for a snapshot, in blocks of limited size."""
        for stream in self._all():
            row = replace(stream, numbers=[], numbered=[], waiting=[], live={}, ids={})
            yield _encode([row if self._extended else StreamRow(*astuple(row)[: len(StreamRow.__struct_fields__)])])
            ids = iter(stream.ids.items())
            while some := list(islice(ids, BLOCK_ROWS)):
                yield _encode([IdRows(some)])
            for numbers, reports in ((stream.numbers, stream.numbered), ([], stream.waiting)):
                for first in range(0, len(reports), BLOCK_ROWS):
                    part = slice(first, first + BLOCK_ROWS)
                    yield _encode([ReportRows(numbers[part], reports[part])])
        orders = list(self._executions.orders.values())
        if self._extended:
            unlisted = [
                one.terms.order_id
                for one in orders
                if (owner := self.of_user(one.user_id).get(one.owner)) is not None
                and owner.live.get(one.terms.client_order_id) != one.terms.order_id
            ]
            yield _encode([DayRow(self._trading_day, self.day_began_ns, list(self._executions.reduced), unlisted)])
        for first in range(0, len(orders), BLOCK_ROWS):
            yield _encode([OrderRow(*live.values()) for live in orders[first : first + BLOCK_ROWS]])
        former = iter(self._executions.former_owners.items())
        while owners := list(islice(former, BLOCK_ROWS)):
            yield _encode([FormerOwners(*one) for one in owners])
        claimant, claims = self._executions.claimant, self._executions.claims
        user_id, name = (claimant.user_id, claimant.name) if claimant is not None else ("", "")
        yield _encode([LastEntry(self._index, user_id, name, claims)])

    def restore(self, block: bytes) -> None:
        """Load the next snapshot block of FIX sessions, as written by `blocks`. Raises msgspec.MsgspecError."""
        for row in _decode(block):
            if isinstance(row, StreamRow):
                self._restoring = Stream(*astuple(row))
                self._add(self._restoring)
            elif isinstance(row, FormerOwners):
                self._executions.former_owners[row.order_id] = row.ids
                for name, former in self.of_user(self._executions.orders[row.order_id].user_id).items():
                    if name in row.ids:
                        former.live[row.ids[name]] = row.order_id
            elif isinstance(row, DayRow):
                self._extended, self._trading_day, self.day_began_ns = True, row.trading_day, row.began_ns
                self._executions.reduced = dict.fromkeys(row.reduced)
                self._unlisted = set(row.unlisted)
            elif isinstance(row, OrderRow):
                live = self._executions.orders[row.terms.order_id] = LiveOrder(*astuple(row))
                if row.terms.order_id not in self._unlisted:
                    self._link(live)
            elif isinstance(row, LastEntry):
                self._index = row.index
                self._executions.claim(self.of_user(row.user_id).get(row.name), row.claims)
            elif (stream := self._restoring) is None:
                continue
            elif isinstance(row, IdRows):
                stream.ids.update(row.ids)
                self._executions.ids_kept += len(row.ids)
            else:
                stream.numbers += row.numbers
                (stream.numbered if row.numbers else stream.waiting).extend(row.reports)
                self.kept += len(row.reports)

    def _link(self, order: LiveOrder) -> None:
        """List an order among the live orders of the session that owns it, if that session exists."""
        if (owner := self.of_user(order.user_id).get(order.owner)) is not None:
            owner.live[order.terms.client_order_id] = order.terms.order_id

    # The log

    def observe(self, index: int, time_ns: int, commands: Sequence[bytes], results: Sequence[Sequence[Event]]) -> None:
        """Update the FIX sessions and create their execution reports for a log entry that was just applied."""
        if not self.count and FixSessionOpened not in map(type, map(_first, results)):
            return
        if self._machine.rules.extends_fix:
            self._follow_day()
        if (hour := self._machine.real_ns // HOUR_NS) != self._hour:
            self._hour = hour
            self._expire(hour * HOUR_NS)
        if index != self._index + 1:  # a new leader starts with an entry that is not applied, and has no connections
            for stream in self._all():
                stream.automatic_until_ns = 0
            if self._extended:
                self._executions.claim(None, [])
        self._index = index
        executions, opened = self._executions, []
        executions.begin(index, time_ns, results)
        place = executions.report(commands, 0)
        while place < len(commands):
            command: Any = decode_command(commands[place])
            if type(command) is AdvanceFixSession:
                self._advance(command, time_ns)
            elif type(command) is ConfirmFixReports:
                self._confirm(command)
            else:
                opened.append(command)
            place = executions.report(commands, place + 1)
        self.kept += executions.added
        numbering, touched = self._numbering, executions.touched
        for stream in numbering | touched:
            if stream in numbering or self.is_automatic(stream):
                self._number(stream, time_ns)
        numbering.clear()
        for command in opened:  # last, so that a new session starts at an entry boundary
            if type(command) is ControlFixSession:
                self._control(command)
            else:
                self._open(command)
        for stream in touched:
            if self.of_user(stream.user_id).get(stream.name) is not stream:
                continue  # deleted in this entry
            if len(stream.ids) > SESSION_IDS_KEPT * 5 // 4:
                self._forget_ids(stream, len(stream.ids) - SESSION_IDS_KEPT)
            if (listener := self.listeners.get(stream)) is not None:
                listener.reports_added()
        if self.kept > self._kept_max:
            self._evict()
        if executions.ids_kept > IDS_KEPT_MAX:
            for stream, over in surplus(self._groups(), lambda one: len(one.ids), IDS_KEPT_MAX * 9 // 10):
                self._forget_ids(stream, over)

    def _follow_day(self) -> None:
        """Note the start of rules level 8, and of each trading day."""
        machine = self._machine
        if not self._extended:
            self._extended = True
            self._trading_day = machine.trading_day
            for stream in self._all():
                stream.ids_from_ns, stream.confirmed = machine.real_ns, stream.next_out
                stream.live.clear()  # below level 8, it can depend on whether the node has loaded a snapshot
            for order in self._executions.orders.values():
                self._link(order)
        if not self.count or machine.trading_day != self._trading_day:
            self._trading_day, self.day_began_ns = machine.trading_day, machine.real_ns if self.count else 0

    def _expire(self, time_ns: int) -> None:
        """Delete the FIX sessions that have not been used for a long time."""
        days = KEPT_DAYS if self._extended else IDLE_DAYS
        for stream in [one for one in self._all() if one.used_ns < time_ns - days * 24 * HOUR_NS]:
            is_abandoned = not stream.live and stream.used_ns < time_ns - UNDELIVERED_DAYS * 24 * HOUR_NS
            if is_abandoned or not (self._extended and stream.is_needed):
                self._remove(stream)

    # Sessions

    def _open(self, command: OpenFixSession) -> None:
        if (replaced := self.of_user(command.user_id).get(command.replaces)) is not None:
            self._remove(replaced, may_return=self._extended)
        stream = self.of_user(command.user_id).get(command.name)
        if stream is None:
            if len(self.of_user(command.user_id)) >= USER_SESSIONS_MAX or self.count >= SESSIONS_MAX:
                return
            self._add(stream := Stream(command.user_id, command.name, command.scope, self._machine.real_ns))
            stream.created_ns = stream.began_ns if self._extended else 0
            if self._extended:
                self._take_place(stream, replaced)
        elif command.reset:
            self._reset(stream)
        elif stream.is_open:
            stream.next_out += UNLOGGED_MAX
        stream.is_open, stream.used_ns, stream.automatic_until_ns = True, self._machine.real_ns, 0

    def _take_place(self, stream: Stream, replaced: Stream | None) -> None:
        """Give a new session the live orders placed under its name, and tell it what the session limit has cost."""
        for account in self._machine.users[stream.user_id].accounts.values():
            for order_id in account.live:
                if (order := self._executions.orders.get(order_id)) is not None and order.owner == stream.name:
                    self._link(order)
        if replaced is not None:
            stream.displaced = replaced.displaced + [replaced.name] * replaced.is_needed
        notices = []
        if stream.live or self.was_displaced(stream.user_id, stream.name):
            notices.append(_return_notice(stream))
        if replaced is not None and replaced.is_needed:
            notices.append(_deletion_notice(replaced))
        for one in self.of_user(stream.user_id).values():
            one.displaced = [name for name in one.displaced if name != stream.name][-USER_SESSIONS_MAX:]
        stream.waiting += [Reply(notice, self._machine.real_ns) for notice in notices]
        self.kept += len(notices)

    def _control(self, command: ControlFixSession) -> None:
        stream = self.of_user(command.user_id).get(command.name)
        if stream is None:
            return
        if (listener := self.listeners.get(stream)) is not None:
            listener.disconnect(f"an administrator chose to {command.action} the session")
        if command.action == "reset":
            stream.restarts = True  # not at once, because the connection's last commands have the old numbers
        elif command.action == "delete":
            self._remove(stream)

    def _reset(self, stream: Stream) -> None:
        again: list[Report] = []
        if self._extended:
            for report in stream.numbered[bisect_left(stream.numbers, stream.confirmed) :]:
                if isinstance(report, Reply) and report.message.startswith("3\x01"):
                    continue  # a Reject names a number of the old sequence
                again.append(report if isinstance(report, Resent) else Resent(report, report.time_ns))
        self.kept += len(again) - len(stream.numbered)
        stream.waiting[:0] = again
        stream.numbers, stream.numbered = [], []
        stream.evicted_waiting += stream.evicted_unconfirmed
        stream.confirmed, stream.evicted_unconfirmed, stream.restarts = 1, 0, False
        stream.next_in, stream.next_out, stream.evicted_to, stream.began_ns = 1, 1, 0, self._machine.real_ns

    def _confirm(self, command: ConfirmFixReports) -> None:
        stream = self.of_user(command.user_id).get(command.name)
        if stream is not None and command.below > stream.confirmed:
            stream.confirmed = command.below
            if stream.confirmed > stream.evicted_to:
                stream.evicted_unconfirmed = 0

    def _add(self, stream: Stream) -> None:
        self._by_user.setdefault(stream.user_id, {})[stream.name] = stream
        self.count += 1
        if stream.scope:
            self._copies.setdefault(stream.user_id if stream.scope == Scope.USER else "", []).append(stream)

    def _remove(self, stream: Stream, *, may_return: bool = False) -> None:
        """Delete a session. With `may_return`, its orders keep its name for a later session of that name."""
        streams = self._by_user[stream.user_id]
        del streams[stream.name]
        if not streams:
            del self._by_user[stream.user_id]
        self.count -= 1
        self.kept -= len(stream.numbered) + len(stream.waiting)
        self._executions.ids_kept -= len(stream.ids)
        stream.is_open = False
        for order_id in stream.live.values() if self._extended else ():
            self._executions.release(order_id, stream.name, may_return)
        if stream.scope:
            key = stream.user_id if stream.scope == Scope.USER else ""
            self._copies[key].remove(stream)
            if not self._copies[key]:
                del self._copies[key]
        if stream is self._executions.claimant:
            self._executions.claim(None, [])
        if not (self.count or may_return):  # with no sessions left, later log entries are skipped
            self._executions.orders.clear()
            self._executions.former_owners.clear()
            self._executions.reduced.clear()

    def _advance(self, command: AdvanceFixSession, time_ns: int) -> None:
        stream = self.of_user(command.user_id).get(command.name)
        self._executions.claim(stream, command.claims[::-1])
        if stream is None:
            return
        if stream in self._numbering:
            del self._numbering[stream]
            self._number(stream, time_ns)
        stream.next_out = max(stream.next_out, command.next_out) + command.skip
        stream.used_ns = self._machine.real_ns
        stream.automatic_until_ns = stream.used_ns + AUTOMATIC_NS if command.automatic else 0
        if stream.next_in == command.last_in:
            stream.next_in = command.next_in
            for message in command.replies:
                self._executions.send(stream, Reply(message, time_ns))
        if command.closes:
            stream.is_open = False
        else:
            self._numbering[stream] = None

    def _number(self, stream: Stream, time_ns: int) -> None:
        waiting = stream.waiting
        if stream.evicted_waiting:
            waiting.insert(0, Overflow(stream.evicted_waiting, time_ns))
            stream.evicted_waiting = 0
            self.kept += 1
        first = stream.next_out
        stream.next_out += len(waiting)
        stream.numbers += range(first, stream.next_out)
        stream.numbered += waiting
        waiting.clear()

    # Limits

    def _groups(self) -> list[list[Stream]]:
        """Return the sessions in the groups that share a limit equally: one per user from rules level 8 on."""
        return [list(own.values()) for own in self._by_user.values()] if self._extended else [list(self._all())]

    def _evict(self) -> None:
        """Evict a tenth of the stored execution reports, taking them from those who hold the most."""
        room = self._kept_max * 9 // 10
        for stream, over in surplus(self._groups(), lambda one: len(one.numbered) + len(one.waiting), room):
            self.kept -= over
            if count := min(over, len(stream.numbered)):
                stream.evicted_to = stream.numbers[count - 1]
                if self._extended:
                    stream.evicted_unconfirmed += max(0, count - bisect_left(stream.numbers, stream.confirmed))
                del stream.numbers[:count], stream.numbered[:count]
            stream.evicted_waiting += over - count
            del stream.waiting[: over - count]

    def _forget_ids(self, stream: Stream, count: int) -> None:
        for name in list(islice(stream.ids, count)):
            stream.ids_from_ns = stream.ids.pop(name)[2]
        self._executions.ids_kept -= count
