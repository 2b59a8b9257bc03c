"""Suspends the keys that an administrator has issued to customers when that administrator's access ends.

The administrator may have kept copies of them. They are not revoked at once, because an honest back end would then have
to issue every customer's key again (RULES.md, customers).
"""

from typing import Final

from node.exchange.commands import EndIssuedKeys, TakeOverKeys
from node.exchange.events import Event, IssuedKeysEnded, KeyEnded, KeysTakenOver, KeySuspended
from node.exchange.identity.credentials import ISSUER_INACTIVE, ISSUER_RESET, ApiKey
from node.exchange.identity.logins import check_administrator, check_known, check_requester
from node.exchange.identity.users import User
from node.exchange.state import Handlers, State
from node.exchange.types import Role, UserStatus

ADMIN: Final = int(Role.ADMIN)
ACTIVE: Final = int(UserStatus.ACTIVE)


def issued_by(state: State, issuer: User) -> list[tuple[User, ApiKey]]:
    """Return the keys that a user has issued or taken over, each with its customer. Needs rules level 16."""
    if not issuer.is_issuer:
        return []
    return [(user, key) for user, key in _issued(state) if key.issued_by == issuer.user_id]


def without_issuer(state: State) -> list[tuple[User, ApiKey]]:
    """Return the issued keys whose issuer is not an active administrator, each with its customer."""
    return [(user, key) for user, key in _issued(state) if not _is_active(state.users[key.issued_by])]


def _issued(state: State) -> list[tuple[User, ApiKey]]:
    return [(user, key) for user in state.users.values() for key in user.keys.values() if key.issued_by]


def _is_active(issuer: User) -> bool:
    return issuer.status == ACTIVE and bool(issuer.roles & ADMIN)


def follow_issuer(state: State, issuer: User, events: list[Event]) -> None:
    """Suspend or resume a user's issued keys, after a change of that user's status or roles."""
    is_active = _is_active(issuer)
    for user, key in issued_by(state, issuer):
        if is_active:
            key.suspension &= ~ISSUER_INACTIVE
        else:
            key.suspension |= ISSUER_INACTIVE
        if key.suspension:
            events.append(KeySuspended(user.user_id, key.key_id))


def end_own_keys(state: State, user: User, events: list[Event]) -> None:
    """Revoke a user's keys because an intruder may have had the password, and suspend the keys that the user issued."""
    user.keys.clear()
    for customer, key in issued_by(state, user):
        key.suspension |= ISSUER_RESET
        events.append(KeySuspended(customer.user_id, key.key_id))


def adopt(state: State) -> None:
    """Apply the rule to all issued keys, at the switch to level 16 or after a restore has changed their issuers."""
    for _, key in _issued(state):
        state.users[key.issued_by].is_issuer = True
    for _, key in without_issuer(state):
        key.suspension |= ISSUER_INACTIVE


def report_suspended(state: State, events: list[Event]) -> None:
    events.extend([KeySuspended(user.user_id, key.key_id) for user, key in _issued(state) if key.suspension])


def take_over(state: State, command: TakeOverKeys, raw: bytes, events: list[Event]) -> None:
    check_known(state, command, state.rules.suspends_issued_keys)
    issuer = state.user(command.user_id)
    check_requester(state, command.by, command.generation)
    check_administrator(state, command.by)
    successor = state.user(command.by)
    issued = issued_by(state, issuer)
    for _, key in issued:
        key.issued_by = successor.user_id
        key.suspension = 0
    issuer.is_issuer = False
    if issued:
        successor.is_issuer = True
    events.append(KeysTakenOver(issuer.user_id, len(issued)))


def end_issued(state: State, command: EndIssuedKeys, raw: bytes, events: list[Event]) -> None:
    check_known(state, command, state.rules.suspends_issued_keys)
    issuer = state.user(command.user_id)
    check_administrator(state, command.by)
    issued = issued_by(state, issuer)
    issuer.is_issuer = False
    events.append(IssuedKeysEnded(issuer.user_id, len(issued)))
    for user, key in issued:
        del user.keys[key.key_id]
        events.append(KeyEnded(user.user_id, key.key_id))


HANDLERS: Final[Handlers] = {
    TakeOverKeys: take_over,
    EndIssuedKeys: end_issued,
}
