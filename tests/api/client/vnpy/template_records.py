"""A random template gets the same callbacks from vn.py's backtesters and from ours. `test_vnpy.py` runs this file.

Each allowance here is a row of the tables in docs/backtest.md.
"""

import random
from collections import defaultdict
from datetime import date, datetime, timedelta
from zoneinfo import ZoneInfo

import polars as pl
import pytest
import vnpy_ctastrategy.backtesting
import vnpy_portfoliostrategy
from vnpy.trader.constant import Exchange, Interval
from vnpy.trader.object import BarData

from qaexchange.backtest import Data, ReadOptions, backtest
from tests.api.client.vnpy.random_templates import RandomCta, RandomPortfolio
from tests.node.backtest.conftest import own_cache  # noqa: F401 (a fixture)

CASH = 50_000_000
CHINA = ZoneInfo("Asia/Shanghai")
CONTRACTS = {"rb2410.SHFE": (10, 1), "m2409.DCE": (10, 1), "IF2409.CFFEX": (300, 0.2)}  # size and tick
TERMS = CONTRACTS | {"rb888.SHFE": (10, 1), "rb.SHFE": (10, 1)}
COLUMNS = ["datetime", "open", "high", "low", "close", "volume", "open_interest"]
MODES = ("plain", "net", "lock")
SEEDS = range(6)


def times_of(interval):
    days = [datetime(2024, 6, 17) + timedelta(number) for number in range(75)]
    days = [day for day in days if day.weekday() < 5]
    if interval is Interval.DAILY:
        return days
    return [day + timedelta(hours=9, minutes=30 + minute) for day in days[:7] for minute in range(15)]


def random_bars(vt_symbol, interval):
    """Return bars at even ticks. Even dates open at the last close, so that a roll on them has a known gap."""
    rng = random.Random(vt_symbol)
    tick = TERMS[vt_symbol][1]
    symbol, exchange = vt_symbol.split(".")
    ticks = 3_600
    bars = []
    for time in times_of(interval):
        path = []
        if bars and time.day != bars[-1].datetime.day and time.day % 2 == 0:
            path.append(bars[-1].close_price)
        for _ in range(5):
            ticks += 2 * rng.randint(-2, 2)
            path.append(round(ticks * tick, 1))
        bar = BarData("", symbol, Exchange(exchange), time.replace(tzinfo=CHINA), interval)
        bar.open_price, bar.high_price, bar.low_price, bar.close_price = path[0], max(path), min(path), path[-1]
        bar.volume = rng.randrange(9_001, 9_999, 2)
        bar.open_interest = rng.randrange(90_001, 99_999, 2)
        bars.append(bar)
    return bars


def first_played(bars):
    """Return the first bar of the third day. The earlier ones are history."""
    day = sorted({bar.datetime.date() for bar in bars})[2]
    return next(bar for bar in bars if bar.datetime.date() == day)


class DayOrders:
    """Makes an engine of vn.py cancel the limit orders at the end of each day."""

    def expire(self):
        if self.interval is Interval.DAILY or self.datetime.minute == 44:
            for name in list(self.active_limit_orders):
                self.cancel_order(self.strategy, name)

    def output(self, text):
        assert "Traceback" not in text, text


class CtaEngine(DayOrders, vnpy_ctastrategy.backtesting.BacktestingEngine):
    def cross_stop_order(self):
        super().cross_stop_order()
        if self.bar is not self.history_data[-1]:  # our last bar comes before the settlement
            self.expire()


class PortfolioEngine(DayOrders, vnpy_portfoliostrategy.BacktestingEngine):
    def cross_limit_order(self):
        super().cross_limit_order()
        if self.datetime != max(self.dts):
            self.expire()

    def load_bars(self, strategy, days, interval):
        self.days = days + 1  # it warms up on one day fewer


def recording(kind):
    return type(kind.__name__, (kind,), {"record": Record()})


class Record:
    """Not a list, which a backtest would copy."""

    def __init__(self):
        self.calls = []
        self.append = self.calls.append


def in_cta_engine(vt_symbol, bars, setting):
    start = bars.index(first_played(bars))
    kind = recording(RandomCta)
    engine = CtaEngine()
    engine.set_parameters(vt_symbol, bars[0].interval, bars[start].datetime, 0, 0, *TERMS[vt_symbol], CASH)
    engine.add_strategy(kind, setting)
    engine.history_data = bars[start:]
    engine.load_bar = lambda *_: bars[:start]
    engine.load_tick = lambda *_: []
    engine.run_backtesting()
    return kind.record.calls


def in_portfolio_engine(market, setting):
    kind = recording(RandomPortfolio)
    first = next(iter(market.values()))[0]
    free = dict.fromkeys(market, 0)
    sizes = {name: TERMS[name][0] for name in market}
    ticks = {name: TERMS[name][1] for name in market}
    engine = PortfolioEngine()
    engine.set_parameters(list(market), first.interval, first.datetime, free, free, sizes, ticks, CASH)
    engine.add_strategy(kind, setting)
    for name, bars in market.items():
        for bar in bars:
            engine.dts.add(bar.datetime)
            engine.history_data[bar.datetime, name] = bar
    engine.run_backtesting()
    return kind.record.calls


def frame_of(bars, shift=0):
    rows = []
    for bar in bars:
        prices = [price + shift for price in (bar.open_price, bar.high_price, bar.low_price, bar.close_price)]
        rows.append((bar.datetime.replace(tzinfo=None), *prices, bar.volume, bar.open_interest))
    return pl.DataFrame(rows, COLUMNS, orient="row")


