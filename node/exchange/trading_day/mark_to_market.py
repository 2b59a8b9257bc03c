"""Mark to market: the daily settlement of one account (RULES.md, settlement).

First, expired orders are cancelled. Then, atomically, position profit at the settlement prices moves into the balance,
today's lots are carried over to the next day, and the daily totals are reset. Last, the remaining opening orders are
checked against the available funds. Money is conserved between any two steps, so settlement can pause there and resume
in a later command.
"""

from __future__ import annotations

from typing import Final

from node.exchange.codec import decode_events, encode_events
from node.exchange.codes import (
    CLOSETODAY,
    DAY_END,
    GTC,
    GTD,
    GTD_END,
    INSTRUMENT_ENDED,
    NO_LONGER_RESERVED,
    OPEN,
    OUTSIDE_LIMITS,
)
from node.exchange.events import (
    AccountSettled,
    ConditionalModified,
    Event,
    ExpiryClosed,
    HistoryClosed,
    LotsSettled,
    OrderFeeCharged,
    PositionExpired,
    PositionSettled,
)
from node.exchange.execution.orders import Order
from node.exchange.funds import clearing, loss_limit
from node.exchange.funds.ledger import Account
from node.exchange.funds.positions import Position
from node.exchange.state import State
from node.exchange.stops import records
from node.exchange.stops.conditionals import PENDING
from node.exchange.types import (
    FINISHED_ORDERS_AGE_MAX_NS,
    RECENT_STATEMENTS_KEPT,
    STATEMENTS_KEPT,
    TRANSFER_UNITS_MAX,
    CancelReason,
    ConditionalChange,
    InstrumentStatus,
    Offset,
    TimeCondition,
    saturate,
)

EXPIRED: Final = int(InstrumentStatus.EXPIRED)
END_REASONS: Final = {
    int(TimeCondition.GFS): int(CancelReason.SESSION_END),
    int(TimeCondition.GFA): int(CancelReason.AUCTION_END),
}
ORDERS_PER_STEP: Final = 32  # scanning this many surviving orders costs one step


class Budget:
    """The amount of settlement work that the current command may still do, in steps. Processing an account, a position,
    an instrument or a cancel costs one step.
    """

    __slots__ = ("left",)

    def __init__(self, steps: int) -> None:
        self.left = steps


class Marked:
    """An account's daily totals, saved for its statement just before settlement resets them."""

    __slots__ = ("close_profit", "commission", "deposit", "position_profit", "pre_balance", "withdraw")

    def __init__(self, account: Account, position_profit: int) -> None:
        self.pre_balance = account.pre_balance
        self.deposit = account.deposit
        self.withdraw = account.withdraw
        self.close_profit = account.close_profit
        self.position_profit = position_profit
        self.commission = account.commission


def end_reason(order: Order, next_day: int) -> int:
    """Return the types.CancelReason for which an order ends with the trading day, or 0 if it survives.

    If a GTD order's date is not a trading day or is skipped by a late settlement, the order ends on the last trading
    day before it. The instrument already has the next day's price limits, and is EXPIRED if this was its last day.
    """
    instrument = order.instrument
    if instrument.status == EXPIRED:
        return INSTRUMENT_ENDED
    condition = order.time_condition
    if condition == GTD:
        if order.gtd_day < next_day:
            return GTD_END
    elif condition != GTC:
        return END_REASONS.get(condition, DAY_END)
    if not instrument.lower_limit_ticks <= order.price_ticks <= instrument.upper_limit_ticks:
        return OUTSIDE_LIMITS
    if order.offset == CLOSETODAY and not instrument.ignores_close_day:
        return NO_LONGER_RESERVED  # after settlement, its lots no longer count as today's
    return 0


def end_orders(state: State, account: Account, next_day: int, budget: Budget, events: list[Event]) -> bool:
    """Cancel an account's orders that expire at this settlement. Return False if the current command reached its work
    limit first, so that another call is needed.
    """
    for order in list(account.live.values()):
        reason = end_reason(order, next_day)
        if reason:
            if budget.left <= 0:
                return False
            budget.left -= 1
            state.matcher.cancel(order, reason, state.time_ns, events)
    return True


