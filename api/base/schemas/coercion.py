"""Lenient parsing of requests. It accepts `buy` for BUY, 60 for the bar period `1m`, a date in place of a nanosecond
timestamp, 10.0 for the integer 10, and a large integer written as a string.

It runs only after strict decoding has failed, so ordinary requests pay nothing. The error for an unknown enum value
lists the allowed ones.

It runs on the thread that matches orders, so it stops where the decoder must fail anyway: at a list that is too long,
at an unknown field, and at a list's first item that has the wrong fields.
"""

from __future__ import annotations

from decimal import Decimal
from functools import lru_cache
from operator import is_
from typing import Any, Final, NamedTuple

from msgspec import ValidationError, inspect

from api.base.schemas import big_integers
from storage.times import time_ns

PERIODS: Final = {"3s": 3, "1m": 60, "5m": 300, "15m": 900, "30m": 1_800, "60m": 3_600, "1d": 86_400}
EXACT_MAX: Final = 2**53  # a larger float may have been rounded by its sender
_BY_SECONDS: Final = {str(seconds): name for name, seconds in PERIODS.items()}


class _TooLong(Exception):
    """A list has too many items. Each enclosing list and object adds its part of `path`."""

    def __init__(self, max_length: int) -> None:
        self.max_length = max_length
        self.path = ""


class _Fields(NamedTuple):
    """The field names that an object needs in order to be decoded as a certain Struct."""

    tag_field: str | None
    tag: str | int | None
    required: set[str]
    allowed: set[str] | None  # None: any

    def fit(self, value: dict[str, Any]) -> bool:
        if self.tag_field is not None and value.get(self.tag_field) != self.tag:
            return False
        return self.required <= value.keys() and (self.allowed is None or value.keys() <= self.allowed)


@lru_cache(maxsize=256)
def _shape(kind: Any) -> inspect.Type:
    return inspect.type_info(kind)


def coerce(value: Any, kind: Any) -> tuple[Any, list[str]]:
    """Convert alternative spellings in a decoded request, such as `buy` for BUY, to those that the type `kind` expects.

    Return the result, and an error hint for each unrecognized value. The result is `value` itself if nothing was
    converted. Raises ValidationError, in msgspec's words, if a list is too long.
    """
    unknown: list[str] = []
    try:
        return _read(value, _shape(kind), unknown), unknown
    except _TooLong as error:
        raise ValidationError(f"Expected `array` of length <= {error.max_length} - at `${error.path}`") from None


def _read(value: Any, shape: inspect.Type, unknown: list[str]) -> Any:
    if isinstance(shape, inspect.Metadata):
        shape = shape.type
    if isinstance(shape, inspect.UnionType):
        return _read_any(value, shape.types, unknown)
    if isinstance(shape, inspect.LiteralType):
        return _word(value, shape.values, unknown)
    if isinstance(shape, inspect.IntType) and isinstance(value, str):
        number = big_integers.read(value)
        return value if number is None else number
    if isinstance(shape, inspect.IntType) and isinstance(value, Decimal | float):
        is_whole = -EXACT_MAX < value < EXACT_MAX and value == int(value)
        return int(value) if is_whole else value
    if isinstance(shape, inspect.ListType) and isinstance(value, list):
        return _read_list(value, shape, unknown)
    if isinstance(shape, inspect.StructType) and isinstance(value, dict):
        return _read_object(value, shape, unknown)
    return value


def _read_list(items: list[Any], shape: inspect.ListType, unknown: list[str]) -> list[Any]:
    if shape.max_length is not None and len(items) > shape.max_length:
        raise _TooLong(shape.max_length)
    choices = _fields_of_items(shape.item_type)
    converted: list[Any] = []
    for item in items:
        try:
            result = _read(item, shape.item_type, unknown)
        except _TooLong as error:
            error.path = f"[{len(converted)}]{error.path}"
            raise
        converted.append(result)
        if choices and not (isinstance(result, dict) and any(fields.fit(result) for fields in choices)):
            break
    if all(map(is_, converted, items, strict=False)):
        return items
    return converted + items[len(converted) :]


