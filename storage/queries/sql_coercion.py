"""Makes the operands of a SQL expression fit each other, or says what to write instead.

A constant is converted to the form of the value beside it, so `trading_day = DATE '2027-01-05'` becomes `trading_day =
20270105`, by which files can be skipped. Otherwise a stored day or time is cast where a date or timestamp is needed.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Final

from sqlglot import exp

from storage.queries.literals import DAYS, TIMES, NameResolver, parse_int_literal
from storage.queries.sql_days import align_days, note_days_beside_times, reject_day_arithmetic
from storage.queries.sql_types import (
    ARITHMETIC,
    CHOICES,
    INT64_MAX,
    MOMENTS,
    NUMBERS,
    TEMPORAL,
    ZONES,
    BadSql,
    Base,
    Type,
    choices_of,
    common_type,
    refusal,
    type_of,
    typed,
)
from storage.times import DAY_NS, SHANGHAI_NS, day_or_time_ns, has_offset

_MIRRORED: Final[dict[type, type[exp.Binary]]] = {
    exp.EQ: exp.EQ, exp.NEQ: exp.NEQ, exp.GT: exp.LT, exp.GTE: exp.LTE, exp.LT: exp.GT, exp.LTE: exp.GTE,
}  # fmt: skip
_COMPARISONS: Final = (*_MIRRORED, exp.NullSafeEQ, exp.NullSafeNEQ, exp.In, exp.Between, exp.Nullif)
_NUMBER: Final = re.compile(r"-?[0-9]{1,19}(\.[0-9]{1,18})?")
_TRUTH: Final = {"true": True, "t": True, "1": True, "false": False, "f": False, "0": False}
_SECONDS: Final = {"SECOND": 1, "MINUTE": 60, "HOUR": 3_600, "DAY": 86_400, "WEEK": 604_800}
_WHOLE_DAYS: Final = re.compile(r"(\s*[0-9]+\s*(d|day|w|week|mo|mon|month|quarter|y|year)s?,?)+\s*", re.IGNORECASE)
_PRECISION_NS: Final = {"3": 10**6, "6": 10**3, "9": 1}
_A_TIME: Final = "write a day like '2026-12-21' or a time like '2026-12-21 09:30:00'"
_UNKNOWN_ZONE: Final = (
    "a time with an offset is compared with a calculation on a time in UTC, whose zone is unknown; leave out the "
    "offset, or calculate with `timestamp` itself, as in timestamp + INTERVAL '1 hour'"
)


def coerce(node: exp.Expr, names: NameResolver) -> exp.Expr:
    """Convert the operands of `node`, which have their types. Return the node or its replacement. Raises BadSql."""
    if isinstance(node, exp.EQ | exp.NEQ | exp.In):
        node = _match_both_spellings(node, names)
    if isinstance(node, _COMPARISONS):
        _compare(list(node.iter_expressions()), names)
        return _column_first(node)
    if isinstance(node, CHOICES):
        if isinstance(node, exp.Case) and node.this is not None:
            _compare([node.this, *(branch.this for branch in node.args["ifs"])], names)
        elif isinstance(node, exp.Greatest | exp.Least):
            align_days(choices_of(node), names)
        _choose(choices_of(node))
    elif isinstance(node, ARITHMETIC):
        reject_day_arithmetic(node)
        if isinstance(node, exp.Sub):
            note_days_beside_times([node.left, node.right], names)
        return _arithmetic(node)
    elif isinstance(node, exp.Cast):
        _check_cast(node, names)
    elif isinstance(node, exp.Date):
        if node.this is None or len(list(node.iter_expressions())) > 1:
            raise refusal(node, "DATE takes one argument")
        return coerce(node.replace(exp.Cast(this=node.this, to=exp.DataType(this=exp.DType.DATE))), names)
    elif isinstance(node, exp.Extract):
        _as_temporal(node.expression)
    elif isinstance(node, exp.TimestampTrunc | exp.AtTimeZone):
        _as_temporal(node.this)
        _check_zone(node)
    elif isinstance(node, exp.UnixToTime):
        seconds = type_of(node.this)
        if seconds.base not in NUMBERS or seconds.is_day or seconds.unit_ns not in (0, 10**9):
            raise refusal(node, "TO_TIMESTAMP takes seconds since 1970; write CAST(timestamp AS TIMESTAMP)")
    elif isinstance(node, exp.Bracket):
        is_list = type_of(node.this).base in (Base.INTEGERS, Base.FLOATS)
        if not is_list or [type_of(index).base for index in node.expressions] != [Base.INTEGER]:
            raise refusal(node, "a subscript needs a list and one integer, as in ask_prices[1]")
    return node


def _check_zone(node: exp.Expr) -> None:
    zone = node.args.get("zone")
    if zone is None:
        return
    if not isinstance(node, exp.AtTimeZone) or not zone.is_string or zone.name.lower() not in ZONES:
        raise refusal(node, "write AT TIME ZONE 'Asia/Shanghai' or 'UTC'; for another zone, add an INTERVAL")


def _column_first(node: exp.Expr) -> exp.Expr:
    """Turn `5 < volume` in a WHERE clause into `volume > 5`."""
    is_reversed = isinstance(node.this, exp.Literal) and isinstance(node.expression, exp.Column)
    if is_reversed and type(node) in _MIRRORED and node.find_ancestor(exp.Where):
        return node.replace(_MIRRORED[type(node)](this=node.expression, expression=node.this))
    return node


def _is_string(node: exp.Expr) -> bool:
    return _is_string(node.this) if isinstance(node, exp.Paren) else node.is_string


def _match_both_spellings(node: exp.Expr, names: NameResolver) -> exp.Expr:
    """Compare a computed column named `instrument_id` with each name and its full id, because it may hold either."""
    column, *strings = sorted(node.iter_expressions(), key=_is_string)
    is_named = isinstance(column, exp.Column) and column.name == "instrument_id"
    if not is_named or type_of(column).column or not all(map(_is_string, strings)):
        return node
    written = [string.unnest().name for string in strings]
    full_ids = [names.read(column.name, name) for name in written]
    if full_ids == written or (isinstance(node, exp.In) and column is not node.this):
        return node
    literals = [typed(exp.Literal.string(name)) for name in written + full_ids]
    match = typed(exp.In(this=column.copy(), expressions=literals))
    if isinstance(node, exp.NEQ):
        match = typed(exp.Not(this=match))
    return node.replace(exp.Paren(this=match))


def _compare(operands: Sequence[exp.Expr], names: NameResolver) -> None:
    """Convert values that are compared with each other."""
    values = [operand for operand in operands if not _is_string(operand)]
    if not values:
        return
    wanted = _formats_of(values[0])
    converted = []
    for operand in operands:
        if _is_string(operand) and wanted.base is Base.TEXT:
            operand.replace(typed(exp.Literal.string(names.read(wanted.column, operand.unnest().name))))
        elif _is_string(operand):
            literal = _read(operand.unnest().name, wanted)
            if literal is not None:
                converted.append(operand.replace(literal))
            elif wanted.is_stored_moment or wanted.base in MOMENTS:
                raise refusal(operand, f"this is not a day or a time; {_A_TIME}")
        else:
            converted.append(operand)
    _align_moments(align_days(converted, names))


def _formats_of(value: exp.Expr) -> Type:
    """Return the type of a compared value. A computed column that is named like a stored one takes its formats."""
    known = type_of(value)
    if known.column or known.is_stored_moment or not isinstance(value, exp.Column):
        return known
    if known.base in NUMBERS or value.name == "instrument_id":
        return known._replace(column=value.name)
    return known


def _read(text: str, wanted: Type) -> exp.Expr | None:
    """Return the constant that a string means beside a value that is not text, or None if it means none."""
    if wanted.base is Base.BOOLEAN and text.lower() in _TRUTH:
        return typed(exp.Boolean(this=_TRUTH[text.lower()]))
    if wanted.base in MOMENTS or wanted.is_stored_moment:
        moment_ns = day_or_time_ns(text)
        if moment_ns is not None:
            is_date = wanted.is_day or wanted.base is Base.DATE
            literal = _written_moment(text, moment_ns, is_date)
            return _cast(literal, exp.DType.DATE if is_date else exp.DType.TIMESTAMP)
    if wanted.base in (Base.TIME, Base.INTERVAL):
        return _cast(typed(exp.Literal.string(text)), exp.DType[wanted.base.name])
    if wanted.base not in NUMBERS:
        return None
    number = parse_int_literal(wanted.column, text)
    if number is not None:
        return _number(number)
    return _number(text) if _NUMBER.fullmatch(text) else None


def _number(value: int | str) -> exp.Expr:
    literal = typed(exp.Literal.number(str(value).removeprefix("-")))
    return typed(exp.Neg(this=literal)) if str(value).startswith("-") else literal


def _choose(choices: Sequence[exp.Expr]) -> None:
    """Convert the results of a CASE, COALESCE or similar function. Beside other strings, numbers become text."""
    values = [choice for choice in choices if not _is_string(choice)]
    strings = [choice for choice in choices if _is_string(choice)]
    literals = [_read(string.unnest().name, common_type(values)) for string in strings]
    if all(literal is not None for literal in literals):
        values += [string.replace(literal) for string, literal in zip(strings, literals, strict=True) if literal]
    _align_moments(values)


def _align_moments(operands: Sequence[exp.Expr]) -> None:
    """If numbers stand beside dates or times, convert one side to the other."""
    temporal = [operand for operand in operands if type_of(operand).base in TEMPORAL]
    numbers = [operand for operand in operands if type_of(operand).base in NUMBERS]
    if not temporal:
        return
    if not numbers:
        _align_zones(temporal)
        return
    for operand in temporal:
        if type_of(operand).base not in MOMENTS:
            raise refusal(
                operand,
                f"{type_of(operand).base.value} does not match a number; write CAST(timestamp AS TIME) for a time of "
                "day, or subtract values like CAST(timestamp AS TIMESTAMP) for an interval",
            )
    wanted = common_type(numbers)
    stored = [_stored_form(operand, wanted) for operand in temporal]
    if None in stored:
        for operand in numbers:
            _as_temporal(operand)
    else:
        for operand, number in zip(temporal, stored, strict=True):
            operand.replace(_number(str(number)))


def _align_zones(operands: Sequence[exp.Expr]) -> None:
    """Beside timestamps in UTC, write each constant that has an offset in UTC instead of Shanghai time."""
    variables = common_type([operand for operand in operands if _constant_ns(operand) is None])
    if not (variables.is_utc or variables.is_shifted):
        return
    constants = [operand for operand in operands if _constant_ns(operand) is not None]
    for operand in constants:
        for literal in list(operand.find_all(exp.Literal)):
            if "instant_ns" in literal.meta:
                if variables.is_shifted:
                    raise BadSql(_UNKNOWN_ZONE)
                literal.replace(_moment_literal(literal.meta["instant_ns"] - SHANGHAI_NS, is_date=False))
                typed(operand, type_of(operand)._replace(is_utc=True))


def _stored_form(node: exp.Expr, wanted: Type) -> int | None:
    """Return a constant date or timestamp as a stored day or time, or None if it equals none."""
    moment_ns = _constant_ns(node)
    if moment_ns is None:
        return None
    if wanted.unit_ns == 1:
        return max(-INT64_MAX, min(moment_ns, INT64_MAX))
    if wanted.is_day and (moment_ns + SHANGHAI_NS) % DAY_NS == 0:
        return int(_moment_literal(moment_ns, is_date=True).name.replace("-", ""))
    return None


def _constant_ns(node: exp.Expr) -> int | None:
    """Return the value of a constant such as `DATE '2027-01-05' + INTERVAL '9 hours'`, or None if it is not simple."""
    if isinstance(node, exp.Paren):
        return _constant_ns(node.this)
    if isinstance(node, exp.Cast) and type_of(node).base in MOMENTS:
        if node.this.is_string:
            return day_or_time_ns(node.this.name)
        return _constant_ns(node.this) if type_of(node.this).base is Base.DATE else None
    if not isinstance(node, exp.Add | exp.Sub) or not isinstance(node.right, exp.Interval | exp.Literal):
        return None
    start_ns = _constant_ns(node.left)
    unit = node.right.text("unit").upper().removesuffix("S") if isinstance(node.right, exp.Interval) else "DAY"
    if start_ns is None or unit not in _SECONDS or not re.fullmatch("[0-9]{1,9}", node.right.name):
        return None
    length_ns = int(node.right.name) * _SECONDS[unit] * 10**9
    return start_ns + length_ns if isinstance(node, exp.Add) else start_ns - length_ns


def _written_moment(text: str, moment_ns: int, is_date: bool) -> exp.Expr:
    """Return the literal for a user's day or time. One with an offset remembers its instant, for `_align_zones`."""
    literal = _moment_literal(moment_ns, is_date)
    if has_offset(text) and not is_date:
        literal.meta["instant_ns"] = moment_ns
    return literal


