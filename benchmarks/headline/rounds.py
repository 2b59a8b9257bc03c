"""Starts a cluster of one build and takes the measurements of the headline benchmark on it."""

from __future__ import annotations

import statistics
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

import msgspec
import trio

from api.base.settings import PASSWORD_COST_MIN
from benchmarks import api_server
from benchmarks.environment import tree_cpu_seconds
from benchmarks.headline.builds import Build
from benchmarks.headline.load import USERS, Job, Pattern, Sample
from benchmarks.wire_load import apart
from node.host.security import client_tls
from node.host.status.cluster_status import NodeView, StatusPoller
from node.ops.local.cluster import Launch, LocalCluster
from qaexchange import TrioClient

# Scenarios that share one cluster of three nodes, lightest first. The others each get a new cluster.
SHARED: Final = ("idle", "status", "one", "offered", "singles", "json")
SCENARIOS: Final = (*SHARED, "users", "reads", "alone", "sustained")
STATUS_RUNS: Final = 3
SETUP_S: Final = 180.0  # limit on a client process's work before and after its load
SETTLING_S: Final = 2.0  # a new cluster is still listing its instruments


class Measurements(msgspec.Struct):
    """Everything measured on one build. Each list has one item per round."""

    idle_cores: list[float] = []  # of all three nodes
    status_s: list[float] = []
    samples: dict[str, list[Sample]] = {}  # by scenario
    reads_per_second: list[float] = []
    read_cpu_us: list[float] = []  # of the node


@asynccontextmanager
async def running(
    build: Build, nodes: int | list[dict[str, str]], launch: Launch | None = None, /, **tables: dict[str, Any]
) -> AsyncIterator[LocalCluster]:
    """Run a new cluster, once it has reached its newest rules level. `tables` change the build's default settings."""
    with tempfile.TemporaryDirectory(prefix="qaexchange-bench-") as folder:
        tables["api"] = {"password_cost": PASSWORD_COST_MIN, **tables.get("api", {})}
        cluster = LocalCluster.temporary(Path(folder), nodes, base=build.root / "cluster.toml", **tables)
        cluster.launches = {node.name: launch or Launch(environ=build.environ) for node in cluster.config.nodes}
        async with cluster:
            await cluster.wait_until_ready(SETUP_S)
            with trio.fail_after(60):
                while (leader := await leader_of(cluster)).rules.level < leader.rules.known:  # noqa: ASYNC110
                    await trio.sleep(0.1)
            if build.compiled and not leader.compiled:
                raise SystemExit(f"{build.name} runs interpreted: {leader.interpreted_because}")
            yield cluster


@asynccontextmanager
async def running_for_users(build: Build, nodes: int, **tables: dict[str, Any]) -> AsyncIterator[LocalCluster]:
    """Run a new cluster with TLS for its clients, and with the generated market."""
    async with running(build, nodes, tls={"clients": "tls"}, **tables) as cluster:
        urls = [node.api_url for node in cluster.config.nodes]
        async with TrioClient(urls, timeout_s=60.0, ssl_context=client_tls.trust(cluster.config)) as client:
            assert cluster.administrator_password is not None
            await client.login("admin", cluster.administrator_password)
            await client.start_generator(seed=7, history_days=0)
        yield cluster


async def leader_of(cluster: LocalCluster) -> NodeView:
    async with StatusPoller(cluster.config) as poller:
        leader = (await poller.look()).leader
    return leader or (await cluster.wait_until_ready()).leader or await leader_of(cluster)


async def idle_cores(cluster: LocalCluster, seconds: float) -> float:
    pids = [cluster.pid(node.name) for node in cluster.config.nodes]
    await trio.sleep(SETTLING_S)
    before, began = sum(map(tree_cpu_seconds, pids)), time.perf_counter()
    await trio.sleep(seconds)
    return (sum(map(tree_cpu_seconds, pids)) - before) / (time.perf_counter() - began)


