"""At unchanged prices, a withdrawal of the quota never leaves an account at the critical level after the settlement.

Each seed draws schedules, hedges, resting orders and locked days. A small model computes the next day's margin from
the published rules. QAEXCHANGE_SEEDS=1..500 chooses other seeds.
"""

import os
import random
from collections import Counter
from fractions import Fraction

import pytest

from node.exchange.commands import Deposit, ModifyInstrument, ModifyProduct, RaiseRules, SetSchedule, Terms, Withdraw
from node.exchange.queries import account_figures
from tests.node.exchange.driver import BUY, SELL, YUAN, Driver, copper, outcome

FIRST_SEED, LAST_SEED = map(int, os.environ.get("QAEXCHANGE_SEEDS", "1..24").split(".."))
MONTHS = ("SHFE.cu2701", "SHFE.cu2702")
DAYS = (20261123, 20261124, 20261125, 20261126, 20261127)
PERCENT = 10**7
TICK_VALUE = 50 * YUAN
CRITICAL = Fraction(95, 100)
TERMS = {
    "margin_long_rate": 10 * PERCENT, "margin_short_rate": 10 * PERCENT, "margin_long_amount": 0,
    "margin_short_amount": 0, "limit_up_rate": 6 * PERCENT, "limit_down_rate": 6 * PERCENT,
}  # fmt: skip


class Month:
    """The model of one month: its schedule, its price, and the trader's lots."""

    def __init__(self, rng, name):
        self.name = name
        self.steps = {rng.choice(DAYS[1:]): rng.choice((8, 15, 20)) for _ in range(rng.randint(0, 2))}
        self.both_sides_day = rng.choice((0, *DAYS[1:]))
        self.price = 7_000
        self.limit = 6
        self.locked_margin = 0
        self.lots = Counter()

    def schedule(self):
        steps = [(day, rate * PERCENT, 0, 0) for day, rate in sorted(self.steps.items())]
        return SetSchedule(self.name, steps, [3 * PERCENT] * 5, 2 * PERCENT, 0, self.both_sides_day)

    def close(self, is_locked):
        self.limit = self.limit + 3 if is_locked else 6
        self.locked_margin = self.limit + 2 if is_locked else 0

    def margin(self, day, direction):
        rate = max(10, self.locked_margin, *(rate for start, rate in self.steps.items() if start <= day))
        return self.lots[direction] * self.price * TICK_VALUE * Fraction(rate, 100)


def margin_after(months, day):
    """Return the margin after a day's settlement. Months offset each other until their `both_sides_day`."""
    alone = [month for month in months if 0 < month.both_sides_day <= day]
    netted = [month for month in months if month not in alone]
    larger_side = max(sum(month.margin(day, direction) for month in netted) for direction in (BUY, SELL))
    return larger_side + sum(month.margin(day, BUY) + month.margin(day, SELL) for month in alone)


def quota(exchange, account_id):
    return account_figures(exchange.machine.accounts[account_id]).withdraw_quota


def place(exchange, account_id, month, direction, lots):
    exchange.order_id(exchange.place(account_id, direction, lots, month.price, instrument=month.name))


@pytest.mark.parametrize("seed", range(FIRST_SEED, LAST_SEED + 1))
def test_the_quota_leaves_room_for_the_margin_of_the_coming_settlement(seed):
    rng = random.Random(seed)
    months = [Month(rng, name) for name in MONTHS]
    exchange = Driver(*(copper(name, **TERMS) for name in MONTHS))
    exchange.begin_day()
    trader, maker, other = (exchange.account(10**8) for _ in range(3))
    account = exchange.machine.accounts[trader]
    for month in months:
        assert not outcome(exchange.do(month.schedule()))
    for day in DAYS[:4]:
        exchange.do(Deposit(trader, 10**7 * YUAN))
        resting = []
        for month in months:
            is_locked = rng.random() < 0.2
            if is_locked:
                month.price = exchange.machine.instruments[month.name].upper_limit_ticks
            place(exchange, maker, month, SELL, 1)
            place(exchange, other, month, BUY, 1)
            direction, lots = rng.choice((BUY, SELL)), rng.randint(1, 9)
            place(exchange, trader, month, direction, lots)
            month.lots[direction] += lots
            if rng.random() < 0.3:
                resting.append((month, -direction, lots))
            else:
                place(exchange, maker, month, -direction, lots)
            month.close(is_locked)

        assert not outcome(exchange.do(Withdraw(trader, quota(exchange, trader))))
        for month, direction, lots in resting:
            place(exchange, maker, month, direction, lots)
        for month in months:
            if month.locked_margin:
                place(exchange, other, month, BUY, 1)
        exchange.settle()

        assert account.margin == margin_after(months, day)
        assert account.margin < CRITICAL * account.balance()


def test_level_16_keeps_back_exactly_the_margin_of_an_announced_step():
    exchange = Driver(copper(**TERMS), level=15)
    exchange.begin_day()
    trader, maker = exchange.account(1_000_175), exchange.account()
    exchange.do(SetSchedule(MONTHS[0], [(DAYS[1], 19 * PERCENT, 0, 0)]))
    exchange.place(maker, SELL, 10, 7_000)
    exchange.place(trader, BUY, 10, 7_000)
    exchange.settle()
    assert quota(exchange, trader) == 6_315_789_400  # 350,000 is 95% of 368,421.05
    exchange.do(RaiseRules(16))
    assert exchange.machine.accounts[trader] in exchange.machine.sums.changes.accounts
    assert quota(exchange, trader) == 2_999_999_900  # 665,000 is 95% of 700,000


@pytest.mark.parametrize("changed", ["month", "product"])
def test_a_margin_that_waits_behind_a_locked_day_marks_the_quota_as_changed(changed):
    aluminium = "SHFE.al2701"
    exchange = Driver(copper(**TERMS), copper(aluminium, product="al", **TERMS))
    exchange.begin_day()
    trader, maker = exchange.account(5_000_000), exchange.account()
    exchange.do(SetSchedule(MONTHS[0], widenings=[3 * PERCENT], margin_over_limit=11 * PERCENT))
    exchange.do(SetSchedule(aluminium, [(DAYS[1], 50 * PERCENT, 0, 0)]))
    for name, ticks in ((MONTHS[0], 7_420), (aluminium, 7_000)):
        exchange.place(maker, SELL, 10, ticks, instrument=name)
        exchange.place(trader, BUY, 10, ticks, instrument=name)
    exchange.place(maker, BUY, 1, 7_420)  # copper closes locked, so its margin is 20% for a day
    exchange.settle()
    terms = exchange.machine.instruments[MONTHS[0]].terms
    before = quota(exchange, trader)

    rate = {"margin_long_rate": 15 * PERCENT}
    if changed == "month":
        exchange.do(ModifyInstrument(**{name: getattr(terms, name) for name in Terms.__struct_fields__} | rate))
    else:
        exchange.do(ModifyProduct("SHFE.cu", list(rate.items())))

    assert exchange.machine.instruments[MONTHS[0]].terms.margin_long_rate == 20 * PERCENT
    # After the settlement, 10 lots worth 371,000 each need 15% instead of 10%. The margin may be 95% of the balance.
    assert (before - quota(exchange, trader)) / YUAN == pytest.approx(185_500 / 0.95, abs=0.01)
    assert exchange.machine.accounts[trader] in exchange.machine.sums.changes.accounts