def _moment_literal(moment_ns: int, is_date: bool) -> exp.Expr:
    """Return the date or the time in Shanghai, as a string in ISO format."""
    seconds, fraction_ns = divmod(moment_ns + SHANGHAI_NS, 10**9)
    try:
        moment = datetime.fromisoformat("1970-01-01") + timedelta(seconds=seconds)
    except OverflowError:
        raise refusal(_number(moment_ns), "a date must lie in the years 1 to 9999") from None
    return typed(exp.Literal.string(moment.date() if is_date else f"{moment}.{fraction_ns:09d}"))


def _cast(node: exp.Expr, target: exp.DType) -> exp.Expr:
    """Put a cast around a node, in its place in the tree."""
    cast = node.replace(exp.Cast(to=exp.DataType(this=target)))
    cast.set("this", node)
    return typed(cast)


def _as_temporal(node: exp.Expr) -> None:
    """Cast a stored day or time to a date or timestamp. Refuse any other number."""
    if type_of(node).base not in NUMBERS:
        return
    if node.arg_key == "query":
        raise refusal(node, "this returns numbers; cast its column to DATE or TIMESTAMP")
    _require_stored_moment(node)
    _cast(node, exp.DType.DATE if type_of(node).is_day else exp.DType.TIMESTAMP)


