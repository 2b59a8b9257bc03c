"""Encodes the requests of a trading socket, gives them their ids, and checks that they fit in a WebSocket frame."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from qaexchange import errors, tracing
from qaexchange.codec import Form
from qaexchange.models import CancelAll, Modify
from qaexchange.websocket import packing, wire
from qaexchange.websocket.sequenced_ids import SequencedIds
from qaexchange.websocket.ticket import Query, Ticket

REQUEST_BYTES_MAX: Final = 640  # per order request; ids and names have at most 64 characters
ID_FIELD_BYTES: Final = len(',"request_id":""')
ID_BYTES_MAX: Final = ID_FIELD_BYTES + 64
TRACE_BYTES: Final = 80  # additional bytes for a `traceparent`
# A single cancel gets no request id: it cannot take effect twice, and every id counts against the user's quota.
_NEED_IDS: Final = frozenset((Modify, CancelAll))


class TicketFactory:
    """Creates the `Ticket` for each frame of one socket. `new_id` generates idempotency keys."""

    def __init__(self, new_id: Callable[[], str], form: Form, frame_bytes_max: int) -> None:
        self._form = form
        self._frame_bytes_max = frame_bytes_max
        self._ids = SequencedIds(new_id)
        self.next_number = 0  # the next unused message id

    def create(
        self,
        requests: Sequence[Any],
        unanswered: Iterable[int],
        now: float,
        deadline: float,
        is_array: bool,
        packs: bool,
    ) -> Ticket:
        """Encode the requests of one frame, in the compact format if `packs` is set and they allow it.

        `unanswered` has the first message id of each unanswered frame. Raises BadRequest if the frame is too large in
        any format that a node may need.
        """
        count, number, limit = len(requests), self.next_number, self._frame_bytes_max
        self.next_number += count
        new_id = self._ids.for_frame(number, count, unanswered)
        needs_ids = type(requests[0]) in _NEED_IDS if count == 1 else not _NEED_IDS.isdisjoint(map(type, requests))
        messages: Sequence[bytes]
        packed = packing.pack(requests, number, new_id, self._form) if packs else None
        if packed is None:
            messages = [self._message(request, number + index, new_id) for index, request in enumerate(requests)]
            size = _array_bytes(messages)
        else:
            messages, size = packed, packed.unpacked_bytes
            modifications = list(map(type, requests)).count(Modify) if needs_ids else 0
            if size + modifications * ID_BYTES_MAX > limit:  # `size` is only an upper bound, so measure
                messages = list(packed)
                size = _array_bytes(messages)
        ticket = Ticket(requests, messages, number, is_array, now, deadline, self._form)
        if needs_ids:
            size = self._add_request_ids(ticket, size, new_id)
        if size + count * TRACE_BYTES <= limit:
            ticket.traceparent = tracing.current()
        elif size > limit:
            is_query = type(requests[0]) is Query
            remedy = "split it into smaller requests" if is_query else "use `send_many` for long lists"
            why = f"a frame of {size} bytes exceeds frame_bytes_max {limit}; {remedy}"
            raise ticket.failure(0, errors.BadRequest, why)
        return ticket

    def restart_ids(self) -> None:
        """Start a new sequence of idempotency keys, so that the keys used so far remain safe to retry."""
        self._ids.restart(self.next_number)

    def _add_request_ids(self, ticket: Ticket, size: int, new_id: Callable[[], str]) -> int:
        """Generate the missing idempotency keys as far as they fit in a frame of `size` bytes. Return the new size."""
        for index, request in enumerate(ticket.requests):
            if type(request) in _NEED_IDS and not request.request_id:
                request_id = new_id()
                if size + ID_FIELD_BYTES + len(request_id) <= self._frame_bytes_max:
                    ticket.request_ids[index] = request_id
                    size += ID_FIELD_BYTES + len(request_id)
        return size

    def _message(self, request: Any, number: int, new_id: Callable[[], str]) -> bytes:
        if isinstance(request, Query):
            return wire.message(request.kind, number, self._form, **request.fields)
        return wire.order_message(request, number, new_id, self._form)


def _array_bytes(messages: Sequence[bytes]) -> int:
    return sum(map(len, messages)) + len(messages) + 5
