"""The scenarios pass on real clusters.

`--integration` runs smoke versions, several per cluster. `--slow` runs all in full, as `qaexchange chaos run` does.
"""

from __future__ import annotations

import shutil
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from chaos.attach.run import run_on_cluster
from chaos.lab.capabilities import detect
from chaos.lab.harness import trading_terms
from chaos.records.directory import HISTORY, LOG
from chaos.records.history import AnyRecord, Fault, Seen, read
from chaos.results.verdict import Verdict, judge
from chaos.run import RunOptions, run_scenario
from chaos.scenarios import CATALOGUE, Scenario
from chaos.scenarios.failover import repeated_failover
from chaos.scenarios.members import remove_the_leader
from chaos.scenarios.scenario import together
from chaos.scenarios.snapshots import KillWhileInstalling
from node.host.config import default
from node.host.config.loader import load_config
from node.ops.local.cluster import LocalCluster, loopback_nodes
from qaexchange import TrioClient
from tests.chaos.recorded import calm

pytestmark = pytest.mark.integration


SMOKE = RunOptions(smoke=True)
TOGETHER = {
    **CATALOGUE,
    "transfer": repeated_failover("transfer", 3, load_s=0.5),
}  # repeated leadership transfers


def verdict_of(scenario: Scenario, to: Path, manner: RunOptions = SMOKE, seed: int = 1) -> Verdict:
    """Run a scenario and return its verdict. Skip if this machine cannot run it; fail if the run is invalid."""
    run = trio.run(run_scenario, calm(scenario) if manner.smoke else scenario, seed, to, manner)
    if run.skipped:
        pytest.skip(run.skipped)
    assert not run.broken, run.broken
    assert not run.stuck, run.stuck
    assert (to / LOG).is_dir(), "most judges had nothing to look at"
    return judge(to)


def test_catalogue_is_complete_and_needs_only_known_capabilities() -> None:
    assert {f"S{number:02}" for number in range(1, 35)} <= CATALOGUE.keys()
    assert {means for scenario in CATALOGUE.values() for means in scenario.needs} <= detect().keys()


@pytest.mark.timeout(600)
@pytest.mark.parametrize("ids", ["S01 S04 S17 S24 S13 S22 transfer", "S29", "S05 S06 S07", "S11 S14 S16", "S30"])
def test_smoke_scenarios_pass(ids: str, tmp_path: Path) -> None:
    verdict = verdict_of(together(*(TOGETHER[one] for one in ids.split())), tmp_path / "run")
    assert verdict.violations == []
    assert verdict.passed, verdict.notes
    assert verdict.figures["commands acknowledged"].value > 100
    used, shipped = load_config(tmp_path / "run/cluster/cluster.toml", {}), load_config(default.path(), {})
    assert (used.contracts, used.instruments, used.market) == (shipped.contracts, shipped.instruments, shipped.market)


@pytest.mark.timeout(300)
def test_clients_trade_on_when_the_node_that_signed_their_tokens_is_removed(tmp_path: Path) -> None:
    verdict = verdict_of(replace(CATALOGUE["S18"], script=remove_the_leader), tmp_path / "run")
    assert verdict.violations == []
    assert verdict.passed, verdict.notes


@pytest.mark.timeout(300)
def test_slow_harness_still_kills_the_node_before_it_installs_its_snapshot(tmp_path, monkeypatch) -> None:
    inject = KillWhileInstalling.inject

    async def inject_late(fault, harness):
        await trio.sleep(5)  # enough for the node to start and to install a snapshot
        await inject(fault, harness)

    monkeypatch.setattr(KillWhileInstalling, "inject", inject_late)
    verdict = verdict_of(CATALOGUE["S21"], tmp_path / "run")
    assert verdict.violations == []
    assert verdict.passed, verdict.notes


