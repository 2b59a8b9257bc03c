"""Routes with which a node fetches data that is missing from its history database from another node.

All nodes derive the same rows from the Raft log, so any node can supply them.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated, Final

from msgspec import Meta

from api.access.identity.permissions import Allow
from api.base.errors import BAD_REQUEST, SERVICE_UNAVAILABLE, ApiError
from api.base.ports import QueryRefused
from api.base.schemas.trading import INT64_MAX, Body, BodyReader, Id, ReadQuery
from api.rest.route import Access, Call, Result, Route
from api.rest.stream import Stream

BINARY: Final = "application/octet-stream"
NODES: Final = Allow(nodes=True)
RETRY_MS: Final = 1_000

Key = Annotated[str, Meta(pattern=r"^([0-9a-f]{2})*$", max_length=8_194)]
Index = Annotated[int, Meta(ge=0, le=INT64_MAX)]


class HistoryRows(Body, frozen=True, kw_only=True):
    """Another node's request for rows that are missing from its history database.

    It selects the rows that the Raft log entries `first_index` to `last_index` wrote, and whose storage keys are in
    [start, end). Keys are hexadecimal. A null `end` means no upper limit.
    """

    start: Key  # The first storage key, in hexadecimal.
    end: Key | None  # The key after the last one, or null for no limit.
    first_index: Index  # The first log entry whose rows are wanted.
    last_index: Index  # The last log entry whose rows are wanted.


class HistoryDay(Body, frozen=True, kw_only=True):
    """A request from another node for the archive file of one history table and one trading day."""

    table: Id  # The history table.
    trading_day: Annotated[int, Meta(ge=0, le=99_999_999)]  # The archived day, as YYYYMMDD.


async def rows(call: Call) -> Result:
    """Get rows of the history database, for another node that lacks them.

    The response is a `node.history.repair_source.RepairResponse` in MessagePack.
    """
    body: HistoryRows = call.body
    end = None if body.end is None else bytes.fromhex(body.end)
    try:
        source = call.context.history.repair_source
        share = await source.rows(bytes.fromhex(body.start), end, body.first_index, body.last_index)
    except QueryRefused as refused:
        raise ApiError(SERVICE_UNAVAILABLE, str(refused), retry="after_ms", retry_after_ms=RETRY_MS) from None

    @asynccontextmanager
    async def whole() -> AsyncIterator[AsyncIterator[bytes]]:
        async def pieces() -> AsyncIterator[bytes]:
            yield share

        yield pieces()

    return Result(None, stream=Stream(whole(), BINARY, "rows", ""))


async def day(call: Call) -> Result:
    """Get the Parquet file of one history table and trading day, for another node that lacks it.

    The X-Day header describes the file (`storage.archive.Day`).
    """
    body: HistoryDay = call.body
    try:
        about, source = call.context.history.repair_source.day(body.table, body.trading_day)
    except QueryRefused as refused:
        raise ApiError(BAD_REQUEST, str(refused)) from None
    name = f"{body.table}-{body.trading_day}.parquet"
    return Result(None, headers={"X-Day": about}, stream=Stream(source, BINARY, name, f"{name} for another node"))


ROUTES: Final[tuple[Route, ...]] = (
    Route("POST", "/admin/history/rows", NODES, Access.NODE, rows, ReadQuery, BodyReader(HistoryRows), BINARY),
    Route("POST", "/admin/history/day", NODES, Access.NODE, day, ReadQuery, BodyReader(HistoryDay), BINARY),
)
