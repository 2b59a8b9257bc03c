"""An order keeps the lots ahead of it through a live market's break (RULES.md, live-prices)."""

import random

import pytest

from node.exchange import commands
from node.exchange.levels.rules import NEWEST, TWELVE
from node.exchange.machine import Machine
from node.exchange.markets.snapshot_orders import next_number
from node.exchange.types import TimeCondition
from tests.node.exchange.driver import BUY, SELL
from tests.node.exchange.markets.test_pauses import CU
from tests.node.exchange.markets.test_price_bound import LIMIT, Thin

pytestmark = pytest.mark.parametrize("side", [BUY, SELL], ids=["buy", "sell"])


def queued(side, distance=-1, **options):
    """Return a market in which Ada has 20 lots ahead of her, and 30 behind."""
    market = Thin(side, **options)
    market.play([], [(distance, 20)], [(distance, 1, -1)])
    market.take(market.ada, 90, distance, time_condition=TimeCondition.GTC)
    market.play([], [(distance, 50)])
    return market


def lots_ahead(market, distance=-1):
    """Trade 60 lots, and return how many of them went to the market."""
    return 60 - sum(lots for _, lots in market.play([], [(distance, 50)], [(distance, 60, -1)]))


def random_day(side, seed, level, has_breaks):
    """Return the fills of each tick. The source shows one level, and reopens as it closed."""
    rng = random.Random(seed)
    market = Thin(side, level=level)
    top = rng.choice((-1, LIMIT))
    filled = []

    def tick(price, lots, trades):
        sides = [[(price, lots)], []][::side]
        return market.filled(
            market.do(commands.PlaySnapshot(CU, next_number(market.machine, CU), *sides, trades, 0, 1))
        )

    for _ in range(25):
        price = market.ticks(top)
        lots = rng.randint(5, 40)
        filled.append(tick(price, lots, [(price, rng.randint(1, 9), -side)]))
        market.take(rng.choice((market.ada, market.bob)), rng.randint(1, 3), top)
        if rng.random() < 0.3 and has_breaks:
            market.play([])
            market.play([])
            market.machine = Machine.restore(market.machine.snapshot())
        tick(price, lots, [])
    return filled


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(3))
def test_breaks_change_no_fill(side, seed):
    steady = random_day(side, seed, NEWEST.level, has_breaks=False)
    assert random_day(side, seed, NEWEST.level, has_breaks=True) == steady
    assert random_day(side, seed, TWELVE.level, has_breaks=True) != steady


@pytest.mark.parametrize(
    ("shown", "trades", "ahead"), [(50, [], 20), (8, [], 8), (50, [(-1, 6, -1)], 14), (50, [(-2, 1, -1)], 0)]
)
def test_lots_that_have_traded_or_left_do_not_return(side, shown, trades, ahead):
    market = queued(side)
    market.play([])
    assert market.shown() == [(-1, 90)]
    assert market.play([], [(-1, shown)], trades) == []
    assert lots_ahead(market) == ahead


def test_a_reopening_trade_moves_every_order_up(side):
    market = queued(side)
    market.take(market.bob, 1, -1)  # behind all 50 lots
    market.play([])
    market.play([], [(-1, 50)], [(-1, 6, -1)])
    assert lots_ahead(market) == 14


def test_a_level_that_reopens_out_of_sight_keeps_its_lots(side):
    market = queued(side)
    market.play([])
    market.play([], [(distance, 1) for distance in range(4, -1, -1)])
    assert lots_ahead(market) == 20


@pytest.mark.parametrize(("volume", "ahead"), [(89, 20), (91, 50)])
def test_a_change_in_the_break_keeps_the_place_only_if_it_reduces_the_order(side, volume, ahead):
    market = queued(side, LIMIT)
    market.play([])
    (order_id,) = market.machine.accounts[market.ada].live
    market.do(commands.ModifyOrder(market.ada, order_id, volume=volume))
    market.play([], [(LIMIT, 50)])
    assert lots_ahead(market, LIMIT) == ahead


def test_the_settlement_ends_the_places(side):
    market = queued(side)
    market.play([])
    market.settle()
    market.play([], [(-1, 50)])
    assert lots_ahead(market) == 0


@pytest.mark.parametrize("distance", [-1, LIMIT])
@pytest.mark.parametrize("feed_leaves", [False, True])
def test_an_auction_within_the_day_keeps_the_places(side, distance, feed_leaves):
    market = queued(side, distance, calendar="morning")
    market.let_pass(90)
    if feed_leaves:
        market.play([])
    market.let_pass(60)
    market.let_pass(31)
    assert market.play([], [(distance, 50)], [(distance, 6, -1)]) == []
    market.let_pass(69)
    assert lots_ahead(market, distance) == 14
