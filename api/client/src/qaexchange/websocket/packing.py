"""The compact WebSocket format for batches of orders and events, as rows of values or as binary records.

It takes less CPU on the client and the server than one message per order. See api/ws/PROTOCOL.md.
"""

from __future__ import annotations

import re
import struct
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from decimal import Context, Decimal
from functools import cached_property, lru_cache
from itertools import count, islice
from typing import Any, Final

from msgspec import UNSET, Struct, ValidationError, convert
from msgspec.structs import astuple

from qaexchange.bodies.events import OrderEvent, TradeEvent
from qaexchange.bodies.orders import Fill
from qaexchange.bodies.packed import (
    FILL,
    ORDER,
    REQUEST,
    RESULT,
    TRADE,
    UNITS_PER_ONE,
    PackedEvents,
    PackedRecords,
    PackedResults,
)
from qaexchange.codec import Form
from qaexchange.models import Cancel, Modify, NewOrder, OrderResult
from qaexchange.websocket import wire
from qaexchange.websocket.link import LinkLost

FIELD_NAMES_BYTES: Final = 200  # an ordinary message is longer than its row by at most this much
HEAD_BYTES_MIN: Final = 29  # size of a packed frame without its rows, at least...
HEAD_BYTES_MAX: Final = 80  # ...and at most
NUMBERS_BYTES: Final = 32  # a request's volume and price as text are longer than its record by at most this much
RECORDS_MIN: Final = 32  # fewer requests are cheaper as rows
ID_DIGITS: Final = 10  # order and trade numbers are padded to this length
DECIMALS_CACHED: Final = 4_096
MALFORMED: Final = (IndexError, ValueError, struct.error)  # records that do not fit their message
# Prices that a row carries unchanged in every format. MessagePack keeps 15 digits.
_PLAIN_PRICE: Final = re.compile(r"[0-9]{1,11}(\.[0-9]{1,4}0{0,20})?")
_EXACT: Final = Context(prec=40)  # independent of the precision that the program has set


class _PackedOrders(Struct, gc=False, omit_defaults=True, tag_field="type", tag="packed_orders"):
    id: int
    rows: list[Any]
    separate: bool = False


class PackedRequests(Sequence[bytes]):
    """The order requests of one WebSocket frame, packed as rows of values without field names.

    As a sequence, it has each request's ordinary message with the same ids, encoded on demand. A node that does not
    read packed frames gets those.
    """

    def __init__(self, requests: Sequence[Any], rows: list[Any], number: int, form: Form) -> None:
        self._requests = requests
        self.rows = rows
        self._number = number
        self._form = form
        self.whole_frame = frame = wire.encode_finite(_PackedOrders(number, rows), requests, form)
        # Upper bounds on the size of the rows, and of a frame with the same requests as ordinary messages.
        self.rows_bytes = len(frame) - HEAD_BYTES_MIN
        self.unpacked_bytes = self.rows_bytes + HEAD_BYTES_MAX + len(requests) * FIELD_NAMES_BYTES

    def frame(self, indexes: Sequence[int], request_ids: Mapping[int, str]) -> bytes:
        """Encode the requests at `indexes` as one WebSocket frame in the compact format without field names.

        `request_ids` holds the idempotency keys generated for order modifications, by index.
        """
        if len(indexes) == len(self._requests) and not request_ids:
            return self.whole_frame
        rows = self.rows
        chosen = [(*rows[at][:-1], request_ids[at]) if at in request_ids else rows[at] for at in indexes]
        return frame_of(self._number + indexes[0], chosen, self._form)

    def __len__(self) -> int:
        return len(self._requests)

    def __getitem__(self, index: Any) -> Any:
        request = self._requests[index]
        return wire.order_message(request, self._number + index, lambda: self.rows[index][-1], self._form)


class RecordRequests(PackedRequests):
    """The limit orders and cancels of one WebSocket frame, packed as binary records, which a node reads fastest.

    If only some of them have to be resent, they are sent as rows.
    """

    def __init__(self, requests: Sequence[Any], message: PackedRecords, form: Form) -> None:
        self._requests = requests
        self._number = message.id
        self._form = form
        self._keys = message.keys
        self.whole_frame = form.encode(message)
        group_bytes = max(map(len, map(form.encode, message.groups)))
        self.rows_bytes = len(self.whole_frame) + len(requests) * (group_bytes + NUMBERS_BYTES)
        self.unpacked_bytes = self.rows_bytes + HEAD_BYTES_MAX + len(requests) * FIELD_NAMES_BYTES

    @cached_property
    def rows(self) -> list[Any]:  # type: ignore[override]
        return _rows_with_keys(self._requests, self._keys)


