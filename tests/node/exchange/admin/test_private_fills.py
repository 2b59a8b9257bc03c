"""An entrant's result depends only on the played market and on that entrant's own orders (RULES.md,
contest-markets).
"""

from __future__ import annotations

import random

import pytest

from node.exchange import commands
from node.exchange.admin.contests import Status
from node.exchange.events import CommandRejected, ConditionalWaiting, OrderCancelled, TradeExecuted
from node.exchange.execution import private_orders
from node.exchange.levels.rules import NEWEST
from node.exchange.markets.snapshot_orders import next_number
from node.exchange.stops import triggers
from node.exchange.trading_day import timers
from node.exchange.trading_day.scheduled_terms import locked_direction
from node.exchange.types import (
    RATE_SCALE,
    CancelReason,
    Comparison,
    ConditionType,
    InstrumentStatus,
    PriceType,
    TimeCondition,
)
from node.views.messages.render import english
from tests.node.exchange.admin.test_contest_market import APART, RECORDING, PlayedCup, fills, reasons, start
from tests.node.exchange.admin.test_contests import CU
from tests.node.exchange.driver import BUY, CLOSETODAY, OPEN, SELL, YUAN, copper, of
from tests.node.exchange.stream.contests import entrant_command

STEPS = 120
STEP_NS = 2 * 10**9  # longer than the interval of the risk checks, whose timing all users share


def rich(**options: int) -> PlayedCup:
    cup = PlayedCup(**options)
    for account_id in (cup.ada, cup.bo):
        cup.do(commands.AdjustCash(account_id, 10**7 * YUAN, "enough for large orders"))
    return cup


def at_market(cup: PlayedCup, account_id: str, direction: int, lots: int, offset: int = OPEN) -> list:
    return cup.do(commands.PlaceOrder(account_id, CU, direction, offset, lots, PriceType.MARKET, 0))


def stop(cup: PlayedCup, lots: int, trigger: int) -> list:
    terms = PriceType.MARKET, 0, ConditionType.STOP_LOSS, Comparison.AT_OR_BELOW, trigger
    return cup.do(commands.PlaceConditional(cup.ada, CU, SELL, CLOSETODAY, lots, *terms))


def new_terms(**changes: int) -> commands.Command:
    terms = copper(**changes)
    return commands.ModifyInstrument(*(getattr(terms, name) for name in commands.Terms.__struct_fields__))


def new_margin(yuan: int) -> commands.Command:
    return new_terms(margin_long_amount=yuan * YUAN, margin_short_amount=yuan * YUAN)


