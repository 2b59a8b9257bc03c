"""Builds the reply to a `packed_orders` message of `/ws` (PROTOCOL.md). This module is compiled (`node.native`)."""

from __future__ import annotations

from typing import Any, Final

from msgspec.structs import astuple, replace

from api.backend.submissions import RowReply
from api.bodies.orders import Outcome
from api.ws import messages as ms

_OUTCOME: Final[Any] = Outcome
_results: Final[Any] = ms.PackedResults
_astuple: Final[Any] = astuple


def packed_replies(first: int, replies: list[Any]) -> list[Any]:
    """Build the reply to a `packed_orders` message, which holds many order requests as rows of values.

    `first` is the message's id, and `replies` has a `Reply` or `RowReply` per request. Consecutive successes from one
    log entry become one `PackedResults`. Errors and repeated results stay as they are.
    """
    messages: list[Any] = []
    rows: list[Any] = []
    previous: object = None
    for place, reply in enumerate(replies):
        receipt: Any
        if isinstance(reply, RowReply):
            receipt, row = reply.receipt, reply.values
        elif type(reply.data) is _OUTCOME:
            receipt, row = reply.receipt, _astuple(reply.data)
        else:
            messages.append(replace(reply, id=first + place))
            previous = None
            continue
        if receipt is not previous and receipt != previous:
            previous, rows = receipt, []
            messages.append(_results(first + place, receipt, rows))
        rows.append(row)
    return messages
