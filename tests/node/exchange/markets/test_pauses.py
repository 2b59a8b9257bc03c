"""A played market that has had no quotes reopens at its own first prices (RULES.md, market-pauses)."""

import pytest
from msgspec.structs import asdict

from node.exchange import commands, rejects
from node.exchange.events import ConditionalWaiting, InstrumentSettled, OrderAccepted, TradeExecuted
from node.exchange.levels.rules import NEWEST, NINE, TEN
from node.exchange.markets.snapshot_orders import next_number
from node.exchange.types import Comparison, ConditionType, Offset, Phase, PriceType, TimeCondition
from node.views.messages.render import english
from tests.node.exchange.driver import BUY, HOUR_NS, MINUTE_NS, MONDAY_NS, SELL, Driver, code, copper, of

CU = copper().instrument_id
TEN_O_CLOCK = 10 * 3_600
SESSIONS = commands.SetCalendar(
    "morning",
    "SHFE",
    day=[
        (TEN_O_CLOCK - 60, TEN_O_CLOCK + 60, Phase.CONTINUOUS),
        (TEN_O_CLOCK + 120, TEN_O_CLOCK + 180, Phase.AUCTION_ORDER),
        (TEN_O_CLOCK + 180, TEN_O_CLOCK + 240, Phase.AUCTION_MATCH),
        (TEN_O_CLOCK + 240, TEN_O_CLOCK + 300, Phase.CONTINUOUS),
    ],
)


class Market(Driver):
    def __init__(self, source="", level=NEWEST.level, **terms):
        super().__init__(level=level)
        if "calendar" in terms:
            self.do(SESSIONS)
        self.do(commands.ListMedianInstrument(**asdict(copper(**terms))))
        self.begin_day()
        self.source, self.cu = source, self.machine.instruments[CU]
        self.ada, self.bob = self.account(), self.account()
        if source == "generated":
            self.do(commands.SetGenerator(True))

    def quote(self, bid, *trades):
        """Play a spread of one tick, or no quotes if `bid` is 0."""
        book = ([(bid, 20), (bid - 1, 20)], [(bid + 1, 20), (bid + 2, 20)]) if bid else ([], [])
        events = self.do(commands.PlaySnapshot(CU, next_number(self.machine, CU), *book, list(trades)))
        if self.source == "live":
            self.do(commands.SetLive([CU], True))
        return events

    def stop(self, account_id, trigger):
        terms = PriceType.MARKET, 0, ConditionType.STOP_LOSS, Comparison.AT_OR_BELOW, trigger
        return self.do(commands.PlaceConditional(account_id, CU, SELL, Offset.CLOSEANY, 1, *terms))

    def settled_at(self):
        return of(InstrumentSettled, self.settle())[0].settlement_ticks


def fills(events):
    return [(one.price_ticks, one.volume) for one in of(TradeExecuted, events) if one.buy_order_id or one.sell_order_id]


@pytest.mark.parametrize(("level", "price"), [(NINE.level, 7_000), (TEN.level, 6_800)])
def test_an_order_for_the_opening_fills_at_the_days_first_trade(level, price):
    market = Market(level=level)
    market.place(market.ada, BUY, 10, 7_700)
    assert fills(market.quote(6_810, (6_800, 500, BUY), (6_811, 3, BUY))) == [(price, 10)]
    assert market.cu.day_open_ticks == price


def test_after_a_lost_feed_orders_fill_at_the_first_quotes_and_not_at_what_traded_meanwhile():
    market = Market("live")
    market.quote(7_000, (7_000, 5, SELL))
    market.quote(0)
    market.place(market.ada, BUY, 25, 7_700)
    market.place(market.bob, BUY, 1, 6_850)
    events = market.quote(6_900, (7_050, 30, BUY), (6_840, 30, SELL), (6_900, 1, SELL))
    assert fills(events) == [(6_901, 20), (6_902, 5)]
    assert (market.cu.last_ticks, market.cu.day_low_ticks) == (6_900, 6_840)


def test_the_generators_first_trade_is_no_auction():
    market = Market("generated")
    market.place(market.ada, BUY, 1, 7_700)
    assert fills(market.quote(6_900, (6_895, 5, BUY))) == [(6_901, 1)]


def test_while_quotes_run_the_median_stays():
    market = Market("live")
    market.quote(7_000, (7_000, 5, SELL))
    market.place(market.ada, BUY, 1, 6_990)
    assert fills(market.quote(6_900)) == [(6_990, 1)]


