"""Publishes changes to orders, conditional orders, risk, logins and notices to their subscribers.

Changes are looked up once per applied entry, and only for channels with subscribers. Each object is sent in its state
after the entry. Changes are neither numbered nor kept, since REST provides the current state. None is skipped either,
so a slow client is disconnected when its queue fills. Notices are the exception: recent ones are resent.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, Protocol

from api.access.audit.origin import address_in
from api.base.frame_encoding import Update
from api.operations.responses import admin as admin_views
from api.operations.responses import objects as render
from api.socket_backend.publishing.notices import AccountNotices
from api.socket_backend.values import Changed
from node.exchange.events import (
    BracketTriggered,
    ConditionalEnded,
    ConditionalModified,
    ConditionalPlaced,
    ConditionalWaiting,
    Event,
    LiquidationEnded,
    LiquidationStarted,
    LiquidationStepped,
    NewPlaceSeen,
    OrderAccepted,
    OrderCancelled,
    OrderModified,
    RiskAlerted,
    TradeExecuted,
)
from node.exchange.execution.orders import Order
from node.exchange.funds.liquidation import Liquidation
from node.exchange.funds.risk_monitor import Alert
from node.exchange.identity.credentials import Login
from node.exchange.machine import Machine
from node.exchange.stops.triggers import Conditional
from qaexchange.bodies.events import (
    AlertEvent,
    ConditionalEvent,
    LiquidationEvent,
    LoginEvent,
    NoticeEvent,
    WatchedOrder,
)

Topic = tuple[str, str]  # a channel, and a user or instrument within it
EVERY: Final = ""  # the subject that matches all changes of a channel
NOTICES: Final = "notices"

# Sets of types, because this check runs for every event.
CONDITIONAL_EVENTS: Final = frozenset(
    (ConditionalPlaced, ConditionalModified, ConditionalWaiting, BracketTriggered, ConditionalEnded)
)
ORDER_EVENTS: Final = frozenset((OrderAccepted, OrderCancelled, OrderModified))
LIQUIDATION_EVENTS: Final = frozenset((LiquidationStarted, LiquidationStepped, LiquidationEnded))


class ChangeListener(Protocol):
    """A socket that receives order, conditional order, risk, login or notice updates."""

    def changed(self, update: Update[Changed]) -> None: ...

    def noticed(self, notices: list[NoticeEvent]) -> None: ...


class Changes:
    """Tracks subscribers to order, conditional order, risk, login and notice updates, and publishes to them."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._watchers: dict[str, dict[str, dict[ChangeListener, None]]] = {}  # by channel, then subject
        self.notices = AccountNotices(machine)

    def watch(self, watcher: ChangeListener, topic: Topic) -> None:
        channel, subject = topic
        self._watchers.setdefault(channel, {}).setdefault(subject, {})[watcher] = None
        if channel == NOTICES and (recent := self.notices.recent(subject)):
            watcher.noticed(recent)

    def leave(self, watcher: ChangeListener, topic: Topic) -> None:
        channel, subject = topic
        subjects = self._watchers.get(channel, {})
        watchers = subjects.get(subject, {})
        watchers.pop(watcher, None)
        if not watchers:
            subjects.pop(subject, None)
            if not subjects:
                self._watchers.pop(channel, None)

    def observe(self, index: int, events: Sequence[Event], notable: Sequence[Event] | None = None) -> None:
        """Notify subscribers of the orders, risk alerts, logins and notices that a just-applied log entry changed.

        `notable` is the events without routine order events (`EntrySummary`), if the caller has that list.
        """
        for user_id, occurrences in self.notices.observe(index, events, notable).items():
            if owners := self._watchers.get(NOTICES, {}).get(user_id):
                notices = [self.notices.render(one) for one in occurrences]
                for owner in tuple(owners):
                    owner.noticed(notices)
        for channel, subjects in tuple(self._watchers.items()):
            if channel == NOTICES:
                continue
            for subject, things in _CHANGED[channel](self._machine, events).items():
                watchers = subjects.get(subject, {}) | subjects.get(EVERY, {})
                if watchers:
                    update = Update(Changed([_TO_EVENT[type(thing)](thing, index) for thing in things.values()]))
                    for watcher in tuple(watchers):
                        watcher.changed(update)


