"""Rolls beneath a series that names each day's month. The strategy sees one id, and the result shows the months.

Such a series has no price of the old month after its last day, and none of the new month before its first open. So the
strategy gets the old month's last bar at that open, and still sees the old month's prices while it reacts. Then its
lots move, and its orders and stops shift by the gap between the old close and the new open.
"""

from __future__ import annotations

from bisect import bisect_right
from decimal import Decimal
from operator import itemgetter
from typing import BinaryIO

from msgspec.structs import replace

from api.operations.responses import objects as render
from node.backtest.bar_feed import BarFeed
from node.backtest.bar_fills import BarFills
from node.backtest.bar_store import OPEN, StoredContract, StoredDay
from node.backtest.host import BacktestHost
from node.exchange import codes
from node.exchange.commands import PlaceOrder
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import Event
from node.exchange.execution import trading
from node.exchange.execution.orders import Order as BookOrder
from node.exchange.funds import clearing
from node.exchange.types import MONEY_SCALE
from qaexchange.strategy.host import Request, Watch
from qaexchange.strategy.records import Fill, Order


class SeriesFeed(BarFeed):
    """A series that is being played. Its `instrument` has the series' id, and the terms of `month`."""

    def __init__(self, file: BinaryIO, stored: StoredContract, instrument: Instrument, watch: Watch, day: int) -> None:
        super().__init__(file, stored, instrument, watch, day)
        self.month = stored.contract_on(day - 1).instrument_id
        self.next_month = ""  # the month that takes over at today's first open, until it has
        self.shows_open = False  # that open has come, and the strategy is reacting to the old month's last bar

    def set_limits(self, day: StoredDay) -> None:
        month = self._stored.contract_on(day.trading_day).instrument_id
        if month == self.month:
            super().set_limits(day)
            return
        self.next_month = month
        super().set_limits(day._replace(pre_settlement=0, lower_limit=0, upper_limit=0))

    def opening_ticks(self) -> int:
        return self.instrument.pre_close_ticks if self.shows_open else super().opening_ticks()

    def enter_next_month(self, instrument: Instrument, now_ns: int) -> None:
        """Open the day's first bar, in the instrument of the new month."""
        assert self.today is not None
        self.month = self.next_month
        self.next_month = ""
        self.shows_open = False
        self.instrument = instrument
        self.row = self.rows[0]
        self.opened = 1
        self.priced_ns = now_ns
        instrument.last_ticks = instrument.pre_close_ticks = instrument.pre_settlement_ticks = self.row[OPEN]
        self.set_limits(self.today)


