"""Commands that create a bracket (a stop loss and take profit pair): with a new entry order, or attached to a live
order or a position.

`brackets` describes how a bracket works. Its legs are modified and cancelled like any conditional order.
"""

from __future__ import annotations

from typing import Final

from node.exchange import rejects
from node.exchange.codes import CLIENT
from node.exchange.commands import AttachBracket, PlaceBracketOrder, PlaceConditional
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import BracketAttached, Event
from node.exchange.execution import risk, trading
from node.exchange.funds.ledger import Account
from node.exchange.identity.logins import check_known
from node.exchange.limits.idempotency import IdempotentRequest
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.stops import bracket_prices, brackets, records, triggers
from node.exchange.stops import conditional_queues as queues
from node.exchange.stops.conditionals import Conditional
from node.exchange.texts import check_length
from node.exchange.types import Comparison, ConditionalChange, ConditionType, Offset, PriceType

MALFORMED: Final = rejects.BAD_ORDER_PARAMETERS


def check_supported(command: PlaceBracketOrder | AttachBracket, state: State) -> None:
    """Raise Refused if the cluster's rules level (the version of its trading rules) is too old for bracket orders. The
    API also checks this before it logs the command, because older releases cannot decode it.
    """
    check_known(state, command, state.rules.has_brackets)


def place_bracket_order(state: State, command: PlaceBracketOrder, raw: bytes, events: list[Event]) -> None:
    """Place an opening order together with its stop loss and take profit, atomically. A retry with the same client
    order id places nothing.
    """
    check_supported(command, state)
    account = state.account(command.account_id)
    check_length("client_order_id", command.client_order_id, MALFORMED)
    with IdempotentRequest(
        state, account.client_orders, command.client_order_id, raw, events, account.account_id
    ) as request:
        if request.repeated:
            return
        instrument = state.instrument(command.instrument_id)
        risk.check_format(command, instrument)
        if command.offset != Offset.OPEN:
            raise Refused(rejects.BAD_CONDITION, Message("bracket_needs_opening"))
        entry = bracket_prices.entry_ticks(instrument, command.direction, command.price_ticks, account)
        legs = _checked_legs(state, command, account, instrument, command.direction, entry, 0)
        order = trading.enter_order(state, command, CLIENT, events)
        request.result = trading.first_result(state, order, request.fingerprint, events)
    _add(state, legs, account, instrument, order.order_id, 0, events)
    triggers.fire(state, events)  # the order's immediate fills activate the legs


def attach_bracket(state: State, command: AttachBracket, raw: bytes, events: list[Event]) -> None:
    """Attach a stop loss and a take profit to a live opening order or to a position. A retry with the same request id
    attaches nothing.
    """
    check_supported(command, state)
    account = state.account(command.account_id)
    with IdempotentRequest(
        state, account.requests, command.request_id, raw, events, account.account_id, MALFORMED
    ) as request:
        if request.repeated:
            return
        find = _of_order if command.order_id else _of_position
        instrument, side, lots, entry = find(state, command, account)
        replaced = _replaced(state, command, account, instrument, side)
        legs = _checked_legs(state, command, account, instrument, side, entry, len(replaced))
        bracket_id = state.triggers.count + 1
        request.ref = str(bracket_id)
        events.append(BracketAttached(bracket_id, account.account_id))
        for leg in replaced:
            triggers.cancel_with_detail(state, leg, state.rules.words.record(Message("bracket_replaced")), events)
        _add(state, legs, account, instrument, command.order_id, lots, events)


def _of_order(state: State, command: AttachBracket, account: Account) -> tuple[Instrument, int, int, int]:
    """Look up the live order to which a stop loss and take profit will be attached. Return (instrument, position side,
    lots to protect now, entry price or 0).
    """
    order = trading.live_order(account, command.order_id, "", rejects.ORDER_NOT_MODIFIABLE, state.rules.words)
    if order.offset != Offset.OPEN:
        raise Refused(rejects.BAD_CONDITION, Message("bracket_needs_opening"))
    instrument, side = order.instrument, order.direction
    lots = min(order.volume - order.left, order.side.volume)
    entry = 0 if lots else bracket_prices.entry_ticks(instrument, side, order.price_ticks, account)
    return instrument, side, lots, entry


