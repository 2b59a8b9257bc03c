"""Writes the operators, casts and time functions whose result in polars would differ from that in PostgreSQL.

Polars names a result column after the first column in its expression, so each translation keeps that one first.
"""

from __future__ import annotations

from typing import Final

from sqlglot import exp
from sqlglot.generator import Generator
from sqlglot.generators.postgres import PostgresGenerator

from storage.queries.sql_days import FIRST_DAY, LAST_DAY, LAST_DAY_NS
from storage.queries.sql_types import (
    INT64_MAX,
    MOMENTS,
    NUMBERS,
    TEMPORAL,
    ZONES,
    Base,
    Type,
    common_type,
    constant,
    is_nanosecond_cast,
    result_bound,
    type_of,
)
from storage.times import DAY_NS, SHANGHAI_NS

_OPERATORS: Final[dict[type, str]] = {exp.Add: "+", exp.Sub: "-", exp.Mul: "*"}


def arithmetic(writer: Generator, node: exp.Binary) -> str:
    """Write `+`, `-` or `*`. Integers never wrap: a result that needs more than 64 bits fails in the outer cast."""
    left = writer.sql(node.left)
    right = writer.sql(node.right)
    operator = _OPERATORS[type(node)]
    if type_of(node).base is Base.INTEGER:
        if type_of(node.left).base is Base.DATE:
            return f"(CAST({left} AS BIGINT) {operator} CAST({right} AS BIGINT))"
        if result_bound(node) > INT64_MAX:
            return f"CAST(CAST({left} AS HUGEINT) {operator} {right} AS BIGINT)"
        if result_bound(node) > common_type([node.left, node.right]).capacity:
            left = f"CAST({left} AS BIGINT)"
    return f"{left} {operator} {right}"


def negation(writer: Generator, node: exp.Neg) -> str:
    if type_of(node).base is Base.INTEGER and type_of(node).capacity == 0:
        return f"-CAST({writer.sql(node.this)} AS BIGINT)"
    return writer.neg_sql(node)


def division(writer: Generator, node: exp.Div) -> str:
    """Write `/`. Polars multiplies by the inverse of a constant, so that `FLOOR(49 / 49)` would be 0. A divisor that
    depends on the row prevents that.
    """
    left = writer.sql(node.left)
    right = writer.sql(node.right)
    is_constant = node.right.find(exp.Column) is None or node.right.find(exp.Subquery, exp.Window) is not None
    if type_of(node).base is Base.FLOAT and is_constant and constant(node.right) not in (1, 2, 4):
        dividend = node.left
        while isinstance(dividend, exp.Div | exp.Paren) and _may_stand_alone(dividend.this):
            dividend = dividend.this  # keeps the text of `a / 60 / 60` short
        return f"{left} / ({right} + 0 * CAST(({writer.sql(dividend)}) IS NULL AS SMALLINT))"
    return f"{left} / {right}"


def _may_stand_alone(part: exp.Expr) -> bool:
    """Return whether a part of an expression depends on the row, and is valid by itself despite any GROUP BY."""
    select = part.parent_select
    return part.find(exp.Column) is not None and not (select and select.args.get("group"))


def rounding(writer: Generator, node: exp.Round) -> str:
    text = PostgresGenerator.TRANSFORMS[exp.Round](writer, node)
    if type_of(node.this).base is not Base.FLOAT or (node.args.get("decimals") and node.this.is_type("double")):
        return text  # which rounds a decimal, because sqlglot has cast what it knows to be a double
    return writer.func("ROUND", _to_round(writer.sql(node.this), type_of(node.this)), node.args.get("decimals"))


def _to_round(value: str, known: Type) -> str:
    """Make a half round away from zero where PostgreSQL has a decimal, as for the average of integers."""
    return f"({value}) * 1.0000000000000002e0" if known.base is Base.FLOAT and known.is_numeric else value


def trim(writer: Generator, node: exp.Trim) -> str:
    """Write TRIM. By default polars would also remove tabs and line breaks."""
    characters = writer.sql(node.expression) or "' '"
    return f"TRIM({node.text('position') or 'BOTH'} {characters} FROM {writer.sql(node.this)})"


