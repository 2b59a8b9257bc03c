"""Checks that a node's ports are available and outside the ephemeral port range."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

from node.host.config.loader import NodeConfig
from node.ops.doctor.findings import Finding
from node.ops.install.preflight import address_problem, bind_addresses

EPHEMERAL_RANGE: Final = Path("/proc/sys/net/ipv4/ip_local_port_range")
RESERVED: Final = Path("/proc/sys/net/ipv4/ip_local_reserved_ports")


def examine(node: NodeConfig, *, runs: bool, timed_out: bool = False) -> Iterator[Finding]:
    """Yield an error if a stopped node's port is unavailable, and a warning for each port in the ephemeral range."""
    if not runs and (finding := _unavailable(node, timed_out)):
        yield finding
    if not (EPHEMERAL_RANGE.exists() and RESERVED.exists()):
        return
    ephemeral, reserved = EPHEMERAL_RANGE.read_text("ascii"), RESERVED.read_text("ascii")
    for key, address in bind_addresses(node):
        if is_ephemeral(address.port, ephemeral, reserved):
            first, last = ephemeral.split()
            text = (
                f"{key} = {str(address)!r}: ports {first} to {last} are ephemeral, so an outgoing connection may "
                "take this one while the node is down; use a lower port, or set net.ipv4.ip_local_reserved_ports"
            )
            yield Finding("ports", text, (node.name,), wrong=False)


def _unavailable(node: NodeConfig, timed_out: bool) -> Finding | None:
    """Return an error for the first of a node's addresses that cannot be bound."""
    for key, address in bind_addresses(node):
        if problem := address_problem(key, address):
            if timed_out:
                problem = f"does not respond, and may be paused or hung ({problem})"
            advice = f"Run `ss -ltnp 'sport = :{address.port}'` to find the process: another program, or a hung node"
            return Finding("ports", f"{problem}. {advice}", (node.name,))
    return None


def is_ephemeral(port: int, ephemeral: str, reserved: str) -> bool:
    """Return True if the kernel may assign `port` to an outgoing connection, given the two sysctl values.

    >>> is_ephemeral(40000, "32768 60999", ""), is_ephemeral(40000, "32768 60999", "8080,39999-40001")
    (True, False)
    """
    first, last = map(int, ephemeral.split())
    if not first <= port <= last:
        return False
    ranges = [part.partition("-") for part in reserved.strip().split(",") if part]
    return not any(int(begin) <= port <= int(end or begin) for begin, _, end in ranges)
