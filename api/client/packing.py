"""The compact WebSocket format for batches of orders and events, as rows of values without field names.

It takes less CPU on the client and the server than one message per order. See api/ws/PROTOCOL.md.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

from msgspec import UNSET
from msgspec.structs import astuple

from api.bodies.events import OrderEvent, TradeEvent
from api.bodies.packed import PackedEvents, PackedResults
from api.client import wire
from api.client.codec import Form
from api.client.models import Cancel, Modify, NewOrder, OrderResult

FIELD_NAMES_BYTES: Final = 200  # an ordinary message is longer than its row by at most this much


class PackedRequests(Sequence[bytes]):
    """The order requests of one WebSocket frame, packed as rows of values without field names.

    As a sequence, it has each request's ordinary message with the same ids, encoded on demand. A node that does not
    read packed frames gets those.
    """

    def __init__(self, requests: Sequence[Any], rows: list[tuple[Any, ...]], number: int, form: Form) -> None:
        self._requests = requests
        self._rows = rows
        self._number = number
        self._form = form
        self._whole = self._encode(number, rows)

    @property
    def unpacked_bytes(self) -> int:
        """An upper bound on the frame's size if its requests were sent as ordinary, unpacked messages."""
        return len(self._whole) + len(self._rows) * FIELD_NAMES_BYTES

    def frame(self, indexes: Sequence[int], request_ids: Mapping[int, str]) -> bytes:
        """Encode the requests at `indexes` as one WebSocket frame in the compact format without field names.

        `request_ids` holds the idempotency keys generated for order modifications, by index.
        """
        rows = self._rows
        if len(indexes) == len(rows) and not request_ids:
            return self._whole
        chosen = [(*rows[at][:-1], request_ids[at]) if at in request_ids else rows[at] for at in indexes]
        return self._encode(self._number + indexes[0], chosen)

    def _encode(self, number: int, rows: list[tuple[Any, ...]]) -> bytes:
        return self._form.encode({"type": "packed_orders", "id": number, "rows": rows})

    def __len__(self) -> int:
        return len(self._rows)

    def __getitem__(self, index: Any) -> Any:
        request = self._requests[index]
        return wire.order_message(request, self._number + index, lambda: self._rows[index][-1], self._form)


def pack(requests: Iterable[Any], number: int, new_id: Callable[[], str], form: Form) -> PackedRequests | None:
    """Convert simple limit orders, cancels and modifications to the compact batch format.

    Return None if any request is of another kind.
    """
    requests = tuple(requests)  # the caller may reuse its list
    rows: list[tuple[Any, ...]] = []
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
            rows.append(("O", account_id, instrument_id, direction, offset, volume, price, time_condition, name))
        elif kind is Cancel:
            rows.append(("C", request.account_id, request.order_id, request.request_id or ""))
        elif kind is Modify:
            price, volume = (None if value is UNSET else value for value in (request.price, request.volume))
            rows.append(("M", request.account_id, request.order_id, price, volume, request.request_id or ""))
        else:
            return None
    # Draw the keys last: those drawn for a frame that cannot be packed would advance the sequence unused.
    rows = [(*row[:-1], new_id()) if row[0] == "O" and not row[-1] else row for row in rows]
    return PackedRequests(requests, rows, number, form)


def results_of(message: PackedResults) -> list[OrderResult]:
    rest = (False, 0, message.receipt)  # repeated, trade_count, receipt
    return [OrderResult(*(row + rest)) for row in message.rows]


def events_of(message: PackedEvents) -> list[wire.Event]:
    seq, index = message.prev_seq, message.log_index
    events: list[wire.Event] = [
        TradeEvent(*row, event_seq=before + 1, prev_seq=before) for before, row in enumerate(message.trades, seq)
    ]
    events += [
        OrderEvent(*row, event_seq=before + 1, prev_seq=before, log_index=index)
        for before, row in enumerate(message.orders, seq + len(events))
    ]
    return events
