"""TCP faults: delay, jitter, fragmentation, stalls, resets and half-open connections (`chaos.lab.tcp_proxy`)."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from itertools import product
from typing import Final

import trio

from chaos.faults import NotInjected, OnOneNode
from chaos.lab.harness import Harness
from chaos.lab.network import OUTSIDE
from chaos.lab.tcp_proxy import Direction, Impairment, TcpProxy
from node.host.status.cluster_status import StatusPoller

EVIDENCE_TIMEOUT_S: Final = 10.0  # time for every proxy between running nodes to carry a heartbeat


@dataclass(slots=True)
class Delay:
    """A fault that delays the traffic in both directions on all node and client connections, without reordering it."""

    delay_s: float
    jitter_s: float = 0.0
    piece_bytes: int = 0  # maximum segment size; 0 for no fragmentation
    name: str = field(default="delay", init=False)

    @property
    def target(self) -> str:
        pieces = f" in pieces of {self.piece_bytes} bytes" if self.piece_bytes else ""
        return f"{1000 * self.delay_s:.0f} ± {1000 * self.jitter_s:.0f} ms{pieces} on all connections"

    @property
    def affected(self) -> tuple[str, ...]:
        return ()

    async def inject(self, harness: Harness) -> None:
        for way in _directions(harness.wires.values()):
            way.add(Impairment(self.delay_s, self.jitter_s, self.piece_bytes))

    async def verify(self, harness: Harness) -> str:
        ways = [wire.there for wire in _between_nodes(harness)]
        if not ways or any(way.delay_s < self.delay_s for way in ways):
            raise NotInjected("the network delay did not take effect: the TCP proxies are not set to that delay")
        with trio.move_on_after(EVIDENCE_TIMEOUT_S):
            while not all(way.carried for way in ways):  # noqa: ASYNC110 (many wires)
                await trio.sleep(0.02)
        late = [way.late_s for way in ways if way.late_s is not None]
        if len(late) < len(ways):
            raise NotInjected(
                f"cannot verify the injected network delay: {len(ways) - len(late)} of {len(ways)} connections "
                "carried no data"
            )
        least, greatest = min(low for low, _ in late), max(high for _, high in late)
        if least < self.delay_s - self.jitter_s:
            raise NotInjected(
                f"the delay is shorter than configured: a chunk was delayed by only {1000 * least:.1f} ms"
            )
        carried = sum(way.carried for way in ways)
        return f"{carried} chunks of data between the nodes took {1000 * least:.0f} to {1000 * greatest:.0f} ms"

    async def heal(self, harness: Harness) -> None:
        for way in _directions(harness.wires.values()):
            way.remove(Impairment(self.delay_s, self.jitter_s, self.piece_bytes))


@dataclass(slots=True)
class RoundTrip:
    """A fault that adds a round trip between `nodes` and the other nodes, as if they were in another city."""

    nodes: Sequence[str]
    round_trip_s: float
    name: str = field(default="distance", init=False)

    @property
    def target(self) -> str:
        return f"{', '.join(self.nodes)}, {1000 * self.round_trip_s:.0f} ms away"

    @property
    def affected(self) -> tuple[str, ...]:
        return tuple(self.nodes)

    async def inject(self, harness: Harness) -> None:
        for way in _directions(_across(harness, self.nodes)):
            way.add(Impairment(self.round_trip_s / 2))

    async def verify(self, harness: Harness) -> str:
        """Verify that a proxy has delayed data. Other faults may keep the rest of them idle."""
        ways = _directions(_across(harness, self.nodes))
        with trio.move_on_after(EVIDENCE_TIMEOUT_S):
            while True:
                shortest_s = min((way.late_s[0] for way in ways if way.late_s is not None), default=0.0)
                if round(shortest_s, 6) >= round(self.round_trip_s / 2, 6):
                    return f"the round trip takes at least {2000 * shortest_s:.0f} ms"
                await trio.sleep(0.02)
        raise NotInjected(f"no data of {', '.join(self.nodes)} was delayed within {EVIDENCE_TIMEOUT_S:g} s")

    async def heal(self, harness: Harness) -> None:
        for way in _directions(_across(harness, self.nodes)):
            way.remove(Impairment(self.round_trip_s / 2))


@dataclass(slots=True)
class Distance(RoundTrip):
    """The round trip of one node in a healthy cluster, which that node must itself measure to every other node."""

    async def verify(self, harness: Harness) -> str:
        (node,) = self.nodes
        async with StatusPoller(harness.config) as poller:
            with trio.move_on_after(EVIDENCE_TIMEOUT_S):
                while True:
                    view = (await poller.ask(harness.config.node(node))).view
                    members = () if view is None else view.members
                    seen_ms = [member.round_trip_ms or 0.0 for member in members if member.name != node]
                    if min(seen_ms, default=0.0) >= 1000 * self.round_trip_s:
                        return f"{node} measures round trips of {min(seen_ms):.0f} to {max(seen_ms):.0f} ms"
                    await trio.sleep(0.2)
        raise NotInjected(f"{node} does not measure the round trip that was injected")


@dataclass(slots=True)
class Hold:
    """A fault that stalls all TCP traffic between `nodes` and the other nodes, like a partition but without network
    namespaces.

    Existing connections stay open, and new ones hang.
    """

    nodes: Collection[str]
    name: str = field(default="held connections", init=False)

    @property
    def target(self) -> str:
        return ", ".join(self.nodes)

    @property
    def affected(self) -> tuple[str, ...]:
        return tuple(self.nodes)

    async def inject(self, harness: Harness) -> None:
        for way in _directions(self._wires(harness)):
            way.add(Impairment(held=True))

    async def verify(self, harness: Harness) -> str:
        """Verify that the proxies forward no traffic for several heartbeat intervals."""
        wires = self._wires(harness)
        if not wires or not all(wire.there.held and wire.back.held for wire in wires):
            raise NotInjected("the network stall did not take effect: the TCP proxies are not set to hold back traffic")
        before = [wire.there.carried for wire in wires]
        await trio.sleep(4 * harness.config.raft.heartbeat_ms / 1000)
        if any(wire.there.carried > count for wire, count in zip(wires, before, strict=True)):
            raise NotInjected("traffic is still being forwarded, although the proxies should be holding it back")
        return f"{len(wires)} proxies with {sum(wire.connections for wire in wires)} connections carry nothing"

    async def heal(self, harness: Harness) -> None:
        for way in _directions(self._wires(harness)):
            way.remove(Impairment(held=True))

    def drop_held_data(self, harness: Harness) -> None:
        """Reset the stalled connections, so that healing does not deliver what they hold."""
        for wire in self._wires(harness):
            wire.reset()

    def _wires(self, harness: Harness) -> list[TcpProxy]:
        return _across(harness, self.nodes)


@dataclass(slots=True)
class Cut(Hold):
    """A fault that stalls the TCP traffic between `nodes` and `to`, both ways, and leaves all other links alone."""

    to: Collection[str] = ()
    name: str = field(default="cut link", init=False)

    @property
    def target(self) -> str:
        return f"{', '.join(self.nodes)} ↔ {', '.join(self.to)}"

    @property
    def affected(self) -> tuple[str, ...]:
        return (*self.nodes, *self.to)

    def _wires(self, harness: Harness) -> list[TcpProxy]:
        links = [*product(self.nodes, self.to), *product(self.to, self.nodes)]
        return [harness.wires[link] for link in links]


@dataclass(slots=True)
class HoldAll(Hold):
    """A fault that stalls all TCP traffic between the nodes, so that none of them has a majority."""

    name: str = field(default="lost majority", init=False)

    def _wires(self, harness: Harness) -> list[TcpProxy]:
        return [wire for (source, _), wire in harness.wires.items() if source != OUTSIDE]


@dataclass(slots=True)
class Reset(OnOneNode):
    """A fault that resets all TCP connections to and from a node. With `half_open`, the side that opened a connection
    does not notice until the fault is healed.
    """

    target: str
    half_open: bool = False
    _broken: int = field(default=0, init=False)

    @property
    def name(self) -> str:
        return "half-open connections" if self.half_open else "reset connections"

    async def inject(self, harness: Harness) -> None:
        for (source, target), wire in harness.wires.items():
            if self.target in (source, target):
                self._broken += wire.half_open() if self.half_open else wire.reset()

    async def verify(self, harness: Harness) -> str:
        if not self._broken:
            raise NotInjected(f"{self.target} had no connection to reset, so the fault had no effect")
        return f"{self._broken} connections of {self.target} were broken"

    async def heal(self, harness: Harness) -> None:
        for wire in harness.wires.values():
            wire.hang_up()


def _directions(wires: Iterable[TcpProxy]) -> list[Direction]:
    return [way for wire in wires for way in (wire.there, wire.back)]


def _across(harness: Harness, nodes: Collection[str]) -> list[TcpProxy]:
    """Return the TCP proxies between `nodes` and the other nodes."""
    return [
        wire
        for (source, target), wire in harness.wires.items()
        if source != OUTSIDE and (source in nodes) != (target in nodes)
    ]


def _between_nodes(harness: Harness) -> list[TcpProxy]:
    """Return the TCP proxies that carry the traffic between running nodes."""
    running = {node.name for node in harness.config.nodes if harness.cluster.is_running(node.name)}
    return [wire for ends, wire in harness.wires.items() if set(ends) <= running]
