"""Response types for user profiles and logins."""

from __future__ import annotations

import msgspec

from qaexchange.bodies.pages import Page
from qaexchange.bodies.receipts import Receipt


class User(msgspec.Struct):
    """A user's profile. `/api/auth/me` also returns the permissions, the accounts and the token's expiry time."""

    user_id: str
    username: str = ""
    roles: list[str] = []
    permissions: list[str] = []
    accounts: list[str] = []
    expires_at: int = 0  # seconds since the epoch
    created_at_ns: int = 0
    receipt: Receipt | None = None
    password_given: bool = False  # the password was chosen by another user and should be changed
    second_factor: str = "none"  # set, none, or missing (required, and must be set up first)
    email: str = ""


class Login(msgspec.Struct):
    """The result of a login, including the access token."""

    user_id: str
    token: str  # send it as `Authorization: Bearer TOKEN`
    username: str = ""
    roles: list[str] = []
    permissions: list[str] = []
    expires_at: int = 0  # seconds since the epoch
    password_given: bool = False  # the password was chosen by another user and should be changed
    second_factor: str = "none"  # set, none, or missing (required, and must be set up first)

    def __repr__(self) -> str:
        return f"Login(user_id={self.user_id!r}, username={self.username!r}, roles={self.roles!r})"


class UserRow(msgspec.Struct):
    """The administrative view of a user."""

    user_id: str
    username: str
    roles: list[str]
    status: str  # active, frozen, deleted
    status_reason: str | None
    phone: str | None
    email: str | None
    real_name: str | None
    accounts: list[str]
    created_at_ns: int
    login_failures: int  # failed logins in a row
    blocked_until_ns: int | None
    second_factor: bool = False  # two-factor authentication is on
    has_password: bool = True  # false for a customer who uses only issued API keys
    stopped: bool = False  # frozen, and may not even close positions
    block_token: str | None = None  # identifies the freeze or stop in force


class UserStopped(msgspec.Struct):
    """The result of stopping a user."""

    user_id: str
    status: str  # frozen
    reason: str | None
    orders_left: int  # orders and conditional orders that the exchange has yet to cancel, which it does by itself
    receipt: Receipt | None = None
    suspended_keys: int = 0  # the customers' keys that this user has issued, and that are now suspended


class UserPage(Page):
    """A page of users."""

    items: list[UserRow] = msgspec.field(name="users")


class PersonName(msgspec.Struct):
    """The person behind an account id or a user id."""

    id: str  # the id that was asked for
    user_id: str
    username: str
    name: str  # the name on the contest's roster, or else the real name, or else the user name


class PersonNames(msgspec.Struct):
    """The people behind account ids and user ids."""

    names: list[PersonName]
