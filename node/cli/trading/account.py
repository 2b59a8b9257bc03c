"""`qaexchange account`: trading accounts and their funds."""

from __future__ import annotations

from decimal import Decimal
from typing import Annotated, Any, Literal

import typer

from node.cli.numbers import decimal
from node.cli.subcommands import (
    AccountOption,
    Limit,
    MoneyArgument,
    Reason,
    RequestId,
    group,
    moved,
    own_account,
    pages,
    subcommand,
)
from qaexchange import SyncClient
from qaexchange.admin import FreezeReceipt, FreezeType

app = group("Manage accounts: open, deposit, withdraw, view statements, freeze.")

AccountArgument = Annotated[str, typer.Argument(metavar="ACCOUNT", help="Account id, such as ACC_00000007.")]
OptionalAccount = Annotated[
    str | None, typer.Argument(metavar="[ACCOUNT]", help="Account id or name; optional if you have only one account.")
]
Remark = Annotated[
    str | None, typer.Option(metavar="TEXT", help="Text for the statement, such as a bank reference; needs --for.")
]
ForAccountOption = Annotated[
    str | None, typer.Option("--for", metavar="ID", help="Act on another user's account (administrators only).")
]
ROW = "account_id account_name balance available margin risk_ratio"


@subcommand(app)
def open(
    client: SyncClient,
    name: Annotated[str, typer.Argument(help="Name for the new account.")],
    cash: Annotated[
        int, typer.Option("--cash", min=0, help="Initial deposit in yuan, if self-service funding is enabled.")
    ] = 0,
    user_id: Annotated[
        str, typer.Option("--for", metavar="USER_ID", help="Open it for this user (administrators only).")
    ] = "",
    request_id: RequestId = None,
) -> Any:
    """Open an account."""
    return client.open_account(name, init_cash=cash, user_id=user_id, request_id=request_id)


@subcommand(app, ROW)
def list_(client: SyncClient) -> Any:
    """List your accounts."""
    return client.accounts()


@subcommand(app)
def show(client: SyncClient, account: OptionalAccount = None) -> Any:
    """Show an account's balance, margin and available funds."""
    return client.account(own_account(client, account))


@subcommand(app, "instrument_id volume_long volume_short float_profit margin last_price")
def positions(client: SyncClient, account: AccountOption = None) -> Any:
    """List an account's positions."""
    return client.positions(own_account(client, account))


@subcommand(app, "instrument_id side volume open_price open_day trade_id? float_profit")
def lots(client: SyncClient, account: AccountOption = None) -> Any:
    """List an account's positions lot by lot, in the order in which they close."""
    return client.lots(own_account(client, account))


@subcommand(app)
def deposit(
    client: SyncClient,
    amount: MoneyArgument,
    account: AccountOption = None,
    other_account: ForAccountOption = None,
    request_id: RequestId = None,
    remark: Remark = None,
) -> Any:
    """Deposit money into an account."""
    if other_account is not None:
        receipt = client.deposit_for(other_account, amount, remark=remark, request_id=request_id)
        return moved(client, other_account, amount, receipt)
    _check_no_remark(remark)
    own = own_account(client, account)
    return moved(client, own, amount, client.deposit(own, amount, request_id=request_id))


@subcommand(app)
def withdraw(
    client: SyncClient,
    amount: MoneyArgument,
    account: AccountOption = None,
    other_account: ForAccountOption = None,
    request_id: RequestId = None,
    remark: Remark = None,
) -> Any:
    """Withdraw money, up to the account's withdrawal quota."""
    if other_account is not None:
        receipt = client.withdraw_for(other_account, amount, remark=remark, request_id=request_id)
        return moved(client, other_account, -amount, receipt)
    _check_no_remark(remark)
    own = own_account(client, account)
    return moved(client, own, -amount, client.withdraw(own, amount, request_id=request_id))


def _check_no_remark(remark: str | None) -> None:
    if remark is not None:
        raise typer.BadParameter("only a movement with --for takes a remark", param_hint="--remark")


@subcommand(app)
def transfer(
    client: SyncClient,
    bank: Annotated[str, typer.Argument(help="Bank id, as listed by `qaexchange account banks`.")],
    amount: MoneyArgument,
    to_bank: Annotated[
        bool, typer.Option("--to-bank", help="Transfer from the account to the bank, instead of the reverse.")
    ] = False,
    account: AccountOption = None,
    request_id: RequestId = None,
) -> Any:
    """Transfer money between a bank and an account."""
    signed = -amount if to_bank else amount
    own = own_account(client, account)
    return moved(client, own, signed, client.transfer(own, bank, signed, request_id=request_id))


