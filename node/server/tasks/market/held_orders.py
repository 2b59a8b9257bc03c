"""Makes traders' commands wait in the leader for the instant in which the exchange would reject them.

That instant is a settlement, or the change of session after which the generated market must quote again. It begins when
its command is proposed, because whatever is proposed later is also applied later. The waiting commands keep their
order, and the generator quotes their contracts ahead of them when they are released.

A change of terms that works in steps makes every command wait, except the AdvanceClock commands that continue it. Its
own outcome follows its last step.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

import trio

from consensus.config import ReplicaConfig
from consensus.core import SEARCHED_MAX
from consensus.errors import ConsensusError, NotLeader, Overloaded
from consensus.flow_control.group_commit import RETRY_AFTER_MS, Done, Outcome
from consensus.ports import StateMachine
from consensus.replica import Replica
from node.exchange import commands as kinds
from node.exchange.codec import decode_command, encode_command
from node.exchange.machine import Machine
from node.exchange.trading_day import sessions
from node.server.tasks.market.stepped_term_changes import SteppedChanges, is_change, prefixes

POLL_S: Final = 0.002
WAIT_SHARE: Final = 2 / 3  # of a command's timeout; it is then proposed anyway, and the rest is for its commit
HALTING_COMMANDS_MAX: Final = 3  # a longer proposal is not searched for a settlement
SOON_NS: Final = 100_000_000  # a change of session that is this near may be in the entry of an AdvanceClock

# The commands that wait.
TRADING: Final = (
    kinds.PlaceOrder, kinds.ModifyOrder, kinds.CancelOrder, kinds.CancelAll, kinds.PlaceConditional,
    kinds.ModifyConditional, kinds.CancelConditional, kinds.AttachBracket,
)  # fmt: skip
# The commands that must not overtake those, such as the end of a session that cancels its orders.
OF_SESSIONS: Final = (
    kinds.ArmSession, kinds.LoseSession, kinds.OpenFixSession, kinds.AdvanceFixSession, kinds.ControlFixSession,
)  # fmt: skip
_ADVANCE_CLOCK: Final = encode_command(kinds.AdvanceClock())
_SETTLE_DAY: Final = prefixes(kinds.SettleDay)


@dataclass(frozen=True, slots=True)
class _Held:
    commands: Sequence[bytes]
    done: Done
    release_at: float
    deadline: float


class HoldingReplica(Replica):
    """A replica whose `propose` lets traders' commands wait for a settlement. Keep `release` running in a task."""

    def __init__(self, config: ReplicaConfig, machine: StateMachine, exchange: Machine, **options: Any) -> None:
        """`exchange` is the state that `machine` applies the log to. The options are those of `Replica`."""
        super().__init__(config, machine, **options)
        self._exchange = exchange
        self._timeout_s = config.submit_timeout_ms / 1000
        self._held_max = config.waiting_max
        self._held: deque[_Held] = deque()
        self._held_count = 0  # of commands
        self._halting = 0  # proposals that may halt trading, and have no outcome yet
        self._has_held = trio.Event()
        self._changes = SteppedChanges()
        self._holds_all = False  # some of the waiting commands wait for a change, so nothing may overtake them

    def propose(self, commands: Sequence[bytes], done: Done, *, timeout_s: float | None = None) -> None:
        if (self._held or self._is_halted()) and self.leads() and self._must_wait(commands):
            self._hold(commands, done, self._timeout_s if timeout_s is None else timeout_s)
            self._holds_all = self._holds_all or self._is_changing()
        else:
            self._propose_now(commands, done, timeout_s)

    def _propose_now(self, commands: Sequence[bytes], done: Done, timeout_s: float | None) -> None:
        changes = self._changes
        if len(commands) == 1 and is_change(commands[0]):
            super().propose(commands, partial(changes.applied, done), timeout_s=timeout_s)
            changes.proposed += 1
            self._has_held.set()
        elif changes.is_active and _ADVANCE_CLOCK in commands:
            super().propose(commands, partial(changes.clock_applied, done), timeout_s=timeout_s)
        elif len(commands) <= HALTING_COMMANDS_MAX and any(map(self._may_halt, commands)):
            super().propose(commands, partial(self._halt_applied, done), timeout_s=timeout_s)
            self._halting += 1
        else:
            super().propose(commands, done, timeout_s=timeout_s)

    def waiting_commands(self, part: bytes) -> list[bytes]:
        held_commands = [command for proposal in self._held for command in proposal.commands if part in command]
        return super().waiting_commands(part) + held_commands

    def can_search_waiting(self) -> bool:
        return self._held_count <= SEARCHED_MAX and super().can_search_waiting()

    async def release(self) -> None:
        """Propose the waiting commands when they can be executed or have waited too long, until cancelled."""
        try:
            while True:
                await self._has_held.wait()
                while self._held or self._changes.is_active:
                    await trio.sleep(POLL_S)
                    self._release_due()
                self._has_held = trio.Event()
        finally:
            self._reject_all()

    def _is_halted(self) -> bool:
        return self._halting > 0 or self._changes.is_active or self._exchange.is_busy()

    def _is_changing(self) -> bool:
        return self._changes.is_active or self._exchange.change is not None

    def _may_halt(self, raw: bytes) -> bool:
        if raw != _ADVANCE_CLOCK:
            return raw.startswith(_SETTLE_DAY)
        exchange = self._exchange
        return exchange.generator.running and 0 < sessions.due_ns(exchange) <= self.log_time_ns() + SOON_NS

    def _halt_applied(self, done: Done, outcome: Outcome) -> None:
        self._halting -= 1
        done(outcome)

    def _must_wait(self, commands: Sequence[bytes]) -> bool:
        if self._holds_all or self._is_changing():
            return any(raw != _ADVANCE_CLOCK for raw in commands)
        waiting = (*TRADING, *OF_SESSIONS) if self._held else TRADING
        return any(isinstance(decode_command(raw), waiting) for raw in commands)

    def _hold(self, commands: Sequence[bytes], done: Done, timeout_s: float) -> None:
        if self._held_count + len(commands) > self._held_max:
            raise Overloaded(self._held_count, self._held_max, RETRY_AFTER_MS)
        now = trio.current_time()
        self._held.append(_Held(commands, done, now + WAIT_SHARE * timeout_s, now + timeout_s))
        self._held_count += len(commands)
        self._has_held.set()

    def _release_due(self) -> None:
        if not self.leads():
            self._reject_all()
        now = trio.current_time()
        while self._held and (not self._is_halted() or self._held[0].release_at <= now):
            held = self._next()
            try:
                self._propose_now(held.commands, held.done, held.deadline - now)
            except ConsensusError as error:
                held.done(error)

    def _reject_all(self) -> None:
        status = self.status()
        leader = None if self.leads() else status.leader
        for held in [self._next() for _ in range(len(self._held))]:
            held.done(NotLeader(leader, status.term))
        self._changes.give_up()

    def _next(self) -> _Held:
        held = self._held.popleft()
        self._held_count -= len(held.commands)
        self._holds_all = self._holds_all and bool(self._held)
        return held
