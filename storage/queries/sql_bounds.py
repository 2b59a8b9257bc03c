"""Works out which rows and columns a validated SQL statement may need, so that the rest need not be read.

The analysis is conservative: a condition that it does not recognize excludes no rows.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from functools import reduce
from typing import Any, Final

import sqlglot
from sqlglot import exp

from storage.queries.dataframes import NAMES, schema_of
from storage.queries.long_lists import SortKey
from storage.queries.omissions import ALL_DAYS, DayRange
from storage.queries.polars_sql import PolarsDialect
from storage.queries.segments import ANY, KEYED, RANGED, SORTABLE, Bounds, Keys, Span, Top
from storage.queries.sql import SqlDialect

_OPERATORS: Final[dict[type, str]] = {
    exp.In: "In", exp.Between: "In", exp.EQ: "Eq", exp.GT: "Gt", exp.GTE: "Gte", exp.LT: "Lt", exp.LTE: "Lte",
}  # fmt: skip
_ACROSS_ROWS: Final = (exp.AggFunc, exp.Window, exp.Anonymous, exp.Select)  # may depend on other rows
_PLAIN_CLAUSES: Final = frozenset(("expressions", "from", "from_", "where", "order", "limit", "offset"))
_ROW_BY_ROW_CLAUSES: Final = frozenset(("expressions", "from", "from_", "joins", "where", "order"))
_WORD: Final = re.compile(r"\w+")

_Limits = dict[str, Any]  # a column of `RANGED` -> a Span; a column of `KEYED` -> a frozenset


def bounds_of(tree: exp.Expr, name: str) -> Bounds:
    """Return, for each restricted column, the range of values that the SQL statement may need from the table `name`."""
    return limits_of(tree, name)[0]


def days_of(bounds: Bounds) -> DayRange:
    return DayRange(*bounds.get("trading_day", ANY) & Span(*ALL_DAYS))


def days_of_sql(text: str) -> DayRange:
    """Return the range of trading days that a validated SQL statement over one table can read."""
    tree = sqlglot.parse_one(text, dialect=SqlDialect)
    names = {table.name for table in tree.find_all(exp.Table)}.intersection(NAMES)
    return days_of(bounds_of(tree, names.pop())) if len(names) == 1 else ALL_DAYS


def limits_of(tree: exp.Expr, name: str) -> tuple[Bounds, Keys]:
    """Return the ranges, and the contracts, accounts and periods, that a statement may need from the table `name`."""
    tables = list(tree.find_all(exp.Table))
    columns = {*RANGED, *KEYED}.intersection(schema_of(name))
    limits = reduce(_either, (_of_source(table, columns, tables) for table in tables if table.name == name))
    bounds = {column: limit for column, limit in limits.items() if column in RANGED}
    return bounds, {column: limit for column, limit in limits.items() if column in KEYED}


def _of_source(source: exp.Expr, columns: set[str], tables: list[exp.Table]) -> _Limits:
    """Return what the WHERE clauses around a table or subquery demand of its `columns`."""
    clause = source.parent
    select = clause.parent if isinstance(clause, exp.From | exp.Join) and clause.this is source else None
    if not isinstance(select, exp.Select) or source.alias_column_names or source.args.get("joins"):
        return {}
    joins = select.args.get("joins") or []
    if any(join.side not in ("", "LEFT") for join in joins):
        return {}
    if isinstance(clause, exp.Join) and clause.kind in ("ANTI", "SEMI"):
        return {}
    where = select.args.get("where")
    if where is not None and _looks_across_rows(where):
        return {}
    columns = columns - _aliases(select)
    is_first = isinstance(clause, exp.From)  # a name without a table means the first one
    qualifiers = ("", source.alias_or_name) if is_first else (source.alias_or_name or None,)
    limits = {} if where is None else _of_condition(where.this, columns, qualifiers)
    if is_first and (passed := _passed_on(select, columns)) and (outer := _only_use(select, tables)):
        others = [table for table in tables if table is not outer]
        limits = _both(limits, _of_source(outer, passed, others))
    return limits


def _looks_across_rows(node: exp.Expr) -> bool:
    """Return whether an expression has an aggregate or a window outside its subqueries."""
    nodes = node.walk(prune=lambda part: isinstance(part, exp.Query))
    return any(isinstance(part, exp.AggFunc | exp.Window | exp.Anonymous) for part in nodes)


def _passed_on(select: exp.Select, columns: set[str]) -> set[str]:
    """Return those `columns` that a SELECT returns unchanged, provided that it treats each row by itself."""
    if any(value and clause not in _ROW_BY_ROW_CLAUSES for clause, value in select.args.items()):
        return set()
    if any(map(_looks_across_rows, select.expressions)):
        return set()
    if isinstance(select.expressions[0], exp.Star) and _is_column(select.expressions[0]):
        return columns
    if not all(isinstance(result, exp.Column | exp.Alias) and not result.is_star for result in select.expressions):
        return set()
    plain = {result.name for result in select.expressions if isinstance(result, exp.Column) and not result.table}
    return columns & plain


def _only_use(select: exp.Select, tables: list[exp.Table]) -> exp.Expr | None:
    """Return the subquery that holds a SELECT, or the reference to its WITH name if there is just one."""
    parent = select.parent
    if isinstance(parent, exp.Subquery):
        has_clauses = any(value for clause, value in parent.args.items() if clause not in ("this", "alias"))
        return None if has_clauses else parent
    if not isinstance(parent, exp.CTE) or parent.alias_column_names:
        return None
    uses = [table for table in tables if table.name == parent.alias]
    return uses[0] if len(uses) == 1 else None


def _of_condition(condition: exp.Expr, columns: set[str], qualifiers: Collection[str | None]) -> _Limits:
    condition = condition.unnest()
    if isinstance(condition, exp.And | exp.Or):
        parts = [_of_condition(part, columns, qualifiers) for part in condition.flatten()]
        return reduce(_both if isinstance(condition, exp.And) else _either, parts)
    if type(condition) not in _OPERATORS or condition.args.get("negate"):
        return {}
    column = condition.this
    if not (isinstance(column, exp.Column) and column.name in columns and column.table in qualifiers):
        return {}
    values = [_constant(value) for value in condition.iter_expressions() if value is not column]
    if not values or not all(isinstance(value, KEYED.get(column.name, int)) for value in values):
        return {}
    if column.name in RANGED:
        return {column.name: ANY.narrowed(_OPERATORS[type(condition)], values)}
    return {column.name: frozenset(values)} if isinstance(condition, exp.EQ | exp.In) else {}


def _constant(node: exp.Expr) -> Any:
    return node.to_py() if isinstance(node, exp.Literal) else None


def _both(first: _Limits, second: _Limits) -> _Limits:
    return first | second | {column: first[column] & second[column] for column in first if column in second}


def _either(first: _Limits, second: _Limits) -> _Limits:
    return {column: first[column] | second[column] for column in first if column in second}


def grouped_by(tree: exp.Expr) -> frozenset[str]:
    """Return the stored columns by which a plain aggregation of one table groups its rows."""
    group = tree.args.get("group")
    if group is None or len(list(tree.find_all(exp.Select, exp.Join, exp.Window))) > 1:
        return frozenset()
    if any(alias.columns for alias in tree.find_all(exp.TableAlias)):
        return frozenset()
    results = dict(enumerate(tree.expressions, 1))
    keys = [results.get(_constant(key), key) for key in group.expressions]
    return frozenset(key.name for key in keys if isinstance(key, exp.Column)) - _aliases(tree)


def columns_of(tree: exp.Expr, text: str, names: Collection[str]) -> frozenset[str] | None:
    """Return the columns of the tables `names` that a statement may need, or None for all. `text` is what polars
    runs for it.
    """
    stored = {column for name in names for column in schema_of(name)}
    known = stored | {alias.alias for alias in tree.find_all(exp.Alias)} | {"*"}
    for node in tree.find_all(exp.Star, exp.TableAlias, exp.Column):
        if isinstance(node, exp.Column) and node.name not in known:  # its error lists all columns
            return None
        if isinstance(node, exp.TableAlias) and node.columns:
            return None
        if isinstance(node, exp.Star) and _needs_all_columns(node):
            return None
    return frozenset(stored.intersection(_WORD.findall(text)))


def _needs_all_columns(star: exp.Star) -> bool:
    """Return False if a `*` only counts rows, or hands the columns to an outer SELECT that chooses among them."""
    if isinstance(star.parent, exp.Count):
        return False
    if star.args.get("except_") or star.args.get("ilike"):  # a frame that is left with no columns has no rows
        return True
    select = star.parent.parent if isinstance(star.parent, exp.Column) else star.parent
    if not isinstance(select, exp.Select) or select.args.get("distinct") or select.args.get("group"):
        return True
    order = select.args.get("order")
    if order is not None and not all(isinstance(key.this, exp.Column) for key in order.expressions):
        return True
    if isinstance(select.parent, exp.Subquery):
        return not isinstance(select.parent.parent, exp.From | exp.Join)
    return not isinstance(select.parent, exp.CTE)


def _only_reader(table: exp.Table) -> exp.Select | None:
    """Return the SELECT that reads from this table, provided that it reads no other table, does not rename the table's
    columns, and filters row by row. Otherwise return None.
    """
    select = table.parent.parent if isinstance(table.parent, exp.From) else None
    if not isinstance(select, exp.Select) or select.args.get("joins") or table.args.get("joins"):
        return None
    where = select.args.get("where")
    return None if table.alias_column_names or (where is not None and where.find(*_ACROSS_ROWS)) else select


def _aliases(select: exp.Expr) -> set[str]:
    return {column.alias for column in select.expressions}


def top_of(tree: exp.Expr, rows_max: int | None) -> tuple[Top, str] | None:
    """Work out whether a SQL statement needs only the first rows of one table, so that the rest need not be read.

    If so, return the row count and sort order, and a SELECT of all rows that pass its WHERE clause. Otherwise return
    None. `rows_max` is the number of rows that the caller takes from the start of the result; None for all.
    """
    tables = list(tree.find_all(exp.Table))
    if not isinstance(tree, exp.Select) or len(tables) != 1 or _only_reader(tables[0]) is not tree:
        return None
    if any(value and clause not in _PLAIN_CLAUSES for clause, value in tree.args.items()):
        return None
    if not all(_is_column(column.unalias()) for column in tree.expressions):
        return None
    counts: dict[str, int | None] = {"limit": None, "offset": 0}
    for clause in counts:
        if (node := tree.args.get(clause)) is not None:
            if not (isinstance(node.expression, exp.Literal) and node.expression.is_int):
                return None
            counts[clause] = int(node.expression.name)
    limits = [count for count in (counts["limit"], rows_max) if count is not None]
    if not limits or (rows := min(limits) + (counts["offset"] or 0)) >= 2**31:
        return None
    top = Top(rows)
    if (order := tree.args.get("order")) is not None:
        first = order.expressions[0]
        if not all(_is_column(key.this) for key in order.expressions):
            return None
        if first.this.name not in SORTABLE or first.this.name in _aliases(tree):
            return None
        top = Top(rows, first.this.name, bool(first.args.get("desc")))
    clauses = [node.sql(dialect=PolarsDialect) for node in (tables[0], tree.args.get("where")) if node is not None]
    filtered_by = frozenset(_WORD.findall(" ".join(clauses)))
    if all(column.name in schema_of(tables[0].name) for column in tree.find_all(exp.Column) if not column.is_star):
        top = top._replace(filtered_by=filtered_by)
    return top, f"SELECT * FROM {' '.join(clauses)}"  # noqa: S608 (regenerated from the validated tree)


def sort_keys(tree: exp.Expr) -> list[SortKey]:
    """Return the ORDER BY of a statement that `top_of` accepts, or nothing if a key is the name of a result."""
    order = tree.args.get("order")
    keys = [] if order is None else order.expressions
    if any(key.this.name in _aliases(tree) for key in keys):
        return []
    return [SortKey(key.this.name, bool(key.args.get("desc")), not key.args.get("nulls_first")) for key in keys]


def _is_column(node: exp.Expr) -> bool:
    """Return whether `node` is a column name or a bare `*`."""
    if isinstance(node, exp.Column):
        return isinstance(node.this, exp.Identifier) or _is_column(node.this)
    return isinstance(node, exp.Star) and not any(node.args.values())
