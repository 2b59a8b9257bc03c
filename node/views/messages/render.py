"""Renders the exchange's stored messages (a code with values) as English or Chinese text.

A message may also be plain text: a user's own remark, or a message stored under versions 1 to 6 of the exchange's
rules.
"""

from __future__ import annotations

from datetime import datetime, timedelta, timezone
from string import Formatter
from typing import Any, Final

from node.exchange.levels.wording import decimal
from node.exchange.messages import Message, decode
from node.views.messages.catalogue import SENTENCES

_EPOCH: Final = datetime.fromtimestamp(0, timezone(timedelta(hours=8)))  # in the exchange's time zone
# The earlier wording of the sentences that have changed since a release stored them.
_AS_FIRST_AUDITED: Final = {
    "calendar_day_not_over": (
        "calendar {calendar_id!r} of {exchange} is in phase {phase} and its trading day is not over; wait for the "
        "close, or force the phase to CLOSED"
    ),
}


class _Language(Formatter):
    def __init__(self, column: int, separator: str) -> None:
        self._column = column
        self._separator = separator

    def sentence(self, message: Message) -> str:
        return self.vformat(SENTENCES[message.code][self._column], (), message.values)

    def format_field(self, value: Any, format_spec: str) -> str:
        if isinstance(value, Message):
            return self.sentence(value)
        if isinstance(value, list):
            return self._separator.join(self.format_field(item, format_spec) for item in value)
        if format_spec == "time":
            return (_EPOCH + timedelta(seconds=value // 10**9)).isoformat()
        if format_spec == "ms":
            return decimal(value, 10**6)
        if format_spec == "clock":
            minutes, seconds = divmod(abs(value), 60)
            return f"{'-' if value < 0 else ''}{minutes // 60:02}:{minutes % 60:02}:{seconds:02}"
        return format(value, format_spec)


_ENGLISH: Final = _Language(0, ", ")
_CHINESE: Final = _Language(1, "、")


def english(recorded: str) -> str:
    """Render a stored message (a code with values) in English. A message stored as plain text is returned unchanged."""
    message = decode(recorded)
    return recorded if message is None else _ENGLISH.sentence(message)


def audited(recorded: str) -> str:
    """Render a stored message in English for the audit trail, whose rows must be the same in every release."""
    message = decode(recorded)
    if message is None or message.code not in _AS_FIRST_AUDITED:
        return english(recorded)
    return _ENGLISH.vformat(_AS_FIRST_AUDITED[message.code], (), message.values)


def chinese(recorded: str) -> str:
    """Render a stored message (a code with values) in Chinese. Return an empty string for a message stored as plain
    text.
    """
    message = decode(recorded)
    return "" if message is None else _CHINESE.sentence(message)
