"""`qaexchange market fit`: calibrate the simulated market to recorded ticks."""

from __future__ import annotations

from collections import Counter
from contextlib import nullcontext
from decimal import Decimal
from itertools import chain
from typing import Annotated, Final

import msgspec
import typer

from api.base.schemas.encoding import encode
from node.cli.credentials import connected
from node.cli.markets.market_files import Files, read_files
from node.cli.markets.read_options import with_read_options
from node.cli.options import AsOption, ConfigOption
from node.cli.subcommands import group
from node.host.terminal.screen import console
from node.host.terminal.tables import Columns
from node.prices.generator import fit as fitting
from node.prices.generator.statistics import COMPARED, Statistics, TooShort, measure
from node.recordings.errors import RecordingError
from node.recordings.model import Contract
from node.recordings.options import ReadOptions

app = group("")

DAYS_MAX: Final = 10  # only the newest days of a recording are measured


@app.command()
@with_read_options
def fit(
    files: Files,
    options: ReadOptions,
    apply: Annotated[
        str | None,
        typer.Option(
            metavar="PRODUCT",
            help="Apply the fitted settings to this product's simulated market on the running exchange.",
        ),
    ] = None,
    json: Annotated[bool, typer.Option("--json", help="Print JSON, with all fields.")] = False,
    config: ConfigOption = None,
    user: AsOption = None,
) -> None:
    """Fit the simulated market's settings to the most traded contract in tick files, and compare their statistics."""
    contract, real = _measure(files, options)
    with console().status("Simulating") if console().is_terminal else nullcontext():
        fitted = fitting.fit(real)
        generated = fitting.typical_statistics(fitted, real.price)
    values = {name: Decimal(f"{value:.6f}") for name, value in msgspec.structs.asdict(fitted).items()}
    if apply is not None:
        with connected(config, user=user) as client:
            client.set_generator_profile(apply, **values)
    if json:
        result = {"instrument_id": contract.instrument_id, "profile": values, "recorded": real, "generated": generated}
        typer.echo(encode(result))
        return
    rows = [[title, *(format(getattr(one, name), form) for one in (real, generated))] for name, title, form in COMPARED]
    titles = [f"{contract.instrument_id}, {real.minutes:,} minutes", "recorded", "generated"]
    console().print(Columns(titles, rows, right=(1, 2)))
    if apply is None:
        words = " ".join(f"--{name} {value.normalize():f}" for name, value in values.items())
        typer.echo(f"To use this profile, run:\nqaexchange market profile {contract.product} {words}")
    else:
        typer.echo(f"The profile of {apply} was set.")


def _measure(files: Files, options: ReadOptions) -> tuple[Contract, Statistics]:
    """Return the most traded contract in tick files, with its statistics. Raises RecordingError."""
    with read_files(files, options) as recording:
        days = [day for day in recording.days if not day.period]
        if not days:
            raise RecordingError("the files have only bars; fitting needs ticks with a bid and an ask", str(files[0]))
        volumes: Counter[Contract] = Counter()
        for day in days:
            volumes[day.contract] += day.volume
        ((contract, _),) = volumes.most_common(1)
        own = [day for day in days if day.contract == contract][-DAYS_MAX:]
        try:
            return contract, measure(chain.from_iterable(map(recording.snapshots, own)))
        except TooShort as error:
            raise RecordingError(f"{contract.instrument_id}: {error}", str(files[0])) from None
