"""The record of a recent trade. It is a Struct, so it cannot be defined in the compiled modules that store it."""

from __future__ import annotations

import msgspec

from node.exchange.events import TradeExecuted


class Fill(msgspec.Struct, gc=False, omit_defaults=True):
    """A trade with its log index and time. Closing an expired position is also recorded as a trade, with no
    counterparty.
    """

    trade: TradeExecuted
    time_ns: int
    log_index: int
    number: int = 0  # sequence number across all exchanges
    busted: bool = False  # an administrator has cancelled the trade
