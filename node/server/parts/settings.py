"""Compares a node's running settings with its `cluster.toml`, with the exchange, and with the other nodes' settings."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from api.context.monitoring.problems import report
from consensus.ports import ReplicaStatus
from node.host.config.loader import ClusterConfig
from node.host.runtime.clock import Clock, CorrectedClock
from node.server.parts import Tasks
from node.server.parts.backups import BackupPart
from node.server.parts.cluster import ClusterPart
from node.server.parts.raft import RaftPart
from node.server.parts.state import StatePart
from node.server.tasks.health.shared_settings import SettingsCheck, checksums, unloaded_edits
from node.server.tasks.market.config_edits import ConfigEdits
from qaexchange.bodies.admin.cluster import Problem


class SettingsPart:
    def __init__(
        self,
        config: ClusterConfig,
        name: str,
        clock: Clock,
        state: StatePart,
        raft: RaftPart,
        cluster: ClusterPart,
        backups: BackupPart,
    ) -> None:
        self._config = config
        self._name = name
        self._machine = state.machine
        self._replica = raft.replica
        self._scheduler = backups.scheduler  # it reloads the file
        self.edits = ConfigEdits(config, name, state.machine, CorrectedClock(clock, raft.replica.log_time_ns))
        self._check = SettingsCheck(name, self.checksums, cluster.members.ask, raft.replica.leads)

    def tasks(self) -> Tasks:
        return {"config_edits": partial(self.edits.run, self._replica), "settings_check": self._check.run}

    def problems(self, status: ReplicaStatus) -> Iterator[Problem]:
        for text in self.warnings():
            yield from report("config_edit", text)
        yield from self._check.problems()

    def checksums(self) -> dict[str, str]:
        """Return a checksum of each setting on which the nodes must agree."""
        return checksums(self._config, self._scheduler.config.backup, self._machine.created_at_level)

    def warnings(self) -> list[str]:
        """Describe the edits of `cluster.toml` that have had no effect."""
        reloaded = self._scheduler.config
        in_file = checksums(reloaded, reloaded.backup, self._machine.created_at_level)
        return self.edits.warnings() + unloaded_edits(self._name, self.checksums(), in_file)