def power(writer: Generator, node: exp.Pow) -> str:
    base = writer.sql(node.left)
    exponent = writer.sql(node.right)
    result = type_of(node)
    if type_of(node.left).base is not Base.INTEGER or result.capacity < INT64_MAX:
        return f"POWER({base}, {exponent})"
    approximate = f"POWER(CAST({base} AS DOUBLE), {exponent})"
    if result.base is Base.FLOAT:
        return approximate
    return f"(POWER(CAST({base} AS BIGINT), {exponent}) + 0 * CAST({approximate} AS BIGINT))"  # fails if it wraps


def logarithm(writer: Generator, node: exp.Log) -> str:
    """Write LOG. PostgreSQL takes the base first and defaults to base 10."""
    if node.expression is None:
        return writer.func("LOG10", node.this)
    return writer.func("LOG", node.expression, node.this)


def truth_test(writer: Generator, node: exp.Is) -> str:
    """Write IS. In polars, IS TRUE and IS FALSE pass a null on."""
    negated = "NOT " if node.args.get("negate") else ""
    if isinstance(node.expression, exp.Boolean):
        return f"({negated}COALESCE({writer.sql(node.this)} IS {writer.sql(node.expression)}, FALSE))"
    return f"{writer.sql(node.this)} IS {negated}{writer.sql(node.expression)}"


def subscript(writer: Generator, node: exp.Bracket) -> str:
    """Write `list[index]`. In polars, a negative index would count from the end."""
    (index,) = node.expressions
    position = writer.sql(index)
    if not isinstance(index, exp.Literal):
        position = f"GREATEST({position}, 0)"
    return writer.func("ARRAY_GET", node.this, position)


def cast(writer: Generator, node: exp.Cast) -> str:
    if isinstance(node.this, exp.IntDiv | str):  # sqlglot itself adds these casts, for DIV() and ROUND()
        return writer.cast_sql(node)
    value = writer.sql(node.this)
    source = type_of(node.this)
    target = type_of(node).base
    function = "TRY_CAST" if isinstance(node, exp.TryCast) else "CAST"
    name = writer.sql(node.to).replace("TIMESTAMPTZ", "TIMESTAMP")
    if target in TEMPORAL and source.is_day:
        value = f"DATE(CAST(CASE WHEN {value} > 0 THEN CAST({value} AS BIGINT) END AS TEXT), '%Y%m%d')"
    elif target in TEMPORAL and source.unit_ns == 1 and not is_nanosecond_cast(node):
        value = _instant(value)
    elif target in MOMENTS and _is_day_as_text(node.this):
        value = f"DATE(NULLIF({value}, '0'), '%Y%m%d')"
    elif target is Base.INTERVAL and node.this.is_string:
        return f"INTERVAL {value}"
    elif target in NUMBERS and source.base is Base.INSTANT:
        value = f"CAST(CAST({value} AS TIMESTAMP(9)) AS BIGINT) - {SHANGHAI_NS}"
    elif target is Base.TEXT and source.base in (Base.TIMESTAMP, Base.INSTANT):
        return f"RTRIM(RTRIM(CAST({value} AS TEXT), '0'), '.')"
    elif target is Base.TEXT and source.base is Base.TIME:
        return f"RTRIM(RTRIM(STRFTIME({value}, '%H:%M:%S%.6f'), '0'), '.')"
    elif target is Base.INTEGER and source.is_quotient:
        value = _exact_quotient(writer, node.this.unnest()) or value
    elif target is Base.INTEGER and source.base in (Base.FLOAT, Base.DECIMAL):
        value = f"ROUND({_to_round(value, source)})"
    elif target is Base.DECIMAL and node.to.expressions:
        return _decimal(function, value, source.base, node.to)
    return f"{function}({value} AS {name})"


