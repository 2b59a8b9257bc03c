"""A fault that makes a node's wall clock jump (see `chaos.lab.clocks`)."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Final

import httpx
import trio

from chaos.faults import NotInjected, OnOneNode
from chaos.lab.clocks import set_clock
from chaos.lab.harness import Harness

NOTICED_TIMEOUT_S: Final = 20.0
_RIGHT_S: Final = 30  # tolerance, which allows for a slow response


@dataclass(slots=True)
class ClockJump(OnOneNode):
    """A fault that shifts a node's wall clock by `offset_s` seconds. Its monotonic clock is unaffected."""

    target: str
    offset_s: int

    @property
    def name(self) -> str:
        return f"clock {self.offset_s:+d} s"

    async def inject(self, harness: Harness) -> None:
        set_clock(harness.clock_path(self.target), self.offset_s)

    async def verify(self, harness: Harness) -> str:
        """Wait until the Date header of the node's HTTP responses shows that its clock has jumped."""
        url = f"{harness.config.node(self.target).api_url}/api/cluster"
        off = 0.0
        async with httpx.AsyncClient(trust_env=False, timeout=NOTICED_TIMEOUT_S) as client:
            with trio.move_on_after(NOTICED_TIMEOUT_S):
                while True:
                    with suppress(httpx.TransportError, KeyError):  # the node may be down, or starting without a Date
                        date = parsedate_to_datetime((await client.get(url)).headers["date"])
                        off = (date - datetime.now(UTC)).total_seconds()
                        if abs(off - self.offset_s) < _RIGHT_S:
                            return f"{self.target} reports the time {date:%H:%M:%S}, which is off by {off:+.0f} s"
                    await trio.sleep(0.1)
        raise NotInjected(
            f"the clock jump did not take effect: the clock of {self.target} is off by {off:+.0f} s, not "
            f"{self.offset_s:+d} s"
        )

    async def heal(self, harness: Harness) -> None:
        set_clock(harness.clock_path(self.target), 0)
