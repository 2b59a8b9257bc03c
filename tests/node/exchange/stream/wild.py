"""Commands with arbitrary values, most of which are rejected."""

from __future__ import annotations

import random
from functools import cache
from typing import get_args

import msgspec

from node.exchange import commands
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import HANDLERS

WILD = (0, 1, -1, 2, 3, 7, 10**6, 10**9, 10**17, -(2**63), 2**63 - 1)
TEXTS = ("", "a", "ACC_00000001", "U00000001", "SHFE.cu2701", "cu2701", "沪铜", "x" * 70, "SHFE.", ".", "a.b")


def wild_value(rng: random.Random, hint: object) -> object:
    """Return an arbitrary value of a field's type."""
    if hint is str:
        return rng.choice(TEXTS)
    if hint is bool:
        return rng.random() < 0.5
    if hint is int:
        return rng.choice(WILD)
    if hint is commands.PlaySnapshot:
        return commands.PlaySnapshot(*(wild_value(rng, part) for part in types_of(commands.PlaySnapshot)))
    (item,) = get_args(hint)
    count = rng.choice((0, 1, 2))
    return [tuple(wild_value(rng, part) for part in get_args(item)) or wild_value(rng, item) for _ in range(count)]


def wild_command(rng: random.Random) -> commands.Command:
    """Return a random command with arbitrary values that the codec can encode."""
    kind = rng.choice(tuple(HANDLERS))
    if kind is commands.RaiseRules:  # the leader proposes only levels that it supports
        return commands.RaiseRules(rng.choice([level for level in WILD if level <= NEWEST.level]), rng.choice(TEXTS))
    return kind(*(wild_value(rng, hint) for hint in types_of(kind)))


@cache
def types_of(kind: type[commands.Command]) -> list[object]:
    """Return a command's field types, except of added fields. Cached, because msgspec evaluates them on every call."""
    return [field.type for field in msgspec.structs.fields(kind) if field.default is not None]
