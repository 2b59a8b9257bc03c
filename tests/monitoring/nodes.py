"""An in-process cluster of complete nodes, with fault injection for clocks and disks."""

from __future__ import annotations

import gc
import os
import random
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import httpx
import pytest
import trio

from api.access.identity.tokens import Tokens
from consensus.errors import NoQuorum, NotLeader
from node.exchange.codec import encode_command
from node.exchange.commands import Command, Deposit, OpenAccount, RegisterUser
from node.exchange.events import CommandRejected
from node.host.security.secrets import ADMIN_USERNAME
from node.ops.local.cluster import LocalCluster
from node.server.app import Node
from tests.node.exchange.driver import YUAN

DISK_MEGABYTES = 100_000  # a twentieth of it is still above `disk.low_megabytes`


class OffsetClock:
    """One node's clock: the system clock plus an offset."""

    def __init__(self, ahead_s: float = 0.0) -> None:
        self.ahead_s = ahead_s

    def wall_ns(self) -> int:
        return time.time_ns() + int(self.ahead_s * 1e9)

    def monotonic_ns(self) -> int:
        return time.monotonic_ns()


class Disks:
    """Disk fault injection for this process: slow syncs, and directories on hung or nearly full disks."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self.sync_s = 0.0
        self.hung: list[Path] = []
        self.full: Path | None = None
        sync, look = os.fdatasync, os.statvfs

        def fdatasync(descriptor: int) -> None:
            time.sleep(self.sync_s)
            while any(Path(f"/proc/self/fd/{descriptor}").resolve().is_relative_to(path) for path in self.hung):
                time.sleep(0.01)
            sync(descriptor)

        def statvfs(path: Any) -> Any:
            """Report a fixed size and free space, so that no alert depends on the real disk."""
            look(path)  # raises for a missing path
            left = DISK_MEGABYTES // (20 if self.full is not None and Path(path).is_relative_to(self.full) else 2)
            return SimpleNamespace(f_blocks=DISK_MEGABYTES, f_frsize=2**20, f_bavail=left, f_bfree=left)

        patch.setattr(os, "fdatasync", fdatasync)
        patch.setattr("storage.kernel_sync.KernelSync.submit", lambda *_: False)
        patch.setattr(os, "statvfs", statvfs)


class Nodes:
    """The cluster. `alive` holds the running nodes by name."""

    def __init__(self, nursery: trio.Nursery, cluster: LocalCluster, disks: Disks, http: httpx.AsyncClient) -> None:
        self.http = http
        self._nursery = nursery
        self._scopes: dict[str, tuple[trio.CancelScope, trio.Event]] = {}
        self.config = cluster.config
        self.disks = disks
        self.clocks = {node.name: OffsetClock() for node in self.config.nodes}
        self.alive: dict[str, Node] = {}
        self._numbers = count(1)

    async def start(self, name: str, change: Callable[[Node], None] = lambda node: None) -> Node:
        node = Node(self.config, name, clock=self.clocks[name], rng=random.Random(name))
        change(node)
        scope, ended = trio.CancelScope(), trio.Event()
        self._scopes[name] = scope, ended

        async def run(task_status: trio.TaskStatus[None]) -> None:
            try:
                with scope:
                    await node.run(trio.Event(), task_status=task_status)
            finally:
                ended.set()

        await self._nursery.start(run)
        self.alive[name] = node
        return node

    async def kill(self, *names: str) -> None:
        for name in names:
            self._scopes[name][0].cancel()
            del self.alive[name]
        for name in names:
            await self._scopes[name][1].wait()

    async def restart(self, name: str, change: Callable[[Node], None] = lambda node: None) -> None:
        await self.kill(name)
        await self.start(name, change)
        await self.settled()

    async def leader(self) -> Node:
        while True:
            for node in self.alive.values():
                if node.replica.status().can_commit:
                    return node
            await trio.sleep(0.01)

    async def settled(self) -> Node:
        """Return the leader once all running nodes follow it and have caught up, except those whose disks hang."""
        while True:
            leader = await self.leader()
            there = leader.replica.status()
            hung = {path.parent.name for path in self.disks.hung}
            seen = [node.replica.status() for name, node in self.alive.items() if name not in hung]
            if all(one.leader == there.node and one.applied_index >= there.commit_index for one in seen):
                return leader
            await trio.sleep(0.01)

    async def kill_a_follower(self) -> str:
        leader = await self.settled()
        name = next(name for name, node in self.alive.items() if node is not leader)
        await self.kill(name)
        return name

    async def misses(self, name: str) -> None:
        """Wait until the node has been silent, as the leader sees it, for longer than a restart takes."""
        while True:
            status = (await self.leader()).replica.status()
            if any(peer.name == name and peer.silent_ms > 5_000 for peer in status.peers):
                return
            await trio.sleep(0.1)

    async def apply(self, *commands: Command) -> list[Any]:
        """Submit commands and return the result of each."""
        while True:
            leader = await self.settled()
            try:
                receipts = await leader.replica.submit([encode_command(command) for command in commands])
            except NoQuorum, NotLeader:  # the machine is busy; nothing was appended, so retry
                await trio.sleep(0.05)
                continue
            answers = [receipt.result[0] for receipt in receipts]
            assert not [answer for answer in answers if isinstance(answer, CommandRejected)]
            return answers

    async def trader(self, cash: int) -> tuple[str, str]:
        """Create a user with a funded account."""
        (user,) = await self.apply(RegisterUser(f"trader{next(self._numbers)}", "$2b$hash"))
        (account,) = await self.apply(OpenAccount(user.user_id, "main", 0))
        await self.apply(Deposit(account.account_id, cash * YUAN))
        return user.user_id, account.account_id

    async def ask(self, user_id: str, path: str, body: Any = None) -> httpx.Response:
        """Send a request to the leader as `user_id`, or as the administrator if it is empty."""
        leader = await self.leader()
        headers = {"Authorization": f"Bearer {self.token(leader, user_id)}"}
        return await self.http.post(self.config.node(leader.context.node).api_url + path, json=body, headers=headers)

    def token(self, leader: Node, user_id: str) -> str:
        """Issue a token for `user_id`, or for the administrator if it is empty."""
        users = leader.machine.users
        user = users[user_id] if user_id else next(one for one in users.values() if one.username == ADMIN_USERNAME)
        context = leader.context
        tokens = Tokens(
            context.security.keys,
            cluster=context.cluster,
            hours=1,
            now_s=lambda: context.clock.wall_ns() / 1e9,
            random_bytes=context.security.random_bytes,
        )
        return tokens.issue(user)[0]

    async def administer(self, path: str) -> None:
        """Send an admin request, retrying until it succeeds."""
        while (reply := await self.ask("", path)).status_code != httpx.codes.OK:
            assert reply.status_code in (httpx.codes.SERVICE_UNAVAILABLE, httpx.codes.MISDIRECTED_REQUEST), reply.text
            await trio.sleep(0.05)


@asynccontextmanager
async def nodes(
    root: Path, disks: Disks, prepare: Callable[[LocalCluster], None], **settings: Any
) -> AsyncIterator[Nodes]:
    """Start three nodes, after calling `prepare` with the cluster."""
    cluster = LocalCluster.temporary(root, **settings)
    prepare(cluster)
    try:
        async with httpx.AsyncClient(trust_env=False, verify=False, timeout=60) as http, trio.open_nursery() as nursery:
            found = Nodes(nursery, cluster, disks, http)
            for node in cluster.config.nodes:
                await found.start(node.name)
            await found.settled()
            yield found
            await found.kill(*found.alive)
    finally:
        gc.enable()  # a node disables automatic garbage collection
        gc.unfreeze()
