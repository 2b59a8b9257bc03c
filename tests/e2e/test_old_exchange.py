"""An exchange whose tables hold most of a day serves charts, queries and busts within the shipped memory limit."""

from __future__ import annotations

import sys
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import httpx
import pytest
import trio

from api.diff.market_data import index
from api.diff.market_data.continuous import Continuous
from benchmarks.old_exchange.clients import Running, chart, running
from node.host.config import default as config_default
from node.host.config.loader import tables_of
from node.host.config.writer import to_toml
from node.ops.local.cluster import loopback_nodes


async def check_charts(node: Running, name: str) -> None:
    for series in (name, "KQ.m@SHFE.cu", "KQ.i@SHFE.cu"):
        for seconds in (0, 5, 60):
            rows = await chart(node, series, seconds)
            times = [rows[number]["datetime"] for number in sorted(rows)]
            assert len(times) == 200 and times == sorted(times), (series, seconds)
        assert await chart(node, series, 7 * 86_400)
    assert len(await chart(node, name, 3, 10_000)) == 10_000
    oldest = await chart(node, name, 0, left_kline_id=0)
    stored = await node.admin.sql(f"SELECT timestamp FROM books WHERE instrument_id = '{name}' ORDER BY 1 LIMIT 200")
    assert [[tick["datetime"]] for tick in oldest.values()] == stored.rows


async def check_index(node: Running, main: str) -> None:
    """The ticks of an index are the points that its SQL defines."""
    listed = await node.admin.sql("SELECT DISTINCT instrument_id FROM settlements WHERE instrument_id LIKE 'SHFE.cu%'")
    names = [name for (name,) in listed.rows]
    product = SimpleNamespace(contracts=names, listed=names, trading_day=20261202, rolls=[(0, main)])
    backend = mock.Mock(**{"ask.return_value.terms.tick_units": 100_000})
    points = index.points(backend, Continuous("KQ.i@SHFE.cu", product))
    columns = "timestamp, price, day_volume, open_interest"
    expected = await node.admin.sql(f"WITH {points} SELECT {columns} FROM points ORDER BY log_index LIMIT 8000")
    ticks = await chart(node, "KQ.i@SHFE.cu", 0, 8_000, left_kline_id=0)
    fields = ("datetime", "last_price", "volume", "open_interest")
    assert [[tick[name] for name in fields] for tick in ticks.values()] == expected.rows


async def failed_routes(node: Running, values: dict[str, object]) -> dict[str, str]:
    """Request each GET route whose required parameters are among `values`."""
    failed = {}
    served = 0
    headers = {"Authorization": f"Bearer {node.admin.token}"}
    async with httpx.AsyncClient(base_url=node.url, headers=headers, timeout=120, trust_env=False) as http:
        for path, methods in (await http.get("/openapi.json")).json()["paths"].items():
            required = [one for one in methods.get("get", {}).get("parameters", ()) if one.get("required")]
            if "get" not in methods or "backup" in path or any(one["name"] not in values for one in required):
                continue
            query = {one["name"]: values[one["name"]] for one in required if one["in"] == "query"}
            response = await http.get(path.format(**values), params=query)
            served += response.is_success
            if response.status_code >= 500 or "MiB" in response.text[:500] or "narrow" in response.text[:500]:
                failed[path] = response.text
    assert served >= 60
    return failed


@pytest.mark.slow
@pytest.mark.timeout(1_800)  # its queries run at low priority, beside the other tests
async def test_everything_that_reads_works_after_twelve_hours(tmp_path):
    config = tables_of(config_default.path())
    config["nodes"] = loopback_nodes(1)
    config["market"]["settle_at"] = ""
    config["history"]["query_seconds"] = 100
    (tmp_path / "cluster.toml").write_text(to_toml(config))
    command = [
        sys.executable,
        "-m",
        "benchmarks.old_exchange.build",
        tmp_path,
        "--days=0.5",
        "--until=2026-12-02 03:00",
    ]
    await trio.run_process(command, cwd=Path(__file__).parents[2])
    async with running(tmp_path) as node:
        newest = "SELECT instrument_id, trade_id FROM fills WHERE account_id = 'ACC_00000002' ORDER BY log_index DESC"
        name, trade_id = (await node.admin.sql(newest)).rows[0]
        await node.admin.bust_trade(name, trade_id, "a wrong price")
        copper = await node.admin.sql("SELECT MAX(instrument_id), COUNT(*) AS n FROM books WHERE instrument_id = 'cu'")
        assert copper.rows[0][1] > 50_000
        await check_charts(node, copper.rows[0][0])
        await check_index(node, copper.rows[0][0])
        values = {"instrument_id": name, "account_id": "ACC_00000002", "user_id": "U00000002", "trading_day": 20261201}
        assert await failed_routes(node, values) == {}
