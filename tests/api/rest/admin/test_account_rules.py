"""Account rules, conditional orders and withheld profits, as a back end sees them."""

import msgspec
import pytest
import trio

from node.exchange import commands
from node.exchange.funds.account_rules import values_of
from node.exchange.trading_day import timers
from node.exchange.types import Role
from qaexchange.models import Order
from tests.api.diff.test_accounts import settle
from tests.api.exchange import COPPER, YUAN, client, exchange, order
from tests.api.rest.admin.test_previews import data
from tests.api.rest.admin.test_trade_corrections import node, office, trade
from tests.node.cli.test_client_commands import typed

__all__ = ["node", "office", "typed"]


def stop(account_id, client_order_id):
    return commands.PlaceConditional(account_id, COPPER, 1, 0, 1, 0, 7_200, 2, 0, 7_200, 0, client_order_id)


async def feed(http, table):
    return (await data(http.get(f"/api/data/changes?tables={table}")))["changes"]


async def test_omitted_rules_stay_and_each_can_be_removed(node, office):
    path = f"/admin/accounts/{office.hers}/limits"
    await data(office.put(path, json={"daily_loss": 5_000, "total_lots": 4, "allowed_products": ["cu"]}))
    await trade(node, office.hers, office.his, 1, 7_000)
    assert (await data(office.put(path, json={"order_volume": 2})))["limits"]["allowed_products"] == ["SHFE.cu"]
    rules = (await data(office.get(f"/api/account/{office.hers}")))["rules"]
    assert (rules["loss_room"] + rules["loss_today"], rules["lots_room"], rules["loss_locked"]) == (5_000, 3, False)
    assert (await office.put(path, json={"allowed_products": ["nothing"]})).status_code == 404
    await data(office.put(path, json={"allowed_products": []}))
    async with client(node, office.alice) as alice:
        error = (await alice.post("/api/order/submit", json=order(office.hers))).json()["error"]
    assert error["name"] == "ACCOUNT_RULE"
    await data(office.put(path, json={"daily_loss": 0, "total_lots": 0, "all_products": True}))
    assert (await data(office.get(f"/api/account/{office.hers}")))["rules"] is None
    assert [row["allowed_products"] for row in await feed(office, "notices")] == ["SHFE.cu", "SHFE.cu", "", None]


@pytest.mark.parametrize("level", [6, 15])  # up to level 6, messages are stored as text
async def test_below_level_16_no_rule_reaches_the_log(tmp_path, level):
    async with exchange(tmp_path) as cluster:
        leader = await cluster.leader()
        await leader.apply(*map(commands.RaiseRules, range(leader.machine.rules.level + 1, level + 1)))
        admin, account_id = await leader.add_trader("root", role=Role.ADMIN, cash=0)
        async with client(leader, admin) as http:
            index = leader.machine.index
            reply = await http.put(f"/admin/accounts/{account_id}/limits", json={"total_lots": 1})
            assert (reply.json()["error"]["name"], leader.machine.index) == ("RULES_NOT_RAISED", index)
            await data(http.put(f"/admin/accounts/{account_id}/limits", json={"total_lots": 0, "order_volume": 1}))
            assert await feed(http, "notices") == []


@pytest.mark.integration
async def test_the_feed_shows_an_account_that_was_stopped_at_its_limit(node, office):
    _, other = await node.add_trader("carl")
    await data(office.put(f"/admin/accounts/{office.hers}/limits", json={"daily_loss": 5_000}))
    await trade(node, office.hers, office.his, 2, 7_000)
    await node.apply(commands.PlaceOrder(office.his, COPPER, 1, 0, 2, 0, 6_940))
    await trade(node, other, office.his, 1, 6_945)
    while node.machine.accounts[office.hers].margin:
        await trio.sleep(max(0.01, (timers.due_ns(node.machine) - node.machine.time_ns) / 10**9))
        await node.apply(commands.AdvanceClock())
    _, reached, started, ended = await feed(office, "notices")
    assert (reached["event"], reached["daily_loss"], reached["loss"]) == ("LOSS_LIMIT_REACHED", 5_000, 5_535)
    assert (started["detail"], ended["event"], ended["state"]) == ("daily loss limit", "LIQUIDATION_ENDED", "DONE")
    async with client(node, office.bob) as bob:
        assert await feed(bob, "notices") == []


