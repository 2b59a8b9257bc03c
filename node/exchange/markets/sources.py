"""Says who sets an instrument's prices. This module is compiled (`node.host.native`)."""

from __future__ import annotations

from enum import Enum

from node.exchange.contracts.instruments import Instrument
from node.exchange.state import State


class Source(Enum):
    """The origin of the snapshots that are played in an instrument. It is derived from the state, and never stored."""

    NONE = 0  # only users trade, or a program plays snapshots without saying that it is a live feed
    GENERATED = 1  # the generator runs, although it may not have quoted this instrument yet
    RECORDED = 2  # a recording has begun and not ended, even if it is paused
    LIVE = 3  # a feed follows the instrument, even if it is silent


def source_of(state: State, instrument: Instrument) -> Source:
    """Return who sets an instrument's prices now. A recording overrides the generator, which overrides a feed."""
    if state.playback.plays(instrument.instrument_id):
        return Source.RECORDED
    if state.generator.running:
        return Source.GENERATED
    played = instrument.played
    if played is not None and played.is_live:
        return Source.LIVE
    return Source.NONE


def goes_on(state: State, instrument: Instrument) -> bool:
    """Return True if the source that has played an instrument will send more snapshots."""
    source = source_of(state, instrument)
    if source is Source.GENERATED:  # it may never quote an instrument that an ended recording has left
        played = instrument.played
        return played is not None and (played.generated or played.is_live)
    return source is not Source.NONE
