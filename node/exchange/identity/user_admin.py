"""User commands: registration, roles, passwords, contact details and status.

Passwords are hashed before a command enters the log.
"""

from __future__ import annotations

from typing import Final
from zlib import crc32

from msgspec.structs import replace

from node.exchange import rejects
from node.exchange.admin.contests import ERASED, Status
from node.exchange.codec import encode_command
from node.exchange.commands import (
    ChangeEmail,
    ChangePassword,
    ChangePasswordEndKeys,
    CreateUser,
    RecordAccess,
    RecordLogin,
    RegisterUser,
    ResetPassword,
    RevokeTokens,
    SetPassword,
    SetProfile,
    SetRoles,
    SetUserStatus,
)
from node.exchange.events import (
    AccessRecorded,
    Event,
    LoginRecorded,
    ProfileSet,
    RolesChanged,
    TokensRevoked,
    UserRegistered,
    UserStatusChanged,
)
from node.exchange.execution import risk
from node.exchange.funds import debtor_orders
from node.exchange.funds.accounts import close, closing_blockers
from node.exchange.funds.ledger import Account
from node.exchange.identity import issued_keys
from node.exchange.identity.logins import check_administrator, check_known, check_level, check_requester, existing_user
from node.exchange.identity.users import User, next_user_number
from node.exchange.limits.idempotency import Request, repeated
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.texts import (
    PHONE_DIGITS_MAX,
    PHONE_DIGITS_MIN,
    check_length,
    check_note,
    is_email,
    is_label,
    is_phone,
)
from node.exchange.types import ROLES_MASK, TEXT_MAX, USERS_MAX, Role, UserStatus

PASSWORD_HASH_MAX: Final = 128  # characters; bcrypt needs 60
ADMIN: Final = int(Role.ADMIN)
ACTIVE: Final = int(UserStatus.ACTIVE)
FROZEN: Final = int(UserStatus.FROZEN)
DELETED: Final = int(UserStatus.DELETED)


def register_user(state: State, command: RegisterUser, raw: bytes, events: list[Event]) -> None:
    name = command.username
    taken = state.usernames.get(name)
    if taken is not None:
        if command.request_id and command.request_id == taken.registration_id:
            events.append(repeated(Request(0, taken.created_index, taken.created_ns, ref=taken.user_id), ""))
            return
        raise _taken(name)
    _register(state, command, events)


def create_user(state: State, command: CreateUser, raw: bytes, events: list[Event]) -> None:
    """Create a user if the requester is still authorised. A repeated request returns the first result."""
    check_level(state, command)
    made_of = replace(command, password_hash="", generation=0, origin="")  # each retry carries a different hash
    fingerprint = crc32(encode_command(made_of))
    taken = state.usernames.get(command.username)
    if taken is not None:
        if not command.request_id or command.request_id != taken.registration_id:
            raise _taken(command.username)
        if taken.registration_print not in (0, fingerprint):
            raise Refused(rejects.REQUEST_ID_REUSED, Message("registration_id_reused", request_id=command.request_id))
        events.append(repeated(Request(0, taken.created_index, taken.created_ns, ref=taken.user_id), ""))
        return
    if command.by:
        check_requester(state, command.by, command.generation)
    _register(state, command, events).registration_print = fingerprint


def _taken(name: str) -> Refused:
    return Refused(rejects.USERNAME_TAKEN, Message("username_taken", name=name))


def _register(state: State, command: RegisterUser | CreateUser, events: list[Event]) -> User:
    name = command.username
    if not is_label(name):
        raise Refused(rejects.BAD_USER_PARAMETERS, Message("username_invalid", most=TEXT_MAX))
    check_length("request_id", command.request_id, rejects.BAD_USER_PARAMETERS)
    is_customer = state.rules.manages_customers and bool(command.by) and command.roles == Role.TRADER
    if command.password_hash or not is_customer:
        _check_hash(command.password_hash)
    _check_roles(command.roles)
    _check_profile(state, None, command.phone, command.email, command.real_name)
    if len(state.users) >= USERS_MAX:
        raise Refused(rejects.BAD_USER_PARAMETERS, Message("exchange_users_full", most=USERS_MAX))
    user_id = f"U{next_user_number(state.users):08d}"
    user = User(user_id, name, command.password_hash, command.roles, command.request_id, state.index, state.real_ns)
    # Administrators never register themselves: the first one is created at bootstrap with a generated password.
    if command.password_hash:
        user.password_given = state.rules.marks_given_passwords and bool(command.by or command.roles & ADMIN)
    if command.roles & ADMIN and state.rules.resets_end_keys:
        user.made_admin_by = command.by
    state.users[user_id] = user
    state.usernames[name] = user
    _set_profile(state, user, command.phone, command.email, command.real_name)
    events.append(UserRegistered(user_id, name, command.roles))
    return user


