"""A snapshot is played as orders in the real book, and users trade against it (RULES.md, market-snapshots)."""

from __future__ import annotations

from typing import Any

import pytest

from node.exchange import commands, rejects
from node.exchange.events import AuctionMatched, CommandRejected, Event, MarketFunded, TradeExecuted
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import Machine
from node.exchange.markets import market_account, snapshot_orders
from node.exchange.queries import totals
from node.exchange.types import MARKET_ACCOUNT, InstrumentStatus
from tests.node.exchange.busts import DayTrades
from tests.node.exchange.driver import BUY, CLOSETODAY, IOC, SELL, YUAN, Driver, copper
from tests.node.exchange.object_graph import differences

CU = "SHFE.cu2701"
Levels = list[tuple[int, int]]


class Market(Driver):
    def __init__(self, level: int = NEWEST.level, **terms: Any) -> None:
        super().__init__(copper(**terms), level=level)
        self.begin_day()
        self.instrument = self.machine.instruments[CU]

    def play(
        self, bids: Levels, asks: Levels, *trades: tuple[int, int, int], depth: int = 1, **fields: int
    ) -> list[Event]:
        number = snapshot_orders.next_number(self.machine, CU)
        return self.do(commands.PlaySnapshot(CU, number, bids, asks, list(trades), depth=depth, **fields))

    def levels(self, direction: int, count: int = 20) -> Levels:
        return [level[:2] for level in self.instrument.book.depth(direction, count)]


def fills(events: list[Event], account_id: str) -> Levels:
    return [
        (event.price_ticks, event.volume)
        for event in events
        if isinstance(event, TradeExecuted) and account_id in (event.buy_account_id, event.sell_account_id)
    ]


def test_without_users_the_book_and_the_statistics_equal_the_snapshot() -> None:
    market = Market()
    events = market.play([(6999, 10), (6998, 4)], [(7000, 7)], depth=5, open_interest=500)
    assert MarketFunded(market_account.DEPOSIT_UNITS) in events
    events = market.play([(7001, 3)], [(7003, 2)], (6998, 30, SELL), (7002, 5, BUY), depth=5, open_interest=510)
    assert fills(events, MARKET_ACCOUNT) == [(6998, 30), (7002, 5)]
    assert (market.levels(BUY), market.levels(SELL)) == ([(7001, 3)], [(7003, 2)])
    day = market.instrument
    assert (day.last_ticks, day.day_low_ticks, day.day_volume, day.open_interest) == (7002, 6998, 35, 510)
    assert not market.machine.orders
    assert not market.machine.accounts


def test_a_snapshot_is_played_once() -> None:
    market = Market()
    command = commands.PlaySnapshot(CU, 1, [], [], [(7000, 5, BUY)])
    market.do(command)
    (again,) = market.do(command)
    assert isinstance(again, CommandRejected)
    assert again.code == rejects.SNAPSHOT_OUT_OF_ORDER.code
    assert market.instrument.day_volume == 5


@pytest.mark.parametrize(
    ("bids", "asks", "trades"),
    [
        ([(7000, 1)], [(7000, 1)], []),
        ([(6998, 1), (6999, 1)], [], []),
        ([], [(7000, 0)], []),
        ([], [], [(7000, 1, 0)]),
        ([], [], [(7000, 10**12, 1)]),
        ([(7000 - n, 1) for n in range(11)], [], []),
    ],
)
def test_an_impossible_snapshot_is_refused(bids: Levels, asks: Levels, trades: list[tuple[int, int, int]]) -> None:
    market = Market()
    (refusal,) = market.play(bids, asks, *trades)
    assert isinstance(refusal, CommandRejected)
    assert refusal.code == rejects.BAD_SNAPSHOT.code
    assert market.instrument.played is None


def test_an_order_waits_behind_the_lots_that_were_there_and_ahead_of_later_ones() -> None:
    market = Market()
    alice = market.account()
    market.play([(6999, 10)], [(7000, 10)])
    market.place(alice, BUY, 2, 6999)
    assert fills(market.play([(6999, 50)], [(7000, 10)], (6999, 9, SELL)), alice) == []
    assert fills(market.play([(6999, 50)], [(7000, 10)], (6999, 2, SELL)), alice) == [(6999, 1)]
    assert market.levels(BUY) == [(6999, 51)]


def test_cancellations_come_from_the_end_of_the_queue() -> None:
    market = Market()
    alice = market.account()
    market.play([(6999, 10)], [(7000, 10)])
    market.place(alice, BUY, 1, 6999)
    market.play([(6999, 30)], [(7000, 10)])
    market.play([(6999, 10)], [(7000, 10)])
    assert fills(market.play([(6999, 8)], [(7000, 10)], (6999, 2, SELL)), alice) == []
    market.play([(6999, 3)], [(7000, 10)])
    assert fills(market.play([(6999, 3)], [(7000, 10)], (6999, 4, SELL)), alice) == [(6999, 1)]


def test_a_trade_or_a_quote_beyond_an_order_fills_it_up_to_that_size() -> None:
    market = Market()
    alice = market.account()
    market.play([(6999, 10)], [(7000, 10)])
    market.place(alice, BUY, 9, 6999)
    assert fills(market.play([(6998, 5)], [(7000, 10)], (6998, 3, SELL)), alice) == [(6999, 3)]
    assert fills(market.play([(6997, 5)], [(6998, 4)]), alice) == [(6999, 4)]


