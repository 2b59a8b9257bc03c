"""The parent of a test exchange's nodes: `python -m node.ops.testing.host DIRECTORY NODES TRADING_DAY [RULES_LEVEL]`.

It runs the CTP front and, for several nodes, the address that follows the leader. It writes a line of JSON when the
exchange is ready, and one in answer to each fault or plan that it reads. It kills the nodes at an empty line, or when
its input ends, as it does however the test's process ends.
"""

from __future__ import annotations

import json
import os
import sys
from datetime import date
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec
import trio

from api.base.settings import PASSWORD_COST_MIN
from node.host.config import default
from node.host.config.loader import ClusterConfig, load_config, tables_of
from node.host.config.writer import to_toml
from node.host.errors import LocalClusterError, OperatorError
from node.host.runtime import processes
from node.host.security import disk_identity, secrets
from node.ops.local import faults
from node.ops.local.cluster import Launch, LocalCluster, loopback_nodes
from node.ops.local.tqsdk_settings import variables
from node.ops.testing import plan
from node.ops.testing.clock import ShiftedClock, opening_ns
from node.server.up_hooks import fault_socket, node_faults
from node.terms import rules_choice
from node.terms.listings import state_day

LOOPBACK: Final = "127.0.0.1"
READY_S: Final = 120.0  # generous for busy machines; a node that exits ends the wait at once
# A single node need not wait for anybody. Three must not hold an election only because the machine is busy.
ALONE: Final = {"heartbeat_ms": 20, "election_min_ms": 100, "election_max_ms": 120}
TOGETHER: Final = {"heartbeat_ms": 100, "election_min_ms": 1_000, "election_max_ms": 2_000}

Requests = trio.MemoryReceiveChannel[Any]  # each is a fault's name and its seconds


def configure(directory: Path, nodes: int, day: date) -> tuple[ClusterConfig, str]:
    """Write the files of a new cluster, and return it with its administrator's password. Raises OperatorError."""
    shipped = tables_of(default.path())
    # Only the market comes from that file: in a clone, it may name the owner's mail server or backups.
    tables: dict[str, Any] = {name: shipped[name] for name in ("products", "contracts") if name in shipped}
    tables |= {
        "cluster": {"id": "test", "data_dir": "data"},
        "nodes": loopback_nodes(nodes, fix=True),
        "raft": (ALONE if nodes == 1 else TOGETHER) | {"submit_timeout_ms": 10_000},
        "api": {"password_cost": PASSWORD_COST_MIN, "public_market_data": True},
        "accounts": shipped.get("accounts", {}) | {"self_service_funding": True},
        "market": {"published_holidays": True, "settle_at": ""},
        "disk": {"low_megabytes": 0, "full_megabytes": 0},
        "demo": {"traders": 0},
        "tls": {"links": "plain"},
    }
    path = directory / "cluster.toml"
    path.write_text(to_toml(tables), "utf-8")
    config = load_config(path, environ={})
    # The clock jumps to the opening when the exchange is ready, so a slow start uses none of the first minute.
    ShiftedClock.create(directory, opening_ns(state_day(day)) - int(READY_S * 1e9))
    plan.write(directory, plan.Plan())
    password = secrets.initialise(config)
    disk_identity.create_founders(config)
    return config, password


def _say(**fields: object) -> None:
    print(json.dumps(fields), flush=True)  # noqa: T201


async def _serve(cluster: LocalCluster, password: str, requests: Requests, nursery: trio.Nursery) -> None:
    """Announce the exchange when it is ready, and then inject faults. Raises LocalClusterError."""
    # These imports take a while, in which the nodes start.
    from node.ops.local import ctp_front
    from node.ops.local.leader_proxy import LocalLeaderProxy

    config = cluster.config
    ctp_port = await nursery.start(partial(ctp_front.run, config, LOOPBACK, port=0))
    await cluster.wait_until_ready(READY_S)
    address = str(config.nodes[0].api)
    if len(config.nodes) > 1:
        address = f"{LOOPBACK}:{await nursery.start(LocalLeaderProxy(config, port=0).run)}"
    _say(
        url=f"http://{address}",
        urls=[node.api_url for node in config.nodes],
        fix=[str(node.fix) for node in config.nodes],
        ctp=f"tcp://{LOOPBACK}:{ctp_port}",
        tqsdk=variables(address),
        password=password,
    )
    await _inject_faults(cluster, requests, nursery)


async def _inject_faults(cluster: LocalCluster, requests: Requests, nursery: trio.Nursery) -> None:
    """Inject each requested fault into the leader. A fault that takes a node away first waits for the previous one."""
    processes, healed_at = faults.ProcessFaults(cluster, partial(print, file=sys.stderr)), 0.0
    async for fault, seconds in requests:
        try:
            if fault != "drop-reply":
                await trio.sleep_until(healed_at)
                while processes.active:  # noqa: ASYNC110
                    await trio.sleep(0.01)
            leader = (await cluster.wait_until_ready(READY_S)).leader
            assert leader is not None
            request = fault_socket.Request(fault, leader.node, seconds)
            if fault == "kill":
                await nursery.start(processes.inject, request)
            else:
                await trio.to_thread.run_sync(fault_socket.ask, cluster.config.data_dir, request)
            if fault != "drop-reply":
                healed_at = trio.current_time() + seconds
            _say(node=leader.node)
        except LocalClusterError as error:
            _say(error=str(error))


async def _run(cluster: LocalCluster, password: str) -> None:
    pipe = processes.take_input(0)
    send, requests = trio.open_memory_channel[Any](1)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_serve, cluster, password, requests, nursery)
        # The test waits for each answer, so a read returns one line.
        while line := (await trio.to_thread.run_sync(os.read, pipe, 4_096, abandon_on_cancel=True)).strip():
            name, argument = json.loads(line)
            if name == "plan":
                plan.write(cluster.config.path.parent, msgspec.convert(argument, plan.Plan))
                _say()
            else:
                await send.send((name, argument))
        nursery.cancel_scope.cancel()


def main() -> None:
    directory, nodes, day, *levels = sys.argv[1:]
    environ = {node_faults.SWITCH: "yes"}
    if levels:
        if problem := rules_choice.problem_with(int(levels[0])):
            return _say(invalid=problem)
        environ[plan.RULES_LEVEL_VARIABLE] = levels[0]
    try:
        config, password = configure(Path(directory), int(nodes), date.fromisoformat(day))
    except OperatorError as error:
        return _say(error=str(error))
    cluster = LocalCluster(config)
    launch = Launch(module="node.ops.testing.serve", environ=environ)
    cluster.launches = {node.name: launch for node in config.nodes}
    try:
        cluster.start()
        trio.run(_run, cluster, password)
    except* LocalClusterError as group:
        _say(error=str(group.exceptions[0]))
    finally:
        for node in config.nodes:
            if cluster.is_running(node.name):
                cluster.kill(node.name)  # nobody needs their data


if __name__ == "__main__":
    main()
