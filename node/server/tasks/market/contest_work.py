"""Lets a played market wait for the stops and liquidations of a contest's entrants (RULES.md, contest-markets).

One command enters only some of them. Without the wait, the others would meet the next snapshot's prices.
"""

from __future__ import annotations

from typing import Final

import trio

from node.exchange.admin import contest_market
from node.exchange.codec import encode_command
from node.exchange.commands import AdvanceClock
from node.exchange.events import CommandRejected
from node.exchange.machine import Machine
from node.exchange.trading_day import timers
from node.host.runtime.clock import Clock
from node.server.tasks.market.advance_clock import Proposer

WAIT_S: Final = 10.0  # the market then goes on, so that nobody can stop it with endless work
SOON_S: Final = 0.05  # an AdvanceClock that is already queued could begin such work just before the snapshot


async def finish_due_work(replica: Proposer, machine: Machine, clock: Clock, limit_s: float = WAIT_S) -> None:
    """Run the stops, risk checks and liquidations that are due, if a round has private fills. Call this just before
    proposing a snapshot. Raises ConsensusError.
    """
    deadline = trio.current_time() + limit_s
    while trio.current_time() < deadline and replica.leads() and contest_market.has_private_round(machine):
        is_recorded, due_ns = machine.playback.recorded_time, timers.closing_due_ns(machine)
        wait_s = (due_ns - (machine.time_ns if is_recorded else max(clock.wall_ns(), machine.real_ns))) / 1e9
        if not due_ns or wait_s > (0 if is_recorded else SOON_S) or machine.settlements.running is not None:
            return
        await trio.sleep(max(0, wait_s))
        (receipt,) = await replica.submit([encode_command(AdvanceClock())])
        if isinstance(receipt.result[0], CommandRejected):  # the operator has blocked it
            return
