"""Corrections by an administrator: cancel orders, adjust cash, relist an instrument, or stop a forced liquidation
(RULES.md, corrections).

Each correction has a `plan_…` function, which validates the command and returns its response event without changing
anything. The handler applies that plan, and the API shows the same plan as a preview.
"""

from __future__ import annotations

from typing import Final

from node.exchange import rejects
from node.exchange.admin import contest_results, contest_suspensions
from node.exchange.admin.contests import Status, check_not_in_contest
from node.exchange.codec import request_bytes
from node.exchange.codes import BY_ADMINISTRATOR, LIQUIDATION, NO_LONGER_RESERVED, OPEN
from node.exchange.commands import (
    AdjustCash,
    CallOffLiquidation,
    CancelByAdministrator,
    Command,
    RelistInstrument,
)
from node.exchange.contracts import listing, products
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import (
    CancelledByAdministrator,
    CashAdjusted,
    Event,
    InstrumentRelisted,
    InstrumentStatusChanged,
    LiquidationCalledOff,
    RelistingNotified,
)
from node.exchange.execution import private_orders, trading
from node.exchange.funds import debts, duplicate_payments, liquidation, risk_monitor
from node.exchange.funds.ledger import Account
from node.exchange.identity.logins import check_known
from node.exchange.limits.idempotency import IdempotentRequest
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.stops import triggers
from node.exchange.texts import REASON_MAX, is_label
from node.exchange.trading_day import sessions
from node.exchange.types import (
    BALANCE_UNITS_MAX,
    TRANSFER_UNITS_MAX,
    ConditionalState,
    FreezeKind,
    FundsKind,
    InstrumentStatus,
    saturate,
)

PENDING: Final = int(ConditionalState.PENDING)
NO_TRADING: Final = (int(FreezeKind.TRADING), int(FreezeKind.FULL))
NOTIFIED_MAX: Final = 1_000  # accounts notified of a relisting


def check_level(command: Command, state: State) -> None:
    """Raise Refused if the cluster's rules level (the version of its trading rules) is below 7, which administrators'
    corrections need. The API also checks this before it logs the command, because older releases cannot decode it.
    """
    check_known(state, command, state.rules.has_corrections)


def check_reason(reason: str) -> None:
    if not is_label(reason, REASON_MAX):
        raise Refused(rejects.BAD_CORRECTION, Message("correction_reason_invalid", most=REASON_MAX))


def _open_account(state: State, account_id: str) -> Account:
    account = state.account(account_id)
    if account.closed:
        raise Refused(rejects.ACCOUNT_CLOSED, Message("account_closed", account_id=account_id))
    return account


def _once(
    state: State, command: CancelByAdministrator | AdjustCash | CallOffLiquidation, raw: bytes, events: list[Event]
) -> IdempotentRequest:
    check_level(command, state)
    account = state.account(command.account_id)
    return IdempotentRequest(
        state,
        account.requests,
        command.request_id,
        request_bytes(command, raw),
        events,
        account.account_id,
        rejects.BAD_CORRECTION,
        by=command.by,
        owner=account.user.user_id,
    )


# Cancelling orders


def plan_cancel(state: State, command: CancelByAdministrator) -> CancelledByAdministrator:
    check_reason(command.reason)
    account = _open_account(state, command.account_id)
    order_ids: list[int] = []
    conditional_ids: list[int] = []
    if command.order_id:
        trading.live_order(account, command.order_id, "", rejects.ORDER_NOT_CANCELLABLE, state.rules.words)
        order_ids.append(command.order_id)
    if command.conditional_id:
        triggers.find_pending(state, command)
        conditional_ids.append(command.conditional_id)
    if not order_ids and not conditional_ids:
        order_ids = [number for number, order in account.live.items() if order.source != LIQUIDATION]
        conditional_ids = [number for number, one in account.conditionals.items() if one.state == PENDING]
    return CancelledByAdministrator(account.account_id, order_ids, conditional_ids, command.reason)


def cancel(state: State, command: CancelByAdministrator, raw: bytes, events: list[Event]) -> None:
    with _once(state, command, raw, events) as request:
        if not request.repeated:
            cancel_planned(state, plan_cancel(state, command), events)


def cancel_frozen(state: State, account: Account, events: list[Event]) -> None:
    """Cancel the resting orders that a newly frozen account is no longer allowed to have."""
    if not state.rules.has_corrections or account.freeze not in NO_TRADING:
        return
    order_ids = [
        number
        for number, order in account.live.items()
        if order.source != LIQUIDATION and (order.offset == OPEN or not account.allow_close)
    ]
    if order_ids:
        plan = CancelledByAdministrator(account.account_id, order_ids, [], account.freeze_reason)
        cancel_planned(state, plan, events)


