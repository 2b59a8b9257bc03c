"""Message encoding: JSON with decimals as exact numbers, decoded into Structs.

A socket can use MessagePack instead. It has the same message shapes but is smaller, and sends decimals as binary64.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Any, Final, TypeVar

import msgspec

from qaexchange.errors import ProtocolError

T = TypeVar("T")


def _plain_text(value: object) -> str:
    """Convert a subclass of `str`, such as numpy's. msgspec calls this only for types that it cannot encode."""
    if isinstance(value, str):
        return str.__str__(value)
    raise TypeError(f"Encoding objects of type {type(value).__name__} is unsupported")


encode: Final = msgspec.json.Encoder(enc_hook=_plain_text, decimal_format="number").encode


class Form:
    """A socket message encoding: `JSON` or `PACKED` (MessagePack)."""

    def __init__(
        self,
        subprotocol: str | None,
        encode: Callable[[Any], bytes],
        join: Callable[[Sequence[bytes]], bytes],
        make: Any,
    ) -> None:
        self.subprotocol = subprotocol  # None for the default encoding
        self.encode = encode
        self.join = join  # combines encoded messages into an array
        self._make = make
        self._decoders: dict[Any, Callable[[bytes | msgspec.Raw], Any]] = {}  # one per type

    def decode(self, data: bytes | msgspec.Raw, kind: Any) -> Any:
        """Decode a message into an object of type `kind`. Raises msgspec.DecodeError."""
        decoder = self._decoders.get(kind)
        if decoder is None:
            decoder = self._decoders[kind] = self.reader(kind)
        return decoder(data)

    def reader(self, kind: Any) -> Callable[[bytes | msgspec.Raw], Any]:
        """Return a function that decodes messages into type `kind`. Reusing it is faster than calling `decode` each
        time.
        """
        read: Callable[[bytes | msgspec.Raw], Any] = self._make(kind).decode
        return read

    def is_array(self, frame: bytes) -> bool:
        if self is JSON:
            return frame[:1] == b"["
        return bool(frame) and (0x90 <= frame[0] <= 0x9F or frame[0] in (0xDC, 0xDD))


def _join_packed(messages: Sequence[bytes]) -> bytes:
    return struct.pack(">BI", 0xDD, len(messages)) + b"".join(messages)


def _json_decoder(kind: Any) -> msgspec.json.Decoder[Any]:
    report = kind == dict[str, Any]  # reports have no model, so every fraction is read as a Decimal
    return msgspec.json.Decoder(kind, float_hook=Decimal if report else None)


JSON: Final = Form(None, encode, lambda messages: b"[" + b",".join(messages) + b"]", _json_decoder)
PACKED: Final = Form(
    "qaexchange.msgpack",
    msgspec.msgpack.Encoder(enc_hook=_plain_text, decimal_format="number").encode,
    _join_packed,
    msgspec.msgpack.Decoder,
)


def decode(data: msgspec.Raw | bytes, kind: type[T], asked: str, form: Form = JSON) -> T:
    """Decode response data into type `kind`. Raises ProtocolError with the path of the field that does not match."""
    try:
        value: T = form.decode(data, kind)
        return value
    except msgspec.DecodeError as error:
        raise ProtocolError(f"the response data does not match {kind}: {error}", asked=asked) from None


def fields(struct: msgspec.Struct) -> dict[str, Any]:
    """Return the fields of a request that are set."""
    return {key: value for key, value in msgspec.structs.asdict(struct).items() if value is not msgspec.UNSET}
