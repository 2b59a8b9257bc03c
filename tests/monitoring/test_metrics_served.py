"""Nodes serve every metric that the rules and dashboards query."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from itertools import combinations
from pathlib import Path

import pytest
import trio
import yaml
from prometheus_client.parser import text_string_to_metric_families

from api.server.app import services_for
from api.services.prometheus import exposition
from node.exchange.types import Role
from node.ops.monitoring import dashboards, monitoring_files
from qaexchange.bodies.admin.cluster import ScheduledBackups
from tests.api.exchange import Node, client, exchange, order
from tests.monitoring import promtool

SELECTOR = re.compile(r"(?<![\w:])((?:qaexchange|process)_\w+)(?![\w:])(?:\{([^}]*)\})?")
MATCHER = re.compile(r'(\w+)="([^"$]*)"')
OF_PROMETHEUS = {"job", "instance"}  # labels that Prometheus adds


def asked() -> Iterator[str]:
    """Yield every expression in the rules and dashboards."""
    for group in yaml.safe_load((monitoring_files.directory() / monitoring_files.RULES).read_text("utf-8"))["groups"]:
        yield from (rule["expr"] for rule in group["rules"])
    for name in dashboards.ALL:
        yield from (target["expr"] for panel in dashboards.dashboard(name)["panels"] for target in panel["targets"])


async def read(served: dict[str, list[dict[str, str]]], node: Node) -> None:
    """Add the labels of a node's samples to `served`, by metric name."""
    async with client(node) as http:
        text = (await http.get("/metrics")).text
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            served.setdefault(sample.name, []).append(dict(sample.labels))


@pytest.mark.integration
async def test_every_queried_metric_is_served(tmp_path: Path) -> None:
    served: dict[str, list[dict[str, str]]] = {}
    async with exchange(tmp_path / "one") as cluster:
        node = await cluster.leader()
        object.__setattr__(node.context.security, "peer_days_left", lambda: 100)  # the test cluster has no TLS
        object.__setattr__(node.context.backups, "scheduled", ScheduledBackups)
        root, _ = await node.add_trader("root", cash=0, role=Role.ADMIN)
        alice, hers = await node.add_trader("alice")
        async with client(node, alice) as http:
            assert (await http.post("/api/order/submit", json=order(hers, volume=501))).status_code == 422
        node.clock.offset_ns += 61 * 10**9  # the next entry starts a new minute
        await node.add_trader("bob")
        async with client(node, root) as http:
            assert (await http.post("/admin/cluster/backup")).status_code == 200
        await node.replica.take_snapshot()
        await read(served, node)
    async with exchange(tmp_path / "three", 3) as cluster:
        while "qaexchange_raft_peer_lag_entries" not in served:  # only the leader reports it
            await read(served, await cluster.leader())
    found = 0
    for expression in asked():
        for name, labels in SELECTOR.findall(expression):
            wanted = {label: value for label, value in MATCHER.findall(labels) if label not in OF_PROMETHEUS}
            assert any(wanted.items() <= sample.items() for sample in served.get(name, [])), f"{name}{{{labels}}}"
            found += 1
    assert found > 60


@pytest.mark.parametrize("name", dashboards.ALL)
def test_dashboard_file_is_current_and_well_formed(name: str) -> None:
    path = monitoring_files.directory() / monitoring_files.DASHBOARDS / f"{name}.json"
    assert path.read_text("utf-8") == dashboards.to_json(name), "python -m node.ops.monitoring.dashboards"
    model = dashboards.dashboard(name)
    assert model["id"] is None and model["schemaVersion"] >= 36 and len(model["uid"]) <= 40
    assert [variable["type"] for variable in model["templating"]["list"]] == ["datasource", "query"]
    panels = model["panels"]
    assert len({panel["id"] for panel in panels}) == len(panels)
    assert all(panel["title"] and panel["description"] for panel in panels)
    assert all(panel["fieldConfig"]["defaults"]["unit"] and panel["targets"] for panel in panels)
    places = [panel["gridPos"] for panel in panels]
    assert all(place["x"] + place["w"] <= 24 for place in places)
    for one, other in combinations(places, 2):
        beside = one["x"] + one["w"] <= other["x"] or other["x"] + other["w"] <= one["x"]
        assert beside or one["y"] + one["h"] <= other["y"] or other["y"] + other["h"] <= one["y"], (one, other)


def test_prometheus_parses_every_dashboard_query(tmp_path: Path) -> None:
    rules = [
        {"record": "it", "expr": query.replace("$__rate_interval", "1m").replace("$job", "x")} for query in asked()
    ]
    path = tmp_path / "rules.yml"
    path.write_text(json.dumps({"groups": [{"name": "all", "rules": rules}]}))
    ran = subprocess.run([promtool(), "check", "rules", "--lint=none", str(path)], capture_output=True, text=True)
    assert ran.returncode == 0, ran.stdout + ran.stderr


async def test_promtool_objects_only_to_the_metric_for_the_last_releases_rules(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        object.__setattr__(node.context.security, "peer_days_left", lambda: 100)
        await node.add_trader("alice")
        text = exposition(services_for(node.context))
    linted = await trio.run_process(
        [promtool(), "check", "metrics"], stdin=text, capture_stdout=True, capture_stderr=True, check=False
    )
    objections = re.findall(r"^qaexchange_(\w+)", (linted.stdout + linted.stderr).decode(), re.MULTILINE)
    assert objections == []
    values = {
        (sample.name.removeprefix("qaexchange_"), *sample.labels.values()): sample.value
        for family in text_string_to_metric_families(text.decode())
        for sample in family.samples
    }
    assert values["certificate_remaining_seconds", "members"] == 8_640_000
    assert values["commit_latency_seconds", "99"] >= values["commit_latency_seconds", "50"] > 0
    assert values["archive_files",] == 0


async def test_the_trade_counter_has_no_sample_during_a_replay(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        services = services_for(node.context)
        assert b"\nqaexchange_trades_total 0" in exposition(services)
        replaying = replace(node.replica.status(), caught_up=False)
        with monkeypatch.context() as patch:
            patch.setattr(node.replica, "status", lambda: replaying)
            assert b"\nqaexchange_trades_total " not in exposition(services)
