"""A template's orders, and their callbacks in vn.py's sequence: not traded, all traded, and then the trade.

The exchange may need several orders for one of the template's (`offsets`). The template sees only the one that it sent.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime
from itertools import groupby
from typing import TYPE_CHECKING, Final

from vnpy.trader.constant import Direction, Offset, OrderType, Status
from vnpy.trader.object import OrderData, TradeData

from qaexchange.strategy.host import NEVER, Change, Watch
from qaexchange.strategy.records import Fill, Order, Tick
from qaexchange.vnpy import offsets
from qaexchange.vnpy.remainders import Remainder
from qaexchange.vnpy.translation import DIRECTIONS, OFFSETS

if TYPE_CHECKING:
    from qaexchange.vnpy.legs import Leg

GATEWAY: Final = "QAEXCHANGE"
# Reading a member of an enum is slow.
_LIMIT: Final = OrderType.LIMIT
_NO_OFFSET: Final = Offset.NONE
_SUBMITTING: Final = Status.SUBMITTING
_NOT_TRADED: Final = Status.NOTTRADED
_ALL_TRADED: Final = Status.ALLTRADED


@dataclass(eq=False, slots=True)
class SentOrder:
    """An order as the template sent it."""

    number: str
    direction: Direction
    offset: Offset
    price: float
    volume: int
    time: datetime
    from_stop: bool
    status: Status = _SUBMITTING  # the last one that the template was told
    traded: int = 0  # as far as the template was told
    ended_lots: int = 0  # traded by the orders that have left `parts`
    parts: list[Order] = field(default_factory=list)  # the exchange's orders, until their ends are reported
    fills: list[Fill] = field(default_factory=list)  # that the template has yet to see
    remainder: Remainder | None = None  # only for a stop on ticks


class Orders:
    """The orders of one leg."""

    def __init__(self, leg: Leg) -> None:
        self._leg = leg
        self._adapter = leg.adapter
        self._trader = leg.trader
        self.active: dict[str, SentOrder] = {}  # by vt_orderid, until the template is told of their end
        self._owners: dict[Order, SentOrder] = {}  # by each of their parts
        self.unfinished: list[SentOrder] = []  # the triggered stops whose remainders wait for a tick

    def adopt(self, part: Order) -> str:
        """Take over a live order of an earlier run, so that its fills count. Return its `vt_orderid`."""
        direction = Direction.LONG if part.direction == "BUY" else Direction.SHORT
        offset = Offset.OPEN if part.offset == "OPEN" else Offset.CLOSE
        price = part.price or 0
        if self._leg.scale:
            price = self._leg.scale.shown(price)
        sent = SentOrder(part.order_id, direction, offset, price, part.volume, self._adapter.time(), from_stop=False)
        sent.status = _NOT_TRADED
        sent.traded = part.filled_volume
        sent.parts.append(part)
        self._owners[part] = sent
        vt_orderid = f"{GATEWAY}.{sent.number}"
        self.active[vt_orderid] = sent
        return vt_orderid

    # Called by the template

    def send(
        self, direction: Direction, offset: Offset, price: float, volume: float, *, lock: bool, net: bool, stop: bool
    ) -> list[str]:
        """Send a limit order, or with `stop` the order of a triggered stop, which takes any price."""
        adapter, trader, watch = self._adapter, self._trader, self._leg.watch
        side = DIRECTIONS[direction]
        lots = round(volume)
        if lots != volume:
            adapter.warn_of_fraction(volume, lots)
        if lock:
            parts = offsets.lock_parts(trader, watch, side, lots)
        elif net or offset is _NO_OFFSET:
            parts = offsets.net_parts(trader, watch, side, lots)
        else:
            parts = offsets.plain_parts(trader, watch, side, OFFSETS[offset], lots)
        shown_price = self._leg.rounded(price)
        limit = self._leg.real_price(price) if self._leg.scale else shown_price
        number = str(next(adapter.order_numbers))
        sent = SentOrder(number, direction, offset, shown_price, lots, adapter.time(), stop)
        if stop and not adapter.bar_host:
            sent.remainder = Remainder.of(parts, watch.tick)
        self._submit(sent, parts, None if stop else limit)
        vt_orderid = f"{GATEWAY}.{number}"
        self.active[vt_orderid] = sent
        return [vt_orderid]

    def _submit(self, sent: SentOrder, parts: list[offsets.Part], price: float | None) -> None:
        contract = self._leg.watch.contract
        side = DIRECTIONS[sent.direction]
        may_shrink = sent.remainder is not None
        rolling = self._trader.rolling
        for offset, lots in parts:
            if may_shrink:
                lots = min(lots, contract.market_volume_max or contract.volume_max)
                if offset == "CLOSE" and (move := rolling.awaited(self._leg.watch, side)):
                    lots = rolling.closable(move.old, side, lots) or lots  # the others wait for the roll
            part = self._trader.submit(contract.instrument_id, side, offset, lots, price, {}, may_shrink=may_shrink)
            sent.parts.append(part)
            self._owners[part] = sent

    def cancel(self, vt_orderid: str) -> None:
        """Cancel an order. If it can no longer trade, tell the template at once, as vn.py's backtesters do."""
        sent = self.active.get(vt_orderid)
        if sent is None:
            return
        if sent.remainder:
            sent.remainder.cancel()
        parts = [part for part in sent.parts if part.alive]
        if not parts or sent.from_stop or sent.fills or not self._leg.cancels_at_once():
            for part in parts:
                self._trader.cancel(part)
            return
        del self.active[vt_orderid]
        bar_time = self._adapter.bar_time
        for part in parts:
            if part.status == "Pending":  # it would trade before its cancel arrived
                self._trader.report((), [Change(part, "Cancelled", part.volume, 0, part.price, "by_client")])
            else:
                self._trader.cancel(part)
        self._adapter.bar_time = bar_time  # the report has moved it
        self._show(sent, Status.CANCELLED)

    # Called by the trader. Like vn.py, ignore the account's other orders and their fills.

    def on_order(self, part: Order) -> None:
        sent = self._owners.get(part)
        if sent is None:
            return
        if part.alive:
            self._show_accepted(sent)
            return
        del self._owners[part]
        sent.parts.remove(part)
        sent.ended_lots += part.filled_volume
        if sent.remainder:
            sent.remainder.subtract(part)
        if sent.parts:
            return
        if sent.fills:
            self._show_fills(sent)
        if sent.remainder and not sent.remainder.is_empty:
            self.unfinished.append(sent)
            if sent.status is _SUBMITTING:
                self._show(sent, _NOT_TRADED)
        elif self.active.pop(f"{GATEWAY}.{sent.number}", None):
            is_rejected = part.status == "Rejected" and sent.status is _SUBMITTING
            self._show(sent, Status.REJECTED if is_rejected else Status.CANCELLED)

    def on_fill(self, fill: Fill) -> None:
        for part, sent in self._owners.items():  # noqa: B007 (used after the loop)
            if part.order_id == fill.order_id:
                break
        else:
            return
        sent.fills.append(fill)
        if self._adapter.bar_host and len(sent.parts) > 1:
            # On bars, the other parts follow at the same price, and the template gets one trade for all.
            self._leg.counted = NEVER  # if they do not, `check_pos` shows this fill before the next bar
        else:
            self._leg.counted += fill.volume if fill.direction == "BUY" else -fill.volume
            self._show_fills(sent)

    def send_remainders(self, tick: Tick, month: Watch) -> None:
        """Go on with the triggered stops at a month's tick. The template may have cancelled them."""
        watch = self._leg.watch
        for sent in list(self.unfinished):
            assert sent.remainder is not None
            side = DIRECTIONS[sent.direction]
            if month is not watch and sent.remainder.closing <= 0:  # the old month has only lots to close
                continue
            if sent.remainder.is_empty:
                self.unfinished.remove(sent)
                del self.active[f"{GATEWAY}.{sent.number}"]
                self._show(sent, Status.CANCELLED)
            elif tick is not sent.remainder.trigger and self._trader.host.quote(month, side == "BUY") is not None:
                self.unfinished.remove(sent)
                self._submit(sent, sent.remainder.parts(self._trader, watch, side), None)

    def unseen_lots(self) -> int:
        """Return the signed lots that have traded, but reach the template only after its current callback."""
        unseen = 0
        for sent in self.active.values():
            filled = sent.ended_lots + sum(part.filled_volume for part in sent.parts)
            lots = max(0, filled - sent.traded)
            unseen += lots if sent.direction is Direction.LONG else -lots
        return unseen

    def show_waiting_fills(self) -> None:
        for sent in list(self.active.values()):
            if sent.fills:
                self._show_fills(sent)

    # The template's callbacks

    def _show_accepted(self, sent: SentOrder) -> None:
        if sent.status is _SUBMITTING and not sent.from_stop:
            self._show(sent, _NOT_TRADED)

    def _show_fills(self, sent: SentOrder) -> None:
        leg = self._leg
        self._show_accepted(sent)
        fills = sent.fills
        sent.fills = []
        for price, group in groupby(fills, leg.shown_price):
            lots = 0
            for fill in group:
                lots += fill.volume
            sent.traded += lots
            if sent.traded < sent.volume:
                self._show(sent, Status.PARTTRADED)
            else:
                self.active.pop(f"{GATEWAY}.{sent.number}", None)
                self._show(sent, _ALL_TRADED)
            trade_id, time = self._adapter.identify(fill)
            trade = TradeData(
                gateway_name=GATEWAY,
                symbol=leg.symbol,
                exchange=leg.exchange,
                orderid=sent.number,
                tradeid=trade_id,
                direction=sent.direction,
                offset=sent.offset,
                price=price,
                volume=lots,
                datetime=time,
            )
            self._adapter.last_fill = fill
            leg.on_trade(trade)
            leg.save()

    def _show(self, sent: SentOrder, status: Status) -> None:
        leg = self._leg
        sent.status = status
        if not leg.takes_orders:
            return
        order = OrderData(
            gateway_name=GATEWAY,
            symbol=leg.symbol,
            exchange=leg.exchange,
            orderid=sent.number,
            type=_LIMIT,
            direction=sent.direction,
            offset=sent.offset,
            price=sent.price,
            volume=sent.volume,
            traded=sent.traded,
            status=status,
            datetime=sent.time,
        )
        leg.on_order(order)