async def status_seconds(cluster: LocalCluster, build: Build) -> float:
    # With a saved login, `status` would also load the client.
    environ = build.environ | {"XDG_STATE_HOME": str(cluster.config.path.parent)}
    times = []
    for _ in range(STATUS_RUNS):
        began = time.perf_counter()
        command = build.command("status", "--config", str(cluster.config.path))
        await trio.run_process(command, env=environ, capture_stdout=True)
        times.append(time.perf_counter() - began)
    return statistics.median(times)


async def measure_reads(build: Build, seconds: float, into: Measurements) -> None:
    """Measure the rate at which one node answers REST reads of an account, and its CPU time for each."""
    async with running(build, 1, api=api_server.NO_LIMITS | {"password_cost": PASSWORD_COST_MIN}) as cluster:
        server = await api_server.with_trader(cluster)
        request = server.http("GET", f"/api/account/{server.account_id}")
        before_s = tree_cpu_seconds(server.pid)
        done = await apart(api_server.rest_load, server.port, [request], seconds, api_server.CONNECTIONS)
        cpu_s = tree_cpu_seconds(server.pid) - before_s
    reads = done.answers - len(done.refused)
    into.reads_per_second.append(reads / done.seconds)
    into.read_cpu_us.append(cpu_s / reads * 1e6)


async def load(cluster: LocalCluster, client: Build, pattern: Pattern, seconds: float, history: bool = False) -> Sample:
    """Run a client process of the build `client` against the cluster."""
    leader = await leader_of(cluster)
    followers = [node for node in cluster.config.nodes if node.name != leader.node]
    urls = [node.api_url for node in (cluster.config.node(leader.node), *followers)]
    pids = [cluster.pid(node.name) for node in followers]
    authority = client_tls.authority(cluster.config) if cluster.config.tls.clients == "tls" else ""
    job = Job(pattern, seconds, urls, cluster.pid(leader.node), pids, history, str(authority))
    command = [sys.executable, "-P", "-m", "benchmarks.headline.load", msgspec.json.encode(job).decode()]
    with trio.fail_after(seconds + SETUP_S):
        done = await trio.run_process(command, env=client.environ, capture_stdout=True)
    sample = msgspec.json.decode(done.stdout, type=Sample)
    if elections := (await leader_of(cluster)).term - leader.term:
        sample.counts["elections"] = elections
    return sample


async def measure(
    build: Build, old_client: Build, scenarios: Sequence[str], seconds: float, into: Measurements
) -> None:
    """Run one round of the scenarios on `build`. The scenario "json" uses the client of `old_client`."""

    def keep(scenario: str, sample: Sample) -> None:
        into.samples.setdefault(scenario, []).append(sample)
        cpu = ", ".join(f"{who} {us:.0f}" for who, us in sample.cpu_us.items())
        rate = f"{sample.per_second:,.0f} per s, median {sample.p50_ms:.2f} ms"
        print(f"{build.name}, {scenario}: {rate}; µs of CPU each: {cpu}", file=sys.stderr)

    if any(scenario in SHARED for scenario in scenarios):
        async with running(build, 3) as cluster:
            if "idle" in scenarios:
                into.idle_cores.append(await idle_cores(cluster, seconds))
            if "status" in scenarios:
                into.status_s.append(await status_seconds(cluster, build))
            for pattern in ("one", "offered", "singles"):
                if pattern in scenarios:
                    keep(pattern, await load(cluster, build, pattern, seconds))
            if "json" in scenarios:
                keep("json", await load(cluster, old_client, "batches", seconds))
    if "users" in scenarios:
        async with running_for_users(build, 3) as cluster:
            for pattern in USERS:
                keep(pattern, await load(cluster, build, pattern, seconds))
    if "reads" in scenarios:
        await measure_reads(build, seconds, into)
    if "alone" in scenarios:
        async with running(build, 1) as cluster:
            keep("alone", await load(cluster, build, "batches", seconds))
    if "sustained" in scenarios:
        async with running(build, 3) as cluster:
            keep("sustained", await load(cluster, build, "batches", seconds, history=True))
