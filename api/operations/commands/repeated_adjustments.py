"""Warns of a second cash adjustment for one mistake. It is allowed, because the first may have been too small."""

from __future__ import annotations

from typing import Final

from api.operations.responses.objects import money
from node.exchange.commands import AdjustCash
from node.exchange.funds.cash_flows import newest_adjustment, newest_first
from node.exchange.funds.duplicate_payments import Payment
from node.exchange.funds.returns import signed_amount
from node.exchange.machine import Machine
from node.exchange.messages import Message
from node.views.messages.render import english

_RECENT_NS: Final = 24 * 3_600 * 10**9


def about_earlier_adjustment(machine: Machine, command: Payment, log_index: int) -> str:
    """Return a warning if the adjustment at `log_index` corrects an entry that another has corrected, with any key."""
    if not isinstance(command, AdjustCash) or not command.corrects_index:
        return ""
    remark = Message("remark_adjustment_of", index=command.corrects_index, reason="")
    prefix = english(machine.rules.words.record(remark))
    adjustments = [
        flow
        for flow in newest_first(machine.accounts[command.account_id])
        if flow.index <= log_index and english(flow.moved.remark).startswith(prefix)
    ]
    if adjustments and adjustments[0].index == log_index:  # the adjustment itself, which a preview has not made
        del adjustments[0]
    if not adjustments:
        return ""
    return (
        f"{command.account_id} was already adjusted by {money(signed_amount(adjustments[0].moved))} yuan for log entry "
        f"{command.corrects_index}, at log index {adjustments[0].index}"
    )


def about_recent_adjustment(machine: Machine, command: Payment) -> str:
    """Return a warning for the preview of an adjustment, if the account has had one in the last 24 hours."""
    if not isinstance(command, AdjustCash):
        return ""
    earlier = newest_adjustment(machine.accounts[command.account_id])
    if earlier is None or machine.time_ns - earlier.time_ns > _RECENT_NS:
        return ""
    amount = money(signed_amount(earlier.moved))
    return f"{command.account_id} was recently adjusted by {amount} yuan, at log index {earlier.index}"
