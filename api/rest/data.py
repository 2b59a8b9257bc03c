"""Routes for historical data: queries, ticks, candlestick bars (K-lines) and exports.

Users see the data of their own accounts, and other users' data only if their roles allow it.
"""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Annotated, Any, Final, Literal

import msgspec
import trio
from msgspec import Meta

from api.access.identity import actions
from api.access.identity.permissions import Allow, P, any_of
from api.access.identity.principal import Principal
from api.access.limits import request_cost
from api.base.errors import BAD_REQUEST, ApiError
from api.base.ports import Form, QueryOutput, Scope, SettledScope
from api.base.schemas import big_integers
from api.base.schemas.trading import (
    INT64_MAX,
    PERIODS,
    BigIntegers,
    Body,
    BodyReader,
    Id,
    Nanoseconds,
    Period,
    ReadQuery,
    Text,
)
from api.operations.queries import history_pages
from api.operations.queries import state as queries_state
from api.operations.responses import mifi
from api.rest.route import Access, Call, Result, Route, read
from api.rest.stream import Stream
from api.transport.http.messages import unavailable
from node.exchange.contracts.instruments import Instrument
from node.exchange.machine import Machine

MARKET: Final = any_of(P.VIEW_MARKET_DATA)
KLINES: Final = actions.VIEW_KLINES
CHART: Final = Allow(KLINES.any_of, market_data=True)
QUERY: Final = any_of(P.VIEW_MARKET_DATA, P.VIEW_STATISTICS)
EXPORT: Final = any_of(P.EXPORT_DATA, P.VIEW_OWN_ACCOUNT)  # `scope_of` limits account holders to their own rows

# For each table, the permissions to see all rows (_ALL) and one's own rows (_OWN). ViewStatistics also shows other
# users' rows, but only for settled days: their open orders would allow front-running.
_ALL: Final[dict[str, tuple[P, ...]]] = {
    **dict.fromkeys(("trades", "quotes", "books", "settlements", "announcements"), (P.VIEW_MARKET_DATA,)),
    "market_corrections": (P.VIEW_MARKET_DATA,),
    **dict.fromkeys(("klines", "kline_corrections"), (P.VIEW_KLINE, P.VIEW_MARKET_DATA)),
    **dict.fromkeys(("orders", "conditionals"), (P.VIEW_ALL_ORDERS,)),
    "fills": (P.VIEW_ALL_TRADES, P.VIEW_ALL_ORDERS),
    **dict.fromkeys(("positions", "lots"), (P.VIEW_ALL_POSITIONS,)),
    **dict.fromkeys(("funds", "equity", "statements", "corrections", "order_fees"), (P.VIEW_ALL_ACCOUNTS,)),
    **dict.fromkeys(("accounts", "notices"), (P.VIEW_ALL_ACCOUNTS,)),
    "users": (P.VIEW_USERS, P.VIEW_AUDIT_LOGS),
    "audit": (P.VIEW_AUDIT_LOGS,),
}
_OWN: Final[dict[str, P]] = {
    **dict.fromkeys(("orders", "conditionals"), P.VIEW_OWN_ORDERS),
    "fills": P.VIEW_OWN_TRADES,
    **dict.fromkeys(("positions", "lots"), P.VIEW_OWN_POSITIONS),
    **dict.fromkeys(("funds", "equity", "statements", "corrections", "order_fees"), P.VIEW_OWN_ACCOUNT),
    **dict.fromkeys(("accounts", "notices"), P.VIEW_OWN_ACCOUNT),
}
# Statistics need no link from accounts to users, and no stops, which can still be pending after their day is settled.
_PERSONAL: Final = ("accounts", "conditionals", "notices")
_CONTENT: Final[dict[Form, str]] = {
    "csv": "text/csv; charset=utf-8",
    "json": "application/json",
    "parquet": "application/vnd.apache.parquet",
}
FILES: Final = ", ".join(_CONTENT.values())


class RangeQuery(ReadQuery, frozen=True, kw_only=True):
    """Query parameters for a time range, both ends included.

    With `start_ns` the first `limit` rows of the range are returned, otherwise the newest.
    """

    instrument_id: Id
    start_ns: Nanoseconds | None = None
    end_ns: Nanoseconds = INT64_MAX
    # The most rows to return: the first after `start_ns` if that is given, and otherwise the newest.
    limit: Annotated[int, Meta(ge=1, le=10_000)] = 1_000


