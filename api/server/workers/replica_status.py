"""An API worker's copy of its node's Raft status and clock.

The copy lags by at most one iteration of the node's Raft loop. Flow control is not copied: each worker has its own.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from api.server.workers.backpressure import Backpressure
from api.server.workers.protocol import NodeStatus
from consensus.ports import Member, ReplicaStatus, Role

RoleListener = Callable[[Role, str | None, int], None]


class Replica:
    """An API worker's stand-in for the node's Raft replica. It provides only the status and flow control that WebSocket
    handlers need.
    """

    def __init__(self, status: ReplicaStatus, backpressure: Backpressure) -> None:
        self._status = status
        self._backpressure = backpressure
        self._listeners: list[RoleListener] = []
        self.check_admission, self.rest = backpressure.check_admission, backpressure.rest
        self.turn, self.turn_at_once = backpressure.turn, backpressure.turn_at_once
        backpressure.allow(status.patience_ms / 1000)

    def take(self, status: NodeStatus) -> None:
        before, self._status = self._status, status.status
        now = status.status
        self._backpressure.allow(now.patience_ms / 1000)
        if (now.role, now.leader, now.term) != (before.role, before.leader, before.term):
            self._backpressure.lead()
            for listen in self._listeners:
                listen(now.role, now.leader, now.term)

    def status(self) -> ReplicaStatus:
        return self._status

    def members(self) -> tuple[Member, ...]:
        return self._status.members

    def add_role_listener(self, listener: RoleListener) -> None:
        self._listeners.append(listener)


class Clock:
    """An API worker's copy of the node's wall clock: the system time plus the offset that the node reports."""

    def __init__(self) -> None:
        self.ahead_ns = 0

    def wall_ns(self) -> int:
        return time.time_ns() + self.ahead_ns
