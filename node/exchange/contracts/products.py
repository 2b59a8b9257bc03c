"""Commands that change or suspend all months of a product, including those listed later (RULES.md, products)."""

from __future__ import annotations

from typing import Final, NamedTuple

from msgspec.structs import asdict, replace

from node.exchange import rejects
from node.exchange.admin import contest_suspensions
from node.exchange.commands import (
    ADDED,
    Command,
    ListInstrument,
    ListMedianInstrument,
    ModifyProduct,
    SetInstrumentStatus,
    SetProductStatus,
    Terms,
)
from node.exchange.contracts import listing
from node.exchange.contracts.instruments import Instrument, day_limits, find_fault
from node.exchange.contracts.product_changes import ALWAYS, NO_CHANGES, PRODUCT_TERMS, SESSIONS, ProductChanges
from node.exchange.contracts.schedule import in_force, values_of
from node.exchange.events import Event, ProductChanged, ProductTermsApplied
from node.exchange.execution import limit_priority
from node.exchange.identity.logins import check_known
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.texts import check_note
from node.exchange.trading_day import market_opening
from node.exchange.types import InstrumentStatus

SUSPENDED: Final = int(InstrumentStatus.SUSPENDED)


class MonthChange(NamedTuple):
    """The terms that a product's change gives one month."""

    month: Instrument
    ordinary: Terms  # without the month's schedule
    in_force: Terms


def check_level(command: Command, state: State) -> None:
    """Raise Refused below rules level 10. The API also checks this, because older releases cannot decode `command`."""
    check_known(state, command, state.rules.has_products)


def listed_months(state: State, product_id: str) -> list[Instrument]:
    """Return the months of EXCHANGE.product that have not ended. Raises Refused if there are none."""
    exchange, _, product = product_id.partition(".")
    months = [
        month
        for month in state.instruments.values()
        if month.terms.product == product and month.exchange == exchange and month.status not in listing.ENDED
    ]
    if not months:
        raise Refused(rejects.INSTRUMENT_NOT_FOUND, Message("product_not_listed", product=product_id))
    return months


def changes_of(month: Instrument) -> ProductChanges:
    """Return the changes that were made to a month's product."""
    return month.venue.product_changes.get(month.terms.product, NO_CHANGES)


def plan(state: State, command: ModifyProduct) -> list[MonthChange]:
    """Return the new terms of each listed month, without applying them. Raises Refused if any would be invalid."""
    check_level(command, state)
    months = listed_months(state, command.product_id)
    unknown = [name for name, _ in command.terms if name not in PRODUCT_TERMS]
    unknown += [name for name in command.reset if name not in (*PRODUCT_TERMS, SESSIONS)]
    if unknown:
        raise Refused(rejects.BAD_INSTRUMENT, Message("product_term_unknown", field=unknown[0]))
    if command.sessions not in ("", ALWAYS):
        calendar, exchange = state.calendars.get(command.sessions), months[0].exchange
        if calendar is None or calendar.exchange != exchange:
            message = Message("calendar_not_of_exchange", calendar_id=command.sessions, exchange=exchange)
            raise Refused(rejects.CALENDAR_NOT_FOUND, message)
    changes = ProductChanges(command.terms, command.sessions)
    return [_plan_month(state, month, changes) for month in months]


def _plan_month(state: State, month: Instrument, changes: ProductChanges) -> MonthChange:
    """Return a month's new terms. They keep their `by` and `origin`, so an automatic listing stays replaceable."""
    schedule, price_ticks = month.schedule, month.pre_settlement_ticks
    ordinary = changes.over(month.terms if schedule is None else replace(month.terms, **asdict(schedule.ordinary)))
    fault = find_fault(replace(ordinary, pre_settlement_ticks=price_ticks), state.rules.words)
    if fault is not None:
        raise Refused(
            rejects.BAD_INSTRUMENT, Message("product_month_invalid", instrument_id=month.instrument_id, why=fault)
        )
    if schedule is None:
        return MonthChange(month, ordinary, ordinary)
    scheduled = in_force(replace(schedule, ordinary=values_of(ordinary)), ordinary, price_ticks)
    return MonthChange(month, ordinary, scheduled)


