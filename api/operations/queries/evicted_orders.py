"""Reads the orders that have left memory from the history.

Finished orders leave memory in the order in which they finished. Every evicted order was therefore placed no later than
the oldest one in memory finished. Orders from before that boundary can still be in memory, because they lived longer.
The history merges those with its own.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import takewhile
from typing import Any

import trio

from api.access.identity.principal import order_number
from api.access.limits import request_cost
from api.base.errors import Refused
from api.context.parts import ApiContext
from api.operations.queries import history_lists, pagination
from api.operations.queries import state as queries_state
from api.operations.queries.history_pages import Row, match
from api.operations.queries.whole_lists import HistoryReader, Range, StoredPage, WholeList
from api.operations.responses import objects as render
from node.exchange import rejects, types
from node.exchange.execution.evictions import may_lack_orders
from node.exchange.execution.orders import Order
from node.exchange.funds.ledger import Account


class OrderList(WholeList):
    name = "orders"
    time_field = "insert_time_ns"
    key_column = "order_id"

    def __init__(
        self,
        reader: HistoryReader,
        accounts: Sequence[Account],
        request: pagination.PageRequest,
        *,
        alive: bool | None = None,
        instrument_id: str = "",
    ) -> None:
        """Raises Refused (404) for an unknown instrument."""
        super().__init__(reader, accounts, request)
        self._alive = alive
        self._instrument_id = ""
        if instrument_id:
            self._instrument_id = queries_state.instrument(self.context.machine, instrument_id).instrument_id

    def boundary_ns(self, now_ns: int) -> int:
        if self._alive:
            return 0
        lacking = (account for account in self.accounts if may_lack_orders(self.context.machine, account))
        return max((_boundary_ns(account, now_ns) for account in lacking), default=0)

    def in_memory(self, part: Range) -> pagination.Listing[Order]:
        return pagination.orders(self.context.machine, part, alive=self._alive, instrument_id=self._instrument_id)

    async def read_count(self) -> StoredPage:
        boundary_ns = self.boundary_ns(self.context.machine.time_ns)
        resident = await self._resident_before(boundary_ns)
        matching = [order for order in resident if self._passes_filters(order)]
        return await self._read_merged(self.asked, 0, 1, resident, matching)

    async def read_older(self, part: Range, skip: int, limit: int) -> StoredPage:
        resident = await self._resident_before(part.end_ns + 1)
        candidates = (order for order in resident if self._alive is None or not order.alive)
        matching = {order.order_id: order for order in candidates if self._passes_filters(order)}
        stored = await self._read_merged(part, skip, limit, resident, [*matching.values()])
        bodies: list[Any] = []
        for row in stored.rows:
            order = matching.get(row["order_id"])
            bodies.append(history_lists.order_body(self.context, row) if order is None else render.order_body(order))
        return stored._replace(rows=bodies)

    async def _resident_before(self, time_ns: int) -> list[Order]:
        """Return the orders in memory that were placed before a time."""
        resident: list[Order] = []
        yielded_at = 0
        for account in self.accounts:
            if len(resident) - yielded_at >= pagination.ROWS_PER_SLICE:  # each turn takes long on a busy node
                yielded_at = len(resident)
                await trio.lowlevel.checkpoint()
            older = [*takewhile(lambda order: order.insert_ns < time_ns, account.orders.values())]
            request_cost.count_scanned(len(older))
            resident += older
        return resident

    async def _read_merged(
        self, part: Range, skip: int, limit: int, resident: list[Order], matching: list[Order]
    ) -> StoredPage:
        """Read a page from the history, in which `matching` takes the place of the history's rows for `resident`."""
        matches = [match("instrument_id", self._instrument_id)] if self._instrument_id else []
        if resident:
            matches.append(match("order_id", *(order.order_id for order in resident), negated=True))
        request = {
            "matches": matches,
            "time": (part.start_ns, part.end_ns),
            "skip": skip,
            "limit": limit,
            "extra_orders": [order.order_id for order in matching],
        }
        return await _read(self.reader, self.accounts, request)

    def _passes_filters(self, order: Order) -> bool:
        is_in_range = self.asked.start_ns <= order.insert_ns <= self.asked.end_ns
        return is_in_range and self._instrument_id in ("", order.instrument.instrument_id)

    def last_key(self) -> int:
        return self.context.machine.order_count

    def count_newer(self, key: int) -> int:
        count = 0
        for account in self.accounts:
            newer = takewhile(lambda order: order.order_id > key, reversed(account.orders.values()))
            count += sum(map(self._passes_filters, newer))
        return count

    def count_hidden(self) -> int:
        if self._alive is None:
            return 0
        return sum(self._passes_filters(order) for account in self.accounts for order in account.live.values())

    def filters(self) -> str:
        return self._instrument_id


