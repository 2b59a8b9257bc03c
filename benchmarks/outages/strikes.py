"""Pauses the leader of one release under a group of clients, and measures the outage of each."""

from __future__ import annotations

import os
import random
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import cycle, pairwise
from typing import Final

import msgspec
import trio

from api.transport.http.leader_proxy import connect, tunnel
from benchmarks.headline.builds import Build
from benchmarks.headline.rounds import leader_of, running
from benchmarks.outages.clients import MARK, PASSWORD, Job
from node.host.security import client_tls
from node.host.status.cluster_status import StatusPoller
from node.ops.local.cluster import LocalCluster, loopback_nodes
from qaexchange import TrioClient

PATIENCE_S: Final = 180.0
LOAD_S: Final = 2.0  # before each pause, plus up to as much again, so that it meets every phase of the clients' timers


@dataclass(frozen=True, slots=True)
class Plan:
    strikes: int
    idle_clients: int
    balancer: bool


def outage_s(times: Sequence[float], fault_at: float) -> float:
    """Return the time from a fault to the end of the longest gap after it. A reply may have been on its way.

    >>> outage_s([0.0, 9.0, 10.25, 12.0, 12.5], fault_at=10.0)
    2.0
    """
    later = [fault_at, *(at for at in times if at > fault_at)]
    _, end = max(pairwise(later), key=lambda gap: gap[1] - gap[0])
    return end - fault_at


async def measure(build: Build, names: Sequence[str], plan: Plan) -> dict[str, list[float]]:
    """Return the outages of the named clients. A sending socket and the idle clients always run beside them."""
    api = {"user_sockets_max": plan.idle_clients + 10, "forward_to_leader": plan.balancer}
    times: dict[str, list[float]] = {name: [] for name in ("socket", "idle-clients", *names)}
    outages: dict[str, list[float]] = {name: [] for name in names}
    async with running(build, loopback_nodes(3, fix=True), api=api) as cluster, trio.open_nursery() as nursery:
        urls = [node.api_url for node in cluster.config.nodes]
        if plan.balancer:
            urls = [await _start_balancer(cluster, nursery)]
        jobs = [await _enrol(cluster, name, urls, plan) for name in times]
        for job in jobs:
            nursery.start_soon(_run_client, build, job, times[job.name])
        await _wait_for_all(times, list(times), since=0.0)
        for strike in range(1, plan.strikes + 1):
            await trio.sleep(random.uniform(LOAD_S, 2 * LOAD_S))
            leader = await leader_of(cluster)
            await _wait_for_all(times, names, since=time.monotonic())
            cluster.pause(leader.node)
            fault_at = time.monotonic()
            await _wait_for_election(cluster, leader.node)
            await _wait_for_all(times, names, since=time.monotonic())
            for name in names:
                outages[name].append(outage_s(times[name], fault_at))
                print(f"{build.name}, {name}: {outages[name][-1]:.2f} s", file=sys.stderr)
            if strike == plan.strikes:
                break
            cluster.resume(leader.node)
            await cluster.wait_until_ready()
            for job in jobs:
                async with job.client() as client:
                    await client.cancel_all(job.account_id)
        nursery.cancel_scope.cancel()
    return outages


async def _enrol(cluster: LocalCluster, name: str, urls: list[str], plan: Plan) -> Job:
    user = f"user-{name}"
    async with TrioClient(urls, timeout_s=PATIENCE_S) as client:
        await client.register(user, PASSWORD)
        token = (await client.login(user, PASSWORD)).token
        account = await client.open_account("main", init_cash=10**9)
        if not name.startswith("page"):
            token = (await client.create_key("benchmark")).key
    return Job(name, urls, str(cluster.config.path), user, token, account.account_id, plan.idle_clients)


async def _run_client(build: Build, job: Job, times: list[float]) -> None:
    async def stop(process: trio.Process) -> None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGTERM)

    environ = build.own_environ
    if job.name == "tqsdk" and "PYTHONPATH" in os.environ:  # it may be installed there, with the other peers
        environ["PYTHONPATH"] += os.pathsep + os.environ["PYTHONPATH"]
    run = partial(
        trio.run_process,
        [sys.executable, "-P", "-m", "benchmarks.outages.clients"],
        stdin=msgspec.json.encode(job),
        stdout=subprocess.PIPE,
        env=environ,
        start_new_session=True,
        deliver_cancel=stop,
    )
    async with trio.open_nursery() as nursery:
        process = await nursery.start(run)
        rest = b""
        async for data in process.stdout:
            *lines, rest = (rest + data).split(b"\n")
            times.extend(float(line[len(MARK) :]) for line in lines if line.startswith(MARK.encode()))


async def _wait_for_all(times: dict[str, list[float]], names: Sequence[str], since: float) -> None:
    deadline = time.monotonic() + PATIENCE_S
    for name in names:
        while not times[name] or times[name][-1] <= since:
            if time.monotonic() > deadline:
                raise RuntimeError(f"the client {name} got no acknowledgement or quote for {PATIENCE_S:g} s")
            await trio.sleep(0.02)


async def _wait_for_election(cluster: LocalCluster, paused: str) -> None:
    others = [node for node in cluster.config.nodes if node.name != paused]
    async with StatusPoller(cluster.config) as poller:
        with trio.fail_after(PATIENCE_S):
            for node in cycle(others):
                await trio.sleep(0.2)
                if await poller.is_ready(node):
                    return


async def _start_balancer(cluster: LocalCluster, nursery: trio.Nursery) -> str:
    """Start the simplest load balancer: connections go to each node in turn, without health checks."""
    nodes = cycle(cluster.config.nodes)
    trust = client_tls.trust(cluster.config)

    async def serve(near: trio.SocketStream) -> None:
        with suppress(OSError, trio.TooSlowError):
            async with await connect(next(nodes).api_url, trust) as far:
                await tunnel(near, far, b"")

    (listener,) = await nursery.start(partial(trio.serve_tcp, serve, 0, host="127.0.0.1"))
    return f"http://127.0.0.1:{listener.socket.getsockname()[1]}"
