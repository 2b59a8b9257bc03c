"""The audit log shows each record in the API's names and units, beside the stored ones."""

from __future__ import annotations

import random

import msgspec
import pytest

from api.base.schemas.encoding import encode
from api.operations.responses import audit
from node.exchange import commands, rejects
from node.exchange.events import CommandRejected
from node.exchange.levels.rules import NEWEST
from node.history.rows import DETAIL_MAX, ORDER_FLOW, SECRETS
from tests.api.exchange import COPPER, PASSWORD
from tests.api.rest.admin.test_administration import data
from tests.api.rest.admin.test_products import FAR, office  # noqa: F401 (a fixture)
from tests.node.exchange.driver import Driver, copper
from tests.node.exchange.stream import run
from tests.node.exchange.stream.likely import ODDS, likely_command

MONTH = f"/admin/instrument/{COPPER}"


async def test_a_record_has_the_values_of_its_request(node, office):  # noqa: F811
    alice, hers = await node.add_trader("alice")
    price = {"instrument_id": COPPER, "settlement_price": 71_230}
    terms = {"margin_long_rate": 0.12, "open_amount": 2.5, "trade_price": "median"}
    risk = {"liquidation_step_ticks": 7, "order_turnover_max": 5}
    for method, path, body, action, values in (
        ("PUT", MONTH, terms, "ModifyInstrument", None),
        ("PUT", "/admin/products/cu", {"margin_short_rate": 0.15, "volume_max": 9}, "ModifyProduct", None),
        ("POST", f"{MONTH}/status", {"status": "suspended"}, "SetInstrumentStatus", None),
        ("PUT", f"{MONTH}/price-band", {"price_band_rate": 0.02}, "SetPriceBand", None),
        ("POST", "/admin/settlement/set-price", price, "SetSettlementPrices", {"prices": [price]}),
        ("POST", f"/admin/users/{alice}/roles", {"roles": ["RiskManager"]}, "SetRoles", None),
        ("POST", f"/admin/accounts/{hers}/freeze", {"freeze_type": "full", "reason": "x"}, "FreezeAccount", None),
        ("POST", f"/admin/users/{alice}/freeze", {}, "SetUserStatus", {"status": "frozen"}),
        ("PUT", "/admin/risk/fund", {"amount": 1_000.5}, "SetFund", None),
        ("PUT", "/admin/risk/parameters", risk, "SetRiskParameters", None),
    ):  # fmt: skip
        await data(await office.request(method, path, json=body))
        (record,) = (await data(await office.get(f"/admin/audit/logs?action={action}")))["logs"]
        assert record["action_name"] == action
        assert record["values"].items() >= (values or body).items()


async def test_the_stored_name_and_fields_stay_and_the_filter_takes_either_name(office):  # noqa: F811
    await data(await office.put(MONTH, json={"margin_long_rate": 0.12, "trade_price": "median"}))
    await data(await office.put(MONTH, json={"expected_version": 1}), 409)
    (record,) = (await data(await office.get("/admin/audit/logs?action=ModifyMedianInstrument&result=SUCCESS")))["logs"]
    assert (record["action"], record["details"]["margin_long_rate"]) == ("ModifyMedianInstrument", 120_000_000)
    rejected, same = (await data(await office.get("/admin/audit/logs?action=modifyinstrument")))["logs"]
    assert same == record
    assert rejected["values"] is None and "expected_version" in rejected["details"]


async def test_a_frozen_users_login_is_recorded_as_failed_and_starts_no_session(node, office):  # noqa: F811
    alice, _ = await node.add_trader("alice")
    await data(await office.post(f"/admin/users/{alice}/freeze"))
    await data(await office.post("/api/auth/login", json={"username": "alice", "password": PASSWORD}), 422)
    (record,) = (await data(await office.get(f"/admin/audit/logs?user_id={alice}&action=AttemptLogin")))["logs"]
    assert (record["result"], record["code"]) == ("FAILED", rejects.USER_FROZEN.code)
    assert not node.machine.users[alice].logins


