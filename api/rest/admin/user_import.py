"""Routes that import users, accounts and first deposits, many in each request."""

from __future__ import annotations

from functools import partial
from hashlib import blake2b
from typing import Final

import trio

from api.access.identity.names import NewNames
from api.access.identity.normalization import canonical_name
from api.access.identity.permissions import P, any_of
from api.base.errors import Refused
from api.base.schemas import imports as schemas
from api.base.schemas.admin import MoveFundsFor
from api.base.schemas.trading import BodyReader, OpenAccount, ReadQuery
from api.operations.commands import admin as admin_commands
from api.operations.commands import liquidation_warnings
from api.operations.commands import trading as trading_commands
from api.operations.responses import admin as admin_views
from api.operations.responses.objects import money
from api.rest.admin.import_batches import count_done, create_users, prepare_rows, prepare_user, submit_rows
from api.rest.admin.serial import serial
from api.rest.identity.recent_login import grants_staff_role, require_recent_login
from api.rest.route import Access, Call, Result, Route, write
from api.rest.trading.account import inheritance_warning
from node.exchange import rejects
from node.exchange.commands import Command, Deposit
from node.exchange.funds.cash_flows import newest_first
from node.exchange.funds.ledger import Account
from node.exchange.identity.users import User
from node.exchange.machine import Machine
from node.exchange.types import FUNDS_FLOWS_KEPT
from qaexchange.bodies.admin import imports as bodies

IMPORT: Final = any_of(P.CREATE_USER)  # administrators only, and never an API key
REMARK: Final = "first deposit, from a table"


async def check(call: Call) -> Result:
    """Find out which users, accounts and first deposits of an import exist already. This changes nothing."""
    body: schemas.CheckImport = call.body
    rows = []
    for row in body.rows:
        rows.append(await _check_row(call, row))
        await trio.lowlevel.checkpoint()
    return Result(bodies.CheckedRows(rows, call.context.machine.rules.unique_contacts))


async def _check_row(call: Call, row: schemas.RowToCheck) -> bodies.CheckedRow:
    machine = call.context.machine
    user = await call.services.names.find(row.username)
    checked = bodies.CheckedRow(
        phone_owner=_other_owner(machine, row.phone, user), email_owner=_other_owner(machine, row.email, user)
    )
    if user is None:
        try:
            await call.services.names.for_registration(row.username, "")
        except Refused as refused:
            checked.name_problem = refused.body.message
        return checked
    view = admin_views.user_row(user)
    checked.user_id = user.user_id
    checked.status = view["status"]
    checked.roles = view["roles"]
    checked.is_imported = bool(row.request_id) and user.registration_id == row.request_id
    account = _named_account(user, row.account_name)
    if account is not None:
        checked.account_id = account.account_id
        paid_units = _first_deposit(account)
        checked.first_deposit = None if paid_units is None else money(paid_units)
    return checked


def _other_owner(machine: Machine, contact: str, user: User | None) -> str:
    """Return the name of another user who has a phone number or email address that must be unique, if any."""
    owner = machine.contacts.get(contact) if machine.rules.unique_contacts else None
    return "" if owner is None or owner is user else owner.username


def _named_account(user: User, name: str) -> Account | None:
    """Return the user's account with this name. The accounts of finished contests do not count.

    Users may open more accounts with the same name. Then return the one that an import has funded, or else the newest.
    """
    accounts = [account for account in user.accounts.values() if account.account_name == name and not account.retired]
    for account in accounts:
        if _first_deposit(account) is not None:
            return account
    return accounts[-1] if accounts else None


def _first_deposit(account: Account) -> int | None:
    """Return the money units that an import deposited into an account, or None if none did.

    Return 0 if that is unknown, because the account's oldest transactions may have been evicted.
    """
    for flow in newest_first(account):
        if flow.moved.remark == REMARK:
            return flow.moved.amount_units
    return 0 if len(account.flows) == FUNDS_FLOWS_KEPT else None


async def import_users(call: Call) -> Result:
    """Create up to 50 users.

    The response lists the first rows, which are done; send the others again. An error is about the first row. Later
    rows may be done all the same, and sending a row again never creates a second user.
    """
    body: schemas.ImportUsers = call.body
    if any(grants_staff_role(row.roles) for row in body.rows):
        await require_recent_login(call, "creating a member of staff", body.own_password, body.code)
    registrations = await prepare_rows(body.rows, partial(prepare_user, call, NewNames()))
    outcomes = await create_users(call, registrations)
    results = [outcome for outcome in outcomes[: count_done(outcomes)] if isinstance(outcome, Result)]
    users = [call.context.machine.users[result.data["user_id"]] for result in results]
    rows = [bodies.ImportedUser(user.user_id, user.username) for user in users]
    return Result(bodies.ImportedUsers(rows), results[-1].receipt)


