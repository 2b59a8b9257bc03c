"""Which imported bars and ticks the exchange accepts, skips and rejects."""

from __future__ import annotations

import pytest

from node.exchange import rejects
from node.exchange.commands import ImportBars, ImportTicks, RaiseRules, RemoveImport
from node.exchange.events import ImportRemoved
from node.exchange.machine import Machine
from node.exchange.markets import history_import
from node.exchange.markets.history_import import ALL_PERIODS, DAILY, SHORTEST, TOO_LATE
from node.exchange.trading_day.calendar import day_number, moment
from node.views.messages.render import english
from tests.node.exchange.driver import BUY, SELL, Driver, code, copper

CU = "SHFE.cu2701"
THURSDAY, FRIDAY, TODAY = 20261119, 20261120, 20261123
FROM_MINUTES = ALL_PERIODS & ~SHORTEST


def at(day, seconds=9 * 3_600):
    return moment(day_number(day), seconds)


def bar(start_ns, prices=(20, 30, 10, 20), volume=1):
    return (start_ns, *prices, volume, 0, 0)


def bars(*days, period=60):
    return ImportBars(CU, period, [(day, [bar(at(day, 0) if period == 86_400 else at(day))]) for day in days])


def tick(time_ns, bids=((10, 1),), trades=()):
    return (time_ns, list(bids), [], list(trades), 0, 0, 0, 0, 0, 0, False)


@pytest.fixture
def exchange():
    driver = Driver(copper())
    driver.begin_day()
    return driver


def periods(exchange, command):
    return exchange.do(command)[0].periods


def trade(exchange):
    exchange.place(exchange.account(), BUY, 1, 7_000)
    exchange.place(exchange.account(), SELL, 1, 7_000)


def test_each_period_of_a_day_is_imported_once_also_after_a_snapshot(exchange):
    assert periods(exchange, bars(THURSDAY, period=86_400)) == [DAILY]
    assert periods(exchange, bars(THURSDAY, FRIDAY)) == [FROM_MINUTES & ~DAILY, FROM_MINUTES]
    exchange.machine = Machine.restore(exchange.machine.snapshot())
    assert exchange.machine.imports.rows == 3
    assert periods(exchange, bars(THURSDAY, FRIDAY)) == [0, 0]
    assert periods(exchange, bars(FRIDAY, period=3)) == [SHORTEST]


def test_imports_end_where_the_instruments_own_history_begins(exchange):
    assert periods(exchange, bars(TODAY, TODAY + 1, period=300)) == [FROM_MINUTES & ~DAILY & ~2, TOO_LATE]
    trade(exchange)
    assert periods(exchange, bars(TODAY)) == [TOO_LATE]
    exchange.settle()
    exchange.settle()
    assert periods(exchange, bars(FRIDAY, TODAY, TODAY + 1, TODAY + 2)) == [FROM_MINUTES, *[TOO_LATE] * 3]
    assert exchange.do(ImportTicks(CU, TODAY, [tick(at(TODAY))]))[0].too_late


def test_settled_days_without_trades_can_be_filled_in(exchange):
    exchange.settle()
    assert periods(exchange, bars(TODAY)) == [FROM_MINUTES]


def test_days_settled_before_the_upgrade_count_as_the_exchanges_own():
    exchange = Driver(copper(), level=6)
    exchange.begin_day()
    trade(exchange)
    exchange.settle()
    assert code(exchange.do(bars(FRIDAY))) == rejects.RULES_NOT_RAISED.code
    exchange.do(RaiseRules(7))
    assert periods(exchange, bars(FRIDAY, TODAY)) == [FROM_MINUTES, TOO_LATE]


def test_an_interrupted_tick_import_resumes(exchange):
    ticks = [tick(at(FRIDAY, 9 * 3_600 + second)) for second in range(9)]
    counts = [exchange.do(ImportTicks(CU, FRIDAY, ticks[:end]))[0].count for end in (6, 9, 9)]
    assert counts == [6, 3, 0]
    assert periods(exchange, bars(FRIDAY, period=3)) == [FROM_MINUTES]  # the ticks have made the 3-second bars


