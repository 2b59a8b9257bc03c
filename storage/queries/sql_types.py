"""The types of SQL expressions.

Days and times are stored as integers, and polars lets integers wrap. So a `Type` also says what a number means and how
large it can get. Each node of a validated tree carries its type.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from typing import Final, NamedTuple

from sqlglot import exp

from storage.schema import Column, Kind
from storage.times import SHANGHAI_NS

INT32_MAX: Final = 2**31 - 1
INT64_MAX: Final = 2**63 - 1
COUNT_MAX: Final = INT32_MAX  # assumed for the rows in a sum
STORED_INT_MAX: Final = 2**32  # assumed for the average of a column of lots or ids
ZONES: Final = {"asia/shanghai": 0, "prc": 0, "utc": 8, "gmt": 8}  # hours behind Shanghai


class BadSql(ValueError):
    """Raised when a SQL statement is invalid or not allowed. The message names the offending part."""


def refusal(node: exp.Expr, problem: str) -> BadSql:
    """Return an error that quotes a part of the statement."""
    return BadSql(f"{node.sql(dialect='postgres')[:80]}: {problem}")


class Base(Enum):
    """A SQL data type. Where an expression mixes two, the later one wins."""

    BOOLEAN = "a boolean"
    INTEGER = "an integer"
    DECIMAL = "a decimal number"
    FLOAT = "a floating-point number"
    INTERVAL = "an interval"
    TIME = "a time of day"
    DATE = "a date"
    TIMESTAMP = "a timestamp"
    INSTANT = "a timestamp with time zone"  # polars holds it as the time in Shanghai
    INTEGERS = "a list of integers"
    FLOATS = "a list of prices"
    TEXT = "text"
    UNKNOWN = "of an unknown type"


NUMBERS: Final = (Base.INTEGER, Base.DECIMAL, Base.FLOAT)
MOMENTS: Final = (Base.DATE, Base.TIMESTAMP, Base.INSTANT)
TEMPORAL: Final = (*MOMENTS, Base.TIME, Base.INTERVAL)
_RANKS: Final = {base: rank for rank, base in enumerate(Base)}


class Type(NamedTuple):
    """What is known about the values of an expression."""

    base: Base
    column: str = ""  # the stored column that they come from unchanged, whose formats apply
    is_day: bool = False  # a number of the form YYYYMMDD
    unit_ns: Fraction | int = 0  # for a number that counts from 1970: 1 for `timestamp`, 1000 for `timestamp / 1000`
    is_utc: bool = False  # a stored time, or a timestamp that shows it in UTC, to which nothing has been added
    is_shifted: bool = False  # such a time plus or minus anything but eight hours, so its zone is unknown
    is_divided: bool = False  # a number that may have a fraction from a division
    is_quotient: bool = False  # a float that would be an integer if `/` were integer division
    is_numeric: bool = False  # an integer or float for which PostgreSQL has a decimal: a sum or an average
    bound: int = INT64_MAX  # for an integer, the largest absolute value
    capacity: int = INT64_MAX  # the largest absolute value that its polars type holds; 0 if that is unsigned

    @property
    def is_stored_moment(self) -> bool:
        return self.is_day or self.unit_ns == 1

    def __deepcopy__(self, memo: object) -> Type:
        return self


UNKNOWN: Final = Type(Base.UNKNOWN)
_STORED: Final = {
    Kind.INT: Type(Base.INTEGER, bound=STORED_INT_MAX),
    Kind.TIME: Type(Base.INTEGER, unit_ns=1, is_utc=True, bound=2**62 - 1),
    Kind.DAY: Type(Base.INTEGER, is_day=True, bound=99_999_999),
    Kind.PRICE: Type(Base.FLOAT),
    Kind.MONEY: Type(Base.DECIMAL),
    Kind.TEXT: Type(Base.TEXT),
    Kind.CODE: Type(Base.TEXT),
    Kind.BOOL: Type(Base.BOOLEAN),
    Kind.PRICES: Type(Base.FLOATS),
    Kind.INTS: Type(Base.INTEGERS),
}
CASTS: Final = {
    exp.DType.SMALLINT: Type(Base.INTEGER, bound=2**15 - 1, capacity=2**15 - 1),
    exp.DType.INT: Type(Base.INTEGER, bound=INT32_MAX, capacity=INT32_MAX),
    exp.DType.BIGINT: Type(Base.INTEGER),
    exp.DType.DECIMAL: Type(Base.DECIMAL),
    exp.DType.FLOAT: Type(Base.FLOAT),
    exp.DType.DOUBLE: Type(Base.FLOAT),
    exp.DType.TEXT: Type(Base.TEXT),
    exp.DType.VARCHAR: Type(Base.TEXT),
    exp.DType.BOOLEAN: Type(Base.BOOLEAN),
    exp.DType.DATE: Type(Base.DATE),
    exp.DType.TIME: Type(Base.TIME),
    exp.DType.TIMESTAMP: Type(Base.TIMESTAMP),
    exp.DType.TIMESTAMPTZ: Type(Base.INSTANT),
    exp.DType.INTERVAL: Type(Base.INTERVAL),
}
_CAST_SYNONYMS: Final = {exp.DType.DATETIME: exp.DType.TIMESTAMP, exp.DType.TINYINT: exp.DType.SMALLINT}
_COUNTS: Final = (exp.Count, exp.RowNumber, exp.Rank, exp.DenseRank, exp.Ntile)
_FLOATS: Final = (
    exp.Stddev, exp.StddevSamp, exp.StddevPop, exp.Variance, exp.VariancePop, exp.Corr, exp.Sqrt, exp.Ln, exp.Log,
    exp.Exp,
)  # fmt: skip
_TEXTS: Final = (exp.Lower, exp.Upper, exp.Substring, exp.Trim, exp.Concat, exp.DPipe)
_BOOLEANS: Final = (exp.Boolean, exp.Predicate, exp.Connector, exp.Not, exp.StartsWith, exp.EndsWith)
_UNCHANGED: Final = (
    exp.Paren, exp.Alias, exp.Filter, exp.Window, exp.Order, exp.Min, exp.Max, exp.First, exp.Last, exp.FirstValue,
    exp.LastValue, exp.Nullif, exp.Abs,
)  # fmt: skip
CHOICES: Final = (exp.Case, exp.If, exp.Coalesce, exp.Greatest, exp.Least, exp.Lag, exp.Lead)
ARITHMETIC: Final = (exp.Add, exp.Sub, exp.Mul, exp.Div, exp.IntDiv, exp.Mod)


def stored_type(column: Column) -> Type:
    return _STORED[column.kind]._replace(column=column.name)


def type_of(node: exp.Expr) -> Type:
    return node.meta.get("type", UNKNOWN)


def typed(node: exp.Expr, given: Type | None = None) -> exp.Expr:
    """Record the type of a node, and return the node. By default the type follows from those of its operands."""
    node.meta["type"] = given or _infer(node)
    return node


def constant(node: exp.Expr) -> Fraction | None:
    """Return the value of a number or a product of numbers, such as `60 * 1e9`. Return None for anything else."""
    if isinstance(node, exp.Paren):
        return constant(node.this)
    if isinstance(node, exp.Neg):
        value = constant(node.this)
        return None if value is None else -value
    if isinstance(node, exp.Mul):
        left = constant(node.left)
        right = constant(node.right)
        return None if left is None or right is None else left * right
    if not isinstance(node, exp.Literal) or node.is_string:
        return None
    try:
        number = Decimal(node.name)
    except ArithmeticError:
        return None
    return Fraction(number) if abs(number.adjusted()) < 40 else None


def choices_of(node: exp.Expr) -> list[exp.Expr]:
    """Return the expressions of which a CASE, COALESCE or similar function returns one."""
    if isinstance(node, exp.Case):
        choices = [*(branch.args["true"] for branch in node.args["ifs"]), node.args.get("default")]
    elif isinstance(node, exp.If):
        choices = [node.args["true"], node.args.get("false")]
    else:
        choices = [node.this, *node.expressions, node.args.get("default")]
    return [choice for choice in choices if choice is not None]


def common_type(nodes: Sequence[exp.Expr]) -> Type:
    """Return the type of a value that is one of `nodes`. A numeric constant takes on the meaning of the others."""
    values = [node for node in nodes if not isinstance(node.unalias(), exp.Null)]
    if not values:
        return UNKNOWN
    types = [type_of(node) for node in values]
    variables = [type_of(node) for node in values if not node.unalias().is_number] or types
    first = variables[0]
    base = max((each.base for each in types), key=_RANKS.__getitem__)
    return Type(
        base,
        column=first.column if all(each.column == first.column for each in variables) else "",
        is_day=all(each.is_day for each in variables),
        unit_ns=first.unit_ns if all(each.unit_ns == first.unit_ns for each in variables) else 0,
        is_utc=all(each.is_utc for each in variables),
        is_shifted=any(each.is_shifted for each in variables),
        is_divided=any(each.is_divided for each in types),
        is_quotient=base is Base.FLOAT and all(map(_is_whole, types)),
        is_numeric=any(each.is_numeric for each in types) and not any(map(_is_double, types)),
        bound=max(each.bound for each in types),
        capacity=max(each.capacity for each in variables),
    )


def _is_whole(value: Type) -> bool:
    return value.base is Base.INTEGER or value.is_quotient


def _is_double(value: Type) -> bool:
    return value.base is Base.FLOAT and not value.is_numeric


def _infer(node: exp.Expr) -> Type:
    if isinstance(node, exp.Literal):
        return _literal(node)
    if isinstance(node, _UNCHANGED):
        return UNKNOWN if node.this is None else type_of(node.this)
    if isinstance(node, exp.Round | exp.Floor | exp.Ceil) and node.this is not None:
        return type_of(node.this)._replace(is_divided=False)
    if isinstance(node, _BOOLEANS):
        return Type(Base.BOOLEAN, bound=1)
    if isinstance(node, ARITHMETIC):
        return _arithmetic(node)
    if isinstance(node, CHOICES):
        return common_type(choices_of(node))
    if isinstance(node, exp.Cast):
        return _cast(node)
    if isinstance(node, exp.Distinct):
        return common_type(node.expressions)
    if isinstance(node, exp.Neg | exp.Sign):
        return type_of(node.this)._replace(column="", is_day=False, unit_ns=0)
    if isinstance(node, exp.Interval):
        return Type(Base.INTERVAL)
    if isinstance(node, exp.Bracket):
        return _STORED[Kind.INT if type_of(node.this).base is Base.INTEGERS else Kind.PRICE]
    return _function(node)


def _function(node: exp.Expr) -> Type:
    if isinstance(node, _COUNTS):
        return Type(Base.INTEGER, bound=COUNT_MAX)
    if isinstance(node, _FLOATS):
        return Type(Base.FLOAT)
    if isinstance(node, _TEXTS):
        return Type(Base.TEXT)
    if isinstance(node, exp.Length):
        return Type(Base.INTEGER, bound=INT32_MAX, capacity=0)
    if isinstance(node, exp.Sum):
        return _sum(type_of(node.this))
    if isinstance(node, exp.Avg | exp.Median | exp.Quantile | exp.Anonymous):
        value = next(map(type_of, node.iter_expressions()), UNKNOWN)
        if value.base in TEMPORAL:
            return Type(value.base)
        return Type(Base.FLOAT, unit_ns=value.unit_ns, is_numeric=isinstance(node, exp.Avg) and not _is_double(value))
    if isinstance(node, exp.Pow):
        return _power(node)
    if isinstance(node, exp.Extract):
        return _extract(node.name.upper())
    if isinstance(node, exp.UnixToTime):
        return Type(Base.INSTANT)
    if isinstance(node, exp.TimestampTrunc):
        if type_of(node.this).base is Base.INSTANT:
            return Type(Base.INSTANT)
        return Type(Base.TIMESTAMP, is_utc=type_of(node.this).is_utc, is_shifted=type_of(node.this).is_shifted)
    if isinstance(node, exp.AtTimeZone):
        if type_of(node.this).base is Base.TIMESTAMP:
            return Type(Base.INSTANT)
        return Type(Base.TIMESTAMP, is_utc=ZONES[node.args["zone"].name.lower()] == ZONES["utc"])
    return UNKNOWN


def _literal(node: exp.Literal) -> Type:
    if node.is_string:
        return Type(Base.TEXT)
    if node.name.isdecimal() and len(node.name) <= 19:
        value = int(node.name)
        return Type(Base.INTEGER, bound=value, capacity=INT32_MAX if value <= INT32_MAX else INT64_MAX)
    return Type(Base.FLOAT if "e" in node.name.lower() else Base.DECIMAL)


def _cast(node: exp.Cast) -> Type:
    source = type_of(node.this)
    if isinstance(node.this, exp.IntDiv):  # sqlglot wraps DIV() in a cast, which does not reach polars
        return source
    target = CASTS.get(_CAST_SYNONYMS.get(node.to.this, node.to.this), UNKNOWN)
    if text_length(node) is not None:  # a part of a name is not a name, so this drops the source's column
        return target
    if target.base is Base.TIMESTAMP and (
        (source.unit_ns == 1 and not is_nanosecond_cast(node)) or source.base is Base.INSTANT
    ):
        return Type(Base.INSTANT)
    if target.base is Base.INTEGER and source.base is Base.INSTANT:
        return _STORED[Kind.TIME]
    if target.base is Base.INTEGER and source.base in (Base.INTEGER, Base.BOOLEAN):
        target = target._replace(bound=min(source.bound, target.bound))
    if target.base in (Base.TIMESTAMP, *NUMBERS):
        target = target._replace(is_utc=source.is_utc, is_shifted=source.is_shifted)
    if target.base is source.base or (target.base in NUMBERS and source.base in NUMBERS):
        return target._replace(column=source.column, is_day=source.is_day, unit_ns=source.unit_ns)
    return target


def text_length(node: exp.Cast) -> int | None:
    """Return the n of a cast to VARCHAR(n), or None for any other cast. Raises BadSql for CHAR, which pads."""
    if node.to.this in (exp.DType.CHAR, exp.DType.NCHAR):
        raise refusal(node, "CHAR is not supported; write TEXT, or VARCHAR(n) for the first n characters")
    if node.to.this not in exp.DataType.TEXT_TYPES or not node.to.expressions:
        return None
    length = ",".join(parameter.name for parameter in node.to.expressions)
    if not re.fullmatch("[1-9][0-9]{0,7}", length):
        raise refusal(node, "the length must be a whole number from 1 to 99999999")
    return int(length)


def _sum(value: Type) -> Type:
    if value.base is Base.BOOLEAN:
        return Type(Base.INTEGER, bound=COUNT_MAX, capacity=0)
    if value.base is not Base.INTEGER:
        return Type(value.base, is_divided=value.is_divided, is_quotient=value.is_quotient)
    if value.unit_ns == 1:
        return Type(Base.DECIMAL)
    return _integer(value.bound * COUNT_MAX, value.capacity)._replace(is_numeric=True)


def _power(node: exp.Pow) -> Type:
    """Return the type of a power. That of two integers is an integer, unless its constants rule that out."""
    if common_type([node.left, node.right]).base is not Base.INTEGER:
        return Type(Base.FLOAT)
    base = type_of(node.left)
    exponent = constant(node.right)
    if exponent is None:
        return Type(Base.INTEGER)
    if not 0 <= exponent < 63:
        return Type(Base.FLOAT)
    bound = base.bound ** int(exponent)
    if bound > INT64_MAX and constant(node.left) is not None:
        return Type(Base.FLOAT)
    return _integer(bound, base.capacity)


def _extract(field: str) -> Type:
    if field.startswith(("EPOCH", "MILLIS", "MICROS", "NANOS")):
        return Type(Base.FLOAT, unit_ns=10**9 if field == "EPOCH" else 0)
    if field.startswith(("YEAR", "ISOYEAR", "DECADE")):
        return Type(Base.INTEGER, bound=9_999, capacity=INT32_MAX)
    if field in ("DOY", "DAYOFYEAR"):
        return Type(Base.INTEGER, bound=366, capacity=2**15 - 1)
    return Type(Base.TIME) if field == "TIME" else Type(Base.INTEGER, bound=60, capacity=127)


def _integer(bound: int, capacity: int) -> Type:
    """Return the type of an integer result, which gets 64 bits if it may not fit the type of its operands."""
    return Type(Base.INTEGER, bound=min(bound, INT64_MAX), capacity=capacity if bound <= capacity else INT64_MAX)


def result_bound(node: exp.Binary) -> int:
    """Return the largest absolute value that an operation on two integers can have."""
    left = type_of(node.left).bound
    right = type_of(node.right).bound
    if isinstance(node, exp.Mul):
        return left * right
    if isinstance(node, exp.Mod):
        return min(left, right)
    return left if isinstance(node, exp.IntDiv) else left + right


def _arithmetic(node: exp.Binary) -> Type:
    left = type_of(node.left)
    right = type_of(node.right)
    common = common_type([node.left, node.right])
    if common.base in TEMPORAL:
        if left.base is right.base is Base.DATE:
            return _STORED[Kind.INT]
        is_difference = left.base is right.base or (left.base in MOMENTS and right.base in MOMENTS)
        return Type(Base.INTERVAL) if is_difference else Type(common.base, is_shifted=_is_shifted(node))
    if common.base is not Base.INTEGER:
        result = Type(common.base, is_quotient=common.is_quotient)
    elif isinstance(node, exp.Div):
        result = Type(Base.FLOAT, is_quotient=True)
    else:
        result = _integer(result_bound(node), common.capacity)
    unit_ns = _unit_ns(node, left.unit_ns, right.unit_ns)
    return result._replace(
        unit_ns=unit_ns,
        is_utc=bool(unit_ns) and (left.is_utc or right.is_utc) and not _may_change_zone(node),
        is_shifted=bool(unit_ns) and _is_shifted(node),
        is_divided=isinstance(node, exp.Div) or common.is_divided,
        is_numeric=common.is_numeric,
    )


def _is_shifted(node: exp.Binary) -> bool:
    """Return whether this calculation moves a time in UTC, unless it gives Shanghai time by adding eight hours."""
    for time, other in ((node.left, node.right), (node.right, node.left)):
        if type_of(time).is_shifted:
            return True
        if type_of(time).is_utc and _may_change_zone(node):
            return not (isinstance(node, exp.Add) and _is_eight_hours(other.unnest(), type_of(time).unit_ns))
    return False


def _is_eight_hours(node: exp.Expr, unit_ns: Fraction | int) -> bool:
    if isinstance(node, exp.Interval):
        return node.name == "8" and node.text("unit").upper() in ("HOUR", "HOURS")
    return (constant(node) or 0) * unit_ns == SHANGHAI_NS


def _may_change_zone(node: exp.Binary) -> bool:
    """Return whether this shifts a time, as users do to get Shanghai time. `timestamp - timestamp % n` only rounds."""
    return isinstance(node, exp.Add | exp.Sub) and not isinstance(node.right.unnest(), exp.Mod)


def _unit_ns(node: exp.Binary, left: Fraction | int, right: Fraction | int) -> Fraction | int:
    """Follow a time through arithmetic, so that `FLOOR(timestamp / 60e9) * 60e9` is still known to be one."""
    if bool(left) == bool(right) or isinstance(node, exp.Mod):
        return 0
    if isinstance(node, exp.Add):
        return left or right
    if isinstance(node, exp.Sub):
        return left
    factor = constant(node.right if left else node.left)
    if not factor:
        return 0
    return (left or right) / factor if isinstance(node, exp.Mul) else left * factor


def is_nanosecond_cast(node: exp.Cast) -> bool:
    """Return whether this is a cast to TIMESTAMP(9). It gives UTC, to which users' queries add eight hours."""
    return node.to.is_type("timestamp") and [part.name for part in node.to.expressions] == ["9"]
