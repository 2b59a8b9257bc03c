"""The gateway in vn.py's engines, against a real cluster. `test_vnpy.py` runs this file with vn.py installed."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from dataclasses import dataclass, field, fields
from datetime import datetime, timedelta
from decimal import Decimal
from operator import attrgetter
from pathlib import Path
from typing import Any

import pytest
import trio
import vnpy
from vnpy.event import Event, EventEngine
from vnpy.trader.constant import Direction, Exchange, Interval, Offset, OrderType, Status
from vnpy.trader.engine import MainEngine
from vnpy.trader.event import EVENT_LOG, EVENT_ORDER, EVENT_TICK
from vnpy.trader.object import HistoryRequest, OrderData, OrderRequest, SubscribeRequest
from vnpy.trader.utility import extract_vt_symbol

from node.cli.operations import up_play
from node.host.security.secrets import ADMIN_USERNAME
from node.ops.local.cluster import LocalCluster
from node.ops.local.ports import free_ports
from node.recordings.options import ReadOptions
from qaexchange import NewOrder, TrioClient
from qaexchange.vnpy import QaexchangeGateway, contracts
from qaexchange.vnpy.bars import bars as load_bars
from qaexchange.vnpy.quotes import PACE_S, Quotes
from qaexchange.vnpy.translation import CHINA
from tests.api.client.real import PASSWORD, Cluster, all_orders, order, trader, until
from tests.examples.programs import run_example
from tests.install.pythons import ROOT
from tests.node.prices.playback import ticks
from tests.raft_timings import RELAXED_TIMINGS

os.environ.pop("PYTHONPATH", None)  # nodes start faster without vn.py's packages
BUY, SELL = Direction.LONG, Direction.SHORT
COPPER, TEREPHTHALIC_ACID = "cu2701.SHFE", "TA701.CZCE"


@dataclass
class Desk:
    """A vn.py engine with one gateway per user."""

    engine: MainEngine
    said: list[tuple[str, str]] = field(default_factory=list)  # (gateway name, log line)
    states: dict[str, list[Status]] = field(default_factory=dict)  # by order

    def connect(self, name: str, **setting: str) -> None:
        if name not in self.engine.gateways:
            self.engine.add_gateway(QaexchangeGateway, name)
        self.engine.connect({"Username": name, "Password": PASSWORD, **setting}, name)

    def send(
        self,
        name: str,
        direction: Direction,
        price: float,
        lots: int = 1,
        kind: OrderType = OrderType.LIMIT,
        offset: Offset = Offset.OPEN,
        vt_symbol: str = COPPER,
    ) -> str:
        symbol, exchange = extract_vt_symbol(vt_symbol)
        request = OrderRequest(symbol, exchange, direction, kind, lots, price, offset, "a strategy")
        return self.engine.send_order(request, name)

    async def reaches(self, vt_orderid: str, status: Status) -> OrderData:
        await until(lambda: self.states.get(vt_orderid, [None])[-1] is status)
        return self.engine.get_order(vt_orderid)

    def cancel(self, vt_orderid: str) -> None:
        order = self.engine.get_order(vt_orderid)
        self.engine.cancel_order(order.create_cancel_request(), order.gateway_name)

    async def hears(self, name: str, text: str) -> None:
        await until(lambda: any(name == source and text in line for source, line in self.said))

    def lots(self, name: str) -> dict[Direction, tuple[float, float]]:
        """Return the total and pre-today lots by direction."""
        held = [each for each in self.engine.get_all_positions() if each.gateway_name == name]
        return {each.direction: (each.volume, each.yd_volume) for each in held if each.volume}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    nodes = LocalCluster.temporary(tmp_path_factory.mktemp("cluster"), raft=RELAXED_TIMINGS)
    try:
        nodes.start()
        overview = trio.run(nodes.wait_until_ready)
        assert overview.leader is not None
        yield Cluster(nodes, overview.leader.node)
    finally:
        trio.run(nodes.stop)


@pytest.fixture(scope="module")
def desk() -> Iterator[Desk]:
    contracts.POLL_S = 0.5  # this process runs nothing else
    events = EventEngine()
    desk = Desk(MainEngine(events))
    events.register(EVENT_LOG, lambda event: desk.said.append((event.data.gateway_name, event.data.msg)))

    def follow(event: Event) -> None:
        desk.states.setdefault(event.data.vt_orderid, []).append(event.data.status)

    events.register(EVENT_ORDER, follow)
    # Connecting to an unreachable address takes a while, so start now; the last test checks the result.
    desk.connect("nowhere", Servers=f"127.0.0.1:{free_ports(1)[0]}")
    yield desk
    desk.engine.close()


async def test_orders_trades_ticks_and_funds_are_published(cluster: Cluster, desk: Desk) -> None:
    engine = desk.engine
    async with TrioClient(cluster.urls) as ada, TrioClient(cluster.urls) as market:
        hers, theirs = await trader(ada, "ada"), await trader(market, "market")
        engine.add_gateway(QaexchangeGateway, "ada")
        engine.subscribe(SubscribeRequest("cu2701", Exchange.SHFE), "ada")  # takes effect once connected
        desk.connect("ada", Servers=", ".join(cluster.urls))
        await desk.hears("ada", "Connected to")
        copper = engine.get_contract(COPPER)
        assert (copper.size, copper.pricetick, copper.max_volume, copper.stop_supported) == (5, 10, 500, False)

        resting = desk.send("ada", BUY, 70_000, lots=3)
        await desk.reaches(resting, Status.NOTTRADED)
        await market.submit(order(theirs, "SELL", 70_000, lots=1))
        part = await desk.reaches(resting, Status.PARTTRADED)
        assert (part.traded, part.volume, part.reference) == (1, 3, "a strategy")
        desk.cancel(resting)
        await desk.reaches(resting, Status.CANCELLED)
        assert desk.states[resting] == [Status.SUBMITTING, Status.NOTTRADED, Status.PARTTRADED, Status.CANCELLED]

        for price in range(70_010, 70_070, 10):
            await market.submit(order(theirs, "SELL", price, lots=2))
        await until(lambda: getattr(engine.get_tick(COPPER), "ask_volume_5", 0) == 2)
        tick = engine.get_tick(COPPER)
        assert (tick.last_price, tick.volume, tick.limit_up, tick.limit_down) == (70_000, 1, 77_000, 63_000)
        assert (tick.ask_price_1, tick.ask_price_5, tick.bid_price_1) == (70_010, 70_050, 0)
        assert tick.datetime.tzinfo is CHINA

        expected = {
            desk.send("ada", BUY, 70_010, lots=3, kind=OrderType.FOK): (Status.CANCELLED, 0),
            desk.send("ada", BUY, 70_010, lots=3, kind=OrderType.FAK): (Status.CANCELLED, 2),
            desk.send("ada", BUY, 0, lots=2, kind=OrderType.MARKET): (Status.ALLTRADED, 2),
            desk.send("ada", SELL, 70_000, offset=Offset.CLOSEYESTERDAY): (Status.REJECTED, 0),
            desk.send("ada", BUY, 700_000): (Status.REJECTED, 0),
            desk.send("ada", BUY, 70_000, vt_symbol="cu9999.SHFE"): (Status.REJECTED, 0),
            desk.send("ada", BUY, 70_000, kind=OrderType.RFQ): (Status.REJECTED, 0),
            desk.send("ada", BUY, float("nan")): (Status.REJECTED, 0),
        }
        for vt_orderid, (status, traded) in expected.items():
            assert (await desk.reaches(vt_orderid, status)).traded == traded
        for reason in (
            "1010 PRICE_OUTSIDE_LIMITS",
            "1007 INSTRUMENT_NOT_FOUND",
            "RFQ is not supported",
            "nan is not a valid",
        ):
            await desk.hears("ada", reason)

        truth = await ada.account(hers)
        exact = (float(truth.balance), float(truth.available))
        await until(lambda: attrgetter("balance", "available")(engine.get_account(f"ada.{hers}")) == exact)
        await until(lambda: desk.lots("ada") == {BUY: (5, 0)})
        assert sum(each.volume for each in engine.get_all_trades() if each.gateway_name == "ada") == 5


async def test_trading_continues_across_a_failover(cluster: Cluster, desk: Desk) -> None:
    async with TrioClient(cluster.urls) as grace, TrioClient(cluster.urls) as market:
        hers, theirs = await trader(grace, "grace"), await trader(market, "others")
        desk.connect("grace", Servers=cluster.leader_url)  # the gateway discovers the other nodes
        await desk.hears("grace", "Connected to")

        def bid(price: int, kind: OrderType = OrderType.LIMIT) -> str:
            return desk.send("grace", BUY, price, kind=kind, vt_symbol=TEREPHTHALIC_ACID)

        before = [bid(5_000 + 2 * step) for step in range(5)]
        stop = bid(5_300, OrderType.STOP)
        await desk.reaches(stop, Status.NOTTRADED)
        cluster.nodes.kill(cluster.leader)
        after = [bid(5_100 + 2 * step) for step in range(5)]
        for vt_orderid in before + after:
            await desk.reaches(vt_orderid, Status.NOTTRADED)
        await desk.hears("grace", "Lost the connection")
        held = sorted(f"grace.{each.client_order_id}" for each in await all_orders(grace, hers))
        assert held == sorted(before + after)

        await market.submit(NewOrder(theirs, "CZCE.TA701", "SELL", "OPEN", 2, Decimal(5_300)))
        await desk.reaches(bid(5_300), Status.ALLTRADED)
        bought = await desk.reaches(stop, Status.ALLTRADED)
        assert (bought.type, bought.price) == (OrderType.STOP, 5_300)
        await until(lambda: desk.lots("grace") == {BUY: (2, 0)})
        hopeless = desk.send("grace", BUY, 5_300, 9, OrderType.STOP, Offset.CLOSE, TEREPHTHALIC_ACID)
        await desk.reaches(hopeless, Status.REJECTED)  # it triggers at once, and she has no short position


async def test_settlement_produces_daily_bars_and_yesterdays_lots(cluster: Cluster, desk: Desk) -> None:
    async with TrioClient(cluster.urls) as joan, TrioClient(cluster.urls) as office:
        account_id = await trader(joan, "joan")
        await trader(office, "kay")
        for name in ("joan", "kay"):
            desk.connect(name, Servers=", ".join(cluster.urls))
            await desk.hears(name, "Connected to")
        await joan.submit(order(account_id, "SELL", 69_500, lots=2))
        await desk.reaches(desk.send("kay", BUY, 69_500, lots=2), Status.ALLTRADED)
        await office.login(ADMIN_USERNAME, str(cluster.nodes.administrator_password))
        await office.settle((await office.session_state()).trading_day)
    await until(lambda: desk.lots("kay") == {BUY: (2, 2)} and desk.lots("joan") == {SELL: (2, 2)})
    await desk.reaches(desk.send("kay", SELL, 69_500, offset=Offset.CLOSETODAY), Status.REJECTED)
    await desk.reaches(desk.send("kay", SELL, 69_500, offset=Offset.CLOSEYESTERDAY), Status.NOTTRADED)
    request = HistoryRequest("cu2701", Exchange.SHFE, datetime.now() - timedelta(days=9), interval=Interval.MINUTE)
    minutes = await trio.to_thread.run_sync(desk.engine.query_history, request, "kay")
    assert (minutes[-1].close_price, minutes[-1].datetime.second) == (69_500, 0) and minutes[-1].volume >= 2


async def test_a_new_connection_gets_only_todays_trades(cluster: Cluster, desk: Desk) -> None:
    """Joan closes yesterday's two lots, so vn.py must not count her trade as a position."""
    async with TrioClient(cluster.urls) as joan:
        await joan.login("joan", PASSWORD)
        (account,) = await joan.accounts()
        async with TrioClient(cluster.urls) as market:
            await market.submit(order(await trader(market, "seller"), "SELL", 69_500))
        await joan.submit(NewOrder(account.account_id, "SHFE.cu2701", "BUY", "CLOSE", 2, Decimal(69_500)))
    desk.connect("joan again", Username="joan", Servers=", ".join(cluster.urls))
    await desk.hears("joan again", "Connected to")
    engine = desk.engine
    trades = [each for each in engine.get_all_trades() if each.gateway_name == "joan again"]
    assert [each.direction for each in trades] == [BUY, BUY]
    assert all(re.fullmatch(r"SHFE-T\d+-BUY", each.tradeid) for each in trades)
    assert [each.direction for each in engine.get_all_orders() if each.gateway_name == "joan again"] == [BUY]
    assert engine.get_converter("joan again").get_position_holding(COPPER).short_pos == 0
    request = OrderRequest("cu2701", Exchange.SHFE, BUY, OrderType.LIMIT, 2, 69_500, Offset.OPEN)

    def offsets() -> list[Offset]:
        return [each.offset for each in engine.convert_order_request(request, "joan again", False, True)]

    assert offsets() == [Offset.OPEN]

    # After lost events, the gateway publishes the trades that it missed.
    connection, heard = engine.gateways["joan again"]._connection, len(desk.said)
    connection._blotter._traded_ns, connection._blotter._published = 1, set()

    async def reload() -> None:
        await connection._reload(connection._blotter.begin)
        await connection._funds.refresh()
        connection._log("reloaded")

    connection._post(reload)
    await until(lambda: ("joan again", "reloaded") in desk.said[heard:])
    holding = engine.get_converter("joan again").get_position_holding(COPPER)
    assert (offsets(), holding.short_td_frozen, holding.short_yd_frozen) == ([Offset.OPEN], 0, 0)


