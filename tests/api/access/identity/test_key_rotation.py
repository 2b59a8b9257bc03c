"""Rotating the signing key under load: a token stays valid until its key is dropped."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from tests.api.exchange import KEYS, Node, client, exchange

pytestmark = pytest.mark.integration


OLD, NEW = KEYS.keys["k0"], KEYS.keys["k1"]
STEPS = (("k0", {"k0": OLD}), ("k0", {"k0": OLD, "k1": NEW}), ("k1", {"k0": OLD, "k1": NEW}), ("k1", {"k1": NEW}))


async def works(node: Node, token: str) -> bool:
    async with client(node) as http:
        reply = await http.get("/api/market/instruments?level=stale", headers={"Authorization": f"Bearer {token}"})
    return reply.status_code == 200


async def test_no_request_fails_during_a_rolling_key_rotation(tmp_path: Path) -> None:
    async with exchange(tmp_path, 2) as cluster:
        leader = await cluster.leader()
        nodes = list(cluster.nodes.values())
        for node in nodes:
            node.context.security.keys.take(*STEPS[0])
        alice, _ = await leader.add_trader("alice")
        first = leader.token(alice)
        (other,) = await cluster.followers()
        while alice not in other.machine.users:  # noqa: ASYNC110 (no event reports it)
            await trio.sleep(0.005)
        for step in STEPS[1:]:
            tokens = [node.token(alice) for node in nodes]  # issued before the step, by every node
            for node in nodes:
                node.context.security.keys.take(*step)
                async with client(node) as http:
                    reported = (await http.get("/api/cluster")).json()["data"]
                assert (reported["signing_key"], set(reported["signing_keys"])) == (step[0], set(step[1]))
                tokens.append(node.token(alice))
                for asked in nodes:
                    for token in tokens:
                        assert await works(asked, token), (step, node.name, asked.name)
        assert not await works(leader, first), "the old key is dropped, also where its tokens were remembered"
