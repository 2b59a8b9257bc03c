"""Errors and findings name the true cause and place."""

import sys
from datetime import timedelta

import pytest

from node.host.errors import OperatorError
from node.recordings.report import Report
from qaexchange import Strategy
from qaexchange.backtest import backtest, sweep
from tests.node.backtest.test_bar_fills import CALM, frame


class Idle(Strategy):
    window = 1

    def on_bar(self, bar):
        pass


def test_a_sweep_from_standard_input_says_so(monkeypatch):
    monkeypatch.setattr(sys.modules["__main__"], "__file__", "<stdin>", raising=False)
    with pytest.raises(OperatorError, match="standard input"):
        sweep(Idle, {"window": [1, 2]}, {"rb2410": frame(CALM, CALM)}, jobs=2)


def test_the_first_bad_row_is_the_earliest_in_its_file():
    report = Report()
    for file, line in (("a", 9), ("a", 5), ("b", 2)):
        report.leave_out("no price", 1, file, line)
    assert list(report.findings()) == ["Left out 3 rows: no price (first in a, line 5)"]


def test_the_report_shows_order_fees_and_needs_no_english_in_its_dates(tmp_path):
    page = backtest(Idle, {"rb2410": frame(CALM, CALM)}).save(tmp_path).read_text("utf-8")
    assert "2024-03-04 – 2024-03-05" in page
    assert "order_fees" in (tmp_path / "products.csv").read_text()


class Holding(Strategy):
    instruments = ("rb2410",)

    def on_start(self):
        self.target("rb2410", 1)


@pytest.mark.parametrize(("step", "per_year"), [(1, 252), (7, 365.25 / 7), (28, 365.25 / 28)])
def test_weekly_bars_do_not_count_as_days(step, per_year):
    prices = [(3700, 3800, 3600, close) for close in (3700, 3750, 3720, 3790, 3780)]
    result = backtest(Holding, {"rb2410": frame(*prices, step=timedelta(step))})
    figures = result.statistics
    assert figures.annual_return == pytest.approx((1 + figures.total_return) ** (365.25 / step / 5) - 1)
    daily = backtest(Holding, {"rb2410": frame(*prices)}).statistics
    assert figures.sharpe == pytest.approx(daily.sharpe * (per_year / 252) ** 0.5)
    assert ("a week or more apart" in repr(result)) == (step > 1)


def test_weekly_bars_beside_daily_ones_give_a_warning():
    bars = {"rb2410": frame(*[CALM] * 4, step=timedelta(7)), "hc2410": frame(*[CALM] * 16)}
    assert "The bars of SHFE.rb2410 are a week or more apart" in repr(backtest(Holding, bars))


def test_a_month_whose_bars_end_is_not_said_to_have_expired():
    result = backtest(Holding, {"rb2410": frame(CALM, CALM), "rb2501": frame(*[CALM] * 4)})
    assert "Held until expiry or the end of its bars" in repr(result)