@pytest.mark.timeout(300)
def test_out_of_memory_kills_the_process_that_writes_a_snapshot(tmp_path) -> None:
    verdict = verdict_of(CATALOGUE["S20"], tmp_path / "run")
    assert verdict.violations == []
    assert verdict.passed, verdict.notes
    faults = [record for _, record in read(tmp_path / "run" / HISTORY) if isinstance(record, Fault)]
    _, second_kill = [fault.detail for fault in faults if fault.phase == "verified"]
    assert "a child of" in second_kill
    logs = "".join(path.read_text("utf-8") for path in (tmp_path / "run").rglob("*.log"))
    assert "was killed by SIGKILL before the snapshot was complete" in logs


@pytest.mark.timeout(300)
async def test_attach_checks_a_running_cluster(tmp_path: Path) -> None:
    async with LocalCluster.temporary(tmp_path / "cluster", **trading_terms()) as cluster:
        await cluster.wait_until_ready(60)
        run = await run_on_cluster(cluster.config, 6, 1, tmp_path / "run")
    assert not run.broken and not run.stuck
    verdict = judge(tmp_path / "run")
    assert verdict.passed, (verdict.notes, verdict.violations)
    for elsewhere in ("n2.1", "n3.1"):
        shutil.rmtree(tmp_path / "run/log" / elsewhere)
    verdict = judge(tmp_path / "run")
    assert verdict.passed and "no Raft log was collected from n2, n3" in " ".join(verdict.notes), verdict


@pytest.mark.timeout(400)
async def test_attach_checks_a_cluster_on_other_machines_through_a_kill(tmp_path: Path) -> None:
    settings = {"accounts": {"self_service_funding": False}, "api": {"open_registration": False}}
    settings["raft"] = {"snapshot_entries": 100}  # the last snapshots are then newer than the run's start
    async with LocalCluster.temporary(tmp_path / "cluster", loopback_nodes(3, fix=True), **settings) as cluster:
        await cluster.wait_until_ready(60)
        async with TrioClient([node.api_url for node in cluster.config.nodes], timeout_s=60) as admin:
            await admin.login("admin", cluster.administrator_password or "")
            await admin.start_generator(seed=1, history_days=0)  # prices move while the final state is read
            token = admin.token or ""
        elsewhere = load_config(cluster.config.path, {"QAEXCHANGE_DATA_DIR": str(tmp_path / "none")})
        killed = []

        def kill_the_leader(_line: int, record: AnyRecord) -> None:
            if isinstance(record, Seen) and record.role == "leader" and not killed:
                killed.append(record.node)
                cluster.kill(record.node)
                cluster.start(record.node)

        run = await run_on_cluster(elsewhere, 8, 1, tmp_path / "run", kill_the_leader, token)
    assert killed and not run.broken and not run.stuck
    verdict = judge(tmp_path / "run")
    assert verdict.passed, (verdict.notes, verdict.violations)
    assert verdict.not_run == ["crowds", "greedy"]
    shutil.rmtree(tmp_path / "run/log")
    verdict = judge(tmp_path / "run")
    assert (verdict.valid, verdict.violations) == (False, [])


@pytest.mark.timeout(300)
async def test_attach_is_invalid_if_its_clients_cannot_trade(tmp_path: Path) -> None:
    async with LocalCluster.temporary(tmp_path / "cluster", 1, accounts={"self_service_funding": False}) as cluster:
        await cluster.wait_until_ready(60)
        await run_on_cluster(cluster.config, 1, 1, tmp_path / "run")
    verdict = judge(tmp_path / "run")
    assert (verdict.valid, verdict.violations) == (False, [])
    assert "made no trade" in " ".join(verdict.notes)
    assert "linearizable order needs deposits; add --as admin" in " ".join(verdict.notes)


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("name", CATALOGUE)
def test_full_scenario_passes(name: str, tmp_path: Path) -> None:
    verdict = verdict_of(CATALOGUE[name], tmp_path / "run", RunOptions())
    assert verdict.violations == []
    assert verdict.passed, verdict.notes
