"""Checks that each node can serve a request through Hypercorn and Quart.

A node loads them on first use, and its status comes from the fast path. A broken install would therefore stay unnoticed
until somebody needs a backup or an export.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import httpx
import trio

from node.host.config.loader import ClusterConfig, NodeConfig
from node.host.security import client_tls
from node.ops.doctor.findings import Finding
from node.ops.doctor.machine import INSTALL

LOAD_TIMEOUT_S: Final = 15.0  # the first such request waits for hundreds of imports
_LEAVES_FAST_PATH: Final = {"TE": "trailers", "Connection": "TE"}
_WHAT: Final = "a request that goes through Quart, as backups and exports do"


def examine(config: ClusterConfig, nodes: Sequence[NodeConfig]) -> list[Finding]:
    """Send one request to each of `nodes`, which have just reported their status."""
    findings: dict[str, Finding | None] = {}

    async def check(client: httpx.AsyncClient, node: NodeConfig) -> None:
        findings[node.name] = await _check(client, node)

    async def check_all() -> None:
        client = httpx.AsyncClient(timeout=LOAD_TIMEOUT_S, trust_env=False, verify=client_tls.trust(config))
        async with client, trio.open_nursery() as nursery:
            for node in nodes:
                nursery.start_soon(check, client, node)

    if nodes:
        trio.run(check_all)
    return [finding for node in nodes if (finding := findings[node.name])]


async def _check(client: httpx.AsyncClient, node: NodeConfig) -> Finding | None:
    try:
        async with client.stream("GET", f"{node.api_url}/api/time", headers=_LEAVES_FAST_PATH) as response:
            if response.status_code != httpx.codes.INTERNAL_SERVER_ERROR:
                return None
        problem = "responded with status 500 to"
    except httpx.ConnectError:
        return None  # it has stopped since, which says nothing about its install
    except httpx.TimeoutException:
        text = f"did not respond within {LOAD_TIMEOUT_S:g} s to {_WHAT}; check the load on its machine"
        return Finding("machine", text, (node.name,), wrong=False)
    except httpx.HTTPError:
        problem = "closed the connection on"
    text = f"{problem} {_WHAT}; if its log has an ImportError, {INSTALL} and restart it"
    return Finding("machine", text, (node.name,))
