"""Conditional order commands and triggering: stop-loss, take-profit and price touch.

A conditional order waits for a trade at or beyond its trigger price. It becomes an order within the command that made
the trade, so every replica triggers it at the same log index. It reserves nothing while pending. The resulting order
passes all the usual checks and may be rejected (FAILED).

Every trade can trigger it, not only a command's last one, and so can the day's last price when it is placed. Orders
triggered by one trade are entered oldest first. Their trades may trigger others (a cascade), which queue behind them. A
command enters at most `FIRED_PER_COMMAND`; the rest stay queued for an immediate AdvanceClock. A triggered order waits
while its instrument is not trading continuously. Nothing triggers while a played market is paused.

The data structures are in `conditionals`. The legs of a bracket are conditional orders too (`brackets`). A stop,
bracket or close-all is not rejected, but waits (`protection`).
"""

from __future__ import annotations

from itertools import islice
from typing import Final
from zlib import crc32

import msgspec

from node.exchange import rejects
from node.exchange.codes import AUCTION_MATCH, AUCTION_ORDER, CLOSE, CLOSEANY, CONTINUOUS, GFD, IOC, LIMIT, OPEN
from node.exchange.commands import (
    AS_IT_IS,
    CancelByAdministrator,
    CancelConditional,
    CancelConditionalOnce,
    ModifyConditional,
    ModifyConditionalOnce,
    PlaceClosingConditional,
    PlaceConditional,
    PlaceOrder,
)
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import (
    ConditionalModified,
    ConditionalPlaced,
    Event,
    OrderCancelled,
    SnapshotPlayed,
    TradeExecuted,
)
from node.exchange.execution import risk, trading
from node.exchange.funds.ledger import Account
from node.exchange.identity.logins import check_known
from node.exchange.limits import quotas
from node.exchange.limits.idempotency import IdempotentRequest
from node.exchange.markets.pauses import is_paused, is_trading
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.stops import bracket_prices, brackets, protection, records, reserved_lots, stop_lots
from node.exchange.stops import conditional_queues as queues
from node.exchange.stops.conditional_queues import refresh_watched as refresh_watched
from node.exchange.stops.conditionals import ABOVE, CLOSEALL, PENDING, placed
from node.exchange.stops.conditionals import Conditional as Conditional
from node.exchange.texts import check_length
from node.exchange.types import (
    CONDITIONALS_ALIVE_PER_ACCOUNT_MAX,
    PRICE_TICKS_MAX,
    Comparison,
    ConditionalChange,
    ConditionalState,
    ConditionType,
    InstrumentStatus,
    OrderSource,
)

FIRED_PER_COMMAND: Final = 64  # triggered orders entered per command
EVENTS_PER_COMMAND: Final = 500  # no further order is entered after this many events
ENDED_PER_COMMAND: Final = 500  # orders ended per command because they or their instrument expired
CONDITIONALS_WAITING_MAX: Final = 500_000  # exchange-wide, before level 4; then `quotas.CONDITIONALS`
STOP_LOSS: Final = int(ConditionType.STOP_LOSS)
TAKE_PROFIT: Final = int(ConditionType.TAKE_PROFIT)
TRIGGERED: Final = int(ConditionalState.TRIGGERED)
CANCELLED: Final = int(ConditionalState.CANCELLED)
EXPIRED: Final = int(ConditionalState.EXPIRED)
FAILED: Final = int(ConditionalState.FAILED)
ANY_LOTS: Final = (CLOSEANY, CLOSEALL)
ENDED_STATUSES: Final = (int(InstrumentStatus.DELISTED), int(InstrumentStatus.EXPIRED))
SOURCE: Final = int(OrderSource.CONDITIONAL)
COMPARISONS: Final = tuple(comparison.name for comparison in Comparison)


