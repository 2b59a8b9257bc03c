"""`qaexchange up --play`: prepares an exchange whose clock follows the timestamps of recorded market data.

An exchange's time never goes back, so each recording gets its own data directory inside the configured one.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import Annotated, Final

import typer

from api.rest.admin.playback import speed_units
from node.cli.markets.market_files import findings, progress_bar, read_files
from node.cli.markets.playback import name_of, parse_speed
from node.cli.markets.read_options import with_read_options
from node.exchange.commands import Command
from node.host.config.loader import ClusterConfig, find_config, load_config
from node.host.errors import OperatorError
from node.host.runtime import processes
from node.host.security import disk_identity
from node.ops.local.cluster import check_free
from node.prices.playback import opening
from node.prices.playback.disguise import Disguise
from node.prices.playback.exchanges import (
    PlayedExchange,
    candidates,
    directory_name,
    find_exchanges,
    fingerprint_of,
    save_fingerprint,
)
from node.prices.playback.files import Manifest, decode
from node.prices.playback.packing import Packer
from node.prices.playback.resolution import playable
from node.prices.playback.store import Store
from node.recordings.imports import bar_commands, tick_commands
from node.recordings.model import DAILY, Day
from node.recordings.options import ReadOptions

DATA_DIR: Final = "QAEXCHANGE_DATA_DIR"
LISTED_MAX: Final = 10
HISTORY_PERIODS: Final = (60, 300, 900, 1_800, 3_600, DAILY)


@dataclass(frozen=True, kw_only=True)
class PlayRequest:
    """The options of `qaexchange up` for playing back recorded market data."""

    files: Sequence[Path]
    options: ReadOptions
    history: Sequence[Path] = ()
    speed: float = 1.0  # 0: as fast as possible
    paused: bool = False
    restart: bool = False
    blind: bool = False
    mixed: bool = False


def parse_request(
    files: list[Path],
    history: list[Path],
    speed: str | None,
    more: list[str],
    *,
    paused: bool,
    restart: bool,
    blind: bool = False,
    mixed: bool = False,
) -> PlayRequest:
    """Validate the playback options of `qaexchange up --play`.

    `more` holds the arguments that the main parser did not recognize: file format options and more files. They are
    parsed here, because importing those options would slow down every other command.
    """
    parser = typer.Typer(add_completion=False)

    @parser.command()
    @with_read_options
    def up(options: ReadOptions, paths: Annotated[list[Path] | None, typer.Argument()] = None) -> PlayRequest:
        if not files:
            raise typer.BadParameter("file arguments and playback options need --play FILE")
        if paths and history:
            raise typer.BadParameter(
                "cannot tell whether this file is for --play or --history; repeat the option before each file",
                param_hint=str(paths[0]),
            )
        return PlayRequest(
            files=[*files, *(paths or ())],
            options=options,
            history=history,
            speed=parse_speed(speed or 1),
            paused=paused,
            restart=restart,
            blind=blind,
            mixed=mixed,
        )

    return typer.main.get_command(parser).main(more, "qaexchange up", standalone_mode=False)


def prepare(config: ClusterConfig, asked: PlayRequest) -> ClusterConfig:
    """Convert recorded market data for playback, and return the configuration of a separate exchange that plays it.

    That exchange has the addresses and the administrator's password of `config`. If it already exists, it resumes where
    it stopped, with the recording that it has stored. Raises OperatorError.
    """
    for node in config.nodes:
        check_free(node)  # before anything is deleted
    with tempfile.TemporaryDirectory(dir=config.data_dir) as directory:
        packed = Store(Path(directory))
        digest = pack(config, asked, packed)
        manifest = decode(packed.read(digest) or b"", Manifest)
        fingerprint = _fingerprint(asked, manifest)
        existing = find_exchanges(config.data_dir)
        fitting = candidates(existing, fingerprint, digest, manifest)
        best = next((one for one in fitting if one.may_be_deleted or not asked.restart), None)
        found = best.exchange if best else None
        data_dir = found.directory if found else config.data_dir / directory_name(digest)
        os.environ[DATA_DIR] = str(data_dir)  # for the nodes, and for the command that restarts one of them
        own, speed = load_config(config.path), speed_units(asked.speed)
        if found is None or asked.restart:
            _create(config, own)
            opening.request(own, packed, digest, speed=speed, paused=asked.paused)
        else:
            action = "deletes" if best and best.may_be_deleted else "keeps"
            typer.echo(f"Continuing the exchange in {data_dir}; --restart {action} it and begins again.")
            if found.start is not None and found.start.recording == digest:  # this also replaces damaged files
                opening.request(own, packed, digest, speed=speed, paused=asked.paused)
            else:
                typer.echo("It keeps its stored recording, margins and fees; `qaexchange market modify` changes terms.")
                opening.request_pace(own, speed=speed, paused=asked.paused)
        if best is None or best.match.is_certain:
            save_fingerprint(data_dir, fingerprint)
    _list_others(config, [one.exchange for one in fitting if one is not best] if best else existing)
    return own


def _fingerprint(asked: PlayRequest, manifest: Manifest) -> str:
    defaults = asdict(ReadOptions())
    options = {name: value for name, value in asdict(asked.options).items() if value != defaults[name]}
    contracts = sorted(terms.instrument_id for terms in manifest.instruments)  # a file's name may be their only source
    options |= {"blind": asked.blind, "mixed": asked.mixed, "contracts": contracts}
    return fingerprint_of(asked.files, asked.history, options)


def _create(config: ClusterConfig, own: ClusterConfig) -> None:
    if own.data_dir.exists():
        shutil.rmtree(own.data_dir)
    own.secrets_dir.mkdir(mode=0o700, parents=True)  # on Windows, `copytree` does not copy permissions
    shutil.copytree(config.secrets_dir, own.secrets_dir, dirs_exist_ok=True)
    disk_identity.create_founders(own)
    typer.echo(f"Created an exchange for this recording in {own.data_dir}; the administrator's password is the same.")


def _list_others(config: ClusterConfig, others: Sequence[PlayedExchange]) -> None:
    """Print the command that opens each of the exchanges that the user may have meant."""
    if not others:
        return
    typer.echo("Earlier exchanges still have their users and accounts. To open one, stop this one and run:")
    command = ["qaexchange", "up", *(["--classroom"] if config.classroom else [])]
    if config.path != find_config().absolute():
        command += ["--config", str(config.path)]
    for one in others[:LISTED_MAX]:
        name = one.start.name if one.start else "unknown recording"
        about = f"{name}, last used {datetime.fromtimestamp(one.used_at).astimezone():%Y-%m-%d %H:%M}"
        typer.echo(f"  {processes.shell_command({DATA_DIR: str(one.directory)}, command)}  # {about}")
    if len(others) > LISTED_MAX:
        typer.echo(f"  {config.data_dir} has {len(others) - LISTED_MAX} more.")


def pack(config: ClusterConfig, asked: PlayRequest, packed: Store) -> str:
    """Convert tick or bar files to the playback format, save the result in `packed`, and return its content hash.
    Raises OperatorError.
    """
    with read_files(asked.files, asked.options) as recording, progress_bar() as progress:
        days, snapshots, notes = playable(recording, mixed=asked.mixed, blind=asked.blind)
        for line in (*findings(recording.report), *notes):
            typer.echo(line)
        disguise = Disguise(days) if asked.blind else None
        packer = Packer(packed.write, [*config.instruments, *config.contracts], disguise)
        packer.add_days(days, snapshots, None, lambda done: progress("Packing", done, len(days)))
    if asked.history:
        packer.add_history(_history(asked, days, disguise))
    return packer.finish(name_of(asked.files), recorded_time=True)


def _history(asked: PlayRequest, played: Sequence[Day], disguise: Disguise | None) -> Iterator[Command]:
    """Yield the commands that import the `--history` files: bars for the days before the playback starts, and ticks for
    the last of those days.
    """
    first_days = {day.contract.instrument_id: day.trading_day for day in reversed(played)}
    only = next(iter(first_days)) if len(first_days) == 1 else ""
    options = ReadOptions(instrument=only, zone=asked.options.zone, stamped=asked.options.stamped)
    if only:
        options = replace(
            options, tick=asked.options.tick, multiplier=asked.options.multiplier, sessions=asked.options.sessions
        )
    with read_files(asked.history, options) as history:
        earlier = [day for day in history.days if day.trading_day < first_days.get(day.contract.instrument_id, 0)]
        if not earlier:
            names = ", ".join(list(first_days)[:3])
            raise OperatorError(
                f"the --history files have no data for {names} before the first day to play, {min(first_days.values())}"
            )
        last_days = {day.contract.instrument_id: day for day in earlier}
        for day in earlier:
            shown = day if disguise is None else disguise.day(day)
            if not day.period and day is last_days[day.contract.instrument_id]:
                rows = history.snapshots(day)
                rows = rows if disguise is None else disguise.snapshots(day, rows)
                yield from tick_commands(shown.contract, shown.trading_day, rows)
            period = next(period for period in HISTORY_PERIODS if period % (day.period or 1) == 0)
            bars = history.bars(day, period)
            bars = bars if disguise is None else disguise.bars(day, bars)
            yield from bar_commands(shown.contract, period, [(shown.trading_day, bars)])
