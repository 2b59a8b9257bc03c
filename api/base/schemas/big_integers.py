"""Encode integers beyond JavaScript's exact range, mainly nanosecond times, as strings for clients that ask.

JavaScript numbers are exact up to 2^53, so `JSON.parse` rounds a nanosecond time to a multiple of 256. Smaller integers
stay numbers; `BigInt(value)` reads both forms.
"""

from __future__ import annotations

from decimal import Decimal
from typing import Any, Final

import msgspec

from api.base.schemas.encoding import encode as encode_numbers

EXACT_MAX: Final = 2**53 - 1  # Number.MAX_SAFE_INTEGER


def encode(value: Any) -> bytes:
    """Encode a value as JSON, writing integers that are too large for JavaScript as strings.

    `msgspec.Raw` values are left unchanged.
    """
    return encode_numbers(_written(msgspec.to_builtins(value, builtin_types=(Decimal, msgspec.Raw))))


def rewritten(rows: bytes) -> bytes:
    """Re-encode a fragment of a JSON array so that integers too large for JavaScript become strings.

    The fragment may start with a comma.
    """
    comma = rows[:1] if rows[:1] == b"," else b""
    return comma + encode_numbers(_written(_decode(b"[%b]" % rows[len(comma) :])))[1:-1]


def read(text: str) -> int | None:
    """Parse a string as an integer, but only if it is too large for a JavaScript number.

    >>> read("1766190000123456789"), read("9007199254740992"), read("9007199254740991"), read("1.5")
    (1766190000123456789, 9007199254740992, None, None)
    """
    digits = text.removeprefix("-")
    if not (digits.isascii() and digits.isdecimal() and digits[0] != "0" and 16 <= len(digits) <= 19):
        return None
    number = int(text)
    return number if abs(number) > EXACT_MAX else None


def _written(value: Any) -> Any:
    kind = type(value)
    if kind is int:
        return value if -EXACT_MAX <= value <= EXACT_MAX else str(value)
    if kind is dict:
        return {key: _written(each) for key, each in value.items()}
    if kind is list or kind is tuple:
        return [_written(each) for each in value]
    return value


# keeps decimals exactly as written
_decode: Final = msgspec.json.Decoder(float_hook=lambda text: msgspec.Raw(text.encode())).decode
