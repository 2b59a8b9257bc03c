"""Submits cash movements, and warns an administrator who repeats a colleague's (`api.commands.repeated_cash`)."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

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
    if not call.principal.may(P.DEPOSIT_WITHDRAW):
        return await submit(call, command)
    machine, cashiers = call.context.machine, call.services.cashiers
    cashiers.add(machine, call.services.leadership.term, command.by)
    result = await submit(call, command)
    log_index = machine.index + 1 if result.receipt is None else result.receipt.log_index
    warning = cashiers.warning(machine, command, log_index) or about_earlier_adjustment(machine, command, log_index)
    return warned(result, warning)
