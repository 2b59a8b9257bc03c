"""Partitions and packet loss between network namespaces."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
import trio

from chaos.faults import NotInjected
from chaos.faults.network import Loss, OneWay, Partition, network_of
from chaos.lab import network
from chaos.lab.harness import Harness
from chaos.lab.network import OUTSIDE, Network

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(bool(network.why_not()), reason=f"no network namespaces: {network.why_not()}"),
]


@pytest.fixture
def three() -> Iterator[Network]:
    with Network(["n1", "n2", "n3"]) as machines:
        yield machines


def test_one_way_cut_blocks_connections_in_both_directions_until_healed(three: Network) -> None:
    cut = three.drop([("n1", "n2")])
    assert not three.connects("n1", "n2", 80)
    assert not three.connects("n2", "n1", 80)  # the answer is lost
    assert three.connects("n1", "n3", 80)
    ((came, lost),) = cut.counts().values()
    assert came == lost >= 2
    cut.lift()
    assert three.connects("n1", "n2", 80)


def test_dropped_packets_are_counted_and_rules_are_independent(three: Network) -> None:
    loss, cut = three.drop([("n1", "n2")], 0.3), three.drop([("n1", "n3")])
    loss_again = three.drop([("n2", "n1")], 0.3)
    loss.lift()
    three.chatter("n2", "n1")
    ((came, lost),) = loss_again.counts().values()
    assert came >= network.PROBE_PACKETS
    assert 0.15 < lost / came < 0.45
    assert not three.connects("n1", "n3", 80)
    cut.lift()
    assert three.connects("n1", "n3", 80)


def test_two_networks_can_use_the_same_addresses(three: Network) -> None:
    with Network(["n1", "n2"]) as other:
        cut = other.drop([("n1", "n2")])
        assert three.connects("n1", "n2", 80)
        assert not other.connects("n1", "n2", 80)
        cut.lift()


async def test_clients_can_connect_from_either_side_of_a_partition(tmp_path: Path) -> None:
    async with Harness.open(tmp_path, needs={"namespaces"}, instruments=[]) as harness:
        await harness.ready()
        old = await harness.leader()
        rest = {node.name for node in harness.config.nodes} - {old}
        partition = Partition([{old}, rest])
        with pytest.raises(NotInjected):
            await partition.verify(harness)
        await partition.inject(harness)
        assert f"{old} → " in await partition.verify(harness)
        with trio.fail_after(100):
            while (new := await harness.leader()) == old:  # noqa: ASYNC110 (other processes)
                await trio.sleep(0.05)
        assert new in rest
        for place, reached in ((OUTSIDE, {old, new}), (old, {old}), (new, {new})):
            with network_of(harness).beside(place):
                assert {name for name in (old, new) if await answers(harness.config.node(name).api_url)} == reached
        await partition.heal(harness)
        await harness.ready()
        for fault in (OneWay(new, old), Loss(0.3)):
            await fault.inject(harness)
            assert "lost" in await fault.verify(harness)
            await fault.heal(harness)
        await harness.ready()


async def answers(url: str) -> bool:
    async with httpx.AsyncClient(trust_env=False, verify=False, timeout=1) as client:
        try:
            return (await client.get(f"{url}/api/cluster")).status_code == 200
        except httpx.TimeoutException:
            return False
