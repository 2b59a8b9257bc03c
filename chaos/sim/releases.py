"""Simulates upgrades and downgrades during faults, between releases that support different versions of the trading
rules (rules levels).

The cluster may switch to a new level before all nodes support it. A node that does not must stop before that log entry,
and continue from there once it is upgraded. A node may also be downgraded at any time.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from chaos.sim.checkers import Violation
from chaos.sim.machines import LADDER, Exchange
from chaos.sim.process import Process
from chaos.sim.timeline import Timeline
from chaos.sim.tracing import Trace
from chaos.sim.workload import Client, Orders
from node.exchange import commands
from node.exchange.codec import encode_command

REPLACEMENTS_MAX: Final = 2  # release changes per node and run
INDEX_FUTURE: Final = "CFFEX.IF2701"
INDEX_TICKS: Final = 19_000
LOTS_HELD: Final = 300  # more than a run closes
FIRST_DAY: Final = 20261123  # the day of `process.WALL_BASE_NS`

older: Final = partial(Exchange, LADDER[:-1])


class IndexFutures(Orders):
    """A simulated workload whose results depend on the version of the trading rules. Two accounts hold index futures
    from yesterday, and the versions differ in which lots a closing order closes first, and in its fee.
    """

    def prologue(self) -> list[bytes]:
        listing = commands.ListInstrument(
            INDEX_FUTURE, "沪深300", "IF", 300, 2_000, INDEX_TICKS, 100_000_000, 100_000_000, 1, 500,
            120_000_000, 0, 120_000_000, 0, 23_000, 0, 23_000, 0, 345_000, 0,
        )  # fmt: skip
        steps = [
            listing,
            self._order(1, 1, 0, LOTS_HELD, 0, "held long"),
            self._order(2, -1, 0, LOTS_HELD, 0, "held short"),
            commands.SettleDay(FIRST_DAY),
        ]
        return [*super().prologue(), *map(encode_command, steps)]

    def draw(self, client: int, number: int, rng: random.Random) -> bytes:
        if rng.random() < 0.5:
            return super().draw(client, number, rng)
        account, direction = rng.choice(((1, 1), (1, -1), (2, 1), (2, -1)))
        offset, lots, ticks = rng.randint(0, 1), rng.randint(1, 3), rng.randint(-1, 1)
        return encode_command(self._order(account, direction, offset, lots, ticks, f"i{client}-{number}"))

    def _order(self, account: int, direction: int, offset: int, lots: int, ticks: int, name: str) -> commands.Command:
        account_id, price = f"ACC_{account:08d}", INDEX_TICKS + ticks
        return commands.PlaceOrder(account_id, INDEX_FUTURE, direction, offset, lots, 0, price, client_order_id=name)


class Upgrade:
    """A simulated operator who upgrades nodes and activates the newest version of the trading rules, in random
    order.
    """

    def __init__(
        self,
        processes: Sequence[Process],
        client: Client,
        timeline: Timeline,
        rng: random.Random,
        seconds: float,
        trace: Trace | None,
    ) -> None:
        """Prepare a simulated upgrade that takes place within `seconds`. `client` submits the command that activates
        the new trading rules.
        """
        self._processes = processes
        self._client = client
        self._timeline = timeline
        self._rng = rng
        self._seconds = seconds
        self._trace = trace
        self.happened = Counter[str]()
        for process in processes:
            process.program = rng.choice((older, older, Exchange))
            process.on_outdated = self._outdated

    def begin(self) -> None:
        for process in self._processes:
            for _ in range(self._rng.randint(0, REPLACEMENTS_MAX)):
                self._sometime(partial(self._replace, process))
        self._sometime(self._raise)

    def _sometime(self, event: Callable[[], None]) -> None:
        self._timeline.after(self._rng.uniform(0.0, self._seconds), event)

    def _replace(self, process: Process) -> None:
        """Switch a simulated node from the old release to the new one, or the reverse, and restart it."""
        process.program = Exchange if process.program is older else older
        self._log("another program", process)
        if process.node is not None:
            process.kill()
            self._restart_later(process)

    def _raise(self) -> None:
        self._client.enter(encode_command(commands.RaiseRules(LADDER[-1].level, LADDER[-1].release)))
        self._log("raised rules")

    def _outdated(self, process: Process) -> None:
        if process.program is not older:
            raise Violation(
                f"{process.name} stopped at an upgrade of the trading rules, although it supports the new version"
            )
        process.program = Exchange
        self._log("stop before unknown rules", process)
        self._restart_later(process)

    def _restart_later(self, process: Process) -> None:
        run = process.run
        delay_s = self._rng.uniform(0.01, 0.5)
        self._timeline.after(delay_s, lambda: process.start() if process.run == run and not process.spare else None)

    def _log(self, what: str, process: Process | None = None) -> None:
        self.happened[what] += 1
        if self._trace is not None:
            knows = (
                "" if process is None else f": {process.name} knows {len(LADDER) - (process.program is older)} levels"
            )
            self._trace("op", "", what + knows)
