"""A cluster below rules level 15 also rejects a duplicate payment, and a withdrawal above the quota."""

from __future__ import annotations

import pytest

from node.exchange.codec import decode_command
from node.exchange.commands import AdvanceClock, Deposit, PlaceOrder, RaiseRules
from node.exchange.levels.rules import FIFTEEN, FOURTEEN
from node.exchange.types import Role
from tests.api.exchange import COPPER, YUAN, client, exchange
from tests.api.rest.admin.test_liquidation_warnings import FREE, QUOTA
from tests.api.rest.admin.test_previews import data


@pytest.fixture
async def office(tmp_path):
    """An administrator's client at level 14. `thin` is long 2 lots of copper at 70,000 with 80,000 yuan."""
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        admin, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
        _, thin = await node.add_trader("thin", cash=80_000)
        _, rich = await node.add_trader("rich", cash=1_000_000)
        await node.apply(*(RaiseRules(level) for level in range(2, FOURTEEN.level + 1)), AdvanceClock())
        await node.apply(*(PlaceOrder(who, COPPER, side, 0, 2, 0, 7_000) for who, side in ((rich, -1), (thin, 1))))
        assert node.machine.rules.level == FOURTEEN.level
        async with client(node, admin) as http:
            http.node, http.thin = node, thin
            yield http


async def test_a_withdrawal_above_the_quota_is_rejected_but_not_a_retry(office):
    for amount in (6_280.79, FREE):
        reply = await office.post("/admin/withdraw", json={"account_id": office.thin, "amount": amount})
        assert "the withdrawable amount is 6280.78 yuan" in reply.text.replace(",", "")
    body = {"account_id": office.thin, "amount": QUOTA, "request_id": "wire-1"}
    await data(office.post("/admin/withdraw", json=body))
    assert (await data(office.post("/admin/withdraw", json=body)))["repeated"]
    assert office.node.machine.accounts[office.thin].withdraw == 628_078 * YUAN // 100


async def test_a_colleagues_payment_is_not_booked_again(office):
    colleague, _ = await office.node.add_trader("second", role=Role.ADMIN, cash=0)
    await office.node.apply(Deposit(office.thin, 500 * YUAN, "wire-1", by=colleague))
    body = {"account_id": office.thin, "amount": 500, "request_id": "wire-1"}
    assert (await office.post("/admin/deposit", json=body)).json()["error"]["name"] == "PAYMENT_ALREADY_BOOKED"
    await data(office.post("/admin/deposit", json=body | {"amount": 501}))


@pytest.mark.parametrize("is_upgraded", [False, True])
@pytest.mark.parametrize("path", ["/admin/deposit", "/admin/withdraw", "/admin/corrections/cash"])
async def test_a_payment_that_missed_an_equal_one_is_rejected_and_can_be_confirmed(office, path, is_upgraded):
    if is_upgraded:
        await office.node.apply(RaiseRules(FIFTEEN.level))
    body = {"account_id": office.thin, "amount": 500} | ({"reason": "typo"} if "corrections" in path else {})
    transactions = f"/api/account/{office.thin}/transactions"
    body["unless_equal_after"] = (await data(office.get(transactions)))["applied_index"]
    await data(office.post(path, json=body))

    body["request_id"] = "wire-2"
    reply = await office.post(path, json=body)
    assert (reply.status_code, reply.json()["error"]["name"]) == (409, "EQUAL_PAYMENT_BOOKED")
    flows = await data(office.get(transactions))
    body["unless_equal_after"] = flows["applied_index"]
    assert not (await data(office.post(path, json=body))).get("repeated")
    assert (await data(office.post(path, json=body)))["repeated"]
    assert len(office.node.machine.accounts[office.thin].flows) == flows["total"] + 1


async def test_a_condition_is_not_logged_while_older_nodes_could_not_decode_it(office, monkeypatch):
    logged, observe = [], office.node.applied.history.observe

    def record(index, time_ns, commands, results):
        logged.extend(map(decode_command, commands))
        observe(index, time_ns, commands, results)

    monkeypatch.setattr(office.node.applied.history, "observe", record)
    body = {"account_id": office.thin, "unless_equal_after": 1}
    await data(office.post("/admin/deposit", json=body | {"amount": 1}))
    await office.node.apply(RaiseRules(FIFTEEN.level))
    await data(office.post("/admin/deposit", json=body | {"amount": 2}))
    assert [command.unless_equal_after for command in logged if isinstance(command, Deposit)] == [None, 1]


async def test_a_retry_with_a_header_may_have_a_newer_condition(office):
    for is_retry in (False, True):
        body = {"account_id": office.thin, "amount": 500, "unless_equal_after": office.node.machine.index}
        receipt = await data(office.post("/admin/deposit", json=body, headers={"Idempotency-Key": "wire-3"}))
        assert bool(receipt.get("repeated")) == is_retry


async def test_a_condition_in_the_future_is_rejected(office):
    body = {"account_id": office.thin, "amount": 500, "unless_equal_after": 1_800_000_000_000}
    reply = await office.post("/admin/deposit", json=body)
    assert reply.status_code == 400
    assert "unless_equal_after must be a log index between 0 and" in reply.text


async def test_the_first_rules_level_explains_a_duplicate(tmp_path):
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        admin, account = await node.add_trader("root", role=Role.ADMIN, cash=500)
        assert node.machine.rules.level == 1
        async with client(node, admin) as http:
            body = {"account_id": account, "amount": 500, "unless_equal_after": 0}
            reply = await http.post("/admin/deposit", json=body)
    assert reply.status_code == 409
    assert f"an equal payment was booked for {account}" in reply.json()["error"]["message"]


async def test_a_new_leader_catches_up_before_it_calls_an_index_future(office, monkeypatch):
    async def catch_up():
        await office.node.apply(AdvanceClock())

    monkeypatch.setattr(office.node.context.replica, "read_barrier", catch_up)
    body = {"account_id": office.thin, "amount": 500, "unless_equal_after": office.node.machine.index + 1}
    assert (await office.post("/admin/deposit", json=body)).status_code == 200
