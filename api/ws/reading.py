"""Parses a client's frame into requests, or into errors for the malformed ones."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from api.base.errors import ApiError, Malformed
from api.socket_backend.records import records_of
from api.socket_backend.requests import ROW_REQUESTS, MessageId
from api.ws.codec import Codec, Payload
from qaexchange.bodies.packed import PackedRecords

EXPLAINED_MAX: Final = 2_000  # elements of a malformed frame that are parsed one by one, which blocks the node
UNDECODABLE: Final = (msgspec.DecodeError, ValueError, RecursionError)  # ValueError: invalid UTF-8


class Unreadable(msgspec.Struct):
    """An unknown or malformed message."""

    id: MessageId
    error: ApiError


class Packed(msgspec.Struct):
    """The requests of a `packed_records` message, or of a `packed_orders` message that had to be parsed row by row."""

    id: int
    rows: list[Any]
    separate: bool


def _tag(kind: Any) -> str:
    return str(kind.__struct_config__.tag)


_ROWS: Final[dict[Any, Any]] = {_tag(row): row for row in ROW_REQUESTS}


def read(codec: Codec, payload: Payload) -> Any:
    """Parse a WebSocket frame into one message or a list of requests. A malformed request becomes an `Unreadable`."""
    is_array = codec.is_array(payload)
    try:
        message = codec.read_many(payload) if is_array else codec.read_one(payload)
        return _read_records(message) if type(message) is PackedRecords else message
    except Malformed as error:
        if not is_array:
            return _read_rows(codec, payload) or Unreadable(_read_id(codec, payload), error)
    try:
        parts = codec.read_parts(payload)
    except UNDECODABLE as error:
        return Unreadable(None, Malformed(str(error)))
    return _too_many(len(parts), None) or [_read_part(codec, part) for part in parts]


def read_single(codec: Codec, payload: Payload) -> Any:
    """Parse a WebSocket frame that must hold one message. Return an `Unreadable` for anything else, even an array."""
    try:
        return codec.read_one(payload)
    except Malformed as error:
        return Unreadable(_read_id(codec, payload), error)


def _read_records(message: PackedRecords) -> Packed | Unreadable:
    try:
        return Packed(message.id, records_of(message), False)
    except Malformed as error:
        return Unreadable(message.id, error)


def _too_many(count: int, message_id: MessageId) -> Unreadable | None:
    """Return one error for a whole malformed frame that has too many requests to check one by one, otherwise None."""
    if count <= EXPLAINED_MAX:
        return None
    detail = f"the frame has {count} elements and at least one is malformed; send at most {EXPLAINED_MAX} to see which"
    return Unreadable(message_id, Malformed(detail))


def _read_part(codec: Codec, part: msgspec.Raw) -> Any:
    """Parse one request from a WebSocket frame whose array of requests failed to parse as a whole."""
    return read_single(codec, bytes(part))


def _read_rows(codec: Codec, payload: Payload) -> Packed | Unreadable | None:
    """Parse the requests of a `packed_orders` message one by one. Return None if the payload is not such a message."""
    try:
        parts = codec.read_packed_parts(payload)
    except UNDECODABLE:
        return None
    if refusal := _too_many(len(parts.rows), parts.id):
        return refusal
    rows = [_read_row(codec, row, number) for number, row in enumerate(parts.rows, parts.id)]
    return Packed(parts.id, rows, parts.separate)


def _read_row(codec: Codec, row: list[msgspec.Raw], number: int) -> Any:
    """Parse a packed request (values without field names) as an ordinary message, so that an error names the field."""
    letter = bytes(row[0]) if row else b""
    kind = next((kind for tag, kind in _ROWS.items() if codec.encode(tag) == letter), None)
    if kind is None:
        return Unreadable(number, Malformed(f"a row must start with one of {', '.join(map(str, _ROWS))}"))
    names = kind.__struct_fields__
    if len(row) > 1 + len(names):
        return Unreadable(number, Malformed(f"the row has too many values; its fields are {', '.join(names)}"))
    fields = dict(zip(names, row[1:], strict=False))
    message = {"type": _tag(ROW_REQUESTS[kind]), "id": number, **fields}
    return _read_part(codec, msgspec.Raw(codec.encode(message)))


def _read_id(codec: Codec, payload: Payload) -> MessageId:
    try:
        return codec.read_envelope(payload).id
    except UNDECODABLE:
        return None


def id_of(message: Any) -> MessageId:
    return None if type(message) is list else message.id
