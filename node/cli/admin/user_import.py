"""`qaexchange user import`: create users, accounts and first deposits from a table, after validating all of it."""

from __future__ import annotations

import csv
import io
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Final

import msgspec
import typer

from node.cli.admin import import_requests as requests
from node.cli.admin.import_existing import ExistingUser, find_existing_users
from node.cli.admin.import_rows import ImportUser, read_users
from node.cli.cluster import RequestFailed
from node.cli.output import Rows
from node.cli.spreadsheet import as_text, encoding_note
from node.host.runtime import entropy
from node.host.security import private_files
from node.host.terminal.screen import say
from qaexchange import ClientError, SyncClient

PERMISSIONS: Final = frozenset(("CreateUser", "OpenAccount", "DepositWithdraw"))
PROGRESS_EVERY: Final = 100  # users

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
    if dry_run:
        say("Dry run: nothing was imported.", err=True)
        return _all([row for one in wanted for row in _rows(one, known.get(one.username))])
    first = {one.username: entropy.random_password() for one in wanted if one.username not in known}
    if first:
        path = _write(passwords or table.with_name(f"{table.stem}.passwords.csv"), first, named=passwords is not None)
        say(f"Initial passwords are in {path}, {private_files.READERS}.", err=True)
    done: list[Imported] = []
    for number, one in enumerate(wanted, 1):
        try:
            done += _import_user(client, one, known.get(one.username), first.get(one.username, ""), secret)
        except ClientError:
            say(
                f"Stopped at line {one.line}. Run the same command again to resume; nothing is imported twice.",
                err=True,
            )
            raise
        if number % PROGRESS_EVERY == 0 and number < len(wanted):
            say(f"{number} of {len(wanted)} users", err=True)
    return _all(done)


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
        if account.money is not None and (known is None or account_id not in known.funded):
            new = [*new, "money"]
        yield Imported(account.line, one.username, user_id, account.name, account_id, account.money, new, real_name)
        new = []


def _import_user(
    client: SyncClient, one: ImportUser, known: ExistingUser | None, password: str, secret: bytes
) -> list[Imported]:
    """Create the user, accounts and first deposits that do not exist yet. Raises ClientError."""
    user_id = known.user_id if known is not None else requests.create(client, one, password, secret)
    rows = list(_rows(one, known))
    for row in rows:
        row.user_id = user_id
    for row, account in zip(rows, one.accounts, strict=False):  # a user without accounts also has a row
        if row.account_id is None:
            row.account_id = requests.open_account(client, one, user_id, account)
        if "money" in row.new:
            requests.deposit(client, one, account, row.account_id)
    return rows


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
