"""Runs test clients against a cluster and records their requests, from setup until all nodes have caught up."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from chaos.records import directory
from chaos.records.history import AnyRecord, History, LoadEnded, Seen, Setup
from chaos.records.replicated_log import LogCollector
from chaos.records.watch import seen, watch
from chaos.workload import Size, Workload
from node.host.config.loader import ClusterConfig, NodeConfig
from node.host.security import client_tls
from node.host.status.cluster_status import StatusPoller
from qaexchange import TrioClient

LOOK_S: Final = 0.1
CONVERGE_S: Final = 60.0
CANCEL_S: Final = 15.0  # for the orders of a run that ends early

Watcher = Callable[[int, AnyRecord], None]


class Stuck(Exception):
    """The cluster made no progress although no fault was active. This makes the chaos run fail; it does not make it
    invalid.
    """


@dataclass(frozen=True, slots=True)
class Traffic:
    """The test clients, history writer and Raft log collector of a chaos run. A node that is added during the run must
    be registered with the collector.
    """

    workload: Workload
    history: History
    keeper: LogCollector


@dataclass(frozen=True, slots=True)
class Attached:
    """The administrator's client and the further steps of a `chaos attach` run."""

    admin: TrioClient | None  # creates the users, and funds their accounts
    collect: Callable[[], Awaitable[None]]  # collects more evidence until it is cancelled
    finish: Callable[[History], Awaitable[None]]  # collects more evidence at the end
    remote: Sequence[NodeConfig]  # the nodes whose data directory on this machine, if any, is not in use


@asynccontextmanager
async def traffic(
    config: ClusterConfig,
    urls: Sequence[str],
    to: Path,
    seed: int,
    size: Size,
    watcher: Watcher,
    attached: Attached | None = None,
) -> AsyncIterator[Traffic]:
    """Run the test clients until the `with` block ends. Then wait for all nodes to catch up, and read the accounts'
    final state.
    """
    local = [node for node in config.nodes if attached is None or node not in attached.remote]
    keeper = LogCollector({node.name: config.node_dir(node.name) for node in local}, to / directory.LOG)
    if attached is not None:
        keeper.look()  # before a snapshot can replace the one from which the run is replayed
    try:
        with History.create(to / directory.HISTORY) as history:
            history.recorded = watcher
            fix = [(node.fix.host, node.fix.port) for node in config.nodes if node.fix is not None]
            admin = attached.admin if attached else None
            trust = client_tls.trust(config)
            revokes = size.probes and size.batch == 1
            async with Workload(
                urls, history, seed=seed, size=size, trust=trust, fix=fix, admin=admin, revokes=revokes
            ) as workload:
                names = {url: node.name for url, node in zip(urls, config.nodes, strict=True)}
                history.write(Setup(history.now(), names, is_attached=attached is not None, needs_log=True))
                cleanup = nullcontext() if attached is None else _cancelling_orders_on_error(workload, history)
                async with cleanup, trio.open_nursery() as beside:
                    beside.start_soon(watch, config, history)
                    beside.start_soon(keeper.run)
                    if attached is not None:
                        beside.start_soon(attached.collect)
                    async with trio.open_nursery() as clients:
                        clients.start_soon(workload.run)
                        yield Traffic(workload, history, keeper)
                        workload.finish()
                        history.write(LoadEnded(history.now()))
                    beside.cancel_scope.cancel()
                if size.busy:
                    await workload.cancel_orders()
                try:
                    await converged(config, history, busy=size.busy)
                    await workload.collect()
                    if size.busy:  # the checkers replay the log up to the last index seen, which must follow the reads
                        await converged(config, history, busy=True)
                finally:
                    if attached is not None:
                        await attached.finish(history)
    finally:
        keeper.finish()
        if attached is not None:
            keeper.detach()


@asynccontextmanager
async def _cancelling_orders_on_error(workload: Workload, history: History) -> AsyncIterator[None]:
    """Leave no live orders on a user's cluster if the run is interrupted, or fails."""
    try:
        yield
    except BaseException:
        is_done = False
        with trio.move_on_after(CANCEL_S, shield=True):
            is_done = await workload.cancel_orders()
        if is_done:
            history.note("the test clients' orders were cancelled")
        else:
            history.note("the test clients' orders could not be cancelled; their users are named chaos-…")
        raise


async def converged(config: ClusterConfig, history: History, *, busy: bool = False) -> None:
    """Wait until all nodes have applied the same index; the checkers compare their states. Raises Stuck.

    The nodes of a `busy` cluster may never be level, so they need only reach the highest index of the first look.
    """
    last: list[Seen] = []
    goal = 0
    async with StatusPoller(config) as observer:
        with trio.move_on_after(CONVERGE_S):
            while True:
                last = [seen(history.now(), result) for result in (await observer.look()).results]
                if not (busy and goal):
                    goal = max(one.applied_index for one in last)
                if all(not one.problem and one.applied_index >= goal for one in last):
                    for one in last:
                        history.write(one)
                    return
                await trio.sleep(LOOK_S)
    details = ", ".join(f"{one.node}: {one.problem or one.applied_index}" for one in last)
    raise Stuck(f"the nodes did not reach the same index within {CONVERGE_S:g} s: {details}")