def test_taken_lots_return_gradually_and_are_forgotten_when_the_price_moves() -> None:
    market = Market()
    alice = market.account()
    market.play([(6999, 10)], [(7000, 64)])
    assert fills(market.place(alice, BUY, 64, 7000, time_condition=IOC), alice) == [(7000, 64)]
    sizes = []
    for _ in range(3):
        market.play([(6999, 10)], [(7000, 64)])
        sizes += market.levels(SELL)
    assert sizes == [(7000, 2), (7000, 4), (7000, 6)]
    market.play([(7000, 10)], [(7001, 5)])
    market.play([(6999, 10)], [(7000, 64)])
    assert market.levels(SELL, 1) == [(7000, 64)]


def test_levels_out_of_sight_stay_and_filler_completes_five() -> None:
    market = Market()
    market.play([(6990, 77)], [], filler_lots=5)
    market.play([(6992, 1)], [], filler_lots=5)
    assert market.levels(BUY, 5) == [(6992, 1), (6991, 5), (6990, 77), (6989, 5), (6988, 5)]
    assert market.levels(SELL) == []
    market.play([(7001, 1)], [])
    assert market.levels(BUY) == [(7001, 1), (6992, 1), (6991, 5)]


def test_the_market_pays_what_users_win_and_open_interest_includes_their_lots() -> None:
    market = Market()
    alice, bob = market.account(), market.account()
    market.play([(6999, 10)], [(7000, 10)], open_interest=100)
    market.place(alice, BUY, 2, 7000)
    assert market.instrument.open_interest == 102
    assert fills(market.place(bob, SELL, 5, 6999), bob) == [(6999, 2), (6999, 3)]  # the market closes, then opens
    assert market.instrument.open_interest == 105
    market.play([(7009, 10)], [(7010, 10)], (7009, 1, SELL), open_interest=90)
    market.place(alice, SELL, 2, 7009, offset=CLOSETODAY)
    assert market.instrument.open_interest == 95
    won = (2 * 9 - 5 * 10) * 50 * YUAN
    assert market_account.profit_units(market.machine.instruments) == -won
    assert totals(market.machine).balance == sum(one.balance() for one in market.machine.accounts.values())
    market.settle({CU: 7005})
    assert (market.levels(BUY), market.levels(SELL)) == ([], [])


def test_an_expiry_closes_the_markets_position() -> None:
    market = Market(expiry_day=20261123)
    market.play([(6999, 10)], [(7000, 10)], open_interest=100)
    market.place(market.account(), BUY, 2, 7000)
    market.settle({CU: 7010})
    assert market.instrument.open_interest == 0
    assert market_account.profit_units(market.machine.instruments) == -2 * 10 * 50 * YUAN


def test_an_auction_matches_the_recorded_volume_and_users_orders() -> None:
    market = Market()
    alice = market.account()
    market.do(commands.SetInstrumentStatus(CU, int(InstrumentStatus.AUCTION)))
    market.place(alice, BUY, 3, 7050)
    market.play([(7009, 4)], [(7011, 6)], (7010, 100, BUY))
    events = market.do(commands.SetInstrumentStatus(CU, int(InstrumentStatus.ACTIVE)))
    assert AuctionMatched(CU, 7010, 100) in events
    assert fills(events, alice) == [(7010, 3)]


def test_prices_outside_the_limits_are_dropped_and_a_closed_instrument_ignores_snapshots() -> None:
    market = Market()
    market.play([(7700, 1)], [(7701, 1)], (7701, 1, BUY))
    assert (market.levels(BUY), market.levels(SELL), market.instrument.day_volume) == ([(7700, 1)], [], 0)
    market.do(commands.SetInstrumentStatus(CU, int(InstrumentStatus.CLOSED)))
    market.play([(7000, 1)], [], (7000, 1, BUY))
    assert (market.levels(BUY), market.instrument.day_volume) == ([(7700, 1)], 0)
    market.play([], [])
    assert market.levels(BUY) == []


def test_queue_positions_and_taken_lots_survive_a_snapshot_of_the_state() -> None:
    market = Market()
    alice = market.account()
    market.play([(6999, 10)], [(7000, 10)], filler_lots=3)
    market.place(alice, BUY, 1, 6999)
    market.place(alice, BUY, 6, 7000)
    market.play([(6999, 30)], [(7000, 10)], filler_lots=3)
    assert differences(market.machine, Machine.restore(market.machine.snapshot())) == []


@pytest.mark.parametrize("busted", [1, 2, 3])
def test_a_trade_with_the_market_can_be_busted(busted: int) -> None:
    """The driver checks after the bust that money is conserved and that the open interest adds up."""
    market, day = Market(), DayTrades()
    alice, bob = market.account(), market.account()
    market.play([(6999, 10)], [(7000, 10)], open_interest=100)
    day.observe(market.place(alice, BUY, 2, 7000))
    day.observe(market.place(bob, SELL, 5, 6999))
    events = market.do(day.bust(market.machine, CU, busted))
    assert [type(event).__name__ for event in events] == ["TradeBusted", "FillReversed", "BarsCorrected"]
    assert market.instrument.open_interest == 100 + {1: 5, 2: 3, 3: 2}[busted]


@pytest.mark.parametrize(("level", "shown", "returned"), [(7, 1, 64), (8, 1, 2), (8, 5, 10), (8, 48, 96)])
def test_taken_lots_return_at_the_same_rate_on_every_level(level: int, shown: int, returned: int) -> None:
    market = Market(level)
    alice = market.account()
    market.play([(6999, 10)], [(7000, shown)])
    market.place(alice, BUY, 200, 7000)
    later = [fills(market.play([(6999, 10)], [(7000, shown)]), alice) for _ in range(64)]
    assert sum(lots for filled in later for _, lots in filled) == returned
