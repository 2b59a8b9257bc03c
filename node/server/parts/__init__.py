"""The parts of a node, by subject. Each is built from those before it in this list.

* `security`: the node's secrets and certificates
* `state`: the exchange, and the views and history that are derived from it
* `raft`: the replica, which commits commands and applies them to the state
* `cluster`: the checks of this node and its peers
* `history`: snapshots, archiving and repair
* `backups`: manual and scheduled backups, and log shipping
* `settings`: the checks of `cluster.toml`
* `market`: the leader's work for the exchange

Three callbacks point the other way: `state` passes notes to the replica in `raft`, and `own_token` and `first_bar_ns`
reach the API's context.

Each part lists its own background tasks and reports its own problems (`Part`). `assembly` builds them, `health`
collects their problems, and `api_context` hands them to the API.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from typing import Protocol

from consensus.ports import ReplicaStatus
from qaexchange.bodies.admin.cluster import Problem

Tasks = dict[str, Callable[[], Awaitable[None]]]


class Part(Protocol):
    def tasks(self) -> Tasks:
        """Return the tasks that are restarted after a failure, by their label in `qaexchange_task_failures_total`."""

    def problems(self, status: ReplicaStatus) -> Iterator[Problem]:
        """Yield the part's current problems, of the kinds in `api.context.monitoring.problems`.

        They are public: a text never names a user or an account, and never quotes an exception.
        """
