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


def _digest(*identity: object) -> str:
    return hashlib.sha256(repr(identity).encode()).hexdigest()[:_DIGITS]


class Marks:
    """The marks of one run. Runs with the same class name, parameters and instruments are the same strategy. A `name`
    takes the place of the parameters.
    """

    def __init__(
        self, class_name: str, parameters: Mapping[str, Any], instruments: Iterable[str], name: str = ""
    ) -> None:
        instruments = sorted(instruments)
        self.name = name
        self.parameters = {key: str(value) for key, value in parameters.items()}
        self.unnamed = _digest(class_name, sorted(parameters.items()), instruments)
        self._digest = _digest(class_name, name, instruments) if name else self.unnamed
        self.takes_over_unnamed = False  # at a name's first start, until its first save
        self.former = self.unnamed if name else ""  # the unnamed mark at the name's first start, for the lots of then
        self.inherited_ids: set[str] = set()  # of a named run's orders that may still have the unnamed mark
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

    def is_own(self, order_id: str, mark: Mark | None) -> bool:
        """Return True if any run of this strategy has placed an order."""
        if mark is None:
            return False
        if self.takes_over_unnamed and mark.strategy == self.unnamed:
            return True
        return mark.strategy == self.strategy or order_id in self.inherited_ids
