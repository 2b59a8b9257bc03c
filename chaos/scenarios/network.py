"""Network scenarios: partitions, packet loss and delay. Clients reach both sides of every partition."""

from __future__ import annotations

from typing import Final

from chaos.context import FOLLOWER, LEADER, ScenarioContext
from chaos.faults.network import Loss, OneWay, Partition
from chaos.faults.tcp import Delay
from chaos.scenarios.scenario import Scenario

_NAMESPACES: Final = frozenset({"namespaces"})


async def isolate_the_leader(stage: ScenarioContext) -> None:
    leader, *others = await stage.nodes()
    async with stage.fault(Partition([{leader}, set(others)])):
        await stage.trade(3)
    await stage.settle()


async def cut_each_way(stage: ScenarioContext) -> None:
    for source, target in stage.some([(LEADER, FOLLOWER), (FOLLOWER, LEADER)]):
        nodes = await stage.nodes()
        async with stage.fault(OneWay(nodes[source], nodes[target])):
            await stage.trade(3)
        await stage.settle()


async def leave_one_bridge(stage: ScenarioContext) -> None:
    leader, follower, bridge = await stage.nodes()
    async with stage.fault(Partition([{leader, bridge}, {follower, bridge}])):
        await stage.trade(3)
    await stage.settle()


async def lose_packets(stage: ScenarioContext) -> None:
    async with stage.fault(Loss(0.3)):
        await stage.trade(5)
    await stage.settle()


async def delay_everything(stage: ScenarioContext) -> None:
    async with stage.fault(Delay(0.1, 0.08)):
        await stage.trade(5)
    await stage.settle()


SCENARIOS = (
    Scenario(
        "S05",
        "isolate the leader",
        "The leader is cut off from both followers while clients send requests to both sides.",
        isolate_the_leader,
        needs=_NAMESPACES,
        without_root="qaexchange chaos run examples/chaos/isolated-leader.toml",
    ),
    Scenario(
        "S06",
        "cut one way",
        "Packets from the leader to a follower are dropped, then those in the other direction.",
        cut_each_way,
        needs=_NAMESPACES,
    ),
    Scenario(
        "S07",
        "leave one bridge",
        "The leader and one follower are cut off from each other; the third node reaches both.",
        leave_one_bridge,
        needs=_NAMESPACES,
    ),
    Scenario("S08", "lose packets", "30 % of the packets between the nodes are lost.", lose_packets, needs=_NAMESPACES),
    Scenario(
        "S09",
        "delay everything",
        "All node and client traffic is delayed by 100 ± 80 ms, with election timeouts to match.",
        delay_everything,
        needs=frozenset({"proxy"}),
        overrides={
            "raft": {"heartbeat_ms": 100, "election_min_ms": 1500, "election_max_ms": 3000, "submit_timeout_ms": 5000}
        },
    ),
)
