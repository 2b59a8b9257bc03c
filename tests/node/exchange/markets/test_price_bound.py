"""Nobody trades far from a played market's prices (RULES.md, price-bound).

Prices are distances from 7,000 in the direction of Ada's orders, so each test runs for buys and for sells.
"""

import pytest
from msgspec.structs import replace

from node.exchange import commands
from node.exchange.events import OrderCancelled
from node.exchange.levels.rules import ELEVEN, NEWEST, TWELVE
from node.exchange.machine import Machine
from node.exchange.markets.snapshot_orders import next_number
from node.exchange.types import (
    RATE_SCALE,
    CancelReason,
    Comparison,
    ConditionType,
    Offset,
    Phase,
    PriceType,
    SelfTrade,
    TimeCondition,
    VolumeCondition,
)
from tests.node.exchange.driver import BUY, SELL, of
from tests.node.exchange.markets.test_pauses import CU, Market, fills

LIMIT = 700


class Thin(Market):
    """A live market that offers Ada two lots at 0, so that her bound is 10."""

    def __init__(self, side, source="live", **options):
        super().__init__(source, **options)
        self.side = side
        self.play([(0, 2)])

    def ticks(self, distance):
        return 7_000 + self.side * distance

    def filled(self, events):
        return [(self.side * (price - 7_000), lots) for price, lots in fills(events)]

    def play(self, offers, queue=(), trades=()):
        """`offers` are the levels that Ada can take, and `queue` those of her own side."""
        sides = [[(self.ticks(distance), lots) for distance, lots in levels] for levels in (queue, offers)]
        traded = [(self.ticks(distance), lots, way * self.side) for distance, lots, way in trades]
        events = self.do(commands.PlaySnapshot(CU, next_number(self.machine, CU), *sides[:: self.side], traded))
        if self.source == "live":
            self.do(commands.SetLive([CU], True))
        return self.filled(events)

    def take(self, account_id, lots, distance=LIMIT, **fields):
        return self.filled(self.place(account_id, self.side, lots, self.ticks(distance), **fields))

    def offer(self, account_id, lots, distance, **fields):
        return self.filled(self.place(account_id, -self.side, lots, self.ticks(distance), **fields))

    def shown(self):
        depth = self.machine.instruments[CU].book.depth(self.side, 2)
        return [(self.side * (price - 7_000), lots) for price, lots, _ in depth]

    def waiting(self, account_id):
        return [order.left for order in self.machine.accounts[account_id].live.values()]


@pytest.fixture(params=[BUY, SELL], ids=["buy", "sell"])
def side(request):
    return request.param


@pytest.fixture
def market(side):
    return Thin(side)


@pytest.mark.parametrize(("level", "distance"), [(ELEVEN.level, LIMIT), (NEWEST.level, 10)])
def test_the_rest_of_an_order_at_the_limit_trades_at_the_bound(side, level, distance):
    market = Thin(side, level=level)
    assert market.take(market.ada, 5) == [(0, 2)]
    order = commands.PlaceOrder(market.bob, CU, -side, Offset.OPEN, 1, PriceType.MARKET, 0)
    assert market.filled(market.do(order)) == [(distance, 1)]


def test_waiting_orders_follow_the_market_and_keep_their_rank_through_a_restart(side):
    market = Thin(side, level=TWELVE.level)  # from level 13, the orders at 9 and 10 fill whole
    market.take(market.bob, 5, 30)
    market.take(market.ada, 4)
    market.take(market.bob, 1, 10)
    market.take(market.bob, 1, 9)
    market.machine = Machine.restore(market.machine.snapshot())
    assert market.shown() == [(10, 8), (9, 1)]
    assert market.play([(-5, 1)]) == [(-5, 1)]
    assert market.shown() == [(5, 8)]
    assert market.play([(25, 1)]) == [(25, 1)]
    assert market.shown() == [(35, 2), (30, 3)]


def test_a_far_offer_trades_in_its_turn_when_the_market_gets_there(market):
    market.offer(market.bob, 1, 52)
    market.offer(market.bob, 1, 64)
    market.offer(market.bob, 1, 65)
    assert market.take(market.ada, 9) == [(0, 2)]
    assert market.play([(50, 1), (54, 1)]) == [(50, 1), (52, 1), (54, 1), (64, 1)]


