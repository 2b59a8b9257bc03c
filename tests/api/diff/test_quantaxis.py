"""Programs of QUANTAXIS and qaexchange-rs: QIFI's sums and dialect, named accounts, float volumes and the route map."""

from __future__ import annotations

import random
import re
from datetime import date
from pathlib import Path

import pytest

from api.rest import ROUTES
from tests.api.diff.client import Client
from tests.api.exchange import COPPER, client
from tests.api.rest.admin.test_previews import data
from tests.api.rest.trading.test_qifi import POSITION, Exchange
from tests.node.exchange.driver import BUY, CLOSETODAY, SELL, copper

MONTHS = ("SHFE.cu2701", "SHFE.cu2702")
ADDED = """code name position_id account_cookie portfolio_cookie username market_type moneypreset moneypresetLeft frozen
orders trades unit_table"""


def random_account(seed, months=MONTHS):
    """Return an exchange and an account with long and short lots of several days, and with resting orders."""
    rng = random.Random(seed)
    exchange = Exchange(*map(copper, months))
    exchange.begin_day()
    trader, other = exchange.account(), exchange.account()
    for _ in range(10):
        if rng.random() < 0.2:
            exchange.settle({name: rng.randint(6_980, 7_020) for name in months})
        name = rng.choice(months)
        side = rng.choice((BUY, SELL))
        price = rng.randint(6_980, 7_020)
        exchange.place(other, -side, 3, price, instrument=name)
        exchange.place(trader, side, 3, price, instrument=name)
        exchange.place(other, side, 1, price + 3, instrument=name)
        exchange.place(trader, -side, 1, price + 3, instrument=name, offset=CLOSETODAY)
    exchange.place(trader, -side, 1, 7_000 + side * 100, instrument=name, offset=CLOSETODAY)
    return exchange, trader


@pytest.mark.parametrize("seed", range(5))
def test_the_margins_of_the_positions_add_up_to_the_accounts(seed):
    exchange, trader = random_account(seed)
    document = exchange.document(trader)
    positions = document["positions"].values()
    assert sum(one["margin_long"] + one["margin_short"] for one in positions) == document["accounts"]["margin"]
    assert sum(one["margin"] for one in positions) == document["accounts"]["margin"]


@pytest.mark.parametrize("seed", range(5))
def test_the_dialect_has_the_fields_that_the_loader_reads(seed):
    exchange, trader = random_account(seed)
    standard = exchange.document(trader)
    document = exchange.document(trader, for_quantaxis=True)
    funds = document["accounts"]
    balance = funds["static_balance"] + funds["deposit"] - funds["withdraw"] + funds["close_profit"]
    for one in document["positions"].values():
        assert set(one) == {*POSITION.split(), *ADDED.split()}
        assert not any(value for key, value in one.items() if "frozen" in key)
        balance += one["last_price"] * one["unit_table"] * (one["volume_long"] - one["volume_short"])
        balance += one["open_cost_short"] - one["open_cost_long"]
    assert balance == standard["accounts"]["balance"]
    assert {one["volume_left"] for one in document["orders"].values()} == {0}
    assert document["trades"] == standard["trades"]


async def test_rest_takes_the_dialect_and_whole_floats(node):
    token, account = await node.add_trader("alice")
    order = {"account_id": account, "instrument_id": COPPER, "direction": "BUY", "offset": "OPEN", "price": 69_000.0}
    async with client(node, token) as http:
        await data(http.post("/api/order/submit", json=order | {"volume": 10.0}))
        for volume in (10.5, 1e300):
            response = await http.post("/api/order/submit", json=order | {"volume": volume})
            assert response.status_code == 400
            assert "volume" in response.text
        standard = await data(http.get(f"/api/account/{account}/qifi"))
        dialect = await data(http.get(f"/api/account/{account}/qifi?dialect=quantaxis"))
    assert [one["volume_orign"] for one in standard["orders"].values()] == [10]
    assert dialect["trading_day"] == str(date.fromisoformat(standard["trading_day"]))


async def test_a_tifi_request_for_another_account_is_rejected(node):
    token, first = await node.add_trader("alice")
    async with client(node, token) as http:
        second = (await data(http.post("/api/account/open", json={"account_name": "second"})))["account_id"]
    async with Client.trader(node, "alice") as diff:
        await diff.insert("own", account_id=first)
        await diff.order("own", "ALIVE")
        await diff.insert("other", account_id=second)
        assert second in (await diff.order("other"))["last_msg"]
        await diff.notified(second)
        for aid, fields in {
            "cancel_order": {"account_id": second, "order_id": "own"},
            "insert_condition_order": {"account_id": second, "condition_list": [], "order_list": []},
            "cancel_condition_order": {"account_id": second, "order_id": "c"},
            "req_transfer": {"future_account": second, "bank_id": "1", "amount": 1},
        }.items():
            await diff.send(aid, **fields)
            await diff.notified(first, second)
    assert len(node.machine.accounts[first].live) == 1


async def test_a_request_may_name_the_logins_account_in_other_ways(node):
    alice, first = await node.add_trader("alice")
    bob, _ = await node.add_trader("bob")
    async with client(node, alice) as http:
        second = (await data(http.post("/api/account/open", json={"account_name": "second"})))["account_id"]
    async with Client.trader(node, f"alice/{first}") as diff:
        for number, name in enumerate(("alice's account", alice, "alice", "second", second, bob, "bob")):
            await diff.insert(str(number), account_id=name)
            status = await diff.until(lambda number=number: diff.mine("orders", str(number), "status"))
            assert status == ("ALIVE" if number < 3 else "FINISHED"), name
    assert len(node.machine.accounts[first].live) == 3


def test_the_route_map_names_only_routes_that_exist():
    page = (Path(__file__).parents[3] / "docs/qaexchange-rs.md").read_text("utf-8")
    rows = re.findall(r"^\| `/api.*\|(.*)\|$", page, re.MULTILINE)
    named = set(re.findall(r"`(/[^`…]*)`", " ".join(rows)))
    assert named
    assert named <= {
        re.sub("<.*?>", "{id}", route.path.replace("<date>", "{day}").replace("<trading_day>", "{day}"))
        for route in ROUTES
    }
