"""The shipped exchange on simulated time, with the demo trader and a class."""

from __future__ import annotations

import random
from collections.abc import Iterable, Sequence
from typing import Any, Final, cast

from benchmarks.growth import ACCOUNT, demo_request
from benchmarks.old_exchange.copies import Steps
from consensus.log import entry
from consensus.log.log_records import LogEntryRecord
from node.backup.rebuild import Rebuilt
from node.exchange import commands
from node.exchange.codec import encode_command
from node.exchange.events import CommandRejected
from node.exchange.levels.rules import NEWEST
from node.exchange.trading_day.timers import due_ns
from node.exchange.types import MONEY_SCALE, Offset, PriceType, Role, TimeCondition
from node.host.config.loader import ClusterConfig
from node.ops.local import demo
from node.prices.generator.market import GeneratedMarket
from node.prices.generator.profile import STEP_NS
from node.server.tasks.market import bootstrap, rollover
from node.terms.whole_market import extended
from node.views.candles import DAY

STUDENTS: Final = 40
STUDENT_CASH: Final = 10_000_000


class Rows:
    """Collects the history rows that a node would store."""

    last_index = 0

    def __init__(self) -> None:
        self.stored: list[tuple[bytes, bytes]] = []

    def apply(self, index: int, rows: Iterable[tuple[bytes, bytes]]) -> None:
        self.stored += rows


class Simulation:
    def __init__(self, config: ClusterConfig, now_ns: int, password_hash: str) -> None:
        self.rows = Rows()
        self.node = Rebuilt(cast(Any, self.rows))
        self.machine = self.node.machine
        self.now_ns = now_ns
        self._config = config
        self._rng = random.Random(config.demo.seed)
        self._market = GeneratedMarket(config.demo.seed, config.standing_months)
        self._require([*bootstrap.raise_rules_commands(self.machine, NEWEST.level), *config.market_commands()])
        self._list_months()
        self._require([commands.AdvanceClock()])
        cash = {"demo": int(demo.CASH) * 1_000} | {f"student{n}": STUDENT_CASH for n in range(1, STUDENTS + 1)}
        for number, (name, amount) in enumerate(cash.items(), 1):
            self._require([commands.RegisterUser(name, password_hash), commands.OpenAccount(f"U{number:08}", name, 0)])
            self._require([commands.Deposit(f"ACC_{number:08}", amount * MONEY_SCALE)])
        self._students = list(self.machine.accounts)[1:]
        self._require([commands.RegisterUser("admin", password_hash, int(Role.ADMIN))])
        self._require([commands.SetGenerator(True, config.demo.seed, config.demo.history_days)])

    def trade(self, length_ns: int) -> Steps:
        """Run the market for a while. Return what a copy of its rows must add to their times and ids."""
        machine = self.machine
        index = self.node.index
        orders = machine.order_count
        trades = sum(venue.trade_count for venue in machine.venues.values())
        for _ in range(length_ns // STEP_NS):
            if 0 < due_ns(machine) <= self.now_ns:
                self._require([commands.AdvanceClock()])
            if snapshots := self._market.step(machine, self.now_ns):
                self._apply(snapshots)
            for _ in range(self._config.demo.orders_per_second * STEP_NS // 10**9):
                if request := demo_request(machine, self._rng):
                    self._apply([request])
                    if isinstance(request, commands.PlaceOrder):
                        self._trade_as_student(request.instrument_id, request.direction)
            self.now_ns += STEP_NS
        self._apply([commands.CancelAll(ACCOUNT)], self.node.time_ns)
        trades = sum(venue.trade_count for venue in machine.venues.values()) - trades
        return Steps(length_ns, self.node.index - index, machine.order_count - orders, trades)

    def _trade_as_student(self, instrument_id: str, direction: int) -> None:
        """Let a student close a lot at the market's price, or else open one."""
        account = self._rng.choice(self._students)
        for offset in (Offset.CLOSE, Offset.OPEN):
            order = commands.PlaceOrder(
                account, instrument_id, direction, offset, 1, PriceType.MARKET, 0, TimeCondition.IOC
            )
            before = self.machine.order_count
            self._apply([order])
            if self.machine.order_count > before:
                return

    def skip(self, steps: Steps, copies: int) -> None:
        """Advance the clock, the ids and the day's totals as if the copies had been traded."""
        machine = self.machine
        self.now_ns += steps.timestamp * copies
        self.node.index += steps.log_index * copies
        machine.order_count += steps.order_id * copies
        for venue in machine.venues.values():
            venue.trade_count += steps.trade_id * copies
            machine.monitor.trades += steps.trade_id * copies
        self._require([commands.AdvanceClock()])
        for instrument in machine.instruments.values():
            instrument.market_volume += instrument.day_volume * copies
            instrument.day_volume *= copies + 1
            instrument.day_turnover_ticks *= copies + 1
            if bar := self.node.candles._open[DAY].get(instrument.instrument_id):
                bar.volume *= copies + 1
                bar.turnover *= copies + 1
                bar.trades *= copies + 1

    def settle(self) -> None:
        day = self.machine.trading_day
        self._require([commands.SettleDay(day)])
        while self.machine.trading_day == day:
            self._require([commands.AdvanceClock()])
        self._list_months()

    def _list_months(self) -> None:
        config = self._config
        contracts = extended(config.contracts, config.products)
        while listings := rollover.due(self.machine, contracts, config.holidays, self.now_ns):
            self._require(listings)

    def _require(self, batch: Sequence[commands.Command]) -> None:
        rejected = [events[0] for events in self._apply(batch) if isinstance(events[0], CommandRejected)]
        assert not rejected, rejected

    def _apply(self, batch: Sequence[commands.Command], time_ns: int = 0) -> list[Any]:
        encoded = [encode_command(command) for command in batch]
        time_ns = max(time_ns or self.now_ns, self.node.time_ns + 1)
        return self.node.apply(LogEntryRecord(self.node.index + 1, 1, entry.encode(time_ns, encoded)))
