"""A request that starts a liquidation says so, and other requests do not."""

# ruff: noqa: F811 (fixtures)

from __future__ import annotations

import pytest
import trio

from api.base.settings import Bank
from node.exchange import commands
from node.exchange.types import InstrumentStatus
from tests.api.exchange import COPPER, client, exchange
from tests.api.rest.admin.test_previews import RISK, TERMS, data, office  # noqa: F401 (a fixture)
from tests.node.exchange.driver import BUY, OPEN, SELL, YUAN

# `thin` has a balance of 79,965 and a margin of 70,000, which is 95% of 73,684.21.
QUOTA, FREE = 6_280.78, 9_965


@pytest.fixture
async def node(tmp_path):
    async with exchange(tmp_path, banks=(Bank(id="icbc", name="工商银行"),)) as cluster:
        yield await cluster.leader()


async def warning(request):
    return (await data(request)).get("warning") or ""


async def liquidated(node):
    for _ in range(2):
        node.clock.offset_ns += 2 * 10**9
        await node.apply(commands.AdvanceClock())
    return list(node.machine.liquidations.running)


@pytest.mark.parametrize("amount", [QUOTA, 6_280.79, FREE])
@pytest.mark.parametrize("route", ["/admin/withdraw", "/api/account/withdraw", "/api/account/transfer"])
async def test_a_withdrawal_above_the_quota_is_rejected(node, office, route, amount):
    body = {"account_id": office.thin, "amount": amount, "request_id": "one"}
    async with client(node, node.machine.usernames["thin"].user_id) as owner:
        assert float((await data(owner.get(f"/api/account/{office.thin}")))["withdraw_quota"]) == QUOTA
        if route.endswith("transfer"):
            body |= {"amount": -amount, "bank_id": "icbc"}
        http = office if route.startswith("/admin") else owner
        reply = await http.post(route, json=body)
    assert reply.is_success == (amount == QUOTA)
    assert reply.is_success or "the withdrawable amount is 6280.78 yuan" in reply.text.replace(",", "")
    assert not await liquidated(node)


@pytest.mark.parametrize(("is_closed", "missing"), [(True, 999.01), (False, 18_499.01)])
async def test_a_deposit_warns_until_it_ends_the_liquidation(node, office, is_closed, missing):
    """The balance of 69,000 must exceed 70,000, or 87,500 once the liquidation has placed an order."""
    if is_closed:
        await node.apply(commands.SetInstrumentStatus(COPPER, InstrumentStatus.CLOSED))
    debit = {"account_id": office.thin, "amount": -FREE - 1_000, "reason": "a typo"}
    await data(office.post("/admin/corrections/cash", json=debit))
    assert await liquidated(node)
    for amount, left in ((1, missing), (int(missing), 0.01), (0.01, 0)):
        text = await warning(office.post("/admin/deposit", json={"account_id": office.thin, "amount": amount}))
        assert bool(text) == (f" {left} yuan more" in text) == bool(await liquidated(node)) == bool(left)


async def test_simultaneous_withdrawals_share_the_quota(node, office):
    replies = []

    async def withdraw():
        replies.append(await office.post("/admin/withdraw", json={"account_id": office.thin, "amount": FREE / 2}))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(withdraw)
        nursery.start_soon(withdraw)
    assert sorted(reply.is_success for reply in replies) == [False, True]
    assert not await liquidated(node)


@pytest.mark.parametrize("through_a_debt", [False, True])
@pytest.mark.parametrize("amount", [FREE - 1, FREE])
async def test_a_debit_and_its_preview_warn(node, office, amount, through_a_debt):
    body = {"account_id": office.thin, "amount": -amount, "reason": "a typo"}
    if through_a_debt:
        ((opened,),) = await node.apply(commands.OpenAccount(node.machine.usernames["thin"].user_id, "second", 0))
        body["account_id"] = opened.account_id
    preview = await warning(office.post("/admin/corrections/cash", json=body | {"dry_run": True}))
    assert await warning(office.post("/admin/corrections/cash", json=body)) == preview
    assert (f"liquidation of {office.thin}" in preview) == bool(await liquidated(node)) == (amount == FREE)


@pytest.mark.parametrize(
    ("path", "body", "count"),
    [
        (TERMS, {"margin_long_amount": 39_982}, 0),
        (TERMS, {"margin_long_amount": 39_983}, 1),
        ("/admin/products/cu", {"margin_long_amount": 500_000, "margin_short_amount": 500_000}, 2),
        (RISK, {"critical_percent": 85, "liquidation_percent": 88}, 0),
        (RISK, {"critical_percent": 85, "liquidation_percent": 87}, 1),
    ],
)
async def test_new_margins_and_thresholds_count_their_liquidations(node, office, path, body, count):
    text = await warning(office.put(path, json=body))
    assert ("liquidation" in text) == (f"liquidation of {count} account" in text) == bool(count)
    await liquidated(node)
    assert node.machine.liquidations.count == count


@pytest.mark.parametrize(
    ("is_closed", "terms", "hides_lock", "moves_price"),
    [
        (True, {"limit_up_rate": 0.11}, True, False),
        (True, {"limit_up_rate": 0.01}, False, True),
        (True, {"limit_down_rate": 0.11}, False, False),
        (False, {"limit_up_rate": 0.11}, False, False),
    ],
)
async def test_new_limits_of_a_month_that_may_reopen_warn(node, office, is_closed, terms, hides_lock, moves_price):
    await node.apply(
        commands.SetSchedule(COPPER, widenings=[3 * 10**7]),
        commands.Deposit(office.thin, 1_000_000 * YUAN),
        commands.PlaceOrder(office.thin, COPPER, BUY, OPEN, 2, 0, 7_700),
        commands.PlaceOrder(office.rich, COPPER, SELL, OPEN, 1, 0, 7_700),
    )
    if is_closed:
        await node.apply(commands.SetInstrumentStatus(COPPER, InstrumentStatus.CLOSED))
    text = await warning(office.put(TERMS, json=terms))
    assert ("closed locked" in text, "change the settlement price" in text) == (hides_lock, moves_price)


async def test_terms_that_keep_the_margins_scan_no_accounts(office, monkeypatch):
    monkeypatch.delattr("api.operations.queries.all_accounts.AccountScanner.scan")
    assert not await warning(office.put(TERMS, json={"volume_max": 77}))


async def test_the_riskiest_account_comes_first_across_pages(office):
    names = []
    for page in (1, 2, 3):
        query = {"riskiest_first": "true", "page": page, "page_size": 2}
        listed = await data(office.get("/admin/risk/accounts", params=query))
        assert listed["total"] == 3
        names.append([row["username"] for row in listed["accounts"]])
    assert names == [["thin", "rich"], ["root"], []]


@pytest.mark.parametrize("path", ["/admin/market/open", "/admin/products/cu/status", f"{TERMS}/status"])
async def test_a_request_to_start_trading_names_the_halt_that_prevents_it(node, office, path):
    body = {"status": "active"} if path.endswith("status") else None
    assert "halted" not in await warning(office.post(path, json=body))
    await node.apply(commands.HaltMarket())
    assert "the whole market is halted" in await warning(office.post(path, json=body))
