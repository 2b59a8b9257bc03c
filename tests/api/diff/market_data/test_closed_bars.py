"""A closed bar is the same whoever asks, and whenever.

The only oracle is memory: each read of a chart must begin with the closed bars of the previous read, under the same
ids. The clock and the simulated market move only when the test says so.
"""

import random
from functools import partial

import pytest

from api.diff.market_data import charts
from node.exchange.commands import AdvanceClock, RollMainContracts, SetGenerator, SettleDay
from node.exchange.contracts.main_contracts import rolls
from node.exchange.trading_day.calendar import day_number, moment
from node.history.first_bar import first_bar_ns
from node.host.config.schema import DemoConfig
from node.prices.generator import history, turns
from node.server.tasks.market.generator import MarketGenerator
from tests.api import exchange as harness
from tests.api.diff.client import Client
from tests.api.diff.market import SECOND, newest_exchange
from tests.api.diff.market_data.test_charts import DAY, chart, shown
from tests.node.exchange.driver import copper

pytestmark = pytest.mark.integration

FIRST_DAY = 20270105
EXPIRIES = {"SHFE.zn2702": 20270106, "SHFE.zn2703": 20270315, "SHFE.zn2704": 20270415}
NEAR, NEXT, FAR = EXPIRIES
MAIN, INDEX = "KQ.m@SHFE.zn", "KQ.i@SHFE.zn"
PAST_DAYS = 2
UP = "the run of up"


class Zinc:
    """Three simulated months on three nodes. The nearest expires on the second day."""

    def __init__(self, cluster, rng):
        self.cluster = cluster
        self.rng = rng
        self.standing = {"SHFE.zn": rng.choice((0, 0, 3)), "SHFE.cu": 0, "CFFEX.IF": 0}
        self.durations = rng.choice((300, 900, 3_600, 7_200)), rng.choice((3_600, DAY))
        self.closed = {}
        self.followed = EXPIRIES

    async def open(self):
        await self.follow_leader()
        await self.node.add_trader("alice")
        await self.node.add_trader("bob")
        await self.node.apply(*(copper(name, product="zn", expiry_day=day) for name, day in EXPIRIES.items()))
        await self.reseed()
        await self.trade()

    async def follow_leader(self):
        node = self.node = await self.cluster.leader()
        await node.apply(AdvanceClock())
        self.generator = MarketGenerator(
            node.replica,
            node.machine,
            node.clock,
            lambda: True,
            DemoConfig(),
            lambda: UP,
            lambda: self.followed,
            lambda state: self.standing,
            partial(first_bar_ns, node.context, node.applied.candles),
        )
        object.__setattr__(node.context.market, "prepare_chart", self.generator.prepare_chart)

    async def reseed(self):
        await self.node.apply(SetGenerator(True, self.rng.randrange(1, 10**6), PAST_DAYS, UP))

    async def trade(self):
        for _ in range(4):
            await self.generator.step()
            harness.TestClock.frozen_ns += self.rng.choice((1, 70, 2_000)) * SECOND
            await self.node.apply(AdvanceClock())

    async def settle(self):
        machine = self.node.machine
        await self.node.apply(SettleDay(machine.trading_day))
        harness.TestClock.frozen_ns = max(machine.time_ns, moment(day_number(machine.trading_day), 9 * 3_600))
        await self.node.apply(AdvanceClock())

    async def roll(self):
        await self.settle()
        await self.node.apply(RollMainContracts([self.rng.choice((NEXT, FAR))]))

    async def chart_while_stopped(self, series):
        await self.node.apply(SetGenerator(False))
        await self.trade()  # withdraws the quotes
        for names in series:
            await self.read(names)
        await self.reseed()

    async def fail_over(self):
        name = self.node.name
        await self.cluster.stop(name)
        await self.follow_leader()
        await self.cluster.start(name)

    async def restart(self):
        names = list(self.cluster.nodes)
        for name in names:
            await self.cluster.stop(name)
        for name in names:
            await self.cluster.start(name)
        await self.follow_leader()
        await self.reseed()

    async def read(self, names):
        for seconds in self.durations:
            async with Client.trader(self.node, "bob") as other, Client.trader(self.node, "alice") as reader:
                if self.rng.random() < 0.5:
                    await chart(other, ins_list=self.rng.choice(names), duration=seconds * SECOND, view_width=2)
                await chart(reader, ins_list=",".join(names), duration=seconds * SECOND, view_width=10_000)
                self.check(reader, names, seconds)

    def check(self, reader, names, seconds):
        first = shown(reader, seconds, names[0])
        rows = []
        for number in map(str, range(first["last_id"] + 1)):
            legs = [first["data"][number]]
            for name in names[1:]:
                bound = first["binding"][name].get(number)
                legs.append(shown(reader, seconds, name)["data"].get(str(bound)))
            rows.append(legs)
        starts = [legs[0]["datetime"] for legs in rows]
        assert starts == sorted(set(starts)), f"repeated times in {names}"
        assert starts[0] < moment(day_number(FIRST_DAY), 0), f"no past in {names}"
        known = self.closed.get((names, seconds), [])
        assert rows[: len(known)] == known, f"changed bars in {names}"
        self.closed[names, seconds] = rows[:-1]


