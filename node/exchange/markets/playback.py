"""Commands that control the replay of recorded market data: its position, its speed and, optionally, the exchange's
clock (RULES.md, playback).

The recording itself is not in the state. The leader reads it and proposes one PlayMoment command for each timestamp in
it.
"""

from __future__ import annotations

from typing import Final

from node.exchange import rejects
from node.exchange.admin import contest_market
from node.exchange.commands import PlayMoment, SetPace, StartPlayback, StopPlayback
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import Event, MomentPlayed, PlaybackChanged
from node.exchange.identity.logins import check_known
from node.exchange.markets import price_bound, snapshot_orders
from node.exchange.markets.market_account import clear_orders
from node.exchange.markets.playback_state import SPEED_MAX, STEP_NS_MAX, TIME_NS_MAX, TIME_NS_MIN
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.texts import check_note
from node.exchange.trading_day import timers
from node.exchange.types import TEXT_MAX, Phase

INSTRUMENTS_MAX: Final = 500  # per recording
NAME_MAX: Final = 200


def start(state: State, command: StartPlayback, raw: bytes, events: list[Event]) -> None:
    """Start replaying recorded market data, replacing any replay in progress. A retry with the same `request_id`
    changes nothing.
    """
    check_known(state, command, state.rules.has_market)
    playback = state.playback
    if _is_repeated(state, command.request_id, events):
        return
    check_note("recording", command.recording, rejects.BAD_PLAYBACK, TEXT_MAX)
    check_note("name", command.name, rejects.BAD_PLAYBACK, NAME_MAX)
    _check_range(state, "instruments", len(command.instruments), 1, INSTRUMENTS_MAX)
    for instrument_id in command.instruments:
        check_note("instrument_id", instrument_id, rejects.BAD_PLAYBACK, TEXT_MAX)
    _check_range(state, "start_ns", command.start_ns, TIME_NS_MIN, TIME_NS_MAX)
    _check_range(state, "end_ns", command.end_ns, command.start_ns, TIME_NS_MAX)
    _check_range(state, "speed", command.speed, 0, SPEED_MAX)
    if playback.recorded_time:
        if not command.recorded_time or command.start_ns <= state.time_ns:
            raise Refused(rejects.PLAYBACK_REFUSED, Message("recording_in_the_past", now_ns=state.time_ns))
    elif command.recorded_time and (state.trading_day or state.instruments):
        raise Refused(rejects.PLAYBACK_REFUSED, Message("exchange_has_real_time"))
    elif state.rules.fair_contests:
        _check_not_held(state, command.instruments)
    events.append(PlaybackChanged())
    _clear_books(state, events)
    previous = _playing(state)
    playback.recording, playback.name = command.recording, command.name
    playback.instruments = list(command.instruments)
    playback.start_ns, playback.end_ns = command.start_ns, command.end_ns
    if not playback.recorded_time:  # otherwise the clock continues from its current time
        playback.position_ns = command.start_ns
        if command.recorded_time:
            playback.recorded_time = True
            state.time_ns = command.start_ns
            state.matcher.stay_ns = 0
            state.contests.sample_ns = 0
    playback.speed, playback.paused, playback.until_ns = command.speed, command.paused, 0
    playback.ended = False
    playback.request_id = command.request_id
    if state.rules.fair_contests:  # the generator's last quotes would stand until the recording jumps away from them
        _clear_books(state, events)
    price_bound.lift_ended(state, previous, events)


def _check_not_held(state: State, instrument_ids: list[str]) -> None:
    """Raise Refused if an entrant's position would take the foreseeable jump to a recording's first price."""
    for name in instrument_ids:
        instrument = state.instruments.get(name)
        contest = None if instrument is None else contest_market.holder(state, instrument)
        if contest is not None:
            raise Refused(
                rejects.PLAYBACK_REFUSED, Message("recording_in_round", instrument_id=name, name=contest.name)
            )


def stop(state: State, command: StopPlayback, raw: bytes, events: list[Event]) -> None:
    """Stop replaying recorded market data, and remove its orders from the books. Nothing changes if the replay has
    already ended.
    """
    check_known(state, command, state.rules.has_market)
    playback = state.playback
    if command.recording != playback.recording or not playback.recording:
        raise Refused(rejects.NO_PLAYBACK, Message("no_playback"))
    events.append(PlaybackChanged())
    _clear_books(state, events)
    previous = _playing(state)
    playback.ended, playback.until_ns = True, 0
    price_bound.lift_ended(state, previous, events)


