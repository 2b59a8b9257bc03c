"""Streams the leader's newest snapshot to a member that needs entries which the log no longer holds.

    offer → receiving at an offset → chunks … → complete → the member restarts from it → catching up → done

The file is sent unchanged, in chunks of up to `CHUNK_BYTES`, at most `WINDOW_BYTES` ahead of what the member has
written. On a thin link, `send_window` keeps the chunks small and few, so that heartbeats arrive in time. The offer
also resumes a transfer: it is repeated after a reconnect or a period without progress, and the response gives the
offset to continue from.

During the transfer the member is sent no entries, which it could only reject. The log after the snapshot is kept for it
(`kept_from`) until it catches up, makes no progress for `install_patience_ms`, or falls `log_entries_max` behind.

This module does no I/O: `DiskJobs` reads the file.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal

from consensus.config import ReplicaConfig
from consensus.log.journal import Journal
from consensus.network.wire import MalformedFrame, Message
from consensus.ports import Install
from consensus.snapshotting.disk_jobs import DiskJobs
from consensus.snapshotting.snapshots import Snapshots
from storage.errors import StorageError
from storage.snapshot_store import Reader, Snapshot, SnapshotStore, encode_header

if TYPE_CHECKING:
    from consensus.protocol.peers import Peer

log = logging.getLogger(__name__)

CHUNK_BYTES = 256 * 1024
WINDOW_BYTES = 4 * CHUNK_BYTES  # bytes sent but not yet written by the member
REPEAT_S = 2.0  # the offer is repeated after this long without progress, not counting the time to read a chunk
RETRY_S = 15.0  # pause before another offer to a member that rejected one

Stage = Literal["offered", "streaming", "restoring", "catching up"]
Post = Callable[["Peer", Message, int], None]  # the last argument is the offer number


def transfer_id(digest: bytes) -> int:
    """Return the id of a snapshot transfer, which lets the receiver tell the chunks of different files apart."""
    return int.from_bytes(digest[:8], "little") >> 3


@dataclass(slots=True, eq=False)
class _Outgoing:
    """A snapshot in transit to one member."""

    peer: Peer
    snapshot: Snapshot
    began: float
    moved: float  # time of the last progress
    offered: float = 0.0
    stage: Stage = "offered"
    sent: int = 0  # offset of the next chunk to send
    held: int = 0  # bytes that the member has written
    reader: Reader | None = None
    reading: int | None = None  # offer number of the chunk that is being read
    read_at: float = 0.0  # when the disk last returned a chunk
    offers: int = 0
    unsent: bytes = b""  # read from `sent` on, and waiting for the link

    @property
    def index(self) -> int:
        return self.snapshot.header.index


class SnapshotSender:
    """Sends the leader's snapshot to lagging members, with at most one transfer per member at a time."""

    def __init__(
        self,
        config: ReplicaConfig,
        journal: Journal,
        snapshots: Snapshots,
        store: SnapshotStore | None,
        jobs: DiskJobs,
        post: Post,
        now: Callable[[], float],
    ) -> None:
        """Create the sender. Without a `store` to read from, it sends no snapshots."""
        self._config = config
        self._journal = journal
        self._snapshots = snapshots
        self._store = store
        self._jobs = jobs
        self._post = post
        self._now = now
        self._outgoing: dict[str, _Outgoing] = {}
        self._not_before: dict[str, float] = {}
        self._patience_s = config.install_patience_ms / 1000

    def lacks(self, peer: Peer, asked: int, *, base_refused: bool) -> bool:
        """Start a snapshot transfer if a follower that rejected AppendEntries needs one. Return True if no entries
        should be sent to it now.

        `asked` is the log index that the follower asks for. `base_refused` means that it rejected even the oldest
        entries that the leader still has.
        """
        name = peer.member.name
        out = self._outgoing.get(name)
        if out is not None and out.peer is not peer:  # the node was replaced under the same name
            self._drop(out)
            out = None
        if out is not None:
            if asked > out.index:
                out.stage = "catching up"
                return False
            if out.stage != "catching up":
                return True
            self._drop(out)  # the member needs a snapshot again
        newest = self._snapshots.newest
        if newest is None or self._store is None:
            return False
        # An empty member catches up faster from a snapshot than from this many entries, even if the log still has them.
        acked = peer.progress.acked
        is_new = acked == 0 and asked <= 2 and newest.header.index - asked > self._config.log_entries_kept
        if not (base_refused or is_new):
            return False
        now = self._now()
        if now < self._not_before.get(name, now):
            return True
        peer.progress.is_rolled_back = base_refused and acked >= self._journal.base.index
        if peer.progress.is_rolled_back:  # P22: entries that it acknowledged must match forever
            log.error(
                "%s asks for entry %d, but had acknowledged all up to %d: it has lost its disk, and its votes with "
                "it. It will not be sent anything; remove it, and add it again as a new member "
                "(chaos/runbooks/rollback.md)",
                name,
                asked,
                acked,
            )
            self._not_before[name] = now + RETRY_S
        else:
            out = self._outgoing[name] = _Outgoing(peer, newest, now, now)
            log.info(
                "%s needs entries from %d, and our log starts at %d: sending it the snapshot of entry %d, %d bytes",
                name,
                asked,
                self._journal.first_index,
                out.index,
                newest.size,
            )
            self._open(out)
        return True

    def occupies(self, peer: Peer) -> bool:
        """Return True while a snapshot is being sent to `peer`. It would reject log entries during that time."""
        out = self._outgoing.get(peer.member.name)
        return out is not None and out.stage != "catching up"

    def kept_from(self) -> int | None:
        """Return the index after which log entries must be kept, because a follower that is receiving a snapshot needs
        them next. Return None if there is no such follower.
        """
        last = self._journal.last_index
        kept = [out.index for out in self._outgoing.values() if last - out.index <= self._config.log_entries_max]
        return min(kept, default=None)

    def link_changed(self, peer: Peer) -> None:
        """Offer the snapshot to the peer again after its connection opened or closed, because messages may have been
        lost.
        """
        out = self._outgoing.get(peer.member.name)
        if out is not None:
            out.offers += 1
            if out.reader is not None and out.stage in ("offered", "streaming"):
                self._offer(out)

    def gone(self, peer: Peer) -> None:
        """Cancel the snapshot transfer to a peer that was removed from the cluster or replaced."""
        out = self._outgoing.get(peer.member.name)
        if out is not None and out.peer is peer:
            self._drop(out)

    def answered(self, peer: Peer, message: Message, offer: int) -> None:
        """Handle a peer's acknowledgement of snapshot data (install_ack). Responses to earlier offers are ignored.

        Raises MalformedFrame if it acknowledges bytes that were never sent.
        """
        out = self._outgoing.get(peer.member.name)
        if out is None or message["number"] != transfer_id(out.snapshot.digest) or offer != out.offers:
            return
        verdict, held, reason = message["verdict"], message["offset"], message["reason"]
        if verdict == "receiving":
            if out.stage in ("offered", "streaming"):  # otherwise it is late: the member has the whole file
                self._advance(out, held)
        elif verdict == "whole":
            self._arrived(out)
        elif verdict == "not needed":
            self._drop(out)
        else:
            log.error("%s rejected the snapshot of entry %d: %s", peer.member.name, out.index, reason)
            self._not_before[peer.member.name] = self._now() + RETRY_S
            self._drop(out)
            if verdict == "damaged":
                self._check(out.snapshot)

    def lead(self, now: float) -> None:
        """Advance, finish or time out the snapshot transfers. The leader calls this in each iteration of the consensus
        loop.
        """
        for out in list(self._outgoing.values()):
            name = out.peer.member.name
            if out.peer.progress.acked >= out.index:
                log.info("%s has caught up after the snapshot of entry %d", name, out.index)
                self._drop(out)
            elif now - out.moved > self._patience_s:
                log.error(
                    "%s made no progress with the snapshot of entry %d; the log is no longer kept for it",
                    name,
                    out.index,
                )
                self._drop(out)
            elif out.index < self._journal.base.index:
                log.warning("the snapshot of entry %d was superseded before %s had received it", out.index, name)
                self._drop(out)
            elif out.reader is not None and out.stage in ("offered", "streaming"):
                # A new offer would discard the chunk that is being read, so a slow disk would never deliver one.
                is_reading = out.reading == out.offers
                if not is_reading and now - max(out.moved, out.offered, out.read_at) > REPEAT_S:
                    self._offer(out)
                self._read_next(out)

    def stop(self) -> None:
        """Cancel all snapshot transfers, because this node is no longer the leader or is stopping."""
        for out in list(self._outgoing.values()):
            self._drop(out)
        self._not_before.clear()

    def installs(self) -> list[Install]:
        return [
            Install(out.index, self._config.node, name, out.held, out.snapshot.size)
            for name, out in self._outgoing.items()
            if out.stage != "catching up"
        ]

    def _open(self, out: _Outgoing) -> None:
        """Open the newest snapshot file and offer it to the peer. The open file stays readable even if it is
        deleted.
        """

        def opened(reader: Reader | StorageError) -> None:
            if isinstance(reader, StorageError) and self._snapshots.newest is not out.snapshot:
                # Newer snapshots deleted it while this job was queued. The peer's next rejection starts a new transfer.
                if self._outgoing.get(out.peer.member.name) is out:
                    self._drop(out)
            elif isinstance(reader, StorageError):
                self._unreadable(out, str(reader))
            elif self._outgoing.get(out.peer.member.name) is not out:
                reader.close()
            else:
                out.reader = reader
                self._offer(out)

        self._jobs.add(lambda: Reader(out.snapshot), opened)

    def _offer(self, out: _Outgoing) -> None:
        if not out.peer.outgoing:
            return  # it is offered when the link comes up
        snapshot = out.snapshot
        out.offers += 1
        out.stage, out.offered = "offered", self._now()
        header = encode_header(snapshot.header)
        message = {"type": "install_begin", "size": snapshot.size, "digest": snapshot.digest, "header": header}
        self._post(out.peer, message, out.offers)

    def _advance(self, out: _Outgoing, held: int) -> None:
        if held > out.snapshot.size or (out.stage == "streaming" and held > out.sent):
            raise MalformedFrame(
                f"the follower claims that {held} bytes of a snapshot were acknowledged, but only {out.sent} were sent"
            )
        if out.stage != "streaming":
            out.stage, out.sent = "streaming", held
            out.unsent = b""
            # the member may have restarted the file, so its old progress must not widen the window
            out.held = min(out.held, held)
        if held > out.held:
            out.held, out.moved = held, self._now()
        self._read_next(out)

    def _read_next(self, out: _Outgoing) -> None:
        """Send what was read, and read more, unless too much is unacknowledged or the peer's send queue is busy."""
        if out.stage == "streaming" and out.peer.outgoing:
            self._send_unsent(out)
        if out.unsent:
            return
        reader = out.reader
        if reader is None or out.stage != "streaming" or out.reading == out.offers or out.sent >= out.snapshot.size:
            return
        if out.sent - out.held >= WINDOW_BYTES or out.peer.outbox.size >= CHUNK_BYTES or not out.peer.outgoing:
            return
        out.reading = offer = out.offers
        offset = out.sent
        self._jobs.add(lambda: reader.read(offset, CHUNK_BYTES), lambda data: self._read(out, offer, data))

    def _read(self, out: _Outgoing, offer: int, data: bytes | StorageError) -> None:
        if self._outgoing.get(out.peer.member.name) is not out or out.offers != offer:
            return  # cancelled or offered again; the response to the new offer gives the offset
        out.reading = None
        out.read_at = self._now()
        if isinstance(data, StorageError) or not data:
            self._unreadable(out, str(data) if data else "the file is truncated")
            return
        out.unsent = data
        self._read_next(out)

    def _send_unsent(self, out: _Outgoing) -> None:
        number = transfer_id(out.snapshot.digest)
        while out.unsent:
            data = out.unsent[: out.peer.window.room(self._now())]
            if not data:
                return
            chunk = {"type": "install_chunk", "number": number, "offset": out.sent, "data": data}
            self._post(out.peer, chunk, out.offers)
            out.sent += len(data)
            out.unsent = out.unsent[len(data) :]

    def _unreadable(self, out: _Outgoing, why: str) -> None:
        log.error("the snapshot of entry %d cannot be read: %s", out.index, why)
        if self._outgoing.get(out.peer.member.name) is out:
            self._not_before[out.peer.member.name] = self._now() + RETRY_S
            self._drop(out)
        self._check(out.snapshot)

    def _arrived(self, out: _Outgoing) -> None:
        if out.stage == "restoring":
            return
        now = self._now()
        took, size = max(now - out.began, 1e-9), out.snapshot.size
        log.info(
            "%s has the snapshot of entry %d: %d bytes in %.1f s, %.1f MB/s",
            out.peer.member.name,
            out.index,
            size,
            took,
            size / took / 1e6,
        )
        out.stage, out.held, out.moved = "restoring", size, now
        self._close(out)

    def _check(self, snapshot: Snapshot) -> None:
        """Verify a snapshot file on disk again. If it is damaged, forget it, so that the older snapshot is sent next
        time.
        """
        store = self._store
        assert store is not None

        def checked(sound: bool | StorageError) -> None:
            if sound is not True:
                self._snapshots.lost(snapshot)

        self._jobs.add(lambda: store.check(snapshot), checked)

    def _drop(self, out: _Outgoing) -> None:
        del self._outgoing[out.peer.member.name]
        self._close(out)

    def _close(self, out: _Outgoing) -> None:
        """Close the snapshot file that is being sent, once any read in progress has finished."""
        reader, out.reader = out.reader, None
        if reader is not None:
            self._jobs.add(reader.close, lambda _outcome: None)
