"""Enforces the work budget, a limit on the CPU time that one user's commands may take per log entry. Commands over the
limit are rejected.
"""

from __future__ import annotations

from typing import Final

from node.exchange import rejects
from node.exchange.commands import (
    AttachBracket,
    CancelAll,
    CancelConditional,
    CancelFixOrder,
    CancelOrder,
    Command,
    Deposit,
    ModifyConditional,
    ModifyOrder,
    OpenAccount,
    PlaceConditional,
    PlaceFixOrder,
    PlaceOrder,
    RelistInstrument,
    ReplaceFixOrder,
    Withdraw,
)
from node.exchange.events import Event
from node.exchange.identity.users import User
from node.exchange.limits import work_budget
from node.exchange.limits.idempotency import is_key_used
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import State

# These commands are all rejected once the budget is spent, so that none overtakes another.
OF_ACCOUNTS: Final = (
    PlaceOrder, CancelOrder, ModifyOrder, CancelAll, PlaceConditional, CancelConditional, ModifyConditional, Deposit,
    Withdraw, AttachBracket,
)  # fmt: skip


def requester(state: State, command: Command) -> User | None:
    """Return the user to whom a command's CPU cost is charged, or None if it is not a command that traders send."""
    if isinstance(command, Deposit | Withdraw | OpenAccount) and command.by:
        return state.users.get(command.by)
    if isinstance(command, OpenAccount):
        return state.users.get(command.user_id)
    if isinstance(command, OF_ACCOUNTS):
        account = state.accounts.get(command.account_id)
        return None if account is None else account.user
    return None


def count(state: State, command: Command, events: list[Event]) -> None:
    """Charge a command's CPU cost to its sender's budget, if the command produced more than `FREE_EVENTS` events."""
    user = requester(state, command)
    if user is not None:
        state.work.made(user, events)


def check_work(state: State, command: Command) -> None:
    """Raise Refused if the command's sender, or all users together, have spent their CPU work budget for this log
    entry.

    The rejection is not stored under the idempotency key. Other users' work never blocks a cancel by order id.
    """
    user, done = requester(state, command), state.work
    if not state.rules.bounds_work or user is None or is_duplicate(state, command):
        return
    if done.total_exhausted() and not (
        isinstance(command, CancelOrder) and command.order_id and not done.user_exhausted(user)
    ):
        done.block_user(user)
        raise Refused(
            rejects.TOO_MUCH_AT_ONCE,
            Message(
                "exchange_work_limit",
                factor=work_budget.USERS_PER_ENTRY,
                cancels=work_budget.EVENTS_PER_ENTRY,
                trades=work_budget.EVENTS_PER_ENTRY // work_budget.EVENTS_PER_TRADE,
            ),
        )
    if done.user_exhausted(user):
        raise Refused(
            rejects.TOO_MUCH_AT_ONCE,
            Message(
                "user_work_limit",
                user_id=user.user_id,
                cancels=work_budget.EVENTS_PER_ENTRY,
                trades=work_budget.EVENTS_PER_ENTRY // work_budget.EVENTS_PER_TRADE,
            ),
        )


def is_duplicate(state: State, command: Command) -> bool:
    """Return True if a result is already stored under the command's idempotency key."""
    if isinstance(command, PlaceFixOrder | CancelFixOrder | ReplaceFixOrder):
        return False
    if isinstance(command, PlaceOrder | PlaceConditional):
        account = state.accounts.get(command.account_id)
        return account is not None and account.client_orders.get(command.client_order_id) is not None
    request_id = getattr(command, "request_id", "")
    if not request_id:
        return False
    by = getattr(command, "by", "")
    account = state.accounts.get(getattr(command, "account_id", ""))
    if account is not None:
        return is_key_used(state, account.requests, request_id, account.account_id, by, account.user.user_id)
    user = state.users.get(by if isinstance(command, RelistInstrument) else getattr(command, "user_id", ""))
    if user is None:
        return False
    return is_key_used(state, user.requests, request_id, user.user_id, by, user.user_id)
