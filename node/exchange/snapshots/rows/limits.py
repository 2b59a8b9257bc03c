"""Snapshot rows of idempotency keys and quotas."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final

import msgspec

from node.exchange.limits.idempotency import IdempotencyKeys, Request
from node.exchange.limits.quotas import UsageRanking
from node.exchange.limits.sequenced_keys import KeySequence
from node.exchange.snapshots.rows.section import Rows, Section, blocks
from node.exchange.snapshots.snapshot_layouts import (
    KEY_SEQUENCE,
)

if TYPE_CHECKING:
    from node.exchange.machine import Machine


def requests_of_each[T](
    name: str, key_column: str, owners: Callable[[Machine], Mapping[str, T]], requests: Callable[[T], IdempotencyKeys]
) -> Section:
    """Return a snapshot section that stores the idempotency keys of each account or user, one row per key, oldest
    first.
    """

    def rows(machine: Machine) -> Rows:
        astuple = msgspec.structs.astuple
        for key, owner in owners(machine).items():
            for request_id, request in requests(owner).items():
                yield (key, request_id) + astuple(request)  # noqa: RUF005 (unpacking is slower)

    def load(machine: Machine, row: list[Any]) -> None:
        key, request_id, *fields = row
        requests(owners(machine)[key]).restore(machine, request_id, Request(*fields))

    return Section(name, (key_column, "request_id", *Request.__struct_fields__), rows, load)


def _administrator_key_rows(machine: Machine) -> Rows:
    for (subject, request_id), senders in machine.administrator_keys.results.items():
        for by, request in senders.items():
            yield subject, request_id, by, *msgspec.structs.astuple(request)


def _load_administrator_key(machine: Machine, row: list[Any]) -> None:
    subject, request_id, by, *fields = row
    machine.administrator_keys.add(subject, request_id, by, Request(*fields))


ADMINISTRATOR_KEYS: Final = Section(
    "administrator_keys",
    ("subject", "request_id", "by", *Request.__struct_fields__),
    _administrator_key_rows,
    _load_administrator_key,
)


def _key_sequences(machine: Machine) -> Iterator[tuple[tuple[str, bool, str], KeySequence]]:
    for account_id, account in machine.accounts.items():
        for of_orders, keys in ((True, account.client_orders), (False, account.requests)):
            for session, sequence in keys.sequences.items():
                yield (account_id, of_orders, session), sequence


def _keys_of(machine: Machine, account_id: str, of_orders: bool) -> IdempotencyKeys:
    account = machine.accounts[account_id]
    return account.client_orders if of_orders else account.requests


def key_sequence_rows(machine: Machine) -> Rows:
    for names, sequence in _key_sequences(machine):
        yield *names, sequence.results.newest, *KEY_SEQUENCE.values(sequence)


def load_key_sequence(machine: Machine, row: list[Any]) -> None:
    account_id, of_orders, session, newest, *stored = row
    sequence = KEY_SEQUENCE.make(stored)
    sequence.results.newest = newest
    _keys_of(machine, account_id, of_orders).restore_sequence(machine, session, sequence)


def packed_result_rows(machine: Machine) -> Rows:
    for names, sequence in _key_sequences(machine):
        for block in sequence.results.blocks:
            yield *names, block


def load_packed_results(machine: Machine, row: list[Any]) -> None:
    account_id, of_orders, session, block = row
    _keys_of(machine, account_id, of_orders).restore_block(machine, session, block)


def _usage_rankings(machine: Machine) -> dict[str, UsageRanking]:
    return {
        "orders": machine.matcher.keepers,
        "conditionals": machine.triggers.keepers,
        "accounts": machine.former.keepers,
        "requests": machine.ids.keepers,
    }


def usage_ranking_rows(machine: Machine) -> Rows:
    """Yield the snapshot rows for the rankings of users by resource usage. The (user, count) pairs come first, marked
    as bucket 0, followed by the users in each power-of-two bucket of counts.
    """
    for name, ranking in _usage_rankings(machine).items():
        for pairs in blocks(ranking.counts.items()):
            yield name, 0, pairs
        for length, users in ranking.classes.items():
            for ids in blocks(users):
                yield name, length, ids


def load_usage_rankings(machine: Machine, row: list[Any]) -> None:
    name, length, block = row
    ranking = _usage_rankings(machine)[name]
    if length:
        ranking.classes.setdefault(length, OrderedDict()).update((user_id, machine.users[user_id]) for user_id in block)
    else:
        ranking.counts.update(block)
