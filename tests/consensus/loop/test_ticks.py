"""Polling tasks that start at different times wake up together."""

from __future__ import annotations

import trio
import trio.testing

from consensus.loop.ticks import next_tick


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
