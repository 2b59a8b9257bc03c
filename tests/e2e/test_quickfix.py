"""Unmodified QuickFIX, with dictionary validation, trades through a leader kill on the settings of `qaexchange fix`."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import time
from collections import Counter
from decimal import Decimal
from functools import partial
from pathlib import Path

import pytest
import trio

from benchmarks.quickfix import DICTIONARY, build_initiator, is_installed
from chaos.workload.fix_initiator import Field, Received, encode, now, take_messages
from node.cli.trading.fix import settings
from node.ops.local.cluster import LocalCluster, loopback_nodes
from qaexchange import TrioClient
from tests.api.client.real import CU, all_orders, order, trader, until
from tests.raft_timings import RELAXED_TIMINGS

pytestmark = pytest.mark.integration


ORDERS = 120


@pytest.fixture
def program(tmp_path: Path) -> Path:
    """The compiled initiator."""
    if not is_installed():
        if os.environ.get("QAEXCHANGE_QUICKFIX") == "required":
            pytest.fail("QuickFIX is missing")
        pytest.skip("needs g++, QuickFIX and its FIX44.xml; `.ci/quickfix` installs the last two")
    return build_initiator(tmp_path)


class QuickFix:
    """The running initiator and everything that it has reported."""

    def __init__(self, process: trio.Process) -> None:
        self._process = process
        self.logons = 0
        self.events: dict[str, list[Received]] = {"app": [], "admin": [], "sent": []}
        self.received = self.events["app"]

    async def listen(self) -> None:
        pending = b""
        async for data in self._process.stdout:  # type: ignore[union-attr]
            *lines, pending = (pending + data).split(b"\n")
            for line in lines:
                event, _, text = line.partition(b" ")
                if event == b"logon":
                    self.logons += 1
                else:
                    (message,) = take_messages(bytearray(text))
                    assert message[35] != "3", f"{event.decode()} a Reject: {message[0]!r}"
                    self.events[event.decode()].append(message)

    async def send(self, kind: str, *body: Field) -> None:
        await self._process.stdin.send_all(encode([(35, kind), *body]) + b"\n")  # type: ignore[union-attr]

    async def order(self, name: str, price: int, *more: Field, kind: str = "D", lots: int = 1) -> None:
        await self.send(kind, (11, name), (55, CU), (54, 1), (60, now()), (38, lots), (40, 2), (44, price), *more)

    async def wait_for(self, tag: int, value: str) -> Received:
        await until(lambda: any(one.get(tag) == value for one in self.received))
        return next(one for one in self.received if one.get(tag) == value)


async def test_quickfix_gets_every_report_once_through_a_leader_kill(tmp_path: Path, program: Path) -> None:
    async with LocalCluster.temporary(
        tmp_path / "cluster", loopback_nodes(3, fix=True), raft=RELAXED_TIMINGS
    ) as cluster:
        await cluster.wait_until_ready()
        urls = [node.api_url for node in cluster.config.nodes]
        async with TrioClient(urls, timeout_s=60) as alice, TrioClient(urls, timeout_s=60) as bob:
            account, seller = await trader(alice), await trader(bob, "bob")
            key = (await alice.create_key("fix", scopes=["read", "trade"])).key
            # Move only the daily restart of sequence numbers, which could fall into the test.
            earlier = time.strftime("%H:%M:%S", time.gmtime(time.time() - 3_600))
            (tmp_path / "fix.cfg").write_text(
                re.sub(r"Time=12:00:0\d", f"Time={earlier}", settings(cluster.config, "oms"))
            )
            shutil.copy(DICTIONARY, tmp_path / "FIX44.xml")
            async with trio.open_nursery() as nursery:
                command = [program, "fix.cfg", "FIX44.xml", key]
                pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
                process = await nursery.start(partial(trio.run_process, command, cwd=tmp_path, **pipes))
                client = QuickFix(process)
                nursery.start_soon(client.listen)
                await until(lambda: client.logons > 0)
                await use_every_message(client, partial(bob.submit, order(seller, "SELL", 70_000, 400)))

                leader = (await cluster.wait_until_ready()).leader
                assert leader is not None
                for number in range(ORDERS):
                    await client.order(f"o{number}", (70_000, 69_000, 69_001)[number % 3])
                    if number == ORDERS // 2:
                        await client.wait_for(11, "o3")
                        cluster.kill(leader.node)
                await bob.submit(order(seller, "SELL", 69_000, 10))  # while QuickFIX reconnects
                await client.send("AN", (710, "end"), (724, 0), (1, account), (581, 1), (715, 20270101), (60, now()))
                await client.wait_for(35, "AP")
                await process.stdin.aclose()

            orders = await all_orders(alice, account)
            trades = (await alice.trades(account, page_size=200)).items
            (position,) = await alice.positions(account)

    reports = [one for one in client.received if one[35] == "8" and one[150] != "I"]
    assert max(Counter(one[17] for one in reports).values()) == 1
    answered = sorted(one[11] for one in reports if one[150] in "08" and one[11].startswith("o"))
    assert answered == sorted(f"o{number}" for number in range(ORDERS))
    assert sorted(one[37] for one in reports if one[150] == "0") == sorted(one.order_id for one in orders)
    fills = sorted((one[527], one[37], int(one[32]), Decimal(one[31])) for one in reports if one[150] == "F")
    assert fills == sorted((one.trade_id, one.order_id, one.volume, one.price) for one in trades)
    assert f"703=TOT\x01704={position.volume_long}\x01705=0\x01" in client.received[-1][0]
    assert position.volume_long == sum(lots for _, _, lots, _ in fills) > ORDERS // 3
    assert client.logons >= 2
    assert "2" in {one[35] for one in client.events["sent"]}  # it asked for what it missed
    assert client.events["admin"][-1][35] == "5"


async def use_every_message(client: QuickFix, offer: partial) -> None:  # type: ignore[type-arg]
    """Make the exchange send each kind of message, so that QuickFIX validates it."""
    types: list[Field] = [(269, kind) for kind in "01245678BC"]
    await client.send("V", (262, "m"), (263, 1), (264, 5), (265, 1), (267, len(types)), *types, (146, 1), (55, CU))
    await client.wait_for(35, "W")
    await offer()
    await client.order("a", 69_000, (59, 6), (432, 20991231))
    await client.order("b", 70_000, (41, "a"), kind="G", lots=2)
    await client.order("c", 69_000, (386, 1), (336, "CURRENT"))
    await client.order("c", 69_010)
    await client.order("d", 69_000, (41, "c"), kind="F")
    await client.order("e", 69_000, (41, "c"), kind="F")
    await client.send("AF", (584, "empty"), (585, 7))
    await client.order("f", 69_000)
    await client.send("AF", (584, "one"), (585, 7))
    await client.send("H", (11, "never"), (790, "s"), (55, CU), (54, 1))
    await client.send("q", (11, "g"), (530, 7), (60, now()))
    await client.send("q", (11, "h"), (530, 3), (60, now()))
    await client.send("V", (262, "never"), (263, 2), (264, 0), (267, 1), (269, 0), (146, 1), (55, CU))
    await client.send("V", (262, "n"), (263, 0), (264, 0), (267, len(types)), *types, (146, 1), (55, CU))
    await client.send("x", (320, "l"), (559, 4))
    await client.send("g", (335, "t"), (263, 0))
    await client.send("e", (324, "s"), (55, CU), (263, 0))
    await client.wait_for(35, "f")
    assert {one[35] for one in client.received} == set("89rWXYyjf")
