"""Routes with which an organiser sets up and runs a contest."""

from __future__ import annotations

from functools import partial
from typing import Final

import trio

from api.access.identity.permissions import P, any_of
from api.base.errors import Refused
from api.base.schemas import admin as admin_schemas
from api.base.schemas import contests as schemas
from api.base.schemas.trading import BodyReader, ReadQuery
from api.operations.commands import admin as admin_commands
from api.operations.commands.trading import check_rules
from api.operations.responses import contests as views
from api.operations.tables import roster as roster_table
from api.operations.tables.problems import problem
from api.rest.admin.roster_users import keep_user_names
from api.rest.admin.serial import serial
from api.rest.identity.auth import register_user
from api.rest.route import Access, Call, Result, Route, write
from api.rest.tables import TableSource, source_of
from api.rest.trading.contests import named
from node.exchange import commands, rejects
from node.exchange.admin import contest_admin
from node.exchange.admin.contests import Contest, Entrant, Status, public_id
from node.exchange.types import UserStatus
from qaexchange.bodies.contests import Roster, RosterRow

MANAGE: Final = any_of(P.CREATE_USER)  # administrators only, and never an API key


async def _change(call: Call, command: commands.Command) -> Result:
    """Commit a command that changes a trading contest, and return the updated contest."""
    machine = call.context.machine
    check_rules(partial(contest_admin.check_level, command), machine)
    done = await call.submit(command)
    found = next((one for one in machine.contests.by_id.values() if public_id(one.contest_id) == done.data), None)
    if found is None:  # another request has deleted it meanwhile
        raise Refused(rejects.CONTEST_NOT_FOUND, f"contest_id {done.data!r}", zh=done.data)
    return Result(views.contest_body(found, call.principal.user_id), done.receipt)


async def create(call: Call) -> Result:
    """Create a trading contest, for example for a class of students."""
    body: schemas.CreateContest = call.body
    command = commands.CreateContest(
        body.name,
        int(body.capital),
        views.SCORINGS.index(body.scoring),
        body.instruments,
        body.start_ns,
        body.end_ns,
        body.request_id,
        call.principal.user_id,
    )
    return await _change(call, command)


@serial("contests")
async def modify(call: Call) -> Result:
    """Change a contest's name, instruments or times."""
    body: schemas.ModifyContest = call.body
    found = named(call)
    command = commands.ModifyContest(
        found.contest_id,
        body.name or found.name,
        found.instruments if body.instruments is None else body.instruments,
        found.start_ns if body.start_ns is None else body.start_ns,
        found.end_ns if body.end_ns is None else body.end_ns,
        call.principal.user_id,
    )
    return await _change(call, command)


async def open_(call: Call) -> Result:
    """Start a contest, or resume it after a pause.

    A resume is rejected while the halts of other paused contests leave it no instrument to trade.
    """
    return await _set_status(call, Status.OPEN)


async def pause(call: Call) -> Result:
    """Pause a trading contest. Its entrants cannot open positions, and by default its instruments stop trading too.

    To lift that halt and stay paused, pause it again with `halt_market` set to false.
    """
    return await _set_status(call, Status.PAUSED)


async def finish(call: Call) -> Result:
    """End the current round of a trading contest.

    The leaderboard freezes as a provisional result, and the entrants' orders are cancelled. This cannot be undone.
    """
    return await _set_status(call, Status.FINISHED)


async def finalize(call: Call) -> Result:
    """Make the provisional result of a finished round final. No correction changes it afterwards."""
    found = named(call)
    number = call.body.round or found.round
    return await _change(call, commands.FinalizeContest(found.contest_id, number, call.principal.user_id))


async def disqualify(call: Call) -> Result:
    """Take an entrant out of the current round's ranking. They keep their account, but cannot open positions."""
    return await _set_disqualified(call, call.body.reason)


async def reinstate(call: Call) -> Result:
    """Undo a disqualification."""
    return await _set_disqualified(call, "")


