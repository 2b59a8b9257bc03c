"""Recognises the people of a roster who were entered under another user name.

A user name follows from the roster's columns. When a roster gains student numbers, pasting it again must not give each
student a second user and a second account. Where a row may rename or double an entrant, the teacher gets a warning.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator

import trio

from api.operations.tables.problems import problem
from api.rest.route import Call
from node.exchange.admin.contests import Contest, Entrant
from node.exchange.identity.users import User
from node.exchange.types import UserStatus
from qaexchange.bodies.admin.tables import TableProblem
from qaexchange.bodies.contests import Roster, RosterRow


async def keep_user_names(call: Call, contest: Contest, roster: Roster, former: Roster) -> None:
    """Give each row that would create a user the user name that its person already has, and warn of that.

    `former` is the same text as `read_with_former_titles` reads it.
    """
    users: dict[int, User | None] = {}
    for place, row in enumerate(roster.rows):
        users[place] = await call.services.names.find(row.username)
        await trio.lowlevel.checkpoint()
    taken = {user.user_id for user in users.values() if user is not None}
    namesakes: dict[str, list[Entrant]] = defaultdict(list)
    for user_id, entrant in contest.entrants.items():
        if user_id not in taken:
            namesakes[entrant.name].append(entrant)
    name_counts = Counter(row.name for row in roster.rows)
    former_rows = {}
    if former.rows != roster.rows:  # then there is a header, and so one person on each line
        former_rows = {row.line: row for row in former.rows}
    kept = []
    for place, row in enumerate(roster.rows):
        await trio.lowlevel.checkpoint()
        if users[place] is not None:
            continue
        user = _entered_user(row, namesakes[row.name], is_unique=name_counts[row.name] == 1)
        if user is None and row.line in former_rows:
            user = await _former_user(call, contest, former_rows[row.line])
        if user is not None and user.user_id not in taken:
            taken.add(user.user_id)
            row.username = user.username
            kept.append(row)
            users[place] = user
    conflicts = list(_about_entrants(contest, roster.rows, list(users.values())))
    roster.warnings += conflicts
    roster.conflicts = len(conflicts)
    if kept:
        message = f"people who were entered before keep their user names ({len(kept)} in all)"
        message_zh = f"此前已录入的 {len(kept)} 人沿用原用户名"
        roster.warnings.append(problem(kept[0].line, "", kept[0].name, message, message_zh))


def _about_entrants(contest: Contest, rows: list[RosterRow], users: list[User | None]) -> Iterator[TableProblem]:
    """Warn of each row that changes an entrant's name or number, or that resembles an entrant who has no row."""
    listed = {user.user_id for user in users if user is not None}
    others = [entrant for user_id, entrant in contest.entrants.items() if user_id not in listed]
    by_name = {entrant.name: entrant for entrant in others}
    by_number = {entrant.student_number.lstrip("0"): entrant for entrant in others}
    by_number.pop("", None)
    for row, user in zip(rows, users, strict=True):
        if user is not None and user.user_id in contest.entrants:
            entrant = contest.entrants[user.user_id]
            if entrant.name != row.name or entrant.student_number not in ("", row.student_number):
                yield _replacement(row, entrant)
        elif similar := by_number.get(row.student_number.lstrip("0")) or by_name.get(row.name):
            yield _double(row, similar)


def _label(person: Entrant | RosterRow) -> str:
    return f"{person.student_number} {person.name}".strip()


def _replacement(row: RosterRow, entrant: Entrant) -> TableProblem:
    old, new = _label(entrant), _label(row)
    message = f"this renames the entrant {old} to {new}; if they are different people, correct this line"
    message_zh = f"已参赛的“{old}”将改为“{new}”；如果不是同一人，请更正此行"
    return problem(row.line, "", row.name, message, message_zh)


def _double(row: RosterRow, entrant: Entrant) -> TableProblem:
    known, username = _label(entrant), entrant.account.user.username
    shared, shared_zh = ("name", "同名") if entrant.name == row.name else ("number", "同学号")
    message = (
        f"an entrant has this {shared} already ({known}), and this line adds another; "
        f"if it is the same person, add a Username column with {username}"
    )
    message_zh = f"已有{shared_zh}参赛者（{known}），此行将另增一人；如果是同一人，请添加“用户名”列并填写 {username}"
    return problem(row.line, "", row.name, message, message_zh)


def _entered_user(row: RosterRow, namesakes: list[Entrant], is_unique: bool) -> User | None:
    """Return the namesake who has a row's student number, or the only namesake if that one has no number yet."""
    if not row.student_number or row.username.removeprefix("s-") != row.student_number:
        return None  # the user name does not come from a number
    for entrant in namesakes:
        if entrant.student_number == row.student_number:
            return entrant.account.user
    if not is_unique or len(namesakes) != 1:
        return None
    (entrant,) = namesakes
    is_in_other_class = entrant.group and row.group and entrant.group != row.group
    if entrant.student_number or is_in_other_class:
        return None
    return entrant.account.user


async def _former_user(call: Call, contest: Contest, former_row: RosterRow) -> User | None:
    """Return the user that an earlier release created from a row, unless that user now has another student number."""
    user = await call.services.names.find(former_row.username)
    if user is None or user.status == UserStatus.DELETED or user.real_name != former_row.name:
        return None
    entrant = contest.entrants.get(user.user_id)
    if entrant is not None and entrant.student_number != former_row.student_number:
        return None
    return user
