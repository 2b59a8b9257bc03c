"""Pagination of the orders and trades that a node holds in memory, for REST and WebSocket.

A page of one account is built in one step. A scan over many accounts yields to other tasks between accounts, so it sees
each account as it is when visited.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import takewhile
from operator import attrgetter
from typing import Any, Final, Protocol

import trio

from api.access.limits import request_cost
from api.context.parts import ApiContext
from api.operations.queries import state as queries_state
from api.operations.queries.merged_pages import NUMBER, Finished, Run, between, is_deep, is_whole, newest
from api.operations.responses import objects as render
from node.exchange.execution.orders import Order
from node.exchange.funds.ledger import Account
from node.exchange.machine import Machine
from node.views.tape import Fill

ROWS_PER_SLICE: Final = 2_000  # rows examined before yielding: a millisecond or two
_INSERTED: Final = attrgetter("insert_ns")
_INDEX: Final = attrgetter("log_index")
_TIME: Final = attrgetter("time_ns")


class PageRequest(Protocol):
    """A page request with a time range, both ends included."""

    @property
    def page(self) -> int: ...
    @property
    def page_size(self) -> int: ...
    @property
    def start_ns(self) -> int: ...
    @property
    def end_ns(self) -> int: ...


@dataclass(frozen=True, slots=True)
class Listing[T]:
    """A paginated list of the orders or trades of one or more accounts, newest first."""

    name: str
    asked: PageRequest
    run: Callable[[Account], Run[T]]
    scan_cost: Callable[[Account], int]  # how many rows must be examined to build a run or find the page in it
    key: Callable[[T], int]
    body: Callable[[Account, T], Any]

    def of_account(self, account: Account) -> dict[str, Any]:
        """Return the requested page of one account's orders or trades. Raises ApiError (429) if rate-limited."""
        request_cost.count_scanned(self.scan_cost(account))
        return self._page([account], [self.run(account)])

    async def of_accounts(self, accounts: Sequence[Account]) -> dict[str, Any]:
        """Return the requested page of several accounts' orders or trades. Raises ApiError (429) if rate-limited."""
        scan_costs = [self.scan_cost(account) for account in accounts]
        request_cost.count(len(accounts) + sum(scan_costs) // request_cost.SCANS_PER_ROW)
        deep = is_deep(self.asked.page, self.asked.page_size)
        runs: list[Run[T]] = []
        scanned = 0
        for account, count in zip(accounts, scan_costs, strict=True):
            if scanned >= ROWS_PER_SLICE:
                scanned = 0
                await trio.lowlevel.checkpoint()
            run = self.run(account)
            runs.append(list(run) if deep else run)
            scanned += count
        return self._page(accounts, runs)

    def _page(self, accounts: Sequence[Account], runs: Sequence[Run[T]]) -> dict[str, Any]:
        page, page_size, total = self.asked.page, self.asked.page_size, sum(map(len, runs))
        request_cost.count(max(0, min(page_size, total - (page - 1) * page_size)))
        shown = [self.body(accounts[index], row) for index, row in newest(runs, self.key, page, page_size)]
        return {self.name: shown, "total": total, "page": page, "page_size": page_size}


def _needs_all(asked: PageRequest) -> bool:
    return is_deep(asked.page, asked.page_size) or not is_whole(asked.start_ns, asked.end_ns)


def orders(machine: Machine, asked: PageRequest, *, alive: bool | None, instrument_id: str) -> Listing[Order]:
    """List the orders held in memory. Raises Refused (404) for an unknown instrument."""
    only = queries_state.instrument(machine, instrument_id) if instrument_id else None
    needs_all = only is not None or _needs_all(asked)

    def held(account: Account) -> Run[Order]:
        return account.orders.values() if alive is None else account.live.values() if alive else Finished(account)

    def run(account: Account) -> Run[Order]:
        found = held(account)
        if only is not None:
            found = [order for order in found if order.instrument is only]
        return between(found, _INSERTED, asked.start_ns, asked.end_ns)

    def scan_cost(account: Account) -> int:
        if needs_all:
            return len(held(account))
        return len(account.live) if alive is False and account.finished else 0  # open orders must be skipped

    return Listing("orders", asked, run, scan_cost, NUMBER, lambda _, order: render.order_body(order))


def trades(context: ApiContext, asked: PageRequest) -> Listing[Fill]:
    """Return a paginated list of the accounts' trades that are still in memory."""
    instruments, fills, needs_all = context.machine.instruments, context.tape.fills, _needs_all(asked)
    return Listing(
        "trades",
        asked,
        lambda account: between(_since(fills(account.account_id), asked.start_ns), _TIME, asked.start_ns, asked.end_ns),
        lambda account: len(fills(account.account_id)) if needs_all else 0,
        _INDEX,
        lambda account, fill: render.own_trade(fill, account.account_id, instruments[fill.trade.instrument_id]),
    )


def _since(fills: Run[Fill], start_ns: int) -> Run[Fill]:
    """Return the trades from `start_ns` on, without unpacking the earlier ones."""
    if start_ns <= 0:
        return fills
    return list(takewhile(lambda fill: fill.time_ns >= start_ns, reversed(fills)))[::-1]