async def _set_disqualified(call: Call, reason: str) -> Result:
    found, user_id, by = named(call), call.path["user_id"], call.principal.user_id
    number = call.body.round or found.round
    return await _change(call, commands.DisqualifyEntrant(found.contest_id, number, user_id, reason, by))


async def _set_status(call: Call, status: Status) -> Result:
    found = named(call)
    number, halt = call.body.round or found.round, status == Status.PAUSED and call.body.halt_market
    playback, by = call.context.machine.playback, call.principal.user_id
    lifts_halt = status == Status.PAUSED and found.halts_market and not halt
    ends_pause = status == Status.OPEN and found.status == Status.PAUSED
    if lifts_halt:  # a recording waits for the last halt
        contests = call.context.machine.contests.by_id.values()
        ends_pause = not any(other.halts_market for other in contests if other is not found)
    resumes = ends_pause and playback.active and playback.paused
    if halt and playback.running and found.running and number == found.round:
        await _pause_recording(call)
    done = await _change(call, commands.SetContestStatus(found.contest_id, number, status, halt, by))
    if resumes or (halt and playback.running):  # otherwise playback would continue during the halt
        await call.submit(commands.SetPace(paused=int(halt), by=by))
    return done


async def _pause_recording(call: Call) -> None:
    """Pause the recording before a halt, in which its next snapshots would be lost."""
    # `submit_all` does not raise the rejection of a recording that has just ended.
    await call.submit_all([commands.SetPace(paused=1, by=call.principal.user_id)])


async def reset(call: Call) -> Result:
    """Make the current round's result final, and give each entrant a new account with the starting capital."""
    return await _change(call, commands.ResetContest(named(call).contest_id, call.body.round, call.principal.user_id))


async def delete(call: Call) -> Result:
    """Delete a contest that is not running, with its results. Its users remain, and its accounts are closed."""
    done = await call.submit(commands.DeleteContest(named(call).contest_id, call.principal.user_id))
    return Result({"contest_id": done.data}, done.receipt)


async def read_roster(call: Call) -> Result:
    """Parse an uploaded list of names and student numbers for a contest, without adding any entrants.

    Invalid lines are listed in `problems`.
    """
    found = named(call)
    source = source_of(call.body)
    roster: Roster = await trio.to_thread.run_sync(roster_table.read_roster, source)
    if roster.rows:
        former = await trio.to_thread.run_sync(roster_table.read_with_former_titles, source)
        await keep_user_names(call, found, roster, former)
    for row in roster.rows:
        try:
            await _look_up(call, found, row)
        except Refused as refused:
            roster.problems.append(problem(row.line, "", row.name, refused.body.message, refused.body.message_zh))
        await trio.lowlevel.checkpoint()
    if roster.problems:
        roster.rows = []
    return Result(roster)


async def _look_up(call: Call, contest: Contest, row: RosterRow) -> None:
    """Record whether a person in an uploaded list of contest entrants is already a user or an entrant.

    Raises Refused if the person cannot enter the contest.
    """
    user = await call.services.names.find(row.username)
    if user is None:
        row.username = await call.services.names.for_registration(row.username, "")
    elif user.status == UserStatus.DELETED:
        raise Refused(
            rejects.USERNAME_TAKEN, f"username {user.username!r} belonged to a deleted user", zh=user.username
        )
    else:
        row.username, row.existing_name = user.username, user.real_name
        row.status = "entered" if user.user_id in contest.entrants else "existing"
    check_entrant(call, contest, "" if user is None else user.user_id, row.name, row.student_number)


def check_entrant(call: Call, contest: Contest, user_id: str, name: str, number: str, places: int = 1) -> None:
    """Raise Refused unless a person can enter a contest. A newcomer needs that many free `places`."""
    check = partial(contest_admin.check_entrant, contest=contest, user_id=user_id, name=name, student_number=number)
    check_rules(partial(check, places=places), call.context.machine)


