"""Polls each node's status several times a second, and records it in the chaos run's history."""

from __future__ import annotations

from typing import Final

import trio

from chaos.records.history import History, Seen
from node.host.config.loader import ClusterConfig, NodeConfig
from node.host.native import fallback
from node.host.status.cluster_status import NodeView, PollResult, StatusPoller

EVERY_S: Final = 0.2


async def watch(config: ClusterConfig, history: History, *, every_s: float = EVERY_S) -> None:
    """Poll every node's status and record it in the history, until cancelled. A stalled node delays no other."""

    async def follow(node: NodeConfig) -> None:
        while True:
            await record_status(observer, node, history)
            await trio.sleep(every_s)

    async with StatusPoller(config) as observer, trio.open_nursery() as nursery:
        for node in config.nodes:
            nursery.start_soon(follow, node)


async def record_status(observer: StatusPoller, node: NodeConfig, history: History) -> Seen:
    """Poll one node, and record its answer as soon as it arrives."""
    sighting = await observer.ask(node)
    record = seen(history.now(), sighting)
    history.write(record)
    return record


def seen(at_s: float, sighting: PollResult) -> Seen:
    view = sighting.view
    if view is None:
        return Seen(at_s, sighting.node.name, problem=sighting.problem)
    status = view.role, view.term, view.commit_index, view.applied_index, view.state_hash
    leads_to = last_index(view) if view.can_commit else 0
    lag_ms = view.loop_lag_ms or 0.0
    peers = [member for member in view.members if member.name != view.node] if view.role == "leader" else []
    unlinked = tuple(peer.name for peer in peers if not peer.connected)
    return Seen(
        at_s,
        view.node,
        *status,
        turn_wait_ms=lag_ms,
        compiled=view.compiled,
        leads_to=leads_to,
        unlinked=unlinked,
        compiled_failed=(view.interpreted_because or "").startswith(fallback.FAILED),
        boot_id=view.boot_id,
    )


def last_index(view: NodeView) -> int:
    """Return the last index in a node's log, synced or not, or 0 if its status does not show it."""
    for member in view.members:
        if member.name == view.node:
            return (member.match_index or 0) + (member.lag or 0)
    return 0
