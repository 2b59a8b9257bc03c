"""Generates the tables of messages and close codes in PROTOCOL.md.

Run `python -m api.ws.document` to update the file. A test checks that it is current.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final, get_args

import msgspec

from api.base.schemas.required_fields import always
from api.transport.sockets import closing
from api.ws import messages, requests

PATH: Final = Path(__file__).with_name("PROTOCOL.md")
_PART: Final = re.compile(r"(<!-- begin (\w+) -->\n).*?(<!-- end \2 -->)", re.DOTALL)


def regenerate(text: str) -> str:
    """Return the text of PROTOCOL.md with its generated parts updated."""
    return _PART.sub(lambda part: part[1] + _PARTS[part[2]]() + part[3], text)


def _table(head: str, rows: Iterable[tuple[str, ...]]) -> str:
    lines = [head, "|" + "---|" * (head.count("|") - 1)]
    return "\n".join([*lines, *("| " + " | ".join(row) + " |" for row in rows)]) + "\n"


def _messages(union: Any) -> str:
    return _table("| type | fields | description |", [_message(kind) for kind in get_args(union)])


def _message(kind: Any) -> tuple[str, str, str]:
    """Return a WebSocket message's row for the table in PROTOCOL.md. `?` marks an optional or nullable field."""
    fields, there = [], always(kind)
    for field in msgspec.structs.fields(kind):
        optional = field.encode_name not in there or type(None) in get_args(field.type)
        fields.append(f"`{field.encode_name}`{'?' if optional else ''}")
    return f"`{kind.__struct_config__.tag}`", " ".join(fields), about(kind)


def about(kind: type) -> str:
    """Return the first paragraph of the class's own docstring."""
    return " ".join((vars(kind).get("__doc__") or "").partition("\n\n")[0].split())


def _closes() -> str:
    rows = [(str(close.code), f"`{close.reason}`" if close.reason else "", close.meaning, close.then) for close in _ALL]
    return _table("| code | reason | cause | what to do |", rows)


_ALL: Final = sorted((*closing.BY_NODE, *closing.BY_PROTOCOL), key=lambda close: close.code)
_PARTS: Final = {
    "requests": lambda: _messages(requests.AnyRequest),
    "messages": lambda: _messages(messages.AnySent),
    "closes": _closes,
}

if __name__ == "__main__":
    PATH.write_text(regenerate(PATH.read_text("utf-8")), "utf-8")
