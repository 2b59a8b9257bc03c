"""Order tracking for one account, keyed by vn.py order id.

vn.py needs an order id before the exchange has seen the order, so the gateway uses the `client_order_id`, which is also
the idempotency key. Order states come from private events, which arrive once and in order; a response matters only if
it is a rejection. A stop order is a conditional order on the exchange. When it triggers it may send several orders,
which vn.py sees as that one order.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from contextlib import suppress
from copy import copy
from dataclasses import dataclass, field
from functools import partial
from itertools import chain
from typing import Any, Final

import trio
from msgspec.structs import replace
from vnpy.trader.constant import Direction, Exchange, Offset, OrderType, Status
from vnpy.trader.gateway import BaseGateway
from vnpy.trader.object import OrderData, OrderRequest, TradeData

from qaexchange import models as m
from qaexchange.errors import BadRequest, ClientError, NotFound, Rejected
from qaexchange.live_orders import read_live_orders
from qaexchange.rest import TrioClient
from qaexchange.vnpy import translation
from qaexchange.websocket.ticket import Ticket
from qaexchange.websocket.trading import TradingSocket

PAGE: Final = 200  # maximum page size
STOPS_S: Final = 2.0  # polling interval: no event reports a conditional order that changes or ends without triggering
RETRY_S: Final = 1.0
REVERSIBLE_MAX: Final = 1_000  # published trades that are checked for a bust
PAST_NS: Final = 1  # a deadline that has always passed
LOST: Final = "the order did not reach the exchange"
_FINAL: Final = (Rejected, NotFound, BadRequest)  # errors that every attempt with the same key gets


@dataclass(eq=False)
class Entry:
    """The vn.py gateway's record of one live order, with the ids that the exchange gave it."""

    asked: OrderData | None = None  # the order as vn.py sent it
    order_id: str = ""  # the exchange's order id
    stop_id: str = ""  # the conditional order id; for a stop with a limit price, only until it sends an order
    sent: dict[str, m.Order] | None = None  # for a stop at the market price: its orders so far, by order id
    is_overdue: bool = False  # a poll found that the stop had ended, before the event of its last order arrived
    answered: trio.Event = field(default_factory=trio.Event)


