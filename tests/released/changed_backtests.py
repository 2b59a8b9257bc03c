"""One small backtest for each rule of strategies that a release has changed. `test_backtests.py` lists their results.

`python -P tests/released/changed_backtests.py` prints them. It uses only the public API, so an earlier release can run
it.
"""

import polars as pl

from qaexchange import Strategy
from qaexchange.backtest import backtest

RISING = list(range(7_000, 7_012))


def ticks(*days, lots=51):
    """Return a tick a minute, given each day's prices. A day's first tick has no volume."""
    rows = []
    for number, prices in enumerate(days):
        for minute, price in enumerate(prices):
            time = f"2020-08-{10 + number} 09:{minute:02}:01"
            rows.append(("AP101", time, price, minute * lots, price - 1, 50, price + 1, 50))
    titles = ["symbol", "datetime", "last", "volume", "bid1", "bid_volume1", "ask1", "ask_volume1"]
    return pl.DataFrame(rows, titles, orient="row")


def fills(strategy, data):
    return [f"{side} {price:g}" for side, price in backtest(strategy, data).fills.select("direction", "price").rows()]


def entry_stop():
    class Breakout(Strategy):
        def on_tick(self, tick):
            if not self.position("AP101"):
                self.cancel_all()
                self.submit_stop("AP101", "BUY", "OPEN", 1, 7_005)

    return fills(Breakout, ticks(RISING))


def take_profit():
    class Once(Strategy):
        def on_start(self):
            self.target("AP101", 1)

        def on_fill(self, fill):
            if fill.price < 7_003:
                self.submit("AP101", "SELL", "CLOSE", 1, 7_005)

    return fills(Once, ticks(RISING))


def opening_price():
    seen = []

    class Watcher(Strategy):
        def on_tick(self, tick):
            seen.append(tick.last_price)

    backtest(Watcher, ticks(RISING, [7_011, 7_012]))
    return seen[-2]


def no_volume():
    class Stopped(Strategy):
        def on_start(self):
            self.target("AP101", 1)

        def on_fill(self, fill):
            if fill.offset == "OPEN":
                self.submit_stop("AP101", "SELL", "CLOSE", 1, 7_005)

    return fills(Stopped, ticks(RISING[::-1], lots=0))


def annual_return():
    class Holder(Strategy):
        def on_start(self):
            self.target("AP101", 10)

    return round(backtest(Holder, ticks(RISING, RISING, [7_050, 7_050])).statistics.annual_return, 3)


def added_lot():
    class Adding(Strategy):
        def on_start(self):
            self.target("AP101", 1)

        def on_fill(self, fill):
            if fill.price > 7_010:
                self.submit("AP101", "BUY", "OPEN", 1, 7_005)

    return fills(Adding, ticks(RISING[::-1]))


def two_months(*far_interest):
    """Return a daily bar of two months for each open interest of the later one. The nearer one has 100 lots."""
    rows = []
    for number, interest in enumerate(far_interest):
        for month, price, lots in (("rb2409", 3_000, 100), ("rb2501", 3_100, interest)):
            rows.append((month, f"2024-08-{12 + number}", price, price + 9, price - 9, price, lots, lots))
    titles = ["symbol", "date", "open", "high", "low", "close", "volume", "open_interest"]
    return pl.DataFrame(rows, titles, orient="row")


def kept_id():
    class Keeper(Strategy):
        instruments = ("rb",)

        def on_start(self):
            self.symbol = self.instruments[0]

        def on_bar(self, bar):
            if not self.position(self.symbol):
                self.submit(self.symbol, "BUY", "OPEN", 1)

    return fills(Keeper, two_months(50, 50, 900, 900, 900))


def first_month():
    class Holder(Strategy):
        instruments = ("rb",)

        def on_start(self):
            self.target("rb", 1)

    return fills(Holder, two_months(900, 900))


def named_month():
    positions = []

    class Both(Strategy):
        instruments = ("rb", "rb2409")

        def on_start(self):
            self.target("rb", 3)

        def on_bar(self, bar):
            if bar.instrument_id == "SHFE.rb2409" and bar.time.day == 15:  # after the roll
                self.submit("rb2409", "BUY", "OPEN", 2)

        def on_stop(self):
            positions.extend(self.position(name) for name in ("rb", "rb2409"))

    backtest(Both, two_months(50, 900, 900, 900, 900))
    return positions


if __name__ == "__main__":
    for run in (
        entry_stop,
        take_profit,
        opening_price,
        no_volume,
        annual_return,
        added_lot,
        kept_id,
        first_month,
        named_month,
    ):
        print(run.__name__, run())