def frame_of(number: int, rows: list[Any], form: Form, *, separate: bool = False) -> bytes:
    """Encode a `packed_orders` message whose first row has the message id `number`.

    With `separate`, the node's rate limit treats each row as a message of its own.
    """
    return form.encode(_PackedOrders(number, rows, separate))


def pack(requests: Iterable[Any], number: int, new_id: Callable[[], str], form: Form) -> PackedRequests | None:
    """Convert simple limit orders, cancels and modifications to the compact batch format.

    Return None if any request is of another kind.
    """
    requests = tuple(requests)  # the caller may reuse its list
    if len(requests) >= RECORDS_MIN and (parts := _records_of(requests)):
        groups, keys, records = parts
        keys = [new_id() if key is None else key for key in keys]
        try:
            message = convert({"id": number, "groups": groups, "keys": keys, "records": records}, PackedRecords)
        except ValidationError:  # as rows, only the invalid requests fail
            return PackedRequests(requests, _rows_with_keys(requests, keys), number, form)
        return RecordRequests(requests, message, form)
    rows = _rows_of(requests, new_id)
    return None if rows is None else PackedRequests(requests, rows, number, form)


@lru_cache(DECIMALS_CACHED)
def _units_of(price: str) -> int:
    """Convert a price to units of 0.0001. Raises ValueError if it must be sent in a row."""
    if not _PLAIN_PRICE.fullmatch(price):
        raise ValueError(price)
    return int(_EXACT.multiply(Decimal(price), UNITS_PER_ONE))


def _records_of(requests: Sequence[Any]) -> tuple[list[Any], list[Any], bytes] | None:
    """Return the groups, keys and records of a `packed_records` message. A key that must be generated is None.

    Return None unless all requests are simple limit orders and cancels whose numbers convert exactly.
    """
    groups: defaultdict[Any, int] = defaultdict(count().__next__)
    keys: list[Any] = []
    values: list[int] = []
    order_ids: list[str] = []
    try:
        for one in requests:
            if type(one) is NewOrder:
                (
                    account_id, instrument_id, direction, offset, volume, price, price_type, time_condition,
                    volume_condition, name, min_volume, post_only, self_trade, gtd_day, deadline_ns,
                ) = astuple(one)  # fmt: skip
                if not (
                    type(volume) is int
                    and (type(price) is Decimal or type(price) is int)
                    and price_type == "LIMIT"
                    and volume_condition == "ANY"
                    and min_volume is post_only is self_trade is gtd_day is deadline_ns is UNSET
                ):
                    return None
                group = groups["O", account_id, instrument_id, direction, offset, time_condition]
                values += group, volume, _units_of(f"{price!s}")
                keys.append(name or None)
            elif type(one) is Cancel:
                order_ids.append(order_id := one.order_id)
                values += groups["C", one.account_id], 0, int(order_id[1:])
                keys.append(one.request_id or "")
            else:
                return None
        if order_ids and not _are_order_ids(order_ids):
            return None
        return list(groups), keys, struct.pack("<" + REQUEST.format[1:] * len(keys), *values)
    except (TypeError, ValueError, LookupError, struct.error):
        return None


def _are_order_ids(texts: list[str]) -> bool:
    """Return True if each text is an `O` followed by exactly `ID_DIGITS` ASCII digits."""
    joined, length = "".join(texts), 1 + ID_DIGITS
    digits = joined.replace("O", "").encode()
    return (
        set(map(len, texts)) == {length}
        and joined[::length] == "O" * len(texts)
        and len(digits) == ID_DIGITS * len(texts)
        and digits.isdigit()
    )


def _rows_with_keys(requests: Sequence[Any], keys: list[str]) -> list[Any]:
    """Return the rows of simple limit orders and cancels whose idempotency keys are already chosen."""
    return [(*row[:-1], key) for row, key in zip(_rows_of(requests, str) or (), keys, strict=True)]


