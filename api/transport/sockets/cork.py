"""Combines the small writes to each socket into one system call.

A node sets the `CORK` around each consensus step, in which a socket typically gets its private events, market data and
responses one after the other.
"""

from __future__ import annotations

import threading
from typing import Final, Protocol


class Holder(Protocol):
    def release(self) -> None:
        """Send the writes that were held back."""


class _Cork(threading.local):
    """A context manager that buffers this thread's small socket writes and sends them together on exit, like TCP_CORK.
    Do not await inside it.
    """

    holders: list[Holder] | None = None
    large_bytes = 0  # the size of the large writes inside it (`api.transport.sockets.outbox`)

    def __enter__(self) -> None:
        self.holders = []
        self.large_bytes = 0

    def __exit__(self, *_: object) -> None:
        holders, self.holders = self.holders, None
        for outbox in holders or ():
            outbox.release()


CORK: Final = _Cork()
