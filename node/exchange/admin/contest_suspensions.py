"""A contract stays suspended while any paused contest halts it (RULES.md, contest-halts).

All contests share one market. If one class could restart it, the absent students of another would be liquidated.
`Contest.halts_market` records each halt, and a halted contract's `status_reason` names one of the contests that halt
it. Below rules level 13 that flag is never set, so only the first contest's halt counts.
"""

from __future__ import annotations

from typing import Final

from node.exchange import rejects
from node.exchange.admin.contests import NAMED_MAX, Contest, Status, public_id
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import Event, InstrumentStatusChanged
from node.exchange.messages import Message, first_names
from node.exchange.rejects import Refused
from node.exchange.state import State
from node.exchange.trading_day import sessions
from node.exchange.types import InstrumentStatus

ACTIVE: Final = int(InstrumentStatus.ACTIVE)
AUCTION: Final = int(InstrumentStatus.AUCTION)
SUSPENDED: Final = int(InstrumentStatus.SUSPENDED)


def halt_market(state: State, contest: Contest, events: list[Event]) -> None:
    """Suspend a paused contest's instruments, and release those that it no longer includes."""
    contest.halts_market = state.rules.shares_halts
    for instrument in state.instruments.values():
        if contest.includes(instrument):
            if instrument.status == ACTIVE:
                _set_status(state, instrument, SUSPENDED, _reason(contest), events)
        elif contest.halts_market and _is_suspended_for(contest, instrument):
            _release(state, instrument, events)


def resume_market(state: State, contest: Contest, events: list[Event]) -> None:
    """End a contest's halt. Its instruments resume, unless another contest halts them or an administrator has changed
    their status since.
    """
    contest.halts_market = False
    for instrument in state.instruments.values():
        if _is_suspended_for(contest, instrument):
            _release(state, instrument, events)


def halt_new(state: State, instrument: Instrument, events: list[Event]) -> None:
    """Suspend a newly listed instrument if a contest halts it."""
    reason = halt_reason(state, instrument)
    if reason:
        _set_status(state, instrument, SUSPENDED, reason, events)


def halt_reason(state: State, instrument: Instrument) -> str:
    """Return the reason with which a contest's halt suspends an instrument, or "" if no contest halts it."""
    halting = _halting(state, instrument)
    if not halting:
        return ""
    return _reason(halting[0])


def waiting_halt_reason(state: State, instrument: Instrument) -> str:
    """Return the reason of the halt that takes over when an administrator resumes an instrument, or "".

    Ending the administrator's own suspension must not end a class's halt by accident. Resuming an instrument that
    shows the halt is deliberate, and overrides it.
    """
    shows_halt = any(_is_suspended_for(contest, instrument) for contest in _halting(state, instrument))
    if shows_halt or instrument.status == ACTIVE:
        return ""
    return halt_reason(state, instrument)


def check_resume(state: State, contest: Contest) -> None:
    """Raise Refused if the halts of other contests would leave a resumed contest nothing to trade."""
    blocking: dict[int, str] = {}
    for instrument in state.instruments.values():
        if not contest.includes(instrument):
            continue
        if instrument.status in (ACTIVE, AUCTION):
            return
        if instrument.status != SUSPENDED:
            continue
        others = [other for other in _halting(state, instrument) if other is not contest]
        if not others and _is_suspended_for(contest, instrument):
            return
        for other in others:
            blocking[other.contest_id] = f"{other.name} ({public_id(other.contest_id)})"
    if blocking:
        names = first_names(list(blocking.values()), NAMED_MAX)
        first = public_id(next(iter(blocking)))
        raise Refused(rejects.CONTEST_CONFLICT, Message("contest_halted", name=contest.name, others=names, first=first))


def adopt(state: State) -> None:
    """Record the halts that are in force at the upgrade to level 13."""
    for contest in state.contests.by_id.values():
        if contest.status == Status.PAUSED:
            instruments = state.instruments.values()
            contest.halts_market = any(_is_suspended_for(contest, instrument) for instrument in instruments)


def _halting(state: State, instrument: Instrument) -> list[Contest]:
    contests = state.contests.by_id.values()
    return [contest for contest in contests if contest.halts_market and contest.includes(instrument)]


def _reason(contest: Contest) -> str:
    return f"contest {public_id(contest.contest_id)} is paused"


def _is_suspended_for(contest: Contest, instrument: Instrument) -> bool:
    return instrument.status == SUSPENDED and instrument.status_reason == _reason(contest)


def _release(state: State, instrument: Instrument, events: list[Event]) -> None:
    """Pass an instrument to the next contest that halts it, or resume it if there is none."""
    reason = halt_reason(state, instrument)
    _set_status(state, instrument, SUSPENDED if reason else ACTIVE, reason, events)


def _set_status(state: State, instrument: Instrument, status: int, reason: str, events: list[Event]) -> None:
    instrument.status = status
    instrument.status_reason = reason
    events.append(InstrumentStatusChanged(instrument.instrument_id, status, reason))
    sessions.refresh(state, instrument, events)
