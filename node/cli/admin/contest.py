"""`qaexchange contest`: run a class or contest. A contest is named by its id (K1) or its name."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Annotated, Any, Literal

import msgspec
import typer

from api.operations.tables.roster import BYTES_MAX
from api.operations.tables.writer import write_csv
from node.cli.admin.import_requests import send_rows
from node.cli.admin.user_import import write_passwords
from node.cli.cluster import RequestFailed
from node.cli.numbers import decimal
from node.cli.output import Rows
from node.cli.prompts import confirm
from node.cli.spreadsheet import TableError, encoding_note
from node.cli.subcommands import group, subcommand
from node.host.runtime import entropy
from node.host.security import private_files
from node.host.terminal.screen import say
from qaexchange import SyncClient
from qaexchange.bodies.admin.imports import EntrantToImport
from qaexchange.bodies.contests import Contest, Entrant, Roster
from storage.times import time_ns

app = group("Run a class or trading contest: add entrants, start it, and export the result.")

ContestArgument = Annotated[str, typer.Argument(metavar="CONTEST", help="Id or name of the contest.")]
EntrantArgument = Annotated[str, typer.Argument(help="User name or student number of the entrant.")]
Instruments = Annotated[
    list[str] | None,
    typer.Option(
        "--instrument",
        "-i",
        metavar="NAME",
        help="A contract (cu2701) or product (cu) that entrants may trade; repeatable.",
    ),
]
Start = Annotated[
    str | None,
    typer.Option(
        "--start",
        metavar="TIME",
        help="Start time of the contest, such as '2026-11-23 09:00', or 'none' to start it manually.",
    ),
]
End = Annotated[
    str | None, typer.Option("--end", metavar="TIME", help="End time of the contest, or 'none' to end it manually.")
]
Day = Annotated[
    str | None,
    typer.Option("--day", metavar="YYYY-MM-DD", help="Use the standings as of this trading day's settlement."),
]
Round = Annotated[
    int | None,
    typer.Option(
        "--round",
        min=1,
        metavar="N",
        help="Contest round to use (each reset starts a new one); default: the current one.",
    ),
]
FRACTIONS = "Scores and rates are fractions: 0.05 is 5%. An exported file shows returns in percent."
Yes = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")]


def _find(client: SyncClient, text: str) -> Contest:
    known = client.contests()
    found = [one for one in known if one.contest_id == text.upper()] or [one for one in known if one.name == text]
    if not found:
        raise RequestFailed(f"no contest {text!r}; `qaexchange contest list` shows them")
    return found[0]


def _time(option: str, text: str | None) -> int | None:
    moment = None if text is None else 0 if text.lower() == "none" else time_ns(text)
    if text is not None and moment is None:
        raise RequestFailed(f"{option} {text!r} is not a time; write it like '2026-11-23 09:00'")
    return moment


@subcommand(app, "contest_id name status round entrants capital scoring account_id?")
def list_(client: SyncClient) -> Any:
    """List the contests that you are entered in. Contest organisers see all contests."""
    return client.contests()


@subcommand(app)
def show(client: SyncClient, contest: ContestArgument) -> Any:
    """Show a contest's terms and status."""
    return client.contest(_find(client, contest).contest_id)


@subcommand(app)
def create(
    client: SyncClient,
    name: Annotated[str, typer.Argument(help="Name of the class or contest.")],
    capital: Annotated[
        str, typer.Option("--capital", metavar="AMOUNT", help="Each entrant's starting capital, in yuan.")
    ] = "1,000,000",
    scoring: Annotated[
        Literal["return", "return_over_drawdown"], typer.Option("--scoring", help="How entrants are ranked.")
    ] = "return",
    instrument: Instruments = None,
    start: Start = None,
    end: End = None,
) -> Any:
    """Create a contest. By default it includes all instruments, and you open and finish it yourself."""
    start_ns, end_ns = _time("--start", start), _time("--end", end)
    return client.create_contest(
        name, decimal(capital), scoring=scoring, instruments=instrument, start_ns=start_ns, end_ns=end_ns
    )


@subcommand(app)
def modify(
    client: SyncClient,
    contest: ContestArgument,
    name: Annotated[str | None, typer.Option("--name", metavar="NAME", help="New name for the contest.")] = None,
    instrument: Instruments = None,
    start: Start = None,
    end: End = None,
) -> Any:
    """Change a contest's name, instruments or times. `--instrument all` includes every instrument."""
    return client.modify_contest(
        _find(client, contest).contest_id,
        name=name,
        instruments=[] if instrument == ["all"] else instrument,
        start_ns=_time("--start", start),
        end_ns=_time("--end", end),
    )


