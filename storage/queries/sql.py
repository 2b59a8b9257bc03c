"""SQL validation: allows only a single SELECT over known tables, with known functions.

sqlglot parses the statement, every node of the tree is checked against allowlists, and the SQL that runs is regenerated
from the tree, so nothing unchecked reaches polars. Polars on its own would read any file for `SELECT * FROM
read_csv('…')`. `sql_scopes` then gives the tree its types, and `polars_sql` translates it.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

import sqlglot
from sqlglot import exp
from sqlglot.dialects.postgres import Postgres
from sqlglot.errors import SqlglotError
from sqlglot.parsers.postgres import PostgresParser

from storage.history import BY_NAME, TABLES, UNIONS
from storage.queries.literals import NameResolver
from storage.queries.polars_sql import TOO_DEEP, to_polars_sql
from storage.queries.sql_errors import NO_ASOF_JOIN, syntax_error
from storage.queries.sql_scopes import BY_POSITION, has_no_ties, resolve
from storage.queries.sql_types import BadSql as BadSql

TEXT_MAX: Final = 20_000  # characters
NODES_MAX: Final = 2_000
TABLES_MAX: Final = 8  # table references in one statement

# Allowed clauses and operators. A node that is neither here nor among the functions below is rejected by name.
ALLOWED: Final[tuple[type[exp.Expression], ...]] = (
    exp.Select, exp.From, exp.Where, exp.Group, exp.Having, exp.Order, exp.Ordered, exp.Limit, exp.Offset,
    exp.Distinct, exp.With, exp.CTE, exp.Subquery, exp.Union, exp.Join, exp.Table, exp.TableAlias, exp.Alias,
    exp.Column, exp.Identifier, exp.Star, exp.Literal, exp.Null, exp.Boolean, exp.Paren, exp.Tuple, exp.Interval,
    exp.Window, exp.WindowSpec, exp.Filter, exp.Var, exp.DataType, exp.DataTypeParam,
    exp.And, exp.Or, exp.Not, exp.EQ, exp.NEQ, exp.GT, exp.GTE, exp.LT, exp.LTE, exp.Is, exp.In, exp.Between,
    exp.Like, exp.ILike, exp.Add, exp.Sub, exp.Mul, exp.Div, exp.IntDiv, exp.Mod, exp.Neg, exp.DPipe, exp.Case, exp.If,
    exp.Cast, exp.TryCast, exp.Bracket, exp.Exists, exp.AtTimeZone, exp.NullSafeEQ, exp.NullSafeNEQ,
)  # fmt: skip
FUNCTIONS: Final[tuple[type[exp.Expression], ...]] = (
    exp.Count, exp.Sum, exp.Avg, exp.Min, exp.Max, exp.First, exp.Last, exp.Median, exp.Stddev, exp.StddevSamp,
    exp.StddevPop, exp.Variance, exp.VariancePop, exp.Quantile, exp.Abs, exp.Round, exp.Floor, exp.Ceil, exp.Sqrt,
    exp.Ln, exp.Log, exp.Exp, exp.Pow, exp.Sign, exp.Coalesce, exp.Nullif, exp.Greatest, exp.Least, exp.Lower,
    exp.Upper, exp.Length, exp.Substring, exp.Trim, exp.StartsWith, exp.EndsWith, exp.Concat, exp.RowNumber, exp.Rank,
    exp.DenseRank, exp.Lag, exp.Lead, exp.FirstValue, exp.LastValue, exp.Extract, exp.TimestampTrunc, exp.Ntile,
    exp.Corr, exp.UnixToTime, exp.Date,
)  # fmt: skip
NAMED: Final = frozenset(
    ("ends_with", "stddev", "variance", "median", "quantile_cont", "quantile_disc", "first", "last", "rank")
)


_INSTEAD: Final[dict[type, str]] = {
    exp.CurrentDate: "write a day, or (SELECT MAX(trading_day) FROM trades)",
    exp.CurrentTimestamp: "write a time, or (SELECT MAX(timestamp) FROM trades)",
    exp.Except: "write WHERE NOT EXISTS (…)",
    exp.Intersect: "write WHERE EXISTS (…)",
    exp.WithinGroup: "write QUANTILE_CONT(x, 0.5) or QUANTILE_DISC(x, 0.5)",
    exp.TimeToStr: "write EXTRACT, DATE_TRUNC or a cast to TEXT",
    exp.Fetch: "write LIMIT",
    exp.Any: "write IN",
}
_KNOWN: Final = frozenset((*BY_NAME, *UNIONS, *(name for table in TABLES for name in table.names)))


class SqlDialect(Postgres):
    """PostgreSQL's dialect, with ANTI JOIN and SEMI JOIN."""

    class Parser(PostgresParser):  # type: ignore[override]
        # PostgreSQL would take such a keyword for the table's alias, and run an inner join.
        TABLE_ALIAS_TOKENS = PostgresParser.TABLE_ALIAS_TOKENS & sqlglot.Parser.TABLE_ALIAS_TOKENS


