"""`cancel-all` with a product code covers every month of the product, and a retry cancels nothing new.

Each seed draws orders, rolls, cancels and retries, and compares the live orders with a dictionary of them.
QAEXCHANGE_SEEDS=1..200 chooses other seeds.
"""

# ruff: noqa: F811 (fixtures)

import os
import random

import pytest

from node.exchange.commands import AdvanceClock, PlaceOrder, RaiseRules, RollMainContracts, SettleDay
from node.exchange.levels.rules import LEVELS
from node.exchange.types import TimeCondition
from tests.api.conftest import node  # noqa: F401 (a fixture)
from tests.api.exchange import COPPER, client
from tests.api.rest.admin.test_previews import data
from tests.node.exchange.driver import BUY, OPEN, copper

FIRST_SEED, LAST_SEED = map(int, os.environ.get("QAEXCHANGE_SEEDS", "1..3").split(".."))
MONTHS = (COPPER, "SHFE.cu2702", "SHFE.cu2703")
OTHERS = ("SHFE.c2701", "SHFE.c2702")  # a product whose code begins like copper's
COVERED = {"cu": MONTHS, "SHFE.cu": MONTHS, "CU": MONTHS, "SHFE.c": OTHERS, "cu2702": MONTHS[1:2], COPPER: MONTHS[:1]}


async def set_up(node, level):
    await node.apply(*(RaiseRules(rules.level) for rules in LEVELS[1:level]), AdvanceClock())
    await node.apply(*map(copper, MONTHS[1:]), *(copper(name, product="c") for name in OTHERS))
    return await node.add_trader("ada", cash=10_000_000)


async def bid(node, account_id, instrument_id):
    await node.apply(PlaceOrder(account_id, instrument_id, BUY, OPEN, 1, 0, 6_900, int(TimeCondition.GTC)))
    return next(reversed(node.machine.accounts[account_id].live))


async def cancel_all(http, account_id, name, key):
    body = {"account_id": account_id, "instrument_id": name, "request_id": key}
    return await data(http.post("/api/order/cancel-all", json=body))


@pytest.mark.parametrize("seed", range(FIRST_SEED, LAST_SEED + 1))
async def test_random_cancels_leave_exactly_the_orders_that_they_do_not_cover(node, seed):
    rng = random.Random(seed)
    token, account_id = await set_up(node, len(LEVELS))
    await node.apply(SettleDay(node.machine.trading_day))
    live, sent = {}, []
    async with client(node, token) as http:
        for step in range(50):
            action = rng.choice(("order", "order", "order", "order", "roll", "cancel", "cancel", "retry"))
            if action == "order":
                instrument_id = rng.choice(MONTHS + OTHERS)
                live[await bid(node, account_id, instrument_id)] = instrument_id
            elif action == "roll":
                await node.apply(RollMainContracts([rng.choice(MONTHS)]))
            elif action == "cancel":
                name = rng.choice(list(COVERED))
                covered = [number for number, month in live.items() if month in COVERED[name]]
                assert (await cancel_all(http, account_id, name, f"k{step}"))["count"] == len(covered)
                live = {number: month for number, month in live.items() if number not in covered}
                sent.append((name, f"k{step}", len(covered)))
            elif sent:
                name, key, count = rng.choice(sent)
                again = await cancel_all(http, account_id, name, key)
                assert (again["repeated"], again["count"]) == (True, count)
            assert list(node.machine.accounts[account_id].live) == list(live)


async def test_a_retry_after_the_upgrade_gets_the_result_of_level_15(node):
    token, account_id = await set_up(node, 15)
    for month in MONTHS:
        await bid(node, account_id, month)
    async with client(node, token) as http:
        first = await cancel_all(http, account_id, "cu", "a")
        await node.apply(RaiseRules(16))
        again = await cancel_all(http, account_id, "cu", "a")
        assert (first["count"], again["count"], again["instrument_id"], again["repeated"]) == (1, 1, COPPER, True)
        rest = await cancel_all(http, account_id, "cu", "b")
        assert (rest["count"], rest["instrument_id"]) == (2, "SHFE.cu")
