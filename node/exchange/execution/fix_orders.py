"""Handlers for the orders, cancels and replacements of FIX sessions (RULES.md, at-most-once).

A ClOrdID is unique only within its session and trading day, so it cannot serve as the account's idempotency key. The
session detects repeats instead (`api.services.fix_client_ids`), and these commands are always executed.
"""

from __future__ import annotations

from typing import Final
from zlib import crc32

from msgspec.structs import replace

from node.exchange import rejects
from node.exchange.codes import CLIENT
from node.exchange.commands import CancelFixOrder, CancelOrder, PlaceFixOrder, ReplaceFixOrder
from node.exchange.events import Event
from node.exchange.execution import trading
from node.exchange.identity.logins import check_known
from node.exchange.state import Handlers, State
from node.exchange.types import REQUEST_MEMORY_NS


def place(state: State, command: PlaceFixOrder, raw: bytes, events: list[Event]) -> None:
    """Place an order. Its client order id then finds it, unless the id's earlier order is live or may be retried."""
    check_known(state, command, state.rules.extends_fix)
    account = state.account(command.account_id)
    first = account.client_orders.get(command.client_order_id)
    order = trading.enter_order(state, command, CLIENT, events)
    if first is None or first.ref or first.order_id in account.live:
        return
    if first.code or first.time_ns < state.real_ns - REQUEST_MEMORY_NS:
        result = trading.first_result(state, order, crc32(raw), events)
        account.client_orders.amend(command.client_order_id, replace(result, time_ns=first.time_ns))


def cancel(state: State, command: CancelFixOrder, raw: bytes, events: list[Event]) -> None:
    check_known(state, command, state.rules.extends_fix)
    trading.cancel_order(state, CancelOrder(command.account_id, command.order_id), raw, events)


def replace_order(state: State, command: ReplaceFixOrder, raw: bytes, events: list[Event]) -> None:
    """Modify an order. If the new volume is already filled, cancel the rest."""
    check_known(state, command, state.rules.extends_fix)
    account = state.account(command.account_id)
    order = trading.live_order(account, command.order_id, "", rejects.ORDER_NOT_MODIFIABLE, state.rules.words)
    if 0 < command.volume <= order.volume - order.left:
        trading.cancel_order(state, CancelOrder(command.account_id, command.order_id), raw, events)
    else:
        trading.modify_order(state, replace(command, request_id=""), raw, events)


HANDLERS: Final[Handlers] = {PlaceFixOrder: place, CancelFixOrder: cancel, ReplaceFixOrder: replace_order}
