"""How much history a day of `qaexchange up` leaves on each node.

    python -m benchmarks.growth [--minutes 60]

The shipped configuration's generated market runs on simulated time, so the result does not depend on the machine. One
account stands in for the demo traders: at their rate, it places passive orders and cancels them, and one order in
twenty takes liquidity. The rows are written as archive files, and their sizes are scaled to 24 hours.
"""

from __future__ import annotations

import argparse
import random
import tempfile
from collections.abc import Sequence
from contextlib import closing
from itertools import islice
from pathlib import Path
from typing import Final

from consensus.log import entry
from consensus.log.log_records import LogEntryRecord
from node.backup.rebuild import Rebuilt
from node.exchange import commands
from node.exchange.codec import encode_command
from node.exchange.events import CommandRejected
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import Machine
from node.exchange.trading_day.timers import due_ns
from node.exchange.types import MONEY_SCALE, Offset, PriceType, TimeCondition
from node.host.config import default as config_default
from node.host.config.loader import load_config
from node.ops.local import demo
from node.prices.generator.market import GeneratedMarket
from node.prices.generator.profile import STEP_NS
from node.server.tasks.market import bootstrap, rollover
from node.terms.whole_market import extended
from storage import parquet, times
from storage.engine.lsm import Lsm
from storage.history import TABLES
from storage.keys import after
from storage.queries.dataframes import MemoryRows

START: Final = "2027-01-05 09:00"
ACCOUNT: Final = "ACC_00000001"
DAY_MINUTES: Final = 1_440


def measure(minutes: int, directory: Path) -> dict[str, tuple[int, int]]:
    """Run the market for `minutes` of its own time. Return the rows and archived bytes of each table."""
    found = {}
    with closing(Lsm.open(directory / "history")) as tables:
        node = Rebuilt(tables)
        _trade(node, minutes)
        tables.flush()
        with tables.view() as view:
            for table in TABLES:
                if rows := list(view.scan(table.prefix(), after(table.prefix()))):
                    count, size, *_ = parquet.write(table, node.open_day, [MemoryRows(rows)], directory / table.name)
                    found[table.name] = count, size
    return found


def _trade(node: Rebuilt, minutes: int) -> None:
    config, machine, now_ns = load_config(config_default.path(), {}), node.machine, times.time_ns(START) or 0

    def apply(batch: Sequence[commands.Command]) -> None:
        raws = [encode_command(command) for command in batch]
        results = node.apply(LogEntryRecord(node.index + 1, 1, entry.encode(max(now_ns, node.time_ns + 1), raws)))
        assert not any(isinstance(events[0], CommandRejected) for events in results), results

    apply([*bootstrap.raise_rules_commands(machine, NEWEST.level), *config.market_commands()])
    while listings := rollover.due(machine, extended(config.contracts, config.products), config.holidays, now_ns):
        apply(listings)
    apply([commands.AdvanceClock()])
    apply([commands.RegisterUser("demo", "hash"), commands.OpenAccount("U00000001", "demo", 0)])
    apply(
        [commands.Deposit(ACCOUNT, int(demo.CASH) * 10 * MONEY_SCALE), commands.SetGenerator(True, config.demo.seed, 0)]
    )
    market, rng = GeneratedMarket(config.demo.seed, config.standing_months), random.Random(config.demo.seed)
    for _ in range(minutes * 60 * 10**9 // STEP_NS):
        now_ns += STEP_NS
        if 0 < due_ns(machine) <= now_ns:
            apply([commands.AdvanceClock()])
        if snapshots := market.step(machine, now_ns):
            apply(snapshots)
        for _ in range(config.demo.orders_per_second * STEP_NS // 10**9):
            if request := demo_request(machine, rng):
                apply([request])


def demo_request(machine: Machine, rng: random.Random) -> commands.Command | None:
    live = machine.accounts[ACCOUNT].live
    if len(live) >= demo.ORDERS_LIVE_MAX:
        return commands.CancelOrder(ACCOUNT, next(iter(live)))
    # The main contracts of `[[contracts]]` follow the one of `[[instruments]]`.
    generated = [one for one in islice(machine.instruments.values(), 1, 1 + demo.INSTRUMENTS_MAX) if one.played]
    side, takes = rng.choice((1, -1)), rng.random() < demo.GENERATED_TAKE_SHARE
    if not generated or not (levels := (instrument := rng.choice(generated)).book.depth(-side if takes else side, 1)):
        return None
    ticks = levels[0][0] - (0 if takes else side * rng.randint(0, demo.TICKS_AROUND))
    condition = TimeCondition.IOC if takes else TimeCondition.GFD
    return commands.PlaceOrder(
        ACCOUNT, instrument.instrument_id, side, Offset.OPEN, 1, PriceType.LIMIT, ticks, condition
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=int, default=60, help="market time to simulate")
    minutes = parser.parse_args().minutes
    with tempfile.TemporaryDirectory(prefix="qaexchange-growth-") as folder:
        found = measure(minutes, Path(folder))
    scale = DAY_MINUTES / minutes
    for name, (rows, size) in found.items():
        print(f"{name:12} {rows * scale:12,.0f} rows a day {size * scale / 10**6:8.1f} MB a day")


if __name__ == "__main__":
    main()
