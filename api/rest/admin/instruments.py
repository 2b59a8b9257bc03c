"""Routes for listing, modifying, suspending and delisting instruments."""

from __future__ import annotations

from typing import Any, Final

from api.access.identity.permissions import P, any_of
from api.base.schemas import admin as schemas
from api.operations.commands import admin as admin_commands
from api.operations.commands import closed_day, liquidation_warnings, month_defaults, term_warnings
from api.operations.queries import state as queries_state
from api.operations.responses import objects as render
from api.rest.admin import confirmations
from api.rest.admin.serial import serial
from api.rest.market import InstrumentsQuery, list_instruments
from api.rest.route import Call, Result, Route, read, write
from node.exchange.commands import Command, DelistInstrument, ModifyInstrument, Terms
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.listing import can_replace, checked_terms, holders
from node.exchange.contracts.revisions import revise
from node.exchange.rejects import Refused
from node.views.messages.render import english

VIEW: Final = any_of(P.VIEW_INSTRUMENTS)
CREATE: Final = any_of(P.CREATE_INSTRUMENT)
MODIFY: Final = any_of(P.MODIFY_INSTRUMENT)
SUSPEND: Final = any_of(P.SUSPEND_RESUME_INSTRUMENT)


def _row(instrument: Instrument) -> dict[str, Any]:
    held = holders(instrument)
    return {
        **render.instrument_body(instrument),
        "status": render.INSTRUMENT_STATUSES[instrument.status],  # its own, which a halt of the market leaves alone
        "version": instrument.version,
        "status_reason": english(instrument.status_reason) or None,
        "holders": len(held),
    }


async def instruments(call: Call) -> Result:
    """List instruments, including expired and delisted ones unless `live=true`."""
    return await list_instruments(call, _row)


def _named(call: Call) -> Instrument:
    return queries_state.contract(call.context.machine, call.path["instrument_id"])


async def instrument(call: Call) -> Result:
    """Get an instrument's terms, their version number, and the number of accounts with positions or orders in it."""
    return Result(_row(queries_state.instrument(call.context.machine, call.path["instrument_id"])))


def warned(result: Result, *warnings: str) -> Result:
    """Add the warnings that are not empty to a result."""
    if warning := "; ".join(filter(None, warnings)):
        result.data["warning"] = warning
    return result


def about_halt(call: Call) -> str:
    """Return the warning for a request that would start trading if the whole market were not halted, or ""."""
    if not call.context.machine.switch.halted_index:
        return ""
    return "the whole market is halted, so nothing trades until `market resume --all` or POST /admin/market/resume"


@serial("contracts")
async def create(call: Call) -> Result:
    """Create an instrument. If no trading hours (`sessions`) are given, it trades immediately and around the clock."""
    machine, rate = call.context.machine, call.body.price_band_rate
    terms = admin_commands.create_instrument(call.context, call.principal, call.body)
    admin_commands.check_supported(machine, terms)
    commands: list[Command] = [terms]
    if rate:
        commands.append(admin_commands.set_price_band(machine, call.principal, terms.instrument_id, rate))
    if (schedule := month_defaults.schedule(call.context, terms)) is not None:
        commands.append(schedule)
    warning = admin_commands.check_margin(call.context, terms)
    async with call.services.listing:
        call.check_again()
        if (known := machine.instruments.get(terms.instrument_id)) is not None and not can_replace(machine, known):
            commands = [terms]  # the listing will be rejected; leave the existing instrument as it is
        results = await call.submit_all(commands)
    for result in results:
        if isinstance(result, Exception):
            raise result
    assert isinstance(results[0], Result)
    return warned(results[0], warning, *term_warnings.about_fees(admin_commands.given_terms(call.body), terms))


@serial("contracts")
async def modify(call: Call) -> Result:
    """Change the terms of one month. Later months do not inherit this; `PUT /admin/products/{product}` changes all.

    The request is rejected if the terms have changed since `expected_version`.
    """
    liquidations = await _about_liquidations(call)  # first, because a settlement may change the terms meanwhile
    call.check_again()
    named = _named(call)
    terms = admin_commands.modify_instrument(call.principal, named, call.body)
    admin_commands.check_supported(call.context.machine, terms)
    warning = admin_commands.check_margin(call.context, terms, named.pre_settlement_ticks)
    others = about_change(call, named, terms)
    terms = await confirmations.confirmed(call, terms)
    return warned(await call.submit(terms), liquidations, warning, *others)


async def _about_liquidations(call: Call) -> str:
    machine, named = call.context.machine, _named(call)
    terms = admin_commands.modify_instrument(call.principal, named, call.body)
    assert isinstance(terms, ModifyInstrument)
    try:
        revision = revise(named, checked_terms(machine, terms))
    except Refused:
        return ""
    return await liquidation_warnings.about_margins(machine, call.services.scanner, [revision])


def about_change(call: Call, instrument: Instrument, terms: Terms) -> list[str]:
    """Return the warnings about the requested change of one month. Raises Refused if it rewrites a closed day."""
    assert isinstance(terms, ModifyInstrument)
    try:
        in_force = checked_terms(call.context.machine, terms)
    except Refused:  # the command is still logged, so that the audit log records its rejection
        return []
    change = term_warnings.TermsChange(instrument.terms, terms, in_force)
    revisions = [revise(instrument, in_force)]
    return [
        *term_warnings.about_terms(admin_commands.given_terms(call.body), [change]),
        *term_warnings.about_last_prices(revisions),
        closed_day.check_limits(call.context.machine, revisions),
    ]


async def price_band(call: Call) -> Result:
    """Set the price band, which limits how far from the last price a new order may trade. 0 removes it."""
    named, machine = _named(call).instrument_id, call.context.machine
    return await call.submit(admin_commands.set_price_band(machine, call.principal, named, call.body.price_band_rate))


async def delist(call: Call) -> Result:
    """Delist an instrument. While positions or orders remain, the request is rejected with a list of their holders."""
    return await call.submit(DelistInstrument(_named(call).instrument_id, call.principal.user_id))


async def status(call: Call) -> Result:
    """Set an instrument's status to active, suspended, auction or closed."""
    named = _named(call)
    is_same = render.INSTRUMENT_STATUSES[named.status] == call.body.status
    command = admin_commands.set_instrument_status(call.principal, named.instrument_id, call.body)
    warning = f"{named.instrument_id} was already {call.body.status}" if is_same else ""
    return warned(await call.submit(command), warning, about_halt(call) if call.body.status == "active" else "")


ROUTES: Final[tuple[Route, ...]] = (
    read("/admin/instruments", VIEW, instruments, query=InstrumentsQuery),
    read("/admin/instrument/<instrument_id>", VIEW, instrument),
    write("POST", "/admin/instrument/create", CREATE, create, schemas.CreateInstrument),
    write("PUT", "/admin/instrument/<instrument_id>", MODIFY, modify, schemas.ModifyInstrument),
    write("PUT", "/admin/instrument/<instrument_id>/price-band", MODIFY, price_band, schemas.SetPriceBand),
    write("DELETE", "/admin/instrument/<instrument_id>", MODIFY, delist),
    write("POST", "/admin/instrument/<instrument_id>/status", SUSPEND, status, schemas.SetInstrumentStatus),
)
