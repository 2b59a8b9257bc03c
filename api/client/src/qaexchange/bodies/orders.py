"""Orders and the results of order commands."""

from __future__ import annotations

from decimal import Decimal

import msgspec

from qaexchange.bodies.pages import PastPage
from qaexchange.bodies.receipts import Receipt


class Fill(msgspec.Struct, frozen=True, gc=False):
    """One trade that an order made, as listed in the response to the order request."""

    trade_id: str
    exchange_id: str
    price: Decimal
    volume: int


class Outcome(msgspec.Struct, gc=False):
    """An order's status, filled volume and trades after it was submitted, modified or cancelled."""

    order_id: str
    account_id: str = ""
    instrument_id: str = ""
    client_order_id: str = ""
    status: str = ""  # Accepted, PartiallyFilled, Filled, Cancelled, Expired
    filled_volume: int = 0
    volume_left: int = 0
    average_price: Decimal | None = None
    cancel_reason: str | None = None
    trades: list[Fill] = []


class OrderResult(Outcome):
    """The state of an order after a submit, cancel or modify request.

    If `repeated` is true, the idempotency key was already used: nothing was executed, and this is the original result.
    """

    repeated: bool = False
    trade_count: int = 0  # total for a repeated result, whose `trades` lists only those still in memory


class CancelAllResult(msgspec.Struct):
    """The number and ids of the orders cancelled by cancel_all.

    If `repeated` is true, the request id was already used: nothing was executed, `count` is that of the first attempt,
    and `order_ids` is empty.
    """

    account_id: str = ""
    count: int = 0  # the number of orders cancelled
    order_ids: list[str] = []
    receipt: Receipt | None = None
    instrument_id: str = ""  # the contract or the product, if the request named one
    repeated: bool = False


class Order(msgspec.Struct, gc=False):
    """An order, as returned by queries and `order_status` events."""

    order_id: str
    client_order_id: str
    account_id: str
    user_id: str
    instrument_id: str
    direction: str
    offset: str
    price_type: str
    price: Decimal | None  # None for a market order
    volume: int
    volume_left: int
    filled_volume: int
    average_price: Decimal | None
    time_condition: str  # how long it rests: GFD, IOC, GTC, GTD, GFS or GFA
    volume_condition: str  # how much had to trade on arrival: ANY, MIN or ALL
    # the fewest lots that had to trade on arrival; null, like `post_only`, if read from the history
    min_volume: int | None
    post_only: bool | None = None  # it is cancelled if it would trade on arrival
    # Accepted, PartiallyFilled, Filled, Cancelled or Expired; for a stop found by its client id, also Pending or Failed
    status: str = ""
    cancel_reason: str | None = None
    insert_time_ns: int = 0
    update_time_ns: int = 0
    qifi_status: str = ""  # ALIVE or FINISHED
    gtd_day: str | None = None  # YYYY-MM-DD, for a GTD order
    source: str = "client"  # client, conditional or liquidation

    @property
    def alive(self) -> bool:
        """True until the order is filled, cancelled or otherwise finished."""
        return self.qifi_status == "ALIVE"


class OrderPage(PastPage):
    """A page of orders."""

    items: list[Order] = msgspec.field(name="orders")
    gaps: tuple[tuple[int, int], ...] = ()  # ranges of log entries whose orders may be missing from the list


class DryRun(msgspec.Struct):
    """The funds that an order would reserve if it were submitted now."""

    account_id: str
    instrument_id: str
    limit_price: Decimal | None  # the price at which the reservation is computed
    margin: Decimal  # yuan that the order would reserve as margin
    commission: Decimal
    available: Decimal
    closes_today: int  # lots of today that it would close
    closes_history: int  # lots of earlier days that it would close
    dry_run: bool = True
    max_volume: int = 0  # the most lots that this order could have; a rejection has it in `details`
    # The account's risk ratio once this order and its working orders are filled; null for a closing order.
    risk_ratio: Decimal | None = None
    risk_level: str | None = None  # of that ratio; at `liquidation`, the exchange would close lots at once
    warning: str | None = None  # set if that ratio is critical
