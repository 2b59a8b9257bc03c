"""The market checker expects one bar per trading day when a period spans a settlement."""

from __future__ import annotations

from decimal import Decimal

import msgspec
import pytest

from chaos.checkers.market import PERIOD_NS, Market
from chaos.records.evidence import Begin, Step
from chaos.records.history import Pushed
from chaos.records.replicated_log import Entry
from node.exchange.commands import AdvanceClock
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import Machine
from node.history.rows import Recorder
from node.views.candles import Bar, Candles
from tests.node.exchange.driver import BUY, MONDAY_NS, SELL, Driver, index_future


def shown(bar: Bar) -> Pushed:
    """Return a bar as it is pushed to a client. The bar's money is in units of 0.0001."""
    fields = msgspec.structs.asdict(bar)
    for name in ("open", "high", "low", "close", "turnover"):
        fields[name] = Decimal(fields[name]) / 10_000
    return Pushed(1.0, "ada", fields | {"type": "kline", "closed": True})


def traded(level: int = NEWEST.level) -> tuple[Market, list[Bar]]:
    """Trade three lots before a settlement and two after it, within one period. Return the checker and the closed
    bars.
    """
    driver = Driver(index_future(), level=level)
    buyer, seller = driver.account(), driver.account()
    driver.do(AdvanceClock(), time_ns=MONDAY_NS - MONDAY_NS % PERIOD_NS + PERIOD_NS)
    for lots in (3, 2):
        driver.place(seller, SELL, lots, 19_000 + lots, instrument="CFFEX.IF2701")
        driver.place(buyer, BUY, lots, 19_000 + lots, instrument="CFFEX.IF2701")
        if lots == 3:
            driver.settle()
    driver.do(AdvanceClock(), time_ns=driver.machine.time_ns + PERIOD_NS)
    judge, machine, candles = Market(), Machine(), Candles()
    candles.closed = []
    recorder = Recorder(candles)
    judge.begin(Begin(machine, {}))
    for index, time_ns, raw in driver.log:
        results = machine.apply(index, time_ns, [raw])
        recorder.observe(index, time_ns, [raw], results, [])
        judge.step(Step(Entry(index, 1, time_ns, [raw], ["n1"], [], 1), (), results, machine, ""))
    return judge, [bar for bar in candles.closed if bar.period * 10**9 == PERIOD_NS]


@pytest.mark.parametrize(("level", "begins"), [(2, 1), (3, 2)])
def test_a_settlement_closes_the_bars_of_its_day(level: int, begins: int) -> None:
    judge, bars = traded(level)
    assert [bar.volume for bar in bars] == [3, 2]
    assert len({bar.start_ns for bar in bars}) == begins
    for line, bar in enumerate(bars):
        judge.record(line, shown(bar))
    judge.finish()
    assert judge.violations == []


@pytest.mark.parametrize("volume", [5, 1], ids=["both days", "too little"])
def test_bar_matching_neither_day_is_rejected(volume: int) -> None:
    judge, bars = traded()
    judge.record(1, shown(msgspec.structs.replace(bars[0], volume=volume)))
    judge.finish()
    assert [violation.judge for violation in judge.violations] == ["market"]
