"""Settlement corrections (RULES.md, settlement-correction). The reference settled at the right price at once."""

from __future__ import annotations

import random

import pytest

from node.exchange import commands, queries, rejects
from node.exchange.events import (
    InstrumentModified,
    OrderCancelled,
    RequestRepeated,
    SettlementCorrected,
    StatementCorrected,
)
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import Machine
from node.exchange.types import InstrumentStatus, MarginRule, TimeCondition
from tests.node.exchange.admin.test_trade_bust import Market
from tests.node.exchange.contracts.test_listing import modification
from tests.node.exchange.driver import BUY, CLOSE, SELL, YUAN, Driver, code, copper, index_future, of

BY_RATE = {"margin_long_amount": 0, "margin_short_amount": 0, "margin_long_rate": 10**8, "margin_short_rate": 10**8}


def settled(ticks, cash=80_000, level=NEWEST.level, **terms):
    """Settle a day on which the account `thin` bought 2 lots at 7,000 ticks."""
    market = Market(copper(**BY_RATE | terms), level=level)
    market.thin, market.day = market.account(cash), market.machine.trading_day
    market.trade(market.thin, market.b, 2, 0)
    market.trade(market.a, market.c, 3, 5)
    market.trade(market.c, market.d, 1, 5)
    market.settle({market.name: ticks})
    return market


def correct(market, ticks, request_id="", day=0):
    prices = [(market.name, ticks)]
    return market.do(commands.CorrectSettlement(day or market.day, prices, "a typo", request_id, "U00000001"))


def outcome(market):
    machine = market.machine
    instrument, accounts = machine.instruments[market.name], machine.accounts.values()
    return (
        market.figures(),
        [(queries.statements(one), one.liquidating, one.debt, one.withdrawable()) for one in accounts],
        (instrument.pre_settlement_ticks, instrument.lower_limit_ticks, instrument.upper_limit_ticks),
        (machine.settlements.listed, machine.settlements.results, machine.fund.covered),
    )


@pytest.mark.parametrize("seconds", [None, 2])
@pytest.mark.parametrize(("wrong", "right"), [(6_370, 7_000), (7_000, 6_370), (7_010, 6_990), (6_370, 6_400)])
def test_correction_gives_the_result_of_settling_at_the_right_price(wrong, right, seconds):
    market, reference = settled(wrong), settled(right)
    if seconds:
        market.let_pass(seconds)
        assert market.machine.accounts[market.thin].liquidating == (wrong == 6_370)
    market.machine = Machine.restore(market.machine.snapshot())
    for event in of(StatementCorrected, correct(market, right)):
        account = market.machine.accounts[event.account_id]
        assert (event.balance_units, event.margin_units) == (account.balance(), account.margin)
    for one in (market, reference):
        one.let_pass(2)
        one.do(commands.SetInstrumentStatus(one.name, 1))
    assert market.machine.accounts[market.thin].liquidating == (right < 6_500)
    if right > 6_500 or not seconds or wrong > 6_500:  # otherwise the liquidation's order has an earlier price
        assert outcome(market) == outcome(reference)


@pytest.mark.parametrize(("wrong", "right"), [(6_300, 7_000), (7_000, 6_300)])
def test_debts_and_withheld_profits_follow(wrong, right):
    small = {"margin_long_rate": 10**7, "margin_short_rate": 10**7}
    market, reference = settled(wrong, 10_000, **small), settled(right, 10_000, **small)
    correct(market, right)
    for one, other in zip(market.machine.accounts.values(), reference.machine.accounts.values(), strict=True):
        assert (queries.statements(one), one.debt) == (queries.statements(other), other.debt)
        assert one.withdrawable() <= other.withdrawable()
        assert one.withdrawable() == other.withdrawable() or not market.machine.fund.covered
    assert market.machine.fund.covered == (right == 7_000)
    assert market.machine.fund.debts == (60_035 * YUAN if right == 6_300 else 0)


def test_liquidation_by_an_administrator_continues():
    market = settled(6_370)
    market.do(commands.ForceLiquidate(market.a, "by order"))
    correct(market, 7_000)
    assert market.machine.accounts[market.a].liquidating


