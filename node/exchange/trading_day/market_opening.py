"""Opens or closes the whole market ahead of its hours (RULES.md, sessions).

Both force every calendar, until its next scheduled change. An active instrument without a calendar is closed through
its status, with a reason that Open looks for. That takes steps, which AdvanceClock commands continue.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from node.exchange.codes import CLOSED, CONTINUOUS, GFS
from node.exchange.commands import SetInstrumentStatus, SetMarketOpen
from node.exchange.contracts import listing
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import Event, InstrumentStatusChanged, MarketSwitched
from node.exchange.state import Handlers, State
from node.exchange.trading_day import market_halt, phase_changes, sessions
from node.exchange.types import InstrumentStatus

STEPS_PER_COMMAND: Final = 500  # events, plus the cost of scanning orders and holders
HOLDERS_PER_STEP: Final = 16  # a contest checks each holder of an instrument whose status has changed
STATUS_CLOSED: Final = int(InstrumentStatus.CLOSED)
REASON: Final = "the market is closed"  # stored with the instruments, also by earlier releases' consoles


def set_market_open(state: State, command: SetMarketOpen, raw: bytes, events: list[Event]) -> None:
    """Start an Open or a Close. It replaces one that is unfinished."""
    market_halt.check_level(command, state)
    switch = state.switch
    switch.is_turning = True
    switch.opens = command.is_open
    switch.cursor = 0
    events.append(MarketSwitched())
    sessions.force(state, list(state.calendars.values()), CONTINUOUS if command.is_open else CLOSED, events)
    _work(state, events)


def status_change(instrument: Instrument, opens: bool) -> SetInstrumentStatus | None:
    """Return the change that an Open or a Close makes to an instrument's status, if it makes one."""
    if opens and instrument.status == STATUS_CLOSED and instrument.status_reason == REASON:
        return SetInstrumentStatus(instrument.instrument_id, listing.ACTIVE)
    if not opens and instrument.status == listing.ACTIVE and not instrument.terms.calendar:
        return SetInstrumentStatus(instrument.instrument_id, STATUS_CLOSED, REASON)
    return None


def close_new(state: State, month: Instrument, events: list[Event]) -> None:
    """Close a month that is listed after a Close, unless an administrator has reopened its product since."""
    switch = state.switch
    is_closed = switch.cursor > 0 and not switch.opens
    change = status_change(month, opens=False)
    if not (state.rules.lists_closed_months and is_closed) or change is None:
        return
    others = (one for one in state.instruments.values() if one is not month and one.product_key == month.product_key)
    if not any(status_change(one, opens=False) for one in others):
        listing.set_instrument_status(state, change, b"", events)


def has_work(state: State) -> bool:
    """Return True if some instruments have yet to follow an Open, a Close or their calendar."""
    return state.switch.is_turning or any(calendar.following for calendar in state.calendars.values())


def due_ns(state: State) -> int:
    return state.time_ns if state.switch.is_turning else 0


def advance(state: State, events: list[Event]) -> None:
    """Take the next steps of an Open or a Close, if it has any."""
    if state.switch.is_turning:
        events.append(MarketSwitched())
        _work(state, events)


def _work(state: State, events: list[Event]) -> None:
    switch = state.switch
    steps = STEPS_PER_COMMAND
    for instrument in islice(state.instruments.values(), switch.cursor, None):
        if steps <= 0:
            return
        count = len(events)
        if _turn(state, instrument, steps, events):
            orders = sum(side.count for side in instrument.book_sides())
            steps -= orders // sessions.ORDERS_PER_STEP + len(instrument.holders) // HOLDERS_PER_STEP
        steps -= len(events) - count
        if instrument.ending == GFS:
            return
        switch.cursor += 1
    # It lasts until the calendars are done, so that each of their steps has an event that publishes the new phases.
    switch.is_turning = any(calendar.following for calendar in state.calendars.values())


def _turn(state: State, instrument: Instrument, most: int, events: list[Event]) -> bool:
    """Open or close an instrument, cancelling at most `most` orders. Return False if there was nothing to do."""
    was_ending = instrument.ending == GFS
    if was_ending:
        phase_changes.resume(state, instrument, most, events)
    change = status_change(instrument, state.switch.opens)
    if change is None or instrument.ending == GFS:
        return was_ending
    if state.switch.opens:
        listing.set_instrument_status(state, change, b"", events)
        return True
    instrument.status = change.status
    instrument.status_reason = change.reason
    events.append(InstrumentStatusChanged(instrument.instrument_id, change.status, change.reason))
    sessions.change_phase(state, instrument, CLOSED, events, most)
    return True


HANDLERS: Final[Handlers] = {SetMarketOpen: set_market_open}
