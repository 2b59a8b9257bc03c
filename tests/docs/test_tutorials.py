"""The tutorials' commands and programs run on a real `qaexchange up`, and print what the tutorials show.

The test is the reader: it runs step 1 in one terminal and the other steps in a second, and then presses Ctrl-C.
It uses free ports and relaxed timeouts, and skips the generated history to save time.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import time
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import pytest
import tomlkit

from node.ops.local.ports import free_ports
from qaexchange import ClientError, SyncClient
from tests.install import ctp_clients, pythons
from tests.markdown_steps import Step, as_script, check_output, says, shell, steps_in
from tests.raft_timings import RELAXED_TIMINGS

ROOT: Final = Path(__file__).parents[2]
TUTORIALS: Final = ROOT / "docs/tutorials"
PORTS: Final = ("8101", "8102", "8103", "7101", "7102", "7103")
NUMBER: Final = r"-?\d[\d,.]*"
CTP: Final = "first-ctp"
CHAOS: Final = "qaexchange chaos"  # the reader stops the exchange before this command

# Patterns for the parts of the output that vary from run to run. Everything else must match.
EVERYWHERE: Final = (
    r"─+",
    r"http://[\d.]+:\d+",
    r"DCE\.m\d+",
    r"\bO\d{10}\b",
    r"(?<![\d,])[23],?\d{3}(\.\d+)?\b",  # a price, or the margin for one lot
)
VARYING: Final = {
    "first-program": (
        r"^ +\d+ +\d+(?= +\d,)|(?<=,\d{3}) +\d+ +\d+$",  # the orders and lots in the book
        rf"(?<=Balance: ){NUMBER}",
        rf"(?<=1\.5  ){NUMBER}$",  # profit
    ),
    "first-failover": (
        r"\bn[123]\b",
        r"(?:(?<=leader)|(?<=follower)) +\d.*",  # the rest of a node's row
        r"(?<=term )\d+",
        rf"{NUMBER}(?= +\d,\d{{3}}\S* +\d,\d{{3}}$)",  # floating profit
        r"[\d.]+(?= s\b| commands)",
        r"chaos-[\dT-]+",
    ),
    "first-class": (
        r"(?<=port )\d+",
        r"\w{4}-\w{4}-\w{4}",  # a password
        rf"(?<=Ada Lovelace  –)( +{NUMBER}){{6}}(?= +1 +–$)",  # her score, equity, profits, return and drawdown
        r"(?<=Ada Lovelace,2027001)(,[-\d.]+){5}(?=,1,1\s*$)",
    ),
    "first-ctp": (r"(?<=127\.0\.0\.1:)\d+", r"\bm\d{4}\b"),
}
NAMES: Final = (*VARYING, "first-backtest")  # that one needs no exchange, and is deterministic


def mask(name: str, text: str) -> str:
    """Replace the varying parts of a tutorial's output with `#`."""
    return re.sub("|".join((*VARYING.get(name, ()), *EVERYWHERE)), " # ", text, flags=re.MULTILINE)


class Reader:
    """A folder that stands for a fresh clone after the README's install, with the nodes on free ports."""

    def __init__(self, folder: Path, qaexchange: Path) -> None:
        self.folder = folder
        self.ports = dict(zip(PORTS, map(str, free_ports(len(PORTS))), strict=True))
        self.environ = {**os.environ, "XDG_STATE_HOME": str(folder / "state")}
        self.password = ""
        config = tomlkit.parse(self.read(ROOT / "cluster.toml"))
        config["raft"].update(RELAXED_TIMINGS)
        config["demo"].update(history_days=0, seed=7)
        config["history"]["query_seconds"] = 200  # queries run at low priority
        (folder / "cluster.toml").write_text(tomlkit.dumps(config), "utf-8")
        programs = folder / ".venv/bin"
        programs.mkdir(parents=True)
        (programs / "activate").write_text(f"PATH={qaexchange.parent}:{Path(sys.executable).parent}:$PATH\n")
        for name, program in (("qaexchange", qaexchange), ("python", sys.executable)):
            (programs / name).write_text(f'#!/bin/sh\nexec {program} "$@"\n')
            (programs / name).chmod(0o755)

    def read(self, path: Path) -> str:
        return re.sub(
            "|".join(f"(?<=:){port}" for port in PORTS), lambda port: self.ports[port[0]], path.read_text("utf-8")
        )

    def follow(self, name: str, guide: Path | None = None) -> list[str]:
        """Follow one tutorial and a guide that continues it. Return the output of each step beside the exchange."""
        start, *plan = steps_in(self.read(TUTORIALS / f"{name}.md"))
        script, screen = self.folder / f"{name}-up.sh", self.folder / f"{name}-up.txt"
        script.write_text(f"exec > {screen} 2>&1\nexec {start.commands}")
        screen.touch()
        with shell(script, self.environ) as up:
            self.wait_for_quotes(up, screen)
            printed = screen.read_text("utf-8")
            assert all(says(mask(name, printed), mask(name, line)) for line in start.shown), printed
            self.password = self.password or re.findall(r"password: (\S+)", printed)[0]
            if guide is not None:
                plan += steps_in(
                    self.read(guide).replace("tcp://127.0.0.1:8401", re.findall(r"tcp://[\d.]+:\d+", printed)[0])
                )
            told = self.run(name, "trading", [step for step in plan if CHAOS not in step.commands])
            up.send_signal(signal.SIGINT)
            assert up.wait() == 0
        assert "still running" not in screen.read_text("utf-8"), "the next tutorial could not start its nodes"
        if later := [step for step in plan if CHAOS in step.commands]:
            self.run(name, "chaos", [Step("source .venv/bin/activate\n"), *later])
        return told

    def wait_for_quotes(self, up: subprocess.Popen[bytes], screen: Path) -> None:
        with SyncClient([f"http://127.0.0.1:{self.ports[port]}" for port in PORTS[:3]]) as client:
            while True:
                assert up.poll() is None, screen.read_text("utf-8")
                with suppress(ClientError):
                    if "simulated" in screen.read_text("utf-8") and (book := client.orderbook("m")).bids and book.asks:
                        return
                time.sleep(0.1)

    def run(self, name: str, part: str, plan: list[Step]) -> list[str]:
        """Run steps in one shell, and check their output. A prompt gets the administrator's password."""
        script, output = self.folder / f"{name}-{part}.sh", self.folder / f"{name}-{part}"
        script.write_text(f"exec <<< {self.password}\n{as_script(plan)}", "utf-8")
        output.mkdir()
        with shell(script, self.environ | {"OUTPUT": str(output)}) as bash:
            bash.wait()
        check_output(plan, output, bash.returncode, partial(mask, name))
        return [(output / str(number)).read_text("utf-8") for number in range(len(plan))]


