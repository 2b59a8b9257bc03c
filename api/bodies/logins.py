"""How a user comes in: sessions that go on, and keys of programs."""

from __future__ import annotations

import msgspec

from api.bodies.receipts import Receipt


class Session(msgspec.Struct):
    """What goes on by the tokens of one login."""

    session_id: str
    began_at_ns: int
    address: str  # that it came from
    client: str  # the program, as it calls itself
    current: bool  # the one that asks
    new_address: bool = False  # where its user had never logged in from


class Sessions(msgspec.Struct):
    """The newest first."""

    sessions: list[Session]


class Key(msgspec.Struct):
    """What a program shows instead of a password; the key itself is not known to anybody else."""

    key_id: str
    name: str
    scopes: list[str]  # read, trade, withdraw
    addresses: list[str]  # that may use it, also as networks; empty: all
    expires_at_ns: int | None
    created_at_ns: int


class Keys(msgspec.Struct):
    """The oldest first."""

    keys: list[Key]
    password_needed: bool = False  # for a new one


class NewKey(msgspec.Struct):
    """A key, shown this once."""

    user_id: str
    key_id: str
    name: str
    key: str
    receipt: Receipt | None = None

    def __repr__(self) -> str:
        return f"NewKey(key_id={self.key_id!r}, name={self.name!r})"


class KeyEnded(msgspec.Struct):
    user_id: str
    message: str


class SessionEnded(msgspec.Struct):
    user_id: str
    message: str


class SecondFactor(msgspec.Struct):
    """What a login asks for beside the password."""

    state: str  # set, none, or missing: nothing can be done without it
    required: bool  # by the exchange, of this user
    set_at_ns: int | None
    recovery_codes: int  # that are left


class NewFactor(msgspec.Struct):
    """The secret of an app, shown this once; it is not in force yet."""

    secret: str  # in base32, to be typed
    uri: str  # otpauth://…, which `qr` holds, too
    qr: str  # a picture, as a data: address
    setup: str  # to be sent with the first code

    def __repr__(self) -> str:
        return "NewFactor()"


class RecoveryCodes(msgspec.Struct):
    """Each opens once, in the place of a code of the app. They are shown this once."""

    user_id: str
    recovery_codes: list[str]
    token: str  # every older one is void
    expires_at: int  # seconds since the epoch

    def __repr__(self) -> str:
        return f"RecoveryCodes(user_id={self.user_id!r})"


class FactorEnded(msgspec.Struct):
    user_id: str
    message: str


class OwnFactorEnded(FactorEnded, kw_only=True):
    """Every token of a user is void, but for this one."""

    token: str
    expires_at: int  # seconds since the epoch


class MailSent(msgspec.Struct):
    """The same, whether there is such a user or not."""

    message: str
