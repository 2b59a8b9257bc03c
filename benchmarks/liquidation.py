"""Mass liquidations of a contest's entrants: their CPU time with counterparties, and without.

    python -m benchmarks.liquidation [--entrants N] [--level N] [--json]

Every entrant is long in the same three instruments, and an administrator liquidates them all. The bids are spread over
ten prices. Without bids, the liquidations wait for two minutes of log time. Times include decoding and hashing, but not
consensus or the history, whose work grows with the entries and events.
"""

from __future__ import annotations

import argparse
import time
from collections.abc import Iterator

from benchmarks.market import LOTS, MIDDLE_TICKS, apply, opened, order
from benchmarks.report import Figure, show
from node.exchange.admin.contests import ENTRANTS_MAX, Status
from node.exchange.codec import encode_command
from node.exchange.commands import (
    AddEntrant,
    AdvanceClock,
    Command,
    CreateContest,
    ForceLiquidate,
    RaiseRules,
    RegisterUser,
    SetContestStatus,
)
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import Machine
from node.exchange.trading_day import timers
from node.exchange.types import MONEY_SCALE, Direction, Role

POSITIONS = 3
BID_PRICES = 10
WAIT_S = 120
SELLER = "ACC_00000001"
BIDDER = "ACC_00000002"


def liquidating(entrants: int, level: int, has_bids: bool) -> Machine:
    """Return an exchange on which the liquidation of every entrant has just been ordered."""
    machine = opened(POSITIONS, [10**10 * MONEY_SCALE] * 2)
    apply(machine, [RaiseRules(step) for step in range(2, level + 1)])
    apply(machine, [RegisterUser("root", "$2b$hash", int(Role.ADMIN))])
    apply(machine, [CreateContest("cup", 10**6 * MONEY_SCALE, by=machine.usernames["root"].user_id)])
    names = [f"entrant{number}" for number in range(entrants)]
    apply(machine, [RegisterUser(name, "$2b$hash") for name in names])
    apply(machine, [AddEntrant(1, machine.usernames[name].user_id, name, "") for name in names])
    apply(machine, [SetContestStatus(1, 1, int(Status.OPEN))])
    accounts = [entrant.account.account_id for entrant in machine.contests.by_id[1].entrants.values()]
    orders: list[Command] = []
    for place, account_id in enumerate(accounts):
        for number in range(POSITIONS):
            orders.append(order(SELLER, number, Direction.SELL, LOTS, MIDDLE_TICKS))
            orders.append(order(account_id, number, Direction.BUY, LOTS, MIDDLE_TICKS))
            if has_bids:
                orders.append(order(BIDDER, number, Direction.BUY, LOTS, MIDDLE_TICKS - 1 - place % BID_PRICES))
    apply(machine, orders)
    apply(machine, [ForceLiquidate(account_id, "benchmark") for account_id in accounts])
    return machine


def run_timers(machine: Machine, seconds: int) -> tuple[float, int, int]:
    """Apply AdvanceClock whenever it is due, as a leader does. Return the CPU seconds, entries and events."""
    command = encode_command(AdvanceClock())
    end_ns = machine.time_ns + seconds * 10**9
    first_index = machine.index
    event_count = 0
    began = time.process_time()
    while 0 < (due_ns := timers.due_ns(machine)) <= end_ns:
        (events,) = machine.apply(machine.index + 1, max(due_ns, machine.time_ns + 10**6), [command])
        event_count += len(events)
    return time.process_time() - began, machine.index - first_index, event_count


def measure(entrants: int, level: int) -> Iterator[Figure]:
    machine = liquidating(entrants, level, has_bids=True)
    cpu_s, entries, _ = run_timers(machine, 2)
    assert not machine.liquidations.running
    yield Figure(f"liquidating {entrants:,} entrants: CPU", cpu_s * 1e3, "ms", f"{entries:,} entries")
    machine = liquidating(entrants, level, has_bids=False)
    cpu_s, entries, events = run_timers(machine, WAIT_S)
    note = f"{entries / WAIT_S:.1f} entries and {events / WAIT_S:,.0f} events per second"
    yield Figure(f"{entrants:,} liquidations without counterparties: CPU", cpu_s / WAIT_S, "cores", note)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--entrants", type=int, default=ENTRANTS_MAX, help=f"default: {ENTRANTS_MAX}")
    parser.add_argument("--level", type=int, default=NEWEST.level, help="the rules level; default: the newest")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    show("Mass liquidations", list(measure(options.entrants, options.level)), options.json)


if __name__ == "__main__":
    main()
