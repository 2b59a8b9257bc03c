"""The execution reports that FIX sessions receive, as plain values. `api.fix.reports` encodes them."""

from __future__ import annotations

from typing import Final

import msgspec

# The values of ExecType (150).
NEW: Final = "0"
CANCELLED: Final = "4"
REPLACED: Final = "5"
EXPIRED: Final = "C"
RESTATED: Final = "D"
TRADE: Final = "F"
BUSTED: Final = "H"
STATUS: Final = "I"


class OrderTerms(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The fields of an order that change only when it is modified. The order's FIX execution reports share one copy."""

    order_id: int  # 0 if unknown; negative for a position that was closed at expiry
    client_order_id: str  # the newest one, which a cancel or replace request changes
    account_id: str
    instrument_id: str
    direction: int
    offset: int
    volume: int
    price_units: int = 0  # 0 if the order has no limit price
    price_type: int = 0
    time_condition: int = 0
    volume_condition: int = 0
    gtd_day: int = 0
    source: int = 0


class Execution(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=1):
    """The data of one FIX execution report: a change to an order, and the order's state right after it."""

    kind: str  # ExecType
    order: OrderTerms
    state: int  # types.OrderState
    filled: int
    cost_units: int  # sum of price * lots over the fills
    time_ns: int
    log_index: int  # from rules level 8 on, the entry's time instead, which a restore cannot repeat
    position: int  # index of the event within its log entry
    previous_id: str = ""  # the client order id before a cancel or replace request
    cancel_reason: int = 0
    trade_id: int = 0  # this and the rest describe a trade, or the trade that was busted
    last_volume: int = 0
    last_price_units: int = 0
    fee_units: int = 0
    is_taker: bool = False


class Reply(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=2):
    """A FIX reply, such as a rejection, that the leader encoded and wrote to the Raft log."""

    message: str  # MsgType, the field separator, and the body
    time_ns: int


class Overflow(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=3):
    """A notice to a FIX client that some of its execution reports were evicted before they could be sent."""

    count: int
    time_ns: int


class Resent(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=4):
    """A report that the client may have received before its sequence numbers were reset (rules level 8)."""

    report: Execution | Reply | Overflow
    time_ns: int


Report = Execution | Reply | Overflow | Resent
# What an executed request leaves under its ClOrdID: the order id, the CRC-32 of the command, the time, and the
# idempotency key of a mass cancel. It is a plain tuple because every node builds one per order.
UsedId = tuple[int, int, int, str]
