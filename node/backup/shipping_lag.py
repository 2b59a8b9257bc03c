"""Measures how long a node's log has waited to be shipped, even while a request to the store hangs."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from typing import Final

POLLS_KEPT: Final = 100


class ShippingLag:
    """Each poll notes the last applied entry. Once the store has that entry, no older one waits."""

    def __init__(self, applied_index: Callable[[], int] = int, now_s: Callable[[], float] = time.monotonic) -> None:
        self._applied_index = applied_index
        self._now_s = now_s
        self._polls: deque[tuple[int, float]] = deque(maxlen=POLLS_KEPT)  # (applied index, time), not yet in the store
        self._has_begun = False
        self._has_caught_up = False  # the store has had every entry from before this node's start
        self._stored_index: int | None = None  # None: this node knows no backup that the log could follow
        self._complete_at_s = 0.0  # the store has every entry that was applied by this time
        self.shipped_ns: int | None = None  # the time of the last shipped entry

    def begin_poll(self) -> None:
        if not self._has_begun:  # until the store answers, count only the entries from now on
            self.observe(self._applied_index(), 0)
        self._polls.append((self._applied_index(), self._now_s()))

    def observe(self, stored_index: int, shipped_ns: int) -> None:
        """Note the store's last entry, and the time of the last shipped one, or 0 if that is unknown."""
        self._has_begun = True
        if self._stored_index is None:
            self._complete_at_s = self._now_s()
        self._stored_index = stored_index
        self.shipped_ns = shipped_ns or self.shipped_ns
        while self._polls and self._polls[0][0] <= stored_index:
            _, polled_at_s = self._polls.popleft()
            self._complete_at_s = max(self._complete_at_s, polled_at_s)
            self._has_caught_up = True

    def note_failure(self, now_ns: int) -> None:
        """If entries from before this node's start still wait, count from the last shipped entry instead."""
        if not self._has_caught_up and self.shipped_ns is not None:
            shipped_at_s = self._now_s() - (now_ns - self.shipped_ns) / 1e9
            self._complete_at_s = min(self._complete_at_s, shipped_at_s)

    def reset(self) -> None:
        self._has_begun = True
        self._stored_index = self.shipped_ns = None

    def seconds(self) -> float | None:
        """Return the longest time that an entry may have waited: 0 if none waits, and None if nothing is shipped."""
        if self._stored_index is None:
            return None
        if self._applied_index() <= self._stored_index:
            return 0.0
        return self._now_s() - self._complete_at_s
