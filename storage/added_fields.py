"""Backward-compatible fields for dataclasses that are serialized as JSON.

Later releases must read and rewrite a released format byte for byte, because other nodes compare or hash the text, or
reject unknown keys. A field added after a release is therefore declared with `added_field`: it has a default and is
written only when its value differs from it.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field, fields, is_dataclass
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

_LATER: Final = "later"


def added_field(default: Any) -> Any:
    """Declare a dataclass field that earlier releases did not have. It is left out of the JSON while it has its default
    value, so that those releases can still read it.
    """
    return field(default=default, metadata={_LATER: True})


def serialized_fields(value: DataclassInstance, *, first: bool = False) -> dict[str, Any]:
    """Return the fields of the dataclass `value` that should be serialized, including those of nested dataclasses.

    With `first`, return only the fields of the first released format, leaving out those declared with `added_field`.
    """
    found = {}
    for one in fields(value):
        content = getattr(value, one.name)
        if _LATER in one.metadata and (first or content == one.default):
            continue
        nested = is_dataclass(content) and not isinstance(content, type)
        found[one.name] = serialized_fields(content, first=first) if nested else content
    return found


def known_fields(kind: type[DataclassInstance], values: Mapping[str, Any]) -> dict[str, Any]:
    """Return the items of a mapping that are fields of the dataclass `kind`, dropping keys that a later release
    added.
    """
    return {one.name: values[one.name] for one in fields(kind) if one.name in values}