def _infer_stored_moment(node: exp.Expr) -> bool:
    """Return whether a number is a stored day or time. If only its digits or its name say so, give it that type."""
    known = type_of(node)
    if known.is_stored_moment:
        return True
    digits = len(node.name) if isinstance(node, exp.Literal) and known.base is Base.INTEGER else 0
    name = node.name if isinstance(node, exp.Column) and not known.unit_ns else ""
    if digits == 8 or name in DAYS:
        typed(node, known._replace(is_day=True))
    elif digits >= 18 or name in TIMES:
        typed(node, known._replace(unit_ns=1))
    return type_of(node).is_stored_moment


def _require_stored_moment(node: exp.Expr) -> None:
    if not _infer_stored_moment(node):
        raise refusal(
            node,
            "this number is not a day or a time; cast the column before you calculate, as in "
            "CAST(trading_day AS DATE) + 1 or CAST(timestamp AS TIMESTAMP), or write TO_TIMESTAMP(seconds)",
        )


def _arithmetic(node: exp.Binary) -> exp.Expr:
    bases = {type_of(node.left).base, type_of(node.right).base}
    if bases.isdisjoint(TEMPORAL) or not isinstance(node, exp.Add | exp.Sub):
        if not bases.isdisjoint(MOMENTS):
            raise refusal(node, "dates and times can only be added and subtracted; use EXTRACT to get a number")
        return node
    if isinstance(node.right, exp.Interval) and re.fullmatch("-[0-9]+", node.right.name):
        node.right.set("this", exp.Literal.string(node.right.name[1:]))  # polars has no negative intervals
        opposite = exp.Sub if isinstance(node, exp.Add) else exp.Add
        node = node.replace(opposite(this=node.left, expression=node.right))
    for operand in (node.left, node.right):
        counts_days = Base.DATE in bases and type_of(operand).base is Base.INTEGER
        if type_of(operand).is_stored_moment or not counts_days:
            _as_temporal(operand)
    for operand, other in ((node.left, node.right), (node.right, node.left)):
        if type_of(operand).base is Base.DATE and _has_time_of_day(other):
            _cast(operand, exp.DType.TIMESTAMP)
    return node


