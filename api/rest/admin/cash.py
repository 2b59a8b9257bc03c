"""Submits cash movements, and warns of those that endanger a position or may be booked twice."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from api.commands import liquidation_warnings
from api.commands.repeated_cash import Movement, about_earlier_adjustment
from api.identity.permissions import P
from api.rest.admin.instruments import warned
from api.rest.route import Call, Result
from node.exchange.commands import Command


async def move_cash(
    call: Call, command: Command, submit: Callable[[Call, Command], Awaitable[Result]] = Call.submit
) -> Result:
    """Submit a deposit, withdrawal or adjustment. If `submit` only previews it, the preview gets the warning."""
    assert isinstance(command, Movement)
    machine, cashiers = call.context.machine, call.services.cashiers
    is_cashier = call.principal.may(P.DEPOSIT_WITHDRAW)
    if is_cashier:
        cashiers.add(machine, call.services.leadership.term, command.by)
    warnings = liquidation_warnings.about_cash(machine, command)
    result = await submit(call, command)
    if result.data.get("repeated"):
        warnings.clear()
    elif result.receipt is not None and (late := liquidation_warnings.after_cash(machine, command)) not in warnings:
        warnings.append(late)
    if is_cashier:
        log_index = machine.index + 1 if result.receipt is None else result.receipt.log_index
        repeat = cashiers.warning(machine, command, log_index) or about_earlier_adjustment(machine, command, log_index)
        warnings.append(repeat)
    return warned(result, *warnings)
