"""Resolves the columns of a SQL statement through aliases, subqueries and joins, and gives every expression its type.

sqlglot's own `qualify` is not used, because it renames result columns and expands `*`. A name that cannot be resolved
gets an unknown type, and polars then reports it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import count
from typing import Final, NamedTuple

from sqlglot import exp

from storage.history import BY_NAME, UNIONS
from storage.queries.literals import NameResolver
from storage.queries.sql_coercion import coerce
from storage.queries.sql_types import (
    NUMBERS,
    TEMPORAL,
    UNKNOWN,
    BadSql,
    common_type,
    refusal,
    stored_type,
    type_of,
    typed,
)

LOG_ORDER: Final = ("log_index", "seq")
BY_POSITION: Final = (exp.RowNumber, exp.Ntile, exp.Lag, exp.Lead, exp.FirstValue, exp.LastValue)
COLUMNS_MAX: Final = 5_000  # in one SELECT, with each `*` expanded


class Relation(NamedTuple):
    """A table or the result of a subquery."""

    columns: dict[str, exp.Expr]  # for each name, a node that has the column's type
    is_sorted: bool = False  # by an ORDER BY, which FIRST and LAST then follow
    is_shuffled: bool = False  # by a join or the like, so that rows have left the order of the log


_STORED: Final = {
    name: Relation(
        {
            column.name: typed(exp.column(column.name), stored_type(column))
            for table in tables
            for column in table.columns
        }
    )
    for name, tables in ({name: (table,) for name, table in BY_NAME.items()} | dict(UNIONS)).items()
}


@dataclass
class Scope:
    """The names that the expressions of one SELECT can use."""

    relations: Mapping[str, Relation]  # what FROM may name
    outer: Scope | None
    sources: dict[str, Relation] = field(default_factory=dict)  # what FROM does name, by alias
    merged: dict[str, exp.Expr] = field(default_factory=dict)  # the keys of RIGHT and FULL JOIN … USING
    results: dict[str, exp.Expr] = field(default_factory=dict)
    is_sorted: bool = False
    is_shuffled: bool = False

    def source_of(self, name: str, table: str = "") -> str | None:
        """Return the alias of the first source that has a column."""
        for alias, source in self.sources.items():
            if name in source.columns and table.lower() in ("", alias.lower()):
                return alias
        return None

    def column(self, name: str, alias: str) -> exp.Expr:
        column = exp.column(name, alias, quoted=True)
        column.meta["is_input"] = True
        return typed(column, type_of(self.sources[alias].columns[name]))

    def log_order(self) -> list[exp.Ordered]:
        """Return the keys that sort the rows as in the log, as far as the sources have them."""
        aliases = [alias for alias, source in self.sources.items() if source.columns.keys() >= set(LOG_ORDER)]
        return [
            exp.Ordered(this=self.column(name, alias), nulls_first=False) for alias in aliases for name in LOG_ORDER
        ]

    def find(self, column: exp.Column) -> exp.Expr | None:
        """Return the node that defines a column."""
        alias = self.source_of(column.name, column.table)
        if alias is not None:
            return self.sources[alias].columns[column.name]
        if not column.table and column.name in self.results:
            return self.results[column.name]
        return None if self.outer is None else self.outer.find(column)


def resolve(tree: exp.Expr, names: NameResolver) -> None:
    """Give each expression of a statement its type, and convert its operands. Raises BadSql."""
    _Resolver(names).query(tree, _STORED, None)


def is_input(column: exp.Column) -> bool:
    """Return whether a column is one of the sources of its SELECT, and not an alias or a column of an outer query."""
    return column.meta.get("is_input", False)


def has_no_ties(order: exp.Order | None) -> bool:
    """Return whether an ORDER BY includes the position in the log."""
    keys = [key.this for key in order.expressions] if order else []
    return {key.name for key in keys if isinstance(key, exp.Column)} >= set(LOG_ORDER)


def is_aggregated(select: exp.Select) -> bool:
    """Return whether a SELECT returns groups instead of rows."""
    calls = (node for result in select.expressions for node in result.find_all(exp.AggFunc, exp.Anonymous))
    return bool(select.args.get("group")) or any(call.parent_select is select and not _has_over(call) for call in calls)


def _has_over(function: exp.Expr) -> bool:
    call = function.parent if isinstance(function.parent, exp.Filter) else function
    return isinstance(call.parent, exp.Window) and call.arg_key == "this"


class _Resolver:
    def __init__(self, names: NameResolver) -> None:
        self._names = names
        self._numbers = count(1)

    def query(self, node: exp.Expr, relations: Mapping[str, Relation], outer: Scope | None) -> Relation:
        for cte in node.ctes if isinstance(node, exp.Query) else ():
            relations = {**relations, cte.alias: _renamed(self.query(cte.this, relations, outer), cte)}
        scope = Scope(relations, outer)
        if isinstance(node, exp.Select):
            self._select(node, scope)
        elif isinstance(node, exp.Union):
            left = self.query(node.this, relations, outer)
            right = self.query(node.expression, relations, outer)
            scope.results = _united(node, left, right)
            scope.is_shuffled = True
        elif isinstance(node, exp.Subquery):
            scope.results, scope.is_sorted, scope.is_shuffled = self.query(node.this, relations, outer)
        order = node.args.get("order")
        if order is None:
            return Relation(scope.results, scope.is_sorted, scope.is_shuffled)
        aliases = {column.alias for column in node.expressions}
        for key in order.expressions:
            if not isinstance(key.this, exp.Column) or key.this.table or key.this.name not in aliases:
                self._expression(key.this, scope)
        return Relation(scope.results, is_sorted=True)

    def _select(self, node: exp.Select, scope: Scope) -> None:
        if node.args.get("from_"):
            self._source(node.args["from_"].this, scope)
        self._joins(node, scope)
        if node.find_ancestor(exp.From, exp.Join, exp.CTE):
            _name_expressions(node)
        results: dict[str, exp.Expr] = {}
        for index in range(len(node.expressions)):
            self._expression(node.expressions[index], scope)
            for name, value in _outputs(node.expressions[index], scope):
                results[f"{name}:{len(results)}" if name in results else name] = value
            if len(results) > COLUMNS_MAX:
                raise BadSql(f"a SELECT has more than {COLUMNS_MAX} columns; name the columns instead of *")
        scope.results = results
        for clause in node.iter_expressions():
            if clause.arg_key in ("where", "group", "having", "distinct"):
                self._expression(clause, scope)
        if node.args.get("group") or node.args.get("distinct"):
            scope.is_shuffled = True

    def _source(self, node: exp.Expr, scope: Scope) -> str:
        """Add a table or subquery of FROM or JOIN to the scope, and return its alias."""
        if isinstance(node, exp.Table):
            relation = scope.relations.get(node.name, Relation({}))
        elif not isinstance(node, exp.Subquery):
            raise refusal(node, "FROM takes a table or a subquery")
        elif isinstance(node.this, exp.Table) or (isinstance(node.this, exp.Subquery) and node.this.alias):
            alias = self._source(node.this, scope)  # a join in parentheses
            self._joins(node, scope)
            return alias
        else:
            relation = self.query(node, scope.relations, scope.outer)
            if not node.alias:
                node.set("alias", exp.TableAlias(this=exp.to_identifier(f"_subquery_{next(self._numbers)}")))
        if not scope.sources:
            scope.is_sorted = relation.is_sorted
            scope.is_shuffled = relation.is_shuffled
        scope.sources[node.alias_or_name] = _renamed(relation, node)
        self._joins(node, scope)
        return node.alias_or_name

    def _joins(self, node: exp.Expr, scope: Scope) -> None:
        for join in node.args.get("joins") or ():
            alias = self._source(join.this, scope)
            scope.is_shuffled = True
            if join.args.get("on"):
                self._expression(join.args["on"], scope)
            else:
                _join_using(join, alias, scope)
            if join.kind in ("SEMI", "ANTI") and join.side != "RIGHT":
                del scope.sources[alias]

    def _expression(self, root: exp.Expr, scope: Scope) -> None:
        """Resolve an expression from its leaves up. It does not recurse, because a chain of ORs is a deep tree."""
        nodes = list(root.bfs(prune=lambda node: isinstance(node, exp.Query | exp.Column | exp.DataType)))
        for node in reversed(nodes):
            if isinstance(node, exp.Column):
                _resolve_column(node, scope)
            elif isinstance(node, exp.Query):
                columns = self.query(node, scope.relations, scope).columns
                typed(node, next(map(type_of, columns.values()), UNKNOWN))
            elif not isinstance(node, exp.Identifier | exp.DataType):
                typed(coerce(node, self._names))
            if isinstance(node, exp.First | exp.Last):
                _order_aggregate(node, scope)
            elif isinstance(node, exp.Window):
                _order_window(node, scope)


def _resolve_column(node: exp.Column, scope: Scope) -> None:
    if not node.table and node.name in scope.merged and not _names_a_result(node):
        key = scope.merged[node.name].copy()
        is_result = isinstance(node.parent, exp.Select)
        node.replace(typed(exp.Alias(this=key, alias=node.this)) if is_result else key)
        return
    definition = scope.find(node)
    typed(node, UNKNOWN if definition is None else type_of(definition))
    node.meta["is_input"] = scope.source_of(node.name, node.table) is not None


def _names_a_result(node: exp.Column) -> bool:
    """Return whether a column stands where polars takes only the name of a result column."""
    select = node.parent_select
    is_sorted = select is not None and select.args.get("order") is not None
    return isinstance(node.parent, exp.Star) or (isinstance(node.parent, exp.Tuple) and not is_sorted)


def _name_expressions(select: exp.Select) -> None:
    """Name the expression in a subquery's `SELECT price * 2, price`, or polars would give it the column's name."""
    later_names = set()
    for index, result in reversed(list(enumerate(select.expressions))):
        first = result.find(exp.Column, bfs=False)
        if result.alias or result is first:
            later_names.add(result.alias_or_name)
        elif first is not None and first.name in later_names and not result.is_star:
            result.replace(exp.alias_(result, f"{first.name}:{index + 1}", quoted=True))


def _join_using(join: exp.Join, alias: str, scope: Scope) -> None:
    """Record the keys of an outer join with USING. Polars takes them from the left side, even where that has no row."""
    names = [key.name for key in join.args.get("using") or ()]
    follows_outer_join = any(name in scope.merged for name in names)
    conditions = []
    for name in names:
        left_alias = scope.source_of(name)
        if left_alias is None or name not in scope.sources[alias].columns:
            return
        left = scope.merged.get(name) or scope.column(name, left_alias)
        right = scope.column(name, alias)
        conditions.append(exp.EQ(this=left.copy(), expression=right.copy()))
        if join.side in ("RIGHT", "FULL") and join.kind not in ("SEMI", "ANTI"):
            scope.merged[name] = typed(exp.Coalesce(this=left, expressions=[right]))
    if follows_outer_join:
        join.set("using", None)
        join.set("on", exp.and_(*conditions, copy=False))


def _order_aggregate(node: exp.Expr, scope: Scope) -> None:
    """Make the log the last sort key of a FIRST or LAST that has its own order, or whose rows have lost theirs."""
    has_order = isinstance(node.this, exp.Order)
    if _has_over(node):
        if has_order:
            raise refusal(node, "with OVER, write FIRST_VALUE(x) OVER (ORDER BY …)")
        return
    if has_order:
        if not has_no_ties(node.this):
            node.this.set("expressions", node.this.expressions + scope.log_order())
    elif scope.is_shuffled and not scope.is_sorted and scope.log_order():
        node.set("this", typed(exp.Order(this=node.this, expressions=scope.log_order())))


def _order_window(node: exp.Window, scope: Scope) -> None:
    """Make the log the last sort key of a window that counts rows, so that ties always end the same way."""
    select = node.parent_select
    if select is None or scope.is_sorted or not scope.log_order() or is_aggregated(select):
        return
    order = node.args.get("order")
    frame = node.args.get("spec")
    if frame is None:
        counts_rows = isinstance(node.this, BY_POSITION) and not isinstance(node.this, exp.LastValue)
    else:
        counts_rows = order is not None and frame.text("kind").upper() == "ROWS"
    if counts_rows and not has_no_ties(order):
        keys = order.expressions if order else []
        node.set("order", exp.Order(expressions=keys + scope.log_order()))


def _outputs(node: exp.Expr, scope: Scope) -> Iterator[tuple[str, exp.Expr]]:
    """Yield the result columns for one item of a select list. Polars names an expression after its first column."""
    star = node.this if isinstance(node, exp.Column) else node
    if not isinstance(star, exp.Star):
        yield node.alias or (node.find(exp.Column, bfs=False) or node).name, node
        return
    excluded = {column.name for column in star.args.get("except_") or ()}
    replaced = {value.alias: value for value in star.args.get("replace") or ()}
    renamed = {value.this.name: value.alias for value in star.args.get("rename") or ()}
    for name, key in scope.merged.items():
        if star is node and name not in excluded and name not in replaced:
            star.append("replace", exp.alias_(key, name, quoted=True))
    for alias, source in scope.sources.items():
        if node.text("table").lower() in ("", alias.lower()):
            for name, value in source.columns.items():
                if star is node and scope.source_of(name) != alias:
                    yield f"{name}:{alias}", value
                elif name not in excluded:
                    yield renamed.get(name, name), replaced.get(name, value)


def _renamed(relation: Relation, node: exp.Expr) -> Relation:
    """Apply the column names of an alias such as `AS t (a, b)`."""
    names = node.alias_column_names
    if not names:
        return relation
    names += list(relation.columns)[len(names) :]
    return relation._replace(columns=dict(zip(names, relation.columns.values(), strict=False)))


def _united(node: exp.Union, left: Relation, right: Relation) -> dict[str, exp.Expr]:
    """Return the columns of a UNION."""
    others = (
        right.columns if node.args.get("by_name") else dict(zip(left.columns, right.columns.values(), strict=False))
    )
    columns = {}
    for name in left.columns | others:
        values = [side[name] for side in (left.columns, others) if name in side]
        common = common_type(values)
        if common.base in TEMPORAL and any(type_of(value).base in NUMBERS for value in values):
            raise BadSql(f"UNION: {name[:40]!r} is {common.base.value} and also a number; cast both sides to one type")
        if any(type_of(value).column == name for value in values):
            common = common._replace(column=name)
        columns[name] = typed(exp.column(name), common)
    return columns
