"""Names the contracts in which stops or liquidations have waited long for a market's quotes."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import trio

from node.exchange.codes import CONTINUOUS
from node.exchange.machine import Machine
from node.exchange.markets.pauses import is_paused

POLL_S: Final = 5.0
LONG_MINUTES: Final = 5
NAMED_MAX: Final = 5  # a warning names this many contracts and counts the rest


class LongPauses:
    """Keep `run` running in a task. Each node counts the time from its own start."""

    def __init__(self, machine: Machine, expects_quotes: Callable[[str], bool]) -> None:
        """`expects_quotes` returns False for a contract whose real market is closed."""
        self._machine = machine
        self._expects_quotes = expects_quotes
        self._since: dict[str, float] = {}  # by instrument id, on trio's clock

    async def run(self) -> None:
        while True:
            self.check()
            await trio.sleep(POLL_S)

    def check(self) -> None:
        machine, now = self._machine, trio.current_time()
        waiting = {*machine.triggers.watches, *machine.triggers.halted, *machine.liquidations.waiting}
        self._since = {name: self._since.get(name, now) for name in waiting if self._lacks_quotes(name)}

    def warning(self) -> str:
        """Return a warning with a remedy, or an empty string."""
        long_ago = trio.current_time() - LONG_MINUTES * 60
        names = sorted(name for name, since in self._since.items() if since <= long_ago)
        if not names:
            return ""
        named = ", ".join(names[:NAMED_MAX])
        if len(names) > NAMED_MAX:
            named += f" and {len(names) - NAMED_MAX} more"
        return (
            f"{named}: stops or liquidations have waited over {LONG_MINUTES} minutes for quotes; "
            "restart or give up the source of prices (docs/alerts.md#exchangelivepricessilent)"
        )

    def _lacks_quotes(self, name: str) -> bool:
        instrument = self._machine.instruments[name]
        return instrument.phase == CONTINUOUS and is_paused(self._machine, instrument) and self._expects_quotes(name)
