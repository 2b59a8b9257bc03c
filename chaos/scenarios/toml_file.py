"""Reads a scenario file as TOML, and reports a mistake with its line."""

from __future__ import annotations

import tomllib
from bisect import bisect_left
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from node.host.errors import ConfigError
from node.host.runtime.text_files import text_of

BYTES_MAX: Final = 16_384


class Wrong(Exception):
    """A mistake at `place`, the keys and indexes that lead to it."""

    def __init__(self, message: str, *place: str | int) -> None:
        super().__init__(message)
        self.place = place


def read[T](path: Path, interpret: Callable[[str, Mapping[str, Any]], T], example: str) -> T:
    """Pass a file's text and tables to `interpret`, which may raise Wrong. Raises ConfigError."""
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
        raise ConfigError(f"{path}: not valid TOML: {error}; {example}") from None
    except ValueError as error:
        raise ConfigError(f"{path}: {error}") from None
    try:
        return interpret(text, tables)
    except Wrong as wrong:
        raise ConfigError(f"{path}, line {line_of(text, wrong.place)}: {wrong}") from None


def check_ranges(table: Mapping[str, Any], ranges: Mapping[str, tuple[str, float, float]]) -> None:
    for key, (description, minimum, maximum) in ranges.items():
        if key in table and (type(table[key]) not in (int, float) or not minimum <= table[key] <= maximum):
            raise Wrong(f"{key} = {table[key]!r}: use {description} from {minimum} to {maximum:,}", key)


def line_of(text: str, place: tuple[str | int, ...]) -> int:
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