@pytest.mark.parametrize("source", ["generated", "live"])
@pytest.mark.parametrize(("reopening", "sold"), [(6_960, [(6_960, 3)]), (7_000, [])])  # risks of 102% and 96%
def test_a_liquidation_waits_for_quotes_and_ignores_a_low_bid(source, reopening, sold):
    market = Market(source)
    market.quote(7_000, (7_000, 5, SELL))
    trader = market.account(360_000)
    market.place(trader, BUY, 10, 7_001)
    market.place(market.bob, BUY, 1, 7_001)
    market.stop(market.bob, 6_950)
    market.place(market.ada, BUY, 10, 6_500, time_condition=TimeCondition.GTC)
    events = market.settle({CU: 6_900}) + market.let_pass(600)
    assert market.machine.accounts[trader].liquidating and not of(OrderAccepted, events)
    events = market.quote(reopening, (reopening, 1, SELL)) + market.let_pass(1)
    assert fills(events) == sold
    assert not market.machine.accounts[trader].liquidating


@pytest.mark.parametrize("end", [commands.SetGenerator(False), commands.SetLive([CU], False)])
def test_once_the_source_has_ended_a_liquidation_trades_with_users(end):
    market = Market("live" if isinstance(end, commands.SetLive) else "generated")
    market.quote(7_000, (7_000, 5, SELL))
    market.place(market.ada, BUY, 1, 7_001)
    market.quote(0)
    market.place(market.bob, BUY, 1, 6_990)
    market.do(commands.ForceLiquidate(market.ada, "test"))
    assert not fills(market.let_pass(5))
    market.do(end)
    assert fills(market.let_pass(1)) == [(6_990, 1)]


@pytest.mark.parametrize("kind", ["market", "limit", "IOC", "by code", "modified", "modified by client id"])
def test_no_order_trades_before_the_generated_market_has_reopened(kind):
    market = Market("generated")
    market.quote(7_000, (7_000, 5, SELL))
    market.place(market.bob, SELL, 1, 7_012, time_condition=TimeCondition.GTC)
    market.settle()
    waiting = market.order_id(market.place(market.ada, BUY, 1, 6_900, client_order_id="bid"))
    order = {
        "market": commands.PlaceOrder(market.ada, CU, BUY, Offset.OPEN, 1, PriceType.MARKET, 0),
        "limit": commands.PlaceOrder(market.ada, CU, BUY, Offset.OPEN, 1, PriceType.LIMIT, 7_280),
        "IOC": commands.PlaceOrder(market.ada, CU, BUY, Offset.OPEN, 1, PriceType.LIMIT, 7_010, TimeCondition.IOC),
        "by code": commands.PlaceOrder(market.ada, market.cu.code, BUY, Offset.OPEN, 1, PriceType.LIMIT, 7_280),
        "modified": commands.ModifyOrder(market.ada, waiting, 7_280),
        "modified by client id": commands.ModifyOrder(market.ada, 0, 7_280, 0, "bid"),
    }[kind]
    assert code(market.do(order)) == rejects.SETTLEMENT_IN_PROGRESS.code
    market.quote(7_000, (7_000, 1, SELL))
    assert fills(market.do(order)) == [(7_001, 1)]


def test_users_trade_while_a_recording_that_replaced_the_generator_has_no_quotes():
    market = Market("generated")
    market.quote(7_000, (7_000, 5, SELL))
    market.settle()
    now = market.machine.time_ns
    market.do(commands.StartPlayback("a" * 64, "r", [CU], now, now + 10**13, False, 1_000, False))
    market.place(market.bob, SELL, 1, 7_000)
    assert fills(market.place(market.ada, BUY, 1, 7_000)) == [(7_000, 1)]


def test_a_retry_of_a_filled_order_gets_its_result_while_the_generated_market_reopens():
    market = Market("generated")
    market.quote(7_000, (7_000, 5, SELL))
    order = commands.PlaceOrder(market.ada, CU, BUY, Offset.OPEN, 1, PriceType.MARKET, 0, client_order_id="one")
    first = market.order_id(market.do(order))
    market.settle()
    assert market.do(order)[0].order_id == first


def test_a_holiday_does_not_end_a_feed():
    market = Market("live")
    market.quote(7_000, (7_000, 5, SELL))
    market.settle()
    market.settle()
    assert market.cu.played.is_live


def test_users_trades_in_a_pause_trigger_no_stop():
    market = Market("live")
    market.quote(7_000, (6_900, 1, SELL), (7_000, 5, SELL))
    market.place(market.ada, BUY, 2, 7_001)
    market.stop(market.ada, 6_950)
    market.quote(0)
    market.place(market.bob, BUY, 2, 6_900)
    assert fills(market.place(market.account(), SELL, 1, 6_900)) == [(6_900, 1)]
    assert not fills(market.stop(market.ada, 6_940) + market.quote(7_000, (7_000, 1, SELL)) + market.let_pass(1))
    assert fills(market.quote(6_945, (6_945, 1, SELL))) == [(6_945, 1)]