@subcommand(app, "line student_number? name group? username status existing_name?", timeout_s=30.0)
def roster(
    client: SyncClient,
    contest: ContestArgument,
    table: Annotated[Path, typer.Argument(metavar="TABLE", help="CSV or text file with names and student numbers.")],
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show the entrants found in the file, without adding them.")
    ] = False,
    existing: Annotated[
        bool,
        typer.Option("--existing", help="If a user name in the roster already exists, enter that user in the contest."),
    ] = False,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Go on even if that renames or doubles entrants.")] = False,
) -> Any:
    """Add the people in a roster file to a contest, and save new users' passwords. A rerun adds only new people.

    A roster that renames an entrant or may enter one twice needs --yes.
    """
    contest_id = _find(client, contest).contest_id
    read = _read(client, contest_id, table)
    rows = read.rows
    if not (dry_run or existing) and (taken := [row for row in rows if row.status == "existing"]):
        names = ", ".join(f"{row.username} ({row.existing_name or 'no name'})" for row in taken[:10])
        raise RequestFailed(f"{len(taken)} users exist already: {names}. If they are the same people, add --existing")
    _warn(table, read)
    if dry_run:
        return rows
    if read.conflicts and not yes:
        raise RequestFailed(
            "nothing was changed, because this roster renames entrants or may enter them twice. "
            "Add --yes to use it anyway"
        )
    passwords = {row.username: entropy.slip_password() for row in rows if row.status == "new"}
    if passwords:
        slips = [
            (row.student_number, row.name, row.username, passwords[row.username]) for row in rows if row.status == "new"
        ]
        data = write_csv([("Student number", "Name", "User name", "Password"), *slips])
        path = write_passwords(table.with_name(f"{table.stem}.passwords.csv"), data, named=False)
        say(f"The passwords are in {path}, {private_files.READERS}.", err=True)
    people = [
        EntrantToImport(
            username=row.username,
            name=row.name,
            student_number=row.student_number,
            password=passwords.get(row.username),
            group=row.group or None,
            request_id=client.session.new_id(),
        )
        for row in rows
    ]
    send_rows(partial(client.import_entrants, contest_id), people, [row.line for row in rows])
    return [msgspec.structs.replace(row, status="entered") for row in rows]


def _read(client: SyncClient, contest_id: str, table: Path) -> Roster:
    try:
        with table.open("rb") as file:
            read = client.read_roster(contest_id, file=file.read(BYTES_MAX + 1))
    except OSError as error:
        raise TableError(f"{table}: cannot be read: {error.strerror or error}") from None
    if read.problems:
        raise TableError("\n".join((f"{table}: no entrants were added", *map(str, read.problems[:50]))))
    return read


def _warn(table: Path, read: Roster) -> None:
    say(encoding_note(table, read.encoding), err=True)
    for warning in read.warnings:
        say(f"{table}: {warning}", err=True)
    if read.unknown_columns:
        say(f"Unknown columns are ignored: {', '.join(map(repr, read.unknown_columns))}.", err=True)


@subcommand(app, "student_number? name group? username account_id logged_in disqualified?")
def entrants(client: SyncClient, contest: ContestArgument) -> Any:
    """List a contest's entrants with their accounts."""
    return client.entrants(_find(client, contest).contest_id)


def _entrant(client: SyncClient, contest_id: str, entrant: str) -> Entrant:
    found = [one for one in client.entrants(contest_id) if entrant in (one.username, one.student_number or None)]
    if len(found) != 1:
        raise RequestFailed(
            f"{entrant!r} matches {len(found)} entrants, but must match one; `qaexchange contest entrants` lists them"
        )
    return found[0]


@subcommand(app)
def remove(client: SyncClient, contest: ContestArgument, entrant: EntrantArgument) -> Any:
    """Remove an entrant for good. Their contest account is liquidated and closed."""
    contest_id = _find(client, contest).contest_id
    return client.remove_entrant(contest_id, _entrant(client, contest_id, entrant).user_id)


@subcommand(app)
def disqualify(
    client: SyncClient,
    contest: ContestArgument,
    entrant: EntrantArgument,
    reason: Annotated[str, typer.Option("--reason", metavar="TEXT", help="The reason, which the entrant sees.")],
) -> Any:
    """Take an entrant out of the current round's ranking."""
    found = _find(client, contest)
    user_id = _entrant(client, found.contest_id, entrant).user_id
    return client.disqualify_entrant(found.contest_id, user_id, reason, round=found.round)


@subcommand(app)
def reinstate(client: SyncClient, contest: ContestArgument, entrant: EntrantArgument) -> Any:
    """Undo a disqualification."""
    found = _find(client, contest)
    user_id = _entrant(client, found.contest_id, entrant).user_id
    return client.reinstate_entrant(found.contest_id, user_id, round=found.round)


@subcommand(app)
def open_(client: SyncClient, contest: ContestArgument) -> Any:
    """Start a contest, or resume it after a pause."""
    found = _find(client, contest)
    return client.open_contest(found.contest_id, round=found.round)


