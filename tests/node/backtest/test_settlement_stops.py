"""The previous settlement price may be far from the market, so neither a strategy nor its stops see it as a price."""

import random
from types import SimpleNamespace

import pytest

from qaexchange import Strategy
from qaexchange.backtest import backtest
from qaexchange.strategy.stops import has_reached

HEADER = "TradingDay,InstrumentID,UpdateTime,LastPrice,Volume,BidPrice1,BidVolume1,AskPrice1,AskVolume1"


def stop_fills(folder, *, step, lots_per_tick, direction, stop_price):
    """The price moves from 7,000 by `step`, ten times a day for two days. Place a stop at the first day's end."""
    rows = [HEADER]
    price = 7_000
    for day in (20200810, 20200811):
        for minute in range(10):
            price += step
            rows.append(f"{day},AP101,09:0{minute}:01,{price},{minute * lots_per_tick},{price - 1},50,{price + 1},50")
    path = folder / "ticks.csv"
    path.write_text("\n".join(rows))

    class Stopping(Strategy):
        def on_tick(self, tick):
            if (tick.time.day, tick.time.minute) == (10, 9):
                self.submit_stop("AP101", direction, "OPEN", 1, stop_price)

    return backtest(Stopping, path).fills["price"].to_list()


@pytest.mark.parametrize(("step", "direction", "price"), [(10, "SELL", 7_090), (-10, "BUY", 6_910)])
def test_a_stop_between_the_settlement_price_and_the_market_waits(tmp_path, step, direction, price):
    assert stop_fills(tmp_path, step=step, lots_per_tick=51, direction=direction, stop_price=price) == []


@pytest.mark.parametrize("sign", [1, -1])
@pytest.mark.parametrize(("distance", "reaches"), [(-5, True), (-4, False), (5, False)])
def test_both_sides_of_the_quote_must_have_reached_the_stop(sign, distance, reaches):
    tick = SimpleNamespace(last_price=100 + 50 * sign, volume=0, bid_price=95, ask_price=105)
    assert has_reached(tick, SimpleNamespace(sign=sign, price=100 + distance * sign, overdue_index=0)) == reaches


def test_a_recording_without_volume_still_triggers_stops(tmp_path):
    assert stop_fills(tmp_path, step=10, lots_per_tick=0, direction="BUY", stop_price=7_050) == [7_111]


def last_prices(folder, days, lots_per_tick):
    """Return the result and the last prices of a backtest. Each day is a list of the file's last prices and bids."""
    rows = [HEADER]
    for number, day in enumerate(days):
        for minute, (last, bid) in enumerate(day):
            quotes = f"{bid},{50 + minute},{bid + 2},50"
            rows.append(f"{20200810 + number},AP101,09:{minute:02}:01,{last},{minute * lots_per_tick},{quotes}")
    path = folder / "ticks.csv"
    path.write_text("\n".join(rows))
    seen = []

    class Watcher(Strategy):
        def on_tick(self, tick):
            seen.append(tick.last_price)

    return backtest(Watcher, path), seen


@pytest.mark.parametrize(("bid", "expected"), [(7_089, 7_090), (7_150, 7_150), (7_000, 7_002)])
def test_the_price_before_the_first_trade_is_the_close_within_the_quotes(tmp_path, bid, expected):
    rising = [(price, price - 1) for price in range(7_000, 7_100, 10)]
    _, seen = last_prices(tmp_path, [rising, [(7_090, bid), (bid, bid)]], lots_per_tick=51)
    assert seen[-2:] == [expected, bid]


@pytest.mark.parametrize("seed", range(3))
def test_the_last_price_follows_a_file_without_volume(tmp_path, seed):
    dice = random.Random(seed)
    days = [[7_000, 7_001, *(dice.randint(6_998, 7_002) for _ in range(30))] for _ in range(2)]
    result, seen = last_prices(tmp_path, [[(price, price - 1) for price in day] for day in days], lots_per_tick=0)
    assert [seen[1:32], seen[33:]] == [day[1:] for day in days]
    assert "each change of the last price counts as one lot" in "".join(result.findings)


def test_a_day_without_trades_gets_none_from_its_closing_row(tmp_path):
    result, _ = last_prices(tmp_path, [[(7_000, 6_990)] * 5 + [(6_991, 6_990)]], lots_per_tick=0)
    assert result.prices("CZCE.AP101").is_empty()
