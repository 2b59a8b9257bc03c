"""Takes from a restored state the access that later log entries took away.

Later entries can only take access away. An intruder may have made their grants, so no later password, second factor,
key, email address or role is installed, and a later promotion or unfreezing undoes no loss.

Like the jump of the ids, this changes the one snapshot from which all nodes start, and not the state hash.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from itertools import count
from typing import Final, NamedTuple

from api.access.identity.permissions import role_names
from node.backup.id_jump import NO_PASSWORD
from node.exchange.events import Event, RolesChanged, UserStatusChanged
from node.exchange.execution.risk import lacks_trading_role
from node.exchange.funds import account_rules, debtor_orders, restrictions
from node.exchange.funds.ledger import Account
from node.exchange.identity import issued_keys, restored_freezes
from node.exchange.identity.credentials import ISSUER_RESET
from node.exchange.identity.users import User, next_user_number
from node.exchange.machine import Machine
from node.exchange.types import FreezeKind, Role, UserStatus
from node.host.security.secrets import ADMIN_USERNAME, new_password

FROZEN_REASON: Final = "frozen or deleted after the point to which the exchange was restored"
_ADMIN: Final = int(Role.ADMIN)


class AffectedUser(NamedTuple):
    """A user who has less access than at the restored entry."""

    username: str
    user_id: str
    losses: list[str]  # one phrase each


class Revocations:
    """Applies the losses of access in later states and events to the users of a restored state."""

    def __init__(self, restored: Machine) -> None:
        self._restored = restored
        self._roles: dict[str, int] = {}  # by user id: the roles held throughout, which may be none
        self._losses: dict[str, list[str]] = {}  # by user id

    def observe_events(self, events: Iterable[Event]) -> None:
        """Apply the losses in these events. A later entry may reverse them, so a later state may not show them."""
        for event in events:
            if type(event) is RolesChanged and (user := self._user(event.user_id)):
                self._limit_roles(user, event.roles)
            elif type(event) is UserStatusChanged and (user := self._user(event.user_id)):
                self._limit_status(user, event.status)

    def observe_state(self, later: Machine, user_ids: Container[str] | None = None) -> None:
        """Take the losses that a later state shows, for the given users or for all."""
        for later_user in later.users.values():
            if user_ids is not None and later_user.user_id not in user_ids:
                continue
            user = self._user(later_user.user_id)
            if user is not None and user.created_ns == later_user.created_ns:  # a rollback issues ids again
                self._limit_roles(user, later_user.roles)
                self._limit_status(user, later_user.status)
                self._limit_orders(user, later_user)
                self._limit_keys(user, later_user)
                self._limit_login(user, later_user)

    def observe_last_state(self, last: Machine, user_ids: Container[str] | None = None) -> None:
        """Like `observe_state`, but also take the freezes and limits that accounts still have in that state."""
        self.observe_state(last, user_ids)
        for later in last.accounts.values():
            account = self._restored.accounts.get(later.account_id)
            if account is None or account.closed or account.created_ns != later.created_ns:
                continue
            if user_ids is None or account.user.user_id in user_ids:
                self._limit_account(account, later, last)

    def finish(self) -> list[AffectedUser]:
        """Complete the changes, and return the affected users in the order of their ids."""
        for user_id, roles in self._roles.items():
            user = self._restored.users[user_id]
            before = ", ".join(role_names(user.roles))
            user.roles = roles or int(Role.READ_ONLY)  # every user needs a role
            if (after := ", ".join(role_names(user.roles))) != before:
                self._note(user, f"has the roles {after} in place of {before}")
        if self._restored.rules.suspends_issued_keys:
            for user, key in issued_keys.without_issuer(self._restored):
                if not key.suspension:
                    self._note(user, f"has the API key {key.name!r} suspended")
            issued_keys.adopt(self._restored)
        affected = []
        for user_id, losses in sorted(self._losses.items()):
            user = self._restored.users[user_id]
            user.revoke()
            if user.status != UserStatus.ACTIVE or lacks_trading_role(user, self._restored.rules):
                debtor_orders.add(self._restored, user)  # as the original command did
            affected.append(AffectedUser(user.username, user_id, losses))
        return affected

    def _user(self, user_id: str) -> User | None:
        user = self._restored.users.get(user_id)
        return None if user is None or user.status == UserStatus.DELETED else user

    def _note(self, user: User, loss: str) -> None:
        losses = self._losses.setdefault(user.user_id, [])
        if loss not in losses:
            losses.append(loss)

    def _limit_roles(self, user: User, later_roles: int) -> None:
        roles = self._roles.get(user.user_id, user.roles)
        if (common := _common_roles(roles, later_roles)) != roles:
            self._roles[user.user_id] = common

    def _limit_status(self, user: User, later_status: int) -> None:
        """Freeze a user who was frozen or deleted. The accounts of a deleted one may still hold money."""
        if later_status == UserStatus.DELETED:
            self._note(user, "was deleted later")
        if later_status != UserStatus.ACTIVE and user.status == UserStatus.ACTIVE:
            user.status = int(UserStatus.FROZEN)
            user.status_reason = FROZEN_REASON
            restored_freezes.add(self._restored, user)
            self._note(user, "is frozen")

    def _limit_orders(self, user: User, later: User) -> None:
        """Stop a user who was stopped, because a freeze alone would let the closing orders trade again."""
        if later.is_stopped and not user.is_stopped and self._restored.rules.manages_customers:
            user.is_stopped = True
            self._note(user, "is stopped")

    def _limit_account(self, account: Account, later: Account, last: Machine) -> None:
        if not restrictions.is_restricted(last, later):
            return
        freeze = account.freeze, account.allow_close
        limits = _limits_of(account)
        restrictions.inherit(last, account, [later], [])
        for instrument_id in account.position_limits.keys() - self._restored.instruments.keys():
            del account.position_limits[instrument_id]
        if not self._restored.rules.has_account_rules and account.rules is not None:
            account.rules = None
            self._note(account.user, f"lacks the later rules of {account.account_id}, which need rules level 16")
        if _limits_of(account) != limits or (account.freeze, account.allow_close) != freeze:
            restored_freezes.add_account(self._restored, account)
        if _limits_of(account) != limits:
            self._note(account.user, f"has the later limits on {account.account_id}")
        if (account.freeze, account.allow_close) != freeze:
            self._note(account.user, f"has {account.account_id} frozen ({FreezeKind(account.freeze).name.lower()})")
            if account.live and not self._restored.rules.restores_account_freezes:
                self._note(account.user, f"still has resting orders in {account.account_id}")

    def _limit_keys(self, user: User, later: User) -> None:
        for key in list(user.keys.values()):
            later_key = later.keys.get(key.key_id)
            can_suspend = self._restored.rules.suspends_issued_keys
            if later_key is None or later_key.digest != key.digest or (later_key.suspension and not can_suspend):
                del user.keys[key.key_id]
                self._note(user, f"loses the API key {key.name!r}")
            elif later_key.suspension & ~key.suspension:
                # If another administrator took the key over, its first issuer's return must not resume it.
                key.suspension |= later_key.suspension if later_key.issued_by == key.issued_by else ISSUER_RESET
                self._note(user, f"has the API key {key.name!r} suspended")

    def _limit_login(self, user: User, later: User) -> None:
        has_other_factor = _secret_of(user) != _secret_of(later)
        if has_other_factor and user.factor is not None:
            user.factor = None
            self._note(user, "loses the second factor")
        if (has_other_factor or later.password_hash != user.password_hash) and user.password_hash != NO_PASSWORD:
            user.password_hash = NO_PASSWORD
            self._note(user, "needs a password reset")
        # A reset by email would admit the old mailbox's owner, or would bypass the second factor.
        if user.email and (has_other_factor or later.email != user.email):
            if self._restored.contacts.get(user.email) is user:
                del self._restored.contacts[user.email]
            user.email = ""
            self._note(user, "loses the email address")
        if later.reset_digest != user.reset_digest:
            user.reset_digest = ""
            user.reset_until_ns = 0
        if user.factor is not None and later.factor is not None:
            user.factor.step = max(user.factor.step, later.factor.step)
            unused = [code for code in user.factor.recovery if code in later.factor.recovery]
            if unused != user.factor.recovery:
                user.factor.recovery = unused
                self._note(user, "loses the recovery codes that were used later")


def _limits_of(account: Account) -> tuple[object, ...]:
    order_limits = account.orders_alive_max, account.order_turnover_max, account.order_volume_max
    return order_limits, dict(account.position_limits), account_rules.values_of(account)


def _secret_of(user: User) -> str:
    return "" if user.factor is None else user.factor.sealed


def _common_roles(earlier: int, later: int) -> int:
    """Return the roles that grant only what both masks grant. An administrator has the rights of every role."""
    if earlier & _ADMIN == later & _ADMIN:
        return earlier & later
    return later if earlier & _ADMIN else earlier


def ensure_administrator(machine: Machine, password_cost: int) -> tuple[str, str] | None:
    """If no administrator can log in, give one a new password, and return the name and the password.

    If no active administrator is left, create one, because any other user would get back a role that was taken away.
    """
    active = [user for user in machine.users.values() if user.roles & _ADMIN and user.status == UserStatus.ACTIVE]
    if any(user.password_hash not in ("", NO_PASSWORD) for user in active):
        return None
    user = active[0] if active else _add_administrator(machine)
    password, user.password_hash = new_password(password_cost)
    user.password_given = machine.rules.marks_given_passwords
    for place in user.places.values():
        place.forgive()
    return user.username, password


def _add_administrator(machine: Machine) -> User:
    names = (f"{ADMIN_USERNAME}-{number}" for number in count(2))
    name = next(name for name in names if name not in machine.usernames)
    user_id = f"U{next_user_number(machine.users):08d}"
    user = User(user_id, name, NO_PASSWORD, _ADMIN, "", machine.index, machine.real_ns)
    machine.users[user_id] = user
    machine.usernames[name] = user
    return user
