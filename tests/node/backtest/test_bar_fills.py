"""The fill model for bars, rule by rule."""

import random
from datetime import datetime, timedelta

import polars as pl
import pytest

from qaexchange import Strategy
from qaexchange.backtest import Data, ReadOptions, backtest

CALM = (3700, 3710, 3690, 3700)


def frame(*prices, start=datetime(2024, 3, 4), step=timedelta(1), **columns):
    """Return bars on weekdays, given the open, high, low and close of each."""
    times = [time for n in range(2 * len(prices) + 2) if (time := start + n * step).weekday() < 5][: len(prices)]
    bars = pl.DataFrame(prices, ["open", "high", "low", "close"], orient="row")
    columns = {"datetime": times, "volume": 10_001} | columns
    return bars.with_columns(
        **{name: pl.Series(one) if isinstance(one, list) else one for name, one in columns.items()}
    )


def minutes(*prices, **columns):
    return frame(*prices, start=datetime(2024, 3, 4, 9), step=timedelta(minutes=1), **columns)


def run(data, *acts, filled=None, **options):
    """Call one of `acts` after each period, and `filled` after the first fill."""
    script, reactions = iter(acts), iter([filled])

    class Scripted(Strategy):
        def on_all_bars(self, bars):
            (next(script, None) or id)(self)

        def on_fill(self, fill):
            (next(reactions, None) or id)(self)

    data = data if isinstance(data, dict) else {"rb2410": data}
    return backtest(Scripted, Data(play=data, options=ReadOptions(stamped="begin")), **options)


def prices(result):
    return result.fills["price"].to_list()


@pytest.mark.parametrize(
    ("call", "side", "price", "fills"),
    [
        ("submit", "BUY", None, [3720]), ("submit", "BUY", 3730, [3720]), ("submit", "BUY", 3681, [3681]),
        ("submit", "BUY", 3680, []), ("submit", "SELL", 3759, [3759]), ("submit", "SELL", 3760, []),
        ("submit_stop", "BUY", 3760, [3760]), ("submit_stop", "BUY", 3761, []), ("submit_stop", "BUY", 3705, [3720]),
        ("submit_stop", "BUY", 3740.2, [3741]), ("submit_stop", "SELL", 3690.8, [3690]),
    ],
)  # fmt: skip
def test_where_an_order_fills(call, side, price, fills):
    result = run(frame(CALM, (3720, 3760, 3680, 3730)), lambda s: getattr(s, call)("rb", side, "OPEN", 1, price))
    assert (prices(result), result.rejections, result.statistics.ambiguous_bars) == (fills, 0, 0)


@pytest.mark.parametrize(("condition", "fills"), [("GFD", []), ("IOC", []), ("GTC", [3650])])
def test_only_a_lasting_order_gets_the_gap_of_a_later_day(condition, fills):
    bars = frame(CALM, CALM, (3650, 3660, 3640, 3650))
    assert prices(run(bars, lambda s: s.submit("rb", "BUY", "OPEN", 1, 3680, time_condition=condition))) == fills


@pytest.mark.parametrize(
    ("bar", "exit_price", "ambiguous"),
    [((3700, 3760, 3640, 3750), 3650, 1), ((3700, 3760, 3640, 3645), 3650, 1), ((3700, 3760, 3651, 3700), 3740, 0)],
)
def test_a_stop_loss_comes_before_a_take_profit_and_frees_its_lots(bar, exit_price, ambiguous):
    def protect(s):
        s.submit("rb", "SELL", "CLOSETODAY", 2, 3740)
        s.submit_stop("rb", "SELL", "CLOSE", 5, 3650)

    result = run(frame(CALM, bar), lambda s: s.submit("rb", "BUY", "OPEN", 2), filled=protect)
    assert result.fills.select("price", "volume").rows() == [(3700, 2), (exit_price, 2)]
    assert (result.statistics.ambiguous_bars, result.rejections) == (ambiguous, 0)


@pytest.mark.parametrize(("low", "fills", "ambiguous"), [(3700, [3750], 0), (3699, [3750, 3720], 1)])
def test_a_low_follows_an_entry_unless_it_is_the_open(low, fills, ambiguous):
    result = run(
        frame(CALM, (3700, 3850, low, 3840)),
        lambda s: s.submit_stop("rb", "BUY", "OPEN", 1, 3750),
        filled=lambda s: s.submit_stop("rb", "SELL", "CLOSE", 1, 3720),
    )
    assert (prices(result), result.statistics.ambiguous_bars) == (fills, ambiguous)


def test_a_moved_stop_closes_the_lots_of_both_days_and_ends_the_target():
    def add(s):
        s.target("rb", 3)
        s.modify(s.submit_stop("rb", "SELL", "CLOSE", 3, 3000), 3695)

    result = run(frame(*[CALM] * 4), lambda s: s.target("rb", 1), add)
    assert result.fills.select("offset", "volume", "price").rows()[2:] == [
        ("CLOSEYESTERDAY", 1, 3695),
        ("CLOSETODAY", 2, 3695),
    ]


