"""Forced liquidation: cancels an account's orders, then closes its positions (RULES.md, liquidation).

The risk monitor starts one at the LIQUIDATION level, and so does a settlement's list of underfunded accounts. These end
once the risk ratio is below the release level, or below the liquidation level if they have placed no order since the
last settlement. An administrator can also start one, which closes everything.

Each step re-evaluates the account. It cancels the account's own orders (opening ones first), asks `liquidation_plan`
what to close, and adjusts its orders to match. They are GFD limit orders at the best opposite price, moved
`liquidation_step_ticks` towards the price limit and as far again on each retry, never beyond the limit. An order that
is still correct keeps its queue position. In a market locked at its limit, only that position matters, so no retry is
made, and the account's other positions are closed meanwhile.
If both sides of an instrument must be closed, only one side's orders rest at a time.

A step runs after `liquidation_retry_ns`, after a fill of one of the orders, after a change to the account, and when a
halted instrument or a paused market resumes. In a mass liquidation, `unmatched` delays the retries of those without a
counterparty until one appears. Meanwhile the user can close positions but cannot open any or change the liquidation's
orders. A remaining deficit is recorded. The work per command is limited. The rest is due immediately, unless the step's
orders achieved nothing.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from node.exchange import rejects
from node.exchange.codec import request_bytes
from node.exchange.codes import CANCEL_MAKER, GFD, LIMIT, OPEN, TOO_MANY_MATCHES
from node.exchange.commands import ForceLiquidate, PlaceOrder
from node.exchange.events import (
    Event,
    LiquidationEnded,
    LiquidationStarted,
    LiquidationStepped,
    OrderModified,
    TradeExecuted,
)
from node.exchange.execution import risk, trading
from node.exchange.execution.orders import Order
from node.exchange.funds import clearing, liquidation_plan, unmatched
from node.exchange.funds.ledger import Account
from node.exchange.funds.liquidation_plan import Closing
from node.exchange.limits.idempotency import IdempotentRequest
from node.exchange.markets.pauses import is_paused, is_trading
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.stops import triggers
from node.exchange.texts import REASON_MAX, is_label
from node.exchange.trading_day.agenda import Agenda
from node.exchange.types import (
    LIQUIDATIONS_KEPT,
    CancelReason,
    LiquidationState,
    OrderSource,
    saturate,
)

STEPS_PER_COMMAND: Final = 20  # across all liquidations
EVENTS_PER_COMMAND: Final = 500  # no further step starts after this many events; about 5 ms
CANCELS_PER_STEP: Final = 200
ORDERS_PER_STEP: Final = 20
STARTS_PER_COMMAND: Final = 200  # accounts from a settlement's list
ORDER_IDS_KEPT: Final = 1_000  # per liquidation
# After an exhausted liquidation, the account is reassessed when a price moves, or after this much log time.
EXHAUSTED_PAUSE_NS: Final = 60 * 10**9
SOURCE: Final = int(OrderSource.LIQUIDATION)
REASON: Final = int(CancelReason.LIQUIDATION)
RUNNING: Final = int(LiquidationState.RUNNING)
DONE: Final = int(LiquidationState.DONE)
DEFICIT: Final = int(LiquidationState.DEFICIT)
EXHAUSTED: Final = int(LiquidationState.EXHAUSTED)


class Liquidation:
    """The record of one forced liquidation of an account, in progress or finished. `loss` is the fees minus the
    realised profit of its fills, in money units.
    """

    __slots__ = (
        "account",
        "balance_after",
        "balance_before",
        "by",
        "ended_ns",
        "everything",
        "is_carried_over",
        "is_for_loss",
        "liquidation_id",
        "loss",
        "lots",
        "margin_after",
        "margin_before",
        "order_ids",
        "reason",
        "retries",
        "retry_ns",
        "started_ns",
        "state",
        "steps",
        "working",
    )

    def __init__(
        self, liquidation_id: int, account: Account, reason: str, by: str, everything: bool, started_ns: int
    ) -> None:
        self.liquidation_id = liquidation_id
        self.account = account
        self.reason = reason  # empty: triggered by the risk ratio
        self.by = by  # empty: the exchange itself
        self.everything = everything  # close everything, regardless of the ratio
        self.state = RUNNING
        self.started_ns = started_ns
        self.ended_ns = 0
        self.margin_before = self.margin_after = account.margin
        self.balance_before = self.balance_after = account.balance()
        self.order_ids: deque[int] = deque(maxlen=ORDER_IDS_KEPT)  # the newest orders that it placed
        self.working: dict[int, Order] = {}  # its live orders, by id
        self.lots = 0  # lots closed
        self.loss = 0
        self.steps = 0
        self.retries = 0
        self.retry_ns = 0  # earliest time of the next retry; 0: no order placed yet
        self.is_carried_over = False  # it began before the last settlement, and has placed no order since
        self.is_for_loss = False  # the account has reached its daily loss limit, so this one never gives up


class Working:
    """Tracks a live order that a forced liquidation placed. `left` is the order's unfilled lots after the last fill
    that the liquidation has counted.
    """

    __slots__ = ("left", "liquidation")

    def __init__(self, liquidation: Liquidation, left: int) -> None:
        self.liquidation = liquidation
        self.left = left


class Liquidations:
    """All forced liquidations of the exchange, in progress and finished."""

    __slots__ = (
        "agenda",
        "count",
        "finished",
        "listed_day",
        "listed_next",
        "orders",
        "running",
        "unmatched",
        "waiting",
        "watched",
    )

    def __init__(self) -> None:
        self.count = 0  # ids assigned
        self.running: dict[str, Liquidation] = {}  # by account id
        self.finished: deque[Liquidation] = deque(maxlen=LIQUIDATIONS_KEPT)  # oldest first
        self.agenda: Agenda[str] = Agenda()  # next step per account id; the others wait for `wake`
        self.orders: dict[int, Working] = {}  # live orders of all liquidations
        self.watched: dict[str, int] = {}  # instrument id -> live orders of liquidations in it
        self.waiting: dict[str, dict[str, None]] = {}  # instrument id -> accounts waiting for it to resume trading
        self.unmatched: dict[unmatched.Side, dict[str, None]] = {}  # the accounts that wait for orders on a side
        self.listed_day = 0  # the trading day whose settlement list is being processed
        self.listed_next = 0  # index of the next account in that list

    def follow(self, trade: TradeExecuted) -> None:
        """If a trade filled a forced liquidation's order, add it to that liquidation's totals and schedule the next
        step. Passing the same trade again has no effect.
        """
        self._count(
            trade.buy_order_id, trade.buy_left, trade.volume, trade.buy_fee_units - trade.buy_close_profit_units
        )
        self._count(
            trade.sell_order_id, trade.sell_left, trade.volume, trade.sell_fee_units - trade.sell_close_profit_units
        )

    def _count(self, order_id: int, left: int, lots: int, loss: int) -> None:
        working = self.orders.get(order_id)
        if working is not None and left < working.left:
            working.left = left
            liquidation = working.liquidation
            liquidation.lots += lots
            liquidation.loss += loss
            self.agenda.set(liquidation.account.account_id, liquidation.started_ns)


def start(state: State, account: Account, reason: str, by: str, everything: bool, events: list[Event]) -> None:
    """Start the forced liquidation of an account, and schedule its first step immediately. The account must not be in
    liquidation already.
    """
    liquidations = state.liquidations
    liquidations.count += 1
    liquidation = Liquidation(liquidations.count, account, reason, by, everything, state.time_ns)
    liquidations.running[account.account_id] = liquidation
    liquidations.agenda.set(account.account_id, state.time_ns)
    account.liquidating = True
    account.mark_quota_changed()
    events.append(
        LiquidationStarted(
            liquidation.liquidation_id,
            account.account_id,
            reason,
            saturate(account.margin),
            saturate(liquidation.balance_before),
        )
    )


def wake(state: State, account: Account) -> None:
    """Schedule the next step of an account's forced liquidation immediately, because the account has changed."""
    state.liquidations.agenda.set(account.account_id, state.time_ns)


