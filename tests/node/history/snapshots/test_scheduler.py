"""Scheduling snapshots by replay time."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import cast

import pytest
import trio
import trio.testing

from api.socket_backend.publishing.hub import Hub
from benchmarks.workloads import entries, synth
from consensus.errors import SnapshotFailed
from node.exchange.machine import Machine
from node.history.snapshots.scheduler import POLL_S, REPLAY_FACTOR, REPLAY_S, RETRY_S, SnapshotScheduler
from node.history.store import History
from node.host.runtime.clock import SystemClock
from node.host.runtime.gc import Collector
from node.server.observability.meters import EntryMeter, OrderMeter
from node.server.state_machine import ExchangeStateMachine
from node.views.candles import Candles
from node.views.quotes import Quotes
from node.views.tape import Tape


@dataclass
class Node:
    """A fake node with a replay cost and a snapshot cost."""

    replay_s: float = 0.0
    snapshot_s: float = 0.0
    notes: int = 0  # entries queued in the history
    fails: bool = False
    taken: int = 0

    async def take(self) -> int:
        assert not self.notes, "it would stand still for all these"
        self.taken += 1
        if self.fails:
            raise SnapshotFailed("no room")
        self.replay_s = 0.0
        return 1

    def drain(self, *, until: object) -> bool:
        self.notes = max(0, self.notes - 1)
        return not self.notes


@pytest.mark.parametrize(
    ("replay_s", "snapshot_s", "due"),
    [
        (REPLAY_S, 0.0, False),
        (REPLAY_S + 0.1, 0.0, True),
        (REPLAY_S + 0.1, 1.0, False),
        (REPLAY_FACTOR * 1.0 + 0.1, 1.0, True),
    ],
)
async def test_a_snapshot_is_due_when_replay_is_slow_and_outweighs_its_cost(
    replay_s: float, snapshot_s: float, due: bool, autojump_clock: trio.testing.MockClock
) -> None:
    node = Node(replay_s, snapshot_s, notes=3)
    with trio.move_on_after(2.5 * POLL_S):
        await SnapshotScheduler(node, cast(History, node), node.take).run()
    assert node.taken == due


@pytest.mark.parametrize(("replay_s", "due"), [(19, False), (21, True)])
def test_many_packed_trades_delay_a_cheap_snapshot(replay_s, due):
    node = Node(replay_s, snapshot_s=0.1)
    assert SnapshotScheduler(node, cast(History, node), node.take, packed_bytes=lambda: 30_000_000).due() == due


async def test_a_failed_snapshot_is_retried_after_a_delay(autojump_clock: trio.testing.MockClock) -> None:
    node = Node(replay_s=100.0, notes=1, fails=True)
    with trio.move_on_after(2 * RETRY_S):
        await SnapshotScheduler(node, cast(History, node), node.take).run()
    assert node.taken == 2


@pytest.fixture
def collector() -> Iterator[Collector]:
    yield Collector()
    gc.enable()


async def test_a_snapshot_resets_the_replay_time(tmp_path: Path, collector: Collector) -> None:
    machine, candles, quotes, clock = Machine(), Candles(), Quotes(), SystemClock()
    history = History(tmp_path / "history", machine, candles, quotes)
    history.open()
    exchange = ExchangeStateMachine(
        machine, Tape(), Hub(machine, candles, quotes), OrderMeter(clock), EntryMeter(clock), collector, candles,
        quotes, history,
    )  # fmt: skip
    workload = synth(10, 1_000)
    for index, commands in enumerate(entries([*workload.setup, *workload.commands], 100), start=1):
        exchange.apply(index, 1, index * 1_000, commands)
    before_s = exchange.replay_s
    assert before_s > 0 and exchange.snapshot_s == 0
    with (tmp_path / "snapshot").open("wb") as file:
        await exchange.snapshot(file.fileno())
    assert exchange.replay_s < before_s / 10
    assert exchange.snapshot_s > 0
    assert history.lsm.durable_index == machine.index
    history.close()