@pytest.mark.parametrize("query", ["user_id=alice", "user_id=Alice", "subject=alice"])
@pytest.mark.integration
async def test_a_user_name_finds_the_users_records(node, office, query):  # noqa: F811
    alice, _ = await node.add_trader("alice", cash=0)
    await node.add_trader("bob")
    await data(await office.post(f"/admin/users/{alice}/freeze"))
    logs = (await data(await office.get(f"/admin/audit/logs?{query}")))["logs"]
    assert [record["action_name"] for record in logs] == ["SetUserStatus", "OpenAccount", "RegisterUser"]


@pytest.mark.integration
async def test_a_months_records_include_its_products_and_the_reverse(office):  # noqa: F811
    async def subjects(name):
        found = await data(await office.get(f"/admin/audit/logs?subject={name}&automatic=false"))
        return [record["subject"] for record in reversed(found["logs"])]

    for path in ("/admin/products/cu", MONTH, f"/admin/instrument/{FAR}", "/admin/products/IF"):
        await data(await office.put(path, json={"volume_max": 9}))
    assert await subjects("cu2701") == await subjects(COPPER) == ["SHFE.cu", COPPER]
    assert await subjects("CU") == await subjects("SHFE.cu") == ["SHFE.cu", COPPER, FAR]
    listings = await data(await office.get("/admin/audit/logs?subject=cu&automatic=true"))
    assert [record["action_name"] for record in listings["logs"]] == ["CreateInstrument"] * 2


async def test_a_rejected_change_of_a_product_is_recorded(node, office):  # noqa: F811
    error = await data(await office.put("/admin/products/cu", json={"volume_max": 0}), 422)
    await node.apply(commands.AdvanceClock())  # commits after the record
    (record,) = (await data(await office.get("/admin/audit/logs?subject=cu&action=ModifyProduct")))["logs"]
    assert (record["result"], record["code"], record["details"]) == ("FAILED", error["code"], error["message"])
    assert record["user_id"] and record["ip_address"]


async def test_a_mistyped_filter_gets_a_warning(office):  # noqa: F811
    async def warning(query):
        return (await data(await office.get(f"/admin/audit/logs?{query}"))).get("warning")

    assert "did you mean ModifyProduct?" in await warning("action=modifyprodukt")
    assert "start_ns 1798632974 is before 1974" in await warning("start_ns=1798632974")
    assert "end_ns 1798632974125 is before 1974" in await warning("end_ns=1798632974125")
    assert await warning("action=modifyproduct&start_ns=2026-11-23 09:00:00") is None


@pytest.mark.parametrize("cut", range(24))
def test_a_truncated_record_shows_only_whole_prices(cut):
    detail = msgspec.json.encode({"trading_day": 20261123, "prices": [(COPPER, 7_123)] * 200}).decode()
    values = audit.values("SetSettlementPrices", detail[: DETAIL_MAX - cut], Driver(copper()).machine.resolve)
    assert (values["truncated"], values["trading_day"]) == (True, "2026-11-23")
    assert len(values["prices"]) > 80
    assert {price["settlement_price"] for price in values["prices"]} == {71_230}


def test_every_renamed_action_is_a_stored_one():
    assert {name for name in audit.ACTION_NAMES if not hasattr(commands, name)} == {"login"}


@pytest.mark.integration
def test_no_executed_command_shows_an_internal_unit_or_code():
    rng, driver, seen = random.Random(7), Driver(), set()
    driver.machine = machine = run(7, 300)[0]
    while machine.rules.level < NEWEST.level:
        driver.do(commands.RaiseRules(machine.rules.level + 1))
    for kind in [kind for kind in ODDS if not issubclass(kind, ORDER_FLOW)] * 6:
        command = likely_command(rng, machine, kind)
        if isinstance(driver.do(command)[0], CommandRejected) or isinstance(command, ORDER_FLOW):
            continue
        fields = {name: value for name, value in msgspec.structs.asdict(command).items() if name not in SECRETS}
        values = audit.values(type(command).__name__, msgspec.json.encode(fields).decode(), machine.resolve)
        assert encode(values)
        in_units = {name for name in values if name.endswith(("units", "_ticks"))}
        assert in_units <= {"liquidation_step_ticks"}, command
        assert not any(isinstance(values.get(name), int) for name in ("status", "kind", "phase", "roles")), command
        seen.add(type(command))
        driver.let_pass()
    assert len(seen) > 45
