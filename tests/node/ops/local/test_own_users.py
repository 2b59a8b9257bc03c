"""Closed registration keeps out everybody except administrators' users and those of `qaexchange up`."""

from __future__ import annotations

import httpx
import pytest
import trio

from node.ops.local import ctp_front
from node.ops.local.demo import DemoTraders
from qaexchange import Forbidden, TrioClient
from tests.api.client.real import PASSWORD, running, until

pytestmark = pytest.mark.integration


async def test_the_demo_and_the_front_work_where_registration_is_closed(tmp_path):
    async with running(tmp_path, 1, api={"open_registration": False}, demo={"traders": 1}) as cluster:
        config = cluster.nodes.config
        url = config.nodes[0].api_url
        async with TrioClient([url]) as front, httpx.AsyncClient(base_url=url, trust_env=False) as http:
            with pytest.raises(Forbidden, match="registration is closed"):
                await front.register("mallory", PASSWORD)
            await ctp_front._log_in(config, front)
            assert (await front.me()).username.startswith("ctp-front-")
            body, headers = {"username": "mallory", "password": PASSWORD}, {"Authorization": f"Bearer {front.token}"}
            assert (await http.post("/api/auth/register", json=body, headers=headers)).status_code == 403
            assert (await http.get("/")).json()["data"]["open_registration"] is False
        traders = DemoTraders(config)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(traders.run)
            await until(lambda: traders.figures.acknowledged > 0)
            nursery.cancel_scope.cancel()
