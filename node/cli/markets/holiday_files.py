"""Reader for holiday files: a table (`api.operations.tables.holidays`) or TOML."""

from __future__ import annotations

import tomllib
from collections.abc import Callable
from datetime import date
from pathlib import Path
from typing import Any, Final

from api.operations.tables.dates import DATE, Dates, not_a_date
from api.operations.tables.holidays import BYTES_MAX, read_holidays
from api.operations.tables.problems import Unreadable
from node.host.runtime.text_files import text_of
from node.host.terminal.screen import say

PROBLEMS_SHOWN_MAX: Final = 50


def read(path: Path, warn: Callable[[str], None] = lambda text: say(text, err=True)) -> list[date]:
    """Return the holidays listed in a file, in ascending order and without those on weekends.

    Raises ValueError, whose message lists the problems in the file.
    """
    try:
        with path.open("rb") as file:
            data = file.read(BYTES_MAX + 1)
    except OSError as error:
        raise ValueError(f"{path}: cannot be read: {error.strerror or error}") from None
    if len(data) > BYTES_MAX:
        raise ValueError(f"{path}: larger than {BYTES_MAX} bytes")
    is_toml = path.suffix.lower() == ".toml"
    try:
        days = _from_toml(text_of(data)) if is_toml else _from_table(data, lambda text: warn(f"{path}: {text}"))
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from None
    found = sorted({day for day in days if day.weekday() < 5})
    if not found:
        wanted = "holidays = [2027-01-01]" if is_toml else "2027-01-01, one per line"
        raise ValueError(f"{path}: contains no weekday; write dates like {wanted}")
    return found


def _from_table(data: bytes, warn: Callable[[str], None]) -> list[date]:
    table = read_holidays(data)
    if table.unknown_columns:
        warn(f"unknown columns are ignored: {', '.join(map(repr, table.unknown_columns))}")
    for warning in table.warnings:
        warn(str(warning))
    if table.problems:
        lines = [str(one) for one in table.problems[:PROBLEMS_SHOWN_MAX]]
        more = len(table.problems) - len(lines)
        raise ValueError("\n".join(["no holidays were added", *lines, *([f"and {more} more"] if more else [])]))
    return [date.fromisoformat(day) for day in table.holidays]


def _from_toml(text: str) -> list[date]:
    """Read `holidays`, at the top level or under [market] as in `cluster.toml`."""
    table: dict[str, Any] = tomllib.loads(text)
    market = table.get("market")
    given = table.get("holidays", market.get("holidays") if isinstance(market, dict) else None)
    listed = given if isinstance(given, list) else []
    return [_day(str(each), f"holidays[{i}]") for i, each in enumerate(listed)]


def _day(text: str, where: str) -> date:
    try:
        if found := DATE.fullmatch(text):
            return Dates(()).read(found["date"])
        raise not_a_date()
    except Unreadable as error:
        raise ValueError(f"{where} {text!r}: {error}") from None
