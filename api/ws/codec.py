"""The wire formats of `/ws`: JSON in text frames, or MessagePack with the same structure in binary frames.

A client selects one through its subprotocol. Decimals are exact in JSON. MessagePack uses the nearest binary64, whose
shortest representation is the intended number up to 15 digits, and incoming floats are read the same way. For
JavaScript, a JSON variant sends big integers as strings.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Sequence
from functools import lru_cache
from math import isfinite
from typing import Any, Final

import msgspec
from websockets.frames import Opcode

from api.base.errors import Malformed
from api.base.frame_encoding import Encoding
from api.base.schemas import big_integers
from api.base.schemas.encoding import encode
from api.base.schemas.trading import NUMBERS_CACHED, BodyReader, read_coerced, read_decimal, read_number
from api.ws.requests import AnyRequest, Envelope, OrderSummary, PackedParts

Payload = bytes | bytearray | memoryview


class Codec(Encoding):
    """The encoder and decoders for one WebSocket message format (JSON or MessagePack).

    `read_one` and `read_many` raise Malformed, naming the field and the value.
    """

    def __init__(
        self,
        name: str,
        opcode: Opcode,
        encode: Callable[[Any], bytes],
        join: Callable[[Sequence[bytes]], bytes],
        is_array: Callable[[Payload], bool],
        reader: Callable[[Any], Callable[[Payload], Any]],
        decoder: Any,
    ) -> None:
        super().__init__(name, opcode, encode, join)
        self.is_array = is_array
        self.read_one = reader(AnyRequest)
        self.read_many = reader(list[AnyRequest])
        # Partial decoders, for shedding and for messages that failed to parse. They raise `reading.UNDECODABLE`.
        self.read_parts: Callable[[Payload], list[msgspec.Raw]] = decoder(list[msgspec.Raw]).decode
        self.read_envelope: Callable[[Payload], Envelope] = decoder(Envelope).decode
        self.read_order_summary: Callable[[Payload], OrderSummary] = decoder(OrderSummary).decode
        self.read_packed_parts: Callable[[Payload], PackedParts] = decoder(PackedParts).decode


def _json_array(payloads: Sequence[bytes]) -> bytes:
    return b"[" + b",".join(payloads) + b"]"


def _is_json_array(payload: Payload) -> bool:
    return payload[:1] != b"{" and bytes(payload[:64]).lstrip()[:1] == b"["


_read_cached_number: Final = lru_cache(NUMBERS_CACHED, typed=True)(read_number)


def _json_reader(kind: Any) -> Callable[[Payload], Any]:
    """Return a JSON request parser that first tries a fast decoder with cached prices.

    The fast decoder cannot explain every error, so the general one is the fallback.
    """
    decode = msgspec.json.Decoder(kind, dec_hook=_read_cached_number, float_hook=read_decimal).decode
    read_with_errors = BodyReader(kind)

    def read(payload: Payload) -> Any:
        try:
            return decode(payload)
        except msgspec.DecodeError, ValueError, RecursionError:
            return read_with_errors(payload)

    return read


def _packed_array(payloads: Sequence[bytes]) -> bytes:
    count = len(payloads)
    head = bytes((0x90 | count,)) if count < 16 else struct.pack(">BI", 0xDD, count)
    return head + b"".join(payloads)


def _is_packed_array(payload: Payload) -> bool:
    first = payload[0] if payload else 0
    return 0x90 <= first <= 0x9F or first in (0xDC, 0xDD)


def _read_packed_number(kind: type, value: Any) -> Any:
    """Decode a number, reading a float as the shortest decimal that rounds to it."""
    if type(value) is float:
        if not isfinite(value):
            raise ValueError(f"expected a finite number, got {value}")
        value = read_decimal(repr(value))
    return read_number(kind, value)


def _packed_reader(kind: Any) -> Callable[[Payload], Any]:
    decode = msgspec.msgpack.Decoder(kind, dec_hook=_read_packed_number).decode

    def read(payload: Payload) -> Any:
        try:
            try:
                return decode(payload)
            except msgspec.ValidationError as error:
                plain = msgspec.msgpack.decode(payload)
                return read_coerced(plain, kind, error, lambda again: decode(msgspec.msgpack.encode(again)))
        except (msgspec.DecodeError, ValueError) as error:
            raise Malformed(str(error)) from None
        except RecursionError:
            raise Malformed("MessagePack is nested too deeply") from None

    return read


JSON: Final = Codec("json", Opcode.TEXT, encode, _json_array, _is_json_array, _json_reader, msgspec.json.Decoder)
JSON_BIG_AS_TEXT: Final = Codec(
    "json with text",
    Opcode.TEXT,
    big_integers.encode,
    _json_array,
    _is_json_array,
    _json_reader,
    msgspec.json.Decoder,
)
MSGPACK: Final = Codec(
    "msgpack",
    Opcode.BINARY,
    msgspec.msgpack.Encoder(decimal_format="number").encode,
    _packed_array,
    _is_packed_array,
    _packed_reader,
    msgspec.msgpack.Decoder,
)
SUBPROTOCOLS: Final[dict[str | None, Codec]] = {
    None: JSON,
    "qaexchange.json": JSON,
    "qaexchange.json.big-integers-as-text": JSON_BIG_AS_TEXT,
    "qaexchange.msgpack": MSGPACK,
}
