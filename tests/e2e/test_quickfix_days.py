"""Unmodified QuickFIX, on the settings of `qaexchange fix`, gets every fill once over many days.

The nodes and the engine share a wall clock that the test sets and moves forward. A temporary cluster's instruments
never expire, so neither today's date nor the time of day matters.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import time
from functools import partial
from pathlib import Path

import pytest
import trio

from chaos.lab import clocks
from node.cli.trading.fix import settings
from node.ops.local.cluster import Launch, LocalCluster, loopback_nodes
from qaexchange import TrioClient
from tests.api.client.real import PASSWORD, order, trader, until
from tests.e2e.test_quickfix import DICTIONARY, QuickFix, program  # noqa: F401 (a fixture)
from tests.raft_timings import RELAXED_TIMINGS

pytestmark = pytest.mark.integration

HOUR_S, DAY_S = 3_600, 86_400
# 20:00 in Shanghai. It must be in the future, because the nodes' certificates are valid from today.
FIRST_START_S = (int(time.time()) // DAY_S + 2) * DAY_S + 12 * HOUR_S
PRICE = 70_000
TEN_DAYS = ("", "kill", "revoke", "outage", "", "holiday", "kill", "outage", "revoke", "kill")


@pytest.mark.parametrize(
    "days",
    [
        pytest.param(("revoke",), id="short"),
        pytest.param(TEN_DAYS, id="ten", marks=[pytest.mark.slow, pytest.mark.timeout(900)]),
    ],
)
async def test_every_fill_arrives_once(tmp_path: Path, program: Path, days: tuple[str, ...]) -> None:  # noqa: F811
    offset = tmp_path / "clock"
    shifted = clocks.wrong_clock(clocks.build(tmp_path), offset)
    cluster = LocalCluster.temporary(tmp_path / "cluster", loopback_nodes(3, fix=True), raft=RELAXED_TIMINGS)
    names, urls = [node.name for node in cluster.config.nodes], [node.api_url for node in cluster.config.nodes]
    cluster.launches = dict.fromkeys(names, Launch(environ=shifted))
    (tmp_path / "fix.cfg").write_text(settings(cluster.config, "oms"))
    shutil.copy(DICTIONARY, tmp_path / "FIX44.xml")

    def set_time(time_s: int) -> float:
        shift_s = time_s - int(time.time())
        clocks.set_clock(offset, shift_s)
        return shift_s

    start_s = FIRST_START_S
    set_time(start_s - HOUR_S)
    async with cluster, TrioClient(urls, timeout_s=60) as alice, TrioClient(urls, timeout_s=60) as bob:
        await cluster.wait_until_ready()
        account, seller = await trader(alice), await trader(bob, "bob")
        key = await alice.create_key("fix", scopes=["read", "trade"])
        sold = 0

        async def sell() -> None:
            nonlocal sold
            await bob.submit(order(seller, "SELL", PRICE, 1))
            sold += 1

        def fills() -> list[str]:
            return [one[527] for one in client.received if one.get(150) == "F"]

        async def sell_and_wait() -> None:
            await sell()
            await until(lambda: len(fills()) >= sold)

        async with trio.open_nursery() as nursery:
            options = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "env": os.environ | shifted}
            command = [program, "fix.cfg", "FIX44.xml", key.key]
            process = await nursery.start(partial(trio.run_process, command, cwd=tmp_path, **options))
            client = QuickFix(process)
            nursery.start_soon(client.listen)
            await until(lambda: client.logons > 0)
            await client.order("gtc", PRICE, (59, 1), lots=500)
            await client.wait_for(11, "gtc")

            async def use_key(text: str) -> None:
                await process.stdin.send_all(f"password {text}\n".encode())

            async def be_refused() -> None:
                """Wait for several Logons. They get a Logout only if the engine has confirmed all its reports."""
                (log,) = (tmp_path / "fix-log").glob("*oms*event*")
                before = log.read_text().count("Initiated logon")
                await until(lambda: log.read_text().count("Initiated logon") > before + 3)

            async def log_in() -> None:  # tokens last a day
                await alice.login("alice", PASSWORD)
                await bob.login("bob", PASSWORD)

            for number, trouble in enumerate(days):
                if trouble == "holiday":  # the engine stays away for nine days, and a fill waits for it
                    await use_key("none")
                    set_time(start_s - 20 * HOUR_S)
                    await be_refused()
                    await sell()
                    start_s += 8 * DAY_S
                logons = client.logons
                shift_s = set_time(start_s - 8)  # the engine misses its heartbeats, and reconnects
                await log_in()
                await use_key(key.key)
                await until(lambda logons=logons: client.logons > logons and len(fills()) >= sold)
                if trouble == "outage":
                    await client.send("5")
                    await until(lambda: client.events["admin"][-1][35] == "5")
                    await cluster.stop()
                    await trio.sleep(max(0, start_s + 8 - time.time() - shift_s))
                    cluster.start()
                    await cluster.wait_until_ready()
                # The engine ends its day while fills arrive.
                while time.time() + shift_s < start_s + (6 if trouble == "revoke" and number > 5 else 2):
                    await sell()
                    await trio.sleep(0.25)
                await sell_and_wait()

                await client.order(f"night{number}", PRICE - 1_000)
                await client.wait_for(11, f"night{number}")
                if trouble == "revoke":
                    await alice.revoke_key(key.key_id)
                    await sell()
                    await be_refused()
                    key = await alice.create_key(f"fix{number}", scopes=["read", "trade"])
                if trouble in ("kill", "revoke"):
                    leader = (await cluster.wait_until_ready()).leader
                    await sell()
                    cluster.kill(leader.node)
                    await use_key(key.key)
                    await sell()
                    cluster.start(leader.node)
                await sell_and_wait()
                start_s += DAY_S
            await process.stdin.aclose()
        trades = [one.trade_id async for one in alice.iter_trades(account)]
    assert len(trades) == sold
    assert fills() == sorted(trades)
