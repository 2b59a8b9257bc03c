"""A contest's scores follow corrections until the result is final (RULES.md, contest-results)."""

from __future__ import annotations

import random

import pytest

from node.exchange import commands, rejects
from node.exchange.admin import contest_results
from node.exchange.admin.contests import Score, Status
from node.exchange.admin.equity_curve import SAMPLES_KEPT, EquityCurve, Sample, fall_from
from node.exchange.commands import AdjustCash, DisqualifyEntrant, FinalizeContest, SetContestStatus
from node.exchange.types import Comparison, ConditionType, InstrumentStatus
from node.views.messages.render import english
from tests.node.exchange.admin.test_contests import ADMIN, CAPITAL, CU, FEE, Cup
from tests.node.exchange.busts import DayTrades
from tests.node.exchange.driver import BUY, CLOSETODAY, OPEN, SELL, YUAN, code
from tests.node.exchange.rejections import refused


@pytest.fixture
def cup() -> Cup:
    return Cup()


def result(cup: Cup) -> list[Score]:
    return [one.score for one in cup.contest.result(1)]


@pytest.mark.parametrize("finished", [False, True])
@pytest.mark.parametrize("place", [1, 3])
@pytest.mark.parametrize("buyer", ["outsider", "bo"])
def test_a_bust_gives_the_scores_without_the_trade(buyer: str, place: int, finished: bool) -> None:
    scores = []
    for with_mistake in (False, True):
        cup, seen = Cup(), DayTrades()
        seller = cup.account()
        seen.observe(cup.trade(cup.ada, cup.outsider, 1, 7_000))
        for step, price in enumerate((7_100, 7_040, 7_080, 7_060)):
            seen.observe(cup.trade(cup.account(), cup.outsider, 1, price))
            cup.let_pass(6)
            cup.do(commands.AdvanceClock())
            if with_mistake and step == place:
                seen.observe(cup.trade(getattr(cup, buyer), seller, 1, 6_500))
                cup.let_pass(6)
                cup.do(commands.AdvanceClock())
        if finished:
            cup.status(Status.FINISHED)
            seen.observe(cup.trade(cup.account(), cup.outsider, 1, 7_300))
        if with_mistake:
            cup.do(seen.bust(cup.machine, CU, place + 3))
        scores.append(result(cup) if finished else cup.scores())
        cup.check_snapshot()
    assert scores[0] == scores[1] and scores[0][0].drawdown > 0


def test_busting_a_trade_after_the_round_changes_no_result(cup: Cup) -> None:
    seen = DayTrades()
    seen.observe(cup.trade(cup.ada, cup.outsider, 1, 7_000))
    cup.status(Status.FINISHED)
    before = result(cup)
    cup.place(cup.outsider, BUY, 1, 7_100)
    seen.observe(cup.place(cup.ada, SELL, 1, 7_100, offset=CLOSETODAY))
    (refused,) = cup.do(seen.bust(cup.machine, CU, 1))
    assert english(refused.detail).endswith("bust the trade that closed them first")
    seen.observe(cup.do(seen.bust(cup.machine, CU, 2)))
    assert result(cup) == before
    cup.do(seen.bust(cup.machine, CU, 1))  # its lots are back, so closing them did not protect the opening trade
    assert {score.equity_units for score in result(cup)} == {CAPITAL}


def test_thinning_keeps_the_largest_fall() -> None:
    rng, curve = random.Random(1), EquityCurve(10_000, 0, 0)
    equity = peak = 10_000
    drawdown = 0
    for index in range(1_000):
        equity += rng.randint(-50, 50)
        peak = max(peak, equity)
        drawdown = max(drawdown, fall_from(peak, equity))
        curve.add(Sample(index, equity, b""))
    assert len(curve.samples) <= SAMPLES_KEPT and curve.replay() == (peak, drawdown)


def test_a_settlement_price_changes_no_drawdown_and_its_correction_reaches_the_result(cup: Cup) -> None:
    cup.trade(cup.ada, cup.outsider, 1, 7_000)
    cup.move_to(7_100)
    before, day = cup.scores()[0].drawdown, cup.machine.trading_day
    cup.settle({CU: 6_400})
    cup.let_pass(6)
    cup.status(Status.FINISHED)
    cup.do(commands.CorrectSettlement(day, [(CU, 7_040)], "typo", by=ADMIN))
    assert (result(cup)[0].drawdown, result(cup)[0].equity_units) == (before, CAPITAL - FEE + 2_000 * YUAN)


