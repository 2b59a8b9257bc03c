"""Canonical encoding of commands and events: MessagePack arrays of the tag followed by the fields.

For these types (integers in shortest form, no floats, no maps), msgspec encodes equal values to equal bytes on every
machine. The state hash depends on that.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

import msgspec

from node.exchange.commands import WITH_PREVIEW, AnyCommand, Command, HaltCondition, PaymentCondition, RulesChange
from node.exchange.events import AnyEvent, Event

_encoder: Final = msgspec.msgpack.Encoder()
_command_decoder: Final[msgspec.msgpack.Decoder[AnyCommand]] = msgspec.msgpack.Decoder(AnyCommand)
_encode: Final[Callable[[Any], bytes]] = _encoder.encode
_decode_command: Final[Callable[[bytes], AnyCommand]] = _command_decoder.decode
_events_decoder: Final[msgspec.msgpack.Decoder[list[AnyEvent]]] = msgspec.msgpack.Decoder(list[AnyEvent])
_WITH_ADDED_FIELDS: Final[Any] = (PaymentCondition, HaltCondition, RulesChange, *WITH_PREVIEW)


# Command fields that must never be displayed.
SECRET_FIELDS: Final = ("password_hash", "key_digest", "sealed", "recovery", "code_digest")
HIDDEN: Final = "(hidden)"


class CodecError(ValueError):
    """Raised when bytes cannot be decoded as a command or event that this release knows."""


def encode_command(command: Command) -> bytes:
    if isinstance(command, _WITH_ADDED_FIELDS):
        return _encode(as_row(command))
    return _encode(command)


def as_row(command: Command) -> list[Any]:
    """Return a command's tag and fields, without the added fields at its end that are not set.

    Only added fields can be None, so the command keeps the bytes that it had before they were added.
    """
    row: list[Any] = [command.__struct_config__.tag, *msgspec.structs.astuple(command)]
    while row[-1] is None:
        row.pop()
    return row


def request_bytes(command: Command, raw: bytes) -> bytes:
    """Return the encoding of a command that is compared to recognise a retry. It omits the client's address (`origin`),
    because a retry may come from another address, and a payment's condition, which a retry may have read anew.
    """
    if isinstance(command, PaymentCondition) and command.unless_equal_after is not None:
        return encode_command(msgspec.structs.replace(command, origin="", unless_equal_after=None))
    return encode_command(msgspec.structs.replace(command, origin="")) if getattr(command, "origin", "") else raw


def decode_command(data: bytes) -> AnyCommand:
    """Decode a command from its MessagePack bytes. Raises CodecError if they are invalid."""
    try:
        return _decode_command(data)
    except (msgspec.DecodeError, msgspec.ValidationError, UnicodeDecodeError, RecursionError) as error:
        raise CodecError(f"cannot decode the bytes as a command: {error}") from error


def encode_events(events: Sequence[Event]) -> bytes:
    return _encoder.encode(events)


def encode_applied(index: int, time_ns: int, commands: Sequence[bytes], results: Sequence[Sequence[Event]]) -> bytes:
    """Encode a log entry together with the events that it produced, as input for the state hash."""
    return _encoder.encode((index, time_ns, commands, results))


def decode_events(data: bytes) -> list[AnyEvent]:
    """Decode a list of events from its MessagePack bytes. Raises CodecError if they are invalid."""
    try:
        return _events_decoder.decode(data)
    except (msgspec.DecodeError, msgspec.ValidationError, UnicodeDecodeError, RecursionError) as error:
        raise CodecError(f"cannot decode the bytes as a list of events: {error}") from error


def with_origin(command: Command, origin: str) -> Command:
    """Add the client's address to a command for the audit trail. A command without an `origin` field is returned
    unchanged.
    """
    return msgspec.structs.replace(command, origin=origin) if hasattr(command, "origin") else command


def describe_command(data: bytes) -> tuple[str, dict[str, Any]]:
    """Return a command's name and fields for display, with secrets hidden. Raises CodecError."""
    command = decode_command(data)
    fields = {name: msgspec.to_builtins(getattr(command, name)) for name in command.__struct_fields__}
    if fields.get("previewed") is None:
        fields.pop("previewed", None)
    return type(command).__name__, {name: HIDDEN if name in SECRET_FIELDS else fields[name] for name in fields}
