"""Slows down the retries of a mass liquidation that has no counterparties (RULES.md, liquidation).

Each retry replaces a liquidation's orders, so thousands of them would fill the log every second and close nothing. Such
a liquidation waits longer, in a queue for each side of a book that it needs. As soon as that side has an order, the
queue's liquidations take a step one after the other, until it is empty again.
"""

from __future__ import annotations

from typing import Final

from node.exchange.contracts.instruments import Instrument
from node.exchange.funds.ledger import Account
from node.exchange.markets.pauses import is_trading
from node.exchange.state import State

RETRIES_PER_SECOND: Final = 50  # of all liquidations without a counterparty together

Side = tuple[str, int]  # an instrument id, and the direction of the orders that are needed


def retry_wait_ns(state: State, account: Account) -> int:
    """Return how long a liquidation waits for its next retry. If that is longer than usual, put it in the queues."""
    liquidations = state.liquidations
    usual_ns = state.risk.liquidation_retry_ns
    slow_ns = len(liquidations.running) * 10**9 // RETRIES_PER_SECOND
    if not state.rules.slows_unmatched or slow_ns <= usual_ns:
        return usual_ns
    needed: list[Side] = []
    for name, position in account.positions.items():
        for held in (position.long, position.short):
            if not held.volume:
                continue
            if _may_match(state, position.instrument, held.direction):
                return usual_ns
            needed.append((name, held.direction))  # a long is sold to the bids
    for side in needed:
        liquidations.unmatched.setdefault(side, {})[account.account_id] = None
    return slow_ns


def ready_side(state: State) -> Side | None:
    """Return the first side of a book for which liquidations wait, and which may now have a counterparty."""
    for name, direction in state.liquidations.unmatched:
        if _may_match(state, state.instruments[name], direction):
            return name, direction
    return None


def take_ready(state: State) -> list[str]:
    """Take the next liquidation that may now have a counterparty out of its queues. Return its account id, if any."""
    side = ready_side(state)
    if side is None:
        return []
    account_id = next(iter(state.liquidations.unmatched[side]))
    leave(state, account_id)
    return [account_id]


def leave(state: State, account_id: str) -> None:
    """Take a liquidation out of all queues."""
    queues = state.liquidations.unmatched
    for side in [side for side, accounts in queues.items() if account_id in accounts]:
        del queues[side][account_id]
        if not queues[side]:
            del queues[side]


def _may_match(state: State, instrument: Instrument, direction: int) -> bool:
    """Return False if no closing order can meet an order of this direction now. A contest's market may fill an
    entrant's order without one.
    """
    has_orders = bool(instrument.book.side(direction).keys)
    return (has_orders or instrument.contested or instrument.private_fills) and is_trading(state, instrument)
