"""The file format in which nodes store recorded market data for playback: one manifest, and the data files that it
lists.

Each file is compressed MessagePack, and is named by its SHA-256. Only the leader reads them: the commands in the log
carry the market snapshots themselves, so replaying the log needs no recording.
"""

from __future__ import annotations

import hashlib
import zlib
from typing import Annotated, Any, Final

import msgspec

from node.exchange.commands import (
    ListInstrument,
    ListMedianInstrument,
    PlaySnapshot,
    SetCalendar,
    SetSchedule,
    StartPlayback,
)

FORMAT: Final = 1
FILE_BYTES_MAX: Final = 700_000  # in base64, a file fits the default limit of a request body
UNPACKED_BYTES_MAX: Final = 32 * 2**20
DIGEST_PATTERN: Final = r"^[0-9a-f]{64}\Z"

Digest = Annotated[str, msgspec.Meta(pattern=DIGEST_PATTERN)]
Moment = tuple[int, list[PlaySnapshot]]  # a time, and the snapshots of all contracts that have one then


class BadFile(ValueError):
    """A file of a market data recording is missing, damaged, or in the wrong format."""


class DayPrices(msgspec.Struct, frozen=True, array_like=True):
    """One contract's price range, price limits and settlement price on a recorded day, in ticks. 0 means that the
    recording lacks the price.
    """

    instrument_id: str
    calendar_id: str
    low: int  # of all quotes and trades
    high: int
    lower_limit: int
    upper_limit: int
    settlement: int


class PlannedDay(msgspec.Struct, frozen=True):
    """One trading day of a recording: its time span, its session calendars and each contract's prices."""

    trading_day: Annotated[int, msgspec.Meta(ge=1990_01_01, le=2199_12_31)]
    start_ns: int  # shortly before the first snapshot
    last_ns: int
    calendars: list[SetCalendar]
    prices: list[DayPrices]


class Part(msgspec.Struct, frozen=True, array_like=True):
    """A reference to one data file of a market recording. The file holds the market snapshots up to the time
    `last_ns`.
    """

    digest: Digest
    last_ns: int


class Manifest(msgspec.Struct, frozen=True):
    """The table of contents of a market data recording: its instruments, trading days and data files."""

    format: Annotated[int, msgspec.Meta(ge=FORMAT, le=FORMAT)]
    name: str
    recorded_time: bool  # it sets the exchange's clock; otherwise it plays in the exchange's own time
    instruments: list[ListInstrument | ListMedianInstrument]  # listed with these terms if the exchange lacks them
    days: Annotated[list[PlannedDay], msgspec.Meta(min_length=1)]
    parts: Annotated[list[Part], msgspec.Meta(min_length=1)]
    history: list[Digest] = []  # files with encoded commands that import the days before the recording
    schedules: list[SetSchedule] = []  # margin steps and order fees, for the instruments that have none

    def digests(self) -> list[str]:
        """Return the SHA-256 names of all of the recording's files except the manifest itself."""
        return [*self.history, *(part.digest for part in self.parts)]

    def start(self, digest: str, speed: int, paused: bool, request_id: str, by: str = "") -> StartPlayback:
        """Return the command that starts playing this recording. `digest` is the SHA-256 of the manifest file."""
        instruments = [terms.instrument_id for terms in self.instruments]
        start_ns, end_ns = self.days[0].start_ns, self.parts[-1].last_ns
        return StartPlayback(
            digest, self.name, instruments, start_ns, end_ns, self.recorded_time, speed, paused, request_id, by
        )


def digest_of(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def encode(content: Manifest | list[Any]) -> bytes:
    return zlib.compress(msgspec.msgpack.encode(content))


def decode[T](data: bytes, kind: type[T]) -> T:
    """Decompress and decode one file of a recording. Raises BadFile."""
    try:
        return msgspec.msgpack.decode(zlib.decompressobj().decompress(data, UNPACKED_BYTES_MAX), type=kind)
    except (zlib.error, msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise BadFile(
            f"file {digest_of(data)} is not part of a recording that this release can play: {error}"
        ) from None
