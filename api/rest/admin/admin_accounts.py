"""Routes for administering all users' accounts."""

from __future__ import annotations

from functools import partial
from itertools import islice
from typing import Any, Final

from api.access.identity.permissions import P, any_of
from api.base.errors import Refused
from api.base.schemas import admin as schemas
from api.operations.commands import admin as admin_commands
from api.operations.queries import state as queries_state
from api.operations.responses import admin as admin_views
from api.operations.responses import objects as render
from api.rest.admin.blocks import change_block
from api.rest.admin.cash import move_cash
from api.rest.admin.serial import serial
from api.rest.route import Call, Result, Route, read, write
from node.exchange import rejects
from node.exchange.commands import CloseAccount
from node.exchange.funds import account_rules
from node.exchange.funds.ledger import Account

VIEW: Final = any_of(P.VIEW_ALL_ACCOUNTS)
FREEZE: Final = any_of(P.FREEZE_ACCOUNT)
CLOSE: Final = any_of(P.CLOSE_ACCOUNT)
FUND: Final = any_of(P.DEPOSIT_WITHDRAW)
ORDERS_SHOWN: Final = 200


async def accounts(call: Call) -> Result:
    """List all accounts, oldest first."""
    query: schemas.AccountQuery = call.query
    sought, sees_names = query.search.casefold(), call.principal.may(P.VIEW_USERS)

    def wanted(account: Account) -> bool:
        names = [account.account_id, render.account_name(account)]
        if sees_names:
            names += account.user.username, account.user.real_name
        return (
            query.status in ("", admin_views.account_status(account))
            and query.start_ns <= account.created_ns <= query.end_ns
            and any(sought in name.casefold() for name in names)
        )

    total = None if query.status or query.bounded or sought else len(call.context.machine.accounts)
    scanner = call.services.scanner
    row = partial(admin_views.account_row, names=sees_names)
    return Result(await scanner.page("accounts", scanner.accounts(), query, row, wanted, total))


def _named(call: Call) -> Account:
    account_id = call.path["account_id"]
    account = call.context.machine.accounts.get(account_id)
    if account is None:
        raise Refused(rejects.ACCOUNT_NOT_FOUND, f"account_id {account_id!r}", zh=account_id)
    return account


async def account(call: Call) -> Result:
    """Get one account. Its positions and newest open orders are included if the caller may view those of all users."""
    found, principal = _named(call), call.principal
    data: dict[str, Any] = {"account_info": admin_views.account_row(found, principal.may(P.VIEW_USERS))}
    data["payment_needed"] = admin_views.payment_needed(call.context.machine, found)
    data["in_contest"] = found.entrant is not None
    if principal.may(P.VIEW_ALL_POSITIONS):
        data |= queries_state.positions([found])
    if principal.may(P.VIEW_ALL_ORDERS):
        live = islice(reversed(found.live.values()), ORDERS_SHOWN)
        data |= {"orders": [render.order_body(order) for order in live], "orders_total": len(found.live)}
    return Result(data)


@serial("account {account_id}")
async def freeze(call: Call) -> Result:
    """Freeze an account for trading, for withdrawals, or both.

    A freeze that would allow something which the current one blocks is rejected.
    """
    return await change_block(call, admin_commands.freeze_account(call.principal, _named(call), call.body))


@serial("account {account_id}")
async def unfreeze(call: Call) -> Result:
    """Unfreeze an account."""
    body: schemas.Reason = call.body
    command = admin_commands.unfreeze_account(call.principal, _named(call).account_id, body.reason)
    return await change_block(call, command)


async def close(call: Call) -> Result:
    """Close an account permanently. It must have no money, positions or open orders."""
    return await call.submit(CloseAccount(_named(call).account_id, call.principal.user_id))


@serial("account {account_id}")
async def limits(call: Call) -> Result:
    """Change an account's order limits and rules. Omitted ones stay. The response has all the resulting `limits`."""
    account = _named(call)
    command = admin_commands.set_account_limits(call.context.machine, call.principal, account, call.body)
    rules = command.rules or account_rules.values_of(account)
    result = await call.submit(command)
    result.data["limits"] = admin_views.order_limits(
        command.orders_alive, command.order_turnover_units, command.order_volume, rules
    )
    return result


async def deposit(call: Call) -> Result:
    """Deposit money into any account, with an optional remark."""
    return await move_cash(call, admin_commands.deposit_for(call.principal, call.body, call.context.machine))


async def withdraw(call: Call) -> Result:
    """Withdraw money from any account, with an optional remark."""
    return await move_cash(call, admin_commands.withdraw_for(call.principal, call.body, call.context.machine))


ROUTES: Final[tuple[Route, ...]] = (
    read("/admin/accounts", VIEW, accounts, query=schemas.AccountQuery),
    read("/admin/accounts/<account_id>", VIEW, account),
    write("POST", "/admin/accounts/<account_id>/freeze", FREEZE, freeze, schemas.FreezeAccount),
    write("POST", "/admin/accounts/<account_id>/unfreeze", FREEZE, unfreeze, schemas.Reason),
    write("POST", "/admin/accounts/<account_id>/close", CLOSE, close),
    write("PUT", "/admin/accounts/<account_id>/limits", FREEZE, limits, schemas.SetAccountLimits),
    write("POST", "/admin/deposit", FUND, deposit, schemas.MoveFundsFor),
    write("POST", "/admin/withdraw", FUND, withdraw, schemas.MoveFundsFor),
)