@pytest.mark.integration
async def test_evicted_stops_are_listed_and_found_as_they_were(node, office):
    path = f"/api/order/conditional/list?account_id={office.hers}"
    await node.apply(stop(office.hers, "first"), commands.CancelConditional(office.hers, 1))
    (first,) = (await data(office.get(path)))["orders"]
    for number in range(2, 104):
        await node.apply(stop(office.hers, ""), commands.CancelConditional(office.hers, number))
    await node.apply(stop(office.hers, "last"))
    pages = [await data(office.get(f"{path}&page_size=51&page={page}")) for page in (1, 2, 3)]
    listed = [one for page in pages for one in page["orders"]]
    assert [int(one["conditional_order_id"][1:]) for one in listed] == list(range(104, 0, -1))
    assert (listed[-1], pages[0]["total"]) == (first, 104)
    assert (await data(office.get(f"{path}&status=FAILED")))["total"] == 0
    for name, expected in (("first", ("Cancelled", False)), ("last", ("Pending", True))):
        reply = await office.get(f"/api/order/by-client-id/{office.hers}/{name}")
        found = msgspec.convert(reply.json()["data"], Order)
        assert (found.status, found.alive) == expected


async def test_a_brackets_exits_name_their_entry_and_their_order(node, office):
    async with client(node, office.alice) as alice:
        body = order(office.hers, stop_loss=69_900, take_profit=71_000)
        entry = await data(alice.post("/api/order/bracket", json=body))
    _, other = await node.add_trader("carl")
    await node.apply(commands.PlaceOrder(office.his, COPPER, -1, 0, 1, 0, 7_000))
    await node.apply(commands.PlaceOrder(other, COPPER, 1, 0, 2, 0, 6_990))
    await node.apply(commands.PlaceOrder(office.his, COPPER, -1, 0, 1, 0, 6_990))
    rows = await feed(office, "conditionals")
    assert {row["entry_order_id"] for row in rows} == {int(entry["order_id"][1:])}
    stop_loss = [row for row in rows if row["condition_type"] == "STOP_LOSS"]
    assert [(row["event"], row["order_volume"]) for row in stop_loss[:2]] == [("PLACED", 0), ("MODIFIED", 1)]
    assert (stop_loss[-1]["event"], stop_loss[-1]["order_id"]) == ("TRIGGERED", node.machine.order_count)
    assert [row["event"] for row in rows if row not in stop_loss][-1] == "CANCELLED"


async def test_withheld_profit_is_shown_until_the_debt_is_paid(node, office):
    _, debtor = await node.add_trader("dora", cash=40_000)
    await trade(node, debtor, office.hers, 1, 7_700)
    await trade(node, office.hers, debtor, 1, 6_300, offset=2)
    await settle(node, 7_000)
    account = await data(office.get(f"/api/account/{office.hers}"))
    assert 0 < account["withheld_profit"] == account["balance"] - account["withdraw_quota"]
    reply = await office.post("/admin/withdraw", json={"account_id": office.hers, "amount": int(account["balance"])})
    assert f"{account['withheld_profit']} yuan of settled profit are withheld" in reply.json()["error"]["message"]
    await node.apply(commands.Deposit(debtor, 40_000 * YUAN))
    assert (await data(office.get(f"/api/account/{office.hers}")))["withheld_profit"] == 0


async def test_the_command_line_sets_and_removes_rules(node, office, typed, monkeypatch):
    admin, _ = await node.add_trader("second", role=Role.ADMIN, cash=0)
    monkeypatch.setenv("QAEXCHANGE_TOKEN", node.token(admin))
    account = node.machine.accounts[office.hers]
    await typed(f"account limit {office.hers} --daily-loss 5000 --total-lots 4 --products cu", says="SHFE.cu")
    assert values_of(account) == (5_000 * YUAN, 4, ["SHFE.cu"])
    await typed(f"account limit {office.hers} --products none")
    assert values_of(account) == (5_000 * YUAN, 4, [])
    await typed(f"account limit {office.hers} --daily-loss 0 --total-lots 0 --products all")
    assert account.rules is None
