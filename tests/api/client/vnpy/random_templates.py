"""Seeded random templates that use all of vn.py's template interface, and record each callback with its fields."""

import random
from dataclasses import fields
from datetime import datetime
from enum import Enum

from vnpy.trader.constant import Direction, Offset
from vnpy_ctastrategy import CtaTemplate
from vnpy_portfoliostrategy import StrategyTemplate

LONG, SHORT = Direction.LONG, Direction.SHORT


def plain(value):
    """Copy a value, because vn.py's backtesters change their records in place. Leave out the gateway's name."""
    if hasattr(value, "__dataclass_fields__"):
        names = {field.name for field in fields(value)} | set(vars(value))
        return {name: plain(getattr(value, name)) for name in sorted(names - {"gateway_name"})}
    if isinstance(value, dict):
        return {name: plain(item) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [plain(item) for item in value]
    if isinstance(value, datetime):
        return value.isoformat()
    if isinstance(value, Enum):
        return value.name
    if isinstance(value, str):
        return value.removeprefix("BACKTESTING.").removeprefix("QAEXCHANGE.")
    return value


class Recorder:
    """What both templates share. The bars' prices are even ticks and the limits odd ones, so no limit is only touched.

    `mode` is "plain", "net" or "lock". With `crowded`, several orders may trade in one bar.
    """

    parameters = ("seed", "mode", "crowded")
    variables = ["steps"]  # noqa: RUF012 (vn.py copies it)
    seed = 0
    mode = "plain"
    crowded = False
    steps = 0
    record: list  # the test sets it

    def note(self, name, **values):
        time = self.engine.datetime if self.trading else None
        self.record.append({"call": name, "time": plain(time), "held": plain(self.held()), **plain(values)})

    def on_start(self):
        self.note("on_start", data=self.get_data())

    def begin(self):
        self.rng = random.Random(self.seed)
        self.live = {}  # the symbol, direction, offset, lots and limit of each active order, by id
        self.sent = []  # all ids

    def use_the_rest(self):
        self.steps += 1
        self.put_event()
        self.sync_data()
        if self.rng.random() < 0.05:
            self.write_log("a line")
            self.send_email("a letter")
            self.note("data", variables=self.get_variables(), parameters=self.get_parameters())

    def cancel_some(self):
        choice = self.rng.random()
        if choice < 0.25:
            self.cancel_everything()
        elif choice < 0.6 and self.sent:
            self.cancel_order(self.rng.choice(self.sent[-3:]))  # it may have ended
        elif choice < 0.65:
            self.cancel_order("unknown")
        self.note("cancelled", live=len(self.live))

    def choose(self, vt_symbol, pos):
        """Return a direction, an offset and lots. A plain order closes only lots that are free."""
        direction = self.rng.choice([LONG, SHORT])
        lots = self.rng.randint(1, 4)
        closing = sum(order[3] for order in self.live.values() if order[:3] == (vt_symbol, direction, Offset.CLOSE))
        free = (pos if direction is SHORT else -pos) - closing
        if self.mode == "net":
            return direction, self.rng.choice([Offset.OPEN, Offset.CLOSE, Offset.NONE]), lots
        if free > 0 and self.rng.random() < 0.8:
            return direction, Offset.CLOSE, self.rng.choice([min(free, 8), min(free, lots)])
        return direction, Offset.OPEN, lots

    def limit(self, close, tick):
        return close + tick * (self.rng.randrange(-7, 8, 2) + self.rng.uniform(-0.4, 0.4))

    def crosses_own(self, vt_symbol, direction, price):
        sign = 1 if direction is LONG else -1
        opposite = [order[4] for order in self.live.values() if order[0] == vt_symbol and order[1] is not direction]
        return any(sign * (price - limit) > -self.tick_of(vt_symbol) for limit in opposite if limit)

    def place(self, vt_symbol, direction, offset, price, lots, **options):
        limit = None if options.get("stop") else price
        if limit and self.crosses_own(vt_symbol, direction, limit):
            return
        options |= {"lock": self.mode == "lock", "net": self.mode == "net"}
        symbol = [vt_symbol] if isinstance(self, StrategyTemplate) else []
        methods = {
            (LONG, Offset.OPEN): self.buy,
            (SHORT, Offset.CLOSE): self.sell,
            (SHORT, Offset.OPEN): self.short,
            (LONG, Offset.CLOSE): self.cover,
        }
        if (direction, offset) in methods:
            ids = methods[direction, offset](*symbol, price, lots, **options)
        else:
            ids = self.send_order(*symbol, direction, offset, price, lots, **options)
        self.live |= dict.fromkeys(ids, (vt_symbol, direction, offset, lots, limit))
        self.sent += ids
        self.note("sent", count=len(ids), ids=ids)

    def note_order(self, order):
        if not order.is_active():
            self.live.pop(order.vt_orderid, None)
        self.note("on_order", **plain(order))


class RandomCta(Recorder, CtaTemplate):
    def held(self):
        return self.pos

    def tick_of(self, vt_symbol):
        return self.get_pricetick()

    def cancel_everything(self):
        self.cancel_all()

    def on_init(self):
        self.begin()
        self.engine = engine = self.cta_engine
        names = ("capital", "size", "pricetick", "vt_symbol", "symbol", "exchange", "interval")
        self.note("on_init", size=self.get_size(), tick=self.get_pricetick(), early=self.buy(1, 1))
        self.note("engine", **{name: getattr(engine, name, None) for name in names})
        self.load_bar(30, engine.interval)
        self.load_bar(30, engine.interval, lambda bar: self.note("loaded", bar=bar), use_database=True)
        self.load_tick(1)

    def on_stop(self):
        self.record.append({"call": "on_stop", "data": plain(self.get_data())})

    def on_bar(self, bar):
        self.note("on_bar", bar=bar)
        if not self.trading:
            return
        self.use_the_rest()
        self.cancel_some()
        tick = self.get_pricetick()
        for _ in range(self.rng.randint(0, 3) if self.crowded else not self.live):
            direction, offset, lots = self.choose(self.vt_symbol, self.pos)
            if self.rng.random() < 0.4:
                price = bar.close_price + tick * self.rng.randint(-6, 6)
                self.place(self.vt_symbol, direction, offset, price, lots, stop=True)
            else:
                self.place(self.vt_symbol, direction, offset, self.limit(bar.close_price, tick), lots)
        if self.rng.random() < 0.15:
            self.cancel_some()

    def on_order(self, order):
        self.note_order(order)

    def on_stop_order(self, stop):
        if stop.status.name != "WAITING":
            self.live.pop(stop.stop_orderid)
        self.note("on_stop_order", **plain(stop))

    def on_trade(self, trade):
        self.note("on_trade", **plain(trade))
        if not self.crowded and self.rng.random() < 0.3:  # a stop that this bar cannot reach
            self.place(self.vt_symbol, LONG, Offset.OPEN, trade.price + 40 * self.get_pricetick(), 1, stop=True)


class RandomPortfolio(Recorder, StrategyTemplate):
    def held(self):
        return [self.get_pos(name) for name in self.vt_symbols]

    def tick_of(self, vt_symbol):
        return self.get_pricetick(vt_symbol)

    def cancel_everything(self):
        if len(self.live) < 2 or self.crowded:  # vn.py cancels in the order of a set
            self.cancel_all()

    def on_init(self):
        self.begin()
        self.engine = engine = self.strategy_engine
        names = ("capital", "sizes", "priceticks", "vt_symbols", "interval")
        terms = [(self.get_size(name), self.get_pricetick(name)) for name in self.vt_symbols]
        self.note("on_init", terms=terms, early=self.buy(self.vt_symbols[0], 1, 1))
        self.note("engine", **{name: getattr(engine, name, None) for name in names})
        self.load_bars(2, engine.interval)

    def on_bars(self, bars):
        self.note("on_bars", symbols=list(bars), bars=bars)
        if not self.trading:
            return
        self.use_the_rest()
        self.cancel_some()
        last = [self.get_order(name) for name in self.sent[-2:]]
        self.note("orders", last=last, active=sorted(self.get_all_active_orderids()))
        name = self.rng.choice(list(bars))
        if self.mode == "plain" and not self.live and self.rng.random() < 0.3:
            self.rebalance(bars, name)
            return
        for _ in range(self.rng.randint(0, 3) if self.crowded else not self.live):
            name = self.rng.choice(list(bars))
            direction, offset, lots = self.choose(name, self.get_pos(name))
            self.place(name, direction, offset, self.limit(bars[name].close_price, self.get_pricetick(name)), lots)
        if self.rng.random() < 0.15:
            self.cancel_some()

    def rebalance(self, bars, name):
        self.set_target(name, self.rng.randint(-3, 3))
        self.rebalance_portfolio({name: bars[name]})
        self.note("rebalanced", target=self.get_target(name), active=sorted(self.get_all_active_orderids()))

    def calculate_price(self, vt_symbol, direction, reference):
        return reference + self.get_pricetick(vt_symbol) * (15 if direction is LONG else -15)  # trades at the open

    def update_order(self, order):
        super().update_order(order)
        self.note_order(order)

    def update_trade(self, trade):
        super().update_trade(trade)
        self.note("on_trade", **plain(trade))
