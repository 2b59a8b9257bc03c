"""A node of a test exchange. `LocalCluster` starts it with the arguments of `qaexchange serve`.

Its log has the time of a `ShiftedClock`. Its clients keep their real clocks, so tokens, FIX's SendingTime and deadlines
follow the system's.
"""

from __future__ import annotations

import argparse
import os
import random
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from datetime import date
from pathlib import Path
from typing import Final
from zlib import crc32

import msgspec
import trio

from api.base.schemas.live import PlayLive
from node.exchange.codec import decode_command, encode_command
from node.exchange.commands import AdvanceClock, Command, PlaceOrder
from node.exchange.execution.trading import PASSED_NS
from node.exchange.funds import risk_monitor
from node.exchange.machine import Machine
from node.exchange.stops import triggers
from node.exchange.trading_day import sessions, timers
from node.host import open_files
from node.host.config.loader import ClusterConfig, load_config
from node.host.runtime import log_file, logs, parent_watch
from node.host.runtime.clock import SystemClock
from node.ops.testing import plan, rolls, snapshots
from node.ops.testing.clock import ShiftedClock, opening_ns
from node.server.app import Node, run_node
from node.server.tasks.market.live_prices import LivePrices
from qaexchange.bodies.admin.live import LiveSnapshot

POLL_S: Final = 0.01
WORK_S: Final = 60.0  # as long as a test waits for a quote
STOPS_MAX: Final = 100  # in one jump of the clock; any later timers run at its end


class ShiftedNode(Node):
    """A node whose prices and trading days change only when a test says so."""

    def __init__(self, config: ClusterConfig, name: str) -> None:
        self._directory = config.path.parent
        self._shifted = ShiftedClock(self._directory)
        super().__init__(config, name, clock=self._shifted, rng=random.SystemRandom())
        if level := os.environ.get(plan.RULES_LEVEL_VARIABLE):
            self.parts.cluster.members.initial_level_max = int(level)
        self._caught_up_day = 0
        quotes = _Quotes(self.parts.market.live, self.machine, self._catch_up, self._submit)
        market = replace(self.context.market, live=quotes)
        self.context = replace(self.context, clock=SystemClock(), market=market)
        self.replica.screen = lambda commands: [self._with_real_deadline(raw) for raw in commands]

    def _background_tasks(self) -> dict[str, Callable[[], Awaitable[None]]]:
        tasks = super()._background_tasks()
        del tasks["live_prices"]  # it would withdraw the quotes of a test that stands still
        return tasks

    async def _catch_up(self) -> None:
        """Carry out the test's plan, and finish the settlement, stops, risk checks and liquidations that are due.

        Raises ConsensusError.
        """
        machine = self.machine
        planned = plan.read(self._directory)
        await self._run_due_work()
        if planned.main_contracts:
            await self._submit(rolls.planned_roll(machine, planned))
            await self._run_due_work()
        if machine.trading_day != self._caught_up_day:
            is_first_day = not machine.settlements.results
            await self._advance_to(opening_ns(machine.trading_day))
            for commands in () if is_first_day else filter(None, self.parts.market.rollover.batches()):
                await self._submit(commands)
            self._caught_up_day = machine.trading_day
        if machine.time_ns < planned.time_ns:
            await self._pass_time(planned.time_ns)
        # Risk checks run once a second. Skip the wait, so that a test can play many quotes.
        if 0 < (due_ns := risk_monitor.due_ns(machine)) <= self._shifted.wall_ns() + risk_monitor.ROUND_NS:
            await self._advance_to(max(due_ns, machine.monitor.round_ns + risk_monitor.ROUND_NS))

    async def _pass_time(self, until_ns: int) -> None:
        """Jump to a time and close the bars before it. Stop on the way for whatever must happen at its own time."""
        machine = self.machine
        for _ in range(STOPS_MAX):
            moments = (sessions.due_ns(machine), triggers.due_ns(machine), self.parts.state.quotes.due_ns)
            stop_ns = min([until_ns, *filter(None, moments)])
            if stop_ns == until_ns:
                break
            await self._advance_to(stop_ns)
            await self._submit([AdvanceClock()])
        await self._advance_to(until_ns)
        await self._submit([AdvanceClock()])
        self.history.drain()

    async def _submit(self, commands: Sequence[Command]) -> None:
        if commands:
            await self.replica.submit([encode_command(command) for command in commands])

    async def _advance_to(self, wall_ns: int) -> None:
        self._shifted.advance_to(wall_ns)
        while self.replica.log_time_ns() < wall_ns:  # noqa: ASYNC110 (until the other nodes have reported the jump)
            await trio.sleep(POLL_S)
        await self._run_due_work()

    async def _run_due_work(self) -> None:
        while 0 < timers.due_ns(self.machine) <= self.replica.log_time_ns():
            await self._submit([AdvanceClock()])

    def _with_real_deadline(self, raw: bytes) -> bytes:
        """Replace an order's deadline with one that has passed, or with none."""
        order = decode_command(raw)
        if not isinstance(order, PlaceOrder) or order.deadline_ns <= PASSED_NS:
            return raw
        # A client counts from its own clock, or from that of `GET /api/time`.
        deadline_ns = order.deadline_ns
        now_ns = min(time.time_ns(), self._shifted.wall_ns(), key=lambda one: abs(one - deadline_ns))
        in_time = encode_command(msgspec.structs.replace(order, deadline_ns=0))
        if now_ns <= deadline_ns or _is_repeat(self.machine, order, in_time):
            return in_time
        return encode_command(msgspec.structs.replace(order, deadline_ns=PASSED_NS))


