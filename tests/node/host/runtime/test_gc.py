from __future__ import annotations

import gc
import weakref
from collections.abc import Iterator
from itertools import pairwise

import pytest
import trio
import trio.testing

from node.host.runtime.gc import FULL_JITTER_S, FULL_S, YOUNG_COMMANDS, Collector


class Cycle:
    """A reference cycle, which only the garbage collector can free."""

    def __init__(self) -> None:
        self.itself = self


@pytest.fixture
def collector() -> Iterator[Collector]:
    yield Collector()
    gc.unfreeze()
    gc.enable()


def new_cycle() -> weakref.ref[Cycle]:
    return weakref.ref(Cycle())


def test_automatic_gc_is_off_and_applied_commands_trigger_a_young_collection(collector: Collector) -> None:
    assert not gc.isenabled()
    garbage = new_cycle()
    collector.applied(YOUNG_COMMANDS - 1)
    assert garbage() is not None
    collector.applied(1)
    assert garbage() is None


def test_no_collection_scans_a_loaded_state(collector: Collector) -> None:
    state = Cycle()
    collector.loaded()
    assert not any(tracked is state for tracked in gc.get_objects())


async def test_idle_node_collects_young_objects_and_runs_full_collections_when_it_can_pause(
    collector: Collector, autojump_clock: trio.testing.MockClock
) -> None:
    waits = True
    async with trio.open_nursery() as nursery:
        nursery.start_soon(collector.run, lambda: not waits)
        await trio.sleep(0.5)
        garbage = new_cycle()
        await trio.sleep(1)
        assert garbage() is None
        old = new_cycle()
        survivor = old()
        assert survivor is not None
        await trio.sleep(5)  # it is now in an older generation
        del survivor
        await trio.sleep(5)
        assert old() is not None
        waits = False
        await trio.sleep(FULL_S + FULL_JITTER_S)
        assert old() is None
        nursery.cancel_scope.cancel()


async def test_nodes_that_start_together_do_not_keep_pausing_together(
    collector: Collector, autojump_clock: trio.testing.MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(gc, "collect", lambda generation: 0)
    first, second = list[float](), list[float]()
    with trio.move_on_after(12 * FULL_S):
        async with trio.open_nursery() as nursery:
            for times in (first, second):
                nursery.start_soon(collector.run, lambda times=times: bool(times.append(trio.current_time())))
    assert first != second
    assert all(abs(later - earlier - FULL_S) <= FULL_JITTER_S + 1 for earlier, later in pairwise(first))
