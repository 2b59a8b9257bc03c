"""Tests a scheduled backup by restoring it into a scratch directory, as one would after a disaster."""

from __future__ import annotations

import os
import shutil
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import msgspec

from node.backup import carried_secrets, log_archive, restore
from node.backup.archive import BackupError, open_archive
from node.backup.live_comparison import LiveComparison
from node.backup.owners import Owners
from node.backup.point_in_time import ContinuedBackup, Target, one_history
from node.backup.rebuild import rebuild
from node.backup.sources import open_source
from node.backup.stores import Store, StoredBackup, backups_in, fetch
from node.host.config.loader import ClusterConfig
from node.host.status.cluster_status import NodeView

FILE: Final = "backup.tar"
PollNodes = Callable[[], Sequence[NodeView]]  # returns the status of each running node


class Drill(msgspec.Struct, frozen=True):
    """The result of a test restore, with the seconds taken to download the backup, restore all nodes and replay the
    log.
    """

    name: str
    bytes: int
    index: int
    state_hash: str  # equal in the backup, after replay, and on a restored node
    entries: int  # number of entries replayed
    fetch_s: float
    restore_s: float
    replay_s: float
    log_index: int = 0  # the last entry of the shipped log that was replayed; `index` if there is none
    gap: tuple[int, int] | None = None  # the entries that the shipped log lacks after `log_index`
    windows: list[log_archive.Window] = []  # restorable ranges, according to the file names in the store
    history_gaps: list[str] = []
    missing_secrets: list[str] = []  # secrets that are missing on this machine
    exchange: str = ""  # the identity of the exchange that made the backup
    missing_recording: str = ""  # a warning if this machine lacks the recording that was playing
    not_compared: str = ""  # why `log_index` could not be compared with a running cluster; empty if they agree


def drill(store: Store, name: str, config: ClusterConfig, scratch: Path | None, poll: PollNodes = list) -> Drill:
    """Test a backup by restoring it in a temporary directory under `scratch`, which is deleted afterwards. Blocks.

    `scratch` needs space for the backup and the restored cluster. Raises the BackupError or SecretsError that a real
    restore would have raised, and BackupError if the running exchange has another history.
    """
    try:
        place = Path(tempfile.mkdtemp(prefix="qaexchange-drill-", dir=scratch))  # accessible to this user only
    except OSError as error:
        raise BackupError(f"{scratch}: {error.strerror or error}; choose a directory with enough space") from error
    try:
        return _drill(store, name, config, place, poll)
    finally:
        shutil.rmtree(place, ignore_errors=True)


def _drill(store: Store, name: str, config: ClusterConfig, place: Path, poll: PollNodes) -> Drill:
    timer = _Timer()
    size = fetch(store, name, place / FILE)
    fetched = timer.lap()
    source = ContinuedBackup(open_archive(place / FILE))
    index = source.last
    secrets_dir = config.secrets_dir if os.access(config.secrets_dir, os.R_OK | os.X_OK) else None
    made = restore.into_directory(
        source, source.last, config, place / "cluster", restore.Options(secrets_dir=secrets_dir)
    )
    node = made.config.founders[0].name
    on_disk = open_source(made.config.node_dir(node))
    held = rebuild(on_disk, on_disk.last)
    restored = timer.lap()
    expected = source.hashes[index]
    if held.state_hash != expected:
        raise BackupError(
            f"{name}: the restored {node} has state hash {held.state_hash}, but the backup records {expected}; report "
            "this as a bug to the qaexchange maintainers"
        )
    segments = log_archive.list_segments(config, log_archive.open_log_store(config))
    own, _ = Owners(store).split(backups_in(store, config.id), source.exchange.id)
    segments = log_archive.restorable(segments, *source.exchange)
    windows = log_archive.windows(own, segments)
    source.extend(config, Target(), place)
    live = LiveComparison(poll(), source.exchange.id)
    with one_history(source):  # the replay compares every state hash that the backup and the segments record
        replayed = rebuild(source, source.last, whole=True, observe=live.observe)
    # The drill has just read the store, so this machine has keys or a role for it.
    missing_secrets = [message for message in made.missing_secrets if message != carried_secrets.NO_S3_KEYS]
    return Drill(
        name=name,
        bytes=size,
        index=index,
        state_hash=expected,
        entries=source.last - source.first,
        fetch_s=fetched,
        restore_s=restored,
        replay_s=timer.lap(),
        log_index=source.last,
        gap=None if _has_expired(source.gap, own, segments) else source.gap,
        windows=windows,
        history_gaps=made.history_gaps,
        missing_secrets=missing_secrets,
        exchange=source.exchange.id,
        missing_recording=made.missing_recording,
        not_compared=live.conclude(replayed),
    )


def _has_expired(
    gap: tuple[int, int] | None, backups: Sequence[StoredBackup], segments: Sequence[log_archive.Segment]
) -> bool:
    """Return whether retention explains a gap: it deletes the beginning of the log, up to a newer backup."""
    if gap is None:
        return False
    first, last = gap
    return all(segment.first > first for segment in segments) and any(backup.entry >= last for backup in backups)


class _Timer:
    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._since = clock()

    def lap(self) -> float:
        """Return the seconds since the previous lap."""
        before, self._since = self._since, self._clock()
        return round(self._since - before, 2)
