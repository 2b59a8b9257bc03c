"""Writes the aggregate and window functions that polars lacks, or computes differently from PostgreSQL."""

from __future__ import annotations

from typing import Final, NamedTuple

from sqlglot import exp
from sqlglot.generator import Generator
from sqlglot.generators.postgres import PostgresGenerator

from storage.history import TABLES
from storage.queries.literals import TIMES
from storage.queries.sql_types import COUNT_MAX, INT64_MAX, Base, refusal, type_of
from storage.schema import Kind

SHORT_FRAME_ROWS: Final = 30

_INTEGER_COLUMNS: Final = frozenset(
    column.name for table in TABLES for column in table.columns if column.kind in (Kind.INT, Kind.TIME, Kind.DAY)
)
_ARITHMETIC: Final = (exp.Column, exp.Identifier, exp.Literal, exp.Paren, exp.Neg, exp.Add, exp.Sub, exp.Mul, exp.Mod)
_DEVIATIONS: Final = (exp.Stddev, exp.StddevSamp, exp.StddevPop)
_SPREADS: Final = (*_DEVIATIONS, exp.Variance, exp.VariancePop)
REWRITTEN: Final = (*_SPREADS, exp.Sum, exp.Min, exp.Max, exp.First, exp.Last, exp.Corr)


class Call(NamedTuple):
    """The clauses around an aggregate's argument, as text. Each is empty if the call does not have it."""

    distinct: str = ""
    where: str = ""
    is_window: bool = False
    partition: str = ""
    order: str = ""
    frame: str = ""
    preceding: str = ""  # the n of ROWS BETWEEN n PRECEDING AND CURRENT ROW
    over_groups: bool = False  # after a GROUP BY, polars cannot nest every window in another

    def of(self, function: str, argument: str) -> str:
        """Write a call of `function` with these clauses."""
        over = f" OVER ({self.partition} {self.order} {self.frame})" if self.is_window else ""
        return f"{function}({self.distinct}{argument}){self.where}{over}"


def aggregate(writer: Generator, node: exp.Expr) -> str:
    """Write an aggregate together with its FILTER and OVER. `node` is the outermost of these."""
    function = node
    while isinstance(function, exp.Window | exp.Filter):
        function = function.this
    if isinstance(node, exp.Window) and not isinstance(function, REWRITTEN):
        return writer.window_sql(node)
    if isinstance(node, exp.Filter) and not isinstance(function, REWRITTEN):
        return writer.filter_sql(node)
    if isinstance(node, exp.Min | exp.Max) and node.expressions:  # another way to write LEAST and GREATEST
        return PostgresGenerator.TRANSFORMS[type(node)](writer, node)
    call = _clauses(writer, node)
    arguments = list(function.iter_expressions())
    if isinstance(function.this, exp.Distinct):
        call = call._replace(distinct="DISTINCT ")
        arguments = function.this.expressions
    if isinstance(function, exp.Corr):
        floats = ", ".join(f"CAST({writer.sql(argument)} AS DOUBLE)" for argument in arguments)
        return f"NULLIF({call.of('CORR', floats)}, CAST('NaN' AS DOUBLE))"
    if len(arguments) != 1:
        raise refusal(function, "this function takes one argument")
    argument = arguments[0]
    value = writer.sql(argument)
    if isinstance(function, exp.Sum):
        return _sum(call, argument, value)
    if isinstance(function, _SPREADS):
        return _spread(call, function, value)
    if isinstance(function, exp.First | exp.Last) and isinstance(argument, exp.Order):
        return f"ARRAY_GET({call.of('ARRAY_AGG', value)}, {1 if isinstance(function, exp.First) else -1})"
    if isinstance(function, exp.Min | exp.Max) and call.preceding and type_of(argument).base is Base.DECIMAL:
        value = f"CAST({value} AS DOUBLE)"
    return call.of(function.key.upper(), value)


def _clauses(writer: Generator, node: exp.Expr) -> Call:
    call = Call()
    if isinstance(node, exp.Window):
        call = _window(writer, node)
        node = node.this
    if isinstance(node, exp.Filter):
        call = call._replace(where=f" FILTER ({writer.sql(node.expression).strip()})")
    return call


def _window(writer: Generator, node: exp.Window) -> Call:
    keys = writer.expressions(node, key="partition_by", flat=True)
    frame = node.args.get("spec")
    is_rolling = (
        frame is not None
        and frame.text("kind").upper() == "ROWS"
        and frame.text("start").isdecimal()
        and frame.text("start_side").upper() == "PRECEDING"
        and frame.text("end").upper() in ("", "CURRENT ROW")
        and not frame.args.get("exclude")
    )
    return Call(
        is_window=True,
        over_groups=bool(node.parent_select and node.parent_select.args.get("group")),
        partition=f"PARTITION BY {keys}" if keys else "",
        order=writer.sql(node, "order"),
        frame=writer.sql(frame),
        preceding=frame.text("start")[:18] if frame is not None and is_rolling else "",
    )


