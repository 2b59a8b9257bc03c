"""Sets an instrument's schedule, moves its terms along at each settlement, and tells the holders (RULES.md,
schedules).
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import astuple, replace

from node.exchange import rejects
from node.exchange.codes import AUCTION_NO_CANCEL, AUCTION_ORDER
from node.exchange.commands import SetSchedule
from node.exchange.contracts import listing
from node.exchange.contracts.instruments import Instrument, day_limits
from node.exchange.contracts.schedule import (
    NO_BOUNDS,
    STEPS_MAX,
    WIDENED_RATE_MAX,
    Bounds,
    Schedule,
    after_close,
    bounded,
    in_force,
    lot_value,
    scheduled_event,
    strictest,
    values_of,
)
from node.exchange.events import Event, LockedDayNotified, ScheduleSet, StepAnnounced
from node.exchange.execution import auction, limit_priority
from node.exchange.funds import risk_monitor
from node.exchange.funds.ledger import Account
from node.exchange.identity.logins import check_known
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.trading_day.calendar import is_day, trading_day_at
from node.exchange.types import (
    AMOUNT_PER_LOT_MAX,
    BALANCE_UNITS_MAX,
    RATE_SCALE,
    InstrumentStatus,
    MarginRule,
    MarginScope,
)


def set_schedule(state: State, command: SetSchedule, raw: bytes, events: list[Event]) -> None:
    check_known(state, command, state.rules.has_schedules)
    instrument = listing.listed(state, command.instrument_id)
    _check(state, command)
    known = instrument.schedule
    schedule = Schedule(command, values_of(instrument.terms)) if known is None else replace(known, plan=command)
    at_once = state.rules.schedules_at_once and not instrument.holders  # nobody needs notice
    if at_once:
        reached = _steps_before(schedule, state.trading_day or trading_day_at(state.calendars.values(), state.time_ns))
        if state.playback.recorded_time:  # the recording brings the limits of its own days
            reached = replace(reached, limit_rate=0)
        schedule = replace(schedule, reached=reached, announced=reached, notice=NO_BOUNDS)
    elif not instrument.holders:  # nobody's margin changes, so the scope need not wait for a settlement
        scope = _steps_before(schedule, state.trading_day).margin_scope
        reached, announced = (replace(one, margin_scope=scope) for one in (schedule.reached, schedule.announced))
        schedule = replace(schedule, reached=reached, announced=announced)
    instrument.set_schedule(schedule)
    events.append(ScheduleSet(instrument.instrument_id))
    if known is not None and known.plan.order_fees != command.order_fees:
        for account in instrument.holders.values():
            if account.positions[instrument.instrument_id].messages:  # their fees reduce the withdrawable amount
                account.mark_changed()
    if state.rules.reserves_margin_steps and instrument.limit_direction:
        for account in instrument.holders.values():
            account.mark_changed()  # its withdrawal quota counts the rate after a locked day
    if at_once and (terms := in_force(schedule, instrument.terms, instrument.pre_settlement_ticks)) != instrument.terms:
        instrument.set_terms(terms)
        instrument.lower_limit_ticks, instrument.upper_limit_ticks = day_limits(instrument)
        limit_priority.follow_limits(instrument)
        events.append(scheduled_event(terms))
        listing.follow_terms(state, instrument, events)
        if AUCTION_ORDER <= instrument.phase <= AUCTION_NO_CANCEL:
            auction.review(instrument, events)


def _check(state: State, command: SetSchedule) -> None:
    ranges = [("step_count", len(command.steps), STEPS_MAX), ("widening_count", len(command.widenings), STEPS_MAX)]
    ranges += [("widening_rate", rate, WIDENED_RATE_MAX) for rate in command.widenings[:STEPS_MAX]]
    ranges.append(("margin_over_limit_rate", command.margin_over_limit, RATE_SCALE))
    ranges.append(("margin_scope", command.margin_scope, int(MarginScope.NONE)))
    ranges.append(("order_fee_count", len(command.order_fees), STEPS_MAX))
    least = 0
    for above, *fees in command.order_fees[:STEPS_MAX]:
        if not least <= above <= BALANCE_UNITS_MAX:
            raise Refused(rejects.BAD_INSTRUMENT, state.rules.words.outside("above", above, least, BALANCE_UNITS_MAX))
        least = above + 1
        ranges += (("order_fee_amount", fee, AMOUNT_PER_LOT_MAX) for fee in fees)
    if command.both_sides_day and not is_day(command.both_sides_day):
        raise Refused(rejects.BAD_INSTRUMENT, Message("date_invalid", field="step_day", day=command.both_sides_day))
    for day, margin, limit, lots in command.steps[:STEPS_MAX]:
        if not is_day(day):
            raise Refused(rejects.BAD_INSTRUMENT, Message("date_invalid", field="step_day", day=day))
        ranges += ("margin_rate", margin, RATE_SCALE), ("limit_rate", limit, RATE_SCALE)
        ranges.append(("position_limit", lots, BALANCE_UNITS_MAX))
    for field, value, most in ranges:
        if not 0 <= value <= most:
            raise Refused(rejects.BAD_INSTRUMENT, state.rules.words.outside(field, value, 0, most))


def locked_direction(instrument: Instrument) -> int:
    """Return 1 if an instrument closed locked at its upper price limit, -1 if at its lower one, and otherwise 0."""
    terms = instrument.terms
    for direction, rate, limit in (
        (1, terms.limit_up_rate, instrument.upper_limit_ticks),
        (-1, terms.limit_down_rate, instrument.lower_limit_ticks),
    ):
        best = instrument.book.best(direction)
        waiting = rate and best is not None and best.price_ticks == limit
        if instrument.private_fills and instrument.played is not None:  # users must not change the entrants' margin
            waiting = rate and any(price == limit for price, _ in instrument.played.quotes(direction))
        untraded = not (instrument.day_volume or instrument.contested)
        if waiting and (instrument.closing_ticks == limit or untraded):
            return direction
    return 0


def advance(state: State, instrument: Instrument, direction: int, next_day: int, events: list[Event]) -> None:
    """Give an instrument the terms of `next_day`, if it has a schedule. `direction` is its `locked_direction`.

    Call this once its settlement price applies. Margins and reservations follow when each account is settled.
    """
    if instrument.schedule is None:
        return
    instrument.schedule = _following(state, instrument, direction, next_day)
    terms = in_force(instrument.schedule, instrument.terms, instrument.pre_settlement_ticks)
    if terms != instrument.terms:
        instrument.set_terms(terms)
        events.append(scheduled_event(terms))


def preview(state: State, instrument: Instrument, price_ticks: int, next_day: int) -> Instrument:
    """Return a new instrument with the terms and margin scope that a settlement at a price would give this one."""
    schedule = _following(state, instrument, locked_direction(instrument), next_day)
    settled = Instrument(in_force(schedule, instrument.terms, price_ticks), instrument.venue, instrument.rules)
    settled.set_schedule(schedule)
    return settled


def _following(state: State, instrument: Instrument, direction: int, next_day: int) -> Schedule:
    schedule = instrument.schedule
    assert schedule is not None
    reached, announced = _steps_before(schedule, next_day), _steps_before(schedule, next_day + 1)
    if instrument.holders:  # a step waits for a day if they have had no notice of it
        reached = _weaker(reached, schedule.announced)
        if state.rules.halts_delay_steps and _was_halted(instrument):  # they have had no chance to react
            reached = _weaker(reached, schedule.reached)
            direction = 0
    if state.playback.recorded_time:  # the recording brings the limits of its own days
        reached, announced, direction = replace(reached, limit_rate=0), replace(announced, limit_rate=0), 0
    locked_days, locked = after_close(schedule, instrument.terms, direction)
    return Schedule(
        schedule.plan, schedule.ordinary, reached, announced, _notice(instrument, schedule, reached, announced),
        locked, locked_days,
    )  # fmt: skip


def _was_halted(instrument: Instrument) -> bool:
    """Return True if an instrument ends the day halted, without having traded on it."""
    return instrument.shown_status != InstrumentStatus.ACTIVE and not instrument.day_volume


def _steps_before(schedule: Schedule, day: int) -> Bounds:
    plan = schedule.plan
    scope = int(MarginScope.NONE) if 0 < plan.both_sides_day < day else plan.margin_scope
    return strictest([Bounds(margin_scope=scope), *(Bounds(*step[1:]) for step in plan.steps if step[0] < day)])


def _weaker(one: Bounds, other: Bounds) -> Bounds:
    lots = one.position_limit and other.position_limit and max(one.position_limit, other.position_limit)
    scope = min(one.margin_scope, other.margin_scope)
    return Bounds(min(one.margin_rate, other.margin_rate), min(one.limit_rate, other.limit_rate), lots, scope)


def _notice(instrument: Instrument, schedule: Schedule, reached: Bounds, announced: Bounds) -> Bounds:
    """Return those of the announced bounds that will change a term."""
    lot = lot_value(instrument.terms, instrument.pre_settlement_ticks)
    now = bounded(schedule.ordinary, reached, lot)
    parts = Bounds(announced.margin_rate), Bounds(0, announced.limit_rate), Bounds(0, 0, announced.position_limit)
    notice = strictest(part for part in parts if bounded(now, part, lot) != now)
    narrows = announced.margin_scope > reached.margin_scope and instrument.terms.margin_rule != MarginRule.SUM
    return replace(notice, margin_scope=announced.margin_scope) if narrows else notice


def notify(state: State, account: Account, next_day: int, events: list[Event]) -> None:
    """Tell a settled account about the locked days and the next steps of the instruments that it holds."""
    for name, position in account.positions.items():
        schedule = position.instrument.schedule
        if schedule is None:
            continue
        locked, notice, account_id = schedule.locked, schedule.notice, account.account_id
        if schedule.locked_days:
            events.append(
                LockedDayNotified(account_id, name, schedule.locked_days, locked.margin_rate, locked.limit_rate)
            )
        if notice != NO_BOUNDS:
            events.append(StepAnnounced(account_id, name, next_day, *astuple(notice)))
        if locked.margin_rate or schedule.reached.margin_rate or schedule.reached.margin_scope:
            risk_monitor.touch(state, account)  # its margin may have risen without a change of price


HANDLERS: Final[Handlers] = {SetSchedule: set_schedule}