def _has_time_of_day(node: exp.Expr) -> bool:
    if isinstance(node, exp.Interval):
        return not _WHOLE_DAYS.fullmatch(f"{node.name} {node.text('unit')}")
    return type_of(node).base in (Base.INTERVAL, Base.TIMESTAMP, Base.INSTANT)


def _check_cast(node: exp.Cast, names: NameResolver) -> None:
    source = type_of(node.this)
    target = type_of(typed(node))
    if node.this.is_string and target.base in MOMENTS:
        moment_ns = day_or_time_ns(node.this.name)
        if moment_ns is not None:
            node.set("this", _written_moment(node.this.name, moment_ns, is_date=target.base is Base.DATE))
    elif source.base in NUMBERS and target.base is Base.INTERVAL:
        raise refusal(node, "a number has no unit; multiply it by an interval such as INTERVAL '1 second'")
    elif source.base in NUMBERS and target.base in TEMPORAL:
        if source.unit_ns == _polars_unit_ns(node):
            names.add_note(
                "a cast to TIMESTAMP(9) or of a divided time counts in UTC; "
                "CAST(timestamp AS TIMESTAMP) gives Shanghai time"
            )
        elif target.base is Base.TIME and not source.unit_ns and not _infer_stored_moment(node.this):
            names.add_note(
                "a cast of a calculated number to TIME counts nanoseconds since midnight; "
                "CAST(timestamp AS TIME) gives the time of day in Shanghai"
            )
        else:
            _require_stored_moment(node.this)
    elif target.base is Base.INTEGER and source.is_divided and not source.is_quotient:
        names.add_note(
            "a cast to an integer rounds a quotient unless both operands are integers; "
            "write FLOOR(x / y) for bars and bands, or ROUND(x / y) to round without this note"
        )
    elif source.base in (Base.DATE, Base.TIMESTAMP) and target.base in NUMBERS:
        names.add_note("a cast of a date or timestamp to a number is not a stored day or time; compare it without one")


def _polars_unit_ns(node: exp.Cast) -> int | None:
    """Return the unit in which polars reads a number in a cast such as `CAST(timestamp / 1000 AS TIMESTAMP)`."""
    if type_of(node).base is Base.DATE:
        return DAY_NS
    if type_of(node).base is Base.TIMESTAMP:
        return _PRECISION_NS.get(node.to.expressions[0].name if node.to.expressions else "6")
    return None
