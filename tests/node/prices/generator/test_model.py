"""The generated prices, books and history, without an exchange."""

from __future__ import annotations

from itertools import pairwise
from statistics import correlation

import pytest

from node.exchange.trading_day.calendar import DAY_SECONDS, SECOND_NS, Calendar, day_number, moment
from node.exchange.types import Phase
from node.prices.generator import fit, history
from node.prices.generator.profile import STEP_NS, Profile, of_month, typical
from node.prices.generator.statistics import TooShort, measure
from node.recordings.model import BUY, Bar, Snapshot

RUBBER = typical(2_500, 50, 345)
HOUR = 3_600
NOW_NS = moment(day_number(20270105), 14 * HOUR + 7 * 60 + 20)  # a Tuesday
OPEN = int(Phase.CONTINUOUS)
DAY = [(9 * HOUR, 10 * HOUR + 900, OPEN), (10 * HOUR + 1_800, 15 * HOUR, OPEN)]
CALENDAR = Calendar("SHFE.23", "SHFE", DAY, [(21 * HOUR, 23 * HOUR, OPEN)], [20270101])


def test_statistics_of_a_known_series() -> None:
    def snapshot(step: int) -> Snapshot:  # the price goes up and down by three ticks, once a minute
        bid = 100 + 3 * (step // 120 % 2)
        return Snapshot(step * STEP_NS, [(bid, 4)], [(bid + 2, 4)], [(bid + 2, 1, BUY)])

    found = measure(snapshot(step) for step in range(0, 2_401, 2))  # every other snapshot is missing
    assert (found.minutes, found.spread, found.one_tick_spread, found.depth, found.volatility) == (20, 2, 0, 4, 3)
    assert found.volume == pytest.approx(60, abs=0.1)
    assert found.kurtosis == pytest.approx(6)  # one return in six is not zero
    with pytest.raises(TooShort, match="at least 10"):
        measure(snapshot(step) for step in range(600))


@pytest.mark.integration
def test_a_typical_day_resembles_a_real_one() -> None:
    """The bounds are wider than four real days of rubber, because this is a single, short day."""
    day = list(fit.simulate(RUBBER, 2_500, 180, seed=1))
    assert all(len(one.bids) == len(one.asks) == 5 and one.bids[0][0] < one.asks[0][0] for one in day)
    found = measure(day)
    assert found.one_tick_spread > 0.98
    assert 1.2 < found.volatility < 3.2
    assert 300 < found.volume < 1_100
    assert found.kurtosis > 5  # a random walk has 3
    assert found.clustering > 0.1
    assert found.imbalance_hits > 0.65
    assert found.volume_correlation > 0.5


def test_a_later_month_with_a_large_tick_leaves_no_empty_price_at_which_to_jump_the_queue() -> None:
    spreads = [one.asks[0][0] - one.bids[0][0] for one in fit.simulate(of_month(RUBBER, 3), 2_500, 10, seed=1)]
    assert spreads.count(1) > 0.97 * len(spreads)


def test_the_seed_decides_the_snapshots() -> None:
    first, again, other = (list(fit.simulate(RUBBER, 2_500, 2, seed)) for seed in (1, 1, 2))
    assert first == again != other


@pytest.mark.integration
def test_fit_finds_a_wide_and_thin_market(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fit, "MINUTES", 20)
    monkeypatch.setattr(fit, "CLUSTERING_RANGE", (0, 0))  # with clustering, such short samples would differ too much
    true = Profile(volatility=0.0006, spread=4, depth=2, volume=50, clustering=0)
    found = fit.fit(measure(fit.simulate(true, 17_000, 40, seed=9)))
    assert (found.spread, found.depth) == pytest.approx((true.spread, true.depth), rel=0.2)
    assert (found.volatility, found.volume) == pytest.approx((true.volatility, true.volume), rel=0.5)


def past(calendar: Calendar | None, month: str = "cu2701") -> list[tuple[int, int, list[Bar]]]:
    days = history.past_days(calendar, 20270105, NOW_NS, 60)
    profile = of_month(typical(7_000, 50), int(month != "cu2701"))
    return list(history.generate(days, profile, 7_000, seed="7", month=month))


@pytest.mark.parametrize("calendar", [None, CALENDAR])
def test_history_is_continuous_and_ends_at_the_reference_price(calendar: Calendar | None) -> None:
    *days, (_, _, finest) = past(calendar)
    assert len({day for _, day, _ in days}) == 60
    assert days[0][1] == 20270104
    bars = [bar for _, _, own in reversed(days) for bar in own]
    assert all(bar.low <= min(bar.open, bar.close) <= max(bar.open, bar.close) <= bar.high for bar in bars)
    assert all(one.start_ns < later.start_ns and one.close == later.open for one, later in pairwise(bars))
    assert bars[-1].close == finest[-1].close == 7_000
    assert sum(bar.volume for bar in finest) == sum(bar.volume for bar in bars[-30:])
    newest, last = days[0][2], history.ticks(days[0][2], finest)[-1]
    assert (last.last, last.volume) == (7_000, sum(bar.volume for bar in newest))
    assert (last.low, last.high) == (min(bar.low for bar in newest), max(bar.high for bar in newest))
    if calendar is None:
        assert 0 <= NOW_NS - (bars[-1].start_ns + 60 * SECOND_NS) < 60 * SECOND_NS
    else:
        assert 20270101 not in {day for _, day, _ in days}
        assert all(calendar.phase_at(day, bar.start_ns) == OPEN for _, day, own in days for bar in own)


def test_history_never_lies_in_the_future_if_settlement_is_ahead_of_the_clock() -> None:
    for calendar in (None, CALENDAR):
        days = history.past_days(calendar, 20270108, NOW_NS, 5)
        ends = [end_ns for _, sessions in days for _, end_ns in sessions]
        assert NOW_NS - DAY_SECONDS * SECOND_NS < max(ends) <= NOW_NS


def test_months_share_their_history() -> None:
    near, far = ([own[-1].close - own[0].open for _, _, own in past(CALENDAR, name)] for name in ("cu2701", "cu2702"))
    assert near != far
    assert correlation(near, far) > 0.95


@pytest.mark.parametrize(("calendar", "minutes"), [(None, 5 * 60 + 7), (CALENDAR, 120 + 75 + 3 * 60 + 37)])
def test_the_open_day_has_every_minute_so_far_and_joins_its_neighbours(calendar: Calendar | None, minutes: int) -> None:
    sessions = history.sessions_so_far(calendar, 20270105, NOW_NS)
    bars = history.day_so_far(sessions, typical(7_000, 50), 7_000, seed="7", month="cu2701")
    assert (len(bars), bars[-1].start_ns) == (minutes, NOW_NS - 80 * SECOND_NS)
    assert all(one.close == later.open for one, later in pairwise(bars))
    assert bars[0].open == bars[-1].close == 7_000
    assert len({bar.close for bar in bars}) > 20
