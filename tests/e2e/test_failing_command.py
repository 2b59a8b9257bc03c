"""Real nodes with the planted faults of `chaos.faulty`: one in both builds, and one in compiled code only."""

from __future__ import annotations

import os
import subprocess
import sys
from decimal import Decimal
from pathlib import Path

import httpx
import pytest
import trio

from node.exchange import rejects
from node.host.native import fallback, loader
from node.host.security.secrets import ADMIN_USERNAME
from node.host.status.cluster_status import NodeView, StatusPoller
from node.ops.local.cluster import Launch, LocalCluster
from node.server.process import EXIT_FATAL
from qaexchange import ClientError, TrioClient
from tests.api.client.real import all_orders, order, trader, until
from tests.node.backup.test_restored_files import LEFT_OUT, RESTORED
from tests.raft_timings import RELAXED_TIMINGS

pytestmark = [pytest.mark.integration, pytest.mark.compiled_code_fails]
CASH = Decimal(1_000_000_000)


def faulty_cluster(directory: Path, **raft: int) -> LocalCluster:
    cluster = LocalCluster.temporary(directory, raft=raft | RELAXED_TIMINGS)
    cluster.launches = {node.name: Launch(module="chaos.faulty") for node in cluster.config.nodes}
    return cluster


async def run(cluster: LocalCluster, *words: str) -> tuple[int, str]:
    command = [sys.executable, "-m", "chaos.faulty", *words]
    done = await trio.run_process(
        command, cwd=cluster.config.path.parent, check=False, capture_stdout=True, stderr=subprocess.STDOUT
    )
    return done.returncode, " ".join(done.stdout.decode().split())


async def converged(cluster: LocalCluster) -> list[NodeView]:
    async with StatusPoller(cluster.config) as poller:
        while len(views := (await poller.look()).views) < 3 or len({view.applied_index for view in views}) > 1:  # noqa: ASYNC110
            await trio.sleep(0.05)
    assert len({view.state_hash for view in views}) == 1
    return views


async def test_every_node_rejects_a_failing_command_and_loses_nothing_else(tmp_path: Path) -> None:
    async with faulty_cluster(tmp_path, snapshot_entries=10, log_entries_kept=0) as cluster:  # the log is trimmed
        await cluster.wait_until_ready()
        names = [node.name for node in cluster.config.nodes]
        async with TrioClient([node.api_url for node in cluster.config.nodes], timeout_s=120) as client:
            account = await trader(client)
            placed = {(await client.submit(order(account))).order_id for _ in range(40)}
            async with trio.open_nursery() as nursery:  # the client retries until a majority has stopped
                nursery.start_soon(deposit_in_vain, client, account)
                await until(lambda: [cluster.exit_status(name) for name in names].count(EXIT_FATAL) >= 2)
                nursery.cancel_scope.cancel()
            await cluster.stop()
            failed = [name for name in names if cluster.exit_status(name) == EXIT_FATAL]
            log = cluster.log_path(failed[0]).read_text()
            assert "qaexchange reject-command" in log.splitlines()[-1]
            assert 'raise RuntimeError("a planted fault")' in log, "the traceback is logged"

            late = failed[0]
            others = [name for name in names if name != late]
            for name in others:
                assert (await run(cluster, "reject-command", "--node", name, "--yes"))[0] == 0
            cluster.start(*others)
            assert (await client.account(account)).balance == CASH
            status, said = await run(cluster, "reject-command", "--node", late, "--yes")
            assert (status, "has applied entry" in said) == (1, True), said
            status, said = await run(cluster, "reject-command", "--node", late, "--yes", "--force")
            assert (status, "fails on Deposit" in said) == (0, True), said
            cluster.start(late)
            await cluster.wait_until_ready()

            await client.login(ADMIN_USERNAME, cluster.administrator_password)
            await client.transfer_leadership(late)
            await client.login("alice", "correct horse battery")
            with pytest.raises(ClientError) as retried:
                await client.deposit(account, Decimal(666), request_id="fatal")
            assert retried.value.code == rejects.COMMAND_BLOCKED.code
            await client.deposit(account, Decimal(1))
            assert (await client.account(account)).balance == CASH + 1
            assert {one.order_id for one in await all_orders(client, account)} == placed
        await converged(cluster)
        assert (await run(cluster, "verify", f"data/{late}"))[0] == 0
        found = {path.name for path in cluster.config.node_dir(late).iterdir() if ".failed-" not in path.name}
        assert found <= RESTORED | LEFT_OUT.keys(), "a restore must know every part of a node's directory"


