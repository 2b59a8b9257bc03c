"""Parser for exact decimal numbers on the command line."""

from __future__ import annotations

import re
import unicodedata
from decimal import Decimal, InvalidOperation
from typing import Final

import typer

_THOUSANDS: Final = re.compile(r"[+-]?[1-9]\d{0,2}(,\d{3})+(\.\d*)?")


def decimal(text: str) -> Decimal:
    """Parse a number such as `70010`, `12.5` or `1,000,000.50`. Raises typer.BadParameter.

    A comma is accepted only as a thousands separator. Many countries use it as the decimal mark, so any other comma is
    rejected as ambiguous: misreading it could transfer a hundred times the intended amount.
    """
    plain = unicodedata.normalize("NFKC", text).strip()  # full-width digits and commas
    if "," in plain and not _THOUSANDS.fullmatch(plain):
        raise typer.BadParameter(f"{text!r} is ambiguous: {_readings(plain)}. Write it without the comma")
    try:
        value = Decimal(plain.replace(",", ""))
    except InvalidOperation:
        raise typer.BadParameter(f"{text!r} is not a number like 70010 or 12.5") from None
    if not value.is_finite():
        raise typer.BadParameter(f"{text!r} is not a number like 70010 or 12.5")
    return value


def _readings(text: str) -> str:
    """Return both interpretations of a number with an ambiguous comma, such as `1000.50 or 100050` for `1000,50`."""
    whole, _, rest = text.replace(".", "").rpartition(",")
    return f"{whole.replace(',', '')}.{rest} or {text.replace(',', '').lstrip('0')}"
