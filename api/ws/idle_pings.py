"""Tells each client how often to ping an idle socket, so that all pings together cost little.

The n-th open socket of a process gets an interval of n / 200 seconds. At most n open sockets have an interval that
short, so the total rate grows only with the logarithm of their number. From the thousandth on, the node's default
heartbeat comes first, and they send no ping at all. Clients also notice a dead leader in that order, not all at once.
"""

from __future__ import annotations

from typing import Final

INTERVAL_MIN_MS: Final = 500
PER_SOCKET_MS: Final = 5
LATE_HEARTBEAT_MS: Final = 2_000

_intervals_ms: Final[dict[object, int]] = {}  # by open session


def interval_ms(session: object, heartbeat_seconds: float) -> int:
    """Return the silence after which a session's client should ping. The session counts until `release`."""
    crowded_ms = (len(_intervals_ms) + 1) * PER_SOCKET_MS
    longest_ms = round(heartbeat_seconds * 1000) + LATE_HEARTBEAT_MS
    return _intervals_ms.setdefault(session, min(max(crowded_ms, INTERVAL_MIN_MS), longest_ms))


def release(session: object) -> None:
    _intervals_ms.pop(session, None)
