"""Distributes each applied log entry to the subscribers of private events, market data and other updates.

`node.server.state_machine` calls `publish` after each apply, on every node and from the start of the log, even without
listeners, because stream sequence numbers are derived from the log. The cost is then O(events).
"""

from __future__ import annotations

import logging
from collections import OrderedDict
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final, Protocol

from api.base.timers import Timer
from api.socket_backend.disconnects import SessionRegistry
from api.socket_backend.fix.streams import FixStreams
from api.socket_backend.publishing.books import Books
from api.socket_backend.publishing.private import PrivateStreams, UserStream
from api.socket_backend.publishing.state_changes import Changes
from node.exchange.events import (
    Event,
    FixSessionOpened,
    KeyEnded,
    KeySuspended,
    LoginEnded,
    RolesChanged,
    TokensRevoked,
    UserStatusChanged,
)
from node.exchange.machine import Machine
from node.views.candles import Candles
from node.views.quotes import Quotes
from node.views.summary import EntrySummary

log = logging.getLogger(__name__)

DIGESTS_KEPT_MAX: Final = 16_384  # state hashes kept for the receipts of repeated requests


class Socket(Protocol):
    """A receiver of node-wide notifications, such as shutdown: one WebSocket, or a worker process that serves many."""

    @property
    def sockets(self) -> int:
        """The number of client WebSockets: 1 for a single socket, or all the sockets of an API worker."""
        ...

    @property
    def user_ids(self) -> Sequence[str] | None:
        """The users whose revocations concern it, or None for all."""
        ...

    def revoked(self, user_id: str) -> None:
        """Handle the revocation of some or all of a user's tokens."""
        ...

    def leadership_lost(self) -> None: ...

    def going_away(self) -> None: ...

    def broken(self) -> None:
        """Disconnect the client, because updates for it may have been lost."""
        ...


# Events that revoke a user's tokens: all of them, or those of one login or API key.
REVOKING: Final = frozenset((TokensRevoked, RolesChanged, UserStatusChanged, LoginEnded, KeyEnded, KeySuspended))


class Hub:
    """Distributes each log entry that this node applies to the subscribers of private events and market data."""

    def __init__(self, machine: Machine, candles: Candles, quotes: Quotes) -> None:
        """Create the hub that distributes applied log entries to subscribers.

        The caller must pass each entry to the hub before it updates the market data in `quotes` with that entry.
        """
        self.private = PrivateStreams(machine)
        self.market = Books(machine, candles, quotes)
        self.changes = Changes(machine)
        self.fix = FixStreams(machine)
        self.session_registry = SessionRegistry(machine)
        self.sockets: dict[Socket, None] = {}
        self._after: list[Callable[[bool], None]] = []
        # An OrderedDict, because finding the oldest key of a plain dict scans all deleted slots.
        self._digests: OrderedDict[int, bytes] = OrderedDict()

    def observe(
        self,
        index: int,
        time_ns: int,
        digest: bytes,
        results: Sequence[Sequence[Event]],
        commands: Sequence[bytes] = (),
    ) -> None:
        """Publish an applied log entry to the subscribers.

        `digest` is the state hash after the entry, and `results` has each command's events. FIX sessions also need the
        entry's `commands`.
        """
        self.publish(index, time_ns, digest, EntrySummary(results), commands)

    def publish(
        self, index: int, time_ns: int, digest: bytes, summary: EntrySummary, commands: Sequence[bytes]
    ) -> None:
        """Publish an applied log entry to the subscribers, given an `EntrySummary` of its events."""
        digests = self._digests
        digests[index] = digest
        if len(digests) > DIGESTS_KEPT_MAX:
            digests.popitem(last=False)
        events, notable = summary.events, summary.notable
        try:
            if self.fix.count or FixSessionOpened in map(type, notable):
                self.fix.observe(index, time_ns, commands, summary.results)
            self.private.observe(index, time_ns, events)
            if self.private.waiting:
                Timer(0, partial(self._send_postponed, self.private.take_waiting()), self._abandon_sockets)
            self.market.observe(index, time_ns, notable)
            self.changes.observe(index, events, notable)
            if revoked := {event.user_id for event in notable if type(event) in REVOKING}:
                self.revoke(revoked)
        except Exception:  # this runs inside `apply`, where an error would stop every node of the cluster
            log.exception("failed to publish entry %d completely; closing all sockets", index)
            self._abandon_sockets()
            whole = False
        else:
            whole = True
        for callback in self._after:
            callback(whole)

    def _send_postponed(self, streams: list[UserStream]) -> None:
        """Send the postponed account updates. Timers run a few at a time, so orders and heartbeats go in between."""
        for stream in streams:
            Timer(0, stream.send_postponed, self._abandon_sockets)

    def on_published(self, callback: Callable[[bool], None]) -> None:
        """Register a callback that runs after each log entry is published to the subscribers.

        Its argument is False if publishing failed. The callback must not raise.
        """
        self._after.append(callback)

    def digests(self) -> dict[int, bytes]:
        """Return the retained state hashes by log index, oldest first."""
        return dict(self._digests)

    def restore(self, event_seqs: Mapping[str, int], versions: Mapping[str, int], digests: Mapping[int, bytes]) -> None:
        """Restore event sequence numbers, book versions and state hashes from a snapshot.

        Call this before adding listeners or observing log entries.
        """
        self.private.restore(event_seqs)
        self.market.restore(versions)
        self._digests = OrderedDict(digests)

    def digest_at(self, index: int) -> bytes | None:
        """Return the state hash after the log entry at `index`, or None if that hash is no longer kept."""
        return self._digests.get(index)

    def leadership_lost(self) -> None:
        """Redirect every WebSocket client to the new leader."""
        for socket in tuple(self.sockets):
            socket.leadership_lost()

    def close(self) -> None:
        """Notify every WebSocket client that the node is shutting down."""
        for socket in tuple(self.sockets):
            socket.going_away()

    def socket_count(self) -> int:
        return sum(socket.sockets for socket in self.sockets)

    def _abandon_sockets(self) -> None:
        for socket in tuple(self.sockets):
            socket.broken()

    def revoke(self, user_ids: set[str]) -> None:
        """Make the connections of these users check their credentials, and close if those have ended."""
        for socket in tuple(self.sockets):
            own = socket.user_ids
            for user_id in user_ids if own is None else user_ids.intersection(own):
                socket.revoked(user_id)
