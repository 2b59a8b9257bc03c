"""Continues a list of orders or trades from memory into the history.

Memory holds only an account's newest rows. Every evicted row is older than a time called the boundary. A list therefore
has two parts: the rows since the boundary, which are all in memory, and the older ones, which the history supplies.

A page that ends before the boundary needs the history only for its `total`. That count is cached, and later requests
add the new rows from memory, so a client that polls a busy account causes one query a day.

While the node fetches missing history, a list that needs it fails with a retryable error. If no node can supply the
rows, the list is returned with its `gaps`.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Any, Final, NamedTuple, TypeVar

import trio

from api.base.errors import SERVICE_UNAVAILABLE, ApiError
from api.base.ports import Scope
from api.base.schemas.trading import INT64_MAX
from api.context.parts import ApiContext, CountedRows
from api.operations.queries import pagination
from api.operations.queries.history_pages import FETCHING_RETRY_MS, Row, page_rows
from node.exchange.funds.ledger import Account

T = TypeVar("T")
BUSY_WAIT_S: Final = 5.0  # the longest wait of a REST request for a query slot
RETRY_S: Final = 0.05


@dataclass(frozen=True, slots=True)
class Range:
    """A `pagination.PageRequest`."""

    page: int = 1
    page_size: int = 1
    start_ns: int = 0
    end_ns: int = INT64_MAX


class StoredPage(NamedTuple):
    rows: list[Row]
    total: int
    gaps: list[tuple[int, int]]  # ranges of log entries that the history lacks


class HistoryReader:
    """Runs the history queries of one request, and retries transient errors for `wait_s` in all.

    For `whose`, see `history_pages.run_query`.
    """

    def __init__(self, context: ApiContext, whose: str = "", wait_s: float | None = None) -> None:
        self.context = context
        self.whose = whose
        self._end = trio.current_time() + (BUSY_WAIT_S if wait_s is None else wait_s)

    async def page(self, request: dict[str, Any], scope: Scope) -> StoredPage:
        """Run a `storage.queries.pages.PageRequest`. Raises ApiError."""

        async def read(wait_s: float) -> StoredPage:
            before = self._lasting_gaps()
            rows, total = await page_rows(self.context, request, scope, self.whose, fixed=True, wait_s=wait_s)
            return StoredPage(rows, total, sorted({*before, *self._lasting_gaps()}))  # a query may itself find damage

        return await self.retry(read)

    async def retry(self, query: Callable[[float], Awaitable[T]]) -> T:
        """Call `query` with the seconds that it may wait for a query slot, until it succeeds. Raises ApiError."""
        while True:
            try:
                return await query(self._end - trio.current_time())
            except ApiError as error:
                if error.body.retry != "after_ms" or trio.current_time() >= self._end:
                    raise
            await trio.sleep(RETRY_S)

    def _lasting_gaps(self) -> Sequence[tuple[int, int]]:
        """Return the gaps that no running node can fill. Raises ApiError while others are being filled."""
        if self.context.monitoring.health.is_fetching_history():
            raise ApiError(
                SERVICE_UNAVAILABLE,
                "this node is still fetching the history that holds older orders and trades; try again",
                zh="本节点仍在获取较早委托和成交的历史记录，请重试",
                retry="after_ms",
                retry_after_ms=FETCHING_RETRY_MS,
            )
        return self.context.history.gaps()


class WholeList(ABC):
    """One request for a page of the orders or trades of some accounts, newest first."""

    name: str  # the field of the response that has the rows
    time_field: str  # of a row in the response
    key_column: str  # of a row in the history; newer rows have higher keys

    def __init__(self, reader: HistoryReader, accounts: Sequence[Account], request: pagination.PageRequest) -> None:
        self.reader = reader
        self.context = reader.context
        self.accounts = accounts
        self.asked = Range(request.page, request.page_size, request.start_ns, request.end_ns)

    def needs_history(self) -> bool:
        return self.asked.start_ns < self.boundary_ns(self.context.machine.time_ns)

    async def page(self) -> dict[str, Any]:
        """Return the requested page. Raises ApiError."""
        if not self.needs_history():
            return await self.in_memory(self.asked).of_accounts(self.accounts)
        total = await self.total()
        memory_page = await self.in_memory(self.asked).of_accounts(self.accounts)
        boundary_ns = self.boundary_ns(self.context.machine.time_ns)
        if total is None:
            return await self._continued(boundary_ns)
        if total <= memory_page["total"]:  # it is lower if the history is pruned further than memory
            return memory_page
        rows = memory_page[self.name]
        if len(rows) == self.asked.page_size and getattr(rows[-1], self.time_field) >= boundary_ns:
            return memory_page | {"total": total}
        return await self._continued(boundary_ns)

    async def total(self) -> int | None:
        """Count the rows on all pages, or return None if the history has gaps. Raises ApiError."""
        machine = self.context.machine
        cache = self.context.history.list_counts
        key = self._cache_key()
        counted = cache.get(key)
        if counted is None or not self._has_rows_since(counted):
            asked_ns = machine.time_ns
            stored = await self.read_count()
            newest_key = stored.rows[0][self.key_column] if stored.rows else 0
            counted = CountedRows(stored.total, newest_key, asked_ns)
            if stored.gaps or not self._has_rows_since(counted):
                return None
        rows = counted.rows + self.count_newer(counted.last_key)
        cache[key] = CountedRows(rows, self.last_key(), machine.time_ns)
        return rows - self.count_hidden()

    def _has_rows_since(self, counted: CountedRows) -> bool:
        """Return True if memory has every row that was added after a count."""
        return self.boundary_ns(counted.time_ns) <= counted.time_ns + 1

    def _cache_key(self) -> bytes:
        """Return a digest of what is counted. It changes daily, because the history may be pruned."""
        account_ids = [account.account_id for account in self.accounts]
        day = self.context.machine.trading_day
        counted = self.name, account_ids, day, self.asked.start_ns, self.asked.end_ns, self.filters()
        return sha256(repr(counted).encode()).digest()

    async def _continued(self, boundary_ns: int) -> dict[str, Any]:
        """Return the page from the rows since the boundary, and fill it with older ones."""
        page_range = self.asked
        recent = replace(page_range, start_ns=max(page_range.start_ns, boundary_ns))
        page = await self.in_memory(recent).of_accounts(self.accounts)
        skip = max(0, (page_range.page - 1) * page_range.page_size - page["total"])
        room = page_range.page_size - len(page[self.name])
        older_range = replace(page_range, end_ns=min(page_range.end_ns, boundary_ns - 1))
        older = await self.read_older(older_range, skip, max(room, 1))
        page[self.name] += older.rows[:room]
        page["total"] += older.total
        if older.gaps:
            page["gaps"] = older.gaps
        return page

    @abstractmethod
    def boundary_ns(self, now_ns: int) -> int:
        """Return a time before which all evicted rows were made, or 0 if there are none.

        An account without any row in memory may have evicted rows until `now_ns`.
        """

    @abstractmethod
    def in_memory(self, part: Range) -> pagination.Listing[Any]:
        """List the rows that are in memory."""

    @abstractmethod
    async def read_count(self) -> StoredPage:
        """Read the newest row and the number of all rows from the history. Raises ApiError."""

    @abstractmethod
    async def read_older(self, part: Range, skip: int, limit: int) -> StoredPage:
        """Read rows from before the boundary, in the form of the response. Raises ApiError."""

    @abstractmethod
    def last_key(self) -> int:
        """Return the highest key that the exchange has used so far."""

    @abstractmethod
    def count_newer(self, key: int) -> int:
        """Count the rows in memory that `read_count` would count, and whose key is above `key`."""

    def count_hidden(self) -> int:
        """Count the rows that `read_count` includes, but the list leaves out."""
        return 0

    def filters(self) -> str:
        """Describe the filters of `read_count`, apart from the accounts and the time range."""
        return ""
