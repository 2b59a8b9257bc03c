"""CTP's private flow: an account's orders, trades and notices, each trade once and after its order."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from functools import partial
from typing import Final

import trio

from api.ctp.front.cursor import REPLAY, Cursor, tag_of
from api.ctp.front.login import Activity, Login
from api.ctp.front.order_entry import OrderEntry
from api.ctp.interface.layout import Row
from api.ctp.records import orders as records
from api.ctp.records import sequences
from api.ctp.records.common import is_visible, moment
from api.ctp.records.positions import DayTotals
from api.ctp.records.texts import translated
from qaexchange import AccountEvent, NoticeEvent, Order, OrderEvent, Position, Reset, Trade

NOTICES_MAX: Final = 100
RESTORED_TEXT: Final = "交易所已恢复到较早的状态，此前的报单和成交可能已失效，请重新查询报单和持仓"


class PrivateFlow:
    """Follows the account's events, and falls back on the exchange's lists where it has none.

    The socket must be open before the lists are read. They overlap then, and the flow skips what it has delivered.
    """

    def __init__(self, login: Login, entry: OrderEntry, cursor: Cursor) -> None:
        self.totals = DayTotals()
        self.notices: list[Row] = []  # today's newest
        self._login = login
        self._link = login.link
        self._entry = entry
        self._cursor = cursor
        self._since_ns = cursor.began_ns  # earlier than today if the program was disconnected at the settlement
        self._counted_index = 0  # `totals` has the trades up to this log entry
        self._replayed: dict[str, tuple[int, int, bool]] = {}  # states from the lists, until the events pass them
        self._replayed_ns = 0
        self._old_notice_index = 0  # the program had the notices up to this log entry before it logged in
        self._is_busy = True  # `follow` is not waiting for an event
        self._idle = trio.lowlevel.ParkingLot()

    async def load(self, *, whole_gap: bool) -> Activity:
        """Read today's lists, or with `whole_gap` those since the cursor's day. Raises ClientError."""
        began_ns = self._login.market.began_ns
        activity = await self._login.activity(self._since_ns if whole_gap else began_ns)
        self.totals = DayTotals()
        today = [fill for fill in activity.fills if fill.trade_time_ns >= began_ns]
        for fill in today:
            self.totals.add(fill)
        self.totals.subtract_busted(today)
        self._counted_index = activity.fills[-1].log_index if activity.fills else 0
        for order in activity.orders.values():
            self._entry.remember(records.key_of(order), order)
        return activity

    def skip(self, activity: Activity, event_seq: int) -> None:
        """Start from now."""
        self._cursor.time_ns = max((order.update_time_ns for order in activity.orders.values()), default=0) + 1
        self._cursor.event_seq, self._cursor.log_index = event_seq, self._counted_index
        self._cursor.notice_index = self._counted_index
        self._link.send(self._cursor.call())

    async def replay(self, activity: Activity, event_seq: int) -> None:
        """Send what the program has not had from the lists, and then continue with the events after `event_seq`."""
        link, cursor = self._link, self._cursor
        if cursor.is_foreign(self._login.socket.events.exchange_identity):
            self._rewind(activity)
        cursor.event_seq = REPLAY
        link.send(cursor.call())
        fills = [fill for fill in activity.fills if fill.log_index > cursor.log_index]
        filled = {fill.order_id for fill in fills}
        for order in activity.orders.values():
            if order.update_time_ns >= cursor.time_ns or order.order_id in filled:
                key = records.key_of(order)
                self._entry.acknowledge(key)
                link.push("OnRtnOrder", records.current(records.identity(order, key), order))
                self._replayed[order.order_id] = _progress(order)
                self._replayed_ns = max(self._replayed_ns, order.update_time_ns)
                await link.wait_for_room()
        for fill, following in zip(fills, [*fills[1:], None], strict=False):
            order = activity.orders[fill.order_id]
            if not fill.busted:
                link.push("OnRtnTrade", records.trade(records.identity(order, records.key_of(order)), fill))
            if following is None or following.log_index != fill.log_index:
                cursor.log_index, cursor.time_ns = fill.log_index, max(cursor.time_ns, fill.trade_time_ns)
                link.send(cursor.call())
                await link.wait_for_room()
        cursor.event_seq = event_seq

    def _rewind(self, activity: Activity) -> None:
        """Move the cursor to a restored exchange by its time, since log indexes repeat, and warn the program."""
        cursor = self._cursor
        known = [fill.log_index for fill in activity.fills if fill.trade_time_ns <= cursor.time_ns]
        cursor.log_index = min(cursor.log_index, max(known, default=0))
        cursor.notice_index = min(cursor.notice_index, cursor.log_index)
        cursor.exchange_tag = tag_of(self._login.socket.events.exchange_identity)
        self._old_notice_index = cursor.notice_index
        row = {"SendTime": moment(self._login.market.now_ns())[1], "FieldContent": RESTORED_TEXT}
        self._link.push("OnRtnTradingNotice", row)

    async def follow(self) -> None:
        """Report the account's events. The exchange sends a log entry's trades, then its orders, then the account."""
        events, account_id = self._login.socket.events, self._login.account_id
        fills: list[Trade] = []
        orders: list[Order] = []
        self._mark(self._cursor.event_seq)
        while True:
            if not len(events):
                self._is_busy = False
                self._idle.unpark_all()
            event = await anext(events)
            self._is_busy = True
            if isinstance(event, Reset):
                fills, orders = [], []
                if event.log_index:  # the exchange may have been restored from a backup
                    self._cursor.log_index = min(self._cursor.log_index, event.log_index)
                await self.replay(await self.load(whole_gap=True), event.event_seq)
                self._mark(event.event_seq)
            elif event.account_id != account_id:
                continue
            elif isinstance(event, AccountEvent):
                if len(events):
                    self._report_entry(event, orders, fills)
                else:
                    await self._link.send_now(partial(self._report_entry, event, orders, fills))
                fills, orders = [], []
                await self._link.wait_for_room()
            elif is_visible(event.instrument_id):
                (orders if isinstance(event, OrderEvent) else fills).append(event)  # type: ignore[arg-type]

    async def follow_notices(self) -> None:
        self._old_notice_index = self._cursor.notice_index
        began_ns = self._login.market.began_ns
        async for notice in await self._login.socket.subscribe("notices"):
            assert isinstance(notice, NoticeEvent)
            if notice.account_id != self._login.account_id or notice.time_ns < self._since_ns:
                continue
            text = translated(notice.message_zh)
            row = {"SendTime": moment(notice.time_ns)[1], "FieldContent": text, "InvestorRange": "3"}
            if notice.time_ns >= began_ns:
                self.notices = [*self.notices[1 - NOTICES_MAX :], row]
                if notice.kind == "trade_busted":
                    fills = (await self._login.activity(began_ns)).fills
                    await self.positions()
                    self.totals.subtract_busted(fills)
                elif notice.kind == "settlement_corrected":  # older lots are carried at that price
                    await self._login.market.load_contracts()
            if notice.log_index > self._old_notice_index:
                self._link.push("OnRtnTradingNotice", row)
                self._cursor.notice_index = notice.log_index
                self._link.send(self._cursor.call())

    async def positions(self) -> list[Position]:
        """Return the account's positions, once every event before them has been reported. Raises ClientError."""
        held = await self._login.socket.query_position(self._login.account_id)
        if self._is_busy or len(self._login.socket.events):
            await self._idle.park()
        self.totals.observe(held)
        return held

    def _report_entry(self, event: AccountEvent, orders: Sequence[Order], fills: Sequence[Trade]) -> None:
        cursor = self._cursor
        new: defaultdict[str, list[Trade]] = defaultdict(list)
        for fill in fills:
            if event.log_index > self._counted_index and fill.trade_time_ns >= self._login.market.began_ns:
                self.totals.add(fill)
            if event.log_index > cursor.log_index:
                new[fill.order_id].append(fill)
        if event.log_index >= self._counted_index:
            self.totals.observe(event.positions)
        for order in orders:
            self._report_order(order, new.get(order.order_id, ()))
            cursor.time_ns = max(cursor.time_ns, order.update_time_ns + 1)
        if self._replayed and cursor.time_ns > self._replayed_ns + 1:
            self._replayed = {}
        cursor.log_index = max(cursor.log_index, event.log_index)
        self._mark(event.event_seq)

    def _report_order(self, order: Order, fills: Sequence[Trade]) -> None:
        push, key = self._link.push, records.key_of(order)
        row = records.identity(order, key)
        if _progress(order) <= self._replayed.get(order.order_id, (-1, 0, False)):
            for fill in fills:  # the lists had this state already, but not yet its trades
                push("OnRtnTrade", records.trade(row, fill))
            return
        self._entry.remember(key, order)
        for name, record in sequences.callbacks(row, order, fills, is_awaited=self._entry.acknowledge(key)):
            push(name, record)

    def _mark(self, event_seq: int) -> None:
        if not self._cursor.exchange_tag:
            self._cursor.exchange_tag = tag_of(self._login.socket.events.exchange_identity)
        self._cursor.event_seq, self._cursor.began_ns = event_seq, self._login.market.began_ns
        self._link.send(self._cursor.call())


def _progress(order: Order) -> tuple[int, int, bool]:
    return order.update_time_ns, order.filled_volume, not order.alive
