"""The event loop's clock."""

from __future__ import annotations

import time

import trio

from node.host.runtime.loop_clock import LoopClock


def test_the_event_loop_follows_the_monotonic_clock_and_fires_its_timers() -> None:
    async def main() -> None:
        assert time.perf_counter() <= trio.current_time() <= time.perf_counter()
        deadline = trio.current_time() + 0.01
        await trio.sleep_until(deadline)
        assert time.perf_counter() >= deadline

    trio.run(main, clock=LoopClock())
