"""Membership change scenarios, driven through the CLI while clients trade and nodes fail."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import Final

import httpx
import trio

from chaos.context import PROGRESS_TIMEOUT_S, ScenarioContext
from chaos.faults import NotInjected, OnOneNode
from chaos.faults.network import Partition
from chaos.faults.process import Kill
from chaos.lab.harness import Harness
from chaos.lab.network import OUTSIDE
from chaos.load.traffic import Stuck
from chaos.scenarios.scenario import Scenario
from node.host.config.loader import load_config
from node.host.security import disk_identity
from node.host.security.secrets import ADMIN_USERNAME
from node.host.status.cluster_status import StatusPoller
from node.ops.local.cluster import LocalCluster
from node.ops.local.ports import free_ports
from qaexchange import ClientError

LOGIN_S: Final = 5.0
TRIES: Final = 5  # attempts per command while leaders fail


async def operate(
    stage: ScenarioContext,
    *words: str,
    config: LocalCluster | None = None,
    tries: int = 1,
    is_done: Callable[[], Awaitable[bool]] | None = None,
) -> None:
    """Run a `qaexchange` command as an administrator, trying up to `tries` times. Raises Stuck with the command's
    output if it keeps failing.

    While leaders fail, a command can fail although it took effect. `is_done` tells whether it did.
    """
    cluster = config or stage.rig.cluster
    output = ""
    for _ in range(tries):
        command = [sys.executable, "-P", "-m", "node", *words, "--config", str(cluster.config.path)]
        done = await trio.to_thread.run_sync(_run, stage.rig, command, await _token(stage))
        output = done.stdout.strip()
        if done.returncode == 0 or (is_done and await is_done()):
            stage.note(f"qaexchange {' '.join(words)}")
            return
        await trio.sleep(0.5)
    raise Stuck(f"{' '.join(words)}: {output}")


async def settle_day(stage: ScenarioContext, tries: int) -> None:
    """Settle the open trading day. Raises NoLeader, Stuck."""
    day = await open_day(stage)

    async def is_settled() -> bool:
        return await open_day(stage) > day

    await operate(stage, "settle", day, tries=tries, is_done=is_settled)


async def _has_rejoined(stage: ScenarioContext, name: str) -> bool:
    """Return True if a leader that can commit lists a node with its current disk."""
    async with StatusPoller(stage.rig.config) as observer:
        leader = (await observer.look()).leader
    if leader is None or not leader.can_commit:
        return False
    disk = disk_identity.load(stage.rig.config, name).disk
    return any(member.name == name and member.disk and disk.startswith(member.disk) for member in leader.members)


async def open_day(stage: ScenarioContext) -> str:
    """Return the open trading day, retrying until a leader responds. Raises NoLeader, Stuck."""
    headers = {"Authorization": f"Bearer {await _token(stage)}"}
    with trio.move_on_after(PROGRESS_TIMEOUT_S):
        while True:
            url = stage.rig.config.node(await stage.rig.leader()).api_url
            async with httpx.AsyncClient(base_url=url, headers=headers, trust_env=False) as http:
                with suppress(httpx.HTTPError):
                    answer = await http.get("/admin/session")
                    day: str = answer.raise_for_status().json()["data"]["trading_day"]
                    return day
            await trio.sleep(0.2)
    raise Stuck("no leader tells the open trading day")


def _run(harness: Harness, command: Sequence[str], token: str) -> subprocess.CompletedProcess[str]:
    """Run a command in the clients' network namespace."""
    with nullcontext() if harness.network is None else harness.network.inside(OUTSIDE):
        process = subprocess.Popen(  # noqa: S603 (our own interpreter and module)
            command,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env={**os.environ, "QAEXCHANGE_TOKEN": token},
        )
    output, _ = process.communicate()  # every subcommand has its own timeout
    return subprocess.CompletedProcess(command, process.returncode, output)


async def _token(stage: ScenarioContext) -> str:
    """Log in as the administrator, retrying until a leader responds. Raises NoLeader, Stuck."""
    login = {"username": ADMIN_USERNAME, "password": stage.rig.cluster.administrator_password}
    output = ""
    with trio.move_on_after(PROGRESS_TIMEOUT_S):
        while True:
            url = stage.rig.config.node(await stage.rig.leader()).api_url
            async with httpx.AsyncClient(base_url=url, trust_env=False, timeout=LOGIN_S) as http:
                try:
                    answer = await http.post("/api/auth/login", json=login)
                except httpx.HTTPError as error:
                    output = f"{type(error).__name__} {error}"
                else:
                    if answer.status_code == httpx.codes.OK:
                        token: str = answer.json()["data"]["token"]
                        return token
                    output = answer.text
            await trio.sleep(0.2)
    raise Stuck(f"the administrator cannot log in: {output}")