@pytest.mark.parametrize(
    ("command", "words"),
    [
        (bars(FRIDAY, period=120), "period must be one of"),
        (bars(), "bar_count"),
        (bars(FRIDAY, THURSDAY), "20261119 is out of order"),
        (ImportBars(CU, 60, [(20261131, [bar(at(FRIDAY))])]), "valid date"),
        (
            ImportBars(CU, 60, [(FRIDAY, [bar(at(FRIDAY))] * 2)]),
            "row 2: the time must be later than that of the previous row",
        ),
        (ImportBars(CU, 60, [(FRIDAY, [bar(at(FRIDAY) // 10**6)])]), "row 1: the time"),
        (ImportBars(CU, 60, [(FRIDAY, [bar(at(FRIDAY) + 1)])]), "multiple of 60 s"),
        (ImportBars(CU, 86_400, [(FRIDAY, [bar(at(FRIDAY))])]), "midnight"),
        (ImportBars(CU, 60, [(FRIDAY, [bar(at(FRIDAY), (20, 30, 10, 31))])]), "between low and high"),
        (ImportBars(CU, 60, [(FRIDAY, [bar(at(FRIDAY), volume=0)])]), "lots must be 1 to"),
        (ImportTicks(CU, FRIDAY, [tick(at(FRIDAY), [(10, 1), (20, 1)])]), "best price first"),
        (ImportTicks(CU, FRIDAY, [tick(at(FRIDAY), trades=[(10, 0, 1)])]), "lots must be 1 to"),
        (ImportTicks(CU, FRIDAY, [tick(at(FRIDAY))] * 501), "tick_count"),
    ],
)
def test_invalid_rows_are_rejected_and_change_nothing(exchange, command, words):
    (event,) = exchange.do(command)
    assert event.code == rejects.BAD_IMPORT.code
    assert words in english(event.detail)
    assert not exchange.machine.imports.contracts


def test_the_number_of_days_is_limited(exchange, monkeypatch):
    monkeypatch.setattr(history_import, "DAYS_MAX", 1)
    assert code(exchange.do(bars(THURSDAY, FRIDAY))) == rejects.BAD_IMPORT.code
    assert periods(exchange, bars(THURSDAY)) == [FROM_MINUTES]


def test_removed_days_can_be_imported_again_into_a_later_part(exchange):
    ticks = ImportTicks(CU, FRIDAY, [tick(at(FRIDAY))])
    exchange.do(bars(THURSDAY, FRIDAY))
    before = exchange.do(ticks)[0].part
    assert exchange.do(RemoveImport(CU, FRIDAY, 0)) == [ImportRemoved(CU, 1, FRIDAY, FRIDAY)]
    assert exchange.do(RemoveImport(CU, FRIDAY, 0)) == [ImportRemoved(CU, 0, 0, 0)]
    exchange.machine = Machine.restore(exchange.machine.snapshot())
    assert exchange.machine.imports.contracts[CU].removals == [(FRIDAY, 2999_12_31, before + 1)]
    assert periods(exchange, bars(THURSDAY, FRIDAY)) == [0, FROM_MINUTES]
    (again,) = exchange.do(ticks)
    assert (again.count, again.part) == (1, before + 1)


def test_a_removal_does_not_open_the_exchanges_own_days(exchange):
    trade(exchange)
    exchange.settle()
    exchange.do(bars(FRIDAY))
    assert exchange.do(RemoveImport(CU, 0, 0))[0].days == 1
    assert periods(exchange, bars(FRIDAY, TODAY)) == [FROM_MINUTES, TOO_LATE]


def test_removals_are_limited_until_one_covers_others(exchange, monkeypatch):
    monkeypatch.setattr(history_import, "REMOVALS_MAX", 2)
    exchange.do(bars(20261118, THURSDAY, FRIDAY))
    for day in (20261118, THURSDAY):
        exchange.do(RemoveImport(CU, day, day))
    assert "limit of 2 removals" in english(exchange.do(RemoveImport(CU, FRIDAY, FRIDAY))[0].detail)
    assert exchange.do(RemoveImport(CU, THURSDAY, FRIDAY))[0].days == 1
    assert exchange.machine.imports.contracts[CU].removals == [(20261118, 20261118, 2), (THURSDAY, FRIDAY, 4)]


@pytest.mark.parametrize(("days", "words"), [((FRIDAY, THURSDAY), "first_day"), ((0, 20261131), "valid date")])
def test_a_bad_range_removes_nothing(exchange, days, words):
    exchange.do(bars(THURSDAY, FRIDAY))
    assert words in english(exchange.do(RemoveImport(CU, *days))[0].detail)
    assert periods(exchange, bars(THURSDAY, FRIDAY)) == [0, 0]


def test_an_import_of_level_7_can_be_removed_at_level_8():
    exchange = Driver(copper(), level=7)
    exchange.begin_day()
    exchange.do(bars(FRIDAY))
    assert code(exchange.do(RemoveImport(CU, 0, 0))) == rejects.RULES_NOT_RAISED.code
    exchange.machine = Machine.restore(exchange.machine.snapshot())
    exchange.do(RaiseRules(8))
    assert exchange.do(RemoveImport(CU, 0, 0))[0].days == 1
