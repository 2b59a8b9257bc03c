"""A restart, a roll or an added product loses no lot and no closing stop.

Each seed draws a strategy's orders, the prices, the rolls and their delays, slow queries, and the moments of restarts
and edits. After each step, the account and the strategy's own view must equal `model.py`.
QAEXCHANGE_SEEDS=1..1000 chooses other seeds.
"""

import os
import random
from functools import partial

import pytest

from qaexchange.strategy import Strategy
from tests.api.client.restarts.market import GAP, MONTHS, PRODUCTS, Products, month_of, parse
from tests.api.client.restarts.model import START_PRICE, Model

FIRST_SEED, LAST_SEED = map(int, os.environ.get("QAEXCHANGE_SEEDS", "1..30").split(".."))
RUNS = 5
STEPS_MAX = 10  # of one run
TICKS = 3  # after each step, in which a roll or a target finishes


class Story:
    def __init__(self, seed):
        self.dice = dice = random.Random(seed)
        self.market = Products()
        self.models = {product: Model() for product in PRODUCTS}
        self.products = [PRODUCTS[0]]
        self.sign = dice.choice([1, -1])
        self.opening, self.closing = ("BUY", "SELL")[:: self.sign]
        self.naming = dice.choice(["code", "code", "kept id", "kept id", "all months"])
        self.run_name = dice.choice(["", "named"])
        self.steps = [f"sign {self.sign}, {self.naming}, name {self.run_name!r}"]
        self.delayed = {}  # the month that holds the lots of each product whose roll must wait
        self.strategy = None
        self.action = None  # for the strategy's next tick

    def play(self):
        for _ in range(RUNS):
            is_killed = self.dice.random() < 0.5
            self.run(is_killed)
            self.steps.append("kill" if is_killed else "stop")
            for model in self.models.values():
                model.restart(is_killed=is_killed)
            if self.dice.random() < 0.3:
                self.roll(self.dice.choice(self.products))
            if self.dice.random() < 0.4:
                self.edit()

    def run(self, is_killed):
        story = self

        class Drawn(Strategy):
            def on_start(self):
                story.strategy = self
                is_kept = story.naming == "kept id"
                self.ids = {code: self.main_contract(code) if is_kept else code for code in story.products}

            def on_tick(self, tick):
                action, story.action = story.action, None
                if action:
                    action()

            def on_fill(self, fill):
                product, _ = parse(fill.instrument_id)
                if not self.position(self.ids[product]):
                    story.cancel(product, lambda order: order.status == "Waiting")

        settle = [lambda _: None] * TICKS + [self.check]
        steps = settle + [self.step, *settle] * self.dice.randint(1, STEPS_MAX)
        if is_killed:
            steps.append(Products.kill)
        instruments = self.products
        if self.naming == "all months":
            instruments = [month_of(product, number) for product in self.products for number in range(MONTHS)]
        self.market.start(Drawn, instruments, *steps, name=self.run_name)

    def edit(self):
        """Add a product, or remove one without lots. An idle run's orders in that one end."""
        product = self.dice.choice(PRODUCTS)
        if product not in self.products:
            self.products.insert(self.dice.randint(0, len(self.products)), product)
        elif len(self.products) > 1 and not self.models[product].lots:
            self.products.remove(product)
            self.models[product].cancel_all()
        self.steps.append(f"trade {self.products}")

    # Steps

    def step(self, _):
        choices = [self.move] * 4 + [self.roll, self.target, self.enter, self.take_profit, self.protect] * 2
        choices += [self.cancel_all, self.delay_roll]
        product = self.dice.choice(self.products)
        if product in self.delayed:  # the strategy gets no ticks of it
            choices = [self.move] * 4 + [self.roll, self.resume, self.resume]
        elif self.models[product].stop:
            choices += [self.delay_roll, self.slow_roll] * 4
        self.dice.choice(choices)(product)

    def move(self, product):
        change = self.dice.choice([-30, -10, 10, 30])
        self.steps.append(f"{product} moves by {change}")
        self.market.move(product, self.sign * change)
        self.models[product].move(change)

    def roll(self, product):
        if self.market.rolls[product] < MONTHS - 1:
            self.steps.append(f"{product} rolls")
            self.market.rolls[product] += 1
            self.models[product].roll()

    def delay_roll(self, product):
        if self.market.rolls[product] < MONTHS - 1:
            self.steps.append(f"{product} suspends its next month")
            self.delayed[product] = self.market.main_of(product)
            self.market.suspended.add(product)
            self.roll(product)

    def slow_roll(self, product):
        """Roll a product that has a stop. While the run waits for the history, some prices dip and recover."""
        if self.market.rolls[product] < MONTHS - 1:
            for dipping in self.dice.choices(self.products, k=2):
                self.dip(dipping)
            self.roll(product)

    def dip(self, product):
        depth = self.dice.choice([10, 30, 60])
        is_brief = self.dice.random() < 0.5
        self.steps.append(f"{product} dips by {depth} during the next query" + ", briefly" * is_brief)
        self.models[product].move(-depth)
        self.models[product].move(depth)
        moves = [(Products.flash, -depth)] if is_brief else [(Products.move, -depth), (Products.move, depth)]
        self.market.during_query += [partial(move, product=product, change=self.sign * by) for move, by in moves]

    def resume(self, product):
        self.steps.append(f"{product} resumes")
        del self.delayed[product]
        self.market.suspended.remove(product)

    def target(self, product):
        def act():
            self.cancel(product, lambda order: order.offset != "OPEN" and order.status != "Waiting")
            self.strategy.target(self.strategy.ids[product], self.sign * lots)

        lots = self.dice.randint(0, 3)
        self.steps.append(f"{product} target {lots}")
        self.models[product].set_target(lots)
        self.action = act

    def enter(self, product):
        self.submit(product, self.dice.randint(1, 2), -self.dice.choice([0, 10]))

    def take_profit(self, product):
        model = self.models[product]
        if model.lots and all(lots > 0 for lots, _ in model.orders):
            self.submit(product, -self.dice.randint(1, model.lots), self.dice.choice([0, 10]))

    def submit(self, product, lots, distance):
        price = self.models[product].price + distance
        self.steps.append(f"{product} order {lots} at {price}")
        self.models[product].submit(lots, price)
        side = (self.opening, "OPEN") if lots > 0 else (self.closing, "CLOSETODAY")
        name = self.strategy.ids[product]
        self.action = lambda: self.strategy.submit(name, *side, abs(lots), self.real(product, price))

    def protect(self, product):
        """Replace the stop with one that closes everything."""

        def act():
            self.cancel(product, lambda order: order.status == "Waiting")
            self.strategy.submit_stop(self.strategy.ids[product], self.closing, "CLOSE", 99, self.real(product, price))

        model = self.models[product]
        if model.lots:
            price = model.price - self.dice.choice([15, 45])
            self.steps.append(f"{product} stop at {price}")
            model.stop = price
            self.action = act

    def cancel_all(self, product):
        self.steps.append(f"{product} cancel_all")
        self.models[product].cancel_all()
        self.action = lambda: self.strategy.cancel_all(self.strategy.ids[product])

    def cancel(self, product, is_chosen):
        for order in filter(is_chosen, self.strategy.orders(self.strategy.ids[product])):
            self.strategy.cancel(order)

    def real(self, product, price):
        """Convert a price of the model to one of the main contract."""
        return START_PRICE + self.sign * (price - START_PRICE) + self.market.rolls[product] * GAP

    # Checks

    def check(self, market):
        lots, orders, stops, positions = {}, [], [], {}
        for product, model in self.models.items():
            main = market.main_of(product)
            if model.lots:
                lots[self.delayed.get(product, main), self.opening] = model.lots
            if model.stop:
                stops.append((main, self.real(product, model.stop)))
            orders += [(main, abs(volume), self.real(product, price)) for volume, price in model.orders]
            if product in self.products:
                positions[product] = self.sign * model.lots
        strategy = self.strategy
        story = "; ".join(self.steps)
        assert dict(+market.held) == lots, f"lots: {story}"
        resting = [(order.instrument_id, order.volume, order.price) for order in market.orders().items]
        assert sorted(resting) == sorted(orders), f"orders: {story}"
        assert {product: strategy.position(name) for product, name in strategy.ids.items()} == positions, story
        seen = [order for name in strategy.ids.values() for order in strategy.orders(name)]
        waiting = [(order.instrument_id, order.price) for order in seen if order.status == "Waiting"]
        assert sorted(waiting) == sorted(stops), f"stops: {story}"


@pytest.mark.parametrize("seed", range(FIRST_SEED, LAST_SEED + 1))
def test_a_run_holds_what_the_model_holds(seed, monkeypatch):
    monkeypatch.setattr(os, "fsync", id)
    Story(seed).play()
