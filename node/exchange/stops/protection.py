"""Runs a triggered stop, bracket or close-all until its lots are closed (RULES.md, protective-orders).

It sends as many orders as the size limits require. When it cannot go on, it stays pending in one of three ways:

* At a locked price limit, or behind orders beyond the price bound, its order waits in the book
  (`Conditional.queued_order_id`).
* Without a counterparty, it waits in `Triggers.starved` until the book, or an entrant's market, has one.
* After a rejection, it waits in `Triggers.retries` for a time that doubles, so that it cannot flood the log.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

import msgspec

from node.exchange import rejects
from node.exchange.codes import BRACKET_TRIGGERED, BY_CLIENT, CLOSE, CLOSEANY, CONTINUOUS, GFD, IOC, LIMIT
from node.exchange.commands import PlaceOrder
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import BracketTriggered, ConditionalModified, ConditionalWaiting, Event
from node.exchange.execution import private_orders, risk, trading
from node.exchange.execution.orders import Order
from node.exchange.levels.shared_contests import backstop
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import State
from node.exchange.stops import brackets, records, reserved_lots, stop_lots
from node.exchange.stops import conditional_queues as queues
from node.exchange.stops.conditionals import CLOSEALL, PRIVATE, Conditional
from node.exchange.types import TEXT_MAX, ConditionalChange, ConditionalState, OrderSource

RETRY_NS: Final = 1_000_000_000
DOUBLINGS_MAX: Final = 3
WOKEN_PER_COMMAND: Final = 500
SOURCE: Final = int(OrderSource.CONDITIONAL)
TRIGGERED: Final = int(ConditionalState.TRIGGERED)


def applies(state: State, conditional: Conditional) -> bool:
    """Return True if a conditional order is protective, and the account holds some of its lots."""
    if not (state.rules.stops_persist and conditional.protects):
        return False
    return conditional.follows_position or stop_lots.held(conditional) > 0


def run(state: State, conditional: Conditional, events: list[Event]) -> None:
    """Send the next order of a protective order, or make it wait. It must be in the queue of triggered orders, and
    stays there if it can send another order at once.
    """
    instrument = conditional.instrument
    if not conditional.closing:  # its first turn, after any opening order that the same price triggered before it
        stop_lots.record_trigger(conditional)
    wanted = stop_lots.held(conditional) - stop_lots.opened_since_trigger(conditional)
    if conditional.closing or conditional.offset != CLOSEALL:
        wanted = min(wanted, conditional.volume)
    if not wanted:
        brackets.cancel(state, conditional, Message("bracket_position_closed"), events)
        return
    if _needs_trigger_again(conditional):
        queues.leave(state, conditional)
        stop_lots.rearm(state, conditional)
        queues.watch(state, conditional)
        events.append(ConditionalModified(*conditional.ids))
        records.add(conditional, ConditionalChange.MODIFIED, events)
        return
    start = len(events)
    try:
        order = _send(state, conditional, wanted, events)
    except Refused as refused:
        _keep(state, conditional, wanted, events)
        _retry_later(state, conditional)
        tell(state, conditional, refused.reject.code, refused.message, events)
        return
    if order is None:
        _keep(state, conditional, wanted, events)
        _set_aside(state, conditional)
        is_private = private_orders.applies(conditional.account, instrument)
        key = instrument.instrument_id, conditional.direction * (PRIVATE if is_private else 1)
        state.triggers.starved.setdefault(key, {})[conditional.conditional_id] = conditional
        tell(state, conditional, 0, Message("stop_without_counterparty"), events)
    else:
        _follow_order(state, conditional, order, wanted, start, events)


def _needs_trigger_again(conditional: Conditional) -> bool:
    """Return True if the price has left the trigger while a take profit waited, or while a stop waited for lots that
    its owner's other orders reserve.
    """
    if not conditional.misses or conditional.is_reached_by(conditional.instrument.mark_ticks):
        return False
    reserved = stop_lots.applies(conditional) and conditional.code == rejects.INSUFFICIENT_POSITION.code
    return reserved or not conditional.stops_loss


def _follow_order(
    state: State, conditional: Conditional, order: Order, wanted: int, start: int, events: list[Event]
) -> None:
    """Record what a protective order's new order achieved. The order's events begin at `start`."""
    filled, rests = order.volume - order.left, order.order_id in order.account.live
    has_price = conditional.price_type == LIMIT
    left = wanted - (order.volume if rests and has_price else filled)
    stop_lots.record_closed(conditional, wanted - left)
    if not conditional.order_id:
        name_order(state, conditional, order, events[start:])
    conditional.order_id = order.order_id
    if not left and not conditional.follows_position:
        ended: list[Event] = []
        queues.withdraw(state, conditional, TRIGGERED, 0, "", ended)
        events[start:start] = ended
        return
    events.insert(start, BracketTriggered(*conditional.ids, conditional.condition, order.order_id, filled, left))
    if left:
        _keep(state, conditional, left, events)
        records.add(conditional, ConditionalChange.ORDERED, events)
    else:
        _finish(state, conditional, events)
    if left < wanted:
        conditional.misses = 0
        if left and order.left and not rests and order.instrument.band_rate:  # its own fills have moved the band
            _retry_later(state, conditional)
    elif rests:
        _set_aside(state, conditional)
        conditional.queued_order_id, conditional.queued_filled = order.order_id, 0
        price = state.rules.words.price(order.price_ticks, order.instrument.terms.tick_units)
        reason = Message("stop_queued_at_limit", price=price)
        if _has_queue_beyond_bound(order.instrument, order.direction):
            reason = Message("stop_queued_behind_orders")
        tell(state, conditional, 0, reason, events)
    else:
        _retry_later(state, conditional)
        tell(state, conditional, 0, Message("stop_without_counterparty"), events)


def _send(state: State, conditional: Conditional, wanted: int, events: list[Event]) -> Order | None:
    """Place the largest allowed order for `wanted` lots, or return None if it would find no counterparty. Raises
    Refused.
    """
    account, instrument, direction = conditional.account, conditional.instrument, conditional.direction
    risk.check_rights(account, True)
    if account.liquidating:
        raise Refused(rejects.RISK_RATIO_TOO_HIGH, Message("stop_after_liquidation"))
    entry = account.live.get(conditional.entry_order_id)
    if entry is not None:
        state.matcher.cancel(entry, BRACKET_TRIGGERED, state.time_ns, events)
    price_type, price, joins_queue = conditional.price_type, 0, False
    if price_type == LIMIT:
        price = direction * min(direction * conditional.price_ticks, direction * instrument.reach(direction))
    elif private_orders.applies(account, instrument):
        if not _is_allowed(instrument, direction, private_orders.best_ticks(account, instrument, direction, True)):
            return None
    elif not (_has_counterparty(instrument, direction) or backstop(account, instrument, direction)):
        if not _can_queue(instrument, direction):
            return None
        price_type, price, joins_queue = LIMIT, _limit(instrument, direction), True
    position = account.positions[instrument.instrument_id]
    side, closes = position.side(-direction), []
    if conditional.bracket_id or conditional.cancel_resting_closes:  # those in the queue already keep their place
        closes = reserved_lots.resting_closes(account, side)
        closes = [order for order in closes if not (joins_queue and order.price_ticks == price)]
        if conditional.order_id and conditional.price_type == LIMIT:  # spare its own earlier orders
            closes = [order for order in closes if order.source != SOURCE]
    newer = stop_lots.opened_since_trigger(conditional)
    available = min(wanted, reserved_lots.available(instrument, side, conditional.offset, closes) - newer)
    if newer and available <= 0:
        raise Refused(rejects.INSUFFICIENT_POSITION, Message("stop_lots_reserved"))
    any_lots, today_first = conditional.offset >= CLOSEANY, conditional.close_today_first
    command = PlaceOrder(
        account.account_id,
        instrument.instrument_id,
        direction,
        CLOSE if any_lots else conditional.offset,
        max(1, min(available, _volume_max(state, conditional, price_type, price))),  # the rejection gives the reason
        price_type,
        price,
        GFD if price_type == LIMIT else IOC,
        self_trade=reserved_lots.SELF_TRADE,
        client_order_id=_client_order_id(state, conditional),
    )
    if closes:
        # With a limit price, free the lots of its later orders too.
        needed = msgspec.structs.replace(command, volume=available) if conditional.price_type == LIMIT else command
        if conditional.bracket_id:
            free = reserved_lots.available(instrument, side, conditional.offset, [])
            blocking = reserved_lots.newest(closes, needed.volume - free, True, True)
        else:
            blocking = reserved_lots.blocking_orders(account, needed, any_lots, today_first, closes)
        reserved_lots.cancel_for(state, account, command, any_lots, blocking, events)
    return trading.enter_order(state, command, SOURCE, events, any_lots, today_first)


def _client_order_id(state: State, conditional: Conditional) -> str:
    """Return the id for a protective order's next order. Later orders get a suffix, if there is room for it."""
    name = conditional.client_order_id
    if not (name and conditional.order_id):
        return name
    name = f"{name}~{state.order_count + 1}"
    return name if len(name) <= TEXT_MAX else ""


