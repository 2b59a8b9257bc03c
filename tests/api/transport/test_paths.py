"""Any accepted id works as a path parameter, and redirects keep the path's encoding."""

from __future__ import annotations

from pathlib import Path
from urllib.parse import quote

import pytest
import trio

from tests.api.exchange import Node, client, exchange, order
from tests.api.server.http_servers.test_fast_path import BYPASS_FAST_PATH, Raw

IDS = ("desk-1", "desk/1", "/", "a//b/", "100%", "%2F", "a%2Fb/c", "..", "a?b#c&d", "桌/一", "a b")


async def test_every_accepted_id_works_in_a_path(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    authorization = f"Authorization: Bearer {node.token(alice)}\r\n"
    async with client(node, alice) as http:
        for name in IDS:
            made = await http.post("/api/order/submit", json=order(account, client_order_id=name))
            number = made.json()["data"]["order_id"]
            target = f"/api/order/by-client-id/{account}/{quote(name, safe='')}"
            for more in ("", BYPASS_FAST_PATH):
                _, _, reported = await trio.to_thread.run_sync(
                    Raw(node.port).ask, "GET", target, b"", authorization + more
                )
                assert reported["success"], (name, reported)
                assert (reported["data"]["order_id"], reported["data"]["client_order_id"]) == (number, name)


@pytest.mark.integration
@pytest.mark.parametrize("more", ["", BYPASS_FAST_PATH])
async def test_a_redirect_keeps_the_path_as_it_was_written(tmp_path: Path, more: str) -> None:
    async with exchange(tmp_path, 3) as cluster:
        leader, follower = await cluster.leader(), (await cluster.followers())[0]
        for target in (
            "/api/order/by-client-id/ACC_00000001/desk%2F1?x=%2F",
            "/api/order/by-client-id/ACC_00000001/a%20b%25",
            "/%61pi/order/O0000000001",
        ):
            status, headers, _ = await trio.to_thread.run_sync(Raw(follower.port).ask, "GET", target, b"", more)
            assert b" 421 " in status
            assert headers["location"] == leader.url + target
        _, headers, _ = await trio.to_thread.run_sync(
            Raw(follower.port).ask, "GET", "@elsewhere/../api/time?level=leader", b"", more
        )
        assert headers.get("location", leader.url + "/").startswith(leader.url + "/")