def place_conditional(state: State, command: PlaceConditional, raw: bytes, events: list[Event]) -> None:
    """Place a conditional order, which triggers at once if today's last price has already reached its trigger price. A
    retry with the same client order id places nothing.

    Before a day's first trade there is only the previous settlement price, which triggers nothing.
    """
    if isinstance(command, PlaceClosingConditional):
        check_known(state, command, state.rules.has_close_options)
    account = state.account(command.account_id)
    check_length("client_order_id", command.client_order_id, rejects.BAD_ORDER_PARAMETERS)
    with IdempotentRequest(
        state, account.client_orders, command.client_order_id, raw, events, account.account_id
    ) as request:
        if request.repeated:
            return
        instrument = check_conditional(state, command, account)
        check_room(state, account)
        conditional = add_conditional(state, command, account, instrument, crc32(raw), events)
        if isinstance(command, PlaceClosingConditional) and command.offset:
            conditional.cancel_resting_closes = command.cancel_resting_closes
            conditional.close_today_first = command.close_today_first
        stop_lots.record_volume(conditional)
        request.ref = str(conditional.conditional_id)
        records.add(conditional, ConditionalChange.PLACED, events)
    _wait(state, conditional, events)


def add_conditional(
    state: State,
    command: PlaceConditional,
    account: Account,
    instrument: Instrument,
    fingerprint: int,
    events: list[Event],
) -> Conditional:
    """Create a pending conditional order from a validated command. The caller must queue it to wait for its trigger
    price.
    """
    triggers = state.triggers
    triggers.count += 1
    conditional = Conditional(triggers.count, command, account, instrument, fingerprint, state.index, state.time_ns)
    triggers.conditionals[conditional.conditional_id] = conditional
    account.conditionals[conditional.conditional_id] = conditional
    account.user.waiting_conditionals += 1
    if conditional.valid_until_ns:
        triggers.expiries.set(conditional.conditional_id, conditional.valid_until_ns + 1)
    events.append(
        ConditionalPlaced(
            conditional.conditional_id, account.account_id, instrument.instrument_id, command.client_order_id
        )
    )
    return conditional


def _wait(state: State, conditional: Conditional, events: list[Event]) -> None:
    instrument = conditional.instrument
    queues.watch(state, conditional)
    if (instrument.day_volume or instrument.private_fills) and not is_paused(state, instrument):
        _reach(state, instrument, instrument.mark_ticks)
        _enter_fired(state, events, len(events))


def _can_split(state: State, command: PlaceConditional, account: Account, instrument_id: str) -> bool:
    """Return True for a stop on lots that the account holds, which will send as many orders as it needs."""
    position = account.positions.get(instrument_id)
    is_stop = command.offset != OPEN and (command.direction > 0) == (command.comparison == ABOVE)
    held = 0 if position is None else position.side(-command.direction).volume
    return state.rules.stops_persist and is_stop and command.volume <= held


def check_conditional(state: State, command: PlaceConditional, account: Account) -> Instrument:
    """Validate a new conditional order as far as is possible before it triggers. The remaining pre-trade checks run
    when it becomes a real order.
    """
    if command.offset == CLOSEANY and not state.rules.closes_any:
        raise Refused(rejects.BAD_ORDER_PARAMETERS, Message("offset_unknown", value=command.offset))
    order = _as_order(command)
    if command.offset == CLOSEALL and not state.rules.closes_all:
        order = msgspec.structs.replace(order, offset=CLOSEALL)  # rejected like any unknown offset
    risk.check_format(order, state.resolve(command.instrument_id))
    instrument = state.instrument(command.instrument_id)
    name = instrument.instrument_id
    if instrument.status in ENDED_STATUSES:
        raise Refused(
            rejects.INSTRUMENT_NOT_LISTED,
            Message("instrument_ended", instrument_id=name, status=InstrumentStatus(instrument.status).name),
        )
    bounds = (
        ("condition", command.condition, STOP_LOSS, int(ConditionType.PRICE_TOUCH)),
        ("comparison", command.comparison, ABOVE, int(Comparison.AT_OR_BELOW)),
        ("trigger_ticks", command.trigger_ticks, 1, PRICE_TICKS_MAX),
    )
    words = state.rules.words
    for field, value, least, most in bounds:
        if not least <= value <= most:
            raise Refused(rejects.BAD_CONDITION, words.outside(field, value, least, most, instrument.terms.tick_units))
    if command.condition in (STOP_LOSS, TAKE_PROFIT):
        rising = (command.direction > 0) == (command.condition == STOP_LOSS)
        if rising != (command.comparison == ABOVE):
            raise Refused(
                rejects.BAD_CONDITION,
                Message(
                    "buy_comparison_conflict" if command.direction > 0 else "sell_comparison_conflict",
                    comparison=COMPARISONS[command.comparison],
                    condition=ConditionType(command.condition).name,
                ),
            )
    if command.valid_until_ns < 0 or 0 < command.valid_until_ns <= state.time_ns:
        raise Refused(rejects.BAD_CONDITION, Message("valid_until_past", until_ns=command.valid_until_ns))
    if not _can_split(state, command, account, name):
        risk.check_volume(instrument, account, command.volume, command.price_type, SOURCE, command.offset == OPEN)
    if account.freeze or account.closed or account.user.status:
        risk.check_rights(account, command.offset != OPEN)
    if command.offset == OPEN and account.user.debt:
        risk.refuse_debtor(account, instrument)
    if command.offset == OPEN and account.rules is not None:
        account.rules.check_instrument(account, instrument)
    return instrument


