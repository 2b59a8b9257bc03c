"""Series that span trading days: main contracts, indexes and weeks. Live and stored data must be the same."""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import httpx
import pytest
import trio

from api.diff.market_data import charts, main_contracts
from node.cli.trading.tqsdk import VENDOR_GUARD
from node.exchange.commands import AdvanceClock, PlaceOrder, SetCalendar, SetSettlementPrices, SettleDay
from node.exchange.trading_day.calendar import day_number, moment
from node.exchange.types import Role
from node.history.archiver import Archiver
from tests.api.diff.client import Client
from tests.api.diff.market import SECOND, newest_exchange
from tests.api.diff.market_data.test_charts import DAY, chart
from tests.api.diff.packages import PYTHON_VERSIONS, python, run
from tests.api.exchange import COPPER, PASSWORD, Node
from tests.api.exchange import client as rest_client
from tests.node.exchange.driver import copper

MAIN, INDEX, FEB, MAR = "KQ.m@SHFE.cu", "KQ.i@SHFE.cu", "SHFE.cu2702", "SHFE.cu2703"
TICKS, WEEK = 0, 7 * DAY
DURATIONS = (TICKS, 5, 60, 120, DAY, WEEK)
MONDAY = 20261123


class Copper:
    """Two traders in three copper months, starting on a Monday morning."""

    def __init__(self, node: Node, accounts: list[str]) -> None:
        self.node, self.accounts = node, accounts

    @classmethod
    async def on(cls, node: Node) -> Copper:
        market = cls(node, [(await node.add_trader(name, cash=10**9))[1] for name in ("alice", "bob")])
        await market.end_day()
        while day_number(node.machine.trading_day) % 7 != day_number(MONDAY) % 7:
            await market.end_day()
        await node.apply(copper(FEB, expiry_day=node.machine.trading_day + 10_000), copper(MAR, expiry_day=0))
        return market

    async def trade(self, *trades: tuple[str, int, int]) -> None:
        """Make (instrument, lots, price) trades in one log entry, in a new bar of every intraday duration."""
        self.node.clock.offset_ns += 130 * SECOND
        await self.node.apply(
            *(
                PlaceOrder(account, name, side, 0, lots, 0, price // 10)
                for name, lots, price in trades
                for account, side in zip(self.accounts, (1, -1), strict=True)
            )
        )

    async def end_day(self) -> None:
        """Settle at the last prices, and go to 10:00 of the next trading day."""
        machine = self.node.machine
        day = machine.trading_day
        prices = [(name, one.last_ticks) for name, one in machine.instruments.items() if one.open_interest]
        await self.node.apply(*([SetSettlementPrices(day, prices)] if prices else []), SettleDay(day))
        self.node.clock.offset_ns += moment(day_number(machine.trading_day), 36_000) - machine.time_ns
        await self.node.apply(AdvanceClock())


@pytest.fixture
async def market(node: Node, monkeypatch: pytest.MonkeyPatch) -> Copper:
    monkeypatch.setattr(main_contracts, "POLL_S", 0.01)
    return await Copper.on(node)


@asynccontextmanager
async def watching(node: Node, name: str, durations: tuple[int, ...] = DURATIONS) -> AsyncIterator[Client]:
    async with Client.trader(node, "alice") as client:
        for seconds in durations:
            await chart(client, f"c{seconds}", ins_list=name, duration=seconds * SECOND)
        yield client


def series(client: Client, name: str, seconds: int) -> list[dict[str, Any]]:
    found = client.at("klines", name, str(seconds * SECOND)) if seconds else client.at("ticks", name)
    return [found["data"][str(number)] for number in range(found["last_id"] + 1)]


def column(client: Client, name: str, seconds: int, *fields: str) -> list[Any]:
    rows = [tuple(item[field] for field in fields) for item in series(client, name, seconds)]
    return rows if len(fields) > 1 else [value for (value,) in rows]


async def arrived(client: Client, name: str, price: int) -> None:
    def closes() -> set[int]:
        return {column(client, name, seconds, "close" if seconds else "last_price")[-1] for seconds in DURATIONS}

    await client.until(lambda: closes() == {price})


async def check_history(node: Node, live: dict[int, list[Any]], name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Check that a new client gets the same series, also if it pages back or looks for a time."""
    async with watching(node, name) as late:
        assert {seconds: series(late, name, seconds) for seconds in DURATIONS} == live
    monkeypatch.setattr(charts, "LOADED_MIN", 1)
    async with Client.trader(node, "bob") as back:
        for seconds in (TICKS, 5, 60):
            wanted = live[seconds][1]
            fields = {"view_width": 1, "focus_datetime": wanted["datetime"], "focus_position": 0}
            shown = await chart(back, ins_list=name, duration=seconds * SECOND, **fields)
            found = back.at("klines", name, str(seconds * SECOND)) if seconds else back.at("ticks", name)
            assert (shown["left_id"], found["data"]["1"]) == (1, wanted)


@pytest.mark.integration
async def test_a_main_contract_is_spliced_across_rolls(market: Copper, monkeypatch: pytest.MonkeyPatch) -> None:
    async with watching(market.node, MAIN) as client:
        await market.trade((COPPER, 1, 70_000))
        await market.trade((COPPER, 1, 70_100))
        await market.trade((FEB, 5, 70_500))
        await arrived(client, MAIN, 70_100)
        await market.end_day()
        await market.trade((COPPER, 1, 70_200))
        await market.trade((FEB, 1, 70_600))
        await market.trade((MAR, 9, 71_000))
        await arrived(client, MAIN, 70_600)
        await market.end_day()
        await market.trade((FEB, 1, 70_700), (MAR, 2, 71_100))
        await arrived(client, MAIN, 71_100)
        live = {seconds: series(client, MAIN, seconds) for seconds in DURATIONS}
        prices = [70_000, 70_100, 70_600, 71_100]
        assert column(client, MAIN, TICKS, "last_price") == prices
        assert [column(client, MAIN, seconds, "close") for seconds in (5, 60, 120)] == [prices] * 3
        assert column(client, MAIN, DAY, "close", "volume") == [(70_100, 2), (70_600, 1), (71_100, 2)]
        assert column(client, MAIN, WEEK, "open", "close", "volume") == [(70_000, 71_100, 5)]
    await check_history(market.node, live, MAIN, monkeypatch)


@pytest.mark.integration
async def test_an_index_is_weighted_by_the_previous_open_interest(
    market: Copper, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = market.node
    await node.apply(copper("SHFE.cu2612", expiry_day=node.machine.trading_day))
    async with watching(node, INDEX) as client:
        await client.send("subscribe_quote", ins_list=INDEX)
        await market.trade((COPPER, 3, 70_100))  # no weights yet: the index is the main contract
        await market.trade((FEB, 1, 70_500), ("SHFE.cu2612", 2, 69_000))  # the second expires, so it gets no weight
        await arrived(client, INDEX, 70_100)
        await market.end_day()
        await market.trade((COPPER, 1, 70_200))  # (3 * 70,200 + 70,500) / 4 = 70,275
        await arrived(client, INDEX, 70_280)
        await market.trade((MAR, 5, 71_000))  # no weight
        await market.trade((FEB, 1, 70_000), (COPPER, 2, 69_800))
        await arrived(client, INDEX, 69_850)
        await market.end_day()
        await market.trade((MAR, 1, 71_300))  # (6 * 69,800 + 2 * 70,000 + 5 * 71,300) / 13 = 70,408
        await arrived(client, INDEX, 70_410)
        quote = client.at("quotes", INDEX)
        await client.until(lambda: quote["last_price"] == 70_410)
        assert (quote["pre_settlement"], quote["volume"], quote["open_interest"]) == (70_290, 1, 14)
        assert (quote["ins_class"], quote["bid_price1"]) == ("INDEX", "-")
        live = {seconds: series(client, INDEX, seconds) for seconds in DURATIONS}
        points = [(70_100, 3, 3), (70_280, 1, 5), (70_280, 5, 10), (69_850, 3, 13), (70_410, 1, 14)]
        assert column(client, INDEX, 60, "close", "volume", "close_oi") == points
        assert column(client, INDEX, TICKS, "volume") == [3, 1, 6, 9, 1]
        assert column(client, INDEX, DAY, "high", "low", "volume")[1] == (70_280, 69_850, 9)
        assert column(client, INDEX, WEEK, "high", "low", "volume") == [(70_410, 69_850, 13)]
    await check_history(node, live, INDEX, monkeypatch)


@pytest.mark.integration
async def test_a_week_starts_on_monday(market: Copper) -> None:
    monday = moment(day_number(market.node.machine.trading_day), 0)
    wanted = [(monday, 70_400, 69_800, 5), (monday + WEEK * SECOND, 70_200, 70_200, 1)]
    async with watching(market.node, COPPER, (WEEK,)) as client:
        for price in (70_000, 70_000, 70_400, 69_800, 70_100, 70_200):
            await market.trade((COPPER, 1, price))
            await market.end_day()
        await client.until(lambda: column(client, COPPER, WEEK, "datetime", "high", "low", "volume") == wanted)
    async with watching(market.node, COPPER, (WEEK,)) as late:
        assert column(late, COPPER, WEEK, "datetime", "high", "low", "volume") == wanted


@pytest.mark.slow
async def test_every_node_has_the_same_series_after_a_failover(tmp_path: Path) -> None:
    async def both(node: Node) -> list[Any]:
        async with watching(node, MAIN, (60,)) as main, watching(node, INDEX, (60,)) as index:
            return [series(main, MAIN, 60), series(index, INDEX, 60)]

    async with newest_exchange(tmp_path, 3) as cluster:
        market = await Copper.on(await cluster.leader())
        await market.trade((COPPER, 1, 70_000), (FEB, 3, 70_400))
        await market.end_day()
        await market.trade((FEB, 1, 70_800))
        before = await both(market.node)
        assert [[bar["close"] for bar in bars] for bars in before] == [[70_000, 70_800], [70_000, 70_600]]
        await cluster.stop(market.node.name)
        leader = await cluster.leader()
        leader.clock.offset_ns = market.node.clock.offset_ns
        assert await both(leader) == before


@pytest.mark.slow
async def test_charts_load_after_eight_years_of_monthly_rolls(market: Copper) -> None:
    for number in range(96):
        name = f"SHFE.cu{3000 + number}"
        await market.node.apply(copper(name, expiry_day=0))
        await market.trade((name, number + 1, 70_000))
        await market.end_day()
    await market.trade((name, 1, 70_100))
    assert len(market.node.machine.venues["SHFE"].rolls["cu"]) == 97
    for continuous in (MAIN, INDEX):
        async with watching(market.node, continuous, (5, DAY)) as client:
            assert column(client, continuous, 5, "volume")[-1] == 1


@pytest.mark.slow
async def test_tqsdk_follows_a_roll(market: Copper, tqsdk_python: Path, tmp_path: Path) -> None:
    async def roll() -> None:
        while not await trio.Path(tmp_path / "home/ready").exists():  # noqa: ASYNC110 (another process)
            await trio.sleep(0.05)
        await market.end_day()
        await market.trade((FEB, 1, 70_800))

    await market.trade((COPPER, 1, 70_100))
    await market.trade((COPPER, 1, 70_000), (FEB, 6, 70_400))
    command = python(tqsdk_python, PYTHON_VERSIONS[-1], "roll.py", "alice", PASSWORD, "70800")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(roll)
        reported = await run(*command, market.node.url, tmp_path / "home")
    assert reported == [FEB, [70_100, 70_000, 70_800], [70_100, 70_000, 70_800], [70_100, 70_000, 70_600]]


@pytest.mark.slow
@pytest.mark.parametrize("version", PYTHON_VERSIONS)
async def test_tqsdk_backtests_across_a_roll(market: Copper, tqsdk_python: Path, tmp_path: Path, version: str) -> None:
    days = []
    for price in (70_000, 70_100, 70_200):
        days.append(str(market.node.machine.trading_day))
        await market.trade((COPPER, 1, price), (FEB, 3, price + 400))
        await market.trade((COPPER, 1, price), (FEB, 3, price + 400))
        await market.end_day()
    command = python(tqsdk_python, version, "backtest.py", "alice", PASSWORD, days[0], days[-1])
    reported = await run(*command, market.node.url, tmp_path / "home")
    assert reported["mains"] == [COPPER, FEB]
    assert reported["closes"] == {MAIN: [70_000, 70_500, 70_600], INDEX: [70_000, 70_400, 70_500]}
    assert (reported["position"], reported["trading_days"]) == (2, 3)


def test_the_sample_strategy_blocks_the_vendor() -> None:
    """The audit event is raised by hand, so that nothing is looked up even if the guard fails."""
    hosts = ("127.0.0.1", "symbol-ranking-system-fc-api.shinnytech.com")
    lookups = "".join(f"sys.audit('socket.getaddrinfo', {host!r}, 443, 0, 0, 0)\n" for host in hosts)
    done = subprocess.run([sys.executable, "-c", VENDOR_GUARD + lookups], capture_output=True, text=True, check=False)
    assert done.stderr.endswith(f"OSError: {hosts[1]} is blocked\n")
    assert VENDOR_GUARD in (Path(__file__).parents[4] / "docs/tqsdk.md").read_text("utf-8")


async def test_the_files_for_backtests(market: Copper) -> None:
    node = market.node
    await market.trade((FEB, 1, 70_000))
    await market.end_day()
    year = time.gmtime(node.clock.wall_ns() // SECOND).tm_year
    hours = [(32_400, 54_000, 5)]
    await node.apply(
        SetCalendar("A", "SHFE", hours, [], [20200101, 20200102]), SetCalendar("B", "DCE", hours, [], [20200101])
    )
    async with httpx.AsyncClient(base_url=node.url, trust_env=False, timeout=60) as http:
        table = (await http.get("/t/md/main_contracts.json")).json()
        holidays = (await http.get("/t/md/holidays.json")).json()
    assert table["SHFE.cu"] == [["20000103", COPPER], [str(node.machine.trading_day), FEB]]
    assert holidays == sorted(holidays) and holidays[-1] > str(year + 1)
    assert {"2020-01-01", "2020-01-02", "2026-10-01"} & set(holidays) == {"2020-01-01", "2026-10-01"}


@pytest.mark.integration
async def test_an_index_leaves_out_a_busted_trade(market: Copper, monkeypatch: pytest.MonkeyPatch) -> None:
    node = market.node
    admin, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)

    async def bust_last_trade(name: str = COPPER) -> None:
        trade_id = node.machine.instruments[name].venue.trade_count
        async with rest_client(node, admin) as http:
            body = {"instrument_id": name, "trade_id": trade_id, "reason": "fat finger"}
            assert (await http.post("/admin/corrections/bust", json=body)).is_success

    await market.trade((COPPER, 1, 70_000), (FEB, 1, 71_000))
    await market.end_day()
    busted_day = node.machine.trading_day
    async with watching(node, INDEX) as client:
        await market.trade((COPPER, 5, 76_000))
        await arrived(client, INDEX, 73_500)
        await bust_last_trade()
        await market.trade((FEB, 1, 71_200))
        await arrived(client, INDEX, 70_600)
        await market.trade((COPPER, 2, 70_400))
        await market.trade((COPPER, 5, 64_000))
        await arrived(client, INDEX, 67_600)
        await bust_last_trade()
        await arrived(client, INDEX, 70_800)
        await market.trade((FEB, 1, 71_400))
        await arrived(client, INDEX, 70_900)
        live = {seconds: series(client, INDEX, seconds) for seconds in DURATIONS}
        prices = [70_500, 70_600, 70_800, 70_800, 70_900]
        assert column(client, INDEX, TICKS, "last_price")[1:] == prices
        assert column(client, INDEX, TICKS, "volume")[1:] == [0, 1, 3, 3, 4]
        for seconds in (5, 60, 120):
            assert column(client, INDEX, seconds, "close")[1:] == prices
            assert column(client, INDEX, seconds, "volume")[1:] == [0, 1, 2, 0, 1]
        assert column(client, INDEX, DAY, "open", "high", "low", "volume")[1] == (70_600, 70_900, 70_600, 4)
        assert column(client, INDEX, WEEK, "high", "low", "volume") == [(70_900, 70_000, 5)]
    await market.end_day()
    async with watching(node, INDEX) as late:
        assert {seconds: series(late, INDEX, seconds) for seconds in DURATIONS} == live
    await node.apply(copper("SHFE.al2701", product="al", expiry_day=0))  # a table's newest day is never archived
    await market.trade(("SHFE.al2701", 1, 70_000))
    await bust_last_trade("SHFE.al2701")
    await market.end_day()
    pool = node.context.history.queries
    await pool._history.reached(node.machine.index)
    await Archiver(pool._history, pool, keep_days=1, archive_days=0).once()
    assert all(pool._history.archive.manifest[table][busted_day] for table in ("trades", "market_corrections"))
    await check_history(node, live, INDEX, monkeypatch)
