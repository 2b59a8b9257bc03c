"""A revoked token is invalid on every node, and stays invalid after a failover."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from node.exchange.types import Role
from tests.api.exchange import client, exchange

READ = "/api/market/instruments?level=stale"


@pytest.mark.integration
async def test_a_logout_reaches_every_node_and_survives_the_leader(tmp_path: Path) -> None:
    async with exchange(tmp_path, 3) as cluster:
        leader = await cluster.leader()
        alice, _ = await leader.add_trader("alice")
        headers = leader.headers(alice)
        nodes = list(cluster.nodes.values())

        async def status(node: object) -> int:
            async with client(node) as http:  # type: ignore[arg-type]
                return (await http.get(READ, headers=headers)).status_code

        with trio.fail_after(100):
            for node in nodes:
                while await status(node) != 200:  # noqa: ASYNC110 (no event tells it)
                    await trio.sleep(0.01)
            async with client(leader) as http:
                assert (await http.post("/api/auth/logout", headers=headers)).status_code == 200
            for node in nodes:
                while await status(node) != 401:  # noqa: ASYNC110
                    await trio.sleep(0.01)
            await cluster.stop(leader.name)
            successor = await cluster.leader()
            async with client(successor) as http:
                assert (await http.get("/api/auth/me", headers=headers)).status_code == 401


async def test_cluster_operations_are_in_the_audit_trail(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        root, _ = await node.add_trader("root", role=Role.ADMIN)
        async with client(node, root) as http:
            assert (await http.post("/admin/cluster/backup")).status_code == 200
            gone = {"action": "remove", "name": "n9"}
            assert (await http.post("/admin/cluster/members", json=gone)).status_code == 409
            logs = (await http.get(f"/admin/audit/logs?user_id={root}&page_size=2")).json()["data"]["logs"]
        assert [(one["action"], one["subject"], one["ip_address"]) for one in logs] == [
            ("members remove", "n9", "127.0.0.1"),
            ("backup", node.name, "127.0.0.1"),
        ]