def _rows_of(requests: Sequence[Any], new_id: Callable[[], str]) -> list[Any] | None:
    """Return the rows of a `packed_orders` message, or None if a request cannot be written as a row."""
    rows: list[Any] = []
    unnamed: list[list[Any]] = []
    for request in requests:
        kind = type(request)
        if kind is NewOrder:
            (
                account_id, instrument_id, direction, offset, volume, price, price_type, time_condition,
                volume_condition, name, min_volume, post_only, self_trade, gtd_day, deadline_ns,
            ) = astuple(request)  # fmt: skip
            if (
                price is UNSET
                or price_type != "LIMIT"
                or volume_condition != "ANY"
                or not (min_volume is post_only is self_trade is gtd_day is deadline_ns is UNSET)
            ):
                return None
            row = ["O", account_id, instrument_id, direction, offset, volume, price, time_condition, name]
            rows.append(row)
            if not name:
                unnamed.append(row)
        elif kind is Cancel:
            rows.append(("C", request.account_id, request.order_id, request.request_id or ""))
        elif kind is Modify:
            price, volume = (None if value is UNSET else value for value in (request.price, request.volume))
            rows.append(("M", request.account_id, request.order_id, price, volume, request.request_id or ""))
        else:
            return None
    # Generate the idempotency keys last, so that a frame that cannot be packed leaves no gap in their sequence.
    for row in unnamed:
        row[-1] = new_id()
    return rows


class _Decimals(dict[int, Decimal]):
    """A cache of the exact values of prices and amounts that arrive as integers. Most events share a few of them."""

    def __missing__(self, units: int) -> Decimal:
        if len(self) >= DECIMALS_CACHED:
            self.clear()
        value = self[units] = _EXACT.divide(units, UNITS_PER_ONE)
        return value


_decimals: Final = _Decimals()


def results_of(message: PackedResults) -> list[OrderResult]:
    """Return the results in a `packed_results` message. Raises LinkLost if it is invalid."""
    results: list[OrderResult] = []
    groups, receipt, decimals = message.groups, message.receipt, _decimals
    try:
        fills = FILL.iter_unpack(message.fills)
        records = zip(RESULT.iter_unpack(message.results), message.client_order_ids, strict=True)
        for (group, order, filled, left, average, trade_count), client_order_id in records:
            account_id, instrument_id, exchange_id, status, cancel_reason = groups[group]
            trades: list[Fill] = []
            if trade_count:
                for trade, price, volume in islice(fills, trade_count):
                    trades.append(Fill("T" + str(trade).zfill(ID_DIGITS), exchange_id, decimals[price], volume))
            results.append(
                OrderResult(
                    "O" + str(order).zfill(ID_DIGITS), account_id, instrument_id, client_order_id, status, filled, left,
                    decimals[average] if average else None, cancel_reason, trades, False, 0, receipt,
                )
            )  # fmt: skip
    except MALFORMED as error:
        raise LinkLost(f"the node sent invalid packed results: {error}") from None
    return results


def events_of(message: PackedEvents) -> list[wire.Event]:
    """Return the ordinary events that a `packed_events` message stands for. Raises one of `MALFORMED`."""
    events: list[wire.Event] = []
    seq, log_index, decimals = message.prev_seq, message.log_index, _decimals
    trade_groups, order_groups = message.trade_groups, message.order_groups
    for group, trade, order, price, volume, commission, profit in TRADE.iter_unpack(message.trades):
        exchange_id, account_id, instrument_id, direction, offset, is_taker, time_ns = trade_groups[group]
        events.append(
            TradeEvent(
                "T" + str(trade).zfill(ID_DIGITS), exchange_id, "O" + str(order).zfill(ID_DIGITS), account_id,
                instrument_id, direction, offset, decimals[price], volume, decimals[commission], decimals[profit],
                is_taker, time_ns, log_index, prev_seq=seq, event_seq=(seq := seq + 1),
            )
        )  # fmt: skip
    orders = zip(ORDER.iter_unpack(message.orders), message.client_order_ids, strict=True)
    for (group, order, ticks, volume, left, cost, insert_ns), client_order_id in orders:
        (
            account_id, user_id, instrument_id, direction, offset, price_type, time_condition, volume_condition,
            min_volume, post_only, status, cancel_reason, update_ns, qifi_status, gtd_day, source, tick,
        ) = order_groups[group]  # fmt: skip
        filled = volume - left
        events.append(
            OrderEvent(
                "O" + str(order).zfill(ID_DIGITS), client_order_id, account_id, user_id, instrument_id, direction,
                offset, price_type, None if price_type == "MARKET" else decimals[ticks * tick], volume, left, filled,
                decimals[_average(cost * tick, filled)] if filled else None, time_condition, volume_condition,
                min_volume, post_only, status, cancel_reason, insert_ns, update_ns, qifi_status, gtd_day, source,
                prev_seq=seq, event_seq=(seq := seq + 1), log_index=log_index,
            )
        )  # fmt: skip
    return events


def _average(value: int, lots: int) -> int:
    """Return `value / lots`, rounded half to even as the exchange does."""
    quotient, remainder = divmod(value, lots)
    return quotient + (2 * remainder + (quotient & 1) > lots) if remainder else quotient