class Blotter:
    """Tracks the live orders of one account for the vn.py gateway. Tasks that wait for responses run in `nursery`."""

    def __init__(
        self, client: TrioClient, socket: TradingSocket, account_id: str, gateway: BaseGateway, nursery: trio.Nursery
    ) -> None:
        self._client = client
        self._socket = socket
        self._account_id = account_id
        self._gateway = gateway
        self._nursery = nursery
        self._live: dict[str, Entry] = {}  # by vn.py order id
        self._trades: dict[str, list[m.Trade]] = {}  # by exchange order id, held until the order event arrives
        self._traded_ns: int | None = None  # trades before this time have been published; None before `begin`
        self._published: set[str] = set()  # ids of the published trades at exactly that time
        # The latest published trades with their times, by id, until they are busted.
        self._reversible: dict[str, tuple[int, TradeData]] = {}
        self._latest: dict[tuple[str, Exchange], OrderData] = {}  # the order last published in each contract
        self._closes: dict[tuple[str, Exchange], dict[str, OrderData]] = {}  # live closing orders, by contract and id
        self._traded: set[str] = set()  # instruments with a published trade that no position has followed yet
        self._stops_changed = trio.Event()

    # Requests from vn.py

    async def send(self, order: OrderData, request: OrderRequest) -> None:
        """Submit a vn.py order. Returns once it is sent, without waiting for the reply, so orders go out in call
        order.
        """
        entry = self._live[order.orderid] = Entry(order)
        if request.type is OrderType.STOP:
            entry.sent = {}
            self._nursery.start_soon(self._place_stop, entry, order, request)
            return
        try:
            ticket = await self._socket.begin([translation.new_order(request, self._account_id, order.orderid)])
        except (ClientError, ValueError) as error:
            self._reject(order, error)
        else:
            self._nursery.start_soon(self._answer, entry, order, ticket)

    async def cancel(self, orderid: str) -> None:
        """Cancel an order in the background, first waiting for the exchange to acknowledge the order if necessary."""
        entry = self._live.get(orderid)
        if entry is None:
            self._gateway.write_log(f"Cannot cancel order {orderid}: it is not live")
        else:
            self._nursery.start_soon(self._cancel, entry, orderid)

    # Events from the exchange

    async def begin(self) -> set[str]:
        """Pass the live orders, and the day's finished orders and trades, to vn.py. Raises ClientError.

        When called again after events were lost, it publishes every missed trade, even from an earlier day. Returns the
        instruments of the trades and live orders, whose positions the caller must publish next.
        """
        self._trades.clear()
        began_ns = (await self._client.market_session()).began_ns or 0
        # Trades are fetched before orders, so that the order of every trade is known.
        if self._traded_ns is None:
            self._traded_ns = began_ns + 1
        trades = await _all(self._client.trades, self._account_id, start_ns=self._traded_ns)
        ended = await self._ended_orders(max(began_ns, self._traded_ns))
        ended = [order for order in ended if order.update_time_ns > began_ns]
        live = await read_live_orders(partial(self._client.orders, self._account_id))
        stops = await _all(self._client.conditionals, self._account_id, status="PENDING")
        for stop in stops:
            self._adopt(stop, ended, live)
        names = {order.order_id: self.order(order) for order in reversed([*live, *ended])}
        for order_id in [each.order_id for each in self._live.values() if each.order_id and each.order_id not in names]:
            names[order_id] = self.order(await self._client.order(order_id))
        for trade in reversed(trades):
            if trade.order_id not in names and translation.trade_id(trade) not in self._published:
                with suppress(NotFound):  # a close at expiry has no order
                    names[trade.order_id] = self.order(await self._client.order(trade.order_id))
        for trade in reversed(trades):
            self._publish_trade(trade, names.get(trade.order_id, trade.order_id))
        return {each.instrument_id for each in (*trades, *live, *stops)} | await self.reverse_busted()

    async def reverse_busted(self) -> set[str]:
        """Pass vn.py an opposite trade for each published trade that was busted, because vn.py cannot withdraw a trade.

        Returns their instruments, whose positions the caller must publish next. Raises ClientError.
        """
        instrument_ids: set[str] = set()
        if not self._reversible:
            return instrument_ids
        oldest_ns, _ = next(iter(self._reversible.values()))
        for trade in await _all(self._client.trades, self._account_id, start_ns=oldest_ns):
            if trade.busted and translation.trade_id(trade) in self._reversible:
                _, published = self._reversible.pop(translation.trade_id(trade))
                self._gateway.on_trade(translation.reversal(published))
                instrument_ids.add(trade.instrument_id)
        return instrument_ids

    def recount_frozen(self, instrument_id: str) -> None:
        """Make vn.py count the frozen lots in a contract again, by repeating the contract's latest order event.

        vn.py counts them only on an order event, and caps them at the position that it knows at that time. The orders
        and trades of `begin` arrive before the positions, so they leave the count too low, or even negative.
        """
        if (order := self._latest.get(translation.symbol_of(instrument_id))) is not None:
            self._gateway.on_order(copy(order))

    def follow_position(self, before: m.Position, after: m.Position) -> None:
        """Make vn.py count the frozen lots again if a settlement, a bust or an expiry has changed a position.

        Otherwise vn.py may count more of today's lots as frozen than it holds, and add the excess to its next close.
        """
        traded = after.instrument_id in self._traded
        self._traded.discard(after.instrument_id)
        rolled = after.volume_long_his > before.volume_long_his or after.volume_short_his > before.volume_short_his
        resized = (after.volume_long, after.volume_short) != (before.volume_long, before.volume_short)
        closes = self._closes.get(translation.symbol_of(after.instrument_id))
        if closes and (rolled or (resized and not traded)):
            self._gateway.on_order(copy(next(reversed(closes.values()))))
            self._stops_changed.set()

    def order(self, order: m.Order) -> str:
        """Pass an order's new state and then its trades to vn.py, and return the vn.py order id.

        The CTP futures gateway uses the same sequence.
        """
        orderid = _stop_name(order)
        entry = self._live.get(orderid)
        if entry is not None and entry.sent is not None:
            entry.sent[order.order_id] = order
            entry.order_id = order.order_id if order.alive else ""
            self._publish_stop(entry)
            if not order.alive:
                self._stops_changed.set()
        else:
            orderid = self._plain_order(order)
        for trade in self._trades.pop(order.order_id, ()):
            self._publish_trade(trade, orderid)
        return orderid

    def _plain_order(self, order: m.Order) -> str:
        orderid = _name(order.client_order_id, order.order_id)
        entry = self._live.setdefault(orderid, Entry())
        entry.order_id, entry.stop_id = order.order_id, ""
        entry.answered.set()
        if not order.alive:
            del self._live[orderid]
        if entry.asked is not None and order.cancel_reason == "deadline_passed":  # the copy of `_block_lost_order`
            reject(self._gateway, entry.asked, LOST)
            return orderid
        data = translation.order(order, orderid, self._gateway.gateway_name)
        if entry.asked is not None:
            data.type, data.reference = entry.asked.type, entry.asked.reference
            data.price = data.price or entry.asked.price
        self._publish_order(data)
        return orderid

    def trade(self, trade: m.Trade) -> None:
        """Buffer a trade until the next update of its order arrives, which supplies the order id that vn.py needs."""
        self._trades.setdefault(trade.order_id, []).append(trade)

    async def watch_stops(self) -> None:
        """Poll for stop orders that changed or ended without triggering, and publish their new state."""
        while True:
            with trio.move_on_after(STOPS_S):
                await self._stops_changed.wait()
            self._stops_changed = trio.Event()
            if any(entry.stop_id for entry in self._live.values()):
                try:
                    await self._poll_stops()
                except ClientError:
                    pass  # no leader at the moment; the next poll retries

    # Helpers

    async def _ended_orders(self, since_ns: int) -> list[m.Order]:
        """Return the finished orders that were placed since a time, and the older ones on the same page."""
        orders: list[m.Order] = []
        while True:
            page = len(orders) // PAGE + 1
            items = (await self._client.orders(self._account_id, alive=False, page=page, page_size=PAGE)).items
            orders += items
            if len(items) < PAGE or items[-1].insert_time_ns < since_ns:
                return orders

    def _adopt(self, stop: m.ConditionalOrder, *orders: list[m.Order]) -> None:
        """Publish a pending stop that the gateway does not know yet. `orders` may include some that it has sent."""
        orderid = _name(stop.client_order_id, stop.conditional_order_id)
        if orderid in self._live:
            return
        data = translation.stop(stop, orderid, self._gateway.gateway_name)
        entry = self._live[orderid] = Entry(data, stop_id=stop.conditional_order_id)
        entry.answered.set()
        if stop.order_type == "MARKET":
            entry.sent = {one.order_id: one for one in chain(*orders) if _stop_name(one) == orderid}
            data.volume += _traded(entry)
        self._publish_stop(entry)

    async def _answer(self, entry: Entry, order: OrderData, ticket: Ticket) -> None:
        (result,) = await ticket.wait()
        if isinstance(result, ClientError) and result.may_have_run:
            await self._reconcile(entry, order, ticket.requests[0])
        elif isinstance(result, ClientError):
            self._reject(order, result)
        else:
            entry.order_id = result.order_id
            entry.answered.set()

    async def _reconcile(self, entry: Entry, order: OrderData, sent: m.NewOrder) -> None:
        """Look up an order that got no response, retrying until the exchange has it or can no longer accept it."""
        self._gateway.write_log(f"No response for order {order.orderid}; checking its status")
        is_blocked = False
        while not entry.answered.is_set():
            try:
                found = await self._client.order_by_client_id(self._account_id, order.orderid)
            except NotFound:
                if is_blocked:
                    self._reject(order, LOST)
                else:
                    is_blocked = await self._block_lost_order(sent)
            except ClientError:
                await trio.sleep(RETRY_S)
            else:
                entry.order_id = found.order_id
                entry.answered.set()

    async def _block_lost_order(self, sent: m.NewOrder) -> bool:
        """Use up the key of an order that may still be on its way, with a copy that cannot trade. Whichever arrives
        first counts. Return False if the exchange did not answer.
        """
        try:
            await self._client.submit(replace(sent, deadline_ns=PAST_NS))
        except _FINAL:
            pass
        except ClientError:
            await trio.sleep(RETRY_S)
            return False
        return True

    async def _cancel(self, entry: Entry, orderid: str) -> None:
        await entry.answered.wait()
        if self._live.get(orderid) is not entry:
            return  # already rejected or finished
        try:
            if entry.stop_id:
                await self._client.cancel_conditional(entry.stop_id)
                if entry.sent:
                    self._stops_changed.set()  # its last order may have fills that have not arrived yet
                else:
                    self._end_stop(orderid, Status.CANCELLED)
            else:
                await self._socket.cancel(self._account_id, entry.order_id)
        except ClientError as error:
            verdict = "No response to the cancel of" if error.may_have_run else "Cannot cancel"
            self._gateway.write_log(f"{verdict} order {orderid}: {format_error(error)}")

    async def _place_stop(self, entry: Entry, order: OrderData, request: OrderRequest) -> None:
        buys = request.direction is Direction.LONG
        try:
            placed = await self._until_known(
                lambda: self._client.place_conditional(
                    self._account_id,
                    translation.instrument_id_of(request.symbol, request.exchange),
                    translation.direction_of(request),
                    translation.offset_of(request),
                    translation.volume_of(request),
                    condition_type="STOP_LOSS",
                    trigger_condition="GE" if buys else "LE",
                    trigger_price=translation.exact_price(request.price),
                    order_type="MARKET",
                    client_order_id=order.orderid,
                )
            )
        except (ClientError, ValueError) as error:
            self._reject(order, error)
            return
        if placed.warning:
            self._gateway.write_log(f"Stop order {order.orderid}: {placed.warning}")
        entry.stop_id = placed.conditional_order_id
        entry.answered.set()
        order.datetime = translation.moment(placed.created_at_ns)
        if not entry.sent:  # otherwise it has already triggered
            self._publish_stop(entry)

    async def _until_known(self, ask: Callable[[], Awaitable[m.ConditionalOrder]]) -> m.ConditionalOrder:
        """Retry a request until its outcome is known. Its idempotency key prevents duplicates."""
        may_have_run = False
        while True:
            try:
                return await ask()
            except ClientError as error:
                may_have_run |= error.may_have_run
                if not may_have_run or isinstance(error, _FINAL):
                    raise
                await trio.sleep(RETRY_S)

    async def _poll_stops(self) -> None:
        waiting = {
            each.conditional_order_id: each
            for each in await _all(self._client.conditionals, self._account_id, status="PENDING")
        }
        for entry in self._live.values():
            if entry.stop_id in waiting:
                self._update_stop(entry, waiting[entry.stop_id])
        gone = {entry.stop_id: orderid for orderid, entry in self._live.items() if entry.stop_id not in {"", *waiting}}
        if not gone:
            return
        for each in (await self._client.conditionals(self._account_id, page_size=PAGE)).items:
            orderid = gone.get(each.conditional_order_id, "")
            stop = self._live.get(orderid)
            if stop is None or each.status == "PENDING" or (stop.sent is None and each.status == "TRIGGERED"):
                continue  # the triggered order's own event reports it
            last = (stop.sent or {}).get(each.result_order_id or "")
            if each.result_order_id and (last is None or last.alive) and not stop.is_overdue:
                stop.is_overdue = True
                continue
            if each.status == "FAILED":
                self._gateway.write_log(f"Stop order {orderid} was rejected: {each.error_code} {each.error_detail}")
            self._end_stop(orderid, Status.REJECTED if each.status == "FAILED" else Status.CANCELLED)

    def _update_stop(self, entry: Entry, stop: m.ConditionalOrder) -> None:
        """Give a pending stop its current volume and offset, and publish it if either has changed.

        Only CLOSETODAY changes, at a settlement. At rules level 8, `stop.volume` lacks the lots that have filled.
        """
        known = entry.asked
        assert known is not None
        entry.asked = now = copy(known)
        if not stop.result_order_id:
            now.volume = stop.volume
        if known.offset is Offset.CLOSETODAY:
            now.offset = translation.stop(stop, known.orderid, known.gateway_name).offset
        if (now.volume, now.offset) != (known.volume, known.offset):
            self._publish_stop(entry)

    def _end_stop(self, orderid: str, status: Status) -> None:
        if (entry := self._live.get(orderid)) is not None:
            self._publish_stop(entry, status)

    def _publish_stop(self, entry: Entry, ended: Status | None = None) -> None:
        """Publish a stop with the fills of all its orders, and forget it if it has ended or is filled."""
        assert entry.asked is not None
        traded = _traded(entry)
        status = ended or (Status.PARTTRADED if traded else Status.NOTTRADED)
        data = _as(entry.asked, Status.ALLTRADED if traded >= entry.asked.volume else status)
        data.traded = traded
        if not data.is_active():
            self._live.pop(data.orderid, None)
        self._publish_order(data)

    def _reject(self, order: OrderData, reason: Exception | str) -> None:
        entry = self._live.pop(order.orderid, None)
        if entry is not None:
            entry.answered.set()
        reject(self._gateway, order, reason)

    def _publish_order(self, order: OrderData) -> None:
        self._latest[order.symbol, order.exchange] = order
        closes = self._closes.setdefault((order.symbol, order.exchange), {})
        if order.is_active() and order.offset is not Offset.OPEN:
            closes[order.orderid] = order
        else:
            closes.pop(order.orderid, None)
        self._gateway.on_order(order)

    def _publish_trade(self, trade: m.Trade, orderid: str) -> None:
        """Pass a trade to vn.py unless it was already passed, or is busted.

        A trade made while `begin` runs arrives twice: in the list of trades, and as an event.
        """
        data = translation.trade(trade, orderid, self._gateway.gateway_name)
        if trade.trade_time_ns > (self._traded_ns or 0):
            self._traded_ns, self._published = trade.trade_time_ns, set()
        if trade.trade_time_ns == self._traded_ns and data.tradeid not in self._published:
            self._published.add(data.tradeid)
            if trade.busted:
                return
            self._reversible[data.tradeid] = trade.trade_time_ns, data
            if len(self._reversible) > REVERSIBLE_MAX:
                del self._reversible[next(iter(self._reversible))]
            self._traded.add(trade.instrument_id)
            self._gateway.on_trade(data)


