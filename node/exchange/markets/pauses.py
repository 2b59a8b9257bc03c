"""Says when liquidations, stops and orders must wait for a played market's next quotes (RULES.md, market-pauses)."""

from __future__ import annotations

from node.exchange import rejects
from node.exchange.codes import CONTINUOUS, IOC, LIMIT
from node.exchange.commands import Command, ModifyOrder, PlaceOrder
from node.exchange.contracts.instruments import Instrument
from node.exchange.execution.matching import crosses
from node.exchange.execution.orders import Order
from node.exchange.limits.budget_checks import is_duplicate
from node.exchange.markets.sources import Source, goes_on, source_of
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import State


def is_paused(state: State, instrument: Instrument) -> bool:
    """Return True if a played market has no quotes now, but its source goes on."""
    played = instrument.played
    if played is None or played.is_quoting or not state.rules.reopens_at_market:
        return False
    return goes_on(state, instrument)


def is_trading(state: State, instrument: Instrument) -> bool:
    """Return True if a liquidation or a triggered conditional order may enter its orders now."""
    return instrument.phase == CONTINUOUS and not is_paused(state, instrument)


def check_order(state: State, command: Command) -> None:
    """Raise Refused if an order would trade before the generated market has quoted its instrument again.

    The leader quotes an instrument ahead of each order, so this meets only orders that it proposed while the settlement
    or the break was ending. A retry finds quotes.
    """
    if not state.rules.reopens_at_market:
        return
    if isinstance(command, PlaceOrder):
        instrument, direction, price = state.resolve(command.instrument_id), command.direction, command.price_ticks
        can_rest = command.price_type == LIMIT and command.time_condition != IOC
    elif isinstance(command, ModifyOrder) and (order := modified_order(state, command)) is not None:
        instrument, direction, price = order.instrument, order.direction, command.price_ticks or order.price_ticks
        can_rest = True
    else:
        return
    if instrument is None or not _awaits_generator(state, instrument) or is_duplicate(state, command):
        return
    if not can_rest or crosses(instrument.book, direction, price):
        reason = Message("market_reopening", instrument_id=instrument.instrument_id)
        raise Refused(rejects.SETTLEMENT_IN_PROGRESS, reason)


def _awaits_generator(state: State, instrument: Instrument) -> bool:
    played = instrument.played
    if played is None or not played.generated or instrument.phase != CONTINUOUS:
        return False
    return is_paused(state, instrument) and source_of(state, instrument) is Source.GENERATED


def modified_order(state: State, command: ModifyOrder) -> Order | None:
    """Return the live order that a command would change, if there is one."""
    account = state.accounts.get(command.account_id)
    if account is None:
        return None
    first = account.client_orders.get(command.client_order_id) if command.client_order_id else None
    return account.live.get(command.order_id if first is None else first.order_id)