class _Input(SqlDialect):
    """Our dialect, with subscripts left as they are written."""

    INDEX_OFFSET = 0


def validate_sql(text: str, tables: Collection[str], names: NameResolver | None = None) -> tuple[str, list[str]]:
    """Validate a user's SQL statement. Return the SQL text to run, and which of `tables` it reads.

    `names` resolves the string literals that columns are compared with. Raises BadSql.
    """
    tree, used = validated_tree(text, tables, names)
    return to_polars_sql(tree), used


def validated_tree(text: str, tables: Collection[str], names: NameResolver | None = None) -> tuple[exp.Expr, list[str]]:
    """Validate a user's SQL statement. Return its syntax tree, and which of `tables` it reads. Raises BadSql."""
    if len(text) > TEXT_MAX:
        raise BadSql(f"the SQL text has {len(text)} characters; at most {TEXT_MAX} are allowed")
    try:
        statements = sqlglot.parse(text, dialect=_Input)
    except (SqlglotError, RecursionError) as error:
        raise BadSql(syntax_error(error)) from None
    if len(statements) != 1 or statements[0] is None:
        raise BadSql(f"the SQL text has {len(statements)} statements; one SELECT is allowed per query")
    tree = statements[0]
    if not isinstance(tree, exp.Select | exp.Union):
        raise BadSql(f"{tree.key.upper()} is not allowed; the query must be one SELECT statement")
    nodes: list[exp.Expr] = list(tree.walk())
    if len(nodes) > NODES_MAX:
        raise BadSql(
            f"the SQL statement is too complex: it has {len(nodes)} parts (names, values and operators); at most "
            f"{NODES_MAX} are allowed"
        )
    made = {node.alias for node in nodes if isinstance(node, exp.Alias | exp.CTE | exp.TableAlias)}
    for node in nodes:
        if isinstance(node, exp.Identifier):
            _fold(node, made)
    own = {cte.alias for cte in tree.find_all(exp.CTE)}
    used: list[str] = []
    for node in nodes:
        _check_node(node)
        if isinstance(node, exp.Table):
            name = _table(node, tables, own)
            if name is not None:
                used.append(name)
        elif isinstance(node, exp.Join):
            _check_join(node)
        elif isinstance(node, exp.With) and node.args.get("recursive"):
            raise BadSql("WITH RECURSIVE is not allowed")
    if len(used) > TABLES_MAX:
        raise BadSql(f"{len(used)} tables are named in the SQL statement; at most {TABLES_MAX} are allowed")
    shadowed = own & set(tables)
    if shadowed:
        raise BadSql(
            f"WITH {shadowed.pop()}: this is the name of a table in the history; give the subquery another name"
        )
    _inline_windows(nodes)
    try:
        resolve(tree, names or NameResolver({}))
    except RecursionError:
        raise BadSql(TOO_DEEP) from None
    return tree, sorted(set(used))


def needs_log_order(tree: exp.Expr) -> bool:
    """Return whether the answer depends on the order of the tables' rows, which must then be that of the log."""
    return any(_depends_on_row_order(node) for node in tree.find_all(exp.First, exp.Last, exp.Window))


