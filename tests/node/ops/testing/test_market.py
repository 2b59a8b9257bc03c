"""A test's control of the market: time, rolls, volumes and locked limits."""

from __future__ import annotations

import os
import random
import subprocess
import sys
import time
from datetime import datetime, timedelta, timezone

import pytest

from qaexchange import NewOrder, Rejected
from qaexchange.testing import Exchange

pytestmark = pytest.mark.integration

SHANGHAI = timezone(timedelta(hours=8))


@pytest.fixture(scope="module")
def running():
    with Exchange() as exchange:
        yield exchange


@pytest.fixture
def exchange(running):
    """Each test has its own products and its own day, which opens at 9:30."""
    running.settle()
    return running


def order(trader, contract, direction, lots, price):
    return trader.client.submit(NewOrder(trader.account_id, contract, direction, "OPEN", lots, price))


def filled(trader):
    return sum(order.filled_volume for order in trader.orders())


def minute(time_ns):
    return f"{datetime.fromtimestamp(time_ns // 10**9, SHANGHAI):%H:%M}"


def closed_bars(exchange, contract):
    answer = exchange.admin.klines(contract, period="1m")
    rows = [dict(zip(answer.columns, row, strict=True)) for row in answer.rows]
    return [(minute(row["timestamp"]), row["open"], row["close"], row["volume"]) for row in rows]


def test_each_step_closes_a_bar_of_the_chosen_prices_and_volume(exchange):
    rng = random.Random(1)
    contract = exchange.quote("m", 3000, volume=1)
    exchange.advance(to="9:40")
    expected = [("09:30", 3000, 3000, 1)]
    for number in range(10):
        prices = [rng.randrange(2990, 3010) for _ in range(2)]
        volumes = [rng.randrange(1, 50) for _ in range(2)]
        for price, volume in zip(prices, volumes, strict=True):
            exchange.quote(contract, price, volume=volume)
            exchange.advance(seconds=30)
        expected.append((f"09:{40 + number}", *prices, sum(volumes)))
        assert closed_bars(exchange, contract) == expected


def test_advance_runs_due_work_at_its_own_time_and_ends_no_day(exchange):
    day = exchange.trading_day
    trader = exchange.trader()
    contract = exchange.quote("y", 8000)
    until_ns = trader.client.time().time_ns + 3_600 * 10**9
    trader.client.place_conditional(
        trader.account_id,
        contract,
        "BUY",
        "OPEN",
        1,
        condition_type="PRICE_TOUCH",
        trigger_price=8100,
        order_type="MARKET",
        trigger_condition="GE",
        valid_until_ns=until_ns,
    )
    exchange.advance(to="23:59")
    (ended,) = trader.client.conditionals(trader.account_id).items
    assert (ended.status, minute(ended.ended_at_ns)) == ("EXPIRED", "10:30")
    assert (exchange.trading_day, minute(trader.client.time().time_ns)) == (day, "23:59")


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ({"to": "9:29"}, "cannot go back from 09:30:00 to 09:29:00"),
        ({"to": "noon"}, "not 'noon'"),
        ({"to": 1455}, "not 1455"),
        ({"to": "14:55", "minutes": 1}, "either"),
        ({"minutes": -1}, "minutes must be"),
        ({"seconds": float("nan")}, "seconds must be"),
        ({"minutes": 870}, "past midnight"),
    ],
)
def test_a_bad_step_raises(exchange, arguments, words):
    with pytest.raises(ValueError, match=words):
        exchange.advance(**arguments)


def test_a_step_that_the_clock_has_overtaken_warns(exchange):
    exchange._running().ask("plan", {"time_ns": exchange.admin.time().time_ns + 90 * 10**9})  # as after a breakpoint
    with pytest.warns(RuntimeWarning, match="had passed 09:31:00"):
        exchange.advance(minutes=1)


def test_short_steps_warn_when_their_quotes_have_pushed_the_clock_into_the_next_minute(exchange):
    trader = exchange.trader()
    order(trader, exchange.quote("cu", 80_000), "BUY", 1, 80_010)  # now each new price needs a risk check
    exchange.advance(to="9:40:50")
    with pytest.warns(RuntimeWarning, match="had passed 09:41:00"):
        for number in range(18):
            exchange.quote("cu", 80_000 + 10 * number)
            exchange.advance(seconds=0.5)


@pytest.mark.parametrize(("product", "seed"), [("c", 1), ("cs", 2)])
def test_waiting_orders_get_exactly_a_quotes_volume_whatever_came_before(exchange, product, seed):
    rng = random.Random(seed)
    trader = exchange.trader(cash=100_000_000)
    price = 2400
    contract = exchange.quote(product, price)
    for _ in range(25):
        sign = rng.choice((1, -1))
        limit = price - sign * rng.randrange(2, 5)
        lots = rng.randrange(1, 30)
        placed = order(trader, contract, "BUY" if sign > 0 else "SELL", lots, limit)
        left = lots
        for _ in range(2):
            price = limit - sign * rng.randrange(-1, 3)
            bid, ask = rng.choice([(price - 1, price + 1), (price, price + 1), (price - 1, price)])
            volume = rng.randrange(1, 20)
            exchange.quote(contract, price, bid=bid, ask=ask, volume=volume)
            if sign * price <= sign * limit:
                left -= min(left, volume)
            assert trader.client.order(placed.order_id).filled_volume == lots - left
            book = trader.client.orderbook(contract)
            far_side, far_price = (book.asks, ask) if sign > 0 else (book.bids, bid)
            is_crossed = left and sign * far_price <= sign * limit
            assert [(level.price, level.volume) for level in far_side] == ([] if is_crossed else [(far_price, volume)])
        trader.client.cancel_all(trader.account_id)
        if rng.random() < 0.3:
            exchange.quote(contract, price)


