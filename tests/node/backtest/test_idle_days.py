"""The shortcut for idle days gives the results of settling every day."""

import random
from collections import Counter
from datetime import datetime, timedelta
from unittest import mock

import polars as pl
import pytest

from node.backtest.bar_engine import BarEngine
from qaexchange import Strategy
from qaexchange.backtest import backtest

FIRST_DAY = datetime(2024, 3, 4)
ROLL_DAY = datetime(2024, 4, 17)


def random_days(rng, count):
    """Return daily bars with gaps. Some days are missing or have no trades, and the settlement prices may be known."""
    rows = []
    close = settlement = 3_700
    for day in (FIRST_DAY + timedelta(number) for number in range(count)):
        path = [close := close + rng.randint(-30, 30) for _ in range(4)]
        if rng.random() < 0.1:  # so that the settlement price can be far from the close
            path.append(close + rng.randint(-300, 300))
        pre_settlement, settlement = settlement, rng.choice(path)
        volume = rng.randint(900, 999) if rng.random() < 0.97 else 0
        if day.weekday() < 5 and rng.random() < 0.97:
            rows.append((day, path[0], max(path), min(path), close, volume, 1_001, settlement, pre_settlement))
    columns = ["datetime", "open", "high", "low", "close", "volume", "open_interest", "settlement", "pre_settlement"]
    return pl.DataFrame(rows, columns, orient="row").drop(rng.sample(columns[-2:], rng.randint(0, 2)))


def market(seed):
    """Return one month up to its delivery, two months, or a series that names them."""
    rng = random.Random(seed)
    near, far = random_days(rng, 73), random_days(rng, 110)
    has_rolled = pl.col("datetime") >= ROLL_DAY
    if seed % 3 == 0:
        return {"rb2405": near}
    if seed % 3 == 1:
        return {"rb2405": near, "rb2410": far.with_columns(open_interest=pl.when(has_rolled).then(9_001).otherwise(1))}
    return {
        "rb888": far.with_columns(dominant_id=pl.when(has_rolled).then(pl.lit("RB2410")).otherwise(pl.lit("RB2405")))
    }


def outcome(data, seed, *, reads_prices):
    rng = random.Random(seed)
    diary = []

    class Holder(Strategy):
        instruments = ("rb",)
        period = "1d"

        def on_start(self):
            self._trader.reads_prices = reads_prices

        def on_bar(self, bar):
            diary.append((self.now(), bar, self.position("rb")))
            price = bar.close + rng.randint(-80, 80)
            order = "rb", rng.choice(["BUY", "SELL"]), rng.choice(["OPEN", "OPEN", "CLOSE"]), rng.randint(1, 3)
            match rng.randrange(30):
                case 0:
                    self.submit(*order)
                case 1:
                    self.submit(*order, price, time_condition=rng.choice(["GFD", "GTC"]))
                case 2:
                    self.submit_stop(*order, price)
                case 3:
                    self.cancel_all()
                case 4 | 5:
                    diary.append(self.history("rb", 30, adjust=rng.choice([None, "ratio"])))

        def on_fill(self, fill):
            diary.append((self.now(), fill))

    result = backtest(Holder, data, cash=rng.choice([4_000, 8_000, 10**6]), latency=rng.choice([0, 0, 90]))
    found = {name: getattr(result, name).rows() for name in ("fills", "orders", "equity", "statements", "rolls")}
    found["figures"] = [result.statistics, *result.warnings]
    return found | {"diary": diary, "liquidations": range(result.liquidations)}


def compare(seeds):
    seen = Counter()
    for seed in seeds:
        data = market(seed % 9)
        with mock.patch.object(BarEngine, "_settle", autospec=True, side_effect=BarEngine._settle) as settle:
            quick = outcome(data, seed, reads_prices=False)
        for name, rows in outcome(data, seed, reads_prices=True).items():
            assert quick[name] == rows, (seed, name)
            seen[name] += len(rows)
        seen["settled"] += settle.call_count
    assert seen["settled"] < 0.7 * seen["statements"]
    return seen


def test_idle_days_have_the_statements_of_the_exchange():
    assert compare(range(3))["fills"]


@pytest.mark.integration
def test_idle_days_change_no_callback_fill_or_figure():
    seen = compare(range(3, 60))
    assert seen["rolls"]
    assert seen["liquidations"]
