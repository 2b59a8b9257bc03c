"""The tap records only a user's program, and only while that program runs."""

from __future__ import annotations

import random
import ssl
import sys
from pathlib import Path

import httpx
import pytest
import trio

from chaos.context import ScenarioContext
from chaos.lab.harness import Harness
from chaos.lab.node_control import NodeControl
from chaos.lab.tcp_proxy import LOOPBACK, TcpProxy
from chaos.load.traffic import traffic
from chaos.node import patched
from chaos.program import session
from chaos.program.options import ProgramOptions
from consensus.ports import Member
from node.server.tasks.health.member_versions import MemberVersions

pytestmark = pytest.mark.integration


async def test_a_nodes_question_to_another_node_is_not_the_programs_connection() -> None:
    receivers = []

    async def node(stream: trio.SocketStream) -> None:
        receivers.append("node")

    async def tap(stream: trio.SocketStream, to: tuple[str, int]) -> None:
        receivers.append("tap")

    async with trio.open_nursery() as nursery:
        listeners = await trio.open_tcp_listeners(0, host=LOOPBACK)
        await nursery.start(trio.serve_listeners, node, listeners)
        wire = TcpProxy(LOOPBACK, listeners[0].socket.getsockname()[1], random.Random(1))
        wire.divert = tap
        await nursery.start(wire.run)
        url = f"http://{LOOPBACK}:{wire.port}"
        members = MemberVersions(lambda: [Member("n2", LOOPBACK, 1, url)], ssl.create_default_context())
        with patched(NodeControl(front_doors={"n2": url})):
            await members.ask()
        nursery.cancel_scope.cancel()
    assert receivers == ["node"]


@pytest.mark.timeout(600)
async def test_a_connection_after_the_history_is_closed_does_not_break_the_run(tmp_path: Path) -> None:
    program = ProgramOptions([sys.executable, "-c", ""], ctp=False)
    async with Harness.open(tmp_path / "cluster", needs={"proxy"}, nodes=1, **session.TABLES) as harness:
        await harness.ready()
        urls = [node.api_url for node in harness.config.nodes]
        async with traffic(harness.config, urls, tmp_path, 1, session.BESIDE, lambda *_: None) as clients:
            stage = ScenarioContext(harness, clients, random.Random(1), smoke=True)
            async with session.running(program, stage, tmp_path):
                pass
        async with httpx.AsyncClient(trust_env=False, timeout=60) as http:
            response = await http.get(f"{harness.urls()[0]}/livez")
    assert response.is_success
