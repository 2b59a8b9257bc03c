"""What the orders of vn.py's templates do to the account. `test_vnpy.py` runs this file."""

import random
from collections import Counter
from datetime import date
from types import SimpleNamespace

import msgspec
import polars as pl
import pytest
from vnpy.trader.constant import Direction, Exchange, Interval, Offset, OrderType
from vnpy.trader.converter import PositionHolding
from vnpy.trader.object import OrderRequest
from vnpy_ctastrategy import CtaTemplate

from node.backtest.bar_engine import BarEngine
from qaexchange.backtest import Data, ReadOptions, backtest
from tests.api.client.vnpy.random_templates import RandomPortfolio
from tests.api.client.vnpy.template_records import CONTRACTS, MODES, Record, frame_of, play, random_bars, rolled
from tests.node.backtest.conftest import own_cache  # noqa: F401 (a fixture)
from tests.node.backtest.test_rolls import months, trades
from tests.node.backtest.test_series import series

START = date(2024, 6, 19)
SHORTCUT_SEEDS = 24


class Taker(CtaTemplate):
    """Sends an order that trades at once after each bar."""

    parameters = ("mode",)
    mode = "net"
    record: Record

    def on_init(self):
        self.rng = random.Random(1)

    def on_bar(self, bar):
        send, sign = self.rng.choice([(self.buy, 1), (self.cover, 1), (self.sell, -1), (self.short, -1)])
        send(bar.close_price + sign * 15 * self.get_pricetick(), self.rng.randint(1, 5), **{self.mode: True})

    def on_trade(self, trade):
        self.record.append(trade)


def converted_by_vnpy(sent, vt_symbol, mode):
    """Count the lots that vn.py's live engine would open and close for each of these trades."""
    symbol, exchange = vt_symbol.split(".")
    holding = PositionHolding(SimpleNamespace(vt_symbol=vt_symbol, exchange=Exchange(exchange)))
    lots = Counter()
    day = None
    for trade in sent:
        if trade.datetime.date() != day:
            day = trade.datetime.date()
            holding.long_yd, holding.long_td = holding.long_pos, 0
            holding.short_yd, holding.short_td = holding.short_pos, 0
        request = OrderRequest(symbol, trade.exchange, trade.direction, OrderType.LIMIT, trade.volume)
        for part in getattr(holding, f"convert_order_request_{mode}")(request):
            holding.update_trade(part)
            lots[trade.datetime, part.direction is Direction.LONG, part.offset is Offset.OPEN] += part.volume
    return lots


@pytest.mark.parametrize("mode", ["net", "lock"])
@pytest.mark.parametrize("vt_symbol", CONTRACTS)
def test_net_and_lock_open_and_close_what_vnpys_live_engine_does(vt_symbol, mode):
    kind = type("Taker", (Taker,), {"record": Record()})
    bars = random_bars(vt_symbol, Interval.MINUTE)
    data = Data(play={bars[0].symbol: frame_of(bars)}, options=ReadOptions(stamped="begin"))
    result = backtest(kind, data, parameters={"mode": mode}, cash=10**9)
    ours = Counter()
    for time, direction, offset, lots in result.fills.select("time", "direction", "offset", "volume").rows():
        ours[time, direction == "BUY", offset == "OPEN"] += lots
    assert ours == converted_by_vnpy(kind.record.calls, vt_symbol, mode)
    assert len(kind.record.calls) == len(bars) - 1


def scripted(**orders):
    """Return a template that calls `day8` after the bar of the 8th, and so on."""

    class Scripted(CtaTemplate):
        def on_init(self):
            pass

        def on_bar(self, bar):
            orders.get(f"day{bar.datetime.day}", lambda *_: None)(self, bar.close_price)

    return Scripted


def test_a_net_order_on_a_roll_day_closes_the_lots_of_the_old_month():
    kind = scripted(
        day8=lambda cta, price: cta.buy(price, 2, net=True),
        day10=lambda cta, price: [cta.short(price, 1, net=True), cta.short(price, 4, net=True)],
    )
    found = trades(backtest(kind, months(), instruments=["rb"]))
    assert [one[1:3] for one in found] == [("2405", 2), ("2405", -1), ("2405", -1), ("2410", -3)]


