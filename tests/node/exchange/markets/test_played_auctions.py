"""A played market's auction keeps to its source's prices (RULES.md, played-auctions)."""

import pytest

from node.exchange import commands
from node.exchange.events import AuctionIndicated
from node.exchange.levels.rules import ELEVEN, NEWEST, TEN
from node.exchange.markets.snapshot_orders import next_number
from node.exchange.types import Comparison, ConditionType, Offset, Phase, PriceType, TimeCondition
from tests.node.exchange.driver import BUY, SELL, of
from tests.node.exchange.markets.test_pauses import CU, Market, fills

UPPER, LOWER = 7_700, 6_300


def in_auction(source="", level=NEWEST.level):
    market = Market(source, level, calendar="morning")
    market.quote(7_000, (7_000, 5, SELL))
    market.let_pass(150)
    assert market.cu.phase == Phase.AUCTION_ORDER
    return market


def thin(market, *trades, filler_lots=0):
    """Play two lots on each side, five ticks from 6,900."""
    number = next_number(market.machine, CU)
    return market.do(commands.PlaySnapshot(CU, number, [(6_895, 2)], [(6_905, 2)], list(trades), 0, 1, filler_lots))


def match(market, *trades, filler_lots=0):
    """Play the source's auction when it would arrive, and return the events until continuous trading has begun."""
    if market.source == "live":
        market.let_pass(31)
    return thin(market, *trades, filler_lots=filler_lots) + market.let_pass(100 - 31 * (market.source == "live"))


@pytest.mark.parametrize("source", ["", "live"], ids=["recorded", "live"])
@pytest.mark.parametrize(("side", "limit", "first_quote"), [(BUY, UPPER, 6_911), (SELL, LOWER, 6_910)])
def test_an_order_larger_than_the_auction_waits_for_the_first_quotes(source, side, limit, first_quote):
    market = in_auction(source)
    market.place(market.ada, side, 5, limit)
    assert fills(match(market, (6_900, 1, BUY))) == [(6_900, 1)]
    assert fills(market.quote(6_910)) == [(first_quote, 4)]
    assert LOWER < market.cu.day_low_ticks <= market.cu.day_high_ticks < UPPER


def test_at_level_10_such_an_order_sets_the_price():
    market = in_auction("live", TEN.level)
    market.place(market.ada, BUY, 5, UPPER)
    assert {price for price, _ in fills(match(market, (6_900, 1, BUY)))} == {UPPER}


def test_the_indicative_price_is_the_sources():
    market = in_auction()
    thin(market, (6_900, 1, BUY))
    (shown,) = of(AuctionIndicated, market.place(market.ada, BUY, 5, UPPER))
    assert (shown.price_ticks, shown.volume, shown.surplus) == (6_900, 1, 5)


def test_an_upgrade_during_an_auction_corrects_the_indicative_price():
    market = in_auction(level=TEN.level)
    thin(market, (6_900, 1, BUY))
    market.place(market.ada, BUY, 5, UPPER)
    (shown,) = of(AuctionIndicated, market.do(commands.RaiseRules(TEN.level + 1)))
    assert shown.price_ticks == 6_900


def test_an_order_that_reaches_another_users_takes_the_sources_quotes_first():
    market = in_auction("live")
    market.place(market.ada, BUY, 9, UPPER)
    market.place(market.bob, SELL, 1, 6_906)
    market.place(market.bob, SELL, 1, 6_800)
    events = match(market, (6_900, 1, BUY), filler_lots=3)
    assert fills(events) == [(6_900, 1), (6_900, 1), (6_905, 2), (6_906, 1), (6_906, 3)]
    assert fills(market.quote(6_910)) == [(6_911, 1)]


def test_at_level_11_a_distant_offer_does_not_set_the_price():
    market = in_auction("live", ELEVEN.level)
    market.place(market.ada, BUY, 5, UPPER)
    market.place(market.bob, SELL, 1, 7_600)
    assert fills(match(market, (6_900, 1, BUY), filler_lots=3)) == [(6_900, 1), (6_905, 2), (6_906, 2)]


@pytest.mark.parametrize(("level", "offer"), [(ELEVEN.level, UPPER), (NEWEST.level, 6_915)])
def test_a_trade_with_a_distant_offer_fires_no_stop(level, offer):
    market = in_auction("live", level)
    market.place(market.ada, BUY, 20, UPPER)
    market.place(market.bob, SELL, 10, offer)
    trigger = ConditionType.PRICE_TOUCH, Comparison.AT_OR_ABOVE, offer
    market.do(commands.PlaceConditional(market.account(), CU, BUY, Offset.OPEN, 1, PriceType.LIMIT, UPPER, *trigger))
    assert fills(match(market, (6_900, 1, BUY), filler_lots=3))[-1] == (offer, 5)
    assert not fills(market.quote(6_910) + market.let_pass(2))
    assert market.machine.triggers.waiting_count == 1


def test_without_a_trade_at_the_source_the_price_stays_within_its_quotes():
    market = in_auction()
    market.place(market.ada, BUY, 5, UPPER)
    assert fills(match(market)) == [(6_905, 2)]
    assert fills(market.quote(6_910)) == [(6_911, 3)]


@pytest.mark.parametrize(("side", "limit", "deepest"), [(BUY, UPPER, 6_909), (SELL, LOWER, 6_891)])
def test_without_a_trade_at_the_source_a_large_order_fills_at_its_deepest_quote(side, limit, deepest):
    market = in_auction()
    market.place(market.ada, side, 20, limit)
    bids = [(6_895, 2), (6_893, 3), (6_891, 4)]
    asks = [(6_905, 2), (6_907, 3), (6_909, 4)]
    events = market.do(commands.PlaySnapshot(CU, next_number(market.machine, CU), bids, asks, []))
    assert fills(events + market.let_pass(100)) == [(deepest, 2), (deepest, 3), (deepest, 4)]


def test_without_a_trade_at_the_source_users_set_the_price_between_its_quotes():
    market = in_auction()
    market.place(market.ada, BUY, 5, 6_902)
    market.place(market.bob, SELL, 5, 6_897)
    assert fills(match(market)) == [(6_902, 5)]


def test_an_order_for_the_auction_alone_does_not_wait():
    market = in_auction("live")
    market.place(market.ada, BUY, 5, UPPER, time_condition=TimeCondition.GFA)
    assert fills(match(market, (6_900, 1, BUY))) == [(6_900, 1)]
    assert not market.machine.accounts[market.ada].live


def test_an_auction_that_needs_several_commands_keeps_to_the_sources_prices():
    market = in_auction("live")
    market.machine.rules = market.machine.rules._replace(auction_matches_max=2)
    market.cu.follow(market.machine.rules)
    for _ in range(4):
        market.place(market.ada, BUY, 2, UPPER)
    market.place(market.bob, SELL, 1, 6_915)
    prices = [price for price, lots in fills(match(market, (6_900, 3, BUY), filler_lots=3)) for _ in range(lots)]
    assert prices == [6_900] * 3 + [6_905] * 2 + [6_906] * 3
