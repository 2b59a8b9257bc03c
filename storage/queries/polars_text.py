"""Writes the text operations that polars would answer differently from PostgreSQL, without an error."""

from __future__ import annotations

import re
from typing import Final

from sqlglot import exp
from sqlglot.generator import Generator

from storage.queries import polars_scalars
from storage.queries.sql_types import refusal, text_length

_WILDCARDS: Final = {"%": ".*", "_": "."}
_PATTERN_PART: Final = re.compile(r"\\.|.", re.DOTALL)


def like(writer: Generator, node: exp.Like | exp.ILike) -> str:
    """Write LIKE or ILIKE. Polars knows no escapes, so a pattern with a backslash becomes a regular expression."""
    pattern = node.expression.unnest()
    if not pattern.is_string:
        raise refusal(node, "the pattern must be a string literal")
    if "\\" not in pattern.name:
        return writer.like_sql(node) if isinstance(node, exp.Like) else writer.ilike_sql(node)
    parts = _PATTERN_PART.findall(pattern.name)
    if parts[-1] == "\\":
        raise refusal(node, "a pattern must not end with a single backslash; write two to match a backslash")
    regex = "".join(_WILDCARDS.get(part) or f"\\x{{{ord(part[-1]):x}}}" for part in parts)
    flags = "s" if isinstance(node, exp.Like) else "is"
    operator = "!~" if node.args.get("negate") else "~"
    return f"(({writer.sql(node.this)}) {operator} '(?{flags})^{regex}$')"


def cast(writer: Generator, node: exp.Cast) -> str:
    """Write any cast. Polars ignores the length in VARCHAR(n), so the text is cut here."""
    whole = polars_scalars.cast(writer, node)
    length = text_length(node)
    return whole if length is None else f"SUBSTR({whole}, 1, {length})"
