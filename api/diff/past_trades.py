"""Completes a DIFF client's trades from the history, because memory holds only an account's newest ones."""

from __future__ import annotations

from contextlib import suppress
from typing import Final, NamedTuple

import trio

from api.base.errors import ApiError
from api.socket_backend.interface import Backend
from api.socket_backend.queries import PastFills
from api.socket_backend.values import OwnFill

TRADES_MAX: Final = 20_000  # in one update, which must fit into the send queue
TIMEOUT_S: Final = 20.0  # the client gets no update meanwhile, and its login must not time out


class Stretch(NamedTuple):
    """The trades from `start_ns` on, in the log entries after `after_index`, up to and including `last_index`."""

    start_ns: int
    after_index: int
    last_index: int


async def read(backend: Backend, account_id: str, user_id: str, stretch: Stretch) -> tuple[list[OwnFill], bool]:
    """Return an account's newest `TRADES_MAX` trades of a stretch, oldest first, and whether those are all."""
    fills: list[OwnFill] = []
    has_gaps = False
    before: tuple[int, int] | None = (stretch.last_index + 1, 0)
    with trio.move_on_after(TIMEOUT_S), suppress(ApiError):
        while before is not None and len(fills) <= TRADES_MAX:
            page = await backend.do(PastFills(account_id, stretch.start_ns, before, user_id))
            fills += [own for own in page.fills if own.fill.log_index > stretch.after_index]
            has_gaps = has_gaps or page.has_gaps
            before = page.next_before
    is_whole = before is None and not has_gaps and len(fills) <= TRADES_MAX
    return fills[:TRADES_MAX][::-1], is_whole


def merge(recent: list[OwnFill], stored: list[OwnFill]) -> list[OwnFill]:
    """Join the trades from memory with those from the history, whose order ids are right even for evicted orders."""
    stored_ids = {(own.fill.trade.instrument_id, own.fill.trade.trade_id) for own in stored}
    others = [own for own in recent if (own.fill.trade.instrument_id, own.fill.trade.trade_id) not in stored_ids]
    return stored + others
