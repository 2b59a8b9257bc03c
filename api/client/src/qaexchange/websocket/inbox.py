"""An async queue of received messages, which can be closed with an exception."""

from __future__ import annotations

from collections import deque
from typing import Generic, Self, TypeVar

import trio

from qaexchange import forks

T = TypeVar("T")


class Inbox(Generic[T]):
    """A queue that is read with `async for`. Subclasses set the size limit and handle overflow."""

    def __init__(self) -> None:
        self._buffer: deque[T] = deque()
        self._generation = forks.generation
        self._wake: trio.Event | None = None  # exists while a reader may be waiting
        self._closed: BaseException | None = None

    def close(self, reason: BaseException) -> None:
        """Close the queue. Readers receive the buffered messages, and then `reason` is raised."""
        self._closed = reason
        self._wake_readers()

    def __len__(self) -> int:
        return len(self._buffer)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        while not self._buffer:
            forks.refuse_inherited(self._generation)
            if self._closed is not None:
                raise self._closed
            if self._wake is None:
                self._wake = trio.Event()
            await self._wake.wait()
        return self._buffer.popleft()

    def _put(self, message: T) -> None:
        self._buffer.append(message)
        self._wake_readers()

    def _wake_readers(self) -> None:
        wake, self._wake = self._wake, None
        if wake is not None:
            wake.set()
