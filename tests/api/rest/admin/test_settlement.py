"""A trading day over REST: conditional orders, settlement prices, settlement, statements."""

from __future__ import annotations

from decimal import Decimal
from typing import Any

import httpx
import pytest

from node.exchange.commands import AdvanceClock, PlaceOrder, RaiseRules, SettleDay
from node.exchange.events import AccountSettled
from node.exchange.levels.rules import LEVELS
from node.exchange.types import Role
from tests.api.exchange import COPPER, INDEX_FUTURE, Node, client, conditional, copper, order
from tests.api.rest.test_endpoints import exact

SUBMIT = "/api/order/submit"


@pytest.fixture
async def clerk(node: Node) -> str:
    """Open a trading day, and return the id of a user who may settle it."""
    user_id, _ = await node.add_trader("clerk", role=Role.SETTLEMENT, cash=0)
    await node.apply(AdvanceClock())
    return user_id


async def data_of(http: httpx.AsyncClient, path: str) -> Any:
    reply = await http.get(path)
    assert reply.status_code == 200, reply.text
    return exact(reply.content)["data"]


async def test_a_conditional_order_triggers_and_links_its_order(node: Node) -> None:
    alice, hers = await node.add_trader("alice")
    bob, his = await node.add_trader("bob")
    async with client(node, alice) as http, client(node, bob) as other:
        placed = (await http.post("/api/order/conditional", json=conditional(hers, client_order_id="c-1"))).json()
        number = placed["data"]["conditional_order_id"]
        assert (placed["data"]["status"], placed["data"]["trigger_price"]) == ("PENDING", 70_100)
        again = (await http.post("/api/order/conditional", json=conditional(hers, client_order_id="c-1"))).json()
        assert (again["data"]["conditional_order_id"], again["data"]["repeated"]) == (number, True)
        assert (await data_of(http, "/api/order/conditional/statistics"))["pending"] == 1
        assert (await other.post(SUBMIT, json=order(his, direction="SELL", price=70_100, volume=3))).status_code == 200
        await http.post(SUBMIT, json=order(hers, price=70_100))
        (shown,) = (await data_of(http, f"/api/order/conditional/list?account_id={hers}"))["orders"]
        assert shown["status"] == "TRIGGERED"
        result = await data_of(http, f"/api/order/{shown['result_order_id']}")
        assert (result["status"], result["source"], result["client_order_id"]) == ("Filled", "conditional", "c-1")


async def test_a_stop_that_would_be_rejected_now_gets_a_warning(node: Node) -> None:
    alice, hers = await node.add_trader("alice")
    _, his = await node.add_trader("bob")
    await node.apply(*(RaiseRules(rules.level) for rules in LEVELS[1:]))
    await node.apply(*(PlaceOrder(who, COPPER, side, 0, 1, 0, 7_000) for who, side in ((his, -1), (hers, 1))))
    stop = {"direction": "SELL", "condition_type": "STOP_LOSS", "trigger_condition": "LE", "trigger_price": 69_500}
    async with client(node, alice) as http:
        for offset, warned in (("CLOSE", True), ("CLOSETODAY", False), ("CLOSEANY", False)):
            body = conditional(hers, **stop, limit_price=69_000, offset=offset)
            placed = (await http.post("/api/order/conditional", json=body)).json()["data"]
            assert (placed["status"], placed["offset"]) == ("PENDING", offset)
            assert ("use offset CLOSETODAY" in (placed["warning"] or "")) == warned


async def test_a_conditional_order_can_be_changed_once_the_rules_are_raised(node: Node) -> None:
    alice, hers = await node.add_trader("alice")
    async with client(node, alice) as http:
        placed = (await http.post("/api/order/conditional", json=conditional(hers))).json()["data"]
        path = f"/api/order/conditional/{placed['conditional_order_id']}"
        index = node.machine.index
        refusal = (await http.put(path, json={"volume": 2})).json()["error"]
        assert (refusal["name"], node.machine.index) == ("RULES_NOT_RAISED", index), (
            "nothing for nodes that know it not"
        )
        await node.apply(*(RaiseRules(rules.level) for rules in LEVELS[1:]))
        change = {"volume": 2, "trigger_price": 69_900, "trigger_condition": "LE", "limit_price": 69_950}
        changed = (await http.put(path, json=change)).json()["data"]
        assert changed == placed | change | {"warning": None, "volume_left": 2}
        assert (await http.put(path, json={})).json()["error"]["name"] == "BAD_REQUEST"
        assert (await http.put(path, json={"trigger_price": 69_901})).json()["error"]["name"] == "PRICE_OFF_TICK"


