"""Notices when a running generator does not quote an open market.

The probe reads the exchange's state instead of asking the generator, so it also notices one that hangs or whose
commands are rejected. It counts its own checks instead of time, which a clock jump or a sleeping laptop would distort.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from typing import Final

import trio

from api.context.monitoring.problems import report
from consensus.loop.ticks import next_tick
from node.exchange.machine import Machine
from node.exchange.markets import generator, snapshot_orders
from node.exchange.types import Phase
from qaexchange.bodies.admin.cluster import Problem

POLL_S: Final = 15.0
SILENT_CHECKS: Final = 12  # three minutes; even an unused product is quoted once a minute
NAMED_MAX: Final = 3


class QuoteProbe:
    """The task that checks that each open product of the generated market gets new quotes."""

    def __init__(self, machine: Machine, should_quote: Callable[[], bool]) -> None:
        """Create the task. `should_quote` returns True while this node leads and nothing holds the generator back."""
        self._machine = machine
        self._should_quote = should_quote
        self._snapshots: Counter[str] = Counter()  # of each open product, at the last check
        self._silent_checks: dict[str, int] = {}

    async def run(self) -> None:
        while True:
            await trio.sleep_until(next_tick(POLL_S))
            self.check()

    def check(self) -> None:
        snapshots = self._count_snapshots()
        silent = [product for product, count in snapshots.items() if self._snapshots.get(product) == count]
        self._silent_checks = {product: self._silent_checks.get(product, 0) + 1 for product in silent}
        self._snapshots = snapshots

    def problems(self) -> Iterator[Problem]:
        products = sorted(product for product, checks in self._silent_checks.items() if checks >= SILENT_CHECKS)
        if not products:
            return
        named = ", ".join(products[:NAMED_MAX])
        if len(products) > NAMED_MAX:
            named += f" and {len(products) - NAMED_MAX} more"
        advice = "search the leader's log for `generator`, and run `qaexchange transfer` or restart the leader"
        yield from report("generator_silent", f"the generator runs, but has not quoted {named} for minutes; {advice}")

    def _count_snapshots(self) -> Counter[str]:
        machine = self._machine
        snapshots: Counter[str] = Counter()
        if not (machine.generator.running and machine.settlements.running is None and self._should_quote()):
            return snapshots
        for name, instrument in machine.instruments.items():
            if instrument.phase == Phase.CONTINUOUS and generator.simulates(machine, instrument):
                snapshots[generator.product_of(instrument)] += snapshot_orders.next_number(machine, name)
        return snapshots