def cancel_planned(state: State, plan: CancelledByAdministrator, events: list[Event]) -> None:
    """Cancel the orders and conditional orders listed in `plan` on an administrator's behalf. This works in any trading
    phase, even in the part of an auction in which traders cannot cancel.
    """
    account = state.accounts[plan.account_id]
    events.append(plan)
    trading.cancel_each(state, [account.live[number] for number in plan.order_ids], BY_ADMINISTRATOR, events)
    detail = state.rules.words.record(Message("cancelled_by_administrator", reason=plan.reason))
    for number in plan.conditional_ids:
        triggers.cancel_with_detail(state, account.conditionals[number], detail, events)
    risk_monitor.touch(state, account)  # the released funds may pay a debt


# Adjusting cash


def plan_adjustment(state: State, command: AdjustCash) -> CashAdjusted:
    check_reason(command.reason)
    account, amount, words = _open_account(state, command.account_id), command.amount_units, state.rules.words
    duplicate_payments.check_condition(state, account, command)  # for a preview
    duplicate_payments.check(state, account, command)
    if not (state.rules.fair_contests and contest_results.correctable(state, account.account_id)):
        contest = None if account.entrant is None else account.entrant.contest
        if state.rules.fair_contests and contest is not None and contest.status == Status.FINISHED:
            raise Refused(rejects.CONTEST_ACCOUNT, Message("contest_result_final", name=contest.name))
        check_not_in_contest(account)
    if not 1 <= abs(amount) <= TRANSFER_UNITS_MAX:
        raise Refused(
            rejects.BAD_AMOUNT,
            Message("adjustment_range", amount=words.money(amount), most=words.money(TRANSFER_UNITS_MAX)),
        )
    if not 0 <= command.corrects_index <= state.index:
        raise Refused(rejects.BAD_CORRECTION, words.outside("corrects", command.corrects_index, 1, state.index))
    balance = account.balance() + amount
    if abs(balance) > BALANCE_UNITS_MAX:
        most = words.money(BALANCE_UNITS_MAX)
        raise Refused(rejects.BAD_AMOUNT, Message("adjusted_balance_range", balance=words.money(balance), most=most))
    debt = max(0, -balance, -account.booked() - amount)
    marked = private_orders.balance(account, state.rules) + amount
    available, owes = account.available_of(marked), min(marked, account.booked() + amount) < 0
    uncovered: list[int] = []
    products = {name: product.copy() for name, product in account.products.items()}
    for order in reversed(account.live.values()):
        if amount < 0 and order.offset == OPEN and (owes or available < 0):
            product = products[order.position.product.name]
            available += order.frozen_fee - product.reserve(order.direction, -order.frozen_margin)
            uncovered.append(order.order_id)
    return CashAdjusted(
        account.account_id,
        amount,
        balance,
        saturate(available),
        saturate(debt),
        risk_monitor.level_of(state.risk, account.margin, marked),
        uncovered,
        command.corrects_index,
        command.reason,
    )


def adjust_cash(state: State, command: AdjustCash, raw: bytes, events: list[Event]) -> None:
    """Credit or debit an account on an administrator's request, ignoring freezes and the limit on withdrawals."""
    once = _once(state, command, raw, events)
    duplicate_payments.check_condition(state, state.accounts[command.account_id], command)
    with once as request:
        if request.repeated:
            return
        plan = plan_adjustment(state, command)
        account, amount = state.accounts[plan.account_id], plan.amount_units
        duplicate_payments.remember(state, account, command, request)
        events.append(plan)
        if amount > 0:
            account.pay_in(amount)
            debts.release(state)
        else:
            debts.debit(state, account, -amount)
        state.external_units += amount
        remark = Message("remark_adjustment", reason=plan.reason)
        if plan.corrects_index:
            remark = Message("remark_adjustment_of", index=plan.corrects_index, reason=plan.reason)
        kind = FundsKind.DEPOSIT if amount > 0 else FundsKind.WITHDRAW
        debts.record_transfer(state, account, kind, abs(amount), remark, events)
        trading.cancel_each(state, [account.live[number] for number in plan.order_ids], NO_LONGER_RESERVED, events)
        debts.record_debt(state, account, debts.debt_at(state, account, plan.balance_units), events)
        risk_monitor.touch(state, account)


# Relisting


