"""A live run marks each order in its `client_order_id`, so the exchange knows who placed it even after `kill -9`.

An id is `run-STRATEGY-RUN-o7`. STRATEGY stays the same through restarts, and RUN is new at each start. The last part
counts the run's orders, and starts with `t` for an order of a target or a roll.
"""

from __future__ import annotations

import ast
import hashlib
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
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


def _typed(text: str, current: object) -> object:
    """Return the value that a saved parameter had. Files keep only its text."""
    if not isinstance(current, str):
        for convert in (ast.literal_eval, float):  # the latter for inf
            with suppress(ValueError, SyntaxError):
                return convert(text)
    return text


class Marks:
    """The marks of one run. Runs with the same class name, instruments and `name` are the same strategy.

    Up to 0.19.0, the parameters took the place of a missing name. Stored files and orders still have such marks.
    """

    def __init__(
        self, class_name: str, parameters: Mapping[str, Any], instruments: Iterable[str], name: str = ""
    ) -> None:
        self._class_name = class_name
        self.instruments = sorted(instruments)
        self._values = dict(parameters)
        self._digest = _digest(class_name, name, self.instruments)
        self.name = name
        self.parameters = {key: str(value) for key, value in parameters.items()}
        self.unnamed = _digest(class_name, "", self.instruments)
        # The runs that this one takes over, until its first save, and the parameters in the file that it takes
        self.predecessors: set[str] = set()
        self.former_parameters: dict[str, str] | None = None
        self.former = self.unnamed if name else ""  # the mark of the run that it took over, to trace its lots
        # The instruments and the name of the run that it takes over, if the instruments were edited
        self.former_instruments: list[str] = []
        self.former_name = ""
        self.inherited_ids: set[str] = set()  # of the orders that may still have a predecessor's mark
        self.copy = 1  # identical runs at the same time get different numbers, and count as different strategies
        self.run = random_id()[:_DIGITS]
        self._numbers = count(1)

    @property
    def strategy(self) -> str:
        return self._with_copy(self._digest)

    def by_parameters(self, saved: Mapping[str, str] | None = None) -> str:
        """Return the mark that 0.19.0 gave an unnamed run with this run's parameters, or with `saved` ones."""
        values = self._values
        if saved is not None:
            values = {key: _typed(text, values.get(key)) for key, text in saved.items()}
        return self._with_copy(_digest(self._class_name, sorted(values.items()), self.instruments))

    def _with_copy(self, digest: str) -> str:
        return digest if self.copy == 1 else f"{digest}{self.copy}"

    def next_id(self, *, for_target: bool) -> str:
        kind = "t" if for_target else "o"
        return f"run-{self.strategy}-{self.run}-{kind}{next(self._numbers)}"

    def is_own(self, order_id: str, mark: Mark | None) -> bool:
        """Return True if any run of this strategy has placed an order."""
        if mark is None:
            return False
        return mark.strategy == self.strategy or mark.strategy in self.predecessors or order_id in self.inherited_ids
