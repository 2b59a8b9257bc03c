"""Cancels the orders and conditional orders of a stopped user (RULES.md, customers). `debtor_orders` schedules those
that are too many for one command.
"""

from __future__ import annotations

from itertools import islice

from node.exchange.codes import BY_ADMINISTRATOR, LIQUIDATION
from node.exchange.events import Event
from node.exchange.execution import trading
from node.exchange.identity.users import User
from node.exchange.messages import Message
from node.exchange.state import State
from node.exchange.stops import triggers
from node.exchange.stops.conditionals import PENDING


def cancel(state: State, user: User, most: int, events: list[Event]) -> int:
    """Cancel up to `most` of them, in any trading phase, and return how many. A liquidation keeps its orders."""
    detail = state.rules.words.record(Message("cancelled_by_administrator", reason=user.status_reason or "stopped"))
    count = 0
    for account in user.accounts.values():
        for conditional in list(account.conditionals.values()):
            if conditional.state == PENDING and count < most:
                triggers.cancel_with_detail(state, conditional, detail, events)
                count += 1
        own_orders = (order for order in account.live.values() if order.source != LIQUIDATION)
        orders = list(islice(own_orders, most - count))
        if orders:
            trading.cancel_each(state, orders, BY_ADMINISTRATOR, events)
            state.monitor.touched[account.account_id] = account  # the released funds may pay a debt
        count += len(orders)
        if count == most:
            break
    return count
