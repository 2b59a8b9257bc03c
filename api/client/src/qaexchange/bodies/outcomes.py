"""Results of commands that manage users, move funds or administer the exchange.

For most of them, the Python client returns only the receipt, which is the command's position in the Raft
log.
"""

from __future__ import annotations

from decimal import Decimal

import msgspec

from qaexchange.bodies.admin.managed import AccountLimits
from qaexchange.bodies.logins import Session


class Registered(msgspec.Struct):
    """The result of registering a user. If `repeated` is true, an earlier request with the same id created the user."""

    user_id: str
    username: str
    roles: list[str]
    message: str = ""
    repeated: bool = False


class FundsMoved(msgspec.Struct):
    """The result of a deposit or withdrawal. The response to a retry of the same request omits `kind` and `balance`."""

    account_id: str
    amount: Decimal
    kind: str = ""  # deposit, withdraw, bank_in, bank_out
    balance: Decimal | None = None
    repeated: bool = False
    warning: str | None = None  # set if it leaves positions in danger of liquidation


class TokensRevoked(msgspec.Struct):
    """Confirmation that all of a user's tokens have been revoked."""

    user_id: str
    message: str
    suspended_keys: int = 0  # the customers' keys that this user has issued, and that are now suspended


class DelaysLifted(msgspec.Struct):
    """Confirmation that the waiting time imposed on a user after failed logins has been cleared."""

    user_id: str
    message: str


class ProfileSet(msgspec.Struct):
    """The result of changing a user's profile."""

    user_id: str


class NewPassword(TokensRevoked, kw_only=True):
    """The result of a password change. The user's existing access tokens are revoked, and `token` is a new one."""

    token: str
    expires_at: int  # seconds since the epoch
    keys: list[str] | None = None  # names of the API keys that remain valid


class Recovered(msgspec.Struct):
    """A new access token for a locked-out administrator whose password has been reset."""

    token: str
    expires_at: int  # seconds since the epoch
    user_id: str
    username: str
    roles: list[str]
    revoked_sessions: list[Session] = []
    revoked_keys: list[str] = []  # the names of the user's own API keys
    suspended_keys: int = 0  # the customers' keys that this user has issued, and that are now suspended
    created_administrators: list[str] = []  # the users who got the role Admin from this one; known from rules level 16
    other_administrators: list[str] = []

    def __repr__(self) -> str:
        return f"Recovered(user_id={self.user_id!r}, username={self.username!r})"


class RolesChanged(msgspec.Struct):
    """The result of replacing a user's roles."""

    user_id: str
    roles: list[str]
    message: str
    suspended_keys: int = 0  # the customers' keys that this user has issued, and that are now suspended


class UserStatus(msgspec.Struct):
    """A user's new status. `closed_accounts` lists the accounts closed by deleting the user."""

    user_id: str
    status: str  # active, frozen, deleted
    reason: str | None
    closed_accounts: list[str] = []
    suspended_keys: int = 0  # the customers' keys that this user has issued, and that are now suspended


class AccountFreeze(msgspec.Struct):
    """The result of freezing or unfreezing an account."""

    account_id: str
    freeze_type: str  # none, trading, withdraw, full
    allow_close: bool  # the account may close positions while it is frozen
    reason: str | None
    cancelled_orders: list[str] = []  # the resting orders that the freeze forbids


class AccountClosed(msgspec.Struct):
    """The result of closing an account."""

    account_id: str
    status: str


class LimitsSet(msgspec.Struct):
    """Confirmation that an account's order limits, or its position limit in one instrument, were set."""

    account_id: str
    instrument_id: str | None
    limits: AccountLimits | None = None  # the resulting order limits; null after a position limit was set


class InstrumentStatus(msgspec.Struct):
    """The result of changing an instrument's status or delisting it."""

    instrument_id: str
    status: str
    reason: str | None
    warning: str | None = None  # set if the instrument already had this status


class PricesSet(msgspec.Struct):
    """Confirmation that settlement prices were set for a trading day, with the number of prices."""

    trading_day: str | None
    count: int  # the number of prices that were set or removed


class CalendarSet(msgspec.Struct):
    """The result of defining a session calendar."""

    calendar_id: str
    exchange_id: str


class Done(msgspec.Struct):
    """The result of a command that returns only a message."""

    message: str
    warning: str | None = None  # set if new risk parameters start liquidations


class Withdrawn(msgspec.Struct):
    """Confirmation that an announcement was withdrawn."""

    announcement_id: str
    message: str