def check_room(state: State, account: Account, count: int = 1) -> None:
    """Raise Refused if `count` more pending conditional orders would exceed a limit for this account."""
    pending = account.pending_conditionals()
    if pending + count > CONDITIONALS_ALIVE_PER_ACCOUNT_MAX:
        raise Refused(
            rejects.TOO_MANY_CONDITIONALS,
            Message("account_conditionals_full", count=pending, account_id=account.account_id),
        )
    taken = state.triggers.waiting_count + count - 1
    if not state.rules.fair_shares:
        if taken >= CONDITIONALS_WAITING_MAX:
            raise Refused(
                rejects.TOO_MANY_CONDITIONALS, Message("exchange_conditionals_full", most=CONDITIONALS_WAITING_MAX)
            )
        return
    user = account.user
    own, administrator = user.waiting_conditionals + count - 1, bool(user.roles & quotas.ADMIN)
    quotas.check(
        quotas.CONDITIONALS, taken, own, administrator, rejects.TOO_MANY_CONDITIONALS, Message("quota_conditionals")
    )
    if account.balance() <= 0 and not any(one.long.volume or one.short.volume for one in account.positions.values()):
        raise Refused(rejects.INSUFFICIENT_FUNDS, Message("conditional_without_funds", account_id=account.account_id))


def _as_order(source: PlaceConditional | Conditional) -> PlaceOrder:
    """Build the real order for a triggered conditional order. It is good for the day (GFD) if it has a limit price, and
    otherwise immediate-or-cancel (IOC).
    """
    if isinstance(source, Conditional):
        account_id, instrument_id = source.account.account_id, source.instrument.instrument_id
    else:
        account_id, instrument_id = source.account_id, source.instrument_id
    return PlaceOrder(
        account_id,
        instrument_id,
        source.direction,
        CLOSE if source.offset in ANY_LOTS else source.offset,
        _free_lots(source) if isinstance(source, Conditional) and source.offset == CLOSEALL else source.volume,
        source.price_type,
        source.price_ticks,
        GFD if source.price_type == LIMIT else IOC,
        client_order_id=source.client_order_id,
    )


def _free_lots(conditional: Conditional) -> int:
    """Return the volume for a conditional order that closes a whole position: the lots that one order can close now. It
    is at least 1, so that an empty position is rejected for insufficient lots.
    """
    position = conditional.account.positions.get(conditional.instrument.instrument_id)
    if position is None:
        return 1
    side, terms = position.short if conditional.direction > 0 else position.long, conditional.instrument.terms
    most = terms.volume_max if conditional.price_type == LIMIT else terms.market_volume_max or terms.volume_max
    return max(1, min(side.volume - side.frozen_his - side.frozen_today, most))


def cancel_conditional(state: State, command: CancelConditional, raw: bytes, events: list[Event]) -> None:
    """Cancel a conditional order. This works even after its trigger price was reached, until it has been turned into a
    real order.
    """
    conditional = find_pending(state, command)
    protection.check_withdrawable(conditional)
    cancel_with_detail(state, conditional, "", events)


def cancel_with_detail(state: State, conditional: Conditional, detail: str, events: list[Event]) -> None:
    """Cancel a pending conditional order and the order that it has in the book, and record `detail` as the reason."""
    order_id = conditional.queued_order_id
    queues.withdraw(state, conditional, CANCELLED, 0, detail, events)
    protection.withdraw_order(state, conditional, order_id, events)


