"""A real local cluster prepared for fault injection.

    async with Harness.open(directory, needs={"namespaces"}) as harness:
        await harness.ready()
        await Kill(await harness.leader()).inject(harness)

Only the capabilities in `needs` are set up, so simple scenarios start quickly on loopback. Closing the harness removes
its processes, mounts and namespaces.
"""

from __future__ import annotations

import random
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, nullcontext
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, Final, Self, get_args

import msgspec
import trio

from chaos.disk.mount import MountedDisk
from chaos.lab import clocks, released
from chaos.lab.capabilities import Capability, CapabilityMissing, detect, why_unavailable
from chaos.lab.network import OUTSIDE, Network
from chaos.lab.node_control import CONTROL_VARIABLE, NodeControl, SnapshotStep
from chaos.lab.tcp_proxy import LOOPBACK, TcpProxy
from node.host.config import default as config_default
from node.host.config.loader import ClusterConfig, tables_of
from node.host.status.cluster_status import Overview, StatusPoller
from node.ops.local.cluster import Launch, LocalCluster, loopback_nodes

READY_TIMEOUT_S: Final = 120.0  # generous, because a shared machine may be slow
LEADER_TIMEOUT_S: Final = 20.0
_POLL_S: Final = 0.05


class NoLeader(Exception):
    """No leader appeared before the timeout."""