def mark(state: State, account: Account, budget: Budget, events: list[Event]) -> Marked:
    """Settle an account's positions: move their profit at the settlement prices into the balance, carry them over to
    the next day, and reset the daily totals.

    The day's commissions move from the account to `State.fees_units`, so money is conserved.
    """
    _charge_order_fees(account, events)
    if account.has_outdated_groups():
        account.share_margins()
    marked = Marked(account, account.position_profit())
    loss_limit.begin_day(account, events)
    account.begin_day()
    state.fees_units += marked.commission
    budget.left -= len(account.positions) + len(account.live) // ORDERS_PER_STEP
    if state.rules.stops_follow_lots:
        _roll_conditionals(account, budget, events)
    emptied = 0
    for position in list(account.positions.values()):
        if position.instrument.status == EXPIRED:
            _expire(state, account, position, marked, events)
        else:
            _roll(account, position, state.trading_day, events)
            budget.left -= (len(position.long.his_lots) + len(position.short.his_lots)) // ORDERS_PER_STEP
        if position.empty:
            del account.positions[position.instrument.instrument_id]
            del position.instrument.holders[account.account_id]
            emptied += 1
    if emptied:
        account.forget_unused_products()
    for order in account.live.values():
        if order.frozen_today:  # these lots now count as earlier days' lots, which have their own closing fee
            order.frozen_his += order.frozen_today
            order.frozen_today = 0
            fee = clearing.closing_fee(order.instrument, order.price_ticks, order.frozen_his, 0)
            clearing.set_reservation(order, 0, fee)
        elif order.offset == OPEN and order.instrument.schedule is not None:  # its margin rate may have changed
            clearing.set_reservation(order, *clearing.reservation(order))
    return marked


def _charge_order_fees(account: Account, events: list[Event]) -> None:
    """Add the day's order fees to an account's commission, and start a new count.

    They take at most the balance, because a debt would withhold the profits of other traders.
    """
    left = min(max(0, account.balance()), TRANSFER_UNITS_MAX) if account.order_fees() else 0
    for name, position in account.positions.items():
        fee = min(position.order_fee(), left)
        if fee:
            left -= fee
            account.book(fee, 0)
            events.append(OrderFeeCharged(account.account_id, name, position.messages, position.traded_orders, fee))
        position.messages = position.traded_orders = 0


def _roll_conditionals(account: Account, budget: Budget, events: list[Event]) -> None:
    """At settlement, change an account's pending CLOSETODAY conditional orders so that they close lots from earlier
    days, which today's lots are about to become.

    An order stays unchanged if its position has no lots from today, because it is meant for lots that are not open yet.
    """
    budget.left -= len(account.conditionals) // ORDERS_PER_STEP
    for conditional in account.conditionals.values():
        if conditional.state != PENDING or conditional.offset != CLOSETODAY or conditional.instrument.ignores_close_day:
            continue
        instrument = conditional.instrument
        position = account.positions.get(instrument.instrument_id)
        if position is not None and position.side(-conditional.direction).today and instrument.status != EXPIRED:
            conditional.offset = int(Offset.CLOSE if instrument.splits_today else Offset.CLOSEYESTERDAY)
            events.append(ConditionalModified(conditional.conditional_id, account.account_id, instrument.instrument_id))
            records.add(conditional, ConditionalChange.MODIFIED, events)
            budget.left -= 1


def _roll(account: Account, position: Position, trading_day: int, events: list[Event]) -> None:
    instrument = position.instrument
    settlement_ticks = instrument.last_ticks
    for side in (position.long, position.short):
        lots = side.today + side.his
        if lots:
            profit = side.direction * (settlement_ticks * lots - side.today_cost - side.his_cost)
            side.roll(settlement_ticks, trading_day)
            account.reprice(position, side)
            if side.his_lots:
                held = [lot.values() for lot in side.his_lots]
                events.append(LotsSettled(account.account_id, instrument.instrument_id, side.direction, held))
            events.append(
                PositionSettled(
                    account.account_id,
                    instrument.instrument_id,
                    side.direction,
                    lots,
                    side.his_open_cost,
                    settlement_ticks,
                    profit * instrument.tick_value,
                    side.margin,
                )
            )