@subcommand(app, "id name")
def banks(client: SyncClient, account: AccountOption = None) -> Any:
    """List the banks available for transfers."""
    return client.banks(own_account(client, account))


@subcommand(app, "time_ns transaction_type amount balance_after bank? remark?")
def funds(client: SyncClient, account: AccountOption = None, limit: Limit = 50) -> Any:
    """List an account's funds transactions, newest first."""
    return pages(client.transactions, limit, own_account(client, account))


@subcommand(app)
def statement(
    client: SyncClient,
    day: Annotated[str, typer.Argument(metavar="YYYY-MM-DD", help="A settled trading day.")],
    account: AccountOption = None,
    text: Annotated[bool, typer.Option("--text", help="Print it as brokers send it, with trades and lots.")] = False,
) -> Any:
    """Show an account's statement for a settled trading day."""
    if text:
        return client.statement_text(own_account(client, account), day).text
    return client.statement(own_account(client, account), day)


@subcommand(app)
def equity(client: SyncClient, account: AccountOption = None) -> Any:
    """Show an account's equity curve over the settled days."""
    return client.equity_curve(own_account(client, account))


@subcommand(app)
def margin(client: SyncClient, account: AccountOption = None) -> Any:
    """Show an account's margin by instrument."""
    return client.margin(own_account(client, account))


@subcommand(app, "account_id user_id? account_name balance available risk_level? status")
def all(
    client: SyncClient,
    status: Annotated[
        Literal["active", "frozen", "closed"] | None, typer.Option(help="Show only accounts with this status.")
    ] = None,
    limit: Limit = 50,
) -> Any:
    """List the accounts of all users (administrators only)."""
    return pages(client.all_accounts, limit, status=status)


def _frozen(receipt: FreezeReceipt) -> str:
    closing = "" if receipt.allow_close else ", which also blocks closing orders"
    return f"done, at log index {receipt.log_index}: the account has a {receipt.freeze_type} freeze{closing}"


@subcommand(app, draw=_frozen)
def freeze(
    client: SyncClient,
    account: AccountArgument,
    reason: Annotated[
        str, typer.Option("--reason", metavar="TEXT", help="Reason for the freeze, shown to the account's owner.")
    ],
    what: Annotated[
        FreezeType, typer.Option("--what", help="What the freeze blocks: opening positions, withdrawals, or both.")
    ] = "trading",
) -> Any:
    """Freeze an account."""
    return client.freeze_account(account, what, reason)


@subcommand(app)
def unfreeze(client: SyncClient, account: AccountArgument, reason: Reason = "") -> Any:
    """Unfreeze an account."""
    return client.unfreeze_account(account, reason=reason)


@subcommand(app)
def limit(
    client: SyncClient,
    account: AccountArgument,
    daily_loss: Annotated[
        Decimal | None,
        typer.Option("--daily-loss", metavar="YUAN", parser=decimal, help="Daily loss limit; 0 for none."),
    ] = None,
    total_lots: Annotated[
        int | None, typer.Option("--total-lots", min=0, help="Most lots in all contracts together; 0 for no limit.")
    ] = None,
    products: Annotated[
        str | None,
        typer.Option("--products", metavar="LIST", help="Products that it may open, such as cu,rb; or all, or none."),
    ] = None,
    order_volume: Annotated[
        int | None, typer.Option("--order-volume", min=0, help="Most lots in one order; 0 for the contract's limit.")
    ] = None,
    orders_alive: Annotated[
        int | None, typer.Option("--orders-alive", min=0, help="Most live orders; 0 for the exchange's limit.")
    ] = None,
) -> Any:
    """Set an account's rules and order limits. Those that you leave out stay."""
    receipt = client.set_account_limits(
        account,
        orders_alive=orders_alive,
        order_volume=order_volume,
        daily_loss=daily_loss,
        total_lots=total_lots,
        allowed_products=_allowed_products(products),
        all_products=True if products == "all" else None,
    )
    return receipt.limits


def _allowed_products(text: str | None) -> list[str] | None:
    if text is None or text == "all":
        return None
    return [] if text == "none" else [code.strip() for code in text.split(",")]


@subcommand(app)
def close(client: SyncClient, account: AccountArgument) -> Any:
    """Close an empty account permanently."""
    return client.close_account(account)
