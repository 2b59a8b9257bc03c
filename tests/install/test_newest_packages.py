"""The wheel works without constraints.txt: with the newest packages that it allows, on the newest Python."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
import trio

from node.backup.archive import open_archive
from node.local.cluster import Launch, LocalCluster
from node.security.secrets import ADMIN_USERNAME
from qaexchange import TrioClient
from tests.api.client.real import CU, order, trader
from tests.install.conftest import Wheels
from tests.install.pythons import environment, run
from tests.raft_timings import RELAXED_TIMINGS

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]  # it may wait for hundreds of megabytes of packages


@pytest.fixture
def programs(another_python: Path, wheels: Wheels, tmp_path: Path) -> Path:
    minor = int(run(another_python, "-c", "import sys; print(sys.version_info.minor)"))
    newest = another_python if minor > sys.version_info.minor else Path(sys.executable)
    return environment(newest, tmp_path, wheels.exchange, constrained=False)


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
            sold = await grace.submit(order(await trader(grace, "grace"), "SELL", 69_000, lots=2))
            assert sold.filled_volume == 2
            exported = await ada.export(sql="SELECT instrument_id, volume FROM fills")
            assert exported.decode("utf-8-sig").split() == ["instrument_id,volume", f"{CU},2"]
            login = await ada.login(ADMIN_USERNAME, cluster.administrator_password)
        await command("backup", "--to", tmp_path / "backup.tar")
        assert open_archive(tmp_path / "backup.tar").manifest.index > started.leader.applied_index
        assert "No problems found" in await command("doctor", "--timeout", "30")
