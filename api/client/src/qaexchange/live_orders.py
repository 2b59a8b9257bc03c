"""Reads all numbered pages of an account's live orders, although orders start and end meanwhile.

Both shift the pages, and a plain loop would skip an order. But new orders come first in the list, so the orders that
have not been read always lie among its last places. The reader therefore counts its progress from the end.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from qaexchange.models import Order, OrderPage
from qaexchange.paging import PAGE_SIZE

OVERLAP: Final = 20  # so many orders may end between two requests without wasting the second


class LiveOrders:
    """Says which page to fetch next, and collects every order that stays live throughout."""

    def __init__(self) -> None:
        self.page = 1
        self.page_size = PAGE_SIZE
        self.is_complete = False
        self._found: dict[str, Order] = {}
        self._unread: int | None = None  # places at the end of the list

    def add(self, response: OrderPage) -> None:
        """Take the response for `page` and `page_size`."""
        self._found |= {order.order_id: order for order in response.items}
        total = response.total
        unread = total if self._unread is None else min(total, self._unread)
        if (self.page - 1) * self.page_size <= total - unread:
            unread = min(unread, total - self.page * self.page_size)
        self._unread = unread
        self.is_complete = unread <= 0
        start = max(0, total - unread - OVERLAP)
        # Of the pages that contain `start`, take the one that reaches furthest.
        self.page_size = max(range(PAGE_SIZE, 0, -1), key=lambda size: size - start % size)
        self.page = start // self.page_size + 1

    def newest_first(self) -> list[Order]:
        return [self._found[order_id] for order_id in sorted(self._found, reverse=True)]


async def read_live_orders(fetch: Callable[..., Awaitable[OrderPage]]) -> list[Order]:
    """Return the orders of all pages, newest first. `fetch` takes `alive`, `page` and `page_size`."""
    orders = LiveOrders()
    while not orders.is_complete:
        orders.add(await fetch(alive=True, page=orders.page, page_size=orders.page_size))
    return orders.newest_first()