class KlineQuery(ReadQuery, frozen=True, kw_only=True):
    """Query parameters for candlestick bars (K-lines): the bar length, and a time range as in `RangeQuery`."""

    period: Period = "1m"  # The length of one bar.
    start_ns: Nanoseconds | None = None
    end_ns: Nanoseconds = INT64_MAX
    # The most bars to return: the first after `start_ns` if that is given, and otherwise the newest.
    limit: Annotated[int, Meta(ge=1, le=10_000)] = 500


class ChartQuery(KlineQuery, frozen=True, kw_only=True):
    """Query parameters for candlestick bars. `format=mifi` returns the MIFI format of QUANTAXIS instead of a table."""

    format: Literal["table", "mifi"] = "table"  # Columns and rows, or the MIFI format of QUANTAXIS.


class KlineHistoryQuery(KlineQuery, frozen=True, kw_only=True):
    instrument_id: Id


class FileQuery(ReadQuery, frozen=True, kw_only=True):
    format: Literal["csv", "parquet", "json"] = "csv"  # The file's format.


class ExportQuery(FileQuery, frozen=True, kw_only=True):
    """Query parameters that select the data to export: either a `table` with filters, or a SELECT in `sql`."""

    table: Text = ""  # The history table to export, such as `fills`.
    sql: Annotated[str, Meta(max_length=20_000)] = ""  # A SELECT, in place of `table`. POST one too long for a URL.
    start_ns: Nanoseconds = 0
    end_ns: Nanoseconds = INT64_MAX
    account_id: Text = ""  # Only this account's rows of `table`.
    instrument_id: Text = ""  # Only this contract's rows of `table`.


class QueryBody(Body, frozen=True, kw_only=True):
    """A query on the history database, in SQL, as structured filters, or as a time series.

    `query_type` is accordingly {"Sql": …}, {"Structured": …} or {"TimeSeries": …}.
    """

    # One of `{"Sql": {"query": "SELECT …"}}`, `{"Structured": {"select": [columns], "from": table}}` and
    # `{"TimeSeries": {"metrics": [columns], "dimensions": [columns], "granularity": seconds}}`.
    query_type: dict[str, Any]
    # Only rows from `start` to `end`, in nanoseconds since 1970; by default all.
    time_range: dict[str, int] | None = None
    # Conditions that every row must meet, such as `{"column": "volume", "op": "Gt", "value": {"Int": 5}}`.
    filters: tuple[dict[str, Any], ...] = ()
    # Totals to compute, such as `{"agg_type": "Sum", "column": "volume", "alias": "lots"}`.
    aggregations: tuple[dict[str, Any], ...] = ()
    order_by: tuple[dict[str, Any], ...] = ()  # The sort order, such as `{"column": "volume", "descending": true}`.
    limit: int | None = None  # The most rows to return; by default the node's limit.
    keep: Literal["First", "Last"] | None = None  # Which rows to keep if more than `limit` match.


class RawBody(BodyReader):
    """A request body reader that passes a history query on without parsing it. The query process validates it and names
    any invalid field.
    """

    def __init__(self) -> None:
        super().__init__(QueryBody)

    def __call__(self, data: bytes | bytearray | memoryview | str) -> Any:
        return data.encode() if isinstance(data, str) else bytes(data)


def scope_of(machine: Machine, principal: Principal, account_id: str | None = None) -> Scope:
    """Return, for each history table, the accounts whose rows a user may read, optionally narrowed to one account."""
    scope: dict[str, list[str] | SettledScope | None] = {}
    named = None if account_id is None else [account_id]
    settled = next(reversed(machine.settlements.results), 0)
    granted = principal.permissions
    for table, permissions in _ALL.items():
        if not granted.isdisjoint(permissions):
            scope[table] = named if table in _OWN else None
        elif table in _OWN and table not in _PERSONAL and P.VIEW_STATISTICS in granted:
            own = list(principal.user.accounts) if _OWN[table] in granted else []
            scope[table] = SettledScope(settled, own, named)
        elif table in _OWN and _OWN[table] in granted:
            own = list(principal.user.accounts)
            scope[table] = own if account_id is None else [one for one in own if one == account_id]
    return scope


