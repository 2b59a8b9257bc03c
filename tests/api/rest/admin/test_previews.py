"""A preview predicts what the command then does, and changes nothing."""

from __future__ import annotations

from decimal import Decimal

import pytest
import trio

from api.operations.queries import all_accounts
from node.exchange.commands import AdvanceClock, PlaceOrder, RaiseRules, SettleDay
from node.exchange.levels.rules import LEVELS
from node.exchange.types import Role
from tests.api.exchange import COPPER, client
from tests.api.rest.test_endpoints import exact
from tests.node.exchange.driver import copper

SETTLEMENT = "/admin/settlement/preview"
TERMS = f"/admin/instrument/{COPPER}"
RISK = "/admin/risk/parameters"


@pytest.fixture
async def office(node):
    """An administrator's client. `thin` is long 2 lots of copper at 70,000 with 80,000 yuan, and `rich` is short."""
    admin, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    _, thin = await node.add_trader("thin", cash=80_000)
    _, rich = await node.add_trader("rich", cash=1_000_000)
    await node.apply(*(RaiseRules(rules.level) for rules in LEVELS[1:]), AdvanceClock())
    await node.apply(*(PlaceOrder(who, COPPER, side, 0, 2, 0, 7_000) for who, side in ((rich, -1), (thin, 1))))
    async with client(node, admin) as http:
        http.thin, http.rich = thin, rich
        yield http


async def data(request):
    reply = await request
    assert reply.status_code == 200, reply.text
    return exact(reply.content)["data"]


async def assert_came_true(office, predicted):
    actual = {row["account_id"]: row for row in (await data(office.get("/admin/risk/accounts")))["accounts"]}
    for row in predicted:
        now = actual[row["account_id"]]
        assert (row["balance"], row["margin"]) == (now["balance"], now["margin_used"])
        assert (row["risk_ratio"], row["risk_level"]) == (now["risk_ratio"], now["risk_level"])


@pytest.mark.parametrize(("price", "liquidated"), [(69_990, False), (63_700, True)])
async def test_settlement_preview_matches_the_settlement(node, office, price, liquidated):
    await data(office.put(TERMS, json={"margin_rate": 0.1, "margin_long_amount": 0, "margin_short_amount": 0}))
    prices = {"prices": [{"instrument_id": COPPER, "settlement_price": price}]}
    preview = await data(office.post(SETTLEMENT, json=prices))
    assert [(one["settlement_price"], one["rule"]) for one in preview["prices"] if one["open_interest"]] == [
        (price, "manual")
    ]
    loss = (70_000 - price) * 10
    assert {row["account_id"]: row["balance_change"] for row in preview["accounts"]} == {
        office.thin: -loss,
        office.rich: loss,
    }
    untouched = await data(office.post(SETTLEMENT, json={"limit": 1}))
    assert [(one["settlement_price"], one["rule"]) for one in untouched["prices"] if one["open_interest"]] == [
        (70_000, "day_average")
    ]
    assert (len(untouched["accounts"]), untouched["accounts_total"], untouched["blocked"]) == (1, 2, None)

    await data(office.post("/admin/settlement/batch-set-prices", json=prices))
    result = await data(office.post("/admin/settlement/execute", json={"trading_day": preview["trading_day"]}))
    await assert_came_true(office, preview["accounts"])
    assert [row["account_id"] for row in preview["liquidations"]] == node.machine.settlements.listed
    assert (result["liquidations"], result["next_trading_day"]) == (liquidated, preview["next_trading_day"])


async def test_assumed_price_moves_the_months_derived_from_it(node, office):
    later = "SHFE.cu2702"
    await node.apply(copper(instrument_id=later))
    prices = {"prices": [{"instrument_id": COPPER, "settlement_price": 71_400}]}
    shown = {one["instrument_id"]: one for one in (await data(office.post(SETTLEMENT, json=prices)))["prices"]}
    assert (shown[later]["settlement_price"], shown[later]["rule"]) == (71_400, "benchmark_ratio")
    await data(office.post("/admin/settlement/batch-set-prices", json=prices))
    await node.apply(SettleDay(node.machine.trading_day))
    settled = (await data(office.get("/admin/instruments")))["instruments"]
    assert {one["instrument_id"]: (one["pre_settlement"], one["pre_settlement_source"]) for one in settled} == {
        name: (one["settlement_price"], one["rule"]) for name, one in shown.items()
    }


