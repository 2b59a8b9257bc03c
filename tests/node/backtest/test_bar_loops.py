"""The bar engine's shortcut for `on_bar` on one contract gives the results of its general loop."""

import random
from collections import Counter
from datetime import datetime
from unittest import mock

import pytest

from node.backtest.bar_engine import BarEngine
from node.backtest.bar_store import OPENS
from qaexchange import Strategy
from qaexchange.backtest import Data, ReadOptions, backtest
from tests.node.backtest.test_bar_fills import minutes


def market(seed):
    rng = random.Random(seed)
    times = [datetime(2024, 3, day, 9, minute) for day in (4, 5, 6) for minute in range(50)]
    price = 3700
    bars = []
    for _ in times:
        path = [price := price + rng.randint(-8, 8) for _ in range(4)]
        bars.append((path[0], max(path), min(path), path[-1]))
    return Data(play={"rb2410": minutes(*bars, datetime=times)}, options=ReadOptions(stamped="begin"))


def outcome(data, seed):
    rng = random.Random(seed)
    diary = []

    class Erratic(Strategy):
        period = rng.choice(["1m", "1m", "5m"])

        def on_bar(self, bar):
            diary.append((self.now(), bar, self.funds(), self.position("rb"), self.book("rb")))
            self.act(bar.close)

        def on_fill(self, fill):
            diary.append((self.now(), fill))
            self.act(fill.price)

        def act(self, price):
            price += rng.randint(-25, 25)
            order = "rb", rng.choice(["BUY", "SELL"]), rng.choice(["OPEN", "OPEN", "CLOSETODAY"]), rng.randint(1, 3)
            match rng.randrange(20):
                case 0:
                    self.target("rb", rng.choice([None, -4, 0, 4]))
                case 1:
                    self.submit(*order)
                case 2:
                    self.submit(*order, price)
                case 3:
                    self.submit_stop(*order, price)
                case 4:
                    self.cancel_all()
                case 5 if self.orders():
                    self.modify(rng.choice(self.orders()), price)

    result = backtest(Erratic, data, cash=rng.choice([12_000, 10**6]), latency=rng.choice([0, 0, 0.5, 90]))
    tables = {name: getattr(result, name).rows() for name in ("fills", "orders", "equity", "statements")}
    return tables | {"diary": diary, "liquidations": range(result.liquidations)}


def open_one_bar(engine, feed):
    engine._open(feed.rows[feed.closed][OPENS], [feed])


@pytest.mark.integration
def test_coasting_changes_no_callback_fill_order_or_equity():
    seen = Counter()
    for seed in range(40):
        data = market(seed % 3)
        quick = outcome(data, seed)
        with mock.patch.object(BarEngine, "_coast", autospec=True, side_effect=open_one_bar) as replaced:
            general = outcome(data, seed)
        assert replaced.called
        for name, rows in general.items():
            assert quick[name] == rows, (seed, name)
            seen[name] += len(rows)
    assert seen["fills"] > 400
    assert seen["liquidations"]