def find_pending(state: State, command: CancelConditional | ModifyConditional | CancelByAdministrator) -> Conditional:
    """Look up the conditional order to which a command refers. Raises Refused unless it is still pending."""
    account = state.account(command.account_id)
    conditional = account.conditionals.get(command.conditional_id)
    if conditional is None:
        raise Refused(
            rejects.CONDITIONAL_NOT_FOUND,
            Message(
                "conditional_not_found",
                conditional_id=state.rules.words.numbered("C", command.conditional_id),
                account_id=account.account_id,
            ),
        )
    if conditional.state != PENDING:
        name = ConditionalState(conditional.state).name
        raise Refused(
            rejects.CONDITIONAL_ENDED,
            Message(
                "conditional_ended", conditional_id=state.rules.words.numbered("C", command.conditional_id), status=name
            ),
        )
    return conditional


def check_changeable(state: State) -> None:
    """Raise Refused if the cluster's rules level is below 4, which modifying conditional orders needs. The API also
    checks this before it logs the command, because older releases cannot decode it.
    """
    if not state.rules.changes_conditionals:
        raise Refused(rejects.RULES_NOT_RAISED, Message("conditional_change_needs_upgrade", level=state.rules.level))


def check_takes_request_id(command: CancelConditionalOnce | ModifyConditionalOnce, state: State) -> None:
    """Raise Refused if the cluster's rules level does not yet support request ids for cancelling or modifying
    conditional orders. The API also checks this before it logs the command, because older releases cannot decode it.
    """
    check_known(state, command, state.rules.idempotent_cancels)


def change_once(
    state: State, command: CancelConditionalOnce | ModifyConditionalOnce, raw: bytes, events: list[Event]
) -> None:
    """Cancel or modify a conditional order. A retry with the same request id returns the first result instead of
    repeating the change.
    """
    check_takes_request_id(command, state)
    account = state.account(command.account_id)
    malformed = rejects.BAD_ORDER_PARAMETERS
    with IdempotentRequest(
        state, account.requests, command.request_id, raw, events, account.account_id, malformed
    ) as request:
        if request.repeated:
            return
        if isinstance(command, CancelConditionalOnce):
            cancel_conditional(state, command, raw, events)
        else:
            modify_conditional(state, command, raw, events)


def modify_conditional(state: State, command: ModifyConditional, raw: bytes, events: list[Event]) -> None:
    """Modify a pending conditional order. If its trigger changes, it waits for the new trigger price even if the old
    one was already reached. Otherwise it keeps its queue position.
    """
    check_changeable(state)
    conditional = find_pending(state, command)
    account = conditional.account
    resized = command.volume not in (AS_IT_IS, conditional.ordered_volume or conditional.volume)
    wanted = PlaceConditional(
        account.account_id,
        conditional.instrument.instrument_id,
        conditional.direction,
        conditional.offset,
        command.volume if resized else conditional.volume,
        conditional.price_type,
        _chosen(command.price_ticks, conditional.price_ticks),
        conditional.condition,
        _chosen(command.comparison, conditional.comparison),
        _chosen(command.trigger_ticks, conditional.trigger_ticks),
        _chosen(command.valid_until_ns, conditional.valid_until_ns),
        conditional.client_order_id,
    )
    if conditional.bracket_id:  # a leg's volume may be 0, or more than one order allows
        check_conditional(state, msgspec.structs.replace(wanted, volume=1), account)
        bracket_prices.check_change(state, conditional, wanted.volume, wanted.trigger_ticks)
    elif conditional.closing and not resized:
        check_conditional(state, msgspec.structs.replace(wanted, volume=1), account)
    else:
        check_conditional(state, wanted, account)
    moved = (wanted.comparison, wanted.trigger_ticks) != (conditional.comparison, conditional.trigger_ticks)
    moved = moved or (conditional.closing and resized)
    queued_order_id = conditional.queued_order_id
    if moved:
        protection.check_withdrawable(conditional)
        queues.leave(state, conditional)
        conditional.reached = False
        stop_lots.rearm(state, conditional)
    if resized:
        conditional.volume = wanted.volume
        stop_lots.record_volume(conditional)
    conditional.price_ticks = wanted.price_ticks
    conditional.comparison = wanted.comparison
    conditional.trigger_ticks = wanted.trigger_ticks
    conditional.valid_until_ns = wanted.valid_until_ns
    if wanted.valid_until_ns:
        state.triggers.expiries.set(conditional.conditional_id, wanted.valid_until_ns + 1)
    else:
        state.triggers.expiries.drop(conditional.conditional_id)
    events.append(ConditionalModified(conditional.conditional_id, account.account_id, wanted.instrument_id))
    records.add(conditional, ConditionalChange.MODIFIED, events)
    if moved and not conditional.dormant:
        protection.withdraw_order(state, conditional, queued_order_id, events)
        _wait(state, conditional, events)


