"""Rows and results of the calls that import users, accounts and entrants."""

from __future__ import annotations

from collections.abc import Sequence
from decimal import Decimal
from typing import Final, Required, TypedDict

import msgspec

from qaexchange.bodies.contests import Entrant

ROWS_MAX: Final = 50  # per request


class RowToCheck(TypedDict, total=False):
    """A user, and optionally one of their accounts, that you are about to import."""

    username: Required[str]
    request_id: str
    account_name: str
    phone: str
    email: str


class UserToImport(TypedDict, total=False):
    """A user to create. Choose a `request_id` that nobody can guess, and keep it when you send the row again."""

    username: Required[str]
    password: Required[str]
    request_id: Required[str]
    roles: Sequence[str]
    phone: str
    email: str
    real_name: str


class AccountToImport(TypedDict, total=False):
    """An account to open, unless the user has one with this name. `first_deposit` is in yuan."""

    user_id: Required[str]
    account_name: Required[str]
    first_deposit: Decimal | int | None


class EntrantToImport(TypedDict, total=False):
    """A user to add to a contest. With a `password`, the user is created first."""

    username: Required[str]
    name: Required[str]
    request_id: Required[str]
    student_number: str
    password: str | None
    group: str | None


class CheckedRow(msgspec.Struct, kw_only=True):
    """The part of a row of an import that the exchange already has."""

    name_problem: str = ""  # why no user can be created with this name; empty if it is free, or is this row's user
    user_id: str | None = None  # the user who has this name, if any
    status: str = ""  # that user's status: active, frozen or deleted
    roles: list[str] = []  # that user's roles
    is_imported: bool = False  # that user was created with this row's `request_id`
    account_id: str | None = None  # that user's account with this name, if any
    # The yuan that an import deposited into that account, or null if none did. 0: too long ago to tell.
    first_deposit: Decimal | None = None
    phone_owner: str = ""  # the name of another user who has this phone number, if it must be unique
    email_owner: str = ""  # the name of another user who has this email address, if it must be unique


class CheckedRows(msgspec.Struct):
    """The result of checking rows before an import."""

    rows: list[CheckedRow]  # one for each row of the request
    unique_contacts: bool  # True at the old rules levels at which users cannot share a phone number or email address


class ImportedUser(msgspec.Struct):
    """A user that an import has created."""

    user_id: str
    username: str


class ImportedUsers(msgspec.Struct):
    """The result of importing users."""

    rows: list[ImportedUser]  # the request's first rows, which are done; send the others again


class ImportedAccount(msgspec.Struct):
    """An account that an import has opened or found."""

    account_id: str
    warning: str = ""  # about its freeze, its limits, its liquidation, or a deposit that was not made


class ImportedAccounts(msgspec.Struct):
    """The result of importing accounts."""

    rows: list[ImportedAccount]  # the request's first rows, which are done; send the others again


class ImportedEntrants(msgspec.Struct):
    """The result of importing entrants."""

    rows: list[Entrant]  # the request's first rows, which are done; send the others again
