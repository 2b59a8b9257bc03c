"""Failover time of three etcd nodes after a fault of the leader, measured as in `benchmarks.failover`."""

from __future__ import annotations

import itertools
import os
import signal
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from itertools import pairwise
from pathlib import Path

import trio

from benchmarks.etcd.cluster import Connection, EtcdProcesses, caught_up, leader, processes, put

PAUSE_S = 0.005  # between a writer's puts, as for our traders
LOAD_S = 1.0  # load before each kill
# A put that a follower has forwarded to a dead leader gets no reply, so a longer timeout would add to the outage.
REPLY_S = 0.05
PATIENCE_S = 20.0


class _Writers:
    """Writers with one connection each, which move to the next node on failure."""

    def __init__(self, nodes: EtcdProcesses) -> None:
        self._ports = list(nodes.client_ports.values())
        self._keys = itertools.count()
        self.acknowledged: list[tuple[float, float]] = []  # request and response times
        self.failed = 0

    async def write(self, number: int) -> None:
        for turn in itertools.count(number):
            connection = Connection(self._ports[turn % len(self._ports)])
            try:
                while True:
                    asked = trio.current_time()
                    with trio.fail_after(REPLY_S):
                        await connection.post("kv/put", put(next(self._keys)))
                    self.acknowledged.append((asked, trio.current_time()))
                    await trio.sleep(PAUSE_S)
            except OSError, trio.BrokenResourceError, trio.TooSlowError:
                self.failed += 1
                await trio.sleep(PAUSE_S)
            finally:
                await connection.close()

    async def answered_since(self, since: float) -> None:
        with trio.fail_after(PATIENCE_S):
            while not (self.acknowledged and self.acknowledged[-1][0] > since):  # noqa: ASYNC110 (polled)
                await trio.sleep(PAUSE_S)

    def silence(self, since: float) -> float:
        """Return the longest gap between responses that ended after `since`."""
        ends = sorted(answered for _, answered in self.acknowledged)
        return max(later - earlier for earlier, later in pairwise(ends) if later > since)


@asynccontextmanager
async def killed(nodes: EtcdProcesses, name: str) -> AsyncIterator[None]:
    nodes.kill(name)
    yield
    nodes.start(name)


@asynccontextmanager
async def paused(nodes: EtcdProcesses, name: str) -> AsyncIterator[None]:
    os.kill(nodes.pid(name), signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(nodes.pid(name), signal.SIGCONT)


async def gaps(
    directory: Path,
    strikes: int,
    writers: int,
    fault: Callable[[EtcdProcesses, str], AbstractAsyncContextManager[None]] = killed,
) -> tuple[list[float], int, int]:
    """Inject `fault` into the leader `strikes` times. Return the gaps in seconds, and the counts of acknowledged and
    failed puts.
    """
    found: list[float] = []
    with processes(directory) as nodes:
        writing = _Writers(nodes)
        await _leader(nodes)
        async with trio.open_nursery() as nursery:
            for number in range(writers):
                nursery.start_soon(writing.write, number)
            for _ in range(strikes):
                await writing.answered_since(trio.current_time())
                await trio.sleep(LOAD_S)
                name = await _leader(nodes)
                at = trio.current_time()
                async with fault(nodes, name):
                    await trio.sleep(LOAD_S / 2)
                    await writing.answered_since(trio.current_time())
                    await trio.sleep(LOAD_S / 2)
                    found.append(writing.silence(at))
                with trio.fail_after(PATIENCE_S):
                    await caught_up(nodes, name)
            nursery.cancel_scope.cancel()
    return found, len(writing.acknowledged), writing.failed


async def _leader(nodes: EtcdProcesses) -> str:
    with trio.fail_after(PATIENCE_S):
        while (name := await leader(nodes)) is None:  # noqa: ASYNC110 (other processes elect it)
            await trio.sleep(0.05)
        return name
