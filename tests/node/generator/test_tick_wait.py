"""A postponed tick waits for the generator's next log entry, but only briefly."""

from __future__ import annotations

from functools import partial

import pytest
import trio

from node.exchange.commands import SetGenerator
from node.generator.profile import STEP_NS
from tests.node.generator.test_task import Exchange

MS = 10**6


@pytest.mark.parametrize("step_s", [0, 60], ids=["quick steps", "a stuck step"])
async def test_a_tick_waits_at_most_100_ms_and_only_while_the_generator_runs(autojump_clock, step_s) -> None:
    exchange = Exchange()
    task = exchange.task
    task.step = partial(trio.sleep, step_s)
    dues = [exchange.wall_ns() + offset for offset in range(-STEP_NS, 2 * STEP_NS, 10 * MS)]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(task.run)
        await trio.sleep(1)
        assert [task.tick_due_ns(due_ns) for due_ns in dues] == dues
        exchange.do(SetGenerator(True, 7))
        for _ in range(20):
            await trio.sleep(0.07)
            waits = {task.tick_due_ns(due_ns) - due_ns for due_ns in dues}
            assert waits <= {0, 100 * MS}
            assert 100 * MS in waits
            assert task.tick_due_ns(0) == 0, "no tick is postponed"
        nursery.cancel_scope.cancel()


async def test_a_tick_does_not_wait_for_a_step_that_is_far_off(autojump_clock) -> None:
    exchange = Exchange()
    exchange.do(SetGenerator(True, 7))
    stepped = trio.Event()

    async def step() -> None:
        stepped.set()

    exchange.task.step = step
    async with trio.open_nursery() as nursery:
        nursery.start_soon(exchange.task.run)
        await stepped.wait()
        await trio.sleep(0.01)
        due_ns = exchange.wall_ns() + 100 * MS
        assert exchange.task.tick_due_ns(due_ns) == due_ns
        nursery.cancel_scope.cancel()
