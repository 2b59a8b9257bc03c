"""Turns the events of a log entry into FIX execution reports, and queues each for the sessions that must get it.

Every node does this for every order of a FIX user. This module is compiled (`node.host.native`). Values that only pass
through it are typed as `Any`, which saves the compiled code from converting them.
"""

from __future__ import annotations

from itertools import chain
from typing import TYPE_CHECKING, Any, Final
from zlib import crc32

from msgspec.structs import astuple, replace

from api.socket_backend.fix import reports as fix_reports
from api.socket_backend.fix.reports import Execution, OrderTerms, Report
from node.exchange.codec import decode_command
from node.exchange.codes import ACCEPTED, CANCELLED, EXPIRED, FILLED, GTD, LIQUIDATION, PARTIALLY_FILLED
from node.exchange.commands import BustDetailedTrade, ReplaceFixOrder
from node.exchange.events import (
    AllCancelled,
    ExpiryClosed,
    FillReversed,
    FixSessionAdvanced,
    FixSessionControlled,
    FixSessionOpened,
    OrderAccepted,
    OrderCancelled,
    OrderModified,
    SessionArmed,
    TradeExecuted,
)
from node.exchange.execution.orders import Order
from node.exchange.machine import Machine
from node.exchange.types import EXPIRY_REASONS, Offset

if TYPE_CHECKING:
    from api.socket_backend.fix.streams import Stream

REDUCED_MAX: Final = 10_000

_ACCEPTED: Final[Any] = OrderAccepted
_TRADED: Final[Any] = TradeExecuted
_ADVANCED: Final[Any] = FixSessionAdvanced
_OPENED: Final[Any] = FixSessionOpened
_NEW: Final[Any] = fix_reports.NEW
_TRADE: Final[Any] = fix_reports.TRADE
_execution: Final[Any] = Execution
_order_terms: Final[Any] = OrderTerms
_astuple: Final[Any] = astuple
_crc32: Final[Any] = crc32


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


class LiveOrder:
    """A copy of an open order, updated after each event to build its FIX execution reports.

    The exchange's own copy cannot be used, because it already reflects the whole log entry.
    """

    def __init__(self, terms: Any, user_id: str, tick_units: int, owner: str, filled: int, cost_units: int) -> None:
        self.terms = terms
        self.user_id = user_id
        self.tick_units = tick_units
        self.owner = owner  # the name of the session that placed or last replaced it
        self.filled = filled
        self.cost_units = cost_units

    def values(self) -> tuple[Any, str, int, str, int, int]:
        """Return the arguments that construct a copy."""
        return self.terms, self.user_id, self.tick_units, self.owner, self.filled, self.cost_units


