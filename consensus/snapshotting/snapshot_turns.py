"""Staggers the cluster members' snapshots, so that they do not all write one at the same time.

All members apply the same log, so their snapshots fall due together. Writing them at once would slow down a majority,
and with it every commit. A member that writes one says so a few times a second, and the others wait until that stops.
They then rest for three times as long as it took, so that members that share a machine or a disk spread the load.

This is advice, not a lock: a lost message or a peer of an earlier release only lets two snapshots overlap, and no
member waits longer than `WAIT_MAX_S`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from consensus.leadership.lease import NEVER
from consensus.protocol.transport import Transport

SMALL_BYTES: Final = 4 * 1024 * 1024  # a smaller snapshot is written so quickly that it need not wait for peers
POLL_S: Final = 0.1  # polling interval of a node that is waiting to write its snapshot
ANNOUNCE_S: Final = 0.25
SILENCE_S: Final = 1.0  # without an announcement for this long, the peer has finished or died
RANK_S: Final = 0.25  # members that wait together start this far apart, in the order of their names
REST_FACTOR: Final = 3
REST_MAX_S: Final = 30.0  # after waiting this long, a member skips the pause after a peer's snapshot and goes first
WAIT_MAX_S: Final = 60.0  # longest wait; the log grows meanwhile, and so does the restart time


class SnapshotTurns:
    """Decides when this member may write a snapshot, based on which peers are writing theirs."""

    def __init__(self, node: str, transport: Transport, now: Callable[[], float]) -> None:
        self._node = node
        self._transport = transport
        self._now = now
        self._announced_at = NEVER
        self._peer_began_at = self._peer_heard_at = NEVER  # a peer's first and last announcement of its latest snapshot
        self.writing = False  # set by the replica while it writes a snapshot
        transport.heard_snapshotting = self._heard

    def may_begin(self, due_since: float, size: int) -> bool:
        """Return True if this node may start writing a snapshot of about `size` bytes now, rather than wait for a peer
        to finish its own.
        """
        if size < SMALL_BYTES:
            return True
        now, peers = self._now(), self._transport.peers
        rank = sum(name < self._node for name in peers)
        took_s = 0.0 if self._peer_heard_at == NEVER else self._peer_heard_at - self._peer_began_at
        rested_at = min(self._peer_heard_at + REST_FACTOR * took_s, due_since + REST_MAX_S)
        free_since = max(due_since, self._peer_heard_at + SILENCE_S, rested_at)
        return now >= min(free_since + rank * RANK_S, due_since + WAIT_MAX_S)

    def _heard(self) -> None:
        now = self._now()
        if now - self._peer_heard_at >= SILENCE_S:
            self._peer_began_at = now
        self._peer_heard_at = now

    def announce(self) -> None:
        """Tell the peers that this member is writing a snapshot, unless they were told a moment ago."""
        if self._now() - self._announced_at >= ANNOUNCE_S:
            self._announced_at = self._now()
            self._transport.broadcast_snapshotting()
