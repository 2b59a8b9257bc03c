"""Automatic settlement at `[market] settle_at`, and detection of an overdue settlement.

The leader proposes SettleDay for the open trading day once that day is due. The command names the day, and repeating it
for a settled day has no effect. Each day is therefore settled once, however often the leader changes, and the task
keeps no state across a failover. After downtime the open day is due immediately.
"""

from __future__ import annotations

import logging
from collections.abc import Collection
from datetime import time
from typing import Final

import trio

from consensus.errors import ConsensusError
from consensus.loop.ticks import next_tick
from node.exchange.codec import encode_command
from node.exchange.commands import SettleDay
from node.exchange.events import CommandRejected
from node.exchange.machine import Machine
from node.exchange.trading_day import sessions
from node.exchange.trading_day.calendar import DAY_SECONDS, SECOND_NS, Calendar, day_number, moment, trading_day_at
from node.host.runtime.clock import Clock
from node.host.runtime.logs import fields
from node.server.tasks.market.advance_clock import Proposer
from node.terms.listings import date_of
from node.views.messages.render import english

log = logging.getLogger(__name__)

POLL_S: Final = 0.5
REJECTED_RETRY_S: Final = 60.0  # each rejected attempt adds a row to the audit trail
BEFORE_OPENING_NS: Final = 30 * 60 * SECOND_NS  # a day should be settled this long before the next session opens
STARTUP_S: Final = 30.0  # a node that has just started gives the leader this long to settle before it warns
GRACE_NS: Final = 5 * 60 * SECOND_NS  # an automatic settlement is overdue after this delay


def due_ns(calendars: Collection[Calendar], trading_day: int, settle_at: time | None) -> int:
    """Return the time at which a trading day should be settled.

    That is `settle_at` on that day, but not before its last session closes, and early enough for the next session to
    open. Without `settle_at`, it is the latest time that lets the next session open, or the end of the next weekday if
    there are no calendars.
    """
    close_ns = max((ns for calendar in calendars for ns, _ in calendar.timetable(trading_day)), default=0)
    next_day = trading_day_at(calendars, 0, trading_day)
    openings = [ns for calendar in calendars for ns, _ in calendar.timetable(next_day)]
    wanted_ns = min(openings) - BEFORE_OPENING_NS if openings else moment(day_number(next_day), DAY_SECONDS)
    if settle_at is not None:
        wanted_ns = min(wanted_ns, moment(day_number(trading_day), settle_at.hour * 3_600 + settle_at.minute * 60))
    return max(close_ns, wanted_ns)


class DailySettlement:
    """The task that settles each trading day when it is due. It runs on every node but acts only on the Raft leader."""

    def __init__(self, replica: Proposer, machine: Machine, clock: Clock, settle_at: str) -> None:
        """Create the daily settlement task. `clock` gives the timestamp of the next Raft log entry.

        `settle_at` is the settlement time as HH:MM in Shanghai. If it is empty, an operator must settle each day.
        """
        self._replica = replica
        self._machine = machine
        self._clock = clock
        self._settle_at = time.fromisoformat(settle_at) if settle_at else None
        self._rejected = (0, "")  # the trading day of the last rejected attempt, and the reason
        self._is_starting = False

    def _late_ns(self) -> int:
        """Return the nanoseconds since the current trading day became due for settlement.

        The result is negative if the day is not due yet or is being settled. It is also negative while the clock
        follows recorded market data, because the playback task then settles each day.
        """
        machine = self._machine
        if not machine.trading_day or machine.settlements.running is not None or machine.playback.recorded_time:
            return -1
        return self._clock.wall_ns() - due_ns(machine.calendars.values(), machine.trading_day, self._settle_at)

    def is_automatic(self, trading_day: int, settled_ns: int) -> bool:
        """Return True if a day was settled when the leader had to settle it, and not earlier by hand."""
        if self._machine.playback.recorded_time:
            return True
        if self._settle_at is None:
            return False
        return settled_ns >= due_ns(self._machine.calendars.values(), trading_day, self._settle_at)

    def scheduled_ns(self) -> int:
        """Return the time at which the leader will settle the current trading day, or 0 if it has none."""
        machine = self._machine
        if self._settle_at is None or not machine.trading_day or machine.playback.recorded_time:
            return 0
        return due_ns(machine.calendars.values(), machine.trading_day, self._settle_at)

    def overdue_s(self) -> int:
        """Return the seconds by which the settlement is overdue, or 0."""
        return max(0, self._late_ns() - (0 if self._settle_at is None else GRACE_NS)) // SECOND_NS

    def warning(self) -> str:
        """Return a warning with a remedy if the settlement is overdue, or an empty string."""
        if self._is_starting or not self.overdue_s():
            return ""
        day = date_of(self._machine.trading_day)
        text = f"the settlement of trading day {day} is overdue, and the next day cannot open without it"
        if self._settle_at is None:
            return f"{text}; run `qaexchange settle {day}`, and set [market] settle_at to settle automatically"
        rejected_day, reason = self._rejected
        cause = f" ({reason})" if rejected_day == self._machine.trading_day else ""
        return f"{text}{cause}; run `qaexchange settle {day}`"

    async def run(self) -> None:
        """Settle each trading day when it is due and this node is the leader, until cancelled."""
        if self._settle_at is None:
            await trio.sleep_forever()
        retry_at = 0.0
        started_at = trio.current_time()
        while True:
            self._is_starting = trio.current_time() < started_at + STARTUP_S and not self._rejected[0]
            await trio.sleep_until(next_tick(POLL_S))
            day = self._machine.trading_day
            if day == self._rejected[0] and trio.current_time() < retry_at:
                continue
            if self._replica.leads() and self._is_due():
                await self._propose(day)
                retry_at = trio.current_time() + REJECTED_RETRY_S

    def _is_due(self) -> bool:
        """Return True if the trading day is due for settlement and the command can be committed now.

        After downtime, the trading sessions must first catch up with the clock, or the command would be rejected.
        """
        catching_up = 0 < sessions.due_ns(self._machine) <= self._clock.wall_ns()
        return self._late_ns() >= 0 and not catching_up and self._replica.status().can_commit

    async def _propose(self, day: int) -> None:
        try:
            (receipt,) = await self._replica.submit([encode_command(SettleDay(day))])
        except ConsensusError as error:  # includes an unknown outcome; a duplicate is harmless
            log.warning("could not propose the settlement", extra=fields(trading_day=day, why=error))
            return
        event, where = receipt.result[0], fields(trading_day=day, index=receipt.index)
        if isinstance(event, CommandRejected):
            self._rejected = day, english(event.detail)
            log.error("automatic settlement rejected: %s", self._rejected[1], extra=where)
        else:
            log.info("automatic settlement started", extra=where)
