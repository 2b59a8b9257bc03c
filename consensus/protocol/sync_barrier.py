"""Delays outgoing Raft messages until the state that they depend on is on disk (hazard P4).

A vote or a vote request depends on the hard state appended just before it. Such frames wait here with the WAL position
that makes them true, and are sent in order once the WAL is durable up to it. Acknowledgements do not wait here:
`transport` computes them from the durable position.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

PARKED_MAX = 256  # beyond this the oldest is dropped: a lost vote costs an election round, never safety


class SyncBarrier:
    """A queue of messages that may be sent only once the write-ahead log is on disk up to a given position."""

    def __init__(self) -> None:
        self._parked: deque[tuple[int, Callable[[], None]]] = deque(maxlen=PARKED_MAX)

    def after(self, position: int, send: Callable[[], None]) -> None:
        """Call `send` once the write-ahead log is on disk up to the byte offset `position`."""
        self._parked.append((position, send))

    def release(self, durable_position: int) -> None:
        """Send the queued messages whose WAL position is now on disk."""
        while self._parked and self._parked[0][0] <= durable_position:
            self._parked.popleft()[1]()

    def __len__(self) -> int:
        return len(self._parked)
