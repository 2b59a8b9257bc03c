"""`qaexchange user import`: create users, accounts and first deposits from a table, after validating all of it."""

from __future__ import annotations

import csv
import io
from collections.abc import Callable, Iterator
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Final

import msgspec
import typer

from node.cli.admin import import_requests as requests
from node.cli.admin.import_existing import ExistingUser, find_existing_users
from node.cli.admin.import_rows import ImportUser, read_users
from node.cli.cluster import RequestFailed
from node.cli.output import Rows
from node.cli.recent_login import OwnPassword
from node.cli.spreadsheet import as_text, encoding_note
from node.host.runtime import entropy
from node.host.security import private_files
from node.host.terminal.screen import say
from qaexchange import SyncClient
from qaexchange.bodies.admin.imports import ROWS_MAX, AccountToImport, ImportedUser, UserToImport

PERMISSIONS: Final = frozenset(("CreateUser", "OpenAccount", "DepositWithdraw"))
PROGRESS_EVERY: Final = 2 * ROWS_MAX  # users

TableArgument = Annotated[Path, typer.Argument(metavar="TABLE", help="CSV file, as saved by a spreadsheet.")]
DryRunOption = Annotated[
    bool, typer.Option("--dry-run", help="Show what would be imported, without changing anything.")
]
ExistingOption = Annotated[
    bool, typer.Option("--existing", help="Let the file name existing users that `user import` did not create.")
]
PasswordsOption = Annotated[
    Path | None,
    typer.Option(
        "--passwords",
        metavar="FILE",
        help="File to create for the initial passwords; default: in the same directory as the CSV file.",
    ),
]


class Imported(msgspec.Struct):
    """One output row of `user import`: an account, or a user without accounts. An id is None if the user or account has
    not been created yet.
    """

    line: int
    username: str
    user_id: str | None
    account_name: str | None = None
    account_id: str | None = None
    money: Decimal | None = None
    new: list[str] = []  # parts that this import creates: "user", "account", "money"
    real_name: str | None = None  # as the table was read


def import_(
    client: SyncClient,
    table: TableArgument,
    dry_run: DryRunOption = False,
    existing: ExistingOption = False,
    passwords: PasswordsOption = None,
) -> Any:
    """Import users, accounts and first deposits from a table. Running it again adds only what is new."""
    wanted, read = read_users(table)
    say(encoding_note(table, read.encoding), err=True)
    if read.unused:
        say(f"Unknown columns are ignored: {', '.join(map(repr, read.unused))}.", err=True)
    if lacking := PERMISSIONS - {*client.me().permissions}:
        raise RequestFailed(
            f"this command needs the permissions {', '.join(sorted(lacking))}; add `--as admin`, or another user who "
            "has them"
        )
    secret = requests.key(make=not dry_run)
    known = find_existing_users(client, table, wanted, secret, existing=existing)
    _warn_of_undecided(wanted, known)
    if dry_run:
        say("Dry run: nothing was imported.", err=True)
        return _all([row for one in wanted for row in _rows(one, known.get(one.username))])
    first = {one.username: entropy.random_password() for one in wanted if one.username not in known}
    if first:
        path = _write(passwords or table.with_name(f"{table.stem}.passwords.csv"), first, named=passwords is not None)
        say(f"Initial passwords are in {path}, {private_files.READERS}.", err=True)
    report = {user.username: list(_rows(user, known.get(user.username))) for user in wanted}
    import_users = partial(OwnPassword(client).send, client.import_users)
    for start in range(0, len(wanted), ROWS_MAX):
        users = wanted[start : start + ROWS_MAX]
        _create_users(import_users, [user for user in users if user.username not in known], first, secret, report)
        _open_accounts(client, [row for user in users for row in report[user.username]])
        count = start + len(users)
        if count % PROGRESS_EVERY == 0 and count < len(wanted):
            say(f"{count} of {len(wanted)} users", err=True)
    return _all([row for rows in report.values() for row in rows])