async def test_a_new_connection_counts_the_lots_of_resting_closes(cluster: Cluster, desk: Desk) -> None:
    async with TrioClient(cluster.urls) as mary, TrioClient(cluster.urls) as market:
        hers, theirs = await trader(mary, "mary"), await trader(market, "buyer")
        await market.submit(order(theirs, "BUY", 69_600, lots=3))
        await mary.submit(order(hers, "SELL", 69_600, lots=3))
        await mary.submit(NewOrder(hers, "SHFE.cu2701", "BUY", "CLOSETODAY", 2, Decimal(69_000)))
    desk.connect("mary", Servers=", ".join(cluster.urls))
    await desk.hears("mary", "Connected to")
    holding = desk.engine.get_converter("mary").get_position_holding(COPPER)
    assert (holding.short_pos, holding.short_td_frozen) == (3, 2)


@pytest.mark.parametrize("kind", ["stop", "resting"])
async def test_frozen_lots_follow_a_bust_and_a_settlement(cluster: Cluster, desk: Desk, kind: str) -> None:
    """With more of today's lots frozen than held, vn.py would close more lots than it was asked to."""
    symbol = "cu2910" if kind == "stop" else "cu2911"
    name, instrument_id, vt_symbol = f"nora-{kind}", f"SHFE.{symbol}", f"{symbol}.SHFE"
    async with TrioClient(cluster.urls) as nora, TrioClient(cluster.urls) as market, TrioClient(cluster.urls) as office:
        hers, theirs = await trader(nora, name), await trader(market, f"other-{kind}")
        await office.login(ADMIN_USERNAME, str(cluster.nodes.administrator_password))
        await office.list_instrument(instrument_id, 70_000)
        desk.connect(name, Servers=", ".join(cluster.urls))
        await desk.hears(name, "Connected to")
        holding = desk.engine.get_converter(name).get_position_holding(vt_symbol)

        async def holds(*lots: int) -> None:
            counts = attrgetter("long_td", "long_td_frozen", "long_yd", "long_yd_frozen")
            with trio.move_on_after(20):
                await until(lambda: counts(holding) == lots)
            assert counts(holding) == lots

        async def buy(lots: int) -> None:
            await market.submit(NewOrder(theirs, instrument_id, "SELL", "OPEN", lots, Decimal(70_000)))
            await nora.submit(NewOrder(hers, instrument_id, "BUY", "OPEN", lots, Decimal(70_000)))

        async def settle() -> None:
            await office.settle((await office.session_state()).trading_day)

        def closing(lots: int) -> list[tuple[Offset, float]]:
            request = OrderRequest(symbol, Exchange.SHFE, SELL, OrderType.LIMIT, lots, 70_000, Offset.CLOSE)
            return [(each.offset, each.volume) for each in desk.engine.convert_order_request(request, name, False)]

        await buy(2)
        if kind == "stop":
            await buy(5)
            stop = desk.send(name, SELL, 65_000, 3, OrderType.STOP, Offset.CLOSETODAY, vt_symbol)
            await desk.reaches(stop, Status.NOTTRADED)
            await holds(7, 3, 0, 0)
            await office.bust_trade(instrument_id, (await nora.trades(hers)).items[0].trade_id, "a test")
            await until(lambda: any(one.tradeid.endswith("-BUST") for one in desk.engine.get_all_trades()))
            own = [one for one in desk.engine.get_all_trades() if one.gateway_name == name]
            assert [one.volume if one.direction is BUY else -one.volume for one in own] == [2, 5, -5]
            assert own[2].vt_orderid == own[1].vt_orderid
            await holds(2, 2, 0, 0)
            await buy(5)
        else:
            await settle()
            await buy(5)
            await nora.submit(NewOrder(hers, instrument_id, "SELL", "CLOSE", 2, Decimal(72_000), time_condition="GTC"))
            await holds(5, 2, 2, 0)  # vn.py counts CLOSE against today's lots first
        await settle()
        await holds(0, 0, 7, 3 if kind == "stop" else 2)
        assert closing(2) == [(Offset.CLOSEYESTERDAY, 2)]
        if kind == "stop":
            assert desk.engine.get_order(stop).offset is Offset.CLOSEYESTERDAY


