"""The figures that the console shows: names, payments, held contracts and turnover."""

# ruff: noqa: F811 (fixtures)

import random
from decimal import Decimal

import pytest

from api.rest.admin import audit
from node.exchange import commands
from node.exchange.types import InstrumentStatus, Role
from tests.api.diff.test_accounts import settle
from tests.api.exchange import COPPER
from tests.api.rest.admin.test_liquidation_warnings import liquidated
from tests.api.rest.admin.test_previews import data, office  # noqa: F401 (a fixture)
from tests.api.rest.trading.test_contests import CUP, ask, open_cup

FEN = Decimal("0.01")


async def risk_of(office, account_id):
    rows = (await data(office.get("/admin/risk/accounts")))["accounts"]
    return next(row for row in rows if row["account_id"] == account_id)


async def adjust(office, amount):
    body = {"account_id": office.thin, "amount": float(amount), "reason": "a test"}
    await data(office.post("/admin/corrections/cash", json=body))


@pytest.mark.parametrize("is_closed", [True, False])
async def test_the_payment_needed_ends_a_liquidation_and_one_fen_less_does_not(node, office, is_closed):
    assert (await risk_of(office, office.rich))["payment_needed"] is None
    high = await risk_of(office, office.thin)
    assert (high["risk_level"], high["payment_needed"]) == ("high", 0)
    if is_closed:
        await node.apply(commands.SetInstrumentStatus(COPPER, InstrumentStatus.CLOSED))
    rng = random.Random(1)
    for _ in range(3):
        balance = (await risk_of(office, office.thin))["balance"]
        await adjust(office, rng.randint(1, 7_000_000) * FEN - balance)  # the margin is 70,000
        assert await liquidated(node) == [office.thin]
        payment = (await risk_of(office, office.thin))["payment_needed"]
        (listed,) = (await data(office.get("/api/data/statistics/risk")))["high_risk_accounts"]
        detail = await data(office.get(f"/admin/accounts/{office.thin}"))
        assert listed["payment_needed"] == detail["payment_needed"] == payment
        assert not detail["in_contest"]
        if payment > FEN:
            await adjust(office, payment - FEN)
        assert await liquidated(node) == [office.thin]
        await adjust(office, FEN)
        assert await liquidated(node) == []


async def test_an_administrators_liquidation_asks_only_for_the_payment_to_the_level(node, office):
    await node.apply(commands.ForceLiquidate(office.thin, "no answer"))
    await adjust(office, -10_965)  # leaves 69,000 for a margin of 70,000
    assert (await risk_of(office, office.thin))["payment_needed"] == Decimal("1000.01")


async def test_a_debtor_without_positions_comes_first_with_the_debt_as_the_payment(node, office):
    _, buyer = await node.add_trader("buyer", cash=80_000)
    await node.apply(
        commands.PlaceOrder(buyer, COPPER, 1, 0, 2, 0, 6_300),
        commands.AdjustCash(office.thin, -20_000 * 10_000, "a fee"),
        commands.PlaceOrder(office.thin, COPPER, -1, 2, 2, 0, 6_300),
    )
    first, second, *_ = (await data(office.get("/admin/risk/accounts?riskiest_first=true")))["accounts"]
    assert (first["account_id"], first["margin_used"], second["account_id"]) == (office.thin, 0, buyer)
    assert first["payment_needed"] == -first["balance"] == 10_070
    listed = (await data(office.get("/api/data/statistics/risk")))["high_risk_accounts"]
    assert (listed[0]["account_id"], listed[0]["payment_needed"]) == (office.thin, 10_070)
    await adjust(office, 10_070)
    assert (await risk_of(office, office.thin))["payment_needed"] is None


async def test_only_those_who_may_see_users_get_names(node):
    root, _ = await node.add_trader("root", role=Role.ADMIN)
    officer, _ = await node.add_trader("officer", role=Role.RISK_MANAGER)
    ada, *_ = await open_cup(node, root)
    path = f"/admin/names?ids={ada['account_id']},{root},ACC_99999999,MARKET,{root}"
    assert (await ask(node, root, "GET", path))["names"] == [
        {"id": ada["account_id"], "user_id": ada["user_id"], "username": "007", "name": "Ada"},
        {"id": root, "user_id": root, "username": "root", "name": "root"},
    ]
    await ask(node, officer, "GET", path, 403)
    assert (await ask(node, officer, "GET", f"/admin/accounts/{ada['account_id']}"))["in_contest"]


