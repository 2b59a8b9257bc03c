"""Handlers for the commands that place, modify and cancel orders. Each runs all its checks before it changes the
state.
"""

from __future__ import annotations

from typing import Final
from zlib import crc32

from node.exchange import rejects
from node.exchange.codes import (
    ACCEPTED,
    AUCTION_NO_CANCEL,
    AUCTION_ORDER,
    BY_CLIENT,
    CLIENT,
    CONTINUOUS,
    LIQUIDATION,
    OPEN,
    REJECT,
)
from node.exchange.commands import CancelAll, CancelOrder, ModifyOrder, PlaceOrder
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import AllCancelled, Event, OrderAccepted, OrderModified, TradeExecuted
from node.exchange.execution import auction, private_orders, risk
from node.exchange.execution.matching import crosses, meets_own_order
from node.exchange.execution.orders import Order
from node.exchange.funds import clearing
from node.exchange.funds.ledger import Account
from node.exchange.levels.wording import Wording
from node.exchange.limits import quotas
from node.exchange.limits.idempotency import IdempotentRequest, Request, answer_repeated
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.stops.bracket_prices import check_entry_price
from node.exchange.types import TEXT_MAX

PASSED_NS: Final = 1  # a deadline that is always in the past
SCANNED_PER_LOOK: Final = 2  # orders scanned per unit of `work_budget`


def place_order(state: State, command: PlaceOrder, raw: bytes, events: list[Event]) -> None:
    """Place a client's order. A retry with the same client order id returns the first result instead of placing another
    order.
    """
    client_order_id = command.client_order_id
    if not client_order_id:
        enter_order(state, command, CLIENT, events)
        return
    account = state.accounts.get(command.account_id) or state.account(command.account_id)
    fingerprint = crc32(raw)
    requests = account.client_orders
    first = requests.get(client_order_id)
    if first is not None:
        answer_repeated(first, fingerprint, client_order_id, account.account_id, events)
        return
    requests.check_room(state, account.account_id, client_order_id)
    try:
        order = enter_order(state, command, CLIENT, events)
    except Refused as refused:
        if len(client_order_id) <= TEXT_MAX:
            detail = state.rules.words.record(refused.message)
            requests.remember(
                state, client_order_id, Request(fingerprint, state.index, state.real_ns, refused.reject.code, detail)
            )
        raise
    requests.remember(state, client_order_id, first_result(state, order, fingerprint, events))


def first_result(state: State, order: Order, fingerprint: int, events: list[Event]) -> Request:
    """Build the result that is stored under an order's idempotency key and returned if the client retries."""
    if order.left == order.volume and order.state == ACCEPTED:  # fast path: the order rests unfilled
        return Request(fingerprint, state.index, state.real_ns, order_id=order.order_id)
    trades = [e.trade_id for e in events if type(e) is TradeExecuted]
    return Request(
        fingerprint,
        state.index,
        state.real_ns,
        0,
        "",
        "",
        order.order_id,
        order.state,
        order.volume - order.left,
        order.filled_cost,
        trades[0] if trades else 0,
        len(trades),
        order.cancel_reason,
    )


