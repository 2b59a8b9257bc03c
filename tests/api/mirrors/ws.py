"""Mirrors of `/ws` and of shared memory, through the Python client."""

from __future__ import annotations

import re

import trio
from msgspec import UNSET
from msgspec.structs import asdict

from qaexchange import AccountEvent, OrderEvent, SocketSettings, TradeEvent
from tests.api.mirrors.views import CHARTED, CONTRACTS, Mirror, levels, trade_key

AT_LAST_PRICE = re.compile("(position|float)_profit|balance$|available|withdraw_quota|risk_ratio|last_price")
ONLY_IN_READS = {
    "trade": ("busted", "close_profit_by_trade", "source"),
    "funds": ("risk_level", "liquidating", "withheld_profit", "rules"),
}


def row_of(message, kind=""):
    omitted = ONLY_IN_READS.get(kind, ())
    return {field: value for field, value in asdict(message).items() if field not in omitted and value is not UNSET}


def has_hedge_moved(view, rest):
    """Return True if last prices have moved without changing the profit. They still change the withdrawal quota."""
    positions = [key for key in view.keys() & rest.keys() if key[0] == "position"]
    has_moved = any(view[key]["last_price"] != rest[key]["last_price"] for key in positions)
    return has_moved and view["funds", ""]["position_profit"] == rest["funds", ""]["position_profit"]


async def unread(inbox):
    return [await anext(inbox) for _ in range(len(inbox))]


class MarketMirror(Mirror):
    """Market data, from shared memory if a directory is given."""

    kinds = frozenset(("book", "tick", "last_price", "bar"))
    channels = (("tick", CONTRACTS), ("last_price", CONTRACTS), ("kline", CHARTED))

    def __init__(self, desk, shared_memory=None):
        super().__init__(desk)
        self.shared_memory = shared_memory
        self.socket = None
        self.has_read_file = False
        self.busted = set()  # contracts without a `kline` message since a bust

    def settings(self):
        return SocketSettings(events=False, shared_memory=self.shared_memory)

    async def listen(self):
        self.socket = None
        async with self.desk.rest.open_socket(self.settings()) as socket:
            self.feeds = []
            for channel, names in self.channels:
                self.feeds += await socket.subscribe_many(channel, names)
            if "daily bar" in self.kinds:
                self.read_again({}, "daily bar")
                self.feeds += await socket.subscribe_many("kline", CHARTED, period="1d")
            self.books = await socket.subscribe_orderbooks(CONTRACTS)
            self.socket, self.reconnects = socket, None
            await trio.sleep_forever()

    async def leave(self):
        await super().leave()
        self.socket = None

    def is_pushed(self, key, rest):
        return not (key[0] == "bar" and key[1] in self.busted and rest.get(key, {}).get("closed"))

    async def view(self, rest):
        if self.socket is None or not self.socket.connected:
            return {}
        self.has_read_file |= self.socket.shared_memory_subscriptions > 0
        for feed in self.feeds:
            for message in await unread(feed):
                self.take(feed.key[0], message, rest)
        if self.reconnects != self.socket.reconnects:
            self.read_again(rest, "conditional")
            for name in CHARTED if self.reconnects is None else self.busted:
                self.read_closed_bars(rest, name)
            self.reconnects = self.socket.reconnects
        for book in self.books:
            self.rows["book", book.instrument_id] = {
                side: levels((level.price, level.volume) for level in getattr(book, side)) for side in ("bids", "asks")
            }
        return self.rows

    def take(self, channel, message, rest):
        name = message.instrument_id
        if channel == "conditional":
            if message.account_id == self.desk.account:
                self.rows[channel, message.conditional_order_id] = row_of(message)
        elif channel == "kline" and message.period == "1d":
            self.rows["daily bar", name] = row_of(message)
        elif channel == "kline":
            self.rows["bar", name, message.start_ns] = row_of(message)
            self.busted.discard(name)
            if message.corrected:
                self.read_closed_bars(rest, name)
        else:
            self.rows[channel, name] = row_of(message)

    def read_closed_bars(self, rest, name):
        self.rows |= {key: row for key, row in rest.items() if key[:2] == ("bar", name) and row["closed"]}


class SocketMirror(MarketMirror):
    """Market data and the account. It never reads the account, and resumes its events when it returns."""

    kinds = MarketMirror.kinds | {"funds", "position", "order", "trade", "conditional", "daily bar"}
    channels = (*MarketMirror.channels, ("conditional", [""]))
    event_seq = 0

    def settings(self):
        return SocketSettings(resume_from=self.event_seq)

    async def view(self, rest):
        if not await super().view(rest):
            return {}
        for event in await unread(self.socket.events):
            self.event_seq = event.event_seq
            if event.account_id == self.desk.account:
                self.take_event(event)
        view = dict(self.rows)
        if ("funds", "") in view and has_hedge_moved(view, rest):
            view["funds", ""] = {
                field: value for field, value in view["funds", ""].items() if field != "withdraw_quota"
            }
        for key in view.keys() & rest.keys():
            priced = {"funds": "position_profit", "position": "last_price"}.get(key[0])
            if priced and view[key][priced] != rest[key][priced]:  # a price move alone is not pushed
                view[key] = {field: value for field, value in view[key].items() if not AT_LAST_PRICE.match(field)}
        return view

    def take_event(self, event):
        if isinstance(event, OrderEvent):
            self.rows["order", event.order_id] = row_of(event) | {"alive": event.alive}
        elif isinstance(event, TradeEvent):
            row = row_of(event, "trade")
            self.rows[trade_key(row)] = row
        else:
            assert isinstance(event, AccountEvent)
            self.rows["funds", ""] = row_of(event, "funds")
            for position in event.positions:
                self.rows["position", position.instrument_id] = row_of(position)