def set_pace(state: State, command: SetPace, raw: bytes, events: list[Event]) -> None:
    check_known(state, command, state.rules.has_market)
    playback = state.playback
    if _is_repeated(state, command.request_id, events):
        return
    if not playback.active:
        raise Refused(rejects.NO_PLAYBACK, Message("no_playback"))
    _check_range(state, "speed", command.speed, -1, SPEED_MAX)
    _check_range(state, "paused", command.paused, -1, 1)
    _check_range(state, "step_ns", command.step_ns, 0, STEP_NS_MAX)
    if command.speed >= 0:
        playback.speed = command.speed
    if command.paused >= 0:
        playback.paused, playback.until_ns = command.paused == 1, 0
    if command.step_ns:
        playback.paused = True
        playback.until_ns = min(TIME_NS_MAX, (playback.until_ns or playback.position_ns) + command.step_ns)
    playback.request_id = command.request_id or playback.request_id
    events.append(PlaybackChanged())


def play_moment(state: State, command: PlayMoment, raw: bytes, events: list[Event]) -> None:
    """Advance the replay of recorded market data to a later timestamp, run the timers that are due by then, and apply
    the snapshots recorded at that timestamp.

    The command is rejected unless it continues from the replay's current position, so each timestamp is played exactly
    once.
    """
    check_known(state, command, state.rules.has_market)
    playback = state.playback
    allowed = playback.running and command.recording == playback.recording
    latest_ns = playback.until_ns if playback.until_ns and not command.skips else TIME_NS_MAX
    if not (allowed and command.after_ns == playback.position_ns < command.time_ns <= latest_ns):
        raise Refused(rejects.SNAPSHOT_OUT_OF_ORDER, Message("moment_not_next", position_ns=playback.position_ns))
    _check_range(state, "snapshots", len(command.snapshots), 0, INSTRUMENTS_MAX)
    for snapshot in command.snapshots:
        snapshot_orders.check(state, state.instrument(snapshot.instrument_id), snapshot)
    events.append(MomentPlayed(command.time_ns))
    if playback.until_ns and command.skips:
        playback.until_ns = min(TIME_NS_MAX, playback.until_ns + command.time_ns - playback.position_ns)
    playback.position_ns = command.time_ns
    if playback.position_ns == playback.until_ns:
        playback.until_ns = 0
    if playback.recorded_time:
        state.time_ns = max(state.time_ns + 1, command.time_ns)
        timers.run_due(state, events, bool(command.snapshots) and not contest_market.has_private_round(state))
    for snapshot in command.snapshots:
        snapshot_orders.play(state, state.instrument(snapshot.instrument_id), snapshot, events)


def _is_repeated(state: State, request_id: str, events: list[Event]) -> bool:
    """Return True if a playback command is a retry of the previous one, with the same request id. In that case, also
    append the response event.
    """
    check_note("request_id", request_id, rejects.BAD_PLAYBACK, TEXT_MAX)
    if not request_id or request_id != state.playback.request_id:
        return False
    events.append(PlaybackChanged())
    return True


def _playing(state: State) -> list[Instrument]:
    """Return the listed instruments of the recording, unless it has ended."""
    names = state.playback.instruments if state.playback.active else []
    return [state.instruments[name] for name in names if name in state.instruments]


def _clear_books(state: State, events: list[Event]) -> None:
    """Remove from the books the orders that the replay of recorded market data has placed. Orders in a call auction
    stay until it has matched.
    """
    for instrument in _playing(state):
        if not Phase.AUCTION_ORDER <= instrument.phase <= Phase.AUCTION_MATCH:
            clear_orders(instrument, events)


def _check_range(state: State, field: str, value: int, least: int, most: int) -> None:
    if not least <= value <= most:
        raise Refused(rejects.BAD_PLAYBACK, state.rules.words.outside(field, value, least, most))


HANDLERS: Final[Handlers] = {StartPlayback: start, StopPlayback: stop, SetPace: set_pace, PlayMoment: play_moment}