def set_password(state: State, command: SetPassword, raw: bytes, events: list[Event]) -> None:
    user = existing_user(state, command.user_id)
    _check_hash(command.password_hash)
    user.password_hash = command.password_hash
    user.password_given = False
    user.revoke()
    events.append(TokensRevoked(user.user_id, user.generation))
    if state.rules.resets_end_keys:
        issued_keys.end_own_keys(state, user, events)


def change_password(state: State, command: ChangePassword, raw: bytes, events: list[Event]) -> None:
    """Set a user's password, unless the requester's credentials were revoked after the request was sent. Of two
    concurrent changes, the second is rejected.
    """
    check_level(state, command)
    user = existing_user(state, command.user_id)
    check_requester(state, command.by, command.generation, command.login_id)
    _replace_password(user, command.password_hash, command.login_id, events)
    is_reset = command.by != user.user_id  # recovery from a stolen password: the thief may have created API keys
    if is_reset:
        user.password_given = state.rules.marks_given_passwords
    if is_reset or isinstance(command, ChangePasswordEndKeys):
        issued_keys.end_own_keys(state, user, events)


def change_password_end_keys(state: State, command: ChangePasswordEndKeys, raw: bytes, events: list[Event]) -> None:
    check_known(state, command, state.rules.checks_askers)
    change_password(state, command, raw, events)


def reset_password(state: State, command: ResetPassword, raw: bytes, events: list[Event]) -> None:
    """Set a user's password using a password reset code. No check for revoked tokens is needed here, because revoking a
    user's tokens also invalidates the code.
    """
    check_known(state, command, state.rules.checks_askers)
    user = existing_user(state, command.user_id)
    if user.status != ACTIVE or user.reset_digest != command.code_digest or user.reset_until_ns < state.real_ns:
        raise Refused(rejects.RIGHTS_ENDED, Message("reset_code_expired", user_id=user.user_id))
    _replace_password(user, command.password_hash, "", events)
    issued_keys.end_own_keys(state, user, events)


def _replace_password(user: User, password_hash: str, login_id: str, events: list[Event]) -> None:
    """Store a new password hash and revoke all tokens. Raises Refused before changing anything."""
    _check_hash(password_hash)
    user.password_hash = password_hash
    user.password_given = False
    user.revoke(login_id)
    for place in user.places.values():
        place.forgive()
    events.append(TokensRevoked(user.user_id, user.generation))


def revoke_tokens(state: State, command: RevokeTokens, raw: bytes, events: list[Event]) -> None:
    user = existing_user(state, command.user_id)
    user.revoke()
    events.append(TokensRevoked(user.user_id, user.generation))


def set_roles(state: State, command: SetRoles, raw: bytes, events: list[Event]) -> None:
    user = existing_user(state, command.user_id)
    check_administrator(state, command.by)
    _check_roles(command.roles)
    if not command.roles & ADMIN:
        check_administrator_remains(state, user)
    if command.roles & ADMIN & ~user.roles and state.rules.resets_end_keys:
        user.made_admin_by = command.by
    user.roles = command.roles
    user.revoke()
    events.append(RolesChanged(user.user_id, user.roles, user.generation))
    issued_keys.follow_issuer(state, user, events)
    if risk.lacks_trading_role(user, state.rules):
        debtor_orders.add(state, user)
        if state.settlements.running is None:
            debtor_orders.advance(state, events)


def set_user_status(state: State, command: SetUserStatus, raw: bytes, events: list[Event]) -> None:
    """Freeze, unfreeze or delete a user. A deleted user keeps the username but releases phone number and email."""
    user = existing_user(state, command.user_id)
    check_administrator(state, command.by)
    status = command.status
    if status not in (ACTIVE, FROZEN, DELETED):
        raise Refused(rejects.BAD_USER_PARAMETERS, Message("user_status_unknown", value=status))
    check_note("reason", command.reason, rejects.BAD_USER_PARAMETERS)
    if status != ACTIVE:
        check_administrator_remains(state, user)
    closing = []
    if status == DELETED:
        closing = [account for account in user.accounts.values() if _closes_with_user(state, account)]
        for account in closing:
            left = closing_blockers(account, state.rules.words)
            if left:
                raise Refused(
                    rejects.ACCOUNT_NOT_EMPTY, Message("account_not_empty", account_id=account.account_id, left=left)
                )
    user.status = status
    user.status_reason = "" if status == ACTIVE else command.reason
    if status != FROZEN:
        user.is_stopped = False
    if status != ACTIVE:
        user.revoke()
    if status == FROZEN and state.rules.has_corrections:
        debtor_orders.add(state, user)
    events.append(UserStatusChanged(user.user_id, status, user.generation, command.reason))
    issued_keys.follow_issuer(state, user, events)
    if status == DELETED:
        _set_profile(state, user, "", "", "")
        user.places.clear()
        user.keys.clear()
        user.factor = None
        for account in closing:
            close(state, account, events)
        if state.rules.forgets_entrants:
            for contest in state.contests.by_id.values():
                contest.anonymise_deleted(state.users, user.user_id)
        if state.rules.forgets_account_names:
            erase_account_names(user)


