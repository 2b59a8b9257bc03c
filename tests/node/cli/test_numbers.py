"""Parsing of decimal numbers on the command line."""

from __future__ import annotations

from decimal import Decimal

import pytest
import typer

from node.cli.numbers import decimal


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("70010", "70010"), ("12.5", "12.5"), ("1,000", "1000"), ("1,000,000.50", "1000000.5"), ("-1,000", "-1000"),
        ("１０００", "1000"), ("１，０００．５", "1000.5"), (" 7 ", "7"), (".5", "0.5"),
    ],
)  # fmt: skip
def test_ordinary_numbers_are_exact(text: str, value: str) -> None:
    assert decimal(text) == Decimal(value)


@pytest.mark.parametrize(
    ("text", "readings"),
    [
        ("1000,50", "1000.50 or 100050"), ("12,5", "12.5 or 125"), ("1.000,50", "1000.50 or 1.00050"),
        ("1,00", "1.00 or 100"), ("1,000,5", "1000.5 or 10005"), ("10,0000", "10.0000 or 100000"),
        ("0,5", "0.5 or 5"), ("0,500", "0.500 or 500"),
    ],
)  # fmt: skip
def test_ambiguous_comma_is_rejected_with_both_readings(text: str, readings: str) -> None:
    with pytest.raises(typer.BadParameter, match=readings.replace(".", r"\.")):
        decimal(text)


@pytest.mark.parametrize("text", ["", "ten", "nan", "inf", "1.2.3", "0x10", "--5"])
def test_non_numbers_are_rejected(text: str) -> None:
    with pytest.raises(typer.BadParameter, match="is not a number like 70010"):
        decimal(text)