@pytest.mark.parametrize(
    ("fields", "reasons"),
    [
        ({"price_type": PriceType.MARKET, "price_ticks": 0}, [CancelReason.MARKET_REMAINDER]),
        ({"price_type": PriceType.BEST, "price_ticks": 0}, [CancelReason.NO_OPPOSITE]),
        ({"price_type": PriceType.FIVELEVEL, "price_ticks": 0}, [CancelReason.NO_OPPOSITE]),
        ({"time_condition": TimeCondition.IOC, "volume_condition": VolumeCondition.ALL}, [CancelReason.FOK_UNFILLABLE]),
        ({"post_only": True}, []),
    ],
)
def test_an_offer_beyond_the_bound_is_no_counterparty(market, fields, reasons):
    market.take(market.ada, 2)
    market.offer(market.bob, 1, 11)
    order = commands.PlaceOrder(market.ada, CU, market.side, Offset.OPEN, 1, PriceType.LIMIT, market.ticks(LIMIT))
    events = market.do(replace(order, **fields))
    assert market.order_id(events) and not fills(events)
    assert [event.reason for event in of(OrderCancelled, events)] == reasons


@pytest.mark.parametrize("by", ["stop", "liquidation"])
def test_stops_and_liquidations_pass_a_far_offer_and_continue_as_lots_return(market, by):
    market.take(market.bob, 5, -1)
    market.offer(market.ada, 5, -1)
    market.offer(market.account(), 9, 300)
    comparison = Comparison.AT_OR_ABOVE if market.side == BUY else Comparison.AT_OR_BELOW
    terms = PriceType.MARKET, 0, ConditionType.STOP_LOSS, comparison, market.ticks(-1)
    stop = commands.PlaceConditional(market.ada, CU, market.side, Offset.CLOSEANY, 5, *terms)
    events = market.do(stop if by == "stop" else commands.ForceLiquidate(market.ada, "test"))
    assert market.filled(events + market.let_pass(3)) == [(0, 2)]
    assert market.play([(5, 9)]) + market.filled(market.let_pass(3)) == [(5, 3)]


@pytest.mark.parametrize(
    ("mode", "waiting"),
    [
        (SelfTrade.CANCEL_TAKER, [1]),
        (SelfTrade.REJECT, [1]),
        (SelfTrade.CANCEL_MAKER, [6]),
        (SelfTrade.CANCEL_BOTH, []),
    ],
)
def test_a_moving_bound_causes_no_self_trade(market, mode, waiting):
    market.offer(market.ada, 1, 50)
    market.take(market.ada, 9, self_trade=mode)
    assert market.play([(51, 1)]) == [(51, 1)]
    assert market.waiting(market.ada) == waiting


def test_matches_beyond_the_work_limit_continue_in_the_next_commands(market):
    market.take(market.ada, 9)
    for _ in range(5):
        market.offer(market.bob, 1, 55)
    market.machine.rules = market.machine.rules._replace(order_matches_max=2)
    assert market.play([(50, 1)]) == [(50, 1), (55, 1)]
    assert market.filled(market.let_pass()) == [(55, 1)] * 4
    assert market.cu.phase == Phase.CONTINUOUS


@pytest.mark.parametrize(
    ("source", "end"), [("live", commands.SetLive([CU], False)), ("generated", commands.SetGenerator(False))]
)
def test_a_pause_keeps_the_bound_and_the_sources_end_lifts_it(side, source, end):
    market = Thin(side, source)
    market.take(market.ada, 5, time_condition=TimeCondition.GTC)
    market.play([])
    market.settle()
    assert not market.offer(market.bob, 1, 300)
    market.take(market.ada, 1, 10)
    events = market.do(end)
    assert not fills(events)
    assert [event.reason for event in of(OrderCancelled, events)] == [CancelReason.OUTSIDE_LIMITS]
    assert market.shown() == [(10, 1)]
    assert market.take(market.ada, 1) == [(300, 1)]


