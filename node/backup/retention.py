"""Keeps the backups that may hold the last copy of history rows that a node has lost.

The marker of a backup names the gaps that its node had before it began. A backup with the node's present gaps has none
of the lost rows, and expires as usual. So a loss that is never repaired keeps only the backups from before it.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence

import msgspec

from node.backup.checkpoints import Checkpoint
from node.backup.stores import Store, StoredBackup, marker_of
from storage.engine.manifest import Missing


class Marker(Checkpoint, frozen=True, omit_defaults=True):
    """The content of a backup's `.verified` marker."""

    gaps: str = ""  # the `fingerprint` of the gaps in its history; empty if it has none, or they are unknown


def fingerprint(gaps: Sequence[Missing]) -> str:
    """Return a short hash of the gaps in a history, or an empty string if it has none."""
    if not gaps:
        return ""
    encoded = sorted({msgspec.json.encode(gap) for gap in gaps})
    return hashlib.sha256(b"".join(encoded)).hexdigest()[:16]


def may_have_lost_rows(store: Store, backup: StoredBackup, gaps: str) -> bool:
    """Return whether a backup may have rows that a history with these `gaps` lacks. Blocks. Raises BackupError."""
    if not gaps:
        return False
    if not backup.verified:
        return True
    try:
        marker = msgspec.json.decode(b"".join(store.read(marker_of(backup.name))), type=Marker)
    except msgspec.DecodeError, UnicodeDecodeError:
        return True
    return marker.gaps != gaps
