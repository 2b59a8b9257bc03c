"""What `qaexchange up --classroom` changes: the settings, and the addresses that the nodes see."""

from __future__ import annotations

import httpx
import trio

from node.cli.operations.up import serve_command
from node.host.config import default
from node.host.config.loader import CLASSROOM, load_config
from node.ops.local import leader_proxy
from node.ops.local.classroom import network_addresses
from node.ops.local.leader_proxy import LocalLeaderProxy
from tests.api.conftest import node  # noqa: F401 (a fixture)
from tests.api.exchange import PASSWORD


def test_a_classroom_has_no_self_funding_even_after_a_node_restarts(monkeypatch):
    ordinary, classroom = (load_config(default.path(), environ) for environ in ({}, {CLASSROOM: "yes"}))
    assert (ordinary.accounts.self_service_funding, ordinary.classroom) == (True, False)
    assert (classroom.accounts.self_service_funding, classroom.api.forward_to_leader) == (False, True)
    monkeypatch.setenv(CLASSROOM, "yes")
    assert f"{CLASSROOM}=yes " in serve_command(classroom, "n1")


def test_students_are_never_sent_to_loopback():
    assert not [address for address in network_addresses() if address.startswith("127.")]


async def test_nodes_tell_the_computers_behind_the_proxy_apart(node, tmp_path, monkeypatch):  # noqa: F811
    await node.raise_rules()
    file = tmp_path / "cluster.toml"
    address = node.url.removeprefix("http://")
    file.write_text(f'[cluster]\nid = "test"\n[[nodes]]\nname = "n1"\nraft = "127.0.0.1:1"\napi = "{address}"\n')
    monkeypatch.setattr(leader_proxy, "port_of", lambda _: 0)
    async with trio.open_nursery() as nursery:
        url = f"http://127.0.0.1:{await nursery.start(LocalLeaderProxy(load_config(file, {})).run)}"
        login = {"username": "ada", "password": PASSWORD}
        for computer, path in (("127.0.0.7", "register"), ("127.0.0.8", "login"), ("127.0.0.9", "login")):
            transport = httpx.AsyncHTTPTransport(local_address=computer)
            async with httpx.AsyncClient(transport=transport, timeout=60) as http:
                assert (await http.post(f"{url}/api/auth/{path}", json=login)).status_code == 200
        nursery.cancel_scope.cancel()
    assert list(node.machine.usernames["ada"].places) == ["127.0.0.8", "127.0.0.9"]
