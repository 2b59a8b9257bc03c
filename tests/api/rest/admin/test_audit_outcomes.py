"""The audit trail finds a bust by its parties, and says what a request did where the request itself does not."""

# ruff: noqa: F811 (fixtures)

import pytest

from node.exchange import commands
from tests.api.diff.test_accounts import settle
from tests.api.exchange import COPPER
from tests.api.rest.admin.test_previews import data, office  # noqa: F401 (a fixture)

pytestmark = pytest.mark.integration


async def records(office, query):
    return (await data(office.get(f"/admin/audit/logs?{query}")))["logs"]


async def test_a_bust_is_found_by_each_party_and_by_nobody_else(node, office):
    _, bystander = await node.add_trader("bystander")
    (trade,) = (await data(office.get("/admin/market/trades")))["trades"]
    bust = {"instrument_id": COPPER, "trade_id": trade["trade_id"], "reason": f'"buy_account_id":"{bystander}"'}
    await data(office.post("/admin/corrections/bust", json=bust))
    for query in (f"account_id={office.thin}", "user_id=rich", "search=thin", f"search={office.rich}"):
        assert len(await records(office, f"action=BustTrade&{query}")) == 1, query
    for query in (f"account_id={bystander}", "user_id=bystander", "search=bystander"):
        assert await records(office, f"action=BustTrade&{query}") == [], query


async def test_a_second_settlement_of_a_day_is_marked(node, office):
    day = node.machine.trading_day
    await settle(node, 7_000)
    await node.apply(commands.SettleDay(day))
    second, first = await records(office, "action=ExecuteSettlement")
    assert (first["values"].get("repeated"), second["values"].get("repeated")) == (None, True)


async def test_a_covered_debt_has_its_amount(node, office):
    await data(
        office.post("/admin/corrections/cash", json={"account_id": office.thin, "amount": -20_000, "reason": "x"})
    )
    await node.apply(commands.PlaceOrder(office.rich, COPPER, 1, 2, 2, 0, 6_300), commands.AdvanceClock())
    await node.apply(commands.PlaceOrder(office.thin, COPPER, -1, 2, 2, 0, 6_300))
    debt = -(await data(office.get(f"/admin/accounts/{office.thin}")))["account_info"]["balance"]
    assert debt > 0
    await data(office.put("/admin/risk/fund", json={"amount": 1_000_000}))
    await data(office.post("/admin/risk/fund/cover", json={"account_id": office.thin}))
    (record,) = await records(office, "action=CoverDebt")
    assert record["values"]["amount"] == debt
