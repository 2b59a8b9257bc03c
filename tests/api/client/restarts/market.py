"""A client whose exchange has several products with rolling months, and one price for both sides of each book."""

from collections import Counter
from contextlib import nullcontext, suppress
from itertools import count
from types import SimpleNamespace as Body

import pytest

from qaexchange import errors
from qaexchange.strategy import live, retries, stop_guard
from qaexchange.strategy.records import MINUTE_NS
from tests.api.client.restarts.model import START_PRICE
from tests.api.client.test_saved_stops import Killed, Market

PRODUCTS = ("ru", "cu", "al")
MONTHS = 4
GAP = 200  # each month costs this much more than the last
EXCHANGES = count(10**6)


def month_of(product, number):
    return f"SHFE.{product}210{number + 1}"


def parse(name):
    """Return the product of a name, and the number of its month if it has one."""
    code = name.rpartition(".")[2]
    return code[:2], int(code[-1]) - 1 if code[2:] else None


class ScriptEnded(Exception):
    pass


class Feed:
    """Stands for a run's socket. Each wait runs one step of the market's script."""

    def __init__(self, market, instruments, skip):
        market.feed = self
        self.market = market
        self.instruments = instruments
        self.skip = skip

    def running(self):
        return nullcontext(self)

    def wait(self):
        if self.market.step_playback().state == "ended":
            raise ScriptEnded
        return [self.market.tick(name) for name in self.instruments], True


def listen_to_script(host, listen=live.Live._listen):
    with suppress(ScriptEnded):
        listen(host)


class Products(Market):
    def __init__(self):
        super().__init__()
        self.user = Body(created_at_ns=next(EXCHANGES))
        self.traded.clear()
        self.prices = dict.fromkeys(PRODUCTS, START_PRICE)
        self.rolls = dict.fromkeys(PRODUCTS, 0)
        self.suspended = set()  # the products whose main contract has no quotes and takes no orders
        self.during_query = []  # the steps that the next query of the history waits for
        self.held = Counter()  # by month, and the direction that has opened the lots

    def start(self, kind, instruments, *steps, **options):
        """Run a strategy. Each step is a function of the market, and is followed by a tick of every contract."""
        outer_script, self.script = self.script, list(steps)
        with pytest.MonkeyPatch.context() as self.patch, suppress(Killed):
            self.patch.setattr(stop_guard, "STOPS_WAIT_S", 0)
            self.patch.setattr(live, "Listener", lambda _, *arguments: Feed(self, *arguments))
            self.patch.setattr(live.Live, "_listen", listen_to_script)
            self.patch.setattr(retries, "repeat_query", self._answer_late)
            live.run(kind, self, instruments=list(instruments), **options)
        self.script = outer_script

    def _answer_late(self, query, _, meanwhile):
        while self.during_query:
            self.during_query.pop(0)(self)
            self.index += 1
            meanwhile()
        return query()

    def flash(self, product, change):
        """Move a price and move it back, while the run is not looking."""
        self.move(product, change)
        self.index += 1
        for name in self.feed.instruments:
            self.feed.skip(self.tick(name))
        self.move(product, -change)

    def main_of(self, product):
        return month_of(product, self.rolls[product])

    def is_suspended(self, month):
        return any(month == self.main_of(product) for product in self.suspended)

    def price_of(self, month):
        product, number = parse(month)
        return self.prices[product] + number * GAP

    def move(self, product, change):
        self.prices[product] += change
        for order in self.orders().items:
            self._match(order)

    def _match(self, order):
        price = self.price_of(order.instrument_id)
        if order.price is not None and (price > order.price if order.direction == "BUY" else price < order.price):
            return
        self.fill(order.order_id, order.volume)
        vars(self.traded[0]).update(instrument_id=order.instrument_id, trade_time_ns=self.index * MINUTE_NS)
        self.held[side_of(order)] += order.volume if order.offset == "OPEN" else -order.volume

    # The client's methods

    @property
    def _http(self):
        mains = {
            f"SHFE.{product}": [[f"2021-0{number + 1}-05", month_of(product, number)] for number in range(rolls + 1)]
            for product, rolls in self.rolls.items()
        }
        return Body(get=lambda _: Body(is_success=True, json=lambda: mains))

    def instrument(self, name):
        product, number = parse(name)
        found = super().instrument("")
        found.product = product
        found.instrument_id = self.main_of(product) if number is None else month_of(product, number)
        found.volume_max = 1_000
        return found

    def instruments(self, **_):
        return [self.instrument(product) for product in PRODUCTS]

    def tick(self, name):
        prices = dict.fromkeys(("last_price", "bid_price", "ask_price"), self.price_of(name))
        if self.is_suspended(name):
            prices |= {"bid_price": None, "ask_price": None, "bid_volume": 0, "ask_volume": 0, "volume": 0}
        return Body(**vars(super().tick(name)) | prices | {"time_ns": self.index * MINUTE_NS})

    def klines(self, name, **query):
        """Return only the closes that price a roll."""
        if "end_ns" not in query:
            return super().klines(name)
        row = dict.fromkeys(("open", "high", "low", "close"), self.price_of(name))
        row |= {"timestamp": 0, "volume": 1, "turnover": 0, "open_interest": 0}
        return Body(columns=list(row), rows=[list(row.values())])

    def positions(self, _):
        found = []
        for month in sorted({month for month, _ in self.held}):
            position = Body(instrument_id=month, volume_long_his=0, volume_short_his=0)
            position.volume_long = position.volume_long_today = self.held[month, "BUY"]
            position.volume_short = position.volume_short_today = self.held[month, "SELL"]
            found.append(position)
        return found

    def submit(self, new):
        if self.is_suspended(new.instrument_id):
            raise errors.Rejected("the contract is suspended")
        closing = [order for order in self.orders().items if order.offset != "OPEN" and side_of(order) == side_of(new)]
        if new.offset != "OPEN" and new.volume + sum(order.volume for order in closing) > self.held[side_of(new)]:
            raise errors.Rejected("not enough lots")
        order = super(Market, self).submit(new)
        order.instrument_id = new.instrument_id
        self._match(order)
        if order.alive and new.time_condition == "IOC":
            self.cancel("", order.order_id)
        return order


def side_of(order):
    opens_long = (order.direction == "BUY") == (order.offset == "OPEN")
    return order.instrument_id, "BUY" if opens_long else "SELL"