async def add_entrant(call: Call) -> Result:
    """Add a user to a contest, with a new account that holds the starting capital.

    If the user is already an entrant, update their name and student number.
    """
    body: schemas.AddEntrant = call.body
    found, machine = named(call), call.context.machine
    user = await call.services.names.find(body.username)
    check_entrant(call, found, "" if user is None else user.user_id, body.name, body.student_number)
    if body.password is not None:
        made = await register_user(call, new_user(body), partial(admin_commands.create_user, call.principal))
        user = machine.users[made.data["user_id"]]
    if user is None:
        raise unknown_user(body)
    done = await call.submit(entry_command(call, found, user.user_id, body))
    return Result(views.entrant_body(entered(found, user.user_id)), done.receipt)


def new_user(body: schemas.AddEntrant) -> admin_schemas.UserFields:
    return admin_schemas.UserFields(
        username=body.username,
        password=body.password,
        roles=["Trader"],
        real_name=body.name,
        request_id=body.request_id,
    )


def unknown_user(body: schemas.AddEntrant) -> Refused:
    detail = f"username {body.username!r}; send a password to create the user"
    return Refused(rejects.USER_NOT_FOUND, detail, zh=body.username)


def entry_command(call: Call, contest: Contest, user_id: str, body: schemas.AddEntrant) -> commands.Command:
    terms = contest.contest_id, user_id, body.name, body.student_number, call.principal.user_id
    if body.group is not None and call.context.machine.rules.fair_contests:  # older rules have no groups
        return commands.AddGroupedEntrant(*terms, group=body.group)
    return commands.AddEntrant(*terms)


def entered(contest: Contest, user_id: str) -> Entrant:
    """Return an entrant who has just been added. Raises Refused."""
    entrant = contest.entrants.get(user_id)
    if entrant is None:
        raise Refused(rejects.CONTEST_CONFLICT, "another request has just removed this entrant", zh="该参赛者已被移除")
    return entrant


async def remove_entrant(call: Call) -> Result:
    """Remove an entrant from a contest. Their contest account is liquidated and closed, but the user is not deleted.

    If the round has finished and its result is provisional, the entrant is disqualified instead.
    """
    user_id = call.path["user_id"]
    done = await call.submit(commands.RemoveEntrant(named(call).contest_id, user_id, call.principal.user_id))
    return Result({"contest_id": done.data, "user_id": user_id}, done.receipt)


ROUTES: Final[tuple[Route, ...]] = (
    write("POST", "/admin/contests", MANAGE, create, schemas.CreateContest),
    write("PUT", "/admin/contests/<contest_id>", MANAGE, modify, schemas.ModifyContest),
    write("DELETE", "/admin/contests/<contest_id>", MANAGE, delete),
    write("POST", "/admin/contests/<contest_id>/open", MANAGE, open_, schemas.ContestRound),
    write("POST", "/admin/contests/<contest_id>/pause", MANAGE, pause, schemas.PauseContest),
    write("POST", "/admin/contests/<contest_id>/finish", MANAGE, finish, schemas.ContestRound),
    write("POST", "/admin/contests/<contest_id>/finalize", MANAGE, finalize, schemas.ContestRound),
    write("POST", "/admin/contests/<contest_id>/entrants/<user_id>/disqualify", MANAGE, disqualify,
          schemas.Disqualification),
    write("POST", "/admin/contests/<contest_id>/entrants/<user_id>/reinstate", MANAGE, reinstate, schemas.ContestRound),
    write("POST", "/admin/contests/<contest_id>/reset", MANAGE, reset, schemas.ResetContest),
    write("POST", "/admin/contests/<contest_id>/entrants", MANAGE, add_entrant, schemas.AddEntrant),
    write("DELETE", "/admin/contests/<contest_id>/entrants/<user_id>", MANAGE, remove_entrant),
    Route("POST", "/admin/contests/<contest_id>/read-roster", MANAGE, Access.READ, read_roster, ReadQuery,
          BodyReader(TableSource)),
)  # fmt: skip
