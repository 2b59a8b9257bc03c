"""Replay of the recorded NASDAQ day on the state machine alone. Every execution and ten-level book must match."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

import pytest

from node.exchange import invariants
from node.exchange.codec import encode_command
from node.exchange.events import (
    CommandRejected,
    Event,
    OrderAccepted,
    OrderCancelled,
    OrderModified,
    TradeExecuted,
)
from node.exchange.machine import Machine
from node.exchange.types import CancelReason, Direction
from node.ops.lobster import BUY, SELL, Cancel, CheckBook, Level, Place, Reduce, Step, read_day
from node.ops.replay.accounts import AccountAllocator
from node.ops.replay.checker import Hit, RebuiltBook, ReplayChecker, Tally
from node.ops.replay.direct import CommandBuilder, setup_commands
from node.ops.replay.instrument import INSTRUMENT_ID

ENTRY_COMMANDS = 512


class Bench:
    """A machine that applies a day's steps in entries, ending each entry at a book check."""

    def __init__(self, accounts: int) -> None:
        self.allocator = AccountAllocator(accounts)
        self.machine = Machine()
        self.checker = ReplayChecker()
        self._script = CommandBuilder(self.allocator)
        self._pending: list[Place | Reduce | Cancel] = []
        commands = list(setup_commands(self.allocator))
        for first in range(0, len(commands), ENTRY_COMMANDS):
            raw = [encode_command(command) for command in commands[first : first + ENTRY_COMMANDS]]
            for events in self._apply(raw):
                assert not isinstance(events[0], CommandRejected), events[0]

    def _apply(self, raw: list[bytes]) -> list[list[Event]]:
        machine = self.machine
        return machine.apply(machine.index + 1, machine.time_ns + 1_000, raw)

    def take(self, step: Step) -> None:
        if not isinstance(step, CheckBook):
            self._pending.append(step)
            return
        steps, self._pending = self._pending, []
        if steps:
            raw = [encode_command(self._script.command(done)) for done in steps]
            for done, events in zip(steps, self._apply(raw), strict=True):
                self._judge_events(done, events)
        book = self.machine.instruments[INSTRUMENT_ID].book
        asks, bids = book.depth(Direction.SELL, 10), book.depth(Direction.BUY, 10)
        self.checker.check_levels(step, tuple([level[:2] for level in asks]), tuple([level[:2] for level in bids]))

    def _judge_events(self, step: Place | Reduce | Cancel, events: list[Event]) -> None:
        first = events[0]
        if isinstance(first, CommandRejected):
            self.checker.refused(step, first.detail)
        elif isinstance(step, Cancel):
            assert isinstance(first, OrderCancelled)
            assert first.reason == CancelReason.BY_CLIENT
            self.checker.cancelled(step, first.volume_left)
        elif isinstance(step, Reduce):
            assert isinstance(first, OrderModified)
            assert first.kept_priority
            self.checker.reduced(step, first.volume_left)
        else:
            assert isinstance(first, OrderAccepted)
            hits, left, cancelled = [], step.volume, 0
            for event in events[1:]:
                if isinstance(event, TradeExecuted):
                    maker = event.sell_order_id if step.direction == BUY else event.buy_order_id
                    hits.append(Hit(maker, event.price_ticks, event.volume))
                    left -= event.volume
                elif isinstance(event, OrderCancelled):
                    assert event.reason != CancelReason.SELF_TRADE
                    cancelled += event.volume_left
            self.checker.placed(step, first.order_id, hits, left - cancelled)


def replay(steps: Iterable[Step], accounts: int) -> Bench:
    bench = Bench(accounts)
    for step in steps:
        bench.take(step)
    return bench


@pytest.fixture(scope="module")
def morning(goog_day: Path) -> list[Step]:
    """Return the first events of the day."""
    return list(read_day(goog_day, 3_000))


def shown(book: RebuiltBook) -> tuple[tuple[Level, ...], tuple[Level, ...]]:
    return book.levels(SELL, 1_000), book.levels(BUY, 1_000)


@pytest.mark.timeout(900)  # half a minute of CPU time, on cores that may be shared
def test_whole_day_replays_without_differences_or_self_trades(goog_day: Path) -> None:
    bench = replay(read_day(goog_day), accounts=10)
    tally = bench.checker.tally
    assert tally.differences == []
    assert tally == Tally(
        orders=82_455,
        cancels=70_481,
        reductions=19,
        trading_orders=5_920,
        trading_orders_equal=5_920,
        fills=7_741,
        fills_equal=7_741,
        books=145_677,
        books_equal=145_677,
    )
    book = bench.machine.instruments[INSTRUMENT_ID].book
    machine_levels = tuple(
        tuple(Level(price, volume) for price, volume, _ in book.depth(side, 1_000))
        for side in (Direction.SELL, Direction.BUY)
    )
    assert shown(bench.checker.book) == machine_levels, (
        "the book rebuilt from the answers is the machine's own, to the end"
    )
    invariants.check(bench.machine)


def test_number_of_accounts_does_not_affect_the_book(morning: list[Step]) -> None:
    few, many = (replay(morning, accounts) for accounts in (10, 1_500))
    assert few.checker.tally == many.checker.tally
    assert few.checker.tally.different == 0
    assert few.checker.tally.books > 2_500
    assert shown(few.checker.book) == shown(many.checker.book)
    for bench in (few, many):
        invariants.check(bench.machine)


def test_the_same_day_gives_the_same_state_hash(morning: list[Step]) -> None:
    first, second = (replay(morning, accounts=20) for _ in range(2))
    assert first.machine.digest() == second.machine.digest()