@pytest.mark.timeout(300)
@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
async def test_closed_bars_never_change(tmp_path, monkeypatch, seed):
    rng = random.Random(seed)
    start_ns = moment(day_number(FIRST_DAY), rng.randrange(9 * 3_600, 10 * 3_600))
    monkeypatch.setattr(harness.TestClock, "frozen_ns", start_ns)
    monkeypatch.setattr(charts, "LOADED_MIN", 1)
    monkeypatch.setattr(history, "TICK_BARS", 2)
    async with newest_exchange(tmp_path, 3) as cluster:
        zinc = Zinc(cluster, rng)
        await zinc.open()
        events = [zinc.settle, zinc.roll, zinc.fail_over, zinc.restart]
        rng.shuffle(events)
        series = [(MAIN,), (INDEX,), (NEXT,), (FAR, NEXT), (INDEX, MAIN)]
        stops_before = rng.choice(events) if seed % 2 else events[0]  # the first reads need a past
        for event in events:
            if event == stops_before:
                await zinc.chart_while_stopped(rng.sample(series, 2))
                await zinc.trade()
            for names in rng.sample(series, 2):
                await zinc.read(names)
            await event()
            await zinc.trade()
        for names in series:
            await zinc.read(names)


@pytest.mark.parametrize(
    ("rolls_again", "filled"),
    [(False, (20270112, 20270113)), (True, (20270113, 20270114))],
    ids=["the main month", "a former main month"],
)
async def test_a_new_main_month_fills_the_days_before_its_first_trade(tmp_path, monkeypatch, rolls_again, filled):
    monkeypatch.setattr(harness.TestClock, "frozen_ns", moment(day_number(FIRST_DAY), 10 * 3_600))
    monkeypatch.setattr(history, "TICK_BARS", 2)
    monkeypatch.setattr(turns, "_idle", lambda products, step: ())  # the exchange stops before unused months trade
    async with newest_exchange(tmp_path, 1) as cluster:
        zinc = Zinc(cluster, random.Random(0))
        zinc.standing["SHFE.zn"] = 0
        zinc.durations = (DAY,)
        zinc.followed = ()
        await zinc.open()
        await zinc.read((MAIN,))
        machine = zinc.node.machine
        assert not machine.instruments[NEXT].day_volume

        harness.TestClock.frozen_ns = moment(day_number(20270114), 10 * 3_600)
        await zinc.node.apply(AdvanceClock())
        await zinc.settle()
        assert rolls([machine.instruments[NEAR]]) == [(0, NEAR), (FIRST_DAY, NEXT)]
        if rolls_again:
            await zinc.settle()
            await zinc.node.apply(RollMainContracts([FAR]))
        await zinc.generator.step()

        await zinc.read((MAIN,))
        starts = [bar["datetime"] for (bar,) in zinc.closed[(MAIN,), DAY]]
        days = (20270101, 20270104, FIRST_DAY, *filled)
        assert starts[: len(days)] == [moment(day_number(day), 0) for day in days]

        async with Client.trader(zinc.node, "bob") as other:
            await chart(other, ins_list=NEXT, duration=DAY * SECOND, view_width=2)
        await zinc.read((MAIN,))
