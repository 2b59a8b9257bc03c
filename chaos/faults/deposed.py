"""Faults that depose a leader at its most dangerous moment, which a plain kill or pause seldom meets."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

import trio

from chaos.faults import OnOneNode
from chaos.faults.process import Kill, Pause
from chaos.faults.tcp import Hold
from chaos.lab.harness import Harness
from chaos.load.traffic import Traffic
from chaos.records.watch import last_index, record_status
from node.host.status.cluster_status import StatusPoller

ANSWER_S: Final = 0.1  # for a request or a response to cross the loopback on a busy machine
SUCCESSOR_TIMEOUT_S: Final = 15.0  # besides the election timeout; the clients must first give up on the old leader
STATUS_TIMEOUT_S: Final = 5.0


@dataclass(slots=True)
class IsolateAndKill(OnOneNode):
    """A fault that cuts the leader off until it has entries that no other node has, and then kills it.

    It stays dead until a successor has acknowledged a write. If it returned sooner, it could win the election and keep
    those entries.
    """

    target: str
    traffic: Traffic
    name: str = field(default="SIGKILL with unreplicated entries", init=False)
    _ahead: int = field(default=0, init=False)

    async def inject(self, harness: Harness) -> None:
        isolation = Hold([self.target])
        await isolation.inject(harness)
        patience_s = harness.config.raft.election_max_ms / 1000  # the leader then steps down, and logs nothing more
        async with StatusPoller(harness.config) as poller:
            with trio.move_on_after(patience_s):
                while self._ahead <= 0:
                    await trio.sleep(min(ANSWER_S, patience_s / 5))
                    self._ahead = await self._entries_ahead(harness, poller)
        await trio.sleep(ANSWER_S)  # a wrong acknowledgement must reach its client
        await Kill(self.target).inject(harness)
        isolation.drop_held_data(harness)
        await isolation.heal(harness)

    async def _entries_ahead(self, harness: Harness, poller: StatusPoller) -> int:
        """Return by how many entries the leader's log is longer than that of every other node of its term."""
        leader = await record_status(poller, harness.config.node(self.target), self.traffic.history)
        views = (await poller.look()).views
        others = [view for view in views if view.node != self.target and view.term <= leader.term]
        return leader.leads_to - max(map(last_index, others), default=leader.commit_index)

    async def verify(self, harness: Harness) -> str:
        ending = await Kill(self.target).verify(harness)
        await _wait_for_successor(harness, self.traffic)
        if self._ahead <= 0:  # the verdict then counts no test
            return f"{ending}, but was not seen with an entry that no other node had"
        entries = "1 entry" if self._ahead == 1 else f"{self._ahead} entries"
        return f"{ending}, with {entries} that no other node had"

    async def heal(self, harness: Harness) -> None:
        await Kill(self.target).heal(harness)


@dataclass(slots=True)
class IsolateAndPause(OnOneNode):
    """A fault that freezes the leader and cuts it off. Once a successor has acknowledged a write, the old leader is
    resumed, with a read waiting for it. It stays cut off until the fault is healed.
    """

    target: str
    traffic: Traffic
    name: str = field(default="SIGSTOP with held connections", init=False)

    async def inject(self, harness: Harness) -> None:
        await Pause(self.target).inject(harness)
        await Hold([self.target]).inject(harness)

    async def verify(self, harness: Harness) -> str:
        await Pause(self.target).verify(harness)
        await Hold([self.target]).verify(harness)
        await _wait_for_successor(harness, self.traffic)
        node = harness.config.node(self.target)
        async with StatusPoller(harness.config, timeout_s=STATUS_TIMEOUT_S) as poller, trio.open_nursery() as nursery:
            nursery.start_soon(self.traffic.workload.read_once, harness.config.nodes.index(node))
            nursery.start_soon(record_status, poller, node, self.traffic.history)
            await trio.sleep(2 * ANSWER_S)
            await Pause(self.target).heal(harness)
            await trio.sleep(ANSWER_S)
            await record_status(poller, node, self.traffic.history)  # shows whether it still claims to lead
        return f"{self.target} was resumed and sent a read while it was still cut off"

    async def heal(self, harness: Harness) -> None:
        await Hold([self.target]).heal(harness)


async def _wait_for_successor(harness: Harness, traffic: Traffic) -> None:
    """Wait until a new write is acknowledged. Other faults may prevent that; the verdict then counts no test."""
    with trio.move_on_after(SUCCESSOR_TIMEOUT_S + harness.config.raft.election_max_ms / 1000):
        await traffic.workload.acknowledged_after(traffic.history.now())
