"""The `qaexchange market` commands that play back recorded market data, and pause, step or speed up the playback."""

from __future__ import annotations

import math
from collections.abc import Sequence
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Final

import typer

from node.cli.cluster import RequestFailed
from node.cli.console.playback_line import describe
from node.cli.durations import duration_seconds
from node.cli.markets.market_files import Files, findings, progress_bar, read_files
from node.cli.markets.read_options import with_read_options
from node.cli.subcommands import group, subcommand
from node.exchange.markets.playback_state import SPEED_MAX, SPEED_SCALE, STEP_NS_MAX
from node.exchange.types import MONEY_SCALE
from node.recordings.model import Day
from node.recordings.options import ReadOptions
from qaexchange import SyncClient
from qaexchange.bodies.admin.playback import Playback
lazy from node.prices.playback.disguise import Disguise
lazy from node.prices.playback.packing import Packer, Target
lazy from node.prices.playback.resolution import playable

app = group("")

UPLOAD_TIMEOUT_S: Final = 120.0
SPEED_HELP: Final = "Playback speed relative to real time, such as 10 or 0.5; `max` plays as fast as possible."


def parse_speed(text: str | float) -> float:
    """Parse a playback speed such as `10` or `10x`. Return 0 for `max`, which means as fast as possible. Raises
    typer.BadParameter.
    """
    word = str(text).strip().lower()
    if word == "max":
        return 0.0
    try:
        value = float(word.removesuffix("x"))
    except ValueError:
        value = math.nan
    least, most = 1 / SPEED_SCALE, SPEED_MAX // SPEED_SCALE
    if not least <= value <= most:
        raise typer.BadParameter(f"the speed must be a number from {least} to {most}, or max; got {text!r}")
    return value


def parse_duration(text: str) -> float:
    """Parse a duration such as `500ms`, `10s`, `5m` or `1h` into seconds. Raises typer.BadParameter."""
    seconds = float(duration_seconds(text.lower(), default_unit="s") or 0)
    if not 0.001 <= seconds <= STEP_NS_MAX / 1e9:
        raise typer.BadParameter(f"give a time from 1ms to {STEP_NS_MAX // 10**9 // 3_600}h, such as 10s; got {text!r}")
    return seconds


def name_of(paths: Sequence[Path]) -> str:
    """Return the display name of a set of recorded market data files: the first file's name, without the directory."""
    first = paths[0].resolve().name
    return first if len(paths) == 1 else f"{first} and {len(paths) - 1} more"


@subcommand(app, draw=describe, timeout_s=UPLOAD_TIMEOUT_S)
@with_read_options
def play(
    client: SyncClient,
    files: Files,
    options: ReadOptions,
    on: Annotated[
        str | None,
        typer.Option(
            "--on",
            metavar="INSTRUMENT",
            help="Play the recorded market data on this listed instrument, shifting the prices to fit it.",
        ),
    ] = None,
    speed: Annotated[float, typer.Option("--speed", parser=parse_speed, metavar="N", help=SPEED_HELP)] = 1.0,
    paused: Annotated[
        bool, typer.Option("--paused", help="Start the playback paused, until `market resume` or `market step`.")
    ] = False,
    blind: Annotated[
        bool, typer.Option("--blind", help="Hide the files, dates, contracts and price level from users.")
    ] = False,
    mixed: Annotated[
        bool,
        typer.Option(
            "--mixed", help="Keep each file's resolution, although ticks and short bars give away longer bars."
        ),
    ] = False,
) -> Playback:
    """Play recorded ticks or bars as orders on the running exchange, adding any contracts that it does not list."""
    status = client.playback()
    recorded_time = status.recorded_time
    if recorded_time and on is not None:
        raise RequestFailed(
            "--on cannot be used on an exchange started with `up --play`, whose clock follows recorded dates"
        )
    with read_files(files, options) as recording, progress_bar() as progress:
        days, snapshots, notes = playable(recording, mixed=mixed, blind=blind)
        for line in (*findings(recording.report), *notes):
            typer.echo(line, err=True)
        disguise = None
        if blind:
            today = int((status.trading_day or "0").replace("-", ""))
            disguise = Disguise(days, listed=[one.instrument_id for one in client.instruments()], after_day=today)
        shown = days if disguise is None else [disguise.day(day) for day in days]
        targets = {} if recorded_time else _targets(client, shown, on)
        packer = Packer(client.upload_recording, disguise=disguise)
        packer.add_days(days, snapshots, targets, lambda done: progress("Uploading", done, len(days)))
        digest = packer.finish(name_of(files), recorded_time=recorded_time)
    started = client.start_playback(digest, speed=speed, paused=paused)
    if started.warning:
        typer.echo(f"warning: {started.warning}", err=True)
    return started


def _targets(client: SyncClient, days: Sequence[Day], on: str | None) -> dict[str, Target]:
    """For each contract in the recorded market data, choose the listed instrument to play it on and a price offset.

    Prices are shifted by whole ticks to the instrument's previous settlement price, unless they already fit the
    instrument's tick size and price limits.
    """
    first_days = {day.contract.instrument_id: day for day in reversed(days)}
    if on is not None and len(first_days) > 1:
        raise RequestFailed(
            f"--on needs data of one contract, but the files have {len(first_days)}; choose one with --instrument"
        )
    listed = {one.instrument_id for one in client.instruments()}
    targets = {}
    for name, day in first_days.items():
        if on is None and name not in listed:
            continue
        instrument = client.instrument(on or name)
        tick = Decimal(instrument.price_tick)
        own = [one for one in days if one.contract.instrument_id == name and one.high]
        lower, upper = ((price or 0) / tick for price in (instrument.lower_limit, instrument.upper_limit))
        same = on is None and tick * MONEY_SCALE == day.contract.tick_units
        fits = same and all(lower <= one.low and one.high <= upper for one in own)
        reference = day.pre_settlement or day.open
        shift = 0 if fits or not reference else int((instrument.pre_settlement or 0) / tick) - reference
        if shift:
            typer.echo(f"{name} plays on {instrument.instrument_id}, moved by {shift:+,} ticks to its price", err=True)
        targets[name] = Target(instrument.instrument_id, shift)
    return targets


@subcommand(app, draw=describe, known=False)
def playback(client: SyncClient) -> Playback:
    """Show the progress and speed of the playback of recorded market data."""
    return client.playback()


@subcommand(app, draw=describe)
def pause(client: SyncClient) -> Playback:
    """Pause the playback of recorded market data. Users can still trade against the current order book."""
    return client.pause_playback()


@subcommand(app, draw=describe)
def speed(
    client: SyncClient, multiple: Annotated[float, typer.Argument(parser=parse_speed, metavar="N", help=SPEED_HELP)]
) -> Playback:
    """Set the playback speed of recorded market data."""
    return client.set_playback_speed(multiple)


@subcommand(app, draw=describe)
def step(
    client: SyncClient,
    duration: Annotated[
        float,
        typer.Argument(
            parser=parse_duration,
            metavar="TIME",
            help="Trading time of the recording to play, such as 500ms, 10s, 5m or 1h.",
        ),
    ],
) -> Playback:
    """Play the next TIME of recorded market data as fast as possible, then pause."""
    return client.step_playback(duration)


@subcommand(app, draw=describe)
def stop(client: SyncClient) -> Playback:
    """Stop playing recorded market data, and remove its orders from the order books."""
    return client.stop_playback()
