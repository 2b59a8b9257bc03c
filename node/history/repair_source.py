"""Serves history rows and archived days to peers that are repairing their history (`node.history.repair`).

All nodes build identical rows from the log, so any node can replace what another has lost. A query worker
(`storage.queries.worker`) reads the rows.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Final

import msgspec
import trio

from api.base.ports import QueryRefused
from node.history.query_pool import QueryPool
from node.history.store import History
from storage.archive import Day, File
from storage.engine.manifest import Missing
from storage.engine.view import View
from storage.errors import StorageError
from storage.history import BY_NAME
from storage.keys import after
from storage.queries.jobs import RowRange

CHUNK_BYTES: Final = 256 * 1024


class RepairResponse(msgspec.Struct, frozen=True, kw_only=True):
    """The response to another node's request for the history rows with keys in [start, end).

    * `until`: the response covers only keys before this one; None if it covers the whole range.
    * `lacks`: set if this node is missing rows at `start` too. The response has no rows then.
    * `archived`: days in the range whose rows are in an archive file, which is downloaded separately.
    * `pruned`: days in the range that this node has pruned.
    """

    until: bytes | None = None
    lacks: Missing | None = None
    archived: dict[str, dict[int, Day]] = {}
    rows: list[bytes] = []  # chunks for `jobs.decode_rows`
    pruned: dict[str, list[int]] | msgspec.UnsetType = msgspec.UNSET  # written only if a day was pruned


encode: Final = msgspec.msgpack.Encoder().encode
decode: Final = msgspec.msgpack.Decoder(RepairResponse).decode


class RepairSource:
    def __init__(self, history: History, queries: QueryPool) -> None:
        self._history = history
        self._queries = queries
        self._turn = trio.CapacityLimiter(1)

    async def rows(self, start: bytes, end: bytes | None, first_index: int, last_index: int) -> bytes:
        """Return an encoded `RepairResponse` with the history rows whose keys are in [start, end).

        Only rows written by the log entries `first_index` to `last_index` are included. Raises QueryRefused; the caller
        should retry later or on another node.
        """
        history = self._history
        if last_index > history.index:
            raise QueryRefused(
                "busy",
                f"the request needs log index {last_index}, but this node's history has only reached "
                f"{history.index}; try again later",
            )
        async with self._turn:
            try:
                await history.flushed(last_index)
                view = history.lsm.view()
            except StorageError as error:
                raise QueryRefused("busy", str(error)) from None
            with view:
                for lost in self._lost(view, start, end, first_index, last_index):
                    if lost.start <= start:
                        return encode(RepairResponse(lacks=lost))
                    end = lost.start if end is None else min(end, lost.start)
                await trio.to_thread.run_sync(history.archive.refresh)
                archived = history.archive.files()
                piece = RowRange(start=start, end=end, first_index=first_index, last_index=last_index)
                header, rows = await self._queries.rows(piece, archived, view)
        until = header.until if header.until is not None else end
        asked = Missing(start, until, first_index, last_index)
        pruned = self._pruned(asked) or msgspec.UNSET
        return encode(RepairResponse(until=until, archived=self._days(archived, asked), rows=rows, pruned=pruned))

    def day(self, table: str, trading_day: int) -> tuple[str, AbstractAsyncContextManager[AsyncIterator[bytes]]]:
        """Return the metadata of an archived trading day as JSON, and a stream of its Parquet file.

        Raises QueryRefused if this node has not archived that day.
        """
        entry = self._history.archive.days(table).get(trading_day) if table in BY_NAME else None
        if entry is None or entry.damaged:
            raise QueryRefused("bad", f"this node has no archived day {trading_day} of {table!r}")
        path = self._history.archive.path(table, trading_day)

        @asynccontextmanager
        async def opened() -> AsyncIterator[AsyncIterator[bytes]]:
            async with await trio.open_file(path, "rb") as file:

                async def chunks() -> AsyncIterator[bytes]:
                    while chunk := await file.read(CHUNK_BYTES):
                        yield chunk

                yield chunks()

        return msgspec.json.encode(entry).decode(), opened()

    def _lost(self, view: View, start: bytes, end: bytes | None, first_index: int, last_index: int) -> list[Missing]:
        """Return the parts of a key range requested by a peer for which this node also lacks history rows, in key
        order.
        """
        found = [
            one
            for one in self._history.missing(view)
            if one.meets(start, end) and one.first_index <= last_index and first_index <= one.last_index
        ]
        return sorted(found, key=lambda one: one.start)

    def _pruned(self, asked: Missing) -> dict[str, list[int]]:
        found = {
            name: [day for day in days if asked.meets(prefix := BY_NAME[name].prefix(day), after(prefix))]
            for name, days in self._history.archive.pruned().items()
        }
        return {name: days for name, days in found.items() if days}

    def _days(self, files: dict[str, dict[int, File | None]], asked: Missing) -> dict[str, dict[int, Day]]:
        """Return the archived trading days that overlap a key range requested by a peer."""
        found: dict[str, dict[int, Day]] = {}
        for name, days in files.items():
            table, entries = BY_NAME[name], self._history.archive.days(name)
            for day, file in days.items():
                entry, prefix = entries.get(day), table.prefix(day)
                if file is None or entry is None or not asked.meets(prefix, after(prefix)):
                    continue
                if entry.first_index <= asked.last_index and asked.first_index <= entry.last_index:
                    found.setdefault(name, {})[day] = entry
        return found