def test_orders_outside_the_new_limits_are_cancelled():
    market = settled(6_900)
    outside, _ = (market.order_id(market.place(market.a, BUY, 1, ticks)) for ticks in (6_250, 6_300))
    events = correct(market, 7_000)
    assert [event.order_id for event in of(OrderCancelled, events)] == [outside]
    assert events[0].cancelled_orders == 1


def test_price_must_be_new_and_within_the_limits_of_the_settled_day():
    market = settled(6_370)
    for ticks in (6_370, 6_299, 7_701):
        assert code(correct(market, ticks)) == rejects.BAD_SETTLEMENT_PRICE.code
    assert isinstance(correct(market, 7_700, "one")[0], SettlementCorrected)
    assert isinstance(correct(market, 7_700, "one")[0], RequestRepeated)
    assert isinstance(correct(market, 6_300)[0], SettlementCorrected)


def test_a_trade_or_the_next_settlement_makes_the_price_final():
    traded, later, expired = settled(7_010), settled(7_010), settled(7_010, expiry_day=20261123)
    traded.trade(traded.b, traded.a, 1, 0, CLOSE, CLOSE)
    later.place(later.a, SELL, 1, 7_020)
    later.settle({later.name: 7_010})
    for market in (traded, later, expired):
        assert code(correct(market, 7_000)) == rejects.SETTLEMENT_FINAL.code


@pytest.mark.parametrize(("wrong", "right"), [(6_900, 7_000), (7_000, 6_900)])
def test_the_markets_own_trades_do_not_make_the_price_final(wrong, right):
    market, reference = settled(wrong, 200_000), settled(right, 200_000)
    for one in (market, reference):
        one.do(commands.PlaySnapshot(one.name, 1, [(6_940, 5)], [(6_960, 5)], [(6_950, 3, BUY)]))
    market.machine = Machine.restore(market.machine.snapshot())
    changes = of(StatementCorrected, correct(market, right))
    assert changes and all(one.balance_units == market.machine.accounts[one.account_id].balance() for one in changes)
    assert outcome(market) == outcome(reference)
    market.place(market.a, BUY, 1, 6_960)
    assert code(correct(market, wrong)) == rejects.SETTLEMENT_FINAL.code


@pytest.mark.parametrize("level", [12, 13])
def test_a_price_can_be_corrected_after_its_liquidation_is_busted(level):
    market, reference = settled(6_370, level=level), settled(7_000, level=level)
    market.trade(market.a, market.d, 1, -600)
    market.place(market.b, BUY, 2, 6_400)
    market.let_pass(2)
    assert not market.machine.accounts[market.thin].margin
    market.do(commands.SetInstrumentStatus(market.name, InstrumentStatus.SUSPENDED))
    for _, trade_id in list(market.day_trades.trades):
        assert code(correct(market, 7_000)) == rejects.SETTLEMENT_FINAL.code
        market.bust(trade_id)
    market.let_pass(2)
    events = correct(market, 7_000)
    if level == 12:
        assert code(events) == rejects.SETTLEMENT_FINAL.code
    else:
        market.let_pass(2)
        assert outcome(market) == outcome(reference)


def with_later_months(terms, ticks):
    """Settle a day on which only the first of three months traded. Accounts hold the other two from the day before."""
    market = Market(terms(expiry_day=20270115))
    market.later = [f"{market.name[:-1]}{month}" for month in (2, 3)]
    for name, limit in zip(market.later, (10**8, 10**7), strict=True):
        price = market.base + 333
        market.do(terms(instrument_id=name, pre_settlement_ticks=price, limit_up_rate=limit, expiry_day=20270315))
        market.place(market.c, BUY, 1, price, instrument=name)
        market.place(market.d, SELL, 1, price, instrument=name)
    market.settle()
    market.day = market.machine.trading_day
    market.trade(market.a, market.b, 1, 0)
    market.settle({market.name: market.base + ticks})
    return market


def prices(market):
    return [(one.pre_settlement_ticks, one.settlement_source) for one in market.machine.instruments.values()]


@pytest.mark.parametrize("terms", [copper, index_future])
def test_derived_prices_follow_every_correction(terms):
    market = with_later_months(terms, -500)
    for right in (400, 20):  # the first moves the last month to its limit
        market.machine = Machine.restore(market.machine.snapshot())
        assert len(of(SettlementCorrected, correct(market, market.base + right))) == 3
        reference = with_later_months(terms, right)
        assert (prices(market), outcome(market)) == (prices(reference), outcome(reference))


