"""The leader proposes one AdvanceClock when a timer is due, and never floods the log with them."""

# ruff: noqa: ASYNC110 (processes have no trio.Event)

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import trio
import trio.testing

from consensus.errors import ConsensusError, NotLeader, OutcomeUnknown
from consensus.ports import Receipt, ReplicaStatus, Role
from node.exchange import commands
from node.exchange.codec import encode_command
from node.exchange.events import ClockAdvanced, SessionChanged
from node.exchange.machine import Machine
from node.exchange.trading_day.calendar import SECOND_NS, day_number, moment
from node.exchange.types import Phase
from node.ops.local.cluster import LocalCluster
from node.server.tasks.market.advance_clock import BACK_OFF_S, POLL_S, STALLED_S, ClockAdvancer
from node.views.candles import CLOCK_PERIODS, Candles
from tests.node.exchange.funds.test_liquidation_pace import liquidated

TUESDAY = 20270105
NINE = 9 * 3_600
CALENDAR = commands.SetCalendar(
    "morning", "SHFE", day=[(NINE, NINE + 60, int(Phase.CONTINUOUS)), (NINE + 60, NINE + 120, int(Phase.BREAK))]
)
STATUS = ReplicaStatus(
    node="n1", role="leader", term=1, leader="n1", last_index=0, durable_index=0, commit_index=0, applied_index=0,
    digest=b"", members=(), peers=(), quorum=1, reachable=1, can_commit=True, waiting=0, commands_applied=0,
    commit_p50_ms=None, commit_p99_ms=None, loop_lag_ms=None,
)  # fmt: skip


class VirtualClock:
    """A wall clock that follows trio's virtual time from a given start."""

    def __init__(self, begin_ns: int) -> None:
        self._begin_ns = begin_ns

    def wall_ns(self) -> int:
        return self._begin_ns + round(trio.current_time() * 1e9)

    def monotonic_ns(self) -> int:
        return self.wall_ns()

    def leap(self, seconds: int) -> None:
        self._begin_ns += seconds * SECOND_NS


class FakeReplica:
    """An in-memory single-node replica that timestamps entries and applies them to a Machine."""

    def __init__(self, wall: VirtualClock, *, commit_s: float = 0.001) -> None:
        self.machine = Machine()
        self.wall = wall
        self.commit_s = commit_s
        self.current = STATUS
        self.fails: list[ConsensusError] = []
        self.under_way = 0
        self.submitted_at: list[float] = []
        self.entries: list[tuple[int, list[Any]]] = []  # (time_ns, events) of each AdvanceClock

    def leads(self) -> bool:
        return self.current.role == "leader"

    def status(self) -> ReplicaStatus:
        return self.current

    def become(self, role: Role, *, can_commit: bool = True) -> None:
        self.current = replace(STATUS, role=role, can_commit=can_commit)

    def enter(self, command: commands.Command) -> list[Any]:
        machine = self.machine
        time_ns = max(machine.time_ns + 1, self.wall.wall_ns())
        (events,) = machine.apply(machine.index + 1, time_ns, [encode_command(command)])
        return events

    async def submit(self, raws: Sequence[bytes], *, timeout_s: float | None = None) -> list[Receipt]:
        assert len(raws) == 1
        self.under_way += 1
        assert self.under_way == 1, "two proposals at once"
        try:
            self.submitted_at.append(trio.current_time())
            await trio.sleep(self.commit_s)
            if self.fails:
                raise self.fails.pop(0)
            events = self.enter(commands.AdvanceClock())
            self.entries.append((self.machine.time_ns, events))
            return [Receipt(self.machine.index, 1, self.machine.time_ns, self.machine.digest(), events)]
        finally:
            self.under_way -= 1


def at(second: float) -> int:
    """Return a time on the test's Tuesday, in nanoseconds."""
    return moment(day_number(TUESDAY), 0) + round(second * SECOND_NS)


def phases(replica: FakeReplica) -> list[tuple[int, int]]:
    """Return (time_ns, phase) for each phase change."""
    return [(time_ns, e.phase) for time_ns, events in replica.entries for e in events if isinstance(e, SessionChanged)]


async def run_task(replica: FakeReplica, seconds: float, begun: bool = True, bars: Candles | None = None) -> None:
    candles = bars or Candles()
    keeper = ClockAdvancer(replica, replica.machine, replica.wall, lambda: begun, lambda: candles.due_ns)
    with trio.move_on_after(seconds):
        await keeper.run()


