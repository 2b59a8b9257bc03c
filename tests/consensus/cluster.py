"""Real replicas over loopback TCP in one process."""

from __future__ import annotations

import random
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import trio

from chaos.sim.machines import Chain
from consensus.config import ReplicaConfig
from consensus.errors import NoQuorum, NotLeader
from consensus.network.tls import TlsFiles
from consensus.ports import Member
from consensus.replica import Replica
from node.ops.local.ports import free_ports


def members(count: int) -> tuple[Member, ...]:
    return tuple(
        Member(name, "127.0.0.1", port, f"http://127.0.0.1/{name}")
        for name, port in zip("abcdefg"[:count], free_ports(count), strict=True)
    )


async def until(condition: Callable[[], object], timeout_s: float = 100.0) -> None:
    """Wait until `condition` holds. Raises TooSlowError on timeout."""
    with trio.fail_after(timeout_s):
        while not condition():  # noqa: ASYNC110 - a condition over several replicas has no event
            await trio.sleep(0.002)


class Cluster:
    """A set of replicas that can be started and stopped, each in its own directory."""

    def __init__(
        self,
        root: Path,
        nursery: trio.Nursery,
        count: int = 3,
        tls: Mapping[str, TlsFiles] | None = None,
        **settings: Any,
    ) -> None:
        """`tls` is read whenever a member starts. None means plain connections."""
        self._root = root
        self._tls = tls or {}
        self._nursery = nursery
        # long, so that a busy machine causes no unknown outcomes
        self._settings = {"submit_timeout_ms": 60_000} | settings
        self.members = members(count)
        self.disks: dict[str, str] = {}  # disk ids by node
        self.joining: dict[str, Member] = {}  # new nodes, and known nodes with a new disk
        self.replicas: dict[str, Replica] = {}
        self.machines: dict[str, Chain] = {}
        self.installed: Counter[str] = Counter()
        self.ahead_s: dict[str, int] = {}  # wall clock offsets
        self._scopes: dict[str, tuple[trio.CancelScope, trio.Event]] = {}

    def config(self, name: str) -> ReplicaConfig:
        tls = self._tls.get(name)
        known = {member.name: member for member in self.members}
        known |= {name: self.joining[name]} if name in self.joining else {}
        disk = self.disks.get(name, "")
        known[name] = replace(known[name], disk=disk)
        directory = self._root / (f"{name}-{disk}" if name in self.joining else name)
        there, joining = tuple(known.values()), name in self.joining
        return ReplicaConfig(name, "test", there, directory, tls=tls, joining=joining, **self._settings)

    def join(self, name: str, disk: str) -> Member:
        """Return the member entry of a machine with an empty disk: a new node, or a known one that lost its disk."""
        known = {member.name: member for member in self.members}
        (port,) = free_ports(1) if name not in known else (known[name].port,)
        self.disks[name] = disk
        self.joining[name] = Member(name, "127.0.0.1", port, f"http://127.0.0.1/{name}", disk)
        return self.joining[name]

    async def start(self, *names: str) -> None:
        for name in names or [member.name for member in self.members]:
            await self._nursery.start(self._run, name)

    async def _run(self, name: str, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        ended = trio.Event()
        with trio.CancelScope() as scope:
            self._scopes[name] = (scope, ended)
            try:
                while True:
                    machine = self.machines[name] = Chain()
                    replica = self.replicas[name] = Replica(
                        self.config(name), machine, clock_ns=partial(self._clock_ns, name), rng=random.Random(name)
                    )
                    await replica.run(task_status=task_status)
                    self.installed[name] += 1  # it restarts from its disk
                    task_status = trio.TASK_STATUS_IGNORED
            finally:
                ended.set()

    def _clock_ns(self, name: str) -> int:
        return time.time_ns() + self.ahead_s.get(name, 0) * 10**9

    async def stop(self, *names: str) -> None:
        for name in names:
            scope, ended = self._scopes.pop(name)
            scope.cancel()
            await ended.wait()
            del self.replicas[name]

    async def leader(self, timeout_s: float = 100.0) -> str:
        """Return the name of a leader that can commit."""
        with trio.fail_after(timeout_s):
            while True:
                for name, replica in self.replicas.items():
                    if replica.status().can_commit:
                        return name
                await trio.sleep(0.005)

    async def submit(self, *commands: bytes, timeout_s: float = 100.0) -> list[Any]:
        """Submit to the current leader, retrying as long as nothing was logged."""
        with trio.fail_after(timeout_s):
            while True:
                leader = self.replicas[await self.leader()]
                try:
                    return await leader.submit(commands)
                except NotLeader, NoQuorum:
                    await trio.sleep(0.01)

    async def agree(self, timeout_s: float = 100.0) -> None:
        """Wait until all running members have applied the same entries and have none pending."""
        await until(lambda: len({(s.applied_index, s.last_index, s.digest) for s in self.statuses()}) == 1, timeout_s)

    def statuses(self) -> list[Any]:
        return [replica.status() for replica in self.replicas.values()]


@asynccontextmanager
async def cluster(root: Path, count: int = 3, **settings: Any) -> AsyncIterator[Cluster]:
    """Yield a cluster of `count` members that are not started yet. All are stopped at the end."""
    async with trio.open_nursery() as nursery:
        yield Cluster(root, nursery, count, **settings)
        nursery.cancel_scope.cancel()
