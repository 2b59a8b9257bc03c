"""A dry run predicts the risk ratio after an opening order, and warns if that is critical."""

import random

import pytest

from node.exchange.commands import CancelAll, PlaceOrder, PlaySnapshot
from node.exchange.types import Role
from tests.api.exchange import COPPER, client, order
from tests.api.rest.admin.test_previews import data
from tests.api.rest.trading.test_contests import open_cup

DRY_RUN = "/api/order/submit?dry_run=true"


@pytest.mark.parametrize("seed", range(3))
async def test_the_predicted_ratio_comes_true(node, seed):
    await node.raise_rules()
    rng, warned = random.Random(seed), []
    _, maker = await node.add_trader("maker", cash=10**9)
    alice, hers = await node.add_trader("alice", cash=rng.randint(1_500_000, 3_000_000))
    async with client(node, alice) as http:
        for is_last in (*[False] * 5, True):
            direction, side = rng.choice([("BUY", 1), ("SELL", -1)])
            await node.apply(CancelAll(maker, ""), PlaceOrder(maker, COPPER, -side, 0, 500, 0, 7_000))
            terms = order(hers, direction=direction, volume=rng.randint(1, 4))
            if is_last:
                terms["volume"] = (await data(http.post(DRY_RUN, json=terms)))["max_volume"]
            else:
                terms |= rng.choice([{}, {"price": 70_000 + side * 900}, {"price": None, "price_type": "MARKET"}])
            run = await data(http.post(DRY_RUN, json=terms))
            assert (await data(http.post("/api/order/submit", json=terms)))["status"] == "Filled"
            funds = await data(http.get(f"/api/account/{hers}"))
            assert run["risk_ratio"] == funds["risk_ratio"]
            assert bool(run["warning"]) == (funds["margin"] * 100 >= funds["balance"] * 95)
            warned.append(bool(run["warning"]))
    assert warned[-1] and not warned[0]


async def test_working_orders_count_and_a_closing_order_has_no_ratio(node):
    await node.raise_rules()
    alice, hers = await node.add_trader("alice", cash=360_000)  # a lot needs 35,000
    _, his = await node.add_trader("bob")
    await node.apply(*(PlaceOrder(who, COPPER, side, 0, 1, 0, 7_000) for who, side in ((his, -1), (hers, 1))))
    async with client(node, alice) as http:
        assert not (await data(http.post(DRY_RUN, json=order(hers, volume=4))))["warning"]
        await data(http.post("/api/order/submit", json=order(hers, volume=5)))
        assert "critical" in (await data(http.post(DRY_RUN, json=order(hers, volume=4))))["warning"]
        closing = await data(http.post(DRY_RUN, json=order(hers, direction="SELL", offset="CLOSETODAY", price=71_000)))
        assert (closing["risk_ratio"], closing["warning"]) == (None, None)


@pytest.mark.parametrize(("direction", "price", "level"), [("BUY", 72_500, "high"), ("SELL", 66_900, "liquidation")])
async def test_an_entrants_ratio_counts_the_spread_that_the_fill_loses(node, direction, price, level):
    root, _ = await node.add_trader("root", role=Role.ADMIN)
    *_, chen = await open_cup(node, root)
    await node.apply(PlaySnapshot(COPPER, 1, [(6_690, 5)], [(7_250, 5)], [(7_000, 1, 1)]))
    terms = order(chen["account_id"], direction=direction, volume=2, price=price)
    async with client(node, chen["user_id"]) as http:
        run = await data(http.post(DRY_RUN, json=terms))
        assert (await data(http.post("/api/order/submit", json=terms)))["average_price"] == price
    assert (run["risk_level"], bool(run["warning"])) == (level, level == "liquidation")
    loss = 2 * 5 * abs(price - 70_000)
    assert float(run["risk_ratio"]) == pytest.approx(70_000 / (100_000 - float(run["commission"]) - loss), abs=1e-4)
