"""Sends response data to a client whose link may be slow, and gives up on one that has stopped reading."""

from __future__ import annotations

from math import inf

import trio

from api.access.limits.defaults import SEND_PIECE_BYTES, SEND_TIMEOUT_S, SEND_TOTAL_S
from api.access.tls import ClientStream


async def send_in_pieces(stream: ClientStream, *parts: bytes | memoryview) -> None:
    """Send all parts. Raises trio.TooSlowError if a piece takes `SEND_TIMEOUT_S`, or the whole `SEND_TOTAL_S`.

    Cancellation does not interrupt it, so that a client gets its result even during shutdown. It only stops the
    deadline from moving.
    """
    last_deadline = trio.current_time() + SEND_TOTAL_S
    deadline = trio.current_time() + SEND_TIMEOUT_S
    pieces = (
        part[start : start + SEND_PIECE_BYTES] for part in parts for start in range(0, len(part), SEND_PIECE_BYTES)
    )
    for piece in pieces:
        with trio.fail_at(deadline, shield=True):
            await stream.send_all(piece)
        is_cancelled = trio.current_effective_deadline() == -inf
        if not is_cancelled:
            deadline = min(last_deadline, trio.current_time() + SEND_TIMEOUT_S)
