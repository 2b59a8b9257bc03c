"""vn.py's CTA strategies in a backtest. `test_vnpy.py` runs this file with vn.py installed."""

from __future__ import annotations

import json
import random
from datetime import datetime, timedelta
from itertools import accumulate
from pathlib import Path
from types import SimpleNamespace as Body
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from vnpy.trader.constant import Exchange, Interval
from vnpy.trader.object import BarData, TickData
from vnpy.trader.utility import round_to
from vnpy_ctastrategy import CtaTemplate
from vnpy_ctastrategy.strategies.king_keltner_strategy import KingKeltnerStrategy

from qaexchange.backtest import Data, ReadOptions, backtest
from qaexchange.strategy import StrategyError, Tick, live
from qaexchange.vnpy.legs import rounded, time_of, times_of
from tests.api.client import test_live_strategy as scripted
from tests.node.backtest.conftest import own_cache  # noqa: F401 (a fixture)
from tests.node.backtest.test_rolls import OLD_LOCKED, locked, months, trades, two_products
from tests.node.backtest.test_running import RISING, write

Row = tuple[datetime, int, int, int, int]


def minute_bars(folder: Path, days: int, minutes: int) -> tuple[list[Row], dict[str, Any]]:
    """Write rubber bars that each open at the last close, and pass it by three ticks in both directions."""
    rng, price, rows = random.Random(1), 14_000, []
    for day in [day for n in range(2 * days) if (day := datetime(2021, 3, 1, 9) + timedelta(n)).weekday() < 5][:days]:
        for minute in range(minutes):
            opening, price = price, price + 5 * rng.randint(-4, 4)
            rows.append(
                (day + timedelta(minutes=minute), opening, max(opening, price) + 15, min(opening, price) - 15, price)
            )
    lines = [f"{','.join(map(str, row))},900" for row in rows]
    (path := folder / "ru2105.csv").write_text("\n".join(["datetime,open,high,low,close,volume", *lines]))
    return rows, {"play": [path], "options": ReadOptions(stamped="begin")}


def test_a_stock_strategy_trades_with_stop_orders(tmp_path: Path) -> None:
    result = backtest(KingKeltnerStrategy, Data(**minute_bars(tmp_path, 12, 70)[1]), parameters={"kk_dev": 0.3})
    assert result.statistics.round_trips > 1
    assert not any("rejected" in text for text in result.warnings)


def test_pos_ignores_the_fills_of_others_but_never_exceeds_the_account() -> None:
    seen: list[int] = []

    class Watcher(CtaTemplate):
        def on_init(self) -> None:
            pass

        def on_tick(self, tick: Any) -> None:
            seen.append(self.pos)

    scripted.run(Watcher, scripted.Client(lambda c: c.buy(1), lambda c: setattr(c.traded[1], "busted", True)))
    assert seen == [2, 1]


def test_a_template_gets_the_exchanges_trade_ids_on_a_cluster_and_on_ticks(tmp_path, monkeypatch):
    monkeypatch.setattr("vnpy.trader.utility.TEMP_DIR", tmp_path)
    seen = []

    class Buyer(CtaTemplate):
        def on_init(self):
            self.ids = []

        def on_tick(self, tick):
            self.ids = self.ids or self.buy(14_020, 1)

        def on_trade(self, trade):
            seen.append(trade.tradeid)

    def fill(client):
        client.buy(1)
        client.traded[0].order_id = "O0"
        client.traded[0].trade_id = "T0000000077"

    scripted.run(Buyer, scripted.Client(lambda _: None, fill))
    result = backtest(Buyer, write(tmp_path / "a.csv", RISING))
    assert seen == ["T0000000077", result.fills["trade_id"].item()]


def test_a_template_gets_the_ticks_that_the_constructor_of_vnpy_makes(tmp_path: Path) -> None:
    seen: list[Any] = []

    class Keeper(CtaTemplate):
        def on_init(self) -> None:
            pass

        def on_tick(self, tick: Any) -> None:
            seen.append(tick)

    backtest(Keeper, write(tmp_path / "a.csv", RISING))
    expected = TickData(
        "QAEXCHANGE", "ru2105", Exchange.SHFE, datetime(2021, 3, 9, 9, 0, 40, tzinfo=ZoneInfo("Asia/Shanghai")),
        volume=200, turnover=28_005_000, open_interest=5_000, last_price=14_005, high_price=14_005, low_price=14_000,
        bid_price_1=14_005, bid_volume_1=10, ask_price_1=14_010, ask_volume_1=10,
        open_price=14_000, pre_close=14_000, limit_down=13_000, limit_up=15_000,
    )  # fmt: skip
    assert (type(seen[1]), vars(seen[1])) == (TickData, vars(expected))


