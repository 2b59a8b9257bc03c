"""`/metrics` matches docs/metrics.md, and its values reflect what happened."""

from __future__ import annotations

import re
from types import SimpleNamespace

import trio
from prometheus_client.parser import text_string_to_metric_families

from api.access.limits.defaults import METRICS_S
from api.operations.queries.risk_warnings import RiskWarnings
from api.services import prometheus
from node.exchange.types import Role
from node.host.runtime.clock import SystemClock
from node.server.observability.meters import MARK_EVERY_NS, EntryMeter
from tests.api.exchange import Node, client, exchange, order


async def test_a_node_serves_exactly_the_documented_metrics(node: Node) -> None:
    text = prometheus.PATH.read_text("utf-8")
    assert text == prometheus.render_page(text), "python -m api.services.prometheus"
    named = dict(re.findall(r"^\| `(\w+)` \| (\w+) \|", text, re.MULTILINE))
    async with client(node) as http:
        shown = (await http.get("/metrics")).text
    assert dict(re.findall(r"^# TYPE (\w+) (\w+)$", shown, re.MULTILINE)) == named


async def test_every_stage_of_an_order_is_timed(node: Node) -> None:
    alice, hers = await node.add_trader("alice")

    async def counts() -> dict[str, float]:
        async with client(node) as http:
            shown = (await http.get("/metrics")).text
        samples = [sample for family in text_string_to_metric_families(shown) for sample in family.samples]
        found = {sample.name: sample.value for sample in samples if sample.name.endswith("_duration_seconds_count")}
        whole = {sample.name: sample.value for sample in samples if sample.labels.get("le") == "+Inf"}
        assert {name.removesuffix("_count"): count for name, count in found.items()} == {
            name.removesuffix("_bucket"): count for name, count in whole.items() if "_duration_" in name
        }
        return {
            name.removeprefix("qaexchange_").removesuffix("_duration_seconds_count"): n for name, n in found.items()
        }

    before = await counts()
    async with client(node, alice) as http:
        for _ in range(3):
            assert (await http.post("/api/order/submit", json=order(hers))).status_code == 200
    await trio.sleep(METRICS_S)  # wait for the cached response to expire
    after = await counts()
    assert before.keys() == after.keys() == {
        "http", "queue", "acknowledgement", "commit", "log_sync", "apply", "fan_out",
    }  # fmt: skip
    for name in ("http", "queue", "acknowledgement", "commit", "apply", "fan_out"):
        assert after[name] >= before[name] + 3, name


def test_nodes_mark_the_same_entry_wherever_they_started() -> None:
    """A node that started from a snapshot cannot know whether its first entry is the first of a minute."""
    entries = [(index, index * MARK_EVERY_NS // 4 + MARK_EVERY_NS, bytes([index] * 32)) for index in range(1, 12)]
    meters = EntryMeter(SystemClock()), EntryMeter(SystemClock())
    for meter, first in zip(meters, (1, 6), strict=True):
        for index, time_ns, digest in entries:
            if index >= first:
                meter.observe(index, time_ns, digest, 0.0, 0.0)
            if index == 7:
                assert (meter.mark is None) == (first == 6)
    assert meters[0].mark == meters[1].mark
    assert meters[0].mark is not None and meters[0].mark.index == 8


async def test_only_those_who_may_read_the_fund_see_it_in_private_metrics(tmp_path):
    async def amounts(http, **options):
        response = await http.get("/metrics", **options)
        assert response.status_code == 200
        names = [family.name for family in text_string_to_metric_families(response.text) if family.samples]
        assert 'kind="debts"' in response.text, "the alert needs no login"
        return {name for name in names if name.endswith("_yuan")}

    async with exchange(tmp_path, public_fund_metrics=False) as cluster:
        node = await cluster.leader()
        await node.raise_rules()
        admin, _ = await node.add_trader("root", role=Role.ADMIN)
        trader, _ = await node.add_trader("alice")
        async with client(node, admin) as office, client(node, trader) as customer, client(node) as anonymous:
            both = {"qaexchange_fund_yuan", "qaexchange_debts_yuan"}
            assert await amounts(office) == both
            assert not await amounts(anonymous)
            assert not await amounts(customer)
            assert not await amounts(anonymous, headers={"Authorization": "Bearer wrong"})
            made = await office.post("/api/auth/keys", json={"name": "scrape", "scopes": ["read"]})
            assert await amounts(anonymous, headers={"Authorization": f"Bearer {made.json()['data']['key']}"}) == both


def test_the_public_warning_about_debts_names_no_amount():
    machine = SimpleNamespace(fund=SimpleNamespace(short=123_456_789))
    assert re.fullmatch(r"accounts owe \D+", RiskWarnings(machine).debts())
