"""Tries the FIX ports and the CTP fronts from this machine, as a client would.

A refusal is an error. Silence is only a warning, because a firewall may admit the traders and not this machine.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import trio

from api.ctp.front import frames
from api.ctp.interface import table
from node.host.config.loader import ClusterConfig, NodeConfig
from node.ops.doctor.findings import Finding
from node.server.tasks.health.port_probe import Port, ctp_fronts, fix_port
from node.server.up_hooks import ctp_port

GREETING_S: Final = 15.0  # a front loads the contracts for its first program
ANSWER_BYTES_MAX: Final = 65_536


def examine(config: ClusterConfig, nodes: Sequence[NodeConfig]) -> list[Finding]:
    """Try the fronts, and the FIX ports of `nodes`, which have just reported their status."""
    if not nodes:
        return []
    ports = [fix_port(node) for node in nodes if node.fix] + ctp_fronts(config)
    own_front = _front_of_up(config)
    if own_front is not None:
        ports.append(own_front)
    findings: dict[Port, Finding | None] = dict.fromkeys(ports)

    async def check(port: Port) -> None:
        findings[port] = await _check(port, is_own_front=port == own_front)

    async def check_all() -> None:
        async with trio.open_nursery() as nursery:
            for port in findings:
                nursery.start_soon(check, port)

    trio.run(check_all)
    return [finding for finding in findings.values() if finding is not None]


def _front_of_up(config: ClusterConfig) -> Port | None:
    with suppress(OSError):  # another check reports an unreadable data directory
        if number := ctp_port.announced(config.data_dir):
            return Port(f"127.0.0.1:{number}")
    return None


async def _check(port: Port, *, is_own_front: bool) -> Finding | None:
    nodes = (port.node,) if port.node else ()
    name = f"its FIX port {port.address}" if port.node else f"the CTP front tcp://{port.address}"
    outcome = await port.probe()
    if outcome == "refused":
        return Finding("ports", port.problem().text, nodes)
    if outcome == "unreachable":
        text = f"{name} cannot be reached from this machine; check that the traders can reach it"
        return Finding("ports", text, nodes, wrong=False)
    if port.node is None and (fault := await _greet(port, is_own_front=is_own_front)):
        return Finding("ports", f"{name} {fault}")
    return None


async def _greet(port: Port, *, is_own_front: bool) -> str:
    """Connect as a market data program, and say what is wrong with the answer.

    The front of `up` registers a user for its first program, and `doctor` must change nothing. That front is therefore
    greeted without a version, and its refusal shows that it is alive.
    """
    version = "" if is_own_front else next(iter(table.built_in()))
    received = b""
    with trio.move_on_after(GREETING_S), suppress(OSError, trio.BrokenResourceError, frames.Malformed):
        async with await port.connect() as stream:
            await stream.send_all(frames.greeting_frame("Md", version))
            while len(received) < ANSWER_BYTES_MAX and (data := await stream.receive_some()):
                received += data
                refusal = frames.refusal_in(received)
                if refusal and not is_own_front:
                    return f"turns programs away: {refusal!r}"
                if refusal is not None:
                    return ""
    return "does not answer a program's greeting; it hangs or is full, or another program has that port"
