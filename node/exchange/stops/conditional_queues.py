"""Helpers that add a conditional order to the queue in which it waits for its trigger price, remove it again, and
record its outcome. `triggers` and `brackets` both use them.
"""

from __future__ import annotations

from node.exchange.contracts.instruments import Instrument
from node.exchange.events import ConditionalEnded, Event
from node.exchange.state import State
from node.exchange.stops import records
from node.exchange.stops.conditionals import PRIVATE, Conditional, Watch
from node.exchange.types import ConditionalChange


def refresh_watched(state: State, instrument: Instrument) -> None:
    """Update the flag that says whether an instrument's trades must be checked for conditional or liquidation orders.
    Call this after adding or removing such an order.
    """
    name, triggers = instrument.instrument_id, state.triggers
    instrument.watched = (
        name in triggers.watches
        or name in triggers.halted
        or name in triggers.legs
        or name in state.liquidations.watched
    )


def watch(state: State, conditional: Conditional) -> None:
    """Queue a conditional order to wait for its trigger price. It must not be in a queue already."""
    watches, instrument = state.triggers.watches, conditional.instrument
    found = watches.get(instrument.instrument_id)
    if found is None:
        found = watches[instrument.instrument_id] = Watch()
    conditional.reached, conditional.code, conditional.detail = False, 0, ""
    if conditional.closing:
        conditional.misses = 0
    found.side(conditional.comparison).enter(conditional)
    refresh_watched(state, instrument)


def leave(state: State, conditional: Conditional) -> None:
    """Remove a conditional order from its queue. A bracket's stop loss or take profit that protects no lots yet is not
    queued, so nothing happens.
    """
    if conditional.dormant:
        return
    triggers, name = state.triggers, conditional.instrument.instrument_id
    key = name, conditional.direction
    if conditional.conditional_id not in triggers.starved.get(key, {}):
        key = name, conditional.direction * PRIVATE
    if not conditional.reached:
        found = triggers.watches[name]
        found.side(conditional.comparison).leave(conditional)
        if found.empty:
            del triggers.watches[name]
            refresh_watched(state, conditional.instrument)
    elif conditional.queued_order_id:
        conditional.queued_order_id = conditional.queued_filled = 0
    elif triggers.retries.moment_ns(conditional.conditional_id):
        triggers.retries.drop(conditional.conditional_id)
    elif conditional.conditional_id in (starved := triggers.starved.get(key, {})):
        del starved[conditional.conditional_id]
        if not starved:
            del triggers.starved[key]
    elif triggers.fired.pop(conditional.conditional_id, None) is None:
        halted = triggers.halted[name]
        del halted[conditional.conditional_id]
        if not halted:
            del triggers.halted[name]
            refresh_watched(state, conditional.instrument)


def withdraw(state: State, conditional: Conditional, ended: int, code: int, detail: str, events: list[Event]) -> None:
    """Remove a conditional order from the queue in which it waits, and record its final status."""
    leave(state, conditional)
    end(state, conditional, ended, conditional.order_id, code, detail, events)


def end(
    state: State, conditional: Conditional, ended: int, order_id: int, code: int, detail: str, events: list[Event]
) -> None:
    """Record the final status (such as triggered or cancelled) of a conditional order that has already been removed
    from its queue.
    """
    triggers, account = state.triggers, conditional.account
    triggers.expiries.drop(conditional.conditional_id)
    conditional.state = ended
    conditional.ended_ns = state.time_ns
    conditional.order_id = order_id
    conditional.code = code
    conditional.detail = detail
    triggers.keep(conditional, state.rules.fair_shares)
    if conditional.follows_position:
        triggers.remove_leg(conditional)
        refresh_watched(state, conditional.instrument)
    events.append(
        ConditionalEnded(
            conditional.conditional_id,
            account.account_id,
            conditional.instrument.instrument_id,
            ended,
            order_id,
            code,
            detail,
        )
    )
    records.add(conditional, ConditionalChange.ENDED, events)