def _fields_of_items(shape: inspect.Type) -> list[_Fields]:
    """Return the fields of each Struct that a list's items may be, or nothing if they may have another type."""
    choices = []
    for struct in shape.types if isinstance(shape, inspect.UnionType) else (shape,):
        if not isinstance(struct, inspect.StructType):
            return []
        required = {field.encode_name for field in struct.fields if field.required}
        allowed = {field.encode_name for field in struct.fields}
        if struct.tag_field is not None:
            allowed.add(struct.tag_field)
        tag_field = struct.tag_field if isinstance(shape, inspect.UnionType) else None  # only a union needs the tag
        choices.append(_Fields(tag_field, struct.tag, required, allowed if struct.forbid_unknown_fields else None))
    return choices


def _read_object(value: dict[str, Any], shape: inspect.StructType, unknown: list[str]) -> dict[str, Any]:
    fields = {field.encode_name: field.type for field in shape.fields}
    changes = {}
    for name, item in value.items():
        if name not in fields:
            if shape.forbid_unknown_fields and name != shape.tag_field:
                break
            continue
        try:
            result = _field(name, item, fields, unknown)
        except _TooLong as error:
            error.path = f".{name}{error.path}"
            raise
        if result is not item:
            changes[name] = result
    return value | changes if changes else value


def _field(name: str, value: Any, fields: dict[str, inspect.Type], unknown: list[str]) -> Any:
    if not name.endswith("_ns") or not isinstance(value, str) or value.isdecimal():
        return _read(value, fields[name], unknown)
    moment = time_ns(value)
    if moment is None:
        unknown.append(f"{value[:40]!r} is not a time; use nanoseconds, or a form like 2026-12-21 09:30:00")
        return value
    return moment


def _read_any(value: Any, shapes: tuple[inspect.Type, ...], unknown: list[str]) -> Any:
    """Normalize a leniently spelled request value, such as `buy` for BUY, whose declared type is a union.

    A dict is matched to the union's Struct with the same tag. A string is left alone if the union allows strings. The
    union may contain at most one list, integer or enum type.
    """
    if isinstance(value, str) and any(isinstance(shape, inspect.StrType) for shape in shapes):
        return value
    tagged = [shape for shape in shapes if isinstance(shape, inspect.StructType) and shape.tag_field is not None]
    if tagged and isinstance(value, dict):
        tag_field = str(tagged[0].tag_field)
        tag = _word(value.get(tag_field), tuple(shape.tag for shape in tagged), unknown)
        value = value if tag is value.get(tag_field) else {**value, tag_field: tag}
    for shape in shapes:
        if isinstance(shape, inspect.StructType):
            if isinstance(value, dict) and (shape.tag_field is None or value.get(shape.tag_field) == shape.tag):
                return _read(value, shape, unknown)
        elif isinstance(shape, inspect.LiteralType) and any(isinstance(other, inspect.BoolType) for other in shapes):
            if isinstance(value, bool):
                return value
            hints: list[str] = []
            value = _word(value, shape.values, hints)
            unknown.extend(f"{hint}, true or false (without quotes)" for hint in hints)
            return value
        elif isinstance(shape, inspect.LiteralType | inspect.ListType | inspect.IntType):
            return _read(value, shape, unknown)
    return value


def _plain(word: Any) -> str:
    """Normalize an enum value for comparison, so that PARTIALLY_FILLED matches PartiallyFilled."""
    return str(word).replace("_", "").casefold()


def _word(value: Any, words: tuple[Any, ...], unknown: list[str]) -> Any:
    if value in words or value is None or isinstance(value, list | dict):
        return value
    asked = str(value)
    plain = _plain(asked)
    found = [word for word in words if _plain(word) == plain]
    if set(words) == PERIODS.keys():
        words = tuple(PERIODS)
        if asked in _BY_SECONDS:
            found = [_BY_SECONDS[asked]]
        elif asked.endswith("M"):  # 1M means a month elsewhere, so do not guess
            found = []
    if found:
        return found[0]
    unknown.append(f"{asked[:40]!r} is not one of {', '.join(str(word) for word in words if word != '')}")
    return value
