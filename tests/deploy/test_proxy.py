"""The nginx recipe of the manual serves REST, `/ws`, the Python client and the command line through a leader kill."""

from __future__ import annotations

import json
import os
from decimal import Decimal
from urllib.parse import urlsplit

import httpx
import pytest
import trio
from trio_websocket import open_websocket_url

from node.host.security import client_tls
from qaexchange import NewOrder, TrioClient
from tests.deploy import nginx

pytestmark = pytest.mark.integration


COPPER = "SHFE.cu2701"
PASSWORD = "correct horse 7"


async def test_clients_use_one_address_with_a_sub_path_through_a_leader_kill(tmp_path, qaexchange):
    nginx.program()
    async with nginx.cluster_in(tmp_path / "cluster") as cluster:
        leader = (await cluster.wait_until_ready()).leader.node
        trust = client_tls.trust(cluster.config)
        with nginx.in_front_of(cluster, tmp_path / "nginx") as url:
            async with (
                TrioClient([url + "/"], ssl_context=trust, timeout_s=60) as client,
                httpx.AsyncClient(base_url=url, verify=trust, trust_env=False, timeout=60) as http,
            ):
                await client.register("ada", PASSWORD)
                token = (await client.login("ada", PASSWORD)).token
                http.headers["Authorization"] = f"Bearer {token}"
                account = (await client.open_account("main", init_cash=100_000_000)).account_id
                price = Decimal((await client.instrument(COPPER)).pre_settlement)

                async def plain_clients(phase):
                    """Use clients that do not retry. Round robin sends them to every node over nginx's keep-alive
                    connections.
                    """
                    for number in range(3):
                        terms = {"instrument_id": COPPER, "direction": "BUY", "offset": "OPEN", "volume": 1}
                        body = terms | {
                            "account_id": account,
                            "price": int(price),
                            "client_order_id": f"{phase}/{number}",
                        }
                        placed = await http.post("/api/order/submit", json=body)
                        assert placed.status_code == 200, placed.text
                    assert (await http.get(f"/api/order/by-client-id/{account}/{phase}%2F0")).status_code == 200
                    origin = [("Origin", f"https://{urlsplit(url).netloc}")]
                    for _ in range(3):
                        async with open_websocket_url(f"wss{url[5:]}/ws", trust, extra_headers=origin) as socket:
                            await socket.send_message(json.dumps({"type": "auth", "token": token}))
                            assert json.loads(await socket.get_message())["success"]
                    async with open_websocket_url(f"wss{url[5:]}/ws/diff", trust, extra_headers=origin) as socket:
                        await socket.send_message(json.dumps({"aid": "peek_message"}))
                        assert json.loads(await socket.get_message())["aid"].startswith("rtn_")

                await plain_clients("before")
                async with client.open_socket() as socket, trio.open_nursery() as nursery:

                    async def trade(submit):
                        for _ in range(20):
                            await submit(NewOrder(account, COPPER, "BUY", "OPEN", 1, price))

                    await trade(socket.submit)
                    nursery.start_soon(trade, socket.submit)
                    nursery.start_soon(trade, client.submit)
                    await client.submit(NewOrder(account, COPPER, "BUY", "OPEN", 1, price))
                    cluster.kill(leader)
                    await trade(socket.submit)
                await plain_clients("after")

                assert (await client.orders(account, alive=True)).total == 3 + 4 * 20 + 1 + 3
                assert client.route.urls == [url]
                assert (await http.get("/metrics")).status_code == 404
                assert (await http.get(url)).headers["location"] == url + "/"

            environ = {"QAEXCHANGE_URL": url, "QAEXCHANGE_CONFIG": str(cluster.config.path), "QAEXCHANGE_TOKEN": token}
            log = trio.Path(tmp_path / "nginx/access.log")
            assert "/api/auth/me" not in await log.read_text()
            reported = await trio.run_process([qaexchange, "whoami"], env=os.environ | environ, capture_stdout=True)
            assert b"ada" in reported.stdout
            assert "GET /exchange/api/auth/me" in await log.read_text()
