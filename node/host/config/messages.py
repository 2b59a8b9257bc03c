"""Translation of msgspec validation errors into messages with the dotted key, its value and what is allowed."""

from __future__ import annotations

import difflib
import re
from collections.abc import Mapping
from datetime import date
from decimal import Decimal
from typing import Any, Final

import msgspec

from storage.release import RELEASE

Tables = Mapping[str, type[msgspec.Struct]]

_COMPLAINT: Final = re.compile(
    r"(?P<what>.*?)(?: - at `\$\.?(?P<where>[^`]*)`(?:: .* is not one of (?P<words>.*))?)?", re.DOTALL
)
_FIELD: Final = re.compile(r"Object (?:contains unknown|missing required) field `(?P<name>.*)`", re.DOTALL)
_SHAPE: Final = re.compile(r"Expected `str` matching regex (?P<pattern>.*)", re.DOTALL)
_BOUND: Final = re.compile(r"Expected `(?P<kind>[a-z]+)` (?P<bound>(?:<|>).*)", re.DOTALL)
_STEP: Final = re.compile(r"([^.\[\]]+)|\[(\d+)\]")
_KINDS: Final = {
    "int": "an integer",
    "str": "a string",
    "bool": "true or false",
    "object": "a table",
    "array": "an array",
}


def explain(error_text: str, raw: dict[str, Any], tables: Tables, shapes: Mapping[str, str]) -> tuple[str, str]:
    """Return the dotted key and a readable message for a msgspec error.

    For example, `Expected int >= 1 - at $.raft.heartbeat_ms` becomes `raft.heartbeat_ms = 0: must be >= 1`. `tables`
    maps table names to their types, with "" for the document. `shapes` maps regex patterns to messages.
    """
    match = _COMPLAINT.fullmatch(error_text)
    assert match is not None  # every part of the pattern is optional
    what, where = match["what"], match["where"] or ""
    field = _FIELD.fullmatch(what)
    if field is not None:
        key = f"{where}.{field['name']}" if where else field["name"]
        if "missing" in what:
            return key, f"{key}: is missing"
        later = f"It may belong to a later release; this is qaexchange {RELEASE}"
        return key, f"{key} = {_shown(_at(raw, key))}: unknown key{_suggestion(where, field['name'], tables)} {later}"
    shape, bound = _SHAPE.fullmatch(what), _BOUND.fullmatch(what)
    if match["words"]:
        problem = f"must be one of {match['words']}"
    elif shape is not None:
        problem = next((message for pattern, message in shapes.items() if repr(pattern) == shape["pattern"]), what)
    elif bound is not None:
        problem = f"must be {bound['bound']}"
    elif what.startswith("Expected `"):
        problem = re.sub(r"`([a-z| ]+)`", _kinds, what).replace("Expected", "expected")
    else:
        problem = what
    return where, f"{where} = {_shown(_at(raw, where))}: {problem}"


def _kinds(found: re.Match[str]) -> str:
    return " or ".join(_KINDS.get(kind, kind) for kind in found[1].split(" | "))


def _suggestion(where: str, name: str, tables: Tables) -> str:
    """Return the hint for an unknown configuration key: a similar valid key, or the list of valid keys."""
    table = tables[""]
    for step in _STEP.finditer(where):
        if step[1]:
            table = tables.get(step[1], table)
    known = list(table.__struct_fields__)
    near = difflib.get_close_matches(name, known, n=1, cutoff=0.5)
    return f"; did you mean {near[0]}?" if near else f"; valid keys: {', '.join(known)}."


def without(raw: Any, where: str) -> Any:
    """Return a copy of the parsed TOML `raw` without the value at the dotted path `where`, or `raw` itself if there is
    no such value.
    """
    step = _STEP.match(where)
    if step is None:
        return raw
    key: Any = step[1] or int(step[2])
    rest = where[step.end() :].removeprefix(".")
    if not isinstance(raw, dict if step[1] else list) or _at(raw, step[0]) is None:
        return raw
    copy = raw.copy()
    if rest:
        copy[key] = without(copy[key], rest)
    else:
        del copy[key]
    return copy


def _at(raw: Any, where: str) -> Any:
    """Return the value at a dotted path such as `nodes[0].raft`, or None if there is none."""
    value = raw
    for step in _STEP.finditer(where):
        try:
            value = value[step[1]] if step[1] else value[int(step[2])]
        except KeyError, IndexError, TypeError:
            return None
    return value


def _shown(value: Any) -> str:
    """Format a value roughly as in TOML, in at most 60 characters."""
    if isinstance(value, bool):
        text = str(value).lower()
    elif isinstance(value, dict):
        text = "{…}"
    elif isinstance(value, list):
        text = "[…]" if value else "[]"
    else:
        text = str(value) if isinstance(value, Decimal | date) else repr(value)
    return text if len(text) <= 60 else text[:59] + "…"
