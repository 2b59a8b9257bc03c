"""The types that `api.operations.responses.fields` shares with the other renderers. That module is compiled, so it
defines none.
"""

from __future__ import annotations

from decimal import Decimal
from typing import Protocol

import msgspec

from node.exchange.commands import Terms

Number = Decimal  # the type that clients see; whole numbers are ints here, so JSON has no decimal point


class Listed(Protocol):
    """The interface for reading an instrument's id and contract terms.

    Both the exchange's own instruments and their copies in `api.socket_backend.values` implement it.
    """

    @property
    def instrument_id(self) -> str: ...

    @property
    def exchange(self) -> str: ...

    @property
    def tick_value(self) -> int: ...

    @property
    def terms(self) -> Terms: ...


class OrderView(msgspec.Struct, frozen=True, gc=False):
    """An immutable copy of an order at one log index. The fields are in the order of `queries.all_of_order`."""

    order_id: int
    client_order_id: str
    account_id: str
    user_id: str
    instrument_id: str
    tick_units: int
    direction: int
    offset: int
    price_type: int
    price_ticks: int
    volume: int
    left: int
    filled_cost: int
    time_condition: int
    volume_condition: int
    min_volume: int
    post_only: bool
    gtd_day: int
    source: int
    state: int
    cancel_reason: int
    insert_ns: int
    update_ns: int
