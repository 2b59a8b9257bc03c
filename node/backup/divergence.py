"""Keeps one history under each identity in the backup store, so that a restore returns the running exchange.

An exchange that goes back to a VM snapshot or a copied folder finds its abandoned future in the store. So a node
compares the store's newest entries with its own before it adds anything. The histories have diverged if

* the node has applied another entry at that index, or
* the cluster has never committed that entry. Only the leader can know this, because a follower may merely lag.

The leader then gives the exchange a new identity, much as PostgreSQL starts a timeline. The abandoned files stay, as
those of another exchange. Each machine may have a store of its own, so the leader also asks what its followers found.

If the history that the exchange has left keeps growing, it was not abandoned: a copy of the exchange runs, and its
retention deletes the earlier backups. Nodes report that until they restart. An idle copy may write nothing more before
it deletes them, so it also counts if the other history was written after this node had found its own in the store.
Only a VM that resumes a snapshot with memory looks the same.
"""

from __future__ import annotations

import logging
import math
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

import trio
from msgspec import structs

from api.base.ports import MemberRules
from api.socket_backend.publishing.hub import Hub
from consensus.errors import ConsensusError
from consensus.log import entry
from consensus.replica import Replica
from node.backup.archive import BackupError
from node.backup.checkpoints import Checkpoint
from node.backup.identity import UNIDENTIFIED, Exchange, exchange_of, renewal
from node.backup.shipped_log import ShippedLog, open_shipped_log
from node.exchange.codec import encode_command
from node.exchange.machine import Machine
from node.host.config.loader import ClusterConfig
from node.host.errors import SecretsError
from node.host.runtime.logs import fields
from qaexchange.bodies.admin.cluster import HashAt, ScheduledBackups

log = logging.getLogger(__name__)

POLL_S: Final = 60.0  # the store is read at least this often, also without log shipping
AHEAD_S: Final = 30.0  # a caught-up follower reports a store that stays ahead of it for this long
RENEW_INTERVAL_S: Final = 600.0  # so that a node with a wrong state cannot fill the store with exchanges
NO_OPS_MAX: Final = 1_000  # consecutive entries without commands that a search passes
HASHES_SHOWN: Final = 4
RUNBOOK: Final = "chaos/runbooks/rollback.md"
COPY_RUNS: Final = (
    "a copy of this exchange has written to the store as {exchange}, and may delete the earlier backups. Stop the "
    f"copy, then restart this node; see {RUNBOOK}"
)


@dataclass(slots=True)
class _Comparison:
    """A node's findings about the files of one exchange in one store."""

    exchange: Exchange
    place: str
    unreached: list[Checkpoint] = field(default_factory=list)  # stored entries that this node has not applied
    unreached_since: float = math.inf  # while this node was caught up
    diverged_at: int = 0  # a stored entry that is proven to be of another history
    follows_divergence: bool = False  # the previous identity ended that way
    matched_ns: float = math.inf  # when this node first found only its own history in the store
    hashes: deque[HashAt] = field(default_factory=lambda: deque(maxlen=HASHES_SHOWN))


@dataclass(slots=True)
class _LeftIdentity:
    """The identity that this node had before its present one."""

    id: str
    end_ns: int  # only a copy stores anything later than this; our own last uploads may arrive late, but are older
    is_listed: bool = False  # `end_ns` covers the files that were there already, whatever their clock said


