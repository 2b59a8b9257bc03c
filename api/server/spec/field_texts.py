"""Gives the fields of the API documents their descriptions.

A field's description is the comment beside its declaration, or the comment lines directly above it. A comment that
starts with "Deprecated" also marks the field as deprecated. A field without a comment gets the text of its name from
`common_fields`, if it has one there.
"""

from __future__ import annotations

import ast
import inspect
import io
import re
import sys
import tokenize
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from typing import Any, Final

import msgspec
from msgspec import inspect as types

from api.server.spec.common_fields import IN_REQUESTS, IN_RESPONSES

_DIRECTIVE: Final = re.compile(r"#\s*(noqa|type:|fmt:).*")
_PLAIN_START: Final = re.compile(r"[a-z]+(-[a-z]+)*('s)?( (?!or )|$)")  # a word, and not one of a list of values


def describe(components: Mapping[str, Any], kinds: Iterable[Any]) -> None:
    """Add descriptions to the properties of the schemas of `kinds` and of their nested types."""
    by_title: dict[str, list[dict[str, Any]]] = {}
    for schema in components.values():
        by_title.setdefault(schema.get("title", ""), []).append(schema.get("properties", {}))
    for kind in _structs(types.multi_type_info(list(kinds)), set()):
        texts = _texts(kind)
        for properties in by_title.get(kind.__name__, ()):
            if properties.keys() <= texts.keys():  # else it is another type of the same name
                for name, property_ in properties.items():
                    _add(property_, texts[name])


def _add(property_: dict[str, Any], text: str) -> None:
    if text:
        property_["description"] = " ".join(filter(None, (text, property_.get("description"))))
    if text.startswith("Deprecated"):
        property_["deprecated"] = True


def _structs(shapes: Iterable[Any], seen: set[type]) -> Iterator[type[msgspec.Struct]]:
    for shape in shapes:
        if isinstance(shape, types.StructType):
            if shape.cls not in seen:
                seen.add(shape.cls)
                yield shape.cls
                yield from _structs((field.type for field in shape.fields), seen)
            continue
        parts = [getattr(shape, name) for name in ("type", "item_type", "value_type") if hasattr(shape, name)]
        yield from _structs([*parts, *getattr(shape, "types", ()), *getattr(shape, "item_types", ())], seen)


def _texts(kind: type[msgspec.Struct]) -> dict[str, str]:
    """Return the description of each field, by its name in JSON. It is empty if the field has none."""
    is_request = kind.__struct_config__.forbid_unknown_fields
    common = IN_REQUESTS if is_request else IN_RESPONSES
    comments: dict[str, str] = {}
    for base in reversed(kind.__mro__):
        if base is not msgspec.Struct and issubclass(base, msgspec.Struct):
            comments |= _comments(base.__module__).get(base.__name__, {})
    texts = {kind.__struct_config__.tag_field or "": ""}
    for name, encoded in zip(kind.__struct_fields__, kind.__struct_encode_fields__, strict=True):
        texts[encoded] = _sentence(comments[name]) if name in comments else common.get(encoded, _by_suffix(encoded))
    return texts


def _by_suffix(name: str) -> str:
    if name.endswith("_ns"):
        return "A time, in nanoseconds since 1970 (UTC)."
    return "The same text in Chinese." if name.endswith("_zh") else ""


def _sentence(comment: str) -> str:
    """Turn a comment into a sentence.

    >>> _sentence("the reason; None if unknown"), _sentence("active, frozen or closed")
    ('The reason; null if unknown.', 'active, frozen or closed.')
    """
    text = re.sub(r"\bNone\b", "null", comment)
    if _PLAIN_START.match(text):
        text = text[0].upper() + text[1:]
    return text if text.endswith(".") else f"{text}."


@cache
def _comments(module: str) -> dict[str, dict[str, str]]:
    """Return the comments on the fields of a module's classes, by class and field."""
    source = inspect.getsource(sys.modules[module])
    trailing: dict[int, str] = {}
    own_line: dict[int, str] = {}
    for token in tokenize.generate_tokens(io.StringIO(source).readline):
        if token.type == tokenize.COMMENT and (text := _DIRECTIVE.sub("", token.string).strip("# ")):
            (own_line if token.line.lstrip().startswith("#") else trailing)[token.start[0]] = text
    found: dict[str, dict[str, str]] = {}
    for kind in ast.parse(source).body:
        if not isinstance(kind, ast.ClassDef):
            continue
        for field in kind.body:
            if isinstance(field, ast.AnnAssign) and isinstance(field.target, ast.Name):
                first = field.lineno
                while first - 1 in own_line:
                    first -= 1
                above = " ".join(own_line[line] for line in range(first, field.lineno))
                if text := trailing.get(field.end_lineno or field.lineno) or above:
                    found.setdefault(kind.name, {})[field.target.id] = text
    return found