def force_liquidate(state: State, command: ForceLiquidate, raw: bytes, events: list[Event]) -> None:
    """Start a forced liquidation that closes all of an account's positions, regardless of its risk ratio."""
    account = state.account(command.account_id)
    with IdempotentRequest(
        state,
        account.requests,
        command.request_id,
        request_bytes(command, raw),
        events,
        account.account_id,
        by=command.by,
        owner=account.user.user_id,
    ) as request:
        if request.repeated:
            return
        if not is_label(command.reason, REASON_MAX):
            raise Refused(rejects.LIQUIDATION_FAILED, Message("liquidation_reason_invalid", most=REASON_MAX))
        running = state.liquidations.running.get(account.account_id)
        if running is not None:
            named = state.rules.words.numbered("L", running.liquidation_id)
            raise Refused(
                rejects.LIQUIDATION_FAILED,
                Message("liquidation_running", liquidation_id=named, account_id=account.account_id),
            )
        if not liquidation_plan.holds_lots(account) and not account.live:
            raise Refused(rejects.LIQUIDATION_FAILED, Message("nothing_to_liquidate", account_id=account.account_id))
        start(state, account, command.reason, command.by, True, events)
        request.ref = str(state.liquidations.count)


def call_off(state: State, liquidation: Liquidation, events: list[Event]) -> None:
    """Stop a forced liquidation before it has finished."""
    _forget_ended(state, liquidation)
    _end(state, liquidation, int(LiquidationState.CALLED_OFF), events)


