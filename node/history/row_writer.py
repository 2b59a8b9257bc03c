"""Collects the history rows of one log entry, and builds the rows for orders and trades, which are the vast majority.

This module is compiled (`node.native`). `node.history.rows` builds the rows of all other events.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Any, Final

import msgspec

from node.exchange import events
from node.exchange.types import EXPIRY_REASONS, OrderState

Stored = tuple[bytes, bytes]  # engine key and value: one row, or several rows of one entry with the same key prefix
# The columns shared by all rows of a live order: those before and those after `volume_left`.
Live = tuple[tuple[Any, ...], tuple[Any, ...]]
# The same as one tuple, in the order of the fields of `OrderAccepted`, with the price in money units or None.
Terms = tuple[Any, Any, Any, Any, Any, Any, Any, Any, Any, Any, Any, Any]

ACCEPTED: Final = int(OrderState.ACCEPTED)
PARTIAL: Final = int(OrderState.PARTIALLY_FILLED)
FILLED: Final = int(OrderState.FILLED)
CANCELLED: Final = int(OrderState.CANCELLED)
EXPIRED: Final = int(OrderState.EXPIRED)
LIMIT: Final = 0
OPEN: Final = 0
ROWS_PER_KEY_MAX: Final = 256

_ACCEPTED: Final[Any] = events.OrderAccepted
_CANCELLED: Final[Any] = events.OrderCancelled
_MODIFIED: Final[Any] = events.OrderModified
_TRADED: Final[Any] = events.TradeExecuted
_EXPIRY_REASONS: Final[Any] = frozenset(map(int, EXPIRY_REASONS))
_encode: Final[Any] = msgspec.msgpack.Encoder().encode
_pack_tail: Final[Any] = struct.Struct(">QI").pack  # keys.tail, inlined
_astuple: Final[Any] = msgspec.structs.astuple
_PRICE: Final = 7  # position in `Terms`
_SEQUENCE: Final = 3  # position of the sequence number in a row, after version, day and index


class TableRows:
    """Collects the rows that the current log entry adds to one history table, grouped by account or instrument.

    `prefixes` is a `rows.Prefixes`.
    """

    def __init__(self, prefixes: Any, all_rows: dict[bytes, list[Any]]) -> None:
        self._prefixes = prefixes
        self._all_rows = all_rows
        self._by_name: dict[object, list[Any]] = {}
        self.version: object = prefixes.version
        self._items_max: Any = prefixes.items_max

    def reset(self) -> None:
        """Clear the table's cached row lists and row version. Call this when the log entry, the trading day or the
        rules level changes.
        """
        self._by_name.clear()
        self.version, self._items_max = self._prefixes.version, self._prefixes.items_max

    def add(self, name: object, row: Any) -> None:
        rows = self._by_name.get(name)
        if rows is None:
            rows = self._by_name[name] = self._all_rows.setdefault(self._prefixes[name], [])
        rows.append(row if self._items_max is None else row[: self._items_max])


class TradeTotals:
    """The totals of one instrument's consecutive trades. Adding them to the K-line bars at once is much cheaper than
    adding each trade.
    """

    def __init__(self, instrument_id: str, bars: Any) -> None:
        self.instrument_id = instrument_id
        scale: tuple[int, int] = bars.scales[instrument_id]
        self.tick_units, self.tick_value = scale
        self.open_interest: int = bars.open_interest(instrument_id)
        self.open = self.high = self.low = self.close = self.volume = self.turnover = self.count = 0

    def add(self, trade: Any) -> int:
        """Add a trade to the running totals, and return its turnover in money units. Sets `close` to the trade's
        price.
        """
        ticks: int = trade.price_ticks
        volume: int = trade.volume
        price = self.close = ticks * self.tick_units
        if not self.count:
            self.open = self.high = self.low = price
        self.high, self.low = max(self.high, price), min(self.low, price)
        turnover = ticks * volume * self.tick_value
        self.volume += volume
        self.turnover += turnover
        self.count += 1
        if trade.buy_offset == OPEN:
            self.open_interest += volume
        if trade.sell_offset != OPEN:
            self.open_interest -= volume
        return turnover

    def values(self) -> object:
        """Return the totals as a `node.market.candles.Totals` tuple."""
        return self.open, self.high, self.low, self.close, self.volume, self.turnover, self.count, self.open_interest


class RowWriter:
    """Builds the history rows of the current log entry, grouped by storage key prefix. It also remembers the fields of
    each live order, because later rows about that order repeat them.

    `bars` is a `node.market.bars.Bars`. The other arguments are the `rows.Prefixes` of three tables.
    """

    def __init__(self, bars: Any, orders: Any, fills: Any, trades: Any) -> None:
        self.rows: dict[bytes, list[Any]] = {}
        self.writing = True
        self.sequence = 0
        self.day: object = 0
        self.index: object = 0
        self.time_ns: object = 0
        self.credited: dict[object, int] = {}  # account -> `credited_units` of its next closing trade
        self.history_lots: dict[object, int] = {}  # account -> lots from earlier days that its next trade closes
        self._live: dict[object, Any] = {}  # `Terms` by order id
        self._bars = bars
        self._totals: TradeTotals | None = None  # totals of the trades that have not been added to `bars` yet
        self._orders = TableRows(orders, self.rows)
        self._fills = TableRows(fills, self.rows)
        self._trades = TableRows(trades, self.rows)

    def resume(self, live: Any) -> None:
        """Restore the saved fields of the live orders. `live` maps each order id to a `Live` tuple."""
        self._live = {order_id: (head[1], head[0], *head[2:], *tail) for order_id, (head, tail) in live.items()}

    def reset(self) -> None:
        """Clear the cached storage key prefixes and row format versions of the order, fill and trade tables."""
        self._orders.reset()
        self._fills.reset()
        self._trades.reset()

    def begin_entry(self, index: object, time_ns: object, writing: bool) -> None:
        self.index, self.time_ns, self.writing, self.sequence = index, time_ns, writing, 0

    def next_sequence(self) -> int:
        """Return the next sequence number for a history row of the current log entry."""
        self.sequence += 1
        return self.sequence - 1

    def write_commands(
        self,
        raw_commands: Any,
        results: Any,
        handlers: dict[Any, Callable[[Any], None]],
        other_command: Callable[[Any, Any], None],
    ) -> None:
        """Write the history rows of a log entry's commands. A command that did not place, modify or cancel an order is
        passed to `other_command`.
        """
        assert len(raw_commands) == len(results)
        place = 0
        for one in results:
            happened: list[Any] = one
            kind: Any = type(happened[0])
            if kind is _ACCEPTED or kind is _CANCELLED or kind is _MODIFIED:
                self._write_events(happened, handlers)
            else:
                self._update_bars()
                other_command(raw_commands[place], happened)
            place += 1  # noqa: SIM113 (enumerate is slow when compiled for an unknown type)
        self._update_bars()

    def write_events(self, happened: list[Any], handlers: dict[Any, Callable[[Any], None]]) -> None:
        """Write the history rows of one command's events. Order and trade events are handled here; `handlers` maps
        other event types to the functions that write their rows.
        """
        self._write_events(happened, handlers)
        self._update_bars()

    def _write_events(self, happened: list[Any], handlers: dict[Any, Callable[[Any], None]]) -> None:
        for event in happened:
            kind: Any = type(event)
            if kind is _ACCEPTED:
                self._accepted(event)
            elif kind is _CANCELLED:
                self._cancelled(event)
            elif kind is _TRADED:
                self._traded(event)
            elif kind is _MODIFIED:
                self._modified(event)
            else:
                handler = handlers.get(kind)
                if handler is not None:
                    self._update_bars()
                    handler(event)

    def _update_bars(self) -> None:
        totals, self._totals = self._totals, None
        if totals is not None:
            self._bars.add(totals.instrument_id, totals.values())

    def take_stored(self) -> list[Any]:
        """Remove the current log entry's history rows from the buffer, and return them as storage keys and values.

        Rows with the same prefix share one key, which carries the first row's sequence number, because storing a key
        costs several times as much as building a row.
        """
        found: list[Any] = []
        for prefix, rows in self.rows.items():
            if len(rows) == 1:
                found.append((prefix + _pack_tail(self.index, rows[0][_SEQUENCE]), _encode(rows[0])))
                continue
            for first in range(0, len(rows), ROWS_PER_KEY_MAX):
                together = rows[first : first + ROWS_PER_KEY_MAX]
                found.append((prefix + _pack_tail(self.index, together[0][_SEQUENCE]), _encode(together)))
        self.rows.clear()
        self.reset()
        return found

    def _price(self, instrument_id: object, ticks: Any) -> object:
        return ticks * self._bars.scales[instrument_id][0]

    def _accepted(self, event: Any) -> None:
        terms: Terms = _astuple(event)
        order_id, _, instrument_id, _, _, _, price_type, ticks, volume, _, _, _ = terms
        price = None if price_type else self._price(instrument_id, ticks)
        self._live[order_id] = terms = _with(terms, price, volume)
        self._order_row(terms, price, volume, ACCEPTED, 0, None)

    def _modified(self, event: Any) -> None:
        terms: Terms = self._live[event.order_id]
        order_id, _, instrument_id, _, _, _, price_type, _, _, _, _, _ = terms
        price, left = self._price(instrument_id, event.price_ticks), event.volume_left
        # For an order placed without a price, a machine restored from a snapshot cannot tell this price from the
        # effective one, so later rows omit it.
        self._live[order_id] = terms = _with(terms, None if price_type else price, event.volume)
        self._order_row(terms, price, left, ACCEPTED if left == event.volume else PARTIAL, 1, None)

    def _cancelled(self, event: Any) -> None:
        order_id, reason = event.order_id, event.reason
        terms: Terms = self._live[order_id]
        del self._live[order_id]
        self._order_row(
            terms, terms[_PRICE], event.volume_left, EXPIRED if reason in _EXPIRY_REASONS else CANCELLED, 2, reason
        )

    def _order_row(self, terms: Terms, price: object, left: object, state: int, event: int, reason: object) -> None:
        if self.writing:
            (
                order_id,
                account_id,
                instrument_id,
                name,
                direction,
                offset,
                price_type,
                _,
                volume,
                lasts,
                fills,
                source,
            ) = terms
            row = (
                self._orders.version, self.day, self.index, self.next_sequence(), self.time_ns, account_id, order_id,
                instrument_id, name, direction, offset, price_type, price, volume, left, lasts, fills, source, state,
                event, reason, None, None,
            )  # fmt: skip
            self._orders.add(account_id, row)

    def _traded(self, trade: Any) -> None:
        instrument_id: str = trade.instrument_id
        totals = self._totals
        if totals is None or totals.instrument_id != instrument_id:
            self._update_bars()
            totals = self._totals = TradeTotals(instrument_id, self._bars)
        turnover: object = totals.add(trade)
        price: object = totals.close
        taker: int = trade.taker_direction
        if self.writing:
            row = (
                self._trades.version, self.day, self.index, self.next_sequence(), self.time_ns, instrument_id,
                trade.trade_id, price, trade.volume, turnover, taker, totals.open_interest,
            )  # fmt: skip
            self._trades.add(instrument_id, row)
        self._fill(
            trade, price, turnover, taker > 0, trade.buy_order_id, trade.buy_left, trade.buy_fee_units,
            trade.buy_close_profit_units,
        )  # fmt: skip
        self._fill(
            trade, price, turnover, taker <= 0, trade.sell_order_id, trade.sell_left, trade.sell_fee_units,
            trade.sell_close_profit_units,
        )  # fmt: skip

    def _fill(
        self,
        trade: Any,
        price: object,
        turnover: object,
        takes: bool,
        order_id: Any,
        left: int,
        fee: object,
        profit: Any,
    ) -> None:
        """Write the history row for the buyer's or the seller's side of a trade.

        Orders of a simulated or replayed market have no order id and get no row.
        """
        if not order_id:
            return
        terms: Terms = self._live[order_id]
        if not left:
            del self._live[order_id]
        if self.writing:
            _, account_id, instrument_id, name, direction, offset, price_type, limit, volume, lasts, fills, source = (
                terms
            )
            row = (
                self._fills.version, self.day, self.index, self.next_sequence(), self.time_ns, account_id, order_id,
                instrument_id, name, direction, offset, price_type, limit, volume, left, lasts, fills, source,
                PARTIAL if left else FILLED, trade.trade_id, 1 if takes else 0, price, trade.volume, turnover, fee,
                profit, profit + self.credited.pop(account_id, 0) if self.credited else profit,
                self.history_lots.pop(account_id, 0) if self.history_lots else 0,
                None if trade.buy_order_id and trade.sell_order_id else 1,
            )  # fmt: skip
            self._fills.add(account_id, row)


def _with(terms: Terms, price: object, volume: object) -> Terms:
    """Return a copy of an order's tuple of fields, with a new price and volume."""
    order_id, account_id, instrument_id, name, direction, offset, price_type, _, _, lasts, fills, source = terms
    return order_id, account_id, instrument_id, name, direction, offset, price_type, price, volume, lasts, fills, source