def test_a_restart_of_the_generator_trades_nothing_outside_the_bound(side):
    market = Thin(side, "generated")
    market.offer(market.bob, 1, 300)
    market.take(market.ada, 9)
    events = market.do(commands.SetGenerator(False))
    events += market.do(commands.SetGenerator(True, demo_run="next"))
    assert not fills(events)
    assert market.cu.last_ticks == market.ticks(0)


def liquidate_behind_a_large_order(market):
    market.take(market.bob, 5, -1)
    market.offer(market.ada, 5, -1)
    market.take(market.bob, 20)
    market.do(commands.ForceLiquidate(market.ada, "test"))
    market.let_pass(3)


def test_a_liquidation_takes_its_turn_among_orders_beyond_the_bound(market):
    liquidate_behind_a_large_order(market)
    market.take(market.bob, 30)
    for _ in range(market.machine.risk.liquidation_retries_max + 2):
        market.let_pass(3)
    assert market.play([(1, 21)]) == [(1, 18), (1, 3)]
    market.let_pass(3)
    assert market.play([(2, 2)]) == [(2, 2)]
    assert market.waiting(market.bob) == [30]
    market.let_pass()
    assert not market.machine.accounts[market.ada].liquidating


def stop_behind_a_large_order(market):
    market.take(market.bob, 5, -1)
    market.offer(market.ada, 5, -1)
    comparison = Comparison.AT_OR_ABOVE if market.side == BUY else Comparison.AT_OR_BELOW
    terms = PriceType.MARKET, 0, ConditionType.STOP_LOSS, comparison, market.ticks(0)
    market.do(commands.PlaceConditional(market.ada, CU, market.side, Offset.CLOSEANY, 5, *terms))
    market.take(market.bob, 20, 50)


@pytest.mark.parametrize(("level", "held"), [(TWELVE.level, 5), (NEWEST.level, 0)])
def test_later_orders_do_not_overtake_a_stop(side, level, held):
    market = Thin(side, level=level)
    stop_behind_a_large_order(market)
    market.take(market.bob, 30)
    assert market.play([(1, 3)]) + market.play([(2, 2)]) == [(1, 3), (2, 2)]
    assert market.machine.accounts[market.ada].positions[CU].side(-side).volume == held


def test_a_queued_stop_outlives_the_end_of_the_source(market):
    stop_behind_a_large_order(market)
    market.do(commands.SetLive([CU], False))
    market.let_pass(9)
    assert market.shown() == []
    assert market.offer(market.bob, 5, 3) + market.filled(market.let_pass()) == [(3, 5)]


