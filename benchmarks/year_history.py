"""The exchange of the `year` benchmark: simulated trading days, and a long history made from one of them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any

import polars as pl
import pyarrow.parquet as pq

from benchmarks.market import ENTRY_COMMANDS, MIDDLE_TICKS, MONDAY_NS, apply, instrument, opened, order
from node.exchange.codec import encode_command
from node.exchange.commands import AdvanceClock, Command, DelistInstrument, Deposit, RaiseRules, SettleDay
from node.exchange.events import CommandRejected
from node.exchange.levels.rules import LEVELS
from node.exchange.machine import Machine
from node.exchange.types import MONEY_SCALE, Direction
from node.history.rows import Recorder
from node.history.store import History
from node.views.candles import Candles
from node.views.quotes import Quotes
from storage import keys, parquet
from storage.archive import Day, digest_of
from storage.history import AUDIT, FILLS, KLINES, ORDERS, TRADES
from storage.queries.dataframes import MemoryRows
from storage.queries.decoding import decode_rows
from storage.schema import Table

TRADED = 20  # instruments that trade all year
ROLLED = 4  # instruments that are listed, and as many delisted, every day: about a thousand a year
INSTRUMENT = instrument(0).instrument_id
KEEP_DAYS = 5  # the newest days stay in the engine, as with the default settings
MINUTES = 240  # trading minutes per day
DEPOSITS = 60  # deposits per day, for the audit trail
TABLES = (ORDERS, FILLS, TRADES, KLINES, AUDIT)
DAY_NS = 86_400 * 10**9


def _date(day: int) -> datetime:
    return datetime.strptime(f"{day} +0800", "%Y%m%d %z")


class Exchange:
    """A market at the newest rules level, in which half of the orders trade and the others expire with the day."""

    def __init__(self, accounts: int) -> None:
        self.machine: Machine = opened(TRADED + ROLLED, [10**9 * MONEY_SCALE] * accounts)
        apply(self.machine, [RaiseRules(rules.level, rules.release) for rules in LEVELS[1:]])
        self._first = _date(self.machine.trading_day)
        self._accounts = list(self.machine.accounts)
        self._pairs = 0
        self._recording: tuple[Recorder, Quotes] | None = None
        self.rows: list[tuple[bytes, bytes]] = []

    def record(self) -> None:
        """Collect the history rows of the following days in `rows`."""
        self._recording = Recorder(Candles()), Quotes()
        for observer in self._recording:
            observer.begin(self.machine)

    def run_day(self, orders: int) -> None:
        """Trade and settle one day, and replace the rolled instruments."""
        machine, day = self.machine, self.machine.trading_day
        opening_ns = MONDAY_NS + (_date(day) - self._first).days * DAY_NS
        listed = len(machine.instruments)
        rolled = [DelistInstrument(instrument(listed - 1 - n).instrument_id) for n in range(ROLLED)]
        deposits = [Deposit(self._accounts[n % len(self._accounts)], MONEY_SCALE) for n in range(DEPOSITS)]
        self._apply([AdvanceClock(), *rolled, *(instrument(listed + n) for n in range(ROLLED)), *deposits], opening_ns)
        pairs = orders // 2
        for minute in range(MINUTES):
            count = pairs * (minute + 1) // MINUTES - pairs * minute // MINUTES
            self._apply([one for _ in range(count) for one in self._pair()], opening_ns + minute * 60 * 10**9)
        self._apply([SettleDay(day)], opening_ns + 330 * 60 * 10**9)
        while machine.trading_day == day:
            self._apply([AdvanceClock()], 0)

    def _pair(self) -> list[Command]:
        """Return a buy and a sell order of the next two accounts. Every other pair trades."""
        pair, self._pairs = self._pairs, self._pairs + 1
        number, apart = pair // 2 % TRADED, 5 * (pair % 2)
        buyer, seller = (self._accounts[(2 * pair + side) % len(self._accounts)] for side in (0, 1))
        return [
            order(buyer, number, Direction.BUY, 1, MIDDLE_TICKS - apart),
            order(seller, number, Direction.SELL, 1, MIDDLE_TICKS + apart),
        ]

    def _apply(self, commands: Sequence[Command], time_ns: int) -> None:
        machine = self.machine
        for first in range(0, len(commands), ENTRY_COMMANDS):
            batch = [encode_command(command) for command in commands[first : first + ENTRY_COMMANDS]]
            index, now_ns = machine.index + 1, max(machine.time_ns + 1_000, time_ns)
            results = machine.apply(index, now_ns, batch)
            for events in results:
                assert not isinstance(events[0], CommandRejected), events[0]
            if self._recording is not None:
                recorder, quotes = self._recording
                self.rows += recorder.observe(index, now_ns, batch, results, quotes.observe(machine, now_ns, results))


def write_history(history: History, exchange: Exchange, days: int, orders: int) -> None:
    """Run one day with `orders` orders, and store `days` copies of it: the newest in SSTables, the others archived."""
    machine, first = exchange.machine, exchange.machine.trading_day
    exchange.record()
    exchange.run_day(orders)
    source = MemoryRows(sorted(exchange.rows))
    steps = {
        "log_index": machine.index,
        "timestamp": DAY_NS,
        "closed_at": DAY_NS,
        "order_id": orders,
        "trade_id": orders,
    }

    def shifts(copy: int) -> dict[str, int]:
        day = int(f"{_date(first) + timedelta(copy):%Y%m%d}")
        return {name: step * copy for name, step in steps.items()} | {"trading_day": day - first}

    for table in TABLES:
        path = history.archive.path(table.name, first)
        written = parquet.write(table, first, [source], path)
        frame = pl.read_parquet(path)
        for copy in range(days - KEEP_DAYS):
            shift = shifts(copy)
            day, index = first + shift["trading_day"], shift["log_index"]
            moved = frame.with_columns(pl.col(name) + by for name, by in shift.items() if name in table.names)
            path = history.archive.path(table.name, day)
            pq.write_table(moved.to_arrow(), path, row_group_size=parquet.GROUP_ROWS, compression=parquet.COMPRESSION)
            indexes = written.first_index + index, written.last_index + index
            history.archive.add(table.name, day, Day(written.rows, path.stat().st_size, digest_of(path), *indexes))
    for copy in range(days - KEEP_DAYS, days):
        shift = shifts(copy)
        stored = [
            _shifted(table, row, shift)
            for table in TABLES
            for row in decode_rows(table, source.scan(table.prefix(first), keys.after(table.prefix(first))))
        ]
        history.lsm.apply(machine.index * (copy + 1), stored)
        history.lsm.flush()


def _shifted(table: Table, row: Sequence[Any], shift: Mapping[str, int]) -> tuple[bytes, bytes]:
    values = {
        name: value + shift[name] if name in shift else value for name, value in zip(table.names, row, strict=True)
    }
    prefix = table.prefix(values["trading_day"], *(values[name] for name in table.key))
    return prefix + keys.tail(values["log_index"], values["seq"]), table.encode(list(values.values()))
