"""`qaexchange market`: market data and instrument administration."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Final

import typer
from msgspec.structs import asdict
from rich.console import RenderableType

from node.cli.admin.previews import AccountLimit, DryRun, change_preview
from node.cli.cluster import RequestFailed
from node.cli.console.playback_line import describe
from node.cli.markets import follow, generator, holiday_files, market_files, market_fit, market_import, playback
from node.cli.numbers import decimal
from node.cli.output import format_value, title
from node.cli.subcommands import Limit, Reason, group, subcommand
from node.cli.trading.live_book import LiveBook, book_table
from node.host.terminal.tables import Columns
from node.terms.products import shipped
from qaexchange import SyncClient
from qaexchange.admin import HolidaysAdded, Phase
from qaexchange.bodies.admin.playback import Playback
from qaexchange.bodies.admin.previews import ChangePreview
from qaexchange.bodies.admin.products import ProductRow
from qaexchange.calls import Period
from qaexchange.models import QueryResult

app = group("View market data, manage instruments, and play a recorded or simulated market.")
app.add_typer(market_files.app)
app.add_typer(market_import.app)
app.add_typer(generator.app)
app.add_typer(market_fit.app)
app.add_typer(playback.app)
app.add_typer(follow.app)

Instrument = Annotated[
    str,
    typer.Argument(
        metavar="INSTRUMENT",
        help="Contract id, or a product such as cu or SHFE.cu to select its main (most active) contract.",
    ),
]
Contract = Annotated[str, typer.Argument(metavar="INSTRUMENT", help="Contract id, as shown by `market instruments`.")]
ContractOrProduct = Annotated[
    str,
    typer.Argument(
        metavar="INSTRUMENT", help="Contract id, or a product such as cu for all its months, even later ones."
    ),
]
BAR: Final = ("open", "high", "low", "close", "volume", "turnover", "open_interest")
Depth = Annotated[
    int, typer.Option("--depth", "-d", min=1, max=50, help="Number of price levels to show on each side of the book.")
]


@subcommand(app, "instrument_id name?? last_price lower_limit? upper_limit? volume open_interest? phase simulated")
def instruments(
    client: SyncClient,
    main: Annotated[bool, typer.Option("--main", help="List only the main contract of each product.")] = False,
    product: Annotated[str | None, typer.Option(help="List only the months of this product, such as cu.")] = None,
    status: Annotated[str | None, typer.Option(help="List only those with this status, such as suspended.")] = None,
) -> Any:
    """List all instruments."""
    return client.instruments(main=main or None, product=product, status=status)


def product_table(rows: list[ProductRow]) -> RenderableType:
    lines = []
    for row in rows:
        changes = " ".join(f"{name}={value}" for name, value in asdict(row.changes).items() if value is not None)
        lines.append([row.product_id, row.name, row.status, row.main_instrument_id, changes])
    return Columns(["product", "name", "status", "main contract", "changes"], lines)


@subcommand(app, draw=product_table)
def products(client: SyncClient) -> Any:
    """List the products, with the terms that administrators have changed for all their months."""
    return client.products()


def _is_product(client: SyncClient, name: str) -> bool:
    """Return True if a name stands for a product. The exchange resolves that to a contract with another code."""
    contract = client.instrument(name).instrument_id
    return name.casefold() not in (contract.casefold(), contract.partition(".")[2].casefold())


@subcommand(app)
def show(client: SyncClient, instrument: Instrument) -> Any:
    """Show an instrument's terms and daily statistics."""
    return client.instrument(instrument)


@subcommand(app, draw=book_table)
def book(
    client: SyncClient,
    instrument: Instrument,
    depth: Depth = 10,
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Keep updating until Ctrl-C.")] = False,
) -> Any:
    """Show the order book."""
    if follow:
        return LiveBook(client, client.instrument(instrument).instrument_id, depth)
    return client.orderbook(instrument, depth=depth)


@subcommand(app)
def band(
    client: SyncClient,
    instrument: Contract,
    rate: Annotated[
        Decimal,
        typer.Argument(
            parser=decimal,
            metavar="RATE",
            help="How far from the last price an order may trade, such as 0.02 for 2%; 0: no limit.",
        ),
    ],
) -> Any:
    """Set the price band: how far from the last price an order may trade on arrival."""
    return client.set_price_band(instrument, rate)


