"""A cluster that serves its API over TLS: followers, the client, the CLI and certificate renewal."""

from __future__ import annotations

import ssl
from pathlib import Path

import httpx
import pytest
import trio

from node.cli import main
from node.host.security import certificates, client_tls
from node.ops.local.cluster import LocalCluster
from qaexchange import TrioClient
from tests.api.client.real import order, trader
from tests.raft_timings import RELAXED_TIMINGS

pytestmark = pytest.mark.integration


async def test_all_clients_use_tls_and_a_new_certificate_is_reloaded_without_a_restart(tmp_path: Path, capsys) -> None:
    async with LocalCluster.temporary(tmp_path, tls={"clients": "tls"}, raft=RELAXED_TIMINGS) as cluster:
        overview = await cluster.wait_until_ready()
        config = cluster.config
        leader = config.node(overview.leader.node)
        follower = next(node for node in config.nodes if node is not leader)
        trust = client_tls.trust(config)

        async with (
            httpx.AsyncClient(base_url=follower.api_url, verify=trust, trust_env=False) as http,
            TrioClient([follower.api_url], ssl_context=trust) as client,
        ):
            answer = await http.post("/api/order/submit?redirect=1", json={})
            assert answer.headers["Location"] == f"{leader.api_url}/api/order/submit?redirect=1"
            account = await trader(client)
            async with client.open_socket() as socket:
                assert (await socket.submit(order(account))).status == "Accepted"
                assert socket.url == leader.api_url

                old = await shown(leader.api.port, trust)
                certificates.issue(config, leader.name)
                with trio.fail_after(100):
                    while await shown(leader.api.port, trust) == old:  # noqa: ASYNC110 (another process takes it)
                        await trio.sleep(0.2)
                assert (await socket.submit(order(account))).status == "Accepted"
                assert socket.reconnects == 0

        assert await trio.to_thread.run_sync(main, ["status", "--config", str(config.path)]) == 0
        assert "can lose 1 more" in capsys.readouterr().out


async def shown(port: int, trust: ssl.SSLContext) -> str:
    """Return the serial number of the certificate that the API server presents."""
    async with await trio.open_ssl_over_tcp_stream("127.0.0.1", port, ssl_context=trust) as stream:
        await stream.do_handshake()
        return str(stream.getpeercert()["serialNumber"])
