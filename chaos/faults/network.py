"""Partitions and packet loss between network namespaces (`chaos.lab.network`)."""

from __future__ import annotations

import math
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from itertools import permutations

import trio

from chaos.faults import NotInjected
from chaos.lab.harness import Harness
from chaos.lab.network import Network, Rule


@dataclass(slots=True)
class _Dropping:
    """Base class of the faults that drop packets with a firewall rule until they are healed."""

    _rule: Rule | None = field(default=None, init=False)

    async def verify(self, harness: Harness) -> str:
        return await _cut(harness, self._rule)

    async def heal(self, harness: Harness) -> None:
        if self._rule is not None:
            self._rule.lift()


@dataclass(slots=True)
class Partition(_Dropping):
    """A network partition in which nodes can reach only the other nodes of their group. Groups may overlap: with {n1,
    n2} and {n2, n3}, only n2 reaches both others.
    """

    groups: Sequence[Collection[str]]
    name: str = field(default="partition", init=False)

    @property
    def target(self) -> str:
        return " | ".join(", ".join(sorted(group)) for group in self.groups)

    @property
    def affected(self) -> tuple[str, ...]:
        return tuple(node for group in self.groups for node in sorted(group))

    async def inject(self, harness: Harness) -> None:
        names = [node.name for node in harness.config.nodes]
        together = {pair for group in self.groups for pair in permutations(group, 2)}
        self._rule = network_of(harness).drop([pair for pair in permutations(names, 2) if pair not in together])


@dataclass(slots=True)
class OneWay(_Dropping):
    """A fault that drops all packets from the node `source` to the node `to`. Packets in the other direction still
    arrive.
    """

    source: str
    to: str
    name: str = field(default="one-way partition", init=False)

    @property
    def target(self) -> str:
        return f"{self.source} → {self.to}"

    @property
    def affected(self) -> tuple[str, ...]:
        return self.source, self.to

    async def inject(self, harness: Harness) -> None:
        self._rule = network_of(harness).drop([(self.source, self.to)])


@dataclass(slots=True)
class Loss(_Dropping):
    """A fault that randomly drops the fraction `share` of the packets between all nodes."""

    share: float
    name: str = field(default="packet loss", init=False)

    @property
    def target(self) -> str:
        return f"{self.share:.0%} between all nodes"

    @property
    def affected(self) -> tuple[str, ...]:
        return ()

    async def inject(self, harness: Harness) -> None:
        names = [node.name for node in harness.config.nodes]
        self._rule = network_of(harness).drop(list(permutations(names, 2)), self.share)

    async def verify(self, harness: Harness) -> str:
        rule = _injected(self._rule)
        for source, target in rule.pairs:
            rule.network.chatter(source, target)
        counts = rule.counts()
        for (source, target), (came, lost) in counts.items():
            # With a low share, chance alone often misses by half. Five standard deviations allow for that.
            expected = self.share * came
            tolerance = max(0.5 * expected, 5 * math.sqrt(expected * (1 - self.share)))
            if not came or abs(lost - expected) >= tolerance:
                raise NotInjected(
                    f"the packet loss is not as configured: {lost} of {came} packets from {source} to {target} "
                    f"were lost, not {self.share:.0%}"
                )
        came, lost = (sum(count) for count in zip(*counts.values(), strict=True))
        if not lost:
            raise NotInjected(f"the packet loss did not take effect: none of {came} packets was lost")
        return f"{lost} of {came} packets between the nodes were lost"


def network_of(harness: Harness) -> Network:
    if harness.network is None:
        raise NotInjected('network faults need namespaces, but the harness was opened without needs={"namespaces"}')
    return harness.network


def _injected(rule: Rule | None) -> Rule:
    if rule is None:
        raise NotInjected("the fault has not been injected")
    return rule


async def _cut(harness: Harness, rule: Rule | None) -> str:
    """Verify that a partition is in effect: a connection attempt from each source must time out, and the firewall must
    have dropped its packets.
    """
    rule = _injected(rule)
    reached: list[str] = []

    async def call(source: str, target: str) -> None:
        port = harness.config.node(target).raft.port
        if await trio.to_thread.run_sync(rule.network.connects, source, target, port):
            reached.append(f"{source} still reaches {target}")

    async with trio.open_nursery() as nursery:
        for pair in rule.pairs:
            nursery.start_soon(call, *pair)
    if reached:
        raise NotInjected("; ".join(reached))
    counts = rule.counts()
    silent = [f"{source} → {target}" for (source, target), (_, lost) in counts.items() if not lost]
    if silent:
        raise NotInjected(
            f"the partition did not take effect: no packets were dropped on the links {', '.join(silent)}"
        )
    return "; ".join(f"{source} → {target}: {lost} packets lost" for (source, target), (_, lost) in counts.items())
