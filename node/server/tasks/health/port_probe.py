"""Notices when a FIX port or a CTP front of `cluster.toml` is closed.

Each node tries its own FIX port, the leader's, and the fronts. These addresses are meant for clients, and a firewall or
NAT may hide them from the nodes. A port therefore counts as closed only if it refuses the connection, or has accepted
one from this node before.

A node knows the addresses from its start. It skips a member that has moved since, which still tries its own port.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, Literal, NamedTuple

import trio

from api.context.monitoring.problems import report
from consensus.loop.ticks import next_tick
from consensus.ports import ReplicaStatus
from node.host.config.loader import ClusterConfig, NodeConfig
from qaexchange.bodies.admin.cluster import Problem

POLL_S: Final = 15.0
CONNECT_S: Final = 5.0
CLOSED_CHECKS: Final = 2  # in a row, because a single one may meet a restart

Outcome = Literal["open", "refused", "unreachable"]


class Port(NamedTuple):
    """A FIX port of a node, or a CTP front."""

    address: str  # HOST:PORT
    node: str | None = None  # None: a CTP front
    is_mapped: bool = False  # the node listens on another address, so only clients may be able to use this one

    def problem(self) -> Problem:
        if self.node is None:
            text = f"the CTP front tcp://{self.address} is closed; check `qaexchange ctp serve` there, and the firewall"
            return next(report("ctp_closed", text))
        text = f"its FIX port {self.address} is closed; check the firewall, and restart the node if `fix` is new"
        return next(report("fix_closed", text, self.node))

    async def connect(self) -> trio.SocketStream:
        """Open a connection. Raises OSError."""
        host, _, port = self.address.rpartition(":")
        try:
            return await trio.open_tcp_stream(host.strip("[]"), int(port))
        except (ValueError, OverflowError) as error:  # an impossible host name or port
            raise OSError(str(error)) from error

    async def probe(self) -> Outcome:
        with trio.move_on_after(CONNECT_S):
            try:
                await trio.aclose_forcefully(await self.connect())
            except OSError as error:
                attempts = error.__cause__  # trio tries every address of the host
                is_refused = isinstance(attempts, ExceptionGroup) and attempts.subgroup(ConnectionRefusedError)
                if is_refused and not self.is_mapped:
                    return "refused"
            else:
                return "open"
        return "unreachable"


def fix_port(node: NodeConfig) -> Port:
    is_local_only = node.fix is not None and node.fix.is_loopback and not node.raft.is_loopback
    return Port(str(node.fix), node.name, is_mapped=node.fix_listen is not None or is_local_only)


def ctp_fronts(config: ClusterConfig) -> list[Port]:
    return [Port(front.removeprefix("tcp://")) for front in config.api.ctp_fronts]


class PortProbe:
    """The task that tries the ports."""

    def __init__(self, config: ClusterConfig, name: str, status: Callable[[], ReplicaStatus]) -> None:
        self._name = name
        self._status = status
        self._fix_ports = [fix_port(node) for node in config.nodes if node.fix]
        self._api_urls = {node.name: node.api_url for node in config.nodes}
        self._lacks_fix = bool(self._fix_ports) and config.node(name).fix_bind is None
        self._fronts = ctp_fronts(config)
        self._leads = False  # at the last check
        self._once_open: set[Port] = set()
        self._failures: dict[Port, int] = {}

    async def run(self) -> None:
        while self._fix_ports or self._fronts:
            await trio.sleep_until(next_tick(POLL_S))
            await self.check()

    async def check(self) -> None:
        status = self._status()
        leader = status.leader
        moved = {member.name for member in status.members if member.api_url != self._api_urls.get(member.name)}
        probed = {self._name} | ({leader} - moved)
        ports = [port for port in self._fix_ports if port.node in probed] + self._fronts
        failures = dict.fromkeys(ports, 0)

        async def probe(port: Port) -> None:
            outcome = await port.probe()
            if outcome == "open":
                self._once_open.add(port)
            elif outcome == "refused" or port in self._once_open:
                failures[port] = self._failures.get(port, 0) + 1

        async with trio.open_nursery() as nursery:
            for port in ports:
                nursery.start_soon(probe, port)
        self._failures = failures
        self._leads = leader == self._name

    def problems(self) -> Iterator[Problem]:
        for port, failures in self._failures.items():
            if failures >= CLOSED_CHECKS and (port.node is not None or self._leads):
                yield port.problem()
        if self._leads and self._lacks_fix:
            text = "leads without a `fix` address, so FIX is down; run `qaexchange transfer`, and give it one"
            yield from report("fix_closed", text, self._name)
