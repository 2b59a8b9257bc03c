"""Orders follow a price limit that a live feed or a recording narrows (RULES.md, live-prices)."""

import random

import pytest
from msgspec.structs import replace

from node.exchange import commands
from node.exchange.contracts.instruments import price_limits
from node.exchange.events import OrderCancelled
from node.exchange.levels.rules import NEWEST, TEN
from node.exchange.types import RATE_SCALE, Comparison, ConditionType, Offset, PriceType
from node.prices.live import day_terms
from node.prices.playback.files import DayPrices
from node.prices.playback.schedule import limit_rates
from qaexchange.bodies.admin.live import LiveSnapshot
from tests.node.exchange.admin.test_private_fills import rich
from tests.node.exchange.driver import BUY, SELL, Driver, copper, of
from tests.node.exchange.markets.test_pauses import CU, Market, fills


def narrow(market, origin=commands.SOURCE_LIMITS):
    """Move the limits from 6,300 and 7,700 to 6,370 and 7,630."""
    rate = 9 * RATE_SCALE // 100
    terms = market.machine.instruments[CU].terms
    change = commands.modification(replace(terms, limit_down_rate=rate, limit_up_rate=rate))
    return market.do(replace(change, origin=origin))


@pytest.mark.parametrize(("side", "old", "new"), [(BUY, 7_700, 7_630), (SELL, 6_300, 6_370)])
def test_an_order_at_the_limit_moves_with_it_and_fills_at_the_opening(side, old, new):
    market = Market("live")
    order_id = market.order_id(market.place(market.ada, side, 2, old))
    assert not of(OrderCancelled, narrow(market))
    assert market.machine.orders[order_id].price_ticks == new
    assert fills(market.quote(7_000, (7_000, 9, BUY))) == [(7_000, 2)]


def test_an_entrants_moved_order_still_trades_only_with_the_market():
    cup = rich()
    order_id = cup.order_id(cup.place(cup.ada, BUY, 7, 7_700))
    narrow(cup)
    assert cup.machine.orders[order_id].price_ticks == 7_630
    assert not fills(cup.place(cup.friend, SELL, 2, 7_001))
    assert fills(cup.quote(6_998, 7_004)) == [(7_004, 2)]


def test_an_order_follows_a_limit_that_the_feeds_settlement_price_narrows():
    market = Market("live")
    market.quote(7_000, (7_000, 9, BUY))
    day = market.machine.trading_day
    market.settle()
    order_id = market.order_id(market.place(market.ada, BUY, 2, 7_700))
    snapshot = LiveSnapshot(CU, [], [], [], pre_settlement=6_990)
    (correction,) = day_terms.corrections(market.machine, [snapshot], "U00000001")
    assert correction.trading_day == day and not of(OrderCancelled, market.do(correction))
    assert market.machine.orders[order_id].price_ticks == market.cu.upper_limit_ticks == 7_689


def test_a_stop_entry_at_the_limit_moves_with_it():
    market = Market("live")
    trigger = ConditionType.PRICE_TOUCH, Comparison.AT_OR_BELOW, 6_990
    market.do(commands.PlaceConditional(market.ada, CU, SELL, Offset.OPEN, 1, PriceType.LIMIT, 6_300, *trigger))
    narrow(market)
    assert fills(market.quote(6_980, (6_980, 9, SELL))) == [(6_980, 1)]


@pytest.mark.parametrize(("side", "price"), [(SELL, 7_700), (BUY, 6_300)])
def test_no_order_moves_to_a_worse_price(side, price):
    market = Market("live")
    market.place(market.ada, side, 2, price)
    assert len(of(OrderCancelled, narrow(market))) == 1


@pytest.mark.parametrize(("level", "origin"), [(NEWEST.level, "127.0.0.1"), (TEN.level, commands.SOURCE_LIMITS)])
def test_an_administrators_limit_and_the_old_rules_cancel_the_order(level, origin):
    market = Market("live", level)
    market.place(market.ada, BUY, 2, 7_700)
    assert len(of(OrderCancelled, narrow(market, origin))) == 1


def rates_for(exchange, reference, lower, upper):
    name = f"{exchange}.x2701"
    instrument = Driver(copper(name, pre_settlement_ticks=reference)).machine.instruments[name]
    down, up = limit_rates(instrument, DayPrices(name, "", 0, 0, lower, upper, 0))
    return replace(instrument.terms, limit_down_rate=down, limit_up_rate=up)


def test_one_days_limits_give_the_next_days():
    """Apples on 11 and 12 August 2020."""
    assert price_limits(rates_for("CZCE", 7_006, 6_585, 7_427), 7_141, NEWEST) == (6_712, 7_570)


@pytest.mark.parametrize("exchange", ["SHFE", "CZCE", "DCE"])
def test_the_rates_give_exactly_the_sources_limits(exchange):
    rng = random.Random(exchange)
    for _ in range(60):
        reference = rng.choice((40, 700, 7_000, 90_000)) + rng.randrange(30)
        limits = reference - rng.randint(1, reference // 5), reference + rng.randint(1, reference // 5)
        assert price_limits(rates_for(exchange, reference, *limits), reference, NEWEST) == limits