def test_a_derived_price_that_was_set_or_is_final_stays():
    market = with_later_months(copper, -100)
    named, traded = market.later
    market.do(commands.CorrectSettlement(market.day, [(named, 7_300)], "a typo", "", "U00000001"))
    market.place(market.a, BUY, 1, 7_200, instrument=traded)
    market.place(market.b, SELL, 1, 7_200, instrument=traded)
    assert [one.instrument_id for one in of(SettlementCorrected, correct(market, 7_000))] == [market.name]


@pytest.mark.parametrize("by_hand", [False, True])
@pytest.mark.parametrize("level", [7, 8])
def test_narrowed_limits_do_not_block_the_settlement(level, by_hand):
    market = Market(level=level)
    day = market.machine.trading_day
    market.trade(market.a, market.b, 1, 0 if by_hand else 600)
    if by_hand:
        market.do(commands.SetSettlementPrices(day, [(market.name, 7_600)]))
    market.do(modification(market, limit_up_rate=10**7))
    market.do(commands.SettleDay(day))
    assert (market.machine.trading_day > day) == (level == 8)
    assert market.machine.instruments[market.name].pre_settlement_ticks == (7_070 if level == 8 else 7_000)


def settled_within_narrowed_limits(ticks, level):
    """Settle a day whose limits were narrowed to 1% after a trade `ticks` away from 7,000."""
    market = Market(level=level)
    market.day = market.machine.trading_day
    market.trade(market.a, market.b, 1, ticks)
    market.do(modification(market, limit_up_rate=10**7, limit_down_rate=10**7))
    market.settle()
    return market


@pytest.mark.parametrize("sign", [1, -1])
@pytest.mark.parametrize("level", [13, 14])
def test_a_correction_reaches_the_traded_prices_beyond_narrowed_limits(level, sign):
    market = settled_within_narrowed_limits(sign * 600, level)
    assert code(correct(market, 7_000 + sign * 601)) == rejects.BAD_SETTLEMENT_PRICE.code
    correct(market, 7_000 + sign * 600)
    assert market.machine.instruments[market.name].pre_settlement_ticks == 7_000 + sign * (600 if level == 14 else 70)


def settled_against_the_market(level):
    """Settle at 6,400 a day on which a user bought 2 lots from the market account at 7,001."""
    market = Market(level=level)
    market.day = market.machine.trading_day
    market.do(commands.PlaySnapshot(market.name, 1, [(6_999, 5)], [(7_001, 5)], []))
    market.place(market.a, BUY, 2, 7_001)
    market.settle({market.name: 6_400})
    return market


@pytest.mark.parametrize(("level", "profit"), [(13, -60_100), (14, -100)])
def test_the_total_profit_follows(level, profit):
    market = settled_against_the_market(level)
    correct(market, 7_000)
    assert market.machine.settlements.results[market.day].profit_units == profit * YUAN


def test_a_corrected_statement_follows_the_reservation_of_a_locking_order():
    rates = {"margin_long_amount": 0, "margin_short_amount": 0, "margin_long_rate": 10**8, "margin_short_rate": 10**8}
    driver = Driver(copper(**rates))
    admin = driver.do(commands.RegisterUser("root", "$2b$hash", 0x80))[0].user_id
    day, alice, bob = driver.begin_day(), driver.account(), driver.account()
    driver.place(bob, -1, 2, 7_000)
    driver.place(alice, 1, 2, 7_000)
    driver.place(alice, -1, 3, 7_300, time_condition=int(TimeCondition.GTC))
    driver.settle({"SHFE.cu2701": 6_900})
    driver.do(commands.CorrectSettlement(day, [("SHFE.cu2701", 7_100)], "a typo", by=admin))
    account = driver.machine.accounts[alice]
    assert queries.statements(account)[-1].available == account.available() == 99_004_125_000


def test_a_correction_reports_each_side_at_its_own_margin_rate():
    market = settled(7_000, margin_short_rate=2 * 10**8)
    margins = {event.account_id: event.margin_units for event in of(StatementCorrected, correct(market, 7_100))}
    # Two lots of 5 tons at 71,000 are worth 710,000. The buyer needs 10% of that, and the seller 20%.
    assert (margins[market.thin], margins[market.b]) == (71_000 * YUAN, 142_000 * YUAN)


