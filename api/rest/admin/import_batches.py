"""Runs the rows of an import request together, so that they share log entries.

The response lists the request's first rows, at least one, and the client sends the others again. A request ends before
a row that fails, that depends on an earlier one, or for whose password hash there is no time left. So an error is
always about the request's first row, and the client handles it like that of any other request.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final

import trio

from api.access.identity.names import NewNames
from api.base.errors import ApiError
from api.base.schemas.admin import UserFields
from api.operations.commands import admin as admin_commands
from api.rest.identity import auth
from api.rest.route import Call, Result
from node.exchange.commands import Command

Outcome = Result | Exception | None  # None: the row needed no command

PREPARE_S: Final = 1.0  # no further row is begun after this long, so that the client does not time out


async def prepare_rows[Row, Prepared](
    rows: Sequence[Row], prepare: Callable[[Row], Awaitable[Prepared | None]]
) -> list[Prepared]:
    """Prepare rows until one fails or returns None, or the time is up. Raises ApiError if the first row fails."""
    deadline = trio.current_time() + PREPARE_S
    prepared: list[Prepared] = []
    for row in rows:
        try:
            result = await prepare(row)
        except ApiError:
            if not prepared:
                raise
            break
        if result is None:
            break
        prepared.append(result)
        if trio.current_time() >= deadline:
            break
    return prepared


async def submit_rows(call: Call, commands: Sequence[Command | None]) -> list[Outcome]:
    """Replicate the rows' commands together, and return each row's outcome. Raises ApiError or ConsensusError."""
    needed = [command for command in commands if command is not None]
    if not needed:
        return [None] * len(commands)
    call.check_again()
    results = iter(await call.submit_all(needed))
    return [None if command is None else next(results) for command in commands]


def count_done(*steps: Sequence[Outcome]) -> int:
    """Return the number of rows before the first that failed in any step. Raise its error if it is the first row."""
    for place, outcomes in enumerate(zip(*steps, strict=True)):
        for outcome in outcomes:
            if isinstance(outcome, Exception):
                if place == 0:
                    raise outcome
                return place
    return len(steps[0])


async def prepare_user(call: Call, names: NewNames, body: UserFields) -> auth.Registration[UserFields] | None:
    """Check a new user and hash the password, or return None if the name looks like an earlier row's."""
    if not names.add(body.username):
        return None
    return await auth.prepare_registration(call, body)


async def create_users(call: Call, registrations: Sequence[auth.Registration[UserFields] | None]) -> list[Outcome]:
    """Create the rows' users together. The list ends before a row whose name was taken during the hashing."""
    build = partial(admin_commands.create_user, call.principal)
    commands: list[Command | None] = []
    for registration in registrations:
        try:
            command = None if registration is None else await auth.registration_command(call, registration, build)
        except ApiError:
            if not commands:
                raise
            break
        commands.append(command)
    outcomes = await submit_rows(call, commands)
    for place, (registration, outcome) in enumerate(zip(registrations, outcomes, strict=False)):
        if registration is not None and isinstance(outcome, Result):
            try:
                await auth.confirm_registration(call, registration, outcome)
            except ApiError as error:
                outcomes[place] = error
    return outcomes
