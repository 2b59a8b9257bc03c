"""Client work never starves consensus, however many tasks are runnable."""

from __future__ import annotations

import sys
from math import inf

import pytest
import trio
import trio.testing

from consensus.loop.scheduler import BUDGET_S, REST_S, Scheduler
from consensus.monitoring.latency import Histogram

PIECE_S = BUDGET_S / 5  # one unit of a task's work
TASKS = 200


class Loop:
    """Worker tasks on a fake clock, and a consensus pump that runs whenever one of them wakes it."""

    def __init__(self) -> None:
        self.now = 0.0
        self.hurry = trio.Event()
        self.turns = Scheduler(lambda: self.now, lambda: self.hurry.set())
        self.worked: list[int] = []
        self.between: list[float] = []  # intervals between pump iterations

    async def pump(self) -> None:
        while True:
            await self.hurry.wait()
            self.hurry = trio.Event()
            self.between.append(self.now)
            self.turns.renew()

    async def work(self, number: int, times: int = 1) -> None:
        for _ in range(times):
            await self.turns.take()
            self.worked.append(number)
            self.now += PIECE_S
            await trio.lowlevel.checkpoint()


async def run(loop: Loop, workers: dict[int, int]) -> None:
    async with trio.open_nursery() as nursery:
        nursery.start_soon(loop.pump)
        async with trio.open_nursery() as working:
            for number, times in workers.items():
                working.start_soon(loop.work, number, times)
        nursery.cancel_scope.cancel()


async def test_consensus_waits_at_most_the_budget_plus_one_unit_of_work() -> None:
    loop = Loop()
    await run(loop, dict.fromkeys(range(TASKS), 1))
    assert sorted(loop.worked) == list(range(TASKS))
    stretches = [after - before for before, after in zip([0.0, *loop.between], [*loop.between, loop.now], strict=True)]
    assert max(stretches) <= BUDGET_S + 2 * PIECE_S


async def test_a_busy_task_yields_to_the_others() -> None:
    loop = Loop()
    await run(loop, {0: 1000, **dict.fromkeys(range(1, TASKS), 1)})
    last_of_the_others = max(position for position, number in enumerate(loop.worked) if number)
    assert loop.worked[:last_of_the_others].count(0) < TASKS / 4


async def test_no_checkpoint_is_needed_within_the_budget() -> None:
    loop = Loop()
    with trio.CancelScope() as scope:
        scope.cancel()  # a checkpoint would raise
        await loop.turns.take()
    assert not scope.cancelled_caught
    assert not loop.hurry.is_set()


async def test_a_cancelled_task_leaves_the_queue() -> None:
    loop = Loop()
    await loop.turns.take()
    loop.now += BUDGET_S
    with trio.move_on_after(0):
        await loop.turns.take()
    assert loop.turns.waiting_s == 0.0
    loop.turns.renew()
    await loop.turns.take()


async def test_tasks_do_not_wait_if_consensus_is_not_running() -> None:
    loop = Loop()
    await loop.turns.take()
    loop.now += BUDGET_S
    async with trio.open_nursery() as nursery:
        for _ in range(TASKS):
            nursery.start_soon(loop.turns.take)
        await trio.testing.wait_all_tasks_blocked()
        loop.turns.end()


@pytest.mark.parametrize(("duration_s", "within"), [(0.0, 0.001), (0.001, 0.001), (0.0011, 0.002), (9.0, inf)])
def test_a_duration_counts_from_the_first_bucket_that_holds_it(duration_s: float, within: float) -> None:
    histogram = Histogram()
    histogram.add(duration_s)
    assert next(bound_s for bound_s, count in histogram.seen().counts if count) == within
    assert histogram.seen().counts[-1] == (inf, 1)


async def test_a_resting_task_resumes_after_a_late_enough_iteration() -> None:
    loop = Loop()
    rested: list[float] = []

    async def rest() -> None:
        await loop.turns.rest()
        rested.append(loop.now)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(rest)
        nursery.start_soon(loop.turns.rest)
        await trio.testing.wait_all_tasks_blocked()
        for _ in range(3):
            loop.now += REST_S / 2
            loop.turns.renew()
            await trio.testing.wait_all_tasks_blocked()
        assert rested == [REST_S]
        nursery.start_soon(rest)
        await trio.testing.wait_all_tasks_blocked()
        loop.turns.end()  # releases all waiting tasks


async def test_a_rested_task_queues_behind_waiting_tasks() -> None:
    loop = Loop()
    await loop.turns.take()
    loop.now += BUDGET_S

    async def rest() -> None:
        await loop.turns.rest()
        loop.worked.append(-1)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(rest)
        for number in range(TASKS):
            nursery.start_soon(loop.work, number)
        await trio.testing.wait_all_tasks_blocked()
        loop.now += REST_S
        while len(loop.worked) <= TASKS:
            loop.turns.renew()
            await trio.testing.wait_all_tasks_blocked()
    assert loop.worked.index(-1) > TASKS / 2


async def test_an_admitted_task_is_not_overtaken_before_it_runs() -> None:
    loop = Loop()
    await loop.turns.take()
    loop.now += BUDGET_S
    async with trio.open_nursery() as nursery:
        nursery.start_soon(loop.work, 0)
        await trio.testing.wait_all_tasks_blocked()
        loop.now += 1.0
        loop.turns.renew()
        assert loop.turns.waiting_s == pytest.approx(1.0)
        assert not loop.turns.at_once()
    assert loop.turns.waiting_s == 0.0 and loop.turns.at_once()


async def test_requeued_tasks_keep_their_arrival_order() -> None:
    """trio randomly runs them in that order or in reverse."""
    loop = Loop()
    await loop.turns.take()
    loop.now += BUDGET_S
    came: dict[int, float] = {}
    async with trio.open_nursery() as nursery:
        for number in range(TASKS):
            came[number] = loop.now = loop.now + 1.0
            nursery.start_soon(loop.work, number)
            await trio.testing.wait_all_tasks_blocked()
        while left := came.keys() - loop.worked:
            assert loop.turns.waiting_s == loop.now - came[min(left)]
            loop.turns.renew()
            await trio.testing.wait_all_tasks_blocked()


async def test_cancelling_many_waiting_tasks_takes_linear_work() -> None:
    loop, lines = Loop(), []

    def trace(frame, _event, _argument):
        if frame.f_globals.get("__name__") != Scheduler.__module__:
            return None
        lines.append(frame.f_lineno)
        return trace

    async with trio.open_nursery() as nursery:
        for number in range(TASKS):
            nursery.start_soon(loop.work, number)
        await trio.testing.wait_all_tasks_blocked()
        before = sys.gettrace()
        sys.settrace(trace)
        nursery.cancel_scope.cancel()
    sys.settrace(before)
    assert TASKS < len(lines) < 40 * TASKS
    loop.turns.renew()
    assert loop.turns.at_once() and not loop.turns.waiting_s
