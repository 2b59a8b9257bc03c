"""The upkeep of a node's stored data: snapshots, the archive of old days, and the repair of missing history."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Final

import trio

from api.context.monitoring.problems import history_incomplete, report
from api.context.supervisor import Supervisor
from consensus.errors import Fatal
from consensus.ports import ReplicaStatus
from node.history.archiver import Archiver
from node.history.repair import HistoryRepairer
from node.history.snapshots.scheduler import SnapshotScheduler
from node.host.config.loader import ClusterConfig
from node.server.parts import Tasks
from node.server.parts.cluster import ClusterPart
from node.server.parts.raft import RaftPart
from node.server.parts.security import SecurityPart
from node.server.parts.state import StatePart
from node.server.process import first_error
from node.server.tasks.health.history_handover import HistoryHandover
from qaexchange.bodies.admin.cluster import Problem
from storage.errors import StorageError

MISSED_SNAPSHOTS_MAX: Final = 5  # as in ExchangeNoSnapshots


class HistoryPart:
    def __init__(
        self,
        config: ClusterConfig,
        supervisor: Supervisor,
        own_token: Callable[[], str],
        security: SecurityPart,
        state: StatePart,
        raft: RaftPart,
        cluster: ClusterPart,
    ) -> None:
        self._supervisor = supervisor
        self._history = history = state.history
        self._replica = replica = raft.replica
        self._snapshots = SnapshotScheduler(
            state.exchange, history, replica.take_snapshot, replica.snapshot_turn, lambda: state.tape.packed_bytes
        )
        self.repairer = HistoryRepairer(history, raft.others, own_token, security.trust)
        self.archiver = Archiver(
            history,
            state.queries,
            keep_days=config.history.keep_days,
            archive_days=config.history.archive_days,
            waits=self.repairer.waits,
            table_days=lambda: config.history.retention(state.machine.created_at_level),
            rules_level=lambda: state.machine.rules.level,
            count_failure=partial(supervisor.count, "archive"),
        )
        self._handover = HistoryHandover(replica, lambda: history.overload() is not None, cluster.members.ask)

    def tasks(self) -> Tasks:
        return {"snapshots": self._write_snapshots, "history_handover": self._handover.run}

    def problems(self, status: ReplicaStatus) -> Iterator[Problem]:
        yield from report("history_stalled", status.backpressure, status.node)
        yield from history_incomplete(status.node, self.gaps(), is_fetching=self.repairer.fetching())
        entries = status.applied_index - status.snapshot_index
        if entries > MISSED_SNAPSHOTS_MAX * status.snapshot_entries > 0:
            text = f"has written no snapshot for {entries:,} log entries; see docs/alerts.md#exchangenosnapshots"
            yield from report("no_snapshots", text, status.node)

    def gaps(self) -> list[tuple[int, int]]:
        """Return the ranges of log entries whose rows are missing."""
        return [(gap.first_index, gap.last_index) for gap in self._history.missing()]

    async def write(self) -> None:
        """Write the history, and archive and repair it once the log has been replayed. Raises Fatal."""
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._history.run)
                await self._replica.wait_ready()
                for name, task in (("archive", self.archiver.run), ("history_repair", self.repairer.run)):
                    nursery.start_soon(self._supervisor.run, name, partial(_stop_on_storage_error, task))
        except* StorageError as group:
            raise Fatal(str(first_error(group, StorageError))) from group

    async def _write_snapshots(self) -> None:
        await self._replica.wait_ready()
        await self._snapshots.run()


async def _stop_on_storage_error(task: Callable[[], Awaitable[None]]) -> None:
    """Run `task` and make storage errors fatal. Retrying is unsafe: the disk may have lost acknowledged writes."""
    try:
        await task()
    except* StorageError as group:
        raise Fatal(str(first_error(group, StorageError))) from group