class Executions:
    """Tracks the open orders that FIX sessions get execution reports for, and queues each report for those sessions."""

    def __init__(
        self, machine: Machine, by_user: dict[str, dict[str, Stream]], copies: dict[str, list[Stream]]
    ) -> None:
        """Create the tracker that builds FIX execution reports.

        The caller keeps `by_user` (all FIX sessions) and `copies` (the drop copy sessions) up to date.
        """
        self._machine = machine
        self._by_user = by_user
        self._copies = copies
        self.orders: dict[Any, LiveOrder] = {}
        self.claimant: Any = None  # the session named by the last `AdvanceFixSession` command
        self._claimant_user_id = self._claimant_name = ""
        self.claims: list[str] = []  # the ClOrdIDs of that session's remaining commands, in reverse order
        # By order id, the sessions that lost an order to another session's replace, and their ClOrdIDs for it.
        self.former_owners: dict[Any, dict[str, str]] = {}
        self.reduced: dict[Any, None] = {}  # the newest orders that a replace ended, which count as filled
        self.ids_kept = 0  # number of recorded ClOrdIDs
        # The entry being processed:
        self._extended = False  # `Rules.extends_fix`
        self._real_ns: Any = 0
        self.touched: dict[Stream, None] = {}  # sessions with new reports
        self.added = 0  # number of reports queued
        self._recipient: Any = None  # the session that got the last report; `_queue` is its queue
        self._queue: list[Any] = []
        self._index: Any = 0
        self._time_ns: Any = 0
        self._position = 0
        self._results: list[Any] = []
        self._trades: dict[int, list[Any]] | None = None  # its trades and modifications by order, built on demand

    def begin(self, index: Any, time_ns: Any, results: Any) -> None:
        """Prepare to create the FIX execution reports of a log entry. `results` has the events of each of its
        commands.
        """
        self._extended, self._real_ns = self._machine.rules.extends_fix, self._machine.real_ns
        self._index, self._time_ns, self._position = self._real_ns if self._extended else index, time_ns, 0
        self._results, self._trades = list(results), None
        self.touched, self.added, self._recipient = {}, 0, None

    def claim(self, stream: Any, claims: list[str]) -> None:
        """Record which FIX session, if any, sent the next commands in the log.

        `claims` has the ClOrdIDs of those commands, in reverse order.
        """
        self.claimant, self.claims = stream, claims
        self._claimant_user_id, self._claimant_name = ("", "") if stream is None else (stream.user_id, stream.name)

    def report(self, commands: Any, place: int) -> int:
        """Create the FIX execution reports for the current log entry's commands, starting at index `place`.

        Stop at a command that opens a FIX session or records its sequence numbers. Return that command's index, or else
        the number of commands.
        """
        results = self._results
        while place < len(results):
            events: list[Any] = results[place]
            kind: Any = type(events[0])
            if kind is _ADVANCED or kind is _OPENED or kind is FixSessionControlled:
                break
            claim = self.claims.pop() if self.claims else ""
            for event in events:
                self._position += 1
                kind = type(event)
                if kind is _ACCEPTED:
                    self._accepted(event, claim, commands[place])
                elif kind is _TRADED:
                    self._traded(event)
                elif kind is OrderCancelled or kind is OrderModified:
                    self._changed(event, claim, commands[place])
                elif kind is FillReversed:
                    self._busted(event, commands[place])
                elif kind is AllCancelled:
                    self._mass_cancelled(event, claim, commands[place])
                elif kind is ExpiryClosed:
                    self._expired(event)
                elif kind is SessionArmed:
                    self._armed(event)
                claim = ""  # only the first event is the response to the command
            place += 1
        return place

    def send(self, stream: Stream, report: Report) -> None:
        """Queue an execution report for a FIX session."""
        if stream is not self._recipient:
            self._recipient, self._queue = stream, stream.waiting
            self.touched[stream] = None
        self._queue.append(report)
        self.added += 1

    def _send_all(self, streams: list[Stream], report: Report) -> None:
        for stream in streams:
            self.send(stream, report)

    # Recipients

    def _copies_of(self, user_id: str) -> list[Stream]:
        copies = self._copies
        return [*copies.get(user_id, ()), *copies.get("", ())] if copies else []

    def _user_streams(self, user_id: str) -> list[Stream]:
        """Return the FIX sessions that get reports of a user's liquidations, expiries and busted trades."""
        own = [stream for stream in self._by_user.get(user_id, {}).values() if not stream.scope]
        return own + self._copies_of(user_id)

    def _owner(self, live: LiveOrder) -> Stream | None:
        streams = self._by_user.get(live.user_id)
        return None if streams is None else streams.get(live.owner)

    def _followers(self, live: LiveOrder) -> list[Stream]:
        if live.terms.source == LIQUIDATION:
            return self._user_streams(live.user_id)
        streams, owner = self._copies_of(live.user_id), self._owner(live)
        if owner is not None:
            streams.append(owner)
        return streams

    def _send_to_followers(self, live: LiveOrder, owner: Any, report: Report) -> None:
        if owner is None or self._copies:
            self._send_all(self._followers(live), report)
        else:
            self.send(owner, report)

    def _owner_to_report(self, account_id: str) -> str:
        """Return the user id of an account's owner, or "" if no FIX session needs reports for that account."""
        account = self._machine.accounts.get(account_id)
        if account is None:
            return ""
        user_id = account.user.user_id
        return user_id if user_id in self._by_user or "" in self._copies else ""

    def _is_claimed(self, user_id: str, client_order_id: str, claim: str) -> bool:
        """Return True if the command being applied came from the FIX session that last logged an `AdvanceFixSession`.

        That record lists the ClOrdIDs of the session's commands that follow it, but those commands may have been lost.
        The command must therefore have the next listed ClOrdID (`claim`) and belong to the session's user.
        """
        return claim != "" and claim == client_order_id and user_id == self._claimant_user_id

    def _record(self, name: str, order_id: Any, raw: Any, request_id: str) -> None:
        """Record that the session of the current command has used a ClOrdID."""
        if self._extended:
            ids: dict[str, Any] = self.claimant.ids
            if ids.pop(name, None) is None:
                self.ids_kept += 1
            ids[name] = (order_id, _crc32(raw), self._real_ns, request_id)
            self.touched[self.claimant] = None

    def _send_to_former_owners(self, live: LiveOrder, report: Any) -> None:
        """Report a change to the sessions that owned the order before, each under its own ClOrdID."""
        order_id, ended = live.terms.order_id, report.state > PARTIALLY_FILLED
        kind = fix_reports.RESTATED if report.kind == fix_reports.REPLACED else report.kind
        for name, client_order_id in self.former_owners.get(order_id, {}).items():
            stream = self._by_user.get(live.user_id, {}).get(name)
            if stream is not None:
                terms = replace(report.order, client_order_id=client_order_id)
                self.send(stream, replace(report, kind=kind, order=terms, previous_id=""))
                if ended:
                    stream.live.pop(client_order_id, None)
        if ended:
            self.former_owners.pop(order_id, None)

    # Events

    def _armed(self, event: Any) -> None:
        """Remember a session's grace period for cancel on disconnect, which the exchange forgets once it has fired."""
        stream = self._by_user.get(event.user_id, {}).get(event.session)
        if stream is not None and self._extended:
            stream.grace_ms = event.grace_ns // 10**6

    def _mass_cancelled(self, event: Any, claim: str, raw: Any) -> None:
        if claim and self.claimant is not None and self._owner_to_report(event.account_id) == self._claimant_user_id:
            self._record(claim, 0, raw, getattr(decode_command(raw), "request_id", ""))

    def _accepted(self, event: Any, claim: str, raw: Any) -> None:
        user_id = self._owner_to_report(event.account_id)
        if not user_id:
            return
        fields: tuple[Any, Any, str, str, Any, Any, Any, int, Any, int, Any, int] = _astuple(event)
        (
            order_id, account_id, instrument_id, name, direction, offset, price_type, price_ticks, volume,
            time_condition, volume_condition, source,
        ) = fields  # fmt: skip
        is_claimed = self._is_claimed(user_id, name, claim)
        if not (is_claimed or source == LIQUIDATION or self._copies_of(user_id)):
            return
        tick_units = self._machine.instruments[instrument_id].terms.tick_units
        gtd_day = self._machine.orders[order_id].gtd_day if time_condition == GTD else 0
        terms = _order_terms(
            order_id, name, account_id, instrument_id, direction, offset, volume, price_ticks * tick_units, price_type,
            time_condition, volume_condition, gtd_day, source,
        )  # fmt: skip
        live = LiveOrder(terms, user_id, tick_units, self._claimant_name if is_claimed else "", 0, 0)
        self.orders[order_id] = live
        report = _execution(_NEW, terms, ACCEPTED, 0, 0, self._time_ns, self._index, self._position)
        if is_claimed:
            order_ids: dict[str, Any] = self.claimant.live
            order_ids[name] = order_id
            self._record(name, order_id, raw, "")
        self._send_to_followers(live, self.claimant if is_claimed else None, report)

    def _traded(self, trade: Any) -> None:
        fields: tuple[Any, Any, int, int, int, str, Any, Any, int, Any, Any, str, Any, Any, int, Any, Any]
        fields = _astuple(trade)
        (
            trade_id, _, ticks, lots, taker_direction, buyer, buy_order_id, _, buy_left, buy_fee, _, seller,
            sell_order_id, _, sell_left, sell_fee, _,
        ) = fields  # fmt: skip
        live = self._traded_order(buy_order_id, buyer, trade)
        if live is not None:
            self._filled(live, buy_order_id, trade_id, ticks, lots, buy_left, buy_fee, taker_direction == 1)
        live = self._traded_order(sell_order_id, seller, trade)
        if live is not None:
            self._filled(live, sell_order_id, trade_id, ticks, lots, sell_left, sell_fee, taker_direction == -1)

    def _traded_order(self, order_id: Any, account_id: str, trade: Any) -> LiveOrder | None:
        """Return the order on one side of a trade, or None if it needs no execution report."""
        live = self.orders.get(order_id)
        if live is not None:
            return live
        user_id = self._owner_to_report(account_id)
        return self._wanted(user_id, order_id, trade) if user_id else None

    def _filled(
        self, live: LiveOrder, order_id: Any, trade_id: Any, ticks: int, lots: int, left: int, fee: Any, is_taker: bool
    ) -> None:
        price_units = ticks * live.tick_units
        live.filled += lots
        live.cost_units += price_units * lots
        volume: int = live.terms.volume
        # The order was first tracked from a state that includes a later modification in this entry.
        if volume != live.filled + left:
            live.terms = replace(live.terms, volume=live.filled + left)
        report = _execution(
            _TRADE, live.terms, PARTIALLY_FILLED if left else FILLED, live.filled, live.cost_units, self._time_ns,
            self._index, self._position, "", 0, trade_id, lots, price_units, fee, is_taker,
        )  # fmt: skip
        owner = self._owner(live)
        self._send_to_followers(live, owner, report)
        if self.former_owners:
            self._send_to_former_owners(live, report)
        if not left:
            _disown(live, owner, order_id)
            del self.orders[order_id]

    def _adopt(self, user_id: str, order_id: int, event: Any) -> LiveOrder | None:
        """Start tracking an order for FIX execution reports, beginning with its state just before `event`."""
        order = self._machine.orders.get(order_id)
        if order is None:
            return None
        tick_units = order.instrument.terms.tick_units
        lots, cost_ticks = self._traded_from(order_id, event)
        filled, cost_units = order.volume - order.left - lots, (order.filled_cost - cost_ticks) * tick_units
        live = LiveOrder(terms_of(order, order.client_order_id), user_id, tick_units, "", filled, cost_units)
        self.orders[order_id] = live
        return live

    def _traded_from(self, order_id: int, first: Any) -> tuple[int, int]:
        """Sum an order's trades in the current log entry, starting at the event `first`.

        Return their total lots and their total cost (price in ticks times lots).
        """
        if self._trades is None:
            self._trades = {}
            for events in self._results:
                for event in events:
                    for number in _order_ids(event):
                        self._trades.setdefault(number, []).append(event)
        lots, cost_ticks, reached = 0, 0, False
        for event in self._trades.get(order_id, []):
            reached = reached or event is first
            if reached and type(event) is _TRADED:
                lots += event.volume
                cost_ticks += event.volume * event.price_ticks
        return lots, cost_ticks

    def _wanted(self, user_id: str, order_id: int, event: Any) -> LiveOrder | None:
        """Start tracking an order that was not placed through FIX, if it needs execution reports: it is a forced
        liquidation, or a drop copy session covers it.
        """
        order = self._machine.orders.get(order_id)
        if order is not None and (order.source == LIQUIDATION or self._copies_of(user_id)):
            return self._adopt(user_id, order_id, event)
        return None

    def _changed(self, event: Any, claim: str, raw: Any) -> None:
        """Create the FIX execution report for a cancelled or modified order.

        `raw` is the encoded command, and `claim` its ClOrdID if a session may have sent it.
        """
        live = self.orders.get(event.order_id)
        user_id = live.user_id if live is not None else self._owner_to_report(event.account_id)
        if not user_id:
            return
        command: Any = decode_command(raw) if claim else None
        request_id = getattr(command, "request_id", "")
        sender = self.claimant if self._is_claimed(user_id, request_id, claim) else None
        if live is None:
            number = event.order_id
            live = self._wanted(user_id, number, event) if sender is None else self._adopt(user_id, number, event)
            if live is None:
                return
        previous_id = "" if sender is None else live.terms.client_order_id
        if sender is not None and self._extended:
            previous_id = self._take_over(live, sender)
            self._record(request_id, event.order_id, raw, "")
        streams = self._followers(live)
        if sender is not None:
            _disown(live, self._owner(live), event.order_id)
            live.terms, live.owner = replace(live.terms, client_order_id=request_id), sender.name
            sender.live[request_id] = event.order_id
            if sender not in streams:
                streams.append(sender)
        if isinstance(event, OrderModified):
            live.terms = replace(live.terms, volume=event.volume, price_units=event.price_ticks * live.tick_units)
            kind, state, reason = fix_reports.REPLACED, PARTIALLY_FILLED if live.filled else ACCEPTED, 0
            if sender is None and self._extended:
                kind = fix_reports.RESTATED
        else:
            reason = event.reason
            kind, state = (
                (fix_reports.EXPIRED, EXPIRED) if reason in EXPIRY_REASONS else (fix_reports.CANCELLED, CANCELLED)
            )
            if sender is not None and type(command) is ReplaceFixOrder:
                live.terms = replace(live.terms, volume=live.filled)
                kind, state, reason = fix_reports.REPLACED, FILLED, 0
                self.reduced[event.order_id] = None
                if len(self.reduced) > REDUCED_MAX:
                    del self.reduced[next(iter(self.reduced))]
            _disown(live, self._owner(live), event.order_id)
            del self.orders[event.order_id]
        report = Execution(
            kind, live.terms, state, live.filled, live.cost_units,
            self._time_ns, self._index, self._position, previous_id, reason,
        )  # fmt: skip
        self._send_all(streams, report)
        self._send_to_former_owners(live, report)

    def _take_over(self, live: LiveOrder, sender: Any) -> str:
        """Make `sender` the owner of an order that it changes, and return the ClOrdID by which it knew the order."""
        order_id = live.terms.order_id
        known: str = live.terms.client_order_id
        if live.owner != sender.name:
            former = self.former_owners.setdefault(order_id, {})
            if self._owner(live) is not None:
                former[live.owner] = known
            if sender.name in former:
                known = former.pop(sender.name)
                sender.live.pop(known, None)
            if not former:
                del self.former_owners[order_id]
            live.owner = sender.name
        return known

    def release(self, order_id: Any, name: str, may_return: bool) -> None:
        """Stop reporting an order to a session that is being deleted. With `may_return`, an owner stays the owner."""
        former = self.former_owners.get(order_id, {})
        if former.pop(name, None) is not None and not former:
            del self.former_owners[order_id]
        live = self.orders.get(order_id)
        if live is not None and live.owner == name and not may_return:
            live.owner = ""

    def state_of(self, order: Order, client_order_id: str) -> tuple[OrderTerms, int, int, int]:
        """Return an order's terms, state, filled lots and their cost, as FIX reports them."""
        terms, state, filled = terms_of(order, client_order_id), order.state, order.volume - order.left
        if order.order_id in self.reduced:
            terms, state = replace(terms, volume=filled), FILLED
        return terms, state, filled, order.filled_cost * order.instrument.terms.tick_units

    def _busted(self, event: FillReversed, raw: Any) -> None:
        """Create the FIX execution report for the buyer or seller of a busted (cancelled) trade. The order keeps its
        filled volume, as it does in the exchange's state.
        """
        user_id = self._owner_to_report(event.account_id)
        streams = self._user_streams(user_id) if user_id else []
        terms = OrderTerms(0, "", event.account_id, event.instrument_id, event.direction, event.offset, event.volume)
        state, filled, cost_units = FILLED, event.volume, event.volume * event.price_units
        if (fill := _busted_fill(streams, event)) is not None:
            terms, state, filled, cost_units = fill.order, fill.state, fill.filled, fill.cost_units
        elif isinstance(command := decode_command(raw), BustDetailedTrade):
            terms = replace(terms, order_id=command.buy_order_id if event.direction > 0 else command.sell_order_id)
        if (live := self.orders.get(terms.order_id)) is not None:
            terms, filled, cost_units = live.terms, live.filled, live.cost_units
            state = PARTIALLY_FILLED if self._extended else state
        elif (order := self._machine.orders.get(terms.order_id)) is not None:
            name = terms.client_order_id if fill is not None else order.client_order_id
            terms, state, filled, cost_units = self.state_of(order, name)
        report = Execution(
            fix_reports.BUSTED, terms, state, filled, cost_units, self._time_ns, self._index, self._position, "", 0,
            event.trade_id, event.volume, event.price_units, event.fee_units,
        )  # fmt: skip
        self._send_all(streams, report)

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
            self._send_all(self._user_streams(user_id), report)


def _disown(live: LiveOrder, owner: Any, order_id: Any) -> None:
    """Remove an order's newest ClOrdID from the ClOrdID lookup table of the FIX session that owns it, if any."""
    if owner is not None:
        order_ids: dict[Any, Any] = owner.live
        name = live.terms.client_order_id
        if order_ids.get(name) == order_id:
            del order_ids[name]


def _busted_fill(streams: list[Stream], bust: Any) -> Execution | None:
    """Return the execution report of a busted (cancelled) trade, if one of the FIX sessions still stores it."""
    for stream in streams:
        for report in chain(reversed(stream.waiting), reversed(stream.numbered)):
            if type(report) is _execution and report.trade_id == bust.trade_id:
                order = report.order
                if order.instrument_id == bust.instrument_id and order.direction == bust.direction:
                    return report  # type: ignore[no-any-return]
    return None


def _order_ids(event: Any) -> list[int]:
    """Return the orders that an event fills or modifies."""
    if type(event) is _TRADED:
        return [event.buy_order_id, event.sell_order_id]
    return [event.order_id] if type(event) is OrderModified else []
