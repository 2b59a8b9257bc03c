"""Three nodes run for 30 days without an administrator, through a holiday, an expiry and a leader kill."""

from __future__ import annotations

import time
from datetime import date, datetime, timedelta
from functools import partial

import pytest

from node.exchange import invariants
from node.exchange.commands import AdvanceClock, OpenAccount, PlaceOrder, RegisterUser
from node.exchange.queries import statements
from node.exchange.trading_day.settlement import STEPS_PER_COMMAND
from node.exchange.types import RECENT_STATEMENTS_KEPT, InstrumentStatus, Phase
from node.server.tasks.market import daily_settlement, rollover
from node.terms.listings import state_day
from tests.api.client.real import until
from tests.monitoring import nodes as harness

pytestmark = pytest.mark.integration


FIRST, HOLIDAY, KILL = date(2027, 1, 5), date(2027, 1, 20), date(2027, 2, 2)
DAYS = [FIRST + timedelta(days) for days in range(30)]
TRADING_DAYS = [day for day in DAYS if day.weekday() < 5 and day != HOLIDAY]
COPPER = {"exchange": "SHFE", "product": "cu", "nearest": 2, "pre_settlement": 70_000, "sessions": "product"}
SETTINGS = {
    "market": {"settle_at": "15:30", "holidays": [HOLIDAY]},
    "contracts": [COPPER | {"limit_rate": 0.1}],
    "instruments": [],
    "tls": {"links": "plain"},  # certificates would be dated by the real clock
    "raft": {"election_min_ms": 1_000, "election_max_ms": 2_000, "submit_timeout_ms": 30_000},
}


def offset_s(day: date, clock_time: str) -> float:
    return datetime.fromisoformat(f"{day} {clock_time}+08:00").timestamp() - time.time()


def reach(cluster: harness.Nodes, day: date, clock_time: str) -> None:
    for clock in cluster.clocks.values():
        clock.ahead_s = offset_s(day, clock_time)


async def kill_the_leader_during_settlement(cluster: harness.Nodes) -> str:
    """Make the settlement too large for one command, and kill the leader before it proposes the next one."""
    for number in range(STEPS_PER_COMMAND // 100 + 1):
        (user,) = await cluster.apply(RegisterUser(f"idle{number}", "$2b$hash"))
        await cluster.apply(*(OpenAccount(user.user_id, f"a{one}", 0) for one in range(100)))
    leader = await cluster.settled()
    wait_s = leader.parts.market.clock_advancer._wait_s
    leader.parts.market.clock_advancer._wait_s = lambda: 0.01 if leader.machine.settlements.running else wait_s()
    reach(cluster, KILL, "15:30")
    await until(lambda: all(node.machine.settlements.running for node in cluster.alive.values()))
    await cluster.kill(leader.context.node)
    return leader.context.node


@pytest.mark.timeout(180)
async def test_thirty_days_without_an_administrator(tmp_path, monkeypatch):
    monkeypatch.setattr(harness, "OffsetClock", partial(harness.OffsetClock, offset_s(FIRST, "08:00")))
    monkeypatch.setattr(daily_settlement, "POLL_S", 0.01)
    monkeypatch.setattr(rollover, "POLL_S", 0.01)
    async with harness.nodes(tmp_path, harness.Disks(monkeypatch), lambda _: None, **SETTINGS) as cluster:
        await until(lambda: all(node.machine.trading_day for node in cluster.alive.values()))
        buyer, seller = [(await cluster.trader(cash=10_000_000))[1] for _ in range(2)]

        def everywhere(condition):
            return until(lambda: all(condition(node.machine) for node in cluster.alive.values()))

        async def trade(instrument):
            price = instrument.pre_settlement_ticks + 5
            sides = ((seller, -1), (buyer, 1))
            await cluster.apply(
                *(PlaceOrder(who, instrument.instrument_id, side, 0, 1, 0, price) for who, side in sides)
            )

        def live(machine):
            return [one for _, one in sorted(machine.instruments.items()) if one.status == InstrumentStatus.ACTIVE]

        for day in DAYS:
            reach(cluster, day, "10:00")
            if day not in TRADING_DAYS:
                await cluster.apply(AdvanceClock())
                await everywhere(lambda machine: {one.phase for one in live(machine)} == {Phase.CLOSED})
                continue
            await everywhere(lambda machine: [one.phase for one in live(machine)] == [Phase.CONTINUOUS] * 2)
            leader = await cluster.settled()
            assert (leader.machine.trading_day, leader.context.schedule.settlement_warning()) == (state_day(day), "")
            near, far = live(leader.machine)
            await trade(near)
            if day == FIRST:  # it is held from now on, but does not trade until it is the nearest month
                await trade(far)
            killed = await kill_the_leader_during_settlement(cluster) if day == KILL else None
            reach(cluster, day, "15:31")
            await everywhere(lambda machine, day=day: machine.trading_day > state_day(day))
            if killed:
                await cluster.start(killed)

        leader = await cluster.settled()
        for node in cluster.alive.values():
            machine = node.machine
            invariants.check(machine)
            assert list(machine.settlements.results) == [state_day(day) for day in TRADING_DAYS]
            kept = [statement.trading_day for statement in statements(machine.accounts[buyer])]
            assert kept == [state_day(day) for day in TRADING_DAYS[-RECENT_STATEMENTS_KEPT:]]
            assert [(one.code, one.status, one.open_interest) for _, one in sorted(machine.instruments.items())] == [
                ("cu2701", InstrumentStatus.EXPIRED, 0),
                ("cu2702", InstrumentStatus.ACTIVE, 1 + sum(day > date(2027, 1, 15) for day in TRADING_DAYS)),
                ("cu2703", InstrumentStatus.ACTIVE, 0),
            ]
        index = min(node.machine.index for node in cluster.alive.values())
        assert len({node.context.hub.digest_at(index) for node in cluster.alive.values()} - {None}) == 1
