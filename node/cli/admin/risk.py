"""`qaexchange risk`: commands for risk managers."""

from __future__ import annotations

from typing import Annotated, Any

import typer
from rich.console import Group, RenderableType

from node.cli.subcommands import PAGE_SIZE, Limit, MoneyArgument, group, pages, subcommand
from node.host.terminal.tables import Columns
from qaexchange import SyncClient
from qaexchange.admin import FundPage, RiskLevel

app = group("Monitor account risk, liquidate accounts and manage the insurance fund.")


@subcommand(
    app,
    "account_id user_id?? balance margin_used available? risk_ratio risk_level liquidating? payment_needed? "
    "owner_name?",
)
def accounts(
    client: SyncClient,
    level: Annotated[RiskLevel | None, typer.Option("--level", help="Show only accounts at this risk level.")] = None,
    limit: Limit = 50,
    riskiest_first: Annotated[
        bool, typer.Option("--riskiest-first", help="Sort by risk ratio, instead of listing the oldest first.")
    ] = False,
) -> Any:
    """List open accounts with their risk at the latest prices."""
    return pages(client.risk_accounts, limit, risk_level=level, riskiest_first=riskiest_first or None)


@subcommand(app)
def summary(client: SyncClient) -> Any:
    """Show margin totals across all accounts."""
    return client.margin_summary()


@subcommand(app, "time_ns account_id previous_level? risk_level margin? balance? risk_ratio")
def alerts(client: SyncClient, limit: Limit = 50) -> Any:
    """List changes of account risk levels, newest first."""
    return pages(client.risk_alerts, limit)


@subcommand(app, "liquidation_id account_id status reason? closed_volume loss started_at_ns?")
def liquidations(client: SyncClient, limit: Limit = 50) -> Any:
    """List forced liquidations, running ones first."""
    return pages(client.liquidations, limit)


def fund_table(page: FundPage) -> RenderableType:
    """Render the insurance fund's totals, followed by the accounts in debt."""
    message = (
        f"The insurance fund holds {page.fund:,}; accounts owe {page.debts:,}, of which {page.uncovered:,} are "
        "not covered."
    )
    if not page.items:
        return message
    rows = [[one.account_id, one.user_id, f"{one.debt:,}"] for one in page.items]
    return Group(message, Columns(["account", "user", "debt"], rows, right=(2,)))


@subcommand(app, draw=fund_table)
def fund(
    client: SyncClient,
    limit: Annotated[
        int, typer.Option("--limit", "-n", min=1, max=PAGE_SIZE, help="Maximum number of accounts to show.")
    ] = 50,
) -> Any:
    """Show the insurance fund and the accounts in debt."""
    return client.insurance_fund(page_size=limit)


@subcommand(app)
def set_fund(client: SyncClient, amount: MoneyArgument) -> Any:
    """Set the balance of the insurance fund."""
    return client.set_insurance_fund(amount)


@subcommand(app)
def cover(
    client: SyncClient,
    account: Annotated[str, typer.Argument(metavar="ACCOUNT", help="Account id, such as ACC_00000007.")],
) -> Any:
    """Pay off an account's entire debt from the insurance fund."""
    return client.cover_debt(account)


@subcommand(app)
def liquidate(
    client: SyncClient,
    account: Annotated[str, typer.Argument(metavar="ACCOUNT", help="Account id, such as ACC_00000007.")],
    reason: Annotated[str, typer.Option("--reason", metavar="TEXT", help="Reason to record with the liquidation.")],
) -> Any:
    """Liquidate all positions of an account."""
    return client.force_liquidate(account, reason)
