"""A template trades alike with and without restarts. `test_vnpy.py` runs this file with vn.py installed."""

import pytest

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