def market_command(rng: random.Random, cup: PlayedCup) -> commands.Command:
    """Return a snapshot near the mark. Sometimes change the margin or the band, or start or end an auction or halt."""
    if rng.random() < 0.1:
        band = commands.SetPriceBand(CU, rng.choice((0, RATE_SCALE // 1_000, RATE_SCALE // 50)))
        return rng.choice((band, new_margin(rng.randint(30_000, 40_000))))
    if rng.random() < (0.03 if cup.instrument.status == InstrumentStatus.ACTIVE else 0.4):
        statuses = InstrumentStatus.AUCTION, InstrumentStatus.SUSPENDED
        is_active = cup.instrument.status == InstrumentStatus.ACTIVE
        return commands.SetInstrumentStatus(CU, rng.choice(statuses) if is_active else InstrumentStatus.ACTIVE)
    bid = cup.instrument.mark_ticks + rng.choice((rng.randint(-3, 2),) * 9 + (rng.randint(-150, 150),))
    ask, depth = bid + rng.choice((1, 1, 4)), rng.choice((1, 5))
    bids, asks = ([(best + way * at, rng.randint(1, 6)) for at in range(depth)] for best, way in ((bid, -1), (ask, 1)))
    bids, asks = rng.choice(((bids, asks),) * 8 + ((bids, []), ([], asks)))
    trades = [(bid + rng.randint(-2, 3), rng.randint(1, 9), rng.choice((1, -1))) for _ in range(rng.randint(0, 2))]
    snapshot = commands.PlaySnapshot(
        CU, next_number(cup.machine, CU), bids, asks, trades, 100, depth, rng.choice((0, 3))
    )
    at = cup.machine.playback.position_ns
    return commands.PlayMoment(RECORDING, at, at + 1, [snapshot]) if cup.machine.playback.plays(CU) else snapshot


def result_of_ada(seed: int, others_seed: int | None, level: int = NEWEST.level) -> list:
    """Play the market and Ada's orders of `seed`, between other users' orders. Return all that happened to her."""
    cup, happened = PlayedCup(level=level), []
    machine, market, own, others = cup.machine, *map(random.Random, (f"market {seed}", f"Ada {seed}", others_seed))
    start(cup, "recording" if seed % 2 else "generator")
    cup.do(commands.AdjustCash(cup.bo, 10**7 * YUAN, "enough for large orders"))
    cup.do(commands.AdjustCash(cup.ada, own.choice((200_000, 10**7)) * YUAN, "little or much"))
    start_ns = machine.time_ns

    def note(events: list) -> None:
        for one in events:
            if isinstance(one, TradeExecuted) and cup.ada in (one.buy_account_id, one.sell_account_id):
                happened.append((step, "fill", one.buy_account_id == cup.ada, one.price_ticks, one.volume))
            elif isinstance(one, OrderCancelled) and one.account_id == cup.ada:
                happened.append((step, "cancel", one.volume_left, one.reason))
            elif isinstance(one, CommandRejected) and one.account_id == cup.ada:
                happened.append((step, "rejection", one.code))

    def let_others_trade() -> None:
        for _ in range(0 if others_seed is None else others.randint(0, 2)):
            note(
                cup.do(
                    entrant_command(others, machine, others.choice((cup.bo, cup.friend, cup.outsider)), cup.instrument)
                )
            )

    for step in range(1, STEPS + 1):
        note(cup.do(market_command(market, cup), time_ns=start_ns + step * STEP_NS))
        let_others_trade()
        note(cup.do(entrant_command(own, machine, cup.ada, cup.instrument)))
        let_others_trade()
        note(cup.do(commands.AdvanceClock(), time_ns=start_ns + step * STEP_NS + STEP_NS // 2))
        while 0 < timers.due_ns(machine) <= machine.time_ns:
            note(cup.do(commands.AdvanceClock()))
        if step == STEPS // 2:
            note(cup.settle())
    cup.check_snapshot()
    return [*happened, cup.scores()[0]]


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.integration) for seed in range(1, 12))])
def test_other_users_orders_change_nothing_for_an_entrant(seed: int) -> None:
    alone = result_of_ada(seed, None)
    assert alone[-1].trades > 5
    assert result_of_ada(seed, seed) == alone


def test_other_users_orders_change_an_entrants_result_at_level_8() -> None:
    assert result_of_ada(0, 0, level=8)[-1] != result_of_ada(0, None, level=8)[-1]


def test_classmates_who_send_the_same_order_get_the_same_fills_and_leave_the_book_alone() -> None:
    cup = rich()
    cup.do(commands.PlaySnapshot(CU, 2, [(6_998, 5)], [(7_002, 5)], [], 0, 1, 2))
    shown = cup.instrument.book.depth(BUY, 9), cup.instrument.book.depth(SELL, 9)
    for account_id in (cup.ada, cup.bo):
        assert fills(cup.place(account_id, BUY, 20, 7_004)) == [(7_002, 5), (7_003, 2), (7_004, 2)]
    assert (cup.instrument.book.depth(BUY, 9), cup.instrument.book.depth(SELL, 9)) == shown
    assert fills(cup.place(cup.outsider, SELL, 1, 6_998)) == [(6_998, 1)]
    cup.check_snapshot()


def test_an_order_at_another_users_price_rests() -> None:
    cup = PlayedCup()
    cup.place(cup.friend, BUY, 1, 7_000)
    events = cup.place(cup.ada, SELL, 1, 7_000)
    assert (fills(events), reasons(events), len(cup.machine.accounts[cup.ada].live)) == ([], [], 1)


def test_taken_lots_return_slowly_or_when_the_price_moves() -> None:
    cup = rich()
    assert fills(cup.place(cup.ada, BUY, 20, 7_002)) == [(7_002, 5)]
    for _ in range(32):
        cup.quote(6_998, 7_002)
    assert cup.lots(cup.ada) == 10
    assert fills(cup.quote(6_997, 7_001)) == [(7_001, 5)]


def test_a_fill_is_one_trade_when_the_markets_position_changes_sides() -> None:
    cup = rich()
    cup.place(cup.bo, BUY, 2, 7_002)
    assert fills(cup.place(cup.ada, SELL, 5, 6_998)) == [(6_998, 5)]
    cup.quote(6_998, 7_002)
    assert cup.instrument.open_interest == 5


@pytest.mark.parametrize(("band", "worst"), [(0, 6_988), (RATE_SCALE // 1_000, 6_993)])
def test_a_closing_order_fills_behind_the_lots_that_it_has_used_up(band: int, worst: int) -> None:
    cup = rich()
    cup.do(commands.SetPriceBand(CU, band))
    cup.do(commands.PlaySnapshot(CU, 2, [(6_998, 5), (6_950, 5)], [(7_002, 9)], []))
    assert reasons(at_market(cup, cup.ada, BUY, 10)) == [CancelReason.MARKET_REMAINDER]
    assert fills(at_market(cup, cup.ada, SELL, 9, CLOSETODAY)) == [(6_998, 5), (worst, 4)]


@pytest.mark.parametrize("price_type", [PriceType.BEST, PriceType.FIVELEVEL])
def test_a_closing_order_at_the_books_price_fills_behind_the_lots_that_it_has_used_up(price_type: PriceType) -> None:
    cup = rich()
    cup.do(commands.PlaySnapshot(CU, 2, [(6_998, 5)], [(7_002, 9)], []))
    at_market(cup, cup.ada, BUY, 9)
    at_market(cup, cup.ada, SELL, 5, CLOSETODAY)
    assert reasons(cup.do(commands.PlaceOrder(cup.ada, CU, SELL, OPEN, 4, price_type, 0))) == [CancelReason.NO_OPPOSITE]
    assert fills(cup.do(commands.PlaceOrder(cup.ada, CU, SELL, CLOSETODAY, 4, price_type, 0))) == [(6_988, 4)]


def test_a_quote_without_a_trade_triggers_a_stop() -> None:
    cup = PlayedCup()
    cup.place(cup.ada, BUY, 2, 7_002)
    stop(cup, 2, 6_990)
    assert fills(cup.quote(6_980, 6_984)) == [(6_980, 2)]


@pytest.mark.parametrize("band", [0, RATE_SCALE // 50])
def test_a_stop_without_a_quote_waits_for_the_next_one_whatever_others_bid(band: int) -> None:
    cup = PlayedCup()
    cup.do(commands.SetPriceBand(CU, band))
    cup.place(cup.ada, BUY, 2, 7_002)
    stop(cup, 2, 6_990)
    cup.place(cup.friend, BUY, 9, 6_900)
    events = cup.quote(0, 6_984) + cup.let_pass(9)
    assert [english(one.detail) for one in of(ConditionalWaiting, events)] == ["the book has no counterparty"]
    assert (fills(events), triggers.due_ns(cup.machine)) == ([], 0)
    cup.check_snapshot()
    assert fills(cup.quote(6_970, 6_974)) == [(6_970, 2)]
    assert cup.machine.accounts[cup.ada].pending_conditionals() == 0


def test_a_waiting_stop_fills_at_the_mark_when_the_market_ends() -> None:
    cup = PlayedCup()
    cup.place(cup.ada, BUY, 2, 7_002)
    stop(cup, 2, 6_990)
    cup.quote(0, 6_984, (6_984, 1, SELL))
    assert fills(cup.quote(0, 0) + cup.do(commands.AdvanceClock())) == [(6_984, 2)]


def test_a_stop_frees_the_lots_of_a_resting_close_although_others_have_emptied_the_book() -> None:
    cup = PlayedCup()
    cup.place(cup.ada, BUY, 2, 7_002)
    cup.place(cup.ada, SELL, 2, 7_100, offset=CLOSETODAY)
    cup.place(cup.outsider, SELL, 5, 6_998)
    terms = PriceType.MARKET, 0, ConditionType.STOP_LOSS, Comparison.AT_OR_BELOW, 7_000
    order = commands.PlaceClosingConditional(cup.ada, CU, SELL, CLOSETODAY, 2, *terms, cancel_resting_closes=True)
    assert fills(cup.do(order)) == [(6_998, 2)]


def test_an_entrant_takes_no_part_in_an_auction_and_its_price_triggers_no_stop() -> None:
    cup = rich()
    cup.place(cup.ada, BUY, 1, 7_002)
    stop(cup, 1, 6_990)
    cup.do(commands.SetInstrumentStatus(CU, InstrumentStatus.AUCTION))
    cup.quote(6_998, 7_002, (7_000, 3, BUY))
    cup.place(cup.bo, BUY, 1, 7_010)
    cup.place(cup.bo, BUY, 1, 7_010, time_condition=TimeCondition.GFA)
    cup.place(cup.outsider, SELL, 50, 6_989)
    cup.place(cup.account(), BUY, 1, 6_989)  # the market's own auction stays at 7,000
    events = cup.do(commands.SetInstrumentStatus(CU, InstrumentStatus.ACTIVE))
    assert (cup.instrument.last_ticks, reasons(events)) == (6_989, [CancelReason.AUCTION_END])
    assert (cup.lots(cup.ada), cup.lots(cup.bo)) == (1, 0)
    assert [one.price_ticks for one in of(TradeExecuted, cup.quote(6_999, 7_003)) if one.buy_order_id] == [7_003]


def test_one_entrants_many_orders_do_not_hold_up_anothers() -> None:
    cup = rich()
    for account_id in [cup.bo] * 9 + [cup.ada]:
        cup.place(account_id, BUY, 1, 7_000)
    cup.do(commands.PlaySnapshot(CU, 2, [], [(7_000, 99)], []))
    assert (cup.lots(cup.ada), cup.lots(cup.bo)) == (1, 8)
    assert fills(cup.do(commands.PlaySnapshot(CU, 3, [], [(7_000, 99)], []))) == [(7_000, 1)]


def test_a_snapshot_that_reaches_no_order_builds_no_copy(monkeypatch: pytest.MonkeyPatch) -> None:
    cup = rich()
    cup.place(cup.ada, BUY, 1, 7_000)
    cup.place(cup.ada, SELL, 1, 7_000)
    monkeypatch.delattr(private_orders, "liquidity")
    assert fills(cup.quote(6_999, 7_001)) == []


def test_narrower_limits_cancel_a_private_order_and_keep_the_quotes_within_them() -> None:
    cup = PlayedCup()
    cup.place(cup.ada, BUY, 1, 6_500)
    events = cup.do(new_terms(limit_down_rate=RATE_SCALE // 100))
    assert reasons(events) == [CancelReason.OUTSIDE_LIMITS]
    assert fills(cup.place(cup.ada, BUY, 1, 7_002)) == [(7_002, 1)]


@pytest.mark.parametrize("change", ["margin", "cash"])
@pytest.mark.parametrize(("level", "cancelled"), [(8, [CancelReason.NO_LONGER_RESERVED]), (9, [])])
def test_other_users_trades_do_not_make_an_order_unaffordable(change: str, level: int, cancelled: list) -> None:
    cup = PlayedCup(level=level)
    cup.do(commands.AdjustCash(cup.ada, 20_000 * YUAN, "enough for three lots"))
    cup.place(cup.ada, BUY, 2, 7_002)
    cup.place(cup.ada, BUY, 1, 6_350)
    cup.print_at(6_400)
    command = new_margin(35_350) if change == "margin" else commands.AdjustCash(cup.ada, -YUAN, "a fine")
    assert reasons(cup.do(command)) == cancelled


def test_only_the_market_can_lock_a_day() -> None:
    cup = PlayedCup()
    cup.quote(7_699, 0, (7_700, 1, BUY))
    cup.place(cup.friend, BUY, 1, 7_700)
    assert locked_direction(cup.instrument) == 0
    cup.quote(7_700, 0)
    assert locked_direction(cup.instrument) == 1


def test_a_round_that_is_running_at_the_upgrade_keeps_its_rules() -> None:
    cup = PlayedCup(level=8)
    cup.do(commands.RaiseRules(9))
    cup.quote(6_998, 7_002)
    cup.check_snapshot()
    cup.place(cup.bo, BUY, 1, 7_000)
    assert reasons(cup.place(cup.ada, SELL, 1, 7_000)) == [APART]
    cup.do(commands.ResetContest(1, 1))
    cup.status(Status.OPEN)
    ada, bo = (one.account.account_id for one in cup.contest.entrants.values())
    cup.place(bo, BUY, 1, 7_000)
    assert (reasons(cup.place(ada, SELL, 1, 7_000)), cup.instrument.book.best(BUY).price_ticks) == ([], 6_998)


@pytest.mark.parametrize("level", [14, NEWEST.level])
def test_a_break_in_a_live_market_is_no_way_out_of_a_locked_limit(level):
    cup = rich(level=level)
    cup.do(commands.SetLive([CU], True))
    at_market(cup, cup.ada, BUY, 2)
    limit = cup.instrument.lower_limit_ticks
    cup.quote(0, limit, (limit, 1, SELL))
    at_market(cup, cup.ada, SELL, 1, CLOSETODAY)
    assert cup.lots(cup.ada) == 2
    cup.quote(0, 0)
    at_market(cup, cup.ada, SELL, 1, CLOSETODAY)
    held = cup.lots(cup.ada)
    assert held == (1 if level == 14 else 2)
    cup.do(commands.SetLive([CU], False))
    at_market(cup, cup.ada, SELL, 1, CLOSETODAY)
    assert cup.lots(cup.ada) == held - 1
