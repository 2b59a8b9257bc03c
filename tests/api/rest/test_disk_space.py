"""A node whose disk fills: warnings, leadership transfer, rejected requests and automatic recovery."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from node.host.config.schema import DiskConfig
from node.server.tasks.health import disk_space
from tests.api.diff.client import Client
from tests.api.exchange import Node, client, exchange, order
from tests.api.sockets import Trader


async def test_a_full_disk_rejects_only_orders(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    async with client(node, alice) as http, Trader.connect(node, alice) as trader, Client.trader(node, "alice") as diff:
        placed = (await http.post("/api/order/submit", json=order(account))).json()["data"]["order_id"]
        await node.has_free(200)
        reply = await http.post("/api/order/submit", json=order(account))
        error = reply.json()["error"]
        assert (reply.status_code, error["name"], error["outcome"]) == (503, "DISK_FULL", "not_executed")
        assert error["message"].startswith(
            "n1 is not accepting orders: only 200 MiB of disk space is free, and 256 MiB"
        )
        assert error["details"]["retry_after_ms"] == 5_000
        reported = await trader.ask(type="submit_order", **order(account))
        assert (reported["error"]["name"], reported["error"]["message"]) == ("DISK_FULL", error["message"])
        await diff.insert("mine")
        assert "200 MiB" in (await diff.order("mine"))["last_msg"]
        assert len(node.machine.orders) == 1

        assert (await trader.ask(type="query_orders", account_id=account))["data"]["total"] == 1
        deposit = {"account_id": account, "amount": 5, "request_id": "r"}
        assert (await http.post("/api/account/deposit", json=deposit)).status_code == 200
        cancel = {"account_id": account, "order_id": placed}
        assert (await trader.ask(type="cancel_order", **cancel))["success"]

        await node.has_free(260)  # barely above the limit; it would be full again at once
        assert (await http.post("/api/order/submit", json=order(account))).status_code == 503
        await node.has_free(5_000)
        assert (await http.post("/api/order/submit", json=order(account))).status_code == 200


@pytest.mark.parametrize(
    ("given", "found"),
    [
        (DiskConfig(), DiskConfig(50, 20)),
        (DiskConfig(400, 100), DiskConfig(400, 100)),
        (DiskConfig(0, 0), DiskConfig(0, 0)),
    ],
)
def test_a_small_disk_still_accepts_orders_with_the_default_limits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, given: DiskConfig, found: DiskConfig
) -> None:
    disk = SimpleNamespace(total=200 * 2**20)
    monkeypatch.setattr(disk_space, "shutil", SimpleNamespace(disk_usage=lambda _path: disk))
    assert disk_space.thresholds_for(given, tmp_path) == found


@pytest.mark.integration
async def test_a_filling_disk_gives_a_warning_before_orders_stop(node: Node, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    alice, _ = await node.add_trader("alice")
    async with client(node, alice) as http:
        for free, room, low, full in ((2_000, "low", 1, 0), (100, "full", 1, 1), (9_000, "plenty", 0, 0)):
            await node.has_free(free)
            seen = (await http.get("/api/cluster")).json()["data"]
            assert seen["disk_room"] == room
            assert (seen["disk_warning"] or "").startswith(f"only {free:,} MiB of disk space" if low else "")
            await trio.sleep(0.3)  # /metrics is cached briefly
            metrics = (await http.get("/metrics")).text
            assert f"qaexchange_disk_low {low:.1f}\n" in metrics and f"qaexchange_disk_full {full:.1f}\n" in metrics
    reported = [
        record.getMessage() for record in caplog.records if record.name == "node.server.tasks.health.disk_space"
    ]
    assert "orders are rejected below 256 MiB" in reported[0] and "too little to accept orders" in reported[1]
    assert "disk space has recovered" in reported[-1]


@pytest.mark.integration
async def test_a_leader_with_a_full_disk_hands_over_to_a_member_with_space(tmp_path: Path) -> None:
    async with exchange(tmp_path, 3) as cluster:
        leader = await cluster.begin()
        alice, account = await leader.add_trader("alice")
        narrow, wide = await cluster.followers()
        await narrow.has_free(10)
        await leader.has_free(10)
        assert (await cluster.leader()).name == wide.name
        assert not leader.context.monitoring.disk().refusal and leader.context.monitoring.disk().room == "full"

        async def submitted() -> str:
            """Return the outcome of an order, once there is a leader."""
            async with client(wide, alice) as http:
                with trio.fail_after(60):
                    while True:
                        reply = (await http.post("/api/order/submit", json=order(account))).json()
                        reported = "" if reply["success"] else reply["error"]["name"]
                        if reported not in ("NO_QUORUM", "NOT_LEADER"):
                            return reported
                        await trio.sleep(0.05)

        assert await submitted() == ""
        await wide.has_free(10)  # now every disk is full
        assert await submitted() == "DISK_FULL"