def due_ns(state: State) -> int:
    """Return the time at which a forced liquidation next needs to start or take a step, or 0 if none does."""
    liquidations = state.liquidations
    if _listed(state) or unmatched.ready_side(state) is not None:
        return state.time_ns
    for name in liquidations.waiting:
        if is_trading(state, state.instruments[name]):
            return state.time_ns
    return liquidations.agenda.next_ns()


def advance(state: State, events: list[Event]) -> None:
    """Start liquidating the accounts that the last settlement found underfunded, and run the liquidation steps that are
    due.
    """
    liquidations = state.liquidations
    _start_listed(state, events)
    for name in list(liquidations.waiting):
        if is_trading(state, state.instruments[name]):
            for account_id in liquidations.waiting.pop(name):
                liquidations.agenda.set(account_id, state.time_ns)
    until = len(events) + EVENTS_PER_COMMAND
    for _ in range(STEPS_PER_COMMAND):
        if len(events) > until:
            return
        for account_id in liquidations.agenda.take(state.time_ns, 1) or unmatched.take_ready(state):
            _step(state, liquidations.running[account_id], events)


def _listed(state: State) -> bool:
    """Return True if the last settlement found underfunded accounts whose liquidation has not started yet."""
    liquidations, listed = state.liquidations, state.settlements.listed
    if liquidations.listed_day != state.trading_day:
        return bool(listed)
    return liquidations.listed_next < len(listed)


def _start_listed(state: State, events: list[Event]) -> None:
    """Start liquidating up to `STARTS_PER_COMMAND` of the accounts that the last settlement found underfunded."""
    if not _listed(state):
        return
    liquidations, listed = state.liquidations, state.settlements.listed
    if liquidations.listed_day != state.trading_day:
        liquidations.listed_day = state.trading_day
        liquidations.listed_next = 0
    until = min(liquidations.listed_next + STARTS_PER_COMMAND, len(listed))
    for account_id in listed[liquidations.listed_next : until]:
        account = state.accounts[account_id]
        if account.liquidating:
            wake(state, account)
        elif account.live or liquidation_plan.holds_lots(account):  # a debt alone leaves nothing to liquidate
            start(state, account, "", "", False, events)
    liquidations.listed_next = until


def _step(state: State, liquidation: Liquidation, events: list[Event]) -> None:
    """Run one step of a forced liquidation: reassess the account, cancel its own orders, and place closing orders.

    Afterwards the liquidation ends, schedules its next step, or waits until the account changes (`wake`).
    """
    account, liquidations = liquidation.account, state.liquidations
    effects: list[Event] = []
    if not liquidation.steps:
        named = state.rules.words.numbered("L", liquidation.liquidation_id)
        triggers.cancel_of_account(
            state, account, state.rules.words.record(Message("cancelled_by_liquidation", liquidation_id=named)), effects
        )
    _forget_ended(state, liquidation)
    left = _cancel_own_orders(state, account, effects)
    entered: list[int] = []
    if left:
        liquidations.agenda.set(account.account_id, state.time_ns)
    elif not _over(state, liquidation):
        if liquidation.retry_ns and state.time_ns >= liquidation.retry_ns:
            is_last = liquidation.retries == state.risk.liquidation_retries_max
            if not (is_last and _is_queued(state, liquidation)):  # giving up would lose its place
                liquidation.retries += 1
            liquidation.retry_ns = 0
        if liquidation.is_for_loss:
            liquidation.retries = min(liquidation.retries, state.risk.liquidation_retries_max)
        if liquidation.retries <= state.risk.liquidation_retries_max:
            entered = _close(state, liquidation, effects)
    if effects:
        liquidation.steps += 1
        events.append(LiquidationStepped(liquidation.liquidation_id, account.account_id, liquidation.steps, entered))
        events += effects
    if left:
        return
    if _over(state, liquidation):
        _end(state, liquidation, DEFICIT if account.balance() < 0 else DONE, events)
    elif liquidation.retries > state.risk.liquidation_retries_max:
        _end(state, liquidation, EXHAUSTED, events)


