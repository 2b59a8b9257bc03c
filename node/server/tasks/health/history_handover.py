"""Transfers the leadership away from a node whose history has stalled.

Such a leader rejects every command before it is logged (`History.overload`), so Raft sees an idle, healthy cluster.
The leader hands over to a voter whose own history keeps up. A node that has stalled does not count as one for minutes
(`consensus.monitoring.health`), so the leadership does not circle among nodes that share a slow disk. After
`LONG_STALL_S`, any voter that is not stalled now will do: all disks may have stalled, and all but the leader's
returned.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Sequence
from math import inf
from typing import Final

import trio

from api.base.ports import MemberRules
from consensus.errors import ConsensusError
from consensus.leadership.successors import Fault
from consensus.loop.ticks import next_tick
from consensus.ports import STALLED_S
from consensus.replica import Replica
from node.host.runtime.logs import fields
from node.server.tasks.health.member_faults import faults_of

log = logging.getLogger(__name__)

POLL_S: Final = 0.5
PAUSE_MAX_S: Final = 60.0
LONG_STALL_S: Final = 15.0
_UNREADY: Final = frozenset((Fault.HISTORY_BEHIND, Fault.DISK_FULL))  # accepted only after a long stall


class HistoryHandover:
    """The task that hands over while this node leads and its history is stalled."""

    def __init__(
        self,
        replica: Replica,
        is_behind: Callable[[], bool],
        ask_others: Callable[[], Awaitable[Sequence[MemberRules]]],
    ) -> None:
        """Create the task. `is_behind` cheaply tells whether the history rejects commands at this moment."""
        self._replica = replica
        self._is_behind = is_behind
        self._ask_others = ask_others

    async def run(self) -> None:
        pause_s = POLL_S
        stalled_since = inf  # as the leader
        while True:
            await trio.sleep_until(next_tick(POLL_S))
            if not self._is_behind():
                pause_s = POLL_S
                stalled_since = inf
            elif not self._replica.leads() or self._replica.status().backpressure is None:
                stalled_since = inf
            else:
                stalled_since = min(stalled_since, trio.current_time() - STALLED_S)
                if await self._try_transfer(is_long=trio.current_time() - stalled_since >= LONG_STALL_S):
                    # The target may hand the leadership back because of its log's disk, so back off.
                    await trio.sleep(pause_s)
                    pause_s = min(2 * pause_s, PAUSE_MAX_S)

    async def _try_transfer(self, *, is_long: bool) -> bool:
        """Transfer the leadership if the history is stalled and another node is well. Return True if one was tried."""
        others = await self._ask_others()
        status = self._replica.status()
        if status.backpressure is None:
            return False
        targets = self._replica.successors(Fault.HISTORY_STALLED, faults_of(others))
        if not is_long:
            targets = [target for target in targets if _UNREADY.isdisjoint(target.faults)]
        for target in targets:
            try:
                leader = await self._replica.transfer(target.name)
            except ConsensusError as error:
                log.warning("the history is stalled and the leadership transfer failed", extra=fields(why=error))
            else:
                log.warning("transferred leadership because the history is stalled", extra=fields(leader=leader))
                break
        return bool(targets)
