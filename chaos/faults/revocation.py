"""A fault after which the new leader has a revocation in its log, but not yet in its state.

Every election passes through such a moment, but it lasts milliseconds unless the node has much to replay. So the fault
keeps the other nodes from applying their logs, from just before the revocation until the new leader has had a write.
"""

from dataclasses import dataclass, field
from typing import Final

import trio

from chaos.faults import OnOneNode
from chaos.faults.process import Kill
from chaos.lab.harness import Harness
from chaos.load.traffic import Traffic
from chaos.records.watch import record_status
from chaos.workload.revoker import Revoker
from node.host.status.cluster_status import StatusPoller

STEP_TIMEOUT_S: Final = 10.0  # other faults may prevent a step; the verdict then counts no test
POLL_S: Final = 0.05
WRITE_S: Final = 0.3  # for the new leader to handle a write on a busy machine


@dataclass(slots=True)
class RevokeAndKill(OnOneNode):
    target: str
    traffic: Traffic
    name: str = field(default="SIGKILL after a revocation", init=False)
    _successor: str = field(default="", init=False)

    async def inject(self, harness: Harness) -> None:
        revoker = self.traffic.workload.revoker
        if revoker is None:
            await Kill(self.target).inject(harness)
            return
        holds = [harness.apply_path(node.name) for node in harness.config.nodes if node.name != self.target]
        async with revoker.lock, StatusPoller(harness.config) as poller, trio.open_nursery() as writes:
            with trio.move_on_after(STEP_TIMEOUT_S):
                await revoker.issue()
                await _wait_until_applied(poller, revoker.issued_index)
            try:
                for path in holds:
                    path.touch()
                with trio.move_on_after(STEP_TIMEOUT_S):
                    await revoker.revoke()
                await Kill(self.target).inject(harness)
                with trio.move_on_after(STEP_TIMEOUT_S + harness.config.raft.election_max_ms / 1000):
                    await self._write_to_successor(harness, poller, revoker, writes)
            finally:
                for path in holds:
                    path.unlink(missing_ok=True)

    async def _write_to_successor(
        self, harness: Harness, poller: StatusPoller, revoker: Revoker, writes: trio.Nursery
    ) -> None:
        while (leader := (await poller.look()).leader) is None or leader.node == self.target:  # noqa: ASYNC110 (other processes)
            await trio.sleep(POLL_S)
        node = harness.config.node(leader.node)
        await record_status(poller, node, self.traffic.history)
        writes.start_soon(revoker.write_once, harness.urls()[harness.config.nodes.index(node)])
        for _ in range(2):
            await trio.sleep(WRITE_S)
            await record_status(poller, node, self.traffic.history)
        self._successor = node.name

    async def verify(self, harness: Harness) -> str:
        ending = await Kill(self.target).verify(harness)
        if not self._successor:
            return f"{ending}, but no new leader was sent a write with a revoked key"
        return f"{ending}, and {self._successor} was sent writes with revoked credentials"

    async def heal(self, harness: Harness) -> None:
        await Kill(self.target).heal(harness)


async def _wait_until_applied(poller: StatusPoller, index: int) -> None:
    while any(view.applied_index < index for view in (await poller.look()).views):  # noqa: ASYNC110 (other processes)
        await trio.sleep(POLL_S)