class DivergenceCheck:
    """Compares one node's history with its backup store. The scheduler and the log shipper share it."""

    def __init__(
        self,
        replica: Replica,
        machine: Machine,
        hub: Hub,
        ask_others: Callable[[], Awaitable[Sequence[MemberRules]]],
        count_failure: Callable[[], None],
    ) -> None:
        self._replica = replica
        self._machine = machine
        self._hub = hub
        self._ask_others = ask_others
        self._count_failure = count_failure
        self._last = _Comparison(UNIDENTIFIED, "")
        self._left: _LeftIdentity | None = None
        self._copy_problem = ""
        self._shipped: ShippedLog | None = None
        self._poll_at = -math.inf
        self._renew_at = -math.inf

    async def look(self, config: ClusterConfig) -> None:
        """Read the store, unless the log shipper does so often enough. As the leader, act on what any member found."""
        found = self._adopt_identity(config.backup.to)
        if not self._replica.status().is_current:
            found.unreached_since = math.inf
            return
        is_polled = 0 < config.backup.log_every_seconds <= POLL_S
        if not is_polled and trio.current_time() >= self._poll_at:
            self._poll_at = trio.current_time() + POLL_S
            await self._poll(config)
        self._compare(found, found.unreached)
        if self._replica.leads():
            reports = [one.backups for one in await self._ask_others() if one.backups is not None]
            await self._decide(found, [one for one in reports if one.exchange == found.exchange.id])

    async def allows_backup(self, config: ClusterConfig) -> bool:
        """Read the store afresh, and return whether this node may add a backup under its present identity."""
        found = self._adopt_identity(config.backup.to)
        self._shipped = None
        await self._poll(config)
        # An exchange that cannot get a new identity yet still needs backups.
        return self._agrees(found) or not self._machine.rules.renews_identity

    def allows_retention(self, config: ClusterConfig) -> bool:
        """Return False while two histories may share this identity, because the backups of one would displace those
        of the other.
        """
        return self._agrees(self._comparison(config.backup.to))

    async def continues(self, shipped: ShippedLog) -> bool:
        """Return whether this node's log continues the history in a store that has just been polled."""
        found = self._adopt_identity(shipped.config.backup.to)
        if found.exchange != shipped.exchange:
            return False
        self._compare(found, shipped.checkpoints)
        if self._replica.leads():
            await self._decide(found, [])
        return self._agrees(found)

    async def look_for_copy(self, shipped: ShippedLog) -> None:
        """Check a store that has just been polled for new files under the identity that this node has left."""
        left = self._left
        if left is None or left.id == shipped.exchange.id or self._copy_problem:
            return
        try:
            newest_ns = await trio.to_thread.run_sync(shipped.newest_ns_of, left.id, abandon_on_cancel=True)
        except BackupError:  # an unreadable file of another exchange must not stop the shipping
            return
        if not left.is_listed:
            left.is_listed = True
            left.end_ns = max(left.end_ns, newest_ns)
        elif newest_ns > left.end_ns:
            self._copy_problem = COPY_RUNS.format(exchange=left.id)

    def hash_at(self, index: int) -> str:
        """Return this node's state hash after an applied entry, or an empty string if it is no longer known."""
        for published in self._last.hashes:
            if published.log_index == index:
                return published.state_hash
        return self._recent_hash(index)

    def checkpoint(self) -> Checkpoint:
        """Return the last entry that this node has applied."""
        with self._replica.hold_log() as held:
            return Checkpoint(held.end.index, held.end.digest.hex(), held.end.time_ns)

    def publish(self, index: int, state_hash: str) -> None:
        """Show this node's state hash at a stored entry in its status, where `backup drill` finds it."""
        hashes = self._last.hashes
        if state_hash and HashAt(index, state_hash) not in hashes:
            hashes.append(HashAt(index, state_hash))

    def describe(self, status: ScheduledBackups, config: ClusterConfig) -> ScheduledBackups:
        """Add the result of the comparison to the status of the scheduled backups."""
        found = self._comparison(config.backup.to)
        problem = status.problem
        if found.diverged_at or trio.current_time() - found.unreached_since >= AHEAD_S:
            remedy = "the leader gives the exchange a new identity"
            if not self._machine.rules.renews_identity:
                remedy = "you finish the upgrade with `qaexchange upgrade`"
            problem = (
                "the store holds another history of this exchange, which was probably rolled back or copied. The log "
                f"is not shipped, and a restore may return that history, until {remedy}; see {RUNBOOK}"
            )
        elif found.follows_divergence and status.newest_ns is None and problem is None:
            problem = (
                f"the store holds another history, so this exchange goes on as {found.exchange.id}, which has no "
                f"backup yet; see {RUNBOOK}"
            )
        return structs.replace(
            status,
            problem=problem or self._copy_problem or None,
            unreached_index=max((one.index for one in found.unreached), default=0),
            diverged_index=found.diverged_at,
            hashes=tuple(found.hashes),
        )

    def _comparison(self, place: str) -> _Comparison:
        """Return the comparison for the present identity and the store at `place`. A change of either starts anew."""
        last = self._last
        exchange = exchange_of(self._machine) or UNIDENTIFIED
        if (exchange, place) == (last.exchange, last.place):
            return last
        found = _Comparison(exchange, place)
        if last.exchange not in (exchange, UNIDENTIFIED):
            found.follows_divergence = bool(last.diverged_at or last.unreached)
        return found

    def _adopt_identity(self, place: str) -> _Comparison:
        """Keep and return the present comparison. If the identity is new, watch the old one and close every socket."""
        previous = self._last.exchange
        self._last = self._comparison(place)
        if previous not in (self._last.exchange, UNIDENTIFIED):
            self._left = _LeftIdentity(previous.id, self._replica.time_ns())
            for socket in tuple(self._hub.sockets):
                socket.broken()  # clients learn the identity when they connect
        return self._last

    def _agrees(self, found: _Comparison) -> bool:
        return found.exchange == exchange_of(self._machine) and not found.diverged_at and not found.unreached

    async def _poll(self, config: ClusterConfig) -> None:
        if (exchange := exchange_of(self._machine)) is None:
            return
        with suppress(BackupError, SecretsError):  # the next backup or upload reports a failing store
            shipped = self._shipped = await open_shipped_log(config, exchange, self._shipped)
            await trio.to_thread.run_sync(shipped.poll, 0, abandon_on_cancel=True)
            await self.look_for_copy(shipped)
            await self.continues(shipped)

    def _compare(self, found: _Comparison, checkpoints: Sequence[Checkpoint]) -> None:
        status = self._replica.status()
        unreached = [one for one in checkpoints if one.index > status.applied_index]
        if not unreached or not status.is_current:
            found.unreached_since = math.inf
        elif unreached != found.unreached or found.unreached_since == math.inf:
            found.unreached_since = trio.current_time()
        found.unreached = unreached
        for stored in checkpoints:
            if stored not in unreached:
                self.publish(stored.index, self.hash_at(stored.index))
                if self._differs(stored):
                    self._diverged(found, stored.index, stored.time_ns)
        if checkpoints and self._agrees(found):
            found.matched_ns = min(found.matched_ns, self._replica.time_ns())

    def _differs(self, stored: Checkpoint) -> bool:
        """Return whether this node has applied another entry than the stored one, as far as it can tell."""
        own_hash = self._recent_hash(stored.index)
        if own_hash and own_hash == stored.state_hash:
            return False
        # No two histories share a nanosecond. A hash also differs if one node has computed a wrong state.
        if stored.time_ns and (own_ns := self._time_at(stored.index)):
            return own_ns != stored.time_ns
        return bool(own_hash and stored.state_hash)

    def _recent_hash(self, index: int) -> str:
        for earlier in range(index, index - NO_OPS_MAX, -1):
            if (digest := self._hub.digest_at(earlier)) is not None:
                return digest.hex()
        return ""

    def _time_at(self, index: int) -> int | None:
        """Return the time of the last command up to an applied entry, or None if the log no longer has it."""
        with self._replica.hold_log() as held:
            for earlier in range(index, max(held.base.index, index - NO_OPS_MAX), -1):
                command, _, _ = held.entries(earlier, bytes_max=0)[0]
                if (time_ns := entry.time_of(command)) is not None:
                    return time_ns
        return None

    def _diverged(self, found: _Comparison, index: int, time_ns: int = 0) -> None:
        """Record that a stored entry is of another history. `time_ns` is its time, if this node has read it."""
        if time_ns > found.matched_ns:
            self._copy_problem = COPY_RUNS.format(exchange=found.exchange.id)
        if not found.diverged_at:
            found.diverged_at = index
            self._count_failure()
            log.error(
                "the backup store holds another history of this exchange, which was probably rolled back or copied",
                extra=fields(exchange=found.exchange.id, entry=index, see=RUNBOOK),
            )

    async def _decide(self, found: _Comparison, followers: Sequence[ScheduledBackups]) -> None:
        """As the leader, judge the stored entries that members have not reached, and renew the identity if needed."""
        for follower in followers:
            if follower.diverged_index:
                self._diverged(found, follower.diverged_index)
        indexes = [one.index for one in found.unreached] + [one.unreached_index for one in followers]
        stored_index = max(indexes, default=0)
        with suppress(ConsensusError):  # the next look, or the next leader, tries again
            # The store was read first, so the barrier covers every entry that this history has stored.
            if stored_index and stored_index > await self._replica.read_barrier():
                time_ns = next((one.time_ns for one in found.unreached if one.index == stored_index), 0)
                self._diverged(found, stored_index, time_ns)
            if found.diverged_at and self._machine.rules.renews_identity:
                await self._renew(found)

    async def _renew(self, found: _Comparison) -> None:
        if trio.current_time() < self._renew_at or found.exchange != exchange_of(self._machine):
            return
        self._renew_at = trio.current_time() + RENEW_INTERVAL_S
        try:
            await self._replica.submit([encode_command(renewal())])
        except ConsensusError:
            self._renew_at = -math.inf
            raise
        renewed = self._adopt_identity(found.place).exchange
        log.warning("this exchange has a new identity", extra=fields(old=found.exchange.id, new=renewed.id))
