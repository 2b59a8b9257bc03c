"""A command lifts or replaces only the freeze or stop that its sender saw (RULES.md, confirmations).

A block's token is a digest of its kind and its reason. The command carries the token as its previewed consequence.
"""

from hashlib import sha256
from typing import Any, Final

from node.exchange import rejects
from node.exchange.commands import Consequence, FreezeAccount, SetUserStatus, StopUser
from node.exchange.events import Event
from node.exchange.funds.ledger import Account
from node.exchange.identity.logins import check_known
from node.exchange.identity.users import User
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handler, Handlers, State
from node.exchange.types import UserStatus

NO_BLOCK: Final = "none"


def token_of_user(user: User) -> str:
    return _user_token(user.status, user.is_stopped, user.status_reason)


def token_of_account(account: Account) -> str:
    return _account_token(account.freeze, account.allow_close, account.freeze_reason)


def _user_token(status: int, is_stopped: bool, reason: str) -> str:
    return _digest(f"user {is_stopped} {reason}") if status == UserStatus.FROZEN else NO_BLOCK


def _account_token(kind: int, allow_close: bool, reason: str) -> str:
    return _digest(f"account {kind} {allow_close} {reason}") if kind else NO_BLOCK


def _digest(text: str) -> str:
    return sha256(text.encode()).hexdigest()[:16]


def as_previewed(token: str) -> list[Consequence]:
    return [Consequence("block", token, 1)]


def check_block(state: State, command: Any) -> None:
    """Raise Refused if a command would lift or replace a block that it does not name.

    A command that would leave the block as it is passes, so that a retry succeeds. So does one with an unknown id,
    which its handler rejects.
    """
    if isinstance(command, FreezeAccount):
        account = state.accounts.get(command.account_id)
        in_force = NO_BLOCK if account is None else token_of_account(account)
        wanted = _account_token(command.kind, command.allow_close, command.reason)
    else:
        user = state.users.get(command.user_id)
        in_force = NO_BLOCK if user is None else token_of_user(user)
        if isinstance(command, StopUser):
            wanted = _user_token(int(UserStatus.FROZEN), True, command.reason)
        else:
            wanted = _user_token(command.status, False, command.reason)
    if in_force not in (NO_BLOCK, wanted) and command.previewed != as_previewed(in_force):
        raise Refused(rejects.BLOCK_CHANGED, Message("block_changed"))


def with_checks(handlers: Handlers) -> Handlers:
    """Return the handlers, with the check in front of each command that changes a block."""
    return handlers | {kind: _checked(handlers[kind]) for kind in (FreezeAccount, SetUserStatus, StopUser)}


def _checked(handler: Handler) -> Handler:
    def check_and_run(state: State, command: Any, raw: bytes, events: list[Event]) -> None:
        if command.previewed is not None:
            check_known(state, command, state.rules.checks_previews)
            check_block(state, command)
        handler(state, command, raw, events)

    return check_and_run
