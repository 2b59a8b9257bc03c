"""The records of recent trades. They are Structs, so they cannot be defined in the compiled modules that use them."""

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


class FillNumber(msgspec.Struct, gc=False):
    """Decodes only the sequence number of a `Fill`."""

    number: int = 0


class PackedList(msgspec.Struct, array_like=True, gc=False):
    """The recent trades of one instrument, account or exchange, as snapshots store them from rules level 13 on."""

    kind: int  # `tape.INSTRUMENT`, `ACCOUNT` or `EXCHANGE`
    key: str
    length_max: int
    blocks: list[tuple[int, int, bytes]]  # number of trades, last trade id, and a Zstandard frame with a list of `Fill`
    newest: list[Fill]