Found = dict[str, dict[Any, Any]]  # subject -> id -> changed object


def _conditionals(machine: Machine, events: Iterable[Event]) -> Found:
    """Return the changed conditional orders, by user."""
    found: Found = {}
    for event in events:
        if type(event) in CONDITIONAL_EVENTS:
            conditional = machine.triggers.conditionals.get(event.conditional_id)  # type: ignore[attr-defined]
            if conditional is not None:  # None: the same entry evicted it (only below rules level 4)
                of_user = found.setdefault(conditional.account.user.user_id, {})
                of_user[conditional.conditional_id] = conditional
    return found


def _orders(machine: Machine, events: Iterable[Event]) -> Found:
    """Return the changed orders, by instrument."""
    found: Found = {}
    for event in events:
        if type(event) is TradeExecuted:
            numbers = [event.buy_order_id, event.sell_order_id]
        elif type(event) in ORDER_EVENTS:
            numbers = [event.order_id]  # type: ignore[attr-defined]
        else:
            continue
        of_instrument = found.setdefault(event.instrument_id, {})  # type: ignore[attr-defined]
        for number in numbers:
            order = machine.orders.get(number)
            if order is not None:  # None: the same entry evicted it (only below rules level 4)
                of_instrument[number] = order
    return found


def _risk(machine: Machine, events: Iterable[Event]) -> Found:
    """Return the risk alerts in `events`, and the forced liquidations that these events started, advanced, ended or
    filled.
    """
    changed: dict[Any, Any] = {}
    running = machine.liquidations.running
    for event in events:
        liquidations: Sequence[Liquidation | None] = ()
        if type(event) is RiskAlerted:
            changed["alert", event.alert_id] = Alert(
                event.alert_id,
                machine.time_ns,
                event.account_id,
                event.level,
                event.previous_level,
                event.margin_units,
                event.balance_units,
            )
        elif type(event) in LIQUIDATION_EVENTS:
            liquidations = (_liquidation(machine, event.account_id, event.liquidation_id),)  # type: ignore[attr-defined]
        elif running and type(event) is TradeExecuted:
            liquidations = running.get(event.buy_account_id), running.get(event.sell_account_id)
        for one in liquidations:
            if one is not None:
                changed["liquidation", one.liquidation_id] = one
    return {EVERY: changed} if changed else {}


def _liquidation(machine: Machine, account_id: str, number: int) -> Liquidation | None:
    running = machine.liquidations.running.get(account_id)
    if running is not None and running.liquidation_id == number:
        return running
    return next((ended for ended in reversed(machine.liquidations.finished) if ended.liquidation_id == number), None)


def _logins(machine: Machine, events: Iterable[Event]) -> Found:
    """Return the logins from IP addresses that are new for the user, grouped by user."""
    found: Found = {}
    for event in events:
        if type(event) is NewPlaceSeen:
            login = machine.users[event.user_id].logins.get(event.login_id)
            if login is not None:  # None: the same log entry ended the login session
                found.setdefault(event.user_id, {})[event.login_id] = login
    return found


_CHANGED: Final[dict[str, Callable[[Machine, Iterable[Event]], Found]]] = {
    "conditional": _conditionals,
    "logins": _logins,
    "orders": _orders,
    "risk": _risk,
}
# Renders each kind of object in its state after the entry.
_TO_EVENT: Final[dict[type, Callable[[Any, int], Any]]] = {
    Conditional: lambda one, index: ConditionalEvent(**render.conditional_body(one), log_index=index),
    Order: lambda one, index: WatchedOrder(*render.order_fields(render.view(one)), log_index=index),
    Alert: lambda one, index: AlertEvent(**admin_views.alert_row(one), log_index=index),
    Login: lambda one, index: LoginEvent(
        session_id=one.login_id,
        address=address_in(one.origin),
        client=one.client,
        time_ns=one.began_ns,
        log_index=index,
    ),
    Liquidation: lambda one, index: LiquidationEvent(**admin_views.liquidation_row(one), log_index=index),
}
