"""A node's manual and scheduled backups, and the shipping of its log."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Final

from msgspec import structs

from api.context.monitoring.problems import report
from api.context.supervisor import Supervisor
from consensus.ports import ReplicaStatus
from node.backup import log_shipping, stream, tables
from node.backup.divergence import DivergenceCheck
from node.backup.identity import exchange_of
from node.backup.scheduler import BackupScheduler
from node.backup.shipping_lag import ShippingLag
from node.host.config.loader import ClusterConfig
from node.server.parts import Tasks
from node.server.parts.cluster import ClusterPart
from node.server.parts.raft import RaftPart
from node.server.parts.state import StatePart
from qaexchange.bodies.admin.cluster import Problem, ScheduledBackups
from storage.release import RELEASE

# If the node that ships stops, another takes over within two intervals, and the rest see that within one more.
LATE_INTERVALS: Final = 3
UPLOAD_S: Final = 30.0


class BackupPart:
    def __init__(
        self,
        config: ClusterConfig,
        name: str,
        supervisor: Supervisor,
        state: StatePart,
        raft: RaftPart,
        cluster: ClusterPart,
    ) -> None:
        self._replica = replica = raft.replica
        history = state.history
        directory = config.node_dir(name)
        count_failure = partial(supervisor.count, log_shipping.TASK)
        exchange_id = partial(exchange_of, state.machine)
        self.divergence = DivergenceCheck(replica, state.machine, state.hub, cluster.members.ask, count_failure)
        contents: list[stream.Part] = [
            tables.HistoryPart(lambda: history.lsm, directory / "history.backup"),
            tables.ArchivePart(directory / tables.ARCHIVE, directory / "archive.backup", history.check_archive),
        ]
        identity = stream.Identity(config.id, name, RELEASE)
        self.streams = stream.Backups(
            replica, identity, directory, replica.time_ns, contents, self.divergence.publish, self._ships_log
        )
        self.scheduler = BackupScheduler(
            name,
            config,
            self.streams,
            replica,
            cluster.members.ask,
            replica.time_ns,
            exchange_id,
            self.divergence,
            gaps=history.missing,
            check_archive=history.check_archive,
        )
        self.shipper = log_shipping.LogShipper(
            name,
            replica,
            lambda: self.scheduler.config,
            lambda: self.streams.busy,
            count_failure,
            exchange_id,
            self.divergence,
            is_current=lambda: replica.status().is_current,
            watch=self.scheduler.watch,
            lag=ShippingLag(lambda: state.machine.index),
        )

    def tasks(self) -> Tasks:
        return {"backups": self.scheduler.run, log_shipping.TASK: self._ship_log}

    def problems(self, status: ReplicaStatus) -> Iterator[Problem]:
        backups = self.status()
        if backups is None:
            return
        if backups.problem:
            yield from report("backup_failed", f"backup failed: {backups.problem}", status.node)
        late_s = LATE_INTERVALS * self.scheduler.config.backup.log_every_seconds + UPLOAD_S
        if (backups.unshipped_s or 0) > late_s:
            text = f"its log has waited over {late_s:,.0f} s to be shipped; check that the backup store responds"
            yield from report("log_unshipped", text, status.node)

    def status(self) -> ScheduledBackups | None:
        """Return the state of the scheduled backups and of the shipped log, or None if no backups are scheduled."""
        backups = self.scheduler.status()
        if backups is None or not self.scheduler.config.backup.log_every_seconds:
            return backups
        lag = self.shipper.lag
        return structs.replace(backups, shipped_ns=lag.shipped_ns, unshipped_s=lag.seconds())

    def _ships_log(self) -> bool:
        settings = self.scheduler.config.backup
        return bool(settings.to and settings.log_every_seconds)

    async def _ship_log(self) -> None:
        await self._replica.wait_ready()
        await self.shipper.run()
