"""Snapshot rows of users, their credentials and their sessions."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from node.exchange.identity.cancel_on_disconnect import key_of
from node.exchange.identity.users import User
from node.exchange.snapshots.rows.section import Rows, Section
from node.exchange.snapshots.snapshot_layouts import (
    ARMED,
    FACTOR,
    USER,
    Layout,
)

if TYPE_CHECKING:
    from node.exchange.machine import Machine


def users_by(name: str, column: str, find: Callable[[Machine], dict[str, User]]) -> Section:
    """Return a snapshot section that stores a dict from a unique value, such as a phone number, to its user."""

    def rows(machine: Machine) -> Rows:
        for text, user in find(machine).items():
            yield text, user.user_id

    def load(machine: Machine, row: list[Any]) -> None:
        text, user_id = row
        find(machine)[text] = machine.users[user_id]

    return Section(name, (column, "user_id"), rows, load)


def user_rows(machine: Machine) -> Rows:
    for user in machine.users.values():
        yield USER.values(user)


def load_user(machine: Machine, row: list[Any]) -> None:
    user = USER.make(row, "", "", "", 0, "", 0, 0)
    machine.users[user.user_id] = user


def of_users[T](
    name: str, layout: Layout[T], make: Callable[[], T], key: str, find: Callable[[User], dict[str, T]]
) -> Section:
    """Return a snapshot section that stores a dict that every user has, such as the user's API keys. The objects in the
    dict are keyed by their attribute named `key`.
    """

    def rows(machine: Machine) -> Rows:
        for user in machine.users.values():
            for one in find(user).values():
                yield user.user_id, *layout.values(one)

    def load(machine: Machine, row: list[Any]) -> None:
        user_id, *stored = row
        one = layout.fill(make(), stored)
        find(machine.users[user_id])[getattr(one, key)] = one

    return Section(name, ("user_id", *layout.stored), rows, load)


def factor_rows(machine: Machine) -> Rows:
    for user in machine.users.values():
        if user.factor is not None:
            yield user.user_id, *FACTOR.values(user.factor)


def load_factor(machine: Machine, row: list[Any]) -> None:
    user_id, *stored = row
    machine.users[user_id].factor = FACTOR.make(stored, "", 0, [], 0)


def armed_rows(machine: Machine) -> Rows:
    for armed in machine.presence.armed.values():
        yield armed.user.user_id, *ARMED.values(armed)


def load_armed(machine: Machine, row: list[Any]) -> None:
    user_id, *stored = row
    armed = ARMED.make(stored, "", machine.users[user_id])
    machine.presence.armed[key_of(user_id, armed.name)] = armed
