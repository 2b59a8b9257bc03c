"""Submits cash movements, and warns of those that endanger a position or correct a mistake twice."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from msgspec.structs import replace

from api.base.errors import Malformed
from api.operations.commands import cash_before_upgrade, liquidation_warnings
from api.operations.commands.repeated_adjustments import about_earlier_adjustment, about_recent_adjustment
from api.rest.admin.exchange_checks import exchange_checks
from api.rest.admin.instruments import warned
from api.rest.route import Call, Result
from node.exchange.commands import Command
from node.exchange.funds.duplicate_payments import Payment


async def move_cash(
    call: Call, command: Command, submit: Callable[[Call, Command], Awaitable[Result]] = Call.submit
) -> Result:
    """Submit a deposit, withdrawal or adjustment. If `submit` only previews it, the preview gets the warning."""
    assert isinstance(command, Payment)
    machine = call.context.machine
    command = replace(command, unless_equal_after=await _condition(call))
    with exchange_checks(machine):
        cash_before_upgrade.check(machine, command)
    command = cash_before_upgrade.for_level(machine, command)
    warnings = liquidation_warnings.about_cash(machine, command)
    result = await submit(call, command)
    if result.data.get("repeated"):
        warnings.clear()
    elif result.receipt is not None and (late := liquidation_warnings.after_cash(machine, command)) not in warnings:
        warnings.append(late)
    log_index = machine.index + 1 if result.receipt is None else result.receipt.log_index
    repetition = about_earlier_adjustment(machine, command, log_index)
    if not repetition and result.receipt is None and not result.data.get("repeated"):
        repetition = about_recent_adjustment(machine, command)
    return warned(result, *warnings, repetition)


async def _condition(call: Call) -> int | None:
    """Return the request's `unless_equal_after`. Raises Malformed for a future index, which would protect nothing."""
    after: int | None = call.body.unless_equal_after
    if after is not None and after > call.context.machine.index:
        await call.context.replica.read_barrier()  # a new leader may not have applied what the old one showed
    newest = call.context.machine.index
    if after is not None and after > newest:
        raise Malformed(f"unless_equal_after must be a log index between 0 and {newest}, got {after}")
    return after
