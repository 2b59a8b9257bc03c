"""vn.py's stock CTA strategies and TqSdk's TargetPosTask trade across two settlements, a roll and a failover.

`test_vnpy.py` runs this file with vn.py installed. The three nodes run in this process, so that the test can move their
clock by a minute for each bar.
"""

from __future__ import annotations

import json
import math
import os
import time
from collections.abc import Callable, Iterator
from datetime import datetime, timedelta
from pathlib import Path

import pytest
import trio
from vnpy.event import EventEngine
from vnpy.trader.constant import Direction
from vnpy.trader.engine import MainEngine
from vnpy.trader.event import EVENT_LOG
from vnpy_ctastrategy import CtaEngine, CtaStrategyApp
from vnpy_ctastrategy.base import EVENT_CTA_LOG
from vnpy_ctastrategy.strategies.atr_rsi_strategy import AtrRsiStrategy
from vnpy_ctastrategy.strategies.double_ma_strategy import DoubleMaStrategy

from node.exchange.commands import CancelAll, PlaceOrder, SettleDay
from node.exchange.types import MONEY_SCALE, TimeCondition
from qaexchange.vnpy import QaexchangeGateway
from qaexchange.vnpy.translation import CHINA, nanoseconds
from tests.api.client.real import until
from tests.api.diff.market import INDEX, newest_exchange
from tests.api.diff.packages import PYTHON_VERSIONS, python, run
from tests.api.exchange import COPPER, PASSWORD, Exchange, Node, TestClock, client
from tests.node.exchange.driver import BUY, OPEN, SELL, copper

os.environ.pop("PYTHONPATH", None)  # query processes start faster without vn.py's packages
NEXT_COPPER = "SHFE.cu2702"
MIDDLE = {COPPER: 7_000, NEXT_COPPER: 7_000, INDEX: 19_000}  # in ticks
HALF_SPREAD = 15  # ticks; wider than a bar's move, so that limit orders rest inside the spread
MINUTE_NS = 60 * 10**9
BARS_MAX = 1_000
STRATEGIES = {
    COPPER: (AtrRsiStrategy, "cu2701.SHFE", {"atr_length": 2, "atr_ma_length": 3, "trailing_percent": 0.05}),
    INDEX: (DoubleMaStrategy, "IF2701.CFFEX", {"fast_window": 2, "slow_window": 3}),
}


class Market:
    """A market maker whose prices move in waves, and who takes every order that rests inside its spread."""

    def __init__(self, cluster: Exchange, maker: str, other: str, offset_ns: list[int]) -> None:
        self._cluster, self._maker, self._other, self._offset_ns = cluster, maker, other, offset_ns
        self._bars = 0

    async def next_bar(self) -> None:
        self._bars += 1
        assert self._bars < BARS_MAX
        self._offset_ns[0] += MINUTE_NS
        commands = [CancelAll(self._maker)]
        for name, middle in MIDDLE.items():
            price = middle + round(9 * math.sin(self._bars * 0.9))
            if name != NEXT_COPPER:
                commands += self.cross(name, price, 1)
            commands += [
                PlaceOrder(self._maker, name, side, OPEN, 20, 0, price - side * HALF_SPREAD) for side in (BUY, SELL)
            ]
        await (await self._cluster.leader()).apply(*commands)

    def cross(self, name: str, price: int, lots: int) -> list[PlaceOrder]:
        return [
            PlaceOrder(self._maker, name, BUY, OPEN, lots, 0, price),
            PlaceOrder(self._other, name, SELL, OPEN, lots, 0, price, int(TimeCondition.IOC)),
        ]

    async def take_orders_of(self, account_id: str) -> None:
        leader = await self._cluster.leader()
        for order in [*leader.machine.accounts[account_id].live.values()]:
            name, ioc = order.instrument.instrument_id, int(TimeCondition.IOC)
            await leader.apply(PlaceOrder(self._other, name, -order.direction, OPEN, 1, 0, order.price_ticks, ioc))


