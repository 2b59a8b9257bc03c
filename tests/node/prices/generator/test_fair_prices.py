"""Neither a generated book's sizes, nor a restart or a suspension tells a trader where the price will go."""

import math
import random
from statistics import fmean, stdev

import pytest

from node.exchange import commands
from node.exchange.markets.generator_state import TREND
from node.exchange.types import InstrumentStatus
from node.prices.generator.book import GeneratedBook
from node.prices.generator.market import GeneratedMarket
from node.prices.generator.profile import STEP_NS, Profile
from tests.node.exchange.driver import Driver, copper

NO_LIMITS = (1, 10**9)


def t_statistic(values):
    return fmean(values) / (stdev(values) or 1e-9) * math.sqrt(len(values))


@pytest.mark.integration
@pytest.mark.parametrize("spread", [1, 2])
def test_taking_the_thin_side_earns_nothing_even_without_fees(spread):
    rng = random.Random(spread)
    profile = Profile(volatility=0.0005, spread=spread, depth=200, volume=100)
    fair = 2_500.5
    book = GeneratedBook(rng, fair, 1_000)
    gains = {ratio: [] for ratio in range(2, 31)}
    for _ in range(40_000):
        fair += rng.gauss(0, 0.05)
        snapshot = book.snapshot(0, fair, 1, profile, NO_LIMITS)
        bid, bid_lots = snapshot.bids[0]
        ask, ask_lots = snapshot.asks[0]
        for ratio, ticks in gains.items():
            if bid_lots > ratio * ask_lots:
                ticks.append(fair - ask)
            elif ask_lots > ratio * bid_lots:
                ticks.append(bid - fair)
    assert len(gains[8]) > 100
    assert [ratio for ratio, ticks in gains.items() if len(ticks) > 1 and t_statistic(ticks) > 3] == []


@pytest.mark.parametrize("steps", [1, 4])
def test_restarts_after_a_settlement_move_prices_by_nothing_on_average(steps):
    """After one step, the last price is that of the day's first trade, as in a month that nobody follows."""
    exchange = Driver(*(copper(f"SHFE.cu30{month:02}", expiry_day=20300115) for month in range(1, 11)))
    exchange.begin_day()
    exchange.do(commands.SetGenerator(True, 1))
    machine = exchange.machine

    def quote(market):
        snapshots = market.step(machine, machine.time_ns, machine.instruments)
        for snapshot in snapshots:
            exchange.do(snapshot)
        return [(month.played.bid_ticks + month.played.ask_ticks) / 2 for month in machine.instruments.values()]

    root = exchange.do(commands.RegisterUser("root", "$2b$hash", 0x80))[0].user_id
    exchange.do(commands.CreateContest("class", 10**12, by=root))
    moves = []
    closing = quote(GeneratedMarket(1))
    for _ in range(20):
        exchange.settle()
        market = GeneratedMarket(1)
        opening = quote(market)
        moves += [new - old for new, old in zip(opening, closing, strict=True)]
        closing = opening
        for _ in range(steps - 1):
            closing = quote(market)
    assert abs(t_statistic(moves)) < 3


@pytest.mark.parametrize("has_new_leader", [False, True])
@pytest.mark.parametrize("suspended", ["SHFE.cu3001", "SHFE.cu3002"])
def test_a_month_that_was_suspended_during_a_trend_resumes_beside_its_neighbours(suspended, has_new_leader):
    exchange = Driver(*(copper(f"SHFE.cu30{month:02}", expiry_day=20300015 + month * 100) for month in (1, 2, 3)))
    exchange.begin_day()
    exchange.do(commands.SetGenerator(True, 1))
    machine = exchange.machine
    market = GeneratedMarket(1)
    now_ns = machine.time_ns

    def prices_after(steps):
        nonlocal now_ns
        for _ in range(steps):
            now_ns += STEP_NS
            for snapshot in market.step(machine, now_ns, machine.instruments):
                exchange.do(snapshot)
        return {name: month.played.price_ticks for name, month in machine.instruments.items()}

    before = prices_after(2)
    exchange.do(commands.SetInstrumentStatus(suspended, InstrumentStatus.SUSPENDED))
    exchange.do(commands.SetScenario("SHFE.cu", TREND, 30_000, 10))
    assert prices_after(25)[suspended] == before[suspended]
    if has_new_leader:
        market = GeneratedMarket(1)
        prices_after(2)
    exchange.do(commands.SetInstrumentStatus(suspended, InstrumentStatus.ACTIVE))
    changes = [price / before[name] - 1 for name, price in prices_after(1).items()]
    assert min(changes) > 0.02
    assert max(changes) - min(changes) < 0.001


def test_a_month_goes_on_from_its_last_price_after_a_recording():
    played = "SHFE.cu3002"
    exchange = Driver(*(copper(f"SHFE.cu30{month:02}", expiry_day=20300015 + month * 100) for month in (1, 2)))
    exchange.begin_day()
    exchange.do(commands.SetGenerator(True, 1))
    machine = exchange.machine
    market = GeneratedMarket(1)
    now_ns = machine.time_ns

    def price_after(steps):
        nonlocal now_ns
        for _ in range(steps):
            now_ns += STEP_NS
            for snapshot in market.step(machine, now_ns, machine.instruments):
                exchange.do(snapshot)
        return machine.instruments[played].played.price_ticks

    before = price_after(2)
    exchange.do(commands.StartPlayback("a", "ticks.csv", [played], now_ns, now_ns + 1, False, 1_000))
    exchange.do(commands.SetScenario("SHFE.cu", TREND, 30_000, 10))
    assert price_after(25) == before
    exchange.do(commands.StopPlayback("a"))
    assert price_after(1) == pytest.approx(before, rel=0.001)