def test_a_template_gets_ticks_and_its_own_ids(tmp_path: Path) -> None:
    seen: list[Any] = []

    class Probe(CtaTemplate):
        def on_init(self) -> None:
            self.ids: list[str] = []

        def on_tick(self, tick: Any) -> None:
            if tick.last_price == 14_000:
                self.ids = [*self.buy(13_901.2, 1), *self.buy(14_020, 2, stop=True), *self.buy(99_999, 1)]
            elif tick.last_price == 14_030:
                self.cancel_order(self.ids[0])

        def on_order(self, order: Any) -> None:
            seen.append((order.vt_orderid in self.ids, order.price, order.status.name))

        def on_stop_order(self, stop: Any) -> None:
            seen.append(stop.status.name)

        def on_trade(self, trade: Any) -> None:
            seen.append((trade.price, self.pos))

    backtest(Probe, write(tmp_path / "a.csv", RISING))
    assert seen == [
        "WAITING", (True, 13_900, "NOTTRADED"), (True, 100_000, "REJECTED"), "TRIGGERED",
        (False, 14_020, "ALLTRADED"), (14_025, 2), (True, 13_900, "CANCELLED"),
    ]  # fmt: skip


def test_a_restart_restores_the_variables_unless_the_position_is_gone(tmp_path, monkeypatch):
    monkeypatch.setattr("vnpy.trader.utility.TEMP_DIR", tmp_path)
    seen = []

    class Trailing(CtaTemplate):
        highest, variables = 0, ["highest"]

        def on_init(self):
            pass

        def on_start(self):
            seen.append((self.pos, self.highest))
            self.highest += 7

    client = scripted.Client()
    for change in (lambda: client.buy(3), client.traded.clear, list):
        scripted.run(Trailing, client)
        change()
    assert seen == [(2, 0), (2, 7), (0, 0)]


def test_load_bar_has_no_cap_and_gives_the_bars_of_vnpys_constructor(tmp_path):
    seen = []

    class Loader(CtaTemplate):
        def on_init(self):
            self.load_bar(365, callback=seen.append)

    rows, files = minute_bars(tmp_path, 141, 75)
    backtest(Loader, Data(**files, start=rows[-1][0]))
    assert [bar.datetime.replace(tzinfo=None) for bar in seen] == [row[0] for row in rows[:10_500]]
    made = BarData("QAEXCHANGE", "ru2105", Exchange.SHFE, seen[1].datetime, Interval.MINUTE, 900, 0, 0, *rows[1][1:])
    assert vars(seen[1]) == vars(made)


def test_a_template_keeps_its_pos_through_a_roll():
    class Holder(CtaTemplate):
        def on_init(self):
            pass

        def on_bar(self, bar):
            if bar.datetime.day == 8:
                self.buy(bar.close_price, 2)
            elif bar.datetime.day == 16:
                self.sell(bar.close_price, self.pos)

    found = trades(backtest(Holder, locked(*OLD_LOCKED), instruments=["rb"]))
    assert [one[:3] for one in found[1:]] == [(14, "2409", -2), (14, "2410", 2), (16, "2410", -2)]
    for moves in (2, 9):
        found = trades(backtest(Holder, months(moves), instruments=["rb"]))
        assert [one[1:3] for one in found] == [("2405", 2), ("2405", -2), ("2410", 2), ("2410", -2)]


def test_a_template_that_restarts_between_a_settlement_and_the_open_still_rolls():
    later, sent = "SHFE.ru2109", []

    class Months(scripted.Client):
        main, leader_url, phase = scripted.NAME, "", "continuous"

        @property
        def _http(self):
            rolls = [["2021-01-04", scripted.NAME]] + [["2021-03-02", later]] * (self.main == later)
            return Body(get=lambda _: Body(is_success=True, json=lambda: {"SHFE.ru": rolls}))

        def instrument(self, name):
            found = super().instrument(self.main if name.endswith("ru") else name)
            return Body(**vars(found) | {"phase": self.phase, "calendar": ""})

        def market_session(self):
            return Body(calendars=[Body(calendar_id="", next_change_ns=0)])

        def tick(self, name):
            return Body(**vars(super().tick(name)) | {"time_ns": self.index * live.MINUTE_NS})

        def submit(self, new):
            sent.append((new.instrument_id, new.direction, new.volume))
            return super().submit(new)

    class Sleeper(CtaTemplate):
        def on_init(self):
            pass

    client: Any = Months(id, lambda c: vars(c).update(main=later, phase="closed"))
    live.run(Sleeper, client, instruments=["ru"], step=1)
    client.script = [lambda c: setattr(c, "phase", "continuous"), id]
    live.run(Sleeper, client, instruments=["ru"], step=1)
    assert sent[:1] == [(scripted.NAME, "SELL", 2)]