def _is_queued(state: State, liquidation: Liquidation) -> bool:
    """Return True if one of a liquidation's orders waits at a price limit."""
    return state.rules.passes_locks and any(_is_at_limit(order) for order in liquidation.working.values())


def _is_at_limit(order: Order) -> bool:
    instrument = order.instrument
    return order.price_ticks == (instrument.upper_limit_ticks if order.direction > 0 else instrument.lower_limit_ticks)


def _over(state: State, liquidation: Liquidation) -> bool:
    """Return True if a forced liquidation can end: no positions remain, or the risk ratio (margin / balance) has fallen
    below the configured threshold.
    """
    account = liquidation.account
    if liquidation.is_for_loss and any(order.offset == OPEN for order in account.live.values()):
        return False  # an auction accepts no cancels yet
    if not liquidation_plan.holds_lots(account):
        return True
    if liquidation.everything:
        return False
    return not amount_to_end(state, liquidation)


def amount_to_end(state: State, liquidation: Liquidation) -> int:
    """Return the least deposit, in money units, that takes the risk ratio below the level at which a liquidation ends.

    No deposit ends an administrator's liquidation.
    """
    if state.rules.accepts_paid_calls and (liquidation.is_carried_over or not liquidation.order_ids):
        return amount_below(liquidation.account, state.risk.liquidation_percent)
    return amount_below(liquidation.account, state.risk.release_percent)