@pytest.mark.integration
@pytest.mark.timeout(600)
def test_a_reader_completes_the_tutorials_one_after_another(tmp_path: Path, qaexchange: Path) -> None:
    reader = Reader(tmp_path, qaexchange)
    told = {name: "".join(reader.follow(name)) for name in VARYING if name != CTP}
    first, repeated = re.findall(r"\bO\d{10}\b", told["first-failover"])
    assert first == repeated
    assert len(list(tmp_path.glob("chaos-*/report.html"))) == 3
    ctp_clients.install(tmp_path / "probe", "--only-binary", ":all:", "openctp-ctp==6.7.11.0")  # skips without it
    reader.environ["PATH"] = f"{pythons.find(pythons.FOR_OPENCTP).parent}:{reader.environ['PATH']}"
    reader.follow(CTP, ROOT / "docs/ctp.md")


@pytest.mark.slow
def test_a_reader_completes_the_backtest_tutorial(tmp_path: Path, qaexchange: Path) -> None:
    reader, plan = Reader(tmp_path, qaexchange), steps_in((TUTORIALS / "first-backtest.md").read_text("utf-8"))
    (tmp_path / "steps.sh").write_text(as_script(plan), "utf-8")
    (tmp_path / "told").mkdir()
    environ = reader.environ | {"OUTPUT": str(tmp_path / "told"), "XDG_CACHE_HOME": str(tmp_path / "cache")}
    with shell(tmp_path / "steps.sh", environ) as bash:
        bash.wait()
    check_output(plan, tmp_path / "told", bash.returncode)


def test_the_backtest_tutorial_has_the_example_of_at_most_20_lines() -> None:
    lines = (ROOT / "examples/moving_average.py").read_text("utf-8").splitlines(keepends=True)
    assert len(lines) <= 20
    assert "".join(lines[2:]) in (TUTORIALS / "first-backtest.md").read_text("utf-8")


def test_every_tutorial_is_tested_and_translated() -> None:
    assert {page.name for page in TUTORIALS.glob("*.md")} == {
        f"{name}{ending}" for name in NAMES for ending in (".md", ".zh.md")
    }


@pytest.mark.parametrize("name", NAMES)
def test_the_translation_has_the_same_code_blocks_and_steps(name: str) -> None:
    english, chinese = ((TUTORIALS / f"{name}{ending}").read_text("utf-8") for ending in (".md", ".zh.md"))
    for what in (r"^```.*?^```$", r"^## \d+\."):
        found = [re.findall(what, text, re.DOTALL | re.MULTILINE) for text in (english, chinese)]
        assert found[0] == found[1] != []


@pytest.mark.parametrize(
    ("name", "right", "wrong"),
    [
        ("first-program", "Bought 1 lot", "Bought 0 lot"),
        ("first-failover", "m2701                1", "m2701                2"),
        ("first-failover", "2 reachable", "1 reachable"),
        ("first-class", "   1  2027001", "   –  2027001"),
    ],
)
def test_the_patterns_do_not_hide_a_wrong_result(name: str, right: str, wrong: str) -> None:
    (line,) = [line for line in (TUTORIALS / f"{name}.md").read_text("utf-8").splitlines() if right in line]
    assert not says(mask(name, line.replace(right, wrong)), mask(name, line))
