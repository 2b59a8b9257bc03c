"""Collects a node's current problems, for its log and for the API.

The list is computed on each reading, so a problem ends with its cause.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from api.base.settings import ApiSettings
from api.context.monitoring.health import forwarding_fault
from api.context.monitoring.problems import report
from api.context.monitoring.server_errors import ServerErrors
from consensus.ports import ReplicaStatus
from node.server.parts.assembly import Parts
from qaexchange.bodies.admin.cluster import Problem

_SEVERITIES: Final = ("critical", "warning", "notice")


class NodeHealth:
    """Implements `api.base.ports.HealthPort`."""

    def __init__(self, parts: Parts, settings: ApiSettings) -> None:
        self._parts = parts
        self._settings = settings
        self.server_errors = ServerErrors()

    def problems(self, status: ReplicaStatus) -> list[Problem]:
        found = [
            *report("leader_api_closed", forwarding_fault(self._settings, status), status.node),
            *report("server_errors", self.server_errors.warning(), status.node),
            *self._parts.supervisor.problems(status.node),
        ]
        for part in self._parts:
            found += part.problems(status)
        return sorted(found, key=lambda problem: _SEVERITIES.index(problem.severity))

    def is_fetching_history(self) -> bool:
        return self._parts.history.repairer.fetching()

    def history_sources(self) -> Sequence[str]:
        return self._parts.history.repairer.sources()

    def is_invariant_broken(self) -> bool:
        return bool(self._parts.state.exchange.broken_invariant)

    def pause_warning(self) -> str:
        return self._parts.market.long_pauses.warning()

    def blocked_commands(self) -> int:
        return len(self._parts.raft.blocklist)

    def settings_checksums(self) -> dict[str, str]:
        return self._parts.settings.checksums()

    def count_connection(self, is_full: bool) -> None:
        self._parts.cluster.api_handover.count_connection(is_full)
