"""Until a day's first trade, the last price is the previous settlement price. It alone triggers no stop."""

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
    assert has_reached(tick, SimpleNamespace(sign=sign, price=100 + distance * sign)) == reaches


def test_a_recording_without_volume_still_triggers_stops(tmp_path):
    assert stop_fills(tmp_path, step=10, lots_per_tick=0, direction="BUY", stop_price=7_050) == [7_111]
