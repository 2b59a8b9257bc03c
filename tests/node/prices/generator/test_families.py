"""Related products move together, and each keeps its own volatility."""

import hashlib
import math
import random
from itertools import islice, pairwise
from statistics import correlation, stdev

import pytest

from node.backtest.generated import Generated
from node.exchange.trading_day.calendar import day_number, moment
from node.prices.generator import fit, history
from node.prices.generator.families import Family, FamilyPath, MemberPath
from node.prices.generator.profile import STEPS_PER_MINUTE, Profile

PROFILE = Profile(volatility=0.0004, spread=1, depth=50, volume=600)


def changes(prices):
    return [after - before for before, after in pairwise(prices)]


@pytest.mark.integration
@pytest.mark.parametrize("steps", [1, 40, 120], ids=["each step", "in turns", "unused"])
def test_two_members_correlate_however_often_one_is_quoted(steps):
    family = FamilyPath(random.Random(0))
    busy, other = (MemberPath(random.Random(seed), family, 0.95) for seed in (1, 2))
    minutes = []
    for step in range(1, 300 * STEPS_PER_MINUTE + 1):
        family.step()
        busy.advance(PROFILE)
        if step % steps == 0:
            other.advance(PROFILE, steps=steps)
        if step % STEPS_PER_MINUTE == 0:
            minutes.append((busy.log_return, other.log_return))
    first, second = (changes(prices) for prices in zip(*minutes, strict=True))
    assert correlation(first, second) == pytest.approx(0.9, abs=0.04)
    assert stdev(first) == pytest.approx(PROFILE.volatility, rel=0.25) == stdev(second)
    gaps = [a - b for a, b in zip(first, second, strict=True)]
    assert abs(correlation(gaps[:-1], gaps[1:])) < 0.2


def test_histories_correlate_although_they_end_at_different_times():
    def daily(product, minute):
        days = history.past_days(None, 20270105, moment(day_number(20270105), 36_000 + 60 * minute), 120)
        made = history.generate(days, PROFILE, 30_000, seed=product, month="", family=Family("ferrous", 0.95))
        return changes([math.log(bars[-1].close) for _, _, bars in islice(made, len(days))])

    assert correlation(daily("rb", 0), daily("hc", 17)) == pytest.approx(0.9, abs=0.05)


def test_one_product_keeps_the_prices_of_release_0_12():
    rows = [(one.bids, one.asks, one.trades) for one in fit.simulate(PROFILE, 3_000, 30, "2/DCE.m")]
    assert hashlib.sha256(repr(rows).encode()).hexdigest()[:16] == "69b31379cb30b4dc"


@pytest.mark.integration
def test_a_backtest_moves_only_related_products_with_the_same_hours_together():
    def minutes(product, *together):
        made = Generated(product, (), 1, 2, together)
        return changes([one.bids[0][0] for one in islice(made._rows, 0, 30 * STEPS_PER_MINUTE, STEPS_PER_MINUTE)])

    assert correlation(minutes("IF", "IF", "IH"), minutes("IH", "IF", "IH")) > 0.7
    assert minutes("rb", "rb", "SF", "m") == minutes("rb")  # SF has no night session
