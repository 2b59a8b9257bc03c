"""Setting FIX up as the manual describes: the configuration, `qaexchange fix`, TLS and the example client."""

from __future__ import annotations

import os
import re
import sys
from pathlib import Path

import pytest
import trio

from chaos.workload.fix_initiator import Initiator, Received
from node.cli.trading.fix import settings
from node.host.errors import ConfigError
from node.host.security import api_tls, client_tls
from node.ops.local.cluster import LocalCluster, loopback_nodes
from tests.api.client.real import until
from tests.api.exchange import Node, client, exchange
from tests.api.fix.peer import Peer

MANUAL = Path(__file__).parents[3] / "docs/fix.md"


async def test_the_client_in_the_manual_places_and_cancels_an_order(node: Node) -> None:
    user_id, _ = await node.add_trader("alice")
    (link,) = re.findall(r"\]\((\S+\.py)\)", MANUAL.read_text("utf-8"))
    command = [sys.executable, str(MANUAL.parent / link), "--address", f"127.0.0.1:{node.fix_port}"]
    environ = {**os.environ, "QAEXCHANGE_TOKEN": node.token(user_id)}
    lines = (await trio.run_process(command, env=environ, capture_stdout=True)).stdout.decode().splitlines()
    assert [line.split()[0] for line in lines] == ["placed", "cancelled"]
    async with client(node) as http:
        assert 'qaexchange_fix_messages_total{kind="received"} 4' in (await http.get("/metrics")).text


async def test_fix_needs_rules_level_7(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        refusal = await Peer(node, *await node.add_trader("alice")).ask_logon()
        assert refusal is not None
        assert "qaexchange upgrade" in refusal[58]


async def test_fix_uses_the_certificate_of_the_api(tmp_path: Path) -> None:
    config = LocalCluster.temporary(tmp_path / "files", loopback_nodes(1, fix=True), tls={"clients": "tls"}).config
    assert f"CertificationAuthoritiesFile={client_tls.authority(config)}\n" in settings(config, "oms")
    certificate = api_tls.load(config, "n1")
    assert certificate is not None
    async with exchange(tmp_path, tls=certificate.context) as cluster, trio.open_nursery() as nursery:
        node, received = await cluster.leader(), list[Received]()
        await node.raise_rules()
        user_id, _ = await node.add_trader("alice")
        address, trust = ("127.0.0.1", node.fix_port), client_tls.trust(config)
        initiator = Initiator([address], "desk", node.token(user_id), received.append, trust=trust)
        await nursery.start(initiator.run)
        initiator.send("D", *Peer(node, user_id, "").order_fields("a"))
        await until(lambda: bool(received))
        assert received[0][150] == "0"
        nursery.cancel_scope.cancel()


def test_settings_list_every_fix_address_or_say_how_to_add_one(tmp_path: Path) -> None:
    nodes = loopback_nodes(3, fix=True)
    del nodes[1]["fix"]
    config = LocalCluster.temporary(tmp_path / "some", nodes).config
    text = settings(config, "risk", "all")
    assert "SenderCompID=risk\nTargetCompID=QAEXCHANGE-COPY-ALL\n" in text
    assert f"SocketConnectPort1={nodes[2]['fix'].partition(':')[2]}\n" in text
    assert text.endswith("leads: n2\n")
    with pytest.raises(ConfigError, match="--sender"):
        settings(config, "a\nb=c")
    with pytest.raises(ConfigError, match=r'FIX is off. Add a line like fix = "127.0.0.1:9101"'):
        settings(LocalCluster.temporary(tmp_path / "none", 1).config, "oms")
    with pytest.raises(ConfigError, match="each listener needs its own port"):
        LocalCluster.temporary(tmp_path / "twice", [nodes[0] | {"fix": nodes[0]["api"]}])
