"""Conditional orders that CTP programs have placed. The exchange holds and triggers them."""

from __future__ import annotations

from decimal import Decimal
from functools import partial
from typing import Final

from msgspec import UnsetType

from api.ctp.front.frames import Request
from api.ctp.front.login import Login, all_pages
from api.ctp.interface.layout import Row
from api.ctp.records import conditionals as records
from api.ctp.records.common import is_visible
from api.ctp.records.errors import BAD_FIELD, ORDER_FINISHED, Refusal, refusal_of
from api.ctp.records.new_orders import amount_of
from api.ctp.records.order_key import OrderKey
from qaexchange import ClientError, ConditionalEvent, Feed, NewOrder
from qaexchange.bodies.conditionals import ConditionalRow

PENDING: Final = "PENDING"


class ConditionalOrders:
    """Knows the day's and the pending conditional orders, and reports each change of status once."""

    def __init__(self, login: Login) -> None:
        self._login = login
        self._orders: dict[OrderKey, ConditionalRow] = {}
        self._by_name: dict[tuple[int, str] | str, OrderKey] = {}  # by SessionID and OrderRef, and by OrderSysID

    async def load(self, since_ns: int) -> Feed:
        """Subscribe to changes, and read the orders without reporting them. Raises ClientError."""
        feed = await self._login.socket.subscribe("conditional")
        for order in await self._listed(since_ns):
            self._note(order)
        return feed

    def placed(self) -> set[tuple[int, int]]:
        """Return the session and serial number of each order."""
        return {key[:2] for key in self._orders}

    def rows(self, since_ns: int) -> list[Row]:
        """Return the records of the orders that have changed since a time."""
        changed = [key for key, one in self._orders.items() if (one.ended_at_ns or one.created_at_ns) >= since_ns]
        return [self._row(key) for key in changed]

    def todays_rows(self) -> list[Row]:
        """Return the records of the orders that are pending or were placed today."""
        began_ns = self._login.market.began_ns
        return [
            self._row(key)
            for key, one in self._orders.items()
            if one.status == PENDING or one.created_at_ns >= began_ns
        ]

    async def follow(self, feed: Feed) -> None:
        async for event in feed:
            assert isinstance(event, ConditionalEvent)
            self._report(event)

    async def follow_reconnections(self) -> None:
        """Catch up after each change of leader, since the exchange does not resend this channel."""
        socket = self._login.socket
        while True:
            await socket.wait_disconnected()
            await socket.wait_connected()
            await self.catch_up()

    async def catch_up(self) -> None:
        """Report the changes that the exchange's list has. Raises ClientError."""
        created = [one.created_at_ns for one in self._orders.values() if one.status == PENDING]
        for order in await self._listed(min([self._login.market.began_ns, *created])):
            self._report(order)

    async def place(self, request: Request, key: OrderKey, order: NewOrder) -> None:
        """Raises Refusal, or ClientError if the outcome is unknown."""
        if key.terms[:3] not in ("231", "131", "111"):
            raise Refusal(BAD_FIELD, "条件单只能是任意数量的当日有效限价单，或市价单")
        terms = self._login.market.terms[order.instrument_id]
        try:
            placed = await self._login.client.place_conditional(
                order.account_id,
                order.instrument_id,
                order.direction,
                order.offset,
                order.volume,
                condition_type="PRICE_TOUCH",
                trigger_condition="GE" if key.terms[-1] in "56" else "LE",
                trigger_price=records.trigger_price(key, amount_of(request.row, "StopPrice"), terms.price_tick),
                limit_price=None if isinstance(order.price, UnsetType) else order.price,
                order_type="LIMIT" if order.price_type == "LIMIT" else "MARKET",
                valid_until_ns=self._login.market.closes_ns(terms),
                client_order_id=str(key),
            )
        except ClientError as error:
            raise refusal_of(error) from None
        self._login.link.answered(request.serial)
        self._report(placed)

    async def cancel(self, request: Row) -> bool:
        """Cancel the conditional order that a request names, or return False. Raises Refusal or ClientError."""
        key = self._by_name.get(request["OrderSysID"].strip() or (request["SessionID"], request["OrderRef"].strip()))
        if key is None:
            return False
        if self._orders[key].status != PENDING:
            raise Refusal(ORDER_FINISHED, "条件单已触发或已撤销")
        self._report(await self._login.client.cancel_conditional(self._orders[key].conditional_order_id))
        return True

    async def _listed(self, since_ns: int) -> list[ConditionalRow]:
        fetch = partial(self._login.client.conditionals, self._login.account_id)
        older = await all_pages(partial(fetch, status=PENDING, end_ns=since_ns)) if since_ns else []
        return [*reversed(older), *reversed(await all_pages(partial(fetch, start_ns=since_ns)))]

    def _note(self, order: ConditionalRow) -> OrderKey | None:
        """Store an order's state, and return its key if its status is new."""
        key = OrderKey.parse(order.client_order_id)
        if key is None or order.account_id != self._login.account_id or not is_visible(order.instrument_id):
            return None
        if key in self._orders and (self._orders[key].status != PENDING or order.status == PENDING):
            return None  # a status changes only once, from PENDING
        self._orders[key] = order
        self._by_name[key.name] = self._by_name[records.system_id(key)] = key
        return key

    def _report(self, order: ConditionalRow) -> None:
        if key := self._note(order):
            self._login.link.push("OnRtnOrder", self._row(key))

    def _row(self, key: OrderKey) -> Row:
        order = self._orders[key]
        terms = self._login.market.terms.get(order.instrument_id)
        return records.conditional(order, key, terms.price_tick if terms else Decimal(0))
