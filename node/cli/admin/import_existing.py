"""Checks a user import file against the exchange, to find users who already exist and conflicting names, phone numbers
or email addresses.
"""

from __future__ import annotations

from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace
from typing import Final, cast

import msgspec
import trio

from api.errors import Refused
from api.identity.names import Names
from node.cli.admin.import_requests import REMARK, create
from node.cli.admin.import_rows import CellError, ImportUser, raise_errors
from node.cli.subcommands import pages
from node.exchange.levels.rules import LEVELS, NEWEST
from node.exchange.machine import Machine
from node.exchange.types import FUNDS_FLOWS_KEPT
from node.host.runtime import entropy
from qaexchange import RateLimited, Rejected, SyncClient
from qaexchange.admin import UserRow

USERS_MAX: Final = 1_000_000


class ExistingUser(msgspec.Struct, frozen=True):
    """A user in the import file who already exists on the exchange."""

    user_id: str
    accounts: dict[str, str]  # account ids by name
    funded: frozenset[str]  # ids of the accounts that have received their first deposit


def find_existing_users(
    client: SyncClient, table: Path, wanted: list[ImportUser], secret: bytes, *, existing: bool
) -> dict[str, ExistingUser]:
    """Return, by name, the users in the import file that an earlier import already created.

    With `existing`, also accept users who were created in another way. Raises TableError if a name, phone number or
    email address belongs to another user, or if a first deposit differs from the one already made.
    """
    all_users: list[UserRow] = pages(client.users, USERS_MAX).items
    wrong: list[CellError] = []
    named = trio.run(_match_names, all_users, wanted, wrong)
    if LEVELS[min(client.cluster()["rules"]["level"], NEWEST.level) - 1].unique_contacts:
        wrong += _shared_contacts(all_users, wanted, named)
    found: dict[str, ExistingUser] = {}
    for one in wanted:
        row = named.get(one.username)
        if row is None:
            continue
        if row.status != "active":
            wrong.append(
                CellError(one.line, "username", one.username, f"{row.user_id} is {row.status}; remove the row")
            )
            continue
        known = _existing_accounts(client, one, row.user_id, wrong)
        if existing or known.funded or _has_given_roles(one, row) or _was_imported(client, one, secret):
            found[one.username] = known
        else:
            allowed = (
                f"belongs to {row.user_id}, who was not imported from this machine; use another name, or add --existing"
            )
            wrong.append(CellError(one.line, "username", one.username, allowed))
    raise_errors(table, wrong)
    return found


def _has_given_roles(one: ImportUser, row: UserRow) -> bool:
    """Return True if an existing user has exactly the roles listed in the import file, and these roles show that an
    administrator created the user.

    Self-registered users always have just the Trader role.
    """
    return {*row.roles} == {*one.roles} != {"Trader"}


def _was_imported(client: SyncClient, one: ImportUser, secret: bytes) -> bool:
    """Return True if an earlier `user import` created this existing user.

    The check resends the create-user request with the import's idempotency key. The name is taken, so no user is
    created, but the error shows whether the key was used before. The request counts as a failed login, so use this
    check as a last resort.
    """
    if not secret:
        return False
    try:
        create(client, one, entropy.random_password(), secret)
    except RateLimited:  # the password is checked only if the request id matches
        return True
    except Rejected as refused:
        if refused.name not in ("USERNAME_TAKEN", "REQUEST_ID_REUSED"):
            raise
        return refused.name == "REQUEST_ID_REUSED"
    return True


async def _match_names(
    all_users: list[UserRow], wanted: list[ImportUser], wrong: list[CellError]
) -> dict[str, UserRow]:
    """Match the names in the import file to existing users, and return those users by name. Append an error to `wrong`
    for each new name that the exchange would reject.

    This uses the exchange's own name checks, and treats each new name as taken for the rows after it.
    """
    users = {f"U{number:08d}": row for number, row in enumerate(all_users, 1)}
    usernames = {row.username: row for row in all_users}
    names = Names(cast(Machine, SimpleNamespace(users=users, usernames=usernames)))
    found: dict[str, UserRow] = {}
    for one in wanted:
        if (known := await names.find(one.username)) is not None:
            found[one.username] = cast(UserRow, known)
            continue
        try:
            await names.for_registration(one.username, "")
        except Refused as refused:
            wrong.append(CellError(one.line, "username", one.username, refused.body.message))
        users[f"U{len(users) + 1:08d}"] = usernames[one.username] = cast(UserRow, one)
    return found


def _shared_contacts(all_users: list[UserRow], wanted: list[ImportUser], named: dict[str, UserRow]) -> list[CellError]:
    """Return an error for each phone number or email address in the import file that belongs to another user, on the
    exchange or in an earlier row.
    """
    found = []
    for field in ("phone", "email"):
        whose: dict[str, UserRow | ImportUser] = {
            getattr(row, field): row for row in all_users if row.status != "deleted"
        }
        for one in wanted:
            value = getattr(one, field)
            owner = whose.setdefault(value, one) if value else one
            if owner is not one and owner is not named.get(one.username):
                found.append(
                    CellError(one.line, field, value, f"already belongs to {owner.username}; it must be unique")
                )
    return found


def _existing_accounts(client: SyncClient, one: ImportUser, user_id: str, wrong: list[CellError]) -> ExistingUser:
    """Look up an existing user's accounts and find those that have received their first deposit."""
    accounts = {account.account_name: account.account_id for account in client.accounts(user_id)}
    funded = set()
    for account in one.accounts:
        account_id = accounts.get(account.name)
        paid = _first_deposit(client, account_id) if account.money is not None and account_id is not None else None
        if account_id is None or paid is None:
            continue
        funded.add(account_id)
        if paid and paid != account.money:
            allowed = (
                f"{account_id} already received {paid:f} as its first deposit; put that amount in the file, and add "
                "the rest with `account deposit --for`"
            )
            wrong.append(CellError(account.line, "money", f"{account.money:f}", allowed))
    return ExistingUser(user_id, accounts, frozenset(funded))


def _first_deposit(client: SyncClient, account_id: str) -> Decimal | None:
    """Return the amount that an earlier user import deposited into an account, or None if it made no deposit.

    Return 0 if the amount is unknown because the account's oldest transactions may have been discarded.
    """
    flows = pages(client.transactions, FUNDS_FLOWS_KEPT, account_id).items
    for flow in flows:
        if flow.remark == REMARK:
            return Decimal(flow.amount)
    return Decimal(0) if len(flows) == FUNDS_FLOWS_KEPT else None  # 0: the record may have been evicted
