"""Continues lists of trades from the history. Memory holds only each account's newest trades."""

from __future__ import annotations

from itertools import takewhile
from typing import Any, Final

from api.access.limits.chunking import render_in_chunks
from api.context.parts import ApiContext
from api.operations.queries import history_lists, pagination
from api.operations.queries.busts import mark_busted
from api.operations.queries.history_pages import Row, match
from api.operations.queries.whole_lists import HistoryReader, Range, StoredPage, WholeList
from node.exchange.admin.trade_bust import busted_today, trade_key
from node.exchange.events import TradeExecuted
from node.exchange.funds.ledger import Account
from node.exchange.machine import Machine
from node.exchange.types import MONEY_SCALE, Offset
from node.views.fill import Fill

ROWS_PER_QUERY: Final = 5_000


class TradeList(WholeList):
    name = "trades"
    time_field = "trade_time_ns"
    key_column = "log_index"

    def boundary_ns(self, now_ns: int) -> int:
        fills_by_account = (self.context.tape.fills(account.account_id) for account in self.accounts)
        full = (fills for fills in fills_by_account if 0 < len(fills) == fills.length_max)
        return max((next(iter(fills)).time_ns + 1 for fills in full), default=0)

    def in_memory(self, part: Range) -> pagination.Listing[Any]:
        return pagination.trades(self.context, part)

    async def read_count(self) -> StoredPage:
        return await self._read(self.asked, 0, 1)

    async def read_older(self, part: Range, skip: int, limit: int) -> StoredPage:
        stored = await self._read(part, skip, limit)
        trades = [history_lists.fill_body(row) for row in stored.rows]
        await self.reader.retry(lambda wait_s: mark_busted(self.context, trades, self.reader.whose, wait_s))
        return stored._replace(rows=trades)

    async def _read(self, part: Range, skip: int, limit: int) -> StoredPage:
        request = {"table": "fills", "time": (part.start_ns, part.end_ns), "skip": skip, "limit": limit}
        return await self.reader.page(request, {"fills": [account.account_id for account in self.accounts]})

    def last_key(self) -> int:
        return self.context.machine.index

    def count_newer(self, key: int) -> int:
        count = 0
        for account in self.accounts:
            newest_first = reversed(self.context.tape.fills(account.account_id))
            newer = takewhile(lambda fill: fill.log_index > key, newest_first)
            count += sum(self.asked.start_ns <= fill.time_ns <= self.asked.end_ns for fill in newer)
        return count


async def of_today(context: ApiContext, account: Account, began_ns: int, most: int) -> tuple[list[Fill], bool]:
    """Return the newest `most` of an account's trades of today that have left memory, oldest first, and whether there
    are more. Raises ApiError.

    The result reflects the state at the call, although the account may trade during the queries.
    """
    machine = context.machine
    boundary_ns = TradeList(HistoryReader(context), [account], Range()).boundary_ns(machine.time_ns)
    if boundary_ns - 1 <= began_ns:
        return [], False
    at_boundary = takewhile(lambda fill: fill.time_ns < boundary_ns, context.tape.fills(account.account_id))
    resident_trades = {(fill.trade.instrument_id, fill.trade.trade_id) for fill in at_boundary}
    busted = set(busted_today(machine))
    limit = min(ROWS_PER_QUERY, context.history.queries.limits.rows_max)
    request: dict[str, Any] = {
        "table": "fills",
        "matches": [match("trading_day", machine.trading_day)],
        "time": (began_ns + 1, boundary_ns - 1),
        "before": (machine.index + 1, 0),
        "limit": limit,
    }
    fills: list[Fill] = []
    while len(fills) <= most:
        stored = await HistoryReader(context).page(request, {"fills": [account.account_id]})
        rows = [row for row in stored.rows if (row["instrument_id"], row["trade_id"]) not in resident_trades]
        fills += await render_in_chunks(rows, lambda row: fill_of(machine, row, busted))
        if len(stored.rows) < limit:
            break
        request["before"] = stored.rows[-1]["log_index"], stored.rows[-1]["seq"]
    return fills[:most][::-1], len(fills) > most


def fill_of(machine: Machine, row: Row, busted: set[str]) -> Fill:
    """Convert a history row to a trade in which only the account's own side is filled in."""
    instrument_id = row["instrument_id"]
    trade_id = row["trade_id"]
    price_ticks = int(row["price"] * MONEY_SCALE) // machine.instruments[instrument_id].terms.tick_units
    order_id = row["order_id"] or trade_id  # an expiry has no order
    fee_units = int(row["fee"] * MONEY_SCALE)
    profit_units = int(row["close_profit"] * MONEY_SCALE)
    own_side = row["account_id"], order_id, int(Offset[row["offset"]]), 0, fee_units, profit_units
    other = "", 0, 0, 0, 0, 0
    direction = 1 if row["direction"] == "BUY" else -1
    buy, sell = (own_side, other) if direction > 0 else (other, own_side)
    taker_direction = direction if row["role"] == "TAKER" else -direction
    trade = TradeExecuted(trade_id, instrument_id, price_ticks, row["volume"], taker_direction, *buy, *sell)
    return Fill(trade, row["timestamp"], row["log_index"], busted=trade_key(instrument_id, trade_id) in busted)