def enter_order(
    state: State,
    command: PlaceOrder,
    source: int,
    events: list[Event],
    any_lots: bool = False,
    today_first: bool = False,
) -> Order:
    """Check, accept and match a new order, whether it comes from a client, a conditional order or a liquidation. Raises
    Refused, without changing anything, if a check fails.

    See `risk.check_closing` for `any_lots`; with `today_first`, such an order starts with today's lots. Plain limit
    orders from clients usually take `direct_orders` instead.
    """
    account = state.accounts.get(command.account_id) or state.account(command.account_id)
    instrument = state.instruments.get(command.instrument_id) or state.codes.get(command.instrument_id)
    position = None if instrument is None else account.positions.get(instrument.instrument_id)
    price, margin, fee, history_lots, today_lots = risk.pre_trade(
        state.risk, state.trading_day, command, account, instrument, position, source, any_lots
    )
    assert instrument is not None
    if source != LIQUIDATION:
        quotas.check_order(state, account.user, command)
        if instrument.terms.volume_max > quotas.BOOK_SIDE.whole:
            quotas.check_book(account.user, instrument, command)
    if position is None:
        position = account.position(instrument)
    opening = command.offset == OPEN
    side = position.long if (command.direction > 0) == opening else position.short
    state.order_count = order_id = state.order_count + 1
    time_ns = state.time_ns
    order = Order(order_id, command, account, instrument, position, side, price, state.index, time_ns, source)
    state.matcher.accept(order)
    if not opening:
        if today_first and any_lots and instrument.splits_today:
            today_lots = min(command.volume, side.today - side.frozen_today)
            history_lots = command.volume - today_lots
            fee = clearing.closing_fee(instrument, price, history_lots, today_lots)
        clearing.freeze_lots(order, history_lots, today_lots)
    clearing.set_reservation(order, margin, fee)
    events.append(
        OrderAccepted(
            order_id,
            account.account_id,
            instrument.instrument_id,
            command.client_order_id,
            command.direction,
            command.offset,
            command.price_type,
            command.price_ticks,
            command.volume,
            command.time_condition,
            command.volume_condition,
            source,
        )
    )
    deadline_ns = command.deadline_ns
    if deadline_ns and state.playback.recorded_time:  # a deadline guards against delays, so it uses real time
        deadline_ns = PASSED_NS if state.real_ns > deadline_ns else 0
    if instrument.private_fills and private_orders.applies(account, instrument):
        private_orders.execute(state.matcher, order, time_ns, deadline_ns, events)
    elif instrument.phase == CONTINUOUS:
        state.matcher.execute(order, time_ns, deadline_ns, events)
    else:
        state.matcher.enter_auction(order, time_ns, deadline_ns, events)
        indicate(account, instrument, events)
    return order


def live_order(
    account: Account, order_id: int, client_order_id: str, finished: rejects.Reject, words: Wording
) -> Order:
    """Return an account's live order by order id or client order id. Other accounts' orders count as not found.

    Raises Refused with `finished` if the order has ended, with ORDER_NOT_FOUND, or with BAD_ORDER_PARAMETERS if the two
    ids name different orders.
    """
    if client_order_id:
        order_id = _order_id(account, order_id, client_order_id, words)
    order = account.live.get(order_id)
    if order is not None and order.source != LIQUIDATION:
        return order
    if client_order_id:
        named = Message("by_client_order_id", client_order_id=client_order_id)
    else:
        named = Message("by_order_id", order_id=words.numbered("O", order_id))
    if order is not None:
        raise Refused(finished, Message("order_of_liquidation", order=named))
    if account.closed:
        raise Refused(rejects.ACCOUNT_CLOSED, Message("trading_account_closed", account_id=account.account_id))
    if order_id in account.orders:
        raise Refused(finished, Message("order_finished", order=named))
    raise Refused(rejects.ORDER_NOT_FOUND, Message("order_not_found", order=named, account_id=account.account_id))


