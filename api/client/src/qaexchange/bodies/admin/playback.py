"""Responses about the playback of recorded market data."""

from __future__ import annotations

from decimal import Decimal

import msgspec


class Playback(msgspec.Struct, kw_only=True):
    """The status of the current or last playback of recorded market data.

    Its timestamps are times within the recorded data, not the current time.
    """

    state: str  # none, playing, paused or ended
    name: str
    instruments: list[str]
    recorded_time: bool  # the exchange's clock follows the recording
    time_ns: int | None  # everything up to this time has been played
    start_ns: int | None
    end_ns: int | None
    trading_day: str | None  # the exchange's current trading day
    speed: Decimal  # a multiple of the recorded pace; 0: as fast as possible
    reached_speed: Decimal | None  # the actual speed over the last few seconds
    problem: str  # why the playback cannot continue; empty if it can
    warning: str | None = None  # set at the start if a contest may not trade the recording's contracts


class RecordingFile(msgspec.Struct):
    """An uploaded file of a market data recording, identified by its SHA-256 digest."""

    digest: str  # its SHA-256


class RecordingContent(msgspec.Struct):
    """The content of one uploaded file of a market data recording."""

    content: bytes
