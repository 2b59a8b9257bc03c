"""The wheel works without constraints.txt: with the lowest packages that it allows, and with the newest."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
import trio

from node.backup.archive import open_archive
from node.host.security.secrets import ADMIN_USERNAME
from node.ops.local.cluster import Launch, LocalCluster
from qaexchange import TrioClient
from tests.api.client.real import CU, order, trader
from tests.install.bounds import lowest
from tests.install.conftest import Wheels
from tests.install.pythons import environment, run
from tests.raft_timings import RELAXED_TIMINGS

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]  # it may wait for hundreds of megabytes of packages

TRADE_OVER_A_SOCKET = """
import sys, trio
from qaexchange import NewOrder, TrioClient

async def sell(url, token, account_id, instrument_id):
    async with TrioClient([url], timeout_s=120) as client:
        client.use_token(token)
        async with client.open_socket() as socket:
            sold = await socket.submit(NewOrder(account_id, instrument_id, "SELL", "OPEN", 2, 69_000))
            print(sold.filled_volume)

trio.run(sell, *sys.argv[1:])
"""


@pytest.fixture(params=["lowest", "newest"])
def programs(request: pytest.FixtureRequest, wheels: Wheels, tmp_path: Path) -> Path:
    pinned = lowest() if request.param == "lowest" else []
    return environment(Path(sys.executable), tmp_path, wheels.exchange, *pinned, constrained=False)


async def test_a_plain_install_trades_exports_and_takes_a_backup(
    programs: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)  # so that the node imports the wheel, not the checkout
    monkeypatch.delenv("PYTHONPATH", raising=False)
    cluster = LocalCluster.temporary(tmp_path / "cluster", 1, raft=RELAXED_TIMINGS, history={"query_seconds": 120})
    cluster.launches["n1"] = Launch(python=str(programs / "python"), environ={"QAEXCHANGE_COMPILED": "no"})

    async def command(*words: str | Path) -> str:
        program = ("env", f"QAEXCHANGE_TOKEN={login.token}", programs / "qaexchange")
        return await trio.to_thread.run_sync(run, *program, *words, "--config", cluster.config.path)

    async with cluster:
        started = await cluster.wait_until_ready(120)
        url = cluster.config.nodes[0].api_url
        # The first query compiles the bytecode of its packages, which a new environment lacks.
        async with TrioClient([url], timeout_s=120) as ada, TrioClient([url], timeout_s=120) as grace:
            await ada.submit(order(await trader(ada, "ada"), "BUY", 69_000, lots=2))
            account_id = await trader(grace, "grace")
            sell = (programs / "python", "-c", TRADE_OVER_A_SOCKET, url, grace.token, account_id, CU)
            assert await trio.to_thread.run_sync(run, *sell) == "2\n"
            exported = await ada.export(sql="SELECT instrument_id, volume FROM fills")
            assert exported.decode("utf-8-sig").split() == ["instrument_id,volume", f"{CU},2"]
            login = await ada.login(ADMIN_USERNAME, cluster.administrator_password)
        await command("backup", "--to", tmp_path / "backup.tar")
        assert open_archive(tmp_path / "backup.tar").manifest.index > started.leader.applied_index
        assert "No problems found" in await command("doctor", "--timeout", "30")
