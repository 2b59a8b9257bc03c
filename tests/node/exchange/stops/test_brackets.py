"""Brackets: a stop loss and a take profit that follow a position, as a one-cancels-other pair."""

from __future__ import annotations

from typing import Any

import pytest

from node.exchange import commands, rejects
from node.exchange.events import (
    BracketAttached,
    BracketTriggered,
    ConditionalEnded,
    Event,
    OrderAccepted,
    OrderCancelled,
    RequestRepeated,
)
from node.exchange.machine import Machine
from node.exchange.stops import brackets
from node.exchange.types import CancelReason, ConditionalState, InstrumentStatus, PriceType
from node.views.messages.render import chinese, english
from tests.node.exchange.driver import BUY, CLOSETODAY, OPEN, SELL, code, copper, of, trades
from tests.node.exchange.stops.test_triggers import CU, Market

LONG, SHORT = BUY, SELL


class Trader(Market):
    """A market with one more account, which uses brackets. The last price starts at 7000 ticks."""

    def __init__(self, *instruments: commands.ListInstrument, **options: Any) -> None:
        super().__init__(*instruments, **options)
        self.me = self.account()

    def hold(self, lots: int, side: int = LONG) -> None:
        self.place(self.maker, -side, lots, 7000)
        self.place(self.me, side, lots, 7000)

    def attach(
        self, stop: int = 6990, profit: int = 7010, side: int = LONG, lots: int = 0, **fields: Any
    ) -> list[Event]:
        return self.do(
            commands.AttachBracket(self.me, fields.pop("order_id", 0), CU, side, lots, stop, profit, **fields)
        )

    def enter(self, lots: int, price: int, stop: int, profit: int, offset: int = OPEN, **fields: Any) -> list[Event]:
        kind = PriceType.LIMIT if price else PriceType.MARKET
        prices = {"stop_loss_ticks": stop, "take_profit_ticks": profit}
        return self.do(commands.PlaceBracketOrder(self.me, CU, BUY, offset, lots, kind, price, **prices, **fields))

    def legs(self) -> list[tuple[str, int]]:
        """Return the status and the volume of every leg, oldest first."""
        return [(ConditionalState(leg.state).name, leg.volume) for leg in self.machine.triggers.conditionals.values()]

    def held(self, side: int = LONG) -> int:
        return brackets.held_lots(self.machine.accounts[self.me], self.machine.instruments[CU], side)


def cancelled(events: list[Event]) -> list[tuple[int, CancelReason]]:
    return [(event.order_id, CancelReason(event.reason)) for event in of(OrderCancelled, events)]


@pytest.mark.parametrize("side", [LONG, SHORT])
@pytest.mark.parametrize("wins", [False, True])
def test_one_leg_closes_the_position_and_cancels_the_other(side: int, wins: bool) -> None:
    market = Trader()
    market.hold(3, side)
    assert market.attach(7000 - 10 * side, 7000 + 10 * side, side)[0] == BracketAttached(1, market.me)
    price = 7000 + (10 if wins else -10) * side
    market.place(market.maker, side, 5, price - side)
    assert trades(market.trade(price)) == [(price, 1), (price - side, 3)]
    assert market.held(side) == market.held(-side) == 0
    assert [status for status, _ in market.legs()] == (
        ["CANCELLED", "TRIGGERED"] if wins else ["TRIGGERED", "CANCELLED"]
    )


def test_it_shrinks_with_the_position_and_does_not_grow_back() -> None:
    market = Trader()
    market.hold(5)
    market.attach()
    market.place(market.me, SELL, 2, 7000, offset=CLOSETODAY)
    market.place(market.maker, BUY, 2, 7000)
    market.hold(1)
    assert market.legs() == [("PENDING", 3)] * 2
    market.place(market.maker, BUY, 4, 7000)
    events = market.place(market.me, SELL, 4, 7000, offset=CLOSETODAY)
    assert [english(event.detail) for event in of(ConditionalEnded, events)] == [
        "the position that this stop loss or take profit protected was closed"
    ] * 2
    market.hold(1)
    assert trades(market.trade(6990)) == [(6990, 1)]


