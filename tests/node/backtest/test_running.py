"""A strategy's ticks, bars and fills in a backtest, checked against fixed values."""

from __future__ import annotations

import os
import random
from collections.abc import Callable
from datetime import date, datetime, timedelta
from pathlib import Path
from typing import Any, ClassVar

import polars as pl
import pytest

from node.backtest import cache, markets, statistics
from node.host.errors import OperatorError
from qaexchange.backtest import Data, ReadOptions, Result, backtest, sweep
from qaexchange.strategy import Bar, DayPrices, Fill, Order, Strategy, StrategyError, Tick
from tests.node.prices.playback import ticks
from tests.node.prices.playback.ticks import HEADER, RUBBER

pytestmark = pytest.mark.integration


def write(path: Path, *days: list[int], lots: int = 10) -> Path:
    """Write rubber with a snapshot every 30 s from 09:00:10, given its bids. Each trades 100 lots at the bid."""
    rows = [HEADER]
    for number, bids in enumerate(days):
        opening = datetime(2021, 3, 9 + number, 9, 0, 10)
        for place, bid in enumerate(bids):
            time, seen = opening + timedelta(seconds=30 * place), bids[: place + 1]
            fields = (
                f"{time:%Y%m%d}", "ru2105", bid, 14_000, bids[0], max(seen), min(seen), 100 * len(seen),
                1_000 * sum(seen), 5_000, 14_000, 15_000, 13_000, f"{time:%H:%M:%S}", 0, bid, lots, bid + 5, lots,
                f"{time:%Y%m%d}",
            )  # fmt: skip
            rows.append(",".join(map(str, fields)))
    path.write_text("\n".join(rows) + "\n")
    return path


RISING = list(range(14_000, 14_050, 5))


def play(data: Any, act: Callable[[Strategy, int], object], **options: Any) -> tuple[Result, list[Any]]:
    """Call `act` with the number of each tick, and return the result and all that the strategy received."""
    seen: list[Any] = []

    class Scripted(Strategy):
        def on_tick(self, tick: Tick) -> None:
            seen.append(tick)
            act(self, sum(isinstance(one, Tick) for one in seen) - 1)

        def on_bar(self, bar: Bar) -> None:
            seen.append(bar)

        def on_order(self, order: Order) -> None:
            seen.append((order.status, order.reason))

    return backtest(Scripted, data, **options), seen


def test_a_target_closes_earlier_lots_then_todays_and_then_opens(tmp_path: Path) -> None:
    targets = {0: 2, 10: 3, 12: -1}
    result, _ = play(
        write(tmp_path / "a.csv", RISING, RISING), lambda s, n: n in targets and s.target("ru", targets[n])
    )
    assert result.fills.select("direction", "offset", "volume", "price").rows() == [
        ("BUY", "OPEN", 2, 14_005),
        ("BUY", "OPEN", 1, 14_005),
        ("SELL", "CLOSEYESTERDAY", 2, 14_010),
        ("SELL", "CLOSETODAY", 1, 14_010),
        ("SELL", "OPEN", 1, 14_010),
    ]
    fees = result.fills["commission"].sum()
    assert result.statistics.fees == fees > 0
    assert result.statistics.profit == 3 * 50 + 100 - fees == result.statements["profit"].sum()
    assert result.round_trips.select("side", "volume", "profit").rows() == [
        ("LONG", 3, 150 - result.fills["commission"][:4].sum())
    ]
    assert result.equity["equity"][-1] == 1_000_000 + result.statistics.profit
    assert result.statistics.volume_share == 7 / 2_007
    assert result.statistics.minute_share == 7 / 607


def test_a_large_target_takes_several_ticks_and_is_doubted(tmp_path: Path) -> None:
    result, _ = play(write(tmp_path / "a.csv", RISING), lambda s, n: s.target("ru", 25))
    assert result.fills.select("volume", "price").rows() == [(10, 14_005), (10, 14_010), (5, 14_015)]
    assert "2.4% of the market's volume" in result.warnings[0]


@pytest.mark.parametrize(("latency", "price", "second"), [(0, 14_005, 10), (29, 14_005, 39), (30, 14_010, 40)])
def test_latency_delays_an_order(tmp_path: Path, latency: int, price: int, second: int) -> None:
    data = write(tmp_path / "a.csv", RISING)
    result, _ = play(data, lambda s, n: n or s.submit("ru", "BUY", "OPEN", 1), latency=latency)
    assert result.fills.select("price", pl.col("time").dt.second()).rows() == [(price, second)]


