"""A stop, a bracket or a close-all ends only when its lots are closed, or when it is cancelled."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from node.exchange import commands, rejects
from node.exchange.codec import encode_command
from node.exchange.events import ConditionalWaiting, Event, OrderAccepted
from node.exchange.machine import Machine
from node.exchange.stops import protection
from node.exchange.stops.conditionals import CLOSEALL
from node.exchange.trading_day import timers
from node.exchange.types import MONEY_SCALE, FreezeKind, InstrumentStatus, Phase, TimeCondition
from node.views.messages.render import english
from tests.node.exchange.contracts.test_listing import modify
from tests.node.exchange.driver import BUY, CLOSE, CLOSETODAY, SELL, code, copper, of, trades
from tests.node.exchange.stops.test_brackets import Trader
from tests.node.exchange.stops.test_triggers import BELOW, CLOSEANY, CU, STOP

LOWER_LIMIT = 6300


class Protected(Trader):
    """Five long lots with a stop at 6990 ticks, which is a bracket, a plain stop or a close-all."""

    def __init__(self, kind: str, *instruments: commands.ListInstrument, price: int = 0) -> None:
        super().__init__(*instruments)
        for _ in range(5):
            self.hold(1)
        if kind == "bracket":
            self.attach(profit=7500)
        else:
            offset, lots = (CLOSEALL, 1) if kind == "close-all" else (CLOSEANY, 5)
            self.wait_for(self.me, BELOW, 6990, SELL, lots, price=price, offset=offset, condition=STOP)
        self.stop = self.machine.triggers.conditionals[1]

    def lock(self) -> list[Event]:
        """Gap to the lower limit, where 100 lots are on offer."""
        self.place(self.maker, SELL, 100, LOWER_LIMIT)
        return self.place(self.taker, BUY, 1, LOWER_LIMIT)

    def live(self) -> list[tuple[int, int]]:
        return [(order.price_ticks, order.left) for order in self.machine.accounts[self.me].live.values()]

    def restore(self) -> None:
        self.machine = Machine.restore(self.machine.snapshot())
        self.stop = self.machine.triggers.conditionals[1]

    def is_done(self) -> bool:
        return self.held() == 0 and [status for status, _ in self.legs()] in (["TRIGGERED"], ["TRIGGERED", "CANCELLED"])


@pytest.fixture(params=["bracket", "stop", "close-all"])
def market(request: pytest.FixtureRequest) -> Protected:
    return Protected(request.param)


def reasons(events: list[Event]) -> list[str]:
    return [english(event.detail) for event in of(ConditionalWaiting, events)]


def test_at_a_locked_limit_it_joins_the_queue(market: Protected) -> None:
    assert reasons(market.lock()) == ["the market is locked, and its order is in the queue at the limit of 63000"]
    assert market.live() == [(LOWER_LIMIT, 5)]
    market.place(market.taker, BUY, 2, LOWER_LIMIT)
    market.restore()
    assert (market.held(), market.legs()[0]) == (3, ("PENDING", 3))
    market.place(market.taker, BUY, 3, LOWER_LIMIT)
    assert market.is_done()


def test_after_a_locked_day_it_closes_on_the_next(market: Protected) -> None:
    market.lock()
    market.settle({CU: LOWER_LIMIT})
    assert (market.live(), market.legs()[0]) == ([], ("PENDING", 5))
    market.place(market.maker, BUY, 9, 6200)
    assert trades(market.let_pass(8)) == [(6200, 5)]
    assert market.is_done()


def test_cancelling_it_takes_its_order_out_of_the_queue(market: Protected) -> None:
    market.lock()
    market.do(commands.CancelConditional(market.me, 1))
    assert (market.live(), market.legs()[0]) == ([], ("CANCELLED", 5))


def test_a_new_trigger_price_takes_its_order_out_of_the_queue(market: Protected) -> None:
    market.lock()
    market.do(commands.ModifyConditional(market.me, 1, trigger_ticks=6000))
    assert (market.live(), market.stop.reached, market.stop.detail) == ([], False, "")


def test_its_order_leaves_the_queue_when_it_expires(market: Protected) -> None:
    market.do(commands.ModifyConditional(market.me, 1, valid_until_ns=market.machine.time_ns + 10**10))
    market.lock()
    market.let_pass(11)
    assert (market.live(), market.legs()[0]) == ([], ("EXPIRED", 5))


def test_it_follows_a_limit_that_is_widened(market: Protected) -> None:
    market.lock()
    modify(market, limit_down_rate=200_000_000)
    market.place(market.taker, BUY, 50, 6000)
    assert trades(market.let_pass(8)) == [(6000, 5)]


def test_it_follows_a_limit_that_a_feed_widens(market: Protected) -> None:
    market.lock()
    wider = replace(market.machine.instruments[CU].terms, limit_down_rate=200_000_000)
    market.do(replace(commands.modification(wider), origin=commands.SOURCE_LIMITS))
    market.place(market.taker, BUY, 50, 6000)
    assert trades(market.let_pass(8)) == [(6000, 5)]


def test_its_owner_cannot_take_its_order_back_while_cancels_are_forbidden(market: Protected) -> None:
    market.lock()
    market.machine.instruments[CU].phase = int(Phase.AUCTION_NO_CANCEL)
    for change in (
        commands.CancelConditional(market.me, 1),
        commands.ModifyConditional(market.me, 1, trigger_ticks=6000),
    ):
        (events,) = market.machine.apply(market.machine.index + 1, market.machine.real_ns + 1, [encode_command(change)])
        assert code(events) == rejects.CANCEL_NOT_ALLOWED.code


def test_it_pauses_at_the_edge_of_the_price_band(market: Protected) -> None:
    market.do(commands.SetPriceBand(CU, 10_000_000))
    for price in (6950, 6900, 6850):
        market.place(market.maker, BUY, 1, price)
    assert trades(market.trade(6990)) == [(6990, 1), (6950, 1)]
    assert trades(market.let_pass(1)) == [(6900, 1)]


def test_a_split_stop_does_not_cancel_its_own_first_order() -> None:
    market = Trader(copper(volume_max=3))
    market.hold(3)
    market.settle({CU: 7000})
    market.hold(3)
    terms = (market.me, CU, SELL, CLOSEALL, 1, 0, 6900, STOP, BELOW, 6990)
    market.do(commands.PlaceClosingConditional(*terms, cancel_resting_closes=True))
    market.trade(6990)
    assert [order.left for order in market.machine.accounts[market.me].live.values()] == [3, 3]


def test_without_a_buyer_it_waits_for_one_and_causes_no_log_entries(market: Protected) -> None:
    market.place(market.maker, BUY, 2, 6980)
    assert reasons(market.trade(6990)) == ["the book has no counterparty"]
    market.restore()
    assert (market.held(), protection.due_ns(market.machine)) == (3, 0)
    market.place(market.maker, BUY, 9, 6995)
    assert timers.due_ns(market.machine) <= market.machine.time_ns
    assert trades(market.let_pass()) == [(6995, 3)]
    assert market.is_done()


@pytest.mark.parametrize(
    ("limits", "sizes"),
    [((0, 700_000 * MONEY_SCALE, 0), [2, 2, 1]), ((0, 0, 3), [3, 2]), ((1, 0, 0), [5])],
    ids=["turnover", "volume", "live orders"],
)
def test_it_keeps_within_the_limits_of_its_account(
    market: Protected, limits: tuple[int, ...], sizes: list[int]
) -> None:
    market.place(market.me, BUY, 1, 6500)
    market.do(commands.SetAccountLimits(market.me, *limits))
    market.place(market.maker, BUY, 9, 6980)
    assert [order.volume for order in of(OrderAccepted, market.trade(6990))[1:]] == sizes
    assert market.is_done()


def test_it_waits_while_its_account_is_frozen_and_tells_its_owner_once(market: Protected) -> None:
    market.do(commands.FreezeAccount(market.me, FreezeKind.TRADING, False))
    market.place(market.maker, BUY, 9, 6980)
    told = of(ConditionalWaiting, market.trade(6990))
    for _ in range(5):
        told += of(ConditionalWaiting, market.let_pass(8))
    market.restore()
    assert [event.code for event in told] == [rejects.ACCOUNT_FROZEN.code]
    assert protection.due_ns(market.machine) % (8 * 10**9) == 0
    market.do(commands.FreezeAccount(market.me, FreezeKind.NONE))
    market.let_pass(8)
    assert market.is_done()


def test_it_tells_its_owner_about_a_halt(market: Protected) -> None:
    market.trade(7000)
    market.do(commands.SetAccountLimits(market.me, 0, 1, 0))
    market.place(market.maker, BUY, 9, 6980, time_condition=TimeCondition.GTC)
    market.trade(6990)
    market.do(commands.SetInstrumentStatus(CU, InstrumentStatus.SUSPENDED))
    late = market.wait_for(market.me, BELOW, 6995, SELL, 1, offset=CLOSEANY, condition=STOP)
    assert reasons(late) == ["the instrument is not trading now"]


def test_a_liquidation_of_a_part_keeps_the_stop_for_the_rest() -> None:
    market = Trader()
    market.me = market.account(180_000)
    market.hold(5)
    market.attach(stop=6500, profit=0)
    market.place(market.maker, BUY, 9, 6940)
    market.trade(6950)
    market.let_pass(2)
    market.let_pass(2)
    assert 0 < market.held() < 5
    assert market.legs() == [("PENDING", market.held())]


def test_a_plain_stop_closes_the_free_lots_and_waits_for_the_reserved_ones() -> None:
    market = Protected("stop")
    reserving = market.place(market.me, SELL, 2, 7100, offset=CLOSETODAY)[0].order_id
    market.place(market.maker, BUY, 9, 6980)
    (told,) = of(ConditionalWaiting, market.trade(6990))
    assert (market.held(), told.code) == (2, rejects.INSUFFICIENT_POSITION.code)
    market.do(commands.CancelOrder(market.me, reserving))
    market.let_pass(1)
    assert market.is_done()


def test_a_plain_stop_closes_a_position_that_has_shrunk() -> None:
    market = Protected("stop")
    market.place(market.maker, BUY, 9, 6980)
    market.trade(7000)
    market.place(market.maker, BUY, 2, 6999)
    market.place(market.me, SELL, 2, 6999, offset=CLOSETODAY)
    market.trade(6990)
    assert market.is_done()


def test_a_limit_price_beyond_the_days_limit_becomes_that_limit_and_large_orders_are_split() -> None:
    market = Protected("close-all", copper(volume_max=2), price=6000)
    market.trade(6990)
    assert (market.live(), market.legs()[0][0]) == ([(LOWER_LIMIT, 2), (LOWER_LIMIT, 2), (LOWER_LIMIT, 1)], "TRIGGERED")


def test_two_brackets_do_not_take_each_others_place_in_the_queue() -> None:
    market = Protected("bracket")
    market.attach(profit=0)
    market.lock()
    (queued,) = market.machine.accounts[market.me].live
    market.let_pass(8)
    assert list(market.machine.accounts[market.me].live) == [queued]


def test_a_take_profit_without_a_buyer_waits_for_its_price_again_once_the_profit_is_gone() -> None:
    market = Protected("bracket")
    market.trade(7500)
    market.trade(7200)
    market.place(market.maker, BUY, 9, 7100)
    assert trades(market.let_pass()) == []
    assert market.legs() == [("PENDING", 5)] * 2
    assert trades(market.trade(7500)) == [(7500, 1), (7100, 5)]


@pytest.mark.parametrize("waits_for", ["queue", "buyer", "retry"])
def test_a_waiting_stop_ends_with_its_instrument(waits_for: str) -> None:
    market = Protected("stop", copper(expiry_day=20261123))
    if waits_for == "retry":
        market.do(commands.FreezeAccount(market.me, FreezeKind.TRADING, False))
    market.lock() if waits_for == "queue" else market.trade(6990)
    market.settle({CU: 6900})
    assert (market.legs()[0][0], protection.due_ns(market.machine)) == ("CANCELLED", 0)


def test_an_entry_order_cannot_be_moved_past_its_stop_or_its_take_profit() -> None:
    market = Trader()
    order_id = market.enter(2, 6990, 6985, 7010)[0].order_id
    for price in (6985, 7010):
        assert (
            code(market.do(commands.ModifyOrder(market.me, order_id, price_ticks=price))) == rejects.BAD_CONDITION.code
        )
    market.do(commands.ModifyOrder(market.me, order_id, price_ticks=6986))
    assert market.machine.orders[order_id].price_ticks == 6986


@pytest.mark.parametrize("level", [7, 8])
def test_a_close_at_a_locked_limit_queues_behind_the_played_market(level: int) -> None:
    market = Trader(level=level)
    market.hold(5)
    market.settle({CU: 7000})
    market.do(commands.PlaySnapshot(CU, 1, [], [(LOWER_LIMIT, 100)], []))
    market.place(market.me, SELL, 5, LOWER_LIMIT, offset=CLOSE)
    market.do(commands.PlaySnapshot(CU, 2, [], [(LOWER_LIMIT, 2)], [(LOWER_LIMIT, 98, BUY)]))
    assert market.held() == (0 if level == 7 else 5)
    market.do(commands.PlaySnapshot(CU, 3, [], [], [(LOWER_LIMIT, 7, BUY)]))
    assert market.held() == 0


def test_a_stop_above_the_order_limit_is_accepted_and_names_its_orders() -> None:
    market = Trader(copper(volume_max=2))
    for _ in range(3):
        market.hold(1)
    stop = {"account_id": market.me, "instrument_id": CU, "direction": SELL, "offset": CLOSEANY, "price_type": 1}
    stop |= {"price_ticks": 0, "condition": STOP, "comparison": BELOW, "trigger_ticks": 7_000, "client_order_id": "s"}
    market.place(market.maker, BUY, 2, 6_990)
    market.place(market.maker, BUY, 2, 6_990)
    assert code(market.do(commands.PlaceConditional(**stop, volume=4))) == rejects.VOLUME_OUTSIDE_LIMITS.code
    stop["client_order_id"] = "t"
    events = market.do(commands.PlaceConditional(**stop, volume=3)) + market.do(commands.AdvanceClock())
    first, second = of(OrderAccepted, events)
    assert (first.client_order_id, second.client_order_id, market.held()) == ("t", f"t~{second.order_id}", 0)
