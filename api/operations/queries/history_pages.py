"""Runs queries on the history database for REST routes, and paginates their results.

The caller checks permissions: `scope` names the tables and accounts that a query may read, and no other rows are
visible to it. User input must be quoted with `text` before it enters a SELECT.
"""

from __future__ import annotations

import math
from collections.abc import AsyncIterator, Callable, Sequence
from contextvars import ContextVar
from dataclasses import replace
from decimal import Decimal
from functools import partial
from typing import Any, Final, Literal

import msgspec
import trio

from api.access.identity.principal import Principal
from api.access.limits import request_cost
from api.base.cancellation import while_connected
from api.base.errors import BAD_REQUEST, PERMISSION_DENIED, SERVICE_UNAVAILABLE, ApiError, Malformed
from api.base.field_problems import problem_details
from api.base.ports import Form, OwnQueryLimit, QueryOutput, QueryRefused, Refusal, Requester, Scope
from api.base.schemas.trading import PastQuery
from api.context.parts import ApiContext

Row = dict[str, Any]
Match = dict[str, Any]  # `storage.queries.pages.Match`

FETCHING_RETRY_MS: Final = 500
# The caller of the request that this task serves.
caller: Final[ContextVar[Principal | None]] = ContextVar("caller", default=None)
# The query results of that request from which rows were pruned, withheld or missing.
_incomplete: Final[ContextVar[list[QueryOutput] | None]] = ContextVar("incomplete", default=None)
_CODES: Final[dict[Refusal, Any]] = {
    "bad": BAD_REQUEST,
    "too_much": BAD_REQUEST,
    "too_long": BAD_REQUEST,
    "forbidden": PERMISSION_DENIED,
    "busy": SERVICE_UNAVAILABLE,
    "failed": SERVICE_UNAVAILABLE,
}
# The server writes a chart's query, so these refusals are its own errors. A busy chart is retried.
_CHART_FAULTS: Final[dict[Refusal, str]] = {
    "bad": "a chart that the query engine could not compute",
    "failed": "a chart whose query failed; the log has the reason",
    "too_long": "a chart that exceeded [history] query_seconds",
    "too_much": "a chart that exceeded a limit of [history], such as query_megabytes",
}


def begin_request(principal: Principal | None) -> None:
    """Record the caller of a new REST request, and clear the previous request's record of missing history rows.

    Both are context variables. One task serves all requests of a connection, so they would otherwise carry over.
    """
    caller.set(principal)
    _incomplete.set([])


def plain(value: Decimal) -> int | Decimal:
    """Return a decimal as an int if it is a whole number, and otherwise strip its trailing zeros.

    Numbers from the history store then look the same in API responses as numbers from the in-memory state.

    >>> plain(Decimal("700000.0000")), plain(Decimal("17.5000"))
    (700000, Decimal('17.5'))
    """
    return int(value) if value == value.to_integral_value() else value.normalize()


_decode: Final = msgspec.json.Decoder(list[Any], float_hook=lambda text_: plain(Decimal(text_))).decode


async def run_query(
    context: ApiContext,
    request: bytes,
    scope: Scope,
    form: Form = "rows",
    *,
    routine: bool = False,
    whose: str = "",
    fixed: bool = False,
    wait_s: float = math.inf,
) -> QueryOutput:
    """Run a query on the history database for the user who made the current request.

    `routine` is True if the server wrote the query, not the user. Outside a REST request, `whose` names the user or IP
    address whose query limits apply. `fixed` is True if the user did not choose the amount of data: exceeding the
    time or memory limit is then the node's failure, and may be retried. `wait_s` shortens the wait for a query slot.
    Raises ApiError if the query fails or the client disconnects.
    """
    principal = caller.get()
    requester = Requester(whose, routine, wait_s=wait_s)
    if principal is not None and not whose:
        requester = Requester(principal.user_id, routine, principal.may(request_cost.EXEMPT_PERMISSION), wait_s)
    try:
        answer = await while_connected(partial(context.history.queries.ask, request, scope, form, requester))
    except QueryRefused as refused:
        if form == "series" and refused.kind in _CHART_FAULTS:
            context.monitoring.server_errors.count(_CHART_FAULTS[refused.kind])
        is_slow_chart = form == "series" and refused.kind == "too_long"
        raise error_of(context, refused, fixed=fixed or is_slow_chart) from None
    if (answer.pruned or answer.withheld or answer.gaps) and (incomplete := _incomplete.get()) is not None:
        incomplete.append(replace(answer, body=[]))
    return answer