async def _ask(call: Call, request: bytes, form: Form = "rows", *, routine: bool = False) -> QueryOutput:
    principal = call.maybe_principal  # None only where K-lines are public
    scope: Scope = {"klines": None} if principal is None else scope_of(call.context.machine, principal)
    whose = call.origin if principal is None else ""
    answer = await history_pages.run_query(call.context, request, scope, form, routine=routine, whose=whose)
    # Charge for decoding the rows. In all other cases the bytes are passed on without decoding.
    if form in ("rows", "json") and call.query.big_integers == "text":
        request_cost.count(request_cost.OF_HISTORY * answer.row_count)
    return answer


async def _body(call: Call, answer: QueryOutput) -> dict[str, Any]:
    return {
        "columns": answer.columns,
        "dtypes": answer.dtypes,
        "data": msgspec.Raw(b"".join([piece async for piece in _written(answer, call.query.big_integers)])),
        "row_count": answer.row_count,
        "truncated": answer.truncated,
        "elapsed_ms": answer.elapsed_ms,
        "log_index": answer.log_index,
        "gaps": answer.gaps,
        "notes": answer.notes,
        "pruned": answer.pruned,
        "withheld": answer.withheld,
    }


async def _written(answer: QueryOutput, big: BigIntegers) -> AsyncIterator[bytes]:
    """Yield a query result as chunks of JSON."""
    for piece in answer.body:
        if big == "text" and piece not in (b"[", b"]"):
            await trio.lowlevel.checkpoint()  # a chunk takes a few ms, and there may be hundreds
            yield big_integers.rewritten(piece)
        else:
            yield piece


async def query(call: Call) -> Result:
    """Run an SQL, structured or time series query on the history.

    The query sees only the rows that you may view. `log_index` in the response is the last log entry that it reflects.
    """
    return Result(await _body(call, await _ask(call, call.body)))


def _structured(table: str, query: Any, columns: Mapping[str, str | int], **more: Any) -> bytes:
    filters = [
        {"column": column, "op": "Eq", "value": {"Int" if isinstance(value, int) else "String": value}}
        for column, value in columns.items()
    ]
    return msgspec.json.encode(
        {
            "query_type": {"Structured": {"from": table}},
            "time_range": {"start": query.start_ns or 0, "end": query.end_ns},
            "filters": filters,
            "order_by": [{"column": name} for name in ("timestamp", "log_index", "seq")],
            **more,
        }
    )


def _limited(asked: RangeQuery | KlineQuery) -> dict[str, Any]:
    """Return the query options that limit the number of result rows.

    They keep the oldest rows if the requested time range has a start, and otherwise the newest.
    """
    return {"limit": asked.limit, "keep": "Last" if asked.start_ns is None else "First"}


async def _charted(call: Call, name: str) -> Instrument:
    """Return an instrument once it has its generated history, if it gets one."""
    found = queries_state.instrument(call.context.machine, name)
    if not await call.context.market.prepare_chart(found.instrument_id):
        raise unavailable(f"the history of {found.instrument_id} has not been generated yet")
    return found


async def ticks(call: Call) -> Result:
    """List trades and changes of the best prices, oldest first. Without `start_ns`, returns the newest `limit` rows."""
    requested: RangeQuery = call.query
    found = await _charted(call, requested.instrument_id)
    request = _structured("ticks", requested, {"instrument_id": found.instrument_id}, **_limited(requested))
    return Result(await _body(call, await _ask(call, request, routine=True)))


async def klines(call: Call) -> Result:
    """List completed candlestick bars (K-lines), oldest first. Without `start_ns`, returns the newest `limit` bars."""
    requested: KlineHistoryQuery = call.query
    return await _klines(call, requested.instrument_id, requested)


async def klines_of(call: Call) -> Result:
    """List an instrument's completed candlestick bars (K-lines), oldest first.

    Without `start_ns`, returns the newest `limit` bars.
    """
    return await _klines(call, call.path["instrument_id"], call.query)


