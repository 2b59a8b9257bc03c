"""Routes that show, change and suspend all months of a product at once."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from api.base.errors import OUTCOME_UNKNOWN, ApiError, Refused, Unavailable
from api.base.schemas import products as schemas
from api.base.schemas.trading import BodyReader, ReadQuery
from api.operations.commands import admin as admin_commands
from api.operations.commands import closed_day, liquidation_warnings, product_warnings, term_warnings
from api.operations.commands import products as product_commands
from api.operations.queries import products as product_queries
from api.operations.queries import state as queries_state
from api.operations.queries import term_changes
from api.operations.responses import admin as admin_views
from api.operations.responses import objects as render
from api.rest.admin import confirmations, previews
from api.rest.admin.exchange_checks import exchange_checks
from api.rest.admin.instruments import MODIFY, SUSPEND, VIEW, about_halt, warned
from api.rest.admin.serial import serial
from api.rest.route import Access, Call, Result, Route, read, write
from consensus.errors import ConsensusError
from node.exchange.admin import consequences
from node.exchange.commands import ModifyProduct, RecordAccess, SetCalendar
from node.exchange.contracts import products
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.listing import ENDED
from node.exchange.contracts.product_changes import ALWAYS, NO_CHANGES
from node.exchange.contracts.revisions import Revision, revise
from node.exchange.machine import Machine
from node.terms.products import shipped


def _row(main: Instrument, months: Sequence[Instrument]) -> dict[str, Any]:
    changes = products.changes_of(main)
    known = shipped().products.get(main.product_key)
    terms = {name: admin_views.term_value(name, value) for name, value in changes.terms}
    return {
        "product_id": main.product_key,
        "name": main.terms.product if known is None else known.name,
        "status": "suspended" if changes.suspended else "active",
        "status_reason": changes.reason or None,
        "main_instrument_id": main.instrument_id,
        "instrument_ids": [month.instrument_id for month in months],
        "changes": terms | ({"sessions": changes.sessions} if changes.sessions else {}),
    }


def _product_row(machine: Machine, code: str) -> dict[str, Any]:
    contracts = queries_state.product(machine, code)
    main = product_queries.main_contract(contracts)
    assert main is not None
    return _row(main, [month for month in contracts if month.status not in ENDED])


def _months(call: Call) -> list[Instrument]:
    contracts = queries_state.product(call.context.machine, call.path["product"])
    return [month for month in contracts if month.status not in ENDED]


async def list_products(call: Call) -> Result:
    """List the products that have a listed month, with the changes that administrators have made to each."""
    machine = call.context.machine
    months = product_queries.listed_months(machine)
    mains = [machine.instruments[name] for name in product_queries.main_contracts(machine).values()]
    rows, total = await call.of_instruments(mains, lambda main: _row(main, months.get(main.product_key, ())))
    return Result({"products": rows, "total": total})


async def product(call: Call) -> Result:
    """Get a product's months, status and changed terms. `GET /admin/instruments?product=…` has each month's terms."""
    return Result(_product_row(call.context.machine, call.path["product"]))


class Plan(NamedTuple):
    """The effect of a request. The preview shows it and the change carries it out, so the two always agree."""

    calendar: SetCalendar | None  # to add first
    revisions: list[Revision]  # of all listed months
    warnings: list[str]


def _command(call: Call) -> ModifyProduct:
    return product_commands.modify_product(call.context.machine, call.principal, _months(call)[0], call.body)


def _plan(call: Call, command: ModifyProduct) -> Plan:
    """Work out what a command would do. Raises ApiError."""
    machine = call.context.machine
    calendar = product_commands.missing_calendar(call.context, command)
    with exchange_checks(machine):
        planned = products.plan(machine, command if calendar is None else replace(command, sessions=ALWAYS))
    if calendar is not None:
        hours = replace(NO_CHANGES, sessions=calendar.calendar_id)
        planned = [
            products.MonthChange(one.month, hours.over(one.ordinary), hours.over(one.in_force)) for one in planned
        ]
    months = [change.month for change in planned]
    revisions = [revise(change.month, change.in_force) for change in planned]
    configured = call.context.policy.configured_terms(command.product_id) if command.reset else None
    warnings = [
        _thin_margin(call, planned),
        *product_warnings.about_own_values(command, months),
        *_about_terms(command, planned),
        *term_warnings.about_last_prices(revisions),
        closed_day.check_limits(machine, revisions),
        *product_warnings.about_calendar(machine, calendar),
        *product_warnings.about_reset(command, months, configured),  # last, because it ends with a request to copy
    ]
    return Plan(calendar, revisions, warnings)


def _thin_margin(call: Call, planned: Sequence[products.MonthChange]) -> str:
    """Return the first month's warning about a thin margin. Raises Malformed if the exchange forbids those."""
    for change in planned:
        if text := admin_commands.check_margin(call.context, change.ordinary, change.month.pre_settlement_ticks):
            return f"{text} (in {change.month.instrument_id})"
    return ""


