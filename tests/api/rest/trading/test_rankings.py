"""Rankings show other users' figures only for whole settled days, unless the caller may see all accounts."""

import random

import pytest

from node.exchange.commands import AdvanceClock, PlaceOrder, RegisterUser, SettleDay
from node.exchange.types import Role
from tests.api.exchange import COPPER, client
from tests.node.exchange.driver import BUY, SELL, copper

pytestmark = pytest.mark.integration
FIGURES = ("pnl", "pnl_ratio", "trade_count", "volume", "commission")


async def ranked(node, user_id, **query):
    async with client(node, user_id) as http:
        reply = await http.get("/api/data/statistics/rankings", params=query)
    assert reply.status_code == 200, reply.text
    return reply.json()["data"]["rankings"]


async def test_no_time_range_splits_another_users_day(node):
    await node.raise_rules()
    ada, hers = await node.add_trader("ada")
    _, his = await node.add_trader("bob")
    await node.apply(RegisterUser("eve", "no password", roles=int(Role.ANALYST)))
    analyst = node.machine.usernames["eve"].user_id  # her empty list of accounts must not mean "all"
    manager, _ = await node.add_trader("max", role=Role.RISK_MANAGER)
    rng = random.Random(1)
    trades = []  # (time, lots)
    days = []  # (time of the settlement, lots)

    async def trade():
        lots, ticks = rng.randint(1, 9), rng.randint(6_990, 7_010)
        await node.apply(
            PlaceOrder(hers, COPPER, BUY, 0, lots, 0, ticks), PlaceOrder(his, COPPER, SELL, 0, lots, 0, ticks)
        )
        trades.append((node.machine.time_ns, lots))
        return lots

    await node.apply(AdvanceClock())
    for _ in range(2):
        day = node.machine.trading_day
        lots = await trade() + await trade()
        await node.apply(SettleDay(day))
        assert node.machine.trading_day > day
        days.append((node.machine.time_ns, lots))
    at_settlement = await ranked(node, manager)
    await trade()

    assert await ranked(node, manager) != at_settlement
    assert await ranked(node, analyst) == at_settlement
    (anonymous,) = (row for row in await ranked(node, ada) if row["account_id"] != hers and row["volume"])
    (named,) = (row for row in at_settlement if row["account_id"] == his)
    assert (anonymous["account_id"], anonymous["balance"]) == (None, None)
    assert [anonymous[name] for name in FIGURES] == [named[name] for name in FIGURES]

    moments = [time_ns for time_ns, _ in trades + days]
    for _ in range(12):
        start, end = sorted(rng.choices(moments, k=2))
        rows = await ranked(node, ada, start_ns=start, end_ns=end)
        volumes = {row["account_id"]: row["volume"] for row in rows if row["volume"]}
        assert volumes.get(hers, 0) == sum(lots for time_ns, lots in trades if start <= time_ns <= end)
        assert volumes.get(None) == (sum(lots for time_ns, lots in days if start <= time_ns <= end) or None)


async def test_days_are_trading_days_and_idle_accounts_come_last(node):
    await node.raise_rules()
    await node.apply(AdvanceClock())
    manager, idle = await node.add_trader("max", role=Role.RISK_MANAGER)
    ada, hers = await node.add_trader("ada")
    _, his = await node.add_trader("bob")
    _, third = await node.add_trader("cy")

    async def trade(seller, lots, ticks):
        orders = PlaceOrder(hers, COPPER, BUY, 0, lots, 0, ticks), PlaceOrder(seller, COPPER, SELL, 0, lots, 0, ticks)
        await node.apply(*orders)

    async def figures(user_id, day):
        rows = await ranked(node, user_id, first_day=day, last_day=day)
        return [(row["account_id"], row["volume"], row["pnl"]) for row in rows]

    first = node.machine.trading_day
    await trade(his, 2, 7_000)
    await node.apply(SettleDay(first))
    await trade(third, 1, 7_010)  # on the same date by the clock
    assert await figures(manager, first) == [(hers, 2, -35), (his, 2, -35), (idle, 0, 0), (third, 0, 0)]
    assert (await figures(ada, first))[:2] == [(hers, 2, -35), (None, 2, -35)]
    assert await figures(manager, node.machine.trading_day) == [(hers, 1, 982.5), (third, 1, -17.5), (his, 0, -1_000)]


async def test_an_expiry_is_no_trade(node):
    await node.raise_rules()
    await node.apply(AdvanceClock())
    ada, hers = await node.add_trader("ada")
    _, his = await node.add_trader("bob")
    day, name = node.machine.trading_day, "SHFE.cu2612"
    await node.apply(copper(instrument_id=name, expiry_day=day))
    await node.apply(PlaceOrder(hers, name, BUY, 0, 3, 0, 7_000), PlaceOrder(his, name, SELL, 0, 3, 0, 7_000))
    await node.apply(SettleDay(day))
    assert node.machine.expiry_count == 2
    assert [(row["trade_count"], row["volume"]) for row in await ranked(node, ada)] == [(1, 3), (1, 3)]
