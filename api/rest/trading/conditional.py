"""Routes for conditional orders, such as stop losses, which are submitted when the price reaches a trigger."""

from __future__ import annotations

from collections import Counter
from typing import Any, Final

from api.access.identity import actions
from api.access.identity.permissions import P
from api.access.limits import request_cost
from api.access.limits.chunking import render_in_chunks
from api.base.schemas import trading as trading_schemas
from api.operations.commands import trading as trading_commands
from api.operations.queries import conditionals
from api.rest.route import Call, Result, Route, read, write
from node.exchange.types import ConditionalState

USE: Final = actions.USE_CONDITIONALS
VIEW: Final = actions.VIEW_ORDERS


async def place(call: Call) -> Result:
    """Place a conditional order, which is submitted when the last price reaches its trigger."""
    return await call.submit(trading_commands.place_conditional(call.context.machine, call.principal, call.body))


async def cancel(call: Call) -> Result:
    """Cancel a pending conditional order."""
    number = call.path["conditional_order_id"]
    query: trading_schemas.IdempotentQuery = call.query
    return await call.submit(
        trading_commands.cancel_conditional(call.context.machine, call.principal, number, query.request_id)
    )


async def modify(call: Call) -> Result:
    """Modify a pending conditional order. Requires version 4 of the exchange's rules."""
    number = call.path["conditional_order_id"]
    return await call.submit(
        trading_commands.modify_conditional(call.context.machine, call.principal, number, call.body)
    )


async def listed(call: Call) -> Result:
    """List an account's pending and finished conditional orders, newest first."""
    query: trading_schemas.ConditionalQuery = call.query
    account = call.principal.account_of(call.context.machine, query.account_id, P.VIEW_ALL_ORDERS)
    return Result(await conditionals.page(call.context, account, query))


async def statistics(call: Call) -> Result:
    """Count your pending and recently finished conditional orders by status."""
    accounts = call.principal.user.accounts.values()
    request_cost.count_scanned(sum(len(account.conditionals) for account in accounts))
    states = Counter[int]()
    await render_in_chunks(
        [account for account in accounts if account.conditionals],
        lambda account: states.update(conditional.state for conditional in account.conditionals.values()),
    )
    data: dict[str, Any] = {"total": states.total()}
    return Result(data | {state.name.lower(): states[state] for state in ConditionalState})


ROUTES: Final[tuple[Route, ...]] = (
    write("POST", "/api/order/conditional", USE, place, trading_schemas.PlaceConditional),
    read("/api/order/conditional/list", VIEW, listed, query=trading_schemas.ConditionalQuery),
    read("/api/order/conditional/statistics", VIEW, statistics),
    write("PUT", "/api/order/conditional/<conditional_order_id>", USE, modify, trading_schemas.ModifyConditional),
    write(
        "DELETE",
        "/api/order/conditional/<conditional_order_id>",
        USE,
        cancel,
        query=trading_schemas.IdempotentQuery,
        relief=True,
    ),
)
