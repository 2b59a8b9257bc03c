"""Keeps a new account from escaping the freezes and limits of its owner's other accounts (RULES.md, account-states).

Limits count per account, so a second account would double them. Therefore only an administrator can open one for a
restricted user, and it inherits the restrictions.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from node.exchange import rejects
from node.exchange.events import AccountFrozen, Event
from node.exchange.funds import account_rules
from node.exchange.funds.ledger import Account
from node.exchange.identity.users import User
from node.exchange.limits.quotas import ADMIN
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import State
from node.exchange.types import FreezeKind, InstrumentStatus

GONE: Final = (int(InstrumentStatus.DELISTED), int(InstrumentStatus.EXPIRED))


def restricted_accounts(state: State, user: User) -> list[Account]:
    """Return the user's open accounts that are frozen, or have a limit below the exchange's. Contests do not count."""
    if not state.rules.inherits_restrictions:
        return []
    return [
        account
        for account in user.accounts.values()
        if not (account.closed or account.retired) and account.entrant is None and is_restricted(state, account)
    ]


def check_opener(user: User, by: str, restricted: list[Account]) -> None:
    """Raise Refused if a restricted user asks for the account."""
    if restricted and by == user.user_id and not user.roles & ADMIN:
        message = Message("restriction_blocks_accounts", account_id=restricted[0].account_id)
        raise Refused(rejects.TOO_MANY_ACCOUNTS, message)


def check_deposit(restricted: list[Account]) -> None:
    """Raise Refused if a new account would inherit a freeze that forbids its first deposit."""
    frozen = [account for account in restricted if account.freeze]
    inherited = 0
    for account in frozen:
        inherited |= account.freeze
    if inherited == FreezeKind.FULL:
        raise Refused(rejects.ACCOUNT_FROZEN, Message("freeze_blocks_init_cash", account_id=frozen[0].account_id))


def inherit(state: State, account: Account, restricted: list[Account], events: list[Event]) -> None:
    """Give a new account every freeze, the lowest limits and the strictest rules of the `restricted` accounts."""
    for other in restricted:
        for name, limit in _lowered_order_limits(state, other):
            setattr(account, name, min(limit, getattr(account, name) or limit))
        for instrument_id, lots in _lowered_position_limits(state, other):
            account.position_limits[instrument_id] = min(lots, account.position_limits.get(instrument_id, lots))
        if other.rules is not None:
            rules = account_rules.strictest(account_rules.values_of(account), account_rules.values_of(other))
            account_rules.assign(account, rules)
        if other.freeze:
            account.freeze |= other.freeze  # TRADING and WITHDRAW add up to FULL
            account.freeze_reason = other.freeze_reason
        if other.freeze & FreezeKind.TRADING and not other.allow_close:
            account.allow_close = False
    if account.freeze:
        account.mark_quota_changed()
        events.append(AccountFrozen(account.account_id, account.freeze, account.allow_close, account.freeze_reason))


def is_restricted(state: State, account: Account) -> bool:
    if account.freeze or account.rules is not None:
        return True
    return any(_lowered_order_limits(state, account)) or any(_lowered_position_limits(state, account))


def has_limits(account: Account) -> bool:
    """Return True if an account has order limits or rules of its own."""
    return bool(account.rules or account.orders_alive_max or account.order_turnover_max or account.order_volume_max)


def _lowered_order_limits(state: State, account: Account) -> Iterator[tuple[str, int]]:
    """Yield the attribute's name and the value of each order limit that is below the exchange's."""
    defaults = {
        "orders_alive_max": state.risk.orders_alive_max,
        "order_turnover_max": state.risk.order_turnover_max_units,
        "order_volume_max": 0,
    }
    for name, default in defaults.items():
        limit = getattr(account, name)
        if _is_lower(limit, default):
            yield name, limit


def _lowered_position_limits(state: State, account: Account) -> Iterator[tuple[str, int]]:
    for instrument_id, lots in account.position_limits.items():
        instrument = state.instruments[instrument_id]
        if instrument.status not in GONE and _is_lower(lots, instrument.terms.position_limit):
            yield instrument_id, lots


def _is_lower(limit: int, default: int) -> bool:
    """Compare two limits, of which 0 means that it is not set."""
    return limit > 0 and (not default or limit < default)
