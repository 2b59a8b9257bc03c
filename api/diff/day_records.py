"""Limits the orders and trades that a TqSdk client gets at login to those of the current trading day.

An order is included if it is live or finished during the day. All its trades are included with it, because TqSdk waits
until they add up to the order's filled volume. A client that stays connected keeps earlier days, because deleting a
trade from its data crashes TqSdk.

A returning program also gets the orders that have ended since it started, or they would stay live in its copy. It gets
its former positions too, empty: TqSdk deletes a position that a login omits, but strategies go on reading that object.
"""

from __future__ import annotations

from typing import Final

import msgspec

from api.operations.responses import objects as render
from api.operations.responses.objects import ALIVE_MAX, OrderView
from api.socket_backend.values import Ended, OwnFill, OwnOrder, Portfolio

OMITTED_MAX: Final = 100  # orders of earlier days that a client can still ask about


def order_key(order: OrderView) -> str:
    """Return the order's DIFF id: the client order id if it has one, otherwise the exchange's id."""
    return order.client_order_id or render.order_id(order.order_id)


def add_ended(today: Portfolio, ended: Ended, fills: list[OwnFill], started_ns: int) -> Portfolio:
    """Extend a login's account data for a program that started at `started_ns`. `fills` are all those in memory."""
    orders: dict[int, OwnOrder | None] = {**ended.orders, **today.orders}
    included = {own.fill.number for own in today.fills}

    def is_wanted(own: OwnFill) -> bool:
        trade = own.fill.trade
        if own.fill.number in included:
            return True
        if trade.trade_id < 0:  # an expiry, which has no order
            return own.fill.time_ns > started_ns
        return trade.buy_order_id in ended.orders or trade.sell_order_id in ended.orders

    return msgspec.structs.replace(
        today,
        orders=dict(sorted(orders.items())),  # if a client order id was reused, the newest order takes it
        fills=[*filter(is_wanted, fills)],
        holdings=today.holdings + ended.holdings,
    )


class DayRecords:
    """Leaves the orders and trades of earlier trading days out of the account data that a DIFF client gets at login. It
    remembers the most recent of them, in case the client asks about one.
    """

    def __init__(self) -> None:
        self._omitted: dict[str, tuple[OwnOrder, list[OwnFill]]] = {}
        self._recalled: list[tuple[OwnOrder, list[OwnFill]]] = []

    def omit_earlier_days(self, snapshot: Portfolio, began_ns: int) -> Portfolio:
        """Return the account data that a client gets at login, without the orders and trades of earlier trading
        days.
        """
        orders: dict[int, OwnOrder | None] = {}
        earlier: list[OwnOrder] = []
        for number, own in snapshot.orders.items():
            if own is not None and own.view.state > ALIVE_MAX and own.view.update_ns <= began_ns:
                earlier.append(own)
            else:
                orders[number] = own
        self._omitted = {order_key(own.view): (own, []) for own in earlier[-OMITTED_MAX:]}
        current = {order_key(own.view) for own in orders.values() if own is not None}
        fills = []
        for own_fill in snapshot.fills:
            key = own_fill.buy_order or own_fill.sell_order
            if own_fill.fill.time_ns > began_ns or key in current:
                fills.append(own_fill)
            elif key in self._omitted:
                self._omitted[key][1].append(own_fill)
        return msgspec.structs.replace(snapshot, orders=orders, fills=fills)

    def recall(self, key: str) -> bool:
        """Queue an order that was left out of a DIFF client's login snapshot, so that the next update includes it.

        Return False if `key` is not among the remembered omitted orders. This serves a client that was disconnected
        during a settlement: it still sees the order as live, and tries to cancel it.
        """
        if key not in self._omitted:
            return False
        self._recalled.append(self._omitted.pop(key))
        return True

    def add_recalled(self, changes: Portfolio) -> Portfolio:
        recalled, self._recalled = self._recalled, []
        if not recalled:
            return changes
        orders: dict[int, OwnOrder | None] = {own.view.order_id: own for own, _ in recalled}
        fills = [fill for _, of_order in recalled for fill in of_order]
        return msgspec.structs.replace(changes, orders=orders | changes.orders, fills=fills + changes.fills)