def midnight(writer: Generator, node: exp.Expr) -> str:
    """Write a stored day as a stored time. Placeholders such as 0 and 99999999 lie before and after every time.

    It avoids CAST, DIV and DATE, which polars refuses for the right table in the ON of a LEFT JOIN.
    """
    day = f"TRY_CAST({writer.sql(node.this)} AS BIGINT)"
    year = _small_quotient(f"{day} - 300", 10_000)  # years start in March, so that a leap day comes last
    month = f"(({_small_quotient(day, 100)} % 100 + 9) % 12)"
    leap_days = f"{_small_quotient(year, 4)} - {_small_quotient(year, 100)} + {_small_quotient(year, 400)}"
    days_before_month = _small_quotient(f"153 * {month} + 2", 5)
    days_since_1970 = f"365 * {year} + {leap_days} + {days_before_month} + {day} % 100 - 719469"
    midnight_ns = f"({days_since_1970}) * {DAY_NS} - {SHANGHAI_NS}"
    return f"CASE WHEN {day} < {FIRST_DAY} THEN {day} WHEN {day} > {LAST_DAY} THEN {LAST_DAY_NS} ELSE {midnight_ns} END"


def _small_quotient(dividend: str, divisor: int) -> str:
    """Write the truncated quotient of a positive integer. The added half outweighs the rounding error of the float."""
    return f"TRY_CAST((TRY_CAST({dividend} AS DOUBLE) + 5e-1) * {1 / divisor:e} AS BIGINT)"


def _is_day_as_text(node: exp.Expr) -> bool:
    return isinstance(node, exp.Cast) and type_of(node).base is Base.TEXT and type_of(node.this).is_day


def _instant(nanoseconds: str) -> str:
    return f"CAST(CAST({nanoseconds} AS BIGINT) + {SHANGHAI_NS} AS TIMESTAMP(9))"


def _exact_quotient(writer: Generator, node: exp.Expr) -> str | None:
    """Write the truncated quotient of an integer and a constant. A float has too few digits for that of a time."""
    if isinstance(node, exp.Div) and type_of(node.left).base is Base.INTEGER and constant(node.right):
        return writer.func("DIV", node.left, node.right)
    return None


def _decimal(function: str, value: str, source: Base, target: exp.DataType) -> str:
    """Write a cast to DECIMAL(p, s) that rounds a half away from zero. The cast of polars rounds it to even."""
    name = target.sql()
    scale = target.expressions[1].name if len(target.expressions) > 1 else "0"
    plain = f"{function}({value} AS {name})"
    if source is Base.DECIMAL:
        return f"{function}(ROUND({value}, {scale}) AS {name})"
    if source is Base.FLOAT and scale.isdecimal() and len(scale) == 1:
        small = f"CASE WHEN ABS({value}) < 1e{14 - int(scale)} THEN {value} END"  # others have no digits to round
        digits = f"CAST({small} AS DECIMAL(38, {int(scale) + 6}))"
        return f"COALESCE({function}(ROUND({digits}, {scale}) AS {name}), {plain})"
    return plain


def extract(writer: Generator, node: exp.Extract) -> str:
    value = writer.sql(node.expression)
    source = type_of(node.expression).base
    if node.name.upper() == "EPOCH" and source is Base.INTERVAL:
        return f"CAST(CAST(CAST({value} AS INTERVAL) AS BIGINT) * 0.000001 AS DOUBLE)"
    if node.name.upper() == "EPOCH" and source is Base.INSTANT:
        value = f"{value} - INTERVAL '8 hours'"
    if node.name.upper() == "EPOCH" and source is Base.DATE:
        value = f"CAST({value} AS TIMESTAMP)"
    return f"EXTRACT({writer.sql(node.this)} FROM {value})"


def to_timestamp(writer: Generator, node: exp.UnixToTime) -> str:
    microseconds = f"CAST(ROUND(CAST({writer.sql(node.this)} AS DOUBLE) * 1000000) AS HUGEINT)"
    return f"CAST({_instant(f'{microseconds} * 1000')} AS TIMESTAMP)"


def at_time_zone(writer: Generator, node: exp.AtTimeZone) -> str:
    sign = "+" if type_of(node).base is Base.INSTANT else "-"
    hours = ZONES[node.args["zone"].name.lower()]
    return f"(CAST({writer.sql(node.this)} AS TIMESTAMP) {sign} INTERVAL '{hours} hours')"
