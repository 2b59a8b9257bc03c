"""Cancel on disconnect: tracks connected client sessions, and writes the disconnected ones to the Raft log.

The leader periodically compares the sessions that have cancel on disconnect enabled
(`node.exchange.identity.cancel_on_disconnect`) with the connected ones. This one check covers a broken connection, a
lost proposal and the death of the previous leader.
"""

from __future__ import annotations

import logging
from itertools import islice
from typing import Final, Protocol

import trio

from api.access.limits.connections import mark_known
from api.base.ports import ReplicaPort
from api.context.leader import Leadership
from consensus.errors import ConsensusError
from consensus.loop.ticks import next_tick
from node.exchange.codec import encode_command
from node.exchange.commands import LoseSession
from node.exchange.identity.cancel_on_disconnect import key_of
from node.exchange.machine import Machine

log = logging.getLogger(__name__)

CHECK_INTERVAL_S: Final = 0.25
IDLE_INTERVAL_S: Final = 1.0  # on a follower, while no session has cancel on disconnect
REPORTED_MAX: Final = 1_000  # sessions per submission


class SessionHolder(Protocol):
    """A client connection that has claimed a session name, which identifies it for cancel on disconnect."""

    def taken_over(self) -> None:
        """Notify this connection that another one has taken over its session by connecting with the same name."""
        ...


class SessionRegistry:
    """The client sessions connected to this node, by user and session name. Used for cancel on disconnect."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._holders: dict[str, SessionHolder] = {}
        self._keys: dict[str, str] = {}  # API key id of each session
        self._counts: dict[str, int] = {}  # by user
        self._left = trio.Event()

    def count(self, user_id: str, name: str) -> int:
        """Return the number of the user's connected sessions, excluding the one called `name`."""
        return self._counts.get(user_id, 0) - (key_of(user_id, name) in self._holders)

    def holder(self, user_id: str, name: str) -> str | None:
        """Return the id of the API key with which a client session is connected: "" if it uses a login token, or None
        if it is not connected.
        """
        return self._keys.get(key_of(user_id, name))

    def enter(self, holder: SessionHolder, user_id: str, name: str, key_id: str = "") -> None:
        """Register a connected session. If another socket held the same session name, notify it of the takeover."""
        mark_known(user_id)
        key = key_of(user_id, name)
        previous = self._holders.get(key)
        self._holders[key] = holder
        self._keys[key] = key_id
        if previous is None:
            self._counts[user_id] = self._counts.get(user_id, 0) + 1
        elif previous is not holder:  # the same socket may re-authenticate with another key
            previous.taken_over()

    def leave(self, holder: SessionHolder, user_id: str, name: str) -> None:
        """Unregister a session, unless another connection has taken it over."""
        key = key_of(user_id, name)
        if self._holders.get(key) is holder:
            del self._holders[key], self._keys[key]
            self._counts[user_id] -= 1
            if not self._counts[user_id]:
                del self._counts[user_id]
            self._left.set()

    async def run(self, replica: ReplicaPort, leadership: Leadership) -> None:
        """Report disconnected sessions to the Raft log while this node is the leader, which starts cancel on
        disconnect.
        """
        while True:
            armed = self._machine.presence.armed
            with trio.move_on_at(next_tick(CHECK_INTERVAL_S if armed or leadership.leads else IDLE_INTERVAL_S)):
                await self._left.wait()
            self._left = trio.Event()
            gone = self._gone() if leadership.leads else []
            if not gone:
                continue
            try:
                await replica.submit([encode_command(command) for command in gone])
            except ConsensusError as error:  # includes an unknown outcome: reporting twice is harmless
                log.debug("could not report %d disconnected sessions for cancel on disconnect: %s", len(gone), error)
                await trio.sleep(CHECK_INTERVAL_S)

    def _gone(self) -> list[LoseSession]:
        presence = self._machine.presence
        gone = (
            LoseSession(armed.user.user_id, armed.name, armed.connection)
            for key, armed in presence.armed.items()
            if key not in self._holders and not presence.agenda.moment_ns(key)
        )
        return list(islice(gone, REPORTED_MAX))
