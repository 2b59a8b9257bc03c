"""Checks a user import file against the exchange, to find users who already exist and conflicting names, phone numbers
or email addresses.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import msgspec

from api.access.identity.names import NewNames
from node.cli.admin.import_requests import user_request_id
from node.cli.admin.import_rows import CellError, ImportUser, raise_errors
from qaexchange import SyncClient
from qaexchange.bodies.admin.imports import ROWS_MAX, CheckedRow, RowToCheck


class ExistingUser(msgspec.Struct, frozen=True):
    """A user in the import file who already exists on the exchange."""

    user_id: str
    accounts: dict[str, str]  # account ids by name
    funded: frozenset[str]  # ids of the accounts that have received their first deposit
    undecided: frozenset[str]  # ids of the accounts with too many transactions to tell


def find_existing_users(
    client: SyncClient, table: Path, wanted: list[ImportUser], secret: bytes, *, existing: bool
) -> dict[str, ExistingUser]:
    """Return, by name, the users in the import file that an earlier import already created.

    With `existing`, also accept users who were created in another way. Raises TableError if a name, phone number or
    email address belongs to another user, or if a first deposit differs from the one already made.
    """
    checked, unique_contacts = _check(client, wanted, secret)
    wrong = list(_shared_contacts(wanted, checked)) if unique_contacts else []
    new_names = NewNames()
    known_users: dict[str, ExistingUser] = {}
    for user in wanted:
        row = checked[user.username][0]
        problem = row.name_problem
        if row.user_id is None:
            if not problem and not new_names.add(user.username):
                problem = "looks like a name in an earlier row; use another name"
        elif row.status != "active":
            problem = f"{row.user_id} is {row.status}; remove the row"
        else:
            known = _existing_user(user, row.user_id, checked[user.username], wrong)
            known_users[user.username] = known
            if not (existing or known.funded or row.is_imported or _has_given_roles(user, row)):
                problem = (
                    f"belongs to {row.user_id}, who was not imported from this machine; use another name, or add "
                    "--existing"
                )
        if problem:
            wrong.append(CellError(user.line, "username", user.username, problem))
    raise_errors(table, wrong)
    return known_users


def _check(client: SyncClient, wanted: list[ImportUser], secret: bytes) -> tuple[dict[str, list[CheckedRow]], bool]:
    """Ask the exchange about each account, and each user without one. Return its results by user name, and True if
    phone numbers and email addresses must be unique.
    """
    rows: list[RowToCheck] = []
    for user in wanted:
        request_id = user_request_id(user.username, secret) if secret else ""
        person = RowToCheck(username=user.username, request_id=request_id, phone=user.phone, email=user.email)
        names = [account.name for account in user.accounts] or [""]
        rows += [{**person, "account_name": name} for name in names]
    checked: dict[str, list[CheckedRow]] = {user.username: [] for user in wanted}
    unique_contacts = False
    for start in range(0, len(rows), ROWS_MAX):
        batch = rows[start : start + ROWS_MAX]
        response = client.check_import(batch)
        unique_contacts = response.unique_contacts
        for row, result in zip(batch, response.rows, strict=True):
            checked[row["username"]].append(result)
    return checked, unique_contacts


def _has_given_roles(user: ImportUser, row: CheckedRow) -> bool:
    """Return True if an existing user has exactly the roles listed in the import file, and these roles show that an
    administrator created the user.

    Self-registered users always have just the Trader role.
    """
    return {*row.roles} == {*user.roles} != {"Trader"}


def _shared_contacts(wanted: list[ImportUser], checked: dict[str, list[CheckedRow]]) -> Iterator[CellError]:
    """Yield an error for each phone number or email address in the import file that belongs to another user, on the
    exchange or in an earlier row.
    """
    owners: dict[str, str] = {}
    for user in wanted:
        row = checked[user.username][0]
        for field, contact, owner in (("phone", user.phone, row.phone_owner), ("email", user.email, row.email_owner)):
            if not contact:
                continue
            owner = owner or owners.setdefault(contact, user.username)
            if owner != user.username:
                yield CellError(user.line, field, contact, f"already belongs to {owner}; it must be unique")


def _existing_user(user: ImportUser, user_id: str, rows: list[CheckedRow], wrong: list[CellError]) -> ExistingUser:
    """Collect an existing user's accounts, and append an error for each first deposit that differs from the file's."""
    accounts: dict[str, str] = {}
    funded: set[str] = set()
    undecided: set[str] = set()
    for account, row in zip(user.accounts, rows, strict=False):  # a user without accounts also has a row
        if row.account_id is None:
            continue
        accounts[account.name] = row.account_id
        if account.money is None or row.first_deposit is None:
            continue
        if row.first_deposit == 0:
            undecided.add(row.account_id)
            continue
        funded.add(row.account_id)
        if row.first_deposit != account.money:
            allowed = (
                f"{row.account_id} already received {row.first_deposit:f} as its first deposit; put that amount in "
                "the file, and add the rest with `account deposit --for`"
            )
            wrong.append(CellError(account.line, "money", f"{account.money:f}", allowed))
    return ExistingUser(user_id, accounts, frozenset(funded), frozenset(undecided))