class SeriesRolls:
    """Moves the account and the strategy's orders to each new month, and remembers which month traded when."""

    def __init__(self, host: BacktestHost, fills: BarFills) -> None:
        self._host = host
        self._fills = fills
        self._months: dict[str, list[tuple[int, str]]] = {}  # by series: the time from which each month traded
        self._moved_orders: dict[Order, str] = {}  # those that were sent before a roll, with the month after it
        self.today: dict[str, list[tuple[Fill, Fill]]] = {}  # by series: the closing and opening fills of each side

    def add(self, feed: SeriesFeed) -> None:
        self._months[feed.instrument.instrument_id] = [(0, feed.month)]

    def prepare(self, feed: SeriesFeed) -> None:
        """Cancel the old month's resting orders, and show its close as the price of the coming open."""
        events: list[Event] = []
        trading.cancel_each(self._host.machine, list(feed.resting.values()), codes.BY_CLIENT, events)
        self._fills.report(events)
        feed.instrument.last_ticks = feed.instrument.pre_close_ticks
        feed.shows_open = True

    def roll(self, feed: SeriesFeed, instrument: Instrument) -> None:
        """Open the new month, which has the terms of `instrument`."""
        host = self._host
        old, old_month, name = feed.instrument, feed.month, instrument.instrument_id
        old.last_ticks = old.pre_settlement_ticks
        feed.enter_next_month(instrument, host.machine.time_ns)
        host.machine.instruments[name] = instrument
        self._months[name].append((host.machine.time_ns, feed.month))
        self.today[name] = []
        for direction, lots in self._remove_position(name):
            closing = self._closing_fill(old, old_month, direction, lots)
            opening = self._open_lots(feed, direction, lots)
            host.fills += (closing, opening)
            host.trader.rolling.fills[opening] = old_month, lots
            self.today[name].append((closing, opening))
        waiting = (request for _, request in feed.waiting)
        for request in (*waiting, *self._fills.requests):
            if request.order.instrument_id == name:
                _shift(request, old, instrument)
                if request.new is not None:
                    self._moved_orders[request.order] = feed.month
        host.trader.roll_series(feed.watch, host.contract(name), feed.month)

    def _remove_position(self, name: str) -> list[tuple[int, int]]:
        """Remove the old month's lots, which were settled yesterday. Return the direction and lots of each side."""
        account = self._host.account
        position = account.positions.pop(name, None)
        if position is None:
            return []
        held = [(side.direction, side.volume) for side in (position.long, position.short) if side.volume]
        for side in (position.long, position.short):
            side.end()
            account.reprice(position, side)
        account.forget_unused_products()
        return held

    def _closing_fill(self, old: Instrument, month: str, direction: int, lots: int) -> Fill:
        """Return the fill that ends the old month's lots. Like an expiry, it is free and at the settlement price."""
        machine = self._host.machine
        machine.expiry_count += 1
        return Fill(
            instrument_id=month,
            time_ns=machine.time_ns,
            trade_id=render.trade_id(-machine.expiry_count),
            order_id=render.order_id(-machine.expiry_count),
            direction=render.DIRECTIONS[-direction],
            offset="CLOSE",
            price=old.last_ticks * old.tick_units / MONEY_SCALE,
            volume=lots,
            commission=0.0,
            is_taker=True,
        )

    def _open_lots(self, feed: SeriesFeed, direction: int, lots: int) -> Fill:
        """Open lots in the new month. They pay the opening fee, but still count as those of an earlier day."""
        machine, account, instrument = self._host.machine, self._host.account, feed.instrument
        price = instrument.last_ticks
        position = account.position(instrument)
        side = position.side(direction)
        machine.order_count += 1
        command = PlaceOrder(
            account.account_id, instrument.instrument_id, direction, codes.OPEN, lots, codes.LIMIT, price
        )
        order = BookOrder(machine.order_count, command, account, instrument, position, side, price, 0, 0, codes.CLIENT)
        order.left = 0
        side.opening += lots
        fee, _ = clearing.fill(order, price, lots, [])
        side.roll(price, machine.trading_day)
        instrument.venue.trade_count += 1
        self._fills.count_volume(feed)
        return Fill(
            instrument_id=feed.month,
            time_ns=machine.time_ns,
            trade_id=render.trade_id(instrument.venue.trade_count),
            order_id=render.order_id(order.order_id),
            direction=render.DIRECTIONS[direction],
            offset="OPEN",
            price=feed.money(price),
            volume=lots,
            commission=fee / MONEY_SCALE,
            is_taker=True,
        )

    def deliver_fills(self, feed: SeriesFeed) -> None:
        """Give `on_fill` the roll's trades. As with single months, lots that the strategy has just closed have none."""
        name = feed.instrument.instrument_id
        for closing, opening in self.today[name]:
            lots, _ = self._host.lots(name, opening.direction == "BUY")
            for fill in (closing, opening) if lots else ():
                fee = fill.commission * lots / fill.volume
                self._host.trader.strategy.on_fill(replace(fill, instrument_id=name, volume=lots, commission=fee))
                self._fills.drain()

    def allow_close_today(self, request: Request) -> None:
        """Let CLOSETODAY close the lots of today's roll, which `on_fill` has reported as opened today."""
        order = request.order
        if request.new is None or order.offset != "CLOSETODAY" or not self.today.get(order.instrument_id):
            return
        earlier, today = self._host.lots(order.instrument_id, order.direction == "SELL")
        if today < order.volume <= earlier:
            order.offset = "CLOSEYESTERDAY"
            request.new = replace(request.new, offset="CLOSEYESTERDAY")

    def name_months(self) -> None:
        """Replace the series' ids in the host's fills and orders with those of the months, once the run is over."""
        host = self._host
        for place, fill in enumerate(host.fills):
            if fill.instrument_id in self._months:
                host.fills[place] = replace(fill, instrument_id=self._month_at(fill.instrument_id, fill.time_ns))
        for place, (time_ns, order) in enumerate(host.orders):
            if order.instrument_id in self._months:
                month = self._moved_orders.get(order) or self._month_at(order.instrument_id, time_ns)
                host.orders[place] = time_ns, replace(order, instrument_id=month)

    def _month_at(self, name: str, time_ns: int) -> str:
        months = self._months[name]
        return months[bisect_right(months, time_ns, key=itemgetter(0)) - 1][1]


def _shift(request: Request, old: Instrument, new: Instrument) -> None:
    """Convert the price of a request from the old month to the new one."""
    if request.price is not None:
        request.price = _shifted(request.price, old, new)
    elif request.new is not None and isinstance(request.new.price, Decimal):
        price = _shifted(request.new.price, old, new)
        request.new = replace(request.new, price=price)
        request.order.price = float(price)


def _shifted(price: Decimal, old: Instrument, new: Instrument) -> Decimal:
    """Add the gap to a price. One that the old month allowed stays on a tick and within the limits."""
    units = int(price * MONEY_SCALE)
    gap = new.last_ticks * new.tick_units - old.pre_close_ticks * old.tick_units
    ticks, rest = divmod(units, old.tick_units)
    if rest or not old.lower_limit_ticks <= ticks <= old.upper_limit_ticks:
        return Decimal(units + gap) / MONEY_SCALE
    lowest = min(new.lower_limit_ticks, new.last_ticks)
    highest = max(new.upper_limit_ticks, new.last_ticks)
    ticks = min(max(round((units + gap) / new.tick_units), lowest), highest)
    return Decimal(ticks * new.tick_units) / MONEY_SCALE
