"""Parses the durations that options take, such as `500ms`, `10s`, `5m`, `6h` and `1d`."""

from __future__ import annotations

import re
from decimal import Decimal
from typing import Final

_UNIT_SECONDS: Final = {"ms": Decimal("0.001"), "s": 1, "m": 60, "min": 60, "h": 3_600, "d": 86_400}
_DURATION: Final = re.compile(r"([0-9]{1,9}(?:\.[0-9]{1,9})?) *([a-z]*)")


def duration_seconds(text: str, *, default_unit: str = "") -> Decimal | None:
    """Return a duration in seconds, or None if `text` is not one. A bare number needs a `default_unit`.

    >>> duration_seconds("1.5m"), duration_seconds("10"), duration_seconds("10", default_unit="s")
    (Decimal('90.0'), None, Decimal('10'))
    """
    match = _DURATION.fullmatch(text.strip())
    if match is None:
        return None
    unit = _UNIT_SECONDS.get(match[2] or default_unit)
    return None if unit is None else Decimal(match[1]) * unit
