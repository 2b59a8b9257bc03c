"""Builds the commands that change a whole product, and checks them before they are logged."""

from __future__ import annotations

from functools import partial
from typing import Any

from msgspec.structs import replace

from api.access.identity.principal import Principal
from api.base.errors import Malformed
from api.base.schemas import products as schemas
from api.context.parts import ApiContext
from api.operations.commands.admin import given_terms, term_names
from api.operations.commands.trading import check_rules
from node.exchange import commands
from node.exchange.contracts import products
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.product_changes import SESSIONS
from node.exchange.machine import Machine
from node.exchange.types import InstrumentStatus
from node.terms.decimals import TermError, money_units, rate_units
from node.terms.listings import ALWAYS, BY_PRODUCT, OTHER_PART, calendar_of, state_day
from node.terms.products import shipped


def modify_product(
    machine: Machine, principal: Principal, month: Instrument, body: schemas.ModifyProduct
) -> commands.ModifyProduct:
    """Build the command that changes the product of `month`. Raises Malformed, naming the invalid term."""
    given = given_terms(body)
    named_terms = [term for name in body.reset for term in term_names(name)]
    other_parts = [OTHER_PART[term] for term in named_terms if term in OTHER_PART]
    reset = list(dict.fromkeys(named_terms + other_parts))
    sessions = given.pop("sessions", "")
    try:
        if sessions == BY_PRODUCT:
            sessions = calendar_of(month.exchange, month.terms.product, sessions)
        terms = [(name, _stored(name, value)) for name, value in given.items()]
    except TermError as error:
        raise Malformed(str(error)) from None
    command = commands.ModifyProduct(month.product_key, terms, sessions, reset, principal.user_id)
    check_rules(partial(products.check_level, command), machine)
    return command


def remaining_reset(command: commands.ModifyProduct) -> commands.ModifyProduct | None:
    """Return the command that must follow one that both sets and resets a term, because the exchange stores every
    value that is set.
    """
    given = {name for name, _ in command.terms}
    if command.sessions:
        given.add(SESSIONS)
    reset = [name for name in command.reset if name in given]
    return commands.ModifyProduct(command.product_id, [], "", reset, command.by) if reset else None


def _stored(name: str, value: Any) -> int:
    """Convert a term to the exchange's units. Raises TermError."""
    if name.startswith("limit_") and not 0 <= value < 1:
        raise TermError(name, value, "must be at least 0 (no limit) and below 1 (0.1 is 10 %)")
    if name.endswith("_rate"):
        return rate_units(name, value)
    if name == "position_limit" and not 0 <= value <= 10**9:
        raise TermError(name, value, f"must be 0 (no limit) to {10**9}")
    return money_units(name, value) if name.endswith("_amount") else int(value)


def missing_calendar(context: ApiContext, command: commands.ModifyProduct) -> commands.SetCalendar | None:
    """Return the command that adds the product's new calendar, if only the product table has it so far."""
    calendars, exchange = context.machine.calendars, command.product_id.partition(".")[0]
    if command.sessions in ("", ALWAYS, *calendars) or command.sessions not in shipped().calendars_of(exchange):
        return None
    known = (calendar.holidays for calendar in calendars.values())
    holidays = max(known, key=len, default=None) or map(state_day, context.schedule.holidays)
    return replace(shipped().calendars[command.sessions], holidays=sorted(holidays), by=command.by)


def set_product_status(
    machine: Machine, principal: Principal, month: Instrument, body: schemas.SetProductStatus
) -> commands.SetProductStatus:
    status = int(InstrumentStatus[body.status.upper()])
    command = commands.SetProductStatus(month.product_key, status, body.reason, principal.user_id)
    check_rules(partial(products.check_level, command), machine)
    return command
