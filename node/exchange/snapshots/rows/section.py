"""The Section type, and builders for the common kinds of section."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from node.exchange.funds.ledger import Account
from node.exchange.snapshots.snapshot_frames import Row
from node.exchange.snapshots.snapshot_layouts import (
    Layout,
)
from node.exchange.trading_day.agenda import Agenda

if TYPE_CHECKING:
    from node.exchange.machine import Machine


BLOCK: Final = 256  # list items per row, for ids and short pairs
TEXTS_BLOCK: Final = 32  # list items per row, for items of up to a kilobyte
Rows = Iterator[Row]


class Section(NamedTuple):
    """A snapshot section: its name, its columns, and the functions that write and load its rows."""

    name: str
    columns: tuple[str, ...]
    rows: Callable[[Machine], Rows]
    load: Callable[[Machine, list[Any]], None]  # takes the columns of one row


def blocks(items: Iterable[Any], size: int = BLOCK) -> Iterator[list[Any]]:
    """Yield the items in non-empty lists of at most `size`."""
    rest = iter(items)
    while block := list(islice(rest, size)):
        yield block


def blocks_or_empty(items: Iterable[Any]) -> Iterator[list[Any]]:
    """Split a container's items into lists for snapshot rows. An empty container yields one empty list, so that the
    snapshot records that it exists.
    """
    rest = blocks(items)
    yield next(rest, [])
    yield from rest


def single[T](name: str, layout: Layout[T], find: Callable[[Machine], T]) -> Section:
    """Return a snapshot section that stores a single object in one row."""

    def rows(machine: Machine) -> Rows:
        yield layout.values(find(machine))

    def load(machine: Machine, row: list[Any]) -> None:
        layout.fill(find(machine), row)

    return Section(name, layout.stored, rows, load)


def collection(
    name: str,
    column: str,
    items: Callable[[Machine], Iterable[Any]],
    add: Callable[[Machine, list[Any]], None],
) -> Section:
    """Return a snapshot section for one collection. `items` supplies its elements, which are written in blocks, and
    `add` loads one block on restore.
    """

    def rows(machine: Machine) -> Rows:
        for block in blocks(items(machine)):
            yield (block,)

    def load(machine: Machine, row: list[Any]) -> None:
        (block,) = row
        add(machine, block)

    return Section(name, (column,), rows, load)


def collection_of_each[T](
    name: str,
    columns: tuple[str, str],
    owners: Callable[[Machine], Mapping[str, T]],
    items: Callable[[T], Iterable[Any]],
    add: Callable[[Machine, T, list[Any]], None],
    size: int = BLOCK,
) -> Section:
    """Return a snapshot section for a collection that each owner (such as an account) has. Elements are written in
    blocks of `size`, and `add` loads one block on restore.
    """

    def rows(machine: Machine) -> Rows:
        for key, owner in owners(machine).items():
            for block in blocks(items(owner), size):
                yield key, block

    def load(machine: Machine, row: list[Any]) -> None:
        key, block = row
        add(machine, owners(machine)[key], block)

    return Section(name, columns, rows, load)


def agenda(name: str, find: Callable[[Machine], Agenda[Any]]) -> Section:
    """Return a snapshot section that stores the (key, due time) pairs of a timer queue."""

    def add(machine: Machine, block: list[Any]) -> None:
        for key, moment_ns in block:
            find(machine).set(key, moment_ns)

    return collection(name, "moments", lambda machine: find(machine).items(), add)


def accounts_by_id(machine: Machine, ids: list[str]) -> dict[str, Account]:
    return {account_id: machine.accounts[account_id] for account_id in ids}
