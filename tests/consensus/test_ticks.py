"""Polling tasks that start at different times wake up together, but not with those of another node."""

from __future__ import annotations

import random

import pytest
import trio
import trio.testing

from consensus import ticks
from consensus.ticks import next_tick


async def test_pollers_share_their_wake_ups_and_keep_their_periods(autojump_clock: trio.testing.MockClock) -> None:
    woken: dict[float, list[float]] = {0.5: [], 1.0: []}

    async def poll(start_s: float, period_s: float) -> None:
        await trio.sleep(start_s)
        while trio.current_time() < 3:
            await trio.sleep_until(next_tick(period_s))
            woken[period_s].append(trio.current_time())

    async with trio.open_nursery() as nursery:
        nursery.start_soon(poll, 0.13, 0.5)
        nursery.start_soon(poll, 0.77, 1.0)
    assert woken == {0.5: [0.5, 1.0, 1.5, 2.0, 2.5, 3.0], 1.0: [2.0, 3.0]}


def test_nodes_on_one_clock_poll_at_different_moments(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ticks, "random", random.Random(1))

    async def first_wake_up() -> float:
        ticks.choose_phase()
        await trio.sleep_until(next_tick(1.0))
        woken = trio.current_time()
        assert 0.5 <= woken <= 1.5
        assert next_tick(0.25) == pytest.approx(woken + 0.25)
        assert next_tick(1.0) == pytest.approx(woken + 1.0)
        return woken

    moments = [trio.run(first_wake_up, clock=trio.testing.MockClock(autojump_threshold=0)) for _ in range(50)]
    assert {int(moment % 1 * 4) for moment in moments} == {0, 1, 2, 3}
