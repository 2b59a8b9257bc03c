"""Routes for submitting, cancelling, modifying and querying orders."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from api.access.identity import actions
from api.access.identity.permissions import P, any_of
from api.access.identity.principal import order_number
from api.access.limits import request_cost
from api.base.errors import ApiError, Malformed, Refused
from api.base.schemas import trading as trading_schemas
from api.operations.commands import trading as trading_commands
from api.operations.queries import conditionals, evicted_orders, history_lists
from api.operations.queries import state as queries_state
from api.operations.queries.history_pages import gaps
from api.operations.queries.whole_lists import HistoryReader
from api.operations.responses import objects as render
from api.rest import idempotency_header
from api.rest.key_outcomes import KeySearch
from api.rest.route import Call, Result, Route, read, write
from node.exchange import rejects
from node.exchange.commands import Command
from node.exchange.funds.ledger import Account

VIEW: Final = actions.VIEW_ORDERS
CANCEL: Final = actions.CANCEL_ORDER
ALIVE: Final = render.STATES[: render.ALIVE_MAX + 1]
FINISHED: Final = render.STATES[render.ALIVE_MAX + 1 :]


async def submit(call: Call) -> Result:
    """Submit an order. With `?dry_run=true`, only report the funds that it would reserve or why it would be
    rejected.
    """
    body: trading_schemas.SubmitOrder = call.body
    query: trading_schemas.SubmitQuery = call.query
    trading_commands.require_account(body)
    account_id = trading_commands.account_id_of(call.principal, body)
    command = trading_commands.place_order(call.context.machine, call.principal, account_id, body)
    if query.dry_run:
        await call.context.replica.read_now()
        return Result(trading_commands.dry_run(call.context.machine, command))
    call.count_orders(1)
    return await call.submit(command)


async def cancel(call: Call) -> Result:
    """Cancel an open order."""
    body: trading_schemas.CancelOrder = call.body
    trading_commands.require_account(body)
    call.count_cancels(1)
    account_id = trading_commands.account_id_of(call.principal, body)
    return await call.submit(trading_commands.cancel_order(call.principal, account_id, body.order_id, body.request_id))


async def modify(call: Call) -> Result:
    """Change the price or volume of an open order. Only reducing the volume keeps its queue priority."""
    body: trading_schemas.ModifyOrder = call.body
    order_id = call.path["order_id"]
    if body.order_id and order_number(body.order_id) != order_number(order_id):
        raise Malformed(
            f"order_id {body.order_id!r} differs from the one in the path, {order_id!r}",
            zh="请求体中的委托编号与路径中的不一致",
        )
    call.count_cancels(1)
    return await call.submit(
        trading_commands.modify_order(
            call.principal, body.account_id, order_id, body.price, body.volume, body.request_id
        )
    )


async def cancel_all(call: Call) -> Result:
    """Cancel all open orders of an account, or those in one contract or in all months of a product."""
    body: trading_schemas.CancelAll = call.body
    call.count_cancels(1)
    command = trading_commands.cancel_all(
        call.context.machine, call.principal, body.account_id, body.instrument_id, body.request_id
    )
    request_cost.charge_cancel_scan(
        call.services.rates, call.context.machine, call.principal.own_account(body.account_id), command.instrument_id
    )
    return await call.submit(command)


async def batch(call: Call) -> Result:
    """Submit several orders for one account. They run in order and independently, so one rejection does not stop the
    others.
    """
    body: trading_schemas.Batch = call.body
    call.principal.own_account(body.account_id)
    machine, principal = call.context.machine, call.principal
    call.count_orders(len(body.orders))
    return await _batch(
        call,
        SUBMIT_BATCH,
        [order.client_order_id for order in body.orders],
        [lambda o=order: trading_commands.place_order(machine, principal, body.account_id, o) for order in body.orders],
    )


async def batch_cancel(call: Call) -> Result:
    """Cancel several orders of one account. Each cancel succeeds or fails independently."""
    body: trading_schemas.BatchCancel = call.body
    call.principal.own_account(body.account_id)
    call.count_cancels(len(body.order_ids))
    make = partial(trading_commands.cancel_order, call.principal, body.account_id)
    if call.header_key:
        keys = idempotency_header.item_keys(call.header_key, body)
    else:
        keys = [trading_commands.item_request_id(body.request_id, index) for index in range(len(body.order_ids))]
    makers = [partial(make, number, key) for number, key in zip(body.order_ids, keys, strict=True)]
    return await _batch(call, CANCEL_BATCH, keys, makers)


async def _batch(call: Call, route: Route, keys: list[str], makers: list[Any]) -> Result:
    """Build the commands of a batch, submit the valid ones, and return one result per item."""
    rows: list[dict[str, Any]] = []
    commands: list[Command] = []
    places: list[int] = []
    for index, make in enumerate(makers):
        row: dict[str, Any] = {"index": index, "success": False, "data": None, "error": None, "receipt": None}
        rows.append(row)
        try:
            command = make()
        except ApiError as error:
            row["error"] = error.body
        else:
            commands.append(command)
            places.append(index)
    idempotency_header.check_batch(call.header_key, call.principal.own_account(call.body.account_id), commands)
    last = None
    for place, result in zip(places, await call.submit_all(commands) if commands else [], strict=True):
        row = rows[place]
        if isinstance(result, ApiError):
            row["error"] = result.body
        else:
            assert isinstance(result, Result)
            row["success"], row["data"], row["receipt"] = True, result.data, result.receipt
            last = result.receipt
    done = sum(row["success"] for row in rows)
    if done < len(rows):
        search = KeySearch(call.context, call.principal.user, route, call.body, keys)
        for row, key in zip(rows, keys, strict=True):
            if key and not row["success"]:
                row["error"] = search.correct(row["error"], [key])
    data = {"total": len(rows), "success_count": done, "failed_count": len(rows) - done, "results": rows}
    return Result(data, last)


async def order(call: Call) -> Result:
    """Get an order by its id. Older orders that are no longer in memory are read from the history database."""
    principal, machine, requested = call.principal, call.context.machine, call.path["order_id"]
    number = order_number(requested)
    if number in machine.orders or not 0 < number <= machine.order_count:
        return Result(render.order_body(principal.order_of(machine, requested, P.VIEW_ALL_ORDERS)))
    accounts = None if principal.may(P.VIEW_ALL_ORDERS) else list(principal.user.accounts)
    found = await history_lists.orders(call.context, accounts, trading_schemas.PastQuery(), order_id=number)
    if not found["orders"]:
        raise Refused(rejects.ORDER_NOT_FOUND, f"order_id {requested!r}", zh=requested)
    return Result(found["orders"][0])


async def by_client_id(call: Call) -> Result:
    """Get an order by its client order id. Use this to learn the outcome of a request whose response was lost.

    The id of a triggered conditional order finds its resulting order. Any other conditional order is described
    itself: `order_id` is its own id (`C…`), and `status` is Pending, Cancelled, Expired or Failed.
    """
    machine, requested = call.context.machine, call.path["client_order_id"]
    account = call.principal.account_of(machine, call.path["account_id"], P.VIEW_ALL_ORDERS)
    if conditional_id := conditionals.id_of(account, requested):
        return Result(await conditionals.as_order(call.context, account, conditional_id))
    try:
        return Result(render.order_body(queries_state.by_client_id(account, requested, machine)))
    except Refused as refused:
        if not refused.body.details.get("executed"):
            raise
        found = await history_lists.orders(
            call.context, [account.account_id], trading_schemas.PastQuery(), client_order_id=requested
        )
        if not found["orders"]:  # this node has no history for that time
            raise
        return Result(found["orders"][0])


async def of_user(call: Call) -> Result:
    """List the orders of all of a user's accounts, newest first."""
    user = call.principal.user_of(call.context.machine, call.path["user_id"], P.VIEW_ALL_ORDERS)
    return await _listed(call, list(user.accounts.values()))


