"""Detection of the CPU cores available to a node and to its helper processes."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from node.host.config.loader import ClusterConfig

RESERVED_CORES: Final = 2  # reserved for the matching thread and the threads that sync the log and write history
PASSWORD_THREADS_MAX: Final = 8
CPU_QUOTA: Final = Path("/sys/fs/cgroup/cpu.max")  # https://docs.kernel.org/admin-guide/cgroup-v2.html
MEMBERSHIP: Final = Path("/proc/self/cgroup")


def spare(config: ClusterConfig, name: str, cores: int | None = None) -> int:
    """Return the number of CPU cores left for this node's helper processes, which is 0 on a two-core machine.

    Nodes on the same machine share its cores equally.
    """
    host = config.node(name).api.host
    here = sum(node.api.host == host for node in config.nodes)
    cores = available() if cores is None else cores
    return max(0, cores // here - RESERVED_CORES)


def password_threads(config: ClusterConfig, name: str, workers: int) -> int:
    """Return how many passwords a node with that many API workers may hash at once.

    Only the leader checks passwords, so it may use the spare cores of all nodes on its machine.
    """
    host = config.node(name).api.host
    followers = sum(node.api.host == host for node in config.nodes) - 1
    unused = available() - RESERVED_CORES - followers - workers
    return max(1, min(PASSWORD_THREADS_MAX, unused))


def available(quota_file: Path = CPU_QUOTA, membership: Path = MEMBERSHIP) -> int:
    """Return the usable cores: the CPU affinity, capped by the lowest quota of this cgroup and its parents.

    This covers a container's CPU limit and systemd's `CPUQuota`, under cgroup v1 and v2.
    """
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    quotas = [_quota(group) for group in _groups(quota_file.parent, membership)]
    return min([cores, *filter(None, quotas)])


def _groups(root: Path, membership: Path) -> Iterator[Path]:
    """Yield the directories that may hold this process's CPU quota. A container may see its cgroup as the root."""
    yield root
    try:
        lines = membership.read_text("utf-8", "replace").splitlines()
    except OSError:
        return
    for line in lines:
        _, controllers, name = line.split(":", 2)
        if not controllers or "cpu" in controllers.split(","):  # v2 names no controllers
            group = Path(name.lstrip("/"))
            for mount in {controllers, controllers and "cpu"}:
                yield from (root / mount / part for part in (group, *group.parents))


def _quota(group: Path) -> int | None:
    """Return the cgroup's quota in whole cores (at least one), or None if it has no quota."""
    for names in (["cpu.max"], ["cpu.cfs_quota_us", "cpu.cfs_period_us"]):
        with suppress(OSError, ValueError):  # the files belong to the other cgroup version, or the quota is "max"
            quota, period = (int(word) for name in names for word in (group / name).read_text("ascii").split())
            return max(1, quota // period) if quota > 0 else None
    return None