def reject(gateway: BaseGateway, order: OrderData, reason: Exception | str) -> None:
    """Write the reason for an order's rejection to vn.py's log, and report the order to vn.py as REJECTED."""
    gateway.write_log(f"Order {order.orderid} was rejected: {format_error(reason)}")
    gateway.on_order(_as(order, Status.REJECTED))


def format_error(reason: BaseException | str) -> str:
    """Format an error for vn.py's log, with the exchange's message in both languages if available."""
    if not isinstance(reason, ClientError):
        return str(reason)
    code = f"{reason.code} {reason.name}: " if reason.code else ""
    return f"{code}{reason.message}" + (f" ({reason.message_zh})" if reason.message_zh else "")


def _as(order: OrderData, status: Status) -> OrderData:
    """Copy an order with a new status. Objects already published to vn.py must not change."""
    other = copy(order)
    other.status = status
    return other


def _name(client_order_id: str, own_id: str) -> str:
    """Return an order's id for vn.py: its client order id, or the exchange's id (`own_id`) if that cannot be used.

    A client order id cannot be used if it is empty or contains a dot, because vn.py splits ids at dots.
    """
    return client_order_id if client_order_id and "." not in client_order_id else own_id


def _stop_name(order: m.Order) -> str:
    """Return the vn.py id of the stop that sent an order, if the stop has a client order id, and otherwise ""."""
    if order.source != "conditional":
        return ""
    return _name(re.sub(r"~\d+$", "", order.client_order_id), "")


def _traded(entry: Entry) -> int:
    return sum(order.filled_volume for order in (entry.sent or {}).values())


async def _all(ask: Callable[..., Awaitable[Any]], account_id: str, **wanted: Any) -> list[Any]:
    """Call the paginated query `ask` for each page, and return the items of all pages."""
    items: list[Any] = []
    page = 1
    while True:
        answer = await ask(account_id, page=page, page_size=PAGE, **wanted)
        items += answer.items
        if not answer.items or len(items) >= answer.total:
            return items
        page += 1
