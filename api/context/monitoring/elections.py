"""The recent leader changes that this node has seen since it started."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from consensus.ports import ReplicaStatus, Role
from qaexchange.bodies.admin.cluster import Election

ELECTIONS_KEPT: Final = 100


class Elections:
    """A list of the most recent Raft leader changes. Register its method `changed` as the replica's role listener."""

    def __init__(
        self, wall_ns: Callable[[], int], now_s: Callable[[], float], silent_s: Callable[[str], float] = lambda _: 0.0
    ) -> None:
        """Create an empty list of leader changes.

        `wall_ns` timestamps each change, and the monotonic clock `now_s` measures durations. `silent_s` returns the
        seconds since this node last heard from a given member.
        """
        self._wall_ns = wall_ns
        self._now_s = now_s
        self._silent_s = silent_s
        self._leader: str | None = None
        self._left_s: float | None = None  # time of the old leader's last message; None until a leader is lost
        self.kept: deque[Election] = deque(maxlen=ELECTIONS_KEPT)  # oldest first

    def changed(self, role: Role, leader: str | None, term: int) -> None:
        """Record a change of Raft leader, term or role.

        A failover is timed from the old leader's last message, so it includes the time needed to detect the failure.
        """
        if self._leader is not None and leader != self._leader:
            self._left_s = self._now_s() - self._silent_s(self._leader)
        self._leader = leader
        without_ms: float | None = None
        if leader is not None:
            without_ms = 0.0 if self._left_s is None else round((self._now_s() - self._left_s) * 1000, 1)
            self._left_s = None
        self.kept.append(Election(self._wall_ns(), term, leader, role, without_ms))


def silence_s(status: ReplicaStatus, name: str) -> float:
    """Return how long ago a node last heard from the member `name`; 0 for the node itself."""
    return next(((peer.silent_ms or 0.0) / 1000 for peer in status.peers if peer.name == name), 0.0)
