"""A node of a test exchange. `LocalCluster` starts it with the arguments of `qaexchange serve`.

Its log has the time of a `ShiftedClock`. Its clients keep their real clocks, so tokens, FIX's SendingTime and deadlines
follow the system's.
"""

from __future__ import annotations

import argparse
import random
import time
from collections.abc import Awaitable, Callable, Sequence
from copy import copy
from dataclasses import replace
from datetime import date
from pathlib import Path
from typing import Final
from zlib import crc32

import msgspec
import trio

from api.schemas.live import PlayLive
from node import open_files
from node.app import Node, run_node
from node.config.loader import ClusterConfig, load_config
from node.exchange.codec import decode_command, encode_command
from node.exchange.commands import AdvanceClock, PlaceOrder
from node.exchange.execution.trading import PASSED_NS
from node.exchange.funds import risk_monitor
from node.exchange.machine import Machine
from node.exchange.markets.market_account import MarketSide
from node.exchange.trading_day import timers
from node.live.leader import LivePrices
from node.runtime import log_file, logs, parent_watch
from node.runtime.clock import SystemClock
from node.testing.clock import ShiftedClock, opening_ns
from qaexchange.bodies.admin.live import LiveSnapshot

POLL_S: Final = 0.01
WORK_S: Final = 60.0  # as long as a test waits for a quote


class ShiftedNode(Node):
    """A node whose prices and trading days change only when a test says so."""

    def __init__(self, config: ClusterConfig, name: str) -> None:
        self._shifted = ShiftedClock(config.path.parent)
        super().__init__(config, name, clock=self._shifted, rng=random.SystemRandom())
        self._caught_up_day = 0
        quotes = _Quotes(self._live, self.machine, self._catch_up)
        self.context = replace(self.context, clock=SystemClock(), live=quotes)
        self.replica.screen = lambda commands: [self._with_real_deadline(raw) for raw in commands]

    def _background_tasks(self) -> dict[str, Callable[[], Awaitable[None]]]:
        tasks = super()._background_tasks()
        del tasks["live_prices"]  # it would withdraw the quotes of a test that stands still
        return tasks

    async def _catch_up(self) -> None:
        """Finish the settlement, stops, risk checks and liquidations that are due. Raises ConsensusError."""
        machine = self.machine
        await self._run_due_work()
        if machine.trading_day != self._caught_up_day:
            is_first_day = not machine.settlements.results
            await self._advance_to(opening_ns(machine.trading_day))
            for commands in () if is_first_day else filter(None, self._rollover.batches()):
                await self.replica.submit([encode_command(command) for command in commands])
            self._caught_up_day = machine.trading_day
        # Risk checks run once a second. Skip the wait, so that a test can play many quotes.
        if 0 < (due_ns := risk_monitor.due_ns(machine)) <= self._shifted.wall_ns() + risk_monitor.ROUND_NS:
            await self._advance_to(max(due_ns, machine.monitor.round_ns + risk_monitor.ROUND_NS))

    async def _advance_to(self, wall_ns: int) -> None:
        self._shifted.advance_to(wall_ns)
        while self.replica.log_time_ns() < wall_ns:  # noqa: ASYNC110 (until the other nodes have reported the jump)
            await trio.sleep(POLL_S)
        await self._run_due_work()

    async def _run_due_work(self) -> None:
        while 0 < timers.due_ns(self.machine) <= self.replica.log_time_ns():
            await self.replica.submit([encode_command(AdvanceClock())])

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


def _replenished(machine: Machine, snapshot: LiveSnapshot) -> LiveSnapshot:
    """Add the lots that the exchange will withhold because users have taken them, so that a quote offers its volume."""
    instrument = machine.instruments.get(snapshot.instrument_id)
    if instrument is None or instrument.played is None:
        return snapshot
    played = copy(instrument.played)
    played.number += 1

    def levels(side: MarketSide, shown: Sequence[tuple[int, int]]) -> list[tuple[int, int]]:
        withheld = dict(side.taken)
        played.return_lots(withheld, side.taken, 0, 0)
        return [(price, lots + withheld.get(side.direction * price, 0)) for price, lots in shown]

    bids, asks = levels(played.bids, snapshot.bids), levels(played.asks, snapshot.asks)
    return msgspec.structs.replace(snapshot, bids=bids, asks=asks)


class _Quotes:
    """Implements `api.ports.LivePort`. A request returns only when everything that it caused has happened."""

    def __init__(self, live: LivePrices, machine: Machine, catch_up: Callable[[], Awaitable[None]]) -> None:
        self._live = live
        self._machine = machine
        self._catch_up = catch_up
        self._lock = trio.Lock()

    async def play(self, request: PlayLive, by: str) -> dict[str, str]:
        with trio.fail_after(WORK_S):
            async with self._lock:
                await self._catch_up()
                snapshots = [_replenished(self._machine, one) for one in request.snapshots]
                skipped = await self._live.play(msgspec.structs.replace(request, snapshots=snapshots), by)
                await self._catch_up()
        return skipped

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