async def test_a_conditional_order_can_be_cancelled_once(node: Node) -> None:
    alice, hers = await node.add_trader("alice")
    async with client(node, alice) as http:
        placed = (await http.post("/api/order/conditional", json=conditional(hers))).json()["data"]
        path = f"/api/order/conditional/{placed['conditional_order_id']}"
        gone = await http.delete(path)
        assert (gone.status_code, gone.json()["data"]["status"]) == (200, "CANCELLED")
        late = await http.delete(path)
        assert (late.status_code, late.json()["error"]["code"]) == (422, 3007)


async def test_a_conditional_order_with_the_wrong_comparison_is_rejected(node: Node) -> None:
    alice, hers = await node.add_trader("alice")
    async with client(node, alice) as http:
        for change, says in (
            ({"limit_price": None}, "limit_price"),
            ({"trigger_price": 70_005}, "70000 and 70010"),
            ({"condition_type": "STOP_LOSS", "trigger_condition": "LE"}, "STOP_LOSS"),
            ({"volume": 0}, "volume"),
        ):
            body = {key: value for key, value in conditional(hers, **change).items() if value is not None}
            reply = await http.post("/api/order/conditional", json=body)
            assert reply.status_code in (400, 422) and says in reply.json()["error"]["message"], reply.text


async def test_a_day_is_settled_and_every_account_has_its_statement(node: Node, clerk: str) -> None:
    alice, hers = await node.add_trader("alice")
    bob, his = await node.add_trader("bob")
    async with client(node, alice) as http, client(node, bob) as other, client(node, clerk) as office:
        assert (await other.post(SUBMIT, json=order(his, direction="SELL", volume=2))).status_code == 200
        assert (await http.post(SUBMIT, json=order(hers, volume=2))).json()["data"]["status"] == "Filled"
        margin = await data_of(http, f"/api/account/{hers}/margin")
        assert (margin["margin"], margin["positions"][0]["product_margin"]) == (70_000, 70_000)
        shown = await data_of(http, f"/api/market/instrument/{COPPER}")
        assert (shown["average_price"], shown["turnover"], shown["settlement"]) == (70_000, 700_000, None)
        session = await data_of(office, "/admin/session")
        today = session["trading_day"]
        prices = {"prices": [{"instrument_id": COPPER, "settlement_price": 70_200}], "trading_day": today}
        assert (await office.post("/admin/settlement/batch-set-prices", json=prices)).json()["data"]["count"] == 1
        assert (await data_of(http, f"/api/market/instrument/{COPPER}"))["settlement"] == 70_200
        settled = (await office.post("/admin/settlement/execute", json={"trading_day": today})).json()["data"]
        assert (settled["status"], settled["total_accounts"]) == ("settled", len(node.machine.accounts))
        again = (await office.post("/admin/settlement/execute", json={"trading_day": today})).json()["data"]
        assert again == settled | {"repeated": True}
        assert (await data_of(office, "/admin/session"))["trading_day"] == settled["next_trading_day"]
        assert (await data_of(office, f"/admin/settlement/result/{today}"))["total_profit"] == 0
        assert (await data_of(office, "/admin/settlement/history"))["total"] == 1

        statement = await data_of(http, f"/api/account/{hers}/statement/{today}")
        assert (statement["position_profit"], statement["commission"]) == (2_000, 35)  # RULES.md, costs
        assert statement["balance"] == 10_001_965
        curve = await data_of(http, f"/api/account/{hers}/equity-curve")
        assert curve["points"] == [
            {
                "date": today,
                "balance": 10_001_965,
                "daily_profit": 1_965,
                "daily_profit_rate": Decimal("0.0002"),
                "drawdown_rate": 0,
            }
        ]
        assert (curve["statistics"]["win_rate"], curve["statistics"]["max_drawdown"]) == (1, 0)
        assert (await data_of(http, f"/api/account/{hers}/transactions"))["records"][0]["amount"] == 10_000_000
        assert (await data_of(http, f"/api/account/{hers}/transfers"))["total"] == 0
        document = await data_of(http, f"/api/account/{hers}/qifi")
        assert document["accounts"]["pre_balance"] == 10_001_965
        missing = await http.get(f"/api/account/{hers}/statement/2020-01-01")
        assert (missing.status_code, missing.json()["error"]["code"]) == (404, 9013)


