"""Starts a built exchange, and loads its charts as TqSdk does."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final, NamedTuple

import trio
from trio_websocket import open_websocket_url

from benchmarks.old_exchange.directory import PASSWORD
from node.host.config.loader import load_config
from node.ops.local.cluster import LocalCluster
from qaexchange import TrioClient

PATIENCE_S: Final = 120


class Running(NamedTuple):
    admin: TrioClient
    url: str  # the leader's
    pid: int  # the leader's


@asynccontextmanager
async def running(directory: Path) -> AsyncIterator[Running]:
    config = load_config(directory / "cluster.toml", {})
    async with LocalCluster(config) as cluster:
        leader = (await cluster.wait_until_ready(PATIENCE_S)).leader.node
        url = config.node(leader).api_url
        async with TrioClient([url], timeout_s=PATIENCE_S, attempt_timeout_s=PATIENCE_S) as admin:
            await admin.login("admin", PASSWORD)
            yield Running(admin, url, cluster.pid(leader))


async def chart(node: Running, name: str, seconds: int, width: int = 200, **fields: int) -> dict[int, dict[str, Any]]:
    """Return a chart's bars by id, or its ticks if `seconds` is 0."""
    duration = seconds * 10**9
    request = {"aid": "set_chart", "chart_id": "c", "ins_list": name, "duration": duration, "view_width": width}
    address = node.url.replace("http", "ws", 1) + "/ws/diff/md"
    headers = [(b"Authorization", f"Bearer {node.admin.token}".encode())]
    with trio.fail_after(PATIENCE_S):
        async with open_websocket_url(address, extra_headers=headers, max_message_size=2**26) as socket:
            await socket.send_message(json.dumps(request | fields))
            while True:
                await socket.send_message('{"aid": "peek_message"}')
                for patch in json.loads(await socket.get_message()).get("data", ()):
                    errors = [notice for notice in patch.get("notify", {}).values() if notice["level"] != "INFO"]
                    assert not errors, errors
                    if "charts" in patch:
                        series = patch["klines"][name][str(duration)] if seconds else patch["ticks"][name]
                        return {int(number): row for number, row in series["data"].items()}
