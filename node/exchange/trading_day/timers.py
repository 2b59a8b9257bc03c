"""Schedules the exchange's timed work, such as session changes and liquidations. The leader proposes an AdvanceClock
command when the time returned by `due_ns` is reached.

This module reads no clock: `due_ns` depends only on the state, and `advance_clock` uses the entry's time.
"""

from __future__ import annotations

from typing import Final

from node.exchange.admin import contest_market, contest_progress
from node.exchange.commands import AdvanceClock
from node.exchange.contracts import term_changes
from node.exchange.events import ClockAdvanced, Event
from node.exchange.funds import closed_accounts, debtor_orders, liquidation, risk_monitor
from node.exchange.identity import cancel_on_disconnect, restored_freezes
from node.exchange.state import Handlers, State
from node.exchange.stops import triggers
from node.exchange.trading_day import market_halt, market_opening, sessions, settlement


def due_ns(state: State) -> int:
    """Return the time at which the leader must next propose an AdvanceClock command to run scheduled work, or 0 if
    nothing is scheduled.
    """
    if state.playback.recorded_time:
        return _due_in_recorded_time(state)
    return _earliest([*_steps_due_ns(state), closing_due_ns(state), _wall_clock_due_ns(state)])


def closing_due_ns(state: State) -> int:
    """Return the time at which conditional orders, risk checks or liquidations are next due, or 0 if none is."""
    return _earliest([triggers.due_ns(state), risk_monitor.due_ns(state), liquidation.due_ns(state)])


def _steps_due_ns(state: State) -> list[int]:
    """Return the due time of each kind of work that follows the exchange's clock, except for `closing_due_ns`."""
    return [
        sessions.due_ns(state),
        settlement.due_ns(state),
        term_changes.due_ns(state),
        market_halt.due_ns(state),
        market_opening.due_ns(state),
        contest_progress.due_ns(state),
        debtor_orders.due_ns(state),
        restored_freezes.due_ns(state),
    ]


def _wall_clock_due_ns(state: State) -> int:
    return _earliest([cancel_on_disconnect.due_ns(state), closed_accounts.due_ns(state)])


def _earliest(moments: list[int]) -> int:
    return min([ns for ns in moments if ns], default=0)


def _due_in_recorded_time(state: State) -> int:
    """Return the wall-clock time at which an AdvanceClock command is next needed, while the exchange's clock follows a
    replay of recorded market data.

    Only PlayMoment advances that clock, so AdvanceClock is needed just for unfinished work and for the timers that use
    wall-clock time.
    """
    closing_ns = closing_due_ns(state) if contest_market.has_private_round(state) else triggers.due_ns(state)
    if 0 < _earliest([*_steps_due_ns(state), closing_ns]) <= state.time_ns:
        return state.real_ns
    return _wall_clock_due_ns(state)


def advance_clock(state: State, command: AdvanceClock, raw: bytes, events: list[Event]) -> None:
    """Run the scheduled work that is due, such as settlement, session changes and liquidations, in a fixed order. Each
    kind of work is limited per command, and any remainder stays due for the next AdvanceClock command.
    """
    effects: list[Event] = []
    recorded_time = state.playback.recorded_time
    if recorded_time and 0 < due_ns(state) <= state.real_ns:
        state.time_ns += 1
    run_due(state, effects, not recorded_time or contest_market.has_private_round(state))
    events.append(ClockAdvanced(state.trading_day))  # the response names the trading day after this work
    events += effects


def run_due(state: State, events: list[Event], checks_risk: bool) -> None:
    """Run the exchange's scheduled work that is due, such as settlement and session changes.

    Risk checks and liquidations run only if `checks_risk` is set. While the exchange's clock follows recorded market
    data, they run only at the recording's timestamps, so that every replay liquidates accounts at the same times.
    In a round with private fills they run between the snapshots instead, because they may take many commands.
    """
    if state.change is not None:  # alone, because the leader adds these events to the change's response
        term_changes.advance(state, state.change, events)
        return
    settlement.advance(state, events)
    if state.settlements.running is None:  # everything else waits until the day is settled
        market_halt.advance(state, events)
        sessions.advance(state, events)
        market_opening.advance(state, events)
        contest_progress.advance(state, events)
        triggers.advance(state, events)
        # An entrant whose stop is still queued must not be liquidated instead.
        stops_wait = contest_market.has_private_round(state) and 0 < triggers.due_ns(state) <= state.time_ns
        if checks_risk and not stops_wait:
            risk_monitor.advance(state, events)
            liquidation.advance(state, events)
        restored_freezes.advance(state, events)
        debtor_orders.advance(state, events)
        cancel_on_disconnect.advance(state, events)
        closed_accounts.advance(state)


HANDLERS: Final[Handlers] = {AdvanceClock: advance_clock}
