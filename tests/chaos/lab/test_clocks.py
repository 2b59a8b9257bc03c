"""Clock faults change the wall clock without affecting sleeps or timeouts."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

import pytest
import trio

from chaos.lab import clocks
from chaos.lab.harness import Harness
from node.cli.console.cluster_table import notes
from node.host.status.cluster_status import StatusPoller
from qaexchange import TrioClient

pytestmark = pytest.mark.integration


PROGRAM = """
import ssl, sys, threading, time
from datetime import datetime
for _ in sys.stdin:
    before = time.monotonic()
    time.sleep(0.01)
    threading.Event().wait(0.01)
    waited = time.monotonic() - before
    print(time.time(), time.time_ns() / 1e9, datetime.now().timestamp(), waited, before, flush=True)
"""


@pytest.mark.skipif(bool(clocks.why_not()), reason=clocks.why_not())
def test_wall_clock_jumps_immediately_and_sleeps_are_unaffected(tmp_path: Path) -> None:
    offset = tmp_path / "clock"
    environ = os.environ | clocks.wrong_clock(clocks.build(tmp_path), offset)
    command = [sys.executable, "-c", PROGRAM]
    with subprocess.Popen(command, env=environ, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        for wrong_s in (0, 3_600, -3_600, 0):
            clocks.set_clock(offset, wrong_s)
            process.stdin.write("\n")
            process.stdin.flush()
            *walls, waited, monotonic = map(float, process.stdout.readline().split())
            assert all(abs(wall - time.time() - wrong_s) < 60 for wall in walls)
            assert 0.02 <= waited < 60
            assert abs(monotonic - time.monotonic()) < 60
        process.stdin.close()


@pytest.mark.timeout(600)  # each step waits for processes to start
@pytest.mark.skipif(bool(clocks.why_not()), reason=clocks.why_not())
async def test_leader_clock_jump_does_not_move_cluster_time_and_is_reported(tmp_path: Path) -> None:
    async with (
        Harness.open(tmp_path, needs={"clocks"}, instruments=[]) as harness,
        StatusPoller(harness.config, timeout_s=30) as eyes,
    ):
        await harness.ready()
        leader = await harness.leader()

        async def until_said(fits: Callable[[list[str]], bool]) -> None:
            with trio.fail_after(120):
                while not fits([line for view in (await eyes.look()).views for line in notes(view)]):  # noqa: ASYNC110
                    await trio.sleep(0.1)

        clocks.set_clock(harness.clock_path(leader), 6 * 3_600)
        async with TrioClient(harness.urls(), timeout_s=60) as client:
            await client.register("ada", "a good password")
            await client.login("ada", "a good password")
            opened = await client.open_account("main")
            assert abs((await client.account(opened.account_id)).created_at_ns / 1e9 - time.time()) < 3_600
        await until_said(lambda lines: len(lines) == 1 and lines[0].startswith(f"{leader}: its clock is 21,"))
        clocks.set_clock(harness.clock_path(leader), 0)
        await until_said(lambda lines: not lines)
