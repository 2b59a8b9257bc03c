"""The route that adds many entrants to a contest in one request."""

from __future__ import annotations

from typing import Final, NamedTuple

import trio

from api.access.identity.names import NewNames
from api.base.schemas import imports as schemas
from api.base.schemas.admin import UserFields
from api.operations.responses import contests as views
from api.rest.admin import contest_admin
from api.rest.admin.import_batches import count_done, create_users, prepare_rows, prepare_user, submit_rows
from api.rest.identity.auth import Registration
from api.rest.route import Call, Result, Route, write
from api.rest.trading.contests import named
from node.exchange.admin.contests import Contest
from node.exchange.commands import Command


class _Person(NamedTuple):
    """The user of one row, who exists or is about to be created."""

    user_id: str  # empty for a new user
    registration: Registration[UserFields] | None


class _Batch:
    """The rows of one request. It checks each row as if the earlier ones had been entered."""

    def __init__(self, call: Call, contest: Contest) -> None:
        self._call = call
        self._contest = contest
        self._names = NewNames()
        self._student_numbers: set[str] = set()
        self._newcomers = 0

    async def prepare(self, row: schemas.EntrantToImport) -> _Person | None:
        """Check a row and hash its password, or return None if it depends on an earlier row. Raises ApiError."""
        call = self._call
        await trio.lowlevel.checkpoint()
        if row.student_number in self._student_numbers:
            return None
        if row.student_number:
            self._student_numbers.add(row.student_number)
        user = await call.services.names.find(row.username)
        user_id = "" if user is None else user.user_id
        self._newcomers += user_id not in self._contest.entrants
        contest_admin.check_entrant(call, self._contest, user_id, row.name, row.student_number, self._newcomers)
        if row.password is not None:
            registration = await prepare_user(call, self._names, contest_admin.new_user(row))
            return None if registration is None else _Person(user_id, registration)
        if user is None:
            raise contest_admin.unknown_user(row)
        return _Person(user_id, None)


async def import_entrants(call: Call) -> Result:
    """Add up to 50 users to a contest, as `POST /admin/contests/{contest_id}/entrants` adds one.

    The response lists the first rows, which are done; send the others again. An error is about the first row. Later
    rows may be done all the same, and sending a row again never enters anybody twice.
    """
    body: schemas.ImportEntrants = call.body
    contest = named(call)
    people = await prepare_rows(body.rows, _Batch(call, contest).prepare)
    created = await create_users(call, [person.registration for person in people])
    user_ids: list[str] = []
    commands: list[Command | None] = []
    for row, person, outcome in zip(body.rows, people, created, strict=False):
        user_id = outcome.data["user_id"] if isinstance(outcome, Result) else person.user_id
        user_ids.append(user_id)
        has_failed = isinstance(outcome, Exception)
        commands.append(None if has_failed else contest_admin.entry_command(call, contest, user_id, row))
    entered = await submit_rows(call, commands)
    done = user_ids[: count_done(created, entered)]
    rows = [views.entrant_body(contest_admin.entered(contest, user_id)) for user_id in done]
    receipts = [outcome.receipt for outcome in entered if isinstance(outcome, Result)]
    return Result({"rows": rows}, receipts[-1])


ROUTES: Final[tuple[Route, ...]] = (
    write("POST", "/admin/contests/<contest_id>/import-entrants", contest_admin.MANAGE, import_entrants,
          schemas.ImportEntrants),
)  # fmt: skip