def plan_relisting(state: State, command: RelistInstrument) -> InstrumentRelisted:
    check_reason(command.reason)
    instrument = state.instrument(command.instrument_id)
    name, terms = instrument.instrument_id, instrument.terms
    if instrument.status != InstrumentStatus.DELISTED:
        status = InstrumentStatus(instrument.status).name
        raise Refused(rejects.CORRECTION_REFUSED, Message("not_delisted", instrument_id=name, status=status))
    if 0 < terms.expiry_day < state.trading_day:
        raise Refused(
            rejects.CORRECTION_REFUSED, Message("relisting_after_expiry", instrument_id=name, day=terms.expiry_day)
        )
    if instrument.venue.margin_rules.get(terms.product, terms.margin_rule) != terms.margin_rule:
        raise Refused(
            rejects.CORRECTION_REFUSED, Message("margin_rule_differs", rule=terms.margin_rule, product=terms.product)
        )
    is_halted = bool(contest_suspensions.halt_reason(state, instrument))
    suspended = command.suspended or products.changes_of(instrument).suspended or is_halted
    return InstrumentRelisted(
        name,
        int(InstrumentStatus.SUSPENDED if suspended else InstrumentStatus.ACTIVE),
        instrument.pre_settlement_ticks * terms.tick_units,
        instrument.lower_limit_ticks * terms.tick_units,
        instrument.upper_limit_ticks * terms.tick_units,
        command.reason,
    )


def relist(state: State, command: RelistInstrument, raw: bytes, events: list[Event]) -> None:
    """Undo a delisting. The instrument keeps its terms, previous settlement price and price limits."""
    check_level(command, state)
    requests = state.user(command.by).requests
    with IdempotentRequest(
        state, requests, command.request_id, request_bytes(command, raw), events, "", rejects.BAD_CORRECTION
    ) as request:
        if request.repeated:
            return
        plan = plan_relisting(state, command)
        instrument = state.instruments[plan.instrument_id]
        instrument.status = plan.status
        changes = products.changes_of(instrument)
        if command.suspended:
            instrument.status_reason = plan.reason
        elif changes.suspended:
            instrument.status_reason = changes.reason
        else:
            instrument.status_reason = contest_suspensions.halt_reason(state, instrument)
        instrument.venue.margin_rules[instrument.terms.product] = instrument.terms.margin_rule
        listing.claim_code(state, instrument)
        if instrument in state.triggers.ending:
            state.triggers.ending.remove(instrument)
        if not _delisted_today(state, instrument):
            _forget_day(instrument)
        events.append(plan)
        events.append(InstrumentStatusChanged(plan.instrument_id, plan.status, plan.reason))
        sessions.refresh(state, instrument, events)
        events += [RelistingNotified(one, plan.instrument_id, plan.reason) for one in _concerned(state, instrument)]


def _delisted_today(state: State, instrument: Instrument) -> bool:
    if instrument.delisted_day:
        return instrument.delisted_day == state.trading_day
    return bool(instrument.holders)  # below level 8; today's traders have position records until the settlement


def _forget_day(instrument: Instrument) -> None:
    """Reset a relisted instrument's daily statistics. They still show the day of its delisting, because settlement
    skips delisted instruments.
    """
    if instrument.day_volume:
        instrument.pre_close_ticks = instrument.last_ticks
    instrument.reset_day()


def _concerned(state: State, instrument: Instrument) -> list[str]:
    """Return the accounts to notify when an instrument is relisted: those that used it today, or whose conditional
    orders its delisting cancelled.
    """
    found = dict.fromkeys(instrument.holders)
    for conditional in state.triggers.conditionals.values():
        if conditional.instrument is instrument and conditional.code == rejects.INSTRUMENT_NOT_LISTED.code:
            found[conditional.account.account_id] = None
    return list(found)[:NOTIFIED_MAX]


# Calling off a liquidation


def plan_call_off(state: State, command: CallOffLiquidation) -> LiquidationCalledOff:
    check_reason(command.reason)
    account, words = state.account(command.account_id), state.rules.words
    running = state.liquidations.running.get(account.account_id)
    if running is None:
        raise Refused(rejects.CORRECTION_REFUSED, Message("no_liquidation_running", account_id=account.account_id))
    if account.rules is not None and account.rules.is_locked:
        message = Message("liquidation_needs_higher_limit", account_id=account.account_id)
        raise Refused(rejects.CORRECTION_REFUSED, message)
    balance = account.marked_balance()
    if risk_monitor.level_of(state.risk, account.margin, balance) == risk_monitor.LIQUIDATION:
        raise Refused(
            rejects.CORRECTION_REFUSED,
            Message(
                "liquidation_would_restart",
                account_id=account.account_id,
                margin=words.money(account.margin),
                balance=words.money(balance),
            ),
        )
    order_ids = [number for number, order in running.working.items() if order.alive]
    return LiquidationCalledOff(running.liquidation_id, account.account_id, order_ids, running.lots, command.reason)


def call_off(state: State, command: CallOffLiquidation, raw: bytes, events: list[Event]) -> None:
    """Stop a forced liquidation and cancel its orders. The trades that it has already made remain valid."""
    with _once(state, command, raw, events) as request:
        if not request.repeated:
            plan = plan_call_off(state, command)
            events.append(plan)
            liquidation.call_off(state, state.liquidations.running[plan.account_id], events)


HANDLERS: Final[Handlers] = {
    CancelByAdministrator: cancel,
    AdjustCash: adjust_cash,
    RelistInstrument: relist,
    CallOffLiquidation: call_off,
}
