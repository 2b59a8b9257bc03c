"""Warns that a correction leaves an account with the money that the insurance fund paid for its debt."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import takewhile

from api.context.parts import ApiContext
from api.operations.responses import objects as render
from node.exchange.funds.cash_flows import newest_first
from node.exchange.messages import Message


def about_fund_payments(context: ApiContext, account_ids: Iterable[str]) -> Iterator[str]:
    """Yield a warning for each corrected account whose debt the insurance fund has paid on the open day."""
    machine, candles = context.machine, context.hub.market.candles
    remark = machine.rules.words.record(Message("remark_paid_by_fund"))
    for account_id in account_ids:
        if account_id not in machine.accounts:
            continue
        today = takewhile(lambda flow: flow.time_ns >= candles.day_began_ns, newest_first(machine.accounts[account_id]))
        paid = sum(flow.moved.amount_units for flow in today if flow.moved.remark == remark)
        if paid:
            yield (
                f"{account_id} keeps the {render.money(paid)} yuan that the insurance fund paid for its debt. "
                "To return them, debit the account with a cash adjustment and raise the fund's balance"
            )
