"""Finds the exchange that an earlier `qaexchange up --play` created for the same market data.

The digest of a packed recording cannot identify it, because that changes with the file's name, the configured fees and
the release. Each exchange therefore keeps a fingerprint of its source files. Exchanges of 0.10.0 and 0.11.0 have none,
and are recognised by what they play.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from node.exchange.commands import StartPlayback
from node.exchange.trading_day.calendar import SECOND_NS
from node.prices.playback import disguise, files, opening
from node.prices.playback.files import BadFile, Manifest
from node.prices.playback.store import DIRECTORY, Store
from node.recordings.files import find
from storage import files as storage_files

PREFIX: Final = "play-"
NAME_CHARACTERS: Final = 12  # of the recording's digest, in the name of its data directory
FINGERPRINT_FILE: Final = "source.sha256"
# Releases differ in when they play a bar's prices, and in the book that they make up around them.
TIME_TOLERANCE_NS: Final = 12 * 3_600 * SECOND_NS
PRICE_TOLERANCE_TICKS: Final = 2


class Match(IntEnum):
    """How well an exchange fits a recording. A higher value is a better fit."""

    NONE = 0
    SAME_NAME = 1  # with the same contracts and days, if its prices are no longer stored
    SAME_PRICE_RANGES = 2  # with the same contracts and days
    SAME_SNAPSHOTS = 3
    SAME_SOURCE = 4
    SAME_RECORDING = 5

    @property
    def is_certain(self) -> bool:
        return self >= Match.SAME_SNAPSHOTS


@dataclass(frozen=True)
class PlayedExchange:
    """The data directory of an exchange that `up --play` created."""

    directory: Path
    fingerprint: str
    start: StartPlayback | None  # None if its file is damaged
    manifest: Manifest | None  # None once `market play` has replaced the first recording
    used_at: float

    def match(self, fingerprint: str, digest: str, wanted: Manifest) -> Match:
        """Compare this exchange with a newly packed recording, whose manifest `wanted` has the hash `digest`."""
        if self.directory.name == directory_name(digest):
            return Match.SAME_RECORDING
        if self.fingerprint == fingerprint:
            return Match.SAME_SOURCE
        stored = self.manifest
        if stored is not None and (stored.digests(), stored.days) == (wanted.digests(), wanted.days):
            return Match.SAME_SNAPSHOTS
        if self.fingerprint or self.start is None or not _same_contracts_and_days(self.start, wanted):
            return Match.NONE
        if stored is None:
            return Match.SAME_NAME if self.start.name == wanted.name != disguise.NAME else Match.NONE
        is_similar = bool(stored.history) == bool(wanted.history) and _same_price_ranges(stored, wanted)
        return Match.SAME_PRICE_RANGES if is_similar else Match.NONE


class Candidate(NamedTuple):
    """An exchange that may be the one of a recording."""

    same_name: bool
    match: Match
    exchange: PlayedExchange

    @property
    def may_be_deleted(self) -> bool:
        """False if it only resembles the recording, or belongs to a copy of it, perhaps that of another class."""
        return self.same_name and self.match.is_certain


def candidates(existing: Iterable[PlayedExchange], fingerprint: str, digest: str, wanted: Manifest) -> list[Candidate]:
    """Return the exchanges that fit a recording, the best first. The arguments are those of `PlayedExchange.match`."""
    found = []
    for one in existing:
        if match := one.match(fingerprint, digest, wanted):
            same_name = one.start.name == wanted.name if one.start else False
            found.append(Candidate(same_name or match == Match.SAME_RECORDING, match, one))
    return sorted(found, key=lambda one: (one.same_name, one.match), reverse=True)


def directory_name(digest: str) -> str:
    return PREFIX + digest[:NAME_CHARACTERS]


def find_exchanges(data_dir: Path) -> list[PlayedExchange]:
    """Return the exchanges of `up --play` in a data directory, the most recently used first.

    A directory that the user has renamed or copied is not one of them.
    """
    pattern = PREFIX + "[0-9a-f]" * NAME_CHARACTERS
    found = [_read(path.parent) for path in data_dir.glob(f"{pattern}/{opening.FILE}")]
    return sorted(found, key=lambda exchange: exchange.used_at, reverse=True)


def fingerprint_of(played: Sequence[Path], history: Sequence[Path], options: Mapping[str, object]) -> str:
    """Hash the content of market data files and the options that are set. Names and order do not count."""
    given = {name: str(value) for name, value in sorted(options.items()) if value}
    return files.digest_of(msgspec.json.encode([_hashes(played), _hashes(history), given]))


def save_fingerprint(directory: Path, fingerprint: str) -> None:
    storage_files.replace(directory / FINGERPRINT_FILE, fingerprint.encode())


def _hashes(paths: Iterable[Path]) -> list[str]:
    hashes = set()
    for path in {source.path for source in find(paths)}:
        with path.open("rb") as file:
            hashes.add(hashlib.file_digest(file, "sha256").hexdigest())
    return sorted(hashes)


def _read(directory: Path) -> PlayedExchange:
    fingerprint, start, manifest = "", None, None
    with suppress(OSError):
        fingerprint = (directory / FINGERPRINT_FILE).read_text("ascii", "replace")
    with suppress(OSError, msgspec.MsgspecError, BadFile):
        start = msgspec.json.decode((directory / opening.FILE).read_bytes(), type=StartPlayback)
        copies = [Store(path).read(start.recording) for path in directory.glob(f"*/{DIRECTORY}")]
        manifest = files.decode(next(filter(None, copies), b""), Manifest)
    used_at = max(path.stat().st_mtime for path in (directory, *directory.glob("*/log/node.log")))
    return PlayedExchange(directory, fingerprint, start, manifest, used_at)


def _same_contracts_and_days(start: StartPlayback, wanted: Manifest) -> bool:
    return (
        set(start.instruments) == {terms.instrument_id for terms in wanted.instruments}
        and abs(start.start_ns - wanted.days[0].start_ns) < TIME_TOLERANCE_NS
        and abs(start.end_ns - wanted.parts[-1].last_ns) < TIME_TOLERANCE_NS
    )


def _same_price_ranges(stored: Manifest, wanted: Manifest) -> bool:
    old, new = (
        {(day.trading_day, prices.instrument_id): prices for day in manifest.days for prices in day.prices}
        for manifest in (stored, wanted)
    )
    return old.keys() == new.keys() and all(
        max(abs(old[key].low - prices.low), abs(old[key].high - prices.high)) <= PRICE_TOLERANCE_TICKS
        for key, prices in new.items()
    )
