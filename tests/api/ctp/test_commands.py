"""`qaexchange ctp run` around its program: accounts, signals and bad input."""

from __future__ import annotations

import re
import signal
import subprocess
from functools import partial
from pathlib import Path

import pytest
import trio

from node.cli import main
from tests.api.ctp.desk import Desk

CONFIG = str(Path(__file__).parents[3] / "cluster.toml")


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("--front ssl://127.0.0.1:1", "--front 'ssl://127.0.0.1:1': use tcp://HOST:PORT"),
        ("--front tcp://127.0.0.1:1,tcp://127.0.0.1:2", "use tcp://HOST:PORT"),
        ("--front tcp://127.0.0.1:1 " * 17, "at most 16"),
        ("--front tcp://127.0.0.1:1 --strict", "do not apply"),
    ],
)
def test_bad_options_start_nothing(words: str, message: str, capsys: pytest.CaptureFixture) -> None:
    assert main(["ctp", "run", *words.split(), "--", "no-such-program"]) in (1, 2)
    assert message in capsys.readouterr().err


@pytest.mark.integration
async def test_run_chooses_the_account_and_lets_the_program_end_itself(
    desk: Desk, qaexchange: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QAEXCHANGE_URL", desk.node.url)
    monkeypatch.setenv("QAEXCHANGE_TOKEN", desk.rest.token)
    await desk.rest.open_account("second")
    run = (qaexchange, "ctp", "run", "--config", CONFIG)
    for words, message in (
        (("true",), b"choose one of ACC_00000001 (ada's account), ACC_00000003 (second) with --account"),
        (("--account", "second", "no-such-program"), b"cannot run no-such-program"),
    ):
        done = await trio.run_process((*run, *words), capture_stderr=True, check=False)
        assert done.returncode == 1 and message in done.stderr

    script = "trap 'exit 9' TERM; echo ready; for n in $(seq 2000); do sleep 0.05; done"
    async with trio.open_nursery() as nursery:
        command = (*run, "--account", "second", "--", "sh", "-c", script)
        process = await nursery.start(partial(trio.run_process, command, stdout=subprocess.PIPE, check=False))
        assert await process.stdout.receive_some() == b"ready\n"
        process.send_signal(signal.SIGTERM)
        assert await process.wait() == 9


@pytest.mark.integration
async def test_serve_shows_the_nodes_each_programs_address(
    desk: Desk, qaexchange: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QAEXCHANGE_URL", desk.node.url)
    monkeypatch.setenv("QAEXCHANGE_TOKEN", desk.rest.token)
    async with trio.open_nursery() as nursery:
        command = (qaexchange, "ctp", "serve", "--config", CONFIG, "--port", "0")
        process = await nursery.start(partial(trio.run_process, command, stdout=subprocess.PIPE))
        desk.port = int(re.search(rb":(\d+);", await process.stdout.receive_some())[1])
        await desk.connect_from("127.1.2.3")
        (await desk.logged_in()).call("Release")
        assert (await desk.rest.sessions())[0].address == "127.1.2.3"
        nursery.cancel_scope.cancel()
