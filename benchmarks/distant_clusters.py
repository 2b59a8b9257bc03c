"""Three nodes of qaexchange or of etcd, each of which its peers reach through a proxy that can add a delay."""

from __future__ import annotations

import json
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

import trio

from api.base.settings import PASSWORD_COST_MIN
from benchmarks.alternatives import QUIET, Trading, open_accounts, orders
from benchmarks.api_server import NO_LIMITS
from benchmarks.contender import Wire
from benchmarks.etcd import cluster as etcd
from benchmarks.etcd.grpc import Puts
from benchmarks.headline.builds import Build
from chaos.lab.tcp_proxy import LOOPBACK, TcpProxy
from node.ops.local.cluster import Launch, LocalCluster, loopback_nodes
from node.ops.replay import instrument

READY_S: Final = 120.0


@dataclass(frozen=True, slots=True)
class DistantCluster:
    """A running cluster, with the shipped timeouts."""

    proxies: Mapping[str, TcpProxy]  # in front of each node's peer port
    client_ports: Mapping[str, int]
    leader: Callable[[], Awaitable[str]]  # waits until all running nodes follow one
    wire: Callable[[int], Wire]  # for a client port
    http_write: bytes  # a request that returns 200 once it is committed
    pids: Callable[[], list[int]]
    kill: Callable[[str], None]
    start: Callable[[str], None]

    def set_round_trip(self, seconds: float) -> None:
        for proxy in self.proxies.values():
            proxy.there.change(delay_s=seconds / 2)
            proxy.back.change(delay_s=seconds / 2)


@asynccontextmanager
async def _proxies(ports: Mapping[str, int]) -> AsyncIterator[dict[str, TcpProxy]]:
    proxies = {name: TcpProxy(LOOPBACK, port, random.Random(0)) for name, port in ports.items()}
    async with trio.open_nursery() as nursery:
        for proxy in proxies.values():
            await nursery.start(proxy.run)
        yield proxies
        nursery.cancel_scope.cancel()


def _post(path: str, body: Mapping[str, Any], token: str = "") -> bytes:
    data = json.dumps(body)
    authorization = f"Authorization: Bearer {token}\r\n" if token else ""
    headers = f"Host: {LOOPBACK}\r\n{authorization}Content-Type: application/json\r\nContent-Length: {len(data)}"
    return f"POST {path} HTTP/1.1\r\n{headers}\r\n\r\n{data}".encode()


@asynccontextmanager
async def ours(folder: Path, build: Build | None = None) -> AsyncIterator[DistantCluster]:
    """Run this checkout, or another `build`."""
    tables = loopback_nodes(3)
    async with _proxies({table["name"]: int(table["raft"].rpartition(":")[2]) for table in tables}) as proxies:
        for table in tables:
            table["raft_listen"] = table["raft"]
            table["raft"] = f"{LOOPBACK}:{proxies[table['name']].port}"
        base = None if build is None else build.root / "cluster.toml"  # a release rejects our newer keys
        api = NO_LIMITS | {"password_cost": PASSWORD_COST_MIN}
        cluster = LocalCluster.temporary(folder, tables, base=base, instruments=[instrument.table()], api=api)
        if build is not None:
            cluster.launches = {name: Launch(environ=build.environ) for name in proxies}

        async def leader() -> str:
            overview = await cluster.wait_until_ready(READY_S)
            assert overview.leader is not None
            return overview.leader.node

        async with cluster:
            await leader()
            traders = await open_accounts([node.api_url for node in cluster.config.nodes])
            token, account_id = traders[0]
            yield DistantCluster(
                proxies=proxies,
                client_ports={node.name: node.api.port for node in cluster.config.nodes},
                leader=leader,
                wire=partial(Trading, traders=traders, greeting=QUIET),
                http_write=_post("/api/account/deposit", {"account_id": account_id, "amount": 1}, token),
                pids=lambda: [cluster.pid(name) for name in proxies],
                kill=cluster.kill,
                start=cluster.start,
            )


@asynccontextmanager
async def an_etcd(folder: Path) -> AsyncIterator[DistantCluster]:
    nodes = etcd.EtcdProcesses(folder)

    async def leader() -> str:
        with trio.fail_after(READY_S):
            for name in etcd.NAMES:
                await etcd.caught_up(nodes, name)
            while (found := await etcd.leader(nodes)) is None:  # noqa: ASYNC110 (other processes elect it)
                await trio.sleep(0.05)
        return found

    async with _proxies(nodes.peer_ports) as proxies:
        nodes.advertised_ports = {name: proxy.port for name, proxy in proxies.items()}
        try:
            for name in etcd.NAMES:
                nodes.start(name)
            yield DistantCluster(
                proxies=proxies,
                client_ports=nodes.client_ports,
                leader=leader,
                wire=lambda port: Puts(port, tuple(orders(0, "ACC_00000001"))),
                http_write=_post("/v3/kv/put", etcd.put(0)),
                pids=lambda: nodes.pids,
                kill=nodes.kill,
                start=nodes.start,
            )
        finally:
            nodes.stop()
