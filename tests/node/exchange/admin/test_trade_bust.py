"""Trade busts (RULES.md, trade-bust). The reference is a second exchange on which the trade never happened."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from node.exchange import commands, rejects
from node.exchange.events import FillReversed, OrderCancelled, RequestRepeated, TradeBusted, TradeExecuted
from node.exchange.machine import Machine
from node.exchange.queries import account_figures, position_figures
from node.exchange.trading_day.settlement import default_price
from node.exchange.types import ConditionalState, Phase
from node.views.messages.render import english
from node.views.quotes import day_of
from tests.node.exchange.busts import DayTrades
from tests.node.exchange.driver import BUY, CLOSE, CLOSETODAY, OPEN, SELL, Driver, code, copper, index_future, of


class Market(Driver):
    """One instrument and four accounts."""

    def __init__(self, terms=None, **options):
        terms = terms or copper()
        self.day_trades, self.name, self.base = DayTrades(), terms.instrument_id, terms.pre_settlement_ticks
        super().__init__(terms, **options)
        self.a, self.b, self.c, self.d = (self.account() for _ in range(4))
        self.begin_day()

    def do(self, command, **options):
        events = super().do(command, **options)
        self.day_trades.observe(events)
        return events

    def trade(self, buyer, seller, lots, away, buy=OPEN, sell=OPEN):
        """Make a trade `away` ticks from the first price, and return its id."""
        self.place(seller, SELL, lots, self.base + away, instrument=self.name, offset=sell)
        (trade,) = of(TradeExecuted, self.place(buyer, BUY, lots, self.base + away, instrument=self.name, offset=buy))
        return trade.trade_id

    def command(self, trade_id, request_id=""):
        return self.day_trades.bust(self.machine, self.name, trade_id, request_id)

    def bust(self, trade_id):
        events = self.do(self.command(trade_id))
        assert isinstance(events[0], TradeBusted), events
        for event in of(FillReversed, events):
            account = self.machine.accounts[event.account_id]
            assert (event.balance_units, event.margin_units) == (account.balance(), account.margin)
        return events

    def figures(self):
        instrument, accounts = self.machine.instruments[self.name], self.machine.accounts.values()
        held = [position_figures(p) for account in accounts for p in account.positions.values() if not p.empty]
        day = (day_of(instrument), instrument.day_open_ticks, default_price(instrument))
        return [account_figures(account) for account in accounts], held, day


@pytest.mark.parametrize("place", range(3))
def test_bust_of_an_opening_trade_leaves_no_trace_in_accounts_or_statistics(place):
    market, reference = Market(index_future()), Market(index_future())
    for number, (lots, away) in enumerate([(2, -900), (3, 5), (1, 700)]):
        market.trade(market.a, market.b, lots, away)
        if number != place:
            reference.trade(market.a, market.b, lots, away)
    market.bust(place + 1)
    assert market.figures() == reference.figures()


def test_bust_of_the_only_trade_restores_the_settlement_price_as_the_last_price():
    market = Market()
    market.bust(market.trade(market.a, market.b, 2, 600))
    assert market.figures() == Market().figures()


@pytest.mark.parametrize("terms", [index_future(), copper("DCE.m2701", product="m", close_today_amount=7)])
@pytest.mark.parametrize("lots", [1, 4])
def test_bust_of_a_close_restores_history_and_todays_lots_at_their_costs(terms, lots):
    market, reference = Market(terms), Market(terms)
    for one in (market, reference):
        one.trade(one.a, one.b, 3, 10)
        one.settle({one.name: one.base + 40})
        one.trade(one.a, one.b, 2, 55)
    market.bust(market.trade(market.b, market.a, lots, 300, CLOSE, CLOSE))
    assert market.figures() == reference.figures()


def test_closed_lots_are_rejected_with_the_equivalent_cash_adjustments():
    market = Market()
    wrong = market.trade(market.a, market.b, 2, 600)
    market.trade(market.c, market.a, 1, 0, sell=CLOSETODAY)
    before = market.figures()
    events = market.do(market.command(wrong))
    assert code(events) == rejects.BUSTED_LOTS_CLOSED.code
    # 2 lots of 5 tonnes, 6,000 yuan above the market, and a fee of 35 yuan each
    assert f"60035 yuan for {market.a} and -59965 yuan for {market.b}" in english(events[0].detail)
    assert market.figures() == before


def test_bust_after_other_lots_were_closed_corrects_the_close_profit():
    market, reference = Market(), Market()
    wrong = market.trade(market.a, market.b, 2, 600)
    for one in (market, reference):
        one.trade(one.a, one.c, 2, 0)
        one.trade(one.d, one.a, 2, 10, sell=CLOSETODAY)
    market.bust(wrong)
    assert market.figures() == reference.figures()


def test_closing_orders_for_the_removed_lots_are_cancelled_newest_first():
    market = Market()
    market.trade(market.a, market.b, 1, 0)
    wrong = market.trade(market.a, market.b, 2, 1)
    orders = [market.order_id(market.place(market.a, SELL, 1, 7_100, offset=CLOSETODAY)) for _ in range(3)]
    assert [event.order_id for event in of(OrderCancelled, market.bust(wrong))] == orders[:0:-1]


@pytest.mark.parametrize(("busted", "average"), [(1, 7_030), (2, 7_040)])
def test_last_hour_average_follows(busted, average):
    market = Market(copper(settlement_rule=1))
    market.trade(market.a, market.b, 1, 100)
    instrument = market.machine.instruments[market.name]
    instrument.hour_volume, instrument.hour_turnover_ticks = instrument.day_volume, instrument.day_turnover_ticks
    market.trade(market.a, market.b, 1, 20)
    market.trade(market.a, market.b, 1, 40)
    market.bust(busted)
    assert default_price(instrument) == average


def test_trade_made_after_the_command_was_built_keeps_the_last_price():
    market, reference = Market(), Market()
    for one in (market, reference):
        one.trade(one.a, one.b, 1, 0)
    command = market.command(market.trade(market.a, market.b, 1, 600))
    for one in (market, reference):
        one.trade(one.c, one.d, 1, 7)
    market.do(command)
    assert market.figures() == reference.figures()


def test_trade_is_busted_once_even_after_a_snapshot():
    market = Market()
    for _ in range(3):
        market.trade(market.a, market.b, 1, 0)
    first, other = market.command(1, "one"), market.command(2, "two")
    market.do(first)
    market.machine = Machine.restore(market.machine.snapshot())
    (repeat,) = market.do(commands.BustTrade(market.name, 1, first.reason, "one", first.by))
    assert isinstance(repeat, RequestRepeated) and repeat.code == 0
    assert code(market.do(replace(first, request_id="", busts_seen=1))) == rejects.TRADE_ALREADY_BUSTED.code
    assert code(market.do(other)) == rejects.CORRECTION_OUTDATED.code
    assert isinstance(market.do(market.command(2, "two"))[0], TradeBusted)


@pytest.mark.parametrize(
    "change",
    [{"volume": 3}, {"price_ticks": 1}, {"buy_fee_units": 10**9}, {"sell_offset": 1}, {"volume": -1}],
)
def test_command_that_contradicts_the_state_changes_nothing(change):
    market = Market()
    command, before = market.command(market.trade(market.a, market.b, 2, 0)), market.figures()
    if "sell_offset" in change:
        change = {**change, "sell_history_volume": 3}
    assert code(market.do(replace(command, **change))) == rejects.BUST_REJECTED.code
    assert market.figures() == before


def test_settled_trade_and_older_rules_are_rejected():
    market, old = Market(), Market(level=6)
    command = market.command(market.trade(market.a, market.b, 2, 0))
    market.settle()
    assert code(market.do(command)) == rejects.TRADE_NOT_FOUND.code
    assert code(old.do(old.command(old.trade(old.a, old.b, 2, 0)))) == rejects.RULES_NOT_RAISED.code


@pytest.mark.parametrize(("level", "protected"), [(8, [3, 2, 0]), (7, [3, 3, 3])])
def test_a_bracket_loses_the_busted_lots_of_its_own_order(level, protected):
    market = Market(level=level)
    market.trade(market.a, market.b, 3, 0)
    other = market.trade(market.a, market.b, 1, 0)
    for lots in (1, 2):
        market.place(market.b, SELL, lots, 7_600)
    entry = commands.PlaceBracketOrder(market.a, market.name, BUY, OPEN, 3, 0, 7_600, stop_loss_ticks=6_500)
    fills = [trade.trade_id for trade in of(TradeExecuted, market.do(entry))]
    (stop,) = market.machine.accounts[market.a].conditionals.values()
    for trade_id, lots in zip((other, *fills), protected, strict=True):
        market.bust(trade_id)
        assert (stop.volume if stop.state == ConditionalState.PENDING else 0) == lots


@pytest.mark.parametrize("busts", [1, 2])
def test_a_stop_that_waits_at_the_limit_stops_selling_the_busted_lots(busts):
    market = Market()
    market.trade(market.a, market.b, 3, 0)
    for lots in (1, 2):
        market.place(market.b, SELL, lots, 7_600)
    entry = commands.PlaceBracketOrder(market.a, market.name, BUY, OPEN, 3, 0, 7_600, stop_loss_ticks=6_500)
    fills = [trade.trade_id for trade in of(TradeExecuted, market.do(entry))]
    market.trade(market.c, market.d, 1, -700)
    live = market.machine.accounts[market.a].live
    assert [order.left for order in live.values()] == [3]
    for trade_id in fills[:busts]:
        market.bust(trade_id)
    market.let_pass(10)
    assert [order.left for order in live.values()] == ([2] if busts == 1 else [])


def test_details_must_be_current_and_possible():
    market = Market()
    command = market.command(market.trade(market.a, market.b, 1, 0))
    assert code(market.do(replace(command, phase_seen=int(Phase.CLOSED)))) == rejects.CORRECTION_OUTDATED.code
    for bars in (command.bars * 7, [(60, 0, 0, *[2**62] * 4)], [(60, 0, 1, 7_000, 6_999, 7_000, 7_000)]):
        assert code(market.do(replace(command, bars=bars))) == rejects.BUST_REJECTED.code
    assert code(Market(level=7).do(command)) == rejects.RULES_NOT_RAISED.code
