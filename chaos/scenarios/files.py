"""Reads a user's scenario from a TOML file of `[[faults]]` tables (docs/chaos.md)."""

from __future__ import annotations

import re
import tomllib
from bisect import bisect_left
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

from chaos.scenarios.scenario import Scenario
from chaos.scenarios.steps import FAULT_NAMES, FAULTS, NEED_A_PROGRAM, NODES, ON_A_NODE, Step, follow
from node.errors import ConfigError
from node.runtime.text_files import text_of

BYTES_MAX: Final = 16_384
RANGES: Final = {"at": (0, 86_400), "seconds": (0.1, 600)}
_EXAMPLE: Final = 'write a line [[faults]] for each fault, and below it a line such as fault = "kill"'


class _Wrong(Exception):
    """A mistake at `place`, the keys and indexes that lead to it."""

    def __init__(self, message: str, *place: str | int) -> None:
        super().__init__(message)
        self.place = place


def load(path: Path, *, has_program: bool) -> Scenario:
    """Raises ConfigError, which names the line and what is allowed."""
    try:
        with path.open("rb") as file:
            data = file.read(BYTES_MAX + 1)
        if len(data) > BYTES_MAX:
            raise ValueError(f"the file is larger than {BYTES_MAX:,} bytes; use --duration to repeat a scenario")
        text = text_of(data)
        tables = tomllib.loads(text)
    except OSError as error:
        raise ConfigError(f"{path}: {error.strerror}") from None
    except (tomllib.TOMLDecodeError, RecursionError) as error:
        raise ConfigError(f"{path}: not valid TOML: {error}; {_EXAMPLE}") from None
    except ValueError as error:
        raise ConfigError(f"{path}: {error}") from None
    try:
        steps = _steps(tables, has_program)
    except _Wrong as wrong:
        raise ConfigError(f"{path}, line {_line_of(text, wrong.place)}: {wrong}") from None
    names = ", ".join(step.fault for step in steps)
    return Scenario(
        re.sub(r"\W+", "-", path.stem)[:100],
        f"the faults of {path.name}",
        f"The faults, in order: {names}.",
        partial(follow, steps),
        needs=frozenset({"proxy"}),
        words=("run", str(path)),
        fault_names=FAULT_NAMES,
    )


def _steps(tables: Mapping[str, Any], has_program: bool) -> list[Step]:
    for key in tables:
        if key != "faults":
            raise _Wrong(f"unknown key {key!r}; {_EXAMPLE}", key)
    faults = tables.get("faults")
    if not (faults and isinstance(faults, list) and all(isinstance(one, dict) for one in faults)):
        raise _Wrong(f"there is no list of faults; {_EXAMPLE}", "faults")
    steps: list[Step] = []
    for number, table in enumerate(faults):
        try:
            steps.append(_step(table, steps[-1].at if steps else 0, has_program))
        except _Wrong as wrong:
            raise _Wrong(str(wrong), "faults", number, *wrong.place) from None
    return steps


def _step(table: Mapping[str, Any], earliest: float, has_program: bool) -> Step:
    for key, value in table.items():
        if key in RANGES:
            least, most = RANGES[key]
            if type(value) not in (int, float) or not least <= value <= most:
                raise _Wrong(f"{key} = {value!r}: use a number of seconds from {least} to {most:,}", key)
        elif key not in ("fault", "node"):
            raise _Wrong(f"unknown key {key!r}; use fault, node, at or seconds", key)
    if "fault" not in table:
        raise _Wrong(f"the key fault is missing; its values are {', '.join(FAULTS)}")
    name, at = table["fault"], table.get("at", earliest)
    if not isinstance(name, str) or name not in FAULTS:
        raise _Wrong(f"fault = {name!r}: use one of {', '.join(FAULTS)}", "fault")
    if name in NEED_A_PROGRAM and not has_program:
        others = ", ".join(one for one in FAULTS if one not in NEED_A_PROGRAM)
        raise _Wrong(f"{name} hits a program's order; add `-- COMMAND`, or use one of {others}", "fault")
    if "seconds" in table and FAULTS[name] is None:
        timed = ", ".join(one for one, seconds in FAULTS.items() if seconds)
        raise _Wrong(f"{name} has no length; only {timed} take seconds", "seconds")
    if at < earliest:
        raise _Wrong(f"at = {at}: list the faults in order; use {earliest} or more", "at")
    if "node" in table and name not in ON_A_NODE:
        raise _Wrong(f"{name} has no node; only {', '.join(ON_A_NODE)} take one", "node")
    node = table.get("node", "leader")
    if node not in NODES:
        raise _Wrong(f"node = {node!r}: use one of {', '.join(NODES)}", "node")
    return Step(name, at, table.get("seconds"), node)


def _line_of(text: str, place: tuple[str | int, ...]) -> int:
    """Return the first line at which the file, read up to there, has a value at `place`. TOML parsers keep no lines."""
    lines = text.split("\n")

    def has_value(count: int) -> bool:
        for closing in ("", "]", '"""', "'''"):  # the cut may fall inside a list or a string
            with suppress(tomllib.TOMLDecodeError):
                value: Any = tomllib.loads("\n".join([*lines[:count], closing]))
                try:
                    for key in place:
                        value = value[key]
                except LookupError:
                    return False
                return True
        return True  # inside a more deeply nested value, which is itself a mistake

    number = bisect_left(range(len(lines) + 1), True, key=has_value)
    return number if number <= len(lines) else 1