@subcommand(app)
def tick(client: SyncClient, instrument: Instrument) -> Any:
    """Show the best bid and ask, and daily statistics."""
    return client.tick(instrument)


@subcommand(app, "trade_time_ns trade_id price volume direction busted!")
def trades(client: SyncClient, instrument: Instrument, limit: Limit = 20) -> Any:
    """List recent trades, newest first."""
    return client.market_trades(instrument, limit=limit)


def bar_table(answer: QueryResult) -> RenderableType:
    """Render the main columns of K-lines as a table. JSON output has all columns."""
    at = {name: answer.columns.index(name) for name in ("timestamp", *BAR)}
    rows = [
        [
            datetime.fromtimestamp(row[at["timestamp"]] / 1e9).astimezone().strftime("%Y-%m-%d %H:%M:%S"),
            *(format_value(name, row[at[name]]) for name in BAR),
        ]
        for row in answer.rows
    ]
    titles = ["from", *map(title, BAR)]
    return Columns(titles, rows, right=range(1, len(titles)), spare={titles.index("turnover"): 1})


@subcommand(app, draw=bar_table, timeout_s=30.0)
def klines(
    client: SyncClient,
    instrument: Instrument,
    period: Annotated[Period, typer.Option(help="Length of one K-line.")] = "1m",
    limit: Limit = 100,
) -> Any:
    """Show the latest completed K-lines, oldest first."""
    return client.klines(instrument, period=period, limit=limit)


@subcommand(app, "calendar_id exchange_id phase next_change_ns last_holiday")
def sessions(client: SyncClient) -> Any:
    """Show each trading calendar's current trading phase and the last holiday that it lists."""
    return client.session_state().calendars


def _holidays_summary(added: HolidaysAdded) -> str:
    if not added.calendars:
        return (
            "No holidays were added: all instruments trade around the clock, also on holidays. "
            "To move last trading days, add the dates to [market] holidays in cluster.toml."
        )
    if not added.changed:
        return f"{', '.join(added.calendars)}: all of these holidays were already known."
    return f"{', '.join(added.changed)}: holidays added."


@subcommand(app, draw=_holidays_summary)
def holidays(
    client: SyncClient,
    file: Annotated[
        Path | None,
        typer.Argument(
            metavar="[FILE]",
            help="CSV with one date per line, or TOML. Default: the holidays shipped with this release.",
        ),
    ] = None,
) -> Any:
    """Add holidays to all trading calendars."""
    try:
        days = holiday_files.read(file) if file is not None else shipped().holidays
    except ValueError as error:
        raise RequestFailed(str(error)) from None
    return client.add_holidays([str(day) for day in days])


@subcommand(app)
def force(
    client: SyncClient,
    exchange: Annotated[
        str, typer.Argument(metavar="EXCHANGE", help="Exchange code, such as SHFE, or the id of one trading calendar.")
    ],
    phase: Annotated[Phase, typer.Argument(help="Trading phase to enter.")],
) -> Any:
    """Force the instruments of one exchange, such as SHFE, into a trading phase until the next scheduled phase
    change.
    """
    return client.force_session(exchange, phase)


@subcommand(app)
def suspend(client: SyncClient, instrument: ContractOrProduct, reason: Reason = "") -> Any:
    """Suspend trading in a contract or a whole product. Orders can still be cancelled."""
    if _is_product(client, instrument):
        return client.set_product_status(instrument, "suspended", reason=reason)
    return client.set_instrument_status(instrument, "suspended", reason=reason)


@subcommand(app)
def open_(client: SyncClient) -> Any:
    """Start continuous trading in every contract, also outside its hours. Suspensions and a halt stay."""
    return client.open_market()


@subcommand(app)
def close(client: SyncClient) -> Any:
    """End trading in every contract. Those with trading hours follow them again from their next change."""
    return client.close_market()


@subcommand(app)
def halt(
    client: SyncClient,
    reason: Reason = "",
    cancel_orders: Annotated[
        bool, typer.Option("--cancel-orders", help="Also cancel all resting and conditional orders.")
    ] = False,
) -> Any:
    """Halt all trading until `market resume --all`. Orders can still be cancelled."""
    return client.halt_market(reason=reason, cancel_orders=cancel_orders)