def _warn_of_undecided(wanted: list[ImportUser], known: dict[str, ExistingUser]) -> None:
    """Name the rows that get no deposit because their account may already have received it."""
    for user in wanted:
        existing = known.get(user.username)
        if existing is None:
            continue
        for account in user.accounts:
            account_id = existing.accounts.get(account.name)
            if account_id in existing.undecided:
                reason = f"{account_id} has too many transactions to find a first deposit"
                say(f"line {account.line}: {reason}, so it gets none", err=True)


def _all(rows: list[Imported]) -> Rows:
    return Rows(rows, len(rows))


def _rows(one: ImportUser, known: ExistingUser | None) -> Iterator[Imported]:
    """Yield the `user import` report rows for one user, one per account. Each shows the existing ids and what is still
    to be created.
    """
    user_id, new = (known.user_id, []) if known is not None else (None, ["user"])
    real_name = one.real_name or None
    if not one.accounts:
        yield Imported(one.line, one.username, user_id, new=new, real_name=real_name)
    for account in one.accounts:
        account_id = known.accounts.get(account.name) if known is not None else None
        if account_id is None:
            new = [*new, "account"]
        if account.money is not None and (known is None or account_id not in known.funded | known.undecided):
            new = [*new, "money"]
        yield Imported(account.line, one.username, user_id, account.name, account_id, account.money, new, real_name)
        new = []


def _create_users(
    import_users: Callable[..., list[ImportedUser]],
    users: list[ImportUser],
    passwords: dict[str, str],
    secret: bytes,
    report: dict[str, list[Imported]],
) -> None:
    """Create users, and add their ids to their rows of the report. Raises ClientError."""
    new_users = [
        UserToImport(
            username=user.username,
            password=passwords[user.username],
            roles=user.roles,
            phone=user.phone,
            email=user.email,
            real_name=user.real_name,
            request_id=requests.user_request_id(user.username, secret),
        )
        for user in users
    ]
    results = requests.send_rows(import_users, new_users, [user.line for user in users])
    for user, result in zip(users, results, strict=True):
        for row in report[user.username]:
            row.user_id = result.user_id


def _open_accounts(client: SyncClient, rows: list[Imported]) -> None:
    """Open the missing accounts of these rows of the report, and make the missing deposits. Raises ClientError."""
    rows = [row for row in rows if "account" in row.new or "money" in row.new]
    accounts = []
    for row in rows:
        assert row.user_id is not None and row.account_name is not None
        accounts.append(AccountToImport(user_id=row.user_id, account_name=row.account_name, first_deposit=row.money))
    results = requests.send_rows(client.import_accounts, accounts, [row.line for row in rows])
    for row, result in zip(rows, results, strict=True):
        row.account_id = result.account_id
        if result.warning:
            say(f"line {row.line}: {result.warning}", err=True)


def _write(path: Path, first: dict[str, str], *, named: bool) -> Path:
    """Write the initial passwords to a new file and return its path. Raises RequestFailed."""
    text = io.StringIO()
    writer = csv.writer(text)
    writer.writerow(["username", "password"])
    writer.writerows([as_text(name), as_text(password)] for name, password in first.items())
    data = b"\xef\xbb\xbf" + text.getvalue().encode()  # spreadsheets need the BOM to detect UTF-8
    return write_passwords(path, data, named=named)


def write_passwords(path: Path, data: bytes, *, named: bool) -> Path:
    """Write new users' passwords to a file that only its owner can read, and return its path. Raises RequestFailed.

    If the file exists and its name was not chosen by the user, add a number to the name.
    """
    for number in range(1, 2 if named else 1_000):
        new = path if number == 1 else path.with_name(f"{path.stem}-{number}{path.suffix}")
        try:
            private_files.write_new(new, data)
        except FileExistsError:
            continue
        except OSError as error:
            raise RequestFailed(f"{new}: {error.strerror or error}; nothing was done") from error
        if new != path:
            say(f"If {path} or another earlier file lists a user of {new.name}, that password does not work.", err=True)
        return new
    raise RequestFailed(f"{path}: already exists and may hold passwords; nothing was imported. Name another file")
