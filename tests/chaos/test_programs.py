"""Programs with planted faults are caught on a real cluster, and sound ones get no false finding."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
import time
from pathlib import Path
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest
import trio

from chaos.checkers.program import ProgramVerdict
from chaos.program import process
from chaos.program.session import Session, _wait_for_positions
from chaos.records import directory
from node.cli import main
from node.cli.trading.tqsdk import VENDOR_GUARD
from tests.api.client.vnpy.test_vnpy import PACKAGES
from tests.api.diff.conftest import tqsdk_python  # noqa: F401 (a fixture)
from tests.api.diff.packages import NO_MAINTENANCE, PYTHON_VERSIONS
from tests.e2e.test_quickfix import DICTIONARY
from tests.e2e.test_quickfix import program as initiator  # noqa: F401 (a fixture)
from tests.examples.programs import EXAMPLES
from tests.install.ctp_clients import install, install_vnpy_ctp

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

FIRST_SEED, LAST_SEED = map(int, os.environ.get("QAEXCHANGE_SEEDS", "1..2").split(".."))  # .ci/release sets new ones
PROGRAMS = Path(__file__).with_name("programs")
PLANTED = (sys.executable, PROGRAMS / "planted.py")
# The planted fault, the injected one that exposes it, and words from the findings.
CASES = {
    "no-key": ("drop-reply", ["the first had no idempotency key", "it missed fill"]),
    "no-reconnect": ("drop-request", ["without reconnecting|needs a timeout"]),
    "no-resume": ("drop-reply", ["it missed fill"]),
    "no-timeout": ("silence", ["it needs a timeout"]),
}


def verdict_on(folder: Path, *words: object, status: int) -> ProgramVerdict:
    """Run `chaos run`, and check its exit status and that the exchange passed."""
    ended = main(["chaos", "run", "--report", str(folder / "report"), *map(str, words)])
    (run,) = directory.runs(folder / "report")
    verdict = directory.load_verdict(run)
    assert verdict is not None and verdict.passed and verdict.program is not None, verdict
    assert ended == status, verdict.program
    return verdict.program


def check_caught(fault: str, verdict: ProgramVerdict) -> None:
    for words in CASES[fault][1]:
        assert any(part in one.message for one in verdict.findings for part in words.split("|")), verdict


@pytest.mark.parametrize(
    "fault",
    ["no-key", *(pytest.param(one, marks=pytest.mark.slow) for one in ("no-timeout", "no-reconnect", "no-resume"))],
)
def test_a_planted_fault_is_caught(fault: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    catch = Session.catch

    async def then_lose_patience(self: Session) -> None:
        await catch(self)  # a busy machine may start the program slowly
        if fault in ("no-reconnect", "no-timeout"):  # they never act again
            self._wait_s = 1

    monkeypatch.setattr(Session, "catch", then_lose_patience)
    (tmp_path / "one.toml").write_text(f'[[faults]]\nfault = "{CASES[fault][0]}"\n')
    verdict = verdict_on(tmp_path, tmp_path / "one.toml", "--no-ctp", "--", *PLANTED, fault, status=1)
    check_caught(fault, verdict)
    exchange, program = ElementTree.parse(tmp_path / "report/junit.xml").getroot()
    assert (exchange.get("failures"), program.get("failures")) == ("0", "1")
    page = (tmp_path / "report/report.html").read_text("utf-8")
    assert "The program failed" in page
    assert "proven</b>: it " in page.partition("<h3>Faults</h3>")[2], "the finding is beside its fault"
    assert main(["chaos", "replay", str(tmp_path / "report")]) == 1


@pytest.mark.parametrize(
    ("fault", "found"),
    [
        ("careless", {"duplicates", "live-orders"}),
        ("patient", set()),
    ],
)
@pytest.mark.slow
def test_a_late_reply_outlasts_the_timeout_and_a_cancel_gets_lost(fault: str, found: set, tmp_path: Path) -> None:
    (tmp_path / "two.toml").write_text('[[faults]]\nfault = "delay-reply"\n[[faults]]\nfault = "drop-cancel"\n')
    limits = ("--distinct-orders", "--max-live-orders", 0, *(() if found else ("--max-recovery", 30)))
    command = (sys.executable, PROGRAMS / "quoter.py", fault)
    verdict = verdict_on(tmp_path, tmp_path / "two.toml", "--no-ctp", *limits, "--", *command, status=int(bool(found)))
    assert ({one.check for one in verdict.findings}, verdict.faults) == (found, 2)


@pytest.mark.slow
def test_a_program_that_cancels_only_as_it_exits_loses_that_cancel(tmp_path: Path) -> None:
    command = (sys.executable, PROGRAMS / "quoter.py", "at-exit")
    verdict = verdict_on(tmp_path, "client", "--no-ctp", "--max-live-orders", 0, "--", *command, status=1)
    assert ({one.check for one in verdict.findings}, verdict.faults) == ({"live-orders"}, 7)


@pytest.mark.slow
@pytest.mark.parametrize("fault", CASES)
@pytest.mark.parametrize("seed", range(FIRST_SEED, LAST_SEED + 1))
def test_a_planted_fault_is_caught_on_every_seed(fault: str, seed: int, tmp_path: Path) -> None:
    check_caught(fault, verdict_on(tmp_path, "client", "--seed", seed, "--wait", 8, "--", *PLANTED, fault, status=1))


@pytest.mark.slow
@pytest.mark.parametrize(("fault", "wrong"), [("drop-reply", 1), ("drop-request", 0)])
def test_one_lot_too_many_shows_in_the_position_of_a_steady_buyer(fault: str, wrong: int, tmp_path: Path) -> None:
    (tmp_path / "one.toml").write_text(f'[[faults]]\nfault = "{fault}"\n')
    verdict = verdict_on(
        tmp_path, tmp_path / "one.toml", "--no-ctp", "--", *PLANTED, "no-key", "position", status=wrong
    )
    assert {one.name: one.value for one in verdict.checks}["positions"] == wrong


@pytest.mark.slow
def test_a_position_that_is_always_one_fill_behind_is_not_wrong(tmp_path: Path) -> None:
    (tmp_path / "one.toml").write_text('[[faults]]\nfault = "drop-reply"\n')
    verdict = verdict_on(tmp_path, tmp_path / "one.toml", "--no-ctp", "--", *PLANTED, "none", "late", status=0)
    assert {one.name: one.value for one in verdict.checks}["positions"] == 0


@pytest.mark.parametrize("error", [-1, 0, 1])
async def test_a_fill_during_the_comparison_hides_no_wrong_position(error, tmp_path, autojump_clock):
    """The exchange responds slowly, and the program buys a lot during each of the first five requests."""
    path = tmp_path / "fills"
    held = 10

    def write_position():
        path.write_text(json.dumps({"instrument_id": "m2701", "position": held + error}) + "\n")

    async def positions(account_id):
        nonlocal held
        read_before_the_fill = held
        held = min(held + 1, 15)
        write_position()
        lots = read_before_the_fill if error < 0 else held
        return [SimpleNamespace(instrument_id="DCE.m2701", volume_long=lots, volume_short=0)]

    write_position()
    user, running = SimpleNamespace(positions=positions), SimpleNamespace(status=None)
    wrong = await _wait_for_positions(user, "ACC_1", path, running)
    assert wrong == ({"m2701": (15, 15 + error)} if error else {})


async def test_the_output_has_a_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: object) -> None:
    monkeypatch.setattr(process, "OUTPUT_BYTES_MAX", 50)
    (output := tmp_path / "output").write_text("x" * 51)
    with trio.move_on_after(5):
        await process.limit_output(output)
    assert output.read_text() == "[emptied at 50 bytes]\n"


def test_the_same_program_without_a_fault_meets_all_six_and_passes(tmp_path: Path) -> None:
    verdict = verdict_on(tmp_path, "client", "--no-ctp", "--", *PLANTED, "none", status=0)
    assert (verdict.faults, verdict.findings, len(verdict.recovery_s)) == (6, [], 6)
    assert {one.name: one.value for one in verdict.checks}["fills"] == 0


def is_running(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except OSError:
        return False


@pytest.mark.parametrize("is_interrupted", [True, False])
@pytest.mark.parametrize("script", [(), ("sh", "-c", '"$@"; exit $?', "script")], ids=["directly", "from a script"])
async def test_a_program_under_timeout_ends_with_the_run(script: tuple, is_interrupted: bool, tmp_path: Path) -> None:
    """`timeout` makes itself the leader of a process group."""
    output = tmp_path / "output"
    with process.started(
        [*script, "timeout", "900", "sh", "-c", "echo $$; exec sleep 900"], os.environ, output
    ) as child:
        while not output.read_text():  # noqa: ASYNC110
            await trio.sleep(0.01)
        pid = int(output.read_text())  # the script may add "Killed" later
        if is_interrupted:
            await child.interrupt()
            await child.wait()
            assert child.status in (-signal.SIGINT, 128 + signal.SIGINT)
    while is_running(pid):  # noqa: ASYNC110
        await trio.sleep(0.01)
    assert child.status is not None


@pytest.mark.parametrize(
    "number", [signal.SIGINT, *(pytest.param(one, marks=pytest.mark.slow) for one in (signal.SIGTERM, signal.SIGKILL))]
)
def test_an_interrupted_run_leaves_no_process(number: signal.Signals, tmp_path: Path) -> None:
    stubborn = "trap '' INT TERM; sleep 900 & echo $$ $! > pids.new; mv pids.new pids; wait"
    command = [sys.executable, "-m", "node", "chaos", "run", "--no-ctp", "--", "sh", "-c", stubborn]
    environ = os.environ | {"PYTHONPATH": str(EXAMPLES.parent)}
    with subprocess.Popen(
        command, cwd=tmp_path, env=environ, preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)
    ) as run:
        while not (tmp_path / "pids").exists():
            assert run.poll() is None
            time.sleep(0.05)
        children = subprocess.check_output(["pgrep", "-P", str(run.pid)], text=True).split()
        pids = {*map(int, (*children, *(tmp_path / "pids").read_text().split()))}
        assert len(pids) >= 6  # three nodes, the guard, the program and its child
        run.send_signal(number)
        assert run.wait() == (-number if number == signal.SIGKILL else 2)
    while any(map(is_running, pids)):
        time.sleep(0.05)


@pytest.mark.slow
class TestTheManualsCiCommandPassesACorrectProgram:
    def check(self, folder: Path, *command: object) -> None:
        manual = (EXAMPLES.parent / "docs/chaos-program.md").read_text("utf-8")
        options = re.search(r"qaexchange chaos run client --report results (.*) -- \./bot", manual)[1].split()
        verdict = verdict_on(folder, "client", *options, "--", *command, status=0)
        assert verdict.findings == []
        if PROGRAMS / "quoter.py" not in command:  # which has no fills
            assert {one.name: one.value for one in verdict.checks}["fills"] == 0

    def test_rest(self, tmp_path: Path) -> None:
        self.check(tmp_path, sys.executable, PROGRAMS / "quoter.py", "correct")

    def test_socket(self, tmp_path: Path) -> None:
        self.check(tmp_path, *PLANTED, "none", "distinct")

    def test_quickfix(self, initiator: Path, tmp_path: Path) -> None:  # noqa: F811
        self.check(tmp_path, sys.executable, PROGRAMS / "quickfix_trader.py", initiator, DICTIONARY)

    def test_vnpy_ctp(self, tmp_path: Path) -> None:
        install(tmp_path / "packages", "--only-binary", ":all:", *PACKAGES)
        install_vnpy_ctp(tmp_path / "packages")
        python = ("env", f"HOME={tmp_path}", f"PYTHONPATH={tmp_path / 'packages'}:{EXAMPLES.parent}", sys.executable)
        self.check(tmp_path, *python, PROGRAMS / "vnpy_ctp_trader.py")


@pytest.mark.slow
class TestNoFalseFinding:
    def check(self, folder: Path, *command: object, faults: int) -> ProgramVerdict:
        verdict = verdict_on(folder, "client", "--", *command, status=0)
        assert verdict.findings == [] and verdict.faults >= faults, verdict
        return verdict

    def test_market_maker(self, tmp_path: Path) -> None:
        self.check(tmp_path, sys.executable, EXAMPLES / "market_maker.py", faults=7)

    def test_moving_average(self, tmp_path: Path) -> None:
        strategy = (sys.executable, "-m", "node", "run", EXAMPLES / "moving_average.py", "--trade", "m")
        often = ("--set", "fast=1", "--set", "slow=2")  # it must trade again after the fault
        (tmp_path / "one.toml").write_text('[[faults]]\nfault = "drop-reply"\n')
        verdict = verdict_on(tmp_path, tmp_path / "one.toml", "--wait", 600, "--", *strategy, *often, status=0)
        assert (verdict.findings, verdict.faults) == ([], 1)

    def test_the_fix_example_is_told_only_what_its_docstring_admits(self, tmp_path: Path) -> None:
        (tmp_path / "one.toml").write_text('[[faults]]\nfault = "delay-reply"\nseconds = 3\n')
        command = ("--", sys.executable, EXAMPLES / "fix_order.py")
        assert verdict_on(tmp_path / "late", tmp_path / "one.toml", *command, status=0).findings == []
        (tmp_path / "one.toml").write_text('[[faults]]\nfault = "drop-reply"\n')
        broken = verdict_on(tmp_path / "lost", tmp_path / "one.toml", *command, status=1)
        assert {one.check for one in broken.findings} == {"stopped", "live-orders"}

    def test_tqsdk_strategy(self, tqsdk_python: Path, tmp_path: Path) -> None:  # noqa: F811
        (tmp_path / "sitecustomize.py").write_text(VENDOR_GUARD + NO_MAINTENANCE)
        (tmp_path / "two.toml").write_text('[[faults]]\nfault = "drop-reply"\n[[faults]]\nfault = "kill"\n')
        python = ("env", f"HOME={tmp_path}", f"PYTHONPATH={tmp_path}:{tqsdk_python / PYTHON_VERSIONS[-1]}")
        command = (*python, tqsdk_python / "venv/bin/python", EXAMPLES / "tqsdk_strategy.py", "trader")
        verdict = verdict_on(tmp_path, tmp_path / "two.toml", "--wait", 300, "--", *command, status=0)
        assert (verdict.findings, verdict.faults) == ([], 2)

    def test_vnpy_order(self, tmp_path: Path) -> None:
        install(tmp_path / "packages", "--only-binary", ":all:", *PACKAGES)
        python = ("env", f"HOME={tmp_path}", f"PYTHONPATH={tmp_path / 'packages'}", sys.executable)
        self.check(tmp_path, *python, EXAMPLES / "vnpy_order.py", faults=1)