def test_an_adjustment_counts_from_the_mistake_and_can_be_undone(cup: Cup) -> None:
    cup.trade(cup.ada, cup.outsider, 1, 7_200)
    cup.place(cup.outsider, BUY, 1, 7_000)
    cup.place(cup.ada, SELL, 1, 7_000, offset=CLOSETODAY)
    index = cup.machine.index
    cup.status(Status.FINISHED)
    before = result(cup)
    assert before[0].drawdown > 10**7
    cup.do(AdjustCash(cup.ada, 10_000 * YUAN, "arranged", index))
    row = cup.contest.result(1)[0]
    assert (row.score.equity_units - before[0].equity_units, row.adjusted_units) == (10_000 * YUAN,) * 2
    assert row.score.drawdown < 10**5
    cup.check_snapshot()
    cup.do(AdjustCash(cup.ada, -10_000 * YUAN, "undone", index))
    assert result(cup) == before


def test_a_debit_without_a_mistake_is_no_drawdown(cup: Cup) -> None:
    cup.do(AdjustCash(cup.ada, -5_000 * YUAN, "a fine"))
    assert cup.scores()[0] == Score(cup.machine.trading_day, CAPITAL - 5_000 * YUAN, 0, 0, 0)


def test_a_disqualification_stops_opening_and_can_be_undone(cup: Cup) -> None:
    cup.place(cup.ada, BUY, 1, 6_900)
    cup.do(DisqualifyEntrant(1, 1, cup.user_of(cup.ada), "arranged"))
    assert not cup.machine.accounts[cup.ada].live
    assert code(cup.place(cup.ada, BUY, 1, 6_900)) == rejects.CONTEST_NOT_OPEN.code
    cup.status(Status.FINISHED)
    cup.do(DisqualifyEntrant(1, 1, cup.user_of(cup.ada), ""))
    cup.do(commands.RemoveEntrant(1, cup.user_of(cup.bo)))
    assert [one.disqualified for one in cup.contest.result(1)] == ["", "removed by the organiser"]
    cup.check_snapshot()


def test_decisions_are_checked_and_end_with_the_final_result(cup: Cup) -> None:
    user_id = cup.user_of(cup.ada)
    refused(cup, DisqualifyEntrant(1, 1, ADMIN, "who"), rejects.BAD_CONTEST)
    refused(cup, DisqualifyEntrant(1, 1, user_id, "x" * 1_000), rejects.BAD_CONTEST)
    refused(cup, DisqualifyEntrant(1, 2, user_id, "late"), rejects.CONTEST_CONFLICT)
    refused(cup, FinalizeContest(1, 1), rejects.CONTEST_CONFLICT)
    cup.status(Status.FINISHED)
    cup.do(FinalizeContest(1, 1))
    refused(cup, DisqualifyEntrant(1, 1, user_id, "late"), rejects.CONTEST_CONFLICT)
    refused(cup, AdjustCash(cup.ada, 1, "late"), rejects.CONTEST_ACCOUNT)
    assert "is final" in english(cup.do(AdjustCash(cup.ada, 1, "late"))[0].detail)
    refused(Cup(level=7), FinalizeContest(1, 1), rejects.RULES_NOT_RAISED)


def test_nothing_opens_during_a_pause(cup: Cup) -> None:
    cup.trade(cup.ada, cup.outsider, 1, 7_000)
    closing = cup.order_id(cup.place(cup.ada, SELL, 1, 7_200, offset=CLOSETODAY))
    cup.place(cup.ada, BUY, 1, 6_900)
    touch = (ConditionType.PRICE_TOUCH, Comparison.AT_OR_BELOW, 6_950)
    cup.do(commands.PlaceConditional(cup.bo, CU, BUY, OPEN, 1, 0, 7_000, *touch))
    cup.status(Status.PAUSED)
    cup.place(cup.outsider, SELL, 3, 6_900)
    cup.place(cup.account(), BUY, 1, 6_900)
    assert (list(cup.machine.accounts[cup.ada].live), [one.lots for one in cup.scores()]) == ([closing], [1, 0])


def test_a_pause_that_halts_the_market_keeps_the_orders_until_it_trades(cup: Cup) -> None:
    cup.place(cup.ada, BUY, 1, 6_900)
    cup.do(SetContestStatus(1, 1, Status.PAUSED, halt_market=True))
    cup.let_pass(6)
    assert cup.machine.accounts[cup.ada].live
    cup.do(commands.SetInstrumentStatus(CU, InstrumentStatus.ACTIVE))
    cup.let_pass()
    assert not cup.machine.accounts[cup.ada].live


def test_the_counterparties_that_moved_the_least_money_are_dropped(cup: Cup, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(contest_results, "FLOWS_KEPT", 2)
    cup.trade(cup.bo, cup.ada, 1, 7_100)
    for _ in range(2):
        cup.place(last := cup.account(), SELL, 1, 7_000)
        cup.place(cup.ada, BUY, 1, 7_000)
    ada = cup.contest.entrants[cup.user_of(cup.ada)]
    assert {key[0]: contest_results.gain_units(cup.machine, ada, key) for key in ada.flows} == {
        cup.bo: 5_000 * YUAN, last: 0,
    }  # fmt: skip