def play(template, frames, start, setting, **options):
    """Return our backtest's result, and the template's record."""
    kind = recording(template)
    data = Data(play=frames, start=start, options=ReadOptions(stamped="begin"))
    result = backtest(kind, data, parameters=setting, **{"cash": CASH} | options)
    return result, [call for call in kind.record.calls if call.get("status") != "WAITING"]


def in_ours(template, market, setting):
    frames = {bars[0].symbol: frame_of(bars) for bars in market.values()}
    start = first_played(next(iter(market.values()))).datetime.date()
    result, calls = play(template, frames, start, setting, instruments=list(frames))
    assert not result.rejections, result.warnings
    return calls


def until_the_last_bar(calls):
    """Leave out what follows the last bar's callback: we reject or expire the orders, and vn.py leaves them."""
    last = max(place for place, call in enumerate(calls) if call["call"] in ("on_bar", "on_bars"))
    return calls[: last + 1] + [call for call in calls if call["call"] == "on_stop"]


def by_order(calls):
    """Group the callbacks between two bars by their order. Drop what depends on the sequence of the orders."""
    stops = {call["vt_orderids"][0]: call["stop_orderid"] for call in calls if call.get("vt_orderids")}
    grouped = []
    groups = defaultdict(list)
    for call in calls:
        if call["call"] in ("on_order", "on_trade", "on_stop_order"):
            name = call.get("stop_orderid") or stops.get(call["orderid"], call["orderid"])
            varying = ("held", "orderid", "vt_orderid", "vt_orderids", "tradeid", "vt_tradeid")
            groups[name].append({field: value for field, value in call.items() if field not in varying})
        else:
            grouped += [dict(groups), call]
            groups.clear()
    return grouped


def assert_same(ours, theirs, *, crowded):
    assert sum(call["call"] == "on_trade" for call in theirs) > 5
    ours, theirs = until_the_last_bar(ours), until_the_last_bar(theirs)
    if crowded:
        ours, theirs = by_order(ours), by_order(theirs)
    for place, (own, other) in enumerate(zip(ours, theirs, strict=False)):
        assert own == other, theirs[max(0, place - 3) : place]
    assert len(ours) == len(theirs)


@pytest.mark.parametrize("crowded", [False, True], ids=["single", "crowded"])
@pytest.mark.parametrize("interval", [Interval.MINUTE, Interval.DAILY])
@pytest.mark.parametrize("vt_symbol", CONTRACTS)
def test_a_cta_template_sees_what_vnpy_shows_it(vt_symbol, interval, crowded):
    bars = random_bars(vt_symbol, interval)
    for seed in SEEDS:
        setting = {"seed": seed, "mode": MODES[seed % 3], "crowded": crowded}
        ours = in_ours(RandomCta, {vt_symbol: bars}, setting)
        assert_same(ours, in_cta_engine(vt_symbol, bars, setting), crowded=crowded)


@pytest.mark.parametrize("crowded", [False, True], ids=["single", "crowded"])
@pytest.mark.parametrize("interval", [Interval.MINUTE, Interval.DAILY])
@pytest.mark.parametrize("vt_symbols", [["rb2410.SHFE", "m2409.DCE"], list(CONTRACTS)], ids=["two", "three"])
def test_a_portfolio_sees_what_vnpy_shows_it(vt_symbols, interval, crowded):
    market = {name: random_bars(name, interval) for name in vt_symbols}
    for seed in SEEDS:
        setting = {"seed": seed, "mode": MODES[seed % 3], "crowded": crowded}
        ours = in_ours(RandomPortfolio, market, setting)
        assert_same(ours, in_portfolio_engine(market, setting), crowded=crowded)


def rolled(bars, layout):
    """Return files in which rb2410 is the main contract until 21 June, and then rb2501, which costs 100 more."""
    early = [bar for bar in bars if bar.datetime.date() < date(2024, 6, 24)]
    if layout == "series":
        old = frame_of(early).with_columns(dominant_id=pl.lit("RB2410"))
        new = frame_of(bars[len(early) :], 100).with_columns(dominant_id=pl.lit("RB2501"))
        return {"rb888": pl.concat([old, new])}
    has_moved = pl.col("datetime") >= datetime(2024, 6, 21)
    interest = pl.when(has_moved).then(900_001).otherwise(1)
    return {"rb2410": frame_of(bars), "rb2501": frame_of(bars, 100).with_columns(open_interest=interest)}


@pytest.mark.parametrize("interval", [Interval.MINUTE, Interval.DAILY])
@pytest.mark.parametrize("template", [RandomCta, RandomPortfolio])
@pytest.mark.parametrize("layout", ["series", "months"])
def test_with_adjust_a_template_trades_through_a_roll_as_vnpy_does_without_one(layout, template, interval):
    written = vt_symbol = "rb888.SHFE"
    if layout == "months":
        written = "rb"
        vt_symbol = "rb2410.SHFE" if template is RandomCta else "rb.SHFE"
    bars = random_bars(vt_symbol, interval)
    start = first_played(bars).datetime.date()
    rolled_lots = 0
    for seed in SEEDS:
        setting = {"seed": seed, "mode": MODES[seed % 3], "crowded": False}
        result, ours = play(template, rolled(bars, layout), start, setting, instruments=[written], adjust="difference")
        if template is RandomCta:
            theirs = in_cta_engine(vt_symbol, bars, setting)
        else:
            theirs = in_portfolio_engine({vt_symbol: bars}, setting)
        own, other = ([call for call in calls if call["call"] == "on_trade"] for calls in (ours, theirs))
        assert own == other
        assert not result.rejections, result.warnings
        rolled_lots += result.statistics.rolled_volume
    assert rolled_lots