def test_fractions_of_a_lot_get_one_warning():
    kind = scripted(day8=lambda cta, price: cta.buy(price, 2.6), day9=lambda cta, price: cta.buy(price, 1.2))
    result = backtest(kind, months(), instruments=["rb2410"])
    assert result.fills["volume"].to_list() == [3, 1]
    (warning,) = (text for text in result.warnings if "fractions" in text)
    assert "from 2.6 to 3" in warning


def test_with_latency_a_cancel_is_reported_only_when_it_has_arrived():
    seen = []

    class Late(scripted(day8=lambda cta, price: (cta.buy(price, 1), cta.cancel_all()))):
        def on_order(self, order):
            seen.append(order.status.name)

    assert backtest(Late, months(), instruments=["rb2410"]).fills.is_empty()
    assert seen == ["CANCELLED"]
    assert backtest(Late, months(), instruments=["rb2410"], latency=1).fills.height == 1
    assert seen[1:] == ["NOTTRADED", "ALLTRADED"]


def ragged_market(rng):
    """Return a product that rolls and two contracts. Each may lack some bars, or a whole day."""
    frames = rolled(random_bars("rb.SHFE", Interval.MINUTE), rng.choice(["series", "months"]))
    for vt_symbol in ("m2409.DCE", "IF2409.CFFEX"):
        bars = random_bars(vt_symbol, Interval.MINUTE)
        frames[bars[0].symbol] = frame_of(bars).with_columns(turnover=pl.col("volume") * pl.col("close") * 10)
    for name, frame in frames.items():
        share = rng.choice([1, 1, 0.9, 0.5])
        kept = frame.filter([rng.random() < share for _ in range(frame.height)])
        frames[name] = kept.filter(pl.col("datetime").dt.day() != 20) if rng.random() < 0.2 else kept
    return frames


class Sleepy(RandomPortfolio):
    def on_bars(self, bars):
        if self.rng.random() < 0.3:
            super().on_bars(bars)
        else:
            self.note("on_bars", bars=bars)


def test_the_shortcut_for_portfolios_changes_nothing(monkeypatch):
    def outcome(*arguments, **options):
        result, calls = play(Sleepy, *arguments, **options)
        tables = [getattr(result, name).rows() for name in ("fills", "orders", "equity", "statements")]
        return calls, tables, msgspec.to_builtins(result.statistics), result.warnings, result.liquidations

    days = []
    play_steps = BarEngine._play_steps
    monkeypatch.setattr(BarEngine, "_play_steps", lambda *arguments: days.append(play_steps(*arguments)))
    liquidations = 0
    for seed in range(SHORTCUT_SEEDS):
        rng = random.Random(seed)
        arguments = ragged_market(rng), START, {"seed": seed, "mode": rng.choice(MODES), "crowded": True}
        options = {
            "instruments": rng.sample(["rb", "m2409", "IF2409"], rng.randint(1, 3)),
            "cash": rng.choice([10**7, 8_000]),
            "slippage": rng.choice([0, 40]),
            "latency": rng.choice([0, 0, 90]),
            "adjust": rng.choice([None, "difference", "ratio"]),
        }
        fast = outcome(*arguments, **options)
        with monkeypatch.context() as patch:
            patch.setattr(BarEngine, "_steps_of", lambda *_: None)
            assert fast == outcome(*arguments, **options), seed
        liquidations += fast[-1]
    assert len(days) > 2 * SHORTCUT_SEEDS
    assert liquidations


@pytest.mark.parametrize(("days", "adjust", "months_seen"), [(4, None, 1), (6, None, 2), (6, "ratio", 1)])
def test_a_result_warns_if_the_warm_up_showed_the_gap_of_a_series(days, adjust, months_seen):
    closes = set()

    class Reader(CtaTemplate):
        def on_init(self):
            self.load_bar(days, Interval.DAILY)

        def on_bar(self, bar):
            closes.add(round(bar.close_price))

    data = Data(play=series("2409", "2409", "2410", "2410", "2410"), start=20240514)
    result = backtest(Reader, data, adjust=adjust)
    assert len(closes) == months_seen
    assert any("--adjust" in warning for warning in result.warnings) == (months_seen == 2)
