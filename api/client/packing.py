"""The compact WebSocket format for batches of orders and events, as rows of values without field names.

It takes less CPU on the client and the server than one message per order. See api/ws/PROTOCOL.md.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Mapping, Sequence
from decimal import Context, Decimal
from itertools import islice
from typing import Any, Final

from msgspec import UNSET, Raw
from msgspec.structs import astuple

from api.bodies.events import OrderEvent, TradeEvent
from api.bodies.orders import Fill
from api.bodies.packed import FILL, ORDER, RESULT, TRADE, UNITS_PER_ONE, PackedEvents, PackedResults
from api.client import wire
from api.client.codec import Form
from api.client.link import LinkLost
from api.client.models import Cancel, Modify, NewOrder, OrderResult

FIELD_NAMES_BYTES: Final = 200  # an ordinary message is longer than its row by at most this much
HEAD_BYTES_MAX: Final = 80  # size of a packed frame without its rows
ID_DIGITS: Final = 10  # order and trade numbers are padded to this length
DECIMALS_CACHED: Final = 4_096
MALFORMED: Final = (IndexError, ValueError, struct.error)  # records that do not fit their message
_EXACT: Final = Context(prec=40)  # independent of the precision that the program has set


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
        self._encoded_rows = form.encode(rows)
        wire.check_finite(self._encoded_rows, requests)
        self.rows_bytes = len(self._encoded_rows)

    @property
    def unpacked_bytes(self) -> int:
        """An upper bound on the frame's size if its requests were sent as ordinary, unpacked messages."""
        return self.rows_bytes + HEAD_BYTES_MAX + len(self.rows) * FIELD_NAMES_BYTES

    def frame(self, indexes: Sequence[int], request_ids: Mapping[int, str]) -> bytes:
        """Encode the requests at `indexes` as one WebSocket frame in the compact format without field names.

        `request_ids` holds the idempotency keys generated for order modifications, by index.
        """
        rows = self.rows
        if len(indexes) == len(rows) and not request_ids:
            return frame_of(self._number, Raw(self._encoded_rows), self._form)
        chosen = [(*rows[at][:-1], request_ids[at]) if at in request_ids else rows[at] for at in indexes]
        return frame_of(self._number + indexes[0], chosen, self._form)

    def __len__(self) -> int:
        return len(self.rows)

    def __getitem__(self, index: Any) -> Any:
        request = self._requests[index]
        return wire.order_message(request, self._number + index, lambda: self.rows[index][-1], self._form)


def frame_of(number: int, rows: list[Any] | Raw, form: Form, *, separate: bool = False) -> bytes:
    """Encode a `packed_orders` message whose first row has the message id `number`.

    With `separate`, the node's rate limit treats each row as a message of its own.
    """
    message: dict[str, Any] = {"type": "packed_orders", "id": number, "rows": rows}
    if separate:
        message["separate"] = True
    return form.encode(message)


def pack(requests: Iterable[Any], number: int, new_id: Callable[[], str], form: Form) -> PackedRequests | None:
    """Convert simple limit orders, cancels and modifications to the compact batch format.

    Return None if any request is of another kind.
    """
    requests = tuple(requests)  # the caller may reuse its list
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
    return PackedRequests(requests, rows, number, form)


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
    try:
        return _results_of(message)
    except MALFORMED as error:
        raise LinkLost(f"the node sent invalid packed results: {error}") from None


def _results_of(message: PackedResults) -> list[OrderResult]:
    results: list[OrderResult] = []
    groups, receipt, decimals, fills = message.groups, message.receipt, _decimals, FILL.iter_unpack(message.fills)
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
