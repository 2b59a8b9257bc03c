"""The routes that act on the whole market."""

import pytest

from node.exchange.commands import AdvanceClock, RaiseRules, SetInstrumentStatus
from node.exchange.types import InstrumentStatus, Role
from qaexchange import Conflict, TrioClient
from tests.api.exchange import PASSWORD, client, order
from tests.api.rest.admin.test_administration import data

HALT, RESUME = "/admin/market/halt", "/admin/market/resume"


@pytest.fixture
async def office(node):
    user_id, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    await node.apply(*map(RaiseRules, range(2, 15)), AdvanceClock())
    async with client(node, user_id) as http:
        yield http


async def test_below_level_15_no_halt_reaches_the_log(node, office):
    index = node.machine.index
    assert (await data(await office.post(HALT, json={}), 422))["name"] == "RULES_NOT_RAISED"
    assert node.machine.index == index


async def test_a_halt_shows_in_rejections_contracts_and_metrics(node, office):
    await node.apply(RaiseRules(15))
    user_id, account_id = await node.add_trader("ada")
    async with client(node, user_id) as ada:
        await data(await ada.post("/api/order/submit", json=order(account_id)))
        halted = await data(await office.post(HALT, json={"reason": "news", "cancel_orders": True}))
        assert (halted["halted"], halted["reason"], halted["halted_index"]) == (True, "news", node.machine.index)
        assert await data(await office.get(HALT)) == halted
        assert not node.machine.accounts[account_id].live
        rejected = (await ada.post("/api/order/submit", json=order(account_id))).json()["error"]
        assert rejected["name"] == "INSTRUMENT_NOT_TRADING"
        assert "the whole market is halted" in rejected["message"]
        shown, *_ = (await data(await ada.get("/api/market/instruments")))["instruments"]
        assert (shown["status"], shown["phase"]) == ("suspended", "closed")
        own, *_ = (await data(await office.get("/admin/instruments")))["instruments"]
        assert own["status"] == "active"
        assert (await data(await office.get("/api/cluster")))["market_halted"]
        assert "\nqaexchange_market_halted 1" in (await office.get("/metrics")).text

        assert not (await data(await office.post(RESUME)))["halted"]
        await data(await ada.post("/api/order/submit", json=order(account_id)))


@pytest.mark.parametrize("level", [14, 15])
async def test_close_and_open_leave_a_suspended_contract_alone(node, office, level):
    if level == 15:
        await node.apply(RaiseRules(15))
    suspended, *others = node.machine.instruments.values()
    await node.apply(SetInstrumentStatus(suspended.instrument_id, InstrumentStatus.SUSPENDED))
    assert await data(await office.post("/admin/market/close")) == {"trading": 0}
    assert {one.status for one in others} == {InstrumentStatus.CLOSED}
    for _ in range(2):
        assert await data(await office.post("/admin/market/open")) == {"trading": len(others)}
    assert suspended.status == InstrumentStatus.SUSPENDED


@pytest.mark.parametrize("level", [15, 16])
async def test_the_clients_retry_of_a_resume_ends_no_newer_halt(node, office, level):
    await node.apply(*map(RaiseRules, range(15, level + 1)))
    first = (await data(await office.post(HALT, json={})))["halted_index"]
    async with TrioClient([node.url], timeout_s=60) as admin:
        await admin.login("root", PASSWORD)
        assert not (await admin.resume_market()).halted
        assert not (await admin.resume_market(halted_index=first)).halted
        second = (await admin.halt_market()).halted_index
        with pytest.raises(Conflict, match=f"log index {second}, not {first}"):
            await admin.resume_market(halted_index=first)
    assert node.machine.switch.halted_index == second
