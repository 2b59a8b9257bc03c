"""What a template gets from a scripted exchange. `test_vnpy.py` runs this file with vn.py installed."""

from types import SimpleNamespace as Body

import pytest
from vnpy.trader.constant import Interval
from vnpy_ctastrategy import BarGenerator, CtaTemplate
from vnpy_portfoliostrategy import StrategyTemplate
from vnpy_portfoliostrategy.utility import PortfolioBarGenerator

from qaexchange.strategy import live
from tests.api.client.test_live_bars import NAME, Closed, at, run
from tests.api.client.test_saved_stops import Market

MINUTES = ["old 08 14:58", "new 08 14:59"]
DAYS = ["old 07 00:00", "new 08 00:00"]


@pytest.fixture(autouse=True)
def own_variables(tmp_path, monkeypatch):
    monkeypatch.setattr("vnpy.trader.utility.TEMP_DIR", tmp_path)


@pytest.mark.parametrize(
    ("takes_ticks", "interval", "period", "expected", "warns"),
    [
        (False, Interval.MINUTE, None, MINUTES, False),
        (False, Interval.DAILY, None, ["old 07 00:00", "old 08 00:00", "new 08 14:59"], True),
        (False, Interval.DAILY, "1d", DAYS, False),
        (True, Interval.MINUTE, "1d", DAYS, True),
        (True, Interval.MINUTE, "1m", MINUTES, False),
        (True, Interval.MINUTE, None, [*MINUTES, "tick", "new 11 13:33", "tick"], False),
    ],
)
def test_a_template_that_starts_in_a_break(takes_ticks, interval, period, expected, warns, capsys):
    seen = []

    class OnlyBars(CtaTemplate):
        def on_init(self):
            self.generator = BarGenerator(self.on_bar)
            self.load_bar(10, interval)

        def on_bar(self, bar):
            seen.append(f"{'new' if self.trading else 'old'} {bar.datetime:%d %H:%M}")

    class FromTicks(OnlyBars):
        def on_tick(self, tick):
            self.generator.update_tick(tick)
            seen.append("tick")

    client = Closed({"1m": ["08 14:58", "08 14:59"], "1d": ["07 00:00", "08 00:00"]})
    live.run(FromTicks if takes_ticks else OnlyBars, client, instruments=[NAME], step=1, period=period)
    assert seen == expected
    printed = capsys.readouterr().out
    assert "takes the account's position of 2" in printed
    assert printed.count("warning") == warns
    assert ("gets ticks" in printed) == ("tick" in expected)


class Recorder(CtaTemplate):
    def on_init(self):
        self.generator = BarGenerator(self.on_bar)
        self.load_bar(10)

    def on_tick(self, tick):
        self.generator.update_tick(tick)

    def on_bar(self, bar):
        self.seen.append(f"{bar.datetime:%d %H:%M}")


class PortfolioRecorder(StrategyTemplate):
    def on_init(self):
        self.generator = PortfolioBarGenerator(self.on_bars)
        self.load_bars(10)

    def on_tick(self, tick):
        self.generator.update_tick(tick)

    def on_bars(self, bars):
        (bar,) = bars.values()
        self.seen.append(f"{bar.datetime:%d %H:%M}")


def bars_of(base, client):
    seen = []
    run(type(base.__name__, (base,), {"seen": seen}), client)
    return seen


def test_a_generator_that_is_created_after_the_warm_up_does_not_repeat_its_last_bar():
    class Late(Recorder):
        def on_init(self):
            self.load_bar(10)
            self.generator = BarGenerator(self.on_bar)

    assert bars_of(Late, Closed({"1m": ["11 11:29"]})) == ["11 11:29", "11 13:33"]


@pytest.mark.parametrize("base", [Recorder, PortfolioRecorder])
def test_the_due_bar_arrives_after_an_open_with_an_empty_book(base):
    class Empty(Closed):
        def tick(self, name):
            tick = super().tick(name)
            if self.script:
                tick.bid_volume = tick.ask_volume = 0
            return tick

        def market_trades(self, *_, **__):
            return [Body(trade_time_ns=at("11 11:29"), log_index=1)]

    assert bars_of(base, Empty({"1m": ["11 11:29"]})) == ["11 11:29", "11 13:33"]


@pytest.mark.parametrize("base", [Recorder, PortfolioRecorder])
def test_a_minute_that_ends_during_the_first_query_arrives_once(base):
    class Slow(Closed):
        def klines(self, *arguments, **named):
            if self.phase == "continuous":
                self.bars = {"1m": ["11 11:29", "11 13:33"]}
            return super().klines(*arguments, **named)

    assert bars_of(base, Slow({"1m": ["11 11:29"]})) == ["11 11:29", "11 13:33"]


def test_a_restarted_portfolio_counts_the_fills_of_its_earlier_orders():
    seen = []

    class Bidder(StrategyTemplate):
        def on_init(self):
            pass

        def on_bars(self, bars):
            pass

        def on_tick(self, tick):
            seen.append((self.get_pos(tick.vt_symbol), self.get_target(tick.vt_symbol)))
            self.sync_data()
            self.buy(tick.vt_symbol, 50, 5)

    market = Market()
    market.run(Bidder, 100, Market.kill)
    market.fill("O0", 1)
    market.buy(4)
    market.run(Bidder, 100, Market.kill)
    assert seen == [(2, 2), (3, 3)]
    assert [order.order_id for order in market.orders().items] == ["O1"]


def test_a_template_that_assigns_its_tick_callback_gets_no_bars_beside_its_ticks(capsys):
    class Assigning(Recorder):
        on_tick = CtaTemplate.on_tick

        def on_init(self):
            super().on_init()
            self.on_tick = self.generator.update_tick

    bars_of(Assigning, Closed({"1m": ["08 14:58", "08 14:59"]}))
    assert "Assigning gets ticks" in capsys.readouterr().out


def test_a_named_portfolio_keeps_its_lots_and_variables_through_a_kill_and_an_edit():
    seen = []

    class Counting(StrategyTemplate):
        risk = 1
        ticks = 0
        parameters = ["risk"]  # noqa: RUF012
        variables = ["ticks"]  # noqa: RUF012

        def on_init(self):
            pass

        def on_bars(self, bars):
            pass

        def on_tick(self, tick):
            self.ticks += 1
            seen.append((self.ticks, self.get_pos(tick.vt_symbol)))

    market = Market()
    market.run(Counting, 100, Market.kill)
    market.buy(5)
    market.run(Counting, 100, Market.kill, name="pair")
    market.run(Counting, 100, name="pair", parameters={"risk": 2})
    assert seen == [(1, 2), (2, 2), (3, 2)]