def amount_below(account: Account, percent: int) -> int:
    """Return the least deposit, in money units, that takes an account's risk ratio below `percent`. It may be 0."""
    return max(0, account.margin * 100 // percent + 1 - account.marked_balance())


def _forget_ended(state: State, liquidation: Liquidation) -> None:
    """Stop tracking a liquidation's orders that have been filled or cancelled."""
    for order in list(liquidation.working.values()):
        if not order.alive:
            _forget(state, liquidation, order)


def _forget(state: State, liquidation: Liquidation, order: Order) -> None:
    liquidations, instrument = state.liquidations, order.instrument
    del liquidation.working[order.order_id]
    del liquidations.orders[order.order_id]
    count = liquidations.watched[instrument.instrument_id] - 1
    if count:
        liquidations.watched[instrument.instrument_id] = count
    else:
        del liquidations.watched[instrument.instrument_id]
        triggers.refresh_watched(state, instrument)


def _cancel_own_orders(state: State, account: Account, events: list[Event]) -> int:
    """Cancel the orders that the owner of an account in liquidation has placed, opening orders first. Return how many
    are left for the next step.

    Orders in an auction that accepts no cancels stay. Positions in that instrument cannot be closed now either.
    """
    own = [order for order in account.live.values() if order.source != SOURCE and risk.takes_cancels(order.instrument)]
    own.sort(key=_closes)
    if state.rules.bounds_work:
        trading.cancel_each(state, own[:CANCELS_PER_STEP], REASON, events)
    else:
        for order in own[:CANCELS_PER_STEP]:
            _cancel(state, order, events)
    return max(0, len(own) - CANCELS_PER_STEP)


def _closes(order: Order) -> bool:
    return order.offset != OPEN


def _cancel(state: State, order: Order, events: list[Event]) -> None:
    state.matcher.cancel(order, REASON, state.time_ns, events)
    trading.indicate(order.account, order.instrument, events)


def _close(state: State, liquidation: Liquidation, events: list[Event]) -> list[int]:
    """Adjust a forced liquidation's closing orders, placing and cancelling as needed, to match the lots that it must
    close now. Return the ids of the new orders.
    """
    account, liquidations = liquidation.account, state.liquidations
    account_id = account.account_id
    paused = {one.instrument: None for one in account.positions.values() if is_paused(state, one.instrument)}
    everything, retries = liquidation.everything, liquidation.retries
    closings, halted = liquidation_plan.closings(
        state.risk,
        account,
        everything,
        retries,
        paused,
        spares_hedges=state.rules.spares_hedges,
        passes_locks=state.rules.passes_locks,
    )
    for instrument in halted:
        liquidations.waiting.setdefault(instrument.instrument_id, {})[account_id] = None
    ordered: dict[tuple[str, int, int], list[Order]] = {}
    for order in liquidation.working.values():
        if is_trading(state, order.instrument):
            ordered.setdefault((order.instrument.instrument_id, order.direction, order.offset), []).append(order)
    wanted: list[tuple[Closing, int]] = []  # each with the additional lots to order
    for closing in closings:
        standing = ordered.pop((closing.instrument.instrument_id, closing.direction, closing.offset), [])
        lots = sum(order.left for order in standing)
        if lots <= closing.lots and all(
            order.price_ticks * order.direction >= closing.price_ticks * order.direction for order in standing
        ):
            wanted.append((closing, closing.lots - lots))
        elif state.rules.passes_locks and all(_is_at_limit(order) for order in standing):
            _withdraw_lots(state, liquidation, standing, lots - closing.lots, events)
        else:
            _withdraw(state, liquidation, standing, events)
            wanted.append((closing, closing.lots))
    for standing in ordered.values():
        _withdraw(state, liquidation, standing, events)
    entered, more = _place(state, liquidation, wanted, events)
    _forget_ended(state, liquidation)  # filled immediately, or cancelled by self-trade prevention
    if more:
        liquidations.agenda.set(account_id, state.time_ns)
    elif _resting_at_limits(state, liquidation, closings) and (closings or halted):
        liquidations.agenda.drop(account_id)
    else:
        retry_ns = state.time_ns + unmatched.retry_wait_ns(state, account)
        if not liquidation.retry_ns or (state.rules.slows_unmatched and retry_ns < liquidation.retry_ns):
            liquidation.retry_ns = retry_ns
        liquidations.agenda.set(account_id, liquidation.retry_ns)
    return entered


def _place(
    state: State, liquidation: Liquidation, wanted: list[tuple[Closing, int]], events: list[Event]
) -> tuple[list[int], bool]:
    """Place a step's closing orders, up to the work limit. Return their ids, and whether the next step is due at once.

    That needs progress which cannot go on for ever: an order traded or reached a match limit, or all of them joined the
    queue at a price limit, where they stay.
    """
    paced = state.rules.paces_liquidations
    if paced:
        wanted = sorted(wanted, key=lambda one: not one[0].marketable)
    entered: list[int] = []
    more = matched = False
    queued = True
    for closing, lots in wanted:
        while lots:
            if len(entered) == ORDERS_PER_STEP or len(events) > EVENTS_PER_COMMAND:
                more = True
                break
            if paced and not _make_way(state, liquidation, closing, events):
                break
            part = min(lots, closing.instrument.terms.volume_max)
            order_id = _enter(state, liquidation, closing, part, events)
            if not order_id:
                break
            entered.append(order_id)
            order = liquidation.working[order_id]
            matched = matched or order.left < part
            queued = queued and order.alive and closing.at_limit
            if order.cancel_reason == TOO_MANY_MATCHES:
                more = matched = True  # continue at once without using a retry, so many small orders cannot stall it
                break
            lots -= part
    return entered, more and (matched or queued or not paced)


def _make_way(state: State, liquidation: Liquidation, closing: Closing, events: list[Event]) -> bool:
    """Keep a closing order from meeting the same liquidation's orders on the other side of the book. Withdraw those if
    the new order has a counterparty. Otherwise return False, and the new order must wait.
    """
    crossed = [
        order
        for order in liquidation.working.values()
        if order.alive
        and order.instrument is closing.instrument
        and order.direction != closing.direction
        and closing.direction * closing.price_ticks >= closing.direction * order.price_ticks
    ]
    if crossed and not closing.marketable:
        return False
    _withdraw(state, liquidation, crossed, events)
    return True


def _resting_at_limits(state: State, liquidation: Liquidation, closings: list[Closing]) -> bool:
    """Return True if all of a liquidation's closing orders already rest at the daily price limits, so that repricing
    them cannot help.

    The liquidation then waits for a fill, a change to the account, or an instrument to open.
    """
    standing = sum(order.left for order in liquidation.working.values() if is_trading(state, order.instrument))
    return all(closing.at_limit for closing in closings) and standing == sum(closing.lots for closing in closings)


def _withdraw(state: State, liquidation: Liquidation, orders: list[Order], events: list[Event]) -> None:
    for order in orders:
        _cancel(state, order, events)
        _forget(state, liquidation, order)


def _withdraw_lots(state: State, liquidation: Liquidation, orders: list[Order], lots: int, events: list[Event]) -> None:
    """Take some of the lots of these orders out of their queue, newest first. The others keep their places."""
    for order in reversed(orders):
        if lots < order.left:
            if lots:
                _reduce(state, order, lots, events)
            return
        lots -= order.left
        _withdraw(state, liquidation, [order], events)


def _reduce(state: State, order: Order, lots: int, events: list[Event]) -> None:
    assert order.level is not None
    order.level.reduce(lots)
    order.volume -= lots
    order.left -= lots
    order.update_ns = state.time_ns
    state.liquidations.orders[order.order_id].left -= lots
    instrument = order.instrument
    history_lots, today_lots = clearing.split(instrument.close_takes, order.left, order.frozen_his, order.frozen_today)
    clearing.freeze_lots(order, history_lots, today_lots)
    clearing.set_reservation(order, *clearing.reservation(order))
    ids = order.order_id, order.account.account_id, instrument.instrument_id
    events.append(OrderModified(*ids, order.price_ticks, order.volume, order.left, kept_priority=True))


def _enter(state: State, liquidation: Liquidation, closing: Closing, lots: int, events: list[Event]) -> int:
    """Place one closing order for a forced liquidation and count its immediate fills. Return the order id, or 0 if the
    order is rejected.
    """
    account, instrument = liquidation.account, closing.instrument
    liquidations = state.liquidations
    command = PlaceOrder(
        account.account_id,
        instrument.instrument_id,
        closing.direction,
        closing.offset,
        lots,
        LIMIT,
        closing.price_ticks,
        GFD,
        self_trade=CANCEL_MAKER,
    )
    position = len(events)
    try:
        order = trading.enter_order(state, command, SOURCE, events)
    except Refused:
        return 0  # an order that cannot be cancelled yet holds the lots; the next step retries
    liquidation.order_ids.append(order.order_id)
    liquidation.is_carried_over = False
    liquidations.orders[order.order_id] = Working(liquidation, lots)
    liquidations.watched[instrument.instrument_id] = liquidations.watched.get(instrument.instrument_id, 0) + 1
    liquidation.working[order.order_id] = order
    triggers.refresh_watched(state, instrument)
    for event in events[position:]:
        if type(event) is TradeExecuted:
            liquidations.follow(event)
    return order.order_id


def _end(state: State, liquidation: Liquidation, ended: int, events: list[Event]) -> None:
    """End a forced liquidation: cancel its remaining orders and record `ended` as its final state."""
    account, liquidations = liquidation.account, state.liquidations
    _withdraw(state, liquidation, list(liquidation.working.values()), events)
    liquidation.state = ended
    liquidation.ended_ns = state.time_ns
    liquidation.margin_after = account.margin
    liquidation.balance_after = account.balance()
    account.liquidating = False
    account.mark_quota_changed()
    del liquidations.running[account.account_id]
    liquidations.agenda.drop(account.account_id)
    for name in list(liquidations.waiting):  # an expired instrument never resumes, so clean up here
        liquidations.waiting[name].pop(account.account_id, None)
        if not liquidations.waiting[name]:
            del liquidations.waiting[name]
    unmatched.leave(state, account.account_id)
    liquidations.finished.append(liquidation)
    if ended == EXHAUSTED:
        state.monitor.deferred.set(account.account_id, state.time_ns + EXHAUSTED_PAUSE_NS)
    else:
        state.monitor.touched[account.account_id] = account
    events.append(
        LiquidationEnded(
            liquidation.liquidation_id,
            account.account_id,
            ended,
            saturate(liquidation.margin_after),
            saturate(liquidation.balance_after),
            saturate(liquidation.loss),
        )
    )


HANDLERS: Final[Handlers] = {ForceLiquidate: force_liquidate}
