"""Transfers the leadership away from a node whose API nobody can reach.

Raft has its own port, so it sees a healthy leader. Each follower therefore tries the leader's API, and reports the
result over the Raft links (`consensus.monitoring.round_trips`). The leader tries the followers' APIs less often, so
that no handover chooses a closed one. While any attempt fails, every voter tries every voter's API.

The leader hands over when a majority has failed to reach it for `CLOSED_S`, to a voter that a majority reaches. If the
nodes may not reach each other's API at all, there is no such voter. A leader that is full, or is accepting a rush of
connections, stays, because those clients would follow the leadership.
"""

from __future__ import annotations

import logging
import ssl
from collections import Counter
from collections.abc import Awaitable, Callable
from math import inf
from typing import Final
from urllib.parse import urlsplit

import trio

from consensus.errors import ConsensusError
from consensus.leadership.successors import Fault
from consensus.loop.ticks import next_tick
from consensus.ports import Member, ReplicaStatus
from consensus.replica import Replica
from node.host.runtime.logs import fields

log = logging.getLogger(__name__)

POLL_S: Final = 3.0  # also the timeout of an attempt
FOLLOWERS_S: Final = 15.0  # between the leader's attempts
CLOSED_S: Final = 8.0
PAUSE_S: Final = 60.0  # between two handovers
RUSH_CONNECTIONS: Final = 100  # accepted between two polls
_ROUND_TRIPS: Final = 4  # of an attempt: TCP, TLS and HTTP


class ApiHandover:
    """The task that tries the other nodes' APIs, and hands over while this node leads and its own is closed."""

    def __init__(self, replica: Replica, responds: Callable[[str], Awaitable[bool]]) -> None:
        """Create the task. `responds` tries the API at a URL."""
        self._replica = replica
        self._responds = responds
        self._accepted = 0  # since the last poll
        self._was_full = False  # likewise
        self._closed_since = inf
        self._paused_until = -inf
        self._try_followers_at = -inf
        self._closed_leader: str | None = None  # at the last poll, if a majority failed to reach it

    def count_connection(self, is_full: bool) -> None:
        self._accepted += 1
        self._was_full |= is_full

    async def run(self) -> None:
        poll_at = next_tick(POLL_S)
        while True:
            await trio.sleep_until(poll_at)
            poll_at = next_tick(POLL_S)
            status = self._replica.status()
            target = self._choose_target(status)
            if target is not None:
                await self._hand_over(target)
            else:
                self._replica.report_apis(await self._try_apis(status))

    async def _try_apis(self, status: ReplicaStatus) -> dict[str, bool]:
        leader = status.leader or status.node
        connected = {peer.name for peer in status.peers if peer.connected}
        if _has_failures(status):
            names = {status.node, *connected}
        elif status.role == "leader" and trio.current_time() >= self._try_followers_at:
            self._try_followers_at = trio.current_time() + FOLLOWERS_S
            names = connected
        else:
            names = {leader} - {status.node}
        longest_ms = max((peer.round_trip_ms or 0.0 for peer in status.peers), default=0.0)
        reached: dict[str, bool] = {}

        async def try_api(member: Member) -> None:
            reached[member.name] = False
            with trio.move_on_after(POLL_S + _ROUND_TRIPS * longest_ms / 1000):
                reached[member.name] = await self._responds(member.api_url)

        async with trio.open_nursery() as nursery:
            for member in status.members:
                if member.voter and member.name in names:
                    nursery.start_soon(try_api, member)
        return reached

    def _choose_target(self, status: ReplicaStatus) -> str | None:
        """Return the node to hand over to now, if any."""
        now = trio.current_time()
        is_rushed = self._was_full or self._accepted >= RUSH_CONNECTIONS
        self._accepted = 0
        self._was_full = False
        counts = Counter(result for report in status.reached_apis.values() for result in report.items())
        if status.leader is not None:
            if self._closed_leader not in (None, status.leader):
                self._paused_until = now + PAUSE_S  # it has handed over, so the pause holds for the next leader too
            self._closed_leader = status.leader if counts[status.leader, False] >= status.quorum else None
        if status.role != "leader" or self._closed_leader is None or is_rushed:
            self._closed_since = inf
            return None
        self._closed_since = min(self._closed_since, now)
        if now - self._closed_since < CLOSED_S or now < self._paused_until:
            return None
        for name, _ in self._replica.successors(Fault.API_CLOSED):
            if counts[name, True] >= status.quorum:
                return name
        return None

    async def _hand_over(self, target: str) -> None:
        self._paused_until = trio.current_time() + PAUSE_S
        why = "the other nodes cannot reach this node's API; check its firewall, proxy and open files"
        try:
            leader = await self._replica.transfer(target)
        except ConsensusError as error:
            log.warning("%s. The leadership transfer failed", why, extra=fields(why=error))
        else:
            log.warning("transferred leadership because %s", why, extra=fields(leader=leader))


def _has_failures(status: ReplicaStatus) -> bool:
    """Return True if a voter has lately failed to reach the API of another."""
    for source, report in status.reached_apis.items():
        if any(target != source and not is_reached for target, is_reached in report.items()):
            return True
    return False


async def responds(trust: ssl.SSLContext, url: str, *, local_address: str | None = None) -> bool:
    """Return True if anything answers a new connection to the API at `url`, even with an error.

    This uses no HTTP library, because loading one would cost every idle node memory, for one byte of the response.
    """
    parts = urlsplit(url)
    is_secure = parts.scheme == "https"
    try:
        stream: trio.abc.Stream = await trio.open_tcp_stream(
            parts.hostname or "", parts.port or (443 if is_secure else 80), local_address=local_address
        )
    except OSError, ValueError:
        return False
    try:
        if is_secure:
            stream = trio.SSLStream(stream, trust, server_hostname=parts.hostname)
        await stream.send_all(f"GET /livez HTTP/1.1\r\nHost: {parts.netloc}\r\nConnection: close\r\n\r\n".encode())
        return bool(await stream.receive_some())
    except trio.BrokenResourceError as error:
        return isinstance(error.__cause__, ssl.SSLCertVerificationError)  # clients may trust other authorities
    finally:
        await trio.aclose_forcefully(stream)