@pytest.mark.integration
async def test_candle_closes_on_time_without_a_trade(
    autojump_clock: trio.testing.MockClock,
) -> None:
    """Each open candle costs one entry, and none is proposed once all are closed."""
    replica, candles = FakeReplica(VirtualClock(at(NINE + 1))), Candles()
    replica.enter(commands.AdvanceClock())
    candles.trade("SHFE.cu2701", at(NINE + 1), TUESDAY, 1, 1, 1, 1)
    closed: list[tuple[int, float]] = []

    async def follow() -> None:  # lags the machine slightly, like `node.history.store`
        while True:
            closed.extend((bar.period, trio.current_time()) for bar in candles.close_due(replica.machine.time_ns))
            await trio.sleep(0.02)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(follow)
        await run_task(replica, 310, bars=candles)
        nursery.cancel_scope.cancel()
    over = [period for period in CLOCK_PERIODS if period <= 300]
    assert [period for period, _ in closed] == over
    for period, when in closed:
        assert period - 1 <= when < period - 1 + 0.1
    assert len(replica.entries) == len(over)


async def test_first_leader_opens_the_trading_day_immediately(autojump_clock: trio.testing.MockClock) -> None:
    replica = FakeReplica(VirtualClock(at(NINE - 100)))
    await run_task(replica, 1)
    assert [events[0] for _, events in replica.entries] == [ClockAdvanced(TUESDAY)]
    assert replica.submitted_at[0] < POLL_S


async def test_no_trading_day_opens_before_bootstrap(autojump_clock: trio.testing.MockClock) -> None:
    replica = FakeReplica(VirtualClock(at(NINE)))
    await run_task(replica, 5, begun=False)
    assert replica.submitted_at == []


@pytest.mark.integration
async def test_session_change_takes_one_entry_within_20_ms(
    autojump_clock: trio.testing.MockClock,
) -> None:
    replica = FakeReplica(VirtualClock(at(NINE - 30)))
    replica.enter(CALENDAR)
    await run_task(replica, 200)
    assert [phase for _, phase in phases(replica)] == [Phase.CONTINUOUS, Phase.BREAK, Phase.CLOSED]
    for (time_ns, _), due in zip(phases(replica), (NINE, NINE + 60, NINE + 120), strict=True):
        assert 0 <= time_ns - at(due) <= (POLL_S + replica.commit_s) * 1e9
    assert len(replica.entries) == 4  # including the entry that opened the day


async def test_deadline_moved_earlier_by_a_command_is_noticed(autojump_clock: trio.testing.MockClock) -> None:
    replica = FakeReplica(VirtualClock(at(NINE - 3_600)))
    replica.enter(CALENDAR)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(run_task, replica, 40)
        await trio.sleep(10)
        begin = NINE - 3_590 + 5
        replica.enter(commands.SetCalendar("morning", "SHFE", day=[(begin, begin + 60, int(Phase.CONTINUOUS))]))
    assert [phase for _, phase in phases(replica)] == [Phase.CONTINUOUS]
    assert 0 <= phases(replica)[0][0] - at(begin) <= (POLL_S + replica.commit_s) * 1e9


async def test_clock_jump_is_followed_promptly(
    autojump_clock: trio.testing.MockClock,
) -> None:
    replica = FakeReplica(VirtualClock(at(NINE - 3_600)))
    replica.enter(CALENDAR)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(run_task, replica, 2)
        await trio.sleep(1.1)
        replica.wall.leap(3_600)
        await trio.sleep(0.05)
        assert [phase for _, phase in phases(replica)] == [Phase.CONTINUOUS]


async def test_follower_and_leader_without_quorum_propose_nothing(
    autojump_clock: trio.testing.MockClock,
) -> None:
    replica = FakeReplica(VirtualClock(at(NINE)))
    replica.become("follower")
    await run_task(replica, 5)
    replica.become("leader", can_commit=False)
    await run_task(replica, 5)
    assert replica.submitted_at == []
    replica.become("leader")
    await run_task(replica, 1)
    assert len(replica.entries) == 1


async def test_new_leader_catches_up_in_time_order_with_one_entry(
    autojump_clock: trio.testing.MockClock,
) -> None:
    replica = FakeReplica(VirtualClock(at(NINE - 30)))
    replica.enter(CALENDAR)
    await run_task(replica, 1)
    replica.become("follower")
    await run_task(replica, 200)  # three session boundaries pass
    replica.become("leader")
    await run_task(replica, 1)
    assert len(replica.entries) == 2
    assert [e.phase for e in replica.entries[1][1][1:]] == [Phase.CONTINUOUS, Phase.BREAK, Phase.CLOSED]


