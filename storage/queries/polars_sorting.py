"""Rewrites ORDER BY, so that polars sorts by the same values as PostgreSQL.

Polars looks for a sort key among the result columns first, and names an expression after its first column. So it would
sort `SELECT price % 10 … ORDER BY price` by the remainder. With DISTINCT it sees only the result columns.
"""

from __future__ import annotations

from typing import Final

from sqlglot import exp

from storage.queries.sql_scopes import is_aggregated, is_input
from storage.queries.sql_types import Base, choices_of, type_of

_OPEN_TYPES: Final = {Base.INTEGER: "BIGINT", Base.FLOAT: "DOUBLE"}


def pin_sort_keys(tree: exp.Expr) -> None:
    """Rewrite the sort keys of a validated statement that polars could mistake."""
    for query in list(tree.find_all(exp.Select, exp.Union)):
        order = query.args.get("order")
        distinct = query.args.get("distinct")
        if order is None:
            continue
        if isinstance(query, exp.Select) and (distinct is None or distinct.args.get("on")):
            _sort_by_inputs(query, order, distinct)
        elif not query.is_star:
            _sort_by_positions(query.selects, order)
        _cast_numeric_choices(order, _group_keys(query))


def _group_keys(query: exp.Query) -> list[exp.Expr]:
    """Return the expressions that a query groups by, including the results that it names by position, alias or ALL."""
    group = query.args.get("group")
    if group is None:
        return []
    keys = list(group.expressions)
    for position, result in enumerate(query.selects, 1):
        is_named = any(isinstance(key, exp.Column) and key.name == result.alias for key in group.expressions)
        is_implied = group.args.get("all") and not result.find(exp.AggFunc)
        if is_named or is_implied or exp.Literal.number(position) in group.expressions:
            keys.append(result.unalias())
    return list(map(_plain, keys))


def _plain(expression: exp.Expr) -> exp.Expr:
    """Return a copy without parentheses and table names, which polars ignores when it looks for a group key."""
    copy = expression.unnest().copy()
    for node in list(copy.walk()):
        if isinstance(node, exp.Paren):
            node.replace(node.this)
        elif isinstance(node, exp.Column):
            node.set("table", None)
    return copy


def _cast_numeric_choices(order: exp.Order, group_keys: list[exp.Expr]) -> None:
    """Give `CASE … THEN 1 ELSE 0 END` a type. Polars leaves it open, and then fails to sort by it and another key.

    Nothing inside a group key is cast, because polars would no longer recognise that key.
    """

    def stays_whole(node: exp.Expr) -> bool:
        if isinstance(node, exp.AggFunc | exp.Window | exp.Query):
            return True
        return any(type(node) is type(key) and _plain(node) == key for key in group_keys)

    for node in list(order.walk(prune=stays_whole)):
        if not isinstance(node, exp.Case | exp.If) or node.arg_key == "ifs":
            continue
        name = _OPEN_TYPES.get(type_of(node).base)
        if name and all(choice.is_number or isinstance(choice, exp.Null) for choice in choices_of(node)):
            cast = node.replace(exp.Cast(to=exp.DataType.build(name)))
            cast.set("this", node)


def _sort_by_positions(results: list[exp.Expr], order: exp.Order) -> None:
    aliases = {result.alias for result in results}
    values = [result.unalias() for result in results]
    for key in order.expressions:
        is_alias = isinstance(key.this, exp.Column) and not key.this.table and key.this.name in aliases
        if key.this in values and not is_alias and not isinstance(key.this, exp.Literal):
            key.set("this", exp.Literal.number(values.index(key.this) + 1))


def _sort_by_inputs(select: exp.Select, order: exp.Order, distinct: exp.Distinct | None) -> None:
    """Compute the sort keys as extra columns, which an outer SELECT sorts by and leaves out."""
    keys = [key.this for key in order.expressions if _reads_inputs(key.this, select)]
    columns = [column for key in keys for column in _row_columns(key)]
    if not any(distinct or _may_hide(result, column) for result in select.expressions for column in columns):
        return
    inner = exp.Select()
    for clause, value in list(select.args.items()):
        if clause not in ("with_", "order", "limit", "offset"):
            select.set(clause, None)
            inner.set(clause, value)
    distinct_keys = list(distinct.args["on"].expressions) if distinct else []
    names = [f"_sort_key_{number}" for number in range(len(keys))]
    for name, key in zip(names, keys, strict=True):
        inner.append("expressions", exp.Alias(this=_selected(key, inner).copy(), alias=exp.to_identifier(name)))
        for use in (key, *distinct_keys):
            if use == key:
                use.replace(exp.column(name))
    if distinct:
        inner.set("order", order.copy())
    select.set("expressions", [exp.Star(except_=[exp.column(name) for name in names])])
    select.set("from_", exp.From(this=inner.subquery("_unsorted", copy=False)))


def _row_columns(key: exp.Expr) -> list[exp.Column]:
    """Return the columns of an expression that are outside its aggregates and subqueries."""
    nodes = key.walk(prune=lambda node: isinstance(node, exp.AggFunc | exp.Anonymous | exp.Filter | exp.Query))
    return [node for node in nodes if isinstance(node, exp.Column)]


def _reads_inputs(key: exp.Expr, select: exp.Select) -> bool:
    """Return whether a sort key could stand in the select list, unlike a position or the name of a result."""
    columns = _row_columns(key)
    if isinstance(key, exp.Literal) or not all(map(is_input, columns)):
        return False
    if not is_aggregated(select):
        return True
    group = select.args.get("group")
    grouped = [result.unalias() for result in select.expressions] + (group.expressions if group else [])
    names = {node.name for node in grouped if isinstance(node, exp.Column)}
    return key in grouped or all(column.name in names for column in columns)


def _may_hide(result: exp.Expr, column: exp.Column) -> bool:
    """Return whether a result column may have the name of `column`, but other values."""
    value = result.unalias()
    if isinstance(value, exp.Column) and value.name == column.name:
        return bool(value.table and column.table) and value.table != column.table
    if result.alias:
        return result.alias == column.name
    return any(node.name == column.name for node in result.find_all(exp.Column))


def _selected(key: exp.Expr, select: exp.Select) -> exp.Expr:
    """Return the column `t.price` of a select list for the sort key `price`, which alone may be ambiguous."""
    if isinstance(key, exp.Column) and not key.table:
        for result in select.expressions:
            if isinstance(result, exp.Column) and result.name == key.name:
                return result
    return key
