"""Says when liquidations, stops and orders must wait for a played market's next quotes (RULES.md, market-pauses)."""

from __future__ import annotations

from node.exchange import rejects
from node.exchange.codes import BUY, CONTINUOUS, LIMIT, SELL
from node.exchange.commands import Command, ModifyOrder, PlaceOrder
from node.exchange.contracts.instruments import Instrument
from node.exchange.limits.budget_checks import is_duplicate
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import State


def is_paused(state: State, instrument: Instrument) -> bool:
    """Return True if a played market has no quotes now, but its source goes on."""
    played = instrument.played
    if played is None or played.is_quoting or not state.rules.reopens_at_market:
        return False
    if played.is_live or (played.generated and state.generator.running):
        return True
    return state.playback.plays(instrument.instrument_id)


def is_trading(state: State, instrument: Instrument) -> bool:
    """Return True if a liquidation or a triggered conditional order may enter its orders now."""
    return instrument.phase == CONTINUOUS and not is_paused(state, instrument)


def check_order(state: State, command: Command) -> None:
    """Raise Refused if an order would trade before the generated market has quoted its instrument again.

    The leader quotes an instrument ahead of each order, so this meets only orders that it proposed while the settlement
    or the break was ending. A retry finds quotes.
    """
    if isinstance(command, PlaceOrder):
        instrument, direction = state.instruments.get(command.instrument_id), command.direction
        price, is_limit = command.price_ticks, command.price_type == LIMIT
    elif isinstance(command, ModifyOrder) and (order := state.orders.get(command.order_id)) is not None:
        instrument, direction = order.instrument, order.direction
        price, is_limit = command.price_ticks or order.price_ticks, True
    else:
        return
    if instrument is None or instrument.played is None or not instrument.played.generated:
        return
    if instrument.phase != CONTINUOUS or not is_paused(state, instrument) or is_duplicate(state, command):
        return
    best = instrument.book.best(SELL if direction == BUY else BUY)
    if not is_limit or (best is not None and direction * (price - best.price_ticks) >= 0):
        raise Refused(
            rejects.SETTLEMENT_IN_PROGRESS, Message("market_reopening", instrument_id=instrument.instrument_id)
        )
