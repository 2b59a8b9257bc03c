"""`/health/caught-up` holds a rollout back until a restarted follower has the leader's entries."""

from __future__ import annotations

import threading

import pytest
import trio

from consensus.protocol.transport import Transport
from tests.api.exchange import client, exchange

pytestmark = pytest.mark.integration


async def test_a_restarted_follower_is_healthy_before_it_has_caught_up(tmp_path, monkeypatch):
    on_append, held = Transport._on_append, threading.Event()

    def without_entries(transport, peer, frame):
        if held.is_set():
            frame.message["entries"] = []
        on_append(transport, peer, frame)

    monkeypatch.setattr(Transport, "_on_append", without_entries)
    async with exchange(tmp_path, 3) as cluster:
        leader = await cluster.leader()
        name = (await cluster.followers())[0].name
        await cluster.stop(name)
        await leader.add_trader("ada")
        held.set()
        async with client(await cluster.start(name)) as follower, client(leader) as leading:
            while (await follower.get("/health")).status_code != 200:  # noqa: ASYNC110 (no event tells it)
                await trio.sleep(0.01)
            behind = await follower.get("/health/caught-up")
            assert (behind.status_code, f"is catching up with {leader.name}" in behind.text) == (503, True)
            assert (await follower.get("/api/cluster")).json()["data"]["caught_up"] is False
            assert (await leading.get("/health/caught-up")).status_code == 200
            held.clear()
            while (await follower.get("/health/caught-up")).status_code != 200:  # noqa: ASYNC110
                await trio.sleep(0.01)
            assert (await follower.get("/api/cluster")).json()["data"]["caught_up"] is True
            assert len(cluster.nodes[name].machine.users) == len(leader.machine.users)