def erase_account_names(user: User) -> None:
    """Erase the names of a deleted user's accounts, because an account is often named after its owner."""
    for account in user.accounts.values():
        account.account_name = ERASED


def _closes_with_user(state: State, account: Account) -> bool:
    """Return True if deleting its owner must close an account. That of a finished round is left to its contest, so
    that the other entrants' ranks stay.
    """
    entrant = account.entrant
    if entrant is None or not state.rules.forgets_entrants:
        return not account.closed
    return entrant.contest is not None and entrant.contest.status != Status.FINISHED


def set_profile(state: State, command: SetProfile, raw: bytes, events: list[Event]) -> None:
    user = existing_user(state, command.user_id)
    _check_profile(state, user, command.phone, command.email, command.real_name)
    _set_profile(state, user, command.phone, command.email, command.real_name)
    events.append(ProfileSet(user.user_id))


def change_email(state: State, command: ChangeEmail, raw: bytes, events: list[Event]) -> None:
    check_known(state, command, state.rules.checks_askers)
    user = existing_user(state, command.user_id)
    check_requester(state, command.by, command.generation, command.login_id)
    _check_profile(state, user, "", command.email, "")
    if command.email != user.email:  # the old mailbox may be compromised
        user.reset_digest, user.reset_until_ns = "", 0
    _set_profile(state, user, user.phone, command.email, user.real_name)
    events.append(ProfileSet(user.user_id))


def record_login(state: State, command: RecordLogin, raw: bytes, events: list[Event]) -> None:
    user = existing_user(state, command.user_id)
    user.record_login(command.success, state.real_ns)
    events.append(LoginRecorded(user.user_id, user.login_failures, user.blocked_until_ns))


def record_access(state: State, command: RecordAccess, raw: bytes, events: list[Event]) -> None:
    """Handle an audit-only command. It changes no state, because the command in the log is itself the audit record."""
    events.append(AccessRecorded())


def check_administrator_remains(state: State, user: User) -> None:
    """Raise Refused if this user is the last active administrator. One without a password does not count."""
    if not user.roles & ADMIN or user.status != ACTIVE:
        return
    for other in state.users.values():
        if other is not user and other.roles & ADMIN and other.status == ACTIVE and other.password_hash:
            return
    raise Refused(rejects.BAD_USER_PARAMETERS, Message("last_administrator", user_id=user.user_id))


def _check_hash(password_hash: str) -> None:
    if not 1 <= len(password_hash) <= PASSWORD_HASH_MAX:
        raise Refused(rejects.BAD_USER_PARAMETERS, Message("password_hash_invalid"))


def _check_roles(roles: int) -> None:
    if roles <= 0 or roles & ~ROLES_MASK:
        raise Refused(rejects.BAD_USER_PARAMETERS, Message("roles_invalid", value=roles))


def _check_profile(state: State, user: User | None, phone: str, email: str, real_name: str) -> None:
    """Raise Refused if a user's contact details are malformed, or if the phone number or email address belongs to
    another user. Empty values are not checked.
    """
    if phone and not is_phone(phone):
        raise Refused(
            rejects.BAD_USER_PARAMETERS,
            Message("phone_invalid", phone=phone[:TEXT_MAX], least=PHONE_DIGITS_MIN, most=PHONE_DIGITS_MAX),
        )
    if email and not is_email(email):
        raise Refused(rejects.BAD_USER_PARAMETERS, Message("email_invalid", email=email[:TEXT_MAX]))
    if real_name and not is_label(real_name):
        raise Refused(rejects.BAD_USER_PARAMETERS, Message("real_name_invalid", most=TEXT_MAX))
    if not state.rules.unique_contacts:
        return
    for field, contact in (("phone", phone), ("email", email)):
        owner = state.contacts.get(contact)
        if owner is not None and owner is not user:
            raise Refused(rejects.CONTACT_TAKEN, Message("contact_taken", field=field, contact=contact))


def _set_profile(state: State, user: User, phone: str, email: str, real_name: str) -> None:
    unique = state.rules.unique_contacts
    for old in (user.phone, user.email):
        if old and unique:
            del state.contacts[old]
    user.phone, user.email, user.real_name = phone, email, real_name
    for new in (phone, email):
        if new and unique:
            state.contacts[new] = user


HANDLERS: Final[Handlers] = {
    RegisterUser: register_user,
    CreateUser: create_user,
    SetPassword: set_password,
    ChangePassword: change_password,
    ChangePasswordEndKeys: change_password_end_keys,
    ResetPassword: reset_password,
    RevokeTokens: revoke_tokens,
    SetRoles: set_roles,
    SetUserStatus: set_user_status,
    SetProfile: set_profile,
    ChangeEmail: change_email,
    RecordLogin: record_login,
    RecordAccess: record_access,
}