@pytest.mark.integration
async def test_the_audit_search_takes_real_names_only_from_those_who_may_see_users(node):
    root, _ = await node.add_trader("root", role=Role.ADMIN)
    officer, _ = await node.add_trader("officer", role=Role.RISK_MANAGER)
    *_, chen = await open_cup(node, root)
    account = chen["account_id"]
    await ask(node, root, "POST", f"/admin/accounts/{account}/freeze", freeze_type="trading", reason="late")

    async def subjects(user, text):
        logs = (await ask(node, user, "GET", f"/admin/audit/logs?search={text}"))["logs"]
        assert "陈静" not in str(logs)
        return {record["subject"] for record in logs}

    assert account in await subjects(root, "陈")
    assert account not in await subjects(root, "ada")
    assert await subjects(officer, "陈静") == set()
    assert account in await subjects(officer, "009") & await subjects(officer, account)
    assert await subjects(officer, "cu") == {COPPER}


@pytest.mark.integration
async def test_the_audit_search_finds_a_whole_name_that_is_part_of_many_and_a_rosters_name(node, monkeypatch):
    monkeypatch.setattr(audit, "SEARCHED_USERS_MAX", 1)
    root, _ = await node.add_trader("root", role=Role.ADMIN)
    await open_cup(node, root)
    for name in "curt", "curtis", "marcus":
        await node.add_trader(name)
    await ask(node, root, "POST", f"{CUP}/entrants", username="curt", name="柯特")

    async def subjects(text):
        logs = (await ask(node, root, "GET", f"/admin/audit/logs?search={text}"))["logs"]
        return {record["subject"] for record in logs}

    assert await subjects("cu") == {COPPER}
    assert "curt" in await subjects("curt") and "curtis" not in await subjects("curt")
    assert await subjects("柯") == await subjects("curt")
    assert "give more of the name" in (await ask(node, root, "GET", "/admin/audit/logs?search=cur", 400))["message"]


async def test_the_price_list_marks_the_contracts_that_users_hold(node, office):
    async def held():
        return [
            row["instrument_id"]
            for row in (await data(office.get("/admin/settlement/prices")))["prices"]
            if row["held"]
        ]

    assert await held() == [COPPER]
    await node.apply(
        *(commands.PlaceOrder(who, COPPER, side, 2, 2, 0, 7_000) for who, side in ((office.rich, 1), (office.thin, -1)))
    )
    assert await held() == []


@pytest.mark.integration
async def test_the_turnover_counts_both_sides_on_settled_days_without_busts(node, office):
    assert (await data(office.get("/admin/market/turnover")))["days"] == []
    (_, buyer), (_, seller) = await node.add_trader("buyer"), await node.add_trader("seller")
    rng, expected = random.Random(2), []
    await settle(node, 7_000)

    async def trade():
        lots, ticks = rng.randint(1, 5), rng.randint(6_995, 7_005)
        await node.apply(
            *(commands.PlaceOrder(who, COPPER, side, 0, lots, 0, ticks) for who, side in ((buyer, 1), (seller, -1)))
        )
        return 2 * lots * 5 * ticks * 10

    for count in 3, 0, 2:
        expected.append(sum([await trade() for _ in range(count)]))
        await trade()
        newest, *_ = (await data(office.get("/admin/market/trades")))["trades"]
        bust = {"instrument_id": COPPER, "trade_id": newest["trade_id"], "reason": "a typo"}
        await data(office.post("/admin/corrections/bust", json=bust))
        await settle(node, 7_000)
    await trade()  # on the open day
    days = (await data(office.get("/admin/market/turnover?days=3")))["days"]
    assert [day["turnover"] for day in days] == expected
    settled = (await data(office.get("/admin/settlement/history")))["settlements"]
    assert [day["trading_day"] for day in days] == [day["settlement_date"] for day in reversed(settled[:3])]
