"""Checking only the holders of changed prices finds every peak and drawdown (RULES.md, contests)."""

import random

import pytest

from node.exchange.admin.contests import Entrant
from node.exchange.admin.equity_curve import fall_from
from node.exchange.codec import encode_command
from node.exchange.commands import PlaceOrder
from node.exchange.levels.rules import NEWEST
from tests.node.exchange.admin.test_contest_market import PlayedCup
from tests.node.exchange.admin.test_contests import CAPITAL, CU, Cup
from tests.node.exchange.driver import BUY, IOC, OPEN, SELL, copper

CU2 = "SHFE.cu2702"


class PlainScan:
    """The oracle, which values every entrant after every log entry."""

    def __init__(self, cup):
        self.entrants = list(cup.contest.entrants.values())
        self.extremes = [(CAPITAL, 0)] * len(self.entrants)

    def check(self):
        for place, entrant in enumerate(self.entrants):
            equity = entrant.equity() + entrant.settlement_gap()
            peak, drawdown = self.extremes[place]
            self.extremes[place] = max(peak, equity), max(drawdown, fall_from(peak, equity))
        assert [(entrant.peak_units, entrant.drawdown) for entrant in self.entrants] == self.extremes


def entrant_accounts(cup, count):
    return [cup.ada, cup.bo, *(cup.enter(f"Student {number}", str(number)) for number in range(count - 2))]


@pytest.mark.parametrize("level", [14, NEWEST.level])
@pytest.mark.parametrize("seed", range(6))
def test_random_trades_give_the_extremes_of_a_plain_scan(seed, level):
    rng = random.Random(seed)
    cup = Cup(level=level)

    cup.do(copper(instrument_id=CU2))
    entrants = entrant_accounts(cup, rng.choice((3, 12)))  # fewer entrants than holders, or more
    outsiders = [cup.account(10**9) for _ in range(3)]
    machine, scan = cup.machine, PlainScan(cup)
    for _ in range(150):
        orders = []
        for _ in range(rng.randint(1, 3)):
            buyer, seller = rng.sample(outsiders * 3 + entrants, 2)
            name, price = rng.choice((CU, CU2)), 7_000 + rng.choice((0, 0, 0, -1, 1)) * rng.choice((5, 20, 60))
            orders.append(PlaceOrder(seller, name, SELL, OPEN, 1, 0, price))
            orders.append(PlaceOrder(buyer, name, BUY, OPEN, 1, 0, price, time_condition=IOC))
        time_ns = machine.time_ns + rng.choice((10**6, 10**6, 10**9))
        machine.apply(machine.index + 1, time_ns, list(map(encode_command, orders)))
        scan.check()
    assert any(drawdown for _, drawdown in scan.extremes)
    cup.check_snapshot()


@pytest.mark.parametrize("seed", range(3))
def test_random_snapshots_give_the_extremes_of_a_plain_scan(seed):
    rng = random.Random(seed)
    cup = PlayedCup()
    entrants = entrant_accounts(cup, 8)
    scan = PlainScan(cup)
    for _ in range(80):
        price = 7_000 + rng.choice((0, 0, -10, 10, rng.randint(-50, 50)))
        cup.quote(price - 2, price + 2, (price, 1, BUY))
        scan.check()
        if rng.random() < 0.2:
            direction = rng.choice((BUY, SELL))
            cup.place(rng.choice(entrants), direction, 1, price + 2 * direction, time_condition=IOC)
            scan.check()
    assert any(peak > CAPITAL for peak, _ in scan.extremes)


def test_a_trade_at_an_unchanged_price_values_only_its_own_entrants(monkeypatch):
    cup = Cup()
    for account in (cup.ada, cup.bo):
        cup.trade(account, cup.outsider, 1, 7_000)
    valued = []
    monkeypatch.setattr(Entrant, "record_extreme", lambda entrant, index: valued.append(entrant.name))
    cup.trade(cup.ada, cup.outsider, 1, 7_000)
    assert valued == ["Ada"]
    cup.trade(cup.account(), cup.outsider, 1, 7_001)
    assert valued == ["Ada", "Ada", "Bo"]
