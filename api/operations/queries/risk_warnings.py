"""Short market risk warnings for administrators, shown by `GET /api/cluster`."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Final

from api.context.monitoring.problems import report
from node.exchange.contracts.listing import ENDED
from node.exchange.machine import Machine
from node.terms.margin_coverage import thin_margin
from qaexchange.bodies.admin.cluster import Problem

MARGINS_EVERY_S: Final = 10.0  # the route is public, and the check reads every instrument
NAMED_MAX: Final = 3


class RiskWarnings:
    """Warns if accounts owe more than the insurance fund holds, or if a day's price move can exceed a margin rate."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._margins = ""
        self._index = -1  # the log index at which `_margins` was computed
        self._next_s = 0.0  # the earliest time to compute it again

    def text(self) -> str:
        """Return the current risk warnings for administrators as one text, or "" if there are none."""
        warnings = [self.debts(), self.thin_margins()]
        return "; ".join(filter(None, warnings))

    def problems(self) -> Iterator[Problem]:
        yield from report("debts", self.debts())
        yield from report("thin_margins", self.thin_margins())

    def debts(self) -> str:
        """Return a warning if the insurance fund is short. The warning is public, so it names no amount."""
        if not self._machine.fund.short:
            return ""
        return "accounts owe more than the insurance fund holds: `qaexchange risk fund`"

    def thin_margins(self) -> str:
        now_s = time.monotonic()
        if self._index != self._machine.index and now_s >= self._next_s:
            self._index, self._next_s = self._machine.index, now_s + MARGINS_EVERY_S
            thin = [
                one.instrument_id
                for one in self._machine.instruments.values()
                if one.status not in ENDED and thin_margin(one.terms, one.pre_settlement_ticks)
            ]
            more = f" and {len(thin) - NAMED_MAX} more" if len(thin) > NAMED_MAX else ""
            named = f"{', '.join(thin[:NAMED_MAX])}{more}"
            problem = f"a day's move can exceed the margin of {named}, which can leave accounts in debt"
            self._margins = f"{problem}: raise it with `qaexchange market modify`" if thin else ""
        return self._margins