def _sum(call: Call, argument: exp.Expr, value: str) -> str:
    """Write a sum that cannot wrap."""
    known = type_of(argument)
    if known.base is Base.DECIMAL and call.preceding:
        return _rolling_decimal_sum(call, value)
    if known.base is not Base.INTEGER:
        return call.of("SUM", value)
    wide = call.of("SUM", f"CAST({value} AS HUGEINT)")
    if known.unit_ns == 1 or _is_arithmetic_on_times(argument):
        return f"CAST({wide} AS DECIMAL(38, 0))"
    if known.bound * COUNT_MAX > INT64_MAX:
        return f"CAST({wide} AS BIGINT)"
    if known.bound * COUNT_MAX > known.capacity and not argument.is_number:
        value = f"CAST({value} AS BIGINT)"
    return call.of("SUM", value)


def _is_arithmetic_on_times(value: exp.Expr) -> bool:
    nodes = list(value.walk())
    columns = {node.name for node in nodes if isinstance(node, exp.Column)}
    is_arithmetic = all(isinstance(node, _ARITHMETIC) for node in nodes)
    return is_arithmetic and columns <= _INTEGER_COLUMNS and not columns.isdisjoint(TIMES)


def _rolling_decimal_sum(call: Call, value: str) -> str:
    """Write a rolling sum of money as the difference of two running sums, which is exact."""
    if call.over_groups:
        return call.of("SUM", f"CAST({value} AS DOUBLE)")
    running = call._replace(frame="ROWS BETWEEN UNBOUNDED PRECEDING AND CURRENT ROW").of("SUM", value)
    earlier = call._replace(where="", frame="").of("LAG", f"{running}, {int(call.preceding) + 1}")
    return f"CASE WHEN {call.of('COUNT', value)} > 0 THEN {running} - COALESCE({earlier}, 0) END"


def _spread(call: Call, function: exp.Expr, value: str) -> str:
    """Write a variance or a standard deviation."""
    is_sample = not isinstance(function, exp.StddevPop | exp.VariancePop)
    number = f"CAST({value} AS DOUBLE)"
    if call.over_groups and call.frame and not call.preceding and "UNBOUNDED" not in call.frame.upper():
        raise refusal(function, "this frame would lose digits after a GROUP BY; group the rows in a subquery")
    if call.order or call.preceding:
        variance = _moving_variance(call, number, is_sample)
    elif is_sample:
        return call.of("STDDEV" if isinstance(function, _DEVIATIONS) else "VAR_SAMP", value)
    else:
        variance = call.of("COVAR_POP", f"{number}, {number}")
    return f"SQRT({variance})" if isinstance(function, _DEVIATIONS) else variance


def _squared_deviations(call: Call, number: str) -> str:
    """Write the sum of the squared distances from the mean of a window's frame.

    As a difference of two sums it loses digits, unless the values are near zero. So they are taken around their median.
    Polars cannot do that over groups. There, a running frame is taken around its first value, and a short frame is
    added up row by row.
    """
    if call.over_groups and call.preceding and int(call.preceding) <= SHORT_FRAME_ROWS and not call.where:
        mean = call.of("AVG", number)
        rows = [call._replace(frame="").of("LAG", f"{number}, {back}") for back in range(int(call.preceding) + 1)]
        return " + ".join(f"COALESCE(POWER({row} - {mean}, 2), 0)" for row in rows)
    centered = number
    is_running = not call.frame or "UNBOUNDED PRECEDING" in call.frame.upper()
    if not call.over_groups:
        centered = f"({number} - MEDIAN({number}) OVER ({call.partition}))"
    elif is_running and not call.where:
        nulls_last = call.order.replace("ORDER BY", f"ORDER BY {number} IS NULL,", 1)
        centered = f"({number} - FIRST_VALUE({number}) OVER ({call.partition} {nulls_last}))"
    squares = call.of("SUM", f"POWER({centered}, 2)")
    return f"{squares} - POWER({call.of('SUM', centered)}, 2) / {call.of('COUNT', number)}"


def _moving_variance(call: Call, number: str, is_sample: bool) -> str:
    count = call.of("COUNT", number)
    squares = _squared_deviations(call, number)
    varies = f"{call.of('MAX', number)} > {call.of('MIN', number)}"
    divisor = f"NULLIF(GREATEST({count} - {int(is_sample)}, 0), 0)"
    return f"(CASE WHEN {varies} THEN GREATEST({squares}, 0) ELSE 0 END / {divisor})"