def _is_repeat(machine: Machine, order: PlaceOrder, raw: bytes) -> bool:
    account = machine.accounts.get(order.account_id)
    first = None if account is None else account.client_orders.get(order.client_order_id)
    return first is not None and first.fingerprint == crc32(raw)


class _Quotes:
    """Implements `api.base.ports.LivePort`. A request returns only when everything that it caused has happened."""

    def __init__(
        self,
        live: LivePrices,
        machine: Machine,
        catch_up: Callable[[], Awaitable[None]],
        submit: Callable[[Sequence[Command]], Awaitable[None]],
    ) -> None:
        self._live = live
        self._machine = machine
        self._catch_up = catch_up
        self._submit = submit
        self._lock = trio.Lock()

    async def play(self, request: PlayLive, by: str) -> dict[str, str]:
        with trio.fail_after(WORK_S):
            async with self._lock:
                await self._catch_up()
                if pauses := self._pauses(request):
                    await self._submit(pauses)
                    request = msgspec.structs.replace(request, after_index=self._machine.index)  # it is no repeat
                fitted = [self._fitted(snapshot) for snapshot in request.snapshots]
                skipped = await self._live.play(msgspec.structs.replace(request, snapshots=fitted), by)
                # Only now, because an earlier snapshot would make the request's look like a repeat.
                await self._submit(rolls.keep_main_contracts(self._machine))
                await self._catch_up()
        return skipped

    def _pauses(self, request: PlayLive) -> list[Command]:
        """Return the empty snapshots that must come before the request's."""
        commands: list[Command] = []
        for snapshot in request.snapshots:
            instrument = self._machine.instruments.get(snapshot.instrument_id)
            if instrument is None or instrument.played is None:
                continue
            is_repeat = instrument.played.index > request.after_index
            if not is_repeat and snapshots.needs_pause(instrument, snapshot):
                commands.append(snapshots.pause(instrument))
        return commands

    def _fitted(self, snapshot: LiveSnapshot) -> LiveSnapshot:
        instrument = self._machine.instruments.get(snapshot.instrument_id)
        if instrument is None:
            return snapshot
        open_interest = snapshot.open_interest or rolls.open_interest(self._machine, instrument)
        return msgspec.structs.replace(snapshots.fitted(instrument, snapshot), open_interest=open_interest)

    async def stop(self, instrument_ids: Sequence[str]) -> None:
        await self._live.stop(instrument_ids)

    def is_silent(self) -> bool:
        return False

    def holidays(self) -> dict[str, list[date]]:
        return self._live.holidays()


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--node", required=True)
    parser.add_argument("--config", required=True, type=Path)
    options, _ = parser.parse_known_args()
    config = load_config(options.config)
    logs.configure(options.node, config.log_level)
    parent_watch.exit_with_parent()
    log_file.start_rotation(config.log_path(options.node))
    open_files.raise_limit(config)
    return run_node(config, options.node, lambda: ShiftedNode(config, options.node))


if __name__ == "__main__":
    raise SystemExit(main())