def error_of(context: ApiContext, refused: QueryRefused, *, fixed: bool) -> ApiError:
    """Return the client's error for a refused query. `fixed` is as in `run_query`."""
    if fixed and (refused.ended or refused.kind == "too_long"):
        return _over_limit(context, refused)
    if refused.kind in ("busy", "failed"):
        zh = "历史查询繁忙，请稍后重试" if refused.kind == "busy" else "历史查询失败，请重试"
        return ApiError(
            _CODES[refused.kind],
            str(refused),
            zh=zh,
            retry="after_ms",
            retry_after_ms=refused.retry_ms,
            is_routine=isinstance(refused, OwnQueryLimit),
        )
    zh = "查询超时，请缩小范围，或调高 [history] query_seconds" if refused.kind == "too_long" else ""
    return ApiError(_CODES[refused.kind], str(refused), zh=zh, details=problem_details(str(refused)))


def _over_limit(context: ApiContext, refused: QueryRefused) -> ApiError:
    limits = context.history.queries.limits
    limit = (
        f"{limits.seconds:g} s (history.query_seconds)"
        if refused.kind == "too_long"
        else f"{limits.memory_bytes // 2**20} MiB (history.query_megabytes)"
    )
    return ApiError(
        SERVICE_UNAVAILABLE,
        f"reading this node's history exceeded the limit of {limit}; try again",
        zh=f"读取本节点的历史记录超出了上限 {limit}，请重试",
        retry="after_ms",
        retry_after_ms=refused.retry_ms,
    )


async def select(context: ApiContext, sql: str, scope: Scope, *, fixed: bool = False) -> list[Row]:
    """Return all rows of a SELECT as dicts, with exact decimals. Raises ApiError."""
    return await rows_of(await run_select(context, sql, scope, fixed=fixed))


async def run_select(
    context: ApiContext, sql: str, scope: Scope, whose: str = "", *, fixed: bool = False, wait_s: float = math.inf
) -> QueryOutput:
    """Run a SELECT and return its complete, undecoded result, which `rows_of` can decode. Raises ApiError."""
    answer = await run_query(context, _request(sql), scope, routine=True, whose=whose, fixed=fixed, wait_s=wait_s)
    return _require_complete(answer, "query_rows_max")


async def run_series(context: ApiContext, request: dict[str, Any], scope: Scope, whose: str) -> QueryOutput:
    """Read the part of a chart that a `storage.queries.series.SeriesRequest` asks for. Raises ApiError."""
    answer = await run_query(context, msgspec.json.encode(request), scope, "series", routine=True, whose=whose)
    return _require_complete(answer, "query_rows_max")


async def by_account(context: ApiContext, sql: str, scope: Scope) -> dict[str, Row]:
    """Run a SELECT that returns one row per account, and return the rows by account id. Raises ApiError."""
    return {row["account_id"]: row for row in await select_all(context, sql, scope)}


async def select_all(context: ApiContext, sql: str, scope: Scope) -> list[Row]:
    """Return all rows of a SELECT about all accounts. Raises ApiError.

    The higher row limit of exports applies, because the user has no way to ask for fewer rows.
    """
    answer = _require_complete(await run_query(context, _request(sql), scope, "json", routine=True), "export_rows_max")
    return [row async for piece in _decoded(answer) for row in piece]


def _request(sql: str) -> bytes:
    return msgspec.json.encode({"query_type": {"Sql": {"query": sql}}})


def _require_complete(answer: QueryOutput, setting: str) -> QueryOutput:
    if answer.truncated:  # a sum over only some rows would be wrong
        message = (
            f"the request needs more than {answer.row_count} rows of the history (history.{setting}); narrow the query"
        )
        raise ApiError(BAD_REQUEST, message, zh=f"所需历史记录超过 {answer.row_count} 行，请缩小范围")
    return answer


async def rows_of(answer: QueryOutput) -> list[Row]:
    """Decode a history query's result into one dict per row. Raises ApiError (429) if the rate limit is exceeded."""
    return [dict(zip(answer.columns, row, strict=True)) async for piece in _decoded(answer) for row in piece]


async def _decoded(answer: QueryOutput) -> AsyncIterator[list[Any]]:
    """Decode a result chunk by chunk, yielding to other tasks in between."""
    request_cost.count(request_cost.OF_HISTORY * answer.row_count)
    for index, piece in enumerate(answer.body[1:-1]):  # skip the enclosing brackets
        if index:
            await trio.lowlevel.checkpoint()
        yield _decode(b"[%b]" % piece.removeprefix(b","))