def _depends_on_row_order(node: exp.Expr) -> bool:
    order = node.this if isinstance(node.this, exp.Order) else node.args.get("order")
    if has_no_ties(order):
        return False
    if not isinstance(node, exp.Window):
        return True
    frame = node.args.get("spec")
    return isinstance(node.this, BY_POSITION) or (frame is not None and frame.text("kind").upper() == "ROWS")


def _fold(name: exp.Identifier, made: Collection[str]) -> None:
    """Lowercase an unquoted table or column name, so that these are case-insensitive as in SQL."""
    small = name.name.lower()
    if not name.quoted and name.name not in made and small in _KNOWN:
        name.set("this", small)
    if name.name == "offset":  # after a comma, polars would read this column as the keyword
        name.set("quoted", True)


def _inline_windows(nodes: list[exp.Expr]) -> None:
    """Copy the definitions of WINDOW clauses to each `OVER w`, because the translation depends on them."""
    uses = [node for node in nodes if isinstance(node, exp.Window) and node.alias]
    copied = 0
    for use in sorted(uses, key=lambda window: window.arg_key != "windows"):  # a definition may extend another
        select = use.parent_select
        defined = {window.name.lower(): window for window in (select and select.args.get("windows")) or ()}
        if use.alias.lower() not in defined:
            raise BadSql(f"OVER {use.alias[:40]}: no such window; define it in a WINDOW clause")
        definition = defined[use.alias.lower()].copy()
        copied += sum(1 for _ in definition.walk())
        if copied > 10 * NODES_MAX:
            raise BadSql(f"the SQL statement is too complex: its windows have more than {10 * NODES_MAX} parts")
        for clause in ("partition_by", "order", "spec"):
            use.set(clause, use.args.get(clause) or definition.args.get(clause))
        use.set("alias", None)
    for node in nodes:
        if isinstance(node, exp.Select):
            node.set("windows", None)


def _check_node(node: exp.Expr) -> None:
    if isinstance(node, exp.Anonymous):
        if str(node.this).lower() not in NAMED:
            raise BadSql(f"function {str(node.this)[:40]!r} is not allowed")
    elif type(node) not in ALLOWED and type(node) not in FUNCTIONS:
        instead = _INSTEAD.get(type(node), "the SQL page of the manual lists what is")
        raise BadSql(f"{node.key.upper()} is not allowed (at {node.sql(dialect=SqlDialect)[:60]!r}); {instead}")


def _table(node: exp.Table, tables: Collection[str], own: Collection[str]) -> str | None:
    """Validate a table reference in a SQL statement. Return the history table's name, or None if it refers to a WITH
    subquery.
    """
    if not isinstance(node.this, exp.Identifier):
        raise BadSql(
            f"FROM {node.sql(dialect=SqlDialect)[:60]}: only names of tables are allowed here, not functions or "
            "other expressions"
        )
    if node.args.get("db") or node.args.get("catalog"):
        raise BadSql(
            f"FROM {node.sql(dialect=SqlDialect)[:60]}: tables have no schema; write the table name without a prefix"
        )
    extra = [key for key, value in node.args.items() if value and key not in ("this", "alias", "joins")]
    if extra:
        raise BadSql(f"FROM {node.sql(dialect=SqlDialect)[:60]}: {extra[0]} is not allowed")
    name = str(node.this.this)
    if name in own:
        return None
    if name not in tables:
        raise BadSql(f"FROM {name[:40]!r}: no such table; the tables are {', '.join(sorted(tables))}")
    return name


def _check_join(node: exp.Join) -> None:
    """Allow only equality joins, because any other join is a cross product of whole tables."""
    if node.method == "ASOF":
        raise BadSql(NO_ASOF_JOIN)
    condition = node.args.get("on")
    if node.args.get("using"):
        return
    if condition is None or not any(True for _ in condition.find_all(exp.EQ)):
        raise BadSql(
            f"{node.sql(dialect=SqlDialect).strip()[:60]}: a join needs ON a = b or USING, because only equality "
            "joins are allowed"
        )