async def test_an_invalid_settlement_gets_a_specific_error(node: Node, clerk: str) -> None:
    async with client(node, clerk) as office:
        for path, body, status, code in (
            ("set-price", {"instrument_id": COPPER, "settlement_price": 70_005}, 422, 1009),
            ("set-price", {"instrument_id": COPPER, "settlement_price": 99_000}, 422, 6006),
            ("set-price", {"instrument_id": "SHFE.xx2701", "settlement_price": 1}, 404, 1007),
            ("set-price", {"instrument_id": INDEX_FUTURE.instrument_id, "settlement_price": -1}, 422, 6006),
            ("execute", {"trading_day": "2020-01-02"}, 409, 6004),
            ("execute", {"trading_day": "tomorrow"}, 400, 9003),
            ("execute", {}, 400, 9003),
        ):
            reply = await office.post(f"/admin/settlement/{path}", json=body)
            assert (reply.status_code, reply.json()["error"]["code"]) == (status, code), reply.text


async def test_a_trader_cannot_settle(node: Node, clerk: str) -> None:
    alice, _ = await node.add_trader("alice")
    async with client(node, alice) as http:
        for path in ("set-price", "batch-set-prices", "execute"):
            assert (await http.post(f"/admin/settlement/{path}", json={})).status_code == 403
        for path in ("settlement/history", "settlement/result/2026-11-23", "session"):
            assert (await http.get(f"/admin/{path}")).status_code == 403


@pytest.mark.integration
async def test_an_expired_position_is_a_close_in_the_trades_and_the_statement(
    node: Node, clerk: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    alice, hers = await node.add_trader("alice")
    _, his = await node.add_trader("bob")
    day, last = node.machine.trading_day, "SHFE.cu2612"
    await node.apply(*(RaiseRules(rules.level) for rules in LEVELS[1:]), copper(instrument_id=last, expiry_day=day))
    await node.apply(PlaceOrder(his, last, -1, 0, 2, 0, 7_000), PlaceOrder(hers, last, 1, 0, 2, 0, 7_000))
    async with client(node, alice) as http, client(node, clerk) as office:
        await office.post("/admin/settlement/set-price", json={"instrument_id": last, "settlement_price": 70_300})
        prices = (await data_of(office, "/admin/settlement/prices"))["prices"]
        sources = {one["instrument_id"]: one["source"] for one in prices}
        assert (sources[last], sources[COPPER]) == ("manual", "benchmark_ratio")
        await node.apply(SettleDay(day))
        shown = await data_of(http, f"/api/market/instrument/{COPPER}")
        assert (shown["pre_settlement"], shown["pre_settlement_source"]) == (70_300, "benchmark_ratio")

        close = {"trade_id": "E0000000001", "instrument_id": last, "direction": "SELL", "volume": 2}
        close |= {"price": 70_300, "close_profit": 3_000}
        newest, _ = (await data_of(http, f"/api/trades/account/{hers}"))["trades"]
        assert newest == newest | close | {"offset": "CLOSE", "commission": 0, "order_id": "E0000000001"}
        stored = (await data_of(http, f"/api/trades/account/{hers}?past=true"))["trades"][0]
        assert stored == newest | {"close_profit_by_trade": 3_000, "source": "expiry"}
        assert (await data_of(http, f"/api/market/trades/{last}"))["total"] == 1
        statement = await data_of(http, f"/api/account/{hers}/statement/{day}")
        assert (statement["close_profit"], statement["position_profit"], statement["expiries"]) == (3_000, 0, [close])
        counted = await data_of(http, f"/api/data/statistics/trades?account_id={hers}")
        assert counted["total_profit"] == 3_000
        assert [(row["long_change"], row["short_change"]) for row in counted["by_instrument"]] == [(0, 0)]
        node.machine.accounts[hers].statements.clear()  # as after eviction
        monkeypatch.setattr(
            "api.operations.queries.history_lists.statements", lambda _: [AccountSettled(hers, day + 1, *[0] * 9)]
        )
        monkeypatch.setattr("api.operations.queries.history_lists.RECENT_STATEMENTS_KEPT", 1)
        assert await data_of(http, f"/api/account/{hers}/statement/{day}") == statement
