"""WebSockets served by Quart. The tests that use the `server` fixture cover the protocols themselves."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import trio
from websockets.exceptions import InvalidStatus
from websockets.trio.client import connect

from api.server.app import services_for
from api.server.http_servers.app import create_app
from api.transport.sockets.asgi import AsgiConnection
from api.transport.sockets.connection import FRAGMENTS_MAX
from api.transport.sockets.direct import DirectConnection
from api.ws.endpoint import protocols
from node.host.config.loader import ConfigError, load_config
from node.server import api_worker
from tests.api.access.test_tls import CLUSTER
from tests.api.exchange import Node, exchange
from tests.api.sockets import Trader


@pytest.mark.parametrize(("fast_path", "kind"), [(True, DirectConnection), (False, AsgiConnection)])
async def test_the_setting_selects_the_implementation(tmp_path: Path, fast_path: bool, kind: type) -> None:
    async with exchange(tmp_path, fast_path=fast_path) as cluster:
        node = await cluster.leader()
        alice, _ = await node.add_trader("alice")
        async with Trader.connect(node, alice), connect(node.ws_url + "/diff", proxy=None) as diff:
            await diff.recv()
            assert "Sec-WebSocket-Extensions" not in diff.response.headers
            assert {type(session._connection) for session in node.hub.sockets} == {kind}


async def test_the_application_works_without_our_server(node: Node) -> None:
    alice, _ = await node.add_trader("alice")
    services = services_for(node.context)
    async with create_app(services, protocols(services)).test_client().websocket("/ws") as socket:
        await socket.send(json.dumps({"type": "auth", "token": node.token(alice)}))
        assert json.loads(await socket.receive())["user_id"] == alice


@pytest.mark.integration
@pytest.mark.usefixtures("server")
@pytest.mark.parametrize(
    ("headers", "status"), [({"Origin": "https://other.example"}, 403), ({"Authorization": "Bearer x"}, 401)]
)
async def test_a_refused_handshake_gets_the_json_envelope(node: Node, headers: dict, status: int) -> None:
    with pytest.raises(InvalidStatus) as refused:
        async with connect(node.ws_url, proxy=None, additional_headers=headers):
            pass
    response = refused.value.response
    assert (response.status_code, json.loads(response.body)["success"]) == (status, False)


@pytest.mark.integration
@pytest.mark.usefixtures("server")
async def test_a_message_is_limited_in_bytes_and_in_fragments(node: Node) -> None:
    alice, _ = await node.add_trader("alice")
    for message in ("铜" * 30_000, [" "] * (FRAGMENTS_MAX + 1)):
        with trio.fail_after(100):
            async with Trader.connect(node, alice) as trader:
                await trader.connection.send(message)
                assert await trader.closed() == 1009


def test_there_are_no_workers_without_the_fast_path(tmp_path: Path) -> None:
    path = tmp_path / "cluster.toml"
    path.write_text("api.fast_path = false\n" + CLUSTER)
    assert api_worker.count(load_config(path, {})) == 0
    path.write_text("api.fast_path = false\napi.workers = 2\n" + CLUSTER)
    with pytest.raises(ConfigError, match=r"api\.workers.*when api\.fast_path is false"):
        load_config(path, {})