async def test_failed_proposals_back_off_and_reset_after_a_success(
    autojump_clock: trio.testing.MockClock,
) -> None:
    replica = FakeReplica(VirtualClock(at(NINE - 40)))
    replica.enter(CALENDAR)
    replica.fails = [NotLeader(None, 1), *(OutcomeUnknown() for _ in range(9))]
    keeper = ClockAdvancer(replica, replica.machine, replica.wall, lambda: True)
    with trio.move_on_after(30):
        await keeper.run()
    assert len(replica.submitted_at) == 11
    pauses = [b - a - replica.commit_s for a, b in zip(replica.submitted_at, replica.submitted_at[1:], strict=False)]
    expected = [min(POLL_S * 2**i, BACK_OFF_S) for i in range(10)]
    assert all(abs(pause - wanted) < 1e-6 for pause, wanted in zip(pauses, expected, strict=True))
    assert len(replica.entries) == 1
    replica.fails = [OutcomeUnknown()]
    with trio.move_on_after(30):
        await keeper.run()
    assert abs(replica.submitted_at[12] - replica.submitted_at[11] - replica.commit_s - POLL_S) < 1e-6
    assert phases(replica)[0][1] == Phase.CONTINUOUS


async def test_only_one_proposal_is_in_flight(autojump_clock: trio.testing.MockClock) -> None:
    replica = FakeReplica(VirtualClock(at(NINE - 1)), commit_s=10)
    replica.enter(CALENDAR)
    await run_task(replica, 85)  # the fake replica fails on concurrent proposals
    assert len(replica.entries) == 2  # one opens the day, after 09:00, and one follows a minute later
    assert phases(replica)[-1][1] == Phase.BREAK


async def test_wall_clock_behind_the_log_does_not_delay_due_timers(
    autojump_clock: trio.testing.MockClock,
) -> None:
    replica = FakeReplica(VirtualClock(at(NINE - 600)))
    replica.enter(CALENDAR)
    await run_task(replica, 1)
    machine = replica.machine
    # timestamp from a leader whose clock was ahead
    machine.apply(machine.index + 1, at(NINE) + 1, [encode_command(CALENDAR)])
    machine.apply(machine.index + 1, at(NINE + 60) + 1, [encode_command(commands.RegisterUser("eve", "$2b$hash"))])
    await run_task(replica, 1)
    assert phases(replica) == [(at(NINE + 60) + 2, int(Phase.BREAK))]


async def test_entry_without_effect_is_not_retried_immediately(
    autojump_clock: trio.testing.MockClock,
) -> None:
    """Otherwise a timer that stays due would fill the log."""
    replica = FakeReplica(VirtualClock(at(NINE - 600)))
    replica.enter(CALENDAR)

    class Stuck(FakeReplica):
        async def submit(self, raws: Sequence[bytes], *, timeout_s: float | None = None) -> list[Receipt]:
            self.submitted_at.append(trio.current_time())
            await trio.sleep(self.commit_s)
            return [Receipt(1, 1, 1, b"", [ClockAdvanced(0)])]

    stuck = Stuck(replica.wall)
    await run_task(stuck, 1)
    assert 40 <= len(stuck.submitted_at) <= 50


async def test_a_blocked_command_is_retried_slowly(autojump_clock: trio.testing.MockClock) -> None:
    replica = FakeReplica(VirtualClock(at(NINE)))
    enter = replica.enter
    replica.enter = lambda _: enter(commands.RejectCommand("AdvanceClock"))
    await run_task(replica, 2.5 * BACK_OFF_S)
    assert len(replica.entries) == 3


async def test_a_liquidation_that_never_ends_at_level_7_is_slowed(autojump_clock: trio.testing.MockClock) -> None:
    market, _ = liquidated(19, 19, level=7)
    replica = FakeReplica(VirtualClock(market.machine.time_ns), commit_s=0.05)
    replica.machine = market.machine
    await run_task(replica, 3 * STALLED_S)
    assert len(replica.entries) == 3


@pytest.mark.integration
async def test_real_cluster_opens_the_first_day_once_across_a_failover(tmp_path: Path) -> None:
    def opened(cluster: LocalCluster) -> list[str]:
        lines = [line for node in cluster.config.nodes for line in cluster.log_path(node.name).read_text().splitlines()]
        return [line for line in lines if "a trading day opened" in line]

    async with LocalCluster.temporary(tmp_path, instruments=[]) as cluster:
        overview = await cluster.wait_until_ready()
        with trio.fail_after(100):
            while not opened(cluster):
                await trio.sleep(0.05)
        assert overview.leader is not None
        cluster.kill(overview.leader.node)
        await cluster.restart(overview.leader.node)
        await cluster.wait_until_ready()
        await trio.sleep(2 * POLL_S)
        assert len(opened(cluster)) == 1
