"""Checks an API key's rights when its administrative command is applied (RULES.md, customers).

The API has checked the key before, but roles and keys can change while a request waits. That a key with the scope
`manage` touches only customers is checked only here.
"""

from __future__ import annotations

from typing import Any, Final

from node.exchange import commands, rejects
from node.exchange.commands import Command
from node.exchange.events import Event
from node.exchange.identity import customers
from node.exchange.identity.credentials import SCOPE_MANAGE, SCOPE_WITHDRAW, ApiKey
from node.exchange.identity.users import User
from node.exchange.limits.budget_checks import is_duplicate
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handler, Handlers, State
from node.exchange.types import TRADING_ROLES, Role, UserStatus

ADMIN: Final = int(Role.ADMIN)
RISK: Final = ADMIN | int(Role.RISK_MANAGER)
SETTLEMENT: Final = ADMIN | int(Role.SETTLEMENT)

# The commands that an API key can send about other users or the whole exchange, with the roles that allow each.
ROLES_OF: Final[dict[type[Command], int]] = {
    commands.CreateUser: ADMIN,
    commands.SetUserStatus: ADMIN,
    commands.StopUser: ADMIN,
    commands.IssueKey: ADMIN,
    commands.EndKey: ADMIN,
    commands.EndKeyAndIssued: ADMIN,
    commands.OpenAccount: ADMIN,
    commands.CloseAccount: ADMIN,
    commands.Deposit: ADMIN,
    commands.Withdraw: ADMIN,
    commands.HaltMarket: ADMIN,
    commands.ResumeMarket: ADMIN,
    commands.FreezeAccount: RISK,
    commands.SetAccountLimits: RISK,
    commands.SetPositionLimit: RISK,
    commands.CancelByAdministrator: RISK,
    commands.ForceLiquidate: RISK,
    commands.CallOffLiquidation: RISK,
    commands.SetSettlementPrices: SETTLEMENT,
    commands.RemoveSettlementPrice: SETTLEMENT,
    commands.SettleDay: SETTLEMENT,
}
SELF_SERVICE: Final = (commands.OpenAccount, commands.Deposit, commands.Withdraw)  # traders send these too


def with_checks(handlers: Handlers) -> Handlers:
    """Return the handlers, with the check in front of those of `ROLES_OF`. Orders do not pay for it."""
    return handlers | {kind: _checked(handlers[kind]) for kind in ROLES_OF}


def _checked(handler: Handler) -> Handler:
    def check_and_run(state: State, command: Any, raw: bytes, events: list[Event]) -> None:
        key_id = customers.key_id_of(command)
        if key_id and state.rules.manages_customers and not is_duplicate(state, command):
            _check(state, command, state.user(command.by), key_id)
        handler(state, command, raw, events)

    return check_and_run


def _check(state: State, command: Command, sender: User, key_id: str) -> None:
    subject = _subject(state, command)
    is_own = subject is sender and isinstance(command, SELF_SERVICE)
    roles = TRADING_ROLES if is_own else ROLES_OF[type(command)]
    key = sender.keys.get(key_id)
    is_active = sender.status == UserStatus.ACTIVE
    if key is None or key.suspension or not (is_active and sender.roles & roles and key.roles & roles):
        raise Refused(rejects.RIGHTS_ENDED, Message("credentials_changed", user_id=sender.user_id))
    if key.scopes & SCOPE_MANAGE:
        _check_manage_key(command, key, subject)


def _check_manage_key(command: Command, key: ApiKey, subject: User | None) -> None:
    if isinstance(command, commands.CreateUser) and (
        command.roles != customers.TRADER or command.password_hash or command.email
    ):
        raise Refused(rejects.NOT_A_CUSTOMER, Message("key_creates_customers"))
    if isinstance(command, commands.IssueKey) and command.scopes & SCOPE_WITHDRAW & ~key.scopes:
        raise Refused(rejects.BAD_KEY, Message("scopes_invalid", value=command.scopes))
    if subject is None:
        return
    customers.check_customer(subject)
    if isinstance(command, commands.EndKey | commands.EndKeyAndIssued):
        customers.check_no_password(subject)


def _subject(state: State, command: Command) -> User | None:
    """Return the user whom a command concerns. If it names an unknown one, its handler rejects it."""
    account = state.accounts.get(getattr(command, "account_id", ""))
    if account is not None:
        return account.user
    return state.users.get(getattr(command, "user_id", ""))
