"""The messages with which the chaos harness controls a fault-injecting FUSE file system, one JSON object per line."""

from __future__ import annotations

import msgspec


class Behaviour(msgspec.Struct, kw_only=True, omit_defaults=True):
    """The faults that a disk should inject."""

    sync_fails: bool = False  # with EIO
    sync_s: float = 0.0  # extra latency of every sync
    full: bool = False  # fail with ENOSPC whenever more space is needed
    copy_on_write: bool = False  # overwrites need space too
    power_fails: bool = False  # on unmount, keep only synced data
    torn: int | None = None  # seed that selects unsynced sectors to keep anyway


class Evidence(msgspec.Struct, kw_only=True):
    """Counts of the faults that a FUSE disk has injected since its settings last changed."""

    syncs: int = 0
    syncs_failed: int = 0
    syncs_slow: int = 0
    refused: int = 0  # ENOSPC errors
    pages_unsynced: int = 0  # current value
    pages_lost: int = 0
    names_lost: int = 0
