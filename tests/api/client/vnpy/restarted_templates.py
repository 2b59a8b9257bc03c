"""A template trades alike with and without restarts. `test_vnpy.py` runs this file with vn.py installed."""

import pytest
from vnpy_ctastrategy import CtaTemplate

from tests.e2e.test_restart_habits import Habits, compare_habits
from tests.e2e.test_strategy_restarts import SEEDS, compare_runs

TEMPLATE = """
from vnpy.trader.constant import Interval
from vnpy_ctastrategy import CtaTemplate

class Channel(CtaTemplate):
    def on_init(self):
        self.highs = []
        self.load_bar(30, Interval.DAILY)

    def on_bar(self, bar):
        self.highs.append(bar.high_price)
        if not self.pos:
            self.cancel_all()
            self.buy(max(self.highs[-2:]) + 1, 2, stop=True)
        elif len(self.highs) % 3 == 0:
            self.cancel_all()
            self.sell(max(self.highs[-2:]) - 60, self.pos, stop=True)

    def on_trade(self, trade):
        self.cancel_all()
        if self.pos:
            self.sell(trade.price - 60, self.pos, stop=True)
"""


@pytest.mark.timeout(400)
@pytest.mark.parametrize("seed", SEEDS)
def test_a_template_that_rebuilds_its_state(tmp_path, seed):
    file = tmp_path / "channel.py"
    file.write_text(TEMPLATE)
    compare_runs(file, seed, instruments=["rb"], period="1d", adjust="difference")


class Pyramid(Habits, CtaTemplate):
    parameters = ("lots", "edition")

    def on_init(self):
        pass

    def enter(self, entry, price):
        sign = self.notes.sign
        send = self.buy if sign > 0 else self.short
        if entry == "stop":
            send(price - 5 * sign, self.lots, stop=True)
        else:
            send(price + 5 * sign, self.lots)

    def protect(self, price):
        send = self.sell if self.notes.sign > 0 else self.cover
        send(price, self.lots, stop=True)


@pytest.mark.parametrize("seed", SEEDS)
def test_restarts_and_edits_change_no_fill(tmp_path, monkeypatch, seed):
    monkeypatch.setattr("vnpy.trader.utility.TEMP_DIR", tmp_path)
    compare_habits(Pyramid, seed)