async def test_expiring_contract_releases_its_margin(node, office):
    await data(office.put(TERMS, json={"expiry_day": node.machine.trading_day}))
    preview = await data(office.post(SETTLEMENT, json={}))
    assert [one["instrument_id"] for one in preview["prices"] if one["expires"]] == [COPPER]
    assert [row["margin"] for row in preview["accounts"]] == [0, 0]
    await node.apply(SettleDay(node.machine.trading_day))
    await assert_came_true(office, preview["accounts"])


async def test_margin_preview_matches_the_change(node, office):
    await node.apply(PlaceOrder(office.rich, COPPER, 1, 0, 1, 0, 6_500))
    change = {"margin_long_amount": 45_000, "limit_down_rate": 0.05, "position_limit": 1}
    version = node.machine.instruments[COPPER].version
    preview = await data(office.post(f"{TERMS}/preview", json=change))
    assert node.machine.instruments[COPPER].version == version
    changes = {one["name"]: (one["old"], one["new"]) for one in preview["changes"]}
    assert changes.keys() == {*change, "lower_limit"}
    assert (changes["margin_long_amount"], changes["lower_limit"]) == (("35000", "45000"), ("63000", "66500"))
    (row,) = preview["accounts"]
    assert (row["account_id"], row["risk_level_before"], row["risk_level"]) == (office.thin, "high", "liquidation")
    assert (preview["liquidations_total"], preview["accounts_over_position_limit"]) == (1, 2)
    done = await data(office.put(TERMS, json=change))
    assert len(done["cancelled_orders"]) == preview["orders_outside_limits"] == 1
    await assert_came_true(office, preview["accounts"])


async def test_risk_parameter_preview_matches_the_change(office):
    preview = await data(office.post(f"{RISK}/preview", json={"critical_percent": 85}))
    assert preview["changes"] == [{"name": "critical_percent", "old": "95", "new": "85"}]
    assert [(row["risk_level"], row["risk_ratio"]) for row in preview["accounts"]] == [("critical", Decimal("0.8754"))]
    await data(office.put(RISK, json={"critical_percent": 85}))
    await assert_came_true(office, preview["accounts"])


@pytest.mark.parametrize(
    ("path", "body"),
    [
        (TERMS, {"volume_multiple": 10}),
        (TERMS, {"expected_version": 99, "volume_max": 5}),
        (RISK, {"high_percent": 10}),
    ],
)
async def test_preview_rejects_what_the_change_rejects(office, path, body):
    previewed, changed = await office.post(f"{path}/preview", json=body), await office.put(path, json=body)
    assert previewed.status_code == changed.status_code != 200
    assert previewed.json()["error"]["message"] == changed.json()["error"]["message"]


@pytest.mark.parametrize(
    ("body", "error"),
    [
        ({"trading_day": "2020-01-01"}, "WRONG_TRADING_DAY"),
        ({"prices": [{"instrument_id": COPPER, "settlement_price": 7_000}]}, "BAD_SETTLEMENT_PRICE"),
        ({"prices": [{"instrument_id": COPPER, "settlement_price": 0}]}, "BAD_SETTLEMENT_PRICE"),
        ({"limit": 10_001}, "BAD_REQUEST"),
    ],
)
async def test_settlement_preview_rejects_bad_input(office, body, error):
    assert (await office.post(SETTLEMENT, json=body)).json()["error"]["name"] == error


async def test_other_work_runs_during_a_preview_and_a_settlement_aborts_it(node, office, monkeypatch):
    batch_after, scanning = all_accounts.batch_after, trio.Event()

    def endless(by_id, prefix, after, size):
        scanning.set()
        return batch_after(by_id, prefix, 0, size)

    async def settle():
        await scanning.wait()
        await node.apply(SettleDay(node.machine.trading_day))

    monkeypatch.setattr(all_accounts, "batch_after", endless)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(settle)
        assert (await office.post(SETTLEMENT, json={})).json()["error"]["name"] == "SETTLEMENT_IN_PROGRESS"


async def test_empty_body_names_the_missing_field(office):
    error = (await office.post("/admin/settlement/execute")).json()["error"]
    assert error["name"] == "BAD_REQUEST" and "send a JSON object with trading_day" in error["message"]
