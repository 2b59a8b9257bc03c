"""Checkpoints: what the files in a backup store say about the history that they belong to.

A log index does not identify a history, because an exchange that was rolled back uses the same indexes again. The state
hash does, because it covers every earlier entry. All functions block.
"""

from __future__ import annotations

import io
import tarfile

import msgspec

from node.backup.archive import MANIFEST, Manifest, SealCheck
from node.backup.log_archive import Segment
from node.backup.stores import Store, StoredBackup, marker_of


class Checkpoint(msgspec.Struct, frozen=True, omit_defaults=True):
    """A committed log entry. The marker of a verified backup holds one, unless a release before 0.16.0 wrote it."""

    index: int
    state_hash: str = ""  # after that entry; empty if unknown
    time_ns: int = 0  # of the last command up to that entry; 0 if unknown


def of_backup(store: Store, backup: StoredBackup) -> Checkpoint:
    """Return the entry at which a backup began. Only its marker is read. Raises BackupError."""
    marker = b""
    if backup.verified:
        marker = b"".join(store.read(marker_of(backup.name)))
    try:
        return msgspec.json.decode(marker, type=Checkpoint)
    except msgspec.DecodeError, UnicodeDecodeError:
        return Checkpoint(backup.entry)


def of_segment(store: Store, segment: Segment) -> Checkpoint:
    """Download a log segment, and return its last entry. A damaged one gives only the index. Raises BackupError."""
    data = b"".join(store.read(segment.name))
    seal = SealCheck()
    seal.feed(data)
    if not seal.holds():
        return Checkpoint(segment.last)
    with tarfile.open(fileobj=io.BytesIO(data), mode="r:") as tar:
        file = tar.extractfile(MANIFEST)
        assert file is not None
        manifest = msgspec.json.decode(file.read(), type=Manifest)
    return Checkpoint(manifest.index, manifest.state_hash, manifest.time_ns if manifest.state_hash else 0)