def test_a_stop_that_was_waiting_says_why_and_sells_at_the_first_quotes():
    market = Market("live")
    market.quote(7_000, (7_000, 5, SELL))
    market.place(market.ada, BUY, 1, 7_001)
    market.stop(market.ada, 6_950)
    (waiting,) = of(ConditionalWaiting, market.quote(0, (6_940, 1, SELL)))
    assert english(waiting.detail) == "the book has no counterparty"
    market.quote(0)
    assert not fills(market.place(market.bob, BUY, 1, 6_400) + market.let_pass(5))
    assert fills(market.quote(6_930) + market.let_pass(1)) == [(6_930, 1)]


def test_a_feeds_auction_counts_although_it_comes_after_ours_and_the_old_quotes_do_not():
    market = Market("live", calendar="morning")
    market.quote(7_000, (7_000, 5, SELL))
    market.let_pass(150)
    market.place(market.ada, BUY, 10, 7_700, time_condition=TimeCondition.GFA)
    market.place(market.bob, SELL, 4, 6_300)
    assert not fills(market.let_pass(31)) and market.cu.phase == Phase.AUCTION_MATCH
    assert fills(market.quote(6_800, (6_800, 500, BUY))) == [(6_800, 4), (6_800, 6)]
    assert not of(TradeExecuted, market.quote(6_700, (6_700, 9, BUY)))


@pytest.mark.parametrize("sold", [0, 4])
def test_an_auction_whose_feed_stays_silent_matches_when_trading_begins(sold):
    market = Market("live", calendar="morning")
    market.quote(7_000, (7_000, 5, SELL))
    market.let_pass(150)
    market.place(market.ada, BUY, 10, 7_700, time_condition=TimeCondition.GFA)
    market.place(market.bob, SELL, sold or 1, 7_012 if sold else 7_013)
    assert fills(market.let_pass(100)) == [(7_012, sold)] * bool(sold)
    assert market.cu.phase == Phase.CONTINUOUS and not market.machine.accounts[market.ada].live


def test_an_upgrade_does_not_pause_a_running_market():
    market = Market("generated", NINE.level)
    market.quote(7_000, (7_000, 5, SELL))
    market.place(market.ada, BUY, 1, 7_001)
    market.do(commands.RaiseRules(TEN.level))
    market.do(commands.ForceLiquidate(market.ada, "test"))
    assert fills(market.let_pass(1)) == [(7_000, 1)]


@pytest.mark.parametrize(
    ("source", "level", "price"),
    [("generated", TEN.level, 7_200), ("generated", NINE.level, 7_002), ("live", TEN.level, 7_002)],
)
def test_only_a_generated_day_settles_at_the_current_price(source, level, price):
    market = Market(source, level)
    market.quote(7_000, (7_000, 99, SELL))
    market.quote(7_200, (7_200, 1, SELL))
    market.place(market.ada, BUY, 30, 7_300)  # users do not move it
    assert market.settled_at() == price


def test_a_generated_day_with_sessions_settles_at_its_average():
    market = Market("generated", calendar="morning")
    market.quote(7_000, (7_000, 99, SELL))
    market.quote(7_200, (7_200, 1, SELL))
    market.do(commands.AdvanceClock(), time_ns=MONDAY_NS + HOUR_NS + MINUTE_NS)
    assert market.settled_at() == 7_002


def test_a_day_after_the_generator_is_not_generated():
    market = Market("generated")
    market.quote(7_000, (7_000, 1, SELL))
    market.do(commands.SetGenerator(False))
    market.quote(0)
    assert market.settled_at() == 7_000
    market.quote(7_000, (7_000, 99, SELL))
    market.quote(7_200, (7_200, 1, SELL))
    assert market.settled_at() == 7_002


def test_missed_trades_count_once_in_the_statistics_and_fill_nothing():
    market = Market()
    market.place(market.ada, BUY, 1, 6_950)
    missed = commands.AddMissedTrades(CU, 999, 999 * 6_960, 6_980, 7_050, 6_900)
    assert not fills(market.do(missed) + market.quote(7_010, (7_010, 1, SELL)))
    assert code(market.do(missed)) == rejects.BAD_SNAPSHOT.code
    assert code(market.do(commands.AddMissedTrades(CU, 2_000, 0, 7_000, 7_701, 6_900))) == rejects.BAD_SNAPSHOT.code
    (day,) = of(InstrumentSettled, market.settle())
    assert (day.open_ticks, day.high_ticks, day.low_ticks, day.volume) == (6_980, 7_050, 6_900, 1_000)
    assert day.settlement_ticks == 6_960
