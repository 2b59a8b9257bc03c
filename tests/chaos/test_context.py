"""Scenario scripts choose the right targets and detect stuck clusters, tested with a fake context."""

from __future__ import annotations

import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from io import BytesIO
from types import SimpleNamespace
from typing import Any, cast

import pytest
import trio

from chaos.context import ScenarioContext
from chaos.faults import Fault
from chaos.load.traffic import Stuck
from chaos.records.history import History
from chaos.scenarios import CATALOGUE
from chaos.scenarios.disk import FATAL


class Rehearsal(ScenarioContext):
    """A fake context in which the leader changes after every fault. `status` is the exit status of nodes that must
    stop.
    """

    def __init__(self, seed: int = 1, status: int | None = FATAL) -> None:
        names = ["n1", "n2", "n3"]
        cluster = SimpleNamespace(
            is_running=lambda _: status is None, exit_status=lambda _: status, log_tail=lambda _: "stops"
        )
        config = SimpleNamespace(nodes=[SimpleNamespace(name=name) for name in names])
        harness = SimpleNamespace(config=config, cluster=cluster, leader=self._leader)
        super().__init__(cast(Any, harness), cast(Any, None), random.Random(seed), smoke=False)
        self.names = names
        self.struck: list[int | None] = []  # per fault: the leader's position in its target

    async def _leader(self) -> str:
        return self.names[0]

    @asynccontextmanager
    async def fault(self, fault: Fault) -> AsyncIterator[None]:
        ends = fault.target.split(" → ")
        self.struck.append(ends.index(self.names[0]) if self.names[0] in ends else None)
        yield
        self.names = [*self.names[1:], self.names[0]]

    async def trade(self, seconds: float = 1.0) -> None:
        pass

    async def settle(self) -> None:
        pass

    def note(self, text: str) -> None:
        pass


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize(("scenario", "struck"), [("S06", {0, 1}), ("S10", {0, None}), ("S16", {0, None})])
async def test_faults_target_the_current_leader_and_follower(scenario: str, struck: set[int | None], seed: int) -> None:
    stage = Rehearsal(seed)
    await CATALOGUE[scenario].script(stage)
    assert set(stage.struck) == struck


@pytest.mark.parametrize("scenario", ["S10", "S11"])
async def test_node_that_survives_a_fatal_disk_fault_fails_the_run(
    scenario: str, autojump_clock: trio.testing.MockClock
) -> None:
    with pytest.raises(Stuck, match="should have stopped by itself, but: still running"):
        await CATALOGUE[scenario].script(Rehearsal(status=None))


async def test_trade_requires_a_new_request_to_be_acknowledged(autojump_clock: trio.testing.MockClock) -> None:
    async def acknowledged_after(at_s: float) -> None:
        if at_s >= 0.1:  # only requests from before this time were acknowledged
            await trio.sleep_forever()

    with History(BytesIO(), clock=trio.current_time) as history:
        traffic = SimpleNamespace(history=history, workload=SimpleNamespace(acknowledged_after=acknowledged_after))
        stage = ScenarioContext(cast(Any, None), cast(Any, traffic), random.Random(1), smoke=True)
        with pytest.raises(Stuck, match=r"no request sent after 2\.0 s"):
            await stage.trade(2)