@pytest.mark.parametrize("seed", range(20))
def test_later_rates_and_new_lots_do_not_change_a_corrected_statement(seed):
    def margins(rng):
        rates = {f"margin_{side}_rate": rng.randint(5, 20) * 10**7 for side in ("long", "short")}
        return rates | {f"margin_{side}_amount": rng.choice((0, 20_000 * YUAN)) for side in ("long", "short")}

    def hedged(ticks):
        """Settle a day on which `a` bought one month and sold another. Then change the rates, and sell more."""
        rng = random.Random(seed)
        terms = margins(rng) | {"margin_rule": int(rng.choice(list(MarginRule)))}
        market, other = Market(copper(**terms)), "SHFE.cu2702"
        market.do(copper(**terms, instrument_id=other))
        market.day = market.machine.trading_day
        market.trade(market.a, market.b, rng.randint(1, 3), 0)
        lots = rng.randint(1, 3)
        market.place(market.a, SELL, lots, 7_000, instrument=other)
        market.place(market.c, BUY, lots + 9, 7_000, instrument=other, time_condition=int(TimeCondition.GTC))
        market.settle({market.name: ticks, other: 7_000})
        assert isinstance(market.do(modification(market, **margins(rng)))[0], InstrumentModified)
        market.place(market.a, SELL, rng.randint(1, 9), 7_000, instrument=other)
        market.machine = Machine.restore(market.machine.snapshot())
        return market

    def statement(market, account_id):
        return queries.statements(market.machine.accounts[account_id])[-1]

    market, reference = hedged(6_500), hedged(7_400)
    before = {account_id: statement(market, account_id).margin for account_id in (market.a, market.b)}
    changes = of(StatementCorrected, correct(market, 7_400))
    assert {event.account_id for event in changes} == before.keys()
    for event in changes:
        right = statement(reference, event.account_id)
        assert statement(market, event.account_id) == right
        assert before[event.account_id] + event.margin_change_units == right.margin  # as the history computes it
        assert event.margin_units == reference.machine.accounts[event.account_id].margin


@pytest.mark.parametrize("seed", range(30))
def test_a_corrected_statement_counts_the_lots_and_orders_of_its_settlement(seed):
    rng = random.Random(seed)
    terms = BY_RATE | {"margin_rule": int(MarginRule.LARGER_SIDE)}
    market, other = Market(copper(**terms)), "SHFE.cu2702"
    market.do(copper(**terms, instrument_id=other))
    market.day = market.machine.trading_day
    long_lots = rng.randint(2, 4)
    short_lots = rng.randint(2, 4)
    ordered_lots = rng.randint(0, 1)
    market.trade(market.a, market.b, long_lots, 0)
    market.place(market.a, SELL, short_lots, 7_000, instrument=other)
    market.place(market.c, BUY, short_lots, 7_000, instrument=other)
    if ordered_lots:
        market.place(market.a, SELL, ordered_lots, 7_200, instrument=other, time_condition=int(TimeCondition.GTC))
    market.settle({market.name: 6_500, other: 7_000})

    account = market.machine.accounts[market.a]
    reserved_fee = account.frozen_fee
    closed_lots = rng.randint(0, short_lots)
    if closed_lots:
        market.place(market.c, SELL, closed_lots, 7_000, instrument=other, offset=CLOSE)
        market.place(market.a, BUY, closed_lots, 7_000, instrument=other, offset=CLOSE)
    assert account.positions[other].short.volume == short_lots - closed_lots
    market.place(market.a, SELL, rng.randint(1, 3), 7_300, instrument=other)

    margin_per_tick = 5 * YUAN  # 10% of 5 tons, at 10 yuan a tick
    for ticks in (7_400, 6_800):
        market.machine = Machine.restore(market.machine.snapshot())
        assert of(StatementCorrected, correct(market, ticks))
        statement = queries.statements(market.machine.accounts[market.a])[-1]
        long_ticks = long_lots * ticks
        short_ticks = short_lots * 7_000
        assert statement.margin == max(long_ticks, short_ticks) * margin_per_tick
        held = max(long_ticks, short_ticks + ordered_lots * 7_200) * margin_per_tick
        assert statement.available == statement.balance - held - reserved_fee
