"""`/health` on a follower. `test_removed_node.py` checks the same in a cluster of three."""

from dataclasses import replace

import pytest

from tests.api.exchange import client


@pytest.mark.parametrize("leader", ["n2", None])
async def test_a_follower_with_a_hung_disk_is_unhealthy(node, monkeypatch, leader):
    status = replace(node.replica.status(), role="follower", leader=leader, can_commit=False)
    monkeypatch.setattr(node.replica, "status", lambda: status)
    async with client(node) as http:
        assert (await http.get("/health")).status_code == (200 if leader else 503)
        status = replace(status, disk_stalled=True)
        reply = await http.get("/health")
    assert reply.status_code == 503
    assert "its disk is hung" in reply.json()["error"]["message"]
