"""A saved state names the last trade that it includes, so that the next run counts each later trade once."""

from __future__ import annotations

import msgspec

from qaexchange import models


class Bookmark(msgspec.Struct, frozen=True):
    """A place in an account's trades: just after one trade, or without an id just before a time."""

    time_ns: int
    instrument_id: str = ""
    trade_id: str = ""

    def is_reached(self, trade: models.Trade) -> bool:
        """Return True if a walk from the newest trade backwards must stop at this one."""
        is_named = self == Bookmark(trade.trade_time_ns, trade.instrument_id, trade.trade_id)
        return is_named or trade.trade_time_ns < self.time_ns