def gaps(context: ApiContext) -> dict[str, str]:
    """Return the HTTP headers that tell a client which historical data is missing from a response.

    They list the log entries whose rows this node has yet to fetch from another node, the old trading days that were
    deleted, and the tables with rows that the caller may not see.
    """
    found = context.history.gaps()
    headers = {"X-Gaps": msgspec.json.encode(found).decode()} if found else {}
    return headers | omission_headers(_incomplete.get() or ())


def gap_header() -> dict[str, str]:
    """Return the header `X-Gaps` if a query of the current request met a gap in this node's history."""
    answers = _incomplete.get()
    found = sorted({gap for answer in answers for gap in answer.gaps}) if answers else None
    return {"X-Gaps": msgspec.json.encode(found).decode()} if found else {}


def omission_notes() -> list[str]:
    """Return sentences that say which rows the current request's queries lacked, and why."""
    notes = list(dict.fromkeys(note for answer in _incomplete.get() or () for note in answer.notes))
    if gap_header():
        notes.append("this node lacks a part of its history, so these figures may be incomplete")
    return notes


def omission_headers(answers: Sequence[QueryOutput]) -> dict[str, str]:
    """Return the `X-Pruned` and `X-Withheld` headers, which report data that is missing from a query result.

    They hold the `QueryResult` fields `pruned` (deleted trading days) and `withheld` (tables with rows that the caller
    may not see) as JSON. Empty ones are omitted.
    """
    pruned: dict[str, tuple[int, int]] = {}
    for answer in answers:
        for table, (first, last) in answer.pruned.items():
            known = pruned.get(table, (first, last))
            pruned[table] = min(first, known[0]), max(last, known[1])
    values = {"X-Pruned": pruned, "X-Withheld": sorted({table for answer in answers for table in answer.withheld})}
    return {name: msgspec.json.encode(value).decode() for name, value in values.items() if value}


def text(value: str) -> str:
    """Quote a string as an SQL literal.

    >>> text("it's")
    "'it''s'"
    """
    return "'" + value.replace("'", "''") + "'"


def match(columns: str | Sequence[str], *values: str | int, negated: bool = False, lowercase: bool = False) -> Match:
    """Build a filter for a history query. It keeps the rows in which any of `columns` equals any of `values`."""
    names = [columns] if isinstance(columns, str) else list(columns)
    return {"columns": names, "values": values, "negated": negated, "lowercase": lowercase}


async def page(
    context: ApiContext,
    scope: Scope,
    query: PastQuery,
    key: str,
    source: str,
    where: Sequence[Match],
    body: Callable[[Row], Any],
    *,
    view: Literal["rows", "orders", "trades"] = "rows",
    states: Sequence[str] = (),
) -> dict[str, Any]:
    """Return one page of rows from the history table `source`, newest first.

    For `view` and `states`, see `storage.queries.pages.PageRequest`. `next_cursor` continues after the last row even if
    rows were added since; it is null on the last page.
    """
    by = ("order_id",) if view == "orders" else ("log_index", "seq")
    request: dict[str, Any] = {
        "table": source, "view": view, "matches": where, "states": states, "limit": query.page_size + 1,
    }  # fmt: skip
    if query.bounded:
        request["time"] = query.start_ns, query.end_ns
    if query.cursor:
        request["before"] = _cursor(query.cursor, len(by))
    else:
        request["skip"] = (query.page - 1) * query.page_size
    rows, total = await page_rows(context, request, scope)
    shown = rows[: query.page_size]
    more = len(rows) > query.page_size
    return {
        key: [body(row) for row in shown],
        "total": total,
        "page": query.page,
        "page_size": query.page_size,
        "next_cursor": "-".join(str(shown[-1][column]) for column in by) if more else None,
    }


async def page_rows(
    context: ApiContext,
    request: dict[str, Any],
    scope: Scope,
    whose: str = "",
    *,
    fixed: bool = False,
    wait_s: float = math.inf,
) -> tuple[list[Row], int]:
    """Run a `storage.queries.pages.PageRequest`. Return its rows, and the total on all pages. Raises ApiError."""
    answer = await run_query(
        context, msgspec.json.encode(request), scope, "page", routine=True, whose=whose, fixed=fixed, wait_s=wait_s
    )
    return await rows_of(_require_complete(answer, "query_rows_max")), answer.total or 0


def _cursor(cursor: str, length: int) -> list[int]:
    """Parse a pagination cursor into the sort key of the previous page's last row. Raises Malformed."""
    parts = cursor.split("-")
    if len(parts) != length or not all(part.isascii() and part.isdigit() and len(part) <= 18 for part in parts):
        raise Malformed(
            f"query string: cursor {cursor!r} is invalid; use the next_cursor of the previous page", zh="分页游标无效"
        )
    return [int(part) for part in parts]
