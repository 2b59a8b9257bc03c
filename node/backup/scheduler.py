"""Scheduled backups: one node at a time makes a backup, reads it back, and deletes the expired ones.

Only a caught-up member is eligible, because a backup counts as being of the time in its name. The first such node by
name makes it, preferring nodes without a failure, then those without gaps in their history, then followers.

A backup is due when the newest verified one, by any node, is old enough. Nodes learn its time from the store and from
each other (`GET /api/cluster`), so a restart or a new leader causes no extra backup. Two nodes that cannot reach each
other may make one each.

Only nodes with the same store share a schedule, so every store gets its backups. Machines may have their own
directories under one path, so a backup that is not in this node's store counts while another node confirms that it
has it. A gap in the shipped log also makes a backup due (`node.backup.store_watch`).

While the history has gaps, the backups from before that loss do not expire (`node.backup.retention`).

A backup counts only after the read-back. Backups of other exchanges are neither counted nor deleted. No failure leaves
this module: it is logged, reported as `problem` and retried. `[backup]` in `cluster.toml` is reloaded when the file
changes.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from itertools import takewhile
from typing import Any, Final

import msgspec
import trio
from msgspec import structs

from api.base.ports import BackupsPort, MemberRules, ReplicaPort
from consensus.errors import ConsensusError
from node.backup import retention
from node.backup.archive import BackupError, SealCheck
from node.backup.checkpoints import Checkpoint
from node.backup.divergence import DivergenceCheck
from node.backup.identity import UNIDENTIFIED, Exchange
from node.backup.owners import Owners
from node.backup.store_watch import StoreWatch
from node.backup.stores import (
    S3,
    Store,
    StoredBackup,
    backups_in,
    device_of,
    expired_backups,
    fingerprint,
    made_by,
    marker_of,
    name_of,
    open_store,
    orphaned_markers,
)
from node.backup.stream import BackupFailed
from node.host.config.loader import ClusterConfig, load_config
from node.host.config.schema import BackupConfig
from node.host.errors import ConfigError, SecretsError
from node.host.runtime import lazy_import
from node.host.runtime.logs import fields
from qaexchange.bodies.admin.cluster import ScheduledBackups
from storage.engine.manifest import Missing
from storage.errors import StorageError

log = logging.getLogger(__name__)

POLL_INTERVAL_S: Final = 10.0
RETRY_S: Final = 600.0  # after a failure; another node tries meanwhile
UNCONFIRMED_S: Final = 120.0  # time for the only node that has the newest backup to restart
ABORT_TIMEOUT_S: Final = 5.0  # time to abort an upload at shutdown
SECOND_NS: Final = 10**9  # the precision of the time in a backup's name
MINUTE_NS: Final = 60 * SECOND_NS
INELIGIBLE: Final = "a backup is due, but this node is not a caught-up member of a cluster with a leader"
_FAILURES: Final = (BackupError, BackupFailed, SecretsError, StorageError, ConsensusError)


class BackupScheduler:
    """The backup scheduler of one node. `now` is the state of its own work, or None if no backups are scheduled."""

    def __init__(
        self,
        node: str,
        config: ClusterConfig,
        backups: BackupsPort,
        replica: ReplicaPort,
        ask_others: Callable[[], Awaitable[Sequence[MemberRules]]],
        now_ns: Callable[[], int],
        exchange: Callable[[], Exchange | None] = lambda: UNIDENTIFIED,
        divergence: DivergenceCheck | None = None,
        gaps: Callable[[], Sequence[Missing]] = list,
        check_archive: Callable[[], None] = lambda: None,
    ) -> None:
        self._node = node
        self._config = config
        self._changed_ns = 0  # modification time of the configuration file
        self._backups = backups
        self._replica = replica
        self._ask_others = ask_others
        self._now_ns = now_ns
        self._exchange = exchange
        self._divergence = divergence
        self._gaps = gaps
        self._check_archive = check_archive
        self._confirmed_at = 0.0  # when another node last said that it has the newest backup
        self._id = ""  # the identity of the exchange to which `now` refers
        self._foreign: list[StoredBackup] = []  # the backups of other exchanges with this cluster's name
        self._store: tuple[BackupConfig, Store, Owners] | None = None
        self._again_at = 0.0
        self._damaged = ""  # the last backup that failed its check; the store may refuse to delete it
        self.now: ScheduledBackups | None = None
        self.watch = StoreWatch()

    @property
    def config(self) -> ClusterConfig:
        """The configuration as it was last loaded."""
        return self._config

    def status(self) -> ScheduledBackups | None:
        """Return the status that operators and the other nodes see, or None if no backups are scheduled."""
        if not self._config.backup.to:
            return None
        exchange = self._present_id()
        status = self.now
        if status is None or exchange != self._id:
            status = ScheduledBackups()
        status = structs.replace(
            status,
            problem=status.problem or self.watch.seen.problem or None,
            exchange=exchange,
            eligible=self._is_eligible(),
            store=fingerprint(self._config.backup),
            failed=status.problem is not None,
        )
        if self._divergence is None:
            return status
        return self._divergence.describe(status, self._config)

    def _present_id(self) -> str:
        return (self._exchange() or UNIDENTIFIED).id

    def _is_eligible(self) -> bool:
        return self._replica.status().is_current

    async def run(self) -> None:
        """Make a backup whenever one is due and this node is the one chosen to make it."""
        while True:
            await trio.sleep(POLL_INTERVAL_S)  # sleep first, so that nodes that start together can connect
            await self.look()

    async def look(self) -> None:
        """Check once whether this node should make a scheduled backup, and make it if so. Any failure is reported, and
        retried later.
        """
        try:
            await self._look()
        except _FAILURES as error:
            self._report(str(error))
        except Exception as error:
            # `problem` is public, and the text of an unknown exception could hold a secret.
            self._report(f"unexpected {type(error).__name__}; see the log of {self._node}", error)

    def _report(self, problem: str, unexpected: Exception | None = None) -> None:
        before = self.now or ScheduledBackups()
        self.now = structs.replace(before, problem=problem)
        if problem != before.problem:
            log.error("no backup was made", extra=fields(to=self._config.backup.to, why=problem), exc_info=unexpected)

    async def _look(self) -> None:
        settings = await self._settings()
        self.watch.follow(settings, self._present_id())
        if not settings.to:
            self.now = self._store = None
            return
        if self._divergence is not None:
            await self._divergence.look(self._config)
        if self.now is None:
            self.now = ScheduledBackups()
            return  # wait one interval, until every node has announced that it takes part
        if self._id != self._present_id():
            self._id = self._present_id()
            self.now = ScheduledBackups()
            self._again_at = 0.0
        if self._exchange() is None:
            return
        if self.now.second_hand:
            await self._confirm_newest()
        if not self._due(settings) and not self.watch.gap.is_due(trio.current_time()):
            self.now = structs.replace(self.now, problem=None)  # another node may have closed the gap
            return
        await self._back_up_if_chosen(settings)

    async def _confirm_newest(self) -> None:
        """Forget the newest backup if no node has had it in its store for a while."""
        assert self.now is not None
        reported_ns = max(_first_hand_times(await self._peers()), default=0)
        if reported_ns // SECOND_NS >= (self.now.newest_ns or 0) // SECOND_NS:
            self._confirmed_at = trio.current_time()
        elif trio.current_time() - self._confirmed_at >= UNCONFIRMED_S:
            self.now = ScheduledBackups()

    async def _peers(self) -> list[MemberRules]:
        """Return the other nodes that schedule backups of this exchange in this node's store."""
        store = fingerprint(self._config.backup)
        others = [member for member in await self._ask_others() if member.backups and member.backups.store == store]
        return [member for member in others if member.backups and member.backups.exchange in ("", self._id)]

    async def _back_up_if_chosen(self, settings: BackupConfig) -> None:
        await trio.to_thread.run_sync(self._check_archive)  # a node that has just lost files must not rank first
        store = await self._open(settings)
        stored = await self._own_backups()
        if not await self._should_back_up(settings, stored) or trio.current_time() < self._again_at:
            return
        if self._divergence is not None and not await self._divergence.allows_backup(self._config):
            return
        gaps = retention.fingerprint(self._gaps())
        if self._is_eligible():  # reading the store may have taken long
            self._again_at = trio.current_time() + min(RETRY_S, settings.every_minutes * 60)
            await self._make(store, self._unverified(settings, stored), gaps)
        if self._may_expire():
            await self._expire(store, settings, retention.fingerprint(self._gaps()) or gaps)

    def _may_expire(self) -> bool:
        if not self._is_eligible() or self._id != self._present_id():
            return False
        return self._divergence is None or self._divergence.allows_retention(self._config)

    def _checkpoint(self) -> Checkpoint:
        if self._divergence is None:
            return Checkpoint(self._replica.status().applied_index)
        return self._divergence.checkpoint()

    async def _own_backups(self) -> list[StoredBackup]:
        """Return the stored backups of this exchange, newest first. Warn when those of another one appear."""
        assert self._store is not None
        _, store, owners = self._store
        stored = await _in_thread(backups_in, store, self._config.id)
        reported = {one.exchange for one in self._foreign}
        own, self._foreign = await _in_thread(owners.split, stored, self._id)
        if others := sorted({one.exchange for one in self._foreign} - reported):
            log.warning(
                "the store has backups of other exchanges with this cluster's name; they are not counted or deleted",
                extra=fields(to=store.place, exchange=self._id, others=",".join(one or "unknown" for one in others)),
            )
        return own

    def _due(self, settings: BackupConfig) -> bool:
        assert self.now is not None
        newest_ns = self.now.newest_ns
        return newest_ns is None or self._now_ns() >= newest_ns + settings.every_minutes * MINUTE_NS

    async def _should_back_up(self, settings: BackupConfig, stored: Sequence[StoredBackup]) -> bool:
        """Return whether no node knows of a recent enough backup, and this node is the one chosen to make the next."""
        assert self.now is not None
        others = await self._peers()
        self._learn_newest(stored, others)
        if any(member.backups.running for member in others if member.backups is not None):
            return False
        rivals = [one for one in others if one.backups is not None and one.backups.eligible]
        if self._due(settings):
            return self._is_chosen(rivals)
        return self._should_close_gap(settings, stored, rivals)

    def _learn_newest(self, stored: Sequence[StoredBackup], others: Sequence[MemberRules]) -> None:
        """Take the time of the newest backup from the store and from the other nodes."""
        assert self.now is not None
        own = {one.made_ns for one in stored if one.verified}
        foreign = {one.made_ns for one in self._foreign}  # releases before 0.11.0 count those too
        known = own | (_first_hand_times(others) - foreign)
        # ignore future timestamps, so that a wrong clock cannot stop backups
        newest_ns = max((made_ns for made_ns in known if made_ns <= self._now_ns()), default=0)
        if newest_ns > (self.now.newest_ns or 0):
            is_stored = any(made_ns // SECOND_NS == newest_ns // SECOND_NS for made_ns in own)
            self.now = ScheduledBackups(newest_ns=newest_ns, second_hand=not is_stored)
            self._confirmed_at = trio.current_time()
            self.watch.seen.note_newer_backup()

    def _should_close_gap(
        self, settings: BackupConfig, stored: Sequence[StoredBackup], rivals: Sequence[MemberRules]
    ) -> bool:
        """Return whether this node should make a backup ahead of the schedule, because the shipped log has a gap."""
        gap, now_s = self.watch.gap, trio.current_time()
        if not gap.is_due(now_s) or any(one.verified and one.entry >= gap.first for one in stored):
            return False
        # The chosen node never acts if it has a directory of its own.
        patience_s = 2 * (settings.log_every_seconds + POLL_INTERVAL_S)
        return self._is_chosen(rivals) or gap.is_due(now_s - patience_s)

    def _is_chosen(self, others: Sequence[MemberRules]) -> bool:
        """Return whether this node ranks before the other eligible ones. Raise BackupError if no node would."""
        assert self.now is not None
        # All nodes must rank alike, or each could wait for another.
        if not self._is_eligible() and not others:
            raise BackupError(INELIGIBLE)
        if self.now.problem == INELIGIBLE:
            self.now = structs.replace(self.now, problem=None)

        def rank(one: MemberRules, has_gaps: bool) -> tuple[bool, bool, bool, bool, str]:
            # If all nodes report a problem of the store, one whose own attempt has failed must still give way.
            has_failed = one.backups is not None and one.backups.failed
            return _has_problem(one), has_failed, has_gaps, one.leads, one.name

        leads = self._replica.status().role == "leader"
        own = rank(MemberRules(self._node, leads=leads, backups=self.status()), bool(self._gaps()))
        return self._is_eligible() and all(own < rank(one, bool(one.history and one.history.gaps)) for one in others)

    def _unverified(self, settings: BackupConfig, stored: Sequence[StoredBackup]) -> StoredBackup | None:
        """Return the backup that this node uploaded during the current backup interval but has not verified yet, if
        there is one.

        The caller verifies it again instead of uploading another, so that a store that cannot be read does not fill up.
        """
        now_ns = self._now_ns()
        recent = (one for one in stored if 0 <= now_ns - one.made_ns < settings.every_minutes * MINUTE_NS)
        unverified = takewhile(lambda one: not one.verified, recent)
        return next((one for one in unverified if one.node == self._node and one.name != self._damaged), None)

    async def _make(self, store: Store, uploaded: StoredBackup | None, gaps: str) -> None:
        assert self.now is not None
        began, began_ns = trio.current_time(), self._now_ns()
        self.watch.follow(self._config.backup, self._id)
        seen = self.watch.seen
        device = await _in_thread(device_of, self._config)
        self.now = structs.replace(self.now, running=True)
        try:
            if uploaded is None:
                checkpoint = self._checkpoint()
                name = name_of(self._config.id, self._node, checkpoint.index, began_ns, self._id)
                log.info("starting a backup", extra=fields(to=store.place, name=name))
                size = await self._write(store, name)
                marker = retention.Marker(**structs.asdict(checkpoint), gaps=gaps)
            else:
                name, size, began_ns = uploaded.name, uploaded.size, uploaded.made_ns
                marker = retention.Marker(uploaded.entry)
            await self._verify(store, name, marker)
        finally:
            self.now = structs.replace(self.now, running=False)
        self.now, self._again_at = ScheduledBackups(newest_ns=began_ns), 0.0
        if self._config.backup.log_every_seconds:
            seen.observe(frozenset({name}), device)
        took = round(trio.current_time() - began, 1)
        log.info("made and verified a backup", extra=fields(name=name, megabytes=size >> 20, seconds=took))

    async def _verify(self, store: Store, name: str, marker: retention.Marker) -> None:
        """Download a stored backup, check its checksum and mark it as verified. If it is damaged, delete it and raise
        BackupError.
        """
        seal, pieces = SealCheck(), store.read(name)
        while (piece := await _in_thread(next, pieces, None)) is not None:
            await _in_thread(seal.feed, piece)
        if seal.holds():
            await _in_thread(store.touch, marker_of(name), msgspec.json.encode(marker))
            return
        self._damaged = name
        problem = f"{store.place}: {name} was read back and differs from what was written"
        try:
            await _in_thread(store.delete, name)
        except BackupError as error:
            raise BackupError(f"{problem}; it could not be deleted: {error}") from error
        raise BackupError(f"{problem}; the damaged backup was deleted")

    async def _expire(self, store: Store, settings: BackupConfig, gaps: str) -> None:
        """Delete expired backups. A failed deletion, for example under an S3 retention lock, is only logged and does
        not fail the new backup.
        """
        stored = await self._own_backups()
        try:
            for old in reversed(expired_backups(stored, settings.keep_last, settings.keep_days, self._now_ns())):
                if await _in_thread(retention.may_have_lost_rows, store, old, gaps):
                    continue
                await _in_thread(store.delete, old.name)
                log.info("deleted an old backup", extra=fields(name=old.name))
            for marker in await _in_thread(orphaned_markers, store, self._config.id, self._id):
                await _in_thread(store.delete, marker)
        except BackupError as error:
            log.warning("could not delete an old backup; retrying after the next one", extra=fields(why=error))

    async def _write(self, store: Store, name: str) -> int:
        """Upload a backup and return its size in bytes."""
        try:
            await _in_thread(store.clean, partial(made_by, self._config.id, self._node, exchange=self._id))
        except BackupError as error:  # in S3 this needs two optional permissions
            log.warning("could not remove interrupted uploads", extra=fields(why=error))
        writer, size = await _in_thread(store.writer, name), 0
        try:
            async with self._backups.open(record=False) as chunks:
                async for chunk in chunks:
                    await _in_thread(writer.write, chunk)
                    size += len(chunk)
            if self._present_id() != self._id:
                raise BackupError("the exchange got a new identity during the backup")
            await _in_thread(writer.close)
        except BaseException:
            with trio.move_on_after(ABORT_TIMEOUT_S, shield=True):
                await _in_thread(writer.abort)
            raise
        return size

    async def _open(self, settings: BackupConfig) -> Store:
        if self._store is None or self._store[0] != settings:
            if settings.to.startswith(S3):
                await lazy_import.load("node.backup.bucket")
            store = await _in_thread(open_store, self._config, settings)
            self._store = settings, store, Owners(store)
        return self._store[1]

    async def _settings(self) -> BackupConfig:
        """Return the `[backup]` settings, reloading the file if it changed. If that fails, keep the previous ones."""
        try:
            changed_ns = self._config.path.stat().st_mtime_ns
            if changed_ns != self._changed_ns:
                self._changed_ns = changed_ns
                self._reconfigure(await trio.to_thread.run_sync(load_config, self._config.path))
        except (OSError, ConfigError) as error:
            log.warning("keeping the previous backup schedule: %s", error)
        return self._config.backup

    def _reconfigure(self, config: ClusterConfig) -> None:
        before = self._config.backup
        self._config = config
        self._again_at = 0.0
        self._store = None
        if before.to and fingerprint(before) != fingerprint(config.backup):
            self.now = None
        if before.to and not config.backup.to:
            log.warning("backups and log shipping have stopped, because cluster.toml no longer sets `[backup] to`")


def _first_hand_times(others: Sequence[MemberRules]) -> set[int]:
    return {one.backups.newest_ns or 0 for one in others if one.backups is not None and not one.backups.second_hand}


def _has_problem(one: MemberRules) -> bool:
    return one.backups is not None and one.backups.problem is not None


async def _in_thread[Result](call: Callable[..., Result], *arguments: Any) -> Result:
    """Run a blocking call to the backup store in a thread. The thread is abandoned on cancellation, so that shutdown
    does not wait for it.
    """
    return await trio.to_thread.run_sync(call, *arguments, abandon_on_cancel=True)
