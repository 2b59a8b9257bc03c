"""The User class, which holds a user's name, roles, password hash and login state. Passwords are hashed outside the
state machine.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from node.exchange.limits.idempotency import IdempotencyKeys
from node.exchange.types import UserStatus

if TYPE_CHECKING:
    from node.exchange.funds.ledger import Account
    from node.exchange.identity.credentials import ApiKey, Logins, LoginSources, SecondFactor

LOGIN_FAILURES_FREE: Final = 4  # consecutive failures without a delay; each further one doubles it
LOGIN_DELAY_NS: Final = 10**9  # the first delay
LOGIN_DELAY_NS_MAX: Final = 15 * 60 * 10**9


class User:
    """A person or program that logs in. Increasing `generation` revokes all of the user's tokens.

    Before version 4 of the trading rules, failed logins are counted in `login_failures`, and the API rejects logins
    until `blocked_until_ns` (log time) without checking the password. From version 4 on, those two fields no longer
    change, and `places` counts failed logins per client address.
    """

    __slots__ = (
        "accounts",
        "armed_sessions",
        "blocked_until_ns",
        "created_index",
        "created_ns",
        "debt",
        "email",
        "factor",
        "generation",
        "is_issuer",
        "is_stopped",
        "keys",
        "live_orders",
        "login_failures",
        "logins",
        "made_admin_by",
        "password_given",
        "password_hash",
        "phone",
        "places",
        "real_name",
        "registration_id",
        "registration_print",
        "requests",
        "reset_digest",
        "reset_until_ns",
        "roles",
        "status",
        "status_reason",
        "user_id",
        "username",
        "waiting_conditionals",
    )

    def __init__(
        self,
        user_id: str,
        username: str,
        password_hash: str,
        roles: int,
        registration_id: str,
        created_index: int,
        created_ns: int,
    ) -> None:
        self.user_id = user_id
        self.username = username
        self.password_hash = password_hash  # empty for a customer without a password
        self.roles = roles
        self.registration_id = registration_id
        self.registration_print = 0  # fingerprint of the registration request; 0: unknown
        self.generation = 1
        self.armed_sessions = 0  # see `cancel_on_disconnect`
        self.created_index = created_index
        self.created_ns = created_ns
        self.status = int(UserStatus.ACTIVE)
        self.status_reason = ""
        self.is_stopped = False  # frozen, and may not even close positions
        self.phone = ""
        self.email = ""
        self.real_name = ""
        self.login_failures = 0  # consecutive
        self.blocked_until_ns = 0
        self.accounts: dict[str, Account] = {}
        self.live_orders = 0  # total over all accounts
        self.waiting_conditionals = 0  # total over all accounts
        self.debt = 0  # total over all accounts, as last recorded by `debts`
        self.requests = IdempotencyKeys(self)
        self.places: LoginSources = {}
        self.logins: Logins = {}
        self.keys: dict[str, ApiKey] = {}
        self.is_issuer = False  # customers may have keys that this user issued; from rules level 16
        self.made_admin_by = ""  # the user who last granted this one the role Admin; from rules level 16
        self.factor: SecondFactor | None = None  # two-factor authentication
        self.password_given = False  # another user set the password and may know it
        self.reset_digest = ""  # digest of the pending password reset code, if any
        self.reset_until_ns = 0

    def revoke(self, but_for: str = "") -> None:
        """Revoke all of the user's tokens and login sessions. The session `but_for`, if given, stays signed in with a
        new token.
        """
        kept_login = self.logins.get(but_for)
        self.generation += 1
        self.reset_digest, self.reset_until_ns = "", 0
        self.logins.clear()
        if kept_login is not None:
            self.logins[but_for] = kept_login

    def record_login(self, success: bool, time_ns: int) -> None:
        """Count the user's consecutive failed logins. The fifth blocks logins for a second, and each further failure
        doubles the delay, up to 15 minutes.
        """
        if success:
            self.login_failures = 0
            self.blocked_until_ns = 0
            return
        self.login_failures += 1
        over = self.login_failures - LOGIN_FAILURES_FREE
        if over > 0:
            doublings = min(over - 1, LOGIN_DELAY_NS_MAX.bit_length())  # more would exceed the maximum delay anyway
            self.blocked_until_ns = time_ns + min(LOGIN_DELAY_NS << doublings, LOGIN_DELAY_NS_MAX)


def next_user_number(users: dict[str, User]) -> int:
    """Return the number for the next user id. It is not always the user count plus one, because restoring a backup
    leaves a gap in the ids.
    """
    return int(next(reversed(users))[1:]) + 1 if users else 1