async def test_a_stop_stays_one_order_when_it_is_split_and_waits_overnight(cluster: Cluster, desk: Desk) -> None:
    name, instrument_id, vt_symbol = "olga", "SHFE.cu2909", "cu2909.SHFE"
    async with TrioClient(cluster.urls) as olga, TrioClient(cluster.urls) as market, TrioClient(cluster.urls) as office:
        hers, theirs = await trader(olga, name), await trader(market, "other-olga")
        await office.login(ADMIN_USERNAME, str(cluster.nodes.administrator_password))
        await office.list_instrument(instrument_id, 70_000)
        await market.submit(NewOrder(theirs, instrument_id, "SELL", "OPEN", 6, Decimal(70_000)))
        await olga.submit(NewOrder(hers, instrument_id, "BUY", "OPEN", 6, Decimal(70_000)))
        await office.set_account_limits(hers, order_volume=2)
        await market.submit(NewOrder(theirs, instrument_id, "BUY", "OPEN", 3, Decimal(69_990)))
        desk.connect(name, Servers=", ".join(cluster.urls))
        await desk.hears(name, "Connected to")
        stop = desk.send(name, SELL, 70_000, 6, OrderType.STOP, Offset.CLOSETODAY, vt_symbol)
        await until(lambda: desk.engine.get_order(stop) and desk.engine.get_order(stop).traded == 3)
        await office.settle((await office.session_state()).trading_day)
        await until(lambda: desk.engine.get_order(stop).offset is Offset.CLOSEYESTERDAY)
        (active,) = [one for one in desk.engine.get_all_active_orders() if one.gateway_name == name]
        assert (active.vt_orderid, active.volume, active.traded, active.status) == (stop, 6, 3, Status.PARTTRADED)
        await market.submit(NewOrder(theirs, instrument_id, "BUY", "OPEN", 2, Decimal(69_990)))

        def filled() -> float:
            return sum(one.volume for one in desk.engine.get_all_trades() if one.vt_orderid == stop)

        await until(lambda: filled() == 5)
        desk.engine.cancel_order(active.create_cancel_request(), name)
        assert (await desk.reaches(stop, Status.CANCELLED)).traded == 5
        assert not (await olga.conditionals(hers, status="PENDING")).items


