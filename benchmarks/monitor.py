"""How long the risk monitor and forced liquidation block a node when all prices move.

    python -m benchmarks.monitor [--accounts N] [--positions N] [--json]

Every account holds `--positions` positions across 100 instruments; half are long and half short. Prices move three
times: slightly (no effect), enough to alert half of the accounts, and enough to liquidate them. After each move,
AdvanceClock commands run one per entry until nothing is due. Times include decoding, hashing and garbage collection,
but not consensus.

The last results cover conditional orders: a trade with and without thousands of them waiting, and a cascade.
"""

from __future__ import annotations

import argparse
import gc
import time
from collections.abc import Sequence

from benchmarks.machine import Pauses
from benchmarks.market import LOTS, MIDDLE_TICKS, apply, opened, order, take_positions
from benchmarks.report import Figure, percentile, show
from node.exchange.codec import encode_command
from node.exchange.commands import (
    AdvanceClock,
    Command,
    PlaceConditional,
)
from node.exchange.events import (
    ConditionalEnded,
    Event,
    LiquidationEnded,
    LiquidationStepped,
    OrderAccepted,
    RiskAlerted,
)
from node.exchange.machine import Machine
from node.exchange.trading_day import timers
from node.exchange.types import MONEY_SCALE, Comparison, ConditionType, Direction, Offset, PriceType
from node.runtime.gc import Collector

INSTRUMENTS = 100
COMMAND_GATE_MS, COMMAND_AIM_MS = 50, 20  # acceptable event-loop lag
SECOND_NS = 10**9
WAITING_EACH = 100  # conditional orders per account
CASCADE = 5_000


