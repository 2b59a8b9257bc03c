"""Leader task that proposes AdvanceClock when a timer of the state machine is due.

The state machine has no clock; it only reports its next deadline (`timers.due_ns`). The leader compares that with the
timestamp that its next entry would get. A duplicate AdvanceClock has no effect, so the task keeps no state across a
failover. After downtime, the first AdvanceClock catches up on everything that was missed.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from math import inf
from typing import Final, Protocol

import trio

from consensus.errors import ConsensusError
from consensus.loop.ticks import next_tick
from consensus.ports import Receipt, ReplicaStatus
from node.exchange.codec import encode_command
from node.exchange.commands import AdvanceClock
from node.exchange.events import CommandRejected, LiquidationStepped, OrderCancelled, TradeExecuted
from node.exchange.machine import Machine
from node.exchange.trading_day import sessions, timers
from node.exchange.types import CancelReason
from node.host.runtime.clock import Clock
from node.host.runtime.logs import fields

log = logging.getLogger(__name__)

POLL_S: Final = 0.02  # the leader's pause before it tries again
NEAR_S: Final = 0.2  # a later deadline needs no timer, because `pulse` wakes the task before then
BARS_LAG_S: Final = 0.06  # a trade opens its K-line this long after its log entry, which may bring the deadline forward
FOLLOWER_POLL_S: Final = 0.5  # a follower's polling interval; an election also wakes it
BACK_OFF_S: Final = 1.0  # maximum delay after a failed proposal; the delay starts at POLL_S and doubles
STALLED_S: Final = 0.5  # the pause after a liquidation cancelled its own orders, which rules levels up to 7 repeat


class Proposer(Protocol):
    """The subset of `consensus.replica.Replica` that leader tasks use."""

    def leads(self) -> bool: ...

    def status(self) -> ReplicaStatus: ...

    async def submit(self, commands: Sequence[bytes], *, timeout_s: float | None = None) -> list[Receipt]: ...


class ClockAdvancer:
    """The task that submits AdvanceClock commands when a timer is due.

    It runs on every node but submits only on the leader, one command at a time.
    """

    def __init__(
        self,
        replica: Proposer,
        machine: Machine,
        clock: Clock,
        begun: Callable[[], bool],
        bar_ends_ns: Callable[[], int] = lambda: 0,
        tick_due_ns: Callable[[], int] = lambda: 0,
        pulse: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        """Create the task that advances the exchange's clock.

        * `clock` gives the timestamp of the next entry (`Replica.log_time_ns`).
        * `begun` returns True once bootstrap is complete. No trading day opens earlier, because the calendars determine
          it.
        * `bar_ends_ns` returns the end of the next open K-line, or 0. A K-line must close on time even without trades.
        * `tick_due_ns` returns when the next postponed snapshot of a book is due, or 0.
        * `pulse` waits until the deadline should be checked again, because commands can move it and clocks can jump
          (`Replica.pulse`). By default, it waits for `POLL_S`.
        """
        self._pulse = pulse or partial(trio.sleep, POLL_S)
        self._replica = replica
        self._machine = machine
        self._clock = clock
        self._begun = begun
        self._bar_ends_ns = bar_ends_ns
        self._tick_due_ns = tick_due_ns
        self._command = encode_command(AdvanceClock())
        self._back_off_s = POLL_S
        self._elected = trio.Event()

    def role_changed(self) -> None:
        """Wake the task after a Raft role change, so that a new leader checks its timers at once."""
        self._elected.set()

    async def run(self) -> None:
        """Submit an AdvanceClock command whenever this node is the leader and a timer is due, until cancelled."""
        seen_index = 0
        while True:
            if not self._replica.leads():
                with trio.move_on_at(next_tick(FOLLOWER_POLL_S)):
                    await self._elected.wait()
                self._elected = trio.Event()
                continue
            wait_s = self._wait_s()
            if seen_index != self._machine.index:
                seen_index, wait_s = self._machine.index, min(wait_s, BARS_LAG_S)
            if wait_s == inf:
                await self._pulse()
            elif wait_s > 0:
                with trio.move_on_after(wait_s):
                    await self._pulse()
            elif (wait_s := await self._propose()) > 0:
                await trio.sleep(wait_s)

    def _wait_s(self) -> float:
        """Return the longest wait in seconds before the exchange's timers are checked again: 0 if one is due now, and
        infinity if none is due soon.
        """
        machine = self._machine
        due_ns = timers.due_ns(machine)
        # when the clock follows a recording, only playback advances it to a K-line's end
        real_time = not machine.playback.recorded_time
        bar_ns = self._bar_ends_ns() if real_time else 0
        if bar_ns > machine.time_ns:  # otherwise a later entry has been applied, and the K-line is about to close
            due_ns = min(due_ns or bar_ns, bar_ns)
        if real_time and (tick_ns := self._tick_due_ns()):
            due_ns = min(due_ns or tick_ns, tick_ns)
        if due_ns == 0:
            return inf
        left_ns = due_ns - max(self._clock.wall_ns(), machine.real_ns + 1)  # the earliest timestamp of the next entry
        left_s = left_ns / 1e9
        if left_s > 0:
            return inf if left_s > NEAR_S else left_s
        if not self._replica.status().can_commit or (machine.trading_day == 0 and not self._begun()):
            return POLL_S
        return 0

    async def _propose(self) -> float:
        """Propose one AdvanceClock, wait for its result, and return the seconds to sleep before the next."""
        trading_day = self._machine.trading_day
        try:
            (receipt,) = await self._replica.submit([self._command])
        except ConsensusError as error:  # includes an unknown outcome; a duplicate is harmless
            log.debug("could not advance the clock", extra=fields(why=error))
            wait_s, self._back_off_s = self._back_off_s, min(self._back_off_s * 2, BACK_OFF_S)
            return wait_s
        self._back_off_s = POLL_S
        if type(receipt.result[0]) is CommandRejected:  # the operator has blocked it (`node.backup.rescue`)
            return BACK_OFF_S
        if self._machine.trading_day != trading_day:
            log.info("a trading day opened", extra=fields(trading_day=self._machine.trading_day, index=receipt.index))
        if not self._machine.rules.paces_liquidations and _is_stalled(receipt.result):
            change_ns = sessions.due_ns(self._machine)  # a session must still change on time
            return min(STALLED_S, (change_ns - self._clock.wall_ns()) / 1e9) if change_ns else STALLED_S
        return 0 if len(receipt.result) > 1 else POLL_S  # it had no effect, so wait before retrying


def _is_stalled(events: Sequence[object]) -> bool:
    """Return True if liquidations ran into self-trade prevention, and nothing traded."""
    kinds = {type(event) for event in events}
    if LiquidationStepped not in kinds or TradeExecuted in kinds:
        return False
    return any(type(event) is OrderCancelled and event.reason == CancelReason.SELF_TRADE for event in events)