def _chosen(value: int, before: int) -> int:
    return before if value == AS_IT_IS else value


def cancel_of_account(state: State, account: Account, detail: str, events: list[Event]) -> None:
    """Cancel an account's pending conditional orders (at most CONDITIONALS_ALIVE_PER_ACCOUNT_MAX) for a liquidation.

    Those that close lots stay, because a liquidation may leave a part of the position.
    """
    keeps_stops = state.rules.stops_persist and not account.retired
    for conditional in list(account.conditionals.values()):
        if conditional.state == PENDING and not (keeps_stops and conditional.offset):
            queues.withdraw(state, conditional, CANCELLED, 0, detail, events)


def cancel_of_instrument(state: State, instrument: Instrument, events: list[Event]) -> None:
    """Cancel the pending conditional orders of a delisted or expired instrument. If there are too many for one command,
    the next command continues immediately.
    """
    triggers, name = state.triggers, instrument.instrument_id
    if triggers.fired or name in triggers.watches or name in triggers.halted or _set_aside(state, instrument):
        triggers.ending.append(instrument)
        _end_instruments(state, events)


def _set_aside(state: State, instrument: Instrument) -> list[Conditional]:
    """Return an instrument's triggered orders that wait for a fill, a counterparty or a retry, oldest first."""
    triggers, name = state.triggers, instrument.instrument_id
    halted = triggers.halted.get(name, {})
    found = [one for legs in triggers.legs.get(name, {}).values() for one in legs if one.closing and one.reached]
    found = [one for one in found if one.conditional_id not in triggers.fired and one.conditional_id not in halted]
    return sorted(found, key=placed)


def pending_of(state: State, instrument: Instrument) -> list[Conditional]:
    """Return an instrument's pending conditional orders, the triggered ones first. A bracket's legs are left out until
    its entry order has filled.
    """
    triggers = state.triggers
    pending = [conditional for conditional in triggers.fired.values() if conditional.instrument is instrument]
    pending += triggers.halted.get(instrument.instrument_id, {}).values()
    pending += _set_aside(state, instrument)
    watch = triggers.watches.get(instrument.instrument_id)
    if watch is not None:
        for side in (watch.above, watch.below):
            for key in side.keys:
                pending += side.levels[key].values()
    return pending


def _end_instruments(state: State, events: list[Event]) -> None:
    """Cancel up to ENDED_PER_COMMAND pending conditional orders whose instruments were delisted or have expired."""
    triggers = state.triggers
    left = ENDED_PER_COMMAND
    while triggers.ending:
        instrument = triggers.ending[0]
        waiting = pending_of(state, instrument)
        detail = state.rules.words.record(Message("no_longer_listed", instrument_id=instrument.instrument_id))
        for conditional in waiting[:left]:
            queues.withdraw(state, conditional, CANCELLED, rejects.INSTRUMENT_NOT_LISTED.code, detail, events)
        left -= len(waiting)
        if left < 0:
            return
        triggers.ending.popleft()


def fire(state: State, events: list[Event]) -> None:
    """Place the conditional orders that a command's trades triggered, and any that those orders' trades trigger in
    turn.

    Also update forced liquidations with the fills of their orders.
    """
    _enter_fired(state, events, 0)


def end_command(state: State, events: list[Event]) -> None:
    """Update brackets and protective orders with the orders that a command cancelled."""
    cancelled = {(event.instrument_id, event.account_id): None for event in events if type(event) is OrderCancelled}
    for instrument_id, account_id in cancelled:
        protection.follow_queued(state, instrument_id, account_id, events)
    brackets.end_command(state, events)


