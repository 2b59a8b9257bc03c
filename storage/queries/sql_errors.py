"""Rewords the errors of sqlglot and polars, so that they say what to write and show no parser internals.

Only a query that has already failed gets here, so no entry can refuse a query that works.
"""

from __future__ import annotations

import re
from typing import Final

from sqlglot.errors import ParseError

NO_ASOF_JOIN: Final = (
    "ASOF JOIN is not supported; export both tables, and use merge_asof in pandas or join_asof in Polars"
)
_REPLACEMENTS: Final = {  # by a pattern for the start of an error in which polars may print its syntax tree
    r"expression (Tuple|`\(.*,.*\)`)": (
        "a tuple such as (a, b) is not supported; list or compare the columns one by one, "
        "and count pairs with a subquery that has SELECT DISTINCT a, b"
    ),
    "EXISTS subquery is not": (
        "this form of EXISTS is not supported; "
        "join the two tables on their equal columns, and put the other conditions in WHERE"
    ),
}
_REMEDIES: Final = {  # by a part of the error of polars
    "`i128` to `i64` failed": "the result needs more than 64 bits; cast an operand to DECIMAL(38, 0)",
    "`f64` to `i64` failed": "the result is not a 64-bit integer; calculate in DOUBLE PRECISION",
    "to `u32` failed": "for a negative power, cast the base to DOUBLE PRECISION",
    "division by zero": "write x / NULLIF(y, 0)",
    "with window frame": "write ROWS BETWEEN n PRECEDING AND CURRENT ROW, and reverse the order to look ahead",
    "duplicate output name": "name each column with AS",
    "datatypes of join keys": "cast both keys to one type",
    "negative decimals": "write ROUND(x / 10) * 10",
    "cannot compare string with numeric": "write numbers without quotes, and text in single quotes",
    "appropriate format to parse": "write a day like '2026-12-21' or a time like '2026-12-21 09:30:00'",
    "for dtype `duration": "write EXTRACT(EPOCH FROM x) for the seconds of an interval",
}


def syntax_error(error: Exception) -> str:
    """Describe why sqlglot could not parse a statement."""
    if not isinstance(error, ParseError) or not error.errors:
        return f"the query is not valid SQL: {str(error).splitlines()[0]}"
    first = error.errors[0]
    word = (first["highlight"] or "")[:40]
    if word.upper() == "MATCH_CONDITION":
        return NO_ASOF_JOIN
    problem = first["description"].partition(" but got <")[0]
    if problem.startswith("Required keyword"):
        problem = "an expression or argument is missing"
    if re.search(r"(\bby|,)\s*offset\b", f"{first['start_context']}{word}", re.IGNORECASE):
        problem += '; write the column "offset" in double quotes'
    return f"the query is not valid SQL near {word!r} (line {first['line']}, column {first['col']}): {problem}"


def polars_error(error: str) -> str:
    """Return an error of polars with what to write instead, if that is known."""
    for symptom, replacement in _REPLACEMENTS.items():
        if re.match(symptom, error):
            return replacement
    for symptom, remedy in _REMEDIES.items():
        if symptom in error:
            return f"{error}; {remedy}"
    return error
