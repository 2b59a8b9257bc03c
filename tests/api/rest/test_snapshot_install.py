"""API responses while a node receives a snapshot or is starting."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

import httpx
import pytest
import trio

from api.context.monitoring import health
from api.transport.http.unavailable import serve_unavailable
from consensus.ports import Install, ReplicaStatus
from tests.api.exchange import Node, client

FOLLOWER = ReplicaStatus(
    node="n2",
    role="follower",
    term=3,
    leader="n1",
    last_index=10,
    durable_index=10,
    commit_index=10,
    applied_index=10,
    digest=bytes(32),
    members=(),
    peers=(),
    quorum=2,
    reachable=3,
    can_commit=False,
    waiting=0,
    commands_applied=0,
    commit_p50_ms=None,
    commit_p99_ms=None,
    loop_lag_ms=None,
)
INSTALL = Install(900, "n1", "n2", 5_000, 70_000)


def test_a_follower_receiving_a_snapshot_is_unhealthy_and_reports_progress() -> None:
    being = replace(FOLLOWER, installs=(INSTALL,))
    reported = "is being sent the snapshot of entry 900 by n1: 5000 of 70000 bytes"
    assert health.readiness(being) == ["follower of n1", reported]
    assert health.faults(being) == [reported]
    assert health.faults(FOLLOWER) == []


def test_a_leader_sending_a_snapshot_is_healthy() -> None:
    sending = replace(FOLLOWER, node="n1", role="leader", can_commit=True, installs=(INSTALL,))
    assert health.readiness(sending) == health.faults(sending) == []


async def test_the_cluster_view_shows_snapshot_transfers(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    status = node.replica.status
    monkeypatch.setattr(node.replica, "status", lambda: replace(status(), installs=(INSTALL,)))
    async with client(node, None) as http:
        shown = (await http.get("/api/cluster")).json()["data"]["installs"]
    assert shown == [{"index": 900, "from": "n1", "to": "n2", "bytes_held": 5_000, "bytes_total": 70_000}]


async def test_an_unavailable_server_gives_every_client_the_reason(nursery: trio.Nursery) -> None:
    port = await nursery.start(partial(serve_unavailable, "n2 begins", host="127.0.0.1", port=0))
    async with httpx.AsyncClient(base_url=f"http://127.0.0.1:{port}", trust_env=False) as http:
        for method, path in (("GET", "/readyz"), ("POST", "/api/order/submit"), ("GET", "/ws")):
            reply = await http.request(method, path, content=b"x" * 100_000 if method == "POST" else None)
            assert (reply.status_code, reply.headers["retry-after"]) == (503, "1")
            assert reply.json()["error"]["message"] == "n2 begins"
            assert reply.json()["error"]["details"] == {"starting": True}
            assert reply.json()["error"]["outcome"] == "unknown", "the node does not read the request"
    nursery.cancel_scope.cancel()