def test_every_field_of_an_order_request_is_known() -> None:
    """A field that a later vn.py adds must be sent or rejected. `reference` is only a label."""
    known = {"symbol", "exchange", "direction", "type", "volume", "price", "offset", "reference"}
    assert {each.name for each in fields(OrderRequest)} == known


async def test_a_liquidation_is_logged(cluster: Cluster, desk: Desk) -> None:
    async with TrioClient(cluster.urls) as office:
        await office.login(ADMIN_USERNAME, str(cluster.nodes.administrator_password))
        (account,) = [each for each in desk.engine.get_all_accounts() if each.gateway_name == "kay"]
        await office.force_liquidate(account.accountid, "a test")
    await desk.hears("kay", "Forced liquidation started")


async def test_later_contracts_and_new_price_limits_arrive(cluster: Cluster, desk: Desk) -> None:
    engine, vt_symbol = desk.engine, "cu2912.SHFE"
    async with TrioClient(cluster.urls) as office:
        await trader(office, "lea")
        desk.connect("lea", Servers=", ".join(cluster.urls))
        await desk.hears("lea", "Connected to")
        await office.login(ADMIN_USERNAME, str(cluster.nodes.administrator_password))
        await office.list_instrument("SHFE.cu2912", 70_000, limit_up_rate=Decimal("0.1"), volume_min=4)
        await until(lambda: engine.get_contract(vt_symbol) is not None)
        assert engine.get_contract(vt_symbol).min_volume == 1, "vn.py rounds volumes to a multiple of it"
        engine.subscribe(SubscribeRequest("cu2912", Exchange.SHFE), "lea")
        await until(lambda: getattr(engine.get_tick(vt_symbol), "limit_up", 0) == 77_000)
        await office.modify_instrument("SHFE.cu2912", limit_up_rate=Decimal("0.05"))
        await until(lambda: engine.get_tick(vt_symbol).limit_up == 73_500)