async def _klines(call: Call, instrument_id: str, asked: KlineQuery) -> Result:
    found = await _charted(call, instrument_id)
    columns: dict[str, str | int] = {"instrument_id": found.instrument_id, "period": PERIODS[asked.period]}
    answer = await _ask(call, _structured("klines", asked, columns, **_limited(asked)), routine=True)
    if isinstance(asked, ChartQuery) and asked.format == "mifi":
        return Result(await mifi.document(found.instrument_id, asked.period, await history_pages.rows_of(answer)))
    return Result(await _body(call, answer))


async def export(call: Call) -> Result:
    """Export a table or the result of a SELECT as CSV, Parquet or JSON."""
    requested: ExportQuery = call.query
    if bool(requested.table) == bool(requested.sql):
        raise ApiError(
            BAD_REQUEST,
            "query string: give either table or sql, but not both",
            zh="表名和查询语句须提供且只能提供其中一个",
        )
    if requested.sql:
        _reject_table_filters(requested)
        request = msgspec.json.encode({"query_type": {"Sql": {"query": requested.sql}}})
    else:
        instrument_id = requested.instrument_id
        if instrument_id:
            instrument_id = queries_state.instrument(call.context.machine, instrument_id).instrument_id
        account_id = queries_state.account_id(call.context.machine, requested.account_id)
        named = {"account_id": account_id, "instrument_id": instrument_id}
        request = _structured(requested.table, requested, {name: value for name, value in named.items() if value})
    return await _file(call, request, requested.table or "query")


def _reject_table_filters(requested: ExportQuery) -> None:
    unfiltered = ExportQuery()
    for name in ("start_ns", "end_ns", "account_id", "instrument_id"):
        if getattr(requested, name) != getattr(unfiltered, name):
            raise ApiError(
                BAD_REQUEST,
                f"query string: {name} filters only a table; with sql, put the condition in WHERE",
                zh=f"{name} 只能用于按表导出；使用查询语句时，请把条件写在 WHERE 中",
            )


async def export_query(call: Call) -> Result:
    """Export a query result as CSV, Parquet or JSON. The body is that of `POST /api/data/query`, so it may be longer
    than a URL.
    """
    return await _file(call, call.body, "query")


async def _file(call: Call, request: bytes, about: str) -> Result:
    requested: FileQuery = call.query
    answer = await _ask(call, request, requested.format)
    name = f"{about}-{answer.log_index}.{requested.format}"
    pieces = _written(answer, requested.big_integers if requested.format == "json" else "number")
    result = Result(None, stream=Stream(_opened(pieces), _CONTENT[requested.format], name, f"export {name}"))
    result.headers["X-Row-Count"] = str(answer.row_count)
    result.headers["X-Truncated"] = str(answer.truncated).lower()
    result.headers["X-Log-Index"] = str(answer.log_index)
    if answer.gaps:
        result.headers["X-Gaps"] = msgspec.json.encode(answer.gaps).decode()
    result.headers.update(history_pages.omission_headers([answer]))
    notes = _file_notes(answer)
    if notes:
        result.headers["X-Notes"] = json.dumps(notes)  # escapes non-ASCII characters, which headers cannot carry
    return result


def _file_notes(answer: QueryOutput) -> list[str]:
    """Return, in words, each way in which an exported file differs from what was requested."""
    notes = list(answer.notes)
    if answer.truncated:
        notes.append(f"the file was truncated to {answer.row_count:,} rows; export fewer days at a time to get all")
    if answer.gaps:
        notes.append(
            f"the file may lack rows of log entries {answer.gaps[0][0]} to {answer.gaps[-1][1]}, which this node has "
            "yet to fetch; try again later"
        )
    return notes


@asynccontextmanager
async def _opened(pieces: AsyncIterator[bytes]) -> AsyncIterator[AsyncIterator[bytes]]:
    yield pieces


ROUTES: Final[tuple[Route, ...]] = (
    Route("POST", "/api/data/query", QUERY, Access.READ, query, ReadQuery, RawBody()),
    read("/api/data/history/ticks", MARKET, ticks, query=RangeQuery),
    read("/api/data/history/klines", KLINES, klines, query=KlineHistoryQuery),
    read("/api/market/kline/<instrument_id>", CHART, klines_of, query=ChartQuery),
    Route("GET", "/api/data/export", EXPORT, Access.READ, export, ExportQuery, produces=FILES),
    Route("POST", "/api/data/export", EXPORT, Access.READ, export_query, FileQuery, RawBody(), produces=FILES),
)
