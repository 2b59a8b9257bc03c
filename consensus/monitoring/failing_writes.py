"""Notices that every write fails on a leader whose log still commits, only too late for the clients.

A load balancer sends nothing to a leader that reports this, and the node's own tasks wait too. Silence therefore proves
no recovery. Instead the leader probes: while it has no writes, it logs a no-op and measures how long the commit takes.
"""

from __future__ import annotations

from math import inf
from typing import Final

from consensus.ports import STALLED_S

FORGET_S: Final = 30.0  # failures further apart than this are unrelated
PROBE_PAUSE_S: Final = 1.0  # after a failure, so that a probe does not delay a client's retry
PROBE_TIMEOUT_MIN_S: Final = 0.2  # the consensus loop may take this long to notice a commit
SUCCESSES_TO_RECOVER: Final = 2  # one write may be lucky


class FailingWrites:
    """Tracks the outcomes of writes during one leadership. A probe succeeds if it commits within `timeout_s`."""

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = max(timeout_s, PROBE_TIMEOUT_MIN_S)
        self._first_failed_at = self._last_failed_at = -inf
        self._cause = ""
        self._successes = 0  # since the last failure
        self._probe: tuple[int, float] | None = None  # its log index, and when it was logged

    def _is_stalled(self) -> bool:
        return self._last_failed_at >= self._first_failed_at + STALLED_S > -inf

    def stall(self, now: float) -> str | None:
        """Return a description if writes have failed for `STALLED_S` and have not recovered, otherwise None."""
        if not self._is_stalled():
            return None
        return f"writes have timed out or been rejected for {now - self._first_failed_at:.0f} s; {self._cause}"

    def failed(self, cause: str, now: float) -> None:
        if not self._is_stalled() and now - self._last_failed_at > FORGET_S:
            self._first_failed_at = now
        self._last_failed_at = now
        self._cause = cause
        self._successes = 0

    def succeeded(self, count: int) -> None:
        self._successes += count
        if self._successes >= (SUCCESSES_TO_RECOVER if self._is_stalled() else 1):
            self._first_failed_at = self._last_failed_at = -inf
            self._probe = None

    def wants_probe(self, now: float) -> bool:
        return self._is_stalled() and self._probe is None and now - self._last_failed_at >= PROBE_PAUSE_S

    def probe_logged(self, index: int, now: float) -> None:
        self._probe = (index, now)

    def is_probe_late(self, commit_index: int, now: float) -> bool:
        """Check the current probe. Count it as a success if it has committed, and return True once if it timed out."""
        if self._probe is None:
            return False
        index, logged_at = self._probe
        if now - logged_at >= self._timeout_s:
            self._probe = None
            return True
        if index <= commit_index:
            self._probe = None
            self.succeeded(1)
        return False
