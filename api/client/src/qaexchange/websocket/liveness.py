"""Detects a silent node by pinging it: soon while a response is outstanding, and otherwise as often as it allows.

A commit may be slow, but a healthy event loop answers a ping at once. Without a pong, the socket asks another node who
leads (`qaexchange.failover`). If none answers and a response is outstanding, it leaves after the pong timeout.

If the next connection reaches the same node and it is still the leader, the alarm was false and the pong timeout grows.
Until another node serves requests, redirects to the suspect are ignored, because followers keep naming it until their
own timeouts expire. This module does no I/O and reads no clock.
"""

from __future__ import annotations

import math
from typing import Final

MORE_TIME: Final = 2.0  # the pong timeout grows by this factor after each false alarm
HANDSHAKE_FACTOR_MAX: Final = 4.0
LATE_PONG_S: Final = 0.1  # beyond the time that the last pong took
LATE_PONG_MAX_S: Final = 1.0


class LivenessMonitor:
    """Detects when the node behind a trading socket stops responding. Times are seconds on the caller's clock."""

    def __init__(self, *, ping_after_s: float, pong_timeout_s: float, reply_timeout_s: float, silence_s: float) -> None:
        self._ping_after_s = ping_after_s
        self._pong_timeout_s = pong_timeout_s
        self._reply_timeout_s = reply_timeout_s
        self._silence_s = silence_s
        self._allowed_s = pong_timeout_s  # current pong timeout
        self._pinged_at: float | None = None  # time of the unanswered ping
        self.suspect: str | None = None  # the node that was abandoned for not answering a ping
        self._url = ""
        self.idle_ping_s = math.inf  # the silence after which an idle socket pings
        self.trusted_until = -math.inf  # the pong timeout waits for this, while another node says who leads
        self._idle_pinged_at: float | None = None  # time of the unanswered ping of an idle socket
        self._pong_s = 0.0  # how long the last pong took
        self._handshake_factors: dict[str, float] = {}  # by URL, for nodes whose handshake has timed out

    def begin(self, url: str) -> None:
        """Record that the node at `url` is now serving requests."""
        if url == self.suspect:
            self._allowed_s = min(self._allowed_s * MORE_TIME, self._reply_timeout_s)
        elif self.suspect is not None:
            self._allowed_s = self._pong_timeout_s
        self.suspect, self._url, self._pinged_at = None, url, None
        self._idle_pinged_at = None
        self.trusted_until = -math.inf
        self._handshake_factors.clear()

    def handshake_timed_out(self, url: str) -> None:
        """Allow the next handshake with this node more time. If it is only busy, hasty retries add to its load."""
        self._handshake_factors[url] = min(self._handshake_factors.get(url, 1.0) * MORE_TIME, HANDSHAKE_FACTOR_MAX)

    def connect_timeout_s(self, url: str, usual_s: float) -> float:
        """Return the WebSocket handshake timeout for the node at `url`.

        It is shorter for a node that recently failed to answer a ping, because a stalled node's kernel still accepts
        connections.
        """
        timeout_s = min(usual_s, self._allowed_s) if url == self.suspect else usual_s
        return timeout_s * self._handshake_factors.get(url, 1.0)

    def verdict(self, now: float, asked_at: float, received_at: float, spoke_at: float) -> str | None:
        """Return the reason to drop the connection if the node has stopped responding, otherwise None.

        `asked_at` is the send time of the oldest unanswered request, or `now` if there is none. `received_at` is the
        time of the last bytes received, and `spoke_at` that of the last message.
        """
        if self._pinged_at is not None and received_at >= self._pinged_at:
            self._pong_s = received_at - self._pinged_at
            self._pinged_at = None
        if self._idle_pinged_at is not None and received_at >= self._idle_pinged_at:
            self._pong_s = received_at - self._idle_pinged_at
            self._idle_pinged_at = None
        if self._pinged_at is not None and now - self._pinged_at > self._allowed_s and now > self.trusted_until:
            self.suspect = self._url
            return f"a request is unanswered, and the node answered no ping within {self._allowed_s:g} s"
        if now - max(asked_at, spoke_at) > self._reply_timeout_s:
            return f"a request is unanswered, and the node sent no message for {self._reply_timeout_s:g} s"
        if now - received_at > self._silence_s:
            return f"received nothing from the node for {self._silence_s:g} s"
        return None

    def wants_ping(self, now: float, asked_at: float, received_at: float) -> bool:
        """Return True if a ping is due, and record it as sent."""
        if self._pinged_at is not None:
            return False
        if now - max(asked_at, received_at) >= self._ping_after_s:
            self._pinged_at = now
            return True
        if self._idle_pinged_at is None and now - received_at >= max(self.idle_ping_s, self._ping_after_s):
            self._idle_pinged_at = now
            return True
        return False

    def is_silent(self, now: float) -> bool:
        """Return True if a pong is so late that the socket should ask another node who leads. Call `verdict` first."""
        late_s = min(LATE_PONG_S + self._pong_s, LATE_PONG_MAX_S)
        if self._pinged_at is not None and now - self._pinged_at >= min(late_s, self._allowed_s / 2):
            return True
        return self._idle_pinged_at is not None and now - self._idle_pinged_at >= late_s
