"""Writes and edits `cluster.toml` with tomlkit, which keeps comments and layout. Nodes only read it, with tomllib."""

from __future__ import annotations

import json
from collections.abc import Mapping
from datetime import date
from decimal import Decimal
from typing import Any

import tomlkit
from tomlkit.items import AoT, Item, Table


def to_toml(document: Mapping[str, Any]) -> str:
    """Serialize a mapping of tables and arrays of tables as TOML."""
    written = tomlkit.document()
    for name, value in document.items():
        written[name] = AoT([_table(one) for one in value]) if isinstance(value, list) else _table(value)
    return written.as_string()


def with_table(text: str, table: str, values: Mapping[str, Any]) -> str:
    """Set `values` in `table`, which is added if it is missing. Everything else stays as it was, comments included.

    >>> with_table('[a]\\nb = "c" # why\\n[d]\\n', "a", {"b": 2, "e": True})
    '[a]\\nb = 2   # why\\ne = true\\n[d]\\n'
    """
    document = tomlkit.parse(text)
    if table not in document:
        document[table] = tomlkit.table()
    section: Any = document[table]
    for key, value in values.items():
        new = _item(value)
        old = section.item(key) if isinstance(section, Table) and key in section else None
        if isinstance(old, Item) and old.trivia.comment:  # keep the comment in its column
            width = len(old.as_string()) + len(old.trivia.comment_ws)
            old.trivia.comment_ws = " " * max(1, width - len(new.as_string()))
        section[key] = new
    return document.as_string()


def _table(values: Mapping[str, Any]) -> Table:
    table = tomlkit.table()
    for key, value in values.items():
        table[key] = _item(value)
    return table


def _item(value: Any) -> Item:
    if isinstance(value, Decimal):
        text = f"{value:f}"
        return tomlkit.value(text if "." in text else f"{text}.0")
    if isinstance(value, str):
        # tomlkit writes ESC as `\\e`, which is TOML 1.1 and unknown to tomllib.
        return tomlkit.value(json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f"))
    if isinstance(value, bool | int | float | date):
        return tomlkit.item(value)
    if isinstance(value, list | tuple):
        array = tomlkit.array()
        array.extend(_item(one) for one in value)
        return array
    if isinstance(value, Mapping):
        inline = tomlkit.inline_table()
        inline.update({key: _item(one) for key, one in value.items()})
        return inline
    raise TypeError(f"{type(value).__name__} cannot be written to cluster.toml")
