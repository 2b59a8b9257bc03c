"""All features together: nothing raises, due work ends, and a restore changes no result."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

import pytest

from node.exchange.execution import book
from node.exchange.execution.orders import Order
from node.exchange.machine import HANDLERS
from tests.node.exchange.stream.likely import ALWAYS_REJECTED
from tests.node.exchange.stream.mixed import EndlessWork, MixedStream, run_seed, small_budgets

COMMANDS = 2_000
SEEDS_MAX = 30  # adding a command changes the streams, so the tests below run seeds until they have seen enough
ON_BOTH_CLOCKS = (
    "a trade at a limit",
    "a day closes at its limit",
    "terms change with opening and closing orders at a limit",
    "a bracket closes lots",
    "a bracket finds no counterparty",
    "a close-all is entered",
    "a stop queues at a limit",
    "a stop waits after a rejection",
    "a trade is busted",
    "a settlement is corrected",
    "an entrant trades",
    "an entrant's new order fills privately",
    "an entrant's resting order fills privately",
    "a user trades with the market account",
    "a position expires",
    "both sides are liquidated",
)
SITUATIONS = (
    *ON_BOTH_CLOCKS,
    *(f"{name}, on a recording's clock" for name in ON_BOTH_CLOCKS),
    "an entrant's trade is busted",
    "a former entrant is liquidated",
    "a liquidation leaves a deficit",
    "a sequenced key is repeated",
    "a sequenced key is too old",
    "a step of a schedule is announced",
    "a schedule changes terms",
    "a locked day widens a limit",
    "a restore",
)


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(6))
def test_a_mixed_stream_passes_its_checks(seed: int) -> None:
    """Six seeds cover both clocks, small and normal work limits, and an upgrade. `.ci/release seeds` runs new ones."""
    assert run_seed(seed, COMMANDS).told["TradeExecuted"] > 100


@pytest.mark.integration
def test_the_streams_reach_every_command_type_and_every_situation() -> None:
    """There are no arbitrary commands here, so each type needs a generator of its own."""
    kinds = [kind.__name__ for kind in HANDLERS]
    acceptable = [kind.__name__ for kind in HANDLERS if kind not in ALWAYS_REJECTED]
    generated, accepted, reached = Counter[str](), Counter[str](), Counter[str]()
    for seed in range(SEEDS_MAX):
        stream = MixedStream(seed, wild=0, recorded=seed % 2 == 1)
        stream.run(COMMANDS)
        stream.end_a_key()
        generated += stream.generated
        accepted += stream.accepted
        reached += stream.reached
        missing = {
            "never generated": [name for name in kinds if not generated[name]],
            "never accepted": [name for name in acceptable if not accepted[name]],
            "never reached": [name for name in SITUATIONS if not reached[name]],
        }
        if not any(missing.values()):
            return
    pytest.fail(str(missing))


def test_the_stream_finds_the_endless_liquidation_of_level_7() -> None:
    """It does so with the normal work limits too, but each endless step then places hundreds of orders."""
    with small_budgets():
        with pytest.raises(EndlessWork):
            for seed in range(SEEDS_MAX):
                stream = MixedStream(seed, level=7)
                stream.run(COMMANDS)
        assert 0 < stream.machine.liquidations.agenda.next_ns() <= stream.machine.time_ns
        stream.upgrade()
        stream.run(100)


@pytest.mark.integration
@pytest.mark.interpreted
def test_the_stream_sorts_price_levels_with_several_orders(monkeypatch: pytest.MonkeyPatch) -> None:
    counts, sort = [], book.Level.sort

    def counted(level: book.Level, has_priority: Callable[[Order], bool]) -> None:
        counts.append(level.count)
        sort(level, has_priority)

    monkeypatch.setattr(book.Level, "sort", counted)
    for seed in range(SEEDS_MAX):
        MixedStream(seed).run(COMMANDS // 2)
        if max(counts, default=0) >= 3:
            return
    pytest.fail(f"the sorted levels had {counts} orders")