@pytest.mark.parametrize(("latency", "status"), [(1, "Cancelled"), (31, "Filled")])
def test_latency_delays_a_cancel(tmp_path: Path, latency: int, status: str) -> None:
    def act(strategy: Strategy, number: int) -> None:
        if number == 0:
            strategy.submit("ru", "SELL", "OPEN", 1, 14_020)
        elif number == 3:
            strategy.cancel_all()

    result, seen = play(write(tmp_path / "a.csv", RISING), act, latency=latency)
    assert [one[0] for one in seen if isinstance(one, tuple)] == ["Accepted", status]
    assert not any("rejected" in text for text in result.warnings)


def test_nothing_that_a_strategy_sees_depends_on_later_data(tmp_path: Path) -> None:
    def view(name: str, future: list[int]) -> list[Any]:
        views: list[Any] = []

        def look(s: Strategy, _: int) -> None:
            s.target("ru", len(views) % 3)
            views.append((s.now(), s.book("ru"), s.funds(), [s.history("ru", 99, one) for one in ("1m", "5m", "1d")]))

        play(write(tmp_path / name, RISING, RISING[:5] + future), look)
        return views

    one, other = view("a.csv", [14_500] * 5), view("b.csv", [13_500] * 9)
    assert one[:15] == other[:15]
    assert one[15] != other[15]
    assert [len(bars) for bars in one[14][3]] == [5 + 2, 1, 1]


def test_a_bar_comes_once_it_has_ended_and_before_the_next_tick(tmp_path: Path) -> None:
    _, seen = play(write(tmp_path / "a.csv", RISING[:4], RISING[:1]), lambda *_: None)
    assert [type(one).__name__[0] for one in seen] == list("TTBTTBT")
    assert seen[5] == Bar(RUBBER, 1_615_251_660 * 10**9, 14_010, 14_015, 14_010, 14_015, 200, 28_025_000, 5_000)


def test_days_before_the_start_are_history_and_later_history_is_left_out(tmp_path: Path) -> None:
    path, counts = write(tmp_path / "a.csv", RISING, RISING, RISING), []
    result, seen = play(
        Data(play=[path], start=20210310, end=20210310), lambda s, _: counts.append(s.history("ru", 99))
    )
    assert (len(counts[0]), result.statistics.days, type(seen[0])) == (5, 1, Tick)
    counts.clear()
    play(
        Data(play=[path], history=[path], options=ReadOptions(day=20210310)),
        lambda s, _: counts.append(s.history("ru", 99)),
    )
    assert {bar.time.day for bar in counts[0]} == {9}


def test_recorded_bars_arrive_unchanged_and_trade_at_the_next_open(tmp_path: Path) -> None:
    bars = [(14_000 + 50 * n, 14_040 + 50 * n, 13_990 + 50 * n, 14_020 + 50 * n, 900) for n in range(4)]
    lines = [f"2021-03-09 09:{5 * n:02}:00,{','.join(map(str, bar))}" for n, bar in enumerate(bars)]
    (path := tmp_path / "ru2105.csv").write_text("\n".join(["datetime,open,high,low,close,volume", *lines]))
    data = Data(play=[path], options=ReadOptions(stamped="begin"))
    result, seen = play(data, lambda s, _: len(s.history("ru", 9)) == 3 and s.target("ru", 1))
    assert [(one.open, one.high, one.low, one.close, one.volume) for one in seen if isinstance(one, Bar)] == bars
    assert result.fills["price"].to_list() == [14_150]
    assert "The files have no 1m bars, so the strategy got 5m bars." in result.warnings


def test_a_faster_contract_that_gives_away_a_slower_one_is_a_warning(tmp_path: Path) -> None:
    (bars := tmp_path / "ru2109.csv").write_text(
        "date,open,high,low,close,volume\n2021-03-09,14000,14050,13990,14045,9"
    )
    result, _ = play(Data(play=[write(tmp_path / "a.csv", RISING), bars]), lambda *_: None)
    assert any(text.startswith("SHFE.ru2105 has ticks, but SHFE.ru2109 has 1d bars") for text in result.warnings)