@dataclass(slots=True)
class Harness:
    """A local test cluster with the virtual network, TCP proxies and FUSE disks that inject faults into it. Use it from
    one trio task at a time.
    """

    cluster: LocalCluster
    network: Network | None = None  # one namespace per node; needs "namespaces"
    # Proxies by (source, target): between nodes, and from clients to the API servers. Needs "proxy".
    wires: Mapping[tuple[str, str], TcpProxy] = field(default_factory=dict)
    disks: Mapping[str, MountedDisk] = field(default_factory=dict)  # by node: needs "fuse"
    launches: Mapping[str, Launch] = field(default_factory=dict)  # launch settings of the current release, by node
    earlier: Mapping[str, Path] = field(default_factory=dict)  # the path of the last release; needs "releases"
    kept_down: set[str] = field(default_factory=set)  # the nodes that only their own process fault may restart

    @classmethod
    @asynccontextmanager
    async def open(
        cls,
        directory: Path,
        *,
        needs: Collection[str] = (),
        nodes: int = 3,
        bug: str = "",
        seed: int = 0,
        prepare: Callable[[ClusterConfig], None] | None = None,
        **overrides: Any,
    ) -> AsyncIterator[Self]:
        """Start a new cluster for fault injection in the empty `directory`. It has the trading terms of the shipped
        `cluster.toml`. `overrides` are passed to `LocalCluster.temporary`; `instruments` also replaces the contracts.

        If `needs` includes "releases", all nodes start on the last qaexchange release, with that release's
        `cluster.toml`. `bug` names a deliberate bug from `chaos.sim.mutations` to inject into every node. `seed` is the
        random seed for the proxies' jitter. `prepare` is called just before the nodes start.

        Raises CapabilityMissing before doing anything, or LocalClusterError.
        """
        require(detect(), needs)
        directory = directory.absolute()  # noqa: ASYNC240 (what serves a disk has another working directory)
        names = [f"n{number}" for number in range(1, nodes + 1)]
        async with AsyncExitStack() as surroundings:
            network = None
            tables = loopback_nodes(nodes, fix=True)
            if "namespaces" in needs:
                network = surroundings.enter_context(Network(names))
                surroundings.enter_context(network.beside(OUTSIDE))
                tables = [
                    {"name": name, "raft": f"{network.host(name)}:7100", "api": f"{network.host(name)}:8100"}
                    | {"fix": f"{network.host(name)}:9100"}
                    for name in names
                ]
                if "releases" not in needs:  # earlier releases neither know nor need this setting
                    overrides["tls"] = {**overrides.get("tls", {}), "allow_unencrypted": True}
            earlier: dict[str, Path] = {}
            if "releases" in needs:
                earlier = await trio.to_thread.run_sync(_unpacked, directory / "releases")
                # Use the last release's configuration file, which this release must be able to read.
                overrides["base"] = next(iter(earlier.values())) / released.CONFIG
            terms = trading_terms(overrides.get("base"))
            if "instruments" in overrides:
                terms.pop("contracts", None)
            overrides = terms | overrides
            harness = cls(LocalCluster.temporary(directory, tables, **overrides), network, earlier=earlier)
            if "proxy" in needs:
                rng = random.Random(seed)  # noqa: S311 (of delays)
                harness.wires = await surroundings.enter_async_context(_proxies(harness.config, network, rng))
            if "fuse" in needs:
                harness.disks = await surroundings.enter_async_context(_mounted(harness.config, directory))
            library = await trio.to_thread.run_sync(clocks.build, directory) if "clocks" in needs else None
            hooked = bool(bug) or "failpoints" in needs
            harness.launches = {name: harness._launch(name, hooked=hooked, bug=bug, library=library) for name in names}
            for name in names:
                harness.runs(name, next(iter(earlier), ""))
            if prepare is not None:
                await trio.to_thread.run_sync(prepare, harness.config)
            async with harness.cluster:
                yield harness

    def _launch(self, name: str, *, hooked: bool, bug: str, library: Path | None) -> Launch:
        """Return the settings with which to start a node process so that the requested kinds of fault can be injected
        into it.
        """
        within = nullcontext if self.network is None else partial(self.network.inside, name)
        environ = {} if library is None else clocks.wrong_clock(library, self.clock_path(name))
        if not (hooked or self.wires):
            return Launch(environ=environ, within=within)
        steering = NodeControl(
            dial={
                self.config.node(target).raft: f"{LOOPBACK}:{wire.port}"
                for (source, target), wire in self.wires.items()
                if source == name
            },
            front_doors=self._api_urls(),
            ends=str(self.end_path(name)),
            syncs=str(self.syncs_path(name)),
            holds={step: str(self.hold_path(name, step)) for step in get_args(SnapshotStep)},
            boot_id=str(self.boot_id_path(name)),
            applies=str(self.apply_path(name)),
            bug=bug,
        )
        environ[CONTROL_VARIABLE] = msgspec.json.encode(steering).decode()
        return Launch(module="chaos.node", environ=environ, within=within)

    def runs(self, node: str, release: str) -> None:
        """Select the qaexchange release that a node will run when it is next started."""
        launch = self.launches[node]
        if release in self.earlier:  # never patched: its internals differ from this release's
            environ = {**launch.environ, **released.environ(self.earlier[release])}
            launch = replace(launch, module="node", environ=environ)
        self.cluster.launches[node] = launch

    def end_path(self, node: str) -> Path:
        """Return the path of the file that tells a node at which point of processing a command to crash
        (`chaos.node`).
        """
        return self.config.data_dir / f"{node}.end"

    def syncs_path(self, node: str) -> Path:
        """Return the path of the file that tells a node to hold its syncs back (`chaos.node`)."""
        return self.config.data_dir / f"{node}-syncs.held"

    def hold_path(self, node: str, step: SnapshotStep) -> Path:
        """Return the path of the file that tells a node to hold back a step of its snapshots (`chaos.node`)."""
        return self.config.data_dir / f"{node}-{step}.held"

    def apply_path(self, node: str) -> Path:
        """Return the path of the file that tells a node to apply no log entries (`chaos.node`)."""
        return self.config.data_dir / f"{node}-apply.held"

    def boot_id_path(self, node: str) -> Path:
        """Return the path of the file with the boot id that a node has had since a power loss (`chaos.node`)."""
        return self.config.data_dir / f"{node}.boot"

    def clock_path(self, node: str) -> Path:
        """Return the path of the node's clock offset file (`chaos.lab.clocks`)."""
        return self.config.data_dir / f"{node}.clock"

    def _api_urls(self) -> dict[str, str]:
        """Return the proxied API URL of each node."""
        return {
            target: f"http://{LOOPBACK}:{wire.port}"
            for (source, target), wire in self.wires.items()
            if source == OUTSIDE
        }

    @property
    def config(self) -> ClusterConfig:
        return self.cluster.config

    def urls(self) -> list[str]:
        """Return the API URL at which clients reach each node, in the order of the nodes."""
        through = self._api_urls()
        return [through.get(node.name, node.api_url) for node in self.config.nodes]

    async def ready(self, timeout_s: float = READY_TIMEOUT_S) -> Overview:
        """Wait until all running nodes follow one leader that can commit. Raises LocalClusterError."""
        return await self.cluster.wait_until_ready(timeout_s)

    async def leader(self, timeout_s: float = LEADER_TIMEOUT_S) -> str:
        """Wait for a leader that can commit and return its name. Raises NoLeader."""
        async with StatusPoller(self.config) as observer:
            with trio.move_on_after(timeout_s):
                while True:
                    leader = (await observer.look()).leader
                    if leader is not None and leader.can_commit:
                        return leader.node
                    await trio.sleep(_POLL_S)
        raise NoLeader(f"no node led for {timeout_s:g} s: the cluster did not elect a leader that can commit")

    async def current_leader(self) -> str | None:
        """Return the node that believes that it leads, if there is one, even if it cannot commit."""
        async with StatusPoller(self.config) as observer:
            leader = (await observer.look()).leader
        return None if leader is None else leader.node

    async def follower(self, timeout_s: float = LEADER_TIMEOUT_S) -> str:
        """Return the first running follower. Raises NoLeader."""
        leader = await self.leader(timeout_s)
        names = [node.name for node in self.config.nodes if node.name != leader]
        return next(name for name in names if self.cluster.is_running(name))