def _order_id(account: Account, order_id: int, client_order_id: str, words: Wording) -> int:
    """Return the order id for a client order id, or 0 if there is none."""
    if order_id:
        order = account.orders.get(order_id)
        if order is not None and order.client_order_id != client_order_id:
            raise Refused(
                rejects.BAD_ORDER_PARAMETERS,
                Message("order_ids_differ", client_order_id=client_order_id, order_id=words.numbered("O", order_id)),
            )
        return order_id
    first = account.client_orders.get(client_order_id)
    if first is not None and first.order_id:
        return first.order_id
    # The key was evicted, or the order came from a conditional order with this client order id.
    account.work.walked(account.user, len(account.live) // SCANNED_PER_LOOK)
    return next((o.order_id for o in account.live.values() if o.client_order_id == client_order_id), 0)


def cancel_order(state: State, command: CancelOrder, raw: bytes, events: list[Event]) -> None:
    account = state.account(command.account_id)
    if not command.request_id:
        _cancel(state, account, command, events)
    else:
        with _once(state, account, command.request_id, raw, events) as request:
            if not request.repeated:
                order = _cancel(state, account, command, events)
                request.result = first_result(state, order, request.fingerprint, events)


def _once(state: State, account: Account, request_id: str, raw: bytes, events: list[Event]) -> IdempotentRequest:
    return IdempotentRequest(
        state, account.requests, request_id, raw, events, account.account_id, rejects.BAD_ORDER_PARAMETERS
    )


def _cancel(state: State, account: Account, command: CancelOrder, events: list[Event]) -> Order:
    order = live_order(
        account, command.order_id, command.client_order_id, rejects.ORDER_NOT_CANCELLABLE, state.rules.words
    )
    instrument = order.instrument
    if instrument.phase == CONTINUOUS:
        state.matcher.cancel(order, BY_CLIENT, state.time_ns, events)
        return order
    if not risk.takes_cancels(instrument):
        raise Refused(rejects.CANCEL_NOT_ALLOWED, Message("auction_no_cancels", instrument_id=instrument.instrument_id))
    state.matcher.cancel(order, BY_CLIENT, state.time_ns, events)
    indicate(account, instrument, events)
    return order


def indicate(account: Account, instrument: Instrument, events: list[Event]) -> None:
    """If the instrument is in a call auction, publish the price at which it would match now. The CPU cost counts
    against the work budget of the account's user.
    """
    if instrument.phase in (AUCTION_ORDER, AUCTION_NO_CANCEL):
        account.work.walked(account.user, auction.crossed_levels(instrument.book))
        auction.indicate(instrument, events)


def cancel_all(state: State, command: CancelAll, raw: bytes, events: list[Event]) -> None:
    account = state.account(command.account_id)
    if not command.request_id:
        _cancel_all(state, account, command, events)
        return
    with _once(state, account, command.request_id, raw, events) as request:
        if not request.repeated:
            count = _cancel_all(state, account, command, events)
            if state.rules.idempotent_cancels:
                request.ref = str(count)


def _cancel_all(state: State, account: Account, command: CancelAll, events: list[Event]) -> int:
    """Cancel all of an account's orders that can be cancelled now, and return their number. Raises Refused if it has
    orders but all are in an auction phase that forbids cancels.
    """
    if account.closed:
        raise Refused(rejects.ACCOUNT_CLOSED, Message("trading_account_closed", account_id=account.account_id))
    live = _own_orders(state, account, command.instrument_id)
    free = [o for o in live if risk.takes_cancels(o.instrument)]
    if live and not free:
        account.work.walked(account.user, len(live))
        raise Refused(rejects.CANCEL_NOT_ALLOWED, Message("auction_no_cancel_all", count=len(live)))
    events.append(AllCancelled(account.account_id, len(free)))
    cancel_each(state, free, BY_CLIENT, events)
    return len(free)


def _own_orders(state: State, account: Account, name: str) -> list[Order]:
    """Return the account's live orders except liquidation orders, oldest first, in the instrument or product `name`,
    or in all instruments if it is empty.
    """
    instruments = ordered_instruments(state, account, name) if name else []
    if name and not instruments:
        return []
    account.work.walked(account.user, len(account.live) // SCANNED_PER_LOOK)
    orders = account.live.values()
    return [o for o in orders if (not name or o.instrument in instruments) and o.source != LIQUIDATION]


def ordered_instruments(state: State, account: Account, name: str) -> list[Instrument]:
    """Return the named instrument, or the months of the named product, in which an account has live orders. Raises
    Refused if the name is unknown.
    """
    exchange, _, product = name.partition(".")
    venue = state.venues.get(exchange)
    is_product = venue is not None and product in venue.margin_rules and name not in state.instruments
    if is_product and state.rules.cancels_products:
        positions = account.positions.values()
        return [one.instrument for one in positions if one.ordered and one.instrument.product_key == name]
    instrument = state.instrument(name)
    position = account.positions.get(instrument.instrument_id)
    return [instrument] if position is not None and position.ordered else []


def cancel_each(state: State, orders: list[Order], reason: int, events: list[Event]) -> None:
    """Cancel the given live orders, then publish the new indicative price once for each affected call auction."""
    touched: dict[str, Order] = {}
    for order in orders:
        touched[order.instrument.instrument_id] = order
        state.matcher.cancel(order, reason, state.time_ns, events)
    for order in touched.values():
        indicate(order.account, order.instrument, events)


def modify_order(state: State, command: ModifyOrder, raw: bytes, events: list[Event]) -> None:
    account = state.account(command.account_id)
    if not command.request_id:
        _modify(state, account, command, events)
        return
    with _once(state, account, command.request_id, raw, events) as request:
        if not request.repeated:
            order = _modify(state, account, command, events)
            request.result = first_result(state, order, request.fingerprint, events)


def _modify(state: State, account: Account, command: ModifyOrder, events: list[Event]) -> Order:
    """Change an order's price or volume atomically. The order keeps its queue position only if its volume is reduced
    and its price is unchanged (RULES.md, modify).
    """
    order = live_order(
        account, command.order_id, command.client_order_id, rejects.ORDER_NOT_MODIFIABLE, state.rules.words
    )
    instrument = order.instrument
    price = command.price_ticks or order.price_ticks
    volume = command.volume or order.volume
    if price == order.price_ticks and volume == order.volume:
        raise Refused(rejects.ORDER_NOT_MODIFIABLE, Message("modification_empty"))
    margin, fee, history_lots, today_lots = risk.pre_change(state.risk, state.trading_day, order, price, volume)
    if price != order.price_ticks and instrument.watched and state.rules.stops_persist:
        check_entry_price(state, order, price)
    keeps_priority = price == order.price_ticks and volume < order.volume
    left = volume - (order.volume - order.left)
    book = instrument.book
    private = instrument.private_fills and private_orders.applies(account, instrument)
    if not keeps_priority:
        if order.post_only and (
            bool(private_orders.reachable(order, price)) if private else crosses(book, order.direction, price)
        ):
            words = instrument.rules.words
            raise Refused(
                rejects.ORDER_NOT_MODIFIABLE,
                Message("post_only_would_match", price=words.price(price, instrument.terms.tick_units)),
            )
        if order.self_trade == REJECT and meets_own_order(account, instrument, order.direction, price, left):
            raise Refused(rejects.SELF_TRADE, Message("self_trade"))
        book.leave(order)
        if instrument.played is not None:
            instrument.played.lots_ahead.pop(order.order_id, None)
    else:
        level = order.level
        assert level is not None
        level.reduce(order.left - left)
    if order.offset == OPEN:
        order.side.opening += left - order.left
    else:
        clearing.freeze_lots(order, history_lots, today_lots)
    order.price_ticks = price
    order.volume = volume
    order.left = left
    order.update_ns = state.time_ns
    if instrument.counts_messages:
        order.position.messages += 2  # the real exchanges need a cancel and a new order
    clearing.set_reservation(order, margin, fee)
    events.append(
        OrderModified(
            order.order_id,
            account.account_id,
            instrument.instrument_id,
            price,
            volume,
            left,
            keeps_priority,
        )
    )
    if private:
        if not keeps_priority:
            private_orders.trade_or_rest(state.matcher, order, state.time_ns, events)
        indicate(account, instrument, events)  # it may have rested in the shared book
    elif instrument.phase != CONTINUOUS:
        if not keeps_priority:
            state.matcher.enter_auction(order, state.time_ns, 0, events)
        indicate(account, instrument, events)
    elif not keeps_priority:
        state.matcher.trade_or_rest(order, state.time_ns, events)
    return order


HANDLERS: Final[Handlers] = {
    PlaceOrder: place_order,
    CancelOrder: cancel_order,
    ModifyOrder: modify_order,
    CancelAll: cancel_all,
}