@serial("import of accounts")
async def import_accounts(call: Call) -> Result:
    """Open up to 50 accounts, and make their first deposits.

    The response lists the first rows, which are done; send the others again. An error is about the first row. Later
    rows may be done all the same. Sending a row again never opens a second account or deposits twice, and a row with
    another amount is rejected.
    """
    body: schemas.ImportAccounts = call.body
    machine = call.context.machine
    call.principal.require(any_of(P.DEPOSIT_WITHDRAW))
    checked = await prepare_rows(body.rows, partial(_check_account, call))
    opened = await submit_rows(call, [opening if account is None else None for account, opening in checked])
    rows: list[bodies.ImportedAccount] = []
    deposits: list[Deposit | None] = []
    for row, (account, _), outcome in zip(body.rows, checked, opened, strict=False):
        account_id = "" if account is None else account.account_id
        warnings = []
        if isinstance(outcome, Result):
            account_id = outcome.data["account_id"]
            warnings.append(inheritance_warning(machine, outcome))
        deposit = None
        if account_id and row.first_deposit is not None:
            deposit, deposit_warnings = _deposit(call, account_id, row)
            warnings += deposit_warnings
        deposits.append(deposit)
        rows.append(bodies.ImportedAccount(account_id, "; ".join(filter(None, warnings))))
        await trio.lowlevel.checkpoint()
    funded = await submit_rows(call, deposits)
    receipts = [outcome.receipt for outcome in (*opened, *funded) if isinstance(outcome, Result)]
    return Result(bodies.ImportedAccounts(rows[: count_done(opened, funded)]), receipts[-1] if receipts else None)


async def _check_account(call: Call, row: schemas.AccountToImport) -> tuple[Account | None, Command]:
    """Return a row's account if it exists, and the command that would open it. Raises ApiError."""
    await trio.lowlevel.checkpoint()
    user = call.principal.user_of(call.context.machine, row.user_id, P.VIEW_ALL_ACCOUNTS)
    account = _named_account(user, row.account_name)
    if row.first_deposit is not None:
        trading_commands.check_amount("first_deposit", row.first_deposit)
        paid_units = None if account is None else _first_deposit(account)
        if paid_units and paid_units != row.first_deposit:
            raise Refused(
                rejects.REQUEST_ID_REUSED,
                f"first_deposit {money(row.first_deposit)}: the account already received {money(paid_units)} as its "
                "first deposit",
                zh=f"该账户已有首笔入金 {money(paid_units)} 元",
            )
    request_id = _request_id("account", user, row.account_name)
    opening = OpenAccount(account_name=row.account_name, user_id=user.user_id, request_id=request_id)
    return account, trading_commands.open_account(call.context, call.principal, opening)


def _deposit(call: Call, account_id: str, row: schemas.AccountToImport) -> tuple[Deposit | None, list[str]]:
    """Return the command that makes a row's first deposit, or None if there is none to make, and any warnings."""
    assert row.first_deposit is not None
    machine = call.context.machine
    user = call.principal.user_of(machine, row.user_id, P.VIEW_ALL_ACCOUNTS)
    account = user.accounts.get(account_id)
    if account is None:  # an earlier import opened it, and it has since been transferred, or closed and evicted
        return None, [f"{account_id} no longer belongs to {user.username}, so nothing was deposited"]
    paid_units = _first_deposit(account)
    if paid_units == 0:
        return None, [f"{account_id} has too many transactions to find a first deposit, so nothing was deposited"]
    if paid_units is not None:
        return None, []
    request_id = _request_id("money", user, row.account_name)
    payment = MoveFundsFor(account_id=account_id, amount=row.first_deposit, remark=REMARK, request_id=request_id)
    command = admin_commands.deposit_for(call.principal, payment)
    assert isinstance(command, Deposit)
    return command, liquidation_warnings.about_cash(machine, command)


def _request_id(step: str, user: User, account_name: str) -> str:
    """Return the idempotency key of one step of an account's import. Every release must derive the same keys."""
    message = "\n".join([step, canonical_name(user.username), account_name]).encode()
    return f"table:{blake2b(message, digest_size=16).hexdigest()}"


ROUTES: Final[tuple[Route, ...]] = (
    Route("POST", "/admin/import/check", IMPORT, Access.READ, check, ReadQuery, BodyReader(schemas.CheckImport)),
    write("POST", "/admin/import/users", IMPORT, import_users, schemas.ImportUsers),
    write("POST", "/admin/import/accounts", IMPORT, import_accounts, schemas.ImportAccounts),
)
