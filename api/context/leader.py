"""Tracks the current leader, and builds the errors that a follower returns."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

import trio

from api.base.errors import NO_QUORUM, QUORUM_RETRY_MS, ApiError, Unavailable, from_consensus, removed
from api.base.ports import ReplicaPort
from consensus.errors import ConsensusError, NoQuorum, NotLeader
from consensus.ports import ReplicaStatus, Role

ELECTION_S: Final = 0.3  # how long a socket waits while no leader is known; most elections finish sooner
REPLACED_S: Final = 1.0  # time for a former leader to finish the requests forwarded to it
REPLACED_GAP_S: Final = 0.001  # between two cancellations, because thousands at once would delay heartbeats
WAITING_MAX: Final = 128  # clients that wait for a newer leader; an election wakes them all


class Leadership:
    """Tracks this node's Raft role and the current leader.

    `on_lost` callbacks run on the trio thread when this node loses leadership.
    """

    def __init__(self, node: str, replica: ReplicaPort, stale_s_max: float = 15.0, *, hints: bool = True) -> None:
        """Track the leader for `node`. `stale_s_max` is how many seconds it may serve stale reads without a leader.

        If `hints` is False, clients are not given the leader's address, so they keep the address that they used.
        """
        self._hints = hints
        self._forwarded: dict[trio.CancelScope, str | None] = {}  # forwarded requests, with their target leader
        self._node = node
        self._stale_s_max = stale_s_max
        self._replica = replica
        status = replica.status()
        self.role: Role = status.role
        self.leader: str | None = status.leader
        self.term = status.term
        self._leader_term = 0  # the last term whose leader became known
        self._leader_since = time.monotonic()
        self._on_lost: list[Callable[[], None]] = []
        self._elected = trio.Event()  # set and replaced whenever a leader becomes known
        self._waiting = 0
        replica.add_role_listener(self._changed)

    @property
    def leads(self) -> bool:
        return self.role == "leader"

    @property
    def age_ms(self) -> int:
        """The time since this node learned the result of the last election."""
        return round((time.monotonic() - self._leader_since) * 1000)

    def on_lost(self, callback: Callable[[], None]) -> None:
        self._on_lost.append(callback)

    def _changed(self, role: Role, leader: str | None, term: int) -> None:
        led, lead_term = self.leads, self.term
        self.role, self.leader, self.term = role, leader, term
        for place, (scope, target) in enumerate(self._forwarded.items()):
            deadline = trio.current_time() + REPLACED_S + place * REPLACED_GAP_S
            scope.deadline = math.inf if leader == target else min(scope.deadline, deadline)
        if leader is not None:
            if term != self._leader_term:
                self._leader_term = term
                self._leader_since = time.monotonic()
            self._elected.set()
            self._elected = trio.Event()
        if led and (role != "leader" or term != lead_term):
            for callback in self._on_lost:
                callback()

    def url(self, node: str) -> str | None:
        """Return the API URL of a cluster member."""
        for member in self._replica.members():
            if member.name == node:
                return member.api_url
        return None

    @property
    def leader_url(self) -> str | None:
        return None if self.leader is None else self.url(self.leader)

    @contextmanager
    def until_replaced(self) -> Iterator[None]:
        """Cancel the enclosed code shortly after the current leader is replaced.

        A request forwarded to a hung leader would otherwise keep waiting, because that node never closes the
        connection.
        """
        with trio.CancelScope() as scope:
            self._forwarded[scope] = self.leader
            try:
                yield
            finally:
                del self._forwarded[scope]

    def urls(self) -> list[str]:
        """Return the API URLs of all members."""
        return [member.api_url for member in self._replica.status().members if member.api_url]

    def body(self) -> dict[str, str] | None:
        """Return the leader's id and URL for a response, or None if it is unknown or must not be disclosed to
        clients.
        """
        return self._hint(self.leader)

    def _hint(self, leader: str | None) -> dict[str, str] | None:
        url = self.url(leader) if leader is not None and self._hints else None
        return {"id": leader, "url": url} if leader is not None and url is not None else None

    def error(self, error: ConsensusError) -> ApiError:
        """Convert a consensus error to an API error, preferring the leader named in the error, which may be more
        recent.
        """
        return from_consensus(error, self._hint(error.leader) if isinstance(error, NotLeader) else None)

    async def known(self) -> None:
        """If no leader is known, wait briefly for one to be elected.

        That is faster than rejecting the request and letting the client retry.
        """
        if self.leader is None:
            await self.next_leader()

    async def next_leader(self) -> None:
        """Wait until a leader is elected, for at most `ELECTION_S`."""
        with trio.move_on_after(ELECTION_S):
            await self._elected.wait()

    async def wait_for_leader(self, after_term: int, wait_s: float) -> None:
        """Wait for a leader of a term above `after_term`. Return at once if `WAITING_MAX` callers already wait."""
        if self._waiting >= WAITING_MAX:
            return
        self._waiting += 1
        try:
            with trio.move_on_after(wait_s):
                while self.leader is None or self.term <= after_term:
                    await self._elected.wait()
        finally:
            self._waiting -= 1

    def require(self) -> None:
        """Raise Unavailable unless this node is the leader.

        The error is NOT_LEADER, NO_QUORUM if no majority is reachable, or REMOVED if this node is no longer a member.
        """
        if self.leads:
            return
        status = self.require_member()
        if self.leader is None and status.reachable < status.quorum:
            raise self.error(NoQuorum(status.reachable, status.voters, status.quorum))
        raise self.error(NotLeader(self.leader, self.term))

    def require_recent_leader(self) -> None:
        """Check that this node has caught up, and has seen a leader recently enough to know about revoked tokens.

        Required before it serves an authenticated request from local state. Raises Unavailable (REMOVED or NO_QUORUM).
        """
        status = self.require_member()
        if not status.caught_up:
            raise Unavailable(
                NO_QUORUM,
                f"{self._node} has not caught up with a leader since its start, and cannot check tokens or API keys "
                "yet; try again, or try another node",
                retry="after_ms",
                retry_after_ms=QUORUM_RETRY_MS,
                details={"reachable": status.reachable, "members": status.voters, "quorum": status.quorum},
            )
        # A node applies only what it has synced, so its disk matters while the others commit without it.
        unsynced_ms = status.unsynced_ms if status.commit_index > status.durable_index else 0.0
        silent_s = max(status.leaderless_ms, unsynced_ms) / 1000
        if silent_s > self._stale_s_max:
            lacks = "had no leader" if status.leaderless_ms >= unsynced_ms else "waited on its disk"
            raise Unavailable(
                NO_QUORUM,
                f"{self._node} has {lacks} for {silent_s:.0f} s and cannot check for revoked tokens; try "
                f"another node (the limit is {self._stale_s_max:g} s, [api] stale_seconds_max)",
                retry="after_ms",
                retry_after_ms=QUORUM_RETRY_MS,
                details={"reachable": status.reachable, "members": status.voters, "quorum": status.quorum},
            )

    def require_member(self) -> ReplicaStatus:
        """Return the replica's status. Raises Unavailable (REMOVED) if this node was removed from the cluster."""
        status = self._replica.status()
        if status.removed is not None:
            others = {member.name: member.api_url for member in status.members if member.name != self._node}
            raise removed(status.removed, others)
        return status