def _boundary_ns(account: Account, now_ns: int) -> int:
    """Return a time before which all of an account's evicted orders were placed."""
    return (account.finished[0].update_ns if account.finished else now_ns) + 1


async def newest(context: ApiContext, account: Account, most: int) -> list[render.OrderView]:
    """Return the evicted orders that an account needs to have `most` finished ones, oldest first. Raises ApiError."""
    if len(account.finished) >= most or not may_lack_orders(context.machine, account):
        return []
    reader = HistoryReader(context)
    total = await OrderList(reader, [account], Range()).total()
    room = most - len(account.finished)
    if room <= 0 or (total is not None and total <= len(account.orders)):
        return []
    request = {
        "matches": [match("order_id", *account.orders, negated=True)] if account.orders else [],
        "time": (0, _boundary_ns(account, context.machine.time_ns) - 1),
        "limit": room,
    }
    stored = await _read(reader, [account], request)
    return [_view(account, row) for row in reversed(stored.rows)]


async def one(reader: HistoryReader, account: Account, order_id: str | int) -> dict[str, Any]:
    """Read one of an account's orders from the history. Raises ApiError."""
    request = {"limit": 1, "matches": [match("order_id", order_number(order_id))]}
    stored = await _read(reader, [account], request)
    if not stored.rows:
        raise Refused(rejects.ORDER_NOT_FOUND, f"order_id {order_id!r}", zh=str(order_id))
    return history_lists.order_body(reader.context, stored.rows[0])


async def view(context: ApiContext, accounts: Sequence[Account], order_id: int) -> render.OrderView | None:
    """Read an order of one of the accounts from the history, or return None if they never had it. Raises ApiError."""
    request = {"limit": 1, "matches": [match("order_id", order_id)]}
    rows = (await _read(HistoryReader(context, accounts[0].user.user_id), accounts, request)).rows
    return _view(context.machine.accounts[rows[0]["account_id"]], rows[0]) if rows else None


async def _read(reader: HistoryReader, accounts: Sequence[Account], request: dict[str, Any]) -> StoredPage:
    account_ids = [account.account_id for account in accounts]
    request = {"table": "order_states", "view": "orders"} | request
    return await reader.page(request, {"orders": account_ids, "fills": account_ids})


def _view(account: Account, row: Row) -> render.OrderView:
    """Convert an order's row from the history to a view whose tick is one money unit."""
    price, cost = (int((row[name] or 0) * types.MONEY_SCALE) for name in ("order_price", "cost"))
    return render.OrderView(
        row["order_id"], row["client_order_id"], account.account_id, account.user.user_id, row["instrument_id"], 1,
        1 if row["direction"] == "BUY" else -1, types.Offset[row["offset"]], types.PriceType[row["price_type"]], price,
        row["order_volume"], row["volume_left"], cost, types.TimeCondition[row["time_condition"]],
        types.VolumeCondition[row["volume_condition"]], 0, False, 0, types.OrderSource[row["source"]],
        types.OrderState[row["state"]], types.CancelReason[row["reason"]] if row["reason"] else 0, row["inserted"],
        row["updated"],
    )  # fmt: skip
