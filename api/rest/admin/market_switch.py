"""Routes that halt, resume, open and close the whole market."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

import trio
from msgspec.structs import replace

from api.access.identity.permissions import P, any_of
from api.base.errors import OUTCOME_UNKNOWN, Unavailable
from api.base.schemas import market_switch as schemas
from api.operations.commands.trading import check_rules
from api.rest.admin.calendar import FORCE, VIEW
from api.rest.admin.exchange_checks import exchange_checks
from api.rest.admin.instruments import about_halt, warned
from api.rest.route import Call, Result, Route, read, write
from node.exchange.codes import CLOSED, CONTINUOUS
from node.exchange.commands import Command, HaltMarket, ResumeMarket, SetMarketOpen, SetSession
from node.exchange.machine import Machine
from node.exchange.trading_day import market_halt, market_opening

HALT: Final = any_of(P.SUSPEND_RESUME_INSTRUMENT, P.MANAGE_CUSTOMERS)
POLL_S: Final = 0.005
WAIT_S: Final = 60.0  # for the last step


def _halt_body(machine: Machine) -> dict[str, Any]:
    switch = machine.switch
    if not switch.halted_index:
        return {"halted": False, "reason": None, "halted_index": None, "halted_ns": None, "cancelling": False}
    return {
        "halted": True,
        "reason": switch.reason or None,
        "halted_index": switch.halted_index,
        "halted_ns": switch.halted_ns,
        "cancelling": switch.cancels_orders,
    }


async def halt_status(call: Call) -> Result:
    """Get whether the whole market is halted, since when, and why."""
    return Result(_halt_body(call.context.machine))


async def halt(call: Call) -> Result:
    """Halt all trading at one log index, until `POST /admin/market/resume`.

    Users can still cancel their orders. The halt lasts through failovers, restarts and settlements, and also covers
    contracts that are listed meanwhile. With `cancel_orders`, the response follows the last cancellation. It is safe to
    retry. Needs rules level 15.
    """
    body: schemas.HaltMarket = call.body
    return await _switch_halt(call, HaltMarket(body.reason, body.cancel_orders, call.principal.user_id))


async def resume(call: Call) -> Result:
    """End the halt of the whole market.

    Each contract follows its own status and trading hours again, so a suspended one stays suspended. With the
    `halted_index` of the halt, it is safe to retry, because it then ends no later halt. Needs rules level 15.
    """
    body: schemas.ResumeMarket = call.body
    machine = call.context.machine
    command = ResumeMarket(call.principal.user_id, halted_index=body.halted_index)
    if body.halted_index is not None and not machine.rules.resumes_named_halt:  # older nodes cannot decode the field
        await call.context.replica.read_barrier()
        with exchange_checks(machine):
            market_halt.check_halt(machine, command)
        command = ResumeMarket(call.principal.user_id)
    return await _switch_halt(call, command)


async def _switch_halt(call: Call, command: Command) -> Result:
    machine = call.context.machine
    check_rules(partial(market_halt.check_level, command), machine)
    result = await call.submit(command)
    await _wait_for_last_step(call, market_halt.has_work)
    return Result(_halt_body(machine), result.receipt)


async def open_market(call: Call) -> Result:
    """Start continuous trading in every contract, also outside its trading hours.

    Calendars return to their timetables at their next scheduled change. This ends neither a suspension nor a halt. It
    is safe to retry.
    """
    return warned(await _set_open(call, is_open=True), about_halt(call))


async def close_market(call: Call) -> Result:
    """End trading in every contract, such as before an early settlement.

    Calendars return to their timetables at their next scheduled change. Contracts without a calendar stay closed until
    `POST /admin/market/open`. It is safe to retry.
    """
    return await _set_open(call, is_open=False)


async def _set_open(call: Call, *, is_open: bool) -> Result:
    machine = call.context.machine
    commands = _opening_commands(machine, is_open, call.principal.user_id)
    receipt = None
    for result in await call.submit_all(commands) if commands else ():
        if isinstance(result, Exception):
            raise result
        receipt = result.receipt
    await _wait_for_last_step(call, market_opening.has_work)
    trading = sum(instrument.phase == CONTINUOUS for instrument in machine.instruments.values())
    return Result({"trading": trading}, receipt)


def _opening_commands(machine: Machine, is_open: bool, by: str) -> list[Command]:
    """Return the command that opens or closes the market. Below rules level 15, that takes one for each change."""
    if machine.rules.has_market_switch:
        return [SetMarketOpen(is_open, by)]
    exchanges = dict.fromkeys(calendar.exchange for calendar in machine.calendars.values())
    commands: list[Command] = [SetSession(exchange, CONTINUOUS if is_open else CLOSED, by) for exchange in exchanges]
    for instrument in machine.instruments.values():
        change = market_opening.status_change(instrument, is_open)
        if change is not None:
            commands.append(replace(change, by=by))
    return commands


async def _wait_for_last_step(call: Call, has_work: Callable[[Machine], bool]) -> None:
    """Wait until the exchange has finished a command's steps. Any leader continues them, so a failover does no harm."""
    with trio.move_on_after(WAIT_S):
        while has_work(call.context.machine):  # noqa: ASYNC110
            await trio.sleep(POLL_S)
        return
    problem = f"the request was accepted, but its work has not finished within {WAIT_S:.0f} s; send it again"
    raise Unavailable(OUTCOME_UNKNOWN, problem, outcome="unknown", retry="same_id")


ROUTES: Final[tuple[Route, ...]] = (
    read("/admin/market/halt", VIEW, halt_status),
    write("POST", "/admin/market/halt", HALT, halt, schemas.HaltMarket, relief=True),
    write("POST", "/admin/market/resume", HALT, resume, schemas.ResumeMarket),
    write("POST", "/admin/market/open", FORCE, open_market),
    write("POST", "/admin/market/close", FORCE, close_market),
)
