"""A product's exits, stops and roll never sell a named month's own lots, and a reached stop sells all the product's.

Each seed draws resting exits, their replacements, late and rejected cancels, prices and kills during a delayed roll.
QAEXCHANGE_SEEDS=1..1000 chooses other seeds.
"""

import os
import random

import pytest

from qaexchange.strategy import Strategy
from tests.api.client.restarts.market import GAP, Products
from tests.api.client.restarts.test_delayed_rolls import (
    OLD,
    WAIT,
    accept_cancels,
    acting,
    beside_the_named_month,
    fill_before_cancels,
    kill_after_next_order,
    reject_cancels,
    resting,
    resting_exit,
    resume,
)
from tests.api.client.restarts.test_search import FIRST_SEED, LAST_SEED

RUNS = 3
STEPS_MAX = 8  # of one run
TAKE_PROFIT = 2_000  # no price reaches it


class Story:
    def __init__(self, seed):
        self.dice = random.Random(seed)
        self.market = Products()
        self.actions = []
        self.steps = []
        self.has_take_profit = self.dice.random() < 0.5
        self.kind = type("Actor", (Strategy,), {"on_tick": acting(self.actions).on_tick})

    def play(self):
        market = self.market
        opening = [*beside_the_named_month(self.actions), *resting_exit(self.actions, market, self.dice.randint(1, 3))]
        if self.has_take_profit:
            opening.append(self.take_profit)
        market.start(acting(self.actions), ["ru", OLD], *opening, *self.draw_steps(), Products.kill)
        for _ in range(RUNS - 1):
            self.steps.append("kill")
            self.actions.clear()
            if self.dice.random() < 0.5:
                self.drift(market)
            market.start(self.kind, ["ru", OLD], *self.draw_steps(), Products.kill)
        self.actions.clear()
        self.finish()

    def draw_steps(self):
        return [self.step] * self.dice.randint(1, STEPS_MAX)

    def finish(self):
        def fall(market):
            market.move("ru", 950 - market.price_of(OLD))

        self.steps.append("kill; the stop is reached")
        ending = [resume, *WAIT] if self.dice.random() < 0.5 else []
        self.market.start(self.kind, ["ru", OLD], *ending, fall, *WAIT, self.check)
        assert +self.market.held == {(OLD, "BUY"): 2}, "; ".join(self.steps)

    def step(self, market):
        self.check(market)
        choices = [self.drift, self.sell, self.replace] * 3 + [self.cancel, reject_cancels] * 2
        choices += [accept_cancels, self.cancel_late, kill_after_next_order, self.resume]
        chosen = self.dice.choice(choices)
        self.steps.append(chosen.__name__)
        chosen(market)

    def take_profit(self, _):
        self.actions.append(lambda strategy: strategy.submit(OLD, "SELL", "CLOSE", 2, TAKE_PROFIT))

    def drift(self, market):
        price = self.dice.choice([960, 980, 990, 1_000])
        self.steps.append(f"price {price}")
        market.move("ru", price - market.price_of(OLD))

    def resume(self, market):
        if self.dice.random() < 0.3:
            resume(market)

    def cancel_late(self, market):
        fill_before_cancels(market, market.patch)

    def cancel(self, _):
        self.actions.append(cancel_exits)

    def sell(self, market, *, replaces=False):
        def act(strategy):
            if replaces:
                cancel_exits(strategy)
            price = market.price_of(OLD)
            strategy.submit("ru", "SELL", "CLOSE", lots, price + GAP if rests else None)
            if rests and price >= 980:
                market.move("ru", -5)  # before the order arrives

        lots = self.dice.randint(1, 3)
        rests = self.dice.random() < 0.7
        self.steps.append(f"{lots} lots" + " that rest" * rests)
        self.actions.append(act)

    def replace(self, market):
        self.sell(market, replaces=True)

    def check(self, market):
        story = "; ".join(self.steps)
        assert market.held[OLD, "BUY"] >= 2, story
        assert ((OLD, 2, TAKE_PROFIT) in resting(market)) == self.has_take_profit, story


def cancel_exits(strategy):
    for order in strategy.orders("ru"):
        if order.status != "Waiting":
            strategy.cancel(order)


@pytest.mark.parametrize("seed", range(FIRST_SEED, LAST_SEED + 1))
def test_a_product_sells_its_lots_and_no_others(seed, monkeypatch):
    monkeypatch.setattr(os, "fsync", id)
    Story(seed).play()