async def of_account(call: Call) -> Result:
    """List an account's orders, newest first."""
    account = call.principal.account_of(call.context.machine, call.path["account_id"], P.VIEW_ALL_ORDERS)
    return await _listed(call, [account])


async def _listed(call: Call, accounts: list[Account]) -> Result:
    query: trading_schemas.OrderQuery = call.query
    if query.of_history:
        instrument_id = query.instrument_id
        if instrument_id:
            instrument_id = queries_state.instrument(call.context.machine, instrument_id).instrument_id
        states = () if query.alive is None else ALIVE if query.alive else FINISHED
        named = [account.account_id for account in accounts]
        past = await history_lists.orders(call.context, named, query, instrument_id=instrument_id, states=states)
        return Result(past, headers=gaps(call.context))
    reader = HistoryReader(call.context)
    orders = evicted_orders.OrderList(reader, accounts, query, alive=query.alive, instrument_id=query.instrument_id)
    page = await orders.page()
    return Result(page, headers=gaps(call.context)) if orders.needs_history() else Result(page)


SUBMIT_BATCH: Final = write("POST", "/api/order/batch", any_of(P.BATCH_ORDER), batch, trading_schemas.Batch)
CANCEL_BATCH: Final = write(
    "POST", "/api/order/batch-cancel", CANCEL, batch_cancel, trading_schemas.BatchCancel, relief=True
)
ROUTES: Final[tuple[Route, ...]] = (
    write(
        "POST",
        "/api/order/submit",
        actions.PLACE_ORDER,
        submit,
        trading_schemas.SubmitOrder,
        query=trading_schemas.SubmitQuery,
    ),
    write("POST", "/api/order/cancel", CANCEL, cancel, trading_schemas.CancelOrder, relief=True),
    write("PUT", "/api/order/modify/<order_id>", actions.MODIFY_ORDER, modify, trading_schemas.ModifyOrder),
    SUBMIT_BATCH,
    CANCEL_BATCH,
    write("POST", "/api/order/cancel-all", CANCEL, cancel_all, trading_schemas.CancelAll, relief=True),
    read("/api/order/<order_id>", VIEW, order),
    read("/api/order/by-client-id/<account_id>/<client_order_id>", VIEW, by_client_id),
    read("/api/order/user/<user_id>", VIEW, of_user, query=trading_schemas.OrderQuery),
    read("/api/order/account/<account_id>", VIEW, of_account, query=trading_schemas.OrderQuery),
)