@pytest.mark.parametrize("limits", [{}, {"upper_limit": [3959, 3959, 4354]}])
@pytest.mark.parametrize(
    ("act", "fills"),
    [
        (lambda s: s.target("rb", 1), [4200]),
        (lambda s: s.target("rb", -1), [3959]),
        (lambda s: s.submit_stop("rb", "BUY", "OPEN", 1, 3800), [4200]),
        (lambda s: [s.submit("rb", "BUY", "OPEN", 1, price) for price in (None, 3959)], []),
    ],
)
def test_nobody_sells_at_a_locked_upper_limit(limits, act, fills):
    assert prices(run(frame(CALM, (3959,) * 4, (4200, 4300, 4150, 4250), **limits), act)) == fills


@pytest.mark.parametrize(("first", "second"), [("rb2405", "rb2410"), ("rb2410", "rb2405")])
def test_a_hedge_for_a_fill_within_a_bar_gets_the_close(first, second):
    bars = frame(CALM, (3700, 3800, 3700, 3790))
    result = run(
        {first: bars, second: bars},
        lambda s: s.submit_stop(first, "BUY", "OPEN", 1, 3780),
        filled=lambda s: s.submit(second, "BUY", "OPEN", 1),
    )
    assert prices(result) == [3780, 3790]


@pytest.mark.parametrize(("latency", "price"), [(0.03, 3701), (60, 3702), (130, 3703)])
def test_latency_counts_in_whole_bars(latency, price):
    bars = minutes(*((3700 + n, 3710, 3690, 3700) for n in range(5)))
    assert prices(run(bars, lambda s: s.submit("rb", "BUY", "OPEN", 1), latency=latency)) == [price]


def test_no_call_shows_more_of_a_bar_than_its_open():
    def views(last, lots):
        seen = []

        class Looker(Strategy):
            def on_tick(self, tick):
                self.target("rb", len(seen) % 3)
                past = [self.history("rb", 9, period) for period in ("1m", "5m", "1d")]
                seen.append((tick, self.book("rb"), self.funds(), self.day_prices("rb"), past))

        backtest(Looker, {"rb2410": minutes(*[CALM] * 6, last, volume=[9] * 6 + [lots], oi=[5] * 6 + [lots])})
        return seen

    one, other = views((3705, 3900, 3700, 3800), 1), views((3705, 3706, 3500, 3600), 999)
    assert (len(one), one[:-1], [len(bars) for bars in one[-1][-1]]) == (14, other[:-1], [6, 1, 0])
    assert one[-1] != other[-1]


def test_the_exchange_liquidates_at_the_next_open():
    bars = frame(CALM, (3700, 3700, 3400, 3400), (3390, 3400, 3380, 3400))
    margin = run(bars, lambda s: s.submit("rb", "BUY", "OPEN", 10)).statistics.max_margin
    result = run(bars, lambda s: s.submit("rb", "BUY", "OPEN", 10), cash=margin + 20_000)
    assert (result.liquidations, prices(result)) == (1, [3700, 3390])
    assert 0 < result.statements["margin"][-1] < 0.8 * result.statements["balance"][-1]


@pytest.mark.parametrize("seed", range(3))
def test_random_requests_leave_the_account_consistent(seed):
    rng, price, rows, left = random.Random(seed), 3700, [], []
    for _ in range(120):
        path = [price := price + rng.randint(-9, 9) for _ in range(rng.choice((1, 6)))]
        rows.append((path[0], max(path), min(path), price))

    class Restless(Strategy):
        def on_bar(self, bar):
            self.price = bar.close
            for _ in range(3):
                self.on_fill(bar)

        def on_fill(self, record):
            name, price, action = record.instrument_id, self.price + rng.randint(-15, 15), rng.randrange(8)
            order = name, rng.choice(("BUY", "SELL")), rng.choice(("OPEN", "CLOSE", "CLOSETODAY")), rng.randint(1, 3)
            if action < 2:
                self.submit(*order, price, **rng.choice(({}, {"time_condition": "GTC"}, {"post_only": True})))
            elif action == 2:
                self.submit_stop(*order, price)
            elif action == 3:
                self.target(name, rng.choice((None, None, -2, 2)))
            elif action < 6 and self.orders():
                chosen = rng.choice(self.orders())
                self.cancel(chosen) if action == 4 else self.modify(chosen, price)

        def on_stop(self):
            left.append(self._trader.host.account)
            left.append(list(left[0].live.values()))

    class Ticking(Restless):
        def on_tick(self, tick):
            """Keep the engine from its shortcut for a single contract."""

    outcomes = []
    for kind in (Restless, Ticking):
        rng.seed(seed)
        one = backtest(kind, {"rb2410": minutes(*rows[:75])}, cash=20_000, latency=60 * (seed == 2))
        outcomes.append((one.fills.rows(), one.equity.rows(), one.orders.rows()))
    assert outcomes[0] == outcomes[1]
    left.clear()
    result = backtest(Restless, {"rb2410": frame(*rows), "m2409": frame(*rows[:90])}, cash=10**8)
    (account, live), figures = left, result.statistics
    sides = [side for one in account.positions.values() for side in (one.long, one.short)]
    assert sum(side.opening + side.frozen_his + side.frozen_today for side in sides) == sum(one.left for one in live)
    assert account.frozen_fee == sum(one.frozen_fee for one in live)
    assert result.products["profit"].sum() == pytest.approx(figures.profit)
    assert result.orders["filled_volume"].sum() == figures.volume > 100
    assert result.equity["time"].is_sorted()