def test_a_stop_that_cannot_order_at_the_limit_takes_the_first_free_lots(market):
    market.do(commands.SetPriceBand(CU, RATE_SCALE // 100))
    stop_behind_a_large_order(market)
    market.let_pass(30)
    assert market.waiting(market.ada) == []
    assert market.play([(1, 30)]) + market.filled(market.let_pass(0)) == [(1, 18), (1, 5)]


@pytest.mark.parametrize(("level", "filled"), [(TWELVE.level, []), (NEWEST.level, [(50, 1)])])
def test_a_side_without_quotes_keeps_its_edge_until_a_reopening(side, level, filled):
    market = Thin(side, level=level)
    market.play([(100, 1)], [(-100, 1)])
    market.take(market.ada, 2, 50)
    market.play([], [(-100, 1)])
    market.play([], [], [(60, 1, 1)])
    market.play([], [(-101, 1)])
    assert market.offer(market.bob, 1, 50) == filled
    market.play([])
    market.play([], [(-101, 1)])
    assert market.shown()[0][0] == -91


@pytest.mark.parametrize(("level", "rest"), [(TWELVE.level, []), (NEWEST.level, [(-5, 18)])])
def test_an_order_fills_whole_once_the_quote_has_passed_it_by_ten_ticks(side, level, rest):
    market = Thin(side, level=level)
    market.take(market.ada, 20, -5)
    market.take(market.bob, 20, -6)
    assert market.play([(-14, 1)]) == [(-5, 1)]
    assert market.play([(-15, 1)]) == [(-5, 1), *rest]
    assert market.waiting(market.bob) == [20]


def test_orders_beyond_the_bound_keep_their_priority_over_a_passed_order(market):
    market.take(market.ada, 9)
    assert market.play([(-20, 1)]) == [(-20, 1)]
    market.take(market.bob, 3, -22)
    market.take(market.bob, 4, -25)
    assert market.play([(-40, 1)]) == [(-40, 1), (-22, 5), (-22, 3), (-25, 4)]


def test_a_reopening_or_a_quote_outside_the_limits_fills_no_order_whole(market):
    market.take(market.ada, 20, -5)
    market.play([])
    assert market.play([(-40, 1)]) == [(-40, 1)]
    market.play([(0, 1)])
    assert market.play([(-LIMIT - 1, 1)]) == []


@pytest.mark.parametrize(
    ("offers", "trades"),
    [([(0, 2), (LIMIT + 1, 1)], []), ([(0, 2)], [(LIMIT + 1, 1, 1)])],
    ids=["quote", "trade"],
)
def test_a_price_outside_the_limits_does_not_fill_a_waiting_order_at_the_limit(market, offers, trades):
    market.take(market.ada, 20)
    market.play(offers, trades=trades)
    assert market.play([(1, 3)]) == [(1, 3)]


def test_a_liquidation_returns_to_the_last_price_when_the_source_ends(market):
    liquidate_behind_a_large_order(market)
    market.do(commands.SetLive([CU], False))
    market.let_pass(3)
    assert market.shown() == [(0, 5)]


def test_the_bound_stays_within_changed_limits(market):
    market.play([(-300, 1)])
    market.play([])
    market.take(market.ada, 1, 0)
    market.offer(market.bob, 1, -70)
    rate = RATE_SCALE // 100
    events = market.do(commands.modification(replace(market.cu.terms, limit_down_rate=rate, limit_up_rate=rate)))
    assert market.filled(events) == [(-70, 1)]


def test_after_an_upgrade_the_next_snapshot_sets_the_bound(side):
    market = Thin(side, level=ELEVEN.level)
    market.take(market.ada, 5)
    market.offer(market.bob, 1, LIMIT)
    market.do(commands.RaiseRules(ELEVEN.level + 1))
    assert market.play([(1, 1)]) == [(1, 1)]


def test_a_live_auction_without_a_trade_takes_the_feeds_quotes_once(side):
    market = Thin(side, calendar="morning")
    market.let_pass(150)
    market.offer(market.bob, 1, 200)
    market.take(market.ada, 2)
    market.let_pass(31)
    assert market.play([(40, 1)]) == [(40, 1)]
    assert not market.play([(40, 1)]) + fills(market.let_pass(69))
    assert market.play([(41, 1)]) == [(41, 1)]


@pytest.mark.parametrize("way", [1, -1], ids=["taken by the queue", "taken by the other side"])
@pytest.mark.parametrize("opening", ["auction", "reopening"])
@pytest.mark.parametrize(("level", "fills_early"), [(ELEVEN.level, True), (NEWEST.level, False)])
def test_a_market_that_opens_locked_queues_ahead_of_waiting_orders(side, opening, way, level, fills_early):
    market = Thin(side, level=level, calendar="morning")
    market.play([])
    market.let_pass(150 * (opening == "auction"))
    market.take(market.ada, 9)
    market.let_pass(31)
    early = market.play([], [(LIMIT, 50)], [(LIMIT, 6, way)])
    market.let_pass(69 * (opening == "auction"))
    early += market.play([], [(LIMIT, 50)], [(LIMIT, 49, -1)])
    assert bool(early) == fills_early
    assert market.play([], [(LIMIT, 50)], [(LIMIT, 3, -1)]) == ([] if fills_early else [(LIMIT, 2)])


@pytest.mark.parametrize("opening", ["auction", "reopening"])
def test_at_a_locked_opening_the_other_side_fills_against_the_markets_queue(side, opening):
    market = Thin(side, calendar="morning")
    market.play([])
    market.let_pass(150 * (opening == "auction"))
    market.take(market.ada, 9)
    market.offer(market.bob, 4, 300)
    market.let_pass(31)
    assert market.play([], [(LIMIT, 50)], [(LIMIT, 6, -1)]) == [(LIMIT, 4)]
    assert (market.waiting(market.ada), market.waiting(market.bob)) == ([9], [])
