"""Scans over all accounts or users, in small batches and one scan at a time.

There may be hundreds of thousands, and one thread matches, replicates and serves requests. A scan goes by id. Ids
ascend and are never reused, so concurrent changes cannot make it visit an item twice. Even copying that many references
would block the event loop, and block it again in the garbage collector.

A scan is not a snapshot: it sees each item as it is when visited. That is enough for lists and counts. Money that moves
between accounts during a scan could count twice, so sums come from `queries.totals`, which is consistent.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

import trio

from api.access.limits import request_cost
from api.base.id_order import batch_after
from api.base.schemas.trading import ListQuery
from node.exchange.funds.ledger import Account
from node.exchange.identity.users import User
from node.exchange.machine import Machine
from node.exchange.queries import Census

BATCH_SIZE: Final = 250  # accounts or users per event loop iteration: a millisecond or two
AT_RISK_LISTED_MAX: Final = 100  # the most at-risk accounts that a census lists


class AccountScanner:
    """Iterates over all accounts or users in small batches, so that other tasks can run in between."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._looking, self._counting = trio.Lock(), trio.Lock()
        self._begun = 0  # scans of all accounts started; a scan whose client disconnected never finishes
        self._newest, self._census = 0, Census(AT_RISK_LISTED_MAX)  # the number and result of the last finished census

    def accounts(self) -> Iterator[list[Account]]:
        """Yield batches of accounts, oldest first."""
        return _batches(self._machine.accounts, "ACC_")

    def users(self) -> Iterator[list[User]]:
        """Yield batches of users, oldest first."""
        return _batches(self._machine.users, "U")

    async def scan[T](self, pieces: Iterable[list[T]], at: Callable[[list[T]], bool | None]) -> None:
        """Call the function `at` on each batch of accounts or users, and stop early if it returns True.

        Other tasks run between batches. Raises ApiError (429) if the caller's rate limit is exceeded.
        """
        async with self._looking:
            for piece in pieces:
                await trio.lowlevel.checkpoint()
                request_cost.count(len(piece))
                if at(piece):
                    break

    async def page[T](
        self,
        key: str,
        pieces: Iterable[list[T]],
        asked: ListQuery,
        body: Callable[[T], Any],
        wanted: Callable[[T], bool] = lambda _: True,
        total: int | None = None,
    ) -> dict[str, Any]:
        """Return one page of the accounts or users that pass the filter `wanted`, as
        `api.operations.queries.state.paged` does.

        If the caller knows the `total` of matches, the scan stops at the end of the page.
        """
        start, found = (asked.page - 1) * asked.page_size, 0
        end = start + asked.page_size
        rows: list[Any] = []

        def choose(piece: list[T]) -> bool:
            nonlocal found
            for one in piece:
                if wanted(one):
                    if start <= found < end:
                        rows.append(body(one))
                    found += 1
            return total is not None and found >= min(total, end)

        if total is None or start < total:
            await self.scan(pieces, choose)
        count = found if total is None else total
        return {key: rows, "total": count, "page": asked.page, "page_size": asked.page_size}

    async def ranked_page(
        self,
        asked: ListQuery,
        body: Callable[[Account], Any],
        wanted: Callable[[Account], bool],
        score: Callable[[Account], float],
    ) -> dict[str, Any]:
        """Return one page of the accounts that pass the filter `wanted`, by falling score and then oldest first."""
        end, found = asked.page * asked.page_size, 0
        highest: list[tuple[float, int, Account]] = []  # a heap of this page and those before it

        def choose(piece: list[Account]) -> None:
            nonlocal found
            for account in filter(wanted, piece):
                found += 1
                push = heapq.heappush if len(highest) < end else heapq.heappushpop
                push(highest, (score(account), -found, account))

        await self.scan(self.accounts(), choose)
        rows = []
        while len(highest) > end - asked.page_size:
            _, _, account = heapq.heappop(highest)
            rows.append(body(account))
        return {"accounts": rows[::-1], "total": found, "page": asked.page, "page_size": asked.page_size}

    async def census(self) -> Census:
        """Scan all accounts and return their counts by status and risk level.

        The scan starts after this call, so callers see their own changes. Concurrent callers share one scan.
        """
        wanted = self._begun + 1
        async with self._counting:
            if self._newest < wanted:
                self._begun = number = self._begun + 1
                census = Census(AT_RISK_LISTED_MAX)
                await self.scan(self.accounts(), lambda piece: census.count(piece, self._machine.risk))
                self._census, self._newest = census, number
            return self._census


def _batches[T](by_id: dict[str, T], prefix: str) -> Iterator[list[T]]:
    batch, after = batch_after(by_id, prefix, 0, BATCH_SIZE)
    while batch:
        yield batch
        batch, after = batch_after(by_id, prefix, after, BATCH_SIZE)