def _scan_trades(state: State, events: list[Event], start: int) -> int:
    """Process the trades in `events[start:]`: trigger conditional orders, resize stop losses and take profits, and
    update forced liquidations. Return the index at which the next scan should start.

    An AdvanceClock command may pass the same trades twice, but stop losses and take profits must be resized only once
    per trade.
    """
    triggers, follow = state.triggers, state.liquidations.follow
    # The accounts that this scan has updated, by instrument. All its trades are booked already, so once is enough.
    updated: dict[str, dict[str, None]] = {}
    played = ""  # the instrument of the snapshot whose trades follow
    for event in events[start:]:
        if type(event) is SnapshotPlayed:
            played = event.instrument_id
            instrument = state.instruments[played]
            protection.wake_starved(state, triggers.private_keys(played))
            if instrument.private_fills and played in triggers.watches and not is_paused(state, instrument):
                _reach(state, instrument, instrument.mark_ticks)
        elif type(event) is TradeExecuted:
            name = event.instrument_id
            seen = event.trade_id <= triggers.scanned.get(name, 0)
            if name in triggers.legs and not seen:
                triggers.scanned[name] = event.trade_id
                accounts = updated.setdefault(name, {})
                for account_id in (event.buy_account_id, event.sell_account_id):
                    if account_id not in accounts:
                        protection.follow_queued(state, name, account_id, events)
                brackets.follow_trade(state, event, events, accounts)
                accounts[event.buy_account_id] = accounts[event.sell_account_id] = None
            if name in triggers.watches and not seen and not is_paused(state, state.instruments[name]):
                instrument = state.instruments[name]
                by_users = instrument.contested and event.buy_account_id != event.sell_account_id
                in_auction = instrument.private_fills and name != played  # users can move an auction's price
                _reach(state, instrument, instrument.mark_ticks if by_users or in_auction else event.price_ticks)
            follow(event)
    return len(events)


def _reach(state: State, instrument: Instrument, price_ticks: int) -> None:
    """Queue the conditional orders that a trade at this price triggers."""
    triggers = state.triggers
    watch = triggers.watches[instrument.instrument_id]
    found = watch.above.reached(price_ticks) + watch.below.reached(price_ticks)
    if not found:
        return
    if watch.empty:
        del triggers.watches[instrument.instrument_id]
        refresh_watched(state, instrument)
    found.sort(key=placed)
    for conditional in found:
        conditional.reached = True
        triggers.fired[conditional.conditional_id] = conditional


def _enter_fired(state: State, events: list[Event], start: int) -> None:
    """Check the trades from `events[start]` on for triggers, and place the triggered conditional orders in sequence, up
    to the limit per command.
    """
    triggers = state.triggers
    moved = state.matcher.moved
    looked = _scan_trades(state, events, start)
    if state.change is not None:  # some accounts still have the old terms, so the triggered orders stay queued
        moved.clear()
        return
    until = len(events) + EVENTS_PER_COMMAND
    # front of the queue, reversed; finding a dict's first item is slow after many deletions
    head: list[Conditional] = []
    for _ in range(FIRED_PER_COMMAND):
        if not triggers.fired or len(events) > until:
            break
        if not head:
            head = list(islice(triggers.fired.values(), FIRED_PER_COMMAND))
            head.reverse()
        conditional = head.pop()
        if conditional.conditional_id not in triggers.fired:
            continue  # a bracket leg whose lots were closed meanwhile
        instrument = conditional.instrument
        expired = 0 < conditional.valid_until_ns < state.time_ns
        protective = protection.applies(state, conditional)
        can_enter = is_trading(state, instrument)
        if protective and not expired and can_enter:
            protection.run(state, conditional, events)
            looked = _scan_trades(state, events, looked)
            continue
        if conditional.bracket_id and not expired and can_enter:
            waits = brackets.run(state, conditional, events)
            looked = _scan_trades(state, events, looked)  # first, so that its own trades do not trigger it again
            if waits:
                queues.leave(state, conditional)
                queues.watch(state, conditional)
            continue
        del triggers.fired[conditional.conditional_id]
        if expired:
            queues.end(state, conditional, EXPIRED, conditional.order_id, 0, "", events)
        elif not can_enter:
            triggers.halted.setdefault(instrument.instrument_id, {})[conditional.conditional_id] = conditional
            refresh_watched(state, instrument)
            if protective and not conditional.detail and not AUCTION_ORDER <= instrument.phase <= AUCTION_MATCH:
                is_open = instrument.phase == CONTINUOUS
                reason = Message("stop_without_counterparty") if is_open else Message("stop_while_halted")
                protection.tell(state, conditional, 0, reason, events)
        else:
            _enter(state, conditional, events)
        looked = _scan_trades(state, events, looked)
    moved.clear()


