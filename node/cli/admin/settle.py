"""`qaexchange settle` and `settlements`: end-of-day settlement."""

from __future__ import annotations

import time
from decimal import Decimal
from typing import Annotated, Any, Final

import typer
lazy from rich.console import Console
lazy from rich.progress import Progress

from node.cli.admin.previews import AccountLimit, DryRun, settlement_preview
from node.cli.cluster import RequestFailed
from node.cli.numbers import decimal
from node.cli.subcommands import Limit, pages, subcommand
from node.host.terminal.screen import say
from qaexchange import ClientError, SyncClient
from qaexchange.admin import Settlement, SettlementPrice
from qaexchange.bodies.admin.previews import SettlementPreview

POLL_S: Final = 0.2

app = typer.Typer(add_completion=False)
history = typer.Typer(add_completion=False)


@subcommand(app, draw=settlement_preview, draws=SettlementPreview, timeout_s=30.0)
def settle(
    client: SyncClient,
    day: Annotated[
        str | None, typer.Argument(metavar="[YYYY-MM-DD]", help="Trading day to settle, which must be the open one.")
    ] = None,
    price: Annotated[
        list[str] | None,
        typer.Option(
            "--price",
            "-p",
            metavar="INSTRUMENT=PRICE",
            help="Set a settlement price; repeatable. Default: computed from the trades.",
        ),
    ] = None,
    dry_run: DryRun = False,
    limit: AccountLimit = 50,
    remove_price: Annotated[
        str | None,
        typer.Option("--remove-price", metavar="INSTRUMENT", help="Remove a price that was set, and settle nothing."),
    ] = None,
) -> Any:
    """Settle a trading day: mark to market, issue statements and open the next day.

    A settlement cannot be undone, so name its day. You may leave it out from 15:00 on that day's own date, before the
    exchange's first settlement, and in a dry run.
    """
    if remove_price is not None:
        if price or dry_run:
            raise RequestFailed("--remove-price cannot be combined with --price or --dry-run")
        return client.remove_settlement_price(remove_price, trading_day=day or _default_day(client))
    prices = [parse_price(text) for text in price or ()]
    if dry_run:
        return client.preview_settlement(trading_day=day, prices=prices, limit=limit)
    day = day or _default_day(client)
    result = _settle_at(client, day, prices) if prices else client.settle(day)
    return _wait(client, result) if result.status == "running" else result


def _default_day(client: SyncClient) -> str:
    """Return the open trading day. Raises RequestFailed if another day could be meant."""
    session = client.session_state()
    if session.trading_day is None:
        raise RequestFailed("no trading day is open yet")
    if session.default_day is None:
        settled = f"{session.settled_today} was already settled today, and " if session.settled_today else ""
        raise RequestFailed(
            f"nothing was changed: {settled}the open trading day is {session.trading_day}. If you mean that day, "
            f"name it, as in `qaexchange settle {session.trading_day}`"
        )
    return session.default_day


def _settle_at(client: SyncClient, day: str, prices: list[SettlementPrice]) -> Settlement:
    """Set prices and settle. If the settlement is rejected, restore the prices that were set before."""
    before = {one.instrument_id: one.settlement_price for one in client.settlement_prices().prices}
    client.set_settlement_prices(prices, trading_day=day)
    try:
        return client.settle(day)
    except ClientError as error:
        if not error.may_have_run:
            for price in prices:
                _restore(client, day, price["instrument_id"], before)
        raise


def _restore(client: SyncClient, day: str, name: str, before: dict[str, Decimal | None]) -> None:
    try:
        old = before.get(client.instrument(name).instrument_id)
        if old is None:
            client.remove_settlement_price(name, trading_day=day)
        else:
            client.set_settlement_price(name, old, trading_day=day)
    except ClientError as error:
        say(f"warning: your price for {name} may still be set for {day}: {error.message}", err=True)


def parse_price(text: str) -> SettlementPrice:
    instrument, _, value = text.partition("=")
    return {"instrument_id": instrument, "settlement_price": decimal(value)}


def _wait(client: SyncClient, result: Settlement) -> Settlement:
    """Show a progress bar until the settlement finishes."""
    console = Console(stderr=True)
    with Progress(console=console, transient=True, disable=not console.is_terminal) as progress:
        bar = progress.add_task(f"settling {result.settlement_date}", total=result.total_accounts or None)
        while result.status == "running":
            time.sleep(POLL_S)
            result = client.settlement(result.settlement_date)
            progress.update(bar, completed=result.settled_accounts, total=result.total_accounts or None)
    return result


@subcommand(history, "settlement_date total_accounts total_commission liquidations? next_trading_day?")
def settlements(client: SyncClient, limit: Limit = 50) -> Any:
    """List the settled trading days, newest first."""
    return pages(client.settlements, limit)
