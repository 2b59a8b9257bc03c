"""Costs and figures, and results and sweeps that leave the process."""

import multiprocessing
import os
import pickle
import shutil
import statistics
import threading
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from datetime import datetime

import pytest

from node.backtest import cache
from node.host.errors import OperatorError
from qaexchange import Strategy
from qaexchange.backtest import backtest, sweep
from qaexchange.strategy import StrategyError
from tests.node.backtest.test_bar_fills import CALM, frame, minutes, run
from tests.node.backtest.test_rolls import Protected, months, tick_file

CELL = """
from qaexchange import Strategy

def doubled(lots):
    return 2 * lots

class FromCell(Strategy):
    lots = 1

    def on_bar(self, bar):
        self.target("rb", doubled(self.lots))
"""


def from_cell(**names):
    exec(CELL, space := {"__name__": "a notebook"})
    return type("FromCell", (space["FromCell"],), names)


def volumes(strategy, **options):
    return sweep(strategy, {"lots": [1, 2, 3]}, months(), **options).sort("lots")["volume"].to_list()


def test_the_days_are_valued_at_their_closes():
    bars = frame(CALM, (3700, 3800, 3700, 3800), CALM, settlement=3700, start=datetime(2023, 12, 28))
    result = run(bars, lambda s: s.target("rb", 1), fee_multiple=0)
    assert result.statements.select("balance", "closing_equity").row(1) == (10**6, 1_001_000)
    assert result.statistics.annual_volatility == pytest.approx(statistics.stdev([0, 0.001, -1 / 1001]) * 252**0.5)
    assert result.years.select("year", "days").rows() == [(2023, 2), (2024, 1)]


@pytest.mark.parametrize("ticks", [False, True])
def test_the_options_for_costs(tmp_path, ticks):
    data = tick_file(tmp_path / "a.csv") if ticks else months()
    result = backtest(Protected, data, slippage=0.5, fee_per_lot=3, fee_rate=0.001, fee_multiple=2)
    assert result.fills["commission"][1] == 2 * (5 + 2 * (3 + 35))
    assert result.statistics.slippage_cost == 5 * result.statistics.volume
    with pytest.raises(StrategyError, match="slippage is -1; it must be from 0 to 100"):
        backtest(Protected, data, slippage=-1)


@pytest.mark.parametrize("ticks", [False, True])
def test_orders_and_cancels_pay_their_fees(ticks):
    class Quoter(Strategy):
        def on_tick(self, tick):
            self.submit("IF", "BUY", "OPEN", 1, 3600, time_condition="IOC")

    data = frame(CALM, CALM, start=datetime(2024, 3, 4, 10 * ticks))
    result = backtest(Quoter, {"IF2409": data.select("datetime", last="close", new_volume="volume") if ticks else data})
    assert result.statistics.profit == result.products["profit"].item() == -2 * result.orders.height < 0


def test_a_pickled_result_needs_no_cache(tmp_path):
    result = backtest(from_cell(), months())
    page, pickled = result.save(tmp_path / "a").read_text("utf-8"), pickle.dumps(result)
    shutil.rmtree(cache.root())
    assert pickle.loads(pickled).save(tmp_path / "b").read_text("utf-8") == page


def test_an_ambiguous_frame_names_the_column_and_the_option():
    with pytest.raises(OperatorError, match=r"(?s)SHFE.rb2410, column 5 \(datetime\).*ReadOptions\(stamped="):
        backtest(Protected, {"rb2410": minutes(*[CALM] * 4)[1:]})


def test_a_frame_without_a_time_gets_advice_that_works_in_python():
    frame = minutes(*[CALM] * 4).rename({"datetime": "when"})
    with pytest.raises(OperatorError, match=r"no column for the time; rename that column of the frame to 'time'$"):
        backtest(Protected, {"rb2410": frame})
    assert backtest(Protected, {"rb2410": frame.rename({"when": "time"})}).statistics


def test_a_sweep_runs_in_threads_and_names_what_it_cannot_send():
    with ThreadPoolExecutor(2) as threads:
        assert volumes(from_cell(), executor=threads) == [6, 12, 18]
    with pytest.raises(StrategyError, match=r"FromCell cannot be sent to other processes .*lock"):
        volumes(from_cell(lock=threading.Lock()), jobs=2)


@pytest.mark.integration
def test_a_class_from_a_notebook_sweeps_in_other_processes():
    assert volumes(from_cell(), jobs=2) == [6, 12, 18]


def move_to(folder):
    os.chdir(folder)
    os.environ["XDG_CACHE_HOME"] = str(folder)


@pytest.mark.integration
def test_a_worker_needs_neither_the_file_nor_the_cache(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "s.py").write_text(CELL)
    (remote := tmp_path / "remote").mkdir()
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), move_to, (remote,)) as pool:
        assert volumes("s.py", executor=pool) == [6, 12, 18]
    assert len(list(remote.glob("qaexchange/markets/*"))) == 1
