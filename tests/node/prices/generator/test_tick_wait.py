"""A postponed tick may wait for the generator's next log entry, but comes within half a second of the change."""

import random
from types import SimpleNamespace

import pytest
import trio

from tests.node.prices.generator.test_task import Exchange

MS = 10**6


@pytest.mark.parametrize("is_running", [True, False])
async def test_a_tick_waits_only_for_a_near_step_and_never_too_long(autojump_clock, is_running):
    exchange = Exchange()
    task = exchange.task
    machine = task._machine = SimpleNamespace(index=1, time_ns=0, generator=SimpleNamespace(running=is_running))
    rng = random.Random(1)
    waited = 0
    for _ in range(500):
        await trio.sleep(1)
        assert task.tick_due_ns(0) == 0
        changed_ns = machine.time_ns = exchange.wall_ns()
        due_ns = changed_ns + rng.randrange(500) * MS
        step_ms = rng.randrange(-100, 500)  # a step that is late may be stuck
        task._step_at = trio.current_time() + step_ms / 1000
        for _ in range(3):
            machine.index += rng.choice((1, 2))  # the task may miss an entry
            answer_ns = task.tick_due_ns(due_ns)
            assert due_ns <= answer_ns <= min(due_ns + 100 * MS, changed_ns + 500 * MS)
            assert answer_ns == due_ns or answer_ns >= changed_ns + step_ms * MS
            waited += answer_ns > due_ns
            machine.time_ns += 10 * MS
    assert bool(waited) == is_running