def modify_product(state: State, command: ModifyProduct, raw: bytes, events: list[Event]) -> None:
    """Change the terms of all listed months or of none, and store the change for later months."""
    planned = plan(state, command)
    first = planned[0].month
    stored = changes_of(first)
    kept = {name: value for name, value in stored.terms if name not in command.reset}
    kept_sessions = "" if SESSIONS in command.reset else stored.sessions
    terms = sorted((kept | dict(command.terms)).items())
    _store(first, replace(stored, terms=terms, sessions=command.sessions or kept_sessions))
    events.append(ProductChanged(command.product_id, [change.month.instrument_id for change in planned]))
    in_steps_by = command.by if listing.works_in_steps(state, command.by, command.origin) else ""
    for change in planned:
        _apply(state, change, events, in_steps_by)
    for month in state.instruments.values():
        if month.status == listing.DELISTED and month.product_key == command.product_id:  # it may be relisted
            _inherit(state, month, ProductChanges(command.terms, command.sessions), events)


def _inherit(state: State, month: Instrument, changes: ProductChanges, events: list[Event]) -> None:
    """Apply a product's changes to a month, unless they would make its terms invalid."""
    try:
        change = _plan_month(state, month, changes)
    except Refused:  # such as a volume_min above the month's volume_max
        return
    _apply(state, change, events)


def _apply(state: State, change: MonthChange, events: list[Event], in_steps_by: str = "") -> None:
    """Give a month its new terms. If `in_steps_by` names the requesting user, the holders follow in steps."""
    month, old = change.month, change.month.terms
    listing.set_ordinary_values(month, values_of(change.ordinary))
    if change.in_force == old:
        return
    limits = month.lower_limit_ticks, month.upper_limit_ticks
    month.set_terms(change.in_force)
    month.lower_limit_ticks, month.upper_limit_ticks = new_limits = day_limits(month)
    limit_priority.follow_limits(month)
    events.append(ProductTermsApplied(month.instrument_id, month.version, month.terms.calendar))
    if listing.charges(old) != listing.charges(month.terms) or limits != new_limits:
        if in_steps_by:
            listing.follow_in_steps(state, month, in_steps_by, events)
            return
        listing.follow_terms(state, month, events)
    listing.follow_phase(state, month, events)


def set_product_status(state: State, command: SetProductStatus, raw: bytes, events: list[Event]) -> None:
    """Suspend or resume all listed months. While a product is suspended, new months are listed as suspended."""
    check_level(command, state)
    months = listed_months(state, command.product_id)
    allowed = [listing.ACTIVE, SUSPENDED]
    if command.status not in allowed:
        message = Message("instrument_status_invalid", status=command.status, allowed=allowed)
        raise Refused(rejects.BAD_INSTRUMENT, message)
    check_note("reason", command.reason, rejects.BAD_INSTRUMENT)
    suspended = command.status == SUSPENDED
    _store(months[0], replace(changes_of(months[0]), suspended=suspended, reason=command.reason if suspended else ""))
    events.append(ProductChanged(command.product_id, [month.instrument_id for month in months]))
    for month in months:
        of_month = SetInstrumentStatus(month.instrument_id, command.status, command.reason)
        listing.set_instrument_status(state, of_month, raw, events)


def _store(month: Instrument, changes: ProductChanges) -> None:
    if changes == NO_CHANGES:
        month.venue.product_changes.pop(month.terms.product, None)
    else:
        month.venue.product_changes[month.terms.product] = replace(changes, terms=list(changes.terms))  # not shared


def list_month(state: State, command: ListInstrument, raw: bytes, events: list[Event]) -> None:
    """List an instrument. A new month inherits its product's changes and suspension, a contest's halt, and a
    Close of the market.

    An administrator's request keeps its terms, because the API has already filled in those that it left out.
    """
    is_new = command.instrument_id not in state.instruments
    listing.list_instrument(state, command, raw, events)
    if not is_new:
        return
    month = state.instruments[command.instrument_id]
    changes = changes_of(month)
    if not changes.suspended:
        contest_suspensions.halt_new(state, month, events)
    if changes.suspended:
        listing.set_instrument_status(
            state, SetInstrumentStatus(month.instrument_id, SUSPENDED, changes.reason), raw, events
        )
    is_requested = command.by and command.origin not in ("", ADDED)  # a live feed's listing has no client address
    if changes != NO_CHANGES and not is_requested:
        _inherit(state, month, changes, events)
    market_opening.close_new(state, month, events)


HANDLERS: Final[Handlers] = {
    ListInstrument: list_month,
    ListMedianInstrument: list_month,
    SetProductStatus: set_product_status,
}
