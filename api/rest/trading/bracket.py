"""Routes that create a bracket: a stop loss and a take profit for the same position.

Both are conditional orders, so the routes in `conditional` list, modify and cancel them.
"""

from __future__ import annotations

from typing import Final

from api.access.identity import actions
from api.base.schemas import brackets as bracket_schemas
from api.operations.commands import brackets as bracket_commands
from api.rest.route import Call, Result, Route, write


async def submit(call: Call) -> Result:
    """Submit an opening order with a stop loss and a take profit. Requires version 7 of the exchange's rules."""
    command = bracket_commands.bracket_order(call.context.machine, call.principal, call.body)
    call.count_orders(1)
    return await call.submit(command)


async def attach(call: Call) -> Result:
    """Attach a stop loss and a take profit to a position or a live opening order.

    Requires version 7 of the exchange's rules.
    """
    return await call.submit(bracket_commands.attach(call.context.machine, call.principal, call.body))


ROUTES: Final[tuple[Route, ...]] = (
    write("POST", "/api/order/bracket", actions.PLACE_ORDER, submit, bracket_schemas.BracketOrder),
    write("POST", "/api/order/bracket/attach", actions.USE_CONDITIONALS, attach, bracket_schemas.AttachBracket),
)