@asynccontextmanager
async def another_node(stage: ScenarioContext) -> AsyncIterator[tuple[str, LocalCluster]]:
    """Start a new node that is not yet a cluster member. It gets an unused name, and its own copy of the configuration
    file with that name added.
    """
    path = stage.rig.config.path
    name = next(name for name in map("n{}".format, count(4)) if not path.with_name(f"{name}.toml").exists())
    raft, api = free_ports(2)
    table = f'\n[[nodes]]\nname = "{name}"\nraft = "127.0.0.1:{raft}"\napi = "127.0.0.1:{api}"\njoins = true\n'
    wider = path.with_name(f"{name}.toml")
    wider.write_text(path.read_text("utf-8") + table, "utf-8")
    machine = LocalCluster(load_config(wider, {}))
    await operate(stage, "init", "--node", name, config=machine)
    stage.traffic.keeper.add(name, machine.config.node_dir(name))
    machine.start(name)
    try:
        yield name, machine
    finally:
        with trio.CancelScope(shield=True):
            await machine.stop(name)


@dataclass(slots=True)
class LostDisk(OnOneNode):
    """A fault that restarts a node with an empty disk. The scenario must then add the node back to the cluster."""

    stage: ScenarioContext
    target: str
    name: str = field(default="lost disk", init=False)
    _before: str = field(default="", init=False)

    async def inject(self, harness: Harness) -> None:
        self._before = disk_identity.load(harness.config, self.target).disk
        harness.cluster.kill(self.target)
        self.stage.traffic.keeper.look()
        shutil.rmtree(harness.config.node_dir(self.target))
        await operate(self.stage, "init", "--node", self.target)
        harness.cluster.start(self.target)

    async def verify(self, harness: Harness) -> str:
        now = disk_identity.load(harness.config, self.target).disk
        if not self._before or now == self._before:
            raise NotInjected(f"the disk was not replaced: {self.target} still has disk {now}")
        return f"{self.target} has disk {now}, had {self._before}"

    async def heal(self, harness: Harness) -> None:
        """Do nothing, because the scenario itself adds the node back to the cluster."""


async def change_members(stage: ScenarioContext) -> None:
    """Run four membership changes: add a node, remove it, recover a node that lost its disk, and remove and re-add the
    leader.
    """
    async with another_node(stage) as (name, machine):
        await operate(stage, "node", "add", name, config=machine)
        await stage.trade()
        await operate(stage, "node", "remove", name)
    await stage.trade(0.2)
    follower = await stage.rig.follower()
    async with stage.fault(LostDisk(stage, follower)):
        await operate(stage, "node", "recover", follower)
    await stage.settle()
    if not stage.smoke:
        await remove_the_leader(stage)


async def remove_the_leader(stage: ScenarioContext) -> None:
    """Remove the leader and add it back as a new node. Raises Stuck."""
    leader = await stage.rig.leader()
    try:
        async with stage.traffic.workload.losing_tokens():
            await operate(stage, "node", "remove", leader)
    except ClientError as error:
        raise Stuck(f"the traders cannot log in: {error}") from error
    await stage.trade()
    async with stage.fault(LostDisk(stage, leader)):
        await operate(stage, "node", "add", leader)


async def change_members_while_nodes_fail(stage: ScenarioContext) -> None:
    """Recover a node with an empty disk during a partition and a leader crash."""
    leader, lost, other = await stage.nodes()
    async with stage.fault(LostDisk(stage, lost)), trio.open_nursery() as nursery:
        is_done = partial(_has_rejoined, stage, lost)
        nursery.start_soon(lambda: operate(stage, "node", "recover", lost, tries=TRIES, is_done=is_done))
        async with stage.fault(Partition([{leader}, {lost, other}])):
            await trio.sleep(2)
        await stage.trade(0.5)
        async with stage.fault(Kill(await stage.rig.leader())):
            await trio.sleep(1)
    await stage.settle()


SCENARIOS = (
    Scenario(
        "S18",
        "change the members",
        "A node is added and removed, one loses its disk and comes back, the leader is removed, while clients trade.",
        change_members,
    ),
    Scenario(
        "S19",
        "change the members while nodes fail",
        "A node rejoins with an empty disk while the leader is cut off; then the next leader dies.",
        change_members_while_nodes_fail,
        needs=frozenset({"namespaces"}),
    ),
)
