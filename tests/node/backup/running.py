"""A cluster in this process whose backup tasks run only when a test asks, and a record of its acknowledged orders."""

import shutil
from contextlib import asynccontextmanager
from dataclasses import replace

import trio

from consensus.errors import ConsensusError, OutcomeUnknown
from consensus.ports import RemoveMember
from node.backup.log_shipping import LogShipper
from node.backup.scheduler import BackupScheduler
from node.backup.stores import backups_in, open_store
from node.exchange.commands import PlaceOrder
from node.exchange.types import Direction, Offset
from node.history import repair
from node.history.archiver import Archiver
from node.host.config.loader import load_config
from node.host.config.writer import with_table
from node.host.native import build
from tests.monitoring.nodes import Disks, nodes
from tests.raft_timings import RELAXED_TIMINGS

INTERVAL_S = 3_600
SHARE = {
    "instrument_id": "SIM.SHARE", "name": "a share", "product": "SHARE", "volume_multiple": 1, "price_tick": 1,
    "pre_settlement": 100, "limit_rate": 0.1, "volume_min": 1, "volume_max": 10, "margin_long_rate": 0.2,
    "margin_short_rate": 0.2, "open_rate": 0, "close_rate": 0, "close_today_rate": 0,
}  # fmt: skip


async def until(condition):
    with trio.fail_after(60):
        while not condition():  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.02)


async def idle(*_):
    await trio.sleep_forever()


class RunningExchange:
    def __init__(self, cluster, rng):
        self.cluster = cluster
        self.config = cluster.config
        self.rng = rng
        self.orders = []  # (client order id, lots) of the acknowledged orders that were not abandoned
        self.removed = {}  # the nodes that were removed and still run
        self._sent = 0
        self._copy = self.config.data_dir.with_name("copy")

    @property
    def members(self):
        return self.cluster.alive

    @property
    def store(self):
        return self.config.path.parent / self.config.backup.to

    def change_store(self):
        """Point cluster.toml at a new, empty directory."""
        path = self.config.path
        path.write_text(with_table(path.read_text("utf-8"), "backup", {"to": f"{self.store.name}-next"}), "utf-8")
        self.config = self.cluster.config = replace(self.config, backup=load_config(path, environ={}).backup)
        self.store.mkdir()

    def backups(self):
        return backups_in(open_store(self.config, self.config.backup), self.config.id)

    def problems(self):
        found = {name: node.context.backups.scheduled().problem for name, node in self.members.items()}
        return {name: problem for name, problem in found.items() if problem}

    async def open_accounts(self):
        await until(lambda: all(node.context.market.is_bootstrapped() for node in self.members.values()))
        self.buyer = (await self.cluster.trader(10**7))[1]
        self.seller = (await self.cluster.trader(10**7))[1]

    async def trade(self, count=None):
        for _ in range(count or self.rng.randint(1, 8)):
            lots = self.rng.randint(1, 9)
            for account, side in ((self.buyer, Direction.BUY), (self.seller, Direction.SELL)):
                self._sent += 1
                name = f"order-{self._sent}"
                await self.apply(
                    PlaceOrder(account, "SIM.SHARE", side, Offset.OPEN, lots, 0, 100, client_order_id=name)
                )
                self.orders.append((name, lots))

    async def apply(self, command):
        """Commit an idempotent command."""
        while True:
            try:
                return await self.cluster.apply(command)
            except OutcomeUnknown:
                continue

    async def poll(self):
        """Let every running node poll the store once with each task, in a random order."""
        await self.cluster.settled()
        await until(lambda: all(node.replica.status().is_current for node in self.members.values()))
        running = [*self.members.values(), *self.removed.values()]
        tasks = [task for node in running for task in (node.parts.backups.scheduler, node.parts.backups.shipper)]
        self.rng.shuffle(tasks)
        for task in tasks:
            await task.look()

    async def poll_until(self, condition):
        with trio.fail_after(60):
            while not condition():
                await self.poll()

    async def pass_time(self, seconds):
        for clock in self.cluster.clocks.values():
            clock.ahead_s += seconds
        now_ns = clock.wall_ns()
        await until(lambda: all(node.replica.time_ns() >= now_ns for node in self.members.values()))

    async def back_up(self):
        """Wait for the next scheduled backup, and return it."""
        before = set(self.backups())
        await self.pass_time(INTERVAL_S + 5)
        await self.poll_until(lambda: set(self.backups()) - before)
        return self.backups()[0]

    async def remove_a_follower(self):
        """Remove the follower that would make the next backup, and leave it running."""
        leader = await self.cluster.settled()
        name = min(name for name, node in self.members.items() if node is not leader)
        node = self.removed[name] = self.members.pop(name)
        while any(member.name == name for member in leader.replica.status().members):
            try:
                await leader.replica.change_members(RemoveMember(name))
            except ConsensusError:
                await trio.sleep(0.1)
            leader = await self.cluster.settled()
        await until(lambda: node.replica.status().removed)

    async def stop(self):
        self.members.update(self.removed)
        await self.cluster.kill(*self.members)

    async def _start(self, removed):
        for node in self.config.nodes:
            await self.cluster.start(node.name)
        self.removed = {name: self.members.pop(name) for name in removed}
        await self.cluster.settled()

    async def copy(self):
        """Copy the data of all nodes, as a VM snapshot does."""
        await self.stop()
        shutil.rmtree(self._copy, ignore_errors=True)
        shutil.copytree(self.config.data_dir, self._copy)
        self._copied = list(self.orders), list(self.removed)
        await self._start(self.removed)

    async def roll_back(self):
        await self.stop()
        shutil.rmtree(self.config.data_dir)
        shutil.copytree(self._copy, self.config.data_dir)
        orders, removed = self._copied
        self.orders = list(orders)
        await self.pass_time(60)
        await self._start(removed)


@asynccontextmanager
async def running_exchange(directory, monkeypatch, rng, *, size=3, **backup):
    for task in (BackupScheduler, LogShipper, Archiver, build):
        monkeypatch.setattr(task, "run", idle)
    monkeypatch.setattr(repair, "RETRY_S", 0.2)
    (directory / "backups").mkdir()
    settings = {
        "nodes": size,
        "instruments": [SHARE],
        "raft": RELAXED_TIMINGS,
        "api": {"workers": 0},
        "history": {"keep_days": 1},
        "backup": {"to": "backups", "every_minutes": INTERVAL_S // 60, **backup},
    }
    async with nodes(directory, Disks(monkeypatch), lambda _: None, **settings) as cluster:
        exchange = RunningExchange(cluster, rng)
        await exchange.open_accounts()
        yield exchange
        await exchange.stop()
