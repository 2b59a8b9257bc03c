"""Prepares a call's values for the exchange: numpy's numbers become Python's, and NaN and infinity are rejected.

JSON has no NaN. It would be written as null, which a node reads as "not given". That is right only for the price of an
order that takes none, which is NaN in a pandas table of orders.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from decimal import Decimal
from numbers import Integral, Real
from operator import is_
from typing import Any, Final

from msgspec import UNSET, Struct, UnsetType, structs

from qaexchange.errors import BadRequest
from qaexchange.requests import Cancel, NewOrder

_UNCHANGED: Final = frozenset((str, int, bool, type(None), UnsetType, bytes, bytearray, memoryview))
_PANDAS_MISSING: Final = ("NAType", "NaTType")
_WITHOUT_PRICE: Final = ("MARKET", "BEST", "FIVELEVEL")
_PRICE_ARGUMENTS: Final = {"price": "price_type", "limit_price": "order_type"}  # with the type that decides
_EXACT_MAX: Final = 2**53  # a larger float may be a rounded integer


def checked(value: Any, name: str) -> Any:
    """Return `value`, or a copy of it with Python's numbers. Raises BadRequest, which names the field."""
    if type(value) in _UNCHANGED:
        return value
    if type(value).__module__ == "numpy":
        return checked(_from_numpy(value), name)
    if isinstance(value, Decimal | float):
        if not (value.is_finite() if isinstance(value, Decimal) else math.isfinite(value)):
            raise BadRequest(f"{name} is {value}; it must be a finite number")
        return value
    if isinstance(value, NewOrder) and is_unused_price(value.price, value.price_type):
        value = structs.replace(value, price=UNSET)
    if isinstance(value, Struct):
        changes = _changes(structs.asdict(value), name)
        return structs.replace(value, **changes) if changes else value
    if isinstance(value, Mapping):
        changes = _changes(value, name)
        return {**value, **changes} if changes else value
    if isinstance(value, Sequence) and not isinstance(value, str):
        return checked_items(value, name)
    if type(value).__name__ in _PANDAS_MISSING:
        raise BadRequest(f"{name} is {value}; it must not be a missing value")
    return value


def checked_argument(value: Any, name: str, keywords: Mapping[str, Any]) -> Any:
    """Do the same as `checked` for an argument of a call, whose `keywords` may give an order's type."""
    if name in _PRICE_ARGUMENTS and is_unused_price(value, keywords.get(_PRICE_ARGUMENTS[name])):
        return None
    return checked(value, name)


def is_unused_price(price: Any, price_type: Any) -> bool:
    """Return True if a price is NaN or a missing value of pandas, and this type of order takes no price."""
    if not isinstance(price_type, str) or price_type not in _WITHOUT_PRICE:
        return False
    if isinstance(price, Decimal):
        return price.is_nan()
    if isinstance(price, Real) and not isinstance(price, Integral):
        return math.isnan(price)
    return type(price).__name__ in _PANDAS_MISSING


def checked_items(items: Sequence[Any], name: str) -> Sequence[Any]:
    """Do the same as `checked` for a sequence."""
    if _are_usual_requests(items):
        return items
    converted = [checked(item, f"{name}[{index}]") for index, item in enumerate(items)]
    return items if all(map(is_, converted, items)) else converted


def _are_usual_requests(items: Sequence[Any]) -> bool:
    """Return True for orders and cancels whose numbers need no change. This shortcut keeps batches fast."""
    for item in items:
        if type(item) is NewOrder:
            price = item.price
            if not (price.is_finite() if type(price) is Decimal else type(price) is int or price is UNSET):
                return False
            if type(item.volume) is not int or not (item.min_volume is item.post_only is item.deadline_ns is UNSET):
                return False
        elif type(item) is not Cancel:
            return False
    return True


def _changes(fields: Mapping[Any, Any], name: str) -> dict[Any, Any]:
    changes = {}
    for key, value in fields.items():
        if type(value) not in _UNCHANGED:
            converted = checked(value, f"{name}.{key}")
            if converted is not value:
                changes[key] = converted
    return changes


def _from_numpy(value: Any) -> Any:
    if isinstance(value, Real) and not isinstance(value, Integral):
        # Without `str`, a float32 of 3800.2 would become 3800.199951171875.
        number = float(value if isinstance(value, float) else str(value))
        # pandas turns the integers of a row into floats if the row also has a price.
        return int(number) if number.is_integer() and abs(number) < _EXACT_MAX else number
    return list(value) if getattr(value, "ndim", 0) else value.item()
