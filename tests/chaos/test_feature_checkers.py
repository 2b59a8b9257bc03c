"""The checkers understand the market account, price limits and restores, and notice a feature that a run lacks."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest
from msgspec.structs import astuple, replace

from chaos.checkers import due_work
from chaos.checkers.base import Checker
from chaos.checkers.book import Book
from chaos.checkers.due_work import DueWork
from chaos.checkers.features import Features
from chaos.checkers.ledger import Ledger
from chaos.checkers.replicas import Replicas
from chaos.records.evidence import Begin, Step
from chaos.records.history import Required, Restored
from chaos.records.replicated_log import Entry
from chaos.results.verdict import judge
from node.exchange import commands
from node.exchange.codec import decode_command
from node.exchange.commands import AdvanceClock, ListMedianInstrument, PlaceOrder, PlaySnapshot, SetPriceBand
from node.exchange.events import Event, TradeExecuted
from node.exchange.execution import private_orders
from node.exchange.machine import Machine
from node.exchange.markets.snapshot_orders import next_number
from node.exchange.types import RATE_SCALE, Comparison, ConditionType, Offset, PriceType
from tests.chaos.recorded import corrupted
from tests.node.exchange.admin.test_contest_market import RECORDING, PlayedCup
from tests.node.exchange.admin.test_contests import CU
from tests.node.exchange.admin.test_private_fills import rich
from tests.node.exchange.driver import BUY, SELL, Driver, copper, index_future, of

NAME = "CFFEX.IF2701"


def problems(checker: Checker, driver: Driver, alter: Callable[[Event], Event] = lambda event: event) -> list[str]:
    """Replay the driver's log with altered events, and return the checker's violations."""
    machine = Machine()
    checker.begin(Begin(machine, {}))
    for index, time_ns, raw in driver.log:
        raws = [raw] if isinstance(raw, bytes) else raw
        results = [[alter(event) for event in events] for events in machine.apply(index, time_ns, raws)]
        entry = Entry(index, 1, time_ns, raws, ["n1"], [], 1)
        checker.step(Step(entry, list(map(decode_command, raws)), results, machine, machine.digest().hex()))
    checker.finish()
    return [violation.message for violation in checker.violations]


def trades_with(**fields: int) -> Callable[[Event], Event]:
    return lambda event: replace(event, **fields) if isinstance(event, TradeExecuted) else event


def against_the_market() -> Driver:
    """Buy from the market in front of another user's offer, and let the market's price move."""
    driver = Driver(index_future())
    buyer, seller = driver.account(), driver.account()
    driver.do(PlaySnapshot(NAME, 1, [(18_999, 5)], [(19_001, 5)], []))
    driver.place(seller, SELL, 1, 19_002, instrument=NAME)
    driver.place(buyer, BUY, 2, 19_005, instrument=NAME)
    driver.do(PlaySnapshot(NAME, 2, [(18_990, 5)], [(18_992, 5)], [(18_991, 1, SELL)]))
    return driver


def test_the_market_may_not_trade_ahead_of_a_better_price() -> None:
    assert problems(Book(), against_the_market()) == []
    assert "filled the market at 19003" in problems(Book(), against_the_market(), trades_with(price_ticks=19_003))[0]


@pytest.mark.parametrize(("ticks", "right"), [(6_994, True), (6_993, False), (7_000, False)])
@pytest.mark.parametrize("level", [8, 9])
def test_in_a_contest_a_resting_order_fills_at_the_markets_quote(level: int, ticks: int, right: bool) -> None:
    cup = PlayedCup(level=level)
    cup.place(cup.ada, BUY, 1, 7_000)
    cup.quote(6_990, 6_994, (6_998, 1, SELL))

    def priced(event: Event) -> Event:
        return replace(event, price_ticks=ticks) if getattr(event, "buy_account_id", "") == cup.ada else event

    assert ["the market's quote" in one for one in problems(Book(), cup, priced)] == ([] if right else [True])


@pytest.mark.parametrize(
    ("lots", "change", "problem"),
    [
        (5, {}, ""),
        (5, {"volume": 6, "buy_left": 1}, "quote there had 5 lots"),
        (5, {"volume": 4, "buy_left": 3}, "quote at 7002 still had lots"),
        (5, {"price_ticks": 7_003}, "quote at 7002 still had lots"),
        (2, {"price_ticks": 7_002}, "quote there had 5 lots"),
        (2, {"sell_order_id": 1}, "only with the market"),
    ],
)
def test_an_entrant_gets_exactly_the_lots_of_their_own_copy(lots: int, change: dict, problem: str) -> None:
    cup = rich()
    cup.place(cup.friend, SELL, 2, 7_003)
    cup.do(PlaySnapshot(CU, 2, [(6_998, 5)], [(7_002, 5), (7_003, 5)], []))
    for account_id in (cup.bo, cup.ada):
        cup.place(account_id, BUY, 7, 7_003)

    def alter(event: Event) -> Event:
        is_it = isinstance(event, TradeExecuted) and (event.buy_account_id, event.volume) == (cup.ada, lots)
        return replace(event, **change) if is_it else event

    assert [problem in found for found in problems(Book(), cup, alter)[:1]] == ([True] if problem else [])


@pytest.mark.parametrize(
    ("name", "fault", "problem"),
    [("follow_snapshot", None, "rests, although the market quotes 6994"), ("applies", False, "shows the depth")],
)
def test_an_entrants_order_must_rest_apart_and_fill(
    monkeypatch: pytest.MonkeyPatch, name: str, fault: object, problem: str
) -> None:
    monkeypatch.setattr(private_orders, name, lambda *_: fault)
    cup = PlayedCup()
    cup.place(cup.ada, BUY, 1, 7_000)
    cup.quote(6_990, 6_994)
    assert any(problem in found for found in problems(Book(), cup))


@pytest.mark.parametrize("taker", ["user", "market"])
@pytest.mark.parametrize("source", ["trade", "settlement"])
@pytest.mark.parametrize(("last", "right"), [(19_005, 19_010), (19_012, 19_012), (19_020, 19_014)])
def test_only_the_median_price_is_accepted(taker: str, source: str, last: int, right: int) -> None:
    driver = Driver(ListMedianInstrument(*astuple(index_future())))
    driver.begin_day()
    buyer, seller = driver.account(), driver.account()
    if source == "trade":
        driver.place(seller, SELL, 1, last, instrument=NAME)
        driver.place(buyer, BUY, 1, last, instrument=NAME)
    else:
        driver.settle({NAME: last})
    driver.place(seller, SELL, 2, 19_010, instrument=NAME)
    if taker == "user":
        driver.place(buyer, BUY, 2, 19_014, instrument=NAME)
    else:
        driver.do(PlaySnapshot(NAME, 1, [(19_000, 1)], [(19_030, 5)], []))  # the first one has no median
        driver.do(PlaySnapshot(NAME, 2, [(19_014, 2)], [(19_030, 5)], []))

    def accepts(ticks: int) -> bool:
        priced = trades_with(price_ticks=ticks)
        return not problems(Book(), driver, lambda event: priced(event) if getattr(event, "volume", 0) == 2 else event)

    assert problems(Book(), driver) == []
    assert [ticks for ticks in range(19_009, 19_016) if accepts(ticks)] == [right]


@pytest.mark.parametrize("bidder", ["user", "market", "market in a contest"])
def test_a_best_order_rests_at_the_edge_of_the_band(bidder: str) -> None:
    cup = PlayedCup() if bidder == "market in a contest" else Driver(copper())
    seller = cup.ada if isinstance(cup, PlayedCup) else cup.account()

    def quote(bids: list) -> None:
        cup.do(PlaySnapshot(CU, next_number(cup.machine, CU), bids, [(7_050, 5)], []))

    if bidder == "user":
        cup.place(cup.account(), BUY, 1, 6_900)
    else:
        quote([(6_900, 5)])
    cup.do(SetPriceBand(CU, RATE_SCALE // 1_000))
    cup.do(PlaceOrder(seller, CU, SELL, Offset.OPEN, 1, PriceType.BEST, 0))
    assert [order.price_ticks for order in cup.machine.accounts[seller].live.values()] == [6_993]
    quote([(6_901, 5)])
    assert problems(Book(), cup) == []


def test_a_stops_order_goes_first_at_a_limit_just_before_the_first_snapshot() -> None:
    name, now, driver = "DCE.cu2701", 1_795_663_200 * 10**9, Driver()
    driver.do(commands.StartPlayback(RECORDING, "r", [name], now, now + 10**13, True, 1_000, False))
    driver.do(copper(name))
    opener, closer = driver.account(), driver.account()
    driver.place(closer, SELL, 1, 7_000, instrument=name)
    driver.place(opener, BUY, 1, 7_000, instrument=name)
    terms = PriceType.MARKET, 0, ConditionType.STOP_LOSS, Comparison.AT_OR_ABOVE, 7_000
    driver.do(commands.PlaceConditional(closer, name, BUY, Offset.CLOSEANY, 1, *terms))
    driver.place(opener, BUY, 1, 7_700, instrument=name)
    moment = commands.PlayMoment(RECORDING, now, now + 1, [PlaySnapshot(name, 1, [], [], [(7_700, 1, SELL)])])
    (trade,) = of(TradeExecuted, driver.do(moment))
    assert (trade.buy_account_id, problems(Book(), driver)) == (closer, [])


def test_the_market_loses_what_users_win() -> None:
    assert problems(Ledger(), against_the_market()) == []
    assert "its trades sum to (3, 0)" in problems(Ledger(), against_the_market(), trades_with(volume=3))[0]


def test_a_closing_order_goes_first_at_a_price_limit() -> None:
    driver = Driver(index_future())
    opener, closer, seller = driver.account(), driver.account(), driver.account()
    limit = driver.machine.instruments[NAME].upper_limit_ticks
    driver.place(closer, SELL, 1, 19_000, instrument=NAME)
    driver.place(opener, BUY, 1, 19_000, instrument=NAME)
    driver.place(opener, BUY, 1, limit, instrument=NAME)
    driver.place(closer, BUY, 1, limit, instrument=NAME, offset=Offset.CLOSE)
    driver.place(seller, SELL, 1, limit, instrument=NAME)

    def in_time_order(event: Event) -> Event:
        return replace(event, buy_order_id=3) if isinstance(event, TradeExecuted) and event.buy_order_id == 4 else event

    assert problems(Book(), driver) == []
    assert f"order 4 at {limit} had priority" in problems(Book(), driver, in_time_order)[0]


@pytest.mark.parametrize(("back", "problem"), [(0, ""), (1, "has the state hash"), (-1, "the log does not have")])
def test_a_restored_node_has_the_state_hash_of_its_index(back: int, problem: str) -> None:
    driver, checker = against_the_market(), Replicas()
    checker.record(1, Restored(0.0, driver.machine.index - back, driver.machine.digest().hex()))
    assert [problem in found for found in problems(checker, driver)] == ([True] if problem else [])


def test_work_that_stays_due_is_a_violation(monkeypatch: pytest.MonkeyPatch) -> None:
    driver = against_the_market()
    for _ in range(due_work.ROUNDS_MAX):
        driver.do(AdvanceClock())
    assert problems(DueWork(), driver) == []
    monkeypatch.setattr(due_work.timers, "due_ns", lambda _state: 1)
    assert "work is still due" in problems(DueWork(), driver)[0]


def test_features_are_counted_from_the_log() -> None:
    checker = Features()
    checker.record(1, Required(0.0, {"trade with the market": 1, "trade between users": 1}))
    problems(checker, against_the_market())
    assert checker.missing() == ["too few of the required feature 'trade between users': 0 of 1"]


def test_a_run_without_a_required_feature_is_invalid(run: Path, tmp_path: Path) -> None:
    required = {"kind": "required", "at_s": 1e6, "features": {"trade between users": 1, "fill busted": 1}}
    verdict = judge(corrupted(run, tmp_path, lambda lines: lines.append(required)))
    assert (verdict.valid, verdict.violations, len(verdict.notes)) == (False, [], 1)
    assert "fill busted" in verdict.notes[0]
