"""The required permissions and the handler for each type of WebSocket request. A request either becomes an exchange
command or is answered from the current state.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from api.access.identity import actions
from api.access.identity.permissions import Allow, P, Permission
from api.access.identity.principal import Principal, order_number
from api.access.limits import request_cost
from api.access.limits.rate import Rates
from api.context.parts import ApiContext
from api.operations.commands import trading as trading_commands
from api.operations.queries import evicted_orders
from api.operations.queries import state as queries_state
from api.operations.queries.evicted_orders import OrderList
from api.operations.queries.evicted_trades import TradeList
from api.operations.queries.whole_lists import HistoryReader, WholeList
from api.operations.responses import objects as render
from api.socket_backend import requests as rq
from node.exchange.codes import BUY, LIMIT, OPEN
from node.exchange.commands import CancelAll, CancelOrder, Command, PlaceOrder
from node.exchange.funds.ledger import Account
from node.exchange.machine import Machine

ALLOWED: Final[dict[type, Allow]] = {
    rq.SubmitOrder: actions.PLACE_ORDER,
    rq.CancelOrder: actions.CANCEL_ORDER,
    rq.CancelByClientId: actions.CANCEL_ORDER,
    rq.RetireClientId: actions.CANCEL_ORDER,
    rq.ModifyOrder: actions.MODIFY_ORDER,
    rq.CancelAll: actions.CANCEL_ORDER,
    rq.QueryAccount: actions.VIEW_ACCOUNT,
    rq.QueryPosition: actions.VIEW_POSITIONS,
    rq.QueryOrder: actions.VIEW_ORDERS,
    rq.QueryOrders: actions.VIEW_ORDERS,
    rq.QueryTrades: actions.VIEW_TRADES,
}


# Commands


def _place(machine: Machine, principal: Principal, request: rq.SubmitOrder) -> Command:
    return trading_commands.place_order(machine, principal, trading_commands.account_id_of(principal, request), request)


def _cancel(machine: Machine, principal: Principal, request: rq.CancelOrder) -> Command:
    account_id = trading_commands.account_id_of(principal, request)
    return trading_commands.cancel_order(principal, account_id, request.order_id, request.request_id)


def _cancel_by_client_id(machine: Machine, principal: Principal, request: rq.CancelByClientId) -> Command:
    account = principal.own_account(trading_commands.account_id_of(principal, request))
    return CancelOrder(account.account_id, 0, client_order_id=str(request.order_id))


def _retire_client_id(machine: Machine, principal: Principal, request: rq.RetireClientId) -> Command:
    """Return an order without an instrument. The exchange rejects it, and keeps that result under its id."""
    account = principal.own_account(trading_commands.account_id_of(principal, request))
    return PlaceOrder(account.account_id, "", BUY, OPEN, 0, LIMIT, 0, client_order_id=str(request.order_id))


def _modify(machine: Machine, principal: Principal, request: rq.ModifyOrder) -> Command:
    return trading_commands.modify_order(
        principal, request.account_id, request.order_id, request.price, request.volume, request.request_id
    )


def _cancel_all(machine: Machine, principal: Principal, request: rq.CancelAll) -> Command:
    return trading_commands.cancel_all(
        machine, principal, request.account_id, request.instrument_id, request.request_id
    )


# These functions raise ApiError.
TO_COMMAND: Final[dict[type, Callable[[Machine, Principal, Any], Command]]] = {
    rq.SubmitOrder: _place,
    rq.CancelOrder: _cancel,
    rq.CancelByClientId: _cancel_by_client_id,
    rq.RetireClientId: _retire_client_id,
    rq.ModifyOrder: _modify,
    rq.CancelAll: _cancel_all,
}


def command_for(context: ApiContext, rates: Rates, principal: Principal, request: rq.Order) -> Command:
    """Check the permission for an order request, validate it, and return its command. Raises ApiError."""
    allow = ALLOWED[type(request)]
    if not allow.admits(principal.permissions):
        principal.require(allow)  # raises
    command = TO_COMMAND[type(request)](context.machine, principal, request)
    trading_commands.require_disk_space(context, command)
    if type(command) is CancelAll:
        account = principal.own_account(command.account_id)
        request_cost.charge_cancel_scan(rates, context.machine, account, command.instrument_id)
    return command


# Queries


def _of(context: ApiContext, principal: Principal, request: rq.Query, view_all: Permission) -> Account:
    return principal.account_of(context.machine, request.account_id, view_all, request.user_id)


def _account(context: ApiContext, principal: Principal, request: rq.QueryAccount) -> Any:
    return render.account_body(_of(context, principal, request, P.VIEW_ALL_ACCOUNTS))


def _position(context: ApiContext, principal: Principal, request: rq.QueryPosition) -> Any:
    account = _of(context, principal, request, P.VIEW_ALL_POSITIONS)
    only = queries_state.instrument(context.machine, request.instrument_id) if request.instrument_id else None
    return queries_state.positions([account], only)


def _order(context: ApiContext, principal: Principal, request: rq.QueryOrder) -> Any:
    account, machine = _of(context, principal, request, P.VIEW_ALL_ORDERS), context.machine
    number = order_number(request.order_id)
    if 0 < number <= machine.order_count and number not in machine.orders:
        return None
    return render.order_body(queries_state.order_of(account, request.order_id))


def _recent_page(context: ApiContext, principal: Principal, request: rq.QueryOrders | rq.QueryTrades) -> Any:
    whole_list = _list(HistoryReader(context), principal, request)
    if whole_list.needs_history():
        return None
    return whole_list.in_memory(whole_list.asked).of_account(whole_list.accounts[0])


def _list(reader: HistoryReader, principal: Principal, request: rq.QueryOrders | rq.QueryTrades) -> WholeList:
    if isinstance(request, rq.QueryTrades):
        return TradeList(reader, [_of(reader.context, principal, request, P.VIEW_ALL_TRADES)], request)
    account = _of(reader.context, principal, request, P.VIEW_ALL_ORDERS)
    return OrderList(reader, [account], request, alive=request.alive, instrument_id=request.instrument_id)


async def from_history(
    context: ApiContext, principal: Principal, request: rq.QueryOrder | rq.QueryOrders | rq.QueryTrades, wait_s: float
) -> Any:
    """Answer a query whose handler returned None. Raises ApiError."""
    reader = HistoryReader(context, principal.user_id, wait_s)
    if isinstance(request, rq.QueryOrder):
        return await evicted_orders.one(reader, _of(context, principal, request, P.VIEW_ALL_ORDERS), request.order_id)
    return await _list(reader, principal, request).page()


# These functions raise ApiError, and return None if the answer needs the history.
QUERY_HANDLERS: Final[dict[type, Callable[[ApiContext, Principal, Any], Any]]] = {
    rq.QueryAccount: _account,
    rq.QueryPosition: _position,
    rq.QueryOrder: _order,
    rq.QueryOrders: _recent_page,
    rq.QueryTrades: _recent_page,
}