def test_a_bracket_on_an_order_protects_its_fills_only() -> None:
    market = Trader()
    market.hold(2)
    entry = market.order_id(market.enter(4, 6980, stop=6970, profit=6990))
    market.trade(6995)  # beyond the take profit, but nothing has filled
    assert market.legs() == [("PENDING", 0)] * 2
    market.place(market.maker, SELL, 3, 6980)
    assert market.legs() == [("PENDING", 3)] * 2
    market.place(market.maker, BUY, 9, 6989)
    assert cancelled(market.trade(6990)) == [(entry, CancelReason.BRACKET_TRIGGERED)]
    assert (market.held(), market.legs()) == (2, [("CANCELLED", 3), ("TRIGGERED", 3)])


def test_an_order_that_fills_at_once_is_protected_and_placed_once() -> None:
    market = Trader()
    market.place(market.maker, SELL, 2, 7001)
    assert isinstance(market.enter(3, 0, 6990, 7010, time_condition=1, client_order_id="a")[0], OrderAccepted)
    (repeated,) = market.enter(3, 0, 6990, 7010, time_condition=1, client_order_id="a")
    assert isinstance(repeated, RequestRepeated)
    assert (repeated.filled_volume, market.legs()) == (2, [("PENDING", 2)] * 2)


def test_it_ends_with_an_unfilled_order_and_sleeps_while_the_order_can_fill_again() -> None:
    market = Trader()
    entry = market.order_id(market.place(market.me, BUY, 2, 6980))
    market.place(market.maker, SELL, 1, 6980)
    market.attach(6970, 6990, order_id=entry)
    assert market.legs() == [("PENDING", 1)] * 2
    market.place(market.maker, BUY, 1, 6985)
    market.place(market.me, SELL, 1, 6985, offset=CLOSETODAY)
    assert market.legs() == [("PENDING", 0)] * 2
    market.do(commands.CancelOrder(market.me, entry))
    assert market.legs() == [("CANCELLED", 0)] * 2


def test_it_cancels_the_orders_that_are_in_its_way() -> None:
    market = Trader()
    market.hold(4)
    market.attach(lots=2)
    _, newer = (market.order_id(market.place(market.me, SELL, 2, 7020, offset=CLOSETODAY)) for _ in range(2))
    own_bid = market.order_id(market.place(market.me, BUY, 1, 6989))
    market.place(market.maker, BUY, 2, 6988)
    assert cancelled(market.trade(6990)) == [
        (newer, CancelReason.BRACKET_TRIGGERED),
        (own_bid, CancelReason.SELF_TRADE),
    ]
    assert market.held() == 2


def test_at_level_7_it_waits_for_the_next_trade_if_it_found_no_buyer() -> None:
    market = Trader(level=7)
    market.hold(5)
    market.attach()
    market.place(market.maker, BUY, 2, 6989)
    (triggered,) = of(BracketTriggered, market.trade(6990))
    assert (triggered.closed_volume, triggered.volume_left, market.legs()) == (2, 3, [("PENDING", 3)] * 2)
    market.place(market.maker, BUY, 3, 6985)
    assert trades(market.trade(6989)) == [(6989, 1), (6985, 3)]
    assert market.legs() == [("TRIGGERED", 3), ("CANCELLED", 3)]


def test_at_level_7_without_buyers_it_keeps_a_resting_close_and_finally_fails() -> None:
    market = Trader(level=7)
    market.hold(1)
    market.attach()
    market.place(market.me, SELL, 1, 7020, offset=CLOSETODAY)
    for _ in range(brackets.MISSES_MAX):
        assert market.legs() == [("PENDING", 1)] * 2
        assert cancelled(market.trade(6990)) == []
    assert market.legs() == [("FAILED", 1), ("PENDING", 1)]