def test_a_contract_with_ticks_keeps_its_minute_bars_beside_one_with_daily_bars(tmp_path: Path) -> None:
    bars = tmp_path / "ru2109.csv"
    bars.write_text("date,open,high,low,close,volume\n2021-03-09,14000,14050,13990,14045,9")
    data = Data(play=[write(tmp_path / "a.csv", RISING), bars])
    result, seen = play(data, lambda *_: None)
    assert [one.time.minute for one in seen if isinstance(one, Bar)][:4] == [0, 1, 2, 3]
    assert "The files have no 1m bars of SHFE.ru2109, so the strategy got 1d bars." in result.warnings
    result, _ = play(data, lambda *_: None, instruments=[RUBBER])
    assert not any(text.startswith("The files have") for text in result.warnings)


def test_the_result_and_the_report_name_the_rows_that_were_left_out(tmp_path: Path) -> None:
    row = "2021-03-09,14000,14050,13990,14045,9\n"
    (path := tmp_path / "ru2105.csv").write_text(f"date,open,high,low,close,volume\n{row}{row}")
    result, _ = play(path, lambda *_: None)
    assert result.findings[0].startswith("Left out 1 row: repeats of another row")
    assert result.findings[0] in result.save(tmp_path / "out").read_text("utf-8")


def test_bars_in_trading_time_arrive_unchanged(tmp_path: Path) -> None:
    lines = [f"2021-03-09 {end},8000,8005,7999,8001,110" for end in ("10:00", "11:15", "14:15", "15:00")]
    (path := tmp_path / "AP105.csv").write_text("\n".join(["datetime,open,high,low,close,volume", *lines]))
    result, seen = play(Data(play=[path], options=ReadOptions(period=3_600, stamped="end")), lambda *_: None)
    assert [one.volume for one in seen if isinstance(one, Bar)] == [110] * 4
    assert not any("counted in trading time" in text for text in result.warnings)


def test_rejections_reach_the_strategy_and_the_report(tmp_path: Path) -> None:
    data = write(tmp_path / "a.csv", RISING)
    result, seen = play(
        data, lambda s, n: s.target("ru", 5) if n else s.submit("ru", "BUY", "OPEN", 1, 14_001), cash=99
    )
    reasons = [one[1] for one in seen if isinstance(one, tuple) and one[0] == "Rejected"]
    assert "the nearest valid prices are 14000 and 14005" in reasons[0]
    assert 1 < len(reasons) < 7  # a target waits a minute after a rejection
    assert "requests were rejected with INSUFFICIENT_FUNDS, first at 2021-03-09 09:00:40" in result.warnings[0]


@pytest.mark.parametrize(
    ("act", "message"),
    [
        (lambda s: s.target("cu", 1), "does not trade 'cu'; its instruments are SHFE.ru2105"),
        (lambda s: s.target("ru", 1.5), "lots is 1.5; it must be a whole number"),
        (lambda s: s.submit("ru", "buy", "OPEN", 1), "'buy'.*direction"),
        (lambda s: s.submit("ru", "BUY", "OPEN", 1, float("nan")), "price is nan"),
        (lambda s: s.submit("ru", "BUY", "OPEN", 1, tif="IOC"), "no term 'tif'; the terms are"),
        (lambda s: s.history("ru", 10**6), "count is 1000000; it must be from 1 to 10,000"),
        (lambda s: s.history("ru", 1, "2m"), "period is '2m'; it must be one of 1m"),
        (lambda s: [s.submit("ru", "BUY", "OPEN", 1) for _ in range(10**6)], "over 10,000 requests"),
    ],
)
def test_a_wrong_call_raises_with_the_market_time(tmp_path: Path, act: Any, message: str) -> None:
    with pytest.raises(Exception, match=message) as raised:
        play(write(tmp_path / "a.csv", RISING), lambda s, _: act(s))
    assert raised.value.__notes__ == ["Market time: 2021-03-09 09:00:10.000"]


def test_one_file_or_product_needs_no_list() -> None:
    given: dict[str, Any] = {"play": "ticks", "history": Path("old"), "generate": "cu"}
    assert Data(**given) == Data(play=["ticks"], history=[Path("old")], generate=["cu"])


