"""A stored day that is compared with a stored time counts as its midnight in Shanghai.

Both are integers, so `timestamp >= 20270105` would otherwise match every row. Where the day cannot be converted, the
query runs as it is written, with a note. Other numbers, as in `timestamp > 0`, are nanoseconds.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from sqlglot import exp

from storage.queries.literals import NameResolver
from storage.queries.sql_types import MOMENTS, NUMBERS, Base, Type, constant, refusal, type_of, typed
from storage.times import day_or_time_ns

FIRST_DAY: Final = 19700102
LAST_DAY: Final = 22620101  # nanoseconds outgrow 64 bits in that year
LAST_DAY_NS: Final = 9_214_617_600 * 10**9
Midnight: Final = exp.TimeToUnix  # users cannot write this node, so it is free to mean "the stored time of a day"
_TIME: Final = Type(Base.INTEGER, unit_ns=1)
_YEAR: Final = 10_000  # in a stored day
_COUNTS_DAYS: Final = "a day is a number like 20270131; to count days, write CAST(trading_day AS DATE) + 1"
_NOTE: Final = (
    "a day like 20270105 and a time since 1970 are used together as plain numbers; "
    "write CAST(trading_day AS DATE) and CAST(timestamp AS TIMESTAMP) before you calculate or compare"
)
_OTHER_FORMAT_NOTE: Final = (
    "a time is compared with a number that looks like another format; stored times are nanoseconds, so write the "
    "time in quotes, like '2027-01-05 21:00'"
)


def align_days(operands: Sequence[exp.Expr], names: NameResolver) -> list[exp.Expr]:
    """Convert the days among compared values if one value is a time. Return the values as they now are in the tree."""
    _reject_unquoted_dates(operands)
    _reject_counting_from_literals(operands)
    has_time = any(type_of(operand).unit_ns == 1 for operand in operands)
    if has_time:
        operands = [_as_time(operand) for operand in operands]
    note_days_beside_times(operands, names)
    if _has_other_format(operands):
        names.add_note(_OTHER_FORMAT_NOTE)
    return list(operands)


def note_days_beside_times(operands: Sequence[exp.Expr], names: NameResolver) -> None:
    """Add a note if one operand is a time and another comes from a day."""
    if any(map(_is_time, operands)) and any(map(_comes_from_day, operands)):
        names.add_note(_NOTE)


def reject_day_arithmetic(node: exp.Binary) -> None:
    """Raise BadSql for a sum or difference that counts days with a stored day, because 20270131 + 1 is 20270132.

    Arithmetic on the digits stays, as in `trading_day - 20270000` or `trading_day - trading_day % 100`.
    """
    if not isinstance(node, exp.Add | exp.Sub):
        return
    for day, other in ((node.left, node.right), (node.right, node.left)):
        if not type_of(day).is_day or type_of(other).base not in NUMBERS or _is_time(other):
            continue
        if _may_count_days(other) or _literal_midnight_ns(other):
            raise refusal(node, _COUNTS_DAYS)


def _reject_counting_from_literals(operands: Sequence[exp.Expr]) -> None:
    """Raise BadSql for a sum such as `20270201 - 7` beside a stored day. Elsewhere, 20270201 may be any number."""
    if not any(type_of(operand).is_day for operand in operands):
        return
    for operand in operands:
        node = operand.unnest()
        if not isinstance(node, exp.Add | exp.Sub):
            continue
        for day, other in ((node.left, node.right), (node.right, node.left)):
            if _literal_midnight_ns(day) and _may_count_days(other) and not _stays_in_month(node, day, other):
                raise refusal(node, _COUNTS_DAYS)


def _stays_in_month(node: exp.Expr, day: exp.Expr, days: exp.Expr) -> bool:
    """Return True if a literal day plus or minus a constant is a day of the same month, and therefore right."""
    start = int(_digits(day))
    count = constant(days)
    if count is None:
        return False
    result = int(start + count if isinstance(node, exp.Add) else start - count)
    return result // 100 == start // 100 and day_or_time_ns(str(result)) is not None


def _may_count_days(node: exp.Expr) -> bool:
    """Return False for a term that only works on a day's digits."""
    value = constant(node)
    if value is None:
        return not isinstance(node.unnest(), exp.Mod)
    return 0 < abs(value) < _YEAR


def _has_other_format(operands: Sequence[exp.Expr]) -> bool:
    """Return whether a time stands beside a count of seconds or the like."""
    types = [type_of(operand) for operand in operands]
    has_stored_time = any(known.unit_ns == 1 and known.is_utc for known in types)
    return has_stored_time and any(10 <= len(_digits(operand)) <= 17 for operand in operands)


def _reject_unquoted_dates(operands: Sequence[exp.Expr]) -> None:
    if not any(type_of(operand).is_stored_moment or type_of(operand).base in MOMENTS for operand in operands):
        return
    for operand in operands:
        if _is_unquoted_date(operand.unnest()):
            raise refusal(operand, "without quotes, this is arithmetic; write a date in quotes, like '2027-01-05'")


def _is_unquoted_date(node: exp.Expr) -> bool:
    """Return whether a calculation is written like 2027-01-05, 2027/1/5 or 5/1/2027."""
    if not isinstance(node, exp.Sub | exp.Div) or not isinstance(node.left, exp.Sub | exp.Div):
        return False
    shortest, middle, longest = sorted(len(_digits(part)) for part in (node.left.left, node.left.right, node.right))
    return shortest >= 1 and middle <= 2 and longest == 4


def _as_time(node: exp.Expr) -> exp.Expr:
    is_subquery_of_in = node.arg_key == "query"
    is_returned = isinstance(node.parent, exp.Nullif) and node.arg_key == "this"
    if is_subquery_of_in or is_returned:
        return node
    midnight_ns = _literal_midnight_ns(node)
    if midnight_ns is not None:
        return node.replace(typed(exp.Literal.number(midnight_ns), _TIME))
    if not type_of(node).is_day:
        return node
    midnight = node.replace(Midnight())
    midnight.set("this", node)
    return typed(midnight, _TIME)


def _digits(node: exp.Expr) -> str:
    """Return the digits of an integer literal, or "" for any other node."""
    node = node.unnest()
    if isinstance(node, exp.Literal) and type_of(node).base is Base.INTEGER:
        return node.name
    return ""


def _literal_midnight_ns(node: exp.Expr) -> int | None:
    """Return the start of a day that is written like 20270105, or None if the node is no such day after 1970."""
    digits = _digits(node)
    if len(digits) != 8 or int(digits) < FIRST_DAY:
        return None
    midnight_ns = day_or_time_ns(digits)
    if midnight_ns is None:
        return None
    return min(midnight_ns, LAST_DAY_NS)


def _is_time(node: exp.Expr) -> bool:
    return bool(type_of(node).unit_ns) or len(_digits(node)) == 19


def _comes_from_day(node: exp.Expr) -> bool:
    """Return whether a number is a day, or a sum such as `20270105 + 1`."""
    if type_of(node).base not in NUMBERS or _is_time(node):
        return False
    terms = node.walk(prune=lambda term: not isinstance(term, exp.Add | exp.Sub | exp.Paren | exp.Coalesce))
    return any(type_of(term).is_day or _literal_midnight_ns(term) for term in terms)