def prepared(accounts: int, positions: int) -> tuple[Machine, list[str]]:
    """Return an exchange whose accounts have a 70 % risk ratio, and two market makers."""
    margin = MIDDLE_TICKS * 50 // 10 * LOTS * positions  # per account; the rate is 10 % and a tick is worth 50 per lot
    rich = 10**12 * MONEY_SCALE
    machine = opened(INSTRUMENTS, [margin * 10 // 7 * MONEY_SCALE] * accounts + [rich, rich])
    *names, seller, buyer = machine.accounts
    take_positions(machine, names, positions)
    drain(machine, Collector())
    return machine, [seller, buyer]


def move(machine: Machine, makers: Sequence[str], ticks: int) -> None:
    """Trade every instrument once at the given price."""
    seller, buyer = makers
    trading: list[Command] = []
    for number in range(INSTRUMENTS):
        trading.append(order(seller, number, Direction.SELL, 1, ticks))
        trading.append(order(buyer, number, Direction.BUY, 1, ticks))
    apply(machine, trading)


class Times:
    """The wall-clock and CPU seconds of each command in one phase."""

    def __init__(self) -> None:
        self.wall_s: list[float] = []
        self.cpu_s: list[float] = []

    def apply(self, machine: Machine, time_ns: int, raw: bytes) -> list[Event]:
        began, cpu_began = time.perf_counter(), time.process_time()
        (events,) = machine.apply(machine.index + 1, time_ns, [raw])
        self.cpu_s.append(time.process_time() - cpu_began)
        self.wall_s.append(time.perf_counter() - began)
        return events


def drain(machine: Machine, collector: Collector) -> tuple[Times, list[Event]]:
    """Advance the clock by a second and run all due work. Return the command times and events."""
    raw = encode_command(AdvanceClock())
    times = Times()
    found: list[Event] = []
    until_ns = machine.time_ns + SECOND_NS + SECOND_NS // 2
    while 0 < (due_ns := timers.due_ns(machine)) <= until_ns:
        found += times.apply(machine, max(machine.time_ns + 1, due_ns), raw)
        collector.applied(1)
    return times, found


def count(events: Sequence[Event], kind: type[Event]) -> int:
    return sum(type(event) is kind for event in events)


def figures(label: str, times: Times, note: str) -> list[Figure]:
    wall = sorted(times.wall_s)
    count_note = f"{len(wall)} commands, {note}"
    cpu_note = f"{max(times.cpu_s) * 1e3:.1f} ms of CPU"
    return [
        Figure(f"{label}: total", sum(wall) * 1e3, "ms", less_is_better=True, note=count_note),
        Figure(f"{label}: one command p50", percentile(wall, 50) * 1e3, "ms", less_is_better=True),
        Figure(f"{label}: longest command", wall[-1] * 1e3, "ms", COMMAND_GATE_MS, COMMAND_AIM_MS, True, cpu_note),
    ]


def monitored(accounts: int, positions: int, collector: Collector) -> list[Figure]:
    machine, makers = prepared(accounts, positions)
    gc.collect()
    gc.freeze()
    rows: list[Figure] = []
    move(machine, makers, MIDDLE_TICKS + 1)
    times, events = drain(machine, collector)
    rows += figures("quiet round", times, f"{count(events, RiskAlerted)} alerts")
    move(machine, makers, MIDDLE_TICKS - MIDDLE_TICKS * 2 // 100)  # longs: 70 % -> 81 %
    times, events = drain(machine, collector)
    rows += figures("round with alerts", times, f"{count(events, RiskAlerted):,} alerts")
    crash = MIDDLE_TICKS - MIDDLE_TICKS * 5 // 100
    move(machine, makers, crash)
    buyer = makers[1]
    apply(machine, [order(buyer, number, Direction.BUY, 500, crash) for number in range(INSTRUMENTS)] * 2)
    times, events = drain(machine, collector)
    ended, steps = count(events, LiquidationEnded), count(events, LiquidationStepped)
    trades = count(events, OrderAccepted)
    rows += figures("crash", times, f"{ended:,} accounts liquidated in {steps:,} steps, {trades:,} orders")
    return rows


def conditional(accounts: int, collector: Collector) -> list[Figure]:
    """Measure trades with conditional orders waiting, and one trade that triggers `CASCADE` of them."""
    machine, makers = prepared(max(accounts, CASCADE // WAITING_EACH), 1)
    seller, buyer = makers
    waiting: list[Command] = []
    for name in list(machine.accounts)[: CASCADE // WAITING_EACH]:
        for n in range(WAITING_EACH):
            # Half trigger at one price, and the rest are spread around it.
            trigger = MIDDLE_TICKS + 50 if n % 2 else MIDDLE_TICKS + 100 + n
            waiting.append(
                PlaceConditional(
                    account_id=name,
                    instrument_id="SHFE.cu0000",
                    direction=Direction.BUY,
                    offset=Offset.OPEN,
                    volume=1,
                    price_type=PriceType.LIMIT,
                    price_ticks=MIDDLE_TICKS - 100,
                    condition=ConditionType.PRICE_TOUCH,
                    comparison=Comparison.AT_OR_ABOVE,
                    trigger_ticks=trigger,
                )
            )
    apply(machine, waiting)
    costs = (Times(), Times())  # trades in an instrument with and without conditional orders

    def trade(times: Times, number: int, ticks: int) -> list[Event]:
        apply(machine, [order(seller, number, Direction.SELL, 1, ticks)])
        return times.apply(
            machine, machine.time_ns + 1_000, encode_command(order(buyer, number, Direction.BUY, 1, ticks))
        )

    for n in range(2_000):
        trade(costs[n % 2], n % 2, MIDDLE_TICKS + n % 7)
    first = Times()
    events = trade(first, 0, MIDDLE_TICKS + 50)
    times, more = drain(machine, collector)
    ended = count(events, ConditionalEnded) + count(more, ConditionalEnded)
    times.wall_s += first.wall_s
    times.cpu_s += first.cpu_s
    watched, free = (percentile(sorted(cost.wall_s), 50) * 1e6 for cost in costs)
    return [
        Figure("trade without conditional orders, p50", free, "µs", less_is_better=True),
        Figure(f"trade with {CASCADE:,} pending conditional orders, p50", watched, "µs", less_is_better=True,
               peer="where none waits", peer_value=free),
        *figures("cascade", times, f"{ended:,} conditional orders triggered by one trade"),
    ]  # fmt: skip


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--accounts", type=int, default=10_000)
    parser.add_argument("--positions", type=int, default=3, help="positions per account")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    collector = Collector()
    pauses = Pauses()
    with pauses:
        rows = monitored(options.accounts, options.positions, collector)
        rows += conditional(1_000, collector)
    title = f"Risk monitor over {options.accounts:,} accounts with {options.positions} positions each"
    show(title, rows, options.json, compiled=False)


if __name__ == "__main__":
    main()
