"""Limits how long a client's subscriptions wait for the contracts that the generated market quotes on demand."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import trio

BUDGET_S: Final = 3.0
REFILL: Final = 0.1  # seconds of waiting that each second adds
CONTRACTS_MAX: Final = 100  # quoted in one log entry


class QuoteWait:
    """A budget of time for waiting, so that a subscription's first message has current quotes. Without it, a client
    that subscribes to the whole market, one contract at a time, would wait for one commit per contract.

    Each commit is charged at least `least_s`.
    """

    __slots__ = ("_least_s", "_left_s", "_refilled_at")

    def __init__(self, least_s: float = 0.0) -> None:
        self._least_s = least_s
        self._left_s = BUDGET_S
        self._refilled_at = trio.current_time()

    async def wait(self, instrument_ids: Sequence[str], prepare: Callable[[list[str]], Awaitable[object]]) -> None:
        """Await `prepare` for one batch of contracts after another, while the budget lasts."""
        now = trio.current_time()
        self._left_s, self._refilled_at = min(BUDGET_S, self._left_s + (now - self._refilled_at) * REFILL), now
        for batch in batches(instrument_ids):
            if self._left_s <= 0:
                return
            await prepare(batch)
            began, now = now, trio.current_time()
            self._left_s -= max(self._least_s, now - began)


def batches(instrument_ids: Sequence[str]) -> list[list[str]]:
    starts = range(0, len(instrument_ids), CONTRACTS_MAX)
    return [list(instrument_ids[start : start + CONTRACTS_MAX]) for start in starts]
