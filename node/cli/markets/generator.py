"""The `qaexchange market` commands that control the simulated market."""

from __future__ import annotations

from datetime import datetime
from decimal import Decimal
from typing import Annotated, Any, Final

import typer
from rich.console import Group, RenderableType
from rich.text import Text

from node.cli.numbers import decimal
from node.cli.subcommands import group, subcommand
from node.host.terminal.tables import Columns
from qaexchange import SyncClient
from qaexchange.bodies.admin.generator import GeneratorScenario, GeneratorStatus
from qaexchange.calls import ScenarioKind

app = group("")
STOPPED: Final = "The simulated market is stopped. Start it with `qaexchange market generate`."


def _fraction(text: str) -> Decimal:
    """Parse a fraction such as 0.02, or a percentage such as 2%."""
    number, percent, rest = text.strip().replace("％", "%").partition("%")
    return decimal(number + rest) / (100 if percent else 1)


def _number(help_text: str, metavar: str = "N") -> Any:
    return typer.Option(parser=decimal, metavar=metavar, help=help_text)


def _describe(scenario: GeneratorScenario | None) -> str:
    if scenario is None:
        return ""
    size = f" {scenario.change:+.2%}" if scenario.change is not None else ""
    size = f" ×{scenario.factor}" if scenario.factor is not None else size
    end = "settlement" if scenario.end_ns is None else f"{datetime.fromtimestamp(scenario.end_ns / 1e9):%H:%M:%S}"
    return f"{scenario.kind}{size} until {end}"


def status_table(status: GeneratorStatus) -> RenderableType:
    """Render the status of the simulated market, with one row per product."""
    if status.running:
        owner = "; it stops with `qaexchange up`" if status.demo else ""
        headline = f"The simulated market is running with seed {status.seed}{owner}."
    else:
        headline = STOPPED
    rows = [
        [
            one.product,
            str(len(one.instruments)),
            f"{one.profile.volatility:.3%}",
            f"{one.profile.spread:.2f}",
            f"{one.profile.depth:,.0f}",
            f"{one.profile.volume:,.0f}",
            "custom" if one.custom_profile else "typical",
            _describe(one.scenario),
        ]
        for one in status.products
    ]
    titles = ["product", "months", "volatility/min", "spread", "depth", "lots/min", "profile", "scenario"]
    return Group(Text(headline), Columns(titles, rows, right=range(1, 6), spare={1: 2, 6: 1}))


@subcommand(app, draw=status_table)
def generator(client: SyncClient) -> Any:
    """Show whether the simulated market is running, with each product's settings and current scenario."""
    return client.generator()


def _started_or_stopped(status: GeneratorStatus) -> RenderableType:
    return status_table(status) if status.running else Text(STOPPED)


@subcommand(app, draw=_started_or_stopped)
def generate(
    client: SyncClient,
    seed: Annotated[
        int | None, typer.Option(min=0, metavar="N", help="Random seed of the simulated prices; default: a secret one.")
    ] = None,
    history_days: Annotated[
        int,
        typer.Option(min=0, metavar="N", help="Days of past K-lines to generate for contracts that have never traded."),
    ] = 60,
    stop: Annotated[bool, typer.Option("--stop", help="Stop the simulated market and remove its orders.")] = False,
) -> Any:
    """Start a simulated market on all contracts. Users trade against it with their real balances."""
    return client.stop_generator() if stop else client.start_generator(seed=seed, history_days=history_days)


@subcommand(app, draw=status_table)
def scenario(
    client: SyncClient,
    kind: Annotated[ScenarioKind, typer.Argument(help="The scenario to start; `none` ends the current one.")],
    product: Annotated[str | None, typer.Argument(help="Product, such as cu; default: all products.")] = None,
    change: Annotated[
        Decimal | None,
        typer.Option(
            parser=_fraction, metavar="RATE", help="How far the price moves in a `trend` scenario, such as 2% or -0.02."
        ),
    ] = None,
    factor: Annotated[
        Decimal | None, _number("Factor by which the scenario multiplies volatility; default: 5.")
    ] = None,
    minutes: Annotated[
        Decimal | None,
        _number("Length of the scenario in minutes; default: 10, but a locked price limit lasts until settlement."),
    ] = None,
) -> Any:
    """Start a trend, a volatility burst or a locked price limit in the simulated market."""
    return client.set_scenario(kind, product=product, change=change, factor=factor, minutes=minutes)


@subcommand(app, draw=status_table)
def profile(
    client: SyncClient,
    product: Annotated[str, typer.Argument(help="Product, such as cu.")],
    volatility: Annotated[
        Decimal | None,
        typer.Option(parser=_fraction, metavar="RATE", help="Standard deviation of one-minute returns, such as 0.05%."),
    ] = None,
    spread: Annotated[Decimal | None, _number("Mean bid-ask spread, in ticks.", "TICKS")] = None,
    depth: Annotated[Decimal | None, _number("Median size of the best bid and ask.", "LOTS")] = None,
    volume: Annotated[Decimal | None, _number("Mean volume per minute.", "LOTS")] = None,
    clustering: Annotated[
        Decimal | None,
        _number("How much the simulated market's busy and quiet periods differ; 0: not at all, 1: typical."),
    ] = None,
    reset: Annotated[
        bool,
        typer.Option("--reset", help="Restore the product's default volatility, spread, depth, volume and clustering."),
    ] = False,
) -> Any:
    """Set a product's simulated volatility, spread, depth and volume. `market fit` derives them from recorded ticks."""
    values = {"volatility": volatility, "spread": spread, "depth": depth, "volume": volume, "clustering": clustering}
    if reset == any(value is not None for value in values.values()):
        raise typer.BadParameter("give either --reset or at least one value, such as --spread 2")
    return client.reset_generator_profile(product) if reset else client.set_generator_profile(product, **values)