def test_it_closes_old_and_new_lots_in_orders_of_the_allowed_size() -> None:
    market = Trader(copper(market_volume_max=2))
    market.hold(3)
    market.attach()
    market.settle()
    market.hold(2)
    market.attach(replace=True)
    market.place(market.maker, BUY, 9, 6989)
    assert [event.volume for event in of(OrderAccepted, market.trade(6990))[1:]] == [2, 2, 1]
    assert market.held() == 0


def test_two_brackets_never_close_more_than_the_position() -> None:
    market = Trader()
    market.hold(3)
    market.attach(lots=2)
    market.attach(lots=2)
    market.attach(lots=2)
    market.place(market.maker, BUY, 9, 6989)
    assert trades(market.trade(6990)) == [(6990, 1), (6989, 2), (6989, 1)]


def test_a_leg_moves_and_is_cancelled_on_its_own() -> None:
    market = Trader()
    market.hold(1)
    market.attach()
    for change in ({"trigger_ticks": 7000}, {"volume": 2}, {"comparison": 0}):
        assert code(market.do(commands.ModifyConditional(market.me, 1, **change))) == rejects.BAD_CONDITION.code
    market.do(commands.ModifyConditional(market.me, 1, trigger_ticks=6995))
    market.do(commands.CancelConditional(market.me, 2))
    market.place(market.maker, BUY, 1, 6994)
    market.trade(6995)
    assert market.legs() == [("TRIGGERED", 1), ("CANCELLED", 1)]


def test_an_auction_fill_wakes_the_legs_once() -> None:
    market = Trader()
    market.hold(5)
    market.do(commands.SetInstrumentStatus(CU, InstrumentStatus.AUCTION))
    market.enter(2, 7000, 6990, 7010)
    market.place(market.maker, SELL, 2, 7000)
    market.do(commands.SetInstrumentStatus(CU, InstrumentStatus.ACTIVE))
    assert market.legs() == [("PENDING", 2)] * 2


def test_rejections_name_the_cause_and_change_nothing() -> None:
    market = Trader()
    market.hold(2)
    for events, sentence in (
        (market.attach(stop=7000), "the stop loss price 70000 must be below the last price 70000"),
        (market.attach(profit=6999), "the take profit price 69990 must be above the last price 70000"),
        (market.attach(0, 0), "needs a stop_loss price"),
        (market.attach(7010, 6990, SHORT), "no short position"),
        (market.attach(lots=3), "volume"),
        (market.attach(stop=-1), "trigger_price"),
        (market.enter(1, 6980, 6985, 0), "must be below the entry price 69800"),
        (market.enter(1, 6980, 6970, 0, CLOSETODAY), "only an opening order"),
        (market.enter(400, 6980, 6970, 0), "available"),
    ):
        (rejected,) = events
        assert sentence in english(rejected.detail)
        assert chinese(rejected.detail)
    assert (market.legs(), market.machine.accounts[market.me].live) == ([], {})


def test_the_number_of_legs_is_limited_but_they_can_be_replaced() -> None:
    market = Trader()
    market.hold(1)
    for _ in range(brackets.LEGS_PER_POSITION_MAX // 2):
        market.attach()
    assert code(market.attach()) == rejects.TOO_MANY_CONDITIONALS.code
    market.attach(replace=True)
    assert market.legs().count(("PENDING", 1)) == 2


def test_it_needs_rules_level_7() -> None:
    market = Trader(level=6)
    market.hold(1)
    assert code(market.attach()) == code(market.enter(1, 6980, 6970, 0)) == rejects.RULES_NOT_RAISED.code


def test_a_restored_machine_triggers_the_same_legs() -> None:
    market = Trader()
    market.hold(2)
    market.attach(stop=6980)
    market.enter(2, 6985, 6980, 6995)
    market.machine = Machine.restore(market.machine.snapshot())
    market.place(market.maker, BUY, 9, 6980)
    market.place(market.taker, SELL, 3, 6980)
    assert (market.held(), [status for status, _ in market.legs()]) == (0, ["TRIGGERED", "CANCELLED"] * 2)