def trading_terms(path: Path | None = None) -> dict[str, Any]:
    """Return the trading terms of a `cluster.toml`, by default the shipped one, for `LocalCluster.temporary`."""
    tables = tables_of(path or config_default.path())
    return {name: tables[name] for name in ("market", "contracts", "instruments") if name in tables}


def require(means: Mapping[str, Capability], needs: Collection[str]) -> None:
    """Check that this machine supports every fault-injection feature in `needs`. If not, raise CapabilityMissing with
    all the reasons.
    """
    if why := why_unavailable(means, needs):
        raise CapabilityMissing(why)


def _unpacked(into: Path) -> dict[str, Path]:
    """Extract the source of the last release from git, and return its path by its version."""
    version = released.previous()
    return {version: released.unpack(version, into)}


@asynccontextmanager
async def _proxies(
    config: ClusterConfig, network: Network | None, rng: random.Random
) -> AsyncIterator[dict[tuple[str, str], TcpProxy]]:
    """Start a proxy between each pair of nodes, and from clients to each API server.

    With namespaces, each node's proxies listen on its own loopback, and clients connect directly.
    """
    wires: dict[tuple[str, str], TcpProxy] = {}
    async with trio.open_nursery() as nursery:
        for node in config.nodes:
            for caller in (*(other.name for other in config.nodes if other is not node), OUTSIDE):
                if caller != OUTSIDE or network is None:
                    address = node.api if caller == OUTSIDE else node.raft
                    wires[caller, node.name] = wire = TcpProxy(address.host, address.port, rng)
                    with nullcontext() if network is None else network.beside(caller):
                        await nursery.start(wire.run)
        yield wires
        nursery.cancel_scope.cancel()


@asynccontextmanager
async def _mounted(config: ClusterConfig, directory: Path) -> AsyncIterator[dict[str, MountedDisk]]:
    """Mount a FUSE disk for every node. Log output stays outside the mount so that it survives disk faults."""
    disks: dict[str, MountedDisk] = {}
    for node in config.nodes:
        logs = directory / "logs" / node.name
        logs.mkdir(parents=True)
        (config.node_dir(node.name) / "log").symlink_to(logs)
        disks[node.name] = MountedDisk(config.node_dir(node.name), directory / "disks" / node.name)
    try:
        await _on_all(disks, MountedDisk.mount)
        yield disks
    finally:
        with trio.CancelScope(shield=True):
            await _on_all(disks, MountedDisk.close)


async def _on_all(disks: Mapping[str, MountedDisk], do: Callable[[MountedDisk], object]) -> None:
    async with trio.open_nursery() as nursery:
        for disk in disks.values():
            nursery.start_soon(trio.to_thread.run_sync, do, disk)