@pytest.fixture
def offset_ns(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The offset of all nodes' clocks. They start last Tuesday morning, since vn.py loads only bars from the past."""
    yesterday = datetime.now(CHINA).replace(hour=1, minute=0, second=0) - timedelta(days=1)
    offset = [nanoseconds(yesterday - timedelta(days=(yesterday.weekday() - 1) % 7)) - time.time_ns()]
    monkeypatch.setattr(TestClock, "wall_ns", lambda _: time.time_ns() + offset[0])
    return offset


@pytest.fixture
def engine() -> Iterator[MainEngine]:
    engine = MainEngine(EventEngine())
    engine.add_gateway(QaexchangeGateway)
    yield engine
    engine.close()


def start_strategies(cta: CtaEngine, log: list[str]) -> None:
    cta.register_event()
    for name, (kind, vt_symbol, setting) in STRATEGIES.items():
        cta.classes[kind.__name__] = kind
        cta.add_strategy(kind.__name__, name, vt_symbol, setting)
        cta.init_strategy(name).result()
        cta.start_strategy(name)
        assert cta.strategies[name].am.count >= 100, log


def fills_of(node: Node, account_id: str) -> list[list]:
    """Return the instrument, direction, price and volume of an account's trades, as the exchange has them."""
    return [
        [
            trade.instrument_id,
            "BUY" if trade.buy_account_id == account_id else "SELL",
            trade.price_ticks * node.machine.instruments[trade.instrument_id].terms.tick_units / MONEY_SCALE,
            trade.volume,
        ]
        for trade in (fill.trade for fill in node.applied.tape.fills(account_id))
    ]


def held_by(node: Node, account_id: str) -> dict[str, int]:
    positions = node.machine.accounts[account_id].positions
    return {name: net for name, one in positions.items() if (net := one.long.volume - one.short.volume)}


@pytest.mark.timeout(240)
async def test_strategies_agree_with_the_exchange(tmp_path: Path, offset_ns: list[int], engine: MainEngine) -> None:
    log: list[str] = []
    for kind in (EVENT_LOG, EVENT_CTA_LOG):
        engine.event_engine.register(kind, lambda event: log.append(event.data.msg))
    cta = engine.add_app(CtaStrategyApp)
    home, tqsdk_said = tmp_path / "tqsdk", {}
    home.mkdir()

    async with newest_exchange(tmp_path, 3) as cluster, trio.open_nursery() as nursery:
        leader, (witness, _) = await cluster.leader(), await cluster.followers()
        await leader.apply(copper(NEXT_COPPER))
        vnpy, tqsdk, maker, other = [
            (await leader.add_trader(name, cash=10**10))[1] for name in ("vnpy", "tqsdk", "maker", "other")
        ]
        market = Market(cluster, maker, other, offset_ns)

        def set_target(lots: int | str) -> None:
            (home / "target.new").write_text(str(lots))
            (home / "target.new").replace(home / "target")

        async def run_tqsdk() -> None:
            program = python(Path(os.environ["TQSDK"]), PYTHON_VERSIONS[-1], "main_contract.py", "tqsdk", PASSWORD)
            tqsdk_said.update(await run(*program, witness.url, home))

        def tqsdk_holds(name: str, today: int, history: int = 0) -> bool:
            return (home / "held").exists() and json.loads((home / "held").read_text()) == {name: [today, history]}

        async def trade_until(done: Callable[[], bool]) -> None:
            """Make bars until each CTA strategy has two more fills, and until `done`."""
            before = len(fills_of(witness, vnpy))
            while True:
                names = [fill[0] for fill in fills_of(witness, vnpy)[before:]]
                if done() and all(names.count(name) >= 2 for name in STRATEGIES):
                    return
                await market.next_bar()
                await trio.sleep(0.2)  # the gateway publishes ten ticks a second
                await market.take_orders_of(vnpy)

        async def settle(lots: int) -> None:
            set_target("")
            leader = await cluster.leader()
            day = leader.machine.trading_day
            await leader.apply(SettleDay(day))
            assert leader.machine.trading_day > day
            await until(lambda: tqsdk_holds(COPPER, 0, lots))

        await market.next_bar()
        set_target(2)
        nursery.start_soon(run_tqsdk)
        for _ in range(105):  # the strategies need 100 bars
            await market.next_bar()
        async with client(leader, leader.machine.accounts[vnpy].user.user_id) as http:  # starts the query process
            for _ in range(5):  # its first query can time out on a busy machine
                if (answer := await http.get(f"/api/market/kline/{COPPER}")).is_success:
                    break
                print(answer.text)
            assert answer.is_success, answer.text
        engine.connect({"Username": "vnpy", "Password": PASSWORD, "Servers": leader.url}, "QAEXCHANGE")
        await until(lambda: any("Connected to" in line for line in log))
        await trio.to_thread.run_sync(start_strategies, cta, log)

        await trade_until(lambda: tqsdk_holds(COPPER, 2))
        await settle(2)
        set_target(-3)
        await trade_until(lambda: tqsdk_holds(COPPER, -3))
        for _ in range(4):  # the next month now has the most open interest
            await leader.apply(*market.cross(NEXT_COPPER, MIDDLE[NEXT_COPPER], 500))
        await settle(-3)
        set_target(-3)
        await trade_until(lambda: tqsdk_holds(NEXT_COPPER, -3))
        await market.next_bar()
        await cluster.stop(leader.name)
        set_target(1)
        await trade_until(lambda: tqsdk_holds(NEXT_COPPER, 1))

        await trio.to_thread.run_sync(cta.stop_all_strategies)
        leader = await cluster.leader()
        while engine.get_all_active_orders():
            await market.take_orders_of(vnpy)
            await trio.sleep(0.05)
        (home / "enough").touch()
        await until(lambda: bool(tqsdk_said))

        assert (tqsdk_said["held"], held_by(leader, tqsdk)) == ({NEXT_COPPER: [1, 0]}, {NEXT_COPPER: 1})
        assert sorted(tqsdk_said["fills"]) == sorted(fills_of(leader, tqsdk))
        for name, strategy in cta.strategies.items():
            own = [
                [name, "BUY" if trade.direction is Direction.LONG else "SELL", trade.price, trade.volume]
                for trade in engine.get_all_trades()
                if cta.orderid_strategy_map.get(trade.vt_orderid) is strategy
            ]
            assert own == [fill for fill in fills_of(leader, vnpy) if fill[0] == name]
            assert strategy.pos == held_by(leader, vnpy).get(name, 0)
        assert any("Lost the connection" in line for line in log)
        assert not [line for line in log if "Traceback" in line]