def _volume_max(state: State, conditional: Conditional, price_type: int, price_ticks: int) -> int:
    """Return the most lots that one order may have under the limits on volume and turnover."""
    account, instrument, terms = conditional.account, conditional.instrument, conditional.instrument.terms
    most = terms.volume_max if price_type == LIMIT else terms.market_volume_max or terms.volume_max
    most = min(most, account.order_volume_max or most)
    turnover = account.order_turnover_max or state.risk.order_turnover_max_units
    if not turnover:
        return most
    price_ticks = price_ticks or risk.effective_price(instrument, conditional.direction, price_type, account, True)
    return min(most, turnover // (price_ticks * instrument.tick_value)) if price_ticks else most


def _limit(instrument: Instrument, direction: int) -> int:
    return instrument.upper_limit_ticks if direction > 0 else instrument.lower_limit_ticks


def _is_allowed(instrument: Instrument, direction: int, price_ticks: int) -> bool:
    """Return True if there is a price, and the price limit and band let an order of this direction trade at it."""
    return price_ticks != 0 and direction * price_ticks <= direction * instrument.reach(direction)


def _has_counterparty(instrument: Instrument, direction: int) -> bool:
    best = instrument.book.best_ticks(-direction)
    return instrument.book.allows(best) and _is_allowed(instrument, direction, best)


def _is_locked(instrument: Instrument, direction: int) -> bool:
    """Return True if the price is at the limit that orders of this direction push it to, or such orders queue there."""
    return _limit(instrument, direction) in (instrument.last_ticks, instrument.book.best_ticks(direction))


def _has_queue_beyond_bound(instrument: Instrument, direction: int) -> bool:
    """Return True if orders of this direction wait beyond the price bound, and one at the day's limit may join them."""
    side = instrument.book.side(direction)
    if not (instrument.rules.queues_stops and side.keys and side.keys[-1] > side.edge_key):
        return False
    return _is_allowed(instrument, direction, _limit(instrument, direction))


def _can_queue(instrument: Instrument, direction: int) -> bool:
    return _is_locked(instrument, direction) or _has_queue_beyond_bound(instrument, direction)


def name_order(state: State, conditional: Conditional, order: Order, events: list[Event]) -> None:
    """Make a triggered conditional order's client order id refer to its first order. The stored result keeps the
    conditional order's id in `ref`.

    A repeated PlaceConditional then returns the outcome, and the order can be found by its client order id.
    """
    client_order_id = conditional.client_order_id
    if not client_order_id:
        return
    requests = conditional.account.client_orders
    first = requests.get(client_order_id)
    if first is not None and first.index != conditional.insert_index:
        return  # the key was evicted and reused for a newer request
    result = trading.first_result(state, order, conditional.fingerprint, events)
    ref = str(conditional.conditional_id)
    if first is not None:
        requests.amend(
            client_order_id, msgspec.structs.replace(result, index=first.index, time_ns=first.time_ns, ref=ref)
        )
    elif requests.takes_one(state):
        requests.remember(state, client_order_id, msgspec.structs.replace(result, ref=ref))


# The lots that are left


def _keep(state: State, conditional: Conditional, lots: int, events: list[Event]) -> None:
    """Keep a protective order, and the other leg of its bracket, pending for `lots` lots."""
    if not conditional.follows_position:
        state.triggers.add_leg(conditional)
        queues.refresh_watched(state, conditional.instrument)
    conditional.closing = True
    for one in (conditional, *_other_legs(state, conditional)):
        brackets.resize(state, one, lots, events)


def _finish(state: State, conditional: Conditional, events: list[Event]) -> None:
    queues.withdraw(state, conditional, TRIGGERED, 0, "", events)
    for leg in _other_legs(state, conditional):
        brackets.cancel(state, leg, Message("bracket_other_leg"), events)


def _other_legs(state: State, conditional: Conditional) -> list[Conditional]:
    legs = state.triggers.legs_of(conditional.instrument.instrument_id, conditional.account.account_id)
    return [leg for leg in legs if leg.bracket_id == conditional.bracket_id != 0 and leg is not conditional]


def follow_queued(state: State, instrument_id: str, account_id: str, events: list[Event]) -> None:
    """Update an account's protective orders from their orders in the book. When such an order has ended, the
    protective order continues with the lots that are left.
    """
    held: dict[tuple[int, int], int] = {}  # by direction and offset
    for conditional in state.triggers.legs_of(instrument_id, account_id):
        if not conditional.queued_order_id:
            continue
        order = conditional.account.orders[conditional.queued_order_id]
        filled, kind = order.volume - order.left, (conditional.direction, conditional.offset)
        if kind not in held:
            held[kind] = stop_lots.held(conditional)
        if filled == conditional.queued_filled and order.alive and conditional.volume <= held[kind]:
            continue
        new, conditional.queued_filled = filled - conditional.queued_filled, filled
        left = max(0, min(conditional.volume - new, held[kind]))
        if new:
            stop_lots.record_closed(conditional, new)
            events.append(BracketTriggered(*conditional.ids, conditional.condition, order.order_id, new, left))
        if not left:
            _finish(state, conditional, events)
            continue
        _keep(state, conditional, left, events)
        if new:
            records.add(conditional, ConditionalChange.ORDERED, events)
        if not order.left:
            queues.leave(state, conditional)
            state.triggers.fired[conditional.conditional_id] = conditional
        elif order.order_id not in conditional.account.live:
            _retry_later(state, conditional)


def check_withdrawable(conditional: Conditional) -> None:
    """Raise Refused if a protective order has an order in the book that its owner may not cancel now."""
    if conditional.queued_order_id and not risk.takes_cancels(conditional.instrument):
        name = conditional.instrument.instrument_id
        raise Refused(rejects.CANCEL_NOT_ALLOWED, Message("auction_no_cancels", instrument_id=name))


def withdraw_order(state: State, conditional: Conditional, order_id: int, events: list[Event]) -> None:
    """Cancel the order that a protective order had in the book."""
    order = conditional.account.live.get(order_id)
    if order is not None:
        trading.cancel_each(state, [order], BY_CLIENT, events)


# Waiting


def _set_aside(state: State, conditional: Conditional) -> None:
    queues.leave(state, conditional)
    conditional.misses += 1


def _retry_later(state: State, conditional: Conditional) -> None:
    delay_ns = RETRY_NS << min(conditional.misses, DOUBLINGS_MAX)
    _set_aside(state, conditional)
    # A multiple of the delay, so that one log entry serves all orders that wait.
    state.triggers.retries.set(conditional.conditional_id, (state.time_ns // delay_ns + 1) * delay_ns)


def tell(state: State, conditional: Conditional, code: int, reason: Message, events: list[Event]) -> None:
    """Record why a protective order waits, and tell its owner unless the reason is the same as last time."""
    detail = state.rules.words.record(reason)
    if code != conditional.code or (not code and detail != conditional.detail):
        conditional.code, conditional.detail = code, detail
        events.append(ConditionalWaiting(*conditional.ids, code, detail))
        records.add(conditional, ConditionalChange.WAITING, events)


def _ready(instrument: Instrument, direction: int) -> int:
    """Return how many of the protective orders that lack a counterparty can continue now, at most. `direction` is
    that of their key in `Triggers.starved`.
    """
    if instrument.phase != CONTINUOUS:
        return 0
    if abs(direction) == PRIVATE:
        direction //= PRIVATE
        can_close = _is_allowed(instrument, direction, private_orders.closing_ticks(instrument, direction))
        return WOKEN_PER_COMMAND if can_close or not instrument.private_fills else 0
    if _has_counterparty(instrument, direction):
        return instrument.book.opposite(direction).volume
    return WOKEN_PER_COMMAND if _can_queue(instrument, direction) else 0


def due_ns(state: State) -> int:
    """Return the time at which a waiting protective order can continue, or 0."""
    for name, direction in state.triggers.starved:
        if _ready(state.instruments[name], direction):
            return state.time_ns
    return state.triggers.retries.next_ns()


def wake(state: State) -> None:
    """Move the protective orders that can continue to the queue of triggered orders, oldest first."""
    triggers = state.triggers
    for number in triggers.retries.take(state.time_ns, WOKEN_PER_COMMAND):
        triggers.fired[number] = triggers.conditionals[number]
    wake_starved(state, list(triggers.starved))


def wake_starved(state: State, keys: list[tuple[str, int]]) -> None:
    """Do the same for some of the queues of orders that lack a counterparty."""
    triggers = state.triggers
    room = WOKEN_PER_COMMAND - len(triggers.fired)
    for name, direction in keys:
        waiting = triggers.starved[name, direction]
        for conditional in list(
            islice(waiting.values(), max(0, min(room, _ready(state.instruments[name], direction))))
        ):
            queues.leave(state, conditional)
            triggers.fired[conditional.conditional_id] = conditional
            room -= 1
