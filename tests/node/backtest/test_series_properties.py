"""A series that names each day's month backtests like those months, for random markets and strategies."""

import random
from datetime import datetime, timedelta
from itertools import pairwise

import polars as pl
import pytest

from qaexchange import Strategy
from qaexchange.backtest import Data, ReadOptions, backtest

DAYS = [day for n in range(42) if (day := datetime(2024, 5, 6) + timedelta(n)).weekday() < 5]
MONTHS = ("2409", "2410", "2411", "2412", "2501")
MULTIPLIERS = {"rb": 10, "jd": 10}  # rb opens in the evening, and jd in the morning
MINUTES = (timedelta(hours=9, minutes=1), timedelta(hours=9, minutes=2), timedelta(hours=14, minutes=59))


def sequence(rng, *, returns):
    """Return the main contract of each day."""
    if returns:
        return [month for _ in DAYS for month in [rng.choice(MONTHS[:3])] * rng.randint(1, 4)][: len(DAYS)]
    rolls = rng.sample(range(1, len(DAYS)), len(MONTHS) - 1)
    return [MONTHS[sum(roll <= place for roll in rolls)] for place in range(len(DAYS))]


def all_months(rng, product, mains, *, intraday):
    """Return the bars of all months. Each opens at its last close, and the next day's main contract is held most."""
    rows = []
    for month in MONTHS:
        price = rng.randint(3400, 3900)
        for day, main, next_main in zip(DAYS, mains, [*mains[1:], mains[-1]], strict=True):
            for offset in MINUTES if intraday else [timedelta()]:
                close = price + rng.randint(-15, 15)
                high = max(price, close) + rng.randint(1, 9)
                low = min(price, close) - rng.randint(1, 9)
                held = 90_001 if month == next_main else 10_001
                rows.append((product + month, day + offset, price, high, low, close, held, held, month == main))
                price = close
    titles = ["symbol", "datetime", "open", "high", "low", "close", "volume", "open_interest", "is_main"]
    return pl.DataFrame(rows, titles, orient="row")


def only_mains(months):
    return months.filter("is_main").drop("is_main").sort("datetime")


def series_of(months):
    code = pl.col("symbol").str.head(2).str.to_uppercase() + "88"
    return only_mains(months).with_columns(dominant_id="symbol", symbol=code)


def random_strategy(seed, products, log):
    """Return a strategy whose choices depend on the seed, the time, its position and the recent moves."""
    uses_targets = seed % 3 == 0

    class Base(Strategy):
        instruments = products

        def act(self, name, bar):
            rng = random.Random(f"{seed} {name} {bar.time}")
            held = self.position(name)
            closes = [one.close for one in self.history(name, 4, adjust="difference")]
            log.append((name, bar.time, held, [after - before for before, after in pairwise(closes)]))
            if rng.random() < 0.3:
                return
            if uses_targets:
                self.target(name, rng.randint(0, 3) * (1 if closes[-1] > closes[0] else -1))
                return
            self.cancel_all(name)
            sign = (-1 if held > 0 else 1) if held else rng.choice([1, -1])
            direction = "BUY" if sign > 0 else "SELL"
            offset, lots = ("CLOSE", rng.randint(1, abs(held))) if held else ("OPEN", rng.randint(1, 3))
            kind = rng.choice(["market", "limit", "stop"])
            if kind == "stop":
                self.submit_stop(name, direction, offset, lots, bar.close + sign * rng.randint(1, 30))
            elif held and self.opened_today(name, held):
                self.submit(name, direction, "CLOSETODAY", lots)
            else:
                self.submit(name, direction, offset, lots, bar.close + rng.randint(-9, 9) if kind == "limit" else None)

        def on_start(self):
            self.opened = {}

        def on_fill(self, fill):
            if fill.offset == "OPEN":
                self.opened[self.contract(fill.instrument_id).product] = fill.time.date()

        def opened_today(self, name, held):
            return self.period != "1d" and self.opened[name] == self.now().date()

    class OneByOne(Base):
        def on_bar(self, bar):
            self.act(self.contract(bar.instrument_id).product, bar)

    class Together(Base):
        def on_all_bars(self, bars):
            for name, bar in bars.items():
                self.act(name, bar)

    return Together if seed % 2 else OneByOne


def play(seed, frames, products, *, intraday):
    """Return what the strategy saw, and the result."""
    log = []
    options = ReadOptions(stamped="begin", period=60) if intraday else ReadOptions()
    parameters = {"period": "1m" if intraday else "1d"}
    strategy = random_strategy(seed, products, log)
    result = backtest(strategy, Data(play=frames, options=options), parameters=parameters, fee_multiple=0)
    return sorted(log), result


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(4))
def test_a_series_gives_the_positions_and_profits_of_its_months(seed):
    rng = random.Random(seed)
    intraday = seed % 4 > 1
    products = ("rb", "jd")[: rng.randint(1, 2)]
    months = [all_months(rng, one, sequence(rng, returns=False), intraday=intraday) for one in products]
    for strategy in range(6 * seed, 6 * seed + 6):
        expected_log, expected = play(strategy, months, products, intraday=intraday)
        log, result = play(strategy, list(map(series_of, months)), products, intraday=intraday)
        assert expected.statistics.volume
        assert log == expected_log
        assert result.statements["balance"].to_list() == expected.statements["balance"].to_list()
        assert result.rejections == expected.rejections == 0


@pytest.mark.parametrize("layout", [series_of, only_mains])
@pytest.mark.parametrize("seed", [0, 1, 2, *(pytest.param(n, marks=pytest.mark.integration) for n in range(3, 8))])
def test_a_series_that_returns_to_a_month_earns_the_moves_within_its_days(seed, layout):
    rng = random.Random(seed)
    months = all_months(rng, "rb", sequence(rng, returns=True), intraday=False)
    days = only_mains(months)
    wanted = [rng.randint(-3, 3) for _ in DAYS]
    seen = []

    class Scripted(Strategy):
        instruments = ("rb",)
        period = "1d"

        def on_bar(self, bar):
            closes = [one.close for one in self.history("rb", 99, adjust="difference")]
            seen.append((bar.time.date(), bar.close, closes[-1] - closes[0]))
            held, lots = self.position("rb"), wanted[len(seen) - 1]
            if seed % 2:
                self.target("rb", lots)
                return
            if held:
                self.submit("rb", "SELL" if held > 0 else "BUY", "CLOSE", abs(held), bar.close if seed % 4 else None)
            if lots:
                self.submit("rb", "BUY" if lots > 0 else "SELL", "OPEN", abs(lots), bar.close)

    result = backtest(Scripted, layout(months), fee_multiple=0)
    moves = (days["close"] - days["open"]).to_list()
    totals = [sum(moves[1 : place + 1]) for place in range(len(DAYS))]
    assert seen == list(zip(days["datetime"].dt.date(), days["close"], totals, strict=True))
    profits = [lots * move * MULTIPLIERS["rb"] for lots, move in zip([0, *wanted], moves, strict=False)]
    assert result.statements["profit"].to_list() == profits
    assert result.products["profit"].item() == sum(profits)
    assert result.rejections == 0