async def test_no_tick_lacks_its_limits_while_those_of_a_new_day_are_fetched(cluster: Cluster) -> None:
    name = "SHFE.cu2805"
    limits = []

    def record(day, bids, asks, terms) -> None:
        limits.append(terms and terms.upper_limit)

    class SlowClient(TrioClient):
        async def instrument(self, instrument_id):
            if limits:  # the book changes before the answer comes
                await self.submit(NewOrder(buyer, name, "BUY", "OPEN", 1, 69_000))
                await trio.sleep(3 * PACE_S)
            return await super().instrument(instrument_id)

    async with SlowClient(cluster.urls) as client, TrioClient(cluster.urls) as office:
        buyer = await trader(client, "noa")
        await office.login(ADMIN_USERNAME, str(cluster.nodes.administrator_password))
        seller = (await office.open_account("seller", init_cash=1_000_000)).account_id
        await office.list_instrument(name, 70_000, limit_up_rate=Decimal("0.1"))
        await office.submit(NewOrder(seller, name, "SELL", "OPEN", 1, 71_000))
        await client.submit(NewOrder(buyer, name, "BUY", "OPEN", 1, 71_000))
        async with client.open_socket() as socket, trio.open_nursery() as nursery:
            quotes = Quotes(client, socket, record)
            nursery.start_soon(quotes.run)
            nursery.start_soon(quotes.follow, name)
            await until(lambda: 77_000 in limits)
            await office.settle((await office.session_state()).trading_day)
            await until(lambda: 78_100 in limits)
            nursery.cancel_scope.cancel()
    assert set(limits) == {77_000, 78_100}


