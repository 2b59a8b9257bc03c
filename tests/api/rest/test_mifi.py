"""K-line bars in the MIFI format."""

from __future__ import annotations

from pathlib import Path

from api.operations.responses.qifi import local_time
from tests.api.diff.market import Traders, newest_exchange
from tests.api.exchange import COPPER, client

# The fields of `Mifi` and `FutureMin` in the crate mifi-rs 0.3, as it serializes them.
DOCUMENT = {"topic", "frq", "market", "history", "portfolio", "format", "real", "zip"}
BAR = {"open", "close", "high", "low", "trade", "date", "datetime", "code", "type", "position", "amount", "tradetime"}


async def test_bars_are_offered_as_a_mifi_document(tmp_path: Path) -> None:
    async with newest_exchange(tmp_path) as cluster:
        node = await cluster.leader()
        traders = await Traders.on(node)
        for ticks in (0, 2, 1):
            await traders.trade(60, ticks=ticks, volume=2)
        async with client(node, next(iter(node.machine.users))) as http:
            path = f"/api/market/kline/{COPPER}"
            table = (await http.get(path)).json()["data"]
            mifi = (await http.get(path, params={"format": "mifi"})).json()["data"]
            empty = (await http.get(path, params={"format": "mifi", "end_ns": 1})).json()["data"]
    starts = [local_time(row[table["columns"].index("timestamp")])[:19] for row in table["data"]]
    assert (mifi.keys(), mifi["frq"], mifi["market"], list(mifi["history"])) == (DOCUMENT, 1, "SHFE", starts)
    last = mifi["history"][starts[-1]]
    assert (last, last.keys()) == (mifi["real"], BAR)
    assert [last[name] for name in ("code", "type", "close", "trade", "position")] == ["cu2701", "1min", 70_020, 2, 4]
    assert last["amount"] == 70_020 * 2 * 5
    assert (empty["history"], empty["real"].keys()) == ({}, BAR)
