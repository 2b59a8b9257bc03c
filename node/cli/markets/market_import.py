"""`qaexchange market import` and `market remove-import`: add recorded bars and ticks to the history of a running
exchange, and remove them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from decimal import Decimal
from itertools import groupby
from typing import Annotated, Any

import msgspec
import typer

from api.base.schemas.trading import PERIODS, day_number
from node.cli.admin.correct import Yes, confirmed
from node.cli.cluster import RequestFailed
from node.cli.markets import import_preview
from node.cli.markets.market_files import Files, findings, progress_bar, read_files
from node.cli.markets.read_options import parse_day, with_read_options
from node.cli.subcommands import group, subcommand
from node.exchange.commands import ImportedBar, ImportedTick
from node.exchange.markets import history_import
from node.exchange.trading_day.calendar import DAY_MAX
from node.exchange.types import MONEY_SCALE
from node.recordings.model import BUY, Bar, Day
from node.recordings.options import ReadOptions
from node.recordings.report import NAMES_SHOWN
from qaexchange import SyncClient
from qaexchange.admin import ImportedDay, ImportRemoval, PastBar, PastTick
lazy from node.recordings.bar_paths import bars_of
lazy from node.recordings.contracts import hours
lazy from node.recordings.imports import bar_commands, tick_commands
lazy from node.recordings.reader import Recording

app = group("")


class Imported(msgspec.Struct):
    """The number of trading days and ticks that `market import` added or skipped for one instrument."""

    instrument_id: str
    days: int = 0  # with new bars
    ticks: int = 0
    already_imported: int = 0  # days
    too_late: int = 0  # days that are not before the instrument's own history


@subcommand(
    app,
    "instrument_id days ticks already_imported too_late",
    draw=import_preview.draw,
    draws=import_preview.Preview,
    timeout_s=60.0,
)
@with_read_options
def import_(
    client: SyncClient,
    files: Files,
    options: ReadOptions,
    into: Annotated[
        str | None,
        typer.Option(
            metavar="INSTRUMENT",
            help="Import the data as the history of this listed instrument, whichever contract the files name.",
        ),
    ] = None,
    bars_only: Annotated[
        bool, typer.Option("--bars-only", help="Import only the bars that are computed from tick files, not the ticks.")
    ] = False,
    incomplete: Annotated[
        bool,
        typer.Option(
            "--incomplete", help="Import the last trading day even if its data ends before the day's final session."
        ),
    ] = False,
    simulated: Annotated[
        bool, typer.Option("--simulated", help="Label the imported rows as SIMULATED instead of RECORDED.")
    ] = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show what would be imported or skipped, without changing anything.")
    ] = False,
) -> Any:
    """Import recorded bars or ticks as the history before an instrument's first trade.

    Days that are already imported are skipped, so you can repeat an interrupted import. To replace them, use `market
    remove-import` first.
    """
    target = client.instrument(into).instrument_id if into else None
    listed = {instrument.instrument_id for instrument in client.instruments()}
    with read_files(files, options) as recording:
        found = _by_instrument(recording.days, target)
        chosen = _choose(found, listed, incomplete)
        for line in findings(recording.report):
            typer.echo(line, err=True)
        for line in _beyond_limit(client, chosen):
            typer.echo(line, err=True)
        if dry_run:
            typer.echo("Dry run: nothing was imported.", err=True)
            return import_preview.preview(client, recording, found, chosen, with_ticks=not bars_only)
        total, done = sum(len(days) for days in chosen.values()), iter(range(1, 2**62))
        with progress_bar() as progress:
            sender = _Sender(client, recording, simulated, lambda: progress("Importing", next(done), total))
            return [sender.send(name, days, with_ticks=not bars_only) for name, days in chosen.items()]


def _day_option(name: str, text: str) -> Any:
    return typer.Option(name, metavar="DATE", parser=parse_day, help=text)


@subcommand(app, timeout_s=60.0)
def remove_import(
    client: SyncClient,
    instrument: Annotated[str, typer.Argument(metavar="INSTRUMENT", help="Instrument id or code, such as cu2701.")],
    first_day: Annotated[
        int | None, _day_option("--from", "The first trading day to remove. Default: the oldest.")
    ] = None,
    last_day: Annotated[int | None, _day_option("--to", "The last trading day to remove. Default: the newest.")] = None,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show what would be removed, without changing anything.")
    ] = False,
    yes: Yes = False,
) -> Any:
    """Remove an instrument's imported bars and ticks, so that those days can be imported again.

    The exchange's own history stays.
    """
    if first_day and last_day and first_day > last_day:
        raise typer.BadParameter(f"{first_day} is after --to {last_day}", param_hint="--from")

    def send(dry_run: bool = False, request_id: str | None = None) -> Any:
        if not dry_run:
            return client.remove_import(instrument, first_day=first_day, last_day=last_day)
        known = client.imported_history(instrument)
        days = [one.trading_day for one in known.days]
        days = [day for day in days if (first_day or 0) <= day_number(day) <= (last_day or DAY_MAX)]
        return ImportRemoval(known.instrument_id, len(days), min(days, default=None), max(days, default=None))

    result = confirmed(send, _to_remove, dry_run, yes, None)
    if dry_run:
        typer.echo("Dry run: nothing was removed.", err=True)
    return result


def _to_remove(removal: ImportRemoval) -> str:
    days = f"{removal.days_removed}, from {removal.first_day} to {removal.last_day}" if removal.days_removed else "none"
    return f"Imported days of {removal.instrument_id} to remove: {days}"


def _by_instrument(days: Sequence[Day], target: str | None) -> dict[str, list[Day]]:
    """Group the trading days of market data by the instrument that they are imported for. Raises RequestFailed."""
    found: dict[str, list[Day]] = defaultdict(list)
    for day in days:
        found[day.contract.instrument_id].append(day)
    if target is not None:
        if len(found) > 1:
            raise RequestFailed(
                f"--into needs data of one contract, but the files have {_names(found)}; choose one with --instrument"
            )
        return {target: list(days)}
    return found


def _choose(found: dict[str, list[Day]], listed: set[str], incomplete: bool) -> dict[str, list[Day]]:
    """Return each instrument's trading days to import, and print what is skipped. Raises RequestFailed."""
    if unlisted := [name for name in found if name not in listed]:
        if len(unlisted) == len(found):
            raise RequestFailed(
                f"the exchange does not list {_names(unlisted)}; name a listed contract with --into, or list it with "
                "`qaexchange market create`"
            )
        typer.echo(f"Skipped {_names(unlisted)}, which the exchange does not list", err=True)
    chosen = {name: list(own) for name, own in found.items() if name in listed}
    for name, own in chosen.items():
        if not incomplete and _ends_early(own[-1]):
            typer.echo(
                f"Skipped {name} on {own.pop().trading_day}, which ends before its last session: the bars of a day can "
                "be imported only once. Add the file with the rest of the day, or --incomplete",
                err=True,
            )
    return chosen


