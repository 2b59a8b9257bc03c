"""Paginates the orders or trades of several accounts by merging their sorted lists, without reading them in full."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator, Reversible, Sequence, Sized
from heapq import merge
from itertools import islice, repeat
from operator import attrgetter
from typing import Final, Protocol

from api.base.schemas.trading import INT64_MAX
from node.exchange.execution.orders import Order
from node.exchange.funds.ledger import Account

NUMBER: Final = attrgetter("order_id")
WALKED_MAX: Final = 1_000  # rows to skip one by one; beyond this, a binary search is cheaper


class Run[T](Sized, Reversible[T], Protocol):
    """One account's orders or trades, sorted oldest first."""


class Finished:
    """An account's finished orders in id order. `Account.finished` keeps them in the order in which they finished."""

    def __init__(self, account: Account) -> None:
        self._account = account

    def __len__(self) -> int:
        return len(self._account.finished)

    def __iter__(self) -> Iterator[Order]:
        return iter(sorted(self._account.finished, key=NUMBER))

    def __reversed__(self) -> Iterator[Order]:
        return (order for order in reversed(self._account.orders.values()) if not order.alive)


def newest[T](runs: Sequence[Run[T]], key: Callable[[T], int], page: int, page_size: int) -> list[tuple[int, T]]:
    """Merge several accounts' sorted lists (`runs`), and return one page of (list index, item), newest first.

    On a tie the earlier list comes first. The cost depends on the page size and the number of lists, not on their
    length, so a request for one item out of a million does not stall the node.
    """
    skipped = (page - 1) * page_size
    if skipped >= sum(map(len, runs)):
        return []
    if is_deep(page, page_size):
        runs, skipped = _cut(runs, key, skipped, page_size)
    placed = [zip(repeat(index), reversed(run), strict=False) for index, run in enumerate(runs) if run]
    merged = merge(*placed, key=lambda row: key(row[1]), reverse=True)
    return list(islice(merged, skipped, skipped + page_size))


def is_deep(page: int, page_size: int) -> bool:
    """Return True if the requested page is so far into the results that it must be found by binary search.

    A binary search needs lists, so the caller must not pass iterators to the function `newest` for such a page.
    """
    return (page - 1) * page_size > WALKED_MAX


def _cut[T](runs: Sequence[Run[T]], key: Callable[[T], int], skipped: int, wanted: int) -> tuple[list[list[T]], int]:
    """Trim each account's sorted list to the items that can be on the requested page of the merged list.

    `skipped` is the number of items on earlier pages. Return the trimmed lists, and how many of those items they still
    contain because their sort keys tie.
    """
    rows = [run if isinstance(run, list) else list(run) for run in runs]
    filled = [run for run in rows if run]

    def newer(bound: int) -> int:
        return sum(len(run) - bisect_right(run, bound, key=key) for run in filled)

    bound = bisect_left(range(max(key(run[-1]) for run in filled)), -skipped, key=lambda one: -newer(one))
    skipped -= newer(bound)
    ends = (bisect_right(run, bound, key=key) for run in rows)
    return [run[max(0, end - skipped - wanted) : end] for run, end in zip(rows, ends, strict=True)], skipped


def is_whole(start_ns: int, end_ns: int) -> bool:
    return start_ns <= 0 and end_ns == INT64_MAX


def between[T](run: Run[T], time_ns: Callable[[T], int], start_ns: int, end_ns: int) -> Run[T]:
    """Return the items of a list, sorted by time, that are within a time range. Both ends are included."""
    if is_whole(start_ns, end_ns):
        return run
    rows = list(run)
    return rows[bisect_left(rows, start_ns, key=time_ns) : bisect_right(rows, end_ns, key=time_ns)]
