"""`doctor` and the nodes try the FIX ports and the CTP fronts."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
import trio

from api.ctp.front.server import Front
from api.ctp.front.settings import FrontSettings
from node.ops.doctor import gateways
from node.ops.local import ctp_front
from node.ops.local.cluster import LocalCluster, loopback_nodes
from node.server.tasks.health.port_probe import CLOSED_CHECKS, PortProbe
from qaexchange import TrioClient
from tests.api.client.real import until
from tests.monitoring.nodes import Disks, nodes


async def findings(config):
    return await trio.to_thread.run_sync(gateways.examine, config, config.nodes)


@pytest.mark.integration
async def test_a_front_must_accept_a_program(tmp_path, monkeypatch):
    listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
    address = f"tcp://127.0.0.1:{listeners[0].socket.getsockname()[1]}"
    settings = {"nodes": loopback_nodes(1, fix=True), "api": {"ctp_fronts": [address]}}
    async with nodes(tmp_path, Disks(monkeypatch), lambda _: None, **settings) as cluster:
        config = cluster.config
        node = await cluster.leader()
        await until(node.context.market.is_bootstrapped)

        async def the_error():
            (finding,) = await findings(config)
            assert finding.wrong and address in finding.text
            return finding.text

        async with TrioClient([config.nodes[0].api_url], timeout_s=60) as client, trio.open_nursery() as nursery:
            with monkeypatch.context() as patch:
                patch.setattr(gateways, "GREETING_S", 0.1)
                assert "does not answer" in await the_error()
            nursery.start_soon(Front(client, FrontSettings()).serve, listeners)
            assert "cannot use the exchange" in await the_error(), "it is not logged in"

            client.use_token(cluster.token(node, ""))
            await nursery.start(lambda task_status: ctp_front.run(config, "127.0.0.1", port=0, task_status=task_status))
            users = len(node.machine.users)
            assert await findings(config) == []
            assert len(node.machine.users) == users, "the front of `up` has registered nobody"
            nursery.cancel_scope.cancel()
        assert "is closed" in await the_error()


async def test_a_refusing_fix_port_is_an_error_unless_it_is_mapped(tmp_path):
    tables = loopback_nodes(3, fix=True)
    tables[1]["fix_listen"] = tables[2].pop("fix")
    config = LocalCluster.temporary(tmp_path, tables).config
    assert [(found.nodes, found.wrong) for found in await findings(config)] == [(("n1",), True), (("n2",), False)]

    async def problems_of_leader(name):
        probe = PortProbe(config, name, lambda: SimpleNamespace(leader=name, members=()))
        for _ in range(CLOSED_CHECKS):
            await probe.check()
        return "".join(problem.text for problem in probe.problems())

    assert "is closed" in await problems_of_leader("n1")
    assert await problems_of_leader("n2") == ""
    assert "leads without a `fix` address" in await problems_of_leader("n3")


async def test_the_old_fix_port_of_a_leader_that_has_moved_is_no_problem(tmp_path):
    config = LocalCluster.temporary(tmp_path, loopback_nodes(3, fix=True)).config
    leader = SimpleNamespace(name="n3", api_url=config.node("n3").api_url)
    probe = PortProbe(config, "n1", lambda: SimpleNamespace(leader="n3", members=[leader]))
    for _ in range(CLOSED_CHECKS):
        await probe.check()
    assert [problem.node for problem in probe.problems()] == ["n1", "n3"]
    leader.api_url += "0"
    await probe.check()
    assert [problem.node for problem in probe.problems()] == ["n1"]
