"""The bounded send queue of one peer connection. A queued message is dropped when a newer one supersedes it."""

from __future__ import annotations

from collections import deque

HIGH_WATER_BYTES = 1024 * 1024  # above this, PySyncObj sees the peer as disconnected and stops sending entries
LOW_WATER_BYTES = 256 * 1024  # below this, it sees the peer as connected again
BYTES_MAX = 8 * 1024 * 1024  # beyond this the link is reset, and Raft resends what the peer lacks


class Outbox:
    """The queue of messages for one peer. When `overfull` or `stale` is set, the connection must be reset."""

    def __init__(self) -> None:
        self._frames: deque[tuple[bytes, str | None]] = deque()
        self.size = 0
        self.overfull = False
        self.stale = False  # the frames that are already on their way should not arrive

    def put(self, frame: bytes, replaces: str | None = None) -> None:
        """Queue a message for the peer. It replaces the last queued message if both have the same `replaces` key."""
        if self._frames and replaces is not None and self._frames[-1][1] == replaces:
            self.size -= len(self._frames.pop()[0])
        if self.size + len(frame) > BYTES_MAX:
            self.overfull = True
            return
        self._frames.append((frame, replaces))
        self.size += len(frame)

    def take(self) -> bytes:
        """Remove all queued frames and return them as one byte string."""
        data = self._frames[0][0] if len(self._frames) == 1 else b"".join([frame for frame, _ in self._frames])
        self._frames.clear()
        self.size = 0
        return data

    def clear(self) -> None:
        self._frames.clear()
        self.size = 0
        self.overfull = False
        self.stale = False

    def __len__(self) -> int:
        return len(self._frames)