def _expire(state: State, account: Account, position: Position, marked: Marked, events: list[Event]) -> None:
    """Remove the lots of a position whose instrument has expired. The caller has already booked its profit and
    cancelled its orders.
    """
    instrument = position.instrument
    settlement_ticks = instrument.last_ticks
    for side in (position.long, position.short):
        lots = side.volume
        if lots:
            profit = side.direction * (settlement_ticks * lots - side.today_cost - side.his_cost)
            if instrument.rules.names_credits and side.his_cost != side.his_open_cost:
                credited = side.direction * (side.his_cost - side.his_open_cost) * instrument.tick_value
                events.append(HistoryClosed(account.account_id, credited))
            units = profit * instrument.tick_value
            if state.rules.expiry_closes:
                state.expiry_count += 1
                marked.position_profit -= units
                marked.close_profit += units
                events.append(
                    ExpiryClosed(
                        state.expiry_count,
                        account.account_id,
                        instrument.instrument_id,
                        -side.direction,
                        lots,
                        settlement_ticks,
                        units,
                    )
                )
            side.end()
            account.reprice(position, side)
            events.append(
                PositionExpired(
                    account.account_id,
                    instrument.instrument_id,
                    side.direction,
                    lots,
                    settlement_ticks,
                    units,
                )
            )


def keep_covered_orders(state: State, account: Account, budget: Budget, events: list[Event]) -> bool:
    """Cancel the opening orders that an account's funds no longer cover after settlement. Older orders are funded
    first.

    Return False if the command's work budget ran out. A second call keeps the same orders, because the cancelled ones
    used no funds.
    """
    if not account.live:
        return True
    live = list(account.live.values())
    free = account.balance() - account.margin
    for order in live:
        if order.offset != OPEN:
            free -= order.frozen_fee
    funded = {name: product.copy(with_orders=False) for name, product in account.products.items()}
    for order in live:
        if order.offset == OPEN:
            product = funded[order.position.product.name]
            if product.needs(order.direction, order.frozen_margin) + order.frozen_fee <= free:
                free -= product.reserve(order.direction, order.frozen_margin) + order.frozen_fee
                continue
            if budget.left <= 0:
                return False
            budget.left -= 1
            state.matcher.cancel(order, NO_LONGER_RESERVED, state.time_ns, events)
    return True


def publish_statement(
    account: Account, trading_day: int, marked: Marked, events: list[Event], closes: bytes = b""
) -> None:
    """Publish an account's daily statement, and store it together with the closing trades of its expired positions. The
    newest STATEMENTS_KEPT are retained.
    """
    statement = AccountSettled(
        account.account_id,
        trading_day,
        saturate(marked.pre_balance),
        saturate(marked.deposit),
        saturate(marked.withdraw),
        saturate(marked.close_profit),
        saturate(marked.position_profit),
        saturate(marked.commission),
        saturate(account.pre_balance),
        saturate(account.margin),
        saturate(account.available()),
    )
    events.append(statement)
    account.statements.append(encode_events((statement, *decode_events(closes)) if closes else (statement,)))
    if len(account.statements) > STATEMENTS_KEPT:
        account.statements.popleft()


def evict_old_records(state: State, account: Account, budget: Budget) -> None:
    """Evict an account's old statements and finished orders, so that the state does not grow with the exchange's age.
    Queries read them from the history.
    """
    while len(account.statements) > RECENT_STATEMENTS_KEPT:
        account.statements.popleft()
    budget.left -= state.matcher.evict_before(account, state.time_ns - FINISHED_ORDERS_AGE_MAX_NS) // ORDERS_PER_STEP
