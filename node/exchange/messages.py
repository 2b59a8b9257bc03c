"""Represents rejection messages and remarks as a code with named values, independent of language and wording.

From rules level 7 on, events and the state hold a message as `MARK` followed by JSON, in the fields that held its text
before. Codes, value names and the encoding are part of the state hash, so they never change once released.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from node.exchange.types import DETAIL_MAX

MARK: Final = "\x1f"  # no frozen text starts with a control character, and remarks and reasons cannot contain one
_encoder: Final = msgspec.json.Encoder(order="sorted")


class Message:
    """A message code with its values. A value is an integer, a string, another message, or a list of those."""

    def __init__(self, code: str, **values: object) -> None:
        self.code = code
        self.values = values


def first_names(names: list[str], most: int) -> object:
    """Shorten a list of names for a message: keep the first `most`, and add a count of the rest."""
    if len(names) <= most:
        return names
    return Message("names_and_more", names=names[:most], count=len(names) - most)


def encode(message: Message) -> str:
    """Encode a message's code and values as a string for an event or the state. String values are truncated to
    DETAIL_MAX characters, because they may quote client input.
    """
    return MARK + _encoder.encode(_to_json(message)).decode()


def decode(recorded: str) -> Message | None:
    """Decode a message's code and values from a string stored in an event or the state. Return None if the string is
    plain text.
    """
    if not recorded.startswith(MARK):
        return None
    message = _from_json(msgspec.json.decode(recorded[1:]))
    assert isinstance(message, Message), recorded
    return message


def _to_json(value: object) -> object:
    if isinstance(value, Message):
        return {value.code: {name: _to_json(item) for name, item in value.values.items()}}
    if isinstance(value, list):
        return [_to_json(item) for item in value]
    if isinstance(value, str) and len(value) > DETAIL_MAX:
        return value[:DETAIL_MAX] + "..."
    return value


def _from_json(value: Any) -> object:
    if isinstance(value, dict):
        ((code, values),) = value.items()
        return Message(code, **{name: _from_json(item) for name, item in values.items()})
    if isinstance(value, list):
        return [_from_json(item) for item in value]
    return value
