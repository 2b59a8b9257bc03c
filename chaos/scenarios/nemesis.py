"""Scenarios that inject a random sequence of faults, chosen by the run's seed."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from typing import Final

import trio

from chaos.context import ScenarioContext
from chaos.faults import Fault
from chaos.faults.disk import SlowSyncs
from chaos.faults.network import Loss, OneWay, Partition
from chaos.faults.process import Kill, Pause, Stop
from chaos.faults.tcp import Delay, Hold, Reset
from chaos.scenarios.scenario import Scenario

ROUNDS: Final = 12
ROUNDS_OF_SMOKE: Final = 3
SECONDS: Final = (0.3, 3.0)  # range of fault durations

# Single-node faults leave a majority, so clients must make progress.
_NODES: Final[Sequence[Callable[[str], Fault]]] = (Kill, Pause, Stop, lambda node: Hold([node]))
# Network faults. The first node is the main target.
_LINKS: Final[Sequence[Callable[[str, str, str], Fault]]] = (
    lambda one, other, third: Partition([{one}, {other, third}]),
    lambda one, other, third: Partition([{one, third}, {other, third}]),
    lambda one, other, _: OneWay(one, other),
    lambda one, other, _: OneWay(other, one),
    lambda *_: Loss(0.2),
    lambda *_: Delay(0.03, 0.02, piece_bytes=500),
    lambda one, *_: Reset(one),
    lambda one, *_: Reset(one, half_open=True),
)


def _slow(node: str) -> Fault:
    return SlowSyncs(node, 0.1)


async def compose(stage: ScenarioContext) -> None:
    for _ in range(ROUNDS_OF_SMOKE if stage.smoke else ROUNDS):
        async with stage.fault(stage.rng.choice(_NODES)(await _target(stage))):
            await stage.trade(stage.rng.uniform(*SECONDS))
        if stage.rng.random() < 0.5:  # otherwise the next fault hits while this node catches up
            await stage.settle()
    await stage.settle()


async def storm(stage: ScenarioContext) -> None:
    """Inject network faults, half of them combined with a node fault. The cluster may lose its majority."""
    for _ in range(ROUNDS_OF_SMOKE if stage.smoke else ROUNDS):
        one = await _target(stage)
        others = [node.name for node in stage.rig.config.nodes if node.name != one]
        other, third = stage.rng.sample(others, 2)
        async with AsyncExitStack() as healed:
            await healed.enter_async_context(stage.fault(stage.rng.choice(_LINKS)(one, other, third)))
            await trio.sleep(stage.rng.uniform(*SECONDS))
            if stage.rng.random() < 0.5:
                fault = stage.rng.choice((*_NODES, _slow))(other)
                await healed.enter_async_context(stage.fault(fault))
                await trio.sleep(stage.rng.uniform(*SECONDS))
        await stage.settle()


async def _target(stage: ScenarioContext) -> str:
    """Pick the node for the next fault: the leader half of the time, and otherwise a random node."""
    if stage.rng.random() < 0.5:
        return await stage.rig.leader()
    return stage.rng.choice([node.name for node in stage.rig.config.nodes])


SCENARIOS = (
    Scenario(
        "random",
        "seeded random faults",
        "Random nodes are killed, paused, stopped and cut off; half of the faults target the leader.",
        compose,
        needs=frozenset({"proxy"}),
    ),
    Scenario(
        "storm",
        "combined network and node faults",
        "Partitions, packet loss, delays and resets, combined with crashes, pauses and slow disks.",
        storm,
        needs=frozenset({"namespaces", "proxy", "fuse"}),
    ),
)
