"""The checks of a node's disk, log and ports, and of what its peers say about themselves."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from api.context.monitoring.problems import report
from consensus.ports import ReplicaStatus
from node.host.config.loader import ClusterConfig
from node.server.parts import Tasks
from node.server.parts.raft import RaftPart
from node.server.parts.security import SecurityPart
from node.server.tasks.health import api_handover
from node.server.tasks.health.api_handover import ApiHandover
from node.server.tasks.health.disk_space import DiskMonitor
from node.server.tasks.health.log_probe import LogProbe
from node.server.tasks.health.member_versions import MemberVersions
from node.server.tasks.health.port_probe import PortProbe
from qaexchange.bodies.admin.cluster import Problem


class ClusterPart:
    def __init__(self, config: ClusterConfig, name: str, security: SecurityPart, raft: RaftPart) -> None:
        self._name = name
        replica = raft.replica
        self.members = MemberVersions(raft.others, security.trust)
        self.api_handover = ApiHandover(replica, partial(api_handover.responds, security.trust))
        self.disk = DiskMonitor(name, config.node_dir(name), config.disk, replica, self.members.ask)
        replica.disk_room = lambda: self.disk.now.room
        self.log_probe = LogProbe(name, config.node_dir(name))
        self.port_probe = PortProbe(config, name, replica.status)

    def tasks(self) -> Tasks:
        return {
            "disk_space": self.disk.run,
            "api_handover": self.api_handover.run,
            "log_probe": self.log_probe.run,
            "port_probe": self.port_probe.run,
        }

    def problems(self, status: ReplicaStatus) -> Iterator[Problem]:
        disk = self.disk.now
        yield from report("disk_full" if disk.room == "full" else "disk_low", disk.warning, self._name)
        yield from self.log_probe.problems()
        yield from self.port_probe.problems()
