"""Exact conversion of decimal amounts and rates in TOML files to the integer units that the exchange stores."""

from __future__ import annotations

from decimal import Context, Decimal
from typing import Final

from node.exchange.types import MONEY_SCALE, NOTIONAL_UNITS_MAX, RATE_SCALE

DECIMAL_MAGNITUDE_MAX: Final = 20  # digits before or after the point; keeps every product below the precision
RATE_DECIMALS_MAX: Final = 9

EXACT: Final = Context(prec=200)  # enough for an exact product of three 40-digit numbers


class TermError(ValueError):
    """A setting in an instrument's definition, such as its tick size or margin, is invalid. The error holds the key,
    the value and the problem.
    """

    def __init__(self, key: str, value: object, problem: str) -> None:
        super().__init__(f"{key} = {value:f}: {problem}" if isinstance(value, Exact) else f"{key} = {value}: {problem}")
        self.key = key
        self.value = value
        self.problem = problem


class Exact(Decimal):
    """A finite decimal of at most twenty digits before and after the point, read from a TOML number."""

    @classmethod
    def of(cls, value: object) -> Exact:
        """Convert a number from a TOML file to an exact decimal. Raises ValueError unless it is an int or a finite
        Decimal with at most twenty digits before and after the point.
        """
        if isinstance(value, bool) or not isinstance(value, int | Decimal):
            raise ValueError(f"expected a number, got {type(value).__name__}")  # noqa: TRY004 (msgspec adds the path)
        number = Decimal(value)
        if not number.is_finite():
            raise ValueError("expected a finite number")
        exponent = number.as_tuple().exponent
        assert isinstance(exponent, int)  # finite
        if number.adjusted() > DECIMAL_MAGNITUDE_MAX or exponent < -DECIMAL_MAGNITUDE_MAX:
            raise ValueError(f"more than {DECIMAL_MAGNITUDE_MAX} digits before or after the point")
        return cls(number)


def money_units(key: str, amount: Decimal) -> int:
    """Convert money to units of 0.0001. Raises TermError if it is negative, too precise or too large."""
    units = EXACT.multiply(amount, Decimal(MONEY_SCALE))
    if units < 0:
        raise TermError(key, amount, "must not be negative")
    if units != units.to_integral_value():
        raise TermError(key, amount, "must be a multiple of 0.0001, the unit of money")
    if units > NOTIONAL_UNITS_MAX:
        raise TermError(key, amount, f"must be at most {Decimal(NOTIONAL_UNITS_MAX) / MONEY_SCALE:f}")
    return int(units)


def rate_units(key: str, rate: Decimal) -> int:
    """Convert a rate to units of 1e-9. Raises TermError if it is outside 0 to 1 or has more than nine decimals."""
    if not 0 <= rate <= 1:
        raise TermError(key, rate, "must be between 0 and 1 (0.12 is 12 %)")
    units = EXACT.multiply(rate, Decimal(RATE_SCALE))
    if units != units.to_integral_value():
        raise TermError(key, rate, f"has more than {RATE_DECIMALS_MAX} decimals, which the exchange cannot store")
    return int(units)