@subcommand(app, draw=describe, draws=Playback)
def resume(
    client: SyncClient,
    instrument: Annotated[
        str | None,
        typer.Argument(
            metavar="[INSTRUMENT]",
            help="Contract or product to resume; omit it to resume the playback of recorded market data.",
        ),
    ] = None,
    reason: Reason = "",
    whole_market: Annotated[
        bool, typer.Option("--all", help="End `market halt`. Contracts that you suspended stay suspended.")
    ] = False,
) -> Any:
    """Resume trading in a suspended contract or product, or in the halted market. With none of these, resume the paused
    playback of a recording.
    """
    if whole_market:
        if instrument is not None:
            raise typer.BadParameter(f"give either --all or {instrument}, not both")
        return client.resume_market()
    if instrument is None:
        return client.resume_playback()
    if _is_product(client, instrument):
        return client.set_product_status(instrument, "active", reason=reason)
    return client.set_instrument_status(instrument, "active", reason=reason)


@subcommand(app)
def create(
    client: SyncClient,
    instrument: Annotated[
        str, typer.Argument(metavar="INSTRUMENT", help="Instrument id as EXCHANGE.code, such as SHFE.ag2712.")
    ],
    pre_settlement: Annotated[
        Decimal, typer.Argument(parser=decimal, metavar="PRICE", help="Reference price for the first trading day.")
    ],
    term: Annotated[
        list[str] | None,
        typer.Option(
            "--term", "-t", metavar="NAME=VALUE", help="Set a contract term, such as volume_max=100; repeatable."
        ),
    ] = None,
    band: Annotated[
        Decimal | None,
        typer.Option(
            parser=decimal,
            metavar="RATE",
            help="How far from the last price an order may trade, such as 0.02; default: no limit.",
        ),
    ] = None,
) -> Any:
    """List a new instrument, which can be traded at once. Omitted terms come from its product, including the
    price limits and, unless it has passed, the last trading day.
    """
    return client.list_instrument(instrument, pre_settlement, price_band_rate=band, **_terms(term))


@subcommand(app, draw=change_preview, draws=ChangePreview)
def modify(
    client: SyncClient,
    instrument: ContractOrProduct,
    term: Annotated[
        list[str] | None,
        typer.Option(
            "--term", "-t", metavar="NAME=VALUE", help="Contract term to change, such as volume_max=100; repeatable."
        ),
    ] = None,
    dry_run: DryRun = False,
    limit: AccountLimit = 50,
    reset: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME", help="Term that a product's later months take from cluster.toml again; repeatable."
        ),
    ] = None,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Go on even if that liquidates accounts.")] = False,
) -> Any:
    """Change the terms of a contract or a whole product. --dry-run shows which accounts' risk levels would change.

    A change that starts liquidations needs --yes.
    """
    if not (term or reset):
        raise typer.BadParameter("give at least one term to change, such as volume_max=100", param_hint="--term")
    terms = _terms(term)
    preview: Callable[..., ChangePreview] = client.preview_instrument
    change: Callable[..., Any] = client.modify_instrument
    if _is_product(client, instrument):
        preview = partial(client.preview_product, reset=reset or None)
        change = partial(client.modify_product, reset=reset or None)
    elif reset:
        raise typer.BadParameter(f"{instrument} is one contract; name its product", param_hint="--reset")
    if dry_run:
        return preview(instrument, limit=limit, **terms)
    if not yes and (count := preview(instrument, limit=1, **terms).liquidations_total):
        raise RequestFailed(
            f"nothing was changed, because this would start liquidations (accounts: {count:,}). "
            "Add --dry-run to see the accounts, or --yes to change the terms anyway"
        )
    return change(instrument, **terms)


@subcommand(app)
def delist(client: SyncClient, instrument: Contract) -> Any:
    """Delist an instrument that has no open positions."""
    return client.delist(instrument)


def _terms(given: list[str] | None) -> Any:
    """Parse `NAME=VALUE` options, converting numeric values. The node validates names and values."""
    terms: dict[str, Any] = {}
    for text in given or ():
        name, equals, value = text.partition("=")
        if not equals:
            raise typer.BadParameter(f"{text!r} must have the form NAME=VALUE", param_hint="--term")
        try:
            terms[name] = int(value) if value.isdecimal() else decimal(value)
        except typer.BadParameter:
            terms[name] = value
    return terms
