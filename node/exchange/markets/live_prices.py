"""Commands with which a live feed says what its snapshots cannot (RULES.md, live-prices)."""

from __future__ import annotations

from typing import Final

from node.exchange.commands import AddMissedTrades, SetLive
from node.exchange.events import Event, LiveSet, MissedTradesAdded
from node.exchange.identity.logins import check_known
from node.exchange.markets import price_bound
from node.exchange.markets.snapshot_orders import check_range, lots_max, played_of
from node.exchange.state import Handlers, State
from node.exchange.types import saturate

INSTRUMENTS_MAX: Final = 5_000  # per command


def set_live(state: State, command: SetLive, raw: bytes, events: list[Event]) -> None:
    """Record that a live feed follows some instruments, or no longer does. One without a snapshot is left out."""
    check_known(state, command, state.rules.reopens_at_market)
    check_range(state, "instruments", len(command.instrument_ids), 1, INSTRUMENTS_MAX)
    instruments = [state.instrument(name) for name in command.instrument_ids]
    for instrument in instruments:
        if instrument.played is not None:
            instrument.played.is_live = command.is_live
            if command.is_live and not state.generator.running:
                state.market.has_real_prices = state.rules.remembers_feeds
    events.append(LiveSet())
    price_bound.lift_ended(state, instruments, events)


def has_real_prices(state: State) -> bool:
    """Return True if the exchange's latest prices came from a live feed, even one that has stopped. O(instruments)."""
    if state.generator.running:
        return False
    if state.market.has_real_prices:
        return True
    # Earlier rules levels do not record it, so judge by the contract that was played last.
    markets = [instrument.played for instrument in state.instruments.values() if instrument.played is not None]
    latest = max(markets, key=lambda played: played.index, default=None)
    if latest is None:
        return False
    is_recorded = latest.position.instrument.instrument_id in state.playback.instruments
    return latest.is_live or not (latest.generated or is_recorded)


def add_missed_trades(state: State, command: AddMissedTrades, raw: bytes, events: list[Event]) -> None:
    """Bring the day's statistics up to a feed's totals, without a trade."""
    check_known(state, command, state.rules.reopens_at_market)
    instrument = state.instrument(command.instrument_id)
    low, high = command.low_ticks, command.high_ticks
    played_volume = 0 if instrument.played is None else instrument.played.day_volume
    check_range(state, "volume", command.volume, played_volume + 1, lots_max(instrument))
    check_range(state, "low_ticks", low, instrument.lower_limit_ticks, instrument.upper_limit_ticks)
    check_range(state, "high_ticks", high, low, instrument.upper_limit_ticks)
    check_range(state, "open_ticks", command.open_ticks, low, high)

    played = played_of(state, instrument)
    volume = command.volume - played_volume
    turnover = min(max(command.turnover_ticks - played.day_turnover_ticks, low * volume), high * volume)
    played.day_volume += volume
    played.day_turnover_ticks = saturate(played.day_turnover_ticks + turnover)
    played.missed_volume += volume
    played.missed_prices = [command.open_ticks, high, low]
    instrument.day_volume += volume
    instrument.market_volume += volume
    instrument.day_turnover_ticks += turnover
    instrument.day_open_ticks = command.open_ticks
    instrument.day_high_ticks = max(instrument.day_high_ticks, high)
    instrument.day_low_ticks = min(instrument.day_low_ticks or low, low)
    calendar = state.calendars.get(instrument.terms.calendar)
    if calendar is not None and not calendar.hour_ns:  # the last hour has begun, and most of these lots precede it
        played.hour_volume += volume
        played.hour_turnover_ticks = saturate(played.hour_turnover_ticks + turnover)
        instrument.hour_volume += volume
        instrument.hour_turnover_ticks += turnover
    events.append(MissedTradesAdded(instrument.instrument_id, volume, turnover, command.open_ticks, high, low))


HANDLERS: Final[Handlers] = {SetLive: set_live, AddMissedTrades: add_missed_trades}
