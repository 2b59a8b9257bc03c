"""Kills and pauses the nodes of `qaexchange up` on demand, and heals them again."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

import trio

from node.host.errors import LocalClusterError
from node.server.up_hooks.fault_socket import Request

if TYPE_CHECKING:
    from node.ops.local.cluster import LocalCluster


class ProcessFaults:
    """Kills or pauses the nodes of `up`. `active` describes the fault of each node that has one."""

    def __init__(self, cluster: LocalCluster, say: Callable[[str], None]) -> None:
        self.active: dict[str, str] = {}
        self._cluster = cluster
        self._say = say

    async def inject(self, request: Request, *, task_status: trio.TaskStatus[str]) -> None:
        cluster = self._cluster
        name = request.node
        if name in self.active:
            raise LocalClusterError(f"{self.active[name]}; wait for that")
        if not cluster.is_running(name):
            raise LocalClusterError(f"{name} was not started by `qaexchange up`; only its own nodes take faults")
        if request.fault == "kill":
            cluster.kill(name)
            heal = cluster.start
            text = f"{name} was killed, and restarts after {request.seconds:g} s"
        else:
            cluster.pause(name)
            heal = cluster.resume
            text = f"{name} was paused, and resumes after {request.seconds:g} s"
        self.active[name] = text
        task_status.started(text)
        await trio.sleep(request.seconds)
        del self.active[name]
        try:
            heal(name)
        except LocalClusterError as error:  # somebody has killed or restarted it by hand
            self._say(str(error))
