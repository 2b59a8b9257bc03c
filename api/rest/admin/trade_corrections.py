"""Routes that correct a trade or the last settlement's prices. With `dry_run`, they only report the effect."""

from __future__ import annotations

from typing import Final

from api.access.identity.permissions import ADMINISTER_FUNDS, Allow, P
from api.access.identity.principal import numbered
from api.access.limits.chunking import chunks, pause_after
from api.base.errors import Malformed
from api.base.schemas import trade_corrections as schemas
from api.operations.commands import account_warnings, settlement_warnings
from api.operations.commands.trading import set_settlement_prices
from api.operations.queries import busts
from api.operations.queries import state as queries_state
from api.operations.responses import trade_corrections as render
from api.rest.admin import confirmations
from api.rest.admin.default_day import day_to_correct
from api.rest.admin.exchange_checks import check_not_busy, exchange_checks
from api.rest.admin.instruments import warned
from api.rest.route import Call, Result, Route, write
from node.exchange import rejects
from node.exchange.admin import corrections, settlement_correction, trade_bust
from node.exchange.commands import BustTrade, CorrectSettlement, SetSettlementPrices
from node.exchange.events import Event
from node.exchange.machine import Machine
from node.exchange.messages import Message


async def bust(call: Call) -> Result:
    """Cancel a trade of the current trading day, reversing the positions, fees and profit of both sides.

    If the position that the trade opened has since been closed, the request is rejected, and the error lists the cash
    adjustments that would have the same effect.
    """
    body: schemas.BustTrade = call.body
    machine = call.context.machine
    instrument = queries_state.contract(machine, body.instrument_id)
    number = numbered("T", body.trade_id)
    if not number:
        raise Malformed(f"trade_id {body.trade_id!r} is invalid; use an id such as T0000000001", zh="成交编号无效")
    request_id = "" if body.dry_run else body.request_id
    command = BustTrade(instrument.instrument_id, number, body.reason, request_id, call.principal.user_id)
    with exchange_checks(machine):
        corrections.check_level(command, machine)
        if machine.user(command.by).requests.get(request_id) is None:  # a retry gets its first result instead
            command = await busts.describe(call.context, instrument, command)
        if body.dry_run:
            check_not_busy(machine, command)
            planned = trade_bust.plan(machine, command)
            preview = render.bust([planned.event, *(one.event for one in planned.reversals)], dry_run=True)
            preview["consequences"] = await confirmations.describe_command(call, command)
            return _with_warnings(call, Result(preview))
    command = await confirmations.confirmed(call, command)
    call.check_again()
    return _with_warnings(call, await call.submit(command))


async def correct_settlement(call: Call) -> Result:
    """Correct prices of the last settlement. If users have traded an instrument since, bust those trades first.

    Balances, margins, statements and price limits are recalculated, and liquidations that a wrong price started are
    stopped. A dry run values the accounts one after another while trading continues.
    """
    body: schemas.CorrectSettlement = call.body
    machine = call.context.machine
    given = set_settlement_prices(machine, call.principal, body.trading_day, body.prices)
    assert isinstance(given, SetSettlementPrices)
    day = day_to_correct(call.context, body.trading_day, dry_run=body.dry_run)
    command = CorrectSettlement(day, given.prices, body.reason, body.request_id, call.principal.user_id)
    with exchange_checks(machine):
        corrections.check_level(command, machine)
        if body.dry_run:
            preview = Result(render.settlement(await _plan_correction(machine, command), dry_run=True))
            preview.data["consequences"] = await confirmations.describe_command(call, command)
            warnings = await settlement_warnings.about(call.context, command, preview.data)
            return _with_warnings(call, preview, *warnings)
    result = await call.submit(await confirmations.confirmed(call, command))
    warnings = await settlement_warnings.about(call.context, command, result.data)
    return _with_warnings(call, result, *warnings)


async def _plan_correction(machine: Machine, command: CorrectSettlement) -> list[Event]:
    """Return the events that a correction would have, and let other tasks run between chunks of its holders.

    Raises Refused if the correction is not allowed, or if a trade, a settlement or another correction comes between.
    """
    check_not_busy(machine, command)
    prices = settlement_correction.checked_prices(machine, command)
    instruments = [machine.instruments[name] for name in prices]
    old_ticks = [instrument.pre_settlement_ticks for instrument in instruments]
    events: list[Event] = [*settlement_correction.plan_instruments(machine, prices)]
    for chunk in chunks(settlement_correction.plan_accounts(machine, command, prices)):
        events += (event for _, own in chunk for event in own)
        await pause_after(chunk)
        is_same = settlement_correction.checked_prices(machine, command) == prices
        if machine.is_busy() or not is_same or old_ticks != [month.pre_settlement_ticks for month in instruments]:
            raise rejects.Refused(rejects.SETTLEMENT_IN_PROGRESS, Message("change_running"))
    return events


def _with_warnings(call: Call, result: Result, *warnings: str) -> Result:
    account_ids = [one["account_id"] for one in result.data.get("accounts", ())]
    return warned(result, *warnings, *account_warnings.about_fund_payments(call.context, account_ids))


ROUTES: Final[tuple[Route, ...]] = (
    write("POST", "/admin/corrections/bust", ADMINISTER_FUNDS, bust, schemas.BustTrade),
    write(
        "POST",
        "/admin/corrections/settlement",
        Allow([P.SET_SETTLEMENT_PRICE], no_keys=True),
        correct_settlement,
        schemas.CorrectSettlement,
    ),
)
