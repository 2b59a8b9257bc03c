"""TCP faults: delay, jitter, fragmentation, stalls, resets and half-open connections (`chaos.tcp_proxy`)."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Final

import trio

from chaos.faults import NotInjected
from chaos.harness import Harness
from chaos.network import OUTSIDE
from chaos.tcp_proxy import TcpProxy
from node.observability.cluster_status import StatusPoller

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

    async def inject(self, harness: Harness) -> None:
        for wire in harness.wires.values():
            for way in (wire.there, wire.back):
                way.change(delay_s=self.delay_s, jitter_s=self.jitter_s, piece_bytes=self.piece_bytes)

    async def verify(self, harness: Harness) -> str:
        ways = [wire.there for wire in _between_nodes(harness)]
        if not ways or any(way.delay_s != self.delay_s for way in ways):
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
        for wire in harness.wires.values():
            wire.there.change()
            wire.back.change()


@dataclass(slots=True)
class Distance:
    """A fault that adds a round trip between one node and the others, as if it were in another city."""

    node: str
    round_trip_s: float
    name: str = field(default="distance", init=False)

    @property
    def target(self) -> str:
        return f"{self.node}, {1000 * self.round_trip_s:.0f} ms away"

    async def inject(self, harness: Harness) -> None:
        self._delay(harness, self.round_trip_s / 2)

    async def verify(self, harness: Harness) -> str:
        """Verify that the node itself measures the round trip to every other node."""
        async with StatusPoller(harness.config) as poller:
            with trio.move_on_after(EVIDENCE_TIMEOUT_S):
                while True:
                    view = (await poller.ask(harness.config.node(self.node))).view
                    members = () if view is None else view.members
                    seen_ms = [member.round_trip_ms or 0.0 for member in members if member.name != self.node]
                    if min(seen_ms, default=0.0) >= 1000 * self.round_trip_s:
                        return f"{self.node} measures round trips of {min(seen_ms):.0f} to {max(seen_ms):.0f} ms"
                    await trio.sleep(0.2)
        raise NotInjected(f"{self.node} does not measure the round trip that was injected")

    async def heal(self, harness: Harness) -> None:
        self._delay(harness, 0.0)

    def _delay(self, harness: Harness, delay_s: float) -> None:
        for ends, wire in harness.wires.items():
            if self.node in ends and OUTSIDE not in ends:
                wire.there.change(delay_s=delay_s)
                wire.back.change(delay_s=delay_s)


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

    async def inject(self, harness: Harness) -> None:
        for wire in self._wires(harness):
            wire.there.change(held=True)
            wire.back.change(held=True)

    async def verify(self, harness: Harness) -> str:
        """Verify that the proxies forward no traffic for several heartbeat intervals."""
        wires = self._wires(harness)
        if not wires or not all(wire.there.held and wire.back.held for wire in wires):
            raise NotInjected("the network stall did not take effect: the TCP proxies are not set to hold back traffic")
        before = [wire.there.carried for wire in wires]
        await trio.sleep(4 * harness.config.raft.heartbeat_ms / 1000)
        if [wire.there.carried for wire in wires] != before:
            raise NotInjected("traffic is still being forwarded, although the proxies should be holding it back")
        return f"{len(wires)} proxies with {sum(wire.connections for wire in wires)} connections carry nothing"

    async def heal(self, harness: Harness) -> None:
        for wire in self._wires(harness):
            wire.there.change()
            wire.back.change()

    def _wires(self, harness: Harness) -> list[TcpProxy]:
        inside = set(self.nodes)
        return [
            wire
            for (source, target), wire in harness.wires.items()
            if source != OUTSIDE and (source in inside) != (target in inside)
        ]


@dataclass(slots=True)
class HoldAll(Hold):
    """A fault that stalls all TCP traffic between the nodes, so that none of them has a majority."""

    name: str = field(default="lost majority", init=False)

    def _wires(self, harness: Harness) -> list[TcpProxy]:
        return [wire for (source, _), wire in harness.wires.items() if source != OUTSIDE]


@dataclass(slots=True)
class Reset:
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


def _between_nodes(harness: Harness) -> list[TcpProxy]:
    """Return the TCP proxies that carry the traffic between running nodes."""
    running = {node.name for node in harness.config.nodes if harness.cluster.is_running(node.name)}
    return [wire for ends, wire in harness.wires.items() if set(ends) <= running]