@pytest.mark.parametrize(
    ("product", "direction", "volume"), [("hc", "SELL", 100_000), ("FG", "BUY", None), ("MA", "SELL", 1)]
)
def test_a_locked_limit_stays_locked_until_the_price_leaves_it(exchange, product, direction, volume):
    trader = exchange.trader()
    contract = exchange.quote(product, 3000)

    def lock():
        terms = trader.client.instrument(contract)
        limit = terms.upper_limit if direction == "BUY" else terms.lower_limit
        exchange.quote(contract, limit, volume=volume, **{"bid" if direction == "BUY" else "ask": limit})
        assert trader.client.tick(contract).last_price == limit
        return limit

    order(trader, contract, direction, 5, lock())
    for _ in range(3):
        lock()
    exchange.settle()
    terms = trader.client.instrument(contract)
    limit = terms.upper_limit if direction == "BUY" else terms.lower_limit
    order(trader, contract, direction, 5, limit)  # before the day's first quote
    lock()
    lock()
    assert filled(trader) == 0
    exchange.quote(contract, limit)
    assert filled(trader) == 5


@pytest.mark.parametrize(("product", "direction"), [("al", "BUY"), ("zn", "SELL")])
def test_a_locked_quote_trades_its_price_and_volume_when_an_order_is_first_in_the_queue(exchange, product, direction):
    trader = exchange.trader()
    contract = exchange.quote(product, 20_000, volume=3)
    terms = trader.client.instrument(contract)
    limit = terms.upper_limit if direction == "BUY" else terms.lower_limit
    order(trader, contract, direction, 10, limit)
    exchange.advance(to="9:40")
    for volume in (5, 700):
        exchange.quote(contract, limit, volume=volume, **{"bid" if direction == "BUY" else "ask": limit})
        exchange.advance(minutes=1)
    assert closed_bars(exchange, contract)[1:] == [("09:40", limit, limit, 5), ("09:41", limit, limit, 700)]
    assert filled(trader) == 3


@pytest.mark.parametrize(("product", "quotes_main"), [("i", True), ("jm", False)])
def test_a_traders_own_lots_cause_no_roll(exchange, product, quotes_main):
    trader = exchange.trader()
    main = trader.client.instrument(product).instrument_id
    for settle in (exchange.settle, lambda: exchange.admin.settle(str(exchange.trading_day))):
        if quotes_main:
            exchange.quote(product, 800, volume=1)
        order(trader, exchange.quote(f"{product}2705", 800), "BUY", 2, 801)
        settle()
        assert str(exchange.trading_day) == exchange.admin.market_session().trading_day
        assert trader.client.instrument(product).instrument_id == main != f"DCE.{product}2705"
    assert filled(trader) == 4


@pytest.mark.parametrize(
    ("roll", "words"), [("ru", "name a later month"), ("ru9901", "cannot roll to"), (["ru2705", "ru2709"], "both")]
)
def test_a_bad_roll_settles_nothing(running, roll, words):
    day = running.trading_day
    with pytest.raises(ValueError, match=words):
        running.settle(roll=roll)
    assert running.admin.market_session().trading_day == str(day)


def test_a_settlement_price_survives_the_first_quote(exchange):
    terms = exchange.admin.instrument("SR")
    exchange.admin.set_settlement_price(terms.instrument_id, terms.pre_settlement + 5)
    exchange.quote("SR", terms.pre_settlement + 20)
    exchange.settle()
    assert exchange.admin.instrument("SR").pre_settlement == terms.pre_settlement + 5


def test_a_roll_on_the_first_day_lasts_and_a_strategy_follows_it_with_only_the_traders_variables(tmp_path):
    (tmp_path / "holder.py").write_text(HOLDER)
    with Exchange() as exchange:
        trader = exchange.trader()
        exchange.quote("rb", 3000)
        command = [sys.executable, "-m", "node", "run", "holder.py", "--trade", "rb"]
        with subprocess.Popen(command, cwd=tmp_path, env=os.environ | trader.env) as strategy:

            def quote_until_it_holds(contract):
                while [position.instrument_id for position in trader.positions()] != [contract]:
                    assert strategy.poll() is None
                    exchange.quote("rb2701", 3000)
                    exchange.quote("rb2705", 3050, volume=10)
                    time.sleep(0.2)

            try:
                quote_until_it_holds("SHFE.rb2701")
                exchange.settle(roll=["rb2705", "hc2705"])
                assert str(exchange.trading_day) == "2026-10-13"
                quote_until_it_holds("SHFE.rb2705")
            finally:
                strategy.kill()
        exchange.settle()
        exchange.settle()
        mains = [exchange.quote(product, 3050) for product in ("rb", "hc")]
        assert mains == ["SHFE.rb2705", "SHFE.hc2705"]
        assert [exchange.admin.tick(name).open_interest // 1_000 for name in ("rb2701", "rb2705")] == [0, 1_000]


def test_a_product_with_real_sessions_settles_after_its_close():
    with Exchange() as exchange:
        exchange.admin.modify_product("rb", sessions="product")
        exchange.quote("rb", 3000)
        exchange.advance(to="10:20")
        assert exchange.admin.instrument("rb").phase != "continuous"
        with pytest.raises(Rejected, match="SHFE"):
            exchange.settle(roll="rb2705")
        assert exchange.admin.instrument("rb").instrument_id == "SHFE.rb2701"
        exchange.advance(to="15:00")
        exchange.settle(roll="rb2705")
        assert exchange.quote("rb", 3050) == "SHFE.rb2705"


HOLDER = """
from qaexchange import Strategy

class Holder(Strategy):
    def on_tick(self, tick):
        self.target("rb", 1)
"""
