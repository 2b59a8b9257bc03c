"""Backtests on files whose prices contradict each other."""

from datetime import datetime

import polars as pl
import pytest

from tests.node.backtest.test_bar_fills import CALM, frame, minutes, run

CLOSES = [4500, 4510, 4490, 4520, 4530, 4540, 4535]
BARS = [(close - 3, close + 9, close - 9, close) for close in CLOSES]


def hold(data):
    result = run(data, lambda s: s.target("rb", 5))
    return result.statements["profit"].to_list(), [text for text in result.findings if "settlement price" in text]


@pytest.mark.parametrize("offset", [-900, 150])
@pytest.mark.parametrize("titles", [["今结算"], ["昨结算"], ["今结算", "昨结算"]])
def test_settlement_prices_that_were_not_adjusted_change_no_days_profit(titles, offset):
    prices = [close + offset for close in CLOSES]
    columns = {"今结算": prices, "昨结算": [prices[0], *prices[:-1]]}
    profits, (finding,) = hold(frame(*BARS, **{title: columns[title] for title in titles}))
    assert profits == hold(frame(*BARS))[0]
    assert finding.startswith("Repaired 7 rows" if "今结算" in titles else "Repaired 6 rows")


@pytest.mark.parametrize(("price", "is_ignored"), [(3000, True), (3705, False)])
def test_minute_bars_may_have_such_a_previous_settlement_price(price, is_ignored):
    bars = minutes(*[CALM] * 4, datetime=[datetime(2024, 3, day, 9, minute) for day in (4, 5) for minute in (0, 1)])
    profits, findings = hold(bars.with_columns(pre_settlement=price))
    assert (profits == hold(bars)[0], bool(findings)) == (is_ignored, is_ignored)


@pytest.mark.parametrize(
    ("last", "columns"),
    [
        pytest.param(CALM, {"settlement": [3700, 3730]}, id="a delivery price"),
        pytest.param(CALM, {"settlement": [3700, 3900], "volume": [901, 0]}, id="no trades"),
        pytest.param((4000,) * 4, {"pre_settlement": 3700}, id="a locked limit"),
        pytest.param((4000,) * 4, {"pre_settlement": [3700, 4000]}, id="a roll"),
        pytest.param((4200,) * 4, {"pre_settlement": 4000, "datetime": ["20240304", "20240306"]}, id="a missing day"),
    ],
)
def test_a_real_settlement_price_may_lie_outside_a_bar(last, columns):
    assert hold(frame(CALM, last, **columns))[1] == []


@pytest.mark.parametrize(
    "names", [{"symbol": pl.lit("rb2410")}, {"symbol": pl.lit("RB88"), "dominant_id": pl.lit("RB2410")}]
)
@pytest.mark.parametrize(
    ("daily", "volume", "is_used"),
    [
        ((3720, 3750, 3680, 3700), 50_001, True),
        ((3720, 3750, 3680, 3700), 20_003, False),
        ((4720, 4750, 4680, 4700), 50_001, False),
    ],
)
def test_part_of_a_day_keeps_its_minutes_and_gets_the_whole_daily_bar(names, daily, volume, is_used):
    data = {"days": frame(daily, volume=volume, **names), "minutes": minutes(CALM, CALM, **names)}
    seen = []
    result = run(data, *[lambda s: seen.append((len(s.history("rb", 9)), s.history("rb", 9, "1d")))] * 2)
    early, (count, (bar,)) = seen
    assert (early, count) == ((1, []), 2)
    assert (bar.open, bar.high, bar.low, bar.close, bar.volume) == ((*daily, volume) if is_used else (*CALM, 20_002))
    assert any("lack part of a day" in text for text in result.findings) == is_used