def _about_terms(command: ModifyProduct, planned: Sequence[products.MonthChange]) -> list[str]:
    changes = [term_warnings.TermsChange(one.month.terms, one.ordinary, one.in_force) for one in planned]
    warnings = term_warnings.about_terms(dict(command.terms), changes)
    if warnings == [term_warnings.NOTHING_CHANGED]:
        return [] if command.reset else ["the listed months already have these values"]
    return warnings


@serial("contracts")
async def modify(call: Call) -> Result:
    """Change a product's margins, fees, limits or trading hours.

    The change applies to all listed months or to none, and replaces a month's own value. Months that are listed later
    inherit it. It is safe to retry. Resting orders that the new terms forbid are cancelled. Needs rules level 10.
    """
    command = _command(call)
    try:
        plan = _plan(call, command)
    except Refused as error:
        _record_rejection(call, command, error)
        raise
    month_changes = term_changes.by_month(plan.revisions)
    liquidations = await liquidation_warnings.about_margins(call.context.machine, call.services.scanner, plan.revisions)
    if plan.calendar is not None:
        await confirmations.check_forecast(call, consequences.of_revisions(call.context.machine, plan.revisions))
    call.check_again()
    if plan.calendar is not None:
        await call.submit(plan.calendar)
    result = await call.submit(await confirmations.confirmed(call, command))
    if (reset := product_commands.remaining_reset(command)) is not None:
        result.receipt = (await _finish_reset(call, reset)).receipt
    result.data["month_changes"] = month_changes
    return warned(result, liquidations, *plan.warnings)


async def _finish_reset(call: Call, reset: ModifyProduct) -> Result:
    """Submit a request's second command. The first has been executed, so no error may say that nothing was."""
    try:
        return await call.submit(reset)
    except (ApiError, ConsensusError) as error:
        raise Unavailable(
            OUTCOME_UNKNOWN,
            f"the terms are set, but may not be reset yet ({error}); send the same request again",
            outcome="unknown",
            retry="same_id",
        ) from None


def _record_rejection(call: Call, command: ModifyProduct, error: Refused) -> None:
    """Add a change that was rejected before it reached the exchange to the audit log."""
    record = RecordAccess(
        "ModifyProduct",
        command.product_id,
        code=error.body.code,
        detail=error.body.message,
        by=command.by,
        origin=call.origin,
    )
    call.services.audit_trail.note(record)


async def preview(call: Call) -> Result:
    """Preview a change of a product's terms: old and new values, and the accounts whose risk level would change.

    `month_changes` has every value that would change in any month. `changes` has those of the main contract, or else of
    the first month that changes.
    """
    plan = _plan(call, _command(call))
    main = _product_row(call.context.machine, call.path["product"])["main_instrument_id"]
    changing = [revision for revision in plan.revisions if term_changes.of_instrument(revision)]
    shown = min(changing or plan.revisions, key=lambda revision: revision.old.instrument_id != main)
    return warned(await previews.of_terms(call, plan.revisions, shown), *plan.warnings)


async def status(call: Call) -> Result:
    """Suspend or resume all months of a product.

    Resting orders stay, and can be cancelled. Months that are listed during a suspension start suspended. It is safe to
    retry. Needs rules level 10.
    """
    months = _months(call)
    command = product_commands.set_product_status(call.context.machine, call.principal, months[0], call.body)
    is_same = all(month.status == command.status for month in months)
    warning = f"all months were already {render.INSTRUMENT_STATUSES[command.status]}" if is_same else ""
    return warned(await call.submit(command), warning, about_halt(call) if call.body.status == "active" else "")


ROUTES: Final[tuple[Route, ...]] = (
    read("/admin/products", VIEW, list_products),
    read("/admin/products/<product>", VIEW, product),
    write("PUT", "/admin/products/<product>", MODIFY, modify, schemas.ModifyProduct),
    Route(
        "POST",
        "/admin/products/<product>/preview",
        MODIFY,
        Access.READ,
        preview,
        ReadQuery,
        BodyReader(schemas.PreviewProduct),
    ),
    write("POST", "/admin/products/<product>/status", SUSPEND, status, schemas.SetProductStatus),
)