def test_each_product_gets_its_own_instance_in_one_account():
    seen = {}

    class Buyer(CtaTemplate):
        def on_init(self):
            pass

        def on_bar(self, bar):
            seen[self.vt_symbol] = bar.vt_symbol, self.pos
            if not self.pos:
                self.buy(bar.close_price, len(bar.symbol))

    result = backtest(Buyer, two_products(), instruments=["rb", "m"])
    assert seen == {"rb2405.SHFE": ("rb2405.SHFE", 6), "m2409.DCE": ("m2409.DCE", 5)}
    assert [one[1:3] for one in trades(result)] == [("2409", 5), ("2405", 6), ("2405", -6), ("2410", 6)]
    with pytest.raises(StrategyError, match="repeat that option"):
        backtest(Buyer, two_products())
    with pytest.raises(StrategyError, match=r"rb may roll into SHFE.rb2410"):
        backtest(Buyer, two_products(), instruments=["rb", "rb2410"])


@pytest.mark.parametrize("adjust", ["difference", "ratio"])
def test_with_adjust_a_template_sees_no_gap_and_trades_at_real_prices(adjust):
    prices, stops = [], []

    class Flat(CtaTemplate):
        def on_init(self):
            self.load_bar(30, callback=self.on_bar)

        def on_bar(self, bar):
            prices.append(bar.close_price)
            if bar.datetime.day == 8:
                self.buy(bar.close_price, 1)
                self.sell(3450, 1, stop=True)
            elif bar.datetime.day == 14:
                self.buy(bar.close_price, 1)

        def on_trade(self, trade):
            prices.append(trade.price)

        def on_stop_order(self, stop):
            stops.append(stop)

    data = months()
    data["rb2410"][7, "low"] = 3700
    result = backtest(Flat, data, instruments=["rb"], adjust=adjust)
    assert [one[2:] for one in trades(result)] == [(1, 3500), (-1, 3500), (1, 3850), (1, 3850), (-1, 3800)]
    assert sorted(set(map(round, prices))) == [3450 if adjust == "difference" else 3455, 3500]
    assert (stops[0] is stops[1], stops[1].price, stops[1].status.name) == (True, 3450, "TRIGGERED")
    prices.clear()
    data["rb2410"][0, "close"] = 3845  # not yet the main contract
    backtest(Flat, Data(play=data, start=20240516), instruments=["rb"], adjust=adjust)
    assert prices == [3850] * 8


def test_the_variables_that_0_12_0_saved_are_restored(tmp_path, monkeypatch):
    monkeypatch.setattr("vnpy.trader.utility.TEMP_DIR", tmp_path)
    seen = []

    class Old(CtaTemplate):
        def on_init(self):
            pass

        def on_start(self):
            seen.append(self.pos)

    (folder := tmp_path / "qaexchange").mkdir()
    saved = {"contract": scripted.NAME, "time_ns": 0, "variables": {"pos": 1}}
    (folder / f"Old-A1-{scripted.NAME}-a3a6bf43.json").write_text(json.dumps(saved))
    scripted.run(Old, scripted.Client())
    assert seen == [1]


def test_prices_are_rounded_as_vnpy_rounds_them():
    rng = random.Random(1)
    for tick in (0.002, 0.02, 0.2, 0.5, 1.0, 5.0):
        prices = [round(rng.randint(1, 10**6) * tick / 4, 5) for _ in range(500)]
        assert [rounded(price, tick) for price in prices] == [round_to(price, tick) for price in prices]


def test_adding_up_the_gaps_gives_the_times_of_ticks_and_bars() -> None:
    legs = []

    class Idle(CtaTemplate):
        def on_init(self) -> None:
            legs.append(self.cta_engine)

    backtest(Idle, months(), instruments=["rb2410"])
    rng = random.Random(1)
    gaps = [rng.choice([0, 1, 999, 500 * 10**6, rng.randrange(-(10**9), 10**14)]) for _ in range(30_000)]
    times_ns = list(accumulate(gaps, initial=1_715_000_000 * 10**9))
    for time_ns in times_ns:
        tick = Tick("SHFE.rb2410", time_ns, 3_850, None, 0, None, 0, None, None, 1, 0, 0)
        assert legs[0].tick_data(tick).datetime == time_of(time_ns)
    starts_ns = [time_ns // 10**9 * 10**9 for time_ns in times_ns]
    assert times_of(starts_ns) == [time_of(start_ns) for start_ns in starts_ns]
