"""Finds the contested instruments: those of a running contest in which a recorded or simulated market is played.

There, entrants trade only with that market, and its own price values their positions, triggers conditional orders and
settles the day (RULES.md, contest-markets). Matching, risk checks and settlement read `Instrument.contested`, and
`Instrument.private_fills` for rounds that began at level 9 or later.
"""

from __future__ import annotations

from typing import Final

from node.exchange.admin.contests import Contest
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import (
    ContestChanged,
    Event,
    GeneratorChanged,
    InstrumentListed,
    InstrumentRelisted,
    InstrumentStatusChanged,
    PlaybackChanged,
    RulesRaised,
    SnapshotPlayed,
)
from node.exchange.markets import generator
from node.exchange.markets.sources import Source, source_of
from node.exchange.state import State

OF_ALL: Final = (ContestChanged, GeneratorChanged, PlaybackChanged, RulesRaised)
OF_ONE: Final = (InstrumentListed, InstrumentRelisted, InstrumentStatusChanged)
CHANGES: Final = (*OF_ALL, *OF_ONE)


def may_have_changed(state: State, events: list[Event]) -> bool:
    """Return True if a command may have changed which instruments are contested, or where entrants may open."""
    for event in events:
        if type(event) is SnapshotPlayed:
            if _is_outdated(state, state.instruments[event.instrument_id]):
                return True
        elif type(event) in CHANGES:
            return True
    return False


def changed_instruments(state: State, events: list[Event]) -> list[Instrument] | None:
    """Return the instruments to refresh after a command that `may_have_changed` some, or None for all."""
    if not state.rules.checks_changed_instruments or any(type(event) in OF_ALL for event in events):
        return None
    named = (event for event in events if isinstance(event, (SnapshotPlayed, *OF_ONE)))
    return [state.instruments[name] for name in dict.fromkeys(event.instrument_id for event in named)]


def _is_outdated(state: State, instrument: Instrument) -> bool:
    if instrument.has_source != _has_source(state, instrument):
        return True
    return instrument.contested != bool(_contests(state, instrument))


def refresh(state: State) -> None:
    for contest in state.contests.by_id.values():
        contest.has_market = False
    for instrument in state.instruments.values():
        refresh_instrument(state, instrument)


def refresh_instrument(state: State, instrument: Instrument) -> None:
    instrument.has_source = _has_source(state, instrument)
    contests = _contests(state, instrument)
    instrument.contested = bool(contests)
    instrument.private_fills = state.rules.private_markets and any(not one.shares_book for one in contests)
    for contest in contests:
        contest.has_market = True
        contest.tapes.pop(instrument.instrument_id, None)


def has_private_round(state: State) -> bool:
    """Return True if the entrants of a running round trade with their own copies of a played market."""
    if not state.rules.private_markets:
        return False
    return any(one.has_market and one.running and not one.shares_book for one in state.contests.by_id.values())


def _has_source(state: State, instrument: Instrument) -> bool:
    """Return True if a market is played in an instrument, or is about to be. Users can empty its book, so what counts
    is that the source goes on.
    """
    source = source_of(state, instrument)
    if source is Source.RECORDED:
        return True
    if source is Source.GENERATED and generator.simulates(state, instrument):
        return True
    played = instrument.played
    if played is None:
        return False
    if played.generated:  # a stopped generator's last quotes do not count
        return source is Source.GENERATED
    return bool(played.bid_ticks or played.ask_ticks)  # unlike in `pauses`, a feed counts only while it quotes


def _contests(state: State, instrument: Instrument) -> list[Contest]:
    """Return the running contests that include an instrument, if a played market has given it a mark. It stays
    contested after that market has ended, until no running contest includes it. If the organiser takes it out, it stays
    contested while an entrant holds it.
    """
    played = instrument.played
    if played is None or not played.mark_ticks or not (instrument.has_source or instrument.contested):
        return []
    running = [contest for contest in state.contests.by_id.values() if contest.running]
    including = [contest for contest in running if contest.includes(instrument)]
    if including or not instrument.contested:
        return including
    return [contest for contest in running if _holds(contest, instrument)]


def holder(state: State, instrument: Instrument) -> Contest | None:
    """Return a running contest in which an entrant has a position in an instrument, or None."""
    return next((one for one in state.contests.by_id.values() if one.running and _holds(one, instrument)), None)


def _holds(contest: Contest, instrument: Instrument) -> bool:
    for entrant in contest.entrants.values():
        position = entrant.account.positions.get(instrument.instrument_id)
        if position is not None and (position.long.volume or position.short.volume):
            return True
    return False