async def test_bars_may_take_longer_than_other_requests(cluster: Cluster) -> None:
    start = datetime(2020, 1, 6, tzinfo=CHINA)
    request = HistoryRequest("cu2701", Exchange.SHFE, start, start + timedelta(1), Interval.MINUTE)
    async with TrioClient(cluster.urls) as client:
        await trader(client, "ivy")
        assert await load_bars(client.with_options(timeout_s=0.000_001), request, "ivy") == []


async def test_the_documented_example_connects(cluster: Cluster) -> None:
    (example,) = re.findall(r"```python\n(.*?)```", (ROOT / "docs/vnpy.md").read_text("utf-8"), re.DOTALL)
    async with TrioClient(cluster.urls) as client:
        await client.register("ada lovelace", "correct horse")
        await client.login("ada lovelace", "correct horse")
        account = await client.open_account("main")
    made: dict[str, Any] = {}
    exec(example.replace('"ada"', '"ada lovelace"').replace("127.0.0.1:8101", ", ".join(cluster.urls)), made)
    try:
        await until(lambda: made["main_engine"].get_account(f"QAEXCHANGE.{account.account_id}") is not None)
    finally:
        await trio.to_thread.run_sync(made["main_engine"].close)


async def test_the_example_program_buys_one_lot(cluster: Cluster) -> None:
    async with TrioClient(cluster.urls) as buyer, TrioClient(cluster.urls) as seller:
        account = await trader(buyer, "example")
        await seller.submit(NewOrder(await trader(seller, "other side"), "m", "SELL", "OPEN", 5, 3_001))
        key = (await buyer.create_key("example")).key
        packages = str(Path(vnpy.__file__).parents[1])
        lines = await run_example(
            "vnpy_order.py", key, "--instrument", "m", "--url", *cluster.urls, PYTHONPATH=packages
        )
        (trade,) = (await buyer.trades(account)).items
    assert {"m2701.DCE: ask 3001.0", "ALLTRADED: bought 1 of 1"} <= set(lines)
    assert (trade.direction, trade.price, trade.volume) == ("BUY", 3_001, 1)


