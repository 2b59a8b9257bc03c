"""What commands came to, where `api.client` hands on the receipt alone."""

from __future__ import annotations

from decimal import Decimal

import msgspec


class Registered(msgspec.Struct):
    """A new user. `repeated`: the id of the request was known already, and this is its user."""

    user_id: str
    username: str
    roles: list[str]
    message: str = ""
    repeated: bool = False


class FundsMoved(msgspec.Struct):
    """Money in or out of an account. A repeated request is answered without `kind` and `balance`."""

    account_id: str
    amount: Decimal
    kind: str = ""  # deposit, withdraw, bank_in, bank_out
    balance: Decimal | None = None
    repeated: bool = False


class TokensRevoked(msgspec.Struct):
    """Every token of a user is void."""

    user_id: str
    message: str


class DelaysLifted(msgspec.Struct):
    """The user may try to log in again at once."""

    user_id: str
    message: str


class ProfileSet(msgspec.Struct):
    user_id: str


class NewPassword(TokensRevoked, kw_only=True):
    """Every token of a user is void, but for this one."""

    token: str
    expires_at: int  # seconds since the epoch
    keys: list[str] | None = None  # names of those of programs that go on; nodes before 0.9.0 do not say


class Recovered(msgspec.Struct):
    """An administrator is in again."""

    token: str
    expires_at: int  # seconds since the epoch
    user_id: str
    username: str
    roles: list[str]


class RolesChanged(msgspec.Struct):
    user_id: str
    roles: list[str]
    message: str


class UserStatus(msgspec.Struct):
    """`closed_accounts`: those that were deleted with their user."""

    user_id: str
    status: str  # active, frozen, deleted
    reason: str | None
    closed_accounts: list[str] = []


class AccountFreeze(msgspec.Struct):
    account_id: str
    freeze_type: str  # none, trading, withdraw, full
    allow_close: bool
    reason: str | None


class AccountClosed(msgspec.Struct):
    account_id: str
    status: str


class LimitsSet(msgspec.Struct):
    """Limits of an account, or of what it may hold in one instrument."""

    account_id: str
    instrument_id: str | None


class InstrumentStatus(msgspec.Struct):
    instrument_id: str
    status: str
    reason: str | None


class PricesSet(msgspec.Struct):
    """How many settlement prices a day was given."""

    trading_day: str | None
    count: int


class CalendarSet(msgspec.Struct):
    calendar_id: str
    exchange_id: str


class Done(msgspec.Struct):
    message: str


class Withdrawn(msgspec.Struct):
    """An announcement was taken back."""

    announcement_id: str
    message: str