async def test_a_command_that_was_acknowledged_before_the_fault_is_not_rejected(tmp_path: Path) -> None:
    """The fault arrives with an upgrade, so the node fails while it replays its log."""
    async with LocalCluster.temporary(tmp_path, 1) as cluster:
        await cluster.wait_until_ready()
        async with TrioClient([cluster.config.nodes[0].api_url]) as client:
            await client.deposit(await trader(client), Decimal(666))
        await cluster.stop()
        cluster.launches["n1"] = Launch(module="chaos.faulty")
        for _ in range(3):  # the failure races with the start of the API server
            cluster.start()
            await until(lambda: cluster.exit_status("n1") == EXIT_FATAL)
            await cluster.stop()
    assert "start the release that ran then" in cluster.log_path("n1").read_text().splitlines()[-1]
    status, said = await run(cluster, "reject-command", "--yes")
    assert (status, "clients may have its results" in said) == (1, True), said


async def deposit_in_vain(client: TrioClient, account: str) -> None:
    with pytest.raises(ClientError):
        await client.deposit(account, Decimal(666), request_id="fatal")


@pytest.mark.skipif(bool(loader.why_not()), reason="needs the compiled build; .ci/compiled runs it")
async def test_a_node_whose_compiled_code_fails_restarts_interpreted(tmp_path: Path) -> None:
    async with faulty_cluster(tmp_path) as cluster:
        await cluster.wait_until_ready()
        assert all(view.compiled for view in await converged(cluster))
        nodes = cluster.config.nodes
        pids = [cluster.pid(node.name) for node in nodes]
        async with TrioClient([node.api_url for node in nodes], timeout_s=120) as client:
            account = await trader(client)
            await client.deposit(account, Decimal(777))
            assert (await client.account(account)).balance == CASH + 777
        for view in await converged(cluster):
            assert view.interpreted_because.startswith(
                f"{fallback.FAILED} (TypeError at node/exchange/execution/book.py:"
            )
        assert [cluster.pid(node.name) for node in nodes] == pids
        async with httpx.AsyncClient(trust_env=False) as http:
            assert "\nqaexchange_compiled_failed 1" in (await http.get(f"{nodes[0].api_url}/metrics")).text
        assert f"runs interpreted, because {fallback.FAILED}" in (await run(cluster, "doctor"))[1]
        await cluster.stop()
        status, said = await run(cluster, "verify", "data/n1")
        assert (status, fallback.RESTARTING in said) == (0, True), said
        status, said = await run(cluster, "reject-command", "--yes", "--force")
        assert (status, said.count("no command fails")) == (0, 3), said


async def test_a_node_restarts_interpreted_when_its_worker_reports_a_failure(tmp_path: Path) -> None:
    async with LocalCluster.temporary(tmp_path, raft=RELAXED_TIMINGS) as cluster:
        name = (await cluster.wait_until_ready()).leader.node
        os.kill(cluster.pid(name), fallback.SIGNAL)
        await until(lambda: fallback.RESTARTING in cluster.log_path(name).read_text())
        assert "transferred leadership" in cluster.log_path(name).read_text()
        view = (await cluster.wait_until_ready()).result_for(name).view
        assert view.interpreted_because == f"{fallback.FAILED} (an exception in a worker process)"
        await cluster.stop(name)
        assert cluster.exit_status(name) == 0
