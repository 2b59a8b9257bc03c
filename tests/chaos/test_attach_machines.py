"""`chaos attach` with simulated power cuts and slow links. It downloads the logs, as it does from other machines."""

import pytest
import trio

from chaos.attach.cluster import running_config
from chaos.attach.file import load
from chaos.attach.run import run_on_cluster
from chaos.faults.disk import PowerLoss
from chaos.faults.process import KillAll
from chaos.faults.tcp import RoundTrip
from chaos.lab.capabilities import detect, why_unavailable
from chaos.lab.harness import Harness
from chaos.records import directory
from chaos.results.verdict import judge
from node.host.config.loader import load_config
from qaexchange import TrioClient

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

NAMES = ["n1", "n2", "n3"]
RAFT = {"heartbeat_ms": 100, "election_min_ms": 2000, "election_max_ms": 4000, "submit_timeout_ms": 5000}
# The commands ask the test to act, and wait until it has.
FILE = """
pause_ms = 100
max_recovery = 45
[[faults]]
run = 'touch run; until [ -e run.done ]; do sleep 0.1; done'
heal = 'touch heal; until [ -e heal.done ]; do sleep 0.1; done'
"""
POWER_CUT = "node = 'all'\npower_cut = true\nseconds = 2\n"


async def attach(tmp_path, monkeypatch, fault, keys, needs, bug=""):
    if why := why_unavailable(detect(), needs):
        pytest.skip(why)
    (tmp_path / "faults.toml").write_text(FILE + keys)

    async def obey(harness):
        for name, act in (("run", fault.inject), ("heal", fault.heal)):
            while not (tmp_path / name).exists():  # noqa: ASYNC110 (another process)
                await trio.sleep(0.05)
            await act(harness)
            (tmp_path / f"{name}.done").touch()

    async with Harness.open(tmp_path / "cluster", needs=needs, bug=bug, raft=RAFT) as harness:
        await harness.ready()
        async with TrioClient(harness.urls(), timeout_s=60, attempt_timeout_s=60) as admin:
            token = (await admin.login("admin", harness.cluster.administrator_password)).token
        elsewhere = load_config(harness.config.path, {"QAEXCHANGE_DATA_DIR": str(tmp_path / "none")})
        config = await trio.to_thread.run_sync(running_config, elsewhere)
        monkeypatch.chdir(tmp_path)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(obey, harness)
            file = load(tmp_path / "faults.toml", NAMES)
            run = await run_on_cluster(config, 0, 1, tmp_path / "results", None, token, file)
            nursery.cancel_scope.cancel()
    verdict = judge(tmp_path / "results")
    print(run.broken, run.stuck, verdict.notes, verdict.tested, len(verdict.violations), verdict.violations[:2])
    return directory.outcome(run, verdict), run, verdict


@pytest.mark.parametrize(("bug", "expected"), [("", "passed"), ("no-fsync", "failed")])
async def test_a_power_cut_finds_nodes_that_do_not_sync(tmp_path, monkeypatch, bug, expected):
    needs = {"fuse", "failpoints"}
    outcome, run, verdict = await attach(tmp_path, monkeypatch, PowerLoss(NAMES), POWER_CUT, needs, bug)
    assert outcome == expected
    if not bug:
        assert verdict.tested["power-cut"] == 1
        assert run.raft["election_min_ms"] == RAFT["election_min_ms"]


async def test_a_kill_is_no_power_cut(tmp_path, monkeypatch):
    outcome, run, verdict = await attach(tmp_path, monkeypatch, KillAll(NAMES, one_by_one=False), POWER_CUT, set())
    assert (outcome, verdict.tested["power-cut"]) == ("invalid", 0)
    assert "no new boot id" in run.broken


async def test_a_fault_that_only_slows_a_link_is_valid(tmp_path, monkeypatch):
    outcome, _, _ = await attach(tmp_path, monkeypatch, RoundTrip(["n3"], 0.1), "node = 'n3'\nseconds = 15", {"proxy"})
    assert outcome == "passed"
    assert " rose from " in (tmp_path / "results" / directory.HISTORY).read_text("utf-8")