async def test_a_recording_gives_warm_up_bars_and_every_snapshot(
    desk: Desk, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    rows = ticks.day_rows("20210310", "20210309", 14_000, 14_015, count=240)
    rows[11] = rows[10].replace("21:00:05,0,", "21:00:05,500,")  # a snapshot that changes nothing
    path = ticks.write(tmp_path / "rubber.csv", rows)
    earlier = ticks.write(tmp_path / "earlier.csv", ticks.day_rows("20210309", "20210308", 13_980, 14_000))
    made = LocalCluster.temporary(tmp_path / "exchange", 1)
    monkeypatch.setenv(up_play.DATA_DIR, "")
    asked = up_play.PlayRequest(files=[path], options=ReadOptions(), history=[earlier], paused=True)
    nodes = LocalCluster(up_play.prepare(made.config, asked))
    urls, seen = [node.api_url for node in nodes.config.nodes], []
    desk.engine.event_engine.register(f"{EVENT_TICK}ru2105.SHFE", lambda event: seen.append(event.data))
    async with nodes, TrioClient(urls, timeout_s=60) as admin, TrioClient(urls) as user:
        await nodes.wait_until_ready()
        await admin.login(ADMIN_USERNAME, str(made.administrator_password))
        await admin.step_playback(1)
        await trader(user, "quant")
        desk.connect("quant", Servers=urls[0])
        await desk.hears("quant", "Connected to")

        async def bar_times(start: datetime, end: datetime | None) -> list[str]:
            request = HistoryRequest("ru2105", Exchange.SHFE, start, end, Interval.MINUTE)
            found = await trio.to_thread.run_sync(desk.engine.query_history, request, "quant")
            return [f"{bar.datetime:%d %H:%M}" for bar in found]

        now, morning = datetime.now(CHINA), datetime(2021, 3, 9, 9, tzinfo=CHINA)
        assert await bar_times(now - timedelta(10), now) == ["08 21:00", "09 14:59"]
        assert await bar_times(now - timedelta(hours=12), None) == await bar_times(morning, now) == ["09 14:59"]
        assert await bar_times(now - timedelta(10), now - timedelta(1)) == []

        async with user.open_socket() as socket:
            feed = await socket.subscribe("tick", ticks.RUBBER)
            desk.engine.subscribe(SubscribeRequest("ru2105", Exchange.SHFE), "quant")
            await until(lambda: seen)
            seen.clear()
            await admin.step_playback(120)
            recorded = [row.split(",") for row in rows[1:241]]
            await until(lambda: seen and seen[-1].volume == int(recorded[-1][7]))
            played = []
            with trio.fail_after(30):
                while len(played) < len(recorded) or len(feed):
                    tick = await anext(feed)
                    if tick.played:
                        played.append(tick)
        await trio.to_thread.run_sync(desk.engine.gateways["quant"].close)
    opening = datetime(2021, 3, 9, 21, tzinfo=CHINA)
    assert [one.volume for one in played] == [int(row[7]) for row in recorded]
    assert (
        [
            (
                f"{one.datetime:%H:%M:%S}",
                one.volume,
                one.bid_price_1,
                one.bid_volume_1,
                one.ask_price_1,
                one.ask_volume_1,
            )
            for one in seen
            if one.datetime > opening  # the start of continuous trading may have a tick of its own
        ]
        == [(row[13], int(row[7]), *map(int, row[15:19])) for row in recorded]
    )


async def test_the_gateway_connects_again_after_its_user_is_unfrozen(cluster: Cluster, desk: Desk, monkeypatch) -> None:
    monkeypatch.setattr("qaexchange.vnpy.connection.SUSPENDED_RETRY_S", 0.2)
    async with TrioClient(cluster.urls) as office:
        await trader(office, "fay")
        user_id = office.user_id
        key = (await office.create_key("vn.py")).key
        desk.connect("fay", Password=key, Servers=", ".join(cluster.urls))
        await desk.hears("fay", "Connected to")
        await office.login(ADMIN_USERNAME, str(cluster.nodes.administrator_password))
        await office.stop_user(user_id)
        await desk.hears("fay", "still trying")
        desk.said[:] = [line for line in desk.said if line[0] != "fay"]
        await office.unfreeze_user(user_id)
    await desk.hears("fay", "Connected to")
    assert desk.engine.gateways["fay"]._connection.ready


async def test_errors_are_logged(cluster: Cluster, desk: Desk) -> None:
    desk.connect("stranger", Servers=", ".join(cluster.urls))
    desk.connect("nobody", Servers="ftp://127.0.0.1")
    await desk.hears("stranger", "9001 LOGIN_FAILED")
    await desk.hears("nobody", "the scheme must be http or https")
    await desk.reaches(desk.send("nobody", BUY, 70_000), Status.REJECTED)
    await desk.hears("nobody", "rejected: not connected")
    await desk.hears("nowhere", "still trying")
    assert desk.engine.gateways["nowhere"]._connection.alive
