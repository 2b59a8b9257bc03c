"""A live run marks each order in its `client_order_id`, so the exchange knows who placed it even after `kill -9`.

An id is `run-STRATEGY-RUN-o7`. STRATEGY stays the same through restarts, and RUN is new at each start. The last part
counts the run's orders, and starts with `t` for an order of a target or a roll.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Mapping
from itertools import count
from typing import Any, Final, NamedTuple

from qaexchange.random_pool import random_id

_DIGITS: Final = 12
_FORM: Final = re.compile(r"run-([0-9a-f]+)-([0-9a-f]+)-([ot])[0-9]+")


class Mark(NamedTuple):
    """The origin of an order."""

    strategy: str
    run: str
    for_target: bool  # or for a roll


def parse(client_order_id: str) -> Mark | None:
    """Return an order's mark, or None if no run has placed it."""
    found = _FORM.fullmatch(client_order_id)
    if found is None:
        return None
    return Mark(found[1], found[2], found[3] == "t")


class Marks:
    """The marks of one run. Runs with the same class name, parameters and instruments are the same strategy."""

    def __init__(self, class_name: str, parameters: Mapping[str, Any], instruments: Iterable[str]) -> None:
        identity = repr((class_name, sorted(parameters.items()), sorted(instruments)))
        self._digest = hashlib.sha256(identity.encode()).hexdigest()[:_DIGITS]
        self.copy = 1  # identical runs at the same time get different numbers, and count as different strategies
        self.run = random_id()[:_DIGITS]
        self._numbers = count(1)

    @property
    def strategy(self) -> str:
        if self.copy == 1:
            return self._digest
        return f"{self._digest}{self.copy}"

    def next_id(self, *, for_target: bool) -> str:
        kind = "t" if for_target else "o"
        return f"run-{self.strategy}-{self.run}-{kind}{next(self._numbers)}"

    def is_same_strategy(self, client_order_id: str) -> bool:
        mark = parse(client_order_id)
        return mark is not None and mark.strategy == self.strategy
