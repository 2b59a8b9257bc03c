"""Requests of the routes that import users, accounts and entrants. The docstrings appear in OpenAPI."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from api.base.schemas.admin import UserFields
from api.base.schemas.contests import AddEntrant
from api.base.schemas.trading import Body, Code, Id, NewPassword, Text, Units
from qaexchange.bodies.admin.imports import ROWS_MAX

_ROWS = Meta(min_length=1, max_length=ROWS_MAX)


class RowToCheck(Body, frozen=True, kw_only=True):
    """A user, and optionally one of their accounts, that you are about to import."""

    username: Id
    request_id: Text = ""  # The key with which you create this user.
    account_name: Text = ""  # The account's name.
    phone: Text = ""
    email: Text = ""


class CheckImport(Body, frozen=True, kw_only=True):
    rows: Annotated[list[RowToCheck], _ROWS]  # The rows to check. Each is checked on its own.


class UserToImport(UserFields, frozen=True, kw_only=True):
    """A user to create."""

    password: NewPassword  # The first password, of 8 to 72 bytes.
    request_id: Id  # A key that nobody can guess. A row that is sent again with it creates nothing.


class ImportUsers(Body, frozen=True, kw_only=True):
    rows: Annotated[list[UserToImport], _ROWS]  # The users, who are created in this order.
    # Your own password. It is needed for a role of staff, unless you logged in within the last ten minutes.
    own_password: str = ""
    code: Code = ""  # Your two-factor code, if you send `own_password` and use two-factor authentication.


class AccountToImport(Body, frozen=True, kw_only=True):
    """An account to open, unless the user has one with this name."""

    user_id: Id  # The account's owner.
    account_name: Id  # A name for the account.
    first_deposit: Units | None = None  # Yuan to deposit, unless an import has already funded this account.


class ImportAccounts(Body, frozen=True, kw_only=True):
    rows: Annotated[list[AccountToImport], _ROWS]  # The accounts, which are opened in this order.


class EntrantToImport(AddEntrant, frozen=True, kw_only=True):
    """A user to add to a contest. With a `password`, the user is created first; otherwise the user must exist."""

    request_id: Id  # A key that nobody can guess. A row that is sent again with it creates no second user.


class ImportEntrants(Body, frozen=True, kw_only=True):
    rows: Annotated[list[EntrantToImport], _ROWS]  # The entrants, who are added in this order.
