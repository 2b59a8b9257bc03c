"""Routes for administrators to correct mistakes: cancel orders, adjust cash, undo a delisting, stop a liquidation."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from api.access.identity.permissions import ADMINISTER_FUNDS, P, any_of
from api.access.identity.principal import numbered
from api.base.errors import Malformed, Refused
from api.base.schemas import corrections as schemas
from api.operations.commands.trading import check_rules
from api.operations.queries import state as queries_state
from api.operations.responses import corrections as views
from api.rest.admin import confirmations
from api.rest.admin.cash import move_cash
from api.rest.route import Call, Result, Route, write
from node.exchange import commands, rejects
from node.exchange.admin import corrections
from node.exchange.events import Event
from node.exchange.machine import Machine
from node.exchange.trading_day import settlement


async def _correct(call: Call, command: commands.Command, plan: Callable[[Machine, Any], Event]) -> Result:
    """Commit an administrator's correction through the Raft log. For a dry run, only return what it would do."""
    machine = call.context.machine
    check_rules(partial(corrections.check_level, command), machine)
    if not call.body.dry_run:
        return await call.submit(await confirmations.confirmed(call, command))
    try:
        if machine.settlements.running is not None:
            settlement.check_halted(machine, command)
        preview = views.result(plan(machine, command), dry_run=True)
    except rejects.Refused as refused:
        raise Refused(refused.reject, machine.rules.words.record(refused.message)) from None
    return Result(preview | {"consequences": await confirmations.describe_command(call, command)})


async def cancel(call: Call) -> Result:
    """Cancel any user's order or conditional order, or all orders of an account. This works in every trading phase."""
    body: schemas.CancelOrders = call.body
    machine, account_id = call.context.machine, body.account_id
    order_id = conditional_id = 0
    if body.order_id is not None:
        order_id = numbered("O", body.order_id)
        conditional_id = 0 if order_id else numbered("C", body.order_id)
        found = machine.orders.get(order_id) or machine.triggers.conditionals.get(conditional_id)
        if found is None and not (account_id and (order_id or conditional_id)):
            raise Refused(rejects.ORDER_NOT_FOUND, f"order_id {body.order_id!r}", zh=body.order_id)
        if found is not None and account_id is None:
            account_id = found.account.account_id
    if account_id is None:
        raise Malformed("Object missing required field `account_id` (or `order_id`, to cancel one order)")
    command = commands.CancelByAdministrator(
        account_id, body.reason, order_id, conditional_id, body.request_id, call.principal.user_id
    )
    return await _correct(call, command, corrections.plan_cancel)


async def cash(call: Call) -> Result:
    """Credit or debit an account, even a frozen one.

    A debit may make the balance negative, and cancels orders that the remaining funds no longer cover.
    """
    body: schemas.AdjustCash = call.body
    command = commands.AdjustCash(
        body.account_id, int(body.amount), body.reason, body.corrects or 0, body.request_id, call.principal.user_id
    )
    return await move_cash(call, command, partial(_correct, plan=corrections.plan_adjustment))


async def relist(call: Call) -> Result:
    """Undo the delisting of an instrument whose last trading day has not passed."""
    body: schemas.Relist = call.body
    name = queries_state.contract(call.context.machine, body.instrument_id, ended_codes=True).instrument_id
    command = commands.RelistInstrument(name, body.reason, body.suspended, body.request_id, call.principal.user_id)
    return await _correct(call, command, corrections.plan_relisting)


async def liquidation(call: Call) -> Result:
    """Stop an account's forced liquidation and cancel the liquidation orders. Trades already made are not reversed."""
    body: schemas.CallOffLiquidation = call.body
    command = commands.CallOffLiquidation(body.account_id, body.reason, body.request_id, call.principal.user_id)
    return await _correct(call, command, corrections.plan_call_off)


ROUTES: Final[tuple[Route, ...]] = (
    write("POST", "/admin/corrections/cancel", any_of(P.FREEZE_ACCOUNT), cancel, schemas.CancelOrders),
    write("POST", "/admin/corrections/cash", ADMINISTER_FUNDS, cash, schemas.AdjustCash),
    write("POST", "/admin/corrections/relist", any_of(P.CREATE_INSTRUMENT), relist, schemas.Relist),
    write("POST", "/admin/corrections/liquidation", any_of(P.FORCE_LIQUIDATE), liquidation, schemas.CallOffLiquidation),
)