def test_files_are_converted_once_and_again_when_they_change(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = write(tmp_path / "a.csv", RISING)
    first = markets.open_market(Data(play=[path]))
    with monkeypatch.context() as patch:
        patch.setattr(markets, "_read", lambda *_: pytest.fail("converted again"))
        assert markets.open_market(Data(play=[path])).folder == first.folder
    (first.folder / first.manifest.parts[0].digest).write_bytes(b"damaged")
    with pytest.raises(OperatorError, match="the cached market is damaged; delete"):
        first.part(0)
    write(path, RISING[::-1])
    os.utime(path, (1, 1))
    monkeypatch.setattr(cache, "BYTES_MAX", 1)
    second = markets.open_market(Data(play=[path]))
    assert list(cache.root().iterdir()) == [second.folder] != [first.folder]


def test_the_name_of_a_link_is_part_of_the_cached_market(tmp_path: Path) -> None:
    (tmp_path / "bars.csv").write_text("date,open,high,low,close,volume\n2021-03-09,4000,4050,3990,4045,9")
    for code in ("rb2105", "hc2105"):
        (link := tmp_path / f"{code}.csv").symlink_to("bars.csv")
        assert markets.open_market(Data(play=[link])).resolve([]) == {f"SHFE.{code}": f"SHFE.{code}"}


def test_a_fill_that_reverses_the_position_is_split_between_two_round_trips() -> None:
    trades = [("BUY", 100, 2), ("SELL", 110, 5), ("BUY", 104, 3), ("BUY", 1, 1)]
    fills = [
        Fill("a", n, "", "", side, "OPEN", price, lots, lots, True) for n, (side, price, lots) in enumerate(trades)
    ]
    assert list(statistics.round_trips(fills, {"a": 10})) == [
        ("a", "LONG", 0, 1, 2, 100, 110, 4, 196),
        ("a", "SHORT", 1, 2, 3, 110, 104, 6, 174),
    ]


class Holder(Strategy):
    lots = 1

    def on_tick(self, tick: Tick) -> None:
        self.target("ru", 6 // self.lots)


def test_a_sweep_has_the_figures_of_single_runs_and_survives_a_failing_one(tmp_path: Path) -> None:
    path = write(tmp_path / "a.csv", RISING, RISING)
    table = sweep(Holder, {"lots": [0, 1, -2]}, path, jobs=1)
    assert table["lots"].to_list() == [-2, 1, 0]
    assert table["profit"][0] == backtest(Holder, path, parameters={"lots": -2}).statistics.profit
    assert table["error"][2].startswith("ZeroDivisionError")


def test_a_sweep_counts_rejections_and_liquidations(tmp_path: Path) -> None:
    path = write(tmp_path / "a.csv", [14_000, 14_000, 13_100, 13_050, 13_050, 13_050])
    table = sweep(Holder, {"lots": [1, 6, -6]}, path, cash=16_000, jobs=1).sort("lots")
    assert (table["rejections"] > 0).to_list()[:2] == [False, True]
    assert table["liquidations"].to_list() == [0, 0, 1]


def test_a_sweep_shows_values_of_mixed_types_as_text(tmp_path: Path) -> None:
    kind = type("Mixed", (Holder,), {"stop": "off", "share": 1.0})
    grid = {"stop": ["off", 2, True, (1, 2), None], "share": [1, 0.5]}
    table = sweep(kind, grid, write(tmp_path / "a.csv", RISING[:1]), jobs=1)
    assert table["stop"].to_list()[::2] == ["off", "2", "True", "(1, 2)", None]
    assert table["share"].to_list()[:2] == [1, 0.5]


def test_a_run_of_a_sweep_does_not_see_what_the_last_one_left_in_the_class(tmp_path: Path) -> None:
    class Counter(Holder):
        prices: ClassVar[list[float]] = []

        def on_tick(self, tick: Tick) -> None:
            self.prices.append(tick.last_price)
            self.target("ru", len(self.prices))

    table = sweep(Counter, {"lots": [1, 2]}, write(tmp_path / "a.csv", RISING), jobs=1)
    assert table["volume"].to_list() == [10, 10]


@pytest.mark.parametrize(("years", "missing"), [(1, 19), (1, 120), (3, 60)])
def test_the_annual_return_counts_by_dates_whatever_days_are_missing(years, missing):
    dates = [date(2021, 1, 1) + timedelta(number) for number in range(365 * years)]
    weekdays = [int(f"{day:%Y%m%d}") for day in dates if day.weekday() < 5]
    holidays = random.Random(missing).sample(weekdays[1:-1], missing)
    days = [day for day in weekdays if day not in holidays]
    balances = [100] * len(days) + [100 * 1.183**years]
    assert statistics.daily_figures(balances, days)["annual_return"] == pytest.approx(0.183, abs=0.001)


def test_the_annual_figures_are_those_that_empyrical_gave() -> None:
    """tests/api/client/vnpy/backtest_peers.py asks the library itself."""
    days = range(20240304, 20240309)
    assert statistics.daily_figures([100, 101, 99.5, 100.2, 102, 101.1], days, 252) == pytest.approx(
        {"annual_return": 0.73563437, "annual_volatility": 0.21664127, "sharpe": 2.63449971, "sortino": 4.65381565}
    )


@pytest.mark.parametrize(("latency", "time"), [(0, "09:01:40"), (31, "09:02:41")])
def test_a_new_target_does_not_wait_for_a_rejected_one(tmp_path: Path, latency: int, time: str) -> None:
    targets = {0: 1, 2: 400, 3: 0}
    data = write(tmp_path / "a.csv", [14_000] * 10)
    result, _ = play(data, lambda s, n: n in targets and s.target("ru", targets[n]), latency=latency)
    assert (result.rejections, f"{result.fills['time'][1]:%X}") == (1, time)


def test_a_second_backtest_of_a_class_does_not_see_the_prices_of_the_first(tmp_path: Path) -> None:
    class Collector(Strategy):
        prices: ClassVar[list[float]] = []

        def on_tick(self, tick: Tick) -> None:
            self.prices.append(tick.last_price)
            self.target("ru", len(self.prices))

    path = write(tmp_path / "a.csv", RISING)
    assert [backtest(Collector, path).statistics.volume for _ in range(2)] == [10, 10]


def test_a_fill_in_the_auction_is_a_share_of_the_first_minute(tmp_path: Path) -> None:
    class Early(Strategy):
        def on_start(self) -> None:
            self.submit("ru", "BUY", "OPEN", 1, 14_100)

    result = backtest(Early, ticks.write(tmp_path / "a.csv", ticks.day_rows("20210310", "20210309", 14_000, 14_015)))
    assert result.fills["time"][0].hour == 20
    assert 0 < result.statistics.minute_share < 0.1


def test_the_report_names_the_positions_that_are_open_at_the_end(tmp_path: Path) -> None:
    path = write(tmp_path / "a.csv", RISING)
    held, closed = (play(path, lambda s, n, last=last: s.target("ru", last if n else -2))[0] for last in (-2, 0))
    assert "Still open at the end: SHFE.ru2105 -2." in repr(held)
    assert "Still open" not in repr(closed)


def test_dates_may_be_text_and_files_may_be_a_list(tmp_path: Path) -> None:
    path = write(tmp_path / "a.csv", RISING, RISING, RISING)
    assert backtest(Holder, [path]).statistics.days == 3
    assert backtest(Holder, Data(play=[path], start="2021-03-10", end=datetime(2021, 3, 10))).statistics.days == 1
    with pytest.raises(OperatorError, match="start is 202103; it must be a date"):
        backtest(Holder, Data(play=[path], start=202103))


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"strategy": Holder()}, "pass its class or its file"),
        ({"data": pl.Series()}, "data is a Series; pass a path"),
        ({"latency": "30ms"}, "latency is '30ms'; it must be a number"),
        ({"parameters": {"lots": "1.5"}}, "write the default as 1.0"),
        ({"strategy": type("Ported", (Holder,), {"on_trade": print})}, "on_trade is not a callback; name it on_fill"),
    ],
)
def test_a_wrong_argument_names_the_remedy(tmp_path: Path, arguments: dict[str, Any], message: str) -> None:
    with pytest.raises(StrategyError, match=message):
        backtest(**{"strategy": Holder, "data": write(tmp_path / "a.csv", RISING)} | arguments)


def test_a_strategy_sees_each_days_limits_and_reference_prices(tmp_path: Path) -> None:
    seen: list[DayPrices] = []
    play(write(tmp_path / "a.csv", RISING, [14_010] * 10), lambda s, _: seen.append(s.day_prices("ru")))
    assert seen[:10] == [DayPrices(14_000, 14_000, 14_000, 13_000, 15_000)] * 10
    assert seen[10:] == [DayPrices(14_010, 14_045, 14_000, 13_000, 15_000)] * 10


def test_a_market_order_may_have_nan_as_its_price(tmp_path):
    def buy(strategy, number):
        if number == 0:
            strategy.submit("ru", "BUY", "OPEN", 1, float("nan"), price_type="MARKET")

    result, _ = play(write(tmp_path / "a.csv", RISING), buy)
    assert result.fills["price"].to_list() == [14_005]
