"""A strategy that watches one month of a product and trades another, whose quotes are made only when it is ordered."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from benchmarks.free_money.desk import START_NS, Desk
from benchmarks.free_money.markets import generated
from node.exchange.commands import ADDED
from node.prices.generator.market import GeneratedMarket
from node.prices.generator.profile import STEP_NS, STEPS_PER_MINUTE

MONTHS: Final = 8
WAIT_STEPS: Final = 2 * STEPS_PER_MINUTE  # between two bets


def profit(product: str, seed: int, *, wakes: bool = True) -> float:
    """Follow the main contract. Every two minutes, buy another month if the main contract has risen since that month
    was last quoted, and sell it if it has fallen. Close after a second.

    Without `wakes`, the orders meet the old quotes, which shows that the strategy would find that profit.
    """
    (terms,) = generated(product, 0, seed).contracts
    names = (f"{terms.instrument_id.rstrip('01')}27{month:02}" for month in range(1, MONTHS + 1))
    desk = Desk([replace(terms, instrument_id=name, origin=ADDED) for name in names])
    market, (main, *others) = GeneratedMarket(seed), desk.months
    desk.play(market.step(desk.machine, START_NS, [one.instrument_id for one in desk.months]))
    seen = {one: (one.played and one.played.number, desk.mid(main)) for one in others}
    step = 0
    for month in others:
        for place in range(WAIT_STEPS + 2):
            step += 1
            desk.play(market.step(desk.machine, START_NS + step * STEP_NS, [main.instrument_id]))
            if (number := month.played and month.played.number) != seen[month][0]:
                seen[month] = number, desk.mid(main)
            if place == WAIT_STEPS - 1:
                lots = 1 if desk.mid(main) > seen[month][1] else -1
                if wakes:  # as the leader does before it logs the order
                    desk.play(market.wake(desk.machine, [month], START_NS + step * STEP_NS))
                desk.hold(month, lots)
        desk.hold(month, 0)
    return desk.profit()
