"""Snapshot policy: when to take one, how to reconcile it with the log at startup, and how far to trim the log.

Each node snapshots its own applied state and keeps two snapshots. The log is trimmed only up to the *older* one, so a
damaged newest snapshot costs just a longer replay. Within limits, the log is also kept for lagging members; a member
that is further behind gets a snapshot (`snapshot_sender`, `snapshot_receiver`).
"""

from __future__ import annotations

import logging

from consensus.config import ReplicaConfig
from consensus.errors import Fatal
from consensus.log.journal import Base, Journal
from consensus.members import membership
from consensus.members.membership import Membership
from storage.errors import LaterFormat, UnknownFormat
from storage.snapshot_store import Header, Snapshot

log = logging.getLogger(__name__)


def check(journal: Journal, snapshot: Snapshot | None, cluster: str) -> None:
    """Check at startup that the Raft log and the snapshot together hold every acknowledged entry. Changes nothing.

    Raises Fatal if they do not, and UnknownFormat if the snapshot's membership is from a later release.
    """
    base = journal.base
    if snapshot is None:
        if base.index:
            raise Fatal(
                f"the log begins after entry {base.index}, and there is no valid snapshot of the earlier entries, so "
                "the state cannot be rebuilt. Move the data directory aside for diagnosis, and bring this node back "
                "as a new member"
            )
        return
    header, members = snapshot.header, _logged(snapshot)
    if header.cluster != cluster:
        raise Fatal(f"{snapshot.path} belongs to cluster {header.cluster}, but this node belongs to {cluster}")
    if journal.last_index == 0:
        raise Fatal(
            f"found {snapshot.path.name} but no log: the log was removed, and with it the votes of this node. Put "
            "it back, or bring this node back as a new member"
        )
    if header.index < base.index:
        raise Fatal(
            f"the newest valid snapshot ends with entry {header.index}, but the log begins after {base.index}: "
            "entries in between are missing. Keep the data directory and bring this node back as a new member"
        )
    if header.index <= journal.getRaftCommitIndex() and journal.term_at(header.index) != header.term:
        raise Fatal(
            f"{snapshot.path.name} ends at entry {header.index} of term {header.term}, but the log committed it in "
            f"term {journal.term_at(header.index)}: one of the two belongs to another node. Put back what was there, "
            "or keep the data directory and bring this node back as a new member"
        )
    if journal.term_at(header.index) == header.term and journal.membership_at(header.index) != members:
        raise Fatal(
            f"{snapshot.path.name} and the log name different members at entry {header.index}: one of the two belongs "
            "to another node. Keep the data directory and bring this node back as a new member"
        )


def line_up(journal: Journal, snapshot: Snapshot) -> None:
    """Reset the log, if necessary, so that it continues from the snapshot that is being restored (P11). Call `check`
    first. Blocks.

    Raises Fatal if a committed entry would be lost.
    """
    header = snapshot.header
    if journal.term_at(header.index) != header.term:
        # The log ends before the snapshot, or has an uncommitted entry at that index.
        log.info("reset the Raft log to continue from the snapshot of entry %d", header.index)
        journal.reset_to(Base(header.index, header.term, header.time_ns, _logged(snapshot)))
    # The entry was applied, so it is committed whatever the recorded commit index says, and must never be truncated.
    journal.setRaftCommitIndex(header.index)


def _logged(snapshot: Snapshot) -> Membership | None:
    """Return the list of cluster members stored in a snapshot, or None if that list came from a configuration file
    rather than the Raft log.

    No node may adopt another node's configured list (hazard P23). Raises UnknownFormat or Fatal.
    """
    try:
        found = membership.decode(snapshot.header.membership.encode())
    except LaterFormat as error:
        raise UnknownFormat(snapshot.path, error.found, error.known) from error
    except ValueError as error:
        raise Fatal(
            f"{snapshot.path}: the list of cluster members in this snapshot cannot be read ({error}); this is a bug, "
            "report it to the qaexchange maintainers"
        ) from error
    return found if found.version else None


class Snapshots:
    """Tracks a node's snapshots, and decides when the next is due and how far the log may be trimmed."""

    def __init__(self, config: ReplicaConfig, journal: Journal, sound: list[Snapshot]) -> None:
        """Start tracking a node's snapshots. `sound` lists the verified snapshots on disk, newest first."""
        self._config = config
        self._journal = journal
        self._sound = sound
        self._position = journal.end_position  # WAL position at the last snapshot, or at the start of this process

    @property
    def newest(self) -> Snapshot | None:
        """The newest verified snapshot, which is the one sent to lagging members."""
        return self._sound[0] if self._sound else None

    @property
    def newest_index(self) -> int:
        """Index of the newest snapshot, or 0."""
        return max((snapshot.header.index for snapshot in self._sound), default=0)

    @property
    def next_bytes(self) -> int:
        """The estimated size of the next snapshot in bytes: the size of the newest one, plus the growth of the log
        since then.
        """
        return (self._sound[0].size if self._sound else 0) + self._journal.end_position - self._position

    def due(self, applied: int) -> bool:
        """Return True if the Raft log has grown enough since the last snapshot to take a new one."""
        grown = applied - self.newest_index
        size = self._journal.end_position - self._position
        return grown > 0 and (grown >= self._config.snapshot_entries or size >= self._config.snapshot_bytes)

    def begun(self) -> None:
        """Record that a snapshot has started. The log growth that triggers the next one is counted from here, even if
        this one fails.
        """
        self._position = self._journal.end_position

    def stored(self, snapshot: Snapshot) -> None:
        """Record a new snapshot that is durable and verified."""
        self._sound = [snapshot, *self._sound[:1]]

    def lost(self, snapshot: Snapshot) -> None:
        """Forget a snapshot that turned out to be damaged."""
        self._sound = [other for other in self._sound if other is not snapshot]

    def trim_to(self, held: int, kept_from: int | None, unshipped_after: int | None = None) -> int:
        """Return the index up to which Raft log entries may be deleted.

        Extra snapshots that were taken on request do not shorten the log, so that a member that was offline can still
        catch up from it.

        `held` is the index that every reachable member has on disk, and `unshipped_after` is the last archived index.
        Entries after either are kept, within `log_entries_max` and `log_bytes_max`. `kept_from` is the index of a
        snapshot in transit, whose receiver needs the log after it.
        """
        if len(self._sound) < 2:
            return 0
        limit = self._sound[1].header.index
        if self._journal.size_bytes <= self._config.log_bytes_max:
            limit -= self._config.log_entries_kept
            if self._journal.size_bytes <= 2 * self._config.snapshot_bytes:
                limit = min(limit, self._journal.last_index - self._config.snapshot_entries)
            if self._journal.last_index - held <= self._config.log_entries_max:
                limit = min(limit, held)
            if unshipped_after is not None:
                oldest = self._journal.last_index - self._config.log_entries_max
                limit = min(limit, max(unshipped_after, oldest))
        return limit if kept_from is None else min(limit, kept_from)


def header_of(config: ReplicaConfig, index: int, term: int, time_ns: int, digest: bytes, members: Membership) -> Header:
    """Build the header of a snapshot. `members` is the membership at `index`."""
    return Header(config.cluster, index, term, time_ns, digest.hex(), membership.encode(members).decode())
