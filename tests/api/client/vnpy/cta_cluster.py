"""vn.py's templates on three real nodes. `test_vnpy.py` runs this file with vn.py installed."""

from __future__ import annotations

import pytest

from node.backtest.markets import Data
from node.backtest.running import backtest
from node.cli.operations import up_play
from node.recordings.options import ReadOptions
from tests.e2e.test_strategies import exchange, running, sparse_day
from tests.node.backtest.conftest import own_cache  # noqa: F401 (a fixture)
from tests.node.prices.playback import ticks

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

TEMPLATE = """
from pathlib import Path
from vnpy_ctastrategy import BarGenerator, CtaTemplate

class Flipper(CtaTemplate):
    def on_init(self):
        self.diary, self.bars = [], BarGenerator(self.on_bar)
        self.load_bar(5)

    def on_tick(self, tick):
        self.bars.update_tick(tick)

    def on_bar(self, bar):
        self.diary.append(("bar", bar.datetime, bar.close_price, bar.volume, self.pos))
        self.cancel_all()
        if self.pos:
            self.sell(bar.close_price + 50, self.pos, stop=True)
        else:
            self.buy(bar.close_price + 50, 2)
            self.buy(bar.close_price - 200, 1)

    def on_order(self, order):
        self.diary.append(("order", order.vt_orderid, order.status.name, order.traded))

    def on_trade(self, trade):
        self.diary.append(("trade", trade.vt_orderid, trade.offset.name, trade.price, trade.volume, self.pos))

    def on_stop(self):
        Path(__file__).with_name("diary").write_text("\\n".join(map(repr, self.diary)))
"""

PORTFOLIO = """
from pathlib import Path
from vnpy_portfoliostrategy import StrategyTemplate
from vnpy_portfoliostrategy.utility import PortfolioBarGenerator

class Flipper(StrategyTemplate):
    def on_init(self):
        self.diary, self.bars = [], PortfolioBarGenerator(self.on_bars)
        self.load_bars(1)

    def on_tick(self, tick):
        self.bars.update_tick(tick)

    def on_bars(self, bars):
        for name, bar in bars.items():
            self.diary.append((name, bar.datetime, bar.close_price, self.get_pos(name), len(self.active_orderids)))
            self.set_target(name, -1 if self.get_pos(name) > 0 else 2)
        self.rebalance_portfolio(bars)

    def calculate_price(self, vt_symbol, direction, reference):
        return reference + (50 if direction.name == "LONG" else -50)

    def on_stop(self):
        Path(__file__).with_name("diary").write_text("\\n".join(map(repr, self.diary)))
"""


@pytest.mark.parametrize("text", [TEMPLATE, PORTFOLIO], ids=["cta", "portfolio"])
async def test_a_stepped_cluster_gives_a_template_what_the_backtest_does(tmp_path, qaexchange, text):
    played = ticks.write(tmp_path / "played.csv", sparse_day("20210310", "20210309", 14_000, 14_015))
    earlier = ticks.write(tmp_path / "earlier.csv", sparse_day("20210309", "20210308", 13_990, 14_000))
    (file := tmp_path / "flipper.py").write_text(text)
    asked = up_play.PlayRequest(files=[played], history=[earlier], options=ReadOptions(), paused=True)
    async with exchange(tmp_path, asked) as (cluster, admin, _):
        result = backtest(file, Data(play=[played], history=[earlier], config=cluster.config.path))
        expected = (tmp_path / "diary").read_text().splitlines()
        (tmp_path / "diary").unlink()
        await admin.step_playback(1)  # the auction's last second; later steps then end on the snapshots
        async with running(qaexchange, cluster, admin, file, "--step", "10s") as process:
            assert await process.wait() == 0, (tmp_path / "output").read_text()
    assert (tmp_path / "diary").read_text().splitlines() == expected
    assert result.statistics.round_trips > 1
