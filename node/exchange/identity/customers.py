"""Commands with which a back end runs its customers: it issues and revokes their keys, and stops them.

A customer is a user whose only role is Trader (RULES.md, customers).
"""

from __future__ import annotations

from typing import Final

from node.exchange import rejects
from node.exchange.commands import Command, EndKeyAndIssued, IssueKey, StopUser
from node.exchange.events import Event, KeyCreated, KeyEnded, UserStatusChanged
from node.exchange.funds import debtor_orders, stopped_orders
from node.exchange.identity import issued_keys, logins
from node.exchange.identity.credentials import BEFORE_KEY, SCOPE_MANAGE
from node.exchange.identity.logins import check_administrator, check_known, existing_user
from node.exchange.identity.user_admin import FROZEN, check_administrator_remains
from node.exchange.identity.users import User
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.texts import check_note
from node.exchange.types import Role

TRADER: Final = int(Role.TRADER)


def check_level(state: State, command: Command) -> None:
    check_known(state, command, state.rules.manages_customers)


def key_id_of(command: Command) -> str:
    """Return the id of the API key that sent a command, or an empty string."""
    origin: str = getattr(command, "origin", "")
    return origin.partition(BEFORE_KEY)[2]


def check_customer(user: User) -> None:
    if user.roles != TRADER:
        raise Refused(rejects.NOT_A_CUSTOMER, Message("not_only_trader", user_id=user.user_id))


def check_no_password(user: User) -> None:
    """Raise Refused if the user has a password, so that nobody else gets a key to act in that user's name."""
    if user.password_hash:
        raise Refused(rejects.NOT_A_CUSTOMER, Message("customer_has_password", user_id=user.user_id))


def issue_key(state: State, command: IssueKey, raw: bytes, events: list[Event]) -> None:
    check_level(state, command)
    user = existing_user(state, command.user_id)
    check_administrator(state, command.by)
    check_customer(user)
    check_no_password(user)
    if command.scopes & SCOPE_MANAGE:
        raise Refused(rejects.BAD_KEY, Message("scopes_invalid", value=command.scopes))
    replaced = next((key.key_id for key in user.keys.values() if key.name == command.name), "")
    key = logins.add_key(state, user, command, replaced)
    key.issued_by = command.by
    key.issuer_key_id = key_id_of(command)
    if command.by and state.rules.suspends_issued_keys:
        state.user(command.by).is_issuer = True
    events.append(KeyCreated(user.user_id, key.key_id, key.name))
    if replaced:
        events.append(KeyEnded(user.user_id, replaced))


def end_key_and_issued(state: State, command: EndKeyAndIssued, raw: bytes, events: list[Event]) -> None:
    """Revoke a key and the keys that it issued. Those are also found if the key itself was revoked earlier."""
    check_level(state, command)
    issuer = state.user(command.user_id)
    issued = [
        (user, key.key_id)
        for user in state.users.values()
        for key in user.keys.values()
        if key.issued_by == issuer.user_id and key.issuer_key_id == command.key_id
    ]
    if not command.key_id or not (issued or command.key_id in issuer.keys):
        raise Refused(rejects.KEY_NOT_FOUND, Message("key_not_found", key_id=command.key_id))
    for user, key_id in ((issuer, command.key_id), *issued):
        user.keys.pop(key_id, None)
        events.append(KeyEnded(user.user_id, key_id))


def stop_user(state: State, command: StopUser, raw: bytes, events: list[Event]) -> None:
    """Freeze a user, block closing orders too, and cancel all of the user's orders and conditional orders."""
    check_level(state, command)
    user = existing_user(state, command.user_id)
    check_administrator(state, command.by)
    check_note("reason", command.reason, rejects.BAD_USER_PARAMETERS)
    check_administrator_remains(state, user)
    user.status = FROZEN
    user.status_reason = command.reason
    user.is_stopped = True
    user.revoke()
    events.append(UserStatusChanged(user.user_id, FROZEN, user.generation, command.reason))
    issued_keys.follow_issuer(state, user, events)
    if state.settlements.running is None:
        stopped_orders.cancel(state, user, debtor_orders.CANCELS_PER_COMMAND, events)
    debtor_orders.add(state, user)


HANDLERS: Final[Handlers] = {
    IssueKey: issue_key,
    EndKeyAndIssued: end_key_and_issued,
    StopUser: stop_user,
}