def _of_position(state: State, command: AttachBracket, account: Account) -> tuple[Instrument, int, int, int]:
    """Look up the position to which a stop loss and take profit will be attached. Return (instrument, position side,
    lots to protect, 0); the 0 means that there is no entry price to check.
    """
    instrument = state.instrument(command.instrument_id)
    if command.side not in (1, -1):
        raise Refused(MALFORMED, state.rules.words.outside("side", command.side, -1, 1))
    held = brackets.held_lots(account, instrument, command.side)
    if not held:
        name = instrument.instrument_id
        message = Message("bracket_no_long" if command.side > 0 else "bracket_no_short", instrument_id=name)
        raise Refused(rejects.INSUFFICIENT_POSITION, message)
    if not 0 <= command.volume <= held:
        raise Refused(rejects.INSUFFICIENT_POSITION, state.rules.words.outside("volume", command.volume, 1, held))
    return instrument, command.side, command.volume or held, 0


def _replaced(
    state: State, command: AttachBracket, account: Account, instrument: Instrument, side: int
) -> list[Conditional]:
    """Return the existing stop loss and take profit orders that a new bracket replaces.

    A bracket on an order replaces those of the same order. A bracket on a position replaces those of the position whose
    entry order is no longer live.
    """
    if not command.replace:
        return []
    legs = state.triggers.legs_of(instrument.instrument_id, account.account_id)
    if command.order_id:
        return [leg for leg in legs if leg.entry_order_id == command.order_id]
    return [leg for leg in legs if leg.bracket_id and leg.direction == -side and leg.entry_order_id not in account.live]


def _checked_legs(
    state: State,
    command: PlaceBracketOrder | AttachBracket,
    account: Account,
    instrument: Instrument,
    side: int,
    entry: int,
    replaced: int,
) -> list[PlaceConditional]:
    """Return a bracket's stop loss and take profit as conditional orders. Raises Refused if one is invalid, or if the
    account would have too many conditional orders.
    """
    legs = []
    for condition, ticks in (
        (int(ConditionType.STOP_LOSS), command.stop_loss_ticks),
        (int(ConditionType.TAKE_PROFIT), command.take_profit_ticks),
    ):
        if ticks:
            rising = (side > 0) == (condition == ConditionType.TAKE_PROFIT)
            comparison = int(Comparison.AT_OR_ABOVE if rising else Comparison.AT_OR_BELOW)
            leg = PlaceConditional(
                account.account_id, instrument.instrument_id, -side, int(Offset.CLOSEANY), 1, int(PriceType.MARKET), 0,
                condition, comparison, ticks,
            )  # fmt: skip
            triggers.check_conditional(state, leg, account)
            bracket_prices.check_trigger(state, instrument, side, condition, ticks, entry)
            legs.append(leg)
    if not legs:
        raise Refused(rejects.BAD_CONDITION, Message("bracket_empty"))
    added = len(legs) - replaced
    if added > 0:
        name, most = instrument.instrument_id, brackets.LEGS_PER_POSITION_MAX
        if sum([1 for leg in state.triggers.legs_of(name, account.account_id) if leg.bracket_id]) + added > most:
            raise Refused(rejects.TOO_MANY_CONDITIONALS, Message("bracket_legs_full", most=most, instrument_id=name))
        triggers.check_room(state, account, added)
    return legs


def _add(
    state: State,
    legs: list[PlaceConditional],
    account: Account,
    instrument: Instrument,
    entry_order_id: int,
    lots: int,
    events: list[Event],
) -> None:
    """Create a bracket's stop loss and take profit orders, initially for `lots` lots. The bracket gets the id of the
    first of them.
    """
    bracket_id = state.triggers.count + 1
    for command in legs:
        leg = triggers.add_conditional(state, command, account, instrument, 0, events)
        leg.bracket_id, leg.entry_order_id, leg.volume = bracket_id, entry_order_id, lots
        records.add(leg, ConditionalChange.PLACED, events)
        state.triggers.add_leg(leg)
        if lots:
            queues.watch(state, leg)
    queues.refresh_watched(state, instrument)


HANDLERS: Final[Handlers] = {PlaceBracketOrder: place_bracket_order, AttachBracket: attach_bracket}
