"""Login sessions, API keys and two-factor authentication."""

from __future__ import annotations

import msgspec

from qaexchange.bodies.receipts import Receipt


class Session(msgspec.Struct):
    """A login session, which covers all tokens issued from one login."""

    session_id: str
    began_at_ns: int
    address: str  # the address of the login
    client: str  # the name that the client program reports
    current: bool  # True for the caller's own session
    new_address: bool = False  # the user had never logged in from this address
    key_id: str | None = None  # the API key that was sent in place of the password; known from rules level 13


class Sessions(msgspec.Struct):
    """A user's login sessions, newest first."""

    sessions: list[Session]


class Key(msgspec.Struct):
    """An API key's metadata, without its secret."""

    key_id: str
    name: str
    scopes: list[str]  # read, trade, withdraw, manage
    addresses: list[str]  # allowed addresses or networks; empty allows all
    expires_at_ns: int | None
    created_at_ns: int
    roles: list[str] = []  # the key never exceeds these roles, even after a promotion
    issued_by: str | None = None  # the id of the administrator who issued it to a customer
    issuer_key_id: str | None = None  # the API key that this administrator used
    suspended: bool = False  # that administrator's access has ended, so the key does not work now


class Keys(msgspec.Struct):
    """A user's API keys, oldest first."""

    keys: list[Key]
    password_needed: bool = False  # creating a key requires the password
    issued_keys: int = 0  # the number of customers' keys that this user has issued; known from rules level 16
    suspended_keys: int = 0  # how many of those are suspended


class SuspendedKey(msgspec.Struct):
    """A customer's key that is suspended, because its issuer is no longer an active administrator."""

    user_id: str
    username: str
    key_id: str
    name: str
    issued_by: str  # the issuer's user id


class IssuedKeys(msgspec.Struct):
    """The result of taking over or revoking the keys that a user has issued."""

    user_id: str
    count: int
    receipt: Receipt | None = None


class AccessReceipt(Receipt, frozen=True, kw_only=True):
    """The receipt of a change of a user's status, roles or password."""

    suspended_keys: int = 0  # the customers' keys that this user has issued, and that are now suspended


class NewKey(msgspec.Struct):
    """A new API key. The secret in `key` is shown only once."""

    user_id: str
    key_id: str
    name: str
    key: str  # the secret, which is shown only this once
    receipt: Receipt | None = None

    def __repr__(self) -> str:
        return f"NewKey(key_id={self.key_id!r}, name={self.name!r})"


class KeyEnded(msgspec.Struct):
    """The result of revoking an API key."""

    user_id: str
    message: str
    issued_keys_revoked: int = 0  # the number of customers' keys that `revoke_issued` revoked with it


class SessionEnded(msgspec.Struct):
    """The result of revoking a login session."""

    user_id: str
    message: str


class SecondFactor(msgspec.Struct):
    """A user's two-factor authentication status."""

    state: str  # set, none, or missing (required, and must be set up first)
    required: bool  # the exchange requires it for this user
    set_at_ns: int | None
    recovery_codes: int  # number of unused codes


class NewFactor(msgspec.Struct):
    """A new TOTP secret for an authenticator app. It is shown only once and is inactive until confirmed."""

    secret: str  # base32, for manual entry
    uri: str  # the otpauth:// URI that `qr` encodes
    qr: str  # a QR code image as a data: URL
    setup: str  # send this with the first code to confirm

    def __repr__(self) -> str:
        return "NewFactor()"


class RecoveryCodes(msgspec.Struct):
    """Single-use recovery codes, for logging in without the authenticator app. They are shown only once."""

    user_id: str
    recovery_codes: list[str]
    token: str  # replaces all earlier tokens, which are revoked
    expires_at: int  # seconds since the epoch

    def __repr__(self) -> str:
        return f"RecoveryCodes(user_id={self.user_id!r})"


class FactorEnded(msgspec.Struct):
    """The result of disabling a user's two-factor authentication."""

    user_id: str
    message: str


class OwnFactorEnded(FactorEnded, kw_only=True):
    """The result of turning off your two-factor authentication.

    All your existing access tokens are revoked, and `token` is a new one.
    """

    token: str
    expires_at: int  # seconds since the epoch


class MailSent(msgspec.Struct):
    """The response to a password reset request. It is the same whether or not the user exists."""

    message: str