def predicted_rejection(state: State, conditional: Conditional) -> str:
    """Return the rejection that a conditional order would get if it triggered now, or "" if there is none.

    Outside continuous trading, only the lots to close are checked. A bracket's stop loss or take profit adjusts its
    volume to the position, so it never lacks lots.
    """
    if conditional.bracket_id:
        return ""
    instrument, account = conditional.instrument, conditional.account
    order, any_lots = _as_order(conditional), conditional.offset in ANY_LOTS
    position = account.positions.get(instrument.instrument_id)
    try:
        if instrument.phase == CONTINUOUS:
            risk.pre_trade(state.risk, state.trading_day, order, account, instrument, position, SOURCE, any_lots)
            quotas.check_order(state, account.user, order)
        elif order.offset:
            side = None if position is None else position.short if order.direction > 0 else position.long
            risk.check_closing(instrument, side, order.offset, order.volume, any_lots)
    except Refused as refused:
        if not (conditional.cancel_resting_closes and _can_free(conditional, order.volume, refused)):
            return state.rules.words.record(refused.message)
    return ""


def _can_free(conditional: Conditional, lots: int, refused: Refused) -> bool:
    """Return True if a rejection is only about lots that the account's closing orders reserve."""
    account, instrument = conditional.account, conditional.instrument
    position = account.positions.get(instrument.instrument_id)
    if position is None or refused.reject.code != rejects.INSUFFICIENT_POSITION.code:
        return False
    side = position.side(-conditional.direction)
    return lots <= reserved_lots.available(
        instrument, side, conditional.offset, reserved_lots.resting_closes(account, side)
    )


def _enter(state: State, conditional: Conditional, events: list[Event]) -> None:
    """Turn a triggered conditional order into a real order. The ConditionalEnded event precedes the new order's
    events.
    """
    command, any_lots = _as_order(conditional), conditional.offset in ANY_LOTS
    position = len(events)
    try:
        order = trading.enter_order(state, command, SOURCE, events, any_lots)
    except Refused as refused:
        detail = state.rules.words.record(refused.message)
        queues.end(state, conditional, FAILED, conditional.order_id, refused.reject.code, detail, events)
        return
    protection.name_order(state, conditional, order, events[position:])
    ended: list[Event] = []
    queues.end(state, conditional, TRIGGERED, order.order_id, 0, "", ended)
    events[position:position] = ended


def due_ns(state: State) -> int:
    """Return the time at which a conditional order next needs to be expired or placed, or 0 if none does."""
    triggers = state.triggers
    if triggers.fired or triggers.ending:
        return state.time_ns
    for name in triggers.halted:
        if is_trading(state, state.instruments[name]):
            return state.time_ns
    return min([ns for ns in (triggers.expiries.next_ns(), protection.due_ns(state)) if ns], default=0)


def advance(state: State, events: list[Event]) -> None:
    """Expire the conditional orders whose time is up, and place the triggered ones that were still queued or were
    waiting for trading to resume.
    """
    triggers = state.triggers
    for conditional_id in triggers.expiries.take(state.time_ns, ENDED_PER_COMMAND):
        conditional = triggers.conditionals[conditional_id]
        order_id = conditional.queued_order_id
        queues.withdraw(state, conditional, EXPIRED, 0, "", events)
        protection.withdraw_order(state, conditional, order_id, events)
    _end_instruments(state, events)
    for name in list(triggers.halted):
        if is_trading(state, state.instruments[name]):
            triggers.fired.update(triggers.halted.pop(name))
            refresh_watched(state, state.instruments[name])
    protection.wake(state)
    if triggers.fired:
        _enter_fired(state, events, 0)


HANDLERS: Final[Handlers] = {
    PlaceConditional: place_conditional,
    PlaceClosingConditional: place_conditional,
    CancelConditional: cancel_conditional,
    ModifyConditional: modify_conditional,
    CancelConditionalOnce: change_once,
    ModifyConditionalOnce: change_once,
}
