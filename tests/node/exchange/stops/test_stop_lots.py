"""A stop closes at most its volume, from the lots held when it triggers, and moving its trigger arms it afresh."""

from __future__ import annotations

import pytest

from api.operations.responses.objects import conditional_body
from node.exchange import commands
from node.exchange.stops import brackets
from node.exchange.stops.conditionals import CLOSEALL
from tests.node.exchange.driver import BUY, CLOSETODAY, SELL, trades
from tests.node.exchange.stops.test_brackets import Trader
from tests.node.exchange.stops.test_protection import LOWER_LIMIT, Protected
from tests.node.exchange.stops.test_triggers import BELOW, CLOSEANY, STOP


@pytest.fixture(params=["stop", "close-all"])
def market(request) -> Protected:
    return Protected(request.param)


def buy(market, lots, price):
    market.place(market.maker, SELL, lots, price)
    assert trades(market.place(market.me, BUY, lots, price)) == [(price, lots)]


def shown(market):
    body = conditional_body(market.stop)
    return body["status"], body["volume"], body["volume_left"]


def trigger_with_reserved_lots(market):
    reserving = market.place(market.me, SELL, 5, 7200, offset=CLOSETODAY)[0].order_id
    market.place(market.maker, BUY, 20, 6900)
    market.trade(6990)
    return reserving


@pytest.mark.parametrize("price", [6950, 7100])
def test_it_leaves_lots_that_are_opened_while_it_waits(market, price):
    trigger_with_reserved_lots(market)
    buy(market, 2, price)
    market.restore()
    assert trades(market.let_pass(20)) == []


def test_it_closes_its_own_lots_once_they_are_free(market):
    reserving = trigger_with_reserved_lots(market)
    buy(market, 2, 6950)
    market.let_pass(20)
    market.do(commands.CancelOrder(market.me, reserving))
    assert trades(market.let_pass(8)) == [(6900, 5)]


def test_after_a_recovery_freed_lots_stay_until_the_price_falls_again(market):
    reserving = trigger_with_reserved_lots(market)
    market.trade(7100)
    market.do(commands.CancelOrder(market.me, reserving))
    assert trades(market.let_pass(20)) == []
    market.trade(6990)
    assert market.is_done()


def test_it_ends_when_another_order_has_closed_its_lots(market):
    market.trade(6990)
    buy(market, 2, 7100)
    market.place(market.me, SELL, 5, 7200, offset=CLOSETODAY)
    market.place(market.taker, BUY, 9, 7200)
    market.let_pass(20)
    assert (market.held(), shown(market)[0]) == (2, "CANCELLED")


@pytest.mark.parametrize(("kind", "closed"), [("stop", 4), ("close-all", 8)])
def test_a_moved_trigger_counts_the_lots_again(kind, closed):
    market = Protected(kind)
    market.place(market.maker, BUY, 1, 6980)
    market.trade(6990)  # closes one lot, and waits
    market.place(market.me, SELL, 3, 6985, offset=CLOSETODAY)
    market.place(market.taker, BUY, 3, 6985)
    market.do(commands.ModifyConditional(market.me, 1, volume=shown(market)[1], trigger_ticks=6900))
    buy(market, 7, 6950)
    market.place(market.maker, BUY, 20, 6890)
    assert trades(market.trade(6900))[1:] == [(6890, closed)]


def test_the_ordered_volume_stays_visible():
    market = Protected("stop")
    market.lock()
    market.place(market.taker, BUY, 1, LOWER_LIMIT)
    market.restore()
    assert shown(market) == ("PENDING", 5, 4)
    market.place(market.taker, BUY, 4, LOWER_LIMIT)
    assert shown(market) == ("TRIGGERED", 5, 0)


def test_a_new_volume_starts_the_count_again():
    market = Protected("stop")
    market.lock()
    market.place(market.taker, BUY, 1, LOWER_LIMIT)
    market.do(commands.ModifyConditional(market.me, 1, volume=2))
    assert (shown(market), market.live()) == (("PENDING", 2, 2), [(LOWER_LIMIT, 2)])


@pytest.mark.parametrize(("moved", "left"), [(False, 5), (True, 0)])
def test_the_rule_applies_to_stops_that_triggered_before_the_upgrade(moved, left):
    market = Trader(level=8)
    market.hold(2)
    market.wait_for(market.me, BELOW, 6990, SELL, offset=CLOSEALL, condition=STOP)
    market.trade(6990)
    if moved:
        market.do(commands.ModifyConditional(market.me, 1, trigger_ticks=6900))
    market.do(commands.RaiseRules(9))
    buy(market, 5, 6950)
    market.place(market.maker, BUY, 20, 6890)
    market.trade(6900)
    market.let_pass()
    assert market.held() == left


def test_other_orders_of_the_account_do_not_make_queued_stops_count_again(monkeypatch):
    market = Trader()
    market.hold(10)
    for _ in range(10):
        market.wait_for(market.me, BELOW, 6990, SELL, offset=CLOSEANY, condition=STOP)
    resting = market.place(market.me, SELL, 1, 7200)[0].order_id
    market.trade(LOWER_LIMIT)
    assert len(market.machine.accounts[market.me].live) == 11
    resized = []
    monkeypatch.setattr(brackets, "resize", lambda *arguments: resized.append(arguments))
    market.do(commands.CancelOrder(market.me, resting))
    assert resized == []


def test_a_rearmed_stop_that_fails_still_names_the_order_that_it_filled(market):
    market.place(market.maker, BUY, 1, 6980)
    market.trade(6990)
    order_id = market.stop.order_id
    market.do(commands.ModifyConditional(market.me, 1, trigger_ticks=6900))
    market.place(market.me, SELL, 4, 6985, offset=CLOSETODAY)
    market.place(market.taker, BUY, 4, 6985)
    market.trade(6900)
    assert shown(market)[0] == "FAILED" and market.stop.order_id == order_id != 0


def test_it_protects_an_entry_that_the_same_gap_triggers():
    market = Trader()
    market.wait_for(market.me, BELOW, 6990, BUY, 2)
    market.wait_for(market.me, BELOW, 6950, SELL, 2, offset=CLOSEANY, condition=STOP)
    market.place(market.maker, SELL, 2, 6910)
    market.place(market.maker, BUY, 2, 6890)
    assert trades(market.trade(6900)) == [(6900, 1), (6910, 2), (6890, 2)]
