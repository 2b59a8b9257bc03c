"""A real Prometheus scrapes a healthy cluster, using the files that `qaexchange monitoring` writes."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import httpx
import pytest
import trio

from node.ops.local.ports import free_ports
from node.ops.monitoring import monitoring_files
from qaexchange import TrioClient
from tests.api.client.real import order, running, trader
from tests.monitoring import prometheus_program

pytestmark = pytest.mark.integration


SCRAPES = 6


@contextmanager
def runs(command: list[str], log: Path) -> Iterator[None]:
    with log.open("wb") as output, subprocess.Popen(command, stdout=output, stderr=output) as server:
        try:
            yield
        finally:
            server.terminate()


async def test_healthy_cluster_is_scraped_and_no_alert_fires(tmp_path: Path) -> None:
    program = prometheus_program("prometheus")
    (port,) = free_ports(1)
    async with running(tmp_path) as cluster:
        monitoring_files.write(cluster.nodes.config, tmp_path / "monitoring")
        path = tmp_path / "monitoring" / monitoring_files.PROMETHEUS
        path.write_text(path.read_text().replace("15s", "1s"))
        words = [
            f"--config.file={path}",
            f"--storage.tsdb.path={tmp_path}/tsdb",
            f"--web.listen-address=127.0.0.1:{port}",
        ]
        with runs([program, *words], tmp_path / "log"):
            async with TrioClient(cluster.urls, timeout_s=60) as client:
                await client.submit(order(await trader(client)))
            groups = await seen(f"http://127.0.0.1:{port}/api/v1")
    rules = [rule for group in groups for rule in group["rules"]]
    assert len(rules) > 20
    assert [(rule["name"], rule.get("lastError")) for rule in rules if rule["health"] != "ok"] == []
    assert [rule["name"] for rule in rules if rule.get("state") == "firing"] == []


async def seen(url: str) -> Any:
    """Return the rule groups once each node has been scraped a few times."""
    query = {"query": f"count(count_over_time(qaexchange_raft_term[5m]) >= {SCRAPES})"}
    async with httpx.AsyncClient(trust_env=False) as http:
        while True:
            await trio.sleep(0.5)
            try:
                found = (await http.get(f"{url}/query", params=query)).json()["data"]["result"]
                groups = (await http.get(f"{url}/rules")).json()["data"]["groups"]
            except httpx.TransportError, ValueError, KeyError:  # Prometheus is still starting
                continue
            rules = [rule for group in groups for rule in group["rules"]]
            if found and found[0]["value"][1] == "3" and all(rule["health"] != "unknown" for rule in rules):
                return groups
