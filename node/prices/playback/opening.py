"""Sets a new exchange's clock to the dates of the recorded market data that it will play.

The clock must be set before the first trading day opens, and so before anybody can log in. `qaexchange up --play`
therefore saves its request in the data directory, where the first leader finds it.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec

from node.exchange.commands import Command, SetPace, StartPlayback
from node.exchange.machine import Machine
from node.exchange.markets.playback_state import Playback
from node.host.config.loader import ClusterConfig
from node.prices.playback import files, schedule
from node.prices.playback.files import Manifest
from node.prices.playback.store import DIRECTORY, Store
from storage import files as storage_files

FILE: Final = "recording.json"  # in the cluster's data directory; holds the StartPlayback command, as JSON
PACE_FILE: Final = "pace.json"  # speed and pause setting for a resumed playback; the leader applies and deletes it


def store_of(config: ClusterConfig, name: str) -> Store:
    return Store(config.node_dir(name) / DIRECTORY)


def request(config: ClusterConfig, packed: Store, digest: str, *, speed: int, paused: bool) -> None:
    """Arrange for this machine's nodes to play a recording, with the exchange's clock set to the recorded dates. Call
    this before they start.

    `packed` holds the recording's files. If the exchange already exists, the playback resumes where it stopped, with
    the given `speed` and `paused`.
    """
    manifest = _manifest(packed, digest)
    for name in (digest, *manifest.digests()):
        data = packed.read(name)
        assert data is not None, name
        for node in config.founders:
            store_of(config, node.name).write(data)
    if is_requested(config):
        request_pace(config, speed=speed, paused=paused)
    else:
        start = manifest.start(digest, speed, paused, "opening")
        storage_files.replace(config.data_dir / FILE, msgspec.json.encode(start))


def request_pace(config: ClusterConfig, *, speed: int, paused: bool) -> None:
    """Arrange for an existing exchange to resume its stored recording with the given `speed` and `paused`."""
    storage_files.replace(config.data_dir / PACE_FILE, msgspec.json.encode(SetPace(int(paused), speed)))


def mark_restored(config: ClusterConfig, playback: Playback) -> None:
    """Record that a restored exchange follows a recording's clock, so that its nodes list no configured instruments."""
    start = StartPlayback(
        playback.recording,
        playback.name,
        playback.instruments,
        playback.start_ns,
        playback.end_ns,
        True,
        playback.speed,
    )
    storage_files.replace(config.data_dir / FILE, msgspec.json.encode(start))


def is_requested(config: ClusterConfig) -> bool:
    """Return True if the exchange in this data directory was started with `up --play`, so that its clock follows
    recorded market data.
    """
    return (config.data_dir / FILE).exists()


def commands(config: ClusterConfig, name: str) -> list[Command]:
    """Return the commands that list the instruments and start the playback on a new exchange, for the recording given
    to `up --play`.
    """
    start = msgspec.json.decode((config.data_dir / FILE).read_bytes(), type=StartPlayback)
    return [start, *schedule.listings(Machine(), _manifest(store_of(config, name), start.recording))]


def _manifest(store: Store, digest: str) -> Manifest:
    return files.decode(store.read(digest) or b"", Manifest)


def requested_pace(data_dir: Path) -> SetPace | None:
    """Return the command that sets the playback speed requested by `qaexchange up`, or None if none is pending."""
    try:
        return msgspec.json.decode((data_dir / PACE_FILE).read_bytes(), type=SetPace)
    except OSError, msgspec.MsgspecError:
        return None


def forget_pace(data_dir: Path) -> None:
    (data_dir / PACE_FILE).unlink(missing_ok=True)