@subcommand(app)
def pause(
    client: SyncClient,
    contest: ContestArgument,
    keep_market: Annotated[
        bool,
        typer.Option(
            "--keep-market",
            help="Keep the instruments trading, or lift an earlier halt. Contest entrants still cannot open positions.",
        ),
    ] = False,
) -> Any:
    """Pause a contest, and suspend its instruments for every user."""
    found = _find(client, contest)
    return client.pause_contest(found.contest_id, round=found.round, halt_market=not keep_market)


@subcommand(app)
def finish(client: SyncClient, contest: ContestArgument, yes: Yes = False) -> Any:
    """End a contest's current round and freeze its standings as a provisional result."""
    found = _find(client, contest)
    confirm(f"Finish round {found.round} of {found.name}? This cannot be undone.", yes)
    return client.finish_contest(found.contest_id, round=found.round)


@subcommand(app)
def finalize(client: SyncClient, contest: ContestArgument, yes: Yes = False) -> Any:
    """Make the provisional result of a finished round final."""
    found = _find(client, contest)
    confirm(f"Make round {found.round} of {found.name} final? It cannot be corrected afterwards.", yes)
    return client.finalize_contest(found.contest_id, round=found.round)


@subcommand(app)
def reset(client: SyncClient, contest: ContestArgument, yes: Yes = False) -> Any:
    """Make the current round's result final, and give every entrant the starting capital again."""
    found = _find(client, contest)
    confirm(f"Make round {found.round} of {found.name} final and give {found.entrants} entrants new accounts?", yes)
    return client.reset_contest(found.contest_id, found.round)


@subcommand(app)
def delete(client: SyncClient, contest: ContestArgument, yes: Yes = False) -> Any:
    """Delete a contest and its results. The entrants' user logins are kept."""
    found = _find(client, contest)
    confirm(f"Delete {found.name} and all its results?", yes)
    return client.delete_contest(found.contest_id)


@subcommand(
    app, "rank student_number? name group? score equity profit day_profit? return_rate max_drawdown trades reason?"
)
def leaderboard(client: SyncClient, contest: ContestArgument, day: Day = None, round_: Round = None) -> Any:
    """Show a contest's standings: live, as of a day's settlement, or at the end of a round."""
    board = client.leaderboard(_find(client, contest).contest_id, day=day, round=round_)
    say(f"{'This result is provisional. ' * board.provisional}{FRACTIONS}", err=True)
    return board.standings


@subcommand(app, "rank student_number? name group? score profit skipped_rounds?")
def totals(client: SyncClient, contest: ContestArgument) -> Any:
    """Rank the entrants by the sum of their scores in the finished rounds."""
    table = client.contest_totals(_find(client, contest).contest_id)
    say(FRACTIONS, err=True)
    return table.totals


@subcommand(app, "name share profit other other_share other_profit lots moved")
def pairs(
    client: SyncClient,
    contest: ContestArgument,
    percent: Annotated[
        int,
        typer.Option(
            "--percent",
            min=1,
            max=100,
            metavar="N",
            help="List a pair if their trades with each other are at least N% of either one's volume.",
        ),
    ] = 50,
    moved_percent: Annotated[
        int | None,
        typer.Option(
            "--moved-percent",
            min=0,
            max=100,
            metavar="N",
            help="Also list a pair if at least N% of the capital moved between them; default: 1.",
        ),
    ] = None,
) -> Any:
    """List entrants who traded with another user. `moved` is the money that the first gained from the other."""
    found = client.entrant_pairs(_find(client, contest).contest_id, percent=percent, moved_percent=moved_percent)
    rows = [
        {"name": one.first.name, "share": one.first.share, "profit": one.first.profit, "other": one.second.name,
         "other_share": one.second.share, "other_profit": one.second.profit, "lots": one.lots, "moved": one.moved}
        for one in found
    ]  # fmt: skip
    return Rows(rows, len(rows))


@subcommand(app)
def export(
    client: SyncClient,
    contest: ContestArgument,
    file: Annotated[Path, typer.Argument(help="CSV file to create.")],
    day: Day = None,
    round_: Round = None,
    language: Annotated[Literal["en", "zh"], typer.Option("--language", help="Language of the column titles.")] = "en",
    of_totals: Annotated[bool, typer.Option("--totals", help="Save the totals over all finished rounds.")] = False,
) -> Any:
    """Save a contest's standings as a CSV file for a spreadsheet."""
    if of_totals and (day or round_):
        raise RequestFailed("--totals covers all finished rounds; leave out --day and --round")
    contest_id = _find(client, contest).contest_id
    if of_totals:
        data = client.contest_totals_file(contest_id, language=language)
    else:
        data = client.contest_result(contest_id, day=day, round=round_, language=language)
    try:
        with file.open("xb") as opened:
            opened.write(data)
    except OSError as error:
        raise RequestFailed(f"{file}: cannot be created: {error.strerror or error}") from None
    return {"file": str(file)}
