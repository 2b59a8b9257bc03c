"""Notices when a store can no longer continue the log: its backups have vanished, or the shipped log has a gap.

The log is useless without a backup before it. An empty store is normal for a new exchange, and for a node whose peers
keep the backups on their own machines. It is a problem only where this node has seen backups: a share was unmounted, or
somebody moved the files away. The next backup repairs the second case. In the first, that backup lands on the disk
beneath the mount point, so the problem lasts while the directory is on that file system.

The log shipper makes these observations, and the scheduler reports them and acts on them.
"""

from __future__ import annotations

import math
from typing import Final

from node.backup.stores import fingerprint
from node.host.config.schema import BackupConfig

GAP_PAUSE_S: Final = 600.0  # between the backups for a first and a second gap
VANISHED: Final = (
    "all backups have vanished from the store, so the log is not shipped until the next one. Mount the store again, or "
    "put the newest backup back"
)
OTHER_FILE_SYSTEM: Final = (
    "the earlier backups have vanished, and the backup directory is now on another file system. Mount the store again, "
    "or restart this node if you replaced the disk"
)


class SeenBackups:
    """The backups that one node has last seen in a store. `problem` is set while they have vanished."""

    def __init__(self) -> None:
        self.names: frozenset[str] = frozenset()
        self.problem = ""
        self._device = 0  # the file system that held them
        self._wrong_device: int | None = None  # the one that has taken its place

    def observe(self, names: frozenset[str], device: int) -> None:
        """Take the backups that the store has now, and the number of its file system."""
        # A share may get another device number each time that it is mounted.
        is_remounted = self._wrong_device not in (None, device)
        is_same_store = device == self._device or is_remounted or bool(names & self.names)
        if not self.names or (names and is_same_store):
            self.names = names
            self.problem = ""
            self._device = device
            self._wrong_device = None
        elif device == self._device:
            self.problem = VANISHED
            self._wrong_device = None
        else:
            self.problem = OTHER_FILE_SYSTEM
            self._wrong_device = device

    def note_newer_backup(self) -> None:
        """Stop missing the old backups, because another node has made one, perhaps on its own machine."""
        if self.problem == VANISHED:
            self.names = frozenset()
            self.problem = ""


class LogGap:
    """A gap in the log after the newest backup, and the time at which it calls for another backup.

    That is at once for the first gap. A store that is too slow has one gap after another, and their backups would
    displace all older ones. So each further gap waits twice as long, until a backup interval passes without one.
    """

    def __init__(self) -> None:
        self.first = 0  # the first missing entry; 0 if there is no gap
        self._due_s = -math.inf
        self._pause_s = GAP_PAUSE_S

    def observe(self, first: int, now_s: float, interval_s: float) -> None:
        """Take the first entry that the store lacks now, or 0. `interval_s` is that of the scheduled backups."""
        is_new = first not in (0, self.first)
        self.first = first
        if not is_new or now_s < self._due_s:
            return
        if now_s - self._due_s > interval_s:
            self._due_s = now_s
            self._pause_s = GAP_PAUSE_S
        else:
            self._due_s = max(now_s, self._due_s + self._pause_s)
            self._pause_s = min(2 * self._pause_s, interval_s)

    def is_due(self, now_s: float) -> bool:
        return bool(self.first) and now_s >= self._due_s


class StoreWatch:
    """One node's observations of the files of its exchange in its store."""

    def __init__(self) -> None:
        self.seen = SeenBackups()
        self.gap = LogGap()
        self._subject: tuple[str, str, bool] | None = None

    def follow(self, settings: BackupConfig, exchange: str) -> None:
        """Start anew if the store or the identity has changed, or log shipping was turned on or off."""
        subject = (fingerprint(settings), exchange, bool(settings.log_every_seconds))
        if subject != self._subject:
            self._subject = subject
            self.seen = SeenBackups()
            self.gap = LogGap()
