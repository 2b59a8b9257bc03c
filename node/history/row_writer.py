"""Collects the history rows of one log entry, and builds the vast majority: those of orders, trades and quotes.

Orders and trades are written as the records of row blocks (`storage.row_blocks`), field by field as each table's layout
in `storage.history` lists them. Below rules level 7 the blocks are expanded, and stored as whole rows.

This module is compiled (`node.host.native`). `node.history.rows` builds the rows of all other events.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from operator import itemgetter
from typing import Any, Final

import msgspec
from librt.strings import BytesWriter, write_i32_le, write_i64_le
from mypy_extensions import i32, i64, mypyc_attr

from node.exchange import events
from node.exchange.codes import ACCEPTED, CANCELLED, EXPIRED, FILLED, LIMIT, OPEN, PARTIALLY_FILLED
from node.exchange.types import EXPIRY_REASONS
from storage import row_blocks

Stored = tuple[bytes, bytes]  # engine key and value: one row, or several rows of one entry with the same key prefix
# The columns shared by all rows of a live order: those before and those after `volume_left`.
Live = tuple[tuple[Any, ...], tuple[Any, ...]]
# The fields of `OrderAccepted` and of `TradeExecuted`. A tuple of known length is unpacked faster when compiled.
_Accepted = tuple[Any, Any, Any, Any, Any, Any, Any, Any, Any, Any, Any, Any]
_Traded = tuple[Any, Any, Any, Any, Any, Any, Any, Any, Any, Any, Any, Any, Any, Any, Any, Any, Any]

ROWS_PER_KEY_MAX: Final = 256
INT64_MAX: Final = 2**63 - 1

_ACCEPTED: Final[Any] = events.OrderAccepted
_CANCELLED: Final[Any] = events.OrderCancelled
_MODIFIED: Final[Any] = events.OrderModified
_PLAYED: Final[Any] = events.SnapshotPlayed
_TRADED: Final[Any] = events.TradeExecuted
_CREDITED: Final[Any] = events.HistoryClosed
_HISTORY_LOTS: Final[Any] = events.HistoryLotsClosed
_EXPIRY_BITS: Final[int] = sum(1 << reason for reason in EXPIRY_REASONS)
_BLOCK_FORMAT: Final[Any] = row_blocks.FORMAT
_SMALL: Final = 2**60  # compiled code compares smaller integers without creating objects
_encode: Final[Any] = msgspec.msgpack.Encoder().encode
_pack_tail: Final[Any] = struct.Struct(">QI").pack  # keys.tail, inlined
_astuple: Final[Any] = msgspec.structs.astuple
_SEQUENCE: Final = 3  # position of the sequence number in a whole row, after version, day and index
_sequence_of: Final[Any] = itemgetter(_SEQUENCE)


@mypyc_attr(acyclic=True)
class OrderTerms:
    """The columns that every row about an order repeats. `price` is in money units, or 0 if the order has none, and
    `codes` comes from `_codes`.
    """

    def __init__(
        self, account_id: object, order_id: i64, instrument_id: str, name: object, price: i64, volume: i64, codes: i64
    ) -> None:
        self.account_id = account_id
        self.order_id = order_id
        self.instrument_id = instrument_id
        self.client_order_id = name
        self.price = price
        self.volume = volume
        self.codes = codes


def _codes(price_type: i64, direction: i64, offset: i64, lasts: i64, fills: i64, source: i64) -> i64:
    """Pack an order's six one-byte columns as they appear in a record. `lasts` and `fills` are its time and volume
    conditions.
    """
    return price_type | (direction & 0xFF) << 8 | offset << 16 | lasts << 24 | fills << 32 | source << 40


def _prices(levels: list[tuple[int, int, int]], unit: int) -> list[int]:
    return [level[0] * unit for level in levels]


def _lots(levels: list[tuple[int, int, int]]) -> list[int]:
    return [level[1] for level in levels]


@mypyc_attr(acyclic=True)
class OpenBlock:
    """The rows that the current log entry adds to one table for one account or instrument.

    `prefixes` is a `rows.Prefixes`. `whole_rows` is the list in `RowWriter.rows` for the same key prefix.
    """

    def __init__(self, prefixes: Any, prefix: bytes, day: object, name: object, whole_rows: list[Any]) -> None:
        self.prefixes = prefixes
        self.prefix = prefix
        self.day = day
        self.name = name
        self.whole_rows = whole_rows
        self.records = BytesWriter()
        self.count: i64 = 0  # of records
        self.first_sequence: i64 = 0  # of the first record
        self.instrument_id = ""  # of the last record
        self.instruments: list[str] = []
        self.client_order_ids: list[object] = []

    def begin_record(self, sequence: i64) -> BytesWriter:
        """Start a record with its sequence number, and return the writer for its other fields."""
        if not self.count:
            self.first_sequence = sequence
        self.count += 1
        write_i32_le(self.records, i32(sequence))
        return self.records

    def begin_order_record(self, sequence: i64, terms: OrderTerms, left: i64, state: i64) -> BytesWriter:
        """Start a record with the fields that `orders` and `fills` share, and return the writer for the others."""
        record = self.begin_record(sequence)
        codes = terms.codes | state << 48
        if terms.instrument_id != self.instrument_id:
            codes |= 1 << 56
            self.instrument_id = terms.instrument_id
            self.instruments.append(terms.instrument_id)
        self.client_order_ids.append(terms.client_order_id)
        write_i64_le(record, codes)
        write_i64_le(record, terms.order_id)
        write_i64_le(record, terms.price)
        write_i32_le(record, i32(terms.volume))
        write_i32_le(record, i32(left))
        return record

    def take(self, index: object, time_ns: object, whole_rows: list[Any]) -> object:
        """Remove the records, and return them as an encoded `row_blocks.Block`."""
        records, instruments, ids = self.records.getvalue(), self.instruments, self.client_order_ids
        value = _encode((_BLOCK_FORMAT, self.day, index, time_ns, self.name, records, instruments, ids, whole_rows))
        self.records.truncate(0)
        instruments.clear()
        ids.clear()
        self.count, self.instrument_id = 0, ""
        return value


class TableBlocks:
    """The open blocks of one history table, by account or instrument. `prefixes` is a `rows.Prefixes`."""

    def __init__(self, prefixes: Any) -> None:
        self.prefixes = prefixes
        self.last: OpenBlock | None = None  # consecutive rows usually belong to one account


class TradeTotals:
    """The totals of one instrument's trades in a log entry. Adding them to the K-line bars at once is much cheaper than
    adding each trade.
    """

    def __init__(self, instrument_id: object, bars: Any) -> None:
        scale: tuple[int, int] = bars.scales[instrument_id]
        self.tick_units, self.tick_value = scale
        self.open_interest: int = bars.open_interest(instrument_id)
        self.open = self.high = self.low = self.close = self.volume = self.turnover = self.count = 0

    def add(self, ticks: int, volume: int, buy_offset: int, sell_offset: int) -> int:
        """Add a trade to the running totals, and return its turnover in money units. Sets `close` to the trade's
        price.
        """
        price = self.close = ticks * self.tick_units
        if not self.count:
            self.open = self.high = self.low = price
        self.high, self.low = max(self.high, price), min(self.low, price)
        turnover = ticks * volume * self.tick_value
        self.volume += volume
        self.turnover += turnover
        self.count += 1
        if buy_offset == OPEN:
            self.open_interest += volume
        if sell_offset != OPEN:
            self.open_interest -= volume
        return turnover

    def values(self) -> object:
        """Return the totals as a `node.views.candles.Totals` tuple."""
        return self.open, self.high, self.low, self.close, self.volume, self.turnover, self.count, self.open_interest


class RowWriter:
    """Builds the history rows of the current log entry, grouped by storage key prefix. It also remembers the
    terms of each live order, because later rows about that order repeat them.

    `bars` is a `node.views.bars.Bars`. The other arguments are the `rows.Prefixes` of three tables.
    """

    def __init__(self, bars: Any, orders: Any, fills: Any, trades: Any) -> None:
        self.rows: dict[bytes, list[Any]] = {}  # whole rows
        self.writing = True
        self.sequence = 0
        self.index: object = 0
        self.time_ns: object = 0
        self.credited: dict[object, int] = {}  # account -> `credited_units` of its next closing trade
        self._history_lots: dict[object, int] = {}  # account -> lots from earlier days that its next trade closes
        self._day: object = 0
        self._stores_blocks = False
        self._blocks: dict[bytes, OpenBlock] = {}
        self._stored: list[Any] = []  # keys and values of the current entry that are complete
        self._live: dict[object, OrderTerms] = {}  # by order id
        self._bars = bars
        self._totals: dict[object, TradeTotals] = {}  # by instrument, of the trades that are not in `bars` yet
        self._scaled: object = None  # the instrument whose tick size is `_tick_units`
        self._tick_units = 0
        self._orders = TableBlocks(orders)
        self._fills = TableBlocks(fills)
        self._trades = TableBlocks(trades)

    def resume(self, live: Any) -> None:
        """Restore the terms of the live orders. `live` maps each order id to a `Live` tuple."""
        self._live, self._scaled = {}, None
        for head, (time_code, fills, source) in live.values():
            account_id, order_id, instrument_id, name, direction, offset, kind, price, volume = head
            codes = _codes(kind, direction, offset, time_code, fills, source)
            self._live[order_id] = OrderTerms(account_id, order_id, instrument_id, name, price or 0, volume, codes)

    def follow(self, stores_blocks: bool) -> None:
        """Switch to a new rules level. Call this before the tables' schema versions change."""
        if not self._stores_blocks:
            self._expand()
        self._stores_blocks = stores_blocks

    def open_day(self, trading_day: object) -> None:
        self._day = trading_day
        self._orders.last = self._fills.last = self._trades.last = None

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
        """Write the history rows of a log entry's commands. A command that did not place, modify or cancel an order,
        or play a snapshot, is passed to `other_command`.
        """
        assert len(raw_commands) == len(results)
        index = 0
        for one in results:
            happened: list[Any] = one
            kind: Any = type(happened[0])
            if kind is _ACCEPTED or kind is _CANCELLED or kind is _MODIFIED or kind is _PLAYED:
                self.write_events(happened, handlers)
            else:
                other_command(raw_commands[index], happened)
            index += 1  # noqa: SIM113 (enumerate is slow when compiled for an unknown type)
        self._update_bars()

    def write_events(self, happened: list[Any], handlers: dict[Any, Callable[[Any], None]]) -> None:
        """Write the history rows of one command's events. Order and trade events are handled here; `handlers` maps
        other event types to the functions that write their rows.
        """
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
            elif kind is _CREDITED:
                if self.writing:
                    self.credited[event.account_id] = event.credited_units
            elif kind is _HISTORY_LOTS:
                if self.writing:
                    self._history_lots[event.account_id] = event.volume
            else:
                handler = handlers.get(kind)
                if handler is not None:  # it may read or change the bars and the tick sizes
                    self._update_bars()
                    self._scaled = None
                    handler(event)

    def put(self, prefixes: Any, name: object, columns: tuple[Any, ...]) -> None:
        """Add a whole row for an account or instrument to the table of `prefixes`."""
        head: tuple[Any, ...] = (prefixes.version, self._day, self.index, self.next_sequence(), self.time_ns)
        row, items_max = head + columns, prefixes.items_max
        self.rows.setdefault(prefixes[name], []).append(row if items_max is None else row[:items_max])

    def write_quotes(self, quotes: Any, tops: Any, books: Any) -> None:
        """Write each `Quote` to the tables of best prices and of book snapshots, given by their `rows.Prefixes`."""
        for name, top, bids, asks, day in quotes:
            scale: tuple[int, int] = self._bars.scales[name]
            unit, value = scale
            if top is not None:
                best: tuple[int, int, int, int] = top
                bid, bid_lots, ask, ask_lots = best
                bid_units, ask_units = bid * unit if bid_lots else None, ask * unit if ask_lots else None
                self.put(tops, name, (name, bid_units, bid_lots, ask_units, ask_lots))
            if bids is not None and asks is not None and day is not None:
                last, high, low, volume, turnover, open_interest = day
                self.put(books, name, (
                    name, _prices(bids, unit), _lots(bids), _prices(asks, unit), _lots(asks), last * unit,
                    high * unit or None, low * unit or None, volume, clamp_int64(turnover * value), open_interest,
                ))  # fmt: skip

    def _update_bars(self) -> None:
        if self._totals:
            for instrument_id, totals in self._totals.items():
                self._bars.add(instrument_id, totals.values())
            self._totals.clear()

    def _block(self, table: TableBlocks, name: object) -> OpenBlock:
        """Return the open block of an account or instrument, with room for one more record."""
        block = table.last
        if block is None or block.name is not name:
            prefix: bytes = table.prefixes[name]
            block = self._blocks.get(prefix)
            if block is None:
                whole_rows = self.rows.setdefault(prefix, [])
                block = self._blocks[prefix] = OpenBlock(table.prefixes, prefix, self._day, name, whole_rows)
            table.last = block
        if block.count + len(block.whole_rows) >= ROWS_PER_KEY_MAX and self._stores_blocks:
            self._store_block(block)
            self._store_rows(block.prefix, block.whole_rows)
            block.whole_rows.clear()
        return block

    def _expand(self) -> None:
        """Turn all records into whole rows with their table's current schema version."""
        for block in self._blocks.values():
            if block.count:
                version, items_max = block.prefixes.version, block.prefixes.items_max
                for row in block.prefixes.table.decode(block.take(self.index, self.time_ns, [])):
                    block.whole_rows.append([version, *row][:items_max])
                block.whole_rows.sort(key=_sequence_of)

    def _store_block(self, block: OpenBlock) -> None:
        """Encode a block's records, if any, with as many of its whole rows as fit. The rows that remain are later than
        all records.
        """
        if block.count:
            sequence, room = block.first_sequence, ROWS_PER_KEY_MAX - block.count
            whole_rows = block.whole_rows
            if whole_rows:
                sequence = min(sequence, whole_rows[0][_SEQUENCE])
                whole_rows = whole_rows[:room]
                del block.whole_rows[:room]
            value = block.take(self.index, self.time_ns, whole_rows)
            self._stored.append((block.prefix + _pack_tail(self.index, sequence), value))

    def _store_rows(self, prefix: bytes, rows: list[Any]) -> None:
        if len(rows) == 1:
            self._stored.append((prefix + _pack_tail(self.index, rows[0][_SEQUENCE]), _encode(rows[0])))
            return
        for first in range(0, len(rows), ROWS_PER_KEY_MAX):
            together = rows[first : first + ROWS_PER_KEY_MAX]
            self._stored.append((prefix + _pack_tail(self.index, together[0][_SEQUENCE]), _encode(together)))

    def take_stored(self) -> list[Any]:
        """Remove the current log entry's history rows from the buffer, and return them as storage keys and values.

        Rows with the same prefix share one key, which carries the first row's sequence number, because storing a key
        costs several times as much as building a row.
        """
        if self._stores_blocks:
            for block in self._blocks.values():
                self._store_block(block)
        else:
            self._expand()
        for prefix, rows in self.rows.items():
            if rows:
                self._store_rows(prefix, rows)
        self.rows.clear()
        self._blocks.clear()
        self._orders.last = self._fills.last = self._trades.last = None
        found, self._stored = self._stored, []
        return found

    def _price(self, instrument_id: object, ticks: int) -> int:
        if instrument_id is not self._scaled:
            self._scaled, self._tick_units = instrument_id, self._bars.scales[instrument_id][0]
        return ticks * self._tick_units

    def _accepted(self, event: Any) -> None:
        fields: _Accepted = _astuple(event)
        order_id, account_id, instrument_id, name, direction, offset, kind, ticks, volume, time_code, fills, source = (
            fields
        )
        price_type: i64 = kind
        price = self._price(instrument_id, ticks) if price_type == LIMIT else 0
        codes = _codes(price_type, direction, offset, time_code, fills, source)
        terms = self._live[order_id] = OrderTerms(account_id, order_id, instrument_id, name, price, volume, codes)
        self._order_row(terms, terms.volume, ACCEPTED, 0, 0)

    def _modified(self, event: Any) -> None:
        terms = self._live[event.order_id]
        left: int = event.volume_left
        terms.price, terms.volume = self._price(terms.instrument_id, event.price_ticks), event.volume
        self._order_row(terms, left, ACCEPTED if left == terms.volume else PARTIALLY_FILLED, 1, 0)
        if terms.codes & 0xFF != LIMIT:
            # For an order placed without a price, a machine restored from a snapshot cannot tell this price from the
            # effective one, so later rows omit it.
            terms.price = 0

    def _cancelled(self, event: Any) -> None:
        order_id = event.order_id
        reason: int = event.reason
        terms = self._live[order_id]
        del self._live[order_id]
        self._order_row(terms, event.volume_left, EXPIRED if _EXPIRY_BITS >> reason & 1 else CANCELLED, 2, reason)

    def _order_row(self, terms: OrderTerms, left: i64, state: i64, event: int, reason: int) -> None:
        if self.writing:
            block = self._block(self._orders, terms.account_id)
            record = block.begin_order_record(self.next_sequence(), terms, left, state)
            record.append(event)
            record.append(reason)

    def _traded(self, trade: Any) -> None:
        fields: _Traded = _astuple(trade)
        (
            number, instrument_id, ticks, lots, direction, _, buy_id, buy_offset, buy_left, buy_fee, buy_profit,
            _, sell_id, sell_offset, sell_left, sell_fee, sell_profit,
        ) = fields  # fmt: skip
        totals = self._totals.get(instrument_id)
        if totals is None:
            totals = self._totals[instrument_id] = TradeTotals(instrument_id, self._bars)
        trade_id: int = number
        volume: int = lots
        taker: int = direction
        turnover = clamp_int64(totals.add(ticks, volume, buy_offset, sell_offset))
        if self.writing:
            record = self._block(self._trades, instrument_id).begin_record(self.next_sequence())
            write_i64_le(record, trade_id)
            write_i64_le(record, totals.close)
            write_i64_le(record, volume)
            write_i64_le(record, turnover)
            record.append(taker & 0xFF)
            write_i64_le(record, totals.open_interest)
        # Orders of a simulated or replayed market have no order id and get no row.
        has_buyer, has_seller = bool(buy_id), bool(sell_id)
        both = trade_id, totals.close, volume, turnover, 0 if has_buyer and has_seller else 1
        if has_buyer:
            self._fill(both, taker > 0, buy_id, buy_left, buy_fee, buy_profit)
        if has_seller:
            self._fill(both, taker <= 0, sell_id, sell_left, sell_fee, sell_profit)

    def _fill(
        self, both: tuple[int, int, int, int, int], takes: bool, order_id: object, left: int, fee: int, profit: int
    ) -> None:
        """Write the history row for one side of a trade. `both` has the columns that the two sides share."""
        terms = self._live[order_id]
        if not left:
            del self._live[order_id]
        if self.writing:
            trade_id, price, volume, turnover, counterparty = both
            account_id = terms.account_id
            block = self._block(self._fills, account_id)
            record = block.begin_order_record(self.next_sequence(), terms, left, PARTIALLY_FILLED if left else FILLED)
            write_i64_le(record, trade_id)
            record.append(1 if takes else 0)
            write_i64_le(record, price)
            write_i32_le(record, volume)
            write_i64_le(record, turnover)
            write_i64_le(record, fee)
            write_i64_le(record, profit)
            write_i64_le(record, clamp_int64(profit + self.credited.pop(account_id, 0)) if self.credited else profit)
            write_i32_le(record, self._history_lots.pop(account_id, 0) if self._history_lots else 0)
            record.append(counterparty)


def clamp_int64(units: int) -> int:
    """Clamp a value to the range of a 64-bit integer column, which a day's turnover or a rejected price can exceed."""
    if -_SMALL < units < _SMALL:
        return units
    return min(max(units, -INT64_MAX), INT64_MAX)
