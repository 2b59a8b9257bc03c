"""Reports the users and accounts that a restore has frozen, so that the history and the change feed get a row for each.

A restore changes the snapshot and writes no log entry (`node.backup.revocations`). The first AdvanceClock commands of
the restored exchange therefore produce the events, and cancel the orders that an account's freeze or rules
forbid.
"""

from __future__ import annotations

from typing import Final

from node.exchange.admin import corrections
from node.exchange.events import AccountFrozen, Event, UserStatusChanged
from node.exchange.funds import limit_changes, restrictions
from node.exchange.funds.ledger import Account
from node.exchange.identity.users import User
from node.exchange.state import State
from node.exchange.types import UserStatus

EVENTS_PER_COMMAND: Final = 500  # the orders of the last account may exceed it


def add(state: State, user: User) -> None:
    if state.rules.records_registry:
        state.restored_freezes.append(user.user_id)


def add_account(state: State, account: Account) -> None:
    if state.rules.restores_account_freezes:
        state.restored_freezes.append(account.account_id)


def due_ns(state: State) -> int:
    return state.time_ns if state.restored_freezes else 0


def advance(state: State, events: list[Event]) -> None:
    """Report the next users and accounts. One that has been unfrozen or deleted meanwhile already has a later row."""
    limit = len(events) + EVENTS_PER_COMMAND
    done = 0
    for name in state.restored_freezes[:EVENTS_PER_COMMAND]:
        if len(events) >= limit:
            break
        done += 1
        user = state.users.get(name)
        account = state.accounts.get(name)
        if user is not None and user.status == UserStatus.FROZEN:
            events.append(UserStatusChanged(name, user.status, user.generation, user.status_reason))
        elif account is not None:
            _report(state, account, events)
    del state.restored_freezes[:done]


def _report(state: State, account: Account, events: list[Event]) -> None:
    if account.freeze:
        events.append(AccountFrozen(account.account_id, account.freeze, account.allow_close, account.freeze_reason))
        corrections.cancel_frozen(state, account, events)
    if restrictions.has_limits(account):
        limit_changes.follow(state, account, events)
