"""A test or a backtest may choose an earlier rules level, so that a new release does not change its fills."""

from __future__ import annotations

from typing import Final

from node.exchange.levels.rules import NEWEST

OLDEST_LEVEL: Final = 11


def problem_with(level: object) -> str | None:
    """Return why a `rules_level` cannot be used, if it cannot. None stands for the newest level."""
    if level is None or (type(level) is int and OLDEST_LEVEL <= level <= NEWEST.level):
        return None
    return f"rules_level is {level!r}; it must be a whole number from {OLDEST_LEVEL} to {NEWEST.level}"
