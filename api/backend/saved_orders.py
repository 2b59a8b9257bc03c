"""A cheap copy of an order's state, from which its private event is built or rendered on demand.

This module is compiled (`node.native`).
"""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace
from mypy_extensions import mypyc_attr

from api.backend.values import OrderChange
from api.render.fields import order_values
from api.render.objects import OrderView
from node.exchange.orders import Order
from node.exchange.queries import all_of_order


@mypyc_attr(acyclic=True)  # no order refers back to it, so the garbage collector need not scan it
class SavedOrder:
    """A copy of an order's state after log entry `log_index`, which later log entries cannot change."""

    def __init__(self, order: Order, log_index: int) -> None:
        self.log_index = log_index
        self.order = order
        self.user_id = order.account.user.user_id
        self.terms: Any = order.instrument.terms
        self.price_ticks = order.price_ticks
        self.volume = order.volume
        self.left = order.left
        self.filled_cost = order.filled_cost
        self.state = order.state
        self.cancel_reason = order.cancel_reason
        self.update_ns = order.update_ns

    def change(self) -> OrderChange:
        """Build the private event that reports this saved order state."""
        view = replace(
            all_of_order(self.order, OrderView),
            user_id=self.user_id,
            tick_units=self.terms.tick_units,
            price_ticks=self.price_ticks,
            volume=self.volume,
            left=self.left,
            filled_cost=self.filled_cost,
            state=self.state,
            cancel_reason=self.cancel_reason,
            update_ns=self.update_ns,
        )
        return OrderChange(view, self.log_index)

    def values(self) -> Any:
        """Return the saved order's API field values, in the same form as `fields.order_fields`."""
        order = self.order
        return order_values(
            order.order_id, order.client_order_id, order.account.account_id, self.user_id,
            order.instrument.instrument_id, self.terms.tick_units, order.direction, order.offset, order.price_type,
            self.price_ticks, self.volume, self.left, self.filled_cost, order.time_condition,
            order.volume_condition, order.min_volume, order.post_only, order.gtd_day, order.source, self.state,
            self.cancel_reason, order.insert_ns, self.update_ns,
        )  # fmt: skip
