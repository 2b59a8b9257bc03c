"""Receives a snapshot from the leader: writes it to a file, verifies it, and restarts the replica from it.

The node's log, state and acknowledgements do not change while chunks arrive. The file gets its final name only when it
is complete, durable and verified. The replica then restarts from disk as after a crash: `snapshots.line_up` resets the
log to start after the snapshot, which discards uncommitted entries (P2), and the state machine is a fresh one. So there
is only one way to load a state, and a crash at any point leaves either the old state or a snapshot that the next start
finds. Term and vote are in the log and are kept.

This module does no I/O: `DiskJobs` writes the file.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from consensus.config import ReplicaConfig
from consensus.log.journal import Journal
from consensus.members import membership
from consensus.network.wire import MalformedFrame, Message
from consensus.ports import Install
from consensus.snapshotting.disk_jobs import DiskJobs
from consensus.snapshotting.snapshot_sender import CHUNK_BYTES, WINDOW_BYTES, Post, transfer_id
from storage.errors import StorageError
from storage.snapshot_store import DamagedSnapshot, Header, Incoming, Snapshot, SnapshotStore, decode_header

if TYPE_CHECKING:
    from consensus.protocol.peers import Peer

log = logging.getLogger(__name__)

_QUARTERS = 4


@dataclass(slots=True, eq=False)
class _IncomingSnapshot:
    """An incoming snapshot."""

    peer: Peer
    offer: int  # number of the newest offer, which responses refer to
    header: Header
    size: int
    digest: bytes
    began: float
    heard: float  # when its last chunk arrived
    file: Incoming | None = None
    received: int = 0  # bytes in the file or in `pieces`
    held: int = 0  # bytes written to the file
    writing: bool = False
    resuming: bool = False  # the newest offer is answered once all earlier chunks are written
    pieces: list[bytes] = field(default_factory=list)  # chunks not yet written; at most one window
    told: int = 0  # quarters of progress already logged

    @property
    def number(self) -> int:
        return transfer_id(self.digest)


class SnapshotReceiver:
    """Receives at most one snapshot at a time."""

    def __init__(
        self,
        config: ReplicaConfig,
        journal: Journal,
        store: SnapshotStore | None,
        jobs: DiskJobs,
        post: Post,
        now: Callable[[], float],
    ) -> None:
        """Create the receiver. Without a `store` to write to, it rejects every snapshot."""
        self._config = config
        self._journal = journal
        self._store = store
        self._jobs = jobs
        self._post = post
        self._now = now
        self._arriving: _IncomingSnapshot | None = None
        self._patience_s = config.install_patience_ms / 1000
        self.installed: Snapshot | None = None  # once set, the replica must restart from disk

    def offered(self, peer: Peer, message: Message, offer: int) -> None:
        """Handle a snapshot offer from the current leader."""
        size, digest = message["size"], message["digest"]
        current, now = self._arriving, self._now()
        if self.installed is not None:
            return  # the replica is about to restart, and will then know whether it needs this one
        if current is not None and (current.digest, current.size) == (digest, size):
            # The link was cut, or a new leader has the same snapshot: resume at the end of the file.
            current.peer, current.offer, current.heard = peer, offer, now
            current.resuming = current.writing
            if current.file is not None and not current.writing:
                self._answer(current, "receiving")
            return
        try:
            header = decode_header(message["header"])
            membership.decode(header.membership.encode())
        except ValueError as error:
            self._refuse(peer, offer, digest, "refused", f"{error}; run the same version everywhere")
            return
        if header.index <= self._journal.getRaftCommitIndex():
            self._refuse(peer, offer, digest, "not needed", "")
            return
        if self._journal.durable_index < 1:
            return  # the next start would reject a snapshot without a log; the leader repeats the offer
        store, objection = self._store, self._objection(header, size)
        if store is None or objection is not None:
            self._refuse(peer, offer, digest, "refused", objection or "this node keeps no snapshots")
            return
        self._abandon("the leader offered a different snapshot")
        log.info("receiving the snapshot of entry %d from %s, %d bytes", header.index, peer.member.name, size)
        arriving = self._arriving = _IncomingSnapshot(peer, offer, header, size, digest, now, now)

        def opened(file: Incoming | StorageError) -> None:
            if isinstance(file, StorageError):
                self._fail(arriving, "refused", file)
            elif self._arriving is not arriving:
                self._jobs.add(file.abort, _ignore)
            else:
                arriving.file = file
                self._answer(arriving, "receiving")

        self._jobs.add(lambda: store.receive(header, size, digest), opened)

    def piece(self, message: Message, offer: int | None = None) -> None:
        """Handle a snapshot chunk from the leader. Raises MalformedFrame if it goes past the end of the file or the
        flow control window. `offer` is the number of the offer under which it was sent.
        """
        current, data = self._arriving, message["data"]
        if current is None or current.number != message["number"] or current.file is None:
            return
        if offer not in (None, current.offer):
            return  # from an earlier attempt, so the leader's window does not count it
        if message["offset"] != current.received:
            return  # a duplicate, sent before the last offer was answered
        current.received += len(data)
        if current.received > current.size:
            raise MalformedFrame(f"the leader sent {current.received} bytes of a snapshot of {current.size} bytes")
        if current.received - current.held > WINDOW_BYTES + CHUNK_BYTES:
            raise MalformedFrame(
                f"the leader exceeded the send window: {current.received} bytes of a snapshot were sent, but "
                f"only {current.held} are written"
            )
        current.heard = self._now()
        current.pieces.append(data)
        self._write(current, current.file)

    def tick(self, now: float) -> None:
        current = self._arriving
        if current is None:
            return
        if current.header.index <= self._journal.getRaftCommitIndex():
            self._abandon("the log has caught up without it")
        elif now - current.heard > self._patience_s:
            self._abandon("no more chunks arrived")

    def stop(self) -> None:
        """Discard a partial snapshot, because this node is stopping."""
        if self._arriving is not None:
            self._forget(self._arriving)

    def installs(self) -> list[Install]:
        current = self._arriving
        if current is None:
            return []
        source = current.peer.member.name
        return [Install(current.header.index, source, self._config.node, current.held, current.size)]

    def _objection(self, header: Header, size: int) -> str | None:
        """Return the reason why this node can never accept the snapshot that the leader offers, or None if it can."""
        if header.cluster != self._config.cluster:
            return f"it belongs to cluster {header.cluster}, but this node belongs to {self._config.cluster}"
        if size > self._config.install_bytes_max:
            return f"it has {size} bytes, and install_bytes_max = {self._config.install_bytes_max}; raise that limit"
        return None

    def _write(self, current: _IncomingSnapshot, file: Incoming) -> None:
        if current.writing or not current.pieces:
            return
        current.writing = True
        pieces, current.pieces = current.pieces, []

        def work() -> int:
            for data in pieces:
                file.write(data)
            return sum(map(len, pieces))

        def written(outcome: int | StorageError) -> None:
            current.writing = False
            if self._arriving is not current:
                return
            if isinstance(outcome, StorageError):
                self._fail(current, "refused", outcome)
                return
            current.held += outcome
            self._tell(current)
            if current.held == current.size:
                self._complete(current, file)
            elif current.resuming and current.pieces:
                # The leader resumes at the offset in our answer, and rejects acknowledgements beyond what it has sent.
                self._write(current, file)
            else:
                current.resuming = False
                self._answer(current, "receiving")
                self._write(current, file)

        self._jobs.add(work, written)

    def _complete(self, current: _IncomingSnapshot, file: Incoming) -> None:
        store = self._store
        assert store is not None

        def taken(outcome: Snapshot | StorageError) -> None:
            if isinstance(outcome, StorageError):
                if self._arriving is current:
                    damaged = isinstance(outcome, DamagedSnapshot)
                    self._fail(current, "damaged" if damaged else "refused", outcome)
                return
            took = max(self._now() - current.began, 1e-9)
            log.info(
                "received the snapshot of entry %d from %s: %d bytes in %.1f s, %.1f MB/s; restarting from it",
                current.header.index,
                current.peer.member.name,
                current.size,
                took,
                current.size / took / 1e6,
            )
            self._arriving = None
            self.installed = outcome
            self._answer(current, "whole")

        self._jobs.add(lambda: store.take(file), taken)

    def _fail(self, current: _IncomingSnapshot, verdict: str, error: StorageError) -> None:
        log.error("rejected the snapshot of entry %d: %s", current.header.index, error)
        self._answer(current, verdict, str(error))
        self._forget(current)

    def _abandon(self, why: str) -> None:
        current = self._arriving
        if current is not None:
            log.warning("stopped receiving the snapshot of entry %d: %s", current.header.index, why)
            self._forget(current)

    def _forget(self, current: _IncomingSnapshot) -> None:
        if self._arriving is current:
            self._arriving = None
        if current.file is not None:
            self._jobs.add(current.file.abort, _ignore)  # queued after any write in progress

    def _refuse(self, peer: Peer, offer: int, digest: bytes, verdict: str, reason: str) -> None:
        if reason:
            log.error("rejected a snapshot offered by %s: %s", peer.member.name, reason)
        answer = {
            "type": "install_ack",
            "number": transfer_id(digest),
            "offset": 0,
            "verdict": verdict,
            "reason": reason,
        }
        self._post(peer, answer, offer)

    def _answer(self, current: _IncomingSnapshot, verdict: str, reason: str = "") -> None:
        answer = {"type": "install_ack", "number": current.number, "offset": current.held, "verdict": verdict}
        self._post(current.peer, answer | {"reason": reason}, current.offer)

    def _tell(self, current: _IncomingSnapshot) -> None:
        quarter = _QUARTERS * current.held // current.size
        if quarter > current.told:
            current.told = quarter
            log.info(
                "received %d %% of the snapshot of entry %d from %s",
                100 * quarter // _QUARTERS,
                current.header.index,
                current.peer.member.name,
            )


def _ignore(_outcome: object) -> None:
    """Ignore the result of deleting a partly received snapshot file. If that failed, the node deletes the file at its
    next start.
    """