def _beyond_limit(client: SyncClient, chosen: dict[str, list[Day]]) -> Iterator[str]:
    """Yield a warning for each instrument that would get more imported days than the exchange keeps."""
    for name, days in chosen.items():
        history = client.imported_history(name)
        stored = {day_number(day.trading_day) for day in history.days}
        new = {day.trading_day for day in days if day.volume and day.trading_day < day_number(history.end_day)}
        if (total := len(stored | new)) > history_import.DAYS_MAX:
            yield (
                f"Warning: {name} would have {total:,} imported days, but the limit is {history_import.DAYS_MAX:,}. "
                "The import fails before it reaches that, and the older days that it has stored stay. "
                "To get the newest days, leave out the oldest rows"
            )


def _names(names: Any) -> str:
    shown = list(names)
    return ", ".join(shown[:NAMES_SHOWN]) + (f" and {len(shown) - NAMES_SHOWN} more" if shown[NAMES_SHOWN:] else "")


def _ends_early(day: Day) -> bool:
    if day.calendar is None:
        return False
    return day.last_ns + day.period * 10**9 < hours(day.calendar, day.trading_day).trading[-1][0]


class _Sender:
    """Uploads recorded market data to the exchange, one trading day at a time. The callback `sent` is called after each
    day.
    """

    def __init__(self, client: SyncClient, recording: Recording, simulated: bool, sent: Callable[[], None]) -> None:
        self._client, self._recording, self._simulated, self._sent = client, recording, simulated, sent

    def send(self, name: str, days: list[Day], *, with_ticks: bool) -> Imported:
        # The client repeats a request whose answer is late. The second answer calls its rows old, so count from here.
        before = {day_number(day.trading_day): day for day in self._client.imported_history(name).days}
        result = Imported(name)
        for period, alike in groupby(days, import_preview.stored_period):
            own, seconds = list(alike), PERIODS[period]
            for command in bar_commands(own[0].contract, seconds, self._bars(own, seconds, result, before, with_ticks)):
                bars = [_bar(day, bar) for day, rows in command.days for bar in rows]
                answer = self._client.import_bars(name, period, bars, simulated=self._simulated)
                old_days = sum(day in before and period in before[day].periods for day, _ in command.days)
                repeated = min(answer.days_repeated, old_days)
                result.days += answer.days_imported + answer.days_repeated - repeated
                result.already_imported += repeated
                result.too_late += answer.days_too_late
        return result

    def _bars(
        self, days: list[Day], period: int, result: Imported, before: dict[int, ImportedDay], with_ticks: bool
    ) -> Iterator[tuple[int, list[Bar]]]:
        """Yield the bars of each trading day. If ticks are imported too, upload each day's ticks first, so that its
        files are parsed only once.
        """
        for day in days:
            if day.period or not with_ticks:
                yield day.trading_day, self._recording.bars(day, period)
            else:
                snapshots = self._recording.snapshots(day)
                known = before.get(day.trading_day)
                until_ns = (known.ticks_until_ns or 0) if known else 0
                for command in tick_commands(day.contract, day.trading_day, snapshots):
                    ticks = [_tick(tick) for tick in command.ticks]
                    answer = self._client.import_ticks(
                        result.instrument_id, day.trading_day, ticks, simulated=self._simulated
                    )
                    if answer.too_late:
                        break
                    result.ticks += sum(time_ns >= until_ns for time_ns, *_ in command.ticks)
                    last_window = command.ticks[-1][0] // history_import.WINDOW_NS  # the exchange skips the rest of it
                    until_ns = max(until_ns, (last_window + 1) * history_import.WINDOW_NS)
                yield day.trading_day, bars_of(snapshots, period, day.trading_day)
            self._sent()


def _amount(units: int) -> Decimal:
    return Decimal(units) / MONEY_SCALE


def _bar(trading_day: int, bar: ImportedBar) -> PastBar:
    start_ns, first, high, low, close, volume, turnover, interest = bar
    return {
        "trading_day": trading_day,
        "start_ns": start_ns,
        "open": _amount(first),
        "high": _amount(high),
        "low": _amount(low),
        "close": _amount(close),
        "volume": volume,
        "turnover": _amount(turnover),
        "open_interest": interest,
    }


def _tick(tick: ImportedTick) -> PastTick:
    time_ns, bids, asks, trades, last, high, low, volume, turnover, interest, auction = tick
    return {
        "time_ns": time_ns,
        "bids": [{"price": _amount(price), "volume": lots} for price, lots in bids],
        "asks": [{"price": _amount(price), "volume": lots} for price, lots in asks],
        "trades": [
            {"price": _amount(price), "volume": lots, "direction": "BUY" if direction == BUY else "SELL"}
            for price, lots, direction in trades
        ],
        "last_price": _amount(last),
        "high": _amount(high),
        "low": _amount(low),
        "volume": volume,
        "turnover": _amount(turnover),
        "open_interest": interest,
        "auction": auction,
    }
