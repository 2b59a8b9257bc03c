"""A backtest on bars chooses the same main contracts as the exchange."""

import random
from types import SimpleNamespace

import pytest

from node.backtest import bar_mains
from node.backtest.bar_store import StoredContract
from node.exchange.contracts import main_contracts
from node.exchange.levels.rules import NEWEST
from node.exchange.types import InstrumentStatus
from tests.node.exchange.driver import Driver, copper

DAYS = [20270104 + 7 * week + weekday for week in range(4) for weekday in range(5)]


@pytest.mark.parametrize("largest", [1, 3, 1_000])  # small figures give ties, and days without trades
def test_both_choose_alike_on_random_days(largest):
    rolls = 0
    for seed in range(60):
        rng = random.Random(seed)
        expiry_days = [*sorted(rng.sample(DAYS, 3)), 20270615, 20270715]
        terms = [copper(f"SHFE.cu270{n}", expiry_day=day) for n, day in enumerate(expiry_days, start=1)]
        state = Driver(*terms, level=NEWEST.level).machine
        contracts = list(state.instruments.values())
        days = {}
        for day in DAYS:
            state.trading_day = day
            days[day] = {}
            for index, contract in enumerate(contracts):
                if contract.terms.expiry_day < day:
                    contract.status = int(InstrumentStatus.EXPIRED)
                    continue
                contract.open_interest = rng.randint(1, largest)
                contract.day_volume = rng.randint(0, largest)
                days[day][index] = contract.open_interest, contract.day_volume
            main_contracts.choose(state)

        months = [
            StoredContract(SimpleNamespace(instrument_id=month.instrument_id), [], 0, 0, DAYS[0], month.expiry_day)
            for month in terms
        ]
        expected = main_contracts.rolls(contracts)
        assert bar_mains.choose(months, days, {0: (0, 0)}) == expected, seed
        rolls += len(expected) - 1
    assert rolls > 60
