"""The budget for waiting for the quotes of unused contracts."""

from __future__ import annotations

import pytest
import trio
from trio.testing import MockClock

from api.access.limits.quote_wait import CONTRACTS_MAX, QuoteWait


@pytest.mark.parametrize(("takes_s", "least_s"), [(0.25, 0.0), (0.0, 0.25)])
async def test_the_budget_runs_out_and_returns(autojump_clock: MockClock, takes_s: float, least_s: float) -> None:
    prepared = []

    async def prepare(names: list[str]) -> None:
        prepared.append(names)
        await trio.sleep(takes_s)

    budget = QuoteWait(least_s)
    for _ in range(781):
        await budget.wait(["one by one"], prepare)
    assert 12 <= len(prepared) <= 14
    await trio.sleep(3_600)
    await budget.wait(["later"] * 20 * CONTRACTS_MAX, prepare)
    assert prepared.count(["later"] * CONTRACTS_MAX) == 12
